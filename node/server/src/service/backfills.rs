//! Counts, creates, lists and cancels backfills. The leader starts their runs.

use std::sync::Arc;

use campanile_api::backfill::{
    Backfill as Shown, BackfillDryRun, BackfillRequest, backfill_state_name, parse_backfill_id,
};
use campanile_api::page::{Page, decode_page_token, encode_page_token};
use campanile_api::problem::Problem;
use campanile_api::time::Rfc3339;
use campanile_core::machine::Machine;
use campanile_core::machine::command::{CancelBackfill, Operation, Precondition};
use campanile_core::model::backfill::{Backfill, BackfillPlan};
use campanile_core::model::definition::{Overlap, ScheduleName};
use campanile_core::model::reply::Reply;
use campanile_core::model::schedule::Schedule;
use campanile_core::plan::WriteTarget;
use campanile_core::primitives::id::BackfillId;
use campanile_core::primitives::time::Timestamp;
use campanile_core::query;

use super::Service;
use super::schedules::unexpected;
use super::write::{Caller, PlanOutcome, PlanWrite, WriteError};
use super::write_with_history::{
    FieldPointers, PlanWithHistory, find_backfill, plan_problem, require_no_running_backfill,
};
use crate::history::NamespaceFilter;
use crate::reports::schedule_lookup::schedule_not_found;

/// JSON pointers to the times in the request body.
const FIELD_POINTERS: FieldPointers = FieldPointers { from: "/after", to: "/until" };
/// Number of backfills that are read at once.
const BATCH: usize = 256;

/// Filter and page of a list of backfills.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BackfillFilter {
    /// Only schedules in these namespaces.
    pub namespaces: NamespaceFilter,
    /// Only schedules with this name.
    pub name: Option<ScheduleName>,
    /// Only this state, by its API name.
    pub state: Option<&'static str>,
    pub limit: usize,
    /// The token of the previous page.
    pub page_token: Option<String>,
}

impl Service {
    /// Creates a backfill. Returns `None` instead of its view if it has ended and was removed since. This happens if a
    /// request is repeated long after its reply was lost.
    ///
    /// Fails with `conflict` or `invalid_schedule` if the backfill is not possible, for example because another one of
    /// the schedule is running.
    pub async fn create_backfill(
        self: &Arc<Self>,
        caller: &Caller,
        request: BackfillRequest,
    ) -> Result<(BackfillId, Option<Shown>), WriteError> {
        let wanted = WriteTarget {
            name: request.schedule.clone(),
            condition: Precondition::None,
            request: caller.request(),
        };
        let plan: PlanWithHistory = Arc::new(move |planner, at, machine, past| {
            let planned = plan_backfill(machine, at, &request).and_then(|(schedule, plan)| {
                require_no_running_backfill(machine, schedule)?;
                planner
                    .create_backfill(machine, at, wanted.clone(), plan, past)
                    .map_err(|refusal| plan_problem(&refusal, &request.schedule, FIELD_POINTERS))
            });
            planned.map_or_else(PlanOutcome::Refuse, |body| PlanOutcome::Propose(Box::new(body)))
        });
        match self.write_with_history(caller, plan).await? {
            Reply::Backfill(id) => Ok((id, self.backfill(&self.cluster_handle().state(), id).ok())),
            other => Err(unexpected(&other)),
        }
    }

    /// Counts the runs of a backfill without creating it.
    pub async fn dry_run_backfill(
        self: &Arc<Self>,
        request: BackfillRequest,
    ) -> Result<BackfillDryRun, Problem> {
        self.plan_with_history(self.now(), move |planner, at, machine, past| {
            let (schedule, plan) = plan_backfill(machine, at, &request)?;
            let counts = planner
                .preview_backfill(machine, at, &request.schedule, plan, past)
                .map_err(|refusal| plan_problem(&refusal, &request.schedule, FIELD_POINTERS))?;
            Ok(BackfillDryRun {
                dry_run: true,
                schedule: request.schedule.to_string(),
                after: Rfc3339(plan.after),
                until: Rfc3339(plan.until.min(schedule.watermark).min(at)),
                instants: counts.instants,
                would_fire: counts.would_fire,
                already_fired: counts.passed,
            })
        })
        .await?
    }

    /// Cancels a backfill. One that has ended does not change. Returns `None` as in [`Service::create_backfill`].
    pub async fn cancel_backfill(
        self: &Arc<Self>,
        caller: &Caller,
        id: BackfillId,
    ) -> Result<Option<Shown>, WriteError> {
        let request = caller.request();
        let plan: PlanWrite = Arc::new(move |_, _, machine| match find_backfill(machine, id) {
            Ok(_) => {
                let command = CancelBackfill { id, request: request.clone() };
                PlanOutcome::Propose(Box::new(Operation::CancelBackfill(command)))
            }
            Err(problem) => PlanOutcome::Refuse(problem),
        });
        match self.write(caller, plan).await? {
            Reply::Cancelled => Ok(self.backfill(&self.cluster_handle().state(), id).ok()),
            other => Err(unexpected(&other)),
        }
    }

    pub fn backfill(&self, machine: &Machine, id: BackfillId) -> Result<Shown, Problem> {
        find_backfill(machine, id).map(|backfill| (&**backfill).into())
    }

    /// Returns a page of backfills, newest first. The state keeps only a few, so all of them can be checked.
    pub fn backfills(&self, machine: &Machine, filter: &BackfillFilter) -> Result<Page<Shown>, Problem> {
        let mut before = filter.page_token.as_deref().map(parse_page_token).transpose()?;
        let mut found: Vec<Arc<Backfill>> = Vec::new();
        let wanted = |backfill: &&Arc<Backfill>| {
            filter.namespaces.includes(&backfill.name)
                && filter.state.is_none_or(|state| backfill_state_name(&backfill.state) == state)
        };
        // Collect one more than the limit to find out whether there is another page.
        while found.len() <= filter.limit {
            let batch = query::page_backfills(machine, filter.name.as_ref(), before, BATCH);
            let Some(last) = batch.last() else { break };
            before = Some(last.id);
            found.extend(batch.iter().filter(wanted).cloned());
        }
        let more = found.len() > filter.limit;
        found.truncate(filter.limit);
        let next_page_token =
            found.last().filter(|_| more).map(|last| encode_page_token(&[&last.id.to_string()]));
        Ok(Page { items: found.iter().map(|backfill| (&**backfill).into()).collect(), next_page_token })
    }
}

/// Returns the schedule of a request, and the plan for its range.
fn plan_backfill<'a>(
    machine: &'a Machine,
    at: Timestamp,
    request: &BackfillRequest,
) -> Result<(&'a Arc<Schedule>, BackfillPlan), Problem> {
    let schedule = machine.named(&request.schedule).ok_or_else(|| schedule_not_found(&request.schedule))?;
    let overlap = request.overlap.unwrap_or(match schedule.definition.policy.overlap {
        own @ (Overlap::Allow | Overlap::Auto(_)) => own,
        // The schedule's own policy could skip most of the range, or cancel runs that have just started.
        _ => Overlap::QueueAll,
    });
    let plan = BackfillPlan {
        after: request.after.0,
        // For a range that starts in the future, use an end after the start. The planner then reports the future start,
        // and not an empty range.
        until: request.until.map_or_else(|| at.max(request.after.0.next_millis()), |until| until.0),
        refire: request.refire,
        overlap,
        pace: request.pace.0,
        max_in_flight: request.max_in_flight,
    };
    Ok((schedule, plan))
}

fn parse_page_token(given: &str) -> Result<BackfillId, Problem> {
    let [id] = decode_page_token::<1>(given)?;
    let id = parse_backfill_id(&format!("bkf_{id}"));
    id.ok_or_else(|| Problem::bad_request("page_token does not belong to this list; start without it"))
}
