//! Finds the times that a calendar covers in a time zone.
//!
//! `apply` must not use it, because it needs the tz data. The results travel in the log as numbers.

use std::ops::Range;

use super::Calendar;
use crate::cron::wall::{DAY, LocalTime};
use crate::cron::zone::{FIRST, LAST, Zone};
use crate::time::Timestamp;

/// The tz data does not have the zone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UnknownZone;

/// A calendar in a time zone. It borrows the calendar and computes the limits of a date when they are needed.
pub struct ResolvedCalendar<'a> {
    calendar: &'a Calendar,
    zone: Zone,
}

impl<'a> ResolvedCalendar<'a> {
    pub(super) fn of(calendar: &'a Calendar, time_zone: &str) -> Result<Self, UnknownZone> {
        let name = calendar.time_zone.as_deref().unwrap_or(time_zone);
        Ok(Self { calendar, zone: Zone::named(name).map_err(|_| UnknownZone)? })
    }

    /// Returns whether the calendar excludes `at`.
    pub fn excludes(&self, at: Timestamp) -> bool {
        self.in_date(at) || self.span_at(at).is_some()
    }

    /// Returns the first time at or after `at` that is not excluded. The work grows with the number of dates and spans
    /// that directly follow each other.
    pub fn next_allowed(&self, at: Timestamp) -> Timestamp {
        let mut free = at;
        loop {
            let date_end = self.in_date(free).then(|| self.end_of_dates(free));
            let span_end = self.span_at(free).map(|(_, end)| end);
            match date_end.max(span_end).filter(|end| *end > free) {
                Some(end) => free = end,
                None => return free,
            }
        }
    }

    /// Returns the excluded UTC seconds in `from..to`, as ascending ranges with gaps between them. A second is excluded
    /// if its beginning is.
    pub fn ranges(&self, from: i64, to: i64) -> impl Iterator<Item = Range<i64>> + '_ {
        let mut next = from;
        std::iter::from_fn(move || {
            while next < to {
                let start = self.covered_from(next, to)?;
                let end = second_at_or_after(self.next_allowed(instant(start))).min(to);
                next = end.max(start + 1);
                if start < end {
                    return Some(start..end);
                }
            }
            None
        })
    }

    /// Returns the first excluded second in `from..to`.
    fn covered_from(&self, from: i64, to: i64) -> Option<i64> {
        if self.excludes(instant(from)) {
            return Some(from);
        }
        let spans = &self.calendar.spans;
        let place = spans.partition_point(|(_, end)| *end <= instant(from));
        // A span shorter than a second can lie between two whole seconds and exclude neither.
        let span = spans[place..]
            .iter()
            .map(|span| (second_at_or_after(span.0), span.1))
            .take_while(|(second, _)| *second < to)
            .find(|(second, end)| *second >= from && instant(*second) < *end)
            .map(|(second, _)| second);
        let date = self.next_date(from, span.unwrap_or(to));
        date.into_iter().chain(span).min()
    }

    /// Returns the first second in `from..to` that is on one of the dates. `from` itself must not be.
    fn next_date(&self, from: i64, to: i64) -> Option<i64> {
        let today = self.date_at(from);
        // If the clock goes back over midnight, yesterday comes again and can be the next date.
        let place = self.calendar.dates.partition_point(|date| i64::from(*date) < today - 1);
        self.calendar.dates[place..]
            .iter()
            .take_while(|date| i64::from(**date) <= self.date_at(to) + 1)
            .find_map(|date| {
                self.seconds_of(i64::from(*date))
                    .into_iter()
                    .map(|range| range.start)
                    .find(|start| *start >= from)
            })
            .filter(|start| *start < to)
    }

    /// Returns the seconds of a local date. A date that the zone skipped has none. If the clock goes back over
    /// midnight, there are two ranges.
    fn seconds_of(&self, date: i64) -> Vec<Range<i64>> {
        let (first, last) = (LocalTime::at(date, 0).0, LocalTime::at(date + 1, 0).0);
        // No offset is as large as a day, and no change is larger than a day.
        let (mut second, end) = ((first - DAY).max(FIRST), (last + DAY).min(LAST));
        let mut ranges: Vec<Range<i64>> = Vec::new();
        while second < end {
            let segment = self.zone.segment_at(second);
            let range = segment.second(LocalTime(first)).max(segment.start())
                ..segment.second(LocalTime(last)).min(segment.end());
            match ranges.last_mut().filter(|before| before.end == range.start) {
                Some(before) if range.start < range.end => before.end = range.end,
                _ if range.start < range.end => ranges.push(range),
                _ => {}
            }
            second = segment.end().max(second + 1);
        }
        ranges
    }

    /// Returns the local date of a second.
    fn date_at(&self, second: i64) -> i64 {
        let second = second.clamp(FIRST, LAST);
        LocalTime(second + self.zone.offset_at(second)).day()
    }

    fn in_date(&self, at: Timestamp) -> bool {
        let date = self.date_at(at.as_millis().div_euclid(1000));
        i32::try_from(date).is_ok_and(|date| self.calendar.dates.binary_search(&date).is_ok())
    }

    /// Returns the end of the date that contains `at`, including listed dates that directly follow it. Stops at the
    /// next offset change, because the clock may go back over midnight there. The caller then checks again.
    fn end_of_dates(&self, at: Timestamp) -> Timestamp {
        let second = at.as_millis().div_euclid(1000);
        let date = self.date_at(second);
        let dates = &self.calendar.dates;
        let place = dates.partition_point(|known| i64::from(*known) <= date);
        let row = dates[place..]
            .iter()
            .zip(date + 1..)
            .take_while(|(known, next)| i64::from(**known) == *next)
            .count();
        let segment = self.zone.segment_at(second);
        let midnight = LocalTime::at(date + row as i64 + 1, 0);
        instant(segment.second(midnight).min(segment.end()))
    }

    /// Returns the span that contains `at`.
    fn span_at(&self, at: Timestamp) -> Option<(Timestamp, Timestamp)> {
        let spans = &self.calendar.spans;
        let place = spans.partition_point(|(_, end)| *end <= at);
        spans.get(place).copied().filter(|(start, _)| *start <= at)
    }
}

fn instant(second: i64) -> Timestamp {
    Timestamp::from_millis(second.saturating_mul(1000))
}

fn second_at_or_after(at: Timestamp) -> i64 {
    at.as_millis().div_euclid(1000) + i64::from(at.as_millis().rem_euclid(1000) > 0)
}
