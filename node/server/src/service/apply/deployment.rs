//! Protects the schedules of an application from its older replicas, and from other applications.
//!
//! While two deployments of an application run, the cluster cannot tell a rollout from replicas that differ
//! permanently, such as one with a job disabled. So a job runs for as long as either declares it: the newer deployment
//! stops it only when it is alone, and the older one restarts it.

use std::sync::Arc;

use campanile_api::apply::{ApplyParams, PartialApply};
use campanile_api::deployment::{DeploymentClaim, DeploymentStatus};
use campanile_api::problem::{Code, Problem};
use campanile_api::schedule::Warning;
use campanile_core::machine::Machine;
use campanile_core::machine::command::{ClaimDeployment, Operation};
use campanile_core::model::definition::{Definition, ScheduleName};
use campanile_core::model::reply::{Change, Reply};
use campanile_core::model::task::is_task;
use campanile_core::primitives::format::{Needs, Since};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::state::deployment::DeploymentId;
use sha2::{Digest, Sha256};

use crate::service::Service;
use crate::service::dry_run::change;
use crate::service::schedules::unexpected;
use crate::service::write::{Caller, PlanOutcome, PlanWithService, WriteError, rejection_error};
use campanile_api::lint::warning;

const WARNING_CODE: &str = "other_deployment";
const REMEDY: &str = "unless a rollout is in progress, give all replicas the same definitions, and each application its own name";

impl Service {
    /// Claims that a deployment runs.
    pub async fn claim_deployment(
        self: &Arc<Self>,
        caller: &Caller,
        deployment: DeploymentId,
        claim: &DeploymentClaim,
        ttl: Option<Span>,
    ) -> Result<DeploymentStatus, WriteError> {
        let command = ClaimDeployment {
            force: claim.force,
            ttl: Since(ttl),
            ..self.new_claim(caller, &deployment, claim.process.as_deref())
        };
        let current = self.commit_claim(caller, command).await?;
        let machine = self.cluster.state();
        let alone = machine
            .running_deployments(&deployment.application, machine.clock())
            .all(|id| *id == *deployment.id);
        let generation = claim.process.as_ref().and(machine.deployment_generation(&deployment.application));
        Ok(DeploymentStatus { current, alone, generation: generation.map(|index| index.0) })
    }

    /// Keeps the stored times of the schedules whose next run the set would postpone after an earlier edit, while another
    /// deployment runs. Otherwise replicas that each compute their own time could postpone the run forever.
    pub(super) fn keep_next_runs(&self, machine: &Machine, params: &mut ApplyParams) -> Vec<Warning> {
        let now = self.now().max(machine.clock());
        let mut warnings = Vec::new();
        if params.only.is_some() || !must_wait(machine, params, now) {
            return warnings;
        }
        for (index, (name, definition)) in params.schedules.iter_mut().enumerate() {
            let Some(stored) = machine.named(name) else { continue };
            let is_edited_since_last_run = stored.revision.0 > 1 && stored.watermark <= stored.updated_at;
            if !is_edited_since_last_run || !stored.is_active() || stored.definition.specs == definition.specs
            {
                continue;
            }
            let next_run = |it: &Definition| Some(self.series(machine, it).ok()?.next(now)?.at);
            if next_run(&stored.definition).zip(next_run(definition)).is_some_and(|(old, new)| old < new) {
                Arc::make_mut(definition).specs = stored.definition.specs.clone();
                warnings.push(postponed(name, &format!("/schedules/{index}"), "moved to a later time"));
            }
        }
        warnings
    }

    /// Gives up the claim of a process.
    pub async fn end_claim(
        self: &Arc<Self>,
        caller: &Caller,
        deployment: DeploymentId,
        process: &str,
    ) -> Result<(), WriteError> {
        let command = ClaimDeployment {
            has_stopped: Since(true),
            ..self.new_claim(caller, &deployment, Some(process))
        };
        if command.process.0.is_some() {
            self.commit_claim(caller, command).await?;
        }
        Ok(())
    }

    /// Builds a claim.
    fn new_claim(
        &self,
        caller: &Caller,
        deployment: &DeploymentId,
        process: Option<&str>,
    ) -> ClaimDeployment {
        ClaimDeployment {
            deployment: deployment.clone(),
            force: false,
            process: Since(
                process
                    .map(|name| u64::from_be_bytes(*Sha256::digest(name).first_chunk().expect("32 bytes"))),
            ),
            has_stopped: Since(false),
            ttl: Since(None),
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
    params: &ApplyParams,
    now: Timestamp,
) -> Result<(), Problem> {
    if params.only.is_some() {
        return Ok(());
    }
    if let Some(deployment) = params.deployment.as_ref().filter(|it| machine.is_superseded(it, now)) {
        let detail = format!("a newer deployment of {} runs, so nothing was changed", deployment.application);
        return Err(Problem::new(Code::VersionConflict, detail));
    }
    let Some((key, own)) = &params.prune else { return Ok(()) };
    let foreign = params.schedules.iter().find_map(|(name, _)| {
        Some((name, machine.named(name)?.definition.about.labels.get(key).filter(|owner| *owner != own)?))
    });
    foreign.map_or(Ok(()), |(name, owner)| {
        let relabel = match params.deployment {
            Some(_) => String::new(),
            None => format!("; to take it over, run `campanile schedule edit {name} --label {key}={own}` first"),
        };
        let detail = format!(
            "{name} belongs to {key}={owner}, so nothing was changed: use another name or namespace, or delete that schedule{relabel}"
        );
        Err(Problem::new(Code::Conflict, detail))
    })
}

/// Returns true if the set must not delete or pause a schedule yet.
pub(super) fn must_wait(machine: &Machine, params: &ApplyParams, now: Timestamp) -> bool {
    params.deployment.as_ref().is_some_and(|own| machine.can_wait_for_another(own, now))
}

/// Returns what a set does to one of its schedules.
pub(super) fn change_by(
    machine: &Machine,
    params: &ApplyParams,
    name: &ScheduleName,
    definition: &Definition,
) -> Change {
    let current = machine.named(name).map(|schedule| &**schedule);
    let is_missing = || machine.named_now_or_before(name).is_none();
    let is_paused =
        || current.is_some_and(|it| it.definition.paused && params.has_prune_label(&it.definition));
    let is_allowed = match params.only {
        None => !pause_waits(machine, params, name, definition),
        Some(PartialApply::MissingTasks) => is_task(name, definition) && is_missing(),
        Some(PartialApply::Stopped) => !definition.paused && (is_missing() || is_paused()),
    };
    if is_allowed { change(current, definition) } else { Change::Unchanged }
}

/// Returns true if the set would pause a schedule, but must wait for the other deployment.
pub(super) fn pause_waits(
    machine: &Machine,
    params: &ApplyParams,
    name: &ScheduleName,
    definition: &Definition,
) -> bool {
    params.only.is_none()
        && definition.paused
        && machine.named(name).is_some_and(|current| !current.definition.paused)
        && must_wait(machine, params, machine.clock())
}

/// Returns the warning that a schedule is not deleted, paused or moved yet.
pub(super) fn postponed(name: &ScheduleName, pointer: &str, action: &str) -> Warning {
    warning(WARNING_CODE, pointer, format!("{name} is not {action} while another deployment runs; {REMEDY}"))
}

/// Returns the warning for an older deployment whose schedule is not stored as it declares it.
pub(super) fn disagreement(
    machine: &Machine,
    params: &ApplyParams,
    (name, definition): (&ScheduleName, &Definition),
    pointer: &str,
) -> Option<Warning> {
    let current = machine.named(name).map(|schedule| &**schedule);
    if params.only != Some(PartialApply::Stopped) || change(current, definition) == Change::Unchanged {
        return None;
    }
    let result = match change_by(machine, params, name, definition) {
        Change::Unchanged => "differs in a newer deployment, whose definition applies",
        Change::Created | Change::Changed => {
            "is missing or paused in a newer deployment, and runs for as long as this one does"
        }
    };
    Some(warning(WARNING_CODE, pointer, format!("{name} {result}; {REMEDY}")))
}
