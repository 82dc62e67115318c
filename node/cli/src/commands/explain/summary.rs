//! The default output of `campanile explain NAME`: the result, the reason and the next command.
//!
//! The text of the node also says which leader decided the run, and under which revision. Those sentences are left to
//! `-o wide`. Every other sentence is kept, so a reason that a later release adds is shown.

use campanile_api::explain::{Explanation, LatencyStep};
use campanile_api::firing::Firing;

use crate::commands::firing::{NOTABLY_LATE_MS, is_by_worker};
use crate::terminal::format::{escape_control, milliseconds};
use crate::terminal::io::Io;

pub(super) fn print(io: &mut Io<'_>, explanation: &Explanation) -> std::io::Result<()> {
    let text = io.wrapped(&io.local_times(&escape_control(&text(explanation))));
    writeln!(io.out, "{text}")?;
    let outage = explanation.outage.as_ref().map(|outage| format!("outage get {}", outage.id));
    for command in next_commands(explanation).into_iter().chain(outage) {
        writeln!(io.out, "  $ campanile {}", escape_control(&command))?;
    }
    Ok(())
}

fn text(explanation: &Explanation) -> String {
    let Explanation { text, verdict, definition, latency, firings, .. } = explanation;
    // The error of a job can contain any words, so it must not be taken for sentences of the node.
    let error = firings.iter().filter_map(|firing| firing.error.as_deref()).find_map(|error| {
        let error = error.trim_end().trim_end_matches('.');
        Some(text.find(error)? + error.len())
    });
    let start = error.unwrap_or(0);
    let (result, rest) = text.split_at(text[start..].find(". ").map_or(text.len(), |end| start + end + 1));
    let mut sentences = vec![result.to_owned()];
    sentences.extend(rest.split_inclusive(". ").filter_map(|sentence| without_internals(sentence.trim())));
    sentences.extend(latency.iter().filter_map(|step| delay(step, firings.first()?)));
    if verdict == "not_scheduled" {
        sentences.extend(definition.as_ref().map(|definition| format!("Its schedule: {}.", definition.text)));
    }
    sentences.join(" ")
}

/// Returns what a sentence of the node tells a user, if anything.
fn without_internals(sentence: &str) -> Option<String> {
    let is_step =
        sentence.starts_with(|first: char| first.is_ascii_digit()) && sentence.contains(" passed until ");
    let is_revision = sentence.starts_with("Revision ") && sentence.contains(" in force, ");
    if sentence.is_empty() || is_step || is_revision || sentence.contains(" decided that at ") {
        return None;
    }
    match sentence.split_once(": ").filter(|(_, decision)| decision.contains(" decided it")) {
        Some(("It was scheduled", _)) => None,
        Some((origin, _)) => Some(format!("{origin}.")),
        None => Some(sentence.to_owned()),
    }
}

/// Describes a step that has delayed the start of a run.
fn delay(step: &LatencyStep, firing: &Firing) -> Option<String> {
    let is_before_start = match step.to.as_str() {
        // A user chooses when backfills and reruns start, so they are not late.
        "decided" => matches!(firing.kind.as_str(), "scheduled" | "catch_up"),
        to => to == "attempt_started" && step.attempt == Some(1),
    };
    let cause = step.cause.as_ref().filter(|_| is_before_start && step.ms >= NOTABLY_LATE_MS)?;
    Some(format!("Its start was delayed by {}: {cause}.", milliseconds(step.ms)))
}

/// Returns the commands that help next, without `campanile`.
fn next_commands(Explanation { schedule, at, verdict, firings, .. }: &Explanation) -> Vec<String> {
    if let Some(firing) = latest(firings) {
        return commands_for(firing);
    }
    vec![match verdict.as_str() {
        "skipped" => format!("schedule trigger {schedule} --scheduled-at {at}"),
        "paused" => format!("schedule resume {schedule}"),
        "errored" => format!("schedule edit {schedule}"),
        "not_scheduled" | "excluded" | "outside_window" | "planned" => format!("schedule next {schedule}"),
        "finished" | "not_created" => format!("schedule get {schedule}"),
        "deleted" => "audit ls --operation delete_schedule".to_owned(),
        "undecided" => "status".to_owned(),
        "unaccounted" => "verify".to_owned(),
        _ => format!("firing ls --schedule {schedule}"),
    }]
}

/// Returns the firing of the latest decision. If each worker has its own, prefers one that has not succeeded.
fn latest(firings: &[Firing]) -> Option<&Firing> {
    let last = firings.last()?;
    let mut of_decision = firings.iter().filter(|firing| firing.decided.index == last.decided.index);
    of_decision.find(|firing| firing.state != "succeeded").or(Some(last))
}

fn commands_for(Firing { id, state, attempts, .. }: &Firing) -> Vec<String> {
    let look = match attempts.last().is_some_and(is_by_worker) {
        true if state == "running" => format!("logs {id} --follow"),
        true => format!("logs {id}"),
        false => format!("firing get {id}"),
    };
    let has_failed = matches!(state.as_str(), "failed" | "timed_out");
    [look].into_iter().chain(has_failed.then(|| format!("firing rerun {id}"))).collect()
}
