//! The end of an attempt, by a report or because its lease ended. The policy of the revision that ran
//! decides about a retry.

use serde::{Deserialize, Serialize};

use super::alerts::notice;
use super::dropped::Canceller;
use super::finish::{self, emit_attempt_ended, end_firing};
use super::{
    ApplyContext, in_doubt, late_report, lifecycle, phase, release, replay_lock, restore, waiting, workers,
};
use crate::model::attempt::{AttemptEnd, AttemptReport, AttemptResult, Holder};
use crate::model::definition::{Delivery, Overlap, Target};
use crate::model::event::{AfterAttempt, SkipReason};
use crate::model::firing::{Firing, FiringId, FiringResult, MayHaveRun, Phase};
use crate::model::placement::Alternative;
use crate::model::reply::{LeaseError, SettleResult};
use crate::model::retry::{MAX_RETRY_AFTER, wait_after};
use crate::model::schedule::PAUSED_AS_GONE;
use crate::primitives::format::{Gate, ReplayGate, Since};
use crate::primitives::id::AttemptNumber;
use crate::primitives::mutant::{self, Mutant};
use crate::primitives::time::{Span, Timestamp};
use crate::query::hold;
use crate::state::due::HostKey;
use crate::state::ping;

/// The statuses with which a proxy says that it has stopped waiting for the receiver. 524 is that of Cloudflare.
const GATEWAY_TIMEOUTS: [u16; 2] = [504, 524];

/// Reports the result of an attempt.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SettleAttempt {
    pub firing: FiringId,
    /// The attempt. Rejected unless it is the running one.
    pub attempt: AttemptNumber,
    pub report: AttemptReport,
    /// Which other worker could run the next attempt. If there is one, [`AttemptResult::NotSent`] is a refusal.
    pub alternative: Since<9, Alternative>,
    /// True if the worker has not started the job, and never will, because the lease has not reached it in time. The result
    /// is [`AttemptResult::NotSent`]. The attempt does not count, and the firing returns to its queue. Rejected if the
    /// attempt has ended.
    pub is_requeue: Since<10, bool>,
}

impl SettleAttempt {
    /// Creates a report after which any worker or node can start the next attempt.
    pub fn new(firing: FiringId, attempt: AttemptNumber, report: AttemptReport) -> Self {
        Self { firing, attempt, report, alternative: Since::default(), is_requeue: Since(false) }
    }
}

/// Applies a report. A repeated report gets the same reply while the firing waits for its retry. [`late_report`]
/// handles a report after the end of the attempt.
pub(super) fn settle(cx: &mut ApplyContext<'_>, item: &SettleAttempt) -> Result<SettleResult, LeaseError> {
    if let Some(until) = is_repeated_report(cx, item) {
        return Ok(SettleResult::Retry(until));
    }
    if item.is_requeue.0 {
        return requeue(cx, item);
    }
    match running(cx, item.firing, item.attempt) {
        Ok(_) => Ok(match await_timeout(cx, item) {
            Some(until) => SettleResult::Retry(until),
            None => end_attempt(cx, item.firing, Some(&item.report), item.alternative.0),
        }),
        Err(LeaseError::OtherAttempt)
            if mutant::is_on(Mutant::SettleWithoutFencing)
                && cx.state.firing(item.firing).is_some_and(|firing| firing.lease().is_some()) =>
        {
            Ok(end_attempt(cx, item.firing, Some(&item.report), item.alternative.0))
        }
        Err(error) => restore::report(cx, item)
            .or_else(|| {
                late_report::report(cx, item.firing, item.attempt, &item.report).map(SettleResult::End)
            })
            .ok_or(error),
    }
}

/// Lets an attempt last until its own timeout if a gateway has given up on it, because the receiver may still be working.
/// Returns the end of that wait, or `None` if the report ends the attempt.
fn await_timeout(cx: &mut ApplyContext<'_>, item: &SettleAttempt) -> Option<Timestamp> {
    let firing = cx.state.firing(item.firing)?;
    let (lease, policy) = (firing.lease()?, &firing.definition.policy);
    if firing.awaits_timeout() {
        return Some(lease.until);
    }
    let Target::Webhook(webhook) = &firing.definition.target else { return None };
    // An item holds no job, and must not be minutes late because a proxy could not reach its receiver.
    let applies = cx.has(Gate::GatewayTimeouts)
        && item.report.status.is_some_and(|status| GATEWAY_TIMEOUTS.contains(&status))
        && firing.work().is_whole()
        && (policy.retry.is_auto.0 || policy.overlap == Overlap::AUTO)
        && firing.cancel_requested_at.is_none();
    if !applies {
        return None;
    }
    let until = (lease.started_at + webhook.timeout).max(cx.commit.at).min(firing.deadline());
    let report = AttemptReport { result: AttemptResult::TimedOut, ..finish::shortened(&item.report) };
    cx.state.change_firing(item.firing, |firing| firing.pending_report = Since(Some(Box::new(report))));
    phase::end_lease_at(cx, item.firing, until);
    Some(until)
}

/// Ends an attempt whose job has not started, so that any worker can lease its firing again.
fn requeue(cx: &mut ApplyContext<'_>, item: &SettleAttempt) -> Result<SettleResult, LeaseError> {
    running(cx, item.firing, item.attempt)?;
    let firing = cx.state.firing(item.firing).cloned().ok_or(LeaseError::NotLive)?;
    let end = AttemptEnd::Reported(AttemptResult::NotSent);
    let next = match firing.deadline() <= cx.commit.at && !firing.has_succeeded() {
        true => Err(FiringResult::TimedOut),
        false => next_attempt(cx, &firing, end, true),
    };
    Ok(match next {
        Ok(at) => {
            phase::await_retry(cx, firing.id, end, at, firing.requeued().placement.0);
            emit_attempt_ended(cx, &firing, Some(&item.report), AfterAttempt::Retry { at });
            release::step_aside(cx, &firing);
            SettleResult::Retry(at)
        }
        Err(state) => {
            end_firing(cx, &firing, Some(&item.report), state);
            SettleResult::End(state)
        }
    })
}

/// Returns the time of the next attempt if this report repeats the one that ended the attempt. Ignores
/// `not_before`, because each report computes it from its own time.
fn is_repeated_report(cx: &ApplyContext<'_>, item: &SettleAttempt) -> Option<Timestamp> {
    let firing = cx.state.firing(item.firing)?;
    let Phase::Waiting { until } = firing.phase else { return None };
    let Some(AttemptEnd::Reported(previous)) = firing.last_end else { return None };
    let is_retry = |result| matches!(result, AttemptResult::Retry { .. });
    let is_same = previous == item.report.result || is_retry(previous) && is_retry(item.report.result);
    (firing.attempt == item.attempt && is_same).then_some(until)
}

/// Ends an expired lease. Returns `false` if it has time left or the attempt is not running.
pub(super) fn end_lease(
    cx: &mut ApplyContext<'_>,
    id: FiringId,
    attempt: AttemptNumber,
    alternative: Alternative,
) -> bool {
    if !running(cx, id, attempt).is_ok_and(|until| until <= cx.commit.at) {
        return false;
    }
    let firing = cx.state.firing(id).cloned().expect("it is running");
    let lease = firing.lease().expect("it is running");
    let report = if let Some(ping) = firing.definition.target.ping() {
        let error = format!("the job started, and sent no result within {}", ping.grace);
        Some(AttemptReport::new(AttemptResult::TimedOut, lease.started_at, &error))
    } else {
        firing.pending_report.0.as_deref().filter(|_| firing.awaits_timeout()).cloned()
    };
    if report.is_none() && matches!(lease.holder, Holder::Node(_)) {
        release::excuse_waiters(cx, &firing);
    }
    end_attempt(cx, id, report.as_ref(), alternative);
    true
}

/// Ends a firing that cannot run as failed. An attempt that sends nothing records the reason. Returns `false` if this
/// log entry can grant no further lease.
pub(super) fn fail(cx: &mut ApplyContext<'_>, firing: &Firing, error: &str) -> bool {
    if !cx.can_grant() {
        return false;
    }
    phase::grant(cx, firing, Holder::Node(cx.state.current_leader.node), Span::ZERO);
    let report = AttemptReport::new(AttemptResult::NotSent, cx.commit.at, error);
    if let Some(firing) = cx.state.firing(firing.id).cloned() {
        end_firing(cx, &firing, Some(&report), FiringResult::Failed);
    }
    true
}

/// Ends the running attempt, and the firing unless another attempt follows.
pub(super) fn end_attempt(
    cx: &mut ApplyContext<'_>,
    id: FiringId,
    report: Option<&AttemptReport>,
    alternative: Alternative,
) -> SettleResult {
    let Some(firing) = cx.state.firing(id).cloned() else {
        return SettleResult::End(FiringResult::Cancelled);
    };
    let end = report.map_or(AttemptEnd::LeaseEnded, |report| AttemptEnd::Reported(report.result));
    if let Some(worker) = firing.replaceable_worker() {
        workers::track_attempt(cx, &firing, worker, Some(end));
    }
    throttle_host(cx, &firing, end);
    let is_refusal = end == AttemptEnd::Reported(AttemptResult::NotSent)
        && alternative != Alternative::None
        && firing.replaceable_worker().is_some();
    match next_attempt(cx, &firing, end, is_refusal) {
        Ok(at) => {
            let placement = firing.next_placement(alternative, is_refusal, at, cx.state.format_level());
            phase::await_retry(cx, id, end, at, placement);
            emit_attempt_ended(cx, &firing, report, AfterAttempt::Retry { at });
            release::step_aside(cx, &firing);
            if !is_refusal {
                replay_lock::give_up(cx, &firing);
                notice::attempt_failed(cx, &firing);
            }
            SettleResult::Retry(at)
        }
        Err(state) => {
            end_firing(cx, &firing, report, state);
            // For a timer or a trigger, what is gone is often only the order or the user that its payload names.
            let stands_for_schedule = match cx.has(ReplayGate::GoneNeedsScheduledRun) {
                true => firing.kind.is_scheduled(),
                false => !firing.is_notification(),
            };
            if end == AttemptEnd::Reported(AttemptResult::Gone) && stands_for_schedule {
                waiting::pause_by_rule(cx, id.uid, PAUSED_AS_GONE);
            }
            SettleResult::End(state)
        }
    }
}

/// Makes the queue of a webhook wait if the receiver has asked for that, also if the firing itself is not retried.
fn throttle_host(cx: &mut ApplyContext<'_>, firing: &Firing, end: AttemptEnd) {
    let AttemptEnd::Reported(AttemptResult::Retry { not_before: Some(requested) }) = end else { return };
    let Some((webhook, queue)) = firing.definition.target.queued_webhook() else { return };
    let Some(schedule) = cx.state.schedule(firing.id.uid) else { return };
    if cx.has(ReplayGate::QueuesObeyRetryAfter) {
        let host = HostKey::new(schedule.name.namespace(), webhook);
        let host = if cx.has(ReplayGate::CanonicalThrottles) { host.canonical() } else { host };
        let now = cx.commit.at;
        cx.state.throttles.extend(queue, host, requested.min(now + MAX_RETRY_AFTER), now);
    }
}

/// Ends a firing that has not started in time, or reports a slow attempt. Returns `false` if there is nothing to do.
pub(super) fn end_overdue(cx: &mut ApplyContext<'_>, id: FiringId) -> bool {
    let Some(firing) = cx.state.firing(id).cloned() else { return false };
    let now = cx.commit.at;
    if firing.slow_at().is_some_and(|at| at <= now) {
        cx.state.change_firing(id, |firing| firing.is_slow = Since(true));
        notice::firing_is_slow(cx, &firing);
        return true;
    }
    let is_held = firing.is_on_hold.0 && firing.deadline() > now;
    if firing.lease().is_some() || firing.begin_by > now || is_held {
        return false;
    }
    let rules = cx.state.start_rules();
    // Without a leader, nothing can start. So the default time limit (without a `deadline`) counts from the
    // last change of leaders at the earliest.
    let begin_by = firing.begin_by_after_outage(cx.state.current_leader.since, rules);
    // A permanent worker is expected back, so its firing only checks again that it still is one.
    let begin_by = if workers::is_awaited(cx, &firing) {
        begin_by.max(firing.begin_by_from(now, rules))
    } else {
        begin_by
    };
    if begin_by > now {
        cx.state.change_firing(id, |firing| firing.begin_by = begin_by);
        return false;
    }
    let has_succeeded = cx.has(ReplayGate::EarlyPingSucceeds) && ping::has_early_success(cx.state, &firing);
    if has_succeeded && !cx.can_grant() {
        return false;
    }
    if cx.has(ReplayGate::EarlyPings) && ping::claim_early_run(cx.state, &firing) {
        if has_succeeded {
            phase::grant(cx, &firing, Holder::Node(cx.state.current_leader.node), Span::ZERO);
            finish::end_after_early_success(cx, id);
        } else {
            finish::cancel(cx, &firing, Canceller::EarlyPing);
        }
        lifecycle::remove_if_done(cx, id.uid);
    } else if let Some(target) = firing.definition.target.ping() {
        return fail(cx, &firing, &ping::absence(cx.state, &firing, target.grace));
    } else if firing.missed_at(now, rules).is_some() && firing.deadline() > now {
        waiting::end_missed(cx, &firing, hold::skip_reason(cx.state, &firing, SkipReason::TooLate, now));
        lifecycle::remove_if_done(cx, id.uid);
    } else {
        end_firing(cx, &firing, None, FiringResult::TimedOut);
    }
    true
}

/// Returns the time of the next attempt, or the result if there is none. After a refusal, nothing has run, so another
/// worker can start immediately, whatever the retry policy says.
fn next_attempt(
    cx: &ApplyContext<'_>,
    firing: &Firing,
    end: AttemptEnd,
    is_refusal: bool,
) -> Result<Timestamp, FiringResult> {
    if firing.has_succeeded() {
        return Err(FiringResult::Succeeded);
    }
    let policy = &firing.definition.policy;
    let final_result = match end {
        AttemptEnd::Reported(AttemptResult::Succeeded) => return Err(FiringResult::Succeeded),
        AttemptEnd::Reported(AttemptResult::Failed | AttemptResult::Gone) => {
            return Err(FiringResult::Failed);
        }
        AttemptEnd::Reported(AttemptResult::Stopped) => return Err(FiringResult::Cancelled),
        AttemptEnd::Reported(AttemptResult::TimedOut) => FiringResult::TimedOut,
        AttemptEnd::LeaseEnded if firing.deadline() <= cx.commit.at => FiringResult::TimedOut,
        AttemptEnd::Reported(
            AttemptResult::Retry { .. } | AttemptResult::NotSent | AttemptResult::Broken,
        )
        | AttemptEnd::LeaseEnded => FiringResult::Failed,
    };
    if firing.definition.target.ping().is_some() {
        return Err(final_result);
    }
    // A gateway also gives up on a receiver that it cannot reach, so its timeout is worth one more request.
    let is_first_gateway_timeout = firing.awaits_timeout() && firing.last_end != Some(end);
    // The receiver may still be at work. The next run makes up for a scheduled time, but nothing does for a timer.
    if policy.retry.is_auto.0
        && end == AttemptEnd::Reported(AttemptResult::TimedOut)
        && matches!(firing.definition.target, Target::Webhook(_))
        && firing.timer.0.is_none()
        && !firing.is_notification()
        && !is_first_gateway_timeout
    {
        return Err(final_result);
    }
    if policy.delivery == Delivery::AtMostOnce {
        match end {
            // Only a job that asks for a retry names a time. A worker reports a retry also for a job that it has stopped.
            AttemptEnd::Reported(AttemptResult::Retry { not_before: Some(_) })
                if policy.retry.is_auto.0
                    && firing.definition.target.queue().is_some()
                    && firing.may_have_run.0 == MayHaveRun::No => {}
            AttemptEnd::LeaseEnded if mutant::is_on(Mutant::LostCommandRetried) => {}
            // A cluster that was lost before a restore may have had this report too, and made the next attempt.
            AttemptEnd::Reported(AttemptResult::NotSent) if firing.may_have_run.0 != MayHaveRun::No => {
                return Err(final_result);
            }
            AttemptEnd::Reported(AttemptResult::NotSent) => {}
            // A worker that reports a timeout has stopped the job, so the result is not `unknown`.
            AttemptEnd::Reported(AttemptResult::TimedOut)
                if cx.has(ReplayGate::WorkerTimeoutIsFinal) && firing.definition.target.queue().is_some() =>
            {
                return Err(final_result);
            }
            // The user has asked for this end, and a deadline gives the same result with any delivery.
            AttemptEnd::Reported(AttemptResult::TimedOut)
                if cx.has(ReplayGate::DeadlineIsFinal)
                    && firing.lease().is_some_and(|it| it.until >= firing.deadline()) =>
            {
                return Err(final_result);
            }
            AttemptEnd::Reported(AttemptResult::TimedOut | AttemptResult::Broken)
            | AttemptEnd::LeaseEnded => {
                return Err(FiringResult::Unknown);
            }
            AttemptEnd::Reported(
                AttemptResult::Succeeded
                | AttemptResult::Retry { .. }
                | AttemptResult::Failed
                | AttemptResult::Gone
                | AttemptResult::Stopped,
            ) => return Err(final_result),
        }
    }
    // A firing that was asked to stop is not retried, so that the firing that replaces it can start.
    if cx.state.schedule(firing.id.uid).is_none() || firing.cancel_requested_at.is_some() {
        return Err(FiringResult::Cancelled);
    }
    if end == AttemptEnd::LeaseEnded && in_doubt::is_skipped(cx, firing) {
        return Err(FiringResult::Cancelled);
    }
    if is_refusal && cx.commit.at < firing.deadline() {
        return Ok(cx.commit.at);
    }
    if firing.counted_attempts() >= policy.retry.max_attempts {
        return Err(final_result);
    }
    // A worker stops at the deadline by its own clock, which can be slightly early.
    let lease = firing.lease().filter(|lease| matches!(lease.holder, Holder::Worker(_)));
    if final_result == FiringResult::TimedOut && lease.is_some_and(|lease| lease.until >= firing.deadline()) {
        return Err(FiringResult::TimedOut);
    }
    let at = retry_at(cx, firing, end);
    if at >= firing.deadline() {
        return Err(FiringResult::TimedOut);
    }
    // The job of a lost attempt has not failed, so the next run does not stand in for it.
    let is_lost = end == AttemptEnd::LeaseEnded && cx.has(ReplayGate::RetriesBesideNextRun);
    if !is_lost && firing.yields_to_next_run(cx.commit.at, at, cx.state.format_level()) {
        return Err(final_result);
    }
    Ok(at)
}

fn retry_at(cx: &ApplyContext<'_>, firing: &Firing, end: AttemptEnd) -> Timestamp {
    let now = cx.commit.at;
    let attempt = AttemptNumber(firing.counted_attempts());
    let by_policy = now + wait_after(&firing.definition.policy.retry, firing.id, attempt);
    let AttemptEnd::Reported(AttemptResult::Retry { not_before: Some(requested) }) = end else {
        return by_policy;
    };
    by_policy.max(requested.min(now + MAX_RETRY_AFTER))
}

/// Returns the end of the lease if this attempt is running.
pub(super) fn running(
    cx: &ApplyContext<'_>,
    id: FiringId,
    attempt: AttemptNumber,
) -> Result<Timestamp, LeaseError> {
    let firing = cx.state.firing(id).ok_or(LeaseError::NotLive)?;
    match firing.lease() {
        Some(lease) if lease.attempt == attempt => Ok(lease.until),
        _ => Err(LeaseError::OtherAttempt),
    }
}
