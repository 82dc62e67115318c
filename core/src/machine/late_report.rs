//! Heartbeats and reports of a worker whose lease has ended.
//!
//! The cluster cannot tell a lost machine from one that it cannot reach. So the report of a worker that returns is
//! accepted, as long as no later attempt has started. A success counts even then, because the work is done: no further attempt
//! starts, and one that is running holds the job until it ends.
//!
//! | the firing | heartbeat | result |
//! |---|---|---|
//! | waits for its next attempt | postpones that attempt | ends the firing |
//! | has ended, because no attempt was to follow | is accepted | replaces the result |
//!
//! A worker can also report that it has never started the job. A firing that has ended stays a failure then, but no longer
//! one that may have run. If it was asked to stop, it is cancelled.

use std::sync::Arc;

use super::alerts::notice;
use super::{ApplyContext, finish, lifecycle, phase, release, replay_lock};
use crate::model::attempt::{AttemptReport, AttemptResult, tail};
use crate::model::event::{Correction, Event};
use crate::model::firing::Firing;
use crate::model::firing::dead_letter::DeadLetterRecord;
use crate::model::firing::{
    FiringId, FiringKind, FiringResult, MAX_ERROR_BYTES, MayHaveRun, Phase, UpstreamResult,
};
use crate::primitives::format::{Gate, ReplayGate, Since};
use crate::primitives::id::AttemptNumber;
use crate::primitives::mutant::{self, Mutant};
use crate::primitives::time::Timestamp;
use crate::state::late_reports::LostFiring;

/// Lets a worker continue until `requested`, if its work may outlive the lease. Returns the granted time.
pub(super) fn heartbeat(
    cx: &mut ApplyContext<'_>,
    id: FiringId,
    attempt: AttemptNumber,
    requested: Timestamp,
) -> Option<Timestamp> {
    let deadline = cx.state.continues_until(id, attempt)?;
    let until = Some(requested.min(deadline)).filter(|until| *until > cx.commit.at)?;
    if cx.state.firing(id).is_some_and(|firing| firing.phase == Phase::Blocked) {
        phase::unblock(cx, id);
    }
    let is_early = |firing: &&Arc<Firing>| matches!(firing.phase, Phase::Waiting { until: at } if at < until);
    if let Some(firing) = cx.state.firing(id).filter(is_early).cloned() {
        phase::postpone(cx, id, until, phase::Wait::Own);
        replay_lock::give_up(cx, &firing);
        release::step_aside(cx, &firing);
    }
    Some(until)
}

/// Applies a late report, and returns the result of the firing if the report counts. Otherwise only its text is
/// recorded, once.
pub(super) fn report(
    cx: &mut ApplyContext<'_>,
    id: FiringId,
    attempt: AttemptNumber,
    report: &AttemptReport,
) -> Option<FiringResult> {
    let is_first = cx.state.unreported.remove((id, attempt)).is_some();
    cx.state.sessions.remove((id, attempt));
    let counted = if cx.has(ReplayGate::LateReports) { count(cx, id, attempt, report) } else { None };
    let is_late_success = is_first && report.result == AttemptResult::Succeeded;
    let counted =
        if counted.is_none() && is_late_success { count_overtaken(cx, id, attempt, report) } else { counted };
    let has_text = !report.output.is_empty() || !report.error.is_empty();
    if counted.is_none() && is_first && has_text {
        emit(cx, id, attempt, report, None);
    }
    counted
}

fn count(
    cx: &mut ApplyContext<'_>,
    id: FiringId,
    attempt: AttemptNumber,
    report: &AttemptReport,
) -> Option<FiringResult> {
    // A failure counts only if the worker was allowed to continue. Otherwise it may have failed because it had to stop.
    let has_continued = cx.state.continues_until(id, attempt).is_some();
    let waiting = cx.state.firing(id).filter(|firing| firing.has_lost(attempt)).cloned();
    let state = match report.result {
        AttemptResult::Succeeded if mutant::is_on(Mutant::LateSuccessDropped) => return None,
        AttemptResult::Succeeded => FiringResult::Succeeded,
        AttemptResult::Failed if has_continued => FiringResult::Failed,
        AttemptResult::Retry { .. } if has_continued && waiting.is_none() => FiringResult::Failed,
        AttemptResult::TimedOut if has_continued && waiting.is_none() => FiringResult::TimedOut,
        AttemptResult::NotSent if cx.has(ReplayGate::WorkerSessions) && waiting.is_none() => {
            match cx.state.lost.get((id, attempt))? {
                lost if lost.is_cancel_requested.0 => FiringResult::Cancelled,
                lost if lost.start_by.0? > cx.commit.at => FiringResult::Failed,
                _ => FiringResult::TimedOut,
            }
        }
        AttemptResult::Failed
        | AttemptResult::Retry { .. }
        | AttemptResult::TimedOut
        | AttemptResult::Gone
        | AttemptResult::NotSent
        | AttemptResult::Stopped
        | AttemptResult::Broken => return None,
    };
    if let Some(firing) = waiting {
        finish::end_firing(cx, &firing, Some(report), state);
    } else {
        let lost = cx.state.lost.get((id, attempt)).filter(|lost| !lost.has_reported.0)?.clone();
        replace_result(cx, lost, attempt, report, state);
    }
    Some(state)
}

/// Counts the success of an attempt after which a later one has started.
fn count_overtaken(
    cx: &mut ApplyContext<'_>,
    id: FiringId,
    attempt: AttemptNumber,
    report: &AttemptReport,
) -> Option<FiringResult> {
    let is_dropped =
        mutant::is_on(Mutant::LateSuccessDropped) || mutant::is_on(Mutant::OvertakenSuccessDropped);
    if !cx.has(Gate::AnySuccessCounts) || is_dropped {
        return None;
    }
    let Some(firing) = cx.state.firing(id).cloned() else {
        let lost = cx.state.lost_firing(id)?.clone();
        replace_result(cx, lost, attempt, report, FiringResult::Succeeded);
        return Some(FiringResult::Succeeded);
    };
    notice::output_reported(cx, id, report);
    let (correction, is_decisive) = (Since(None), Since(true));
    cx.emit(Event::ReportedLate {
        firing: id,
        attempt,
        report: finish::shortened(report),
        correction,
        is_decisive,
    });
    match firing.lease() {
        Some(_) => cx
            .state
            .change_firing(id, |it| it.pending_report = Since(Some(Box::new(finish::shortened(report))))),
        None => finish::end_firing(cx, &firing, None, FiringResult::Succeeded),
    }
    Some(FiringResult::Succeeded)
}

fn replace_result(
    cx: &mut ApplyContext<'_>,
    lost: LostFiring,
    attempt: AttemptNumber,
    report: &AttemptReport,
    state: FiringResult,
) {
    let id = lost.id;
    cx.state.lost.remove((id, lost.attempt));
    emit(cx, id, attempt, report, Some(Correction { from: lost.state, to: state }));
    correct(cx, &lost, report, state);
    if cx.has(Gate::AnySuccessCounts) && state.is_failure() && cx.state.has_unreported(id) {
        cx.state.add_lost(lost.reported(state));
    }
    lifecycle::remove_if_done(cx, id.uid);
}

/// Replaces the result of a firing that has ended. `on_failure` has run for it already.
fn correct(cx: &mut ApplyContext<'_>, lost: &LostFiring, report: &AttemptReport, state: FiringResult) {
    let error: Box<str> = tail(&report.error, MAX_ERROR_BYTES).into();
    let corrected =
        |letter: &DeadLetterRecord| DeadLetterRecord { state, error: error.clone(), ..letter.clone() };
    let has_letter =
        |rerun: &&Arc<Firing>| rerun.dead_letter.0.as_ref().is_some_and(|it| it.firing == lost.id);
    let rerun = cx.state.live_runs_of(lost.id).find(has_letter).map(|rerun| rerun.id);
    if let Some(rerun) = rerun {
        cx.state.change_firing(rerun, |Firing { dead_letter: Since(letter), .. }| {
            *letter = letter.as_deref().filter(|_| state.is_failure()).map(corrected).map(Arc::new);
        });
    }
    if !state.is_failure() {
        cx.state.dead_letters.remove(lost.id);
        if let (FiringKind::Backfill(id), FiringResult::Succeeded) = (lost.kind, state) {
            cx.state.change_backfill(id, |backfill| {
                backfill.failed -= 1;
                backfill.succeeded += 1;
            });
        }
    } else if let Some(letter) = cx.state.dead_letters.get(lost.id) {
        let letter = corrected(letter);
        finish::add_dead_letter(cx, letter);
    }
    let Some(schedule) = cx.state.schedule(lost.id.uid).cloned() else { return };
    if matches!(lost.kind, FiringKind::Notification(_)) {
        return;
    }
    if report.result == AttemptResult::NotSent && cx.state.dead_letters.get(lost.id).is_none() {
        // It runs again, is cancelled, or somebody has discarded it, so it needs no second alert.
        let now = cx.commit.at;
        cx.state.update_unindexed(lost.id.uid, |schedule| schedule.correct_result(lost.id, state, now));
        return;
    }
    finish::correct_result(cx, lost, state);
    if state == FiringResult::Succeeded {
        let (firing, attempts) = (lost.id, lost.attempt);
        let chain_at = Since(lost.runs_for.0.chain_at.or(lost.kind.cause().map(|cause| cause.scheduled_at)));
        let cause = UpstreamResult {
            firing,
            schedule: schedule.name.clone(),
            state,
            attempts,
            status: None,
            error,
            chain_at,
            period: Since(lost.runs_for.0.period),
            worker: Since(lost.worker.clone().filter(|_| cx.has(ReplayGate::JoinsPerWorker))),
            may_have_run: Since(lost.may_have_run.0.min(MayHaveRun::Unlikely)),
            work: lost.work,
        };
        finish::create_follow_up(cx, (&schedule.definition, schedule.revision), None, cause);
    }
}

fn emit(
    cx: &mut ApplyContext<'_>,
    firing: FiringId,
    attempt: AttemptNumber,
    report: &AttemptReport,
    correction: Option<Correction>,
) {
    notice::output_reported(cx, firing, report);
    let report = finish::shortened(report);
    cx.emit(Event::ReportedLate {
        firing,
        attempt,
        report,
        correction: Since(correction),
        is_decisive: Since(false),
    });
}
