//! Compares the future scheduled times of two definitions.
//!
//! ```text
//! old ── walk ──▶ at most 50 occurrences, up to a year ──┐
//!                                                        ├── up to where both are known: added, removed, kept
//! new ── walk ──▶ at most 50 occurrences, up to a year ──┘
//! ```
//! Ignores jitter. The work is bounded; `until` is the end of the compared range.

use campanile_api::diff::OccurrenceDiff;
use campanile_api::preview::UpcomingRun;
use campanile_api::time::Rfc3339;
use campanile_core::model::definition::Definition;
use campanile_core::model::schedule::Schedule;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::recurrence::cron::Occurrence;
use campanile_core::recurrence::occurrences::{Occurrences, SearchBudget};
use campanile_core::recurrence::spec::Spec;

/// Maximum number of occurrences of each side.
pub(super) const MAX_OCCURRENCES: usize = 50;
/// Maximum length of the compared range: 365 days.
const HORIZON: Span = Span::from_secs(365 * 86_400);

/// One side of a comparison.
pub(super) struct DiffSide<'a> {
    pub(super) series: &'a Occurrences,
    /// The definition, for its time zones and `max_firings`.
    pub(super) definition: &'a Definition,
    /// Number of runs so far. Counts towards `max_firings`.
    pub(super) fired: u64,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct DiffLimits<'a> {
    /// Start of the range (exclusive).
    pub(super) now: Timestamp,
    /// Maximum number of occurrences of each side.
    pub(super) limit: usize,
    /// Search budget. No search starts after it is used up.
    pub(super) budget: &'a SearchBudget,
}

/// The collected occurrences of one side.
struct CollectedOccurrences {
    instants: Vec<(usize, Occurrence)>,
    /// All occurrences up to this time are included.
    until: Timestamp,
}

/// Removes the side on which the schedule is paused, because it has no runs. If it is paused on both sides, both are
/// kept and compared as if the schedule were resumed.
pub(super) fn without_paused<'a>(
    current: Option<&Schedule>,
    definition: Option<&Definition>,
    [old, new]: [Option<DiffSide<'a>>; 2],
) -> [Option<DiffSide<'a>>; 2] {
    let was_paused = current.is_some_and(Schedule::is_paused);
    let is_paused = definition.is_some_and(|definition| match current {
        Some(current) => current.is_paused_after(definition),
        None => definition.paused,
    });
    [old.filter(|_| is_paused || !was_paused), new.filter(|_| was_paused || !is_paused)]
}

/// Returns the occurrences that only one side has. A missing side has no occurrences.
pub(super) fn diff_occurrences(
    old: Option<&DiffSide<'_>>,
    new: Option<&DiffSide<'_>>,
    bounds: DiffLimits<'_>,
) -> OccurrenceDiff {
    let (from, to) = (collect_occurrences(old, bounds), collect_occurrences(new, bounds));
    let until = from.until.min(to.until);
    let known = |collected: &CollectedOccurrences| -> Vec<(usize, Occurrence)> {
        collected.instants.iter().filter(|(_, occurrence)| occurrence.at <= until).copied().collect()
    };
    let (from, to) = (known(&from), known(&to));
    let only = |these: &[(usize, Occurrence)], those: &[(usize, Occurrence)], side: Option<&DiffSide<'_>>| {
        let specs = side.map_or(&[][..], |side| &side.definition.specs);
        let missing = these.iter().filter(|(_, occurrence)| {
            those.binary_search_by_key(&occurrence.at, |(_, other)| other.at).is_err()
        });
        missing.map(|(spec_index, occurrence)| local(*occurrence, specs, *spec_index)).collect::<Vec<_>>()
    };
    let (added, removed) = (only(&to, &from, new), only(&from, &to, old));
    let kept = (to.len() - added.len()) as u64;
    OccurrenceDiff { until: Rfc3339(until), added, removed, unchanged: kept }
}

/// Returns an occurrence in the time zone of its spec.
fn local(occurrence: Occurrence, specs: &[Spec], spec_index: usize) -> UpcomingRun {
    UpcomingRun::of(occurrence, specs.get(spec_index).map_or("UTC", Spec::time_zone))
}

fn collect_occurrences(side: Option<&DiffSide<'_>>, bounds: DiffLimits<'_>) -> CollectedOccurrences {
    let mut collected = CollectedOccurrences { instants: Vec::new(), until: bounds.now + HORIZON };
    let Some(side) = side else { return collected };
    let left = side.definition.max_firings.map_or(u64::MAX, |max| max.saturating_sub(side.fired));
    let mut after = bounds.now;
    while (collected.instants.len() as u64) < left {
        if collected.instants.len() == bounds.limit || bounds.budget.is_exhausted() {
            collected.until = after;
            break;
        }
        match side
            .series
            .next_of(after, bounds.budget)
            .filter(|(_, occurrence)| occurrence.at <= collected.until)
        {
            Some(found) => {
                after = found.1.at;
                collected.instants.push(found);
            }
            None => break,
        }
    }
    collected
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use campanile_core::model::definition::{Target, Webhook};
    use campanile_core::recurrence::occurrences::{NoCalendars, ParseCache};

    use super::*;

    fn minutely() -> (Occurrences, Definition) {
        let webhook = Webhook::new("http://a");
        let spec = Spec::Every { every: Span::from_secs(60), anchor: Timestamp::EPOCH };
        let definition = Definition::new(vec![spec], Target::Webhook(Box::new(webhook)));
        (
            Occurrences::from_definition(&definition, &NoCalendars, &mut ParseCache::default()).unwrap(),
            definition,
        )
    }

    const fn bounds(budget: &SearchBudget) -> DiffLimits<'_> {
        DiffLimits { now: Timestamp::EPOCH, limit: MAX_OCCURRENCES, budget }
    }

    #[test]
    fn an_incomplete_comparison_reports_how_far_it_got() {
        let (series, definition) = minutely();
        let side = DiffSide { series: &series, definition: &definition, fired: 0 };
        let diff = diff_occurrences(None, Some(&side), bounds(&SearchBudget::up_to(0)));
        assert_eq!((diff.until, diff.added.len()), (Rfc3339(Timestamp::EPOCH), 0));
        let diff = diff_occurrences(None, Some(&side), bounds(&SearchBudget::up_to(1_000)));
        assert_eq!(
            (diff.until, diff.added.len()),
            (Rfc3339(Timestamp::from_millis(3_000_000)), MAX_OCCURRENCES)
        );
    }

    #[test]
    fn an_incomplete_list_is_marked() {
        let (series, definition) = minutely();
        let shown = |max| {
            UpcomingRun::list(&series, &definition.specs, Timestamp::EPOCH, 3, &SearchBudget::up_to(max))
        };
        assert_eq!(shown(0), (Vec::new(), true));
        let (next, cut) = shown(1_000);
        assert_eq!((next.len(), cut), (3, false));
    }

    #[test]
    fn times_beyond_max_firings_are_not_compared() {
        let (series, mut definition) = minutely();
        definition.max_firings = Some(5);
        let side = DiffSide { series: &series, definition: &definition, fired: 3 };
        let diff = diff_occurrences(Some(&side), None, bounds(&SearchBudget::up_to(1_000)));
        assert_eq!((diff.until, diff.removed.len()), (Rfc3339(Timestamp::EPOCH + HORIZON), 2));
    }
}
