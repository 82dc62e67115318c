//! Writes that depend on past runs. These are in the ledger, not in the state.

use std::sync::Arc;

use campanile_api::backfill::backfill_id;
use campanile_api::problem::{Code, FieldError, Problem};
use campanile_core::machine::Machine;
use campanile_core::model::backfill::Backfill;
use campanile_core::model::definition::ScheduleName;
use campanile_core::model::reply::Reply;
use campanile_core::model::schedule::Schedule;
use campanile_core::plan::{FiringHistory, PlanError, Planner};
use campanile_core::primitives::id::BackfillId;
use campanile_core::primitives::time::Timestamp;
use campanile_core::query;

use super::Service;
use super::write::{Caller, PlanOutcome, PlanWithService, WriteError, rejection_error};
use crate::reports::schedule_lookup::schedule_not_found;

/// Plans a write from the state and the past runs.
pub(super) type PlanWithHistory =
    Arc<dyn Fn(&mut Planner, Timestamp, &Machine, &dyn FiringHistory) -> PlanOutcome + Send + Sync>;

impl Service {
    /// Like [`Service::write`], with access to past runs.
    pub(super) async fn write_with_history(
        self: &Arc<Self>,
        caller: &Caller,
        plan: PlanWithHistory,
    ) -> Result<Reply, WriteError> {
        let plan: PlanWithService = Arc::new(move |service, planner, at, machine| {
            let planned =
                service.history_store().with_past_firings(machine, |past| plan(planner, at, machine, past));
            planned.unwrap_or_else(PlanOutcome::Refuse)
        });
        self.write_planned(caller, plan, false, rejection_error).await
    }

    /// Runs `plan` on the current state and the past runs, for a dry run. Nothing is proposed.
    pub(super) async fn plan_with_history<T: Send + 'static>(
        self: &Arc<Self>,
        now: Timestamp,
        plan: impl FnOnce(&mut Planner, Timestamp, &Machine, &dyn FiringHistory) -> T + Send + 'static,
    ) -> Result<T, Problem> {
        let machine = self.cluster_handle().state();
        self.run_blocking(move |service| {
            let at = now.max(machine.clock());
            service.planners.with(|planner| {
                service.history_store().with_past_firings(&machine, |past| plan(planner, at, &machine, past))
            })
        })
        .await
    }
}

/// JSON pointers to the times in a request body, for error messages.
#[derive(Debug, Clone, Copy)]
pub(super) struct FieldPointers {
    pub(super) from: &'static str,
    pub(super) to: &'static str,
}

/// Converts a planning error into a problem for the user.
pub(super) fn plan_problem(refusal: &PlanError, name: &ScheduleName, pointers: FieldPointers) -> Problem {
    let field_error = |pointer: &str, hint: &str| {
        let field_error = FieldError {
            pointer: pointer.into(),
            detail: refusal.to_string(),
            hint: hint.into(),
            column: None,
        };
        Problem::validation(Code::InvalidSchedule, vec![field_error])
    };
    match refusal {
        PlanError::NoSchedule => schedule_not_found(name),
        PlanError::Gone
        | PlanError::NotFired
        | PlanError::DueByItself
        | PlanError::MarkIsThere
        | PlanError::NotActive
        | PlanError::TooManyRuns
        | PlanError::EveryWorker
        | PlanError::FixedDelay => Problem::new(Code::Conflict, refusal.to_string()),
        PlanError::Ahead => field_error(pointers.to, "use a time in the past"),
        PlanError::EmptyRange => field_error(pointers.to, "use a later time"),
        PlanError::NothingDecided(_) => field_error(pointers.from, "use a time before the watermark"),
        PlanError::TooMany(_) => {
            field_error(pointers.to, "split it into shorter ranges and run them one after another")
        }
        PlanError::NoRoom => field_error("/max_in_flight", "use at least 1"),
        PlanError::Forgotten(_) => {
            field_error(pointers.from, "use a time that is still within the ledger's retention")
        }
        PlanError::DecidedByNow => {
            field_error(pointers.to, "use a time in the future, or pause the schedule")
        }
        PlanError::Unevaluable(_) => field_error("", "correct the specs of the schedule first"),
    }
}

/// Fails if a backfill of the schedule is running. Only one may run at a time.
pub(super) fn require_no_running_backfill(machine: &Machine, schedule: &Schedule) -> Result<(), Problem> {
    match query::running_backfill(machine, schedule.uid) {
        None => Ok(()),
        Some(other) => Err(Problem::new(
            Code::Conflict,
            format!(
                "backfill {} of this schedule is running; wait until it ends, or cancel it",
                backfill_id(other.id)
            ),
        )),
    }
}

pub(super) fn find_backfill(machine: &Machine, id: BackfillId) -> Result<&Arc<Backfill>, Problem> {
    machine.backfill(id).ok_or_else(|| no_such_backfill(&backfill_id(id)))
}

pub fn no_such_backfill(id: &str) -> Problem {
    Problem::not_found(format!("there is no backfill {id}, or it ended too long ago"))
}
