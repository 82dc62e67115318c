//! Decides follow-ups. `finish` creates them when a firing ends, and a tick decides them here. `cycle`
//! rejects definitions that would follow themselves.

use serde::{Deserialize, Serialize};

use super::start::{self, NewFiring};
use super::{ApplyContext, dropped, join, lifecycle, settle};
use crate::model::definition::Overlap;
use crate::model::event::DropReason;
use crate::model::firing::{FiringId, FiringKind, MayHaveRun, RunsFor, Work};
use crate::model::follow_up::{FollowUp, FollowUpAction, FollowUpId};
use crate::model::schedule::{Schedule, ScheduleState};
use crate::primitives::format::{Needs, ReplayGate, Since};
use crate::primitives::id::RerunNumber;
use crate::primitives::time::Timestamp;
use crate::recurrence::period::Period;
use crate::state::join::JoinState;
use crate::state::recovery_window::WorkOrigin;

/// Decides a pending follow-up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct FireFollowUp {
    pub id: FollowUpId,
    /// The scheduled time of the new firing, chosen as for a [`super::manual::Trigger`]. `None` drops the
    /// follow-up, because its schedule does not exist or cannot fire.
    pub scheduled_at: Option<Timestamp>,
    /// For a schedule that runs after others: the period of the firing that ended. `None` if it cannot be evaluated.
    pub period: Since<5, Option<Period>>,
}

/// Fires or drops a follow-up and removes it from the state, so that it is decided once. Returns `false` if
/// it is stale: already decided, its schedule changed, or its scheduled time is taken. Then the leader plans
/// it again.
pub(super) fn fire(cx: &mut ApplyContext<'_>, item: &FireFollowUp) -> bool {
    let Some(follow_up) = cx.state.follow_ups.get(item.id).cloned() else { return false };
    let is_decided = match (cx.state.follower(&follow_up).cloned(), &follow_up.next) {
        (None, _) => {
            dropped::follow_up(cx, &follow_up, DropReason::NoSchedule);
            true
        }
        (Some(schedule), FollowUpAction::Join { .. }) => decide_join(cx, &schedule, &follow_up, item),
        (Some(schedule), FollowUpAction::Trigger(_) | FollowUpAction::Notify { .. }) => {
            start(cx, &schedule, &follow_up, item).is_some()
        }
    };
    if is_decided {
        remove(cx, &follow_up);
    }
    is_decided
}

/// Creates the firing of a follow-up, or records why there is none. Returns `None` if the plan is stale.
fn start(
    cx: &mut ApplyContext<'_>,
    schedule: &Schedule,
    follow_up: &FollowUp,
    item: &FireFollowUp,
) -> Option<Result<FiringId, DropReason>> {
    let started = match drop_reason(schedule, follow_up) {
        Some(reason) => Err(reason),
        None => {
            let new = new_firing(cx, schedule, follow_up, item)?;
            let id = new.id;
            admit(cx, schedule, follow_up, &new).map(|()| id)
        }
    };
    match started {
        Ok(id) => take_time(cx, id),
        Err(reason) => dropped::follow_up(cx, follow_up, reason),
    }
    Some(started)
}

/// Returns the firing of a follow-up, unless its scheduled time is taken.
fn new_firing(
    cx: &ApplyContext<'_>,
    schedule: &Schedule,
    follow_up: &FollowUp,
    item: &FireFollowUp,
) -> Option<NewFiring> {
    let scheduled_at = item.scheduled_at?;
    let earlier = cx.followed.get(&schedule.uid).filter(|(at, _)| *at == scheduled_at);
    let earlier = earlier.filter(|_| cx.state.can_share_time(follow_up, schedule, scheduled_at));
    let run = earlier.map_or(RerunNumber(0), |(_, ordinal)| RerunNumber::for_follow_up(*ordinal));
    let id = FiringId { uid: schedule.uid, scheduled_at, run };
    // An edit after planning may have made it a regular scheduled time. Those start at `next_at`.
    if schedule.next_at.is_some_and(|next_at| scheduled_at >= next_at)
        || earlier.is_none() && scheduled_at <= schedule.manual_time_after(cx.commit.at)
        || scheduled_at > cx.commit.at
        || cx.state.firing(id).is_some()
    {
        return None;
    }
    let kind = match follow_up.next {
        FollowUpAction::Trigger(_) | FollowUpAction::Join { .. } => {
            FiringKind::FollowUp(follow_up.cause.firing)
        }
        FollowUpAction::Notify { .. } => FiringKind::Notification(follow_up.cause.firing),
    };
    let period = match follow_up.next {
        FollowUpAction::Join { .. } => {
            let known = cx.state.joins.at(schedule.uid, follow_up.cause.logical_time());
            known.map(|join| join.period).or(item.period.0)
        }
        FollowUpAction::Trigger(_) | FollowUpAction::Notify { .. } => follow_up.cause.period.0,
    };
    let runs_for = RunsFor { chain_at: None, period };
    let origin = Some(match (&follow_up.next, period) {
        (FollowUpAction::Join { .. }, Some(period)) => WorkOrigin::Period(period, cause_of(cx, follow_up)),
        (FollowUpAction::Join { .. } | FollowUpAction::Trigger(_), _) => {
            WorkOrigin::FollowUp(cause_of(cx, follow_up))
        }
        (FollowUpAction::Notify { .. }, _) => WorkOrigin::Notification,
    });
    let inherited_work = match (&follow_up.next, follow_up.cause.work.0) {
        // A period is for all results of its upstream schedules, also if an item completes it.
        (FollowUpAction::Join { .. }, Work::Item) | (FollowUpAction::Notify { .. }, _) => Work::Live,
        (FollowUpAction::Join { .. } | FollowUpAction::Trigger(_), work) => work,
    };
    Some(NewFiring {
        cause: Some(follow_up.cause.clone()),
        runs_for,
        origin,
        inherited_work,
        ..NewFiring::new(id, kind)
    })
}

/// Returns whether a cluster that was lost before a restore may have had this follow-up too.
fn cause_of(cx: &ApplyContext<'_>, follow_up: &FollowUp) -> MayHaveRun {
    cx.state.gap.as_ref().map_or(MayHaveRun::No, |gap| gap.cause_of(follow_up))
}

fn admit(
    cx: &mut ApplyContext<'_>,
    schedule: &Schedule,
    follow_up: &FollowUp,
    new: &NewFiring,
) -> Result<(), DropReason> {
    if let FollowUpAction::Notify { definition, revision } = &follow_up.next {
        let notification = start::draft_as(cx, new, *revision, definition.clone());
        start::insert(cx, notification, new.delay, false);
        return Ok(());
    }
    // Each period has work of its own, so it waits where a scheduled time would be skipped.
    let is_period = matches!(follow_up.next, FollowUpAction::Join { .. }) && cx.has(ReplayGate::JoinResults);
    let mode = schedule.definition.policy.overlap;
    let mode =
        if is_period && matches!(mode, Overlap::Skip | Overlap::QueueOne) { Overlap::QueueAll } else { mode };
    start::admit_and_start(cx, new, mode).map_err(DropReason::from)
}

fn take_time(cx: &mut ApplyContext<'_>, id: FiringId) {
    cx.state.update_unindexed(id.uid, |schedule| schedule.last_manual_time = id.scheduled_at);
    let taken = cx.followed.entry(id.uid).or_default();
    *taken = (id.scheduled_at, if id.run.has_place() { taken.1 + 1 } else { 1 });
}

/// Counts the result of an upstream firing. Returns `false` if the plan is stale.
fn decide_join(
    cx: &mut ApplyContext<'_>,
    schedule: &Schedule,
    follow_up: &FollowUp,
    item: &FireFollowUp,
) -> bool {
    let period = match item.period.0 {
        _ if schedule.definition.upstream().is_empty() => return true,
        Some(period) if !cx.state.joins.has_forgotten(schedule.uid, period, cx.capacities().periods) => {
            period
        }
        unusable => {
            let reason = if unusable.is_some() { DropReason::TooOld(Needs) } else { DropReason::Errored };
            dropped::upstream_result(cx, follow_up, reason);
            return true;
        }
    };
    let known = cx.state.joins.at(schedule.uid, follow_up.cause.logical_time());
    let was_reported = known.is_some_and(|known| known.state == JoinState::Reported);
    let Some(mut join) = join::advance(cx, schedule, follow_up, period) else { return true };
    let firing = match join.state {
        JoinState::Started => match start(cx, schedule, follow_up, item) {
            Some(Ok(id)) => {
                join.report.0.take().into_iter().for_each(|report| _ = cx.state.dead_letters.remove(report));
                Some(id)
            }
            Some(Err(reason)) => {
                if cx.has(ReplayGate::JoinResults) {
                    join.state = JoinState::Skipped(reason, Needs);
                }
                None
            }
            None => return false,
        },
        JoinState::Reported if !was_reported && schedule.is_active() => {
            let new = new_firing(cx, schedule, follow_up, item).filter(|_| cx.can_grant());
            let Some(new) = new else { return false };
            let (id, origin) = (new.id, Some(WorkOrigin::MissedPeriod(join.period, cause_of(cx, follow_up))));
            start::start(cx, &NewFiring { origin, ..new });
            take_time(cx, id);
            if let Some(firing) = cx.state.firing(id).cloned() {
                settle::fail(cx, &firing, &join::error(schedule, &join));
            }
            join.report = Since(cx.has(ReplayGate::JoinResults).then_some(id));
            Some(id)
        }
        JoinState::Reported | JoinState::Waiting { .. } | JoinState::Skipped(..) => None,
    };
    join::record(cx, schedule, join, follow_up.cause.firing, firing);
    true
}

/// Returns the reason to drop a follow-up, if there is one. A paused schedule does not run follow-up jobs,
/// but its notifications are sent.
fn drop_reason(schedule: &Schedule, follow_up: &FollowUp) -> Option<DropReason> {
    let reason = match schedule.state {
        ScheduleState::Active | ScheduleState::Finished => None,
        ScheduleState::Paused { .. } => Some(DropReason::Paused),
        ScheduleState::Errored { .. } => Some(DropReason::Errored),
    };
    reason.filter(|_| !matches!(follow_up.next, FollowUpAction::Notify { .. }))
}

fn remove(cx: &mut ApplyContext<'_>, follow_up: &FollowUp) {
    cx.state.remove_follow_up(follow_up.id);
    lifecycle::remove_if_done(cx, follow_up.from);
}
