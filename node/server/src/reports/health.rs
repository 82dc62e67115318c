//! Describes the health of a schedule in words for users. [`campanile_core::query::health`] decides it.

use campanile_core::machine::Machine;
use campanile_core::model::firing::Firing;
use campanile_core::model::maintenance::MaintenanceKind;
use campanile_core::model::schedule::{Schedule, ScheduleState};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::query::health::{Condition, HealthContext, Reason};
use campanile_core::query::worker::Job;
use campanile_core::state::notice::MAX_NAMED_WORKERS;

use crate::history::HistoryStore;
use crate::history::pending;

/// The detail for a follow-up that was dropped, if the definition no longer says which one.
pub(crate) const LOST_FOLLOW_UP: &str = "a follow-up did not run, because its schedule did not exist";

/// Returns why a schedule is not healthy, in one line.
pub(crate) fn detail(
    records: &HistoryStore,
    machine: &Machine,
    context: HealthContext<'_>,
    schedule: &Schedule,
    condition: &Condition,
) -> String {
    let (now, policy) = (context.now, &schedule.definition.policy);
    let firing = condition.firing.and_then(|id| machine.firing(id));
    let cause = condition.cause.as_ref().map_or("another job", |name| name.as_str());
    let lost = machine
        .problems()
        .missed_work_of(schedule.uid)
        .and_then(|missed| missed.loss)
        .map_or(0, |loss| loss.count);
    let skipped = if lost == 0 { String::new() } else { format!("; skipped {}", times(lost)) };
    let note = match &schedule.state {
        ScheduleState::Paused { note, .. } | ScheduleState::Errored { reason: note } => &**note,
        ScheduleState::Active | ScheduleState::Finished => "",
    };
    let span = |span: Option<Span>| span.unwrap_or_default();
    let failing = machine.roster().failures_of(schedule.uid).take(MAX_NAMED_WORKERS);
    let failing: Vec<&str> = failing.map(|(name, _)| &**name).collect();
    let unrepaired = machine.unrepaired(schedule.uid).count();
    match condition.reason {
        Reason::Paused => with_note("paused", note),
        Reason::Frozen => {
            let freeze = machine.windows().of(MaintenanceKind::Freeze, schedule, now);
            freeze.map_or_else(String::new, |freeze| {
                with_note(&format!("frozen by {}", freeze.name), &freeze.note)
            })
        }
        Reason::QueuePaused | Reason::QueueLimit => {
            let job = firing.map_or(Job::of_schedule(schedule), |firing| Job::of_firing(machine, firing));
            pending::limit_reached(machine, job, now)
                .unwrap_or_else(|| "its queue did not start it in time".into())
                + &skipped
        }
        Reason::Ended => "it has no further scheduled times".into(),
        Reason::Failed if !failing.is_empty() => format!("failed on {}", failing.join(", ")),
        Reason::Failed if unrepaired > schedule.consecutive_failures as usize => match unrepaired {
            1 => "a run has failed, and no other run does its work".into(),
            _ => format!("{unrepaired} runs have failed, and no other run does their work"),
        },
        Reason::Failed if schedule.consecutive_failures == 1 => "a run has failed".into(),
        Reason::Failed => format!("{} runs in a row have failed", schedule.consecutive_failures),
        Reason::PausedByRule => format!("it was paused, and stays so until it is resumed: {note}"),
        Reason::Errored => with_note("it cannot be evaluated", note),
        Reason::Slow => {
            format!("a run has taken more than {}, and was not stopped", span(policy.expect_duration.0))
        }
        Reason::NoSuccess => format!("no success within {}", span(policy.expect_success_within)),
        Reason::Stuck => stuck(firing.map(|firing| &**firing), now) + &skipped,
        Reason::Retrying => {
            let failed =
                firing.map_or(0, |firing| firing.counted_attempts() - u32::from(firing.lease().is_some()));
            format!("a run has failed {}, and is being retried{skipped}", times(failed.into()))
        }
        Reason::KeyHeld => {
            let key = schedule.definition.concurrency_key.as_deref().unwrap_or_default();
            format!("{cause} holds the concurrency key {key:?}{skipped}")
        }
        Reason::Replaced => format!("a newer run has cancelled it {}, and none has ended", times(lost)),
        Reason::Waiting | Reason::WorkerAway => {
            let away = || Some(format!("worker {} is away", machine.roster().away_for(schedule).next()?));
            let waits = firing.is_some() || condition.reason == Reason::Waiting;
            waits
                .then(|| Some(records.waits(machine, now).of_schedule(schedule)?.text))
                .flatten()
                .or_else(away)
                .unwrap_or_else(|| "no worker takes it".into())
        }
        Reason::NoWorker => match records.waits(machine, now).paused_worker(schedule) {
            Some(paused) => {
                format!("it runs on every worker, and none is in service{skipped}: {}", paused.text)
            }
            None => format!("it runs on every worker, and none matches{skipped}"),
        },
        Reason::Unsent => {
            format!("no node sends it; its host does not respond, or all webhook slots are in use{skipped}")
        }
        Reason::NamespaceLimit => {
            format!("the namespace {} has reached its limit of firings{skipped}", schedule.name.namespace())
        }
        Reason::TooLate => format!("a run was too late for the catch-up window{skipped}"),
        Reason::Dropped => "a freeze has skipped a run, and no other run follows soon".into(),
        Reason::Undecided => {
            format!("it has been due for {}, and the cluster has not started it", age(condition.since, now))
        }
        Reason::TimersOverdue => {
            format!("a timer has been due for {}, and has not fired", age(condition.since, now))
        }
        Reason::Upstream => format!("it waits for {cause}, {}", upstream(machine, context, condition)),
        Reason::UpstreamMissing => format!("it waits for {cause}, which does not exist"),
        Reason::FollowUpMissing if condition.cause.is_none() => LOST_FOLLOW_UP.into(),
        Reason::FollowUpMissing => format!("its follow-up {cause} does not exist"),
    }
}

fn stuck(firing: Option<&Firing>, now: Timestamp) -> String {
    match firing.and_then(Firing::lease) {
        Some(lease) => format!("a run has not ended for {}", age(lease.started_at, now)),
        None if firing.is_some() => "a run is waiting, and blocks later runs".into(),
        None => "it waited for an earlier run, and has not succeeded since".into(),
    }
}

fn upstream(machine: &Machine, context: HealthContext<'_>, condition: &Condition) -> &'static str {
    let upstream = condition.cause.as_ref().and_then(|name| machine.named(name));
    match upstream
        .and_then(|upstream| campanile_core::query::health::evaluate(context, upstream))
        .map(|condition| condition.reason)
    {
        Some(Reason::Paused | Reason::PausedByRule) => "which is paused",
        Some(Reason::Frozen) => "which is frozen",
        Some(Reason::QueuePaused) => "whose queue is paused",
        Some(Reason::Failed) => "which has failed",
        _ => "which does not succeed",
    }
}

fn with_note(text: &str, note: &str) -> String {
    if note.is_empty() { text.to_owned() } else { format!("{text}: {note}") }
}

fn times(count: u64) -> String {
    if count == 1 { "once".into() } else { format!("{count} times") }
}

/// Returns a duration in whole seconds, or in whole minutes if it is long.
fn age(since: Timestamp, now: Timestamp) -> Span {
    let seconds = now.since(since).as_millis() / 1_000;
    Span::from_secs(if seconds < 600 { seconds } else { seconds - seconds % 60 })
}
