//! The cluster as JSON: its nodes, their roles, and the progress of each.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::wire::object_reader::from_json;
use crate::wire::time::Rfc3339;

/// The cluster, as seen by the responding node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Cluster {
    /// The name of the cluster.
    pub name: String,
    /// The random id of the cluster. A restore gives it a new one. `null` until the cluster has committed it.
    #[serde(default)]
    pub id: Option<String>,
    /// Whether firings are being committed now. If not, `summary` says why.
    pub committing: bool,
    /// Whether the cluster can lose another node, in one sentence.
    #[schema(examples("3 of 3 nodes are up: the cluster survives the failure of 1 node."))]
    pub summary: String,
    /// The number of nodes that can fail now while the others continue to run jobs.
    pub tolerates_failures: u64,
    /// The id of the responding node.
    pub node: u64,
    /// The Campanile version of this node.
    pub version: String,
    /// The id of the leader. `null` if there is none, or if it cannot reach a quorum.
    pub leader: Option<u64>,
    /// The Raft term.
    pub term: u64,
    /// The log index at which the current leader was elected. Each leader has its own epoch.
    pub epoch: u64,
    /// The index of the last log entry that this node has applied.
    pub applied: u64,
    /// The index of the last log entry that this node has stored.
    pub last_log: u64,
    /// The time of the last applied log entry. Schedules are decided by this time.
    pub clock: Rfc3339,
    /// The time of this node's wall clock.
    pub wall_clock: Rfc3339,
    /// The version of the time zone data of this node.
    pub tzdb_version: Option<String>,
    /// The data format version that the cluster writes. It is raised when every node can read a newer one.
    pub format_version: u16,
    /// Whether this node's clock is too far ahead of a majority. A leader with such a clock decides no schedules.
    pub clock_ahead: bool,
    /// How far this node's clock is ahead of a majority, in milliseconds. It is negative if the clock is behind.
    pub quorum_offset_ms: i64,
    /// The number of schedules.
    pub schedules: u64,
    /// The number of firings that have not ended.
    pub live_firings: u64,
    /// The end of this node's ledger. If two nodes have the same position and different hashes, their ledgers differ.
    pub ledger: LedgerHead,
    /// All nodes of the cluster.
    pub nodes: Vec<Node>,
    /// Problems that an operator should look at. Empty if there are none.
    pub warnings: Vec<String>,
    /// What is wrong with the cluster itself, the most severe first. Problems that persist send an alert.
    pub problems: Vec<ClusterProblem>,
}

/// Something that is wrong with the cluster itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ClusterProblem {
    /// `jobs_stopped`, `jobs_late`, `node_lost`, `node_unfit`, `disk_low`, `backup` (the node cannot write one), `certificate`,
    /// `api_certificate`, `restore_held`, `secrets_key` (no node can decrypt some secrets), `ledger_mismatch` or
    /// `notification_failed`.
    pub kind: String,
    /// The id of the node that has it. `null` for a problem of the whole cluster.
    pub node: Option<u64>,
    /// Tells problems of the whole cluster apart that have the same kind.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// The reason and the remedy, for people.
    pub detail: String,
    /// The start of `detail` that says what is wrong.
    pub summary: String,
}

impl ClusterProblem {
    /// The kind for a cluster in which no job can start.
    pub const JOBS_STOPPED: &str = "jobs_stopped";
    /// The kind for a cluster that commits so slowly that jobs start late.
    pub const JOBS_LATE: &str = "jobs_late";
    /// The kind for a node that is not up.
    pub const NODE_LOST: &str = "node_lost";
    /// The kind for a cluster that starts nothing until a person ends the hold of its restore.
    pub const RESTORE_HELD: &str = "restore_held";
    /// The kind for nodes whose ledgers contradict each other.
    pub const LEDGER_MISMATCH: &str = "ledger_mismatch";
    /// The kind for a notification channel that does not accept its notifications.
    pub const NOTIFICATION_FAILED: &str = "notification_failed";

    /// Returns a problem of the whole cluster.
    #[must_use]
    pub fn of_cluster(kind: &str, detail: String) -> Self {
        Self { kind: kind.into(), node: None, id: None, summary: detail.clone(), detail }
    }

    /// Returns a problem of one node.
    #[must_use]
    pub fn of_node(kind: &str, node: u64, detail: String) -> Self {
        Self { node: Some(node), ..Self::of_cluster(kind, detail) }
    }

    /// Adds the reason or the remedy to the detail.
    #[must_use]
    pub fn with_detail(self, more: &str) -> Self {
        Self { detail: format!("{}: {more}", self.detail), ..self }
    }
}

/// The end of a ledger, and where it starts.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, ToSchema)]
pub struct LedgerHead {
    /// The position of the last row, `index.n`. `null` if there is no row.
    pub position: Option<String>,
    /// The running hash of all rows up to this position, in hexadecimal. All zeros if there is no row.
    pub hash: String,
    /// The number of rows that were ever written.
    pub rows: u64,
    /// The first log index that retention keeps. 0 if nothing was deleted.
    pub floor: u64,
}

/// A node of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, ToSchema)]
pub struct Node {
    /// The id of the node. It is never reused.
    pub id: u64,
    /// The address for other nodes.
    pub peer_address: String,
    /// The address of the HTTP API.
    pub api_address: String,
    /// `leader`, `follower` or `learner`.
    #[schema(pattern = "^(leader|follower|learner)$")]
    pub role: String,
    /// Whether the node responds as a member of this cluster. `null` if this is not known.
    pub reachable: Option<bool>,
    /// Why the node is not up. `null` if it responds and follows the log.
    #[serde(default)]
    pub problem: Option<NodeProblem>,
    /// The round trip from the responding node to this one, in milliseconds. `null` until it is measured.
    #[serde(default)]
    pub round_trip_ms: Option<u64>,
    /// The number of log entries that the node is behind. Only the leader knows it.
    pub lag: Option<u64>,
    /// How far the node's clock is ahead of the clock of the responding node, in milliseconds.
    pub clock_offset_ms: Option<i64>,
    /// The version of the node's time zone data. `null` if it is not known yet.
    pub tzdb_version: Option<String>,
    /// The newest data format version that the node can read. `null` if it is not known yet.
    pub max_format_version: Option<u16>,
    /// When the certificate of the node expires. `null` if it is not known yet, or if the node does not use TLS.
    pub certificate_expires_at: Option<Rfc3339>,
    /// The free bytes on the disk with the node's data. `null` if the node does not respond, or if its
    /// `watchdog.min_free_disk` is 0.
    pub free_disk_bytes: Option<u64>,
    /// Why the node is not ready, and leaves the leadership and the attempts to other nodes. `null` if it is
    /// ready, or does not respond.
    #[serde(default)]
    pub unfit: Option<UnfitNode>,
    /// The keys of the configuration that must be the same on all nodes, and in which this one differs from most others.
    pub differing_settings: Vec<String>,
    /// The progress of the snapshot that the node is receiving. `null` if there is none. Only the leader knows it.
    #[serde(default)]
    pub snapshot_transfer: Option<SnapshotTransfer>,
    /// The release that the node runs. `null` if it does not respond.
    #[serde(default)]
    pub version: Option<String>,
    /// The last comparison of its state with that of the responding node. `null` for that node itself, and
    /// until the first comparison.
    #[serde(default)]
    pub state_check: Option<StateCheck>,
}

/// A comparison of the states of two nodes: their schedules, timers, unfinished firings and all other current data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct StateCheck {
    /// The log entry after which both nodes have hashed their state.
    pub index: u64,
    /// Whether the hashes are equal.
    pub equal: bool,
}

impl StateCheck {
    /// Combines a log index with its result.
    #[must_use]
    pub fn new(index: u64, equal: bool) -> Self {
        Self { index, equal }
    }
}

/// The progress of a snapshot that the leader sends to a node that is too far behind for the log.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct SnapshotTransfer {
    /// The bytes that were sent. It starts at 0 again when an interrupted transfer resumes.
    pub sent_bytes: u64,
    /// An estimate of all bytes to send. It leaves out the events that the node has already.
    pub total_bytes: u64,
    /// The average rate. `null` until more than a megabyte was sent.
    pub bytes_per_second: Option<u64>,
    /// How long the rest takes at that rate, in seconds. `null` while the rate is not known.
    pub remaining_seconds: Option<u64>,
}

/// Why a node is not ready.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct UnfitNode {
    /// `learner` (it does not vote yet), `behind` (it has not caught up with the leader), `clock` (its clock differs from
    /// those of a majority), `log_time` (its clock is too far from the log's time), `secrets_key` (it lacks a key that other
    /// nodes have), `disk` (its disk keeps stalling) or `other`.
    pub kind: String,
    /// The reason and the remedy, for people.
    pub detail: String,
}

impl UnfitNode {
    /// Combines a kind with its reason.
    #[must_use]
    pub fn new(kind: &str, detail: &str) -> Self {
        Self { kind: kind.into(), detail: detail.into() }
    }
}

/// Why a node is not up.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NodeProblem {
    /// `down`, `starting`, `detached` (it runs, but does not respond the leader), `empty` (it has lost its data), `foreign`
    /// (it belongs to another cluster) or `reverted` (it was started from an old copy of its data).
    pub kind: String,
    /// The reason, for people.
    pub detail: String,
    /// Since when the responding node has seen this. `null` if it does not know.
    pub since: Option<Rfc3339>,
}

impl Node {
    /// Returns true if the node responds as a member and follows the log.
    #[must_use]
    pub fn is_up(&self) -> bool {
        self.reachable == Some(true) && self.problem.is_none()
    }

    /// Returns true if the node has this kind of problem.
    #[must_use]
    pub fn is(&self, kind: &str) -> bool {
        self.problem.as_ref().is_some_and(|problem| problem.kind == kind)
    }

    /// Returns true if the data of this member is not at its address. Waiting does not bring it back.
    #[must_use]
    pub fn lacks_its_data(&self) -> bool {
        ["empty", "foreign", "reverted"].iter().any(|kind| self.is(kind))
    }
}

/// Transfers the leadership to another node.
#[derive(Debug, ToSchema)]
pub struct TransferLeadershipRequest {
    /// The id of the new leader. The default is the node whose log is most up to date.
    pub to: Option<u64>,
}

/// Accepts a clock that is far ahead of the cluster's time.
#[derive(Debug, ToSchema)]
pub struct AcceptClockRequest {
    /// The `wall_clock` of `GET /v1/cluster`, within 10 minutes. An old request therefore cannot accept a later clock
    /// jump.
    pub clock: Rfc3339,
}

from_json!(AcceptClockRequest { clock: "the wall_clock of GET /v1/cluster" });
from_json!(TransferLeadershipRequest { to });
