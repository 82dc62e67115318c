//! Script commands for schedules, firings and settings.

use std::sync::Arc;

use campanile_core::machine::Machine;
use campanile_core::machine::command::RecordIdentities;
use campanile_core::machine::command::WaitingFirings;
use campanile_core::machine::command::{
    AdmitNode, BeginAttempt, IdempotencyKey, LeaseOps, Operation, Precondition, RequestMeta, RequestOrigin,
    SettleAttempt, Tick, TruncateLedger, UpdateContact, WriteCheckpoint,
};
use campanile_core::model::attempt::{AttemptReport, AttemptResult, Holder};
use campanile_core::model::definition::{
    AfterCompletion, CatchUp, CatchUpMode, Deadline, Definition, Delivery, Jitter, Metadata, Overlap, Policy,
    RetryPolicy,
};
use campanile_core::model::event::LedgerDigest;
use campanile_core::model::firing::FiringId;
use campanile_core::model::identities::RandomId;
use campanile_core::model::placement::Alternative;
use campanile_core::model::task::{FOLLOWS, OWNER};
use campanile_core::plan::{PauseOptions, ResumeFrom, WriteTarget};
use campanile_core::primitives::format::Needs;
use campanile_core::primitives::format::{FormatVersion, Since};
use campanile_core::primitives::id::{AttemptNumber, LogIndex, NodeId, RerunNumber};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::query;
use campanile_core::recurrence::cron::{DayMatch, DstGap, DstOverlap};
use campanile_core::recurrence::spec::IfExcluded;
use campanile_core::recurrence::spec::{CronSpec, Exclusion, Spec, Window};

use super::{
    Runner, Words, instant, notices, orders, past_times, queues, restore, shown, teams, timers, tokens,
};

/// Plans the operation of a line, at the current time of the script.
pub fn plan(runner: &mut Runner, words: &Words) -> Option<Operation> {
    let at = runner.now();
    match words.verb() {
        "tick" => {
            let stalled_for = Since(words.value("stalled").map_or(Span::ZERO, span));
            let tick = runner.planner.tick(&runner.machine, at)?;
            let ended = tick.lease_ends.iter().filter(|_| words.value("present").is_some());
            let alternatives = Since(ended.map(|(firing, _)| alternative(runner, words, *firing)).collect());
            Some(Operation::Tick(Tick { stalled_for, alternatives, ..tick }))
        }
        "compare-ledger" => {
            let index = runner.machine.applied();
            Some(Operation::CompareLedger(LedgerDigest { index, n: 0, hash: [1; 16] }))
        }
        // `identities ID NODE`: the ids of the cluster and of one disk.
        "identities" => {
            let [id, node] = [1, 2].map(|index| words.word(index).parse().expect("a number"));
            let disks = [(NodeId(node), RandomId(id))].into();
            Some(Operation::RecordIdentities(RecordIdentities { cluster: RandomId(id), disks, needs: Needs }))
        }
        // `contact NAME scheduled_at=… [attempt=…] lost|regained`
        "contact" => {
            let attempts = vec![(firing(runner, words), attempt(words))];
            let (lost, regained) = if words.flag("lost") { (attempts, vec![]) } else { (vec![], attempts) };
            Some(Operation::UpdateContact(UpdateContact { lost, regained, needs: Needs }))
        }
        "idle-tick" => Some(Operation::Tick(Tick::default())),
        "put" => {
            let definition = Arc::new(definition(words));
            let planned = runner.planner.put(&runner.machine, at, write_target(words), definition);
            planned.map_err(|error| runner.refusal = Some(format!("refused: {error}"))).ok()
        }
        "delete" => Some(runner.planner.delete(&runner.machine, at, write_target(words))),
        "pause" => {
            let until = PauseOptions {
                note: words.value("note").unwrap_or("").into(),
                until: words.value("until").map(instant),
                replace: words.flag("replace"),
                waiting: match words.value("waiting") {
                    Some("hold") => WaitingFirings::Hold,
                    Some("cancel") => WaitingFirings::Cancel,
                    Some("run") => WaitingFirings::Run,
                    _ => WaitingFirings::AUTO,
                },
            };
            Some(runner.planner.pause(&runner.machine, at, write_target(words), until))
        }
        "resume" => {
            let from = if words.flag("catch-up") { ResumeFrom::Mark } else { ResumeFrom::Now };
            Some(runner.planner.resume(&runner.machine, at, write_target(words), from))
        }
        "trigger" => {
            runner.planner.trigger(&runner.machine, at, write_target(words), past_times::overrides(words))
        }
        "begin" => Some(begin(runner, words)),
        "settle" => Some(settle(runner, words)),
        "admit" => Some(Operation::AdmitNode(AdmitNode {
            peer_address: words.word(1).into(),
            api_address: "".into(),
            request: request(words),
        })),
        "backfill" | "step" | "cancel-backfill" | "mark" | "rerun" | "trigger-at" => {
            let planned = past_times::plan(runner, words)?;
            planned.map_err(|refusal| runner.refusal = Some(past_times::refused(&refusal))).ok()
        }
        "restate" => Some(Operation::WriteCheckpoint(WriteCheckpoint {
            after: runner.machine.keeping().restating.map(|in_flight| in_flight.after),
            most: words.number("most").unwrap_or(100) as u32,
        })),
        "drop-before" => {
            let before = LogIndex(words.word(1).parse().expect("an index"));
            Some(Operation::TruncateLedger(TruncateLedger { before }))
        }
        "format-level" => {
            let level = words.word(1).parse().expect("a format version");
            Some(Operation::SetFormatVersion(FormatVersion(level)))
        }
        "problems" => Some(super::health::update(runner, words)),
        "reported" => Some(notices::reported(&runner.machine)),
        _ => queues::plan(runner, words)
            .or_else(|| tokens::plan(words))
            .or_else(|| timers::plan(words))
            .or_else(|| super::tasks::plan(runner, words))
            .or_else(|| teams::plan(runner, words))
            .or_else(|| super::incidents::plan(runner, words))
            .or_else(|| restore::plan(words))
            .or_else(|| orders::plan(runner, words)),
    }
}

pub fn write_target(words: &Words) -> WriteTarget {
    WriteTarget { name: words.name(1), condition: condition(words), request: request(words) }
}

pub fn condition(words: &Words) -> Precondition {
    match (words.flag("if-absent"), words.number("if-match")) {
        (true, _) => Precondition::Absent,
        (_, Some(index)) => Precondition::Unchanged(LogIndex(index)),
        _ => Precondition::None,
    }
}

/// `[by=USER] [key=K] [body=N] [keep=1d] [origin=ADDRESS/NODE]`.
pub fn request(words: &Words) -> RequestMeta {
    let key = words.value("key").map(|text| IdempotencyKey {
        text: text.into(),
        fingerprint: [words.number("body").unwrap_or(0) as u8; 16],
        keep: words.value("keep").map_or(Span::from_secs(86_400), span),
    });
    let origin = words.value("origin").map(|text| {
        let (address, node) = text.split_once('/').expect("an origin is ADDRESS/NODE");
        RequestOrigin { address: address.into(), node: NodeId(node.parse().expect("a node id")) }
    });
    RequestMeta { by: words.value("by").unwrap_or("ann").into(), origin, key }
}

pub fn definition(words: &Words) -> Definition {
    Definition {
        exclude: exclude(words),
        payload: "".into(),
        about: Arc::new(Metadata {
            labels: words
                .value("label")
                .map(label)
                .into_iter()
                .chain(words.flag("follows").then(|| (FOLLOWS.0.into(), FOLLOWS.1.into())))
                .chain(words.value("owner").map(|owner| (OWNER.into(), owner.into())))
                .collect(),
            ..Metadata::default()
        }),
        window: Arc::new(Window {
            start_at: words.value("start").map(instant),
            end_at: words.value("end").map(instant),
            if_excluded: Since(if words.flag("next-day") { IfExcluded::NextDay } else { IfExcluded::Drop }),
        }),
        max_firings: words.number("max-firings"),
        concurrency_key: words.value("lane").map(Into::into),
        policy: Arc::new(policy(words)),
        on_failure: queues::action(words, "failure"),
        on_success: queues::action(words, "success"),
        paused: words.value("paused").is_some(),
        has_limited_author: Since(words.flag("restricted")),
        ..Definition::new(specs(words), queues::target(words))
    }
}

/// `label=app`: the label `app=x`.
pub fn label(key: &str) -> (Box<str>, Box<str>) {
    (key.into(), "x".into())
}

/// `exclude=NAME`: excludes the times of a calendar.
fn exclude(words: &Words) -> Box<[Exclusion]> {
    let calendar = |name: &str| Exclusion::Calendar { name: name.into(), time_zone: None };
    words.value("exclude").map(calendar).into_iter().collect()
}

fn specs(words: &Words) -> Vec<Spec> {
    let cron = words.value("cron").map(|text| {
        Spec::Cron(Box::new(CronSpec {
            text: text.into(),
            time_zone: words.value("zone").unwrap_or("UTC").into(),
            day_match: DayMatch::Any,
            dst_gap: DstGap::RunAfter,
            dst_overlap: DstOverlap::First,
        }))
    });
    let every = words.value("every").map(|every| Spec::Every {
        every: span(every),
        anchor: words.value("anchor").map_or(Timestamp::EPOCH, instant),
    });
    let at = words.value("at").map(|at| Spec::At(instant(at)));
    let delay = words.value("fixed-delay").map(|delay| Spec::FixedDelay(span(delay), Needs));
    [cron, every, at, delay].into_iter().flatten().collect()
}

fn policy(words: &Words) -> Policy {
    let mode = match words.value("catch-up").unwrap_or("all") {
        "all" => CatchUpMode::All,
        "latest" => CatchUpMode::Latest,
        "none" => CatchUpMode::None,
        other => panic!("unknown catch-up mode {other}"),
    };
    let window = match words.value("window") {
        Some("unlimited") => None,
        text => Some(text.map_or(Span::from_secs(60), span)),
    };
    Policy {
        overlap: words.value("overlap").map_or(Overlap::Allow, overlap),
        queue_limit: words.number("queue-limit").map(|n| n as u32),
        jitter: match words.value("jitter") {
            Some("auto") => Jitter::Auto,
            text => Jitter::Fixed(text.map_or(Span::ZERO, span)),
        },
        after_completion: if words.flag("delete-when-done") {
            AfterCompletion::Delete
        } else {
            AfterCompletion::Keep
        },
        catch_up: CatchUp { mode, window, in_queue: Since(words.flag("in-queue")) },
        delivery: if words.flag("at-most-once") { Delivery::AtMostOnce } else { Delivery::AtLeastOnce },
        retry: RetryPolicy {
            max_attempts: words.number("attempts").unwrap_or(5) as u32,
            until_next: words.flag("until-next"),
            lacks_jitter: Since(words.flag("no-retry-jitter")),
            is_auto: Since(words.flag("auto-retry")),
            ..RetryPolicy::default()
        },
        pause_after_failures: words.number("pause-after").map(|n| n as u32),
        deadline: match words.value("deadline") {
            Some("unlimited") => Deadline::Unlimited,
            text => text.map_or(Deadline::Unset, |text| Deadline::After(span(text))),
        },
        notify: notices::settings(words),
        expect_success_within: words.value("expect").map(span),
        expect_duration: Since(words.value("takes").map(span)),
        after: Since(teams::after(words)),
        ..Policy::default()
    }
}

pub fn overlap(text: &str) -> Overlap {
    Overlap::ALL
        .into_iter()
        .find(|mode| mode.as_str() == text)
        .unwrap_or_else(|| panic!("unknown overlap policy {text}"))
}

/// Begins all firings that can begin now, or the one that the line names.
fn begin(runner: &Runner, words: &Words) -> Operation {
    let at = runner.now();
    let ttl = words.value("lease").map_or(Span::from_secs(40), span);
    let items = if words.value("scheduled_at").is_some() {
        let firing = firing(runner, words);
        vec![BeginAttempt { firing, attempt: attempt(words), ttl, revision: Default::default() }]
    } else {
        query::work_now(&runner.machine, at)
            .into_iter()
            .map(|firing| BeginAttempt {
                revision: Default::default(),
                firing: firing.id,
                attempt: AttemptNumber(firing.attempt.0 + 1),
                ttl,
            })
            .collect()
    };
    let holder = NodeId(words.number("holder").unwrap_or(runner.leader.node.0));
    Operation::LeaseOps(LeaseOps::begin(Holder::Node(holder), items))
}

/// `settle NAME scheduled_at=… [attempt=…] ok|retry|timeout|refused|gone|not-sent|requeue|stopped|broken`.
fn settle(runner: &Runner, words: &Words) -> Operation {
    let results = [
        ("ok", AttemptResult::Succeeded),
        ("retry", AttemptResult::Retry { not_before: words.value("not-before").map(instant) }),
        ("timeout", AttemptResult::TimedOut),
        ("refused", AttemptResult::Failed),
        ("gone", AttemptResult::Gone),
        ("not-sent", AttemptResult::NotSent),
        ("requeue", AttemptResult::NotSent),
        ("stopped", AttemptResult::Stopped),
        ("broken", AttemptResult::Broken),
    ];
    let (_, result) = *results.iter().find(|(word, _)| words.flag(word)).expect("an attempt result");
    let report = AttemptReport {
        result,
        sent_at: runner.now(),
        status: words.number("status").map(|status| status as u16),
        error: words.value("error").unwrap_or("").into(),
        output: words.value("output").unwrap_or("").into(),
        duration: Since::default(),
        never_arrived: Since(words.flag("requeue")),
        ended_at: Since(words.value("ended").map(instant)),
    };
    let firing = firing(runner, words);
    let alternative = Since(alternative(runner, words, firing));
    Operation::LeaseOps(LeaseOps::settle(vec![SettleAttempt {
        firing,
        attempt: attempt(words),
        report,
        alternative,
        is_requeue: Since(words.flag("requeue")),
    }]))
}

/// `present=w,v` names the matching workers that the proposer has found.
fn alternative(runner: &Runner, words: &Words, firing: FiringId) -> Alternative {
    let names = words.value("present").into_iter().flat_map(|names| names.split(','));
    let present: Vec<Arc<str>> = names.map(Arc::from).collect();
    runner.machine.firing(firing).map_or(Alternative::None, |firing| firing.alternative(present.iter()))
}

pub fn attempt(words: &Words) -> AttemptNumber {
    AttemptNumber(words.number("attempt").unwrap_or(1) as u32)
}

/// Returns the id of a firing, by schedule name, or by `uid=` if the schedule no longer exists.
pub fn firing(runner: &Runner, words: &Words) -> FiringId {
    let uid = match words.number("uid") {
        Some(uid) => campanile_core::primitives::id::ScheduleUid(uid),
        None => runner.machine.named(&words.name(1)).expect("a schedule of that name").uid,
    };
    let scheduled_at = instant(words.value("scheduled_at").expect("scheduled_at="));
    let first = words.number("timer").map_or(0, |ordinal| RerunNumber::of_timer(ordinal as u32).0);
    FiringId { uid, scheduled_at, run: RerunNumber(first + words.number("run").unwrap_or(0) as u32) }
}

/// Returns the words that [`firing`] reads.
pub fn firing_words(machine: &Machine, id: FiringId) -> String {
    let schedule =
        machine.schedule(id.uid).map_or_else(|| format!("uid={}", id.uid.0), |it| it.name.to_string());
    let timer = timers::ordinal(id).map(|ordinal| format!(" timer={ordinal}")).unwrap_or_default();
    let run = if id.run.shown() > 0 { format!(" run={}", id.run.shown()) } else { String::new() };
    format!("{schedule} scheduled_at={}{timer}{run}", shown(id.scheduled_at))
}

pub fn span(text: &str) -> Span {
    text.parse().unwrap_or_else(|_| panic!("{text} is not a duration"))
}
