//! A node. It applies the log at once or later, leads or forwards to the leader, and can be disconnected.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use campanile_api::cluster;
use campanile_core::machine::Machine;
use campanile_core::model::reply::Reply;
use campanile_core::primitives::id::{LogIndex, NodeId};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_raft::runtime::watch;
use campanile_server::clock::skew::ClockSkewPolicy;
use campanile_server::cluster::handle::{
    ClusterHandle, ClusterStatus, Leader, MembershipChangeError, NotCommitted, Plan,
};
use campanile_server::cluster::leadership::LeaderHandle;
use campanile_server::http::ForwardHandler;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;

use super::faults::Faults;
use super::log::Log;

/// The members of the cluster, as the nodes that share this value see them.
pub(crate) struct Members(Mutex<BTreeMap<NodeId, Member>>);

#[derive(Default)]
struct Member {
    disconnected: bool,
    /// Without it, the member receives no frames.
    handler: Option<ForwardHandler>,
}

impl Members {
    /// Returns members with the ids from 1 to `count`.
    pub(crate) fn new(count: u64) -> Arc<Self> {
        Arc::new(Self(Mutex::new((1..=count).map(|id| (NodeId(id), Member::default())).collect())))
    }

    /// Sets the handler for the frames that are sent to a member.
    pub(crate) fn connect(&self, node: NodeId, handler: ForwardHandler) {
        self.0.lock().unwrap().get_mut(&node).unwrap().handler = Some(handler);
    }
}

pub(crate) struct Node {
    log: Arc<Log>,
    id: NodeId,
    pub(crate) members: Arc<Members>,
    /// The last entry that it may apply.
    apply_limit: watch::Sender<u64>,
    /// True if the next read barrier removes that limit.
    catches_up: AtomicBool,
    /// True if it was removed from the cluster.
    pub(crate) removed: AtomicBool,
    /// The faults of its next proposals and frames.
    pub(crate) faults: Faults,
    /// The number of frames that it has sent.
    pub(crate) forwarded: AtomicUsize,
    /// How often code on this node has read its state machine.
    pub(crate) state_reads: AtomicUsize,
    /// The number of leadership transfers.
    pub(crate) transfers: AtomicUsize,
    /// The write latency of the quorum that it reports. Its commits take no longer for that.
    pub(crate) quorum_latency: Mutex<Option<Duration>>,
}

impl Node {
    pub(crate) fn new(log: Arc<Log>, id: u64, members: Arc<Members>) -> Arc<Self> {
        Arc::new(Self {
            log,
            id: NodeId(id),
            members,
            apply_limit: watch::Sender::new(u64::MAX),
            catches_up: AtomicBool::new(false),
            removed: AtomicBool::new(false),
            faults: Faults::default(),
            forwarded: AtomicUsize::new(0),
            state_reads: AtomicUsize::new(0),
            transfers: AtomicUsize::new(0),
            quorum_latency: Mutex::default(),
        })
    }

    /// Stops applying entries after `index`.
    pub(crate) fn apply_up_to(&self, index: u64) {
        self.apply_limit.send_replace(index);
    }

    /// Applies all entries again.
    pub(crate) fn apply_all(&self) {
        self.apply_up_to(u64::MAX);
    }

    /// Applies no further entry until the next read barrier.
    pub(crate) fn fall_behind(&self) {
        self.apply_up_to(self.log.view().applied().0);
        self.catches_up.store(true, Ordering::SeqCst);
    }

    /// Disconnects this node from all others.
    pub(crate) fn disconnect(&self) {
        self.members.0.lock().unwrap().get_mut(&self.id).unwrap().disconnected = true;
    }

    /// Returns true if both this node and `other` are connected members.
    fn reaches(&self, other: NodeId) -> bool {
        let members = self.members.0.lock().unwrap();
        [self.id, other].iter().all(|id| members.get(id).is_some_and(|member| !member.disconnected))
    }

    fn reachable_leader(&self) -> Option<NodeId> {
        self.log.leader().map(|leader| leader.node()).filter(|leader| self.reaches(*leader))
    }

    /// Runs a request with the faults of this node.
    async fn request<T>(
        &self,
        run: impl Future<Output = Result<T, NotCommitted>>,
    ) -> Result<T, NotCommitted> {
        self.faults.on_request()?;
        let reply = run.await?;
        self.faults.on_reply()?;
        Ok(reply)
    }
}

impl ClusterHandle for Node {
    fn node(&self) -> NodeId {
        self.id
    }

    fn state(&self) -> Arc<Machine> {
        self.state_reads.fetch_add(1, Ordering::Relaxed);
        self.log.view_at(*self.apply_limit.borrow())
    }

    fn wait_applied(&self, index: LogIndex) -> BoxFuture<'_, ()> {
        async move {
            let (mut changes, mut apply_limit) = (self.log.changes(), self.apply_limit.subscribe());
            while self.state().applied() <= index {
                tokio::select! {
                    _ = changes.changed() => {}
                    _ = apply_limit.changed() => {}
                }
            }
        }
        .boxed()
    }

    fn is_leader(&self) -> bool {
        self.log.leader().is_some_and(|leader| leader.node() == self.id)
    }

    fn has_lost_quorum(&self) -> bool {
        !self.reaches(self.id)
    }

    fn is_removed(&self) -> bool {
        self.removed.load(Ordering::SeqCst)
    }

    fn leader(&self) -> Option<Leader> {
        self.reachable_leader().map(|node| Leader { node, api_address: api_address(node) })
    }

    fn propose(&self, now: Timestamp, plan: Plan) -> BoxFuture<'_, Result<Option<Reply>, NotCommitted>> {
        self.request(async move {
            let leader = self.log.leader().filter(|leader| leader.node() == self.id);
            Ok(leader.ok_or_else(|| not_sent("this node does not lead"))?.propose(now, plan).await?)
        })
        .boxed()
    }

    fn latencies(&self) -> campanile_raft::Progress {
        campanile_raft::Progress {
            quorum_latency: *self.quorum_latency.lock().unwrap(),
            ..Default::default()
        }
    }

    fn read_barrier(&self) -> BoxFuture<'_, Result<LogIndex, NotCommitted>> {
        async move {
            if self.catches_up.swap(false, Ordering::SeqCst) {
                self.apply_all();
            }
            if !self.reaches(self.id) {
                return Err(not_sent("no leader is known"));
            }
            let index = self.log.view().applied();
            self.wait_applied(LogIndex(index.0 - 1)).await;
            Ok(index)
        }
        .boxed()
    }

    fn forward(&self, frame: Bytes, within: Duration) -> BoxFuture<'_, Result<Bytes, NotCommitted>> {
        async move {
            let leader = self.reachable_leader().ok_or_else(|| not_sent("no leader is known"))?;
            self.send_to(leader, frame, within).await
        }
        .boxed()
    }

    fn send_to(&self, node: NodeId, frame: Bytes, _: Duration) -> BoxFuture<'_, Result<Bytes, NotCommitted>> {
        self.request(async move {
            let handler = self.members.0.lock().unwrap().get(&node).and_then(|member| member.handler.clone());
            let handler = handler.filter(|_| self.reaches(node)).ok_or_else(|| not_sent("no response"))?;
            self.forwarded.fetch_add(1, Ordering::Relaxed);
            Ok(handler(frame).await)
        })
        .boxed()
    }

    fn wait_leader_change(&self, within: Duration) -> BoxFuture<'_, ()> {
        tokio::time::sleep(within.min(Duration::from_millis(5))).boxed()
    }

    fn status(&self) -> ClusterStatus {
        let (leader, state) = (self.log.leader().map(|leader| leader.node()), self.log.view());
        let node = |id: NodeId| cluster::Node {
            id: id.0,
            peer_address: format!("node{}:7701", id.0),
            api_address: api_address(id),
            role: if Some(id) == leader { "leader".into() } else { "follower".into() },
            reachable: Some(id == self.id || self.reaches(id)),
            ..cluster::Node::default()
        };
        let ids: Vec<NodeId> = self.members.0.lock().unwrap().keys().copied().collect();
        let max_jump = *self.log.max_jump.lock().unwrap();
        ClusterStatus {
            name: "test".into(),
            node: self.id,
            leader: self.reachable_leader(),
            term: 1,
            last_log: state.applied(),
            nodes: ids.into_iter().map(node).collect(),
            jump: ClockSkewPolicy { max_ahead: Span::from_secs(1), max_jump }
                .jump(self.log.now(), state.clock()),
            ..ClusterStatus::default()
        }
    }

    fn transfer_leadership(&self, to: Option<NodeId>) -> BoxFuture<'_, Result<(), MembershipChangeError>> {
        self.transfers.fetch_add(1, Ordering::SeqCst);
        let unknown = to.filter(|node| !self.members.0.lock().unwrap().contains_key(node));
        async move { unknown.map_or(Ok(()), |node| Err(MembershipChangeError::NoSuchNode(node))) }.boxed()
    }

    fn remove_node(&self, node: NodeId) -> BoxFuture<'_, Result<(), MembershipChangeError>> {
        let removed = self.members.0.lock().unwrap().remove(&node);
        async move { removed.map(drop).ok_or(MembershipChangeError::NoSuchNode(node)) }.boxed()
    }
}

fn api_address(node: NodeId) -> String {
    format!("http://node{}:7700", node.0)
}

fn not_sent(why: &str) -> NotCommitted {
    NotCommitted::NotSent(why.into())
}
