//! Workers as JSON: their labels, and the workers that a schedule selects.

use std::collections::BTreeMap;
use std::sync::Arc;

use campanile_core::model::definition::{DeliverTo, QueueTarget, WorkerSelection};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::wire::label::read_labels;
use crate::wire::object_reader::{FromJson, Json, ObjectReader};
use crate::wire::time::Rfc3339;

/// A worker that has asked for work in a queue.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Worker {
    /// The name of the worker.
    pub name: String,
    /// The queue.
    pub queue: String,
    /// The labels of the worker.
    pub labels: BTreeMap<String, String>,
    /// The program of the worker and its version, such as `campanile/1.2.0`. `null` if it does not send them.
    pub client: Option<String>,
    /// The number of firings of the queue that the worker has leased.
    pub running: u32,
    /// When the worker last asked for work or extended a lease.
    pub last_seen_at: Rfc3339,
    /// `ready`, `busy` (full or draining), `paused`, `stopped` (a permanent worker that has signed off), or `away` (one that
    /// has not asked for work for so long that this is reported).
    pub state: String,
    /// Whether the worker is expected to stay, so that its absence is reported.
    pub permanent: bool,
    /// The namespaces that the worker serves. Empty for all.
    pub namespaces: Vec<String>,
    /// Who has paused the worker, and when. Left out unless it is paused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paused: Option<WorkerPause>,
    /// True if several live processes use this name. The cluster treats them as one worker, so give each its own.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub shared_name: bool,
    /// Set while its machine fails jobs that succeed elsewhere. It then gets a job only if no other worker takes it in time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failing: Option<WorkerFailures>,
    /// Whether your namespaces allow you to pause, resume and forget it. That also needs the scope `operate`.
    #[serde(default)]
    pub may_manage: bool,
}

/// The failures because of which a worker is served last.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct WorkerFailures {
    /// The namespaces whose jobs it fails. It gets those of others as usual.
    pub namespaces: Vec<String>,
    /// When the cluster noticed it.
    pub since: Rfc3339,
    /// From when on it gets one job as a trial. It is normal again after three successes in a row.
    pub next_trial_at: Rfc3339,
}

/// The pause of a worker.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct WorkerPause {
    /// The user who has paused it.
    pub by: String,
    /// When the pause began.
    pub since: Rfc3339,
}

/// What a pause means for the schedules of its queue.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PauseImpact {
    /// The first schedules that have no other worker, and lose a run if the pause lasts, the most urgent first.
    pub at_risk: Vec<RunAtRisk>,
    /// The number of further ones.
    pub more: u64,
}

/// A schedule that loses a run unless a worker takes its firings in time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RunAtRisk {
    /// The schedule, `namespace/name`.
    pub schedule: String,
    /// When it loses its first run.
    pub lost_at: Rfc3339,
    /// The field of its definition that decides this: `catch_up`, `deadline`, `deliver` or `overlap`.
    pub cause: String,
}

impl FromJson for DeliverTo {
    fn from_json(json: Json<'_>) -> Option<Self> {
        json.enum_value(&[("one_worker", Self::OneWorker), ("every_worker", Self::EveryWorker)])
    }
}

/// Reads the workers that a target selects.
pub(super) fn read_selection(
    fields: &mut ObjectReader<'_>,
    handler: Option<Box<str>>,
) -> Option<Arc<WorkerSelection>> {
    let labels = read_labels(fields, "worker_labels");
    WorkerSelection::of(labels, fields.read("deliver").unwrap_or_default(), handler)
}

/// Returns the workers that a target selects, for a response.
pub(super) fn selection_of(target: &QueueTarget) -> (BTreeMap<String, String>, DeliverTo) {
    let Some(selection) = &target.workers else { return Default::default() };
    let labels = selection.labels.iter().map(|(key, value)| (key.to_string(), value.to_string()));
    (labels.collect(), selection.deliver)
}

/// Returns true for the default, which responses leave out.
pub(super) fn is_one_worker(deliver: &DeliverTo) -> bool {
    *deliver == DeliverTo::OneWorker
}
