//! Writes the explanation in plain sentences: first the verdict, then the causes, then the latency.

mod fired;
mod skipped;
mod specs;

use campanile_core::definition::Definition;
use campanile_core::hold::{Hold, Times};

use super::format::{by_user, format_time, since};
use super::verdict::Verdict;
use super::{ExplainContext, occurrence::Dst};
use crate::history::pending;
use campanile_api::explain::LatencyStep;

/// Writes the whole explanation.
pub(super) fn render(context: &ExplainContext<'_>, steps: &[LatencyStep]) -> String {
    let mut sentences = Vec::new();
    match context.verdict {
        Verdict::Fired => render_fired(context, steps, &mut sentences),
        Verdict::Skipped => render_skipped(context, &mut sentences),
        Verdict::NotScheduled | Verdict::Excluded | Verdict::OutsideWindow => {
            render_not_scheduled(context, &mut sentences)
        }
        Verdict::NotCreated => sentences.push(not_created(context)),
        Verdict::Deleted => {
            sentences.push(format!("{}: it was deleted{}.", did_not_run(context), state_at(context)));
        }
        Verdict::Paused => paused(context, &mut sentences),
        Verdict::Errored => errored(context, &mut sentences),
        Verdict::Finished => finished(context, &mut sentences),
        Verdict::Planned => planned(context, &mut sentences),
        Verdict::Undecided => undecided(context, &mut sentences),
        Verdict::Expired => sentences.push(format!(
            "It is no longer known whether {} ran at {}: the ledger only reaches back to {}.",
            context.name,
            format_time(context.at),
            format_time(context.record.known_since)
        )),
        Verdict::MissingRecord => unaccounted(context, &mut sentences),
        Verdict::Unknown => sentences.push(unknown(context)),
    }
    sentences.extend(moves(context));
    sentences.extend(period(context));
    if let Some((Hold::NamespaceLimit, ..)) = context.hold {
        sentences.push("Its namespace has reached its limit of firings now.".into());
    }
    sentences.join(" ")
}

/// Describes the period of a schedule that runs after others.
fn period(context: &ExplainContext<'_>) -> Option<String> {
    context.definition()?.upstream().first()?;
    let Some(period) = &context.period else {
        return Some(
            "No schedule that it runs after has a recorded result for the period of that time.".into(),
        );
    };
    let (from, until, missing) =
        (format_time(period.from.0), format_time(period.until.0), period.missing.join(" and "));
    Some(match period.state.as_str() {
        "started" => format!(
            "For the period from {from} to {until}, all schedules that it runs after have succeeded, so it has a firing."
        ),
        "skipped" => format!(
            "For the period from {from} to {until}, it was skipped ({}); a further success upstream tries again.",
            period.reason.as_deref().unwrap_or_default()
        ),
        "waiting" => format!("For the period from {from} to {until}, it waits for {missing}."),
        _ => format!(
            "For the period from {from} to {until}, {missing} did not succeed; a successful re-run still starts it."
        ),
    })
}

impl ExplainContext<'_> {
    /// The definition at that time.
    fn definition(&self) -> Option<&Definition> {
        self.record.definition.as_ref().map(|in_force| &*in_force.definition)
    }

    /// Describes the definition at that time, as a sentence.
    fn in_force(&self) -> Option<String> {
        let in_force = self.record.definition.as_ref()?;
        let since = in_force.since.map_or_else(
            || "as far back as the ledger reaches".to_owned(),
            |at| format!("since {}", format_time(at)),
        );
        let is = if self.at > self.now { "is" } else { "was" };
        Some(format!(
            "Revision {} {is} in force, {since}{}: {}.",
            in_force.revision,
            by_user(Some(&in_force.by)),
            self.english.trim_end_matches('.')
        ))
    }
}

/// Returns `a/b did not run at 2026-…`.
fn did_not_run(context: &ExplainContext<'_>) -> String {
    let did = if context.at > context.now { "will not run" } else { "did not run" };
    format!("{} {did} at {}", context.name, format_time(context.at))
}

/// Returns ` by ann at 2026-…` for the last change of the state.
fn state_at(context: &ExplainContext<'_>) -> String {
    let past = &context.record.past;
    format!("{}{}", by_user(past.by.as_deref()), since(past.since))
}

fn not_created(context: &ExplainContext<'_>) -> String {
    let created = context.record.created_later.clone().or_else(|| {
        let in_force = context.record.definition.as_ref()?;
        Some((in_force.since.unwrap_or(in_force.mark), in_force.by.clone()))
    });
    let Some((at, who)) = created else {
        return format!("{}: it did not exist yet.", did_not_run(context));
    };
    format!(
        "{}: it did not exist yet. It was created{} at {}, and only runs after that.",
        did_not_run(context),
        by_user(Some(&who)),
        format_time(at)
    )
}

fn paused(context: &ExplainContext<'_>, sentences: &mut Vec<String>) {
    let past = &context.record.past;
    let is = if context.at > context.now { "has been" } else { "was" };
    sentences.push(format!("{}: it {is} paused{}{}.", did_not_run(context), state_at(context), note(context)));
    if let Some(until) = past.until() {
        sentences.push(format!("The pause is set to end at {}.", format_time(until)));
    }
    sentences.push("Its specs include that time, but a paused schedule does not run.".into());
    sentences.extend(context.in_force());
}

/// Returns `, with the note "…"`, or an empty text if there is no note.
fn note(context: &ExplainContext<'_>) -> String {
    context.record.past.note().map_or_else(String::new, |note| format!(", with the note \"{note}\""))
}

fn errored(context: &ExplainContext<'_>, sentences: &mut Vec<String>) {
    let why = context.record.past.note().or(context.check.error.as_deref());
    sentences.push(format!(
        "{}: it changed to the state errored{}, because it could not be evaluated: {}.",
        did_not_run(context),
        since(context.record.past.since),
        why.unwrap_or("the reason is no longer known")
    ));
    sentences.push("Edit or resume the schedule to run it again.".into());
}

fn finished(context: &ExplainContext<'_>, sentences: &mut Vec<String>) {
    let at = context.record.finished_at.or(context.record.past.since);
    let max = context.definition().and_then(|definition| definition.max_firings);
    let why = match max {
        Some(1) => "it had run once (max_firings 1)".to_owned(),
        Some(max) => format!("it had run {max} times (max_firings)"),
        None => "it had no more scheduled times".to_owned(),
    };
    sentences.push(format!("{}: it was finished{}, because {why}.", did_not_run(context), since(at)));
    sentences.extend(context.in_force());
}

fn planned(context: &ExplainContext<'_>, sentences: &mut Vec<String>) {
    sentences.push(match &context.hold {
        Some((Hold::Freeze(freeze), Times::Skipped, _)) => {
            format!("{}: it is inside {}.", did_not_run(context), pending::describe_window(freeze))
        }
        Some((_, Times::CatchUp, why)) => format!("{}: {why}. {}", did_not_run(context), after_hold(context)),
        Some((.., why)) => format!("{}: {why}.", did_not_run(context)),
        None => format!("{} will run at {}, if nothing changes.", context.name, format_time(context.at)),
    });
    if let Some(until) = context.record.past.until() {
        sentences.push(format!("It is paused now, and the pause ends at {}.", format_time(until)));
    }
    sentences.extend(dst_effect(context));
    sentences.extend(context.in_force());
}

const fn after_hold(context: &ExplainContext<'_>) -> &'static str {
    match context.runs_after_freeze {
        Some(true) => "Then it runs late.",
        Some(false) => "Then it is skipped, by its catch_up rule.",
        None => "Then catch_up decides.",
    }
}

fn undecided(context: &ExplainContext<'_>, sentences: &mut Vec<String>) {
    sentences.push(format!("{} was due at {}, but is not decided yet.", context.name, format_time(context.at)));
    sentences.push(match context.watermark_now {
        _ if !context.has_leader => {
            "There is no leader now. The next leader will decide it late, with the same scheduled time."
                .to_owned()
        }
        _ if let Some((Hold::Freeze(freeze), Times::CatchUp, _)) = &context.hold => {
            format!("It waits for the end of {}. {}", pending::describe_window(freeze), after_hold(context))
        }
        Some(mark) => {
            format!(
                "Everything up to {} is decided. The leader has not reached this time yet.",
                format_time(mark)
            )
        }
        None => "The leader has not reached it yet.".to_owned(),
    });
    sentences.extend(context.in_force());
}

fn unknown(context: &ExplainContext<'_>) -> String {
    let (name, at) = (context.name, format_time(context.at));
    if !context.record.search_complete {
        return format!(
            "It is not known whether {name} ran at {at}: it has too many newer runs to search all of them. List \
             its firings around that time instead."
        );
    }
    let why = context.check.error.as_deref().unwrap_or("its definition is no longer known");
    format!("It is not known whether {name} was due at {at}: {why}. Nothing was decided for that time.")
}

fn unaccounted(context: &ExplainContext<'_>, sentences: &mut Vec<String>) {
    sentences.push(format!(
        "The ledger has no record for {} at {}, although its specs include that time.",
        context.name,
        format_time(context.at)
    ));
    sentences.push(
        "That is correct if a calendar or the time zone data have changed since. Otherwise a record is missing: run \
         `campanile verify`."
            .into(),
    );
    sentences.extend(context.in_force());
}

/// Returns the local time and the time zone, for sentences about daylight saving.
fn zone_clock(context: &ExplainContext<'_>) -> String {
    let zone = &context.check.zone;
    context.check.local.as_ref().map_or_else(|| zone.clone(), |local| format!("{local} in {zone}"))
}

/// Describes how daylight saving removed a time from the schedule.
fn dst_removal(context: &ExplainContext<'_>) -> Option<String> {
    let zone = &context.check.zone;
    Some(match context.check.dst? {
        Dst::MovedTo(at) => format!(
            "The clocks of {zone} went forward around then, and the scheduled wall time did not exist: it was \
             due at {}, the first time after the gap.",
            format_time(at)
        ),
        Dst::LeftOut => format!(
            "The clocks of {zone} went forward around then, and the scheduled wall time did not exist: with \
             dst_gap \"skip\" it is left out."
        ),
        Dst::OtherOccurrence { is_second } => format!(
            "The clocks of {zone} went back around then, and that wall time came twice: this is the {} one, and the specs \
             use the {}.",
            if is_second { "second" } else { "first" },
            if is_second { "first" } else { "second" },
        ),
    })
}
