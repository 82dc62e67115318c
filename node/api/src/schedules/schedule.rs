//! A schedule as a response: its definition, metadata and status.
//!
//! `campanile_server::service` computes the status.

use campanile_core::model::definition::Definition as CoreDefinition;
use campanile_core::model::firing::FiringResult;
use campanile_core::model::schedule::{RecentFiring, Schedule as CoreSchedule, ScheduleState};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::definition::ScheduleDefinition;
use super::health::Health;
use super::hold::Hold;
use super::maintenance::Maintenance;
use crate::firings::firing::firing_id;
use crate::rules::after::PeriodStatus;
use crate::wire::time::Rfc3339;

/// A schedule.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Schedule {
    /// The namespace of the schedule.
    pub namespace: String,
    /// The name of the schedule in its namespace.
    pub name: String,
    /// The definition.
    #[serde(flatten)]
    pub definition: ScheduleDefinition,
    /// The id of this schedule. A schedule that is deleted and created again gets a new one.
    pub uid: String,
    /// The revision number of the definition. Each change adds one.
    pub revision: u32,
    /// When it was created.
    pub created_at: Rfc3339,
    /// When its definition or state was last changed.
    pub updated_at: Rfc3339,
    /// The user who made the last change.
    pub updated_by: String,
    /// The current status.
    pub status: ScheduleStatus,
}

/// The current status of a schedule.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ScheduleStatus {
    /// `active`, `paused`, `errored` or `finished`.
    #[schema(pattern = "^(active|paused|errored|finished)$")]
    pub state: String,
    /// Whether its work gets done.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub health: Option<Box<Health>>,
    /// The reason for the pause or the error.
    pub note: Option<String>,
    /// When the pause ends automatically.
    pub until: Option<Rfc3339>,
    /// The next scheduled times. Lists of schedules contain only the first one.
    pub next: Vec<Rfc3339>,
    /// The time up to which the schedule is decided.
    pub watermark: Rfc3339,
    /// The specs in plain English.
    pub text: String,
    /// The last firing that ended.
    pub last: Option<LastFiring>,
    /// With `recent=true`: the last firings that ended, newest first, at most 20.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub recent: Vec<LastFiring>,
    /// When a firing last succeeded.
    pub last_success_at: Option<Rfc3339>,
    /// The scheduled time up to which it has done its work. Its next run gets this as the last success. Left out if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub succeeded_for: Option<Rfc3339>,
    /// Since when `expect_success_within` is exceeded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub missing_since: Option<Rfc3339>,
    /// The number of scheduled times that have fired.
    pub fired: u64,
    /// The number of firings with an active attempt.
    pub running: u32,
    /// The number of firings that are ready, but have not started.
    pub queued: u32,
    /// The number of firings that wait for earlier ones to end (`overlap`).
    pub waiting: u32,
    /// The number of firings that the pause holds. `queued` and `waiting` include them. Left out if there are none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub held: Option<u32>,
    /// The number of timers that wait. Left out if there are none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timers: Option<u64>,
    /// The time of the first of them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_timer_at: Option<Rfc3339>,
    /// Since when no worker has taken its firings. Left out for less than 5 seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waiting_since: Option<Rfc3339>,
    /// Why no worker takes its firings. Only with `waiting_since`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waiting_reason: Option<String>,
    /// The freeze that holds the schedule now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub freeze: Option<Box<Maintenance>>,
    /// The silence that mutes the messages about it now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub silence: Option<Box<Maintenance>>,
    /// The pause, the freezes and the pause of a queue that hold it now, or are planned to.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub holds: Vec<Hold>,
    /// The schedules that run after it, among those that you can read. Left out in lists of schedules.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub dependents: Vec<String>,
    /// With `after`: the last period in which one of those schedules has ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub period: Option<PeriodStatus>,
    /// The permanent workers that could run it, and are away.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub away_workers: Vec<String>,
    /// The workers whose last firing has failed (`deliver: every_worker`).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failing_workers: Vec<String>,
    /// The number of failed firings since the last success. With `deliver: every_worker`, the highest number of a worker.
    pub consecutive_failures: u32,
    /// True if `next` is empty because a fixed delay begins only when the present run has ended.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub next_after_run: bool,
    /// Definitions that are valid, but often a mistake. Left out in lists of schedules.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warnings: Option<Vec<Warning>>,
    /// The queues of the schedule of which the cluster knows no worker. Only in the response to a write.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub queue_warnings: Vec<Warning>,
}

/// The result of a firing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LastFiring {
    /// The id of the firing.
    pub firing: String,
    /// The scheduled time of the firing.
    pub scheduled_at: Rfc3339,
    /// The final state: `succeeded`, `failed`, `timed_out`, `cancelled`, `skipped` or `unknown`.
    pub state: String,
    /// The time between the scheduled time and the decision, in milliseconds.
    pub lateness_ms: u64,
    /// The number of attempts.
    pub attempts: u32,
    /// When the firing ended. Left out if that is not known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended_at: Option<Rfc3339>,
}

/// A warning: the definition is valid, but often a mistake.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Warning {
    /// The code of the warning. It does not change.
    pub code: String,
    /// The spec or field, as a JSON pointer.
    pub pointer: String,
    /// The warning in plain English.
    pub message: String,
}

impl Schedule {
    /// Returns a schedule with its status.
    #[must_use]
    pub fn of(schedule: &CoreSchedule, status: ScheduleStatus) -> Self {
        Self {
            namespace: schedule.name.namespace().to_owned(),
            name: schedule.name.name().to_owned(),
            definition: definition_of(&schedule.definition, &schedule.state),
            uid: schedule.uid.to_string(),
            revision: schedule.revision.0,
            created_at: Rfc3339(schedule.created_at),
            updated_at: Rfc3339(schedule.updated_at),
            updated_by: schedule.updated_by.to_string(),
            status,
        }
    }
}

/// Returns the definition for a response. `paused` is true for every paused schedule.
#[must_use]
pub fn definition_of(definition: &CoreDefinition, state: &ScheduleState) -> ScheduleDefinition {
    ScheduleDefinition { paused: matches!(state, ScheduleState::Paused { .. }), ..definition.into() }
}

impl Warning {
    /// Returns it for a request that has the definition at `pointer`.
    #[must_use]
    pub fn inside(self, pointer: &str) -> Self {
        Self { pointer: format!("{pointer}{}", self.pointer), ..self }
    }
}

impl LastFiring {
    /// Returns the result of one firing of a schedule.
    #[must_use]
    pub fn of(schedule: &CoreSchedule, past: &RecentFiring) -> Self {
        Self {
            firing: firing_id(schedule.uid, past.scheduled_at, past.run).to_string(),
            scheduled_at: Rfc3339(past.scheduled_at),
            state: end_state_name(past.state).into(),
            lateness_ms: u64::from(past.lateness_ms),
            attempts: past.attempts.into(),
            ended_at: past.ended_at().map(Rfc3339),
        }
    }
}

/// The names of the schedule states, in the order of [`ScheduleState`].
pub const STATES: [&str; 4] = ["active", "paused", "errored", "finished"];

/// Returns the name of a schedule state.
#[must_use]
pub const fn state_name(state: &ScheduleState) -> &'static str {
    match state {
        ScheduleState::Active => STATES[0],
        ScheduleState::Paused { .. } => STATES[1],
        ScheduleState::Errored { .. } => STATES[2],
        ScheduleState::Finished => STATES[3],
    }
}

/// Returns the name of a firing's final state.
#[must_use]
pub const fn end_state_name(state: FiringResult) -> &'static str {
    match state {
        FiringResult::Succeeded => "succeeded",
        FiringResult::Failed => "failed",
        FiringResult::TimedOut => "timed_out",
        FiringResult::Cancelled => "cancelled",
        FiringResult::Skipped(..) => "skipped",
        FiringResult::Unknown => "unknown",
    }
}
