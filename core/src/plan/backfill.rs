//! Plans backfills: previews, creation and steps.
//!
//! Only the ledger knows what has fired, so it is an argument here ([`FiringHistory`]). A command contains
//! the number of re-fired times that its proposer knew. The state machine rejects the command if there are
//! more now. Each step covers a bounded number of scheduled times and uses the current definition. So an edit
//! changes the rest of a running backfill.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{PlanError, Planner, WriteTarget};
use crate::collections::fair_semaphore::FairSemaphore;
use crate::machine::command::{CreateBackfill, Operation, StepBackfill};
use crate::model::backfill::{
    Backfill, BackfillPlan, FIRES_PER_STEP, INSTANTS_PER_STEP, MAX_SCHEDULED_TIMES,
};
use crate::model::definition::ScheduleName;
use crate::model::firing::FiringId;
use crate::model::follow_up::MAX_FOLLOW_UP_DEPTH;
use crate::model::schedule::Schedule;
use crate::primitives::id::{RerunNumber, ScheduleUid};
use crate::primitives::time::{Span, Timestamp};
use crate::recurrence::occurrences::Occurrences;
use crate::state::MachineState;

/// Reads from the ledger which scheduled times have fired.
///
/// It must contain all rows up to the last log entry of the state, or times could fire twice. Newer rows do
/// no harm. If the ledger cannot be read, the resulting plan must not be committed.
pub trait FiringHistory {
    /// Returns the highest run number of each scheduled time in `(after, until]` that has fired. Includes
    /// unfinished firings and all kinds, except timers and their re-runs.
    fn runs(&self, uid: ScheduleUid, after: Timestamp, until: Timestamp) -> BTreeMap<Timestamp, RerunNumber>;

    /// Returns the only worker that could lease a firing. `None` if others could too.
    fn worker(&self, _firing: FiringId) -> Option<Arc<str>> {
        None
    }

    /// For a firing that [has an ordinal](RerunNumber::has_place): returns the key of its timer, if it has one, and the
    /// highest run number with that ordinal. `None` if there is no such firing.
    fn runs_with_ordinal(&self, _firing: FiringId) -> Option<(Option<Box<str>>, RerunNumber)> {
        None
    }

    /// Returns the firing whose end has caused the first run of this firing's scheduled time.
    fn cause(&self, _firing: FiringId) -> Option<FiringId> {
        None
    }

    /// Returns true if a firing was a follow-up of an item, or has repeated one.
    fn follows_item(&self, _firing: FiringId) -> bool {
        false
    }

    /// Returns the firings that have led to this one, the nearest first.
    fn causes(&self, firing: FiringId) -> Vec<FiringId> {
        std::iter::successors(self.cause(firing), |cause| self.cause(*cause))
            .take(MAX_FOLLOW_UP_DEPTH)
            .collect()
    }

    /// Returns the time before which rows may have been deleted by retention. The default is that none have.
    fn known_since(&self) -> Timestamp {
        Timestamp::from_millis(i64::MIN)
    }
}

/// The effect that a backfill would have if it started now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BackfillPreview {
    /// The number of scheduled times in the range.
    pub instants: u64,
    /// The number of scheduled times that would fire, before the overlap rule.
    pub would_fire: u64,
    /// The number of scheduled times that would be left out because they have fired.
    pub passed: u64,
}

impl Planner {
    /// Previews a backfill without creating it.
    pub fn preview_backfill(
        &mut self,
        state: &MachineState,
        at: Timestamp,
        name: &ScheduleName,
        plan: BackfillPlan,
        past: &dyn FiringHistory,
    ) -> Result<BackfillPreview, PlanError> {
        let schedule = state.named(name).ok_or(PlanError::NoSchedule)?;
        let plan = clamped(schedule, at, plan, past)?;
        let series = self.evaluated(state, schedule)?;
        let instants = count(&series, &plan)?;
        let passed = if plan.refire { 0 } else { fired_in(schedule.uid, &series, &plan, instants, past) };
        Ok(BackfillPreview { instants, would_fire: instants.saturating_sub(passed), passed })
    }

    /// Plans the creation of a backfill. Shortens the range to the watermark or to `at`, because later times
    /// belong to ticks.
    pub fn create_backfill(
        &mut self,
        state: &MachineState,
        at: Timestamp,
        wanted: WriteTarget,
        plan: BackfillPlan,
        past: &dyn FiringHistory,
    ) -> Result<Operation, PlanError> {
        let schedule = state.named(&wanted.name).ok_or(PlanError::NoSchedule)?;
        let plan = clamped(schedule, at, plan, past)?;
        let series = self.evaluated(state, schedule)?;
        Ok(Operation::CreateBackfill(CreateBackfill {
            seen: Some(schedule.seen()),
            plan,
            instants: count(&series, &plan)?,
            name: wanted.name,
            request: wanted.request,
        }))
    }

    /// Plans the next steps of up to `max` backfills that are due: round robin by namespace, the longest waiting first.
    /// They belong to different schedules, so no step makes another one stale. Call it again after the steps are
    /// applied, because more can be due.
    pub fn step_backfills(
        &mut self,
        state: &MachineState,
        now: Timestamp,
        past: &dyn FiringHistory,
        max: usize,
    ) -> Vec<StepBackfill> {
        let due = state.due().backfills().take_while(|(at, _)| *at <= now).filter_map(|(_, id)| {
            let backfill = state.backfill(id)?;
            let schedule = state.schedule(backfill.uid)?;
            Some((schedule.name.namespace(), (backfill, schedule)))
        });
        let chosen = FairSemaphore::new(max).round_robin(due).into_iter().take(max);
        chosen.map(|(_, (backfill, schedule))| self.step(state, backfill, schedule, past)).collect()
    }

    fn step(
        &mut self,
        state: &MachineState,
        backfill: &Backfill,
        schedule: &Schedule,
        past: &dyn FiringHistory,
    ) -> StepBackfill {
        let empty = StepBackfill {
            id: backfill.id,
            after: backfill.position,
            revision: schedule.revision,
            rules_at: state.rules_at(),
            refired: schedule.refire_count,
            fire: Vec::new(),
            passed: 0,
            to: backfill.position,
            done: false,
            failure: None,
        };
        if let Err(error) = has_backfills(schedule).and_then(|()| is_known(schedule, backfill.position, past))
        {
            return StepBackfill { failure: Some(error.to_string().into()), ..empty };
        }
        let free = free_capacity(backfill);
        let max = if backfill.plan.refire { free } else { (free * TIMES_PER_FIRING).min(INSTANTS_PER_STEP) };
        let instants = self.guarded(schedule, |planner, schedule| {
            Ok(first_of(&planner.series(state, &schedule.definition)?, backfill, max))
        });
        match instants {
            Ok((instants, is_rest)) => fill_step(backfill, &instants, is_rest, free, past, empty),
            Err(reason) => StepBackfill { failure: Some(reason.into()), ..empty },
        }
    }

    /// Returns the scheduled times of a schedule, or an error if it cannot be evaluated.
    pub(super) fn evaluated(
        &mut self,
        state: &MachineState,
        schedule: &Schedule,
    ) -> Result<Occurrences, PlanError> {
        self.guarded(schedule, |planner, schedule| planner.series(state, &schedule.definition))
            .map_err(|reason| PlanError::Unevaluable(reason.into()))
    }
}

/// The number of scheduled times that a step reads for each firing it may create. Most times of a range have
/// usually fired already.
const TIMES_PER_FIRING: usize = 50;
/// The number of scheduled times that are compared with the ledger in one read.
const INSTANTS_PER_READ: u64 = 10_000;
/// The longest range for which times are counted by day: ten years of 366 days.
const MAX_COUNTED_BY_DAY: Span = Span::from_secs(3_660 * 86_400);

/// Checks a plan and shortens its range to the decided scheduled times.
fn clamped(
    schedule: &Schedule,
    at: Timestamp,
    plan: BackfillPlan,
    past: &dyn FiringHistory,
) -> Result<BackfillPlan, PlanError> {
    has_backfills(schedule)?;
    if plan.after >= plan.until {
        return Err(PlanError::EmptyRange);
    }
    if plan.max_in_flight == 0 {
        return Err(PlanError::NoRoom);
    }
    let until = plan.until.min(schedule.watermark).min(at);
    if plan.after >= until {
        return Err(PlanError::NothingDecided(schedule.watermark));
    }
    is_known(schedule, plan.after, past)?;
    Ok(BackfillPlan { until, ..plan })
}

/// Checks that the schedule has one firing for each scheduled time. A backfill limits the number of its firings.
fn has_backfills(schedule: &Schedule) -> Result<(), PlanError> {
    if schedule.definition.fixed_delay().is_some() {
        return Err(PlanError::FixedDelay);
    }
    if schedule.definition.target.is_for_every_worker() { Err(PlanError::EveryWorker) } else { Ok(()) }
}

/// Checks that the ledger still contains all firings after `after`. A firing is written at its scheduled time
/// or later, and never before its schedule exists.
pub(super) fn is_known(
    schedule: &Schedule,
    after: Timestamp,
    past: &dyn FiringHistory,
) -> Result<(), PlanError> {
    let since = past.known_since();
    if after.next_millis() >= since || schedule.created_at >= since {
        Ok(())
    } else {
        Err(PlanError::Forgotten(since))
    }
}

fn count(series: &Occurrences, plan: &BackfillPlan) -> Result<u64, PlanError> {
    let instants = count_up_to(MAX_SCHEDULED_TIMES, series, plan.after, plan.until)?;
    if instants > MAX_SCHEDULED_TIMES { Err(PlanError::TooMany(MAX_SCHEDULED_TIMES)) } else { Ok(instants) }
}

/// Counts the scheduled times in `(after, until]`. Ranges of up to ten years are counted by day. Longer ones
/// are counted one by one, up to `max`.
pub(super) fn count_up_to(
    max: u64,
    series: &Occurrences,
    after: Timestamp,
    until: Timestamp,
) -> Result<u64, PlanError> {
    if until.since(after) <= MAX_COUNTED_BY_DAY {
        return Ok(series.count(after, until));
    }
    let bound = usize::try_from(max).unwrap_or(usize::MAX);
    let walked = walk(series, after, until).take(bound.saturating_add(1)).count() as u64;
    if walked > max { Err(PlanError::TooMany(max)) } else { Ok(walked) }
}

fn walk(series: &Occurrences, after: Timestamp, until: Timestamp) -> impl Iterator<Item = Timestamp> {
    let next = move |after: &Timestamp| series.next(*after).map(|occurrence| occurrence.at);
    std::iter::successors(next(&after), next).take_while(move |at| *at <= until)
}

/// Returns how many scheduled times of the range have fired. Reads the ledger in ranges of equal length.
fn fired_in(
    uid: ScheduleUid,
    series: &Occurrences,
    plan: &BackfillPlan,
    instants: u64,
    past: &dyn FiringHistory,
) -> u64 {
    let reads = instants / INSTANTS_PER_READ + 1;
    let length = Span::from_millis(plan.until.since(plan.after).as_millis() / reads + 1);
    let (mut after, mut fired) = (plan.after, 0);
    while after < plan.until {
        let until = (after + length).min(plan.until);
        let runs = past.runs(uid, after, until);
        fired += runs.keys().filter(|scheduled_at| series.contains(**scheduled_at)).count() as u64;
        after = until;
    }
    fired
}

/// Returns how many firings the next step may create.
fn free_capacity(backfill: &Backfill) -> usize {
    let free = backfill.plan.max_in_flight.saturating_sub(backfill.unfinished) as usize;
    free.min(if backfill.plan.pace == Span::ZERO { FIRES_PER_STEP } else { 1 })
}

/// Returns the next scheduled times of the backfill, and whether they are the last ones.
fn first_of(series: &Occurrences, backfill: &Backfill, max: usize) -> (Vec<Timestamp>, bool) {
    let mut instants: Vec<Timestamp> =
        walk(series, backfill.position, backfill.plan.until).take(max + 1).collect();
    let is_rest = instants.len() <= max;
    instants.truncate(max);
    (instants, is_rest)
}

/// Adds scheduled times to the step, to fire or to leave out, until it has `free` firings.
fn fill_step(
    backfill: &Backfill,
    instants: &[Timestamp],
    is_rest: bool,
    free: usize,
    past: &dyn FiringHistory,
    mut step: StepBackfill,
) -> StepBackfill {
    let runs = match instants.last() {
        Some(last) => past.runs(backfill.uid, backfill.position, *last),
        None => BTreeMap::new(),
    };
    step.done = is_rest;
    for scheduled_at in instants {
        let run = match runs.get(scheduled_at) {
            None => RerunNumber(0),
            Some(highest) if backfill.plan.refire => RerunNumber(highest.0.saturating_add(1)),
            Some(_) => {
                step.passed += 1;
                step.to = *scheduled_at;
                continue;
            }
        };
        if step.fire.len() == free {
            step.done = false;
            break;
        }
        step.fire.push((*scheduled_at, run));
        step.to = *scheduled_at;
    }
    if step.done {
        step.to = backfill.plan.until;
    }
    step
}
