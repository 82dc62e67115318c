//! Moves excluded times to the same local time on the next or previous day that allows it.
//!
//! Each excluded time is visited, so a spec must have few times a day.

use std::collections::BTreeSet;

use super::SearchBudget;
use super::part::Part;
use crate::primitives::time::{Span, Timestamp};
use crate::recurrence::cron::wall::{DAY, LocalTime};
use crate::recurrence::cron::zone::{FIRST, LAST, Zone};
use crate::recurrence::cron::{CronError, CronErrorKind};
use crate::recurrence::spec::IfExcluded;

/// How far a time can move. Without an allowed day in that range, it is dropped.
const MAX_DAYS: i64 = 31;
/// The maximum number of times that a spec can have on one day.
const MAX_PER_DAY: u64 = 24;
/// The maximum number of times of a spec that one search visits: those within reach on both sides, and many more.
const MAX_VISITED: usize = 4_000;
const MILLI: Span = Span::from_millis(1);

/// Moves the excluded times of one spec.
#[derive(Clone)]
pub(super) struct Mover {
    part: Part,
    zone: Zone,
    /// 1 for the next day, -1 for the previous one.
    step: i64,
}

impl std::fmt::Debug for Mover {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "Mover({} in {})", self.step, self.zone.name())
    }
}

impl Mover {
    /// Returns `None` if no time of the spec moves.
    pub(super) fn new(part: &Part, time_zone: &str, rule: IfExcluded) -> Result<Option<Self>, CronError> {
        let step = match rule {
            IfExcluded::NextDay if !part.masks.is_empty() => 1,
            IfExcluded::PreviousDay if !part.masks.is_empty() => -1,
            _ => return Ok(None),
        };
        let first = part.source.next(Timestamp::EPOCH).map_or(Timestamp::EPOCH, |first| first.at) - MILLI;
        if part.source.count(first, first + days(1)) > MAX_PER_DAY {
            return Err(CronError {
                kind: CronErrorKind::Cron,
                column: None,
                detail: format!("more than {MAX_PER_DAY} times a day cannot move to another day"),
                hint: "leave out if_excluded, or run less often".into(),
            });
        }
        Ok(Some(Self { part: part.clone(), zone: Zone::named(time_zone)?, step }))
    }

    /// Returns where a time of the spec moves. `None` if it stays or is dropped.
    pub(super) fn moved(&self, at: Timestamp) -> Option<Timestamp> {
        let (second, millis) = (at.as_millis().div_euclid(1000), at.as_millis().rem_euclid(1000));
        let margin = (MAX_DAYS + 2) * DAY;
        if !self.part.covers(at) || !(FIRST + margin..LAST - margin).contains(&second) {
            return None;
        }
        let skipped = self.part.source.skipped_wall(second);
        let local = skipped.map_or_else(|| second + self.zone.offset_at(second), |wall| wall.0);
        let on_day = |day| self.zone.first_second(LocalTime(local + day * self.step * DAY));
        let mut times = (1..=MAX_DAYS).map(|day| Timestamp::from_millis(on_day(day) * 1000 + millis));
        times.find(|at| !self.part.covers(*at))
    }

    /// Returns true if `at` is a time of the spec.
    pub(super) fn has(&self, at: Timestamp) -> bool {
        self.part.source.next(at - MILLI).is_some_and(|found| found.at == at)
    }

    /// Returns the first moved time in `(after, until]`.
    pub(super) fn first_in(
        &self,
        after: Timestamp,
        until: Timestamp,
        work: &SearchBudget,
    ) -> Option<Timestamp> {
        let (before, beyond) = self.reach();
        let (mut until, mut first) = (until, None);
        for at in self.times_after(after - before).take(MAX_VISITED) {
            work.add(1);
            if at > until + beyond {
                break;
            }
            if let Some(moved) = self.moved(at).filter(|moved| *moved > after && *moved <= until) {
                (until, first) = (moved, Some(moved));
            }
        }
        first
    }

    /// Returns the last moved time in `(after, until]`.
    pub(super) fn last_in(&self, after: Timestamp, until: Timestamp) -> Option<Timestamp> {
        let (before, beyond) = self.reach();
        let previous = |at: &Timestamp| self.part.source.prev(*at).map(|found| found.at);
        let (mut after, mut last) = (after, None);
        for at in std::iter::successors(previous(&(until + beyond)), previous).take(MAX_VISITED) {
            if at <= after - before {
                break;
            }
            if let Some(moved) = self.moved(at).filter(|moved| *moved > after && *moved <= until) {
                (after, last) = (moved, Some(moved));
            }
        }
        last
    }

    /// Returns the moved times in `(after, until]`, each with the time that it had.
    pub(super) fn all_in(&self, after: Timestamp, until: Timestamp) -> BTreeSet<(Timestamp, Timestamp)> {
        let (before, beyond) = self.reach();
        let times = self.times_after(after - before).take_while(|at| *at <= until + beyond);
        let moves = times.filter_map(|at| Some((self.moved(at)?, at)));
        moves.filter(|(moved, _)| *moved > after && *moved <= until).collect()
    }

    fn times_after(&self, after: Timestamp) -> impl Iterator<Item = Timestamp> {
        let next = |at: &Timestamp| self.part.source.next(*at).map(|found| found.at);
        std::iter::successors(next(&after), next)
    }

    /// Returns how long before and after a range a time can be that moves into it.
    const fn reach(&self) -> (Span, Span) {
        if self.step > 0 { (days(MAX_DAYS + 1), Span::ZERO) } else { (Span::ZERO, days(MAX_DAYS + 1)) }
    }
}

const fn days(count: i64) -> Span {
    Span::from_secs((count * DAY).unsigned_abs())
}
