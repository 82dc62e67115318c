//! Plans follow-ups: chooses their scheduled times. `apply` decides whether they fire.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Planner;
use crate::command::FireFollowUp;
use crate::firing::FiringId;
use crate::follow_up::{FollowUp, FollowUpAction};
use crate::id::{RerunNumber, ScheduleUid};
use crate::schedule::{Schedule, ScheduleState};
use crate::state::MachineState;
use crate::time::{Span, Timestamp};

/// The maximum number of follow-ups in one tick. Each needs its own millisecond, and the log entry must stay
/// small.
const MAX_PER_TICK: usize = 500;

impl Planner {
    /// Plans the pending follow-ups in the order in which their firings ended. Those without a free
    /// millisecond wait for the next tick.
    pub(super) fn plan_follow_ups(&mut self, state: &MachineState, now: Timestamp) -> Vec<FireFollowUp> {
        let due: Vec<&Arc<FollowUp>> = state.follow_ups().take(MAX_PER_TICK).collect();
        let mut pending: BTreeMap<ScheduleUid, i64> = BTreeMap::new();
        for schedule in due.iter().filter_map(|follow_up| target(state, follow_up)) {
            *pending.entry(schedule.uid).or_default() += 1;
        }
        let mut taken: BTreeMap<ScheduleUid, Timestamp> = BTreeMap::new();
        let mut planned = Vec::with_capacity(due.len());
        for follow_up in due {
            let Some(schedule) = target(state, follow_up) else {
                planned.push(FireFollowUp { id: follow_up.id, scheduled_at: None });
                continue;
            };
            let wanted = pending.get(&schedule.uid).copied().unwrap_or(1).max(1);
            // Reserves as many milliseconds before `now` as needed, so that one tick can handle a burst.
            let first = now - Span::from_millis(wanted.unsigned_abs());
            let after = taken.get(&schedule.uid).copied().unwrap_or(first);
            let Some(scheduled_at) = self.free_time(state, schedule, after, now) else { continue };
            taken.insert(schedule.uid, scheduled_at);
            planned.push(FireFollowUp { id: follow_up.id, scheduled_at: Some(scheduled_at) });
        }
        planned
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
    match &follow_up.next {
        FollowUpAction::Notify { .. } => state.schedule(follow_up.from),
        FollowUpAction::Trigger(name) => state.named(name).filter(|schedule| {
            !matches!(schedule.state, ScheduleState::Paused { .. } | ScheduleState::Errored { .. })
        }),
    }
}
