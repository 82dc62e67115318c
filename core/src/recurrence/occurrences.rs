//! The scheduled times of a definition: the union of its specs, minus its exclusions, inside its window. An excluded
//! time can move to another day.
//!
//! Equal times count once. Search bounds are exclusive. `apply` never calls this module, because it needs the tz data.

mod exclusion;
mod moved;
mod open_period;
mod part;

use std::cell::Cell;
use std::collections::BTreeSet;
use std::fmt;
use std::num::NonZero;
use std::sync::Arc;

use lru::LruCache;

use super::calendar::Calendar;
use super::cron::{Cron, CronError, Occurrence};
use super::rrule::Rule;
use super::spec::{CronSpec, Exclusion, RRuleSpec, Spec, Window};
use crate::primitives::id::LogIndex;
use crate::primitives::time::{Span, Timestamp};
use exclusion::CompiledExclusion;
use moved::Mover;
use part::{CompiledSpec, Part, normal};

/// How far every spec is searched before any of them is searched further: one day. If another spec has a time this
/// near, a tick searches only one day of a spec that is excluded for years.
const NEAR: Span = Span::from_secs(86_400);

/// The maximum number of cron patterns in the cache. They take 25 MB if all of them have been searched (6 KB each).
const MAX_CRONS: NonZero<usize> = NonZero::new(4096).expect("not zero");
/// The maximum number of recurrence rules in the cache. A fully searched daily rule takes 43 KB, a weekly one 9 KB, a
/// monthly one 4 KB. The worst case is 45 MB.
const MAX_RULES: NonZero<usize> = NonZero::new(1024).expect("not zero");

/// The cost in units of searching a block of at most one day that contains excluded times.
const BLOCK: u64 = 10;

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
    /// Compiles specs, exclusions and a window. `texts` caches parsed patterns.
    /// Fails with the first spec or exclusion that cannot be evaluated.
    pub fn from_specs(
        specs: &[Spec],
        exclude: &[Exclusion],
        window: Window,
        calendars: &impl CalendarLookup,
        texts: &mut ParseCache,
    ) -> Result<Self, SpecError> {
        let (mut parts, mut movers) = (Vec::with_capacity(specs.len()), Vec::new());
        for (index, spec) in specs.iter().enumerate() {
            let bad = |error| SpecError { list: SpecList::Specs, index, error };
            let Some(source) = CompiledSpec::compile(spec, texts).map_err(bad)? else { continue };
            let masks = CompiledExclusion::all(exclude, spec.own_zone(), calendars, texts)?;
            let part = Part { source, masks };
            let mover = Mover::new(&part, spec.time_zone(), window.if_excluded.0).map_err(bad)?;
            movers.extend(mover.map(|mover| (index, mover)));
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
        for (index, part) in self.parts.iter().enumerate() {
            if let Some(found) = part.next(after, until, work) {
                until = found.at - Span::from_millis(1);
                first = Some((index, found));
            }
        }
        for (index, mover) in &self.movers {
            if let Some(found) = mover.first_in(after, until, work) {
                (until, first) = (found - Span::from_millis(1), Some((*index, normal(found))));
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
            parts => part::count(parts, after, until) + self.count_moved(after, until),
        }
    }
}

/// A bounded cache of parsed specs. A million schedules with a few thousand different texts need only a few thousand
/// patterns.
#[derive(Debug)]
pub struct ParseCache {
    crons: LruCache<CronSpec, Cron>,
    rules: LruCache<RRuleSpec, Rule>,
}

impl Default for ParseCache {
    fn default() -> Self {
        Self { crons: LruCache::sparse(MAX_CRONS), rules: LruCache::sparse(MAX_RULES) }
    }
}

impl ParseCache {
    /// Returns the parsed form of a cron spec from the cache, or parses it.
    /// Fails as [`Cron::parse`] does.
    pub fn cron(&mut self, spec: &CronSpec) -> Result<Cron, CronError> {
        self.crons.try_get_or_insert_ref(spec, || Cron::parse(spec)).cloned()
    }

    /// Returns the parsed form of a recurrence rule from the cache, or parses it.
    /// Fails as [`Rule::parse`] does.
    pub fn rule(&mut self, spec: &RRuleSpec) -> Result<Rule, CronError> {
        self.rules.try_get_or_insert_ref(spec, || Rule::parse(spec)).cloned()
    }
}

/// Provides the calendars for exclusions, as of one log position.
pub trait CalendarLookup {
    fn calendar(&self, name: &str) -> Option<Arc<Calendar>>;
    /// Returns earlier versions of a calendar, oldest first, each with the last time for which it applies. A change
    /// applies from its commit on, as an edit does.
    fn before(&self, _name: &str) -> Vec<(Arc<Calendar>, Timestamp)> {
        Vec::new()
    }
    /// Returns the log position of the last change of calendars or zones.
    fn version(&self) -> LogIndex;
}

/// A lookup without calendars.
#[derive(Debug, Clone, Copy, Default)]
pub struct NoCalendars;

impl CalendarLookup for NoCalendars {
    fn calendar(&self, _: &str) -> Option<Arc<Calendar>> {
        None
    }

    fn version(&self) -> LogIndex {
        LogIndex(0)
    }
}

/// A spec or an exclusion that cannot be evaluated.
#[derive(Debug, Clone)]
pub struct SpecError {
    /// The list that contains it.
    pub list: SpecList,
    /// Its index in the list.
    pub index: usize,
    pub error: CronError,
}

/// The two lists of a definition that are evaluated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SpecList {
    /// The specs.
    Specs,
    /// The exclusions.
    Exclude,
}

impl fmt::Display for SpecError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let list = match self.list {
            SpecList::Specs => "specs",
            SpecList::Exclude => "exclude",
        };
        write!(out, "/{list}/{} cannot be evaluated: {}", self.index, self.error)
    }
}

/// Counts the work of searches. A request that makes many searches stops when the limit is reached.
///
/// One unit takes about half a microsecond: one search step in one spec. The count depends only on the definition, so
/// the result is the same on every node, however busy it is.
#[derive(Debug)]
pub struct SearchBudget {
    left: Cell<u64>,
    is_cancelled: fn() -> bool,
}

impl SearchBudget {
    /// Allows this number of units. A search that has started is completed.
    pub const fn up_to(units: u64) -> Self {
        Self { left: Cell::new(units), is_cancelled: || false }
    }

    /// Also counts as used up once `is_cancelled` returns true.
    #[must_use]
    pub const fn unless(self, is_cancelled: fn() -> bool) -> Self {
        Self { is_cancelled, ..self }
    }

    /// Returns whether the limit is reached. No further search should start then.
    pub fn is_exhausted(&self) -> bool {
        self.left.get() == 0 || (self.is_cancelled)()
    }

    /// Adds completed work.
    pub fn add(&self, units: u64) {
        self.left.set(self.left.get().saturating_sub(units));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::recurrence::cron::{DayMatch, DstGap, DstOverlap, SecondSet};
    use crate::recurrence::spec::CronSpec;
    use proptest::prelude::*;

    fn every(secs: u64, anchor: i64) -> Spec {
        Spec::Every { every: Span::from_secs(secs), anchor: Timestamp::from_millis(anchor) }
    }

    fn series(specs: &[Spec], window: Window) -> Occurrences {
        Occurrences::from_specs(specs, &[], window, &NoCalendars, &mut ParseCache::default())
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
        let series = Occurrences::from_specs(&specs, &exclude, all, &NoCalendars, &mut ParseCache::default());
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
