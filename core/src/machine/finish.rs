//! Ends firings: records the result and the dead letter, creates follow-ups and releases blocked firings.
//!
//! The result also counts in the recent results of the schedule, in its consecutive failures and for
//! `pause_after_failures`. With `deliver: every_worker`, each worker has its own consecutive failures, and the schedule
//! has the highest number, so that the success of one machine does not hide the failure of another.

use std::sync::Arc;

use super::alerts::notice;
use super::dropped::{self, Canceller};
use super::{ApplyContext, in_doubt, last_success, lifecycle, release, waiting};
use crate::model::attempt::{AttemptReport, AttemptResult, Holder, MAX_STORED_TEXT, lost_contact, tail};
use crate::model::definition::{
    Action, AfterCompletion, CatchUp, Deadline, Definition, Delivery, LEASE_WITHIN, Overlap, Policy,
    RetryPolicy, SEND_WITHIN, ScheduleName, Target,
};
use crate::model::event::{AfterAttempt, Event, SkipReason};
use crate::model::firing::dead_letter::DeadLetterRecord;
use crate::model::firing::{
    Firing, FiringId, FiringKind, FiringResult, Followers, MAX_ERROR_BYTES, MayHaveRun, UpstreamResult, Work,
};
use crate::model::follow_up::{FollowUp, FollowUpAction, FollowUpId};
use crate::model::schedule::{PAUSED_AFTER_FAILURES, RecentFiring};
use crate::primitives::format::{Gate, Needs, ReplayGate, Since};
use crate::primitives::id::{BackfillId, Revision, ScheduleUid};
use crate::primitives::time::{Span, Timestamp};
use crate::state::MachineState;
use crate::state::late_reports::LostFiring;
use crate::state::recovery_window::MAY_HAVE_RUN;

/// Ends a firing. Then deletes the schedule if it was only kept for that firing.
pub(super) fn end_firing(
    cx: &mut ApplyContext<'_>,
    firing: &Firing,
    report: Option<&AttemptReport>,
    state: FiringResult,
) {
    finish_firing(cx, firing, report, state);
    lifecycle::remove_if_done(cx, firing.id.uid);
}

/// Cancels a firing. The caller removes its schedule if that was only kept for it.
pub(super) fn cancel(cx: &mut ApplyContext<'_>, firing: &Firing, canceller: Canceller<'_>) {
    dropped::firing(cx, firing, canceller);
    finish_firing(cx, firing, None, FiringResult::Cancelled);
}

/// Skips a run that has not started. The caller removes its schedule if that was only kept for it.
pub(super) fn skip(cx: &mut ApplyContext<'_>, run: &Firing, reason: SkipReason) {
    assert!(run.counted_attempts() == 0 && run.work() == Work::Live, "{:?} cannot be skipped", run.id);
    dropped::run(cx, run, reason);
    finish_firing(cx, run, None, FiringResult::Skipped(reason, Needs));
}

/// Ends a firing and removes it from the state.
pub(super) fn finish_firing(
    cx: &mut ApplyContext<'_>,
    firing: &Firing,
    report: Option<&AttemptReport>,
    state: FiringResult,
) {
    // The late success of an earlier attempt stands, however this one ends.
    let state = if firing.has_succeeded() { FiringResult::Succeeded } else { state };
    remove(cx, firing, report, state);
    if cx.has(ReplayGate::LateReports) && report.is_none() && state.is_failure() && is_unreported(firing) {
        let mut lost = LostFiring::new(firing, state, cx.state.format_level());
        if cx.has(ReplayGate::WorkerSessions) && firing.may_have_run.0 == MayHaveRun::No {
            match firing.cancel_requested_at {
                Some(_) => lost.is_cancel_requested = Since(true),
                None => {
                    lost.start_by =
                        Since(Some(firing.requeued().start_limit(cx.commit.at, cx.state.start_rules())))
                }
            }
        }
        cx.state.add_lost(lost);
    } else if cx.has(Gate::AnySuccessCounts) && state.is_failure() && cx.state.has_unreported(firing.id) {
        cx.state.add_lost(LostFiring::new(firing, state, cx.state.format_level()).reported(state));
    }
    record_end(cx, firing, report, state);
    // Notifications do not affect the results and the overlap rule of the schedule.
    if !firing.is_notification() {
        report.into_iter().for_each(|report| notice::output_reported(cx, firing.id, report));
        count_result(cx, firing, state);
        release::after(cx, firing);
    }
}

/// Ends a firing whose only worker is gone. It is not counted as a failure, because the absence of a permanent worker
/// has its own alert, and an ephemeral worker is expected to leave. Only the ledger, the metrics and dependent
/// schedules see the result.
pub(super) fn end_for_absence(cx: &mut ApplyContext<'_>, firing: &Firing) {
    remove(cx, firing, None, FiringResult::TimedOut);
    cx.state.count_end(firing.id.uid, FiringResult::TimedOut);
    if let Some(name) = cx
        .state
        .schedule(firing.id.uid)
        .filter(|_| cx.has(ReplayGate::JoinsPerWorker))
        .map(|it| it.name.clone())
    {
        let cause = result_of(cx, firing, name, FiringResult::TimedOut);
        add_follow_ups(cx, Vec::new(), None, cause);
    }
}

/// Ends the firing of a scheduled time whose job has succeeded slightly earlier. That run has started the follow-ups,
/// but belongs to the previous period, so the schedules that run after this one still need the result.
pub(super) fn end_after_early_success(cx: &mut ApplyContext<'_>, id: FiringId) {
    let Some(firing) = cx.state.firing(id).cloned() else { return };
    let output = "its ping came just before the scheduled time, and is recorded as a manual run".into();
    let report = AttemptReport { output, ..AttemptReport::new(AttemptResult::Succeeded, cx.commit.at, "") };
    remove(cx, &firing, Some(&report), FiringResult::Succeeded);
    let name = cx.state.schedule(id.uid).map(|schedule| schedule.name.clone());
    if let Some(name) = name.filter(|_| cx.has(Gate::EarlyPingForDependents)) {
        let cause = result_of(cx, &firing, name, FiringResult::Succeeded);
        add_follow_ups(cx, Vec::new(), None, cause);
    }
    count_result(cx, &firing, FiringResult::Succeeded);
    release::after(cx, &firing);
}

fn remove(cx: &mut ApplyContext<'_>, firing: &Firing, report: Option<&AttemptReport>, state: FiringResult) {
    cx.state.remove_firing(firing.id);
    emit_attempt_ended(cx, firing, report, AfterAttempt::End { state, lateness: firing.lateness() });
    super::fixed_delay::firing_ended(cx, firing, report);
    if let FiringKind::Backfill(id) = firing.kind {
        count_in_backfill(cx, id, state);
    }
}

/// Returns true if a worker has the last attempt of a firing, and has not reported it.
fn is_unreported(firing: &Firing) -> bool {
    worker_with_lease(firing).is_some() || firing.has_lost(firing.attempt)
}

fn worker_with_lease(firing: &Firing) -> Option<&Arc<str>> {
    match &firing.lease()?.holder {
        Holder::Worker(name) => Some(name),
        Holder::Node(_) => None,
    }
}

/// Counts the result in the backfill that created the firing.
fn count_in_backfill(cx: &mut ApplyContext<'_>, id: BackfillId, state: FiringResult) {
    cx.state.change_backfill(id, |backfill| match state {
        FiringResult::Succeeded => backfill.succeeded += 1,
        FiringResult::Failed
        | FiringResult::TimedOut
        | FiringResult::Cancelled
        | FiringResult::Unknown
        | FiringResult::Skipped(..) => backfill.failed += 1,
    });
}

/// Records the dead letter and the follow-up of an ended firing.
fn record_end(
    cx: &mut ApplyContext<'_>,
    firing: &Firing,
    report: Option<&AttemptReport>,
    state: FiringResult,
) {
    let Some(name) = cx.state.schedule(firing.id.uid).map(|schedule| schedule.name.clone()) else { return };
    let error = match report {
        Some(report) => tail(&report.error, MAX_ERROR_BYTES).into(),
        None if !state.is_failure() => "".into(),
        None if state == FiringResult::Unknown && firing.lease().is_none() => MAY_HAVE_RUN.into(),
        None if firing.lease().is_some() => {
            match worker_with_lease(firing)
                .filter(|_| cx.has(ReplayGate::LateReports) && firing.deadline() > cx.commit.at)
            {
                Some(worker) => lost_contact(worker).into(),
                None => "its lease ended, and its holder had not reported".into(),
            }
        }
        None if firing.definition.policy.deadline == Deadline::Unset => match &firing.worker {
            Some(worker) => format!("worker {worker} did not take it within {LEASE_WITHIN}").into(),
            None => format!("no node was able to send it within {SEND_WITHIN}").into(),
        },
        None => "its deadline came before it could be done".into(),
    };
    let status = report.and_then(|report| report.status);
    if state.is_failure() {
        let letter = dead_letter(cx.state, cx.commit.at, firing, name.clone());
        add_dead_letter(cx, DeadLetterRecord { state, status, error: Box::clone(&error), ..letter });
    } else if let (FiringResult::Cancelled, Some(earlier)) = (state, &firing.dead_letter.0) {
        // The schedule can have been renamed since.
        add_dead_letter(cx, DeadLetterRecord { schedule: name.clone(), ..DeadLetterRecord::clone(earlier) });
    } else if state == FiringResult::Cancelled && in_doubt::leaves_dead_letter(cx, firing) {
        let letter = dead_letter(cx.state, cx.commit.at, firing, name.clone());
        add_dead_letter(cx, DeadLetterRecord { needs_repair: Since(true), ..letter });
    }
    // A notification has no follow-ups.
    if !firing.is_notification() {
        let mut cause = UpstreamResult { status, error, ..result_of(cx, firing, name, state) };
        // A worker that has reported to this cluster is unlikely to have reported to the lost one too.
        if report.is_some() {
            cause.may_have_run.0 = cause.may_have_run.0.min(MayHaveRun::Unlikely);
        }
        create_follow_up(cx, (&firing.definition, firing.revision), firing.followers.0.as_deref(), cause);
    }
}

/// Returns the dead letter of a firing that may have run in a lost cluster. Other ends replace its state and its error.
pub(super) fn dead_letter(
    state: &MachineState,
    now: Timestamp,
    firing: &Firing,
    schedule: ScheduleName,
) -> DeadLetterRecord {
    DeadLetterRecord {
        queue: firing.definition.target.limiting_queue().cloned(),
        attempts: firing.attempt,
        worker: firing.worker.clone(),
        timer: firing.timer.clone(),
        chain_at: Since(firing.chain_at().filter(|_| state.has(ReplayGate::LogicalTimes))),
        payload: Since(state.has(ReplayGate::PendingWorkKept).then(|| firing.payload.clone())),
        follows_item: Since(firing.inherited_work.0 == Work::Item),
        needs_repair: Since(state.has(Gate::FailuresNeedRepair) && firing.is_irreplaceable()),
        ..DeadLetterRecord::in_doubt(firing.id, schedule, firing.kind, now)
    }
}

/// Adds or replaces a dead letter. A full list drops one.
pub(super) fn add_dead_letter(cx: &mut ApplyContext<'_>, letter: DeadLetterRecord) {
    let (quota, by_schedule) = (cx.quota(|sizes| sizes.dead_letters), cx.has(ReplayGate::PendingWorkKept));
    cx.state.dead_letters.insert(Arc::new(letter));
    cx.state.dead_letters.evict(quota, by_schedule);
}

/// Returns the result of a firing for its follow-ups, without the status and the error.
fn result_of(
    cx: &ApplyContext<'_>,
    firing: &Firing,
    schedule: ScheduleName,
    state: FiringResult,
) -> UpstreamResult {
    UpstreamResult {
        firing: firing.id,
        schedule,
        state,
        attempts: firing.attempt,
        status: None,
        error: "".into(),
        chain_at: Since(firing.chain_at().filter(|_| cx.has(ReplayGate::FollowUpChainTime))),
        period: Since(firing.period()),
        worker: Since(firing.worker.as_deref().filter(|_| cx.has(ReplayGate::JoinsPerWorker)).cloned()),
        may_have_run: firing.may_have_run,
        work: firing.recorded_work(cx.state.format_level()),
    }
}

/// Creates the follow-ups for this result: those of the definition, and one for each dependent. The schedule must
/// exist.
pub(super) fn create_follow_up(
    cx: &mut ApplyContext<'_>,
    (definition, revision): (&Definition, Revision),
    followers: Option<&Followers>,
    cause: UpstreamResult,
) {
    let action = match cause.state {
        FiringResult::Succeeded => definition.on_success.as_deref(),
        FiringResult::Failed | FiringResult::TimedOut | FiringResult::Unknown => {
            definition.on_failure.as_deref()
        }
        // Dependents wait for every machine, so they must learn of each end.
        FiringResult::Cancelled | FiringResult::Skipped(..) if cause.worker.0.is_some() => None,
        FiringResult::Cancelled | FiringResult::Skipped(..) => return,
    };
    let own = action.into_iter().flat_map(Action::items).filter_map(|action| match action {
        Action::Trigger(name) => Some(FollowUpAction::Trigger(name.clone())),
        Action::Notify(target) => {
            let definition = notification_definition(definition, target.clone());
            Some(FollowUpAction::Notify { definition: Arc::new(definition), revision })
        }
        Action::All(..) => None,
    });
    add_follow_ups(cx, own.collect(), followers, cause);
}

/// Adds these follow-ups, and one for each dependent.
fn add_follow_ups(
    cx: &mut ApplyContext<'_>,
    mut all: Vec<FollowUpAction>,
    followers: Option<&Followers>,
    cause: UpstreamResult,
) {
    let dependents = cx.state.joins.dependents(&cause.schedule);
    all.extend(dependents.map(|uid| FollowUpAction::Join { uid, is_check: false, needs: Needs }));
    if !all.is_empty() {
        let cause = Arc::new(cause);
        for next in all {
            let to = match &next {
                FollowUpAction::Trigger(name) if cx.has(ReplayGate::FollowUpsByUid) => cx
                    .state
                    .triggered(name, followers.and_then(|it| it.get(name)))
                    .map(|follower| follower.uid),
                FollowUpAction::Trigger(_) | FollowUpAction::Notify { .. } | FollowUpAction::Join { .. } => {
                    None
                }
            };
            add_follow_up(cx, (cause.firing.uid, to), &cause, next);
        }
    }
}

/// Adds a follow-up for the next tick. It keeps the schedule `from` until then.
pub(super) fn add_follow_up(
    cx: &mut ApplyContext<'_>,
    (from, to): (ScheduleUid, Option<ScheduleUid>),
    cause: &Arc<UpstreamResult>,
    next: FollowUpAction,
) {
    let id = FollowUpId { index: cx.commit.index, place: cx.chained };
    cx.chained += 1;
    cx.state.insert_follow_up(Arc::new(FollowUp { id, from, cause: cause.clone(), next, to: Since(to) }));
}

/// Returns the definition of a notification. It has the new target and the same delivery settings, but no
/// schedule-related ones.
fn notification_definition(definition: &Definition, target: Target) -> Definition {
    let policy = &definition.policy;
    let delivery = match target.command() {
        _ if !policy.retry.is_auto.0 => policy.delivery,
        Some(_) => Delivery::AtMostOnce,
        None => Delivery::AtLeastOnce,
    };
    let policy = Policy {
        delivery,
        overlap: Overlap::Allow,
        after_completion: AfterCompletion::Keep,
        catch_up: CatchUp::default(),
        retry: RetryPolicy { until_next: false, ..policy.retry },
        pause_after_failures: None,
        expect_duration: Since(None),
        after: Since(None),
        ..Policy::clone(policy)
    };
    Definition {
        about: definition.about.clone(),
        has_limited_author: definition.has_limited_author,
        policy: Arc::new(policy),
        ..Definition::new(Vec::new(), target)
    }
}

/// Records the end of an attempt, or of a firing without one. If a worker has not reported yet, it can still
/// do so.
pub(super) fn emit_attempt_ended(
    cx: &mut ApplyContext<'_>,
    firing: &Firing,
    report: Option<&AttemptReport>,
    outcome: AfterAttempt,
) {
    match (worker_with_lease(firing), report) {
        (Some(_), None) => cx.state.add_unreported(firing.id, firing.attempt),
        (Some(_), Some(_)) => cx.state.sessions.remove((firing.id, firing.attempt)),
        (None, _) => {}
    }
    let report = report.map(shortened);
    cx.emit(Event::AttemptEnded { firing: firing.id, attempt: firing.attempt, report, outcome });
}

/// Returns a report with at most [`MAX_STORED_TEXT`] bytes of each text.
pub(super) fn shortened(report: &AttemptReport) -> AttemptReport {
    let mut report = report.clone();
    shorten(&mut report.error);
    shorten(&mut report.output);
    report
}

/// Keeps the end of the text, which is usually the most informative part.
fn shorten(text: &mut Box<str>) {
    if text.len() > MAX_STORED_TEXT {
        *text = tail(text, MAX_STORED_TEXT).into();
    }
}

/// Counts the result of a firing that has just ended.
fn count_result(cx: &mut ApplyContext<'_>, firing: &Firing, state: FiringResult) {
    let (uid, now) = (firing.id.uid, cx.commit.at);
    let worker = firing.worker.as_deref().filter(|_| cx.has(ReplayGate::FailuresPerWorker));
    let before = failures(cx, uid, worker);
    notice::firing_ended(cx, firing.id, worker, state, before);
    if state == FiringResult::Succeeded {
        notice::caught_up(cx, uid, firing.lease().map_or(Span::ZERO, |lease| now.since(lease.started_at)));
        last_success::record(cx, firing.id, firing.work());
    }
    cx.state.count_end(uid, state);
    let outcome = RecentFiring {
        scheduled_at: firing.id.scheduled_at,
        run: firing.id.run,
        state,
        attempts: firing.attempt.0.try_into().unwrap_or(u16::MAX),
        lateness_ms: firing.lateness().as_millis().try_into().unwrap_or(u32::MAX),
        duration_ms: Since(
            cx.has(ReplayGate::RecentDurations)
                .then(|| now.since(firing.decided.at))
                .map_or(0, |span| span.as_millis().max(1).try_into().unwrap_or(u32::MAX)),
        ),
    };
    let after = match state {
        FiringResult::Succeeded => 0,
        FiringResult::Cancelled | FiringResult::Skipped(..) => before,
        FiringResult::Failed | FiringResult::TimedOut | FiringResult::Unknown => before.saturating_add(1),
    };
    // A cancellation or a skip says nothing about the job, so it does not reset any consecutive failures.
    let is_result = state == FiringResult::Succeeded
        || state.is_failure()
        || !cx.has(ReplayGate::CancellationKeepsFailures);
    let highest = if is_result { set_failures(cx, uid, worker, after) } else { failures(cx, uid, None) };
    let limit = cx.state.update_unindexed(uid, |schedule| {
        schedule.record_result(outcome, now);
        schedule.consecutive_failures = highest;
        schedule.definition.policy.pause_after_failures
    });
    if state.is_failure() && limit.flatten().is_some_and(|limit| after >= limit) {
        let location = worker.map(|worker| format!(" on worker {worker}")).unwrap_or_default();
        waiting::pause_by_rule(cx, uid, &format!("{after}{PAUSED_AFTER_FAILURES}{location}"));
    }
}

/// Replaces the result of a firing, which was counted as a failure. A success ends the failures in a row, unless a
/// later firing has failed.
pub(super) fn correct_result(cx: &mut ApplyContext<'_>, lost: &LostFiring, state: FiringResult) {
    let (FiringId { uid, scheduled_at, .. }, worker, now) = (lost.id, lost.worker.as_ref(), cx.commit.at);
    let Some(schedule) = cx.state.schedule(uid) else { return };
    let failed_later =
        schedule.newest_outcomes().any(|past| past.scheduled_at > scheduled_at && past.state.is_failure());
    let recovers = state == FiringResult::Succeeded && !failed_later;
    // The firing itself is one of the failures in a row.
    let before = match state {
        FiringResult::Succeeded if !recovers => 0,
        FiringResult::Succeeded => failures(cx, uid, worker),
        FiringResult::Failed
        | FiringResult::TimedOut
        | FiringResult::Unknown
        | FiringResult::Cancelled
        | FiringResult::Skipped(..) => failures(cx, uid, worker).saturating_sub(1),
    };
    notice::firing_ended(cx, lost.id, worker, state, before);
    if state == FiringResult::Succeeded {
        notice::caught_up(cx, uid, Span::ZERO);
        last_success::record(cx, lost.id, lost.work());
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
    let listed = cx.state.workers_of(&schedule.definition).cloned().unwrap_or_default();
    let failing = cx.state.roster.failures_of(uid).map(|(name, _)| name);
    let paused: Vec<_> =
        failing.filter(|name| cx.state.is_paused_for(&schedule.definition, name)).cloned().collect();
    cx.state.roster.retain_failures(uid, |name| listed.contains(name) && !paused.contains(name));
    cx.state.roster.set_failures(uid, worker, count);
    cx.state.roster.failures_of(uid).map(|(_, count)| count).max().unwrap_or(0)
}
