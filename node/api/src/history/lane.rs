//! Past and planned firings of several schedules, for drawing each schedule as a lane on one time axis.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::wire::time::Rfc3339;

/// The maximum number of schedules in one request.
pub const MAX_LANES: usize = 100;

/// The firings of some schedules in a time range, in buckets of equal length.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Lanes {
    /// The start of the first bucket, inclusive.
    pub after: Rfc3339,
    /// The end of the last bucket, exclusive.
    pub before: Rfc3339,
    /// The length of a bucket in milliseconds. The last one can be shorter.
    pub bucket_ms: u64,
    /// One lane per schedule, in the order of the request. Schedules that do not exist are left out.
    pub lanes: Vec<Lane>,
    /// Whether all past firings were read. If false, older ones are missing, and a repeated request reads further back.
    pub complete: bool,
}

/// The firings of one schedule.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Lane {
    /// The schedule, `namespace/name`.
    pub schedule: String,
    /// The firings by bucket and result, oldest first. At most one mark per bucket and result.
    pub marks: Vec<LaneMark>,
    /// The pauses in the time range, oldest first.
    pub paused: Vec<PausedRange>,
}

/// The firings of one bucket with the same result.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LaneMark {
    /// The number of the bucket. The first one is 0.
    pub bucket: u32,
    /// The state of the firings, or `planned` for future scheduled times.
    pub state: String,
    /// The number of firings or scheduled times.
    pub count: u64,
    /// The longest time between a scheduled time and its decision, in milliseconds. Only scheduled and caught-up firings
    /// count.
    pub lateness_ms: u64,
    /// The longest time from the first attempt to the end of a firing, in milliseconds. 0 for firings that have not ended.
    pub duration_ms: u64,
    /// The id of the newest firing. `null` for planned times.
    pub firing: Option<String>,
}

/// A time in which a schedule was paused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PausedRange {
    /// The start of the pause, or of the time range if the pause began before it.
    pub from: Rfc3339,
    /// The end of the pause. `null` if it continues after the time range.
    pub to: Option<Rfc3339>,
}
