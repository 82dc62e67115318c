//! The default output of `campanile explain NAME`: the result, the reason and the next command.

use campanile_api::explain::{Explanation, LatencyStep};
use campanile_api::firing::Firing;

use crate::commands::firing::{NOTABLY_LATE_MS, is_by_worker};
use crate::terminal::format::{escape_control, milliseconds};
use crate::terminal::io::Io;

pub(super) fn print(io: &mut Io<'_>, explanation: &Explanation) -> std::io::Result<()> {
    let text = io.wrapped(&io.local_times(&escape_control(&text(explanation))));
    writeln!(io.out, "{text}")?;
    if let Some(worker) = &explanation.paused_worker {
        writeln!(
            io.out,
            "  $ {}",
            escape_control(&campanile_api::advice::resume_worker(
                worker,
                explanation.worker_queue.as_deref()
            ))
        )?;
    }
    let outage = explanation.outage.as_ref().map(|outage| format!("outage get {}", outage.id));
    for command in next_commands(explanation).into_iter().chain(outage) {
        writeln!(io.out, "  $ campanile {}", escape_control(&command))?;
    }
    Ok(())
}

fn text(explanation: &Explanation) -> String {
    let Explanation { text, summary, verdict, definition, latency, firings, .. } = explanation;
    let Some(summary) = summary else { return text.clone() };
    let mut sentences = vec![summary.clone()];
    sentences.extend(latency.iter().filter_map(|step| delay(step, firings.first()?)));
    if verdict == "not_scheduled" {
        sentences.extend(definition.as_ref().map(|definition| format!("Its schedule: {}.", definition.text)));
    }
    sentences.join(" ")
}

/// Describes a step that has delayed the start of a run.
fn delay(step: &LatencyStep, firing: &Firing) -> Option<String> {
    let is_before_start = match step.to.as_str() {
        // A user chooses when backfills and reruns start, so they are not late.
        "decided" => matches!(firing.kind.as_str(), "scheduled" | "catch_up"),
        to => to == "attempt_started" && step.attempt == Some(1),
    };
    let has_start = !firing.attempts.is_empty() || matches!(firing.state.as_str(), "queued" | "waiting");
    let cause = step.cause.as_ref().filter(|_| has_start && is_before_start && step.ms >= NOTABLY_LATE_MS)?;
    Some(format!("Its start was delayed by {}: {cause}.", milliseconds(step.ms)))
}

/// Returns the commands that help next, without `campanile`.
fn next_commands(explanation: &Explanation) -> Vec<String> {
    let Explanation { schedule, at, verdict, firings, after, .. } = explanation;
    if let Some(firing) = latest(firings) {
        return commands_for(firing);
    }
    vec![match verdict.as_str() {
        "not_scheduled" if !after.is_empty() => format!("schedule get {schedule}"),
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

fn commands_for(firing: &Firing) -> Vec<String> {
    let Firing { id, state, attempts, .. } = firing;
    let look = match attempts.last().is_some_and(is_by_worker) {
        true if state == "running" => format!("logs {id} --follow"),
        true => format!("logs {id}"),
        false => format!("firing get {id}"),
    };
    let has_failed = matches!(state.as_str(), "failed" | "timed_out" | "skipped") && !firing.is_unreported();
    [look].into_iter().chain(has_failed.then(|| format!("firing rerun {id}"))).collect()
}
