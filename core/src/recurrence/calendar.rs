//! Named calendars of exclusions.
//!
//! ```text
//! Calendar { dates, spans } ── check ──▶ the log (numbers only: `apply` needs no zone)
//!          └── zone (cron::zone), not in `apply` ──▶ excludes, next_allowed, ranges
//! ```
//!
//! A date is a local date in the zone of the schedule that excludes it. If the calendar has a zone, that one counts. So
//! one list of holidays serves offices in several zones. A span is the same everywhere.
//!
//! [`Calendar::check`] needs no zone and gives the same result on every replica, so `apply` can call it. The functions
//! that need a zone run outside of `apply`.

use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::cron::wall::{DAY, LocalTime};
use super::cron::zone::{FIRST, LAST, Zone, day_number};
use crate::primitives::format::Since;
use crate::primitives::time::Timestamp;

/// The maximum number of dates and spans together.
pub const MAX_ENTRIES: usize = 5_000;
/// The largest encoded size in the log, in bytes.
pub const MAX_BYTES: usize = 60 * 1024;
/// The longest description, in bytes.
pub const MAX_DESCRIPTION: usize = 1_000;
/// The maximum number of calendars in a cluster.
pub(crate) const MAX_CALENDARS: usize = 1_000;

/// The valid dates: 1970-01-01 to 9999-12-30, the last whole day that a `Timestamp` search covers.
const DATES: std::ops::RangeInclusive<i32> = 0..=2_932_895;
/// The valid times of a span, in milliseconds: years 1970 to 9999.
const INSTANTS: std::ops::RangeInclusive<i64> = 0..=253_402_207_199_000;

/// Times that a schedule can exclude: local dates and time spans.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Calendar {
    pub description: Box<str>,
    /// The time zone of the dates. `None` means the zone of the schedule that uses the calendar.
    pub time_zone: Option<Box<str>>,
    /// Local dates as days since 1970-01-01, ascending, without duplicates.
    pub dates: Vec<i32>,
    /// The start (inclusive) and the end (exclusive) of each span. Ascending, with a gap between two spans.
    pub spans: Vec<(Timestamp, Timestamp)>,
    /// Without `time_zone`: the zone of the dates for specs that have none, such as intervals. `None` means UTC.
    pub fallback_zone: Since<12, Option<Box<str>>>,
}

/// Why a calendar is not valid.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CalendarError {
    /// More than [`MAX_ENTRIES`] dates and spans.
    TooMany,
    /// An encoded size of more than [`MAX_BYTES`].
    TooLarge,
    /// A description of more than [`MAX_DESCRIPTION`] bytes.
    LongDescription,
    /// The date at this index is not after the previous one.
    DateOrder(usize),
    /// The date at this index is not between 1970 and 9999.
    DateRange(usize),
    /// The span at this index is empty, or does not begin after the end of the previous one.
    SpanOrder(usize),
    /// The span at this index is not between 1970 and 9999.
    SpanRange(usize),
    /// The span at this index does not begin and end at whole seconds.
    SpanParts(usize),
}

impl std::fmt::Display for CalendarError {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::TooMany => write!(out, "more than {MAX_ENTRIES} dates and spans"),
            Self::TooLarge => write!(out, "more than {MAX_BYTES} bytes"),
            Self::LongDescription => write!(out, "a description of more than {MAX_DESCRIPTION} bytes"),
            Self::DateOrder(index) => write!(out, "date {index} is not after the previous one"),
            Self::DateRange(index) => write!(out, "date {index} is not between 1970 and 9999"),
            Self::SpanOrder(index) => write!(out, "span {index} is empty or not after the previous one"),
            Self::SpanRange(index) => write!(out, "span {index} is not between 1970 and 9999"),
            Self::SpanParts(index) => write!(out, "span {index} does not begin and end at whole seconds"),
        }
    }
}

impl std::error::Error for CalendarError {}

impl Calendar {
    /// Sorts dates and spans, removes duplicates and empty spans, and joins spans that touch or overlap.
    #[must_use]
    pub fn normalised(mut self) -> Self {
        self.dates.sort_unstable();
        self.dates.dedup();
        self.spans.retain(|(start, end)| start < end);
        self.spans.sort_unstable();
        let mut joined: Vec<(Timestamp, Timestamp)> = Vec::with_capacity(self.spans.len());
        for (start, end) in self.spans {
            match joined.last_mut().filter(|last| start <= last.1) {
                Some(last) => last.1 = last.1.max(end),
                None => joined.push((start, end)),
            }
        }
        Self { spans: joined, ..self }
    }

    /// Checks the limits and the order. It does not look up the zone, so the result is the same on every replica.
    pub fn check(&self) -> Result<(), CalendarError> {
        if self.dates.len() + self.spans.len() > MAX_ENTRIES {
            return Err(CalendarError::TooMany);
        }
        if self.description.len() > MAX_DESCRIPTION {
            return Err(CalendarError::LongDescription);
        }
        if self.encoded_bytes() > MAX_BYTES {
            return Err(CalendarError::TooLarge);
        }
        if let Some(index) = self.dates.iter().position(|date| !DATES.contains(date)) {
            return Err(CalendarError::DateRange(index));
        }
        if let Some(index) = self.dates.windows(2).position(|pair| pair[0] >= pair[1]) {
            return Err(CalendarError::DateOrder(index + 1));
        }
        self.check_spans()
    }

    fn check_spans(&self) -> Result<(), CalendarError> {
        let outside = |at: Timestamp| !INSTANTS.contains(&at.as_millis());
        if let Some(index) = self.spans.iter().position(|(start, end)| outside(*start) || outside(*end)) {
            return Err(CalendarError::SpanRange(index));
        }
        let parts = |at: Timestamp| at.as_millis().rem_euclid(1000) != 0;
        if let Some(index) = self.spans.iter().position(|(start, end)| parts(*start) || parts(*end)) {
            return Err(CalendarError::SpanParts(index));
        }
        if let Some(index) = self.spans.iter().position(|(start, end)| start >= end) {
            return Err(CalendarError::SpanOrder(index));
        }
        match self.spans.windows(2).position(|pair| pair[0].1 >= pair[1].0) {
            Some(index) => Err(CalendarError::SpanOrder(index + 1)),
            None => Ok(()),
        }
    }

    /// Returns the encoded size in the log. bincode's legacy format uses 8 bytes for a length, 4 for a date and 16 for
    /// a span.
    pub fn encoded_bytes(&self) -> usize {
        let texts = 8 + self.description.len() + 1 + self.time_zone.as_ref().map_or(0, |zone| 8 + zone.len());
        texts + 8 + 4 * self.dates.len() + 8 + 16 * self.spans.len()
    }

    /// Returns the dates and the spans that have not ended. A date has ended when it has in every zone.
    pub fn remaining(&self, now: Timestamp) -> (&[i32], &[(Timestamp, Timestamp)]) {
        let first = (now.as_millis() / 1000 - DAY / 2).div_euclid(DAY);
        let dates = self.dates.partition_point(|date| i64::from(*date) < first);
        (&self.dates[dates..], &self.spans[self.spans.partition_point(|(_, end)| *end <= now)..])
    }

    /// Resolves the dates in the calendar's own zone, or in `time_zone` if it has none.
    /// Fails if the tz data does not have the zone.
    pub fn resolve(&self, time_zone: &str) -> Result<ResolvedCalendar<'_>, UnknownZone> {
        ResolvedCalendar::new(self, time_zone)
    }
}

/// The tz data does not have the zone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UnknownZone;

/// A calendar in a time zone. `apply` must not use it, because it needs the tz data. It borrows the calendar and
/// computes the limits of a date when they are needed.
pub struct ResolvedCalendar<'a> {
    calendar: &'a Calendar,
    zone: Zone,
}

impl<'a> ResolvedCalendar<'a> {
    fn new(calendar: &'a Calendar, time_zone: &str) -> Result<Self, UnknownZone> {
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
        let index = spans.partition_point(|(_, end)| *end <= instant(from));
        // A span shorter than a second can lie between two whole seconds and exclude neither.
        let span = spans[index..]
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
        let index = self.calendar.dates.partition_point(|date| i64::from(*date) < today - 1);
        self.calendar.dates[index..]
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
        let index = dates.partition_point(|known| i64::from(*known) <= date);
        let row = dates[index..]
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
        let index = spans.partition_point(|(_, end)| *end <= at);
        spans.get(index).copied().filter(|(start, _)| *start <= at)
    }
}

fn instant(second: i64) -> Timestamp {
    Timestamp::from_millis(second.saturating_mul(1000))
}

fn second_at_or_after(at: Timestamp) -> i64 {
    at.as_millis().div_euclid(1000) + i64::from(at.as_millis().rem_euclid(1000) > 0)
}

/// Parses a date such as `2026-12-25` to days since 1970-01-01. Returns `None` if it is not valid or not between 1970
/// and 9999.
pub fn parse_date(text: &str) -> Option<i32> {
    let digit = |(index, byte): (usize, u8)| {
        if matches!(index, 4 | 7) { byte == b'-' } else { byte.is_ascii_digit() }
    };
    if text.len() != 10 || !text.bytes().enumerate().all(digit) {
        return None;
    }
    let number = |range: Range<usize>| text[range].parse::<u32>().ok();
    let day = day_number(number(0..4)?, number(5..7)?, number(8..10)?)?;
    i32::try_from(day).ok().filter(|day| DATES.contains(day))
}

/// Returns the text of a day since 1970-01-01, such as `2026-12-25`.
pub fn date_text(date: i32) -> String {
    let (year, month, day, ..) = LocalTime::at(i64::from(date), 0).parts();
    format!("{year:04}-{month:02}-{day:02}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_are_parsed_and_printed() {
        for (text, date) in
            [("1970-01-01", 0), ("2026-12-25", 20_812), ("2024-02-29", 19_782), ("9999-12-30", 2_932_895)]
        {
            assert_eq!(parse_date(text), Some(date), "{text}");
            assert_eq!(date_text(date), text);
        }
        for text in [
            "",
            "2026-12-2",
            "2026-12-250",
            "2026-02-29",
            "1969-12-31",
            "9999-12-31",
            "20261225",
            "2026-1é-1",
            "+026-12-25",
        ] {
            assert_eq!(parse_date(text), None, "{text}");
        }
    }
}
