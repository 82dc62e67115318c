//! Describes a run: its result or what it waits for, then its cause and its decision.

use campanile_core::time::Span;

use super::{ExplainContext, specs};
use crate::reports::explain::format::{format_duration, format_time, plural};
use campanile_api::explain::LatencyStep;
use campanile_api::firing::{Attempt, Firing, LeaseHolder};

pub(super) fn render_fired(context: &ExplainContext<'_>, steps: &[LatencyStep], sentences: &mut Vec<String>) {
    let Some(first) = context.record.main_firing() else { return };
    sentences.push(result(context, first));
    sentences.push(origin(first));
    sentences.extend(on_workers(&context.record.firings));
    sentences.extend(after_skip(context));
    sentences.extend(dst_effect(context));
    sentences.extend(steps.iter().filter_map(slow));
    sentences.extend(reruns(&context.record.firings));
    sentences.extend(context.in_force());
}

/// Describes the result or the progress. A run counts as started when its first attempt has started.
fn result(context: &ExplainContext<'_>, firing: &Firing) -> String {
    let name = context.name;
    let is_own_instant = matches!(&*firing.kind, "scheduled" | "catch_up" | "backfill" | "rerun");
    let at = format!("{} {}", if is_own_instant { "for" } else { "at" }, format_time(context.at));
    let attempts = firing.attempts.len() as u64;
    let Some(last) = firing.attempts.last() else {
        let due = format!("{name} was due at {}", format_time(context.at));
        return match &*firing.state {
            "queued" | "waiting" | "running" => format!("{due} and has not started: {}.", waits_for(context)),
            _ => format!("{due} and never started: {}.", end_reason(firing)),
        };
    };
    match &*firing.state {
        "succeeded" if attempts == 1 => format!("{name} ran {at} and succeeded{}.", status(last)),
        "succeeded" => format!("{name} ran {at} and succeeded at attempt {attempts}{}.", status(last)),
        "failed" => {
            format!("{name} ran {at} and failed after {}: {}.", plural(attempts, "attempt"), end_reason(firing))
        }
        "timed_out" => {
            format!("{name} ran {at} and timed out after {}: {}.", plural(attempts, "attempt"), end_reason(firing))
        }
        "cancelled" => format!("{name} ran {at} and was cancelled: {}.", end_reason(firing)),
        "unknown" if matches!(last.holder, LeaseHolder::Worker(_)) => {
            format!(
                "{name} ran {at}, and its result is unknown: {}. With at_most_once it is not started again.",
                end_reason(firing)
            )
        }
        "unknown" => format!(
            "{name} ran {at}, and its result is unknown: there was no response, and with at_most_once it is not sent again."
        ),
        "running" => {
            let (number, started) = (last.number, format_time(last.started_at.0));
            format!("{name} is running {at}: {} started attempt {number} at {started}.", holder(last))
        }
        _ => format!(
            "{name} has not succeeded {at} yet: attempt {} ended with {}, and {}.",
            last.number,
            end_reason(firing),
            waits_for(context)
        ),
    }
}

/// Returns what the run waits for.
fn waits_for<'a>(context: &'a ExplainContext<'_>) -> &'a str {
    context.pending.as_deref().unwrap_or("the reason is not known on this node yet")
}

/// Returns why the run ended, or why its last attempt did.
fn end_reason(firing: &Firing) -> String {
    let of_attempt =
        |attempt: &Attempt| match (attempt.outcome.as_deref().unwrap_or_default(), attempt.status) {
            (_, Some(status)) => format!("status {status}"),
            ("lease_ended", _) => "the end of its lease, without a report".to_owned(),
            (outcome, _) => format!("outcome {outcome}"),
        };
    let reason = firing.error.as_deref().or(firing.reason.as_deref());
    let reason = reason.map(|reason| reason.trim_end().trim_end_matches('.').to_owned());
    reason.or_else(|| firing.attempts.last().map(of_attempt)).unwrap_or_else(|| firing.state.clone())
}

/// Describes the cause of the run, and its decision.
fn origin(firing: &Firing) -> String {
    let who = match (firing.decided.node, firing.decided.term) {
        (Some(node), Some(term)) => format!("node {node} (term {term})"),
        _ => "the leader".to_owned(),
    };
    let late = format_duration(Span::from_millis(firing.lateness_ms));
    let decided_at = format_time(firing.decided.at.0);
    let cause = firing.cause.as_deref().unwrap_or("of another schedule");
    match &*firing.kind {
        "scheduled" => format!("It was scheduled: {who} decided it {late} after it was due."),
        "catch_up" => format!("It was missed and caught up: {who} decided it {late} after it was due."),
        "manual" => format!("A user triggered it: {who} decided it."),
        "backfill" => {
            let backfill = firing.backfill.as_deref().unwrap_or("of a range");
            format!("It belongs to backfill {backfill}: {who} decided it at {decided_at}.")
        }
        "rerun" => format!("A user requested it again: {who} decided it at {decided_at}."),
        "follow_up" => format!("The end of firing {cause} triggered it: {who} decided it."),
        _ => format!("It is the notification about the end of firing {cause}: {who} decided it."),
    }
}

/// Adds that the time was skipped at first.
fn after_skip(context: &ExplainContext<'_>) -> Option<String> {
    let skip = context.record.skip.as_ref()?;
    Some(format!(
        "Before that it had been skipped ({}) at {}.",
        skip.reason.as_str(),
        format_time(skip.decided.at.0)
    ))
}

/// Returns ` (status 200)`, or an empty text if there was no HTTP response.
fn status(attempt: &Attempt) -> String {
    attempt.status.map_or_else(String::new, |status| format!(" (status {status})"))
}

fn holder(attempt: &Attempt) -> String {
    match &attempt.holder {
        LeaseHolder::Node(node) => format!("node {node}"),
        LeaseHolder::Worker(worker) => format!("worker {worker}"),
    }
}

/// Describes a step that took long.
fn slow(step: &LatencyStep) -> Option<String> {
    let because = step.cause.as_ref()?;
    let took = format_duration(Span::from_millis(step.ms));
    let until = match (&*step.to, step.attempt) {
        ("decided", _) => "until it was decided".to_owned(),
        ("attempt_started", Some(1)) => "until its first attempt started".to_owned(),
        ("attempt_started", Some(number)) => format!("until attempt {number} started"),
        ("sent", Some(number)) => format!("until attempt {number} was sent"),
        (_, Some(number)) => format!("until attempt {number} was settled"),
        (_, None) => return None,
    };
    Some(format!("{took} passed {until}: {because}."))
}

/// Lists the firings of the first workers, if each worker has its own.
fn on_workers(firings: &[Firing]) -> Option<String> {
    let first = firings.first()?;
    let of_decision = firings.iter().filter(|firing| firing.decided.index == first.decided.index);
    let state = |firing: &Firing| Some(format!("{} ({})", firing.worker.as_ref()?, firing.state));
    let states: Vec<String> = of_decision.filter_map(state).collect();
    (!states.is_empty()).then(|| format!("Each worker has a firing of its own: {}.", states.join(", ")))
}

/// Describes further runs for the same scheduled time. The firings of other workers do not count.
fn reruns(firings: &[Firing]) -> Option<String> {
    let first = firings.first()?;
    let is_later = |firing: &&Firing| firing.decided.index != first.decided.index;
    let last = firings.iter().rfind(is_later)?;
    Some(format!(
        "It was run again {}; the last of them ({}) is {}.",
        plural(firings.iter().filter(is_later).count() as u64, "time"),
        last.id,
        last.state
    ))
}
