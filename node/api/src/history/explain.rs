//! Explains why a schedule ran or did not run at a given time.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::firings::firing::{DecisionInfo, Firing};
use crate::wire::time::Rfc3339;

/// Explains why a schedule ran or did not run at a given time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Explanation {
    /// The schedule, `namespace/name`.
    pub schedule: String,
    /// The uid of the schedule at that time. `null` if it did not exist.
    pub uid: Option<String>,
    /// The requested time.
    pub at: Rfc3339,
    /// The requested time in the time zone of the first spec.
    pub local: Option<String>,
    /// The result as one word: `fired`, `skipped`, `paused`, `errored`, `not_scheduled`, `excluded`, `outside_window`,
    /// `finished`, `not_created`, `deleted`, `planned`, `undecided`, `forgotten`, `unaccounted` or `unknown`.
    pub verdict: String,
    /// The explanation in plain English.
    pub text: String,
    /// The same without the leader, the revision and the steps.
    #[serde(default)]
    pub summary: Option<String>,
    /// The schedules that it runs after.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub after: Vec<String>,
    /// Whether the definition in force has a scheduled time then. `null` if this is not known.
    pub scheduled_at: Option<bool>,
    /// The effect of daylight saving time: `normal`, `moved_from_gap`, `first_pass` or `second_pass`.
    pub note: Option<String>,
    /// The definition that was in force.
    pub definition: Option<ActiveDefinition>,
    /// The state of the schedule at that time.
    pub state: Option<StateAtTime>,
    /// The schedule was already decided up to this time.
    pub watermark: Option<Rfc3339>,
    /// The scheduled times before and after it.
    pub nearest: NearestOccurrences,
    /// The exclusion that covers the requested time.
    pub excluded_by: Option<ExcludedBy>,
    /// The range of skipped times that includes the requested time.
    pub skipped: Option<SkipDetail>,
    /// All firings for this scheduled time, including reruns.
    pub firings: Vec<Firing>,
    /// The steps between the scheduled time and the end of the first run, with their durations.
    pub latency: Vec<LatencyStep>,
    /// The time without a leader that includes the requested time.
    pub outage: Option<LeaderGap>,
    /// The paused worker, or `HOST/*`, for which this time waits, or because of which it was skipped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paused_worker: Option<String>,
    /// The queue of that worker.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub worker_queue: Option<String>,
}

/// The definition that was in force.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ActiveDefinition {
    /// The revision of the definition.
    pub revision: u32,
    /// When the definition came into force. `null` if retention has deleted the record.
    pub since: Option<Rfc3339>,
    /// The user who stored the definition.
    pub by: String,
    /// The specs in plain English.
    pub text: String,
    /// Scheduled times after this time follow the definition.
    pub watermark: Rfc3339,
}

/// The state of a schedule at a given time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StateAtTime {
    /// `active`, `paused`, `errored`, `finished` or `deleted`.
    pub state: String,
    /// The start of the state. `null` if retention has deleted the record.
    pub since: Option<Rfc3339>,
    /// The user who caused the state. `campanile` if it was a rule.
    pub by: Option<String>,
    /// The reason.
    pub note: Option<String>,
    /// When a pause was to end automatically.
    pub until: Option<Rfc3339>,
}

/// The scheduled times around a given time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, ToSchema)]
pub struct NearestOccurrences {
    /// The last scheduled time before it.
    pub before: Option<Rfc3339>,
    /// The first scheduled time after it.
    pub after: Option<Rfc3339>,
    /// A scheduled time in the same minute, if the requested time is not one itself. It is probably the one that you
    /// mean.
    pub same_minute: Option<Rfc3339>,
}

/// The exclusion that covers a time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ExcludedBy {
    /// The exclusion, as a JSON pointer into the definition.
    pub pointer: String,
    /// The exclusion in plain English.
    pub text: String,
}

/// A range of skipped scheduled times.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SkipDetail {
    /// `paused_gap`, `overlap`, `too_late`, `coalesced`, `superseded`, `limit`, `backlog`, `no_worker`, `frozen` or
    /// `namespace_limit`.
    pub reason: String,
    /// The first skipped time.
    pub from: Rfc3339,
    /// The last skipped time.
    pub to: Rfc3339,
    /// The number of skipped times.
    pub count: u64,
    /// When and by which leader this was decided.
    pub decided: DecisionInfo,
    /// The time between the requested time and the decision, in milliseconds.
    pub lateness_ms: u64,
    /// The firing that was active (`overlap`), or that ran instead (`coalesced`).
    pub firing: Option<String>,
    /// The name of the freeze that is the reason.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub freeze: Option<String>,
}

/// One step between the scheduled time of a firing and its end.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LatencyStep {
    /// The event that ends the step: `decided`, `attempt_started`, `sent` or `attempt_ended`. The step starts with the
    /// previous event, or with the scheduled time.
    pub to: String,
    /// The number of the attempt. `null` for the decision.
    pub attempt: Option<u32>,
    /// When the step ended.
    pub at: Rfc3339,
    /// The duration of the step in milliseconds.
    pub ms: u64,
    /// The reason for a long step.
    pub cause: Option<String>,
}

/// A time without a leader.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LeaderGap {
    /// The id of the outage in `/v1/outages`.
    pub id: String,
    /// When the cluster lost its leader.
    pub from: Rfc3339,
    /// When the next leader was elected.
    pub to: Rfc3339,
}
