//! Commands for single runs: re-run, trigger for a scheduled time, cancel.

use std::sync::Arc;

use campanile_api::firing::{Firing, RerunPlan, RerunTarget};
use campanile_api::problem::{Code, Problem};
use campanile_core::machine::Machine;
use campanile_core::machine::command::{CancelFiring, Operation, Precondition, Rerun};
use campanile_core::model::definition::{Definition, ScheduleName};
use campanile_core::model::firing::FiringId;
use campanile_core::model::reply::{DecidedFiring, Reply};
use campanile_core::plan::{FiringHistory, FiringOverrides, PlanError, WriteTarget, as_restart};
use campanile_core::primitives::id::{AttemptNumber, RerunNumber};
use campanile_core::primitives::time::Timestamp;
use campanile_core::query::repair::{self, Repair};

use super::Service;
use super::schedules::{expect_fired, unexpected};
use super::write::guard::check_payload;
use super::write::{Caller, PlanOutcome, PlanWrite, WriteError};
use super::write_with_history::{FieldPointers, PlanWithHistory, plan_problem};
use crate::history::{self, HistoryStore, NamespaceFilter};

/// Both pointers name `/scheduled_at`, the only time in the body.
const FIELD_POINTERS: FieldPointers = FieldPointers { from: "/scheduled_at", to: "/scheduled_at" };

/// How a firing runs again.
#[derive(Debug, Clone, Default)]
pub struct RerunOptions {
    /// Replaces values of the definition.
    pub overrides: FiringOverrides,
    /// Refuses the re-run while another one for the same scheduled time is unfinished.
    pub if_idle: bool,
    /// Whether it runs although its upstream schedules have not succeeded.
    pub ignore_upstream: bool,
    /// The namespaces whose failed upstream firings may be re-run instead.
    pub namespaces: NamespaceFilter,
    /// The attempt that its worker has requeued. The re-run is refused unless the firing [can start
    /// again](campanile_core::state::MachineState::can_start_again), so of two concurrent ones only one succeeds.
    pub unstarted: Option<AttemptNumber>,
}

impl Service {
    /// Returns what [`Service::rerun`] would do, without the schedules of other namespaces. Slow.
    pub fn rerun_plan(
        &self,
        machine: &Machine,
        id: FiringId,
        namespaces: &NamespaceFilter,
    ) -> Result<RerunPlan, Problem> {
        if machine.dead_letters().get(id).is_none() {
            self.history_store().firing(machine, id)?.ok_or_else(|| no_such_firing(id))?;
        }
        let repair = self
            .history_store()
            .with_past_firings(machine, |past| repair::plan(machine, id, chain_at(machine, id, past)))?;
        let name_of =
            |id: &FiringId| Some(&machine.schedule(id.uid)?.name).filter(|name| namespaces.includes(name));
        let target =
            |id: &FiringId| Some(RerunTarget { schedule: name_of(id)?.to_string(), firing: id.to_string() });
        let then = name_of(&id).map(|name| repair::downstream(machine, name)).unwrap_or_default();
        Ok(RerunPlan {
            runs: repair.runs.iter().filter_map(target).collect(),
            missing: repair.missing.iter().map(ToString::to_string).collect(),
            then: then.iter().filter(|name| namespaces.includes(name)).map(ToString::to_string).collect(),
            running: repair.running.filter(|id| name_of(id).is_some()).map(|id| id.to_string()),
        })
    }

    /// Runs the scheduled time of a firing again, with the current definition. If it has only reported a failure
    /// upstream, the failed firings run in its place, and the first of them is returned.
    ///
    /// Fails with `conflict` if the run cannot be repeated, or `overlap` if another run is active.
    pub async fn rerun(
        self: &Arc<Self>,
        caller: &Caller,
        id: FiringId,
        options: RerunOptions,
    ) -> Result<DecidedFiring, WriteError> {
        let first = self.rerun_one(caller, id, options.clone()).await?;
        if first.id.uid != id.uid {
            let (machine, namespaces) = (self.cluster_handle().state(), options.namespaces.clone());
            let plan = self
                .run_blocking_for_write(move |service| service.rerun_plan(&machine, id, &namespaces))
                .await?;
            for RerunTarget { firing, .. } in plan.runs {
                let Ok(other) = firing.parse() else { continue };
                match self.rerun_one(&caller.for_step(&firing), other, options.clone()).await {
                    // It stays a dead letter, and the response is the firing that has started.
                    Err(WriteError::Problem(problem)) if is_firing_specific(problem.code) => {}
                    written => drop(written?),
                }
            }
        }
        Ok(first)
    }

    /// Creates one firing. It keeps a payload that the earlier one got from its trigger, unless the options have
    /// another.
    async fn rerun_one(
        self: &Arc<Self>,
        caller: &Caller,
        id: FiringId,
        options: RerunOptions,
    ) -> Result<DecidedFiring, WriteError> {
        let request = caller.request();
        let history = self.history_store().clone();
        let plan: PlanWithHistory = Arc::new(move |planner, at, machine, past| {
            if options.unstarted.is_some_and(|attempt| !machine.can_start_again(id, attempt, at)) {
                return PlanOutcome::Refuse(Problem::new(
                    Code::Conflict,
                    format!("firing {id} can no longer start"),
                ));
            }
            let id = match first_to_run(machine, id, &options, past) {
                Ok(id) => id,
                Err(problem) => return PlanOutcome::Refuse(problem),
            };
            let chosen = options.overrides.payload.as_deref();
            if let Some(Err(problem)) =
                machine.schedule(id.uid).map(|it| check_payload(machine, &options.namespaces, it, chosen))
            {
                return PlanOutcome::Refuse(problem);
            }
            if let Err(problem) = refuse_if_restarted(&history, machine, id) {
                return PlanOutcome::Refuse(problem);
            }
            let (kept, decided_index) = match history.firing(machine, id) {
                Ok(Some(firing)) => (firing.payload.map(|payload| payload.0), firing.decided.index),
                Ok(None) => (None, 0),
                Err(problem) => return PlanOutcome::Refuse(problem),
            };
            let kept = kept.or_else(|| machine.dead_letters().get(id)?.payload.0.clone()?);
            let overrides =
                FiringOverrides { payload: options.overrides.payload.clone().or(kept), ..options.overrides };
            match planner.rerun(machine, id, overrides, request.clone(), past) {
                Ok(body) => match check_worker(&history, machine, &body, id, decided_index) {
                    Ok(()) if options.unstarted.is_some() => {
                        PlanOutcome::Propose(Box::new(as_restart(machine, id, body)))
                    }
                    Ok(()) => PlanOutcome::Propose(Box::new(body)),
                    Err(problem) => PlanOutcome::Refuse(problem),
                },
                Err(PlanError::NotFired) => PlanOutcome::Refuse(no_such_firing(id)),
                Err(refusal) => PlanOutcome::Refuse(cannot_rerun(&refusal, id)),
            }
        });
        match self.write_with_history(caller, plan).await {
            Ok(reply) => expect_fired(&reply),
            Err(WriteError::Problem(problem)) if problem.code == Code::NotFound => {
                Err(self.why_not_fired(id).await?.into())
            }
            Err(failure) => Err(failure),
        }
    }

    /// Returns why a run that does not exist cannot be repeated: its scheduled time was skipped, or is unknown.
    async fn why_not_fired(self: &Arc<Self>, id: FiringId) -> Result<Problem, Problem> {
        Ok(match self.firing(id).await? {
            Some(_) => cannot_rerun(&PlanError::NotFired, id),
            None => no_such_firing(id),
        })
    }

    /// Starts a run now for a scheduled time that is not in the future.
    ///
    /// Fails with `conflict` if the schedule will decide that time itself, or `overlap` if another run is active.
    pub(super) async fn trigger_at(
        self: &Arc<Self>,
        caller: &Caller,
        name: ScheduleName,
        scheduled_at: Timestamp,
        overrides: FiringOverrides,
    ) -> Result<DecidedFiring, WriteError> {
        let wanted = WriteTarget { name, condition: Precondition::None, request: caller.request() };
        let plan: PlanWithHistory = Arc::new(move |planner, at, machine, past| {
            match planner.trigger_at(machine, at, wanted.clone(), scheduled_at, overrides.clone(), past) {
                Ok(body) => PlanOutcome::Propose(Box::new(body)),
                Err(refusal) => PlanOutcome::Refuse(plan_problem(&refusal, &wanted.name, FIELD_POINTERS)),
            }
        });
        expect_fired(&self.write_with_history(caller, plan).await?)
    }

    /// Cancels a run, which ends immediately.
    ///
    /// Fails with `conflict` if the run has already ended.
    pub async fn cancel_firing(
        self: &Arc<Self>,
        caller: &Caller,
        id: FiringId,
    ) -> Result<Firing, WriteError> {
        let (request, before) = (caller.request(), self.cluster_handle().state().firing(id).cloned());
        let plan: PlanWrite = Arc::new(move |_, _, machine| match machine.firing(id) {
            Some(_) => {
                let command = CancelFiring { firing: id, request: request.clone() };
                PlanOutcome::Propose(Box::new(Operation::CancelFiring(command)))
            }
            None => PlanOutcome::Refuse(no_such_firing(id)),
        });
        match self.write(caller, plan).await {
            Ok(Reply::FiringCancelled(firing)) => Ok(history::cancelled(
                &firing,
                before.as_deref(),
                &caller.principal,
                &self.cluster_handle().state(),
            )),
            Ok(other) => Err(unexpected(&other)),
            Err(WriteError::Problem(problem)) if problem.code == Code::NotFound => {
                Err(self.why_not_running(id).await?.into())
            }
            Err(failure) => Err(failure),
        }
    }

    /// Returns why a run cannot be cancelled: it has ended, or it does not exist.
    async fn why_not_running(self: &Arc<Self>, id: FiringId) -> Result<Problem, Problem> {
        Ok(match self.firing(id).await? {
            Some(firing) => Problem::new(
                Code::Conflict,
                format!("firing {id} has ended already: {}; it cannot be cancelled", firing.state),
            ),
            None => no_such_firing(id),
        })
    }

    /// Returns the history of a run, to explain why a write was rejected.
    async fn firing(self: &Arc<Self>, id: FiringId) -> Result<Option<Firing>, Problem> {
        let machine = self.cluster_handle().state();
        self.run_blocking_for_write(move |service| service.history_store().firing(&machine, id)).await
    }
}

pub(crate) fn no_such_firing(id: FiringId) -> Problem {
    Problem::not_found(format!("there is no firing {id}, or it is older than the ledger's retention"))
}

/// Returns true if a problem concerns only this run, and not the cluster.
pub(super) const fn is_firing_specific(code: Code) -> bool {
    matches!(code, Code::Conflict | Code::Overlap | Code::NotFound | Code::InvalidSchedule | Code::Forbidden)
}

/// Fails with `conflict` for a firing that never started and has a re-run. The cluster creates that by itself, so the user
/// may not know of it, and would run the job twice.
pub(super) fn refuse_if_restarted(
    history: &HistoryStore,
    machine: &Machine,
    id: FiringId,
) -> Result<(), Problem> {
    let is_unstarted = |firing: &Firing| firing.attempts.last().is_some_and(|attempt| attempt.requeued);
    let Some(firing) = history.firing(machine, id)?.filter(is_unstarted) else { return Ok(()) };
    for run in (id.run.0..).skip(1) {
        let Some(later) = history.firing(machine, FiringId { run: RerunNumber(run), ..id })? else { break };
        if later.kind == "rerun" && later.state != "cancelled" && later.worker == firing.worker {
            let Firing { id: rerun, state, .. } = later;
            let detail = format!(
                "firing {id} did not start, and has already been re-run as {rerun} ({state}); cancel or re-run that one instead"
            );
            return Err(Problem::new(Code::Conflict, detail));
        }
    }
    Ok(())
}

fn chain_at(machine: &Machine, id: FiringId, past: &dyn FiringHistory) -> Option<Timestamp> {
    past.causes(id)
        .last()
        .map(|first| first.scheduled_at)
        .or_else(|| machine.dead_letters().get(id)?.chain_time())
}

/// Returns the firing that must run again first, so that this one can.
fn first_to_run(
    machine: &Machine,
    id: FiringId,
    options: &RerunOptions,
    past: &dyn FiringHistory,
) -> Result<FiringId, Problem> {
    let chain_at = chain_at(machine, id, past);
    let Repair { runs, missing, running } = repair::plan(machine, id, chain_at);
    if missing.is_empty() || options.ignore_upstream {
        let other = options
            .if_idle
            .then(|| repair::unfinished_rerun(machine, id, chain_at, past.worker(id).as_deref()))
            .flatten();
        return other.map_or(Ok(id), |other| {
            Err(Problem::new(
                Code::Overlap,
                format!("firing {id} already runs again as {other}; wait for its result"),
            ))
        });
    }
    let is_own =
        |run: &FiringId| machine.schedule(run.uid).is_some_and(|it| options.namespaces.includes(&it.name));
    if let Some(first) = runs.into_iter().find(is_own).filter(|_| options.overrides.payload.is_none()) {
        return Ok(first);
    }
    let missing = missing.iter().map(ToString::to_string).collect::<Vec<_>>().join(" and ");
    let (code, remedy) = match running {
        Some(_) => (Code::Overlap, "it starts by itself after the run that is under way"),
        None => (Code::Conflict, "run that for a time in the period, and this starts by itself"),
    };
    let force = "to run it anyway, use ignore_upstream (--ignore-upstream)";
    Err(Problem::new(code, format!("{missing} has not succeeded for the period of {id}: {remedy}; {force}")))
}

/// Refuses a re-run on a worker that an edit may have excluded since the firing `id` was decided. A lease checks only
/// the name of such a worker, so it would run the new definition without the required labels.
///
/// Without such an edit, a worker that is not live is only absent, and the re-run waits for it.
fn check_worker(
    history: &HistoryStore,
    machine: &Machine,
    planned: &Operation,
    id: FiringId,
    decided_index: u64,
) -> Result<(), Problem> {
    let Operation::Rerun(Rerun { worker: Some(worker), .. }) = planned else { return Ok(()) };
    let worker_group = |definition: &Definition| {
        let target = definition.target.queue_target()?;
        Some((target.queue.clone(), target.workers.clone()?))
    };
    let Some(group) = machine.schedule(id.uid).and_then(|schedule| worker_group(&schedule.definition)) else {
        return Ok(());
    };
    if machine.live_workers(&group).is_some_and(|live| live.contains(worker)) {
        return Ok(());
    }
    let earlier = history.schedule_at(id.uid, decided_index)?.defined;
    if earlier.and_then(|defined| worker_group(&defined.definition)) == Some(group) {
        return Ok(());
    }
    let why = format!("its worker {worker} is not among those that the schedule selects now");
    let hint = "trigger the schedule to run it on the selected workers, and discard this dead letter";
    Err(Problem::new(Code::Conflict, format!("firing {id} cannot be repeated: {why}; {hint}")))
}

fn cannot_rerun(refusal: &PlanError, id: FiringId) -> Problem {
    let hint = match refusal {
        PlanError::Gone => "create the schedule again and trigger it",
        PlanError::NotFired => {
            "to run a time that was skipped, use a backfill, or a trigger with this \"scheduled_at\""
        }
        PlanError::Forgotten(_) | PlanError::TooManyRuns => "trigger the schedule instead",
        _ => "try again",
    };
    Problem::new(Code::Conflict, format!("firing {id} cannot be repeated: {refusal}; {hint}"))
}
