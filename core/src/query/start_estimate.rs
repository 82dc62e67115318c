//! Estimates when a schedule with `after` starts: when the last of its upstream schedules has had its time in a period.

use std::collections::BTreeMap;

use crate::model::definition::{After, Definition, ScheduleName};
use crate::primitives::time::{Span, Timestamp};
use crate::recurrence::occurrences::{CalendarLookup, Occurrences, ParseCache, SearchBudget};
use crate::recurrence::period::Period;
use crate::recurrence::spec::Spec;

/// The maximum number of periods that are visited for one schedule.
const MAX_PERIODS: usize = 10_000;
/// The longest chain of schedules that is followed. Files can have a cycle.
pub const MAX_DEPTH: usize = 16;

/// The cost of computing a period, or the times of a schedule in one, in the units of a [`SearchBudget`].
const SEARCH_COST: u64 = 50;
/// The cost of finding such a result again.
const LOOKUP_COST: u64 = 2;

/// The schedules with `after`, and those that they follow.
pub struct StartEstimator<'a, C> {
    definition_of: &'a dyn Fn(&ScheduleName) -> Option<&'a Definition>,
    calendars: &'a C,
    texts: &'a mut ParseCache,
    budget: &'a SearchBudget,
    /// The periods that were computed, by their spec and by a time in them. Most schedules have the same few.
    periods: BTreeMap<Spec, BTreeMap<Timestamp, Option<Period>>>,
    /// The times that were computed, by whether they are the last ones.
    known: BTreeMap<(ScheduleName, Period, bool), Option<Timestamp>>,
}

impl<'a, C: CalendarLookup> StartEstimator<'a, C> {
    /// Returns the chains of the schedules that `definition_of` knows.
    pub fn new(
        definition_of: &'a dyn Fn(&ScheduleName) -> Option<&'a Definition>,
        calendars: &'a C,
        texts: &'a mut ParseCache,
        budget: &'a SearchBudget,
    ) -> Self {
        Self { definition_of, calendars, texts, budget, periods: BTreeMap::new(), known: BTreeMap::new() }
    }

    /// Returns the earliest starts of a schedule from `from` to `until`, each with its period. The list ends early if
    /// the budget is used up.
    pub fn starts(
        &mut self,
        name: &ScheduleName,
        from: Timestamp,
        until: Timestamp,
    ) -> Vec<(Timestamp, Period)> {
        let (mut starts, mut at) = (Vec::new(), from);
        let Some(spec) = self.period_spec(name) else { return starts };
        let mut periods = self.periods.remove(&spec).unwrap_or_default();
        for _ in 0..MAX_PERIODS {
            let period = *periods.entry(at).or_insert_with(|| {
                self.budget.add(SEARCH_COST);
                Period::of(&spec, at, self.texts)
            });
            let Some(period) = period.filter(|period| period.from <= until && !self.budget.is_exhausted())
            else {
                break;
            };
            let start = self.time_in(name, period, false).filter(|start| (from..=until).contains(start));
            starts.extend(start.map(|start| (start, period)));
            at = period.until;
        }
        self.periods.insert(spec, periods);
        starts
    }

    /// Returns the first or the last time of a schedule in a period.
    pub fn time_in(&mut self, name: &ScheduleName, period: Period, is_last: bool) -> Option<Timestamp> {
        self.search(name, period, is_last, 0)
    }

    fn search(
        &mut self,
        name: &ScheduleName,
        period: Period,
        is_last: bool,
        depth: usize,
    ) -> Option<Timestamp> {
        let definition = (self.definition_of)(name).filter(|_| depth < MAX_DEPTH)?;
        let key = (name.clone(), period, is_last);
        self.budget.add(LOOKUP_COST);
        if let Some(known) = self.known.get(&key) {
            return *known;
        }
        let time = match &definition.policy.after.0 {
            None => {
                self.budget.add(SEARCH_COST);
                let series = Occurrences::from_definition(definition, self.calendars, self.texts).ok();
                let millisecond = Span::from_millis(1);
                let times = series.and_then(|it| {
                    it.first_and_last_in(period.from - millisecond, period.until - millisecond)
                });
                times.map(|(first, last)| if is_last { last } else { first })
            }
            Some(after) => after.schedules.iter().try_fold(period.from, |latest, name| {
                Some(latest.max(self.search(name, period, after.waits_for_last.0, depth + 1)?))
            }),
        };
        self.known.insert(key, time);
        time
    }

    fn period_spec(&self, name: &ScheduleName) -> Option<Spec> {
        let first_upstream = |own: &&'a Definition| (self.definition_of)(own.upstream().first()?);
        After::period_spec(std::iter::successors((self.definition_of)(name), first_upstream).take(MAX_DEPTH))
    }
}
