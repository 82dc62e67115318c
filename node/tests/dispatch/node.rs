//! A node of the cluster in this process. It applies the log at once or later, leads or forwards to the leader, and can
//! be disconnected.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use bytes::Bytes;
use campanile_api::cluster;
use campanile_core::id::{LogIndex, NodeId};
use campanile_core::machine::Machine;
use campanile_core::reply::Reply;
use campanile_core::time::Timestamp;
use campanile_raft::runtime::watch;
use campanile_server::cluster_handle::{
    ClusterHandle, ClusterStatus, Leader, MembershipChangeError, NotCommitted, Plan,
};
use campanile_server::leader::handle::LeaderHandle;
use campanile_server::lease_commands::{self, LeaseCommands};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;

use super::local_log::{LocalLeader, Log, take_one};

/// The nodes of one cluster. Ids start at 1.
#[derive(Default)]
pub(crate) struct NodeList(Mutex<Vec<(Weak<Node>, Option<LeaseCommands>)>>);

/// One node of the cluster.
pub(crate) struct Node {
    log: Arc<Log>,
    id: u64,
    current_leader: watch::Receiver<Option<LocalLeader>>,
    nodes: Arc<NodeList>,
    /// The last entry that it may apply.
    apply_limit: watch::Sender<u64>,
    /// True if it is disconnected from the others.
    pub(crate) disconnected: AtomicBool,
    /// The number of frames that it has forwarded.
    pub(crate) forwarded: AtomicUsize,
    /// Number of replies to lose: its request is processed, but it gets no reply.
    pub(crate) lose_replies: AtomicUsize,
    /// How often code on this node has read its state machine.
    pub(crate) state_reads: AtomicUsize,
}

impl Node {
    /// Adds a node to the cluster. `current_leader` has the current leader.
    pub(crate) fn join(
        log: Arc<Log>,
        current_leader: watch::Receiver<Option<LocalLeader>>,
        nodes: &Arc<NodeList>,
    ) -> Arc<Self> {
        let mut all = nodes.0.lock().unwrap();
        let node = Arc::new(Self {
            log,
            id: all.len() as u64 + 1,
            current_leader,
            nodes: Arc::clone(nodes),
            apply_limit: watch::Sender::new(u64::MAX),
            disconnected: AtomicBool::new(false),
            forwarded: AtomicUsize::new(0),
            lose_replies: AtomicUsize::new(0),
            state_reads: AtomicUsize::new(0),
        });
        all.push((Arc::downgrade(&node), None));
        drop(all);
        node
    }

    /// Sets the handler for frames from other nodes.
    pub(crate) fn handle_frames_with(&self, intake: &LeaseCommands) {
        self.nodes.0.lock().unwrap()[self.id as usize - 1].1 = Some(intake.clone());
    }

    /// Stops applying entries after `index`.
    pub(crate) fn apply_up_to(&self, index: u64) {
        self.apply_limit.send_replace(index);
    }

    /// Applies all entries again.
    pub(crate) fn apply_all(&self) {
        self.apply_up_to(u64::MAX);
    }

    /// Waits until the state was read `times` more times. Everything that follows from one read has then happened.
    pub(crate) async fn wait_for_state_reads(&self, times: usize) {
        self.wait_for_total_state_reads(self.state_reads.load(Ordering::Relaxed) + times).await;
    }

    /// Waits until the state was read `times` times in total.
    pub(crate) async fn wait_for_total_state_reads(&self, times: usize) {
        super::test_cluster::in_time(async {
            while self.state_reads.load(Ordering::Relaxed) < times {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        })
        .await;
    }

    fn deliver<T>(&self, reply: T) -> Result<T, NotCommitted> {
        match take_one(&self.lose_replies) {
            true => Err(NotCommitted::Unknown("the reply was lost".into())),
            false => Ok(reply),
        }
    }

    fn own_leadership(&self) -> Option<LocalLeader> {
        let leader = self.current_leader.borrow().clone();
        leader.filter(|leader| LeaderHandle::node(leader) == NodeId(self.id) && leader.is_current())
    }

    /// Returns the leader and its frame handler.
    fn reachable_leader(&self) -> Option<(Arc<Self>, LeaseCommands)> {
        let leader_handle = self.current_leader.borrow().clone().filter(LocalLeader::is_current)?;
        let leader = LeaderHandle::node(&leader_handle);
        let (node, intake) = self.nodes.0.lock().unwrap().get(leader.0 as usize - 1)?.clone();
        let node = node.upgrade().filter(|node| !node.disconnected.load(Ordering::Relaxed))?;
        Some((node, intake?))
    }
}

impl ClusterHandle for Node {
    fn node(&self) -> NodeId {
        NodeId(self.id)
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
        self.own_leadership().is_some()
    }

    fn leader(&self) -> Option<Leader> {
        self.reachable_leader().map(|(node, _)| Leader { node: node.node(), api_address: String::new() })
    }

    fn propose(&self, now: Timestamp, plan: Plan) -> BoxFuture<'_, Result<Option<Reply>, NotCommitted>> {
        async move {
            let leader = self
                .own_leadership()
                .ok_or_else(|| NotCommitted::NotSent("this node does not lead".into()))?;
            let reply = leader.propose(now, plan).await?;
            self.deliver(reply)
        }
        .boxed()
    }

    fn read_barrier(&self) -> BoxFuture<'_, Result<LogIndex, NotCommitted>> {
        async move {
            if self.disconnected.load(Ordering::Relaxed) {
                return Err(NotCommitted::NotSent("no node responds".into()));
            }
            let index = self.log.view().applied();
            self.wait_applied(LogIndex(index.0 - 1)).await;
            Ok(index)
        }
        .boxed()
    }

    fn forward(&self, frame: Bytes, _within: Duration) -> BoxFuture<'_, Result<Bytes, NotCommitted>> {
        async move {
            let reachable = self.reachable_leader().filter(|_| !self.disconnected.load(Ordering::Relaxed));
            let (leader, intake) =
                reachable.ok_or_else(|| NotCommitted::NotSent("no leader is known".into()))?;
            self.forwarded.fetch_add(1, Ordering::Relaxed);
            let response = lease_commands::handle_frame(&intake, &*leader, &frame).await;
            self.deliver(response.unwrap())
        }
        .boxed()
    }

    fn wait_leader_change(&self, within: Duration) -> BoxFuture<'_, ()> {
        tokio::time::sleep(within.min(Duration::from_millis(5))).boxed()
    }

    fn status(&self) -> ClusterStatus {
        let node = |(place, (node, _)): (usize, &(Weak<Self>, Option<LeaseCommands>))| cluster::Node {
            id: place as u64 + 1,
            role: "follower".into(),
            reachable: self
                .is_leader()
                .then(|| node.upgrade().is_some_and(|node| !node.disconnected.load(Ordering::Relaxed))),
            ..cluster::Node::default()
        };
        let nodes = self.nodes.0.lock().unwrap().iter().enumerate().map(node).collect();
        ClusterStatus { node: self.node(), nodes, ..ClusterStatus::default() }
    }

    fn transfer_leadership(&self, _to: Option<NodeId>) -> BoxFuture<'_, Result<(), MembershipChangeError>> {
        refused()
    }

    fn remove_node(&self, _node: NodeId) -> BoxFuture<'_, Result<(), MembershipChangeError>> {
        refused()
    }
}

fn refused<T: Send + 'static>() -> BoxFuture<'static, Result<T, MembershipChangeError>> {
    async { Err(MembershipChangeError::Refused("this cluster stays as it is".into())) }.boxed()
}
