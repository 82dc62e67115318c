//! Cron patterns as exclusions. An exclusion tests the local time and produces no scheduled times.
//!
//! Five fields cover whole minutes, six fields cover seconds. Daylight saving rules have no effect: a local time that
//! exists twice is covered twice. A run that was moved out of a gap is tested by its real local time.

use super::bits::{at_or_above, lower};
use super::compiled::CompiledCron;
use super::field::Field;
use super::pattern::{Days, Times};
use super::seconds::{SecondSet, each_segment};
use super::wall::{DAY, LocalTime, Month};
use super::zone::{FIRST, LAST};
use crate::primitives::time::Timestamp;

/// Returns whether the local time at `at` matches. It never matches outside the years 1 to 9999.
pub(super) fn covers(cron: &CompiledCron, at: Timestamp) -> bool {
    let second = at.as_millis().div_euclid(1000);
    (FIRST..=LAST).contains(&second) && {
        let wall = LocalTime(second + cron.zone.offset_at(second));
        covered_times(cron).has(wall.second_of_day()) && cron.pattern.days.contains(wall.day())
    }
}

/// Returns the first time at or after `at` that is not covered. `None` means that all are, up to the end of year 9999.
pub(super) fn uncovered_from(cron: &CompiledCron, at: Timestamp) -> Option<Timestamp> {
    if !covers(cron, at) {
        return Some(at);
    }
    let times = covered_times(cron);
    let mut second = at.as_millis().div_euclid(1000) + 1;
    // The last uncovered local time, and where its search began. Reused, so that not every time change needs a new
    // search.
    let mut known: Option<(LocalTime, LocalTime)> = None;
    while second <= LAST {
        let segment = cron.zone.segment_at(second);
        let from = segment.wall(second);
        let hole = known.filter(|(sought, hole)| (*sought..=*hole).contains(&from)).map(|(_, hole)| hole);
        let hole = match hole {
            Some(hole) => hole,
            // The calendar repeats. If there is no uncovered time from here on, there is none at all.
            None => hole_from(&cron.pattern.days, times, from)?,
        };
        known = Some((from, hole));
        if segment.second(hole) < segment.end() {
            return Some(segment.second(hole)).filter(|second| *second <= LAST).map(instant);
        }
        second = segment.end();
    }
    None
}

/// Adds every covered second of the block.
pub(super) fn cover(cron: &CompiledCron, into: &mut SecondSet) {
    let times = covered_times(cron);
    each_segment(&cron.zone, into, into.end(), |into, segment, from, to| {
        into.insert_walls(&cron.pattern.days, times, segment, from, to);
    });
}

/// Returns the covered times of day. Without a seconds field, each match covers the whole minute.
fn covered_times(cron: &CompiledCron) -> Times {
    let times = cron.pattern.times;
    if cron.with_seconds { times } else { Times { seconds: Field::Second.all(), ..times } }
}

fn instant(second: i64) -> Timestamp {
    Timestamp::from_millis(second * 1000)
}

/// Returns the first local time at or after `from` that does not match, or `None` if all match.
fn hole_from(days: &Days, times: Times, from: LocalTime) -> Option<LocalTime> {
    let day = from.day();
    if !days.contains(day) {
        return Some(from);
    }
    if let Some(second) = times.hole_from(from.second_of_day()) {
        return Some(LocalTime::at(day, second));
    }
    match times.hole_from(0) {
        None => days.free_from(day + 1).map(|free| LocalTime::at(free, 0)),
        Some(second) if days.contains(day + 1) => Some(LocalTime::at(day + 1, second)),
        Some(_) => Some(LocalTime::at(day + 1, 0)),
    }
}

impl Times {
    /// Returns the first second of the day at or after `from` that does not match. Takes at most 60 steps.
    fn hole_from(self, from: u32) -> Option<u32> {
        let step = match (self.minutes == Field::Minute.all(), self.seconds == Field::Second.all()) {
            (true, true) => 3600,
            (false, true) => 60,
            (_, false) => 1,
        };
        let mut second = from;
        while second < DAY as u32 && self.has(second) {
            second = (second / step + 1) * step;
        }
        (second < DAY as u32).then_some(second)
    }
}

impl Days {
    /// Returns the first day at or after `from` that does not match. `None` means that all match: the calendar repeats
    /// after 400 years.
    fn free_from(&self, from: i64) -> Option<i64> {
        let (mut month, mut day) = Month::containing(from);
        let end = month.year + 400;
        while month.year <= end {
            let free = !self.in_month(month) & lower(month.len() + 1);
            if let Some(found) = at_or_above(free, day) {
                return Some(month.first_day() + i64::from(found) - 1);
            }
            (month, day) = (month.next(), 1);
        }
        None
    }
}
