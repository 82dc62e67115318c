//! Plans follow-ups: chooses their scheduled times. `apply` decides whether they fire.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Planner;
use crate::machine::command::FireFollowUp;
use crate::model::definition::{After, Definition};
use crate::model::firing::{FiringId, RunsFor};
use crate::model::follow_up::{FollowUp, FollowUpAction};
use crate::model::schedule::{Schedule, ScheduleState};
use crate::primitives::format::Since;
use crate::primitives::id::{RerunNumber, ScheduleUid};
use crate::primitives::time::{Span, Timestamp};
use crate::recurrence::period::Period;
use crate::state::MachineState;

/// The maximum number of follow-ups in one tick. The log entry must stay small.
const MAX_PER_TICK: usize = 500;

impl Planner {
    /// Plans the next follow-ups of each schedule, in the order in which their firings ended. Those without a free
    /// millisecond share the last one, or wait for the next tick.
    pub(super) fn plan_follow_ups(&mut self, state: &MachineState, now: Timestamp) -> Vec<FireFollowUp> {
        let due = state.follow_ups.next(MAX_PER_TICK.min(self.options.instants_per_tick));
        let mut pending: BTreeMap<ScheduleUid, i64> = BTreeMap::new();
        for schedule in due.iter().filter_map(|follow_up| target(state, follow_up)) {
            *pending.entry(schedule.uid).or_default() += 1;
        }
        let mut taken: BTreeMap<ScheduleUid, Timestamp> = BTreeMap::new();
        let mut planned = Vec::with_capacity(due.len());
        for follow_up in due {
            let dependent =
                state.follower(follow_up).filter(|_| matches!(follow_up.next, FollowUpAction::Join { .. }));
            let at = follow_up.cause.logical_time();
            let period = Since(dependent.and_then(|dependent| self.period(state, &dependent.definition, at)));
            let Some(schedule) = target(state, follow_up) else {
                planned.push(FireFollowUp { id: follow_up.id, scheduled_at: None, period });
                continue;
            };
            let wanted = pending.get(&schedule.uid).copied().unwrap_or(1).max(1);
            // Reserves as many milliseconds before `now` as needed, so that one tick can handle a burst.
            let first = now - Span::from_millis(wanted.unsigned_abs());
            let after = taken.get(&schedule.uid).copied().unwrap_or(first);
            let shared =
                taken.get(&schedule.uid).copied().filter(|at| state.can_share_time(follow_up, schedule, *at));
            let Some(scheduled_at) = self.free_time(state, schedule, after, now).or(shared) else { continue };
            taken.insert(schedule.uid, scheduled_at);
            planned.push(FireFollowUp { id: follow_up.id, scheduled_at: Some(scheduled_at), period });
        }
        planned
    }

    /// Returns what a firing runs for that a user asks for. `causes` have led to the firing that it repeats, the
    /// nearest first.
    pub(super) fn runs_for(
        &mut self,
        state: &MachineState,
        schedule: &Schedule,
        scheduled_at: Timestamp,
        causes: &[FiringId],
    ) -> RunsFor {
        let chain_at = causes.last().map(|first| first.scheduled_at);
        let earlier = causes.iter().filter_map(|cause| Some(&**state.schedule(cause.uid)?));
        let dependent =
            std::iter::once(schedule).chain(earlier).find(|it| !it.definition.upstream().is_empty());
        let period =
            dependent.and_then(|it| self.period(state, &it.definition, chain_at.unwrap_or(scheduled_at)));
        RunsFor { chain_at, period }
    }

    /// Returns the period that contains `at`, for a schedule that runs after others.
    pub(super) fn period(
        &mut self,
        state: &MachineState,
        definition: &Definition,
        at: Timestamp,
    ) -> Option<Period> {
        let first_upstream = |own: &&Definition| Some(&*state.named(own.upstream().first()?)?.definition);
        let spec = After::period_spec(std::iter::successors(Some(definition), first_upstream))?;
        Period::of(&spec, at, &mut self.texts)
    }

    /// Returns the first free millisecond in `(after, now]`: not a scheduled time, and not used by another
    /// firing of the schedule.
    fn free_time(
        &mut self,
        state: &MachineState,
        schedule: &Schedule,
        after: Timestamp,
        now: Timestamp,
    ) -> Option<Timestamp> {
        let mut at = after.max(schedule.manual_time_after(now)).next_millis();
        while at <= now {
            let id = FiringId { uid: schedule.uid, scheduled_at: at, run: RerunNumber(0) };
            if state.firing(id).is_none() && !self.is_taken(state, schedule, at) {
                return Some(at);
            }
            at = at.next_millis();
        }
        None
    }
}

/// Returns the schedule of the new firing, unless it does not exist, is paused or is errored.
fn target<'a>(state: &'a MachineState, follow_up: &FollowUp) -> Option<&'a Arc<Schedule>> {
    state.follower(follow_up).filter(|schedule| {
        matches!(follow_up.next, FollowUpAction::Notify { .. })
            || !matches!(schedule.state, ScheduleState::Paused { .. } | ScheduleState::Errored { .. })
    })
}
