//! What the leader's tasks can do: read the state, propose, and wait for changes.
//!
//! The real implementation is consensus. Tests use an in-process state machine instead. Tasks have no other access, so
//! they can change nothing without a proposal.

use std::future::Future;
use std::sync::Arc;

use campanile_core::machine::Machine;
use campanile_core::machine::command::Operation;
use campanile_core::model::event::LedgerDigest;
use campanile_core::model::reply::Reply;
use campanile_core::primitives::format::FormatVersion;
use campanile_core::primitives::id::{LogIndex, NodeId};
use campanile_core::primitives::time::Timestamp;
use campanile_raft::ProposeError;
use tokio_util::sync::CancellationToken;

/// A task that runs while this node leads.
pub trait LeaderTask: Sized + Send {
    /// Checks for work once and does it. The future may be dropped at any await. Whether a proposal was committed is
    /// then visible in the state machine.
    fn step(&mut self) -> impl Future<Output = ()> + Send;

    /// Repeats `step` until `stop`.
    fn run(mut self, stop: CancellationToken) -> impl Future<Output = ()> + Send {
        async move {
            loop {
                tokio::select! {
                    biased;
                    () = stop.cancelled() => return,
                    () = self.step() => {}
                }
            }
        }
    }
}

/// The right to propose during one term as leader. Clones share the same term.
pub trait LeaderHandle: Clone + Send + Sync + 'static {
    /// Returns the id of this node, the leader.
    fn node(&self) -> NodeId;

    /// Returns the state machine as applied on this node. After a reply it includes the entry of that reply.
    fn state(&self) -> Arc<Machine>;

    /// Waits until an entry after `index` is applied. Returns at once if that has happened.
    fn wait_applied(&self, index: LogIndex) -> impl Future<Output = ()> + Send;

    /// Returns true if a log entry may carry `now`, a fresh reading of the wall clock. Returns false while this node's
    /// clock is too far ahead of its peers. The leader must not decide anything then.
    fn clock_is_trusted(&self, now: Timestamp) -> bool;

    /// Compares the last row of this node's ledger with the other voters and returns its digest. The log then lets
    /// every node check its own. Returns `None` if the ledger is empty, if most voters have a different one, and in
    /// tests without peers.
    fn compared_ledger_head(&self) -> impl Future<Output = Option<LedgerDigest>> + Send {
        async { None }
    }

    /// Returns the newest format version that all nodes can read. Returns `None` if a node has not reported it
    /// recently, and in tests without a cluster.
    fn common_level(&self) -> Option<FormatVersion> {
        None
    }

    /// Proposes the operation that `plan` returns, and waits for the reply of `apply`. Proposes nothing if it is
    /// `None`.
    ///
    /// `plan` receives the state and the timestamp of the new entry. That is `now`, or the log's time if that is later,
    /// or the peers' time if this node's clock is too far ahead. `plan` runs before the first await and blocks all
    /// other proposals, so it must be short.
    fn propose(
        &self,
        now: Timestamp,
        plan: impl FnOnce(Timestamp, &Machine) -> Option<Operation> + Send,
    ) -> impl Future<Output = Result<Option<Reply>, ProposeError>> + Send;
}

/// Forwards to the inherent methods.
impl LeaderHandle for campanile_raft::Proposer {
    fn node(&self) -> NodeId {
        self.node()
    }

    fn state(&self) -> Arc<Machine> {
        self.machine()
    }

    async fn wait_applied(&self, index: LogIndex) {
        self.wait_applied_after(index).await;
    }

    fn clock_is_trusted(&self, now: Timestamp) -> bool {
        self.trusts_clock(now)
    }

    async fn compared_ledger_head(&self) -> Option<LedgerDigest> {
        self.verified_digest().await
    }

    fn common_level(&self) -> Option<FormatVersion> {
        self.common_format_version()
    }

    async fn propose(
        &self,
        now: Timestamp,
        plan: impl FnOnce(Timestamp, &Machine) -> Option<Operation> + Send,
    ) -> Result<Option<Reply>, ProposeError> {
        self.propose(now, plan).await
    }
}
