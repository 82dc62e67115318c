//! Protects the schedules of an application from its older replicas, and from other applications.

use std::sync::Arc;

use campanile_core::command::{ClaimDeployment, Operation};
use campanile_core::deployment::DeploymentId;
use campanile_core::format::Needs;
use campanile_core::machine::Machine;
use campanile_core::reply::Reply;
use campanile_core::time::Timestamp;

use crate::service::Service;
use crate::service::schedules::unexpected;
use crate::service::write::{Caller, PlanOutcome, PlanWithService, WriteError, rejection_error};
use campanile_api::apply::ApplyParams;
use campanile_api::problem::{Code, Problem};

impl Service {
    /// Claims that a deployment runs. Returns `false` if a newer one does.
    ///
    /// # Errors
    /// As [`Service::write`].
    pub async fn claim_deployment(
        self: &Arc<Self>,
        caller: &Caller,
        deployment: DeploymentId,
        force: bool,
    ) -> Result<bool, WriteError> {
        // A claim can be repeated, so its reply is not kept.
        let claim =
            ClaimDeployment { deployment, force, request: caller.request_without_key(), needs: Needs };
        let plan: PlanWithService = Arc::new(move |_, _, _, _| {
            PlanOutcome::Propose(Box::new(Operation::ClaimDeployment(claim.clone())))
        });
        match self.write_planned(caller, plan, true, rejection_error).await? {
            Reply::Changed(is_current) => Ok(is_current),
            other => Err(unexpected(&other)),
        }
    }
}

/// Refuses the set of a deployment if a newer one runs, or if a schedule has another value in the prune label.
pub(super) fn check_deployment(
    machine: &Machine,
    order: &ApplyParams,
    now: Timestamp,
) -> Result<(), Problem> {
    let Some(deployment) = &order.deployment else { return Ok(()) };
    if machine.is_superseded(deployment, now) {
        let detail = format!("a newer deployment of {} runs, so nothing was changed", deployment.application);
        return Err(Problem::new(Code::VersionConflict, detail));
    }
    let Some((key, own)) = &order.prune else { return Ok(()) };
    let foreign = order.schedules.iter().find_map(|(name, _)| {
        Some((name, machine.named(name)?.definition.about.labels.get(key).filter(|owner| *owner != own)?))
    });
    foreign.map_or(Ok(()), |(name, owner)| {
        let detail = format!(
            "{name} belongs to {key}={owner}, so nothing was changed: use another name or namespace, or delete that schedule"
        );
        Err(Problem::new(Code::Conflict, detail))
    })
}
