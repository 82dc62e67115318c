//! The input and the result of a job handler, and a writer that sends its ordinary logging to its output.

use std::fmt::Display;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use campanile_api::lease::{
    LeasedFiring, MAX_CHECKPOINT_BYTES, MAX_RETRY_AFTER, SettleOutcome, SettleRequest, tail,
};
use campanile_api::output::last_lines;
use campanile_api::payload::Payload;
use campanile_api::time::{DurationText, Rfc3339};
use campanile_core::primitives::time::Span;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::JobOutput;
use crate::runtime::now;
use crate::watched::Watched;
use crate::{Client, Error};

/// Reasons to cancel a job.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StopReason {
    /// The firing was cancelled or a newer one replaces it. Return [`Outcome::cancelled`].
    Cancelled,
    /// The cluster rejected a heartbeat: the firing was cancelled, or another worker has the lease. The
    /// outcome does not count; the output is kept.
    LeaseLost,
    /// No heartbeat succeeded in time, and the job must not run beside another attempt. It has 10 s to end, or less
    /// with a `ttl` below 44 s. The outcome does not count; the output is kept.
    Expired,
    /// The deadline of the firing is reached. The outcome does not count; the output is kept.
    Deadline,
}

impl StopReason {
    /// Returns true if the lease is lost, so that the outcome does not count.
    #[must_use]
    pub const fn is_lost(self) -> bool {
        !matches!(self, Self::Cancelled)
    }

    /// Returns a short text for logs.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Cancelled => "cancellation requested",
            Self::LeaseLost => "the cluster rejected a heartbeat",
            Self::Expired => "no heartbeat succeeded before the lease ended",
            Self::Deadline => "the deadline has passed",
        }
    }
}

tokio::task_local! {
    /// The job whose handler runs in this task.
    static CURRENT: Option<Job>;
}

/// One attempt of a firing.
#[derive(Debug, Clone)]
pub struct Job {
    leased: Arc<LeasedFiring>,
    stop: Watched<Option<StopReason>>,
    /// True after the handler has learned that it must stop.
    stop_observed: Arc<AtomicBool>,
    output: JobOutput,
    checkpoint: Arc<Mutex<Payload>>,
    checkpoints_sent: Arc<AtomicU32>,
    /// `None` in a test without a cluster.
    client: Option<Arc<Client>>,
}

impl Job {
    pub(crate) fn new(
        leased: Arc<LeasedFiring>,
        stop: Watched<Option<StopReason>>,
        client: Option<Arc<Client>>,
    ) -> Self {
        let checkpoint = Arc::new(Mutex::new(leased.checkpoint.clone()));
        Self {
            leased,
            stop,
            stop_observed: Arc::default(),
            output: JobOutput::default(),
            checkpoint,
            checkpoints_sent: Arc::default(),
            client,
        }
    }

    /// Returns the job whose handler calls this. Tasks and threads that the handler spawns have none.
    #[must_use]
    pub fn current() -> Option<Self> {
        CURRENT.try_with(Clone::clone).ok().flatten()
    }

    /// Runs `work` with this job as the current one.
    pub(crate) fn scope<F: Future>(&self, work: F) -> impl Future<Output = F::Output> + use<F> {
        CURRENT.scope(Some(self.clone()), work)
    }

    /// Runs `log` without a current job, so that [`LogWriter`] does not copy its lines to an output.
    pub(crate) fn outside(log: impl FnOnce()) {
        CURRENT.sync_scope(None, log);
    }

    /// Returns the key of the timer that caused the firing.
    #[must_use]
    pub fn timer(&self) -> Option<&str> {
        self.leased.timer.as_deref()
    }

    /// Returns the period that the firing runs for, if its schedule has `after` or follows one that has.
    #[must_use]
    pub fn period(&self) -> Option<campanile_api::after::Period> {
        self.leased.period
    }

    /// Reads the payload. A firing without one has `null`.
    ///
    /// # Errors
    /// Fails if the payload is not a `P`.
    pub fn payload<P: DeserializeOwned>(&self) -> Result<P, serde_json::Error> {
        serde_json::from_str(if self.leased.payload.0.is_empty() { "null" } else { &self.leased.payload.0 })
    }

    /// Reads the last checkpoint of this or an earlier attempt. `None` if none has saved one.
    ///
    /// # Errors
    /// Fails if the checkpoint is not a `C`.
    pub fn checkpoint<C: DeserializeOwned>(&self) -> Result<Option<C>, serde_json::Error> {
        let Payload(text) = &*self.checkpoint.lock();
        (!text.is_empty()).then(|| serde_json::from_str(text)).transpose()
    }

    /// Records the progress of the job for its later attempts. Returns when the cluster has replicated it.
    ///
    /// # Errors
    /// Fails if the value is `null` or has more than 2,048 bytes as JSON, if the lease is lost, and
    /// if none responds within the time limit of the client.
    pub async fn save_checkpoint(&self, value: &(impl Serialize + Sync)) -> Result<(), Error> {
        let invalid = |why: String| Error::InvalidConfig(format!("the checkpoint {why}"));
        let text = serde_json::to_string(value).map_err(|error| invalid(format!("is not JSON: {error}")))?;
        if text == "null" {
            return Err(invalid("is null: save a value, such as the last finished id".into()));
        } else if text.len() > MAX_CHECKPOINT_BYTES {
            let size = format!("has {} bytes, more than {MAX_CHECKPOINT_BYTES}", text.len());
            return Err(invalid(format!("{size}: store the data elsewhere, and save its address")));
        }
        let checkpoint = Payload(text.into());
        if let Some(client) = &self.client {
            let sequence = self.checkpoints_sent.fetch_add(1, Ordering::Relaxed) + 1;
            client
                .save_checkpoint(&self.leased.lease, &checkpoint, sequence, now() + client.timeout())
                .await?;
        }
        *self.checkpoint.lock() = checkpoint;
        Ok(())
    }

    /// Adds a line to the output.
    pub fn log(&self, line: impl Display) {
        self.output.write(format!("{line}\n").as_bytes());
    }

    /// Returns the leased firing, with its payload.
    #[must_use]
    pub fn leased(&self) -> &LeasedFiring {
        &self.leased
    }

    /// Returns the output of the job. What is written to it can be read at once with `campanile logs`.
    #[must_use]
    pub fn output(&self) -> &JobOutput {
        &self.output
    }

    /// Returns why the job must stop, or `None` if it can continue.
    #[must_use]
    pub fn stop(&self) -> Option<StopReason> {
        let reason = self.stop.get();
        self.stop_observed.fetch_or(reason.is_some(), Ordering::Relaxed);
        reason
    }

    /// Returns the reason to stop, if the handler knows of one. Otherwise it has done all its work.
    pub(super) fn known_stop(&self) -> Option<StopReason> {
        self.stop.get().filter(|_| self.stop_observed.load(Ordering::Relaxed))
    }

    /// Waits until the job must stop. Can be dropped and called again.
    ///
    /// A job that was cancelled can lose its lease later: [`Job::stop`] returns the latest reason.
    pub async fn cancelled(&self) -> StopReason {
        let reason = self.stop.wait_for(|stop| *stop).await;
        self.stop_observed.store(true, Ordering::Relaxed);
        reason
    }
}

/// Result of a job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outcome {
    #[serde(flatten, with = "StoredReport")]
    report: SettleRequest,
    /// True if processes of the attempt could not be stopped.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    has_unstopped_processes: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) started_at: Option<Rfc3339>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) duration_ms: Option<u64>,
    /// True if nothing has started.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_refused: bool,
}

/// Reads and writes a report, which the API crate reads only as a request.
#[derive(Serialize, Deserialize)]
#[serde(remote = "SettleRequest")]
struct StoredReport {
    outcome: SettleOutcome,
    output: String,
    error: String,
    retry_after: Option<DurationText>,
}

impl Outcome {
    /// The job succeeded.
    #[must_use]
    pub fn succeeded() -> Self {
        Self::new(SettleOutcome::Succeeded, String::new())
    }

    /// The job failed permanently and is not retried.
    #[must_use]
    pub fn failed(error: impl Into<String>) -> Self {
        Self::new(SettleOutcome::Failed, error.into())
    }

    /// The job failed and can be retried, if it has attempts left.
    #[must_use]
    pub fn retry(error: impl Into<String>) -> Self {
        Self::new(SettleOutcome::Retry, error.into())
    }

    /// The job was stopped because it took too long. It can be retried, if it has attempts left.
    #[must_use]
    pub fn timed_out(error: impl Into<String>) -> Self {
        Self::new(SettleOutcome::TimedOut, error.into())
    }

    /// Nobody knows how the job ended. It can be retried, unless its schedule is `at_most_once`.
    #[must_use]
    pub fn unknown(error: impl Into<String>) -> Self {
        Self::new(SettleOutcome::Unknown, error.into())
    }

    /// The job stopped on request.
    #[must_use]
    pub fn cancelled() -> Self {
        Self::new(SettleOutcome::Cancelled, String::new())
    }

    fn new(outcome: SettleOutcome, error: String) -> Self {
        let report =
            SettleRequest { outcome, output: String::new(), error: bounded(error), retry_after: None };
        Self {
            report,
            has_unstopped_processes: false,
            started_at: None,
            duration_ms: None,
            is_refused: false,
        }
    }

    /// Adds output to the end of [`Job::output`]. Its last lines are also reported with the outcome, instead of
    /// those of the whole output.
    #[must_use]
    pub fn output(mut self, output: impl Into<String>) -> Self {
        self.report.output = output.into();
        self
    }

    /// Completes the report with the last lines of the output. Adds the text of [`Outcome::output`] to `output`.
    pub(crate) fn with_last_lines(mut self, output: &JobOutput) -> Self {
        let own = std::mem::take(&mut self.report.output);
        output.write(own.as_bytes());
        self.report.output = match own.as_bytes() {
            [] => output.last_lines(),
            own => last_lines(own, own.len() as u64),
        };
        self
    }

    /// Sets the minimum wait before the next attempt, at most [`MAX_RETRY_AFTER`] (one hour). Only affects
    /// [`Outcome::retry`].
    #[must_use]
    pub fn retry_after(mut self, wait: Duration) -> Self {
        if self.report.outcome == SettleOutcome::Retry {
            self.report.retry_after = Some(DurationText(Span::from(wait).min(MAX_RETRY_AFTER)));
        }
        self
    }

    /// Records when the command started. Only for `campanile worker`.
    #[doc(hidden)]
    #[must_use]
    pub fn with_start(self, started_at: Option<Rfc3339>) -> Self {
        Self { started_at, ..self }
    }

    /// Records how long the command has run. Only for `campanile worker`.
    #[doc(hidden)]
    #[must_use]
    pub fn with_duration(self, duration: Option<Duration>) -> Self {
        Self { duration_ms: duration.and_then(|duration| duration.as_millis().try_into().ok()), ..self }
    }

    /// Marks a failure as a refusal: this worker has started nothing, so another one gets the firing without the loss of an
    /// attempt. Only for `campanile worker` and for applications.
    #[doc(hidden)]
    #[must_use]
    pub fn refused(self) -> Self {
        Self { is_refused: true, ..self }
    }

    /// Adds to the error that processes of the attempt could not be stopped, and makes the failure permanent, because a
    /// retry would run beside them. Only for `campanile worker`.
    #[doc(hidden)]
    #[must_use]
    pub fn with_unstopped_processes(mut self, description: &str) -> Self {
        let SettleRequest { outcome, error, retry_after, .. } = &mut self.report;
        if *outcome != SettleOutcome::Cancelled {
            (*outcome, *retry_after) = (SettleOutcome::Failed, None);
        }
        let separator = if error.is_empty() { "" } else { "; " };
        *error = bounded(format!("{error}{separator}{description}"));
        self.has_unstopped_processes = true;
        self
    }

    /// Returns the outcome of a job that was stopped for this reason. After the loss of its lease, it is `timed_out`,
    /// because the cluster would accept a late success. An outcome with unstopped processes stays permanent.
    pub(super) fn after(mut self, stop: StopReason) -> Self {
        if stop.is_lost() && !self.has_unstopped_processes {
            (self.report.outcome, self.report.retry_after) = (SettleOutcome::TimedOut, None);
            self.is_refused = false;
            if self.report.error.is_empty() {
                stop.as_str().clone_into(&mut self.report.error);
            }
        }
        self
    }

    pub(super) fn is_success(&self) -> bool {
        self.report.outcome == SettleOutcome::Succeeded
    }

    /// Returns true if the worker must not run the firing again, even if the cluster misses this outcome and retries.
    pub(super) fn is_final(&self) -> bool {
        self.is_success() || self.has_unstopped_processes
    }

    /// Returns the report without output and error. Sent if a node rejects the full report.
    pub(super) fn without_output(&self) -> SettleRequest {
        SettleRequest {
            outcome: self.report.outcome,
            output: String::new(),
            error: String::new(),
            retry_after: None,
        }
    }

    /// Returns the report to send.
    #[must_use]
    pub fn request(&self) -> &SettleRequest {
        &self.report
    }
}

/// Shortens a text to the part that a node keeps.
fn bounded(text: String) -> String {
    match tail(&text) {
        end if end.len() == text.len() => text,
        end => end.to_owned(),
    }
}

/// Writes to the output of [`Job::current`]. Outside of a job, it discards everything.
///
/// Give it to a logger. With `tracing-subscriber`, it can be one layer beside the others:
///
/// ```
/// use campanile_client::app::{Definition, testing::TestApp};
/// use campanile_client::worker::LogWriter;
/// use tracing_subscriber::prelude::*;
///
/// # #[tokio::main]
/// # async fn main() -> Result<(), campanile_client::Error> {
/// tracing_subscriber::registry()
///     .with(tracing_subscriber::fmt::layer().with_ansi(false).with_writer(LogWriter::new))
///     .init();
///
/// let mut test = TestApp::new("shop", std::time::UNIX_EPOCH);
/// let greet = test.app().task("greet", Definition::new(), async |_job, name: String| {
///     tracing::info!("hello, {name}");
///     Ok(())
/// })?;
/// assert!(test.run(&greet, &"Ada".to_owned()).await?.output.contains("hello, Ada"));
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, Copy, Default)]
#[non_exhaustive]
pub struct LogWriter;

impl LogWriter {
    /// Returns the writer.
    #[must_use]
    pub const fn new() -> Self {
        Self
    }
}

impl io::Write for LogWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if let Some(job) = Job::current() {
            job.output().write(bytes);
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
