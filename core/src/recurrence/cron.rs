//! Cron patterns: parsing, search, description and warnings.
//!
//! ```text
//! text ── parser, field ──▶ pattern (bit sets) ── engine (croner) ──▶ matching local times
//!                                                                          │
//!             time zone ── zone (jiff's bundled tz data) ──▶ periods ── search ──▶ scheduled times
//! ```
//!
//! A pattern has five fields: minute, hour, day of month, month, day of week. A sixth field for seconds can come first.
//! `docs/reference/schedules.md` has the syntax. The parser rejects everything else, with the column and a hint.
//!
//! Daylight saving follows vixie cron. A pattern is *wildcard* if its second, minute or hour field begins with `*`,
//! otherwise it is *fixed*.
//!
//! - A fixed pattern runs once for a local time that does not exist: at the first second after the gap.
//! - A fixed pattern runs once for a local time that exists twice: the first time.
//! - A wildcard pattern runs at each real time that matches.
//!
//! The options [`DstGap`] and [`DstOverlap`] apply to fixed patterns only. An offset change of more than three hours is
//! not daylight saving but a change of calendar.
//!
//! This module does not read a clock, the environment or the system's tz data. The types of croner and jiff do not
//! leave it. `apply` never calls it; the results travel in the log as numbers.

mod bits;
mod compiled;
pub(crate) mod describe;
mod dialect;
mod engine;
mod exclusion;
mod field;
pub(crate) mod lint;
mod parser;
mod pattern;
pub(crate) mod search;
mod seconds;
mod spec;
pub(crate) mod token;
mod unsatisfiable;
pub(crate) mod wall;
pub mod zone;

use std::fmt;
use std::sync::Arc;

use crate::primitives::time::Timestamp;
use compiled::CompiledCron;

pub use dialect::meaning_in_quartz;
pub use lint::CronWarning;
pub(crate) use seconds::{SecondSet, fill_scheduled_times};
pub use spec::{
    CronError, CronErrorKind, CronSpec, DayMatch, DstClass, DstEffect, DstGap, DstOverlap, Occurrence,
    open_ended_step,
};
pub(crate) use zone::unknown as unknown_zone;
pub use zone::{install_tzdb, known_zone, local_text, parse_timestamp, timestamp_text, tzdb_version};

/// A parsed and validated cron pattern. Cloning it copies a pointer.
///
/// It takes a few hundred bytes until the first search, and about 6 KB afterwards (croner's tables). Keep one per
/// distinct text, as [`crate::recurrence::occurrences::ParseCache`] does, not one per schedule.
#[derive(Clone)]
pub struct Cron {
    parsed: Arc<CompiledCron>,
}

impl Cron {
    /// Parses a pattern and its time zone.
    /// Fails if the text is not a valid pattern, if it never fires, or if the tz data does not have the zone.
    pub fn parse(spec: &CronSpec) -> Result<Self, CronError> {
        Ok(Self { parsed: Arc::new(CompiledCron::read(spec)?) })
    }

    /// Returns whether the pattern is fixed or wildcard. This decides how it behaves at a time change.
    pub fn class(&self) -> DstClass {
        self.parsed.class
    }

    /// Returns the first scheduled time after `after`, or `None` if there is none up to the end of year 9999.
    pub fn next(&self, after: Timestamp) -> Option<Occurrence> {
        self.parsed.recent.next(after, || search::next(self.parsed.as_ref(), after))
    }

    /// Returns the last scheduled time before `before`, or `None` if there is none since year 1.
    pub fn prev(&self, before: Timestamp) -> Option<Occurrence> {
        search::prev(self.parsed.as_ref(), before)
    }

    /// Returns the skipped local time for which `second` is scheduled, if any.
    pub(crate) fn skipped_wall(&self, second: i64) -> Option<wall::LocalTime> {
        search::LocalPattern::skipped_wall(self.parsed.as_ref(), second)
    }

    /// Returns the number of scheduled times in (`after`, `until`]. The work grows with the number of months, not of
    /// times.
    pub fn count(&self, after: Timestamp, until: Timestamp) -> u64 {
        search::count(self.parsed.as_ref(), after, until)
    }

    /// Adds every scheduled time in the block of `into`, without a search. [`Cron::count`] gives the same number.
    pub(crate) fn fill(&self, into: &mut SecondSet) {
        let (days, times) = (&self.parsed.pattern.days, self.parsed.pattern.times);
        fill_scheduled_times(self.parsed.as_ref(), into, into.end(), |into, segment, from, to| {
            into.insert_walls(days, times, segment, from, to);
        });
    }

    /// Returns whether this pattern, used as an exclusion, covers `at`. Five fields compare minutes, six fields compare
    /// seconds. Rules for gaps and overlaps have no effect.
    pub fn excludes(&self, at: Timestamp) -> bool {
        exclusion::covers(&self.parsed, at)
    }

    /// Returns the first time at or after `at` that the exclusion does not cover. `None` means that it covers
    /// everything up to the end of year 9999.
    pub fn uncovered_from(&self, at: Timestamp) -> Option<Timestamp> {
        exclusion::uncovered_from(&self.parsed, at)
    }

    /// Adds every covered second in the block of `into`.
    pub(crate) fn cover(&self, into: &mut SecondSet) {
        exclusion::cover(&self.parsed, into);
    }

    /// Returns warnings about a valid pattern that is probably a mistake. Checks time changes up to one year after
    /// `now`.
    pub fn warnings(&self, now: Timestamp) -> Vec<CronWarning> {
        lint::warnings(&self.parsed, now)
    }

    /// Returns a description in English, such as `At 02:30 every day, Berlin time`. Two patterns with the same
    /// description have the same scheduled times, from the year of the tz data on.
    pub fn describe(&self) -> String {
        self.parsed.description.get_or_init(|| describe::describe(&self.parsed)).clone()
    }
}

impl fmt::Debug for Cron {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "Cron({:?} in {})", self.parsed.pattern, self.parsed.zone.name())
    }
}
