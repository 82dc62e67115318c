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
use crate::maintenance::MaintenanceKind;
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

/// Adds a notice for a firing that failed, or that succeeded after a failure. `worker` is its only worker, and `failures`
/// the number in a row before it.
pub(super) fn firing_ended(
    cx: &mut ApplyContext<'_>,
    firing: FiringId,
    worker: Option<&Arc<str>>,
    state: FiringResult,
    failures: u32,
) {
    let (kind, in_a_row) = match state {
        FiringResult::Failed | FiringResult::TimedOut | FiringResult::Unknown => {
            (NoticeKind::Failed, failures.saturating_add(1))
        }
        FiringResult::Cancelled => return,
        FiringResult::Succeeded => {
            let Some(schedule) = cx.state.schedule(firing.uid) else { return };
            let is_expected = schedule.definition.policy.expect_success_within.is_some();
            let was_missing = is_expected && expect_success(cx, firing.uid);
            if failures == 0 && !was_missing {
                return;
            }
            (NoticeKind::Recovered, if was_missing { u32::MAX } else { failures })
        }
    };
    if let Some(notice) = new(cx, firing.uid, kind, Some(firing), worker, 1) {
        cx.state.notices.add(
            Notice { in_a_row: Since(if cx.since(5) { in_a_row } else { 0 }), ..notice },
            cx.state.capacities.notices,
        );
    }
}

/// Adds a notice for an attempt that runs for longer than expected.
pub(super) fn firing_is_slow(cx: &mut ApplyContext<'_>, firing: &Firing) {
    add(cx, firing.id.uid, NoticeKind::Slow(Needs), Some(firing.id), firing.worker.as_deref(), 1);
}

/// Adds a notice for a firing that is about to start late, unless its wait was reported. Jitter does not count.
pub(super) fn firing_started(cx: &mut ApplyContext<'_>, firing: &Firing) {
    let planned_at = match firing.phase {
        Phase::Waiting { until } => until,
        Phase::Ready | Phase::Running(_) | Phase::Blocked => firing.id.scheduled_at,
    };
    let has_time = matches!(firing.kind, FiringKind::Scheduled | FiringKind::CatchUp)
        && firing.definition.target.ping().is_none();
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
        SkipReason::PausedGap | SkipReason::Coalesced | SkipReason::Superseded | SkipReason::Frozen(_) => {
            return;
        }
        SkipReason::TooLate if cx.since(5) => NoticeKind::TooLate(Needs),
        SkipReason::Overlap
        | SkipReason::TooLate
        | SkipReason::Limit
        | SkipReason::Backlog
        | SkipReason::NamespaceLimit(_)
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
        let schedule = cx.state.schedule(uid);
        let resumed_at = schedule.and_then(|schedule| {
            let within = schedule.definition.policy.expect_success_within?;
            // As after a pause, the period starts again at the end of a freeze.
            let freezes = cx.state.windows.iter().filter(|window| window.kind == MaintenanceKind::Freeze);
            let own =
                freezes.filter(|freeze| freeze.from <= cx.commit.at && freeze.selector.selects(schedule));
            own.map(|freeze| freeze.until + within).max().filter(|at| *at > cx.commit.at)
        });
        if resumed_at.is_some() {
            cx.state.set_success_due(uid, resumed_at);
        } else if matches!(
            schedule.map(|schedule| &schedule.state),
            Some(ScheduleState::Active | ScheduleState::Errored { .. })
        ) {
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
    if let Some(notice) = new(cx, uid, kind, firing, worker, count) {
        cx.state.notices.add(notice, cx.state.capacities.notices);
    }
}

fn new(
    cx: &ApplyContext<'_>,
    uid: ScheduleUid,
    kind: NoticeKind,
    firing: Option<FiringId>,
    worker: Option<&Arc<str>>,
    count: u64,
) -> Option<Notice> {
    let schedule = cx.state.schedule(uid)?;
    let notify = schedule.definition.policy.notify.clone();
    if notify.as_ref().is_some_and(|notify| !notify.includes(kind)) {
        return None;
    }
    Some(Notice {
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
        in_a_row: Since(0),
        is_silenced: Since(cx.state.windows.of(MaintenanceKind::Silence, schedule, cx.commit.at).is_some()),
    })
}
