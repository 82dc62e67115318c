//! Metamorphic tests, which know none of the rules: two clusters run the same random script, and one of them also gets
//! operations that must change no run. Those lines begin with `+`.
//!
//! Both leaders tick whenever something is due. While time passes, the preview of each held time is compared with what
//! then happens to it.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;

use campanile_core::machine::command::{Precondition, RequestMeta};
use campanile_core::model::definition::{Deadline, Definition, ScheduleName};
use campanile_core::model::event::{AfterAttempt, Event, SkipReason};
use campanile_core::model::firing::FiringId;
use campanile_core::plan::{BulkWrite, Forecast, PlannerOptions, WriteTarget};
use campanile_core::primitives::id::ScheduleUid;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::query;
use campanile_core::query::hold::{self, Times};
use campanile_core::recurrence::spec::Spec;

use super::generate::Generator;
use super::{Case, Failure, Suite, caught, check, silent_runner};
use crate::transcripts::transcript::{Runner, instant, shown};

const MILLISECOND: Span = Span::from_millis(1);
const LINES: usize = 60;
const PUT: &str = "put (a/x|a/y|b/x) (every=(10s|20s|1m)|every=(10s|20s|1m)|at=<later>|after=a/x period=1m) queue=q\
    [ overlap=<overlap>][ lane=k][ catch-up=(latest|none)][ window=(unlimited|8s|2m)][ at-most-once][ deadline=10s]\
    [ max-firings=3][ jitter=2s][ label=app]";
const PUT_DELAY: &str = "put (a/y|b/x) fixed-delay=(5s|20s) queue=q[ overlap=<overlap>][ lane=k][ at-most-once][ deadline=10s]\
    [ max-firings=3][ label=app]";
const OPERATION: &str = "(pass <later>[ late]|pass <later>[ late]|pass <later>[ late]|work|work|take q max=2 ttl=1h|<settle>\
    |freeze (f|g)( run-once| run-once| catch-up|)[ label=app][ from=<later>] until=<minute>\
    |freeze h run-once until=<later>|delete-freeze (f|g)|(pause <schedule>[ until=<later>]|resume <schedule>[ catch-up])\
    |trigger <schedule>[ overlap=queue_all]|timer <schedule> set=k1 delay=9s)";
const INSERTED: &str = "+ (describe <schedule>|describe <schedule>|reapply <schedule>|undo-name[-in-set] <schedule>|undo-(policy|after|times) <schedule>\
    |restart|leader node=(1|2) since=<now>|freeze other namespace=c[ run-once] until=<later>)";

#[test]
fn neutral_operations_change_no_run_and_previews_come_true() {
    check(Suite { run, replay });
}

fn run(seed: u64) -> Result<BTreeSet<Case>, Failure> {
    let mut generator = Generator::new(seed);
    let mut pair = Pair::new();
    let mut lines = Vec::new();
    let round = [OPERATION, OPERATION, INSERTED, OPERATION, INSERTED, OPERATION, OPERATION, INSERTED, PUT];
    let templates =
        ["clock 12:00:00", "leader", PUT, PUT, if seed.is_multiple_of(2) { PUT_DELAY } else { PUT }]
            .into_iter()
            .chain(round.into_iter().cycle());
    let result = caught(|| {
        for template in templates.take(LINES).chain(["pass <minute>", "work"]) {
            if let Some(line) = generator.expand(template, &pair.plain) {
                lines.push(line.clone());
                pair.execute(&line);
            }
        }
        pair.changed.verify();
    });
    result.map(|()| BTreeSet::new()).map_err(|message| Failure { seed, lines, message })
}

fn replay(lines: &[String]) {
    let mut pair = Pair::new();
    lines.iter().for_each(|line| pair.execute(line));
    pair.changed.verify();
}

struct Pair {
    plain: Runner,
    changed: Runner,
}

impl Pair {
    fn new() -> Self {
        Self { plain: silent_runner(), changed: silent_runner() }
    }

    fn execute(&mut self, line: &str) {
        self.compare(line);
        // Each trigger and each follow-up needs a millisecond of its own after the last edit, and waits for it.
        self.compare(&format!("pass {}", shown(self.plain.now() + Span::from_millis(100))));
    }

    fn compare(&mut self, line: &str) {
        let (expected, found) = match line.strip_prefix("+ ") {
            Some(inserted) => (BTreeSet::new(), runs_of(&mut self.changed, inserted)),
            None => (runs_of(&mut self.plain, line), runs_of(&mut self.changed, line)),
        };
        assert!(
            expected == found,
            "a neutral operation has changed the runs of some schedule: {found:?}, and not {expected:?}"
        );
        // Uids are log indexes, so both logs must have the same length.
        let length = self.plain.machine.applied().max(self.changed.machine.applied());
        for runner in [&mut self.plain, &mut self.changed] {
            while runner.machine.applied() < length {
                runner.execute("compare-ledger");
            }
        }
    }
}

/// Runs a line and the ticks after it. Returns the starts and the ends of runs.
fn runs_of(runner: &mut Runner, line: &str) -> BTreeSet<String> {
    let first_row = runner.rows.len();
    match line.split(' ').collect::<Vec<_>>()[..] {
        ["pass", until] => pass(runner, instant(until), Span::ZERO),
        ["pass", until, "late"] => pass(runner, instant(until), Span::from_millis(3)),
        ["work"] => _ = runner.execute(&format!("work-until {}", shown(runner.now()))),
        [kind @ ("describe" | "reapply" | "undo-policy" | "undo-after" | "undo-times"), name] => {
            edit(runner, kind, name)
        }
        ["undo-name", name] => {
            for names in [format!("{name} {name}-renamed"), format!("{name}-renamed {name}")] {
                runner.execute(&format!("rename {names}"));
            }
        }
        ["undo-name-in-set", name] => {
            let other = format!("{name}-renamed");
            for (from, to) in [(name, &*other), (&*other, name)] {
                rename_in_set(runner, from, to);
            }
        }
        _ => _ = runner.execute(line),
    }
    tick_until(runner, runner.now(), Span::ZERO);
    let runs = runner.rows[first_row..].iter().filter_map(|(_, row)| {
        let (firing, what) = match &row.event {
            Event::AttemptStarted { firing, .. } => (firing, "started".into()),
            Event::AttemptEnded { firing, outcome: AfterAttempt::End { state, .. }, .. } => {
                (firing, format!("{state:?}"))
            }
            _ => return None,
        };
        Some(format!("{} {what}", name_of(runner, *firing)))
    });
    runs.collect()
}

fn rename_in_set(runner: &mut Runner, from: &str, to: &str) {
    let [from, to] = [from, to].map(|name| ScheduleName::parse(name).unwrap());
    let Some(definition) = runner.machine.named(&from).map(|it| it.definition.clone()) else { return };
    let (puts, renamed_from) = (vec![(to.clone(), definition)], [(to, from)].into());
    let request = RequestMeta { origin: None, by: "ann".into(), key: None };
    let (at, set) = (
        runner.now(),
        BulkWrite { pruned_resources: Vec::new(), puts, prunes: Vec::new(), renamed_from, request },
    );
    let planned = runner.planner.apply(&runner.machine, at, set).unwrap();
    runner.commit(&runner.command(planned));
}

/// Names a run by its scheduled time. A follow-up just takes a free millisecond, so it is named by its cause.
fn name_of(runner: &Runner, id: FiringId) -> String {
    let cause = runner.rows.iter().rev().find_map(|(_, row)| match &row.event {
        Event::Fired { firing, kind, .. } if *firing == id => Some(kind.cause()),
        _ => None,
    });
    match cause.flatten() {
        Some(cause) => format!("{} after {}", id.uid, name_of(runner, cause)),
        None => format!("{}@{}", id.uid, shown(id.scheduled_at)),
    }
}

/// Edits the description, puts the same definition, or makes an edit and undoes it.
fn edit(runner: &mut Runner, kind: &str, name: &str) {
    let schedule = runner.machine.named(&ScheduleName::parse(name).unwrap()).unwrap().clone();
    let mut edited = Definition::clone(&schedule.definition);
    match kind {
        "describe" => Arc::make_mut(&mut edited.about).description = schedule.revision.to_string().into(),
        "undo-policy" => Arc::make_mut(&mut edited.policy).deadline = Deadline::After(Span::from_secs(1)),
        // These two would lose the progress of an open period, and the times that are held.
        "undo-after" if runner.machine.joins().of(schedule.uid).all(|join| join.has_started()) => {
            Arc::make_mut(&mut edited.policy).after.0 = None;
        }
        "undo-times" if schedule.definition.fixed_delay().is_some() => {
            edited.specs =
                [Spec::FixedDelay(Span::from_secs(3_600), campanile_core::primitives::format::Needs)].into();
            if runner.machine.fixed_delay_due(&schedule).is_some_and(|due| due <= runner.now())
                || schedule.fired == 0
            {
                return;
            }
        }
        "undo-times" if runner.machine.first_undecided(&schedule) > Some(runner.now()) => {
            edited.specs = [Spec::Every { every: Span::from_secs(7), anchor: Timestamp::EPOCH }].into();
        }
        _ => {}
    }
    let undo = kind.starts_with("undo").then(|| schedule.definition.clone());
    for definition in [Arc::new(edited)].into_iter().chain(undo) {
        let request = RequestMeta { by: "ann".into(), origin: None, key: None };
        let target = WriteTarget { name: schedule.name.clone(), condition: Precondition::None, request };
        let put = runner.planner.put(&runner.machine, runner.clock, target, definition).unwrap();
        runner.commit(&runner.command(put));
    }
}

fn tick_until(runner: &mut Runner, end: Timestamp, delay: Span) {
    for _ in 0..1_000 {
        let Some(due) = query::next_due(&runner.machine).filter(|due| *due <= end) else {
            runner.clock = end;
            return;
        };
        // Work that is due from before does not wait.
        if due > runner.now() {
            runner.clock = (due + delay).min(end);
        }
        let applied = runner.machine.applied();
        runner.execute("tick");
        // A follow-up whose millisecond is taken waits for the next one.
        if runner.machine.applied() == applied {
            if runner.now() >= end {
                return;
            }
            runner.clock = runner.now() + MILLISECOND;
        }
    }
    panic!("ticks do not end");
}

fn pass(runner: &mut Runner, end: Timestamp, delay: Span) {
    let previews = preview(runner, end);
    let first_row = runner.rows.len();
    tick_until(runner, end, delay);
    for (schedule, at, will_run) in previews {
        let has_run = runner.rows[first_row..].iter().find_map(|(_, row)| match row.event {
            Event::Fired { firing, .. }
                if (firing.uid, firing.scheduled_at, firing.run.0) == (schedule, at, 0) =>
            {
                Some(true)
            }
            // A preview does not know which runs will overlap.
            Event::Skipped { uid, reason, from, to, .. } if uid == schedule && (from..=to).contains(&at) => {
                Some(reason == SkipReason::Overlap)
            }
            _ => None,
        });
        assert!(
            has_run.is_none_or(|it| it == will_run),
            "the preview of a held time has not come true: {schedule}@{} {will_run}",
            shown(at)
        );
    }
}

/// Returns the held times up to `end`, each with whether it is going to run.
fn preview(runner: &mut Runner, end: Timestamp) -> Vec<(ScheduleUid, Timestamp, bool)> {
    let (machine, mut previews) = (&runner.machine, Vec::new());
    for schedule in machine.by_name(Bound::Unbounded).filter(|it| it.is_active()) {
        let series = runner.planner.series(machine, &schedule.definition).unwrap();
        let mut forecast = Forecast::of(machine, schedule, &series, PlannerOptions::default());
        let times = std::iter::successors(series.next(runner.clock), |last| series.next(last.at));
        for at in times.map(|it| it.at).take_while(|at| *at <= end) {
            let Some(hold) = hold::for_schedule(machine, schedule, at) else { continue };
            let will_run = forecast.outcome(hold.kind(), at) != Times::Skipped;
            previews.push((schedule.uid, at, will_run));
        }
    }
    previews
}
