//! The parts of a cron spec, the scheduled times that come from it, and its errors.

use std::fmt;

use serde::{Deserialize, Serialize, Serializer};

use crate::primitives::format::Needs;
use crate::primitives::time::Timestamp;

/// A cron pattern with its time zone and options.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct CronSpec {
    /// The pattern as the user wrote it.
    #[serde(serialize_with = "serialize_pattern")]
    pub text: Box<str>,
    /// An IANA zone name.
    pub time_zone: Box<str>,
    /// Whether one match is enough if both day fields are restricted.
    pub day_match: DayMatch,
    /// What happens to a fixed time that does not exist because the clock skips it.
    pub dst_gap: DstGap,
    /// Which occurrence counts if a fixed time exists twice.
    pub dst_overlap: DstOverlap,
}

impl CronSpec {
    /// Returns a pattern in a time zone, with the default rules.
    pub fn new(text: &str, time_zone: &str) -> Self {
        Self {
            text: text.into(),
            time_zone: time_zone.into(),
            day_match: DayMatch::Any,
            dst_gap: DstGap::RunAfter,
            dst_overlap: DstOverlap::First,
        }
    }

    /// Returns true if the pattern restricts neither the month nor the day of the month. False for nicknames such as
    /// `@daily`.
    pub(crate) fn allows_every_date(&self) -> bool {
        let mut fields = self.text.split_ascii_whitespace().rev().skip(1);
        (fields.next(), fields.next()) == (Some("*"), Some("*"))
    }
}

/// Returns the first step that has a start instead of a range, such as `5/10`.
pub fn open_ended_step(pattern: &str) -> Option<&str> {
    let mut items = pattern.split(|letter: char| letter == ',' || letter.is_whitespace());
    items.find(|item| item.split_once('/').is_some_and(|(start, _)| !start.contains(['*', '-'])))
}

/// Requires format version 7 for an open-ended step, which is the first that has it.
fn serialize_pattern<S: Serializer>(text: &str, serializer: S) -> Result<S::Ok, S::Error> {
    if open_ended_step(text).is_some() {
        Needs::<7>::check(&serializer)?;
    }
    serializer.serialize_str(text)
}

/// How two restricted day fields combine.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DayMatch {
    /// One match is enough (POSIX). Exceptions: a day field begins with `*` (vixie), or the day of week begins with
    /// `+`.
    #[default]
    Any,
    /// Both must match.
    All,
}

/// What happens to a fixed time that the clock skips.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DstGap {
    /// It runs once at the first second after the gap, even if the gap contains several matches.
    #[default]
    RunAfter,
    /// It does not run.
    Skip,
}

/// Which occurrence a fixed pattern uses if a local time exists twice.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DstOverlap {
    /// The earlier one.
    #[default]
    First,
    /// The later one.
    Second,
    /// Both, as two scheduled times.
    Both,
}

/// How a pattern behaves when the clocks change. Only its text decides this.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DstClass {
    /// It names times of day. Each of them runs once a day.
    Fixed,
    /// Its second, minute or hour field begins with `*`. It follows elapsed time.
    Wildcard,
}

/// A scheduled time and how a time change affects it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Occurrence {
    /// The scheduled time, in whole seconds.
    pub at: Timestamp,
    /// The effect of a time change, if any.
    pub note: DstEffect,
}

/// How a time change affects a scheduled time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DstEffect {
    /// The local time exists once, and matches.
    Normal,
    /// The local time does not exist. This is the first second after the gap, and it does not match by itself.
    MovedFromGap,
    /// The local time exists twice. This is the first one.
    FirstPass,
    /// The local time exists twice. This is the second one.
    SecondPass,
}

impl DstEffect {
    /// Returns the name in the HTTP API and the command line.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Normal => "normal",
            Self::MovedFromGap => "moved_from_gap",
            Self::FirstPass => "first_pass",
            Self::SecondPass => "second_pass",
        }
    }
}

/// Why a [`CronSpec`] was rejected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CronError {
    /// The part with the error.
    pub kind: CronErrorKind,
    /// The position of the error in the text, in characters from 1. `None` if it has no single position.
    pub column: Option<u32>,
    /// The error, in lower case, without a full stop.
    pub detail: String,
    /// What to write instead.
    pub hint: String,
}

/// The part of a [`CronSpec`] that has an error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CronErrorKind {
    /// The pattern.
    Cron,
    /// The time zone.
    Zone,
    /// The first local date and time of a recurrence rule.
    Start,
}

impl fmt::Display for CronError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.detail)
    }
}

impl std::error::Error for CronError {}
