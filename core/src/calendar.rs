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

use serde::{Deserialize, Serialize};

use crate::cron::wall::DAY;
use crate::time::Timestamp;

mod resolved;

mod date;

pub use date::{date_text, parse_date};
pub use resolved::{ResolvedCalendar, UnknownZone};

/// The most dates and spans together.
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
    /// A text for people.
    pub description: Box<str>,
    /// The time zone of the dates. `None` means the zone of the schedule that uses the calendar.
    pub time_zone: Option<Box<str>>,
    /// Local dates as days since 1970-01-01, ascending, without duplicates.
    pub dates: Vec<i32>,
    /// The start (inclusive) and the end (exclusive) of each span. Ascending, with a gap between two spans.
    pub spans: Vec<(Timestamp, Timestamp)>,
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
            Self::DateOrder(place) => write!(out, "date {place} is not after the previous one"),
            Self::DateRange(place) => write!(out, "date {place} is not between 1970 and 9999"),
            Self::SpanOrder(place) => write!(out, "span {place} is empty or not after the previous one"),
            Self::SpanRange(place) => write!(out, "span {place} is not between 1970 and 9999"),
            Self::SpanParts(place) => write!(out, "span {place} does not begin and end at whole seconds"),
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
        if let Some(place) = self.dates.iter().position(|date| !DATES.contains(date)) {
            return Err(CalendarError::DateRange(place));
        }
        if let Some(place) = self.dates.windows(2).position(|pair| pair[0] >= pair[1]) {
            return Err(CalendarError::DateOrder(place + 1));
        }
        self.check_spans()
    }

    fn check_spans(&self) -> Result<(), CalendarError> {
        let outside = |at: Timestamp| !INSTANTS.contains(&at.as_millis());
        if let Some(place) = self.spans.iter().position(|(start, end)| outside(*start) || outside(*end)) {
            return Err(CalendarError::SpanRange(place));
        }
        let parts = |at: Timestamp| at.as_millis().rem_euclid(1000) != 0;
        if let Some(place) = self.spans.iter().position(|(start, end)| parts(*start) || parts(*end)) {
            return Err(CalendarError::SpanParts(place));
        }
        if let Some(place) = self.spans.iter().position(|(start, end)| start >= end) {
            return Err(CalendarError::SpanOrder(place));
        }
        match self.spans.windows(2).position(|pair| pair[0].1 >= pair[1].0) {
            Some(place) => Err(CalendarError::SpanOrder(place + 1)),
            None => Ok(()),
        }
    }

    /// Returns the encoded size in the log. bincode's legacy format uses 8 bytes for a length, 4 for a date and 16 for a span.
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
        ResolvedCalendar::of(self, time_zone)
    }
}
