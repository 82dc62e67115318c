//! When a schedule is due, as data. The log and the snapshots hold this form.
//!
//! [`crate::plan`] evaluates specs, with the help of [`crate::recurrence::cron`]. `apply` never evaluates them.

use serde::{Deserialize, Serialize};

use crate::primitives::format::{Needs, Since};
use crate::primitives::time::{Span, Timestamp};

pub use super::cron::CronSpec;
pub use super::rrule::RRuleSpec;

/// The maximum number of specs that one schedule may have.
pub const MAX_SPECS: usize = 16;
/// The maximum number of exclusions that one schedule may have.
pub const MAX_EXCLUSIONS: usize = 16;
/// The maximum number of dates that one exclusion may list; a calendar holds more.
pub const MAX_EXCLUDED_DATES: usize = 366;
/// The shortest period of an `every` spec.
pub const MIN_EVERY: Span = Span::from_secs(1);

/// How long ago the time of an `at` spec may be that stands beside other specs in a new schedule.
pub const RECENT: Span = Span::from_secs(60);

/// One source of scheduled times. A schedule is due at every time that one of its specs produces.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Spec {
    /// A cron pattern in a time zone.
    Cron(Box<CronSpec>),
    /// A fixed interval, counted from an anchor. Restarts, elections and edits never move it.
    Every {
        /// The period, at least [`MIN_EVERY`].
        every: Span,
        /// The time from which periods are counted, in both directions.
        anchor: Timestamp,
    },
    /// A single time.
    At(Timestamp),
    /// A recurrence rule of RFC 5545 in a time zone.
    RRule(Box<RRuleSpec>),
    /// A delay after the end of each scheduled firing. It is the only spec of its schedule, and its next time is in the
    /// [state](crate::state::MachineState::fixed_delay_due).
    FixedDelay(Span, Needs<10>),
}

/// Times at which a schedule does not run, whatever its specs say. An exclusion tests the local time.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Exclusion {
    /// Times whose local time matches. Five fields cover whole minutes, six fields cover seconds. Daylight saving has
    /// no effect on the test.
    Cron(Box<CronSpec>),
    /// Whole local dates.
    Dates {
        /// Days since 1970-01-01, in order, each once.
        dates: Box<[i32]>,
        /// The time zone of the dates. `None` means the zone of the spec that produced the time, or UTC if it has none.
        time_zone: Option<Box<str>>,
    },
    /// The times in a calendar. The content of the calendar at the log position of the decision counts.
    Calendar {
        name: Box<str>,
        /// The time zone of its dates. `None` means the calendar's own zone, or that of the spec if it has none.
        time_zone: Option<Box<str>>,
    },
}

impl Spec {
    /// Returns the time zone of this spec. It is UTC for intervals and single times.
    pub fn time_zone(&self) -> &str {
        self.own_zone().unwrap_or("UTC")
    }

    /// Returns its time zone, if it is a kind of spec that has one.
    pub fn own_zone(&self) -> Option<&str> {
        match self {
            Self::Cron(cron) => Some(&cron.time_zone),
            Self::RRule(rule) => Some(&rule.time_zone),
            Self::Every { .. } | Self::At(_) | Self::FixedDelay(..) => None,
        }
    }
}

impl Exclusion {
    /// Returns the approximate size in the log, in bytes.
    pub(crate) fn encoded_size(&self) -> usize {
        match self {
            Self::Cron(_) => 400,
            Self::Dates { dates, .. } => 100 + 4 * dates.len(),
            Self::Calendar { .. } => 300,
        }
    }

    /// Returns the name of the calendar that this exclusion uses, if any.
    pub fn calendar(&self) -> Option<&str> {
        match self {
            Self::Calendar { name, .. } => Some(name),
            Self::Cron(_) | Self::Dates { .. } => None,
        }
    }
}

/// What happens to a time that an exclusion covers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub enum IfExcluded {
    /// It is not a scheduled time.
    #[default]
    Drop,
    /// It moves to the next day on which its local time is not excluded.
    NextDay,
    /// It moves to the previous such day.
    PreviousDay,
}

/// Limits the scheduled times of a schedule to a period, and to the days that are not excluded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub struct Window {
    /// The first allowed scheduled time, inclusive.
    pub start_at: Option<Timestamp>,
    /// The last allowed scheduled time, inclusive.
    pub end_at: Option<Timestamp>,
    /// What happens to excluded times. The limits above apply to the times after they have moved.
    pub if_excluded: Since<5, IfExcluded>,
}
