//! Protects the schedules of an application from its older replicas, and from other applications.

use std::sync::Arc;

use campanile_core::command::{ClaimDeployment, Operation};
use campanile_core::deployment::DeploymentId;
use campanile_core::format::{Needs, Since};
use campanile_core::machine::Machine;
use campanile_core::reply::Reply;
use campanile_core::time::Timestamp;
use sha2::{Digest, Sha256};

use crate::service::Service;
use crate::service::schedules::unexpected;
use crate::service::write::{Caller, PlanOutcome, PlanWithService, WriteError, rejection_error};
use campanile_api::apply::ApplyParams;
use campanile_api::deployment::{DeploymentClaim, DeploymentStatus};
use campanile_api::problem::{Code, Problem};

impl Service {
    /// Claims that a deployment runs.
    pub async fn claim_deployment(
        self: &Arc<Self>,
        caller: &Caller,
        deployment: DeploymentId,
        claim: &DeploymentClaim,
    ) -> Result<DeploymentStatus, WriteError> {
        let command = ClaimDeployment {
            force: claim.force,
            ..self.claim_of(caller, &deployment, claim.process.as_deref())
        };
        let current = self.commit_claim(caller, command).await?;
        let machine = self.cluster.state();
        let alone = machine
            .running_deployments(&deployment.application, machine.clock())
            .all(|id| *id == *deployment.id);
        Ok(DeploymentStatus { current, alone })
    }

    /// Gives up the claim of a process.
    pub async fn end_claim(
        self: &Arc<Self>,
        caller: &Caller,
        deployment: DeploymentId,
        process: &str,
    ) -> Result<(), WriteError> {
        let command =
            ClaimDeployment { has_stopped: Since(true), ..self.claim_of(caller, &deployment, Some(process)) };
        if command.process.0.is_some() {
            self.commit_claim(caller, command).await?;
        }
        Ok(())
    }

    /// Before format version 6, no process has a claim of its own.
    fn claim_of(&self, caller: &Caller, deployment: &DeploymentId, process: Option<&str>) -> ClaimDeployment {
        let process = process.filter(|_| self.cluster.state().format_level().0 >= 6);
        ClaimDeployment {
            deployment: deployment.clone(),
            force: false,
            process: Since(
                process
                    .map(|name| u64::from_be_bytes(*Sha256::digest(name).first_chunk().expect("32 bytes"))),
            ),
            has_stopped: Since(false),
            // A claim can be repeated, so its reply is not kept.
            request: caller.request_without_key(),
            needs: Needs,
        }
    }

    async fn commit_claim(
        self: &Arc<Self>,
        caller: &Caller,
        claim: ClaimDeployment,
    ) -> Result<bool, WriteError> {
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
    let Some(deployment) = order.deployment.as_ref().filter(|_| order.only.is_none()) else {
        return Ok(());
    };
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
