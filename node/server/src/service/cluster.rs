//! Returns the cluster status, and changes leadership and membership.

mod summary;

use campanile_core::cron;
use campanile_core::id::NodeId;
use campanile_core::machine::Machine;
use campanile_core::reply::Reply;
use campanile_core::time::Span;

use super::audit::{ACCEPT_CLOCK, REMOVE_NODE, TRANSFER_LEADERSHIP};
use super::write::{Caller, WriteError, rejection_error};
use super::{Service, cluster_warnings};
use crate::cluster_handle::MembershipChangeError;
use crate::peer::node_report::{self, NodeReport};
use crate::peer::probe;
use campanile_api::cluster::{AcceptClockRequest, Cluster, LedgerHead, TransferLeadershipRequest};
use campanile_api::ledger::hex;
use campanile_api::problem::{Code, Problem};
use campanile_api::time::Rfc3339;

/// Maximum difference between the time that an operator accepts and the clock. A larger one means that the clock has
/// jumped again.
const SEEN_WITHIN: Span = Span::from_secs(10 * 60);

impl Service {
    /// Returns what this node reports about itself to the others.
    pub(crate) fn node_report(&self) -> NodeReport {
        let secret_keys = self.secret_cipher.key_ids().map(str::to_owned).collect();
        NodeReport { free_disk: self.disk.own_free(), secret_keys }
    }

    /// Returns the members, the leader, and the progress of each node. Only the leader knows whether each node is
    /// reachable, so another node probes them.
    pub async fn cluster(&self, machine: &Machine) -> Cluster {
        let (mut status, now) = (self.cluster_handle().status(), self.now());
        let probe = async {
            let is_known =
                status.leader.is_some() && status.nodes.iter().all(|node| node.reachable.is_some());
            if is_known {
                return None;
            }
            let missing = probe::unreachable_nodes(&status.nodes, status.node.0, &self.peer_probe).await;
            Some(missing.into_iter().map(|node| node.id).collect::<Vec<u64>>())
        };
        let (missing, reports) = tokio::join!(probe, node_report::collect(&**self.cluster_handle()));
        for node in &mut status.nodes {
            if let Some(missing) = &missing {
                node.reachable = Some(!missing.contains(&node.id));
            }
            let report =
                reports.iter().find(|(id, _)| id.0 == node.id).and_then(|(_, report)| report.as_ref());
            let is_own = node.id == status.node.0;
            node.free_disk_bytes =
                if is_own { self.disk.own_free() } else { report.and_then(|it| it.free_disk) };
        }
        let (tolerates_failures, summary) = summary::of(&status.nodes, status.leader.is_some());
        let mut warnings = cluster_warnings::of(&status, machine.clock(), now);
        warnings.extend(self.secret_warnings(machine));
        warnings.extend(super::namespace_check::open_queues(machine, now));
        let (ledger, head) = (self.history_store().ledger(), self.history_store().ledger().head());
        Cluster {
            name: status.name,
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
        }
    }

    /// Transfers the leadership.
    ///
    /// # Errors
    /// Fails if the leadership was not transferred.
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
        self.record_action(caller, TRANSFER_LEADERSHIP, &target).await?;
        self.cluster_handle().transfer_leadership(request.to.map(NodeId)).await.map_err(failure)
    }

    /// Accepts the clock of this node, the leader, although it moves the log's time far ahead.
    ///
    /// # Errors
    /// `conflict` if the clock differs from the time that the operator saw.
    pub async fn accept_clock(
        &self,
        caller: &Caller,
        request: &AcceptClockRequest,
    ) -> Result<(), WriteError> {
        let (now, accepted) = (self.now(), request.clock.0);
        if now.since(accepted).max(accepted.since(now)) > SEEN_WITHIN {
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
    pub(super) fn refuse_jump(&self) -> Result<(), Problem> {
        match self.cluster_handle().jump() {
            Some(jump) => Err(Problem::new(Code::NotReady, cluster_warnings::clock_jump(&jump))),
            None => Ok(()),
        }
    }

    /// Removes a node.
    ///
    /// # Errors
    /// Fails if the node was not removed.
    pub async fn remove_node(&self, caller: &Caller, node: NodeId) -> Result<(), WriteError> {
        if !self.cluster_handle().status().nodes.iter().any(|member| member.id == node.0) {
            // An earlier try of this request may have removed the node, although its response was lost.
            let removed = self.recorded_entry(caller, REMOVE_NODE).is_some();
            return if removed { Ok(()) } else { Err(failure(MembershipChangeError::NoSuchNode(node))) };
        }
        self.record_action(caller, REMOVE_NODE, &format!("node {node}")).await?;
        self.cluster_handle().remove_node(node).await.map_err(failure)
    }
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
