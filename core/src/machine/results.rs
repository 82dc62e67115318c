//! Counts the results of firings for their schedule: recent results, failures in a row, and `pause_after_failures`.
//!
//! With `deliver: every_worker`, each worker has its own failures in a row, and the schedule has the highest number.
//! So the success of one machine does not hide the failure of another.

use std::sync::Arc;

use super::context::ApplyContext;
use super::{lifecycle, notice};
use crate::firing::{Firing, FiringId, FiringResult};
use crate::id::ScheduleUid;
use crate::schedule::{PAUSED_AFTER_FAILURES, RecentFiring};
use crate::time::Span;
use crate::unreported::LostFiring;

/// Counts the result of a firing that has just ended.
pub(super) fn count(cx: &mut ApplyContext<'_>, firing: &Firing, state: FiringResult) {
    let (uid, now) = (firing.id.uid, cx.commit.at);
    let worker = firing.worker.as_deref().filter(|_| cx.since(5));
    let before = failures(cx, uid, worker);
    notice::firing_ended(cx, firing.id, worker, state, before);
    if state == FiringResult::Succeeded {
        notice::caught_up(cx, uid, firing.lease().map_or(Span::ZERO, |lease| now.since(lease.started_at)));
    }
    cx.state.count_end(uid, state);
    let outcome = RecentFiring {
        scheduled_at: firing.id.scheduled_at,
        run: firing.id.run,
        state,
        attempts: firing.attempt.0.try_into().unwrap_or(u16::MAX),
        lateness_ms: firing.lateness().as_millis().try_into().unwrap_or(u32::MAX),
    };
    let after = match state {
        FiringResult::Succeeded => 0,
        FiringResult::Cancelled => before,
        FiringResult::Failed | FiringResult::TimedOut | FiringResult::Unknown => before.saturating_add(1),
    };
    // A cancellation says nothing about the job, so it forgets no failure.
    let is_result = state != FiringResult::Cancelled || !cx.since(6);
    let highest = if is_result { set_failures(cx, uid, worker, after) } else { failures(cx, uid, None) };
    let limit = cx.state.update_unindexed(uid, |schedule| {
        schedule.record_result(outcome, now);
        schedule.consecutive_failures = highest;
        schedule.definition.policy.pause_after_failures
    });
    if state.is_failure() && limit.flatten().is_some_and(|limit| after >= limit) {
        let place = worker.map(|worker| format!(" on worker {worker}")).unwrap_or_default();
        lifecycle::pause_by_rule(cx, uid, &format!("{after}{PAUSED_AFTER_FAILURES}{place}"));
    }
}

/// Replaces the result of a firing, which was counted as a failure. A success ends the failures in a row, unless a
/// later firing has failed.
pub(super) fn correct(cx: &mut ApplyContext<'_>, lost: &LostFiring, state: FiringResult) {
    let (FiringId { uid, scheduled_at, .. }, worker, now) = (lost.id, lost.worker.as_ref(), cx.commit.at);
    let Some(schedule) = cx.state.schedule(uid) else { return };
    let failed_later =
        schedule.newest_outcomes().any(|past| past.scheduled_at > scheduled_at && past.state.is_failure());
    let recovers = state == FiringResult::Succeeded && !failed_later;
    // The firing itself is one of the failures in a row.
    let before = match state {
        FiringResult::Succeeded if !recovers => 0,
        FiringResult::Succeeded => failures(cx, uid, worker),
        FiringResult::Failed | FiringResult::TimedOut | FiringResult::Unknown | FiringResult::Cancelled => {
            failures(cx, uid, worker).saturating_sub(1)
        }
    };
    notice::firing_ended(cx, lost.id, worker, state, before);
    if state == FiringResult::Succeeded {
        notice::caught_up(cx, uid, Span::ZERO);
    }
    let highest = recovers.then(|| set_failures(cx, uid, worker, 0));
    cx.state.update_unindexed(uid, |schedule| {
        schedule.correct_result(lost.id, state, now);
        schedule.consecutive_failures = highest.unwrap_or(schedule.consecutive_failures);
    });
}

/// Returns the failures in a row of a schedule, or of one of its workers.
fn failures(cx: &ApplyContext<'_>, uid: ScheduleUid, worker: Option<&Arc<str>>) -> u32 {
    match worker {
        Some(worker) => {
            cx.state.roster.failures_of(uid).find(|(name, _)| *name == worker).map_or(0, |(_, count)| count)
        }
        None => cx.state.schedule(uid).map_or(0, |schedule| schedule.consecutive_failures),
    }
}

/// Sets the failures in a row of a worker, and returns those of the schedule. Forgets workers that no longer get its
/// firings.
fn set_failures(cx: &mut ApplyContext<'_>, uid: ScheduleUid, worker: Option<&Arc<str>>, count: u32) -> u32 {
    let schedule = worker.and_then(|_| cx.state.schedule(uid));
    let (Some(worker), Some(schedule)) = (worker, schedule) else {
        cx.state.roster.retain_failures(uid, |_| false);
        return count;
    };
    let current = cx.state.workers_of(&schedule.definition).cloned().unwrap_or_default();
    cx.state.roster.retain_failures(uid, |name| current.contains(name));
    cx.state.roster.set_failures(uid, worker, count);
    cx.state.roster.failures_of(uid).map(|(_, count)| count).max().unwrap_or(0)
}
