//! The interface between the services and the cluster: read the state, propose, wait, and reach the leader.
//!
//! It is a trait with two implementations: Raft, and an in-memory state machine for tests of the HTTP API. Leadership
//! is only a hint until a proposal is committed.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use campanile_core::machine::Machine;
use campanile_core::machine::command::{Operation, Tick};
use campanile_core::model::reply::Reply;
use campanile_core::primitives::format::NeedsUpgrade;
use campanile_core::primitives::id::{LogIndex, NodeId};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_raft::consistency::ConsistencyReport;
use campanile_raft::{COMMAND_LIMIT, ForwardError, ProposeError};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;

use crate::clock::skew::{ClockJump, ClockSkew};
use crate::fitness::{Fitness, Statement};
use crate::progress::Progress;
use campanile_api::cluster::{Node, NodeProblem};

/// Creates an operation from the timestamp of the new entry and the current state. `None` proposes nothing. All other
/// proposals wait while it runs, including ticks, so it must be short and must not do IO.
pub type Plan = Box<dyn FnOnce(Timestamp, &Machine) -> Option<Operation> + Send>;

/// The cluster as the services see it.
pub trait ClusterHandle: Send + Sync + 'static {
    fn node(&self) -> NodeId;

    /// Returns the state machine after the last entry that this node has applied.
    fn state(&self) -> Arc<Machine>;

    /// Waits until this node has applied an entry after `index`. Returns at once if that has happened.
    fn wait_applied(&self, index: LogIndex) -> BoxFuture<'_, ()>;

    /// Returns true if this node leads, as far as it knows.
    fn is_leader(&self) -> bool;

    /// Returns true if a leader is known that reaches a quorum. Called for every write, so it must be cheap.
    fn has_majority(&self) -> bool {
        self.status().leader.is_some()
    }

    /// Returns true if this node has been without such a leader for longer than an election takes.
    fn has_lost_quorum(&self) -> bool;

    /// Returns true if a leader raises the format version by itself.
    fn raises_format(&self) -> bool {
        false
    }

    /// Returns true if this node was removed from the cluster. It stops soon.
    fn is_removed(&self) -> bool {
        false
    }

    /// Returns the leader, as far as this node knows.
    fn leader(&self) -> Option<Leader>;

    /// Proposes the operation that `plan` returns, and waits for the reply. The state of this node then includes it.
    /// Returns `None` if `plan` proposed nothing.
    fn propose(&self, now: Timestamp, plan: Plan) -> BoxFuture<'_, Result<Option<Reply>, NotCommitted>>;

    /// Waits until this node has applied everything that was committed before the call.
    fn read_barrier(&self) -> BoxFuture<'_, Result<LogIndex, NotCommitted>>;

    /// Sends a frame of `crate::cluster::peer::forward_frame` to the leader and returns the response.
    fn forward(&self, frame: Bytes, within: Duration) -> BoxFuture<'_, Result<Bytes, NotCommitted>>;

    /// Sends a frame to one node and returns the response. The same handler receives it as with [`Self::forward`].
    fn send_to(
        &self,
        node: NodeId,
        _frame: Bytes,
        _within: Duration,
    ) -> BoxFuture<'_, Result<Bytes, NotCommitted>> {
        // In some tests, the nodes have no connections to each other.
        async move { Err(NotCommitted::NotSent(format!("there is no connection to node {node}"))) }.boxed()
    }

    /// Waits until the leader changes, at most for `within`.
    fn wait_leader_change(&self, within: Duration) -> BoxFuture<'_, ()>;

    /// Returns the status of the cluster and its nodes.
    fn status(&self) -> ClusterStatus;

    /// Probes the other nodes, and returns the status with the results.
    fn probed_status(&self) -> BoxFuture<'_, ClusterStatus> {
        async { self.status() }.boxed()
    }

    /// Compares the ledger of this node with those of the others now.
    fn compare_replicas(&self) -> BoxFuture<'_, ConsistencyReport> {
        async { self.status().consistency }.boxed()
    }

    /// Returns which nodes are fit. It is cheap enough for every request.
    fn fitness(&self) -> Arc<Fitness> {
        Arc::default()
    }

    /// Records what another node has said about itself, for [`Self::fitness`]. `None` if it has not responded.
    fn record_statement(&self, _node: NodeId, _statement: Option<Statement>) {}

    /// Returns whether this node, as the leader, gets jobs started on time.
    fn progress(&self) -> Progress {
        Progress::OnTime
    }

    /// Returns how fast this node writes and commits. It is cheap enough for every request.
    fn latencies(&self) -> campanile_raft::Progress {
        campanile_raft::Progress::default()
    }

    /// Returns the time to add to a timeout that includes a commit. It is zero unless the disks of a quorum are slow.
    fn allowance(&self) -> Duration {
        self.latencies().allowance()
    }

    /// Returns true if the configuration names this node as the preferred leader.
    fn is_preferred_leader(&self) -> bool {
        false
    }

    /// Transfers the leadership to a node. Without `to`, it is the most up-to-date of the fittest voters.
    fn transfer_leadership(&self, to: Option<NodeId>) -> BoxFuture<'_, Result<(), MembershipChangeError>>;

    /// Returns the jump that this node's clock would cause in the log's time, if it is too large. Called for every
    /// write.
    fn jump(&self) -> Option<ClockJump> {
        self.status().jump
    }

    /// Commits an entry that advances the log's time to `now`, however far that is. Called when an operator accepts the
    /// clock.
    fn accept_clock(&self, now: Timestamp) -> BoxFuture<'_, Result<Option<Reply>, NotCommitted>> {
        // In tests, nothing limits the time of an entry, so any entry works.
        self.propose(now, Box::new(|_, _| Some(Operation::Tick(Tick::default()))))
    }

    /// Fails if a transfer of the leadership would be refused now.
    fn check_transfer(&self, _to: Option<NodeId>) -> Result<(), MembershipChangeError> {
        Ok(())
    }

    /// Fails if the removal of a node would be refused now.
    fn check_removal(&self, _node: NodeId) -> Result<(), MembershipChangeError> {
        Ok(())
    }

    /// Removes a node from the cluster.
    fn remove_node(&self, node: NodeId) -> BoxFuture<'_, Result<(), MembershipChangeError>>;
}

/// The leader of the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Leader {
    pub node: NodeId,
    /// The address of its API.
    pub api_address: String,
}

/// The reason why an operation was not committed, named for what the caller can do.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NotCommitted {
    /// Not committed: this node does not lead, or no leader was reached. The caller can retry.
    #[error("not sent: {0}")]
    NotSent(String),
    /// Not committed: too many proposals are in flight.
    #[error("too many requests are in flight")]
    Busy,
    /// Not committed: the operation is larger than a log entry may be. A retry does not help.
    #[error("the log entry would have {bytes} bytes; the maximum is {max}")]
    TooLarge {
        /// The size of the operation.
        bytes: usize,
        /// The maximum size.
        max: usize,
    },
    /// Not committed: the format version of the cluster does not have the operation. A retry does not help.
    #[error(transparent)]
    NeedsUpgrade(NeedsUpgrade),
    /// The operation may have been committed. The caller can retry with the same idempotency key.
    #[error("unknown: {0}")]
    Unknown(String),
    /// This node is stopping.
    #[error("stopped: {0}")]
    Stopped(String),
    /// Not committed: this node accepts no writes until it restarts.
    #[error("{0}")]
    Closed(String),
}

impl From<ProposeError> for NotCommitted {
    fn from(error: ProposeError) -> Self {
        match error {
            ProposeError::NotLeader => Self::NotSent(error.to_string()),
            ProposeError::Busy => Self::Busy,
            ProposeError::TooLarge { bytes } => Self::TooLarge { bytes, max: COMMAND_LIMIT },
            ProposeError::NeedsUpgrade(upgrade) => Self::NeedsUpgrade(upgrade),
            ProposeError::Unknown(why) => Self::Unknown(why),
            ProposeError::Stopped(why) => Self::Stopped(why),
        }
    }
}

impl From<ForwardError> for NotCommitted {
    fn from(error: ForwardError) -> Self {
        match error {
            ForwardError::NotSent(why) => Self::NotSent(why),
            ForwardError::Unknown(why) => Self::Unknown(why),
        }
    }
}

/// The reason why the membership did not change.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MembershipChangeError {
    /// The change was not committed.
    #[error(transparent)]
    Undone(#[from] NotCommitted),
    /// The node does not exist.
    #[error("there is no node {0}")]
    NoSuchNode(NodeId),
    /// The current state of the cluster does not allow the change.
    #[error("{0}")]
    Refused(String),
}

/// The status of the cluster, as consensus knows it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ClusterStatus {
    pub name: String,
    pub id: Option<String>,
    /// The longest round trip between nodes that the Raft timeouts of this node can adapt to.
    pub max_round_trip: Option<Duration>,
    /// The id of this node.
    pub node: NodeId,
    /// The leader, if one is known and reaches a majority.
    pub leader: Option<NodeId>,
    pub term: u64,
    /// The last log entry of this node.
    pub last_log: LogIndex,
    /// Why the last snapshot of this node failed its verification.
    pub unsound_snapshot: Option<String>,
    /// Why no leader reaches this node, if its peer address has changed.
    pub address_change: Option<String>,
    /// What the comparisons of this node with the others have found.
    pub consistency: ConsistencyReport,
    pub nodes: Vec<Node>,
    /// The difference between this node's clock and the clocks of a quorum.
    pub clock_skew: ClockSkew,
    /// The largest difference that causes no warning.
    pub max_clock_ahead: Span,
    /// The jump that this node's clock would cause in the log's time, if it is too large. `None` while this node lags.
    pub jump: Option<ClockJump>,
    /// When the certificate of this node's API expires. `None` without TLS.
    pub api_certificate_expires_at: Option<Timestamp>,
    /// The time after which the renewal of the API certificate is overdue.
    pub renew_api_certificate_by: Option<Timestamp>,
    /// The time after which the renewal of the peer certificate is overdue.
    pub renew_certificate_by: Option<Timestamp>,
    /// True if the end of the peer certificate is that of its CA.
    pub expires_with_ca: bool,
}

impl ClusterStatus {
    /// Returns the versions of the time zone database that the nodes have reported.
    pub fn tz_versions(&self) -> BTreeSet<String> {
        self.nodes.iter().filter_map(|node| node.tzdb_version.clone()).collect()
    }
}

/// Returns the problem of a node that responds, but not to the leader.
pub(crate) fn detached() -> NodeProblem {
    NodeProblem {
        kind: "detached".into(),
        detail: "it runs, but does not answer the leader".into(),
        since: None,
    }
}
