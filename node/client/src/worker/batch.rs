//! Reports outcomes that are ready together in one request, which also leases firings for their slots.
//!
//! A batch asks for one lease for each report, and a job hands its slot to that lease. The poller never counts these
//! slots as free, so the worker never takes a lease that it cannot start. If a batch fails, each job reports alone.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Mutex, mpsc, oneshot};
use tokio::task::{JoinSet, yield_now};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::attempts::Entry;
use super::holder::Holder;
use super::lease_timer::Grant;
use super::poll::{OptionalFeature, Poller};
use super::report::{Attempt, JobResult, MAX_ROUND, conclude};
use super::suspension::SuspensionWatch;
use super::{MAX_CONCURRENCY, Outcome};
use crate::ApiRequest;
use crate::error::describe;
use crate::lease::read;
use crate::retry::Backoff;
use campanile_api::lease::{MAX_LEASES, SettleResponse};
use campanile_api::lease_batch::{LeaseReport, SettleBatch, SettleBatchResult};

/// Number of batches that can be in flight. A worker with more than 400 slots has one for each 100.
const MIN_SENDERS: usize = 4;
/// A batch is full with this much output and error text. Escaped, it still fits into a body of 1 MiB.
const MAX_TEXT: usize = 150 * 1024;

/// The end of a job.
pub(super) struct Ended {
    pub(super) result: JobResult,
    /// The lease that takes over its slot.
    pub(super) next: Option<(Grant, Entry)>,
}

impl From<JobResult> for Ended {
    fn from(result: JobResult) -> Self {
        Self { result, next: None }
    }
}

/// Takes the reports of the jobs of one worker.
#[derive(Clone)]
pub(super) struct Reporter(mpsc::Sender<Waiting>);

/// A report that waits for its batch.
struct Waiting {
    report: LeaseReport,
    firing: String,
    since: Instant,
    /// Dropped if the job must report alone.
    reply: oneshot::Sender<Reply>,
}

struct Reply {
    /// The error says why the lease is lost. `None` if the response does not mention the report.
    result: Option<Result<SettleResponse, String>>,
    next: Option<(Grant, Entry)>,
}

impl Reporter {
    /// Starts the tasks that send batches. They end when they are dropped.
    pub(super) fn start(poller: &Arc<Poller>, ending: &CancellationToken) -> (Self, JoinSet<()>) {
        let (reporter, waiting) = mpsc::channel(MAX_CONCURRENCY);
        let senders = MIN_SENDERS.max(poller.options.concurrency / MAX_LEASES as usize);
        let (poller, ending, batches) = (poller.clone(), ending.clone(), OptionalFeature::default());
        let sender = Arc::new(Sender { poller, ending, batches, waiting: Mutex::new(waiting) });
        (Self(reporter), (0..senders).map(|_| sender.clone().run()).collect())
    }

    /// Like [`Holder::report`].
    pub(super) async fn report(&self, holder: &Holder, outcome: &Outcome) -> Ended {
        if !holder.prepare_report(outcome).await {
            return JobResult::Lost.into();
        }
        let attempt = Attempt::from(holder.job().leased());
        let (result, next) =
            self.send(&attempt, outcome).await.map_or((None, None), |got| (got.result, got.next));
        let result = match result {
            Some(result) => conclude(&attempt, outcome, result),
            None => holder.deliver(outcome).await,
        };
        Ended { result, next }
    }

    async fn send(&self, attempt: &Attempt, outcome: &Outcome) -> Option<Reply> {
        // A batch has no field for a refusal.
        if outcome.is_refused {
            return None;
        }
        let report = LeaseReport { lease: attempt.lease.parse().ok()?, result: outcome.request().clone() };
        let (reply, replied) = oneshot::channel();
        self.0
            .send(Waiting { report, firing: attempt.firing.clone(), since: Instant::now(), reply })
            .await
            .ok()?;
        replied.await.ok()
    }
}

struct Sender {
    poller: Arc<Poller>,
    ending: CancellationToken,
    batches: OptionalFeature,
    waiting: Mutex<mpsc::Receiver<Waiting>>,
}

impl Sender {
    async fn run(self: Arc<Self>) {
        while let Some(reports) = self.collect().await {
            // Leases are not renewed while their reports wait.
            let until = reports[0].since + self.poller.ttl() / 3;
            if self.batches.is_usable() && Instant::now() < until {
                self.send(reports, until).await;
            }
        }
    }

    /// Waits for a report, and returns it with the others that are ready.
    async fn collect(&self) -> Option<Vec<Waiting>> {
        let mut waiting = self.waiting.lock().await;
        let mut reports = vec![waiting.recv().await?];
        yield_now().await;
        let mut text = 0;
        while reports.len() < MAX_LEASES as usize
            && text < MAX_TEXT
            && let Ok(next) = waiting.try_recv()
        {
            text += next.report.result.output.len() + next.report.result.error.len();
            reports.push(next);
        }
        Some(reports)
    }

    async fn send(&self, reports: Vec<Waiting>, until: Instant) {
        let Poller { client, options, attempts, .. } = &*self.poller;
        let mut batch = SettleBatch::default();
        batch.reports = reports.iter().map(|waiting| waiting.report.clone()).collect();
        batch.lease = self.may_lease().then(|| self.poller.lease_request(reports.len(), Duration::ZERO));
        let Ok(call) = client.batch_call(&options.queue, &batch) else { return };
        let (call, sent, suspension) =
            (self.poller.with_selection(call), Instant::now(), SuspensionWatch::start());
        let open = self.poller.session.open_request();
        let response = tokio::select! {
            biased;
            response = self.repeat(call, batch.lease.is_some(), until) => response,
            // The request could start the next attempt of a firing that still runs here.
            () = attempts.overdue(true), if batch.lease.is_some() => None,
        };
        let Some(SettleBatchResult { settled, lost, leases, .. }) = response else { return };
        let mut settled: HashMap<_, _> =
            settled.into_iter().map(|settled| ((settled.firing.clone(), settled.attempt), settled)).collect();
        let (mut leases, sent) = (open.accept(leases, reports.len()).into_iter(), suspension.correct(sent));
        for Waiting { report, firing, reply, .. } in reports {
            let lost = || lost.iter().find(|lost| lost.lease.parse() == Ok(report.lease));
            let result = settled.remove(&(firing, report.lease.attempt.0)).map(Ok);
            let result = result.or_else(|| lost().map(|lost| Err(lost.detail.clone())));
            // The new entry exists before the old one ends, so the poller never sees the slot as free.
            let next = leases.next().map(|leased| {
                let entry = attempts.enter(&(&leased).into(), true);
                (self.poller.grant(leased, sent), entry)
            });
            let _ = reply.send(Reply { result, next });
        }
    }

    fn may_lease(&self) -> bool {
        !self.ending.is_cancelled() && !self.poller.attempts.has_overdue()
    }

    /// Sends a batch with one idempotency key, so that a lost response loses no leases. Starts no round after `until`.
    async fn repeat(
        &self,
        mut call: ApiRequest,
        asks_for_leases: bool,
        until: Instant,
    ) -> Option<SettleBatchResult> {
        let (client, mut backoff, started) = (&self.poller.client, Backoff::default(), Instant::now());
        let mut limit = client.commit_time.first_timeout();
        loop {
            limit = limit.min(client.timeout());
            call = call.attempt_timeout(limit);
            let response = client.send_to_each(&call, (Instant::now() + MAX_ROUND).into_std()).await;
            let error = match response.and_then(|response| read(&response)) {
                Ok(result) => {
                    client.commit_time.set(started.elapsed());
                    self.poller.contact.record(None);
                    return Some(result);
                }
                Err(error) => error,
            };
            tracing::debug!(
                queue = self.poller.options.queue,
                error = describe(&error),
                "batch of reports failed"
            );
            if !error.is_retryable() {
                if !self.poller.drop_rejected_parameter(&call, &error) {
                    self.batches.set_rejected();
                }
                return None;
            }
            self.poller.contact.record(Some(&error));
            limit *= 2;
            sleep(backoff.next()).await;
            if Instant::now() >= until || (asks_for_leases && !self.may_lease()) {
                return None;
            }
        }
    }
}
