//! A schedule as it was at an earlier time. Running firings and warnings are not included.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::schedules::definition::ScheduleDefinition;
use crate::wire::time::Rfc3339;

/// A schedule as it was at an earlier time.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ScheduleAsOf {
    /// The namespace of the schedule.
    pub namespace: String,
    /// The name of the schedule in its namespace.
    pub name: String,
    /// The definition that was in force.
    #[serde(flatten)]
    pub definition: ScheduleDefinition,
    /// The id of this schedule. A schedule that is deleted and created again gets a new one.
    pub uid: String,
    /// The revision of the definition.
    pub revision: u32,
    /// The last change of the definition or the state up to that time. `null` if retention has deleted the record.
    pub updated_at: Option<Rfc3339>,
    /// The user who made that change. `null` if it is not known.
    pub updated_by: Option<String>,
    /// The point in the log that this response describes.
    pub as_of: LogPosition,
    /// Whether the schedule still exists.
    pub exists_now: bool,
    /// The state of the schedule at that time.
    pub status: ScheduleStatusAsOf,
}

/// A point in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LogPosition {
    /// The index of the last log entry that is included.
    pub index: u64,
    /// The time of the last event up to this entry.
    pub at: Rfc3339,
}

/// The status of a schedule at an earlier time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ScheduleStatusAsOf {
    /// `active`, `paused`, `errored` or `finished`.
    #[schema(pattern = "^(active|paused|errored|finished)$")]
    pub state: String,
    /// The reason for the pause or the error.
    pub note: Option<String>,
    /// When the pause was to end automatically.
    pub until: Option<Rfc3339>,
    /// The next scheduled times, computed with the calendars of that time and the current time zone data. Lists contain
    /// only the first one.
    pub next: Vec<Rfc3339>,
    /// The time up to which the schedule was decided.
    pub watermark: Rfc3339,
    /// The specs in plain English.
    pub text: String,
}
