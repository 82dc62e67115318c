//! Incidents: what needs attention, grouped by cause.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::wire::time::Rfc3339;

/// Everything that is wrong because of one cause, as far as the user can see it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Incident {
    /// The id, which alerts have too.
    pub id: String,
    /// `alerting`; `pending` if no notification channel is alerted about it; `flapping` if it stays open until it is
    /// stable; or `dismissed` if a user has closed it and the problem lasts.
    pub state: String,
    /// What has the problem: `cluster`, `worker`, `schedule` or `channel`.
    pub kind: String,
    /// The same for people, such as `worker db-1`, `shop/invoices` or `6 schedules`.
    pub subject: String,
    /// The `reason` of a schedule's health, the `kind` of a problem of the cluster, `late` or `skipped`.
    pub reason: String,
    /// What is wrong, in one line.
    pub detail: String,
    /// The error line of `firing`.
    pub error: Option<String>,
    /// The id of the firing to look at.
    pub firing: Option<String>,
    /// The description of the first schedule, which often has a runbook.
    pub description: Option<String>,
    /// When it began. `null` for a problem of the cluster in its first minute.
    pub since: Option<Rfc3339>,
    /// The first 100 of the affected schedules, as `namespace/name`. One that blocks the others comes first, and those
    /// that work at the moment come last.
    pub schedules: Vec<String>,
    /// The number of affected schedules.
    pub schedule_count: u64,
    /// The workers on which the latest runs of its first schedules have failed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub machines: Vec<String>,
    /// The worker to which the failures are confined, if the user may pause it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failing_worker: Option<String>,
    /// The paused worker, or `HOST/*`, for which the first schedule waits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paused_worker: Option<String>,
    /// The queue of `failing_worker` or `paused_worker`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub worker_queue: Option<String>,
    /// The command lines that help with it.
    pub next: Vec<String>,
}

/// The open incidents: those of the cluster and its workers, then the one with the most schedules, then the newest.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Incidents {
    /// At most 1,000 incidents.
    pub items: Vec<Incident>,
    /// The number of further incidents.
    pub more: u64,
}

/// The result of dismissing an incident.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct IncidentDismissal {
    /// One request dismisses up to 1,000 schedules. Repeat it until this is 0.
    pub remaining: u64,
}
