//! Statistics about a time range, with the schedules that need attention.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::timeline::{Lateness, OutcomeCounts};
use crate::wire::time::Rfc3339;

/// Statistics about the scheduled times in a time range.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Stats {
    /// The start of the range, inclusive.
    pub after: Rfc3339,
    /// The end of the range, exclusive.
    pub before: Rfc3339,
    /// The number of scheduled times by result.
    pub totals: OutcomeCounts,
    /// The number of schedules with at least one decision.
    pub schedules: u64,
    /// The schedules with the highest lateness, at most 10.
    pub late: Vec<LateSchedule>,
    /// The schedules with the most failed firings, at most 10.
    pub failing: Vec<FailingSchedule>,
    /// The time from the scheduled time to the first attempt. A firing that still waits counts until now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start_delay: Option<Lateness>,
    /// The schedules that have waited longest for a worker, at most 10. They are those of now, not of the range.
    pub waiting: Vec<WaitingSchedule>,
    /// Whether the whole range was evaluated. If false, the numbers are incomplete.
    pub complete: bool,
    /// To continue, repeat the request with this value as `next` and the same range. `null` if there is nothing left.
    pub next: Option<String>,
}

/// A schedule with late firings.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LateSchedule {
    /// The schedule, `namespace/name`. `null` if retention has deleted its definition.
    pub schedule: Option<String>,
    /// The uid of the schedule.
    pub uid: String,
    /// The number of scheduled times that fired.
    pub fired: u64,
    /// The lateness of the firings.
    pub lateness: Lateness,
    /// The id of the firing with the highest lateness.
    pub worst: String,
}

/// A schedule with failed firings.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FailingSchedule {
    /// The schedule, `namespace/name`. `null` if retention has deleted its definition.
    pub schedule: Option<String>,
    /// The uid of the schedule.
    pub uid: String,
    /// The number of firings that ended as `failed`, `timed_out` or `unknown`.
    pub failed: u64,
    /// The number of firings that ended.
    pub of: u64,
    /// The id of the last failed firing.
    pub last: String,
}

/// A schedule whose firings no worker takes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct WaitingSchedule {
    /// The schedule, `namespace/name`.
    pub schedule: String,
    /// The uid of the schedule.
    pub uid: String,
    /// The number of its firings that have not ended.
    pub firings: u32,
    /// Since when it has waited.
    pub since: Rfc3339,
}
