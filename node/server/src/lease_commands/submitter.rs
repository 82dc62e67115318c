//! Submits batches: proposes them if this node leads, and sends them to the leader otherwise.
//!
//! At most [`MAX_IN_FLIGHT`] batches are in flight. Meanwhile, new commands are collected for the next batch. So a busy
//! node writes few large log entries, and on an idle node no command waits.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use campanile_core::machine::command::Operation;
use campanile_core::model::reply::{LeaseOpsResult, Rejection, Reply};
use campanile_core::primitives::id::Epoch;
use campanile_raft::{runtime, versioned};
use tokio::sync::{Semaphore, mpsc};
use tokio::time::{Instant, sleep};
use tokio_util::task::TaskTracker;

use super::{Batch, PendingCommand, Route};
use crate::clock::Now;
use crate::cluster::handle::{ClusterHandle, NotCommitted};
use crate::cluster::peer::lease_frame;

/// Maximum number of batches in flight.
const MAX_IN_FLIGHT: usize = 2;
/// While the disks are slow, a batch stops counting after this time, so that further ones can share the next sync.
const SLOW_BATCH: Duration = Duration::from_millis(250);
/// Timeout of one try, unless the disks are slow. An old leader that does not know about a new one never replies.
const TRY_TIMEOUT: Duration = Duration::from_secs(2);
/// How long to wait for a new leader before the next try.
const PAUSE: Duration = Duration::from_millis(50);

/// Submits commands until all senders are dropped.
pub(super) async fn run(
    cluster: Arc<dyn ClusterHandle>,
    clock: Now,
    mut commands: mpsc::Receiver<PendingCommand>,
) {
    let (permits, tasks) = (Arc::new(Semaphore::new(MAX_IN_FLIGHT)), TaskTracker::new());
    let mut left_over = None;
    // The semaphore is never closed.
    while let Ok(permit) = permits.clone().acquire_owned().await {
        let first = match left_over.take() {
            Some(command) => Some(command),
            None => receive(&mut commands, &*cluster).await,
        };
        let Some(first) = first else { break };
        let mut batch = Batch::new(first);
        runtime::yield_while_busy().await;
        while let Ok(command) = commands.try_recv() {
            if let Some(command) = refuse_if_too_new(command, &*cluster)
                && let Err(command) = batch.add(command)
            {
                left_over = Some(*command);
                break;
            }
        }
        let (cluster, clock) = (Arc::clone(&cluster), Arc::clone(&clock));
        runtime::spawn_on(&tasks, async move {
            let submitted = submit_batch(&*cluster, &clock, batch);
            let overtaken = async {
                sleep(SLOW_BATCH).await;
                while cluster.allowance().is_zero() {
                    sleep(SLOW_BATCH).await;
                }
                drop(permit);
                pending().await
            };
            tokio::select! {
                biased;
                () = submitted => {}
                () = overtaken => {}
            }
        });
    }
    tasks.close();
    tasks.wait().await;
}

/// Returns the next command that can be submitted.
async fn receive(
    commands: &mut mpsc::Receiver<PendingCommand>,
    cluster: &dyn ClusterHandle,
) -> Option<PendingCommand> {
    loop {
        if let Some(command) = refuse_if_too_new(commands.recv().await?, cluster) {
            return Some(command);
        }
    }
}

/// Rejects a command that the format version of the cluster does not have, so that it cannot fail a whole batch.
/// Returns any other command.
fn refuse_if_too_new(command: PendingCommand, cluster: &dyn ClusterHandle) -> Option<PendingCommand> {
    let Err(upgrade) = versioned::check_writable(cluster.state().proposal_format(), &command.work) else {
        return Some(command);
    };
    // The caller may have stopped waiting.
    let _ = command.reply.send(Err(NotCommitted::NeedsUpgrade(upgrade)));
    None
}

/// Submits a batch, and retries until it succeeds or all deadlines have passed.
async fn submit_batch(cluster: &dyn ClusterHandle, clock: &Now, mut batch: Batch) {
    let mut error = NotCommitted::Busy;
    while batch.expire(Instant::now(), &error) {
        let is_leader = cluster.is_leader();
        let is_unknown = matches!(error, NotCommitted::Unknown(_));
        if (!is_leader || is_unknown) && !batch.fail_forwarded(&error) {
            return;
        }
        match try_once(cluster, clock, &batch, is_leader).await {
            Ok(result) => return batch.send_replies(result),
            // If one try may have been committed, the outcome stays unknown, whatever the next error is.
            Err(why) if !is_unknown => error = why,
            Err(_) => {}
        }
        tracing::debug!(why = %error, "retrying lease commands");
        cluster.wait_leader_change(PAUSE).await;
    }
}

async fn try_once(
    cluster: &dyn ClusterHandle,
    clock: &Now,
    batch: &Batch,
    is_leader: bool,
) -> Result<LeaseOpsResult, NotCommitted> {
    let until = batch.deadline().unwrap_or_else(Instant::now).min(Instant::now() + try_timeout(cluster));
    let unknown = || NotCommitted::Unknown("no answer in time".into());
    if is_leader {
        let work = batch.work();
        let proposed = cluster.propose(clock(), Box::new(move |_, _| Some(Operation::LeaseOps(work))));
        let reply = tokio::time::timeout_at(until, proposed).await.map_err(|_| unknown())??;
        return result_from_reply(reply);
    }
    let within = until.saturating_duration_since(Instant::now());
    let request = lease_frame::encode_request(cluster.state().proposal_format(), &batch.work(), within);
    let response = tokio::select! {
        biased;
        response = tokio::time::timeout_at(until, cluster.forward(request, within)) => response.map_err(|_| unknown())??,
        () = next_epoch(cluster, cluster.state().epoch()) => return Err(unknown()),
    };
    lease_frame::decode_response(&response)
}

fn try_timeout(cluster: &dyn ClusterHandle) -> Duration {
    TRY_TIMEOUT + cluster.allowance()
}

/// Waits until a later leader has begun. The earlier one may hang, and never reply.
async fn next_epoch(cluster: &dyn ClusterHandle, epoch: Epoch) {
    while cluster.state().epoch() == epoch {
        sleep(PAUSE).await;
    }
}

fn result_from_reply(reply: Option<Reply>) -> Result<LeaseOpsResult, NotCommitted> {
    match reply {
        Some(Reply::LeaseOpsResult(result)) => Ok(result),
        Some(Reply::Rejected(Rejection::ClockBehind(_))) => Err(NotCommitted::Busy),
        Some(Reply::Rejected(_)) => Err(NotCommitted::NotSent("another node has become leader".into())),
        other => Err(NotCommitted::Unknown(format!("unexpected reply: {other:?}"))),
    }
}

/// Submits the commands of another node's frame, as the leader, and returns the response.
pub(super) async fn handle_request(
    lease_commands: &super::LeaseCommands,
    cluster: &dyn ClusterHandle,
    request: &[u8],
) -> bytes::Bytes {
    let result = match lease_frame::decode_request(request) {
        Ok((work, within)) if cluster.is_leader() => {
            let deadline = Instant::now() + within.min(try_timeout(cluster));
            lease_commands.submit_via(Route::ThisNode, work, deadline).await
        }
        Ok(_) => Err(NotCommitted::NotSent("this node does not lead".into())),
        Err(why) => Err(NotCommitted::NotSent(why)),
    };
    lease_frame::encode_response(cluster.state().proposal_format(), &result)
}
