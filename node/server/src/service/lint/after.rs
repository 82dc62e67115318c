//! Warnings for schedules that run after others.

use std::collections::BTreeMap;

use campanile_api::schedule::Warning;
use campanile_core::cron::timestamp_text;
use campanile_core::definition::{After, Definition, Jitter, ScheduleName};
use campanile_core::follow_up::MAX_FOLLOW_UP_DEPTH;
use campanile_core::occurrences::{Occurrences, ParseCache, SearchBudget};
use campanile_core::period::Period;
use campanile_core::state::MachineState;
use campanile_core::time::{Span, Timestamp};

use super::warning;
use crate::planners::MAX_SEARCH_UNITS;

/// The number of periods with a scheduled time that are compared. With days, that is more than a month.
const PERIODS: usize = 40;

/// The definitions that are stored together with one. They count in place of those of the cluster.
pub(in crate::service) type Set<'a> = BTreeMap<&'a ScheduleName, &'a Definition>;

/// Returns the warnings for a definition with `after`.
pub(in crate::service) fn of(
    state: &MachineState,
    set: &Set<'_>,
    definition: &Definition,
    texts: &mut ParseCache,
    now: Timestamp,
) -> Vec<Warning> {
    if definition.upstream().is_empty() {
        return Vec::new();
    }
    let fields = [
        ("exclude", !definition.exclude.is_empty()),
        ("start_at", definition.window.start_at.is_some()),
        ("end_at", definition.window.end_at.is_some()),
        ("max_firings", definition.max_firings.is_some()),
        ("jitter", definition.policy.jitter != Jitter::default()),
    ];
    let ignored = fields.into_iter().filter(|(_, is_set)| *is_set).map(|(field, _)| {
        let message =
            format!("{field} applies to scheduled times, and has no effect with after; set it upstream");
        warning("no_effect", &format!("/{field}"), message)
    });
    ignored.chain(different_rhythms(state, set, definition, texts, now)).collect()
}

/// Warns of the first period in which one upstream schedule has a time, and another has none.
fn different_rhythms(
    state: &MachineState,
    set: &Set<'_>,
    definition: &Definition,
    texts: &mut ParseCache,
    now: Timestamp,
) -> Option<Warning> {
    let named =
        |name: &ScheduleName| set.get(name).copied().or_else(|| Some(&*state.named(name)?.definition));
    let first_upstream = |own: &&Definition| named(own.upstream().first()?);
    // A set can have a circle. It is refused later.
    let spec = After::period_spec(
        std::iter::successors(Some(definition), first_upstream).take(MAX_FOLLOW_UP_DEPTH),
    )?;
    let timed = definition
        .upstream()
        .iter()
        .filter_map(|name| Some((name, named(name).filter(|it| !it.specs.is_empty())?)));
    let all: Vec<_> =
        timed.filter_map(|(name, it)| Some((name, Occurrences::of(it, state, texts).ok()?))).collect();
    let (work, mut period) = (SearchBudget::up_to(MAX_SEARCH_UNITS / 10), Period::of(&spec, now, texts)?);
    for _ in (0..PERIODS).filter(|_| all.len() > 1) {
        let next = |series: &Occurrences| series.next_of(period.until - Span::from_millis(1), &work);
        let searched = all.iter().take_while(|_| !work.is_over());
        let times: Vec<_> = searched
            .map(|(name, series)| (next(series).map_or(Timestamp::NEVER, |it| it.1.at), name))
            .collect();
        let ((first, runs), (last, rests)) =
            (times.iter().min().filter(|it| it.0 != Timestamp::NEVER)?, times.iter().max()?);
        period = Period::of(&spec, *first, texts)?;
        if !period.covers(*last) {
            let from = timestamp_text(period.from);
            let message = format!(
                "{runs} runs in the period from {from}, and {rests} does not, so this one fails; set a longer period"
            );
            return Some(warning("rhythms_differ", "/after", message));
        }
    }
    None
}
