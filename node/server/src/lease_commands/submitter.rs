//! Submits batches: proposes them if this node leads, and sends them to the leader otherwise.
//!
//! At most [`MAX_IN_FLIGHT`] batches are in flight. Meanwhile, new commands are collected for the next batch. So a busy
//! node writes few large log entries, and on an idle node no command waits.

use campanile_raft::runtime;
use std::sync::Arc;
use std::time::Duration;

use campanile_core::command::{LeaseOps, Operation};
use campanile_core::reply::{LeaseOpsResult, Rejection, Reply};
use tokio::sync::{Semaphore, mpsc};
use tokio::time::Instant;
use tokio_util::task::TaskTracker;

use super::PendingCommand;
use super::batch::Batch;
use crate::clock::Now;
use crate::cluster_handle::{ClusterHandle, NotCommitted};
use crate::peer::lease_frame;

/// Maximum number of batches in flight.
const MAX_IN_FLIGHT: usize = 2;
/// Timeout of one try. An old leader that does not know about a new one never replies.
const TRY_TIMEOUT: Duration = Duration::from_secs(2);
/// How long to wait for a new leader before the next try.
const PAUSE: Duration = Duration::from_millis(50);

/// Submits commands until all senders are dropped.
pub(super) async fn run(
    quorum: Arc<dyn ClusterHandle>,
    clock: Now,
    mut commands: mpsc::Receiver<PendingCommand>,
) {
    let (room, carried) = (Arc::new(Semaphore::new(MAX_IN_FLIGHT)), TaskTracker::new());
    let mut left_over = None;
    // The semaphore is never closed.
    while let Ok(place) = room.clone().acquire_owned().await {
        let first = match left_over.take() {
            Some(command) => Some(command),
            None => commands.recv().await,
        };
        let Some(first) = first else { break };
        let mut batch = Batch::of(first);
        runtime::yield_while_busy().await;
        while let Ok(command) = commands.try_recv() {
            if let Err(command) = batch.add(command) {
                left_over = Some(command);
                break;
            }
        }
        let (quorum, clock) = (Arc::clone(&quorum), Arc::clone(&clock));
        runtime::spawn_on(&carried, async move {
            submit_batch(&*quorum, &clock, batch).await;
            drop(place);
        });
    }
    carried.close();
    carried.wait().await;
}

/// Submits a batch, and retries until it succeeds or all deadlines have passed.
async fn submit_batch(quorum: &dyn ClusterHandle, clock: &Now, mut batch: Batch) {
    let mut undone = NotCommitted::Busy;
    while batch.expire(Instant::now(), &undone) {
        match try_once(quorum, clock, &batch).await {
            Ok(worked) => return batch.send_replies(worked),
            // If one try may have been committed, the outcome stays unknown, whatever the next error is.
            Err(why) if !matches!(undone, NotCommitted::Unknown(_)) => undone = why,
            Err(_) => {}
        }
        tracing::debug!(why = %undone, "retrying lease commands");
        quorum.wait_leader_change(PAUSE).await;
    }
}

async fn try_once(
    quorum: &dyn ClusterHandle,
    clock: &Now,
    batch: &Batch,
) -> Result<LeaseOpsResult, NotCommitted> {
    let until = batch.deadline().unwrap_or_else(Instant::now).min(Instant::now() + TRY_TIMEOUT);
    let unknown = || NotCommitted::Unknown("no answer in time".into());
    if quorum.is_leader() {
        let work = batch.work();
        let proposed = quorum.propose(clock(), Box::new(move |_, _| Some(Operation::LeaseOps(work))));
        let reply = tokio::time::timeout_at(until, proposed).await.map_err(|_| unknown())??;
        return of_reply(reply);
    }
    let within = until.saturating_duration_since(Instant::now());
    let request = lease_frame::encode_request(quorum.state().format_level(), &batch.work(), within);
    let response =
        tokio::time::timeout_at(until, quorum.forward(request, within)).await.map_err(|_| unknown())??;
    lease_frame::decode_response(&response)
}

fn of_reply(reply: Option<Reply>) -> Result<LeaseOpsResult, NotCommitted> {
    match reply {
        Some(Reply::LeaseOpsResult(worked)) => Ok(worked),
        Some(Reply::Rejected(Rejection::ClockBehind(_))) => Err(NotCommitted::Busy),
        Some(Reply::Rejected(_)) => Err(NotCommitted::NotSent("another node has become leader".into())),
        other => Err(NotCommitted::Unknown(format!("unexpected reply: {other:?}"))),
    }
}

/// Submits the commands of another node's frame, as the leader, and returns the response.
pub(super) async fn handle_request(
    lease_commands: &super::LeaseCommands,
    quorum: &dyn ClusterHandle,
    request: &[u8],
) -> bytes::Bytes {
    let result = match lease_frame::decode_request(request) {
        Ok((work, within)) if quorum.is_leader() => submit_remote(lease_commands, work, within).await,
        Ok(_) => Err(NotCommitted::NotSent("this node does not lead".into())),
        Err(why) => Err(NotCommitted::NotSent(why)),
    };
    lease_frame::encode_response(quorum.state().format_level(), &result)
}

async fn submit_remote(
    lease_commands: &super::LeaseCommands,
    work: LeaseOps,
    within: Duration,
) -> Result<LeaseOpsResult, NotCommitted> {
    lease_commands.submit(work, Instant::now() + within.min(TRY_TIMEOUT)).await
}
