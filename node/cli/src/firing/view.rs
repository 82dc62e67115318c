//! Firings and their attempts as tables and sentences.

use campanile_api::firing::{Attempt, DecisionInfo, Firing, LeaseHolder};
use campanile_api::output::is_cut;
use campanile_api::time::Rfc3339;

use crate::Io;
use crate::error::CliError;
use crate::format::{self, escape_control, milliseconds, optional, shown};
use crate::table::{Column, TableSpec, pairs};

pub(crate) static FIRINGS: TableSpec<Firing> = TableSpec {
    plural: "firings",
    columns: &[
        Column::new("SCHEDULED {zone}", |firing: &Firing| shown(&firing.scheduled_at)),
        Column::new("SCHEDULE", |firing: &Firing| optional(firing.schedule.as_ref())),
        Column::new("STATE", state).prose(),
        Column::new("KIND {text}", kind).minor(1),
        Column::new("LATE", lateness).minor(3),
        Column::new("ATTEMPTS", |firing: &Firing| shown(&firing.attempts.len())).minor(2),
        Column::new("FIRING", |firing: &Firing| shown(&firing.id)).minor(4),
        Column::new("REASON", reason).prose(),
    ],
    name: |firing| shown(&firing.id),
};

/// Prints a firing and the output of each attempt.
pub(crate) fn print(io: &mut Io<'_>, firing: &Firing) -> Result<(), CliError> {
    pairs(io, overview(firing))?;
    for Attempt { number, output, .. } in &firing.attempts {
        let Some(output) = filled(output.as_deref()) else { continue };
        writeln!(io.out, "\nOutput of attempt {number}:")?;
        output.lines().try_for_each(|line| writeln!(io.out, "  {}", escape_control(line)))?;
        if is_cut(output) {
            writeln!(
                io.out,
                "  (the whole output: campanile logs {} --attempt {number})",
                shown(&firing.id)
            )?;
        }
    }
    Ok(())
}

/// Describes how a firing failed.
pub(crate) fn ending(firing: &Firing) -> String {
    let schedule = optional(firing.schedule.as_ref());
    let last = firing.attempts.last();
    let reason = filled(last.and_then(|last| last.error.as_deref())).or(filled(firing.reason.as_deref()));
    let reason = reason.map(|reason| format!(": {}", escape_control(reason))).unwrap_or_default();
    let stopped_at = last.filter(|last| is_of_worker(last)).and_then(|last| last.settled_at);
    match (firing.state.as_str(), stopped_at) {
        ("timed_out", Some(at)) => {
            format!("{schedule} was stopped at its deadline after {}", between(firing.decided.at, at))
        }
        ("timed_out", None) => format!("{schedule} timed out{reason}"),
        ("cancelled", _) => format!("{schedule} was cancelled{reason}"),
        ("unknown", _) => format!("the result of {schedule} is unknown{reason}"),
        (state, _) => format!("{schedule} {}{reason}", escape_control(state)),
    }
}

/// Describes what an unfinished firing is waiting for or doing.
pub(crate) fn progress(firing: &Firing) -> String {
    let running = firing.attempts.last().filter(|last| last.settled_at.is_none());
    match (running, firing.waits_until, filled(firing.reason.as_deref()).map(escape_control)) {
        (Some(last), ..) => {
            format!("attempt {} is running {} since {}", last.number, holder(last), last.started_at)
        }
        (None, None, None) => "it has not been sent yet".to_owned(),
        (None, None, Some(reason)) => reason,
        (None, Some(until), None) => format!("it starts at {until}"),
        (None, Some(until), Some(reason)) => {
            format!("the last attempt failed ({reason}), and the next one starts at {until}")
        }
    }
}

/// Returns true if the output of the last attempt can still arrive. A worker that was stopped reports it
/// after the attempt has ended.
pub(crate) fn awaits_output(firing: &Firing) -> bool {
    firing.attempts.last().is_some_and(|last| {
        is_of_worker(last)
            && matches!(last.outcome.as_deref(), Some("lease_ended" | "cancelled"))
            && last.output.is_none()
    })
}

/// Formats the result of an attempt: `running`, `failed (503): no room`, `failed with exit code 3`.
pub(crate) fn attempt_result(attempt: &Attempt) -> String {
    let outcome = match attempt.outcome.as_deref() {
        None => "running",
        // Workers report `failed`. `refused` is the word for a receiver that rejects a webhook permanently.
        Some("refused") if is_of_worker(attempt) => "failed",
        Some(outcome) => outcome,
    };
    let status = attempt.status.map(|status| format!(" ({status})")).unwrap_or_default();
    escape_control(&match filled(attempt.error.as_deref()) {
        None => format!("{outcome}{status}"),
        Some(error) if error.starts_with("exit code ") => format!("{outcome}{status} with {error}"),
        Some(error) => format!("{outcome}{status}: {error}"),
    })
}

fn filled(text: Option<&str>) -> Option<&str> {
    text.filter(|text| !text.is_empty())
}

fn is_of_worker(attempt: &Attempt) -> bool {
    matches!(attempt.holder, LeaseHolder::Worker(_))
}

fn between(from: Rfc3339, to: Rfc3339) -> String {
    milliseconds(to.0.since(from.0).as_millis())
}

/// Returns the rows of a firing's table view, without the output of its attempts.
fn overview(firing: &Firing) -> Vec<(&'static str, String)> {
    let mut rows = vec![
        ("Firing", shown(&firing.id)),
        ("Schedule", optional(firing.schedule.as_ref())),
        ("Scheduled time", shown(&firing.scheduled_at)),
        ("Run", shown(&firing.run)),
        ("State", state(firing)),
        ("Reason", optional(firing.reason.as_ref())),
        ("Error", optional(firing.error.as_ref().filter(|error| firing.reason.as_ref() != Some(error)))),
        ("Kind", shown(&firing.kind)),
        ("Worker", optional(firing.worker.as_ref())),
        ("Timer {text}", optional(firing.timer.as_ref())),
        ("Payload {text}", format::payload(firing.payload.as_ref())),
        ("Backfill", optional(firing.backfill.as_ref())),
        ("Cause", optional(firing.cause.as_ref())),
        ("Decided", decision(&firing.decided)),
        ("Late", lateness(firing)),
        ("Waits until", optional(firing.waits_until)),
        ("Cancel requested", optional(firing.cancel_requested_at)),
        ("No follow-up", optional(firing.not_followed.as_ref().map(|skipped| &skipped.reason))),
        ("Discarded", optional(firing.discarded.as_ref().map(|discarded| discarded.at))),
    ];
    rows.extend(firing.attempts.iter().map(|attempt| ("Attempt", attempt_line(attempt))));
    rows.into_iter().filter(|(_, text)| text != format::NOTHING).collect()
}

/// Describes a decision, with its leader if that is known.
fn decision(DecisionInfo { at, index, term, node }: &DecisionInfo) -> String {
    let leader = node.map(|node| format!(" by node {node}, term {}", optional(*term))).unwrap_or_default();
    format!("{at}{leader}, log index {index}")
}

fn holder(attempt: &Attempt) -> String {
    match &attempt.holder {
        LeaseHolder::Worker(worker) => format!("by worker {}", escape_control(worker)),
        LeaseHolder::Node(node) => format!("on node {node}"),
    }
}

/// Formats an attempt as one line: `1 on node 2, started …, ended after 33.5 s, failed (503): no room`.
fn attempt_line(attempt: &Attempt) -> String {
    let mut text = format!("{} {}, started {}", attempt.number, holder(attempt), attempt.started_at);
    for (end, word) in [(attempt.sent_at, "sent"), (attempt.settled_at, "ended")] {
        text.extend(end.map(|end| format!(", {word} after {}", between(attempt.started_at, end))));
    }
    format!("{text}, {}", attempt_result(attempt))
}

/// Returns why a firing has not succeeded. Older nodes pick no error line, and the response of a webhook can have only a status.
fn reason(firing: &Firing) -> String {
    match firing.attempts.last().and_then(|last| last.status) {
        _ if firing.error.is_some() && !matches!(&*firing.state, "queued" | "waiting" | "running") => {
            optional(firing.error.as_ref())
        }
        Some(status) if firing.reason.is_none() && firing.state != "succeeded" => {
            format!("HTTP status {status}")
        }
        _ => optional(firing.reason.as_ref()),
    }
}

/// Returns the state. For a row of skipped times it includes their number.
fn state(firing: &Firing) -> String {
    let skipped = firing.skipped.as_ref().filter(|skipped| skipped.count > 1);
    shown(&firing.state) + &skipped.map(|it| format!(" × {} since {}", it.count, it.from)).unwrap_or_default()
}

/// Returns the kind, with the key of its timer, and with the worker if the firing is only for this one.
fn kind(firing: &Firing) -> String {
    let key = firing.timer.as_ref().map(|key| format!(" {key}")).unwrap_or_default();
    let worker = firing.worker.as_ref().map(|worker| format!(" on {worker}")).unwrap_or_default();
    escape_control(&format!("{}{key}{worker}", firing.kind))
}

/// Returns the time until the first attempt. Without an attempt, and from older nodes, it is the time until the decision.
fn lateness(firing: &Firing) -> String {
    milliseconds(firing.start_delay_ms.unwrap_or(firing.lateness_ms))
}
