//! Adds notices, which the leader sends as alerts, and removes them once they are sent.
//!
//! [`super::problem`] has those that follow the health of a schedule. A success after a success adds none, and neither
//! do the notification firings of `on_failure` and `on_success`.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{missed_work, problem};
use crate::machine::ApplyContext;
use crate::model::attempt::AttemptReport;
use crate::model::definition::{Definition, MIN_RETRY_PERIOD, NoticeKind};
use crate::model::event::{DropReason, SkipReason};
use crate::model::firing::{Firing, FiringId, FiringKind, FiringResult, Phase};
use crate::model::follow_up::FollowUp;
use crate::model::maintenance::{Maintenance, MaintenanceKind};
use crate::model::reply::Reply;
use crate::model::retry::REPORTED_FAILURES;
use crate::model::schedule::{Schedule, ScheduleState};
use crate::primitives::format::{Gate, Needs, ReplayGate, Since};
use crate::primitives::id::{RerunNumber, ScheduleUid};
use crate::primitives::time::{Span, Timestamp};
use crate::state::notice::{About, Notice, ReportedNotice};
use crate::state::problem::{Reason, ScheduleProblem};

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

pub(in crate::machine) fn remove(cx: &mut ApplyContext<'_>, command: &RemoveNotices) -> Reply {
    let mut changed = false;
    for reported in &command.reported {
        changed |= cx.state.notices.remove(reported);
        cx.state.release_incident_name(reported.uid);
    }
    Reply::Changed(changed)
}

/// Adds a notice for a firing that failed, or that succeeded after a failure. `worker` is its only worker, and
/// `failures` the number in a row before it.
pub(in crate::machine) fn firing_ended(
    cx: &mut ApplyContext<'_>,
    firing: FiringId,
    worker: Option<&Arc<str>>,
    state: FiringResult,
    failures: u32,
) {
    let uid = firing.uid;
    match state {
        FiringResult::Failed | FiringResult::TimedOut | FiringResult::Unknown => {
            report(cx, (uid, Reason::Failed), Some(firing), worker, (1, failures.saturating_add(1)));
        }
        FiringResult::Cancelled | FiringResult::Skipped(..) => {}
        FiringResult::Succeeded => {
            let Some(schedule) = cx.state.schedule(uid) else { return };
            let is_expected = schedule.definition.policy.expect_success_within.is_some();
            let was_missing = is_expected && expect_success(cx, uid);
            // Since version 6, the leader closes the problem when the schedule is healthy.
            if (failures > 0 || was_missing)
                && !cx.has(ReplayGate::Problems)
                && let Some(notice) = problem::notice_of(cx, uid, NoticeKind::Recovered)
            {
                let in_a_row = Since(if !cx.has(ReplayGate::FailureCountsInNotices) {
                    0
                } else if was_missing {
                    u32::MAX
                } else {
                    failures
                });
                problem::add(
                    cx,
                    Notice {
                        firing: Some(firing),
                        workers: problem::workers(cx, worker),
                        in_a_row,
                        ..notice
                    },
                );
            }
        }
    }
}

/// Reports a firing as failed once it [keeps failing](Firing::keeps_failing), unless its schedule has such an alert, or
/// the next run is about to end its retries.
pub(in crate::machine) fn attempt_failed(cx: &mut ApplyContext<'_>, before: &Firing) {
    let uid = before.id.uid;
    let ends_soon = before.definition.policy.retry.until_next
        && before.next_scheduled_at.is_some_and(|next| next <= cx.commit.at + MIN_RETRY_PERIOD);
    if before.counted_attempts() != REPORTED_FAILURES
        || ends_soon
        || !cx.state.firing(before.id).is_some_and(|firing| firing.keeps_failing())
        || cx.state.has_failure_alert(uid)
    {
        return;
    }
    let Some(notice) = problem::notice_of(cx, uid, NoticeKind::Failed) else { return };
    let failures = cx.state.schedule(uid).map_or(0, |schedule| schedule.consecutive_failures);
    let (workers, in_a_row) =
        (problem::workers(cx, before.worker.as_deref()), Since(failures.saturating_add(1)));
    let notice = Notice { firing: Some(before.id), workers, in_a_row, ..notice };
    problem::open(cx, notice, Reason::Retrying, cx.commit.at);
}

/// Adds a notice for a firing that has printed something, if its schedule asks for that.
pub(in crate::machine) fn output_reported(
    cx: &mut ApplyContext<'_>,
    firing: FiringId,
    report: &AttemptReport,
) {
    let kind = NoticeKind::Output(Needs);
    let settings = || cx.state.schedule(firing.uid)?.definition.policy.notify.as_deref();
    if !report.output.is_empty()
        && settings().is_some_and(|settings| settings.selects(kind))
        && let Some(notice) = problem::notice_of(cx, firing.uid, kind)
    {
        let about = Since(About { outputs: Since(vec![firing]), ..About::default() });
        problem::add(cx, Notice { firing: Some(firing), about, ..notice });
    }
}

/// Reports a pause that no person asked for.
pub(in crate::machine) fn paused_by_rule(cx: &mut ApplyContext<'_>, uid: ScheduleUid) {
    if cx.has(ReplayGate::Problems) {
        report(cx, (uid, Reason::PausedByRule), None, None, (1, 0));
    }
}

/// Records a dropped follow-up, and reports it immediately if it had no schedule to go to: the next success can come
/// before the leader looks.
pub(in crate::machine) fn follow_up_dropped(
    cx: &mut ApplyContext<'_>,
    follow_up: &FollowUp,
    reason: DropReason,
) {
    let has_no_schedule = missed_work::follow_up_dropped(cx, follow_up, reason);
    if has_no_schedule {
        let firing = follow_up.cause.firing;
        report(cx, (firing.uid, Reason::FollowUpMissing), Some(firing), None, (1, 0));
    }
}

/// Clears the missed work of a schedule after a success, whose attempt `took` this long.
pub(in crate::machine) fn caught_up(cx: &mut ApplyContext<'_>, uid: ScheduleUid, took: Span) {
    if missed_work::succeeded(cx, uid, took) {
        add(cx, uid, NoticeKind::CaughtUp(Needs), None, None, 1);
    }
}

/// Resolves all open alerts of a schedule that is about to be deleted.
pub(in crate::machine) fn schedule_deleted(cx: &mut ApplyContext<'_>, uid: ScheduleUid) {
    problem::close(cx, uid, Some("it was deleted"));
    caught_up(cx, uid, Span::ZERO);
    missed_work::forget(cx, uid);
    let away = cx.state.schedule(uid).and_then(|schedule| cx.state.roster.away_for(schedule).next().cloned());
    if away.is_some() && cx.has(ReplayGate::Problems) {
        add(cx, uid, NoticeKind::CaughtUp(Needs), None, away.as_ref(), 1);
    }
}

/// Adds a notice for an attempt that runs for longer than expected.
pub(in crate::machine) fn firing_is_slow(cx: &mut ApplyContext<'_>, firing: &Firing) {
    report(cx, (firing.id.uid, Reason::Slow), Some(firing.id), firing.worker.as_deref(), (1, 0));
}

/// Adds a notice for a firing that is about to start late, unless its wait was reported. Jitter does not count.
pub(in crate::machine) fn firing_started(cx: &mut ApplyContext<'_>, firing: &Firing) {
    let planned_at = match firing.phase {
        // The jitter of a missed run counts from its decision, and an exclusion delays only a run that is late already.
        Phase::Waiting { .. } if firing.has_own_wait.0 && cx.has(Gate::LateStartLimits) => {
            firing.id.scheduled_at + firing.excused.0
        }
        Phase::Waiting { until } => until,
        Phase::Ready | Phase::Running(_) | Phase::Blocked => firing.id.scheduled_at,
    };
    let has_time = matches!(firing.kind, FiringKind::Scheduled | FiringKind::CatchUp)
        && firing.definition.target.ping().is_none();
    let is_late = has_time && firing.attempt.0 == 0 && cx.commit.at.since(planned_at) > LATE_AFTER;
    let has_waited = |problem: &ScheduleProblem| problem.events.contains(&NoticeKind::Waiting(Needs));
    let uid = firing.id.uid;
    if is_late && !cx.state.roster.is_reported(uid) && !cx.state.problems.of(uid).is_some_and(has_waited) {
        add(cx, uid, NoticeKind::Late, Some(firing.id), None, 1);
    }
}

/// Records and reports skipped times. `to` is the last of them.
pub(in crate::machine) fn times_skipped(
    cx: &mut ApplyContext<'_>,
    uid: ScheduleUid,
    reason: SkipReason,
    to: Timestamp,
    count: u64,
) {
    missed_work::times_skipped(cx, uid, reason, count);
    skipped(cx, FiringId { uid, scheduled_at: to, run: RerunNumber(0) }, reason, count);
}

/// Adds a notice for skipped runs, unless a user or an outage is the reason.
pub(in crate::machine) fn skipped(cx: &mut ApplyContext<'_>, last: FiringId, reason: SkipReason, count: u64) {
    let (uid, last) = (last.uid, Some(last));
    match reason {
        SkipReason::PausedGap | SkipReason::Coalesced | SkipReason::Superseded | SkipReason::Frozen(_) => {}
        SkipReason::TooLate if cx.has(ReplayGate::TooLateAlerts) => {
            report(cx, (uid, Reason::TooLate), last, None, (count, 0))
        }
        SkipReason::Overlap
        | SkipReason::TooLate
        | SkipReason::Limit
        | SkipReason::Backlog
        | SkipReason::NamespaceLimit(_)
        | SkipReason::NoWorker => add(cx, uid, NoticeKind::Skipped, last, None, count),
    }
}

/// Starts the period of `expect_success_within` again. Returns true if the schedule was reported as missing.
pub(in crate::machine) fn expect_success(cx: &mut ApplyContext<'_>, uid: ScheduleUid) -> bool {
    let policy = cx.state.schedule(uid).map(|schedule| &schedule.definition.policy);
    let within = policy.and_then(|policy| policy.expect_success_within);
    let before = cx.state.set_success_due(uid, within.map(|within| cx.commit.at + within));
    before == Some(Timestamp::NEVER)
}

/// Starts the period of `expect_success_within` again after an edit. A success that is missing stays so, unless the edit
/// changes when one can be expected.
pub(in crate::machine) fn schedule_edited(cx: &mut ApplyContext<'_>, before: &Schedule, new: &Definition) {
    let old = &before.definition;
    let allows_more_time =
        new.policy.expect_success_within.is_none_or(|within| Some(within) > old.policy.expect_success_within);
    let has_new_times = !new.has_times_of(old) || new.upstream() != old.upstream();
    let stays_missing = cx.state.is_missing(before.uid) && !allows_more_time && !has_new_times;
    if !(stays_missing && cx.has(ReplayGate::MissingSuccessOutlastsEdits)) {
        expect_success(cx, before.uid);
    }
}

/// Starts the period of `expect_success_within` again where it was moved behind the planned end of a freeze.
pub(in crate::machine) fn freeze_ended(cx: &mut ApplyContext<'_>, freeze: &Maintenance) {
    for (uid, due) in cx.state.success_due.clone() {
        if due != Timestamp::NEVER
            && cx.state.schedule(uid).is_some_and(|schedule| freeze.selector.selects(schedule))
        {
            expect_success(cx, uid);
        }
    }
}

/// Adds a notice for each schedule that has not succeeded in time. The next one follows after a success.
pub(in crate::machine) fn report_missing(cx: &mut ApplyContext<'_>) {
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
        } else if schedule.is_some_and(|schedule| match schedule.state {
            ScheduleState::Active | ScheduleState::Errored { .. } => true,
            ScheduleState::Paused { .. } => cx.has(ReplayGate::Problems) && schedule.is_paused_by_rule(),
            ScheduleState::Finished => false,
        }) {
            cx.state.set_success_due(uid, Some(Timestamp::NEVER));
            report(cx, (uid, Reason::NoSuccess), None, None, (1, 0));
        } else {
            // A resume or an edit starts a new period.
            cx.state.set_success_due(uid, None);
        }
    }
}

/// Adds events to the notice of a schedule.
pub(in crate::machine) fn add(
    cx: &mut ApplyContext<'_>,
    uid: ScheduleUid,
    kind: NoticeKind,
    firing: Option<FiringId>,
    worker: Option<&Arc<str>>,
    count: u64,
) {
    let Some(notice) = problem::notice_of(cx, uid, kind) else { return };
    problem::add(cx, Notice { firing, workers: problem::workers(cx, worker), count, ..notice });
    if matches!(kind, NoticeKind::Late | NoticeKind::Skipped) {
        missed_work::alert_opened(cx, uid, kind == NoticeKind::Late);
    }
}

/// Adds a notice that workers have left, returned or been forgotten.
pub(in crate::machine) fn workers_changed(
    cx: &mut ApplyContext<'_>,
    uid: ScheduleUid,
    kind: NoticeKind,
    names: &[Arc<str>],
) {
    let Some(notice) = problem::notice_of(cx, uid, kind) else { return };
    let workers = Since(if cx.has(ReplayGate::FailuresPerWorker) { names.to_vec() } else { Vec::new() });
    problem::add(cx, Notice { workers, ..notice });
}

/// Like [`add`], for a condition that makes a schedule unhealthy without a grace period. Since version 6, it opens a
/// problem.
fn report(
    cx: &mut ApplyContext<'_>,
    (uid, reason): (ScheduleUid, Reason),
    firing: Option<FiringId>,
    worker: Option<&Arc<str>>,
    (count, in_a_row): (u64, u32),
) {
    let Some(notice) = problem::notice_of(cx, uid, reason.event()) else { return };
    let in_a_row = Since(if cx.has(ReplayGate::FailureCountsInNotices) { in_a_row } else { 0 });
    let notice = Notice { firing, workers: problem::workers(cx, worker), count, in_a_row, ..notice };
    if cx.has(ReplayGate::Problems) {
        problem::open(cx, notice, reason, cx.commit.at)
    } else {
        problem::add(cx, notice)
    }
}
