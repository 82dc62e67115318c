//! Lists the leases of a worker's session, and takes back those whose jobs the worker has not started.
//!
//! | the attempt | a requeue |
//! |---|---|
//! | runs | returns the firing to its queue |
//! | has ended, and its firing has failed for it | runs the firing again if it can still start, and corrects the record |
//! | has ended otherwise | corrects the record |
//!
//! The correction comes last, because it takes the lease off the list. Until then, the worker repeats its request.

use std::sync::Arc;

use campanile_api::lease::{SessionLease, SessionLeases, SettleResponse};
use campanile_api::lease_id::LeaseId;
use campanile_api::problem::Problem;
use campanile_core::machine::command::SettleAttempt;
use campanile_core::model::attempt::{AttemptReport, AttemptResult};
use campanile_core::model::definition::Overlap;
use campanile_core::model::firing::FiringResult;
use campanile_core::model::reply::SettleResult;
use campanile_core::plan::FiringOverrides;
use campanile_core::primitives::format::Since;
use campanile_core::primitives::id::{FencingToken, MAX_LEASES_PER_ENTRY, SessionId};

use super::Leases;
use crate::history::NamespaceFilter;
use crate::service::firing_commands::{RerunOptions, is_firing_specific};
use crate::service::lease_lookup::leased;
use crate::service::write::{Caller, WriteError};
use crate::service::{Consistency, Service};

impl Leases {
    /// Returns the leases of a session that have no report, from the state of this node.
    ///
    /// Fails with `no_quorum` if this node is cut off, so that the worker asks another one.
    pub async fn of_session(&self, session: SessionId) -> Result<SessionLeases, Problem> {
        let consistency = match self.replica.cluster.has_lost_quorum() {
            true => Consistency::Linearizable,
            false => Consistency::Stale,
        };
        let machine = self.replica.read(consistency).await?;
        let mut list = SessionLeases::default();
        list.complete_through = FencingToken::of(machine.applied(), MAX_LEASES_PER_ENTRY - 1).0;
        for (firing, attempt) in machine.leases_of(session) {
            let mut listed = SessionLease::default();
            listed.lease = LeaseId { firing, attempt }.to_string();
            list.leases.push(listed);
        }
        Ok(list)
    }
}

impl Service {
    /// Takes back a lease whose job the worker has not started, and never will. Call it on the leader.
    ///
    /// Fails with `lease_lost` if that does not change the result of its firing.
    pub async fn requeue(
        self: &Arc<Self>,
        caller: &Caller,
        lease: LeaseId,
    ) -> Result<SettleResponse, WriteError> {
        let (result, sent_at) = (AttemptResult::NotSent, self.now());
        let error = "the job did not start, because its lease did not reach the worker in time, or an earlier run was still there";
        let report =
            AttemptReport { never_arrived: Since(true), ..AttemptReport::new(result, sent_at, error) };
        let late = SettleAttempt::new(lease.firing, lease.attempt, report);
        leased(&self.replica, lease).await?;
        let mut reply =
            self.leases.commit_report(SettleAttempt { is_requeue: Since(true), ..late.clone() }).await?;
        if reply.is_err() && self.cluster_handle().state().is_unreported(lease.firing, lease.attempt) {
            let has_rerun = self.start_again(caller, lease).await?;
            reply = self.leases.commit_report(late).await?;
            if has_rerun {
                // Another request may have corrected the record first, but an error would say that this one did nothing.
                reply = reply.or(Ok(SettleResult::End(FiringResult::Failed)));
            }
        }
        Ok(self.leases.settle_response(lease, result, false, reply).await?)
    }

    /// Runs a firing again that has failed without having started, if it still can. Returns true if it does.
    async fn start_again(self: &Arc<Self>, caller: &Caller, lease: LeaseId) -> Result<bool, WriteError> {
        let machine = self.cluster_handle().state();
        let Some(schedule) = machine.schedule(lease.firing.uid) else { return Ok(false) };
        // It was admitted before, so it is not skipped now. Nor does it replace a newer run.
        let overlap = match schedule.definition.policy.overlap {
            Overlap::Allow | Overlap::Auto(_) => None,
            _ => Some(Overlap::QueueAll),
        };
        let options = RerunOptions {
            overrides: FiringOverrides { overlap, ..FiringOverrides::default() },
            ignore_upstream: true,
            namespaces: NamespaceFilter::default(),
            unstarted: Some(lease.attempt),
            ..RerunOptions::default()
        };
        match self.rerun(&caller.for_step("rerun"), lease.firing, options).await {
            // It stays a dead letter, whose error then says that it did not start.
            Err(WriteError::Problem(problem)) if is_firing_specific(problem.code) => Ok(false),
            started => started.map(|_| true),
        }
    }
}
