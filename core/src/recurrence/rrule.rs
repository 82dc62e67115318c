//! Recurrence rules of RFC 5545 as a source of scheduled times.
//!
//! ```text
//! rule, start ── parser ──▶ parts ── engine (rrule) ──▶ matches of one year ── years (cached by the shape of the year)
//!                                                                                │
//!                     time zone ── cron::zone ──▶ periods ── cron::search ──▶ scheduled times
//! ```
//!
//! A rule names times of day, so it follows the rules for *fixed* cron patterns at time changes (see
//! [`crate::recurrence::cron`]). [`DstGap`] and [`DstOverlap`] can change them.
//!
//! RFC 5545 leaves some points open. This is how Campanile reads them:
//! - The start decides where the rule begins and from where intervals are counted. It also supplies the day and time of
//!   day if the rule has none. It is a scheduled time only if the rule matches it.
//! - `BYSETPOS` counts in the whole first period, including the part before the start.
//! - `UNTIL` with `Z` is the last possible time in UTC, without `Z` in local time. A date includes that whole day.
//! - With `BYWEEKNO`, the interval counts calendar years, not the years of the weeks.
//!
//! Not supported: frequencies finer than daily, more than [`MAX_TIMES`] times a day, `COUNT` above [`MAX_COUNT`],
//! `INTERVAL` above [`MAX_INTERVAL`], `-5` in `BYDAY` within a month (the engine lacks it), and rules that never match.
//!
//! This module does not read a clock or the system's tz data. The types of rrule and chrono do not leave `engine`.
//! `apply` never calls it; the results travel in the log as numbers.

mod compiled;
mod describe;
mod engine;
mod lint;
mod parser;
mod parts;
mod years;

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::cron::search::LocalPattern;
use super::cron::wall::LocalTime;
use super::cron::{CronError, CronWarning, DstGap, DstOverlap, Occurrence, SecondSet};
use crate::primitives::time::Timestamp;
use compiled::CompiledRule;

pub(crate) use parser::basic_wall_since;
pub use parser::{MAX_COUNT, MAX_INTERVAL, MAX_LENGTH, MAX_TIMES};

/// A recurrence rule with its start, time zone and daylight saving options.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RRuleSpec {
    /// The rule as the user wrote it, such as `FREQ=MONTHLY;BYDAY=-1FR`.
    pub rule: Box<str>,
    /// The local date and time from which the rule counts (`DTSTART`), such as `2026-01-30T09:00:00`.
    pub start: Box<str>,
    /// An IANA zone name.
    pub time_zone: Box<str>,
    /// What happens to a scheduled time that does not exist because the clock skips it.
    pub dst_gap: DstGap,
    /// Which occurrence counts if a local time exists twice.
    pub dst_overlap: DstOverlap,
}

/// A parsed and validated recurrence rule. Cloning it copies a pointer.
///
/// It grows while it is searched, usually to less than 45 KB and at most to 256 KB. Keep one per distinct text, as
/// [`crate::recurrence::occurrences::ParseCache`] does.
#[derive(Clone)]
pub struct Rule {
    walls: Arc<CompiledRule>,
}

impl Rule {
    /// Parses a rule, its start and its time zone. Fails if the rule is invalid, not supported (see the module docs) or
    /// never matches, if the start is not a date and time, or if the tz data does not have the zone. The column counts
    /// the characters of the rule, or of the start.
    pub fn parse(spec: &RRuleSpec) -> Result<Self, CronError> {
        Ok(Self { walls: Arc::new(CompiledRule::read(spec)?) })
    }

    /// Returns the first scheduled time after `after`, or `None` if there is none up to the end of year 9999.
    pub fn next(&self, after: Timestamp) -> Option<Occurrence> {
        self.walls.next(after)
    }

    /// Returns the last scheduled time before `before`.
    pub fn prev(&self, before: Timestamp) -> Option<Occurrence> {
        self.walls.prev(before)
    }

    /// Returns the skipped local time for which `second` is scheduled, if any.
    pub(crate) fn skipped_wall(&self, second: i64) -> Option<LocalTime> {
        self.walls.skipped_wall(second)
    }

    /// Returns the number of scheduled times in (`after`, `until`]. The work grows with the number of years, not of
    /// times.
    pub fn count(&self, after: Timestamp, until: Timestamp) -> u64 {
        self.walls.count(after, until)
    }

    /// Adds every scheduled time in the block of `into`, without a search for each. [`Rule::count`] gives the same
    /// number.
    pub(crate) fn fill(&self, into: &mut SecondSet) {
        self.walls.fill(into);
    }

    /// Returns how many years the engine has searched for this rule. This measures the cost of the rule.
    pub(crate) fn years_found(&self) -> u64 {
        self.walls.years.found()
    }

    /// Returns a description such as `On the last Friday of every month at 09:00, Berlin time, from 2026-01-30`.
    pub fn describe(&self) -> String {
        describe::describe(&self.walls)
    }

    /// Returns warnings about a valid rule that is probably a mistake. Checks time changes up to one year after `now`.
    pub fn warnings(&self, now: Timestamp) -> Vec<CronWarning> {
        lint::warnings(&self.walls, now)
    }
}

impl fmt::Debug for Rule {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "Rule({})", self.describe())
    }
}
