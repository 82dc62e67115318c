//! Batches lease commands (begin, take, extend, settle) and changes of timers, and submits them to the leader.
//!
//! ```text
//!   attempts of this node ─┐                             ┌─ leader: propose one entry ──────────┐
//!   workers over HTTP ─────┼─> PendingCommand ─> Batch ──┤                                      ├─> a reply for each
//!   frames of other nodes ─┘                             └─ else: send one frame to the leader ─┘
//! ```
//! A batch is retried until the deadline of each command, unless it was certainly committed. That is safe, because the
//! commands are idempotent: `apply` accepts one report per attempt, stores the reply to a take or a change of timers,
//! applies a repeated extension once, and recognizes an attempt that has already begun.

mod batch;
mod submitter;

use campanile_raft::runtime;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use campanile_core::attempt::Lease;
use campanile_core::command::{
    BeginAttempts, ChangeTimers, ExtendLease, LeaseFromQueue, LeaseOps, SettleAttempt,
};
use campanile_core::format::Since;
use campanile_core::reply::{
    LeaseError, LeaseExtension, LeaseOpsResult, LeasedFiring, Rejection, SettleResult, TimersChanged,
};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use crate::clock::Now;
use crate::cluster_handle::{ClusterHandle, NotCommitted};
use crate::peer::FrameType;
pub(crate) use batch::split_reports;

/// Maximum number of waiting commands. Further callers wait until there is space.
const MAX_WAITING_COMMANDS: usize = 4_096;

/// How long a caller waits for the reply after its deadline. The submitter usually reports a more exact error, unless
/// it is busy with other batches.
const REPLY_GRACE: Duration = Duration::from_millis(250);

/// Submits lease commands. Clones share one submitter, which ends when the last clone is dropped.
#[derive(Debug, Clone)]
pub struct LeaseCommands {
    commands: mpsc::Sender<PendingCommand>,
}

/// Commands that wait to be submitted, and the channel for their reply.
#[derive(Debug)]
struct PendingCommand {
    work: LeaseOps,
    deadline: Instant,
    reply: oneshot::Sender<Result<LeaseOpsResult, NotCommitted>>,
}

impl LeaseCommands {
    /// Starts the submitter in the current async runtime.
    pub fn start(cluster: Arc<dyn ClusterHandle>, clock: Now) -> Self {
        let (commands, incoming) = mpsc::channel(MAX_WAITING_COMMANDS);
        runtime::spawn(runtime::guarded(
            "the lease command submitter",
            submitter::run(cluster, clock, incoming),
        ));
        Self { commands }
    }

    /// Submits commands that fit into one log entry, and returns the result of each.
    ///
    /// Returns [`NotCommitted::Unknown`] if `deadline` has passed and the commands may have been committed. After any
    /// other error, they were not.
    pub async fn submit(&self, work: LeaseOps, deadline: Instant) -> Result<LeaseOpsResult, NotCommitted> {
        let (reply, received) = oneshot::channel();
        let stopped = || NotCommitted::Stopped("this node is stopping".into());
        let send = self.commands.send(PendingCommand { work, deadline, reply });
        match tokio::time::timeout_at(deadline, send).await {
            Err(_) => return Err(NotCommitted::Busy),
            Ok(sent) => sent.map_err(|_| stopped())?,
        }
        match tokio::time::timeout_at(deadline + REPLY_GRACE, received).await {
            Ok(received) => received.unwrap_or_else(|_| Err(stopped())),
            Err(_) => Err(NotCommitted::Unknown("the command still waits to be sent to the leader".into())),
        }
    }

    /// Reports the result of an attempt.
    pub async fn settle(
        &self,
        item: SettleAttempt,
        deadline: Instant,
    ) -> Result<Result<SettleResult, LeaseError>, NotCommitted> {
        let result = self.submit(LeaseOps { settles: vec![item], ..LeaseOps::default() }, deadline).await?;
        single(result.settled)
    }

    /// Extends a lease.
    pub async fn extend(
        &self,
        item: ExtendLease,
        deadline: Instant,
    ) -> Result<Result<LeaseExtension, LeaseError>, NotCommitted> {
        let result = self.submit(LeaseOps { extends: vec![item], ..LeaseOps::default() }, deadline).await?;
        single(result.extended)
    }

    /// Leases firings of a queue for a worker.
    pub async fn take(
        &self,
        take: LeaseFromQueue,
        deadline: Instant,
    ) -> Result<Result<Vec<LeasedFiring>, Rejection>, NotCommitted> {
        let result = self.submit(LeaseOps { takes: vec![take], ..LeaseOps::default() }, deadline).await?;
        single(result.taken)
    }

    /// Sets and cancels timers.
    pub async fn change_timers(
        &self,
        change: ChangeTimers,
        deadline: Instant,
    ) -> Result<Result<TimersChanged, Rejection>, NotCommitted> {
        let result =
            self.submit(LeaseOps { timers: Since(vec![change]), ..LeaseOps::default() }, deadline).await?;
        single(result.timers.0)
    }

    /// Begins attempts of this node.
    pub async fn begin(
        &self,
        begin: BeginAttempts,
        deadline: Instant,
    ) -> Result<Vec<Result<Lease, LeaseError>>, NotCommitted> {
        let result = self.submit(LeaseOps { begins: vec![begin], ..LeaseOps::default() }, deadline).await?;
        single(result.started)
    }
}

/// Handles a frame with lease commands from another node. Returns `None` for frames with forwarded API requests.
pub async fn handle_frame(
    lease_commands: &LeaseCommands,
    cluster: &dyn ClusterHandle,
    frame: &Bytes,
) -> Option<Bytes> {
    if FrameType::of(frame) != Some(FrameType::Lease) {
        return None;
    }
    Some(submitter::handle_request(lease_commands, cluster, frame).await)
}

/// Returns the single result of a single command.
fn single<T>(replies: Vec<T>) -> Result<T, NotCommitted> {
    replies.into_iter().next().ok_or_else(|| NotCommitted::Unknown("the reply is empty".into()))
}
