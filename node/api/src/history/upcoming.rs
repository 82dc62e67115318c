//! The work that is planned for a range of time, as JSON.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::schedules::hold::Hold;
use crate::wire::time::{DurationText, Rfc3339};

/// The work of a range of time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Upcoming {
    /// The start of the range.
    pub from: Rfc3339,
    /// Its end, exclusive.
    pub to: Rfc3339,
    /// The number of selected schedules, also those without a time in the range.
    pub schedules: u64,
    /// The number of their times in the range.
    pub times: u64,
    /// False if there is more than `items` has, or if not all schedules were evaluated.
    pub complete: bool,
    /// The first 1,000 items, by time.
    pub items: Vec<UpcomingWork>,
    /// With the parameter `freeze`: what such a freeze over the range does, for the first 1,000 schedules with times in it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub frozen: Vec<FrozenTimes>,
}

/// What a freeze does with the scheduled times of one schedule.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FrozenTimes {
    /// The schedule, `namespace/name`.
    pub schedule: String,
    /// The number of its times that run late, at the end of the freeze.
    pub late: u64,
    /// The number of its times that never run.
    pub skipped: u64,
}

/// One scheduled time, or all times of a schedule that has more than 24 in the range.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UpcomingWork {
    /// The schedule, `namespace/name`.
    pub schedule: String,
    /// The first time. With `after`, it is the earliest start.
    pub at: Rfc3339,
    /// The number of times.
    pub count: u64,
    /// The schedules that it runs after.
    pub after: Vec<String>,
    /// Set if it runs this long after the end of each run. It is then listed once, with its earliest start in the range.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fixed_delay: Option<DurationText>,
    /// What holds it. Of several times, it is the first hold of any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hold: Option<Hold>,
    /// The median duration of its last three successes, in milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub usual_ms: Option<u64>,
}
