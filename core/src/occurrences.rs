//! The scheduled times of a definition: the times of all its specs, without exclusions, inside its window. An excluded
//! time can move to another day. Equal times
//! count once.
//!
//! Search bounds are exclusive. `apply` never calls this module, because it needs the tz data.

mod count;
mod input;
mod mask;
mod moved;
mod part;
mod source;
mod work;

use std::collections::BTreeSet;

use crate::cron::Occurrence;
use crate::definition::Definition;
use crate::id::LogIndex;
use crate::spec::{Exclusion, Spec, Window};
use crate::time::{Span, Timestamp};

pub use input::{CalendarLookup, NoCalendars, ParseCache, SpecError, SpecList};
use mask::CompiledExclusion;
use moved::Mover;
use part::Part;
use source::{CompiledSpec, normal};
use work::BLOCK;
pub use work::SearchBudget;

/// How far every spec is searched before any of them is searched further: one day. If another spec has a time this
/// near, a tick searches only one day of a spec that is excluded for years.
const NEAR: Span = Span::from_secs(86_400);

/// The scheduled times of one definition, ready for search.
#[derive(Debug, Clone)]
pub struct Occurrences {
    parts: Vec<Part>,
    /// The specs whose excluded times move, with their indexes.
    movers: Vec<(usize, Mover)>,
    window: Window,
    rules_at: LogIndex,
}

impl Occurrences {
    /// Compiles the specs and exclusions of a definition. `texts` caches parsed patterns.
    /// Fails with the first spec or exclusion that cannot be evaluated.
    pub fn of(
        definition: &Definition,
        calendars: &impl CalendarLookup,
        texts: &mut ParseCache,
    ) -> Result<Self, SpecError> {
        Self::of_specs(&definition.specs, &definition.exclude, *definition.window, calendars, texts)
    }

    /// Compiles specs, exclusions and a window.
    /// Fails with the first spec or exclusion that cannot be evaluated.
    pub fn of_specs(
        specs: &[Spec],
        exclude: &[Exclusion],
        window: Window,
        calendars: &impl CalendarLookup,
        texts: &mut ParseCache,
    ) -> Result<Self, SpecError> {
        let (mut parts, mut movers) = (Vec::with_capacity(specs.len()), Vec::new());
        for (place, spec) in specs.iter().enumerate() {
            let bad = |error| SpecError { list: SpecList::Specs, place, error };
            let source = CompiledSpec::of(spec, texts).map_err(bad)?;
            let masks = CompiledExclusion::all(exclude, spec.time_zone(), calendars, texts)?;
            let part = Part { source, masks };
            let mover = Mover::of(&part, spec.time_zone(), window.if_excluded.0).map_err(bad)?;
            movers.extend(mover.map(|mover| (place, mover)));
            parts.push(part);
        }
        Ok(Self { parts, movers, window, rules_at: calendars.version() })
    }

    /// Returns the log position of the last change of calendars or zones that is included.
    pub fn rules_at(&self) -> LogIndex {
        self.rules_at
    }

    /// Returns the first scheduled time after `after`.
    pub fn next(&self, after: Timestamp) -> Option<Occurrence> {
        self.next_of(after, &SearchBudget::up_to(u64::MAX)).map(|(_, occurrence)| occurrence)
    }

    /// Returns the first scheduled time after `after`, and the index of the first spec that has it. Adds the cost to
    /// `work`.
    pub fn next_of(&self, after: Timestamp, work: &SearchBudget) -> Option<(usize, Occurrence)> {
        let (after, last) = self.in_window(after, Timestamp::NEVER);
        self.first_up_to(after, last.min(after + NEAR), work).or_else(|| self.first_up_to(after, last, work))
    }

    /// Returns the last scheduled time before `before`.
    pub fn prev(&self, before: Timestamp) -> Option<Occurrence> {
        let until = before - Span::from_millis(1);
        self.last_in(until - NEAR, until).or_else(|| self.last_in(Timestamp::from_millis(i64::MIN), until))
    }

    /// Returns the last scheduled time in `(after, until]`. Does not search outside this range.
    pub fn last_in(&self, after: Timestamp, until: Timestamp) -> Option<Occurrence> {
        let (mut after, until) = self.in_window(after, until);
        let (before, mut last) = (until.next_millis(), None);
        for part in &self.parts {
            if let Some(found) = part.prev(before, after) {
                after = found.at;
                last = Some(found);
            }
        }
        for (_, mover) in &self.movers {
            if let Some(found) = mover.last_in(after, until) {
                (after, last) = (found, Some(normal(found)));
            }
        }
        last
    }

    /// Returns the first and the last scheduled time in `(after, until]`. Does not search outside this range.
    pub fn first_and_last_in(&self, after: Timestamp, until: Timestamp) -> Option<(Timestamp, Timestamp)> {
        let (after, until) = self.in_window(after, until);
        let (_, first) = self.first_up_to(after, until, &SearchBudget::up_to(u64::MAX))?;
        Some((first.at, self.last_in(after, until)?.at))
    }

    /// Returns the part of `(after, until]` that is inside the window.
    fn in_window(&self, after: Timestamp, until: Timestamp) -> (Timestamp, Timestamp) {
        let after = self.window.start_at.map_or(after, |start| after.max(start - Span::from_millis(1)));
        (after, self.window.end_at.map_or(until, |end| until.min(end)))
    }

    /// Returns the first scheduled time in `(after, until]`, and the index of the first spec that has it.
    fn first_up_to(
        &self,
        after: Timestamp,
        until: Timestamp,
        work: &SearchBudget,
    ) -> Option<(usize, Occurrence)> {
        let (mut until, mut first) = (until, None);
        for (place, part) in self.parts.iter().enumerate() {
            if let Some(found) = part.next(after, until, work) {
                until = found.at - Span::from_millis(1);
                first = Some((place, found));
            }
        }
        for (place, mover) in &self.movers {
            if let Some(found) = mover.first_in(after, until, work) {
                (until, first) = (found - Span::from_millis(1), Some((*place, normal(found))));
            }
        }
        first
    }

    /// Returns where an excluded time has moved.
    pub fn moved_to(&self, at: Timestamp) -> Option<Timestamp> {
        let movers = self.movers.iter().filter(|(_, mover)| mover.has(at));
        movers.filter_map(|(_, mover)| mover.moved(at)).find(|moved| self.contains(*moved))
    }

    /// Returns the excluded times that have moved to `at`, in order.
    pub fn moved_from(&self, at: Timestamp) -> BTreeSet<Timestamp> {
        let moves = self.movers.iter().flat_map(|(_, mover)| mover.all_in(at - Span::from_millis(1), at));
        moves.map(|(_, from)| from).collect()
    }

    /// Returns the number of times in `(after, until]` that are scheduled only because a time has moved there.
    fn count_moved(&self, after: Timestamp, until: Timestamp) -> u64 {
        let moves = self.movers.iter().flat_map(|(_, mover)| mover.all_in(after, until));
        let moved: BTreeSet<Timestamp> = moves.map(|(to, _)| to).collect();
        let work = SearchBudget::up_to(u64::MAX);
        let is_own = |at: Timestamp| {
            self.parts.iter().any(|part| part.next(at - Span::from_millis(1), at, &work).is_some())
        };
        moved.into_iter().filter(|at| !is_own(*at)).count() as u64
    }

    /// Returns whether `at` is a scheduled time.
    pub fn contains(&self, at: Timestamp) -> bool {
        self.next(at - Span::from_millis(1)).is_some_and(|occurrence| occurrence.at == at)
    }

    /// Does the same as [`Occurrences::count`], and adds the cost to `work`.
    pub fn count_with(&self, after: Timestamp, until: Timestamp, work: &SearchBudget) -> u64 {
        let is_arithmetic = matches!(&*self.parts, [part] if part.masks.is_empty());
        let days = until.since(after).as_millis() / NEAR.as_millis() + 1;
        work.add(if is_arithmetic { 1 } else { BLOCK * days * self.parts.len() as u64 });
        self.count(after, until)
    }

    /// Returns the number of scheduled times in `(after, until]`. For one spec without exclusions it is computed
    /// directly. Otherwise it is counted in sets of seconds, one day at a time.
    pub fn count(&self, after: Timestamp, until: Timestamp) -> u64 {
        let (after, until) = self.in_window(after, until);
        match &*self.parts {
            _ if until <= after => 0,
            [Part { source, masks }] if masks.is_empty() => source.count(after, until),
            parts => count::count(parts, after, until) + self.count_moved(after, until),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cron::{DayMatch, DstGap, DstOverlap, SecondSet};
    use crate::spec::CronSpec;
    use proptest::prelude::*;

    fn every(secs: u64, anchor: i64) -> Spec {
        Spec::Every { every: Span::from_secs(secs), anchor: Timestamp::from_millis(anchor) }
    }

    fn series(specs: &[Spec], window: Window) -> Occurrences {
        Occurrences::of_specs(specs, &[], window, &NoCalendars, &mut ParseCache::default())
            .expect("specs without cron")
    }

    #[test]
    fn the_phase_of_every_comes_from_its_anchor_alone() {
        let series = series(&[every(604_800, 5_000)], Window::default());
        let week = 604_800_000;
        assert_eq!(
            series.next(Timestamp::from_millis(5_000 + 3 * week)).map(|o| o.at.as_millis()),
            Some(5_000 + 4 * week)
        );
        assert_eq!(series.next(Timestamp::from_millis(4_999)).map(|o| o.at.as_millis()), Some(5_000));
        assert_eq!(series.prev(Timestamp::from_millis(5_000)).map(|o| o.at.as_millis()), Some(5_000 - week));
    }

    #[test]
    fn a_window_is_inclusive_at_both_ends() {
        let at = Timestamp::from_millis;
        let series = series(
            &[every(1, 0)],
            Window { start_at: Some(at(2_000)), end_at: Some(at(4_000)), ..Window::default() },
        );
        assert_eq!(series.next(at(0)).map(|o| o.at), Some(at(2_000)));
        assert_eq!(series.next(at(3_000)).map(|o| o.at), Some(at(4_000)));
        assert_eq!(series.next(at(4_000)), None);
        assert_eq!(series.prev(at(9_000)).map(|o| o.at), Some(at(4_000)));
        assert_eq!(series.prev(at(2_000)), None);
        assert_eq!(series.count(at(0), at(60_000)), 3);
    }

    #[test]
    fn a_fully_excluded_spec_does_not_slow_down_the_search_of_others() {
        let never = CronSpec {
            text: "*/3 * * * * *".into(),
            time_zone: "UTC".into(),
            day_match: DayMatch::Any,
            dst_gap: DstGap::RunAfter,
            dst_overlap: DstOverlap::First,
        };
        let (specs, exclude) = ([every(6, 0), every(7, 0)], [Exclusion::Cron(Box::new(never))]);
        let all = Window::default();
        let series = Occurrences::of_specs(&specs, &exclude, all, &NoCalendars, &mut ParseCache::default());
        let series = series.expect("specs and an exclusion");
        let at = |secs: i64| Timestamp::from_millis(secs * 1000);
        // 700 s is not excluded. 693 s is, as a multiple of 3.
        let before = SecondSet::made();
        assert_eq!(series.last_in(at(670), at(699)).map(|o| o.at), Some(at(686)));
        assert!(SecondSet::made() - before < 1_000, "{} seconds", SecondSet::made() - before);
        assert_eq!(series.prev(at(699)).map(|o| o.at), Some(at(686)));
        assert_eq!(series.next(at(686)).map(|o| o.at), Some(at(700)));
        assert!(SecondSet::made() - before < 10 * 86_400, "{} seconds", SecondSet::made() - before);
    }

    proptest! {
        #[test]
        fn a_union_merges_equal_times_and_counts_each_once(
            a in 1u64..30, b in 1u64..30, anchor in -10_000i64..10_000, from in -100_000i64..100_000, length in 0i64..300_000
        ) {
            let series = series(&[every(a, anchor), every(b, 0)], Window::default());
            let (from, until) = (Timestamp::from_millis(from), Timestamp::from_millis(from + length));
            let mut walked = Vec::new();
            let mut at = from;
            while let Some(occurrence) = series.next(at).filter(|occurrence| occurrence.at <= until) {
                prop_assert!(occurrence.at > at);
                prop_assert!(series.contains(occurrence.at));
                prop_assert_eq!(series.prev(occurrence.at.next_millis()).map(|o| o.at), Some(occurrence.at));
                walked.push(occurrence.at);
                at = occurrence.at;
            }
            prop_assert_eq!(series.count(from, until), walked.len() as u64);
        }
    }
}
