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

/// The runs of each schedule in a period, beside those of the period of the same length before it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Report {
    /// The start of the period, inclusive.
    pub after: Rfc3339,
    /// The end of the period, exclusive.
    pub before: Rfc3339,
    /// When the history begins, if retention has deleted a part of the two periods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history_from: Option<Rfc3339>,
    /// The runs of all selected schedules.
    pub runs: RunTotals,
    /// Their runs in the period before.
    pub previous: RunTotals,
    /// Their runs on each day of the period, in UTC. The first and the last day can be incomplete.
    pub days: Vec<DayReport>,
    /// First the schedules that need attention, then those that have become slower, and then the others by name.
    pub schedules: Vec<ScheduleReport>,
    /// The number of further schedules, after the first 100,000.
    pub more: u64,
}

/// The runs whose scheduled times are in a period. A re-run counts as a run of its own, and a notification does not count.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RunTotals {
    /// All runs: the sum of the other counts.
    pub due: u64,
    /// Runs that succeeded.
    pub succeeded: u64,
    /// Runs that ended as `failed`, `timed_out` or `unknown`.
    pub failed: u64,
    /// Runs that were skipped, although nobody asked for that.
    pub missed: u64,
    /// Runs that a user, a pause or a freeze has skipped. The times of a pause count when it ends.
    pub skipped: u64,
    /// Runs that were cancelled.
    pub cancelled: u64,
    /// Runs that have not ended.
    pub unfinished: u64,
    /// The median duration of the successful attempts, cut to two significant digits. `null` if there is none.
    pub median_ms: Option<u64>,
    /// The longest of those durations.
    pub longest_ms: Option<u64>,
}

/// The runs of one day.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DayReport {
    /// The start of the day, or of the period.
    pub from: Rfc3339,
    /// The runs of all selected schedules.
    pub runs: RunTotals,
}

/// The runs of one schedule.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ScheduleReport {
    /// The present or the last name of the schedule, `namespace/name`. `null` if retention has deleted its definition.
    pub schedule: Option<String>,
    /// The uid of the schedule.
    pub uid: String,
    /// Its state now: `healthy`, `deleted`, or the `reason` of its health, such as `failed` or `paused`.
    pub state: String,
    /// Whether it is unhealthy now, or runs of the period have failed or were missed.
    pub needs_attention: bool,
    /// Whether its median duration has grown by at least a half, and by at least a second.
    pub slower: bool,
    /// Its runs in the period.
    pub runs: RunTotals,
    /// Its runs in the period before.
    pub previous: RunTotals,
}
