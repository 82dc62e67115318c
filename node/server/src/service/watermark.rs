//! Moves the watermark of a schedule: back to run past times again, or forward to skip times.

use std::sync::Arc;

use campanile_api::backfill::Backfill;
use campanile_api::problem::Problem;
use campanile_api::time::Rfc3339;
use campanile_api::watermark::{SetWatermarkResponse, direction_name};
use campanile_core::machine::command::Precondition;
use campanile_core::model::definition::ScheduleName;
use campanile_core::model::reply::Reply;
use campanile_core::plan::WriteTarget;
use campanile_core::primitives::time::Timestamp;

use super::Service;
use super::schedules::unexpected;
use super::write::{Caller, PlanOutcome, WriteError};
use super::write_with_history::{FieldPointers, PlanWithHistory, plan_problem, require_no_running_backfill};
use crate::reports::schedule_lookup::schedule_not_found;

/// Both pointers name `/to`, the only time in the body.
const FIELD_POINTERS: FieldPointers = FieldPointers { from: "/to", to: "/to" };

impl Service {
    /// Moves the watermark forward, or starts a backfill from `to` if that is in the past of the watermark.
    pub async fn set_watermark(
        self: &Arc<Self>,
        caller: &Caller,
        name: ScheduleName,
        to: Timestamp,
    ) -> Result<SetWatermarkResponse, WriteError> {
        let wanted =
            WriteTarget { name: name.clone(), condition: Precondition::None, request: caller.request() };
        let plan: PlanWithHistory = Arc::new(move |planner, at, machine, past| {
            if let Some(schedule) = machine.named(&wanted.name)
                && to < schedule.watermark
                && let Err(problem) = require_no_running_backfill(machine, schedule)
            {
                return PlanOutcome::Refuse(problem);
            }
            match planner.set_watermark(machine, at, wanted.clone(), to, past) {
                Ok(body) => PlanOutcome::Propose(Box::new(body)),
                Err(refusal) => PlanOutcome::Refuse(plan_problem(&refusal, &wanted.name, FIELD_POINTERS)),
            }
        });
        let before = self.cluster_handle().state().named(&name).map_or(to, |schedule| schedule.watermark);
        let reply = self.write_with_history(caller, plan).await?;
        let machine = self.cluster_handle().state();
        let backfill = match reply {
            Reply::Backfill(id) => self.backfill(&machine, id).ok(),
            Reply::Schedule(_) => None,
            other => return Err(unexpected(&other)),
        };
        let is_back = matches!(reply, Reply::Backfill(_));
        // The change may have finished the schedule, which can then be removed immediately.
        let mark = machine.named(&name).map_or(before.max(to), |schedule| schedule.watermark);
        Ok(SetWatermarkResponse { backfill, ..watermark_response(&name, to, mark, is_back) })
    }

    /// Counts the runs that a change of the watermark would start and skip.
    pub async fn dry_run_watermark(
        self: &Arc<Self>,
        name: ScheduleName,
        to: Timestamp,
    ) -> Result<SetWatermarkResponse, Problem> {
        let counted = name.clone();
        let counts = self.plan_with_history(self.now(), move |planner, at, machine, past| {
            let is_back = machine.named(&counted).is_some_and(|schedule| to < schedule.watermark);
            planner.preview_watermark(machine, at, &counted, to, past).map(|counts| (counts, is_back))
        });
        let (counts, is_back) =
            counts.await?.map_err(|refusal| plan_problem(&refusal, &name, FIELD_POINTERS))?;
        let mark =
            self.cluster_handle().state().named(&name).ok_or_else(|| schedule_not_found(&name))?.watermark;
        let marked = watermark_response(&name, to, mark, is_back);
        Ok(SetWatermarkResponse {
            dry_run: true,
            fires: Some(counts.fires),
            skips: Some(counts.skips),
            ..marked
        })
    }
}

fn watermark_response(
    name: &ScheduleName,
    to: Timestamp,
    mark: Timestamp,
    is_back: bool,
) -> SetWatermarkResponse {
    SetWatermarkResponse {
        schedule: name.to_string(),
        to: Rfc3339(to),
        watermark: Rfc3339(mark),
        direction: direction_name(is_back).into(),
        dry_run: false,
        fires: None,
        skips: None,
        backfill: None::<Backfill>,
    }
}
