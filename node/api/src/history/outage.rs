//! Outages as JSON: times in which no job could start, and their effect on schedules.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::wire::time::Rfc3339;

/// A time of more than a second without a leader. So is one in which the leader could start no job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Outage {
    /// The id of the outage: the position of its row in the ledger, `index.n`.
    pub id: String,
    /// When the cluster lost its leader, as far as the next leader knows.
    pub from: Rfc3339,
    /// When the next leader was elected.
    pub to: Rfc3339,
    /// The duration of the outage in milliseconds.
    pub length_ms: u64,
    /// The leader before the outage. `null` if there was none, or if retention has deleted the record.
    pub previous_leader: Option<Leader>,
    /// The leader after the outage.
    pub next_leader: Option<Leader>,
    /// The firings that were scheduled during the outage and decided after it.
    pub late: LatenessSummary,
    /// The number of scheduled times during the outage that were skipped, by reason.
    pub skipped: BTreeMap<String, u64>,
    /// The affected schedules, latest firing first. At most 100, or 10 in a list of outages.
    pub schedules: Vec<OutageImpact>,
    /// The number of affected schedules that are not listed.
    pub more_schedules: u64,
    /// Whether all relevant ledger rows were checked. If false, the numbers are incomplete.
    pub complete: bool,
}

/// A leader and its term.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Leader {
    /// The id of the node.
    pub node: u64,
    /// Its Raft term.
    pub term: u64,
    /// The epoch of the leader: the log index at which it was elected.
    pub epoch: u64,
}

/// The lateness of a group of firings.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, ToSchema)]
pub struct LatenessSummary {
    /// The number of firings.
    pub firings: u64,
    /// The median time between the scheduled time and the decision, in milliseconds.
    pub median_ms: Option<u64>,
    /// The maximum time between the scheduled time and the decision, in milliseconds.
    pub max_ms: Option<u64>,
}

/// The effect of an outage on one schedule.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct OutageImpact {
    /// The schedule, `namespace/name`. `null` if retention has deleted its definition.
    pub schedule: Option<String>,
    /// The uid of the schedule.
    pub uid: String,
    /// The number of late firings.
    pub late: u64,
    /// The maximum lateness of its firings, in milliseconds.
    pub max_ms: Option<u64>,
    /// The number of skipped times.
    pub skipped: u64,
}
