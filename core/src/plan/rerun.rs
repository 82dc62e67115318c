//! Plans re-runs, and triggers with a given scheduled time. Each gets an unused run number.

use super::backfill::{FiringHistory, is_known};
use super::{PlanError, Planner, WriteTarget};
use crate::machine::command::{Operation, RequestMeta, Rerun};
use crate::model::definition::Overlap;
use crate::model::firing::{FiringId, FiringKind};
use crate::model::schedule::{Schedule, ScheduleState};
use crate::model::trace::TraceContext;
use crate::primitives::format::{Gate, Needs, Since};
use crate::primitives::id::RerunNumber;
use crate::primitives::time::{Span, Timestamp};
use crate::state::MachineState;

/// Values that a user sets for one firing.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct FiringOverrides {
    /// Replaces the payload of the definition.
    pub payload: Option<Box<str>>,
    /// Replaces the overlap rule of the definition.
    pub overlap: Option<Overlap>,
    /// The trace that its attempts continue.
    pub trace: Option<TraceContext>,
}

impl Planner {
    /// Plans a re-run of a firing's scheduled time, with the current definition. With `deliver: every_worker`, it
    /// runs only on the worker of this firing.
    pub fn rerun(
        &mut self,
        state: &MachineState,
        firing: FiringId,
        overrides: FiringOverrides,
        request: RequestMeta,
        past: &dyn FiringHistory,
    ) -> Result<Operation, PlanError> {
        let schedule = state.schedule(firing.uid).ok_or(PlanError::Gone)?;
        let letter = state.dead_letters().get(firing);
        let has_ordinal = firing.run.has_place();
        // A dead letter that has its payload stands in for the rows that retention has dropped.
        if letter.is_none_or(|letter| letter.payload.0.is_none()) {
            is_known(schedule, firing.scheduled_at - Span::from_millis(1), past)?;
        }
        let (key, recorded) = match has_ordinal {
            true => past.runs_with_ordinal(firing).unzip(),
            false => (None, recorded_run(schedule, firing.scheduled_at, past)),
        };
        let key = key.flatten().or_else(|| letter?.timer.0.clone());
        let runs = firing.run.all_runs();
        let listed = state.dead_letters().of(firing.uid).map(|letter| letter.firing);
        let listed = listed.filter(|id| id.scheduled_at == firing.scheduled_at && runs.contains(&id.run.0));
        let highest = recorded.max(listed.map(|id| id.run).max());
        let highest = highest.filter(|highest| firing.run <= *highest).ok_or(PlanError::NotFired)?;
        if has_ordinal && highest.0 == *runs.end() {
            return Err(PlanError::TooManyRuns);
        }
        let body = body(schedule, firing.scheduled_at, after(highest), FiringKind::Rerun, overrides, request);
        if key.is_some() {
            return Ok(Operation::Rerun(Rerun { timer: Since(key), ..body }));
        }
        let worker = (!has_ordinal && schedule.definition.target.is_for_every_worker())
            .then(|| past.worker(firing).or_else(|| letter?.worker.as_deref().cloned()));
        let mut causes = past.causes(firing);
        if let Some(letter) = letter.filter(|_| causes.is_empty()) {
            let first = letter.kind.cause().unwrap_or(firing);
            causes.extend(letter.chain_time().map(|scheduled_at| FiringId { scheduled_at, ..first }));
        }
        let runs_for = Since(self.runs_for(state, schedule, firing.scheduled_at, &causes));
        let follows_item =
            Since(letter.map_or_else(|| past.follows_item(firing), |letter| letter.follows_item.0));
        Ok(Operation::Rerun(Rerun { worker: worker.flatten(), runs_for, follows_item, ..body }))
    }

    /// Plans a firing now, for a scheduled time that is not in the future.
    ///
    /// Up to the watermark, it gets run zero if nothing has fired at that time. After the watermark, run zero
    /// is reserved for ticks: a change of calendars or time zones can make it a regular scheduled time.
    pub fn trigger_at(
        &mut self,
        state: &MachineState,
        at: Timestamp,
        wanted: WriteTarget,
        scheduled_at: Timestamp,
        overrides: FiringOverrides,
        past: &dyn FiringHistory,
    ) -> Result<Operation, PlanError> {
        let schedule = state.named(&wanted.name).ok_or(PlanError::NoSchedule)?;
        if scheduled_at > at {
            return Err(PlanError::Ahead);
        }
        let is_decided = scheduled_at <= schedule.watermark;
        if !is_decided && self.is_due_by_itself(state, schedule, scheduled_at) {
            return Err(PlanError::DueByItself);
        }
        is_known(schedule, scheduled_at - Span::from_millis(1), past)?;
        let run = match recorded_run(schedule, scheduled_at, past) {
            Some(highest) => after(highest),
            None => RerunNumber(u32::from(!is_decided)),
        };
        let body = body(schedule, scheduled_at, run, FiringKind::Manual, overrides, wanted.request);
        let runs_for = Since(self.runs_for(state, schedule, scheduled_at, &past.causes(body.firing)));
        Ok(Operation::Rerun(Rerun { runs_for, ..body }))
    }

    /// Returns true if a tick will decide this time. False for finished schedules and definitions that cannot
    /// be evaluated.
    fn is_due_by_itself(
        &mut self,
        state: &MachineState,
        schedule: &Schedule,
        scheduled_at: Timestamp,
    ) -> bool {
        schedule.state != ScheduleState::Finished
            && self.evaluated(state, schedule).is_ok_and(|series| series.contains(scheduled_at))
    }
}

/// Lets a re-run that the cluster starts by itself count as the scheduled run of a fixed delay, if `firing` was that.
pub fn as_restart(state: &MachineState, firing: FiringId, planned: Operation) -> Operation {
    let is_scheduled_run = state.schedule(firing.uid).is_some_and(|it| it.definition.fixed_delay().is_some())
        && state.dead_letters().get(firing).is_some_and(|letter| letter.kind.starts_delay());
    // A strict rule also waits for timers and retries, so `auto` cannot stand in for it.
    let is_auto = state.has(Gate::ExclusiveRuns)
        && state.schedule(firing.uid).is_some_and(|it| it.definition.policy.overlap == Overlap::AUTO);
    match planned {
        // The next scheduled run can have started already, and two of them never overlap.
        Operation::Rerun(rerun) if is_scheduled_run => Operation::Rerun(Rerun {
            kind: FiringKind::Restart(Needs),
            overlap: Some(if is_auto { Overlap::AUTO } else { Overlap::QueueAll }),
            ..rerun
        }),
        other => other,
    }
}

/// Returns the highest run number of a scheduled time that the ledger has.
fn recorded_run(
    schedule: &Schedule,
    scheduled_at: Timestamp,
    past: &dyn FiringHistory,
) -> Option<RerunNumber> {
    past.runs(schedule.uid, scheduled_at - Span::from_millis(1), scheduled_at).get(&scheduled_at).copied()
}

fn after(run: RerunNumber) -> RerunNumber {
    RerunNumber(run.0.saturating_add(1))
}

fn body(
    schedule: &Schedule,
    scheduled_at: Timestamp,
    run: RerunNumber,
    kind: FiringKind,
    overrides: FiringOverrides,
    request: RequestMeta,
) -> Rerun {
    Rerun {
        firing: FiringId { uid: schedule.uid, scheduled_at, run },
        kind,
        refired: schedule.refire_count,
        payload: overrides.payload,
        overlap: overrides.overlap,
        worker: None,
        timer: Since(None),
        runs_for: Since::default(),
        follows_item: Since(false),
        trace: Since(overrides.trace),
        request,
    }
}
