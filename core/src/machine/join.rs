//! Decides whether a schedule that runs after others starts, waits, or reports that one did not succeed.

use std::sync::Arc;

use super::{ApplyContext, finish};
use crate::model::definition::ScheduleName;
use crate::model::event::Event;
use crate::model::firing::{FiringId, FiringResult, UpstreamResult};
use crate::model::follow_up::{FollowUp, FollowUpAction, Follower};
use crate::model::schedule::Schedule;
use crate::primitives::format::{Needs, ReplayGate};
use crate::primitives::id::ScheduleUid;
use crate::primitives::time::{Span, Timestamp};
use crate::recurrence::cron::timestamp_text;
use crate::recurrence::period::Period;
use crate::state::join::{Join, JoinState};

/// The longest time between two checks of a period that is over, while an upstream firing is on its way.
const CHECK_EVERY: Span = Span::from_secs(60);
/// The maximum number of checks that one tick begins.
const CHECKS_PER_TICK: usize = 500;

/// Returns a period after a follow-up. `None` if that changes nothing.
pub(super) fn advance(
    cx: &ApplyContext<'_>,
    schedule: &Schedule,
    follow_up: &FollowUp,
    period: Period,
) -> Option<Join> {
    let (cause, now) = (&follow_up.cause, cx.commit.at);
    let is_check = matches!(follow_up.next, FollowUpAction::Join { is_check: true, .. });
    let known = cx.state.joins.at(schedule.uid, cause.logical_time());
    let before = match known {
        Some(known) if known.has_started() => return None,
        Some(known) => Join::clone(known),
        // An edit has dropped the period since its check began.
        None if is_check && cx.has(ReplayGate::PeriodsOutlastEdits) => return None,
        None => Join::new(period, waiting(period, cause, now)),
    };
    let mut join = before.clone();
    if cx.has(ReplayGate::JoinResults) {
        if !is_check {
            join.note(cause);
        }
        join.settle(|name| is_pending(cx, schedule, name, before.period, follow_up));
    } else if cause.state == FiringResult::Succeeded && !join.succeeded.contains(&cause.schedule) {
        join.succeeded.push(cause.schedule.clone());
    }
    let is_news = join != before;
    let missing = join.missing(&schedule.definition);
    let has_failed = |name: &ScheduleName| {
        (is_check || *name == cause.schedule) && !can_still_succeed(cx, name, join.period, follow_up)
    };
    join.state = match join.state {
        JoinState::Started => return None,
        JoinState::Reported | JoinState::Waiting { .. } | JoinState::Skipped(..) if missing.is_empty() => {
            JoinState::Started
        }
        state @ (JoinState::Reported | JoinState::Skipped(..)) if is_news => state,
        JoinState::Reported | JoinState::Skipped(..) => return None,
        JoinState::Waiting { .. } if missing.iter().any(has_failed) => JoinState::Reported,
        JoinState::Waiting { .. } if known.is_some() && !is_news => return None,
        JoinState::Waiting { .. } => waiting(join.period, cause, now),
    };
    Some(join)
}

fn waiting(period: Period, cause: &Arc<UpstreamResult>, now: Timestamp) -> JoinState {
    let check_at = if now < period.until {
        period.until
    } else {
        now + period.until.since(period.from).min(CHECK_EVERY)
    };
    JoinState::Waiting { check_at, cause: cause.clone() }
}

/// Returns true if a success of an upstream schedule does not count yet: other machines have not ended, or the
/// dependent waits for its last time.
fn is_pending(
    cx: &ApplyContext<'_>,
    dependent: &Schedule,
    name: &ScheduleName,
    period: Period,
    current: &FollowUp,
) -> bool {
    if dependent.definition.policy.after.0.as_ref().is_some_and(|after| after.waits_for_last.0) {
        return can_still_succeed(cx, name, period, current);
    }
    let Some(upstream) = cx.state.named(name).filter(|it| it.definition.target.is_for_every_worker()) else {
        return false;
    };
    // Later times do not count, or a frequent schedule would never be complete.
    let newest =
        if current.cause.schedule == *name { current.cause.firing.scheduled_at } else { Timestamp::NEVER };
    let counts = |id: FiringId, at: Timestamp| {
        id.uid == upstream.uid && id.scheduled_at <= newest && period.covers(at)
    };
    let is_undecided = |other: &Arc<FollowUp>| {
        other.id != current.id
            && matches!(other.next, FollowUpAction::Join { uid, is_check: false, .. } if uid == dependent.uid)
            && counts(other.cause.firing, other.cause.logical_time())
    };
    cx.state.live_firings_of(upstream.uid).any(|it| it.worker.is_some() && counts(it.id, it.logical_time()))
        || cx.state.follow_ups.for_follower(&Follower::Known(dependent.uid)).any(is_undecided)
}

/// Returns true if an upstream schedule has a scheduled time, a firing or a result for the period that is still open.
fn can_still_succeed(cx: &ApplyContext<'_>, name: &ScheduleName, period: Period, current: &FollowUp) -> bool {
    let Some(upstream) = cx.state.named(name) else { return false };
    let is_on_its_way = |other: &Arc<FollowUp>| {
        other.id != current.id
            && period.covers(other.cause.logical_time())
            && match &other.next {
                FollowUpAction::Trigger(next) => other.to.0.map_or(next == name, |uid| uid == upstream.uid),
                FollowUpAction::Join { uid, is_check, .. } => {
                    !is_check && (*uid == upstream.uid || other.cause.schedule == *name)
                }
                FollowUpAction::Notify { .. } => false,
            }
    };
    let mut firings = cx.state.live_firings_of(upstream.uid).filter(|firing| !firing.is_notification());
    let followers = [Follower::Named(name.clone()), Follower::Known(upstream.uid)];
    let own_period = cx.state.joins.at(upstream.uid, current.cause.logical_time());
    cx.state.first_undecided(upstream).is_some_and(|at| at < period.until)
        || firings.any(|firing| period.covers(firing.logical_time()))
        || own_period.is_some_and(|join| {
            matches!(join.state, JoinState::Waiting { .. }) && join.period.until <= period.until
        })
        || followers.iter().flat_map(|follower| cx.state.follow_ups.for_follower(follower)).any(is_on_its_way)
        || cx.state.follow_ups.caused_by(upstream.uid).any(is_on_its_way)
}

/// Stores a period, and records it with the firing that it has caused.
pub(super) fn record(
    cx: &mut ApplyContext<'_>,
    schedule: &Schedule,
    join: Join,
    cause: FiringId,
    firing: Option<FiringId>,
) {
    let (uid, period, missing) = (schedule.uid, join.period, join.missing(&schedule.definition));
    cx.emit(Event::Joined { uid, period, cause, missing, firing, needs: Needs });
    cx.state.joins.insert(uid, join, cx.state.capacities.periods);
}

/// Returns the error of the firing that reports the missing schedules.
pub(super) fn error(schedule: &Schedule, join: &Join) -> String {
    let missing: Vec<String> = join.missing(&schedule.definition).iter().map(ToString::to_string).collect();
    let (from, until) = (timestamp_text(join.period.from), timestamp_text(join.period.until));
    format!("{} did not succeed for the period from {from} to {until}", missing.join(" and "))
}

/// Creates a follow-up for each period whose time is over.
pub(super) fn begin_checks(cx: &mut ApplyContext<'_>) {
    let now = cx.commit.at;
    let due = |cx: &ApplyContext<'_>| -> Option<(ScheduleUid, Join)> {
        let (_, uid, join) = cx.state.joins.next_check().filter(|(at, ..)| *at <= now)?;
        Some((uid, Join::clone(join)))
    };
    for _ in 0..CHECKS_PER_TICK {
        let Some((uid, join)) = due(cx) else { return };
        let JoinState::Waiting { cause, .. } = join.state.clone() else { return };
        cx.state.joins.insert(
            uid,
            Join { state: waiting(join.period, &cause, now), ..join },
            cx.state.capacities.periods,
        );
        finish::add_follow_up(
            cx,
            (uid, None),
            &cause,
            FollowUpAction::Join { uid, is_check: true, needs: Needs },
        );
    }
}
