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
pub(super) fn render(case: &ExplainContext<'_>, hops: &[LatencyStep]) -> String {
    let mut sentences = Vec::new();
    match case.verdict {
        Verdict::Fired => fired::render(case, hops, &mut sentences),
        Verdict::Skipped => skipped::render(case, &mut sentences),
        Verdict::NotScheduled | Verdict::Excluded | Verdict::OutsideWindow => {
            specs::render(case, &mut sentences)
        }
        Verdict::NotCreated => sentences.push(not_created(case)),
        Verdict::Deleted => {
            sentences.push(format!("{}: it was deleted{}.", did_not_run(case), state_at(case)));
        }
        Verdict::Paused => paused(case, &mut sentences),
        Verdict::Errored => errored(case, &mut sentences),
        Verdict::Finished => finished(case, &mut sentences),
        Verdict::Planned => planned(case, &mut sentences),
        Verdict::Undecided => pending(case, &mut sentences),
        Verdict::Expired => sentences.push(format!(
            "It is no longer known whether {} ran at {}: the ledger only reaches back to {}.",
            case.name,
            format_time(case.at),
            format_time(case.account.known_since)
        )),
        Verdict::MissingRecord => unaccounted(case, &mut sentences),
        Verdict::Unknown => sentences.push(unknown(case)),
    }
    sentences.extend(specs::moves(case));
    sentences.extend(period(case));
    if let Some((Hold::NamespaceLimit, ..)) = case.hold {
        sentences.push("Its namespace has reached its limit of firings now.".into());
    }
    sentences.join(" ")
}

/// Describes the period of a schedule that runs after others.
fn period(case: &ExplainContext<'_>) -> Option<String> {
    case.definition()?.upstream().first()?;
    let Some(period) = &case.period else {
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
        self.account.definition.as_ref().map(|in_force| &*in_force.definition)
    }

    /// Describes the definition at that time, as a sentence.
    fn in_force(&self) -> Option<String> {
        let in_force = self.account.definition.as_ref()?;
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
fn did_not_run(case: &ExplainContext<'_>) -> String {
    let did = if case.at > case.now { "will not run" } else { "did not run" };
    format!("{} {did} at {}", case.name, format_time(case.at))
}

/// Returns ` by ann at 2026-…` for the last change of the state.
fn state_at(case: &ExplainContext<'_>) -> String {
    let standing = &case.account.standing;
    format!("{}{}", by_user(standing.by.as_deref()), since(standing.since))
}

fn not_created(case: &ExplainContext<'_>) -> String {
    let created = case.account.created_later.clone().or_else(|| {
        let in_force = case.account.definition.as_ref()?;
        Some((in_force.since.unwrap_or(in_force.mark), in_force.by.clone()))
    });
    let Some((at, who)) = created else {
        return format!("{}: it did not exist yet.", did_not_run(case));
    };
    format!(
        "{}: it did not exist yet. It was created{} at {}, and only runs after that.",
        did_not_run(case),
        by_user(Some(&who)),
        format_time(at)
    )
}

fn paused(case: &ExplainContext<'_>, sentences: &mut Vec<String>) {
    let standing = &case.account.standing;
    let is = if case.at > case.now { "has been" } else { "was" };
    sentences.push(format!("{}: it {is} paused{}{}.", did_not_run(case), state_at(case), note(case)));
    if let Some(until) = standing.until() {
        sentences.push(format!("The pause is set to end at {}.", format_time(until)));
    }
    sentences.push("Its specs include that time, but a paused schedule does not run.".into());
    sentences.extend(case.in_force());
}

/// Returns `, with the note "…"`, or an empty text if there is no note.
fn note(case: &ExplainContext<'_>) -> String {
    case.account.standing.note().map_or_else(String::new, |note| format!(", with the note \"{note}\""))
}

fn errored(case: &ExplainContext<'_>, sentences: &mut Vec<String>) {
    let why = case.account.standing.note().or(case.scheduled_at.error.as_deref());
    sentences.push(format!(
        "{}: it changed to the state errored{}, because it could not be evaluated: {}.",
        did_not_run(case),
        since(case.account.standing.since),
        why.unwrap_or("the reason is no longer known")
    ));
    sentences.push("Edit or resume the schedule to run it again.".into());
}

fn finished(case: &ExplainContext<'_>, sentences: &mut Vec<String>) {
    let at = case.account.finished_at.or(case.account.standing.since);
    let max = case.definition().and_then(|definition| definition.max_firings);
    let why = match max {
        Some(1) => "it had run once (max_firings 1)".to_owned(),
        Some(max) => format!("it had run {max} times (max_firings)"),
        None => "it had no more scheduled times".to_owned(),
    };
    sentences.push(format!("{}: it was finished{}, because {why}.", did_not_run(case), since(at)));
    sentences.extend(case.in_force());
}

fn planned(case: &ExplainContext<'_>, sentences: &mut Vec<String>) {
    sentences.push(match &case.hold {
        Some((Hold::Freeze(freeze), Times::Skipped, _)) => {
            format!("{}: it is inside {}.", did_not_run(case), pending::window(freeze))
        }
        Some((_, Times::CatchUp, why)) => format!("{}: {why}. {}", did_not_run(case), after_hold(case)),
        Some((.., why)) => format!("{}: {why}.", did_not_run(case)),
        None => format!("{} will run at {}, if nothing changes.", case.name, format_time(case.at)),
    });
    if let Some(until) = case.account.standing.until() {
        sentences.push(format!("It is paused now, and the pause ends at {}.", format_time(until)));
    }
    sentences.extend(specs::dst_of(case));
    sentences.extend(case.in_force());
}

const fn after_hold(case: &ExplainContext<'_>) -> &'static str {
    match case.runs_after_freeze {
        Some(true) => "Then it runs late.",
        Some(false) => "Then it is skipped, by its catch_up rule.",
        None => "Then catch_up decides.",
    }
}

fn pending(case: &ExplainContext<'_>, sentences: &mut Vec<String>) {
    sentences.push(format!("{} was due at {}, but is not decided yet.", case.name, format_time(case.at)));
    sentences.push(match case.watermark_now {
        _ if !case.is_led => {
            "There is no leader now. The next leader will decide it late, with the same scheduled time."
                .to_owned()
        }
        _ if let Some((Hold::Freeze(freeze), Times::CatchUp, _)) = &case.hold => {
            format!("It waits for the end of {}. {}", pending::window(freeze), after_hold(case))
        }
        Some(mark) => {
            format!(
                "Everything up to {} is decided. The leader has not reached this time yet.",
                format_time(mark)
            )
        }
        None => "The leader has not reached it yet.".to_owned(),
    });
    sentences.extend(case.in_force());
}

fn unknown(case: &ExplainContext<'_>) -> String {
    let (name, at) = (case.name, format_time(case.at));
    if !case.account.search_complete {
        return format!(
            "It is not known whether {name} ran at {at}: it has too many newer runs to search all of them. List \
             its firings around that time instead."
        );
    }
    let why = case.scheduled_at.error.as_deref().unwrap_or("its definition is no longer known");
    format!("It is not known whether {name} was due at {at}: {why}. Nothing was decided for that time.")
}

fn unaccounted(case: &ExplainContext<'_>, sentences: &mut Vec<String>) {
    sentences.push(format!(
        "The ledger has no record for {} at {}, although its specs include that time.",
        case.name,
        format_time(case.at)
    ));
    sentences.push(
        "That is correct if a calendar or the time zone data have changed since. Otherwise a record is missing: run \
         `campanile verify`."
            .into(),
    );
    sentences.extend(case.in_force());
}

/// Returns the local time and the time zone, for sentences about daylight saving.
fn zone_clock(case: &ExplainContext<'_>) -> String {
    let zone = &case.scheduled_at.zone;
    case.scheduled_at.local.as_ref().map_or_else(|| zone.clone(), |local| format!("{local} in {zone}"))
}

/// Describes how daylight saving removed a time from the schedule.
fn dst(case: &ExplainContext<'_>) -> Option<String> {
    let zone = &case.scheduled_at.zone;
    Some(match case.scheduled_at.dst? {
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
