//! Decides follow-ups. `finish` creates them when a firing ends, and a tick decides them here. `cycle`
//! rejects definitions that would follow themselves.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::context::ApplyContext;
use super::lifecycle;
use super::overlap::Admission;
use super::start::{self, NewFiring};
use crate::event::{DropReason, SkipReason};
use crate::firing::{FiringId, FiringKind};
use crate::follow_up::{FollowUp, FollowUpAction, FollowUpId};
use crate::id::RerunNumber;
use crate::schedule::{Schedule, ScheduleState};
use crate::time::Timestamp;

/// Decides a pending follow-up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct FireFollowUp {
    /// The follow-up.
    pub id: FollowUpId,
    /// The scheduled time of the new firing, chosen as for a [`super::trigger::Trigger`]. `None` drops the
    /// follow-up, because its schedule does not exist or cannot fire.
    pub scheduled_at: Option<Timestamp>,
}

/// Fires or drops a follow-up and removes it from the state, so that it is decided once. Returns `false` if
/// it is stale: already decided, its schedule changed, or its scheduled time is taken. Then the leader plans
/// it again.
pub(super) fn fire(cx: &mut ApplyContext<'_>, item: &FireFollowUp) -> bool {
    let Some(follow_up) = cx.state.chains.get(&item.id).cloned() else { return false };
    let schedule = schedule_of(cx, &follow_up).cloned();
    if let Some(reason) = drop_reason(schedule.as_deref(), &follow_up) {
        return drop_follow_up(cx, &follow_up, reason);
    }
    let (Some(schedule), Some(scheduled_at)) = (schedule, item.scheduled_at) else { return false };
    let id = FiringId { uid: schedule.uid, scheduled_at, run: RerunNumber(0) };
    // An edit after planning may have made it a regular scheduled time. Those start at `next_at`.
    if schedule.next_at.is_some_and(|next_at| scheduled_at >= next_at)
        || scheduled_at <= schedule.manual_time_after(cx.commit.at)
        || scheduled_at > cx.commit.at
        || cx.state.firing(id).is_some()
    {
        return false;
    }
    let kind = match follow_up.next {
        FollowUpAction::Trigger(_) => FiringKind::FollowUp(follow_up.cause.firing),
        FollowUpAction::Notify { .. } => FiringKind::Notification(follow_up.cause.firing),
    };
    let new = NewFiring { cause: Some(follow_up.cause.clone()), ..NewFiring::of(id, kind) };
    let started = match &follow_up.next {
        FollowUpAction::Trigger(_) => start::admit_and_start(cx, new, schedule.definition.policy.overlap),
        FollowUpAction::Notify { definition, revision } => {
            start::start_as(cx, new, Admission::Start, *revision, definition.clone());
            Ok(())
        }
    };
    match started {
        Ok(()) => {}
        Err(SkipReason::NoWorker) => return drop_follow_up(cx, &follow_up, DropReason::NoWorker),
        Err(_) => return drop_follow_up(cx, &follow_up, DropReason::Overlap),
    }
    cx.state.update_unindexed(id.uid, |schedule| schedule.last_manual_time = scheduled_at);
    remove(cx, &follow_up);
    true
}

/// Returns the schedule of the new firing.
fn schedule_of<'a>(cx: &'a ApplyContext<'_>, follow_up: &FollowUp) -> Option<&'a Arc<Schedule>> {
    match &follow_up.next {
        FollowUpAction::Trigger(name) => cx.state.named(name),
        FollowUpAction::Notify { .. } => cx.state.schedule(follow_up.from),
    }
}

/// Returns the reason to drop a follow-up, if there is one. A paused schedule does not run follow-up jobs,
/// but its notifications are sent.
fn drop_reason(schedule: Option<&Schedule>, follow_up: &FollowUp) -> Option<DropReason> {
    let Some(schedule) = schedule else { return Some(DropReason::NoSchedule) };
    match (&schedule.state, &follow_up.next) {
        (ScheduleState::Paused { .. }, FollowUpAction::Trigger(_)) => Some(DropReason::Paused),
        (ScheduleState::Errored { .. }, FollowUpAction::Trigger(_)) => Some(DropReason::Errored),
        _ => None,
    }
}

fn drop_follow_up(cx: &mut ApplyContext<'_>, follow_up: &FollowUp, reason: DropReason) -> bool {
    lifecycle::emit_dropped(cx, follow_up, reason);
    remove(cx, follow_up);
    true
}

fn remove(cx: &mut ApplyContext<'_>, follow_up: &FollowUp) {
    cx.state.remove_follow_up(follow_up.id);
    lifecycle::remove_if_done(cx, follow_up.from);
}
