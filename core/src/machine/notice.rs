//! Collects notices, which the leader reports to people, and removes them after that.
//!
//! A firing that succeeds after a success adds none. Notifications of `on_failure` and `on_success` do not
//! count.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::context::ApplyContext;
use crate::definition::NoticeKind;
use crate::event::SkipReason;
use crate::firing::{Firing, FiringId, FiringKind, FiringResult, Phase};
use crate::format::{Needs, Since};
use crate::id::{RerunNumber, ScheduleUid};
use crate::notice::{Notice, ReportedNotice};
use crate::reply::Reply;
use crate::schedule::ScheduleState;
use crate::time::{Span, Timestamp};

/// A firing that starts later than this after its scheduled time is reported as late.
const LATE_AFTER: Span = Span::from_secs(60);
/// The maximum number of missing schedules that one command reports. The next command continues.
const MISSING_PER_COMMAND: usize = 1_000;

/// Removes notices that were reported, or that have no recipient.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct RemoveNotices {
    /// The notices. One that has more events by now stays.
    pub reported: Vec<ReportedNotice>,
}

pub(super) fn remove(cx: &mut ApplyContext<'_>, command: &RemoveNotices) -> Reply {
    let mut changed = false;
    for reported in &command.reported {
        changed |= cx.state.notices.remove(reported);
    }
    Reply::Changed(changed)
}

/// Adds a notice for a firing that failed, or that succeeded after a failure. `worker` is its only worker.
pub(super) fn firing_ended(
    cx: &mut ApplyContext<'_>,
    firing: FiringId,
    worker: Option<&Arc<str>>,
    state: FiringResult,
    had_failed: bool,
) {
    let kind = match state {
        FiringResult::Failed | FiringResult::TimedOut | FiringResult::Unknown => NoticeKind::Failed,
        FiringResult::Cancelled => return,
        FiringResult::Succeeded => {
            let Some(schedule) = cx.state.schedule(firing.uid) else { return };
            let is_expected = schedule.definition.policy.expect_success_within.is_some();
            let was_missing = is_expected && expect_success(cx, firing.uid);
            if !had_failed && !was_missing {
                return;
            }
            NoticeKind::Recovered
        }
    };
    add(cx, firing.uid, kind, Some(firing), worker, 1);
}

/// Adds a notice for a firing that is about to start late, unless its wait was reported. Jitter does not count.
pub(super) fn firing_started(cx: &mut ApplyContext<'_>, firing: &Firing) {
    let planned_at = match firing.phase {
        Phase::Waiting { until } => until,
        Phase::Ready | Phase::Running(_) | Phase::Blocked => firing.id.scheduled_at,
    };
    let has_time = matches!(firing.kind, FiringKind::Scheduled | FiringKind::CatchUp);
    let is_late = has_time && firing.attempt.0 == 0 && cx.commit.at.since(planned_at) > LATE_AFTER;
    if is_late && !cx.state.roster.is_reported(firing.id.uid) {
        add(cx, firing.id.uid, NoticeKind::Late, Some(firing.id), None, 1);
    }
}

/// Adds a notice for skipped times, unless a user or a newer firing is the reason. `to` is the last of them.
pub(super) fn times_skipped(
    cx: &mut ApplyContext<'_>,
    uid: ScheduleUid,
    reason: SkipReason,
    to: Timestamp,
    count: u64,
) {
    let kind = match reason {
        SkipReason::PausedGap | SkipReason::Coalesced | SkipReason::Superseded => return,
        SkipReason::TooLate if cx.since(5) => NoticeKind::TooLate(Needs),
        SkipReason::Overlap
        | SkipReason::TooLate
        | SkipReason::Limit
        | SkipReason::Backlog
        | SkipReason::NoWorker => NoticeKind::Skipped,
    };
    let last = FiringId { uid, scheduled_at: to, run: RerunNumber(0) };
    add(cx, uid, kind, Some(last), None, count);
}

/// Starts the period of `expect_success_within` again. Returns true if the schedule was reported as missing.
pub(super) fn expect_success(cx: &mut ApplyContext<'_>, uid: ScheduleUid) -> bool {
    let policy = cx.state.schedule(uid).map(|schedule| &schedule.definition.policy);
    let within = policy.and_then(|policy| policy.expect_success_within);
    let before = cx.state.set_success_due(uid, within.map(|within| cx.commit.at + within));
    before == Some(Timestamp::NEVER)
}

/// Adds a notice for each schedule that has not succeeded in time. The next one follows after a success.
pub(super) fn report_missing(cx: &mut ApplyContext<'_>) {
    for _ in 0..MISSING_PER_COMMAND {
        let Some(uid) = cx.state.due().success_missing_at(cx.commit.at) else { return };
        let state = cx.state.schedule(uid).map(|schedule| &schedule.state);
        if matches!(state, Some(ScheduleState::Active | ScheduleState::Errored { .. })) {
            cx.state.set_success_due(uid, Some(Timestamp::NEVER));
            add(cx, uid, NoticeKind::Missing, None, None, 1);
        } else {
            // A resume or an edit starts a new period.
            cx.state.set_success_due(uid, None);
        }
    }
}

/// Adds events to the notice of a schedule, unless its own settings exclude them. The settings of namespaces
/// and the cluster are not known here.
pub(super) fn add(
    cx: &mut ApplyContext<'_>,
    uid: ScheduleUid,
    kind: NoticeKind,
    firing: Option<FiringId>,
    worker: Option<&Arc<str>>,
    count: u64,
) {
    let Some(schedule) = cx.state.schedule(uid) else { return };
    let notify = schedule.definition.policy.notify.clone();
    if notify.as_ref().is_some_and(|notify| !notify.includes(kind)) {
        return;
    }
    let notice = Notice {
        uid,
        kind,
        schedule: schedule.name.clone(),
        notify,
        since: cx.commit.index,
        first_at: cx.commit.at,
        last_at: cx.commit.at,
        count,
        firing,
        workers: Since(worker.filter(|_| cx.since(5)).cloned().into_iter().collect()),
    };
    cx.state.notices.add(notice);
}
