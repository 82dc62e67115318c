//! Runs one attempt, from its lease to its report. Holds a permit while the request runs, and an [`InFlightGuard`]
//! until this node has applied the end of the attempt.
//!
//! [`InFlightGuard`]: super::limiter::InFlightGuard

use std::time::Duration;
use tokio::time::Instant;

use campanile_core::machine::command::SettleAttempt;
use campanile_core::model::attempt::{AttemptReport, AttemptResult, Holder, Lease};
use campanile_core::model::definition::Target;
use campanile_core::primitives::time::Timestamp;

use super::DispatchContext;
use super::breaker::RequestResult;
use super::cancellation::StopKind;
use super::limiter::ReadyFiring;
use super::webhook::{SendResult, WebhookRequest};
use super::{REPORT_MARGIN, REPORT_RESERVE, renewal};
use super::{backup, lease_recovery};

/// Minimum timeout for a request. If less time is left, it is not sent.
const MIN_TIMEOUT: Duration = Duration::from_millis(100);

/// An attempt with a committed lease.
pub(super) struct Attempt {
    pub(super) ready: ReadyFiring,
    pub(super) lease: Lease,
    /// A time before the lease was requested.
    pub(super) requested_at: Instant,
}

impl Attempt {
    /// Sends the request and reports the result.
    pub(super) async fn run(mut self, context: DispatchContext) {
        let mut ends_at = self.ends_at();
        let Some(SendResult { report, host }) = self.report(&context, &mut ends_at).await else {
            return self.abort(&context).await;
        };
        context.metrics.record_attempt(report.result);
        context.metrics.record_duration(&report, context.clock.now());
        self.ready.permit.set_result(host);
        if host == RequestResult::NoResponse && context.cluster.status().nodes.len() > 1 {
            context.limiter.note_unanswered(self.ready.firing.id, self.lease.attempt);
        }
        if self.is_renewed() {
            // The request can have outlasted an outage, after which the new leader extends its lease.
            ends_at = ends_at.max(Instant::now() + Duration::from(REPORT_MARGIN));
        }
        let ReadyFiring { firing, permit, guard, name } = self.ready;
        drop(permit);
        tracing::debug!(
            schedule = %name, firing = %firing.id, attempt = self.lease.attempt.0,
            verdict = ?report.result, status = report.status, "attempt ended"
        );
        let item = SettleAttempt::new(firing.id, self.lease.attempt, report);
        let in_flight = context.metrics.settle_in_flight();
        // Retries until the lease ends, also with a new leader. After that, the state machine has ended the attempt.
        match context.lease_commands.settle(item, ends_at).await {
            Ok(Ok(_)) => {}
            // The attempt has already ended: by the same report in an earlier try, or with its lease.
            Ok(Err(refused)) => {
                tracing::debug!(firing = %firing.id, ?refused, "report rejected: the attempt has already ended")
            }
            Err(error) => {
                tracing::warn!(schedule = %name, firing = %firing.id, undone = %error, "report not committed; the lease will expire");
                context.metrics.record_dropped_result();
            }
        }
        drop(in_flight);
        lease_recovery::wait_attempt_ended(firing.id, self.lease.attempt, &context).await;
        drop(guard);
    }

    /// Sends the request and returns its result. Returns `None` if the run has already ended and no report is needed.
    /// Closes the connection if the run is cancelled meanwhile. `ends_at` follows the renewals of the lease.
    async fn report(&self, context: &DispatchContext, ends_at: &mut Instant) -> Option<SendResult> {
        let Some(within) = self.request_timeout() else { return Some(self.too_late(context)) };
        let (firing, signal, sent_at) =
            (&self.ready.firing, self.ready.guard.stop_signal(), context.clock.now());
        tokio::select! {
            biased;
            report = self.send(context, within) => Some(report),
            kind = signal.received() => match kind {
                StopKind::Cancel => Some(SendResult { report: stopped(sent_at), host: RequestResult::NotAttempted }),
                StopKind::Obsolete => None,
            },
            () = renewal::renew(firing, &self.lease, ends_at, context), if self.is_renewed() => None,
        }
    }

    fn is_renewed(&self) -> bool {
        renewal::is_needed(&self.ready.firing, &self.lease)
    }

    /// Ends without a report, because it would be rejected.
    async fn abort(self, context: &DispatchContext) {
        context.metrics.record_aborted_attempt();
        let ReadyFiring { firing, permit, guard, name } = self.ready;
        drop(permit);
        tracing::debug!(
            schedule = %name, firing = %firing.id, attempt = self.lease.attempt.0, "request cancelled: its run has ended"
        );
        lease_recovery::wait_attempt_ended(firing.id, self.lease.attempt, context).await;
        drop(guard);
    }

    /// Returns when the lease ends, on the monotonic clock. Not later than for any other node.
    fn ends_at(&self) -> Instant {
        self.requested_at + self.lease_duration()
    }

    fn lease_duration(&self) -> Duration {
        Duration::from_millis(self.lease.until.since(self.lease.started_at).as_millis())
    }

    /// Returns the timeout for the request: that of the webhook, or less if the lease cannot last as long. Returns `None` if the
    /// lease is about to end.
    fn request_timeout(&self) -> Option<Duration> {
        let timeout = Duration::from_millis(self.ready.firing.definition.target.host()?.1.as_millis());
        let reporting = REPORT_RESERVE.min(self.lease_duration() / 4);
        let left = self.ends_at().saturating_duration_since(Instant::now()).checked_sub(reporting)?;
        let until_deadline = Duration::from(self.ready.firing.deadline().since(self.lease.until));
        let renewable = if self.is_renewed() { until_deadline } else { Duration::ZERO };
        (left >= MIN_TIMEOUT.min(timeout)).then(|| timeout.min(left.saturating_add(renewable)))
    }

    /// Returns a result for a request that was not sent. It can always be retried, even with `at_most_once`.
    fn too_late(&self, context: &DispatchContext) -> SendResult {
        let report = AttemptReport::new(
            AttemptResult::NotSent,
            context.clock.now(),
            "the lease was about to end before the request could be sent",
        );
        SendResult { report, host: RequestResult::NotAttempted }
    }

    async fn send(&self, context: &DispatchContext, within: Duration) -> SendResult {
        let firing = &*self.ready.firing;
        if self.lease.attempt.0 == 1 {
            context.metrics.record_first_send(context.clock.now().since(firing.id.scheduled_at));
        }
        let Holder::Node(node) = self.lease.holder else { return self.too_late(context) };
        let request = WebhookRequest { firing, name: &self.ready.name, lease: &self.lease, node, within };
        if let Target::Backup(target, _) = &firing.definition.target {
            let report =
                Box::pin(backup::write(context.backups.as_ref(), target, request, context.clock.now())).await;
            return SendResult { report, host: RequestResult::NotAttempted };
        }
        context.sender.send(request, context.cluster.state(), context.clock).await
    }
}

/// Returns the report of a cancelled request. The receiver may have processed it.
fn stopped(sent_at: Timestamp) -> AttemptReport {
    AttemptReport::new(
        AttemptResult::Stopped,
        sent_at,
        "cancelled before the response: a newer run replaces this one",
    )
}
