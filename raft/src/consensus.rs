//! The handle to consensus. It is cheap to clone. All tasks run until [`Consensus::stop`].
//!
//! It hides openraft, the transport and the stores. It never repeats a request whose outcome is unknown.

pub(crate) mod identities;
pub(crate) mod membership;
pub(crate) mod monitor;
pub(crate) mod sampler;
pub(crate) mod status;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use campanile_core::machine::Machine;
use campanile_core::primitives::id::{LogIndex, NodeId};
use campanile_storage::ledger::LedgerReader;
use campanile_storage::log::Log;
use futures_util::future::BoxFuture;
use openraft::async_runtime::WatchReceiver;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::consistency::{ConsistencyChecker, ConsistencyReport};
use crate::fatal::Fatal;
use crate::leader_contact::LeaderContact;
use crate::peer_service::{self, ForwardHandler, PeerService};
use crate::progress::Progress;
use crate::proposer::{Proposer, ProposerContext};
use crate::runtime::{self, CurrentNode, Pace, watch};
use crate::settings::Options;
use crate::snapshot::{LocalSnapshot, SnapshotHeader, SnapshotStore};
use crate::state_machine::Node;
use crate::steps::{Step, StepTimes};
use crate::transport::client::{PeerClient, Target};
use crate::transport::message::ReadIndexResponse;
use crate::transport::peer_info::{PeerClock, Peers};
use crate::transport::{Purpose, path};
use crate::types::Peer;
use crate::view::AppliedState;
use crate::watchdog::WatchdogState;

/// The maximum time for a shutdown: as long as a snapshot of a large machine takes.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(20);

/// The maximum time for a snapshot. A snapshot of a million schedules takes a second.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(60);
/// openraft makes one snapshot at a time and ignores requests meanwhile, so the request is repeated.
const SNAPSHOT_RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Why a linearizable read is not possible now.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// No leader is known, or the leader changed during the read. Try again.
    #[error("no leader is known")]
    NoLeader,
    #[error("no quorum confirmed the leader: {0}")]
    NoQuorum(String),
    /// This node did not apply the confirmed entry in time.
    #[error("this node is behind: entry {0} is not applied yet")]
    Behind(LogIndex),
}

/// Why a forwarded request got no response.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ForwardError {
    /// The leader did not act on the request. It may be sent again.
    #[error("the request was not sent: {0}")]
    NotSent(String),
    #[error("the outcome is unknown: {0}")]
    Unknown(String),
}

/// Why a membership change or a leadership transfer failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MembershipError {
    /// This node is not the leader. Ask the leader.
    #[error("this node does not lead")]
    NotLeader,
    #[error("there is no node {0}")]
    NoSuchNode(NodeId),
    /// The change was rejected: another change is still in progress, or no voter would be left.
    #[error("the membership change failed: {0}")]
    Failed(String),
    /// The change was started, and another leader may complete it. Check the members.
    #[error("the outcome of the membership change is unknown: {0}")]
    Unknown(String),
}

/// No snapshot was made, because this node stops, because it took too long, or because of a bug.
#[derive(Debug, thiserror::Error)]
#[error("cannot make a snapshot of this node: {0}")]
pub struct SnapshotUnavailable(String);

#[derive(Clone)]
pub struct Consensus(pub(crate) Arc<Inner>);

pub(crate) struct Inner {
    pub(crate) options: Options,
    pub(crate) node: NodeId,
    pub(crate) incarnation: u64,
    pub(crate) raft: Node,
    pub(crate) log: Log,
    /// The entry up to which the log is to be purged, even if it is among the entries that are usually kept.
    pub(crate) purge_requested: watch::Sender<Option<u64>>,
    pub(crate) steps: StepTimes,
    pub(crate) snapshots: SnapshotStore,
    pub(crate) view: Arc<AppliedState>,
    pub(crate) fatal: Fatal,
    pub(crate) pace: Pace,
    pub(crate) watchdogs: Arc<WatchdogState>,
    pub(crate) proposers: watch::Sender<Option<Proposer>>,
    pub(crate) client: Arc<PeerClient>,
    pub(crate) peer_service: Arc<PeerService>,
    pub(crate) context: Arc<ProposerContext>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) leader_contact: Arc<LeaderContact>,
    pub(crate) consistency: Arc<ConsistencyChecker>,
    pub(crate) is_removed: AtomicBool,
    /// Why no leader reaches this node, if its address has changed.
    pub(crate) address_change: watch::Sender<Option<String>>,
    pub(crate) stop: CancellationToken,
    pub(crate) tasks: TaskTracker,
}

impl Inner {
    /// Purges the log up to `index` as soon as a snapshot covers it and no follower needs those entries to catch up.
    pub(crate) fn request_purge(&self, index: u64) {
        self.purge_requested.send_if_modified(|requested| {
            let before = *requested;
            *requested = before.max(Some(index));
            *requested != before
        });
    }

    /// Returns the timeout of a request that needs a majority, and no commit.
    pub(crate) fn quorum_timeout(&self) -> Duration {
        self.pace.stretch_for_distance(self.options.quorum_timeout())
    }

    /// Returns the timeout of a request that waits for a commit.
    pub(crate) fn commit_timeout(&self) -> Duration {
        self.quorum_timeout() + self.progress().allowance()
    }

    pub(crate) fn progress(&self) -> Progress {
        *self.peer_service.progress.borrow()
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        // Ends all tasks, even if the last handle is dropped without `stop`.
        self.stop.cancel();
    }
}

impl Consensus {
    pub(crate) const fn new(inner: Arc<Inner>) -> Self {
        Self(inner)
    }

    pub fn node(&self) -> NodeId {
        self.0.node
    }

    /// Returns how many times this node has started.
    pub fn incarnation(&self) -> u64 {
        self.0.incarnation
    }

    /// Returns the machine as of the last applied entry. It may be behind the leader: call [`Consensus::read_barrier`]
    /// first.
    pub fn machine(&self) -> Arc<Machine> {
        self.0.view.machine()
    }

    /// Returns the index of the last applied entry.
    pub fn applied(&self) -> LogIndex {
        self.0.view.applied()
    }

    /// Returns a receiver of the last applied index.
    pub fn changes(&self) -> watch::Receiver<LogIndex> {
        self.0.view.changes()
    }

    /// Waits until an entry after `index` is applied. Returns the last applied index.
    pub async fn wait_applied_after(&self, index: LogIndex) -> LogIndex {
        self.0.view.wait_applied_after(index).await
    }

    /// Returns how fast this node writes and commits.
    pub fn progress(&self) -> Progress {
        self.0.progress()
    }

    pub fn ledger(&self) -> LedgerReader {
        self.0.snapshots.reader()
    }

    /// Returns the latency of each step from proposal to apply, over the last 1,000 or so appends. On a follower the
    /// first step is always zero.
    pub fn steps(&self) -> Vec<Step> {
        self.0.steps.steps()
    }

    /// Runs a function as part of this node. If an essential task that it starts fails, this node stops.
    pub fn enter<T>(&self, run: impl FnOnce() -> T) -> T {
        runtime::enter_node(CurrentNode { fatal: self.0.fatal.clone(), pace: self.0.pace.clone() }, run)
    }

    /// Returns a receiver of the reason why this node must stop.
    pub fn fatal(&self) -> watch::Receiver<Option<String>> {
        self.0.fatal.watch()
    }

    /// Returns true if this node was removed from its cluster. It stops about a second later and cannot start again
    /// with this data.
    pub fn is_removed(&self) -> bool {
        self.0.is_removed.load(Ordering::Relaxed)
    }

    /// Returns true if this node must stop, and a restart does not help.
    pub fn needs_operator(&self) -> bool {
        self.is_removed() || self.0.fatal.needs_operator()
    }

    /// Returns a receiver of this node's proposer. It is `Some` while this node leads and its epoch is committed.
    pub fn proposer(&self) -> watch::Receiver<Option<Proposer>> {
        self.0.proposers.subscribe()
    }

    /// Returns the last clock reading of each other voter. Empty if this node does not vote.
    pub fn voter_clocks(&self) -> Vec<Option<PeerClock>> {
        let metrics = self.0.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        self.0.context.limiter.others(metrics.membership_config.membership().voter_ids())
    }

    /// Probes every other member now, so that [`Consensus::status`] is current. A member that does not answer within
    /// `within` counts as down.
    pub async fn poll_peers(&self, within: Duration) {
        monitor::probe_all(&self.0, Purpose::Forward, within).await;
    }

    /// Returns the leader that this node knows of. It may be outdated.
    pub fn leader(&self) -> Option<(NodeId, Peer)> {
        let metrics = self.0.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let leader = metrics.current_leader?;
        let peer = metrics.membership_config.get_node(&leader)?.clone();
        Some((NodeId(leader), peer))
    }

    /// Sets the handler that answers the requests forwarded by other nodes.
    pub fn set_forward_handler(&self, handler: ForwardHandler) {
        self.0.peer_service.set_forward_handler(Some(handler));
    }

    /// Removes the forward handler. It and this handle form a reference cycle, so neither is freed before this call.
    pub fn clear_forward_handler(&self) {
        self.0.peer_service.set_forward_handler(None);
    }

    /// Waits until this node has applied everything that was committed before the call. Returns the last of these
    /// entries. The leader asks a majority each time and never relies on a lease. The caller may retry after any error.
    pub async fn read_barrier(&self) -> Result<LogIndex, ReadError> {
        let (timeout, applied) = (self.0.quorum_timeout(), self.applied());
        let index = match peer_service::read_index(&self.0.raft).await {
            ReadIndexResponse::At(index) => LogIndex(index),
            ReadIndexResponse::NoQuorum(why) => return Err(ReadError::NoQuorum(why)),
            ReadIndexResponse::NotLeader => self.leaders_read_index(timeout).await?,
        };
        if index < applied {
            peer_service::stop_ahead_of_leader(&self.0.fatal, applied.0);
            return Err(ReadError::NoQuorum("the leader lacks entries that this node has applied".into()));
        }
        let Some(before) = index.0.checked_sub(1) else { return Ok(index) };
        let reached =
            tokio::time::timeout(self.0.commit_timeout(), self.wait_applied_after(LogIndex(before))).await;
        reached.map_err(|_| ReadError::Behind(index)).map(|_| index)
    }

    async fn leaders_read_index(&self, timeout: Duration) -> Result<LogIndex, ReadError> {
        let (leader, peer) = self.leader().filter(|(id, _)| *id != self.0.node).ok_or(ReadError::NoLeader)?;
        let target = Target { address: peer.peer_address, node: leader.0 };
        let response = tokio::select! {
            biased;
            response = peer_service::ask_read_index(&self.0.client, &target, timeout) => response,
            // A leader that hangs never responds, and its successor is known long before the timeout.
            _ = self.wait_for_leader(Some(leader)) => ReadIndexResponse::NotLeader,
        };
        match response {
            ReadIndexResponse::At(index) => Ok(LogIndex(index)),
            ReadIndexResponse::NotLeader => Err(ReadError::NoLeader),
            ReadIndexResponse::NoQuorum(why) => Err(ReadError::NoQuorum(why)),
        }
    }

    /// Requests a snapshot now, even if none is due. Returns before it is complete.
    pub async fn trigger_snapshot(&self) -> Result<(), MembershipError> {
        let requested = self.0.raft.trigger().snapshot().await;
        requested.map_err(|error| MembershipError::Failed(error.to_string()))
    }

    /// Shuts down: stops accepting proposals, then background tasks, then Raft, then closes the log. To shorten the
    /// failover, call [`Consensus::transfer`] first.
    pub async fn stop(&self) {
        let inner = &self.0;
        inner.proposers.send_replace(None);
        self.clear_forward_handler();
        inner.stop.cancel();
        // The only possible error is that Raft has stopped already.
        let _ = inner.raft.shutdown().await;
        inner.tasks.close();
        // Wait until openraft's worker and a running snapshot have released the ledger and the snapshot files. The wait
        // is bounded, because openraft may have lost its worker.
        if tokio::time::timeout(SHUTDOWN_TIMEOUT, inner.tasks.wait()).await.is_err() {
            tracing::warn!(node = %inner.node, "shutting down although some tasks have not ended");
        }
        let log = inner.log.clone();
        // Waits for the disk. The log itself reports a panic.
        let _ = runtime::blocking(move || log.close()).await;
    }

    /// Forwards a request to the leader and returns the response of its handler. Waits for a leader to be known. The
    /// whole call takes at most `within`. Fails at once if this node leads: the caller must then process the request
    /// here.
    pub async fn forward(&self, request: Bytes, within: Duration) -> Result<Bytes, ForwardError> {
        let started = Instant::now();
        let leader = tokio::time::timeout(within, self.wait_for_leader(None)).await;
        let target = leader.map_err(|_| ForwardError::NotSent("no node is known to lead".into()))?;
        if target.node == self.0.node.0 {
            return Err(ForwardError::NotSent("this node is the leader".into()));
        }
        self.forward_to(&target, request, within.saturating_sub(started.elapsed())).await
    }

    /// Sends a request to one member and returns the response of its handler for forwarded requests.
    pub async fn send_to(
        &self,
        node: NodeId,
        request: Bytes,
        within: Duration,
    ) -> Result<Bytes, ForwardError> {
        let address = self.0.peer_service.address_of(node.0);
        let address = address.ok_or_else(|| ForwardError::NotSent(format!("there is no node {node}")))?;
        self.forward_to(&Target { address, node: node.0 }, request, within).await
    }

    async fn forward_to(
        &self,
        target: &Target,
        request: Bytes,
        within: Duration,
    ) -> Result<Bytes, ForwardError> {
        let response = self.0.client.request(target, Purpose::Forward, path::FORWARD, request, within).await;
        response.map_err(|error| match error.is_unhandled() {
            true => ForwardError::NotSent(error.to_string()),
            false => ForwardError::Unknown(error.to_string()),
        })
    }

    async fn wait_for_leader(&self, other_than: Option<NodeId>) -> Target {
        let mut metrics = self.0.raft.server_metrics();
        loop {
            if let Some((leader, peer)) = self.leader().filter(|(leader, _)| Some(*leader) != other_than) {
                return Target { address: peer.peer_address, node: leader.0 };
            }
            if metrics.changed().await.is_err() {
                // openraft has stopped, so this node never learns of a new leader. The caller's timeout ends this wait.
                std::future::pending::<()>().await;
            }
        }
    }

    /// Returns what the comparisons of this node with the other members have found so far.
    pub fn consistency(&self) -> ConsistencyReport {
        self.0.consistency.report()
    }

    /// Compares this node with the other members now. It stops soon afterwards if a majority has another ledger.
    pub fn compare_replicas(&self) -> BoxFuture<'static, ConsistencyReport> {
        let checker = Arc::clone(&self.0.consistency);
        Box::pin(async move { checker.compare().await })
    }

    /// Returns why the last snapshot of this node was discarded as unloadable. The log is not purged until a later one
    /// succeeds.
    pub fn unsound_snapshot(&self) -> Option<String> {
        self.0.snapshots.unsound.borrow().clone().map(|(_, why)| why)
    }

    /// Makes a snapshot of everything that this node has applied, and syncs it to disk. It is built on another thread,
    /// like the snapshots for peers, so a backup does not delay firings. Fails if this node stops, if the snapshot
    /// could not be loaded, or after 60 seconds.
    pub async fn snapshot_now(&self) -> Result<LocalSnapshot, SnapshotUnavailable> {
        let (index, snapshots) = (self.applied().0, &self.0.snapshots);
        let mut newest = snapshots.newest.subscribe();
        let deadline = Instant::now() + SNAPSHOT_TIMEOUT;
        while Instant::now() < deadline {
            let requested = self.0.raft.trigger().snapshot().await;
            requested.map_err(|error| SnapshotUnavailable(error.to_string()))?;
            let reaches = |header: &Option<SnapshotHeader>| {
                header.as_ref().is_some_and(|header| header.index() >= index)
            };
            let made = timeout_at(Instant::now() + SNAPSHOT_RETRY_INTERVAL, newest.wait_for(reaches)).await;
            if let Ok(Ok(Some(header))) = made.map(|made| made.map(|header| header.clone())) {
                return Ok(LocalSnapshot { header, store: snapshots.clone() });
            }
            if let Some((_, why)) = snapshots.unsound.borrow().clone().filter(|(failed, _)| *failed >= index)
            {
                return Err(SnapshotUnavailable(why));
            }
        }
        Err(SnapshotUnavailable("it took too long".into()))
    }
}

impl std::fmt::Debug for Consensus {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_struct("Consensus").field("node", &self.0.node).finish_non_exhaustive()
    }
}
