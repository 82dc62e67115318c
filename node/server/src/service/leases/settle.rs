//! The requests of a worker that holds a lease: heartbeat, watch for a cancellation, and settle, singly or in a batch.
//!
//! If the lease is lost, the response is `lease_lost` and nothing changes. If a result was accepted before and the
//! response was lost, the same response is built again from the ledger.

use std::sync::Arc;
use std::time::Duration;

use campanile_api::lease::{
    DEFAULT_TTL, HeartbeatResponse, MAX_RETRY_AFTER, SettleOutcome, SettleRequest, SettleResponse,
    SettleWithStart, tail,
};
use campanile_api::lease_batch::{LeaseReport, LostLease, SettleBatch, SettleBatchResult};
use campanile_api::lease_id::LeaseId;
use campanile_api::problem::{Code, Problem};
use campanile_api::schedule::end_state_name;
use campanile_api::time::{DurationText, Rfc3339};
use campanile_core::machine::Machine;
use campanile_core::machine::command::{ExtendLease, SettleAttempt};
use campanile_core::model::attempt::{AttemptReport, AttemptResult, Holder};
use campanile_core::model::definition::Delivery;
use campanile_core::model::event::AfterAttempt;
use campanile_core::model::firing::{Firing, FiringResult};
use campanile_core::model::placement::Alternative;
use campanile_core::model::reply::{LeaseError, SettleResult};
use campanile_core::primitives::format::Since;
use campanile_core::primitives::mutant::{self, Mutant};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_raft::runtime;
use futures_util::FutureExt;
use futures_util::future::try_join_all;
use tokio::time::{Instant, sleep};

use super::{Leases, command_for_log, finalizing, shown_deadline, with_slack};
use crate::history::AttemptHistory;
use crate::lease_commands::split_reports;
use crate::service::Consistency;
use crate::service::lease_lookup::{lease_lost, leased};
use crate::service::workers::WorkerOptions;
use crate::service::write::{Caller, WriteError, rejection_error};

/// A report that comes within this time after the work marks its end. The start that a worker reports is not more exact.
const REPORT_LATENCY: Span = Span::from_secs(1);

/// How long the new leases are remembered after they would have ended without a heartbeat. A busy worker gets too many
/// to keep them for a day.
const KEPT_BEYOND_TTL: Span = Span::from_secs(30);

/// How often a watch request checks its lease. Unlike a check after each log entry, polling costs the same under any
/// load.
const WATCH_INTERVAL: Duration = Duration::from_millis(200);

impl Leases {
    /// Extends a lease until `ttl` from now, and stores its checkpoint. The default is the duration with which it was
    /// taken.
    ///
    /// Fails with `lease_lost` if the lease has ended, and otherwise like [`Leases::lease`].
    pub async fn heartbeat(
        &self,
        lease: LeaseId,
        ttl: Option<Span>,
        checkpoint: Option<Box<str>>,
        sequence: Option<u32>,
        is_starting: bool,
    ) -> Result<HeartbeatResponse, WriteError> {
        let firing = leased(&self.replica, lease).await?;
        let continues_until = || self.replica.cluster.state().continues_until(lease.firing, lease.attempt);
        let Some(ends_by) = firing.as_ref().map(|firing| firing.deadline()).or_else(continues_until) else {
            return Err(self.ended_problem(lease).await?.into());
        };
        if let Some(firing) = &firing
            && let (Some(queue), Some(Holder::Worker(worker))) =
                (firing.definition.target.queue(), firing.lease().map(|lease| &lease.holder))
        {
            self.workers.local.touch(&(queue.clone(), worker.clone()));
        }
        let ttl = match ttl {
            Some(ttl) => ttl,
            None => self.original_ttl(lease).await?,
        };
        let slack = self.slack();
        let may_respond_early = slack.is_some() && checkpoint.is_none();
        let extend = ExtendLease {
            firing: lease.firing,
            attempt: lease.attempt,
            ttl: with_slack(ttl, slack),
            checkpoint: Since(checkpoint),
            sequence: Since(sequence.unwrap_or(0)),
            is_starting: Since(is_starting),
        };
        let deadline = self.replica.write_deadline();
        let commands = self.commands.clone();
        let mut extension = Box::pin(async move { commands.extend(extend, deadline).await });
        let extended = tokio::select! {
            biased;
            extended = &mut extension => extended,
            Some(state) = self.once_covered(lease, ttl, deadline), if may_respond_early => {
                runtime::spawn(extension.map(drop));
                return Ok(state);
            }
        };
        match extended {
            Ok(Ok(extended)) => Ok(HeartbeatResponse {
                until: Rfc3339(extended.until),
                deadline: shown_deadline(ends_by),
                stop: extended.stop,
            }),
            Ok(Err(error)) => Err(lease_lost(error).into()),
            Err(error) => Err(self.replica.submit_error(error).await.into()),
        }
    }

    /// Waits until earlier commits have extended a lease beyond `ttl` from now. A committed lease never gets shorter, so the
    /// state of this node can be old. Its clock and that of the leader, which ends leases, can be wrong in opposite directions.
    async fn once_covered(&self, lease: LeaseId, ttl: Span, deadline: Instant) -> Option<HeartbeatResponse> {
        let (cluster, skew) = (&self.replica.cluster, self.replica.options.max_clock_skew);
        if cluster.fitness().own.unfit().is_some_and(|unfit| unfit.cause.stops_jobs()) {
            return None;
        }
        let needed = self.replica.now().max(cluster.state().clock()) + ttl + skew + skew;
        let covered = |machine: &Machine| {
            lease_state(machine, lease).filter(|state| state.until.0 >= needed.min(state.deadline.0))
        };
        covered(&*self.replica.wait_for_state(deadline, |machine| covered(machine).is_some()).await?)
    }

    /// Settles the attempt of a lease. If the attempt has already ended without a report, the output is stored, and
    /// the state machine decides whether the result counts.
    pub async fn settle(
        &self,
        lease: LeaseId,
        request: SettleWithStart,
    ) -> Result<SettleResponse, WriteError> {
        let (outcome, item) = self
            .prepare_report(lease, request.result, (request.started_at, request.duration), request.refused)
            .await?;
        let reply = match item {
            None => Err(LeaseError::NotLive),
            Some(item) => self.commit_report(item).await?,
        };
        Ok(self.settle_response(lease, outcome, request.refused, reply).await?)
    }

    pub(super) async fn commit_report(
        &self,
        item: SettleAttempt,
    ) -> Result<Result<SettleResult, LeaseError>, Problem> {
        match self.commands.settle(item, self.replica.write_deadline()).await {
            Ok(reply) => Ok(reply),
            Err(error) => Err(self.replica.submit_error(error).await),
        }
    }

    /// Stores the output of a report. Returns its result, and the command for it if the log still takes one.
    async fn prepare_report(
        &self,
        lease: LeaseId,
        request: SettleRequest,
        (started_at, duration): (Option<Rfc3339>, Option<DurationText>),
        is_refused: bool,
    ) -> Result<(AttemptResult, Option<SettleAttempt>), Problem> {
        let firing = leased(&self.replica, lease).await?;
        let log_time = self.replica.cluster.state().clock();
        let now = self.replica.now().max(log_time);
        let outcome = attempt_result(&request, now);
        if firing.is_none() && !self.replica.cluster.state().awaits_report(lease.firing, lease.attempt) {
            return Ok((outcome, None));
        }
        let leased_at = firing.as_ref().and_then(|firing| firing.lease()).map(|lease| lease.started_at);
        let sent_at = match (leased_at, started_at) {
            // The clock of the worker can be wrong.
            (Some(leased_at), Some(Rfc3339(started_at))) => started_at.min(now).max(leased_at),
            _ => leased_at.unwrap_or(log_time),
        };
        let (error, output) = match self.outputs.mask(lease.firing) {
            Some(mask) => {
                let output = mask.output(request.output.as_bytes());
                (mask.error(&request.error), String::from_utf8_lossy(&output).into_owned())
            }
            None => (request.error, request.output),
        };
        let (error, output) = (tail(&error), self.outputs.store_reported(lease, output).await.into());
        let has_delay = firing.as_ref().is_some_and(|firing| firing.definition.fixed_delay().is_some());
        let ended_at = duration.map(|it| sent_at + it.0 + REPORT_LATENCY).filter(|at| has_delay && *at < now);
        let alternative = match firing.filter(|firing| is_refused || may_be_retried(firing, outcome)) {
            Some(firing) => self.workers.alternative(&firing, is_refused).await,
            None => Alternative::None,
        };
        let result =
            if is_refused && alternative != Alternative::None { AttemptResult::NotSent } else { outcome };
        let duration =
            Since(duration.map(|it| leased_at.map_or(it.0, |leased_at| it.0.min(now.since(leased_at)))));
        let report = AttemptReport {
            output,
            duration,
            ended_at: Since(ended_at),
            ..AttemptReport::new(result, sent_at, error)
        };
        self.metrics.iter().for_each(|metrics| metrics.record_duration(&report, now));
        let item = SettleAttempt {
            alternative: Since(alternative),
            ..SettleAttempt::new(lease.firing, lease.attempt, report)
        };
        Ok((result, Some(item)))
    }

    /// Returns the response to a report from the reply of the log.
    pub(super) async fn settle_response(
        &self,
        lease: LeaseId,
        outcome: AttemptResult,
        is_refused: bool,
        reply: Result<SettleResult, LeaseError>,
    ) -> Result<SettleResponse, Problem> {
        match reply {
            Ok(now) => {
                if let Some(metrics) = &self.metrics {
                    metrics.record_attempt(outcome);
                }
                Ok(settled(lease, now))
            }
            Err(error) => self.recorded_settlement(lease, outcome, is_refused, error).await,
        }
    }

    /// Returns the problem that a lease is lost because its run has ended, with the reason.
    async fn ended_problem(&self, lease: LeaseId) -> Result<Problem, Problem> {
        let history = self.attempt(lease).await?;
        let Some((_, AfterAttempt::End { state, .. })) = history.settled else {
            return Ok(lease_lost(LeaseError::NotLive));
        };
        let why = match state {
            FiringResult::Cancelled => "the firing was cancelled",
            FiringResult::TimedOut => "the firing has reached its deadline",
            FiringResult::Succeeded
            | FiringResult::Failed
            | FiringResult::Unknown
            | FiringResult::Skipped(..) => "the firing has ended",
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
        outcome: AttemptResult,
        is_refused: bool,
        error: LeaseError,
    ) -> Result<SettleResponse, Problem> {
        self.replica.read(Consistency::Linearizable).await?;
        let history = self.attempt(lease).await?;
        let by_worker = history.started.is_none_or(|started| matches!(started.holder, Holder::Worker(_)));
        let is_repeated =
            |recorded| is_same(recorded, outcome) || is_refused && recorded == AttemptResult::NotSent;
        match history.settled {
            Some((Some(recorded), after)) if by_worker && is_repeated(recorded.result) => {
                Ok(settled(lease, settled_state(after)))
            }
            _ => Err(lease_lost(error)),
        }
    }

    async fn attempt(&self, lease: LeaseId) -> Result<AttemptHistory, Problem> {
        let history = self.history.clone();
        self.writes.try_run(move || history.attempt(lease.firing, lease.attempt)).await
    }

    /// Settles each lease as [`Leases::settle`] does, and leases firings of a queue without waiting.
    ///
    /// Fails like [`Leases::lease`]. A lost lease does not fail the request, but is listed in the result.
    pub async fn settle_batch(
        &self,
        caller: &Caller,
        queue: &Arc<str>,
        batch: SettleBatch,
        options: WorkerOptions,
    ) -> Result<SettleBatchResult, WriteError> {
        // The reports count also on a node that grants no leases.
        let grants_leases = self.replica.refuse_without_key().is_ok();
        let may_be_stale = options.asks_again && self.pauses.has_just_resumed();
        let is_final = options.needs_final_result();
        let take = batch.lease.as_ref().filter(|request| request.max > 0 && grants_leases).map(|request| {
            let mut take = self.lease_command(caller, queue, request, options);
            let keep = Span::from_millis(take.ttl.as_millis() + KEPT_BEYOND_TTL.as_millis());
            take.is_final = Since(is_final);
            if mutant::is_on(Mutant::LateBatchLeases) {
                take.session = Since(None);
            }
            take.request.key.iter_mut().for_each(|key| key.keep = keep);
            take
        });
        let prepare = async |LeaseReport { lease, result }| {
            Ok::<_, Problem>((
                lease,
                unless_lost(self.prepare_report(lease, result, (None, None), false).await)?,
            ))
        };
        let mut reports = try_join_all(batch.reports.into_iter().map(prepare)).await?;
        let prepared = reports.iter_mut().filter_map(|(_, report)| report.as_mut().ok());
        // `true` for each report that goes to the log.
        let (mut is_sent, mut items) = (Vec::new(), Vec::new());
        for (_, item) in prepared {
            is_sent.push(item.is_some());
            items.extend(item.take());
        }

        let deadline = self.replica.write_deadline();
        // The same entry would fill the slots that the reports free, before a node could ask for one.
        let leaves_slots = |take| self.webhook_ahead(&self.replica.cluster.state(), take).is_some();
        // With slow disks, a worker stops waiting and repeats its batch. Without a request for leases, that needs no commit
        // once the reports are recorded.
        let logged = match &take {
            Some(take) if self.slack().is_none() && !may_be_stale && !leaves_slots(take) => {
                Some(command_for_log(&self.replica.cluster.state(), take, self.replica.now()))
            }
            Some(take) if is_final && self.granted(take)?.is_none() => Some(finalizing(take)),
            _ => None,
        };
        let submitted =
            split_reports(items, logged).into_iter().map(|work| self.commands.submit(work, deadline));
        let replies = match try_join_all(submitted).await {
            Ok(replies) => replies,
            Err(error) => return Err(self.replica.submit_error(error).await.into()),
        };

        let mut applied = replies.iter().flat_map(|reply| reply.settled.iter().copied());
        let mut is_sent = is_sent.into_iter();
        let mut responses = Vec::with_capacity(reports.len());
        for (lease, report) in reports {
            let report = report.map(|(outcome, _)| {
                let reply = is_sent.next().filter(|is_sent| *is_sent).and_then(|_| applied.next());
                (outcome, reply.unwrap_or(Err(LeaseError::NotLive)))
            });
            responses.push(async move {
                let response = match report {
                    Ok((outcome, reply)) => {
                        unless_lost(self.settle_response(lease, outcome, false, reply).await)?
                    }
                    Err(detail) => Err(detail),
                };
                Ok::<_, Problem>(response.map_err(|detail| LostLease { lease: lease.to_string(), detail }))
            });
        }
        let mut result = SettleBatchResult::default();
        for response in try_join_all(responses).await? {
            match response {
                Ok(settled) => result.settled.push(settled),
                Err(lost) => result.lost.push(lost),
            }
        }
        if let Some(take) = take {
            let taken = match replies.into_iter().flat_map(|reply| reply.taken).next() {
                Some(taken) => taken.map_err(rejection_error)?,
                None => self.granted(&take)?.unwrap_or_default(),
            };
            result.leases = self.lease_views(&taken, &take).await?;
        }
        Ok(result)
    }

    /// Returns the state of a lease after `wait`, or as soon as its work must stop. Only reads the state of this node.
    ///
    /// Fails with `lease_lost` if the work cannot continue, or `not_ready` if this node stops.
    pub async fn watch_lease(&self, lease: LeaseId, wait: Span) -> Result<HeartbeatResponse, Problem> {
        let until = Instant::now() + Duration::from_millis(wait.as_millis());
        loop {
            let state = match lease_state(&self.replica.cluster.state(), lease) {
                Some(state) => state,
                None => self.confirmed_state(lease).await?,
            };
            if state.stop || self.replica.wait_until(until, sleep(WATCH_INTERVAL)).await?.is_none() {
                return Ok(state);
            }
        }
    }

    /// Reads a lease again after a barrier, because this node may be behind.
    async fn confirmed_state(&self, lease: LeaseId) -> Result<HeartbeatResponse, Problem> {
        let firing = leased(&self.replica, lease).await?;
        match lease_state(&self.replica.cluster.state(), lease) {
            Some(state) => Ok(state),
            None if firing.is_some() => Err(lease_lost(LeaseError::OtherAttempt)),
            None => Err(self.ended_problem(lease).await?),
        }
    }
}

fn attempt_result(request: &SettleRequest, now: Timestamp) -> AttemptResult {
    match request.outcome {
        SettleOutcome::Succeeded => AttemptResult::Succeeded,
        SettleOutcome::Failed => AttemptResult::Failed,
        SettleOutcome::Cancelled => AttemptResult::Stopped,
        SettleOutcome::TimedOut => AttemptResult::TimedOut,
        SettleOutcome::Unknown => AttemptResult::Broken,
        // Shorten a longer wait. A rejection would lose the result.
        SettleOutcome::Retry => AttemptResult::Retry {
            not_before: request.retry_after.map(|after| now + after.0.min(MAX_RETRY_AFTER)),
        },
    }
}

/// Returns false if no attempt can follow this result, so that the report need not wait for the search for other workers.
fn may_be_retried(firing: &Firing, result: AttemptResult) -> bool {
    let policy = &firing.definition.policy;
    matches!(result, AttemptResult::Retry { .. } | AttemptResult::TimedOut | AttemptResult::Broken)
        && policy.delivery == Delivery::AtLeastOnce
        && firing.counted_attempts() < policy.retry.max_attempts
}

/// Returns true if both results are equal. Ignores the time of a retry, because it depends on when the request was
/// received.
fn is_same(recorded: AttemptResult, outcome: AttemptResult) -> bool {
    matches!((recorded, outcome), (AttemptResult::Retry { .. }, AttemptResult::Retry { .. }))
        || recorded == outcome
}

const fn settled_state(outcome: AfterAttempt) -> SettleResult {
    match outcome {
        AfterAttempt::Retry { at } => SettleResult::Retry(at),
        AfterAttempt::End { state, .. } => SettleResult::End(state),
    }
}

fn settled(lease: LeaseId, now: SettleResult) -> SettleResponse {
    let (state, retry_at) = match now {
        SettleResult::Retry(at) => ("waiting", Some(Rfc3339(at))),
        SettleResult::End(state) => (end_state_name(state), None),
    };
    SettleResponse {
        firing: lease.firing.to_string(),
        attempt: lease.attempt.0,
        state: state.into(),
        retry_at,
    }
}

/// Separates a lost lease, which concerns one report, from problems of the whole request.
fn unless_lost<T>(result: Result<T, Problem>) -> Result<Result<T, String>, Problem> {
    match result {
        Err(problem) if problem.code == Code::LeaseLost => Ok(Err(problem.detail)),
        other => other.map(Ok),
    }
}

/// Returns the state of a worker's lease, or `None` if its work cannot continue.
fn lease_state(machine: &Machine, lease: LeaseId) -> Option<HeartbeatResponse> {
    let firing = machine.firing(lease.firing).filter(|firing| firing.definition.target.queue().is_some());
    let held = firing
        .and_then(|firing| Some((firing, firing.lease().filter(|held| held.attempt == lease.attempt)?)));
    let (until, deadline, stop) = match held {
        Some((firing, held)) => (held.until, firing.deadline(), firing.cancel_requested_at.is_some()),
        None => (machine.clock(), machine.continues_until(lease.firing, lease.attempt)?, false),
    };
    Some(HeartbeatResponse { until: Rfc3339(until), deadline: shown_deadline(deadline), stop })
}
