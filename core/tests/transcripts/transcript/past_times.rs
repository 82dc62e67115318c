//! Script commands about past scheduled times: backfills, watermark changes and re-runs; and the firing history that
//! they need.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use campanile_core::machine::command::{CancelBackfill, Operation};
use campanile_core::model::backfill::{Backfill, BackfillPlan};
use campanile_core::model::definition::Overlap;
use campanile_core::model::event::{Event, EventRow};
use campanile_core::model::firing::FiringId;
use campanile_core::plan::as_restart;
use campanile_core::plan::{FiringHistory, FiringOverrides, PlanError};
use campanile_core::primitives::id::{BackfillId, RerunNumber, ScheduleUid};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::query::{self, repair};

use super::{Runner, Words, instant, show, shown, verbs};

/// The firing history, collected from the ledger rows of the script.
#[derive(Clone)]
pub struct Ledger {
    runs: BTreeMap<(ScheduleUid, Timestamp), RerunNumber>,
    workers: BTreeMap<FiringId, Arc<str>>,
    /// The firings that have an ordinal, with the keys of their timers.
    runs_with_ordinal: BTreeMap<FiringId, Option<Box<str>>>,
    causes: BTreeMap<FiringId, FiringId>,
    item_followers: BTreeSet<FiringId>,
    /// Rows before this time are no longer known.
    since: Timestamp,
}

impl Default for Ledger {
    fn default() -> Self {
        Self {
            runs: BTreeMap::new(),
            workers: BTreeMap::new(),
            runs_with_ordinal: BTreeMap::new(),
            causes: BTreeMap::new(),
            item_followers: BTreeSet::new(),
            since: Timestamp::from_millis(i64::MIN),
        }
    }
}

impl Ledger {
    pub fn read(&mut self, rows: &[EventRow]) {
        for row in rows {
            if let Event::Fired { firing, follows_item, .. } = &row.event {
                self.item_followers.extend(follows_item.0.then_some(*firing));
            }
            match &row.event {
                Event::Fired { firing, kind, timer, .. } if firing.run.has_place() => {
                    self.causes.extend(kind.cause().map(|cause| (first_run(*firing), cause)));
                    self.runs_with_ordinal.insert(*firing, timer.0.clone());
                }
                Event::Fired { firing, kind, .. } => {
                    self.causes.extend(kind.cause().map(|cause| (first_run(*firing), cause)));
                    let highest = self.runs.entry((firing.uid, firing.scheduled_at)).or_insert(firing.run);
                    *highest = firing.run.max(*highest);
                }
                Event::WorkerAssigned { firing, worker } => {
                    self.workers.insert(*firing, worker.clone());
                }
                _ => {}
            }
        }
    }
}

fn first_run(firing: FiringId) -> FiringId {
    FiringId { run: RerunNumber(*firing.run.all_runs().start()), ..firing }
}

impl FiringHistory for Ledger {
    fn runs(&self, uid: ScheduleUid, after: Timestamp, until: Timestamp) -> BTreeMap<Timestamp, RerunNumber> {
        let runs = self.runs.range((uid, after.next_millis())..=(uid, until));
        runs.map(|((_, scheduled_at), run)| (*scheduled_at, *run)).collect()
    }

    fn worker(&self, firing: FiringId) -> Option<Arc<str>> {
        self.workers.get(&firing).cloned()
    }

    fn runs_with_ordinal(&self, firing: FiringId) -> Option<(Option<Box<str>>, RerunNumber)> {
        let last = FiringId { run: RerunNumber(*firing.run.all_runs().end()), ..firing };
        let (highest, key) = self.runs_with_ordinal.range(firing..=last).next_back()?;
        Some((key.clone(), highest.run))
    }

    fn cause(&self, firing: FiringId) -> Option<FiringId> {
        self.causes.get(&first_run(firing)).copied().filter(|_| !firing.run.has_place())
    }

    fn follows_item(&self, firing: FiringId) -> bool {
        self.item_followers.contains(&firing)
    }

    fn known_since(&self) -> Timestamp {
        self.since
    }
}

/// Plans the operation of a line. Returns the planner's error if it rejects the request.
pub fn plan(runner: &mut Runner, words: &Words) -> Option<Result<Operation, PlanError>> {
    let at = runner.now();
    let (machine, past) = (&runner.machine, &runner.past);
    let planner = &mut runner.planner;
    Some(match words.verb() {
        "backfill" => planner.create_backfill(machine, at, verbs::write_target(words), range(words), past),
        "step" => Ok(Operation::StepBackfill(planner.step_backfills(machine, at, past, 1).pop()?)),
        "cancel-backfill" => Ok(Operation::CancelBackfill(CancelBackfill {
            id: BackfillId(words.word(1).parse().expect("the number of a backfill")),
            request: verbs::request(words),
        })),
        "mark" => planner.set_watermark(
            machine,
            at,
            verbs::write_target(words),
            instant(words.value("to").expect("to=")),
            past,
        ),
        "rerun" => {
            let firing = verbs::firing(runner, words);
            let (machine, past) = (&runner.machine, &runner.past);
            let planned =
                runner.planner.rerun(machine, firing, overrides(words), verbs::request(words), past);
            planned.map(|it| if words.flag("by-cluster") { as_restart(machine, firing, it) } else { it })
        }
        "trigger-at" => {
            let scheduled_at = instant(words.value("scheduled_at").expect("scheduled_at="));
            planner.trigger_at(machine, at, verbs::write_target(words), scheduled_at, overrides(words), past)
        }
        verb => panic!("no verb {verb}"),
    })
}

pub fn overrides(words: &Words) -> FiringOverrides {
    FiringOverrides {
        payload: words.value("payload").map(Into::into),
        overlap: words.value("overlap").map(verbs::overlap),
        trace: super::attempt_input::trace(words),
    }
}

fn range(words: &Words) -> BackfillPlan {
    BackfillPlan {
        after: instant(words.value("after").expect("after=")),
        until: instant(words.value("until").expect("until=")),
        refire: words.flag("again"),
        overlap: words.value("overlap").map_or(Overlap::Allow, verbs::overlap),
        pace: words.value("pace").map_or(Span::ZERO, verbs::span),
        max_in_flight: words.number("max-live").unwrap_or(10) as u32,
    }
}

/// `count-backfill NAME after=… until=… [again]`: runs the dry run.
pub fn count_backfill(runner: &mut Runner, words: &Words) -> Vec<String> {
    let at = runner.now();
    let (name, plan) = (words.name(1), range(words));
    let counts = runner.planner.preview_backfill(&runner.machine, at, &name, plan, &runner.past);
    vec![counts.map_or_else(
        |refusal| refused(&refusal),
        |counts| {
            format!("instants={} would_fire={} passed={}", counts.instants, counts.would_fire, counts.passed)
        },
    )]
}

/// `count-mark NAME to=…`: runs the dry run.
pub fn count_mark(runner: &mut Runner, words: &Words) -> Vec<String> {
    let (at, to) = (runner.now(), instant(words.value("to").expect("to=")));
    let counts = runner.planner.preview_watermark(&runner.machine, at, &words.name(1), to, &runner.past);
    vec![counts.map_or_else(
        |refusal| refused(&refusal),
        |counts| format!("fires={} skips={}", counts.fires, counts.skips),
    )]
}

pub fn refused(refusal: &PlanError) -> String {
    format!("refused {}: {refusal}", refusal.as_str())
}

/// `steps`: runs backfill steps as the leader does, until none is due now.
pub fn steps(runner: &mut Runner) -> Vec<String> {
    let mut output = Vec::new();
    for _ in 0..100 {
        let steps = runner.planner.step_backfills(&runner.machine, runner.now(), &runner.past, 10);
        if steps.is_empty() {
            let next = query::next_backfill(&runner.machine);
            output.push(
                next.map_or("no step is due".into(), |at| format!("the next step is due {}", shown(at))),
            );
            return output;
        }
        for step in steps {
            let command = runner.command(Operation::StepBackfill(step));
            output.extend(runner.commit(&command));
        }
    }
    panic!("a backfill does not end");
}

/// `forget until=…`: drops the ledger rows before that time.
pub fn forget(runner: &mut Runner, words: &Words) -> Vec<String> {
    runner.past.since = instant(words.value("until").expect("until="));
    vec![]
}

/// `backfills [NAME]`: lists the known backfills, newest first.
pub fn backfills(runner: &Runner, words: &Words) -> Vec<String> {
    let name = words.has(1).then(|| words.name(1));
    let output = query::page_backfills(&runner.machine, name.as_ref(), None, 10);
    if output.is_empty() { vec!["no backfills".into()] } else { output.iter().map(|b| backfill(b)).collect() }
}

fn backfill(backfill: &Backfill) -> String {
    format!(
        "backfill {} {} {:?} at {} of {} fired={} passed={} skipped={} live={} succeeded={} failed={}",
        backfill.id,
        backfill.name,
        backfill.state,
        shown(backfill.position),
        shown(backfill.plan.until),
        backfill.fired,
        backfill.already_fired,
        backfill.skipped,
        backfill.unfinished,
        backfill.succeeded,
        backfill.failed
    )
}

/// `repair FIRING`: does what "run again" does.
pub fn repair(runner: &mut Runner, words: &Words) -> Vec<String> {
    let firing = verbs::firing(runner, words);
    let chain_at = runner.past.causes(firing).last().map(|first| first.scheduled_at);
    let repair = repair::plan(&runner.machine, firing, chain_at);
    if let Some(running) = repair.running {
        return vec![format!("{} runs already", show::id(running))];
    }
    let lines = repair.runs.iter().map(|id| format!("rerun {}", verbs::firing_words(&runner.machine, *id)));
    lines.collect::<Vec<_>>().iter().flat_map(|line| runner.execute(line)).collect()
}
