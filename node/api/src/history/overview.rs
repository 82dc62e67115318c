//! The number of schedules by status, for the first page of the dashboard.

use campanile_core::query::health::State;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::wire::time::Rfc3339;

/// The current status of all schedules.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Overview {
    /// The time at which the schedules had this status.
    pub at: Rfc3339,
    /// The number of schedules by status.
    pub schedules: ScheduleCounts,
    /// The next scheduled time. `null` if there is none.
    pub next: Option<NextFiring>,
    /// What deserves a look although it makes no schedule unhealthy. A node that runs with `--dev` lists nothing.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub advisories: Vec<Advisory>,
}

/// Something that raises no alert, and is therefore easily forgotten.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Advisory {
    /// `no_channel`, `no_backup`, `dead_letters`, `silence`, `paused` or `queue_paused`. Later releases can add kinds.
    pub kind: String,
    /// A description in one line.
    pub detail: String,
    /// The command line that helps with it.
    pub next: String,
}

/// The number of schedules by status. Each schedule has one state: `active`, `paused`, `errored` or `finished`. The
/// other counts overlap.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, ToSchema)]
pub struct ScheduleCounts {
    /// All schedules.
    pub total: u64,
    /// Schedules whose scheduled times are decided.
    pub active: u64,
    /// Paused schedules.
    pub paused: u64,
    /// Schedules that cannot be evaluated.
    pub errored: u64,
    /// Schedules without further scheduled times.
    pub finished: u64,
    /// Schedules with a failed firing since their last success.
    pub failing: u64,
    /// Schedules whose last firing was decided more than 5 seconds after its scheduled time.
    pub late: u64,
    /// Schedules with an active attempt.
    pub running: u64,
    /// Schedules with a firing that has waited for a worker for more than 5 seconds, or with a worker that is away.
    pub waiting: u64,
    /// Schedules that have not succeeded within their `expect_success_within`.
    pub missing: u64,
    /// Schedules whose work was due and has not succeeded since: those with the health `unhealthy`.
    pub unhealthy: u64,
    /// Schedules that do no work because a person asked for that: those with the health `held`.
    pub held: u64,
    /// Those of `held` that a freeze selects.
    pub frozen: u64,
}

/// The next scheduled time of all schedules.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NextFiring {
    /// The schedule, `namespace/name`.
    pub schedule: String,
    /// The scheduled time.
    pub at: Rfc3339,
}

/// A condition of a schedule that is independent of its state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Condition {
    /// A firing has failed since the last success.
    Failing,
    /// The last firing was late.
    Late,
    /// An attempt is active.
    Running,
    /// It is paused.
    Paused,
    /// No worker takes its firings, or one of its workers is away.
    Waiting,
    /// It has not succeeded within its `expect_success_within`.
    Missing,
    /// It has this health.
    Health(State),
}

/// The values of the parameter `status` of a list of schedules.
pub const CONDITIONS: [(&str, Condition); 9] = [
    ("failing", Condition::Failing),
    ("late", Condition::Late),
    ("running", Condition::Running),
    ("paused", Condition::Paused),
    ("waiting", Condition::Waiting),
    ("missing", Condition::Missing),
    ("unhealthy", Condition::Health(State::Unhealthy)),
    ("held", Condition::Health(State::Held)),
    ("healthy", Condition::Health(State::Healthy)),
];
