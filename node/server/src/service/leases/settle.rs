//! Extends and settles leases for workers.
//!
//! If the lease is lost, the response is `lease_lost` and nothing changes. If a result was accepted before and the
//! response was lost, the same response is built again from the ledger.

use campanile_core::attempt::{AttemptReport, AttemptResult, Holder};
use campanile_core::command::{ExtendLease, SettleAttempt};
use campanile_core::event::AfterAttempt;
use campanile_core::firing::FiringResult;
use campanile_core::format::Since;
use campanile_core::reply::{LeaseError, SettleResult};
use campanile_core::time::{Span, Timestamp};

use super::super::Consistency;
use super::super::lease_lookup::{lease_lost, leased};
use super::super::write::WriteError;
use super::Leases;
use super::view::shown_deadline;
use crate::history::AttemptHistory;
use campanile_api::lease::{
    DEFAULT_TTL, HeartbeatResponse, MAX_RETRY_AFTER, SettleOutcome, SettleRequest, SettleResponse, tail,
};
use campanile_api::lease_id::LeaseId;
use campanile_api::problem::{Code, Problem};
use campanile_api::schedule::end_state_name;
use campanile_api::time::Rfc3339 as ShownInstant;

impl Leases {
    /// Extends a lease until `ttl` from now, and stores its checkpoint. The default is the duration with which it was taken.
    ///
    /// Fails with `lease_lost` if the lease has ended; otherwise as [`Leases::lease`].
    pub async fn heartbeat(
        &self,
        lease: LeaseId,
        ttl: Option<Span>,
        checkpoint: Option<Box<str>>,
    ) -> Result<HeartbeatResponse, WriteError> {
        let firing = leased(&self.replica, lease).await?;
        let continues_until = || self.replica.cluster.state().continues_until(lease.firing, lease.attempt);
        let Some(ends_by) = firing.as_ref().map(|firing| firing.deadline()).or_else(continues_until) else {
            return Err(self.over(lease).await?.into());
        };
        if let Some(firing) = &firing
            && let (Some(queue), Some(Holder::Worker(worker))) =
                (firing.definition.target.queue(), firing.lease().map(|lease| &lease.holder))
        {
            self.workers.touch(&(queue.clone(), worker.clone()));
        }
        let ttl = match ttl {
            Some(ttl) => ttl,
            None => self.original_ttl(lease).await?,
        };
        let extend =
            ExtendLease { firing: lease.firing, attempt: lease.attempt, ttl, checkpoint: Since(checkpoint) };
        let deadline = self.replica.write_deadline();
        match self.commands.extend(extend, deadline).await {
            Ok(Ok(extended)) => Ok(HeartbeatResponse {
                until: ShownInstant(extended.until),
                deadline: shown_deadline(ends_by),
                stop: extended.stop,
            }),
            Ok(Err(error)) => Err(lease_lost(error).into()),
            Err(undone) => Err(self.replica.submit_error(undone).await.into()),
        }
    }

    /// Settles the attempt of a lease. If the attempt has already ended without a report, the output is stored, and
    /// the state machine decides whether the result counts.
    pub async fn settle(&self, lease: LeaseId, order: SettleRequest) -> Result<SettleResponse, WriteError> {
        let (verdict, item) = self.prepare_report(lease, order).await?;
        let deadline = self.replica.write_deadline();
        let reply = match item {
            None => Err(LeaseError::NotLive),
            Some(item) => match self.commands.settle(item, deadline).await {
                Ok(reply) => reply,
                Err(undone) => return Err(self.replica.submit_error(undone).await.into()),
            },
        };
        Ok(self.answer_report(lease, verdict, reply).await?)
    }

    /// Stores the output of a report. Returns its result, and the command for it if the log still takes one.
    pub(super) async fn prepare_report(
        &self,
        lease: LeaseId,
        order: SettleRequest,
    ) -> Result<(AttemptResult, Option<SettleAttempt>), Problem> {
        let firing = leased(&self.replica, lease).await?;
        let log_time = self.replica.cluster.state().clock();
        let verdict = verdict_of(&order, self.replica.now().max(log_time));
        if firing.is_none() && !self.replica.cluster.state().awaits_report(lease.firing, lease.attempt) {
            return Ok((verdict, None));
        }
        let started_at = firing.as_ref().and_then(|firing| firing.lease()).map(|lease| lease.started_at);
        let sent_at = started_at.unwrap_or(log_time);
        let (error, output) = match self.outputs.mask_of(lease.firing) {
            Some(mask) => {
                let output = mask.output(order.output.as_bytes());
                (mask.error(&order.error), String::from_utf8_lossy(&output).into_owned())
            }
            None => (order.error, order.output),
        };
        let (error, output) = (tail(&error).into(), self.outputs.store_reported(lease, output).await.into());
        let report = AttemptReport { result: verdict, sent_at, status: None, error, output };
        Ok((verdict, Some(SettleAttempt { firing: lease.firing, attempt: lease.attempt, report })))
    }

    /// Returns the response to a report from the reply of the log.
    pub(super) async fn answer_report(
        &self,
        lease: LeaseId,
        verdict: AttemptResult,
        reply: Result<SettleResult, LeaseError>,
    ) -> Result<SettleResponse, Problem> {
        match reply {
            Ok(now) => {
                if let Some(metrics) = &self.metrics {
                    metrics.record_attempt(verdict);
                }
                Ok(settled(lease, now))
            }
            Err(error) => self.recorded_settlement(lease, verdict, error).await,
        }
    }

    /// Returns the problem that a lease is lost because its run has ended, with the reason.
    pub(super) async fn over(&self, lease: LeaseId) -> Result<Problem, Problem> {
        let history = self.attempt(lease).await?;
        let Some((_, AfterAttempt::End { state, .. })) = history.settled else {
            return Ok(lease_lost(LeaseError::NotLive));
        };
        let why = match state {
            FiringResult::Cancelled => "the firing was cancelled",
            FiringResult::TimedOut => "the firing has reached its deadline",
            FiringResult::Succeeded | FiringResult::Failed | FiringResult::Unknown => "the firing has ended",
        };
        Ok(Problem::new(Code::LeaseLost, format!("{why}; the work must stop")))
    }

    /// Returns the duration with which a lease was taken, from the ledger.
    async fn original_ttl(&self, lease: LeaseId) -> Result<Span, Problem> {
        let history = self.attempt(lease).await?;
        Ok(history.started.map_or(DEFAULT_TTL, |started| started.until.since(started.started_at)))
    }

    /// Returns the response that the same result of the same attempt got before. Reads after a barrier, because the
    /// attempt may have been settled by an entry that this node has not applied yet.
    async fn recorded_settlement(
        &self,
        lease: LeaseId,
        verdict: AttemptResult,
        error: LeaseError,
    ) -> Result<SettleResponse, Problem> {
        self.replica.read(Consistency::Linearizable).await?;
        let history = self.attempt(lease).await?;
        let by_worker = history.started.is_none_or(|started| matches!(started.holder, Holder::Worker(_)));
        match history.settled {
            Some((Some(recorded), outcome)) if by_worker && is_same(recorded.result, verdict) => {
                Ok(settled(lease, settled_state(outcome)))
            }
            _ => Err(lease_lost(error)),
        }
    }

    async fn attempt(&self, lease: LeaseId) -> Result<AttemptHistory, Problem> {
        let history = self.history.clone();
        self.writes.try_run(move || history.attempt(lease.firing, lease.attempt)).await
    }
}

fn verdict_of(order: &SettleRequest, now: Timestamp) -> AttemptResult {
    match order.outcome {
        SettleOutcome::Succeeded => AttemptResult::Succeeded,
        SettleOutcome::Failed => AttemptResult::Refused,
        SettleOutcome::Cancelled => AttemptResult::Stopped,
        SettleOutcome::TimedOut => AttemptResult::TimedOut,
        SettleOutcome::Unknown => AttemptResult::Broken,
        // Shorten a longer wait. A rejection would lose the result.
        SettleOutcome::Retry => AttemptResult::Retry {
            not_before: order.retry_after.map(|after| now + after.0.min(MAX_RETRY_AFTER)),
        },
    }
}

/// Returns true if both results are equal. Ignores the time of a retry, because it depends on when the request was
/// received.
fn is_same(recorded: AttemptResult, verdict: AttemptResult) -> bool {
    matches!((recorded, verdict), (AttemptResult::Retry { .. }, AttemptResult::Retry { .. }))
        || recorded == verdict
}

const fn settled_state(outcome: AfterAttempt) -> SettleResult {
    match outcome {
        AfterAttempt::Retry { at } => SettleResult::Retry(at),
        AfterAttempt::End { state, .. } => SettleResult::End(state),
    }
}

fn settled(lease: LeaseId, now: SettleResult) -> SettleResponse {
    let (state, retry_at) = match now {
        SettleResult::Retry(at) => ("waiting", Some(ShownInstant(at))),
        SettleResult::End(state) => (end_state_name(state), None),
    };
    SettleResponse {
        firing: lease.firing.to_string(),
        attempt: lease.attempt.0,
        state: state.into(),
        retry_at,
    }
}
