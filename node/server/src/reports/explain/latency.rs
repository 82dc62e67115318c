//! Splits the time from the scheduled time to the end of a run into steps, and explains the long ones.

use campanile_core::definition::{Jitter, Overlap};
use campanile_core::schedule::ScheduleState;
use campanile_core::time::{Span, Timestamp};

use super::format::format_time;
use crate::history::occurrence::{NOTABLE_DELAY, OccurrenceRecord};
use campanile_api::explain::LatencyStep;
use campanile_api::firing::{Attempt, Firing, LeaseHolder};
use campanile_api::time::Rfc3339;

/// Splits the time from the scheduled time to the end of the first run into steps, and explains the long ones. Returns
/// nothing if there was no run. `cause` is the known reason for a late decision.
pub(super) fn latency_steps(record: &OccurrenceRecord, cause: Option<String>) -> Vec<LatencyStep> {
    let Some(firing) = record.firings.first() else { return Vec::new() };
    let mut builder = StepBuilder { last: firing.scheduled_at.0, steps: Vec::new() };
    builder.add_step("decided", None, firing.decided.at.0, |_| why_decided_late(record, firing, cause));
    for (index, attempt) in firing.attempts.iter().enumerate() {
        let before = index.checked_sub(1).and_then(|before| firing.attempts.get(before));
        let number = Some(attempt.number);
        builder.add_step("attempt_started", number, attempt.started_at.0, |_| match before {
            None => late_start_reason(record, attempt),
            Some(before) => {
                Some(format!("the wait before attempt {} after {}", attempt.number, ended(before)))
            }
        });
        if let Some(sent_at) = attempt.sent_at {
            builder.add_step("sent", number, sent_at.0, |_| Some("the node was slow to send it".into()));
        }
        if let Some(settled_at) = attempt.settled_at {
            builder.add_step("attempt_ended", number, settled_at.0, |_| Some(why_settled_late(attempt)));
        }
    }
    builder.steps
}

struct StepBuilder {
    last: Timestamp,
    steps: Vec<LatencyStep>,
}

impl StepBuilder {
    /// Adds a step. If the clock of the lease holder is behind the log's time, the step takes 0 ms.
    fn add_step(
        &mut self,
        to: &str,
        attempt: Option<u32>,
        at: Timestamp,
        because: impl FnOnce(Span) -> Option<String>,
    ) {
        let took = at.since(self.last);
        self.steps.push(LatencyStep {
            to: to.into(),
            attempt,
            at: Rfc3339(at),
            ms: took.as_millis(),
            cause: if took >= NOTABLE_DELAY { because(took) } else { None },
        });
        self.last = self.last.max(at);
    }
}

fn why_decided_late(record: &OccurrenceRecord, firing: &Firing, cause: Option<String>) -> Option<String> {
    match &*firing.kind {
        "scheduled" | "catch_up" => {}
        "backfill" => return Some("a backfill started it then".into()),
        "rerun" => return Some("a user requested it again then".into()),
        _ => return None,
    }
    if cause.is_some() {
        return cause;
    }
    if matches!(record.past.state, ScheduleState::Paused { .. }) {
        return Some("the schedule was paused, and was resumed with catch-up".into());
    }
    let or_frozen =
        if &*firing.kind == "catch_up" { ", or a freeze held it that no longer exists" } else { "" };
    Some(format!("the leader was late{or_frozen}"))
}

fn late_start_reason(record: &OccurrenceRecord, attempt: &Attempt) -> Option<String> {
    let definition = &record.definition.as_ref()?.definition;
    if definition.target.ping().is_some() {
        return Some("it waited for a ping of the job".into());
    }
    if let Some((other, at)) = record.held_by
        && matches!(definition.policy.overlap, Overlap::QueueOne | Overlap::QueueAll | Overlap::Replace)
    {
        let rule = definition.policy.overlap.as_str();
        return Some(format!("it waited for {other}, which settled at {} (overlap {rule})", format_time(at)));
    }
    if definition.policy.jitter != Jitter::default() {
        let max = match definition.policy.jitter {
            Jitter::Auto => "auto".to_owned(),
            Jitter::Fixed(max) => max.to_string(),
        };
        return Some(format!("its dispatch is spread (jitter {max})"));
    }
    Some(match (definition.target.queue(), &attempt.holder) {
        (Some(queue), LeaseHolder::Worker(worker)) => {
            format!("it waited in queue {queue:?} until worker {worker} took it")
        }
        (Some(queue), LeaseHolder::Node(_)) => format!("it waited in queue {queue:?}"),
        (None, _) => "it waited until a node had capacity to send it".into(),
    })
}

fn why_settled_late(attempt: &Attempt) -> String {
    match (attempt.outcome.as_deref(), &attempt.holder) {
        (Some("timed_out"), _) => "there was no response in time".into(),
        (Some("lease_ended"), LeaseHolder::Node(node)) => {
            format!("node {node} had not reported when its lease ended")
        }
        (Some("lease_ended"), LeaseHolder::Worker(worker)) => {
            format!("worker {worker} had not reported when its lease ended")
        }
        (Some("cancelled"), _) => "it was cancelled then".into(),
        (_, LeaseHolder::Worker(worker)) => format!("{worker} worked on it"),
        (_, LeaseHolder::Node(_)) => "the receiver was slow to respond".into(),
    }
}

/// Describes how an attempt ended, as the reason for a retry.
fn ended(attempt: &Attempt) -> String {
    match (attempt.outcome.as_deref(), attempt.status) {
        (Some("failed"), Some(status)) => format!("status {status}"),
        (Some("failed"), None) => "a failure".into(),
        (Some("timed_out"), _) => "a timeout".into(),
        (Some("lease_ended"), _) => "the end of its lease".into(),
        (Some("broken"), _) => "a broken connection".into(),
        (Some("not_sent"), _) => "no connection".into(),
        _ => format!("attempt {}", attempt.number),
    }
}
