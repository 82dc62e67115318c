//! Holds one lease, from its check to the report of its outcome. Handlers and commands share these rules.

use std::convert::Infallible;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::time::Instant;

use super::attempts::Entry;
use super::lease_timer::{Grant, LeaseTimer};
use super::output::OutputUpload;
use super::renew::LeaseRenewer;
use super::report::{Attempt, JobResult, deliver, requeue};
use super::{Job, Outcome, StopReason};
use crate::Client;
use campanile_api::lease::LeasedFiring;

/// Maximum time for uploading the rest of the output before the outcome is reported.
const LAST_UPLOAD: Duration = Duration::from_secs(5);

/// The holder of a lease.
pub struct Holder {
    renewer: LeaseRenewer,
    job: Job,
    /// Exists after the start.
    upload: OnceLock<OutputUpload>,
}

impl Holder {
    /// Creates the holder of a lease, for work that needs `grace` to stop. Sends no request.
    #[must_use]
    pub fn new(client: Arc<Client>, grant: &Grant, grace: Duration) -> Self {
        // A node lengthens a lease by the time that commits can take. The process of a supervisor has no other way to know.
        let granted =
            Duration::from_millis(grant.leased.until.0.since(grant.leased.started_at.0).as_millis());
        if let Some(slack) = granted.checked_sub(grant.ttl).filter(|slack| !slack.is_zero()) {
            client.commit_time.set(slack);
        }
        let renewer = LeaseRenewer::new(client.clone(), grant, grace);
        let job = Job::new(grant.leased.clone(), renewer.stop.clone(), Some(client));
        Self { renewer, job, upload: OnceLock::new() }
    }

    /// Returns the job, with its output and its reason to stop.
    #[must_use]
    pub fn job(&self) -> &Job {
        &self.job
    }

    /// Waits until the worker has no earlier attempt of the firing. Returns the result of the lease if the firing must
    /// not run: an earlier attempt has succeeded or has left processes that could not be stopped, the lease is lost, or the
    /// worker is still running the job.
    pub async fn after_earlier(&self, entry: &Entry) -> Option<JobResult> {
        if entry.has_rival() {
            return Some(self.outwait_rival(entry).await);
        }
        if !entry.has_earlier() {
            return None;
        }
        let LeasedFiring { firing, attempt, .. } = self.job.leased();
        tracing::info!(firing, attempt, "waiting for the end of an earlier attempt");
        // The request can be older than the lease. If this fails, the job is cancelled below.
        let _ = self.confirm().await;
        let outcome = tokio::select! {
            biased;
            earlier = self.hold(entry.earlier_final_outcome()) => earlier?,
            stop = self.job.cancelled() => match stop {
                StopReason::Cancelled => Outcome::cancelled(),
                _ => {
                    self.give_back(stop.as_str()).await;
                    return Some(JobResult::Lost);
                }
            },
        };
        let result = self.report(&outcome).await;
        if result == JobResult::Settled {
            entry.set_accepted();
        }
        Some(result)
    }

    /// Keeps the lease, and with it the job, until the worker has ended another run of that job. It then gives the lease back,
    /// because that run may have moved the last success.
    async fn outwait_rival(&self, entry: &Entry) -> JobResult {
        let LeasedFiring { firing, schedule, .. } = self.job.leased();
        tracing::info!(firing, schedule, "waiting for the end of another run of the job");
        entry.release_job();
        let ended = tokio::select! {
            biased;
            ended = self.hold(entry.rival_ended()) => ended,
            _ = self.job.cancelled() => Ok(()),
        };
        let Err(rival) = ended else {
            self.give_back("the worker was still running its job").await;
            return JobResult::Lost;
        };
        let error = format!(
            "this process still runs {rival}, long after it was asked to stop; make the handler obey its cancellation, or \
             restart the process"
        );
        self.report(&Outcome::retry(error).refused()).await
    }

    /// Returns true if enough of the lease is left to start. Sends a heartbeat first if one is due. Otherwise gives the lease
    /// back, so that the firing can start elsewhere.
    pub async fn start(&self) -> bool {
        let LeasedFiring { firing, schedule, scheduled_at, attempt, fencing_token, .. } = self.job.leased();
        if let Err(why) = self.confirm().await {
            self.give_back(why).await;
            return false;
        }
        self.renewer.has_started.store(true, Ordering::Relaxed);
        tracing::info!(firing, schedule, %scheduled_at, attempt, fencing_token, "job started");
        let LeaseRenewer { client, leased, .. } = &self.renewer;
        self.upload.get_or_init(|| OutputUpload::start(client, leased, self.job.output()));
        true
    }

    /// Sends heartbeats, however long the cluster takes, until one leaves enough of the lease to start.
    async fn confirm(&self) -> Result<(), &'static str> {
        if !self.renewer.timer().needs_heartbeat(Instant::now()) {
            return Ok(());
        }
        while self.renewer.heartbeat().await {
            let timer = self.renewer.timer();
            if timer.can_start(Instant::now()) {
                return Ok(());
            }
            if !timer.ends_before_deadline() {
                return Err("too little of the lease is left");
            }
        }
        Err(StopReason::LeaseLost.as_str())
    }

    async fn give_back(&self, why: &str) {
        let LeasedFiring { lease, firing, schedule, attempt, fencing_token, .. } = self.job.leased();
        tracing::warn!(firing, schedule, attempt, fencing_token, why, "job not started");
        requeue(&self.renewer.client, lease).await;
    }

    /// Renews the lease until `work` has ended, and cancels the job when the work must stop.
    pub async fn hold<T>(&self, work: impl Future<Output = T>) -> T {
        tokio::select! {
            biased;
            done = work => done,
            never = self.renewer.run() => match never {},
        }
    }

    /// Waits until the work must have ended, because its deadline comes or another attempt could start.
    pub async fn last_moment(&self) {
        self.renewer.reached(LeaseTimer::kill_at).await;
    }

    /// Waits until the lease can have ended.
    pub(super) async fn lease_end(&self) {
        self.renewer.reached(LeaseTimer::end).await;
    }

    /// Tells `set` when the attempt becomes overdue, and when that ends. See [`Entry::set_overdue`].
    pub async fn track_overdue(&self, set: impl Fn(bool)) -> Infallible {
        let LeaseRenewer { timer, stop, .. } = &self.renewer;
        let renewed = || timer.wait_for(|timer| (timer.end() > Instant::now()).then_some(()));
        loop {
            self.lease_end().await;
            // Work that has not started still waits for the heartbeat that confirms its lease.
            if !self.renewer.has_started.load(Ordering::Relaxed) {
                renewed().await;
                continue;
            }
            // Work that was stopped, or that no attempt can follow, has nothing to lose.
            if stop.get().is_some() || !self.renewer.timer().ends_before_deadline() {
                return std::future::pending().await;
            }
            set(true);
            tokio::select! {
                biased;
                () = renewed() => {}
                _ = stop.wait_for(|stop| *stop) => {}
            }
            set(false);
        }
    }

    /// Returns what is reported for the outcome of the work: with the last lines of the output, and as `timed_out` if
    /// the work was stopped for the loss of its lease.
    #[must_use]
    pub fn conclude(&self, outcome: Outcome, stopped_for: Option<StopReason>) -> Outcome {
        let outcome = outcome.with_last_lines(self.job.output());
        match stopped_for {
            Some(stop) => outcome.after(stop),
            None => outcome,
        }
    }

    /// Uploads the rest of the output, and reports the outcome until the cluster accepts or rejects it.
    pub async fn report(&self, outcome: &Outcome) -> JobResult {
        match self.prepare_report(outcome).await {
            true => self.deliver(outcome).await,
            false => JobResult::Lost,
        }
    }

    /// Uploads the rest of the output. Returns false if a report would have no effect.
    pub(super) async fn prepare_report(&self, outcome: &Outcome) -> bool {
        let last_lines = &outcome.request().output;
        let is_lost = self.renewer.stop.get() == Some(StopReason::LeaseLost);
        if is_lost && last_lines.is_empty() && !outcome.is_final() {
            // The attempt has ended in the log, and the report would add no output to it.
            return false;
        }
        // Most of the lease must be left for the report.
        let left = || self.renewer.timer().end().saturating_duration_since(Instant::now());
        if let Some(upload) = self.upload.get()
            && !upload.finish(last_lines, LAST_UPLOAD.min(left() / 4)).await
        {
            // Nodes accept no output after the report. So wait until one responds, and try once more.
            let within = self.renewer.renew().await.map_or(LAST_UPLOAD, |_| LAST_UPLOAD.min(left() * 3 / 4));
            if !upload.finish(last_lines, within).await {
                tracing::warn!(
                    firing = self.job.leased().firing,
                    "the end of the output was not uploaded in time"
                );
            }
        }
        true
    }

    /// Reports the outcome in a request of its own.
    pub(super) async fn deliver(&self, outcome: &Outcome) -> JobResult {
        deliver(&self.renewer.client, &Attempt::from(self.job.leased()), outcome).await
    }
}
