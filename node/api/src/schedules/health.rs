//! The health of a schedule: whether its work gets done.

use campanile_core::model::definition::Definition;
use campanile_core::query::health::{Condition, Reason, State};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::wire::time::Rfc3339;

/// Whether the work of a schedule gets done. Lists, the overview, metrics and messages all show this value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Health {
    /// `healthy`; `unhealthy` if work was due and has not succeeded since; `held` if a person asked for that.
    pub state: String,
    /// Whether a person asked for it, as with a pause or a freeze.
    pub intended: bool,
    /// Why it is not healthy, such as `failed`, `stuck` or `frozen`. The manual lists the reasons.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The reason for people, in one line.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub detail: Option<String>,
    /// The `error` of `firing`, if the reason is its failure.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// Since when it is not healthy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<Rfc3339>,
    /// The id of the firing to look at. It can belong to `cause`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub firing: Option<String>,
    /// Another schedule that is the cause, `namespace/name`: the upstream without a success, the holder of a concurrency
    /// key, or one that does not exist.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<String>,
    /// The paused worker, or `HOST/*`, for which its work waits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paused_worker: Option<String>,
    /// The queue of that worker.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub worker_queue: Option<String>,
}

/// The result of dismissing the failure of a schedule.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Dismissal {
    /// False if it had neither a failure nor lost work.
    pub dismissed: bool,
}

impl Health {
    /// Returns the health for the result of [`campanile_core::query::health::evaluate`].
    #[must_use]
    pub fn of(condition: Option<&Condition>, detail: Option<String>) -> Self {
        let state = State::of(condition);
        Self {
            state: state.as_str().into(),
            intended: state == State::Held,
            reason: condition.map(|condition| condition.reason.as_str().into()),
            detail,
            error: None,
            since: condition.map(|condition| Rfc3339(condition.since)),
            firing: condition.and_then(|condition| condition.firing).map(|id| id.to_string()),
            cause: condition.and_then(|condition| condition.cause.as_ref()).map(ToString::to_string),
            paused_worker: None,
            worker_queue: None,
        }
    }

    /// Names the paused worker for which the work of a definition waits, if there is one.
    #[must_use]
    pub fn with_paused_worker(self, paused_worker: Option<String>, definition: &Definition) -> Self {
        let queue = definition.target.queue().filter(|_| paused_worker.is_some());
        Self { paused_worker, worker_queue: queue.map(ToString::to_string), ..self }
    }

    /// Returns the command line that helps most with the schedule of this name.
    #[must_use]
    pub fn next_command(&self, name: &str) -> String {
        if let Some(worker) = &self.paused_worker {
            return super::advice::resume_worker(worker, self.worker_queue.as_deref());
        }
        let reason = Reason::ALL.iter().find(|reason| Some(reason.as_str()) == self.reason.as_deref());
        let words = match (reason, &self.firing, &self.cause) {
            (Some(Reason::PausedByRule), ..) => format!("schedule resume {name}"),
            (Some(Reason::Waiting | Reason::WorkerAway | Reason::NoWorker), ..) => "worker ls".into(),
            (Some(Reason::Unsent), ..) => "cluster hosts".into(),
            (Some(Reason::QueueLimit), ..) => "queue ls".into(),
            (Some(Reason::NamespaceLimit), ..) => "namespace ls".into(),
            (Some(Reason::TooLate | Reason::Dropped), ..) => format!("schedule trigger {name}"),
            (Some(Reason::Undecided), ..) => "cluster status".into(),
            (Some(Reason::Upstream), _, Some(cause)) => format!("schedule get {cause}"),
            (Some(Reason::UpstreamMissing | Reason::FollowUpMissing | Reason::Replaced), ..) => {
                format!("schedule edit {name}")
            }
            (_, Some(firing), _) => format!("firing get {firing}"),
            (_, None, _) => format!("schedule get {name}"),
        };
        format!("campanile {words}")
    }
}
