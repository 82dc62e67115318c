//! Commands for single runs: re-run, trigger for a scheduled time, cancel.

use std::sync::Arc;

use campanile_core::command::{CancelFiring, Operation, Precondition};
use campanile_core::definition::ScheduleName;
use campanile_core::firing::FiringId;
use campanile_core::plan::{FiringOverrides, PlanError, WriteTarget};
use campanile_core::reply::{DecidedFiring, Reply};
use campanile_core::time::Timestamp;

use super::Service;
use super::schedules::{expect_fired, unexpected};
use super::write::{Caller, PlanOutcome, PlanWrite, WriteError};
use super::write_with_history::{FieldPointers, PlanWithHistory, plan_problem};
use crate::history;
use campanile_api::firing::Firing;
use campanile_api::problem::{Code, Problem};

/// Both pointers name `/scheduled_at`, the only time in the body.
const PLACES: FieldPointers = FieldPointers { from: "/scheduled_at", to: "/scheduled_at" };

impl Service {
    /// Runs the scheduled time of a firing again, with the current definition. A payload that the firing got from its
    /// trigger is kept, unless `instead` has another.
    ///
    /// # Errors
    /// As [`Service::write`]; `not_found`; `conflict` if the run cannot be repeated; `overlap` if another run is
    /// active.
    pub async fn rerun(
        self: &Arc<Self>,
        caller: &Caller,
        id: FiringId,
        instead: FiringOverrides,
    ) -> Result<DecidedFiring, WriteError> {
        let request = caller.request();
        let history = self.history_store().clone();
        let plan: PlanWithHistory = Arc::new(move |planner, _, machine, past| {
            let kept = match history.firing(machine, id) {
                Ok(firing) => firing.and_then(|firing| firing.payload).map(|payload| payload.0),
                Err(problem) => return PlanOutcome::Refuse(problem),
            };
            let instead = FiringOverrides { payload: instead.payload.clone().or(kept), ..instead };
            match planner.rerun(machine, id, instead, request.clone(), past) {
                Ok(body) => PlanOutcome::Propose(Box::new(body)),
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
    /// # Errors
    /// As [`Service::write`]; `conflict` if the schedule will decide that time itself; `overlap` if another run is
    /// active.
    pub(super) async fn trigger_at(
        self: &Arc<Self>,
        caller: &Caller,
        name: ScheduleName,
        scheduled_at: Timestamp,
        instead: FiringOverrides,
    ) -> Result<DecidedFiring, WriteError> {
        let wanted = WriteTarget { name, condition: Precondition::None, request: caller.request() };
        let plan: PlanWithHistory = Arc::new(move |planner, at, machine, past| {
            match planner.trigger_at(machine, at, wanted.clone(), scheduled_at, instead.clone(), past) {
                Ok(body) => PlanOutcome::Propose(Box::new(body)),
                Err(refusal) => PlanOutcome::Refuse(plan_problem(&refusal, &wanted.name, PLACES)),
            }
        });
        expect_fired(&self.write_with_history(caller, plan).await?)
    }

    /// Cancels a run. It ends at once.
    ///
    /// # Errors
    /// As [`Service::write`]; `conflict` if the run has already ended; `not_found`.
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

/// Returns the problem that a run does not exist.
#[must_use]
pub(crate) fn no_such_firing(id: FiringId) -> Problem {
    Problem::not_found(format!("there is no firing {id}, or it is older than the ledger's retention"))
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
