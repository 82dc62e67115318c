//! Scheduled runs that were due and never started.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::wire::time::Rfc3339;

/// The scheduled runs of a time range that never started. A run that is still waiting is not among them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MissedRuns {
    /// The number of runs that nobody had held, skipped or cancelled.
    pub missed: u64,
    /// The number of runs that a pause or a freeze held, or that a user skipped or cancelled.
    pub intended: u64,
    /// How many of the `missed` runs have been made up.
    pub made_up: u64,
    /// The runs of both kinds, newest first, with at most 5,000 items of each kind.
    pub items: Vec<MissedRun>,
    /// Whether the whole range was searched. If false, older runs are not counted.
    pub complete: bool,
    /// The number of scheduled times in pauses that have not ended. They join `intended` then, unless they catch up.
    #[serde(default)]
    pub paused: u64,
    /// Those times by schedule, for at most 5,000 schedules.
    #[serde(default)]
    pub pauses: Vec<PausedTimes>,
}

/// The scheduled times that have passed while a schedule is paused.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PausedTimes {
    /// The schedule, `namespace/name`.
    pub schedule: String,
    /// The first scheduled time.
    pub from: Rfc3339,
    /// The last scheduled time.
    pub to: Rfc3339,
    /// The number of scheduled times.
    pub count: u64,
}

/// A firing that ended without an attempt, or a range of skipped times.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MissedRun {
    /// The id of the firing or of the range.
    pub id: String,
    /// The schedule, `namespace/name`.
    pub schedule: String,
    /// The first scheduled time.
    pub from: Rfc3339,
    /// The last scheduled time.
    pub to: Rfc3339,
    /// The number of scheduled times.
    pub count: u64,
    /// When it was skipped, or when the firing ended.
    pub ended_at: Rfc3339,
    /// The reason of a skip, or `queue_paused`, `not_taken` (before 0.6.0: it did not start in time), `replaced`, `timed_out` or
    /// `cancelled`. It is `frozen` for everything that a freeze held.
    pub reason: String,
    /// Whether it was held, skipped or cancelled on purpose.
    pub intended: bool,
    /// Whether it is a firing, which a re-run repeats. Skipped times need a backfill.
    pub fired: bool,
    /// Whether a re-run of the firing has been requested since.
    pub rerun: bool,
    /// For how many of its times a re-run, a backfill or a trigger has started since.
    pub made_up: u64,
}
