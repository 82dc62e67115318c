//! Estimates when a schedule with `after` starts: at the latest of the first times of its upstream schedules in a period.

use std::collections::BTreeMap;

use campanile_core::definition::{After, Definition, ScheduleName};
use campanile_core::join::Period;
use campanile_core::occurrences::{Occurrences, ParseCache};
use campanile_core::spec::Spec;
use campanile_core::time::{Span, Timestamp};

use crate::explain_cron::CalendarMap;

/// The most periods that are visited for one schedule.
const MAX_PERIODS: usize = 10_000;
/// The longest chain of schedules that is followed. Files can have a cycle.
const MAX_DEPTH: usize = 16;

/// The schedules with `after`, and those that they follow.
pub(super) struct Chains<'a> {
    pub(super) definitions: &'a BTreeMap<ScheduleName, Definition>,
    pub(super) calendars: &'a CalendarMap,
    pub(super) texts: &'a mut ParseCache,
    /// The first times that were computed.
    pub(super) known: BTreeMap<(ScheduleName, Period), Option<Timestamp>>,
}

impl Chains<'_> {
    /// Returns the earliest starts of a schedule from `from` to `until`.
    pub(super) fn starts(
        &mut self,
        name: &ScheduleName,
        from: Timestamp,
        until: Timestamp,
    ) -> Vec<Timestamp> {
        let (mut starts, mut at) = (Vec::new(), from);
        let Some(spec) = self.period_spec(name) else { return starts };
        for _ in 0..MAX_PERIODS {
            let Some(period) = Period::of(&spec, at, self.texts).filter(|period| period.from <= until) else {
                break;
            };
            starts.extend(self.first_in(name, period, 0).filter(|start| (from..=until).contains(start)));
            at = period.until;
        }
        starts
    }

    fn first_in(&mut self, name: &ScheduleName, period: Period, depth: usize) -> Option<Timestamp> {
        let definition = self.definitions.get(name).filter(|_| depth < MAX_DEPTH)?;
        if let Some(known) = self.known.get(&(name.clone(), period)) {
            return *known;
        }
        let first = match definition.upstream() {
            [] => {
                let series = Occurrences::of(definition, self.calendars, self.texts).ok()?;
                series
                    .next(period.from - Span::from_millis(1))
                    .map(|run| run.at)
                    .filter(|at| *at < period.until)
            }
            all => all.iter().try_fold(period.from, |last, name| {
                Some(last.max(self.first_in(name, period, depth + 1)?))
            }),
        };
        self.known.insert((name.clone(), period), first);
        first
    }

    fn period_spec(&self, name: &ScheduleName) -> Option<Spec> {
        let first_upstream = |own: &&Definition| self.definitions.get(own.upstream().first()?);
        After::period_spec(std::iter::successors(self.definitions.get(name), first_upstream).take(MAX_DEPTH))
    }
}
