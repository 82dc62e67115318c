//! Implements [`ClusterHandle`] with Raft.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use campanile_core::machine::Machine;
use campanile_core::machine::command::{Operation, Tick};
use campanile_core::model::reply::Reply;
use campanile_core::primitives::id::{LogIndex, NodeId};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::query;
use campanile_raft::consistency::ConsistencyReport;
use campanile_raft::progress::is_slow;
use campanile_raft::runtime::watch;
use campanile_raft::tls::CertificateStore;
use campanile_raft::{Absence, Consensus, Member, MembershipError, Proposer, TransferProgress};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;

use super::clock_skew::ClockSkewMonitor;
use super::fitness_view::FitnessView;
use crate::clock::skew::ClockJump;
use crate::cluster::handle::{
    ClusterHandle, ClusterStatus, Leader, MembershipChangeError, NotCommitted, Plan, detached,
};
use crate::fitness::{Fitness, Statement};
use crate::progress::{self, Backlog, Progress};
use crate::service::restore::WriteGate;
use campanile_api::cluster::{Node, NodeProblem, SnapshotTransfer, StateCheck};
use campanile_api::time::Rfc3339;

/// How long a probe waits for a node.
const PROBE_TIMEOUT: Duration = Duration::from_millis(800);

/// The cluster as the services see it, backed by consensus.
pub(super) struct RaftCluster {
    name: String,
    consensus: Consensus,
    proposer: watch::Receiver<Option<Proposer>>,
    clocks: ClockSkewMonitor,
    fitness: FitnessView,
    writes: WriteGate,
    api_certificate: Option<Arc<CertificateStore>>,
    is_preferred_leader: bool,
}

impl RaftCluster {
    pub(super) fn new(
        name: String,
        consensus: Consensus,
        clocks: ClockSkewMonitor,
        own: Statement,
        writes: WriteGate,
    ) -> Self {
        let (proposer, fitness) =
            (consensus.proposer(), FitnessView::new(consensus.clone(), clocks.clone(), own));
        Self {
            name,
            consensus,
            proposer,
            clocks,
            fitness,
            writes,
            api_certificate: None,
            is_preferred_leader: false,
        }
    }

    /// Lets this node ask for the leadership.
    pub(super) fn with_preferred_leader(self, is_preferred_leader: bool) -> Self {
        Self { is_preferred_leader, ..self }
    }

    /// Reports in the status when this certificate expires.
    pub(super) fn with_api_certificate(self, api_certificate: Option<Arc<CertificateStore>>) -> Self {
        Self { api_certificate, ..self }
    }

    fn leadership(&self) -> Option<Proposer> {
        self.proposer.borrow().clone()
    }

    /// Returns a value that changes when another node becomes leader.
    fn leader_identity(&self) -> (Option<NodeId>, u64, bool) {
        (self.consensus.leader().map(|(node, _)| node), self.consensus.machine().epoch().0, self.is_leader())
    }

    fn transfer_target(&self, to: Option<NodeId>) -> Result<NodeId, MembershipChangeError> {
        let no_voter = || MembershipChangeError::Refused("there is no other reachable voter".into());
        to.or_else(|| self.successor()).ok_or_else(no_voter)
    }

    /// Returns the voter that lags least, among the fittest ones that respond.
    fn successor(&self) -> Option<NodeId> {
        let (status, fitness) = (self.consensus.status(), self.fitness());
        let order = |member: &Member| fitness.order_of_succession(member.node);
        let mut members: Vec<&Member> = status.members.iter().collect();
        members.sort_by_key(|member| order(member));
        members.into_iter().find_map(|best| status.successor(|member| order(member) == order(best)))
    }
}

impl ClusterHandle for RaftCluster {
    fn node(&self) -> NodeId {
        self.consensus.node()
    }

    fn wait_applied(&self, index: LogIndex) -> BoxFuture<'_, ()> {
        self.consensus.wait_applied_after(index).map(|_| ()).boxed()
    }

    fn state(&self) -> Arc<Machine> {
        self.consensus.machine()
    }

    fn raises_format(&self) -> bool {
        true
    }

    fn is_leader(&self) -> bool {
        self.proposer.borrow().is_some()
    }

    fn has_majority(&self) -> bool {
        self.consensus.leader_with_quorum().is_some()
    }

    fn has_lost_quorum(&self) -> bool {
        self.consensus.has_lost_quorum()
    }

    fn is_removed(&self) -> bool {
        self.consensus.is_removed()
    }

    fn leader(&self) -> Option<Leader> {
        self.consensus.leader().map(|(node, peer)| Leader { node, api_address: peer.api_address })
    }

    fn propose(&self, now: Timestamp, plan: Plan) -> BoxFuture<'_, Result<Option<Reply>, NotCommitted>> {
        async move {
            // Keep this until the log has replied, because a restore waits for writes in flight.
            let _open = self.writes.enter().await?;
            let leader =
                self.leadership().ok_or_else(|| NotCommitted::NotSent("this node does not lead".into()))?;
            Ok(leader.propose(now, plan).await?)
        }
        .boxed()
    }

    fn read_barrier(&self) -> BoxFuture<'_, Result<LogIndex, NotCommitted>> {
        let barrier = self.consensus.read_barrier();
        async move { barrier.await.map_err(|error| NotCommitted::NotSent(error.to_string())) }.boxed()
    }

    fn forward(&self, frame: Bytes, within: Duration) -> BoxFuture<'_, Result<Bytes, NotCommitted>> {
        async move { Ok(self.consensus.forward(frame, within).await?) }.boxed()
    }

    fn send_to(
        &self,
        node: NodeId,
        frame: Bytes,
        within: Duration,
    ) -> BoxFuture<'_, Result<Bytes, NotCommitted>> {
        async move { Ok(self.consensus.send_to(node, frame, within).await?) }.boxed()
    }

    fn wait_leader_change(&self, within: Duration) -> BoxFuture<'_, ()> {
        async move {
            let before = self.leader_identity();
            let mut proposer = self.proposer.clone();
            let mut applied = self.consensus.changes();
            let changed = async {
                // A new leader is visible by its `LeaderEpoch` entry, or because this node leads.
                while self.leader_identity() == before {
                    tokio::select! {
                        biased;
                        _ = proposer.changed() => {}
                        _ = applied.changed() => {}
                    }
                }
            };
            // A timeout is fine: the caller then sees that the leader is the same.
            let _ = tokio::time::timeout(within, changed).await;
        }
        .boxed()
    }

    fn status(&self) -> ClusterStatus {
        let status = self.consensus.status();
        let (itself, leader) = (status.node, status.leader_with_quorum);
        let (leads, now) = (leader == Some(itself), self.clocks.now());
        // A leader's heartbeats are more recent than its last probe, so a response to them overrides an absence.
        let absence = |member: &Member| {
            member
                .absence
                .clone()
                .filter(|(why, _)| !leads || member.answers() != Some(true) || *why == Absence::Reverted)
        };
        let consistency = self.consensus.consistency();
        let node = |member: &Member| Node {
            id: member.node.0,
            peer_address: member.peer.peer_address.clone(),
            api_address: member.peer.api_address.clone(),
            role: role(member, leader).to_owned(),
            reachable: match member.answers() {
                _ if member.node == itself => Some(true),
                // A node that has not responded to this leader yet was down before its election.
                None if leads => Some(false),
                answers => answers,
            },
            problem: absence(member)
                .map(|(why, lasts)| problem(&why, now - Span::from_millis(millis(lasts)))),
            round_trip_ms: member.round_trip.map(millis),
            lag: member.lag,
            clock_offset_ms: if member.node == itself { Some(0) } else { member.clock_offset_millis },
            tzdb_version: member.tzdb_version.as_deref().map(str::to_owned),
            max_format_version: member.max_format_version.map(|level| level.0),
            certificate_expires_at: Rfc3339::known(member.certificate_expires_at),
            snapshot_transfer: member.snapshot_transfer.map(snapshot_transfer),
            state_check: consistency
                .states
                .get(&member.node)
                .map(|it| StateCheck::new(it.index.0, it.is_equal)),
            ..Node::default()
        };
        ClusterStatus {
            unsound_snapshot: self.consensus.unsound_snapshot(),
            address_change: status.address_change.clone(),
            name: self.name.clone(),
            id: status.cluster.map(|id| id.to_string()),
            max_round_trip: Some(status.max_round_trip),
            node: itself,
            leader,
            term: status.term.0,
            last_log: status.last_log,
            nodes: status.members.iter().map(node).collect(),
            consistency,
            clock_skew: self.clocks.skew(),
            max_clock_ahead: self.clocks.policy().max_ahead,
            // A node that lags behind has an old log time.
            jump: self.clocks.jump().filter(|_| status.is_current()),
            api_certificate_expires_at: self.api_certificate.as_ref().map(|store| store.expires_at()),
            renew_api_certificate_by: self.api_certificate.as_ref().map(|store| store.renew_by()),
            renew_certificate_by: self.consensus.renew_certificate_by(),
            expires_with_ca: self.consensus.expires_with_ca(),
        }
    }

    fn probed_status(&self) -> BoxFuture<'_, ClusterStatus> {
        async move {
            let known = self.status();
            if known.leader == Some(known.node) && known.nodes.iter().all(Node::is_up) {
                return known;
            }
            self.consensus.poll_peers(PROBE_TIMEOUT).await;
            let mut status = self.status();
            let leads = status.leader == Some(status.node);
            for node in &mut status.nodes {
                let is_silent = leads && node.reachable == Some(false);
                node.reachable = Some(node.problem.is_none());
                if is_silent && node.problem.is_none() {
                    node.problem = Some(detached());
                }
            }
            status
        }
        .boxed()
    }

    fn compare_replicas(&self) -> BoxFuture<'_, ConsistencyReport> {
        self.consensus.compare_replicas()
    }

    fn fitness(&self) -> Arc<Fitness> {
        self.fitness.get()
    }

    fn record_statement(&self, node: NodeId, statement: Option<Statement>) {
        self.fitness.record(node, statement);
    }

    fn progress(&self) -> Progress {
        let status = self.consensus.status();
        if status.leader != Some(status.node) {
            return Progress::OnTime;
        }
        let state = self.state();
        let due = if status.is_current() { query::next_due(&state) } else { None };
        let overdue =
            progress::overdue(due, state.clock(), self.clocks.now(), self.clocks.policy().tolerance());
        let slow =
            status.members.iter().filter(|it| it.voter && it.absence.is_none() && is_slow(it.write_latency));
        let slow_disks = slow.map(|member| (member.node, member.write_latency)).collect();
        Backlog { has_epoch: self.is_leader(), log: self.latencies(), overdue, slow_disks }.progress()
    }

    fn latencies(&self) -> campanile_raft::Progress {
        self.consensus.progress()
    }

    fn is_preferred_leader(&self) -> bool {
        self.is_preferred_leader
    }

    fn transfer_leadership(&self, to: Option<NodeId>) -> BoxFuture<'_, Result<(), MembershipChangeError>> {
        async move { self.consensus.transfer(self.transfer_target(to)?).await.map_err(change_failure) }
            .boxed()
    }

    fn check_transfer(&self, to: Option<NodeId>) -> Result<(), MembershipChangeError> {
        self.consensus.check_transfer(self.transfer_target(to)?).map_err(change_failure)
    }

    fn check_removal(&self, node: NodeId) -> Result<(), MembershipChangeError> {
        self.consensus.check_removal(node).map_err(change_failure)
    }

    fn jump(&self) -> Option<ClockJump> {
        self.clocks.jump()
    }

    fn accept_clock(&self, now: Timestamp) -> BoxFuture<'_, Result<Option<Reply>, NotCommitted>> {
        async move {
            let leader =
                self.leadership().ok_or_else(|| NotCommitted::NotSent("this node does not lead".into()))?;
            let tick = |_: Timestamp, _: &Machine| Some(Operation::Tick(Tick::default()));
            Ok(leader.propose_accepted(now, tick).await?)
        }
        .boxed()
    }

    fn remove_node(&self, node: NodeId) -> BoxFuture<'_, Result<(), MembershipChangeError>> {
        async move { self.consensus.remove_node(node).await.map_err(change_failure) }.boxed()
    }
}

fn problem(absence: &Absence, since: Timestamp) -> NodeProblem {
    let kind = match absence {
        Absence::Down(_) => "down",
        Absence::Starting => "starting",
        Absence::Empty => "empty",
        Absence::Foreign(_) => "foreign",
        Absence::Reverted => "reverted",
    };
    NodeProblem { kind: kind.into(), detail: absence.to_string(), since: Some(Rfc3339(since)) }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

fn snapshot_transfer(progress: TransferProgress) -> SnapshotTransfer {
    let mut transfer = SnapshotTransfer::default();
    transfer.sent_bytes = progress.sent_bytes;
    transfer.total_bytes = progress.total_bytes;
    transfer.bytes_per_second = progress.bytes_per_second;
    transfer.remaining_seconds = progress.remaining().map(|remaining| remaining.as_secs());
    transfer
}

fn role(member: &Member, leader: Option<NodeId>) -> &'static str {
    match member.voter {
        _ if leader == Some(member.node) => "leader",
        true => "follower",
        false => "learner",
    }
}

fn change_failure(error: MembershipError) -> MembershipChangeError {
    match error {
        MembershipError::NotLeader => NotCommitted::NotSent(error.to_string()).into(),
        MembershipError::NoSuchNode(node) => MembershipChangeError::NoSuchNode(node),
        MembershipError::Failed(why) => MembershipChangeError::Refused(why),
        MembershipError::Unknown(why) => NotCommitted::Unknown(why).into(),
    }
}
