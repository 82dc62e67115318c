//! Returns the cluster status, and changes leadership and membership.

mod preferred_leader;
pub(super) mod problems;
mod summary;

use std::collections::BTreeMap;

use campanile_api::cluster::{
    AcceptClockRequest, Cluster, ClusterProblem, LedgerHead, TransferLeadershipRequest, UnfitNode,
};
use campanile_api::ledger::hex;
use campanile_api::problem::{Code, Problem};
use campanile_api::time::Rfc3339;
use campanile_core::machine::Machine;
use campanile_core::model::reply::Reply;
use campanile_core::primitives::id::NodeId;
use campanile_core::primitives::time::Span;
use campanile_core::recurrence::cron;
use campanile_raft::progress::is_slow;

use self::summary::Leadership;
use super::Service;
use super::audit::{ACCEPT_CLOCK, REMOVE_NODE, TRANSFER_LEADERSHIP};
use super::write::{Caller, WriteError, rejection_error};
use crate::alerting::cluster_refusals;
use crate::cluster::handle::{ClusterStatus, MembershipChangeError, detached};
use crate::cluster::peer::node_report::{self, FitnessReport, LeaderReport, NodeReport};
use crate::fitness::{self, Fitness};
use crate::progress::Progress;

/// Maximum difference between the time that an operator accepts and the clock. A larger one means that the clock has
/// jumped again.
const CLOCK_TOLERANCE: Span = Span::from_secs(10 * 60);

/// What all nodes say about themselves and each other.
struct ClusterSurvey {
    status: ClusterStatus,
    reports: BTreeMap<u64, NodeReport>,
    leadership: Leadership,
    /// The warnings about fitness and settings.
    warnings: Vec<String>,
}

impl Service {
    /// Returns what this node reports about itself to the others.
    pub(crate) fn node_report(&self) -> NodeReport {
        let secret_keys = self.secret_cipher.key_ids().map(str::to_owned).collect();
        let (cluster, status) = (self.cluster_handle(), self.cluster_handle().status());
        let fitness = cluster.fitness();
        let unfit = fitness.own.unfit();
        let repeated_delay = self.metrics.as_ref().and_then(|metrics| metrics.delays.repeated());
        let (stop, delay) = match cluster.progress().with_delay(status.node, repeated_delay) {
            Progress::OnTime => (None, None),
            Progress::Late(why) => (
                None,
                Some(
                    ClusterProblem::of_cluster(ClusterProblem::JOBS_LATE, "jobs start late".into())
                        .with_detail(&why),
                ),
            ),
            Progress::Stopped(why) => (Some(why), None),
        };
        let obstacle = || {
            let stops_jobs = unfit.filter(|unfit| unfit.cause.stops_jobs()).map(|unfit| unfit.detail.clone());
            stops_jobs.or_else(|| stop.clone()).or_else(|| self.disk.reason())
        };
        let settings = fitness.own.statement.as_ref().map(|own| own.settings.clone()).unwrap_or_default();
        let followers = status.nodes.iter().filter(|node| node.is_up()).map(|node| node.id).collect();
        let has_space =
            || self.disk.own_free().zip(self.disk.limit()).is_none_or(|(free, limit)| free >= limit);
        // Only the leader sends notifications.
        let notifier = self.notifier.as_ref().filter(|_| status.leader == Some(status.node));
        let refusals = notifier.map(|notifier| cluster_refusals(notifier, &cluster.state()));
        NodeReport {
            version: Some(env!("CARGO_PKG_VERSION").into()),
            free_disk: self.disk.own_free(),
            token_uses: self.token_uses.all(),
            secret_keys,
            leader: status.leader.map(|leader| leader.0),
            lead: (status.leader == Some(status.node))
                .then(|| LeaderReport { followers, obstacle: obstacle() }),
            wants_to_lead: cluster.is_preferred_leader()
                && !self.replica.stopping.is_cancelled()
                && has_space()
                && unfit.is_none()
                && !is_slow(cluster.latencies().write_latency)
                && obstacle().is_none(),
            fitness: FitnessReport { unfit: unfit.cloned(), settings },
            problems: [
                delay.into_iter().collect(),
                problems::local_problems(&status, &self.disk, self.now()),
                refusals.unwrap_or_default(),
            ]
            .concat(),
        }
    }

    /// Asks the other nodes, because only the leader knows who follows it.
    async fn survey(&self) -> ClusterSurvey {
        let cluster = self.cluster_handle();
        let (mut status, others) = tokio::join!(cluster.probed_status(), node_report::collect(&**cluster));
        let others = others.into_iter().filter_map(|(node, report)| Some((node.0, report?)));
        let reports: BTreeMap<u64, NodeReport> =
            others.chain([(status.node.0, self.node_report())]).collect();
        let leadership = add_reports(&mut status, &reports);
        let warnings = add_fitness(&mut status, &cluster.fitness());
        ClusterSurvey { status, reports, leadership, warnings }
    }

    /// Returns what is wrong with the cluster itself.
    pub(crate) async fn cluster_problems(&self) -> Vec<ClusterProblem> {
        let (survey, cluster) = (self.survey().await, self.cluster_handle());
        problems::cluster_problems(&survey, &cluster.state(), &cluster.fitness(), self.now())
    }

    /// Returns the members, the leader, and the progress of each node.
    pub async fn cluster(&self, machine: &Machine) -> Cluster {
        let survey = self.survey().await;
        let (fitness, now) = (self.cluster_handle().fitness(), self.now());
        let problems = problems::cluster_problems(&survey, machine, &fitness, now);
        let ClusterSurvey { status, leadership, mut warnings, .. } = survey;
        let (tolerates_failures, summary) = summary::summarize(&status.nodes, &leadership);
        warnings.extend(problems::status_warnings(&status, now));
        let is_warning = |kind: &str| {
            kind.ends_with("certificate")
                || [
                    ClusterProblem::LEDGER_MISMATCH,
                    ClusterProblem::NOTIFICATION_FAILED,
                    ClusterProblem::JOBS_LATE,
                ]
                .contains(&kind)
        };
        warnings.extend(problems.iter().filter(|it| is_warning(&it.kind)).map(|it| it.detail.clone()));
        warnings.extend(problems::full_tables(machine.shared_fills()));
        warnings.extend(self.secret_warnings(machine, &fitness));
        let (ledger, head) = (self.history_store().ledger(), self.history_store().ledger().head());
        Cluster {
            name: status.name,
            id: status.id,
            committing: summary::is_committing(&status.nodes, &leadership),
            summary,
            tolerates_failures,
            node: status.node.0,
            version: env!("CARGO_PKG_VERSION").into(),
            leader: status.leader.map(|node| node.0),
            term: status.term,
            epoch: machine.epoch().0,
            applied: machine.applied().0,
            last_log: status.last_log.0,
            clock: Rfc3339(machine.clock()),
            wall_clock: Rfc3339(now),
            tzdb_version: cron::tzdb_version(),
            format_version: machine.format_level().0,
            clock_ahead: status.clock_skew.is_too_far_ahead,
            quorum_offset_ms: status.clock_skew.offset_millis,
            schedules: machine.schedule_count() as u64,
            live_firings: machine.live_count() as u64,
            ledger: LedgerHead {
                position: head.position.map(|position| position.to_string()),
                hash: hex(&head.hash),
                rows: head.rows,
                floor: ledger.floor(),
            },
            nodes: status.nodes,
            warnings,
            problems,
        }
    }

    pub async fn transfer(
        &self,
        caller: &Caller,
        request: &TransferLeadershipRequest,
    ) -> Result<(), WriteError> {
        let is_leader = request.to.is_none_or(|to| NodeId(to) == self.cluster_handle().node());
        let recorded = self.recorded_entry(caller, TRANSFER_LEADERSHIP);
        if is_leader && recorded.is_some_and(|entry| entry.0 < self.cluster_handle().state().epoch().0) {
            // An earlier try of this request made this node the leader, but its response was lost.
            return Ok(());
        }
        let target = request.to.map(|node| format!("node {node}")).unwrap_or_default();
        // Afterwards this node cannot record anything, so only the check keeps a refusal out of the audit log.
        self.cluster_handle().check_transfer(request.to.map(NodeId)).map_err(failure)?;
        self.record_action(caller, TRANSFER_LEADERSHIP, &target).await?;
        self.cluster_handle().transfer_leadership(request.to.map(NodeId)).await.map_err(failure)
    }

    /// Accepts the clock of this node, the leader, although it moves the log's time far ahead.
    ///
    /// Fails with `conflict` if the clock differs from the time that the operator saw.
    pub async fn accept_clock(
        &self,
        caller: &Caller,
        request: &AcceptClockRequest,
    ) -> Result<(), WriteError> {
        let (now, accepted) = (self.now(), request.clock.0);
        if now.since(accepted).max(accepted.since(now)) > CLOCK_TOLERANCE {
            let detail = format!(
                "the clock of the leader shows {}, not {}: correct the clock that is wrong, or check again and repeat the \
                 command",
                Rfc3339(now),
                request.clock
            );
            return Err(Problem::new(Code::Conflict, detail).into());
        }
        if self.cluster_handle().jump().is_none() {
            return Ok(());
        }
        self.record_action(caller, ACCEPT_CLOCK, &request.clock.to_string()).await?;
        match self.cluster_handle().accept_clock(now).await.map_err(WriteError::NotCommitted)? {
            Some(Reply::Rejected(why)) => Err(rejection_error(why)),
            _ => Ok(()),
        }
    }

    /// Fails while the leader's clock is too far ahead of the log's time. Writes would get the old time.
    pub(super) fn check_clock_jump(&self) -> Result<(), Problem> {
        match self.cluster_handle().jump() {
            Some(jump) => Err(Problem::new(
                Code::NotReady,
                format!("the leader is not ready: {}", fitness::clock_jump(&jump)),
            )),
            None => Ok(()),
        }
    }

    pub async fn remove_node(&self, caller: &Caller, node: NodeId) -> Result<(), WriteError> {
        if !self.cluster_handle().status().nodes.iter().any(|member| member.id == node.0) {
            // An earlier try of this request may have removed the node, although its response was lost.
            let removed = self.recorded_entry(caller, REMOVE_NODE).is_some();
            return if removed { Ok(()) } else { Err(failure(MembershipChangeError::NoSuchNode(node))) };
        }
        self.cluster_handle().check_removal(node).map_err(failure)?;
        self.record_action(caller, REMOVE_NODE, &format!("node {node}")).await?;
        self.cluster_handle().remove_node(node).await.map_err(failure)
    }
}

/// Adds what the nodes have reported to the status, and returns whether firings are committed.
fn add_reports(status: &mut ClusterStatus, reports: &BTreeMap<u64, NodeReport>) -> Leadership {
    let lead = status.leader.and_then(|leader| reports.get(&leader.0)?.lead.as_ref());
    for node in &mut status.nodes {
        node.free_disk_bytes = reports.get(&node.id).and_then(|report| report.free_disk);
        node.version = reports.get(&node.id).and_then(|report| report.version.clone());
        let has_moved = node.id == status.node.0 && status.address_change.is_some();
        if has_moved || node.is_up() && lead.is_some_and(|lead| !lead.followers.contains(&node.id)) {
            node.problem = Some(detached());
        }
    }
    // If the named leader has responded too, its own report decides whether it still leads, and whether it commits.
    let leads = |leader: &u64| reports.get(leader).is_none_or(|report| report.leader == Some(*leader));
    let named = reports.values().filter_map(|report| report.leader).find(leads);
    let Some(leader) = status.leader.map(|leader| leader.0).or(named) else { return Leadership::NoLeader };
    match reports.get(&leader).and_then(|report| report.lead.as_ref()?.obstacle.clone()) {
        Some(obstacle) => Leadership::Blocked(obstacle),
        None if status.leader.is_some() => Leadership::Commits,
        None => Leadership::CommitsElsewhere(leader),
    }
}

/// Adds to each node why it is not ready and in which settings it differs. Returns the same as warnings.
fn add_fitness(status: &mut ClusterStatus, fitness: &Fitness) -> Vec<String> {
    let (mut warnings, differences) = (Vec::new(), fitness.differences());
    for node in &mut status.nodes {
        let id = NodeId(node.id);
        let unfit = fitness.node(id).and_then(|it| it.unfit()).filter(|_| node.reachable != Some(false));
        warnings.extend(unfit.map(|unfit| format!("node {id} is not ready: {}", unfit.detail)));
        node.unfit = unfit.map(|unfit| UnfitNode::new(unfit.cause.as_str(), &unfit.detail));
        let own = differences.iter().filter(|difference| difference.nodes.contains(&id));
        node.differing_settings = own.flat_map(|difference| difference.settings.clone()).collect();
    }
    // A node that joins is not among the members that it knows.
    let joining = fitness.own.unfit().filter(|_| status.nodes.iter().all(|node| node.id != status.node.0));
    warnings.extend(joining.map(|unfit| format!("node {} is not ready: {}", status.node, unfit.detail)));
    warnings.extend(differences.iter().map(ToString::to_string));
    warnings
}

fn failure(failure: MembershipChangeError) -> WriteError {
    match failure {
        MembershipChangeError::Undone(error) => WriteError::NotCommitted(error),
        MembershipChangeError::NoSuchNode(node) => {
            Problem::not_found(format!("there is no node {node}")).into()
        }
        MembershipChangeError::Refused(why) => Problem::new(Code::Conflict, why).into(),
    }
}
