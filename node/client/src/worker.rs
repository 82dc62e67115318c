//! Runs the jobs of a queue: leases firings, sends heartbeats and reports results until it is stopped.
//!
//! ```text
//! stop? ─▶ poll: leases for the free slots ─▶ one task per lease ─▶ handler(Job) ─▶ Outcome ─▶ settle
//!                                                  └─ heartbeat every third of the ttl; cancels the job if the lease is lost
//! ```
//! A job with [`LeasedFiring::may_outlive_lease`] continues while the cluster cannot be reached, and its outcome is
//! reported later. Any other job is cancelled shortly before its lease can end. The worker measures each lease with
//! its monotonic clock, starting before the request was sent and including any time in which the machine was suspended,
//! so no wall clock has to be correct. If the whole process stalls,
//! [`LeasedFiring::fencing_token`] protects the data: everything that the job writes to should
//! compare it.
//!
//! Every few seconds, the worker lists the leases in its name, and gives back those that have never reached it. So no job is
//! lost with a response.
//!
//! Outcomes that are ready together are reported in one request, which also leases firings for their slots.
//!
//! Jobs run at least once. The same firing can come again as another attempt, with a greater fencing token. A worker
//! does not run it beside its own earlier attempt, nor after its own success. Nor does it start an exclusive lease while it
//! is still running another one of that schedule.
//!
//! [`LeasedFiring::may_outlive_lease`]: campanile_api::lease::LeasedFiring::may_outlive_lease
//! [`LeasedFiring::fencing_token`]: campanile_api::lease::LeasedFiring::fencing_token
//!
//! ```no_run
//! use campanile_client::worker::{Job, Options, Outcome, Worker};
//! use campanile_client::{Client, Endpoint, Error};
//! use tokio_util::sync::CancellationToken;
//!
//! # async fn reindex(_payload: &str) -> Result<String, std::io::Error> { Ok(String::new()) }
//! # async fn example() -> Result<(), Error> {
//! let endpoints = vec![Endpoint::parse("http://node1:7700")?, Endpoint::parse("http://node2:7700")?];
//! let client = Client::new(campanile_client::Options {
//!     endpoints,
//!     token: None,
//!     timeout: std::time::Duration::from_secs(30),
//!     tls: campanile_client::ClientTls::default(),
//! })?;
//! let stop = CancellationToken::new();
//! let worker = Worker::new(client, Options { concurrency: 4, ..Options::new("batch", "indexer-1") })?;
//! let totals = worker
//!     .run(
//!         async |job: Job| {
//!             tokio::select! {
//!                 done = reindex(&job.leased().payload.0) => match done {
//!                     Ok(output) => Outcome::succeeded().output(output),
//!                     Err(error) => Outcome::retry(error.to_string()),
//!                 },
//!                 _ = job.cancelled() => Outcome::cancelled(),
//!             }
//!         },
//!         stop,
//!     )
//!     .await?;
//! println!("{} settled", totals.settled);
//! # Ok(())
//! # }
//! ```

mod attempts;
mod batch;
mod contact;
mod handover;
mod holder;
mod job;
mod lease_timer;
mod output;
mod poll;
mod renew;
mod report;
mod run_job;
mod session;
mod suspension;

/// The parts of a worker, for `campanile worker`, which holds each lease in another process. They can change in any
/// release.
#[doc(hidden)]
pub mod parts {
    pub use super::attempts::{Attempts, Entry};
    pub use super::handover::ClientSettings;
    pub use super::holder::Holder;
    pub use super::lease_timer::Grant;
    pub use super::report::{Attempt, JobResult, deliver};
}

use std::collections::BTreeMap;
use std::future::Future;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::time::Duration;

use campanile_core::model::definition::ScheduleName;
use campanile_core::primitives::time::Span;
use futures_util::stream::{FuturesUnordered, StreamExt};
use tokio::task::{JoinError, JoinSet};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::{Client, Error};
use campanile_api::lease::{DEFAULT_TTL, MAX_TTL, MAX_WAIT, MAX_WORKER, MIN_TTL};
use campanile_api::suggest::check_printable;

use attempts::{Attempts, Entry};
use batch::{Ended, Reporter};
pub(crate) use contact::Contact;
use holder::Holder;
pub use job::{Job, LogWriter, Outcome, StopReason};
use lease_timer::Grant;
pub use output::JobOutput;
use poll::{Poller, SIGN_OFF_TIMEOUT};
pub(crate) use report::CommitTime;
use report::JobResult;
pub(crate) use run_job::Shutdown;

/// Maximum number of jobs that one worker runs at the same time.
pub const MAX_CONCURRENCY: usize = 1000;

const WAIT: Duration = Duration::from_secs(20);
/// The time that a handler gets for stopping before its lease ends.
const GRACE: Duration = Duration::from_secs(10);
/// Identifies programs that run handlers in the list of workers.
const USER_AGENT: &str = concat!("campanile-rust/", env!("CARGO_PKG_VERSION"));

/// Configuration of a [`Worker`].
#[derive(Debug, Clone)]
pub struct Options {
    /// Name of the queue.
    pub queue: String,
    /// Name of the worker, shown with each attempt. 1 to 200 printable characters.
    pub name: String,
    /// Maximum number of jobs at the same time, 1 to [`MAX_CONCURRENCY`].
    pub concurrency: usize,
    /// Duration of a lease without a heartbeat, 1 s to 1 h in whole milliseconds. The jobs of a dead worker
    /// wait this long.
    pub ttl: Duration,
    /// How long a node waits for new firings before it responds, at most 60 s. Never more than a third of
    /// `ttl`, because the lease timer starts before the wait.
    pub wait: Duration,
    /// Labels of the worker, at most 16. It gets only firings whose `worker_labels` it has.
    pub labels: BTreeMap<String, String>,
}

impl Options {
    /// Returns the defaults: one job at a time, leases of 60 s, and waits of 20 s.
    #[must_use]
    pub fn new(queue: impl Into<String>, name: impl Into<String>) -> Self {
        let ttl = Duration::from_millis(DEFAULT_TTL.as_millis());
        let labels = BTreeMap::new();
        Self { queue: queue.into(), name: name.into(), concurrency: 1, ttl, wait: WAIT, labels }
    }

    fn check(&self) -> Result<(), String> {
        ScheduleName::new("queue", &self.queue).map_err(|bad| format!("the queue name {}", bad.why))?;
        if self.name.trim().is_empty() {
            return Err("the worker name is empty".into());
        }
        check_printable(&self.name, MAX_WORKER, false).map_err(|why| format!("the worker name: {why}"))?;
        if !(1..=MAX_CONCURRENCY).contains(&self.concurrency) {
            return Err(format!(
                "concurrency is {}, but must be from 1 to {MAX_CONCURRENCY}",
                self.concurrency
            ));
        }
        let (ttl, wait) = (Span::from(self.ttl), Span::from(self.wait));
        if !(MIN_TTL..=MAX_TTL).contains(&ttl) {
            return Err(format!("ttl is {ttl}, but must be from {MIN_TTL} to {MAX_TTL}"));
        }
        if wait > MAX_WAIT {
            return Err(format!("wait is {wait}, but must be at most {MAX_WAIT}"));
        }
        Ok(())
    }
}

/// Counters of a worker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct WorkerStats {
    /// Outcomes that the cluster accepted.
    pub settled: u64,
    /// Leases that were lost before their outcome was accepted. Other workers run these firings.
    pub lost: u64,
}

impl WorkerStats {
    /// Counts a job, and returns the next lease for its slot.
    fn count(&mut self, ended: Result<impl Into<Ended>, JoinError>) -> Option<(Grant, Entry)> {
        let Ended { result, next } = ended.map_or(JobResult::Lost.into(), Into::into);
        match result {
            JobResult::Settled => self.settled += 1,
            JobResult::Lost => self.lost += 1,
        }
        next
    }
}

/// A worker for one queue.
#[derive(Debug)]
pub struct Worker {
    poller: Poller,
}

impl Worker {
    /// Creates a worker without sending a request.
    ///
    /// # Errors
    /// [`Error::InvalidConfig`] if an option is out of range.
    pub fn new(client: Client, options: Options) -> Result<Self, Error> {
        options.check().map_err(Error::InvalidConfig)?;
        Ok(Self { poller: Poller::new(client, options) })
    }

    /// Takes only firings of the first of these lists of namespaces that the token allows. With none, the token decides.
    pub(crate) fn with_own_namespaces(mut self, choices: Vec<Vec<String>>) -> Self {
        self.poller.own_namespaces = choices.into();
        self
    }

    /// Takes only firings of these namespaces. With an empty list, which is the default, it takes all.
    #[must_use]
    pub fn with_namespaces(mut self, namespaces: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.poller.namespaces = namespaces.into_iter().map(Into::into).collect();
        self
    }

    /// Takes only firings with these handlers. `namespace/name` stands for a schedule without a handler.
    ///
    /// The worker takes all firings if the list is empty or has more than 5,000 names, or if it is too large for a proxy.
    #[must_use]
    pub fn with_handlers(mut self, handlers: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.poller.handlers = handlers.into_iter().map(Into::into).collect();
        self
    }

    /// Records in `contact` whether the cluster responds.
    pub(crate) fn with_contact(mut self, contact: Contact) -> Self {
        self.poller.contact = contact;
        self
    }

    /// Says whether the name of the worker is a machine that should stay. The cluster reports a permanent worker
    /// that is away for a minute. The default is false.
    #[must_use]
    pub fn with_permanence(mut self, is_permanent: bool) -> Self {
        self.poller.is_permanent = is_permanent;
        self
    }

    /// Says whether the worker fails `untrusted` firings. The cluster then refuses a change that would make its jobs untrusted.
    /// The default is false.
    #[must_use]
    pub fn with_privileges(mut self, is_privileged: bool) -> Self {
        self.poller.is_privileged = is_privileged;
        self
    }

    /// Lets each lease grow with the age of its job, from 6 s to 60 s, instead of using [`Options::ttl`]. So a short job that
    /// must not overlap continues within seconds when this machine dies, and a long one still survives a long outage.
    #[must_use]
    pub fn with_auto_ttl(mut self) -> Self {
        self.poller.has_auto_ttl = true;
        self
    }

    /// Runs jobs until `stop` is cancelled, then waits for the running jobs. Their heartbeats continue.
    ///
    /// Retries while no node responds. A success is reported until the cluster accepts or rejects it, also after
    /// `stop`. A handler that panics counts as failed. A handler must end after [`Job::cancelled`] returns; until then
    /// it occupies its slot. If this future is dropped, the handlers are dropped too and their leases end by
    /// themselves.
    ///
    /// # Errors
    /// Returns errors that a retry cannot fix, such as a missing permission or queue, after the running
    /// jobs have ended.
    pub async fn run<H, F>(self, handler: H, stop: CancellationToken) -> Result<WorkerStats, Error>
    where
        H: Fn(Job) -> F,
        F: Future<Output = Outcome> + Send + 'static,
    {
        self.run_until(handler, Shutdown { ending: stop.child_token(), requested: stop }).await
    }

    /// Like [`Worker::run`]. Workers that share `shutdown` end together.
    pub(crate) async fn run_until<H, F>(
        mut self,
        handler: H,
        shutdown: Shutdown,
    ) -> Result<WorkerStats, Error>
    where
        H: Fn(Job) -> F,
        F: Future<Output = Outcome> + Send + 'static,
    {
        for name in &self.poller.handlers {
            ScheduleName::parse(name)
                .map_err(|bad| Error::InvalidConfig(format!("the handler {name:?} {}", bad.why)))?;
        }
        self.poller.user_agent = Some(USER_AGENT);
        let poller = Arc::new(self.poller);
        let (reporter, _senders) = Reporter::start(&poller, &shutdown.ending);
        let (client, for_jobs) = (poller.client.clone(), shutdown.clone());
        let start = move |grant: Grant, entry| {
            let holder = Holder::new(client.clone(), &grant, GRACE);
            // The future does not run before `run_job` has checked the lease.
            let handling = catch_unwind(AssertUnwindSafe(|| handler(holder.job().clone())));
            let handling = async move { handling.unwrap_or_else(|panic| resume_unwind(panic)).await };
            run_job::run(holder, entry, handling, reporter.clone(), for_jobs.clone())
        };
        let done = serve(&poller, start, &shutdown.ending).await;
        poller.sign_off().await;
        done
    }

    /// Calls `start` for each lease until `stop`, then waits for its futures. Cancels `stop` after an error.
    #[doc(hidden)]
    pub async fn serve<S, F>(&self, start: S, stop: &CancellationToken) -> Result<WorkerStats, Error>
    where
        S: Fn(Grant, Entry) -> F,
        F: Future<Output = JobResult> + Send + 'static,
    {
        serve(&self.poller, start, stop).await
    }

    /// Takes the worker off the list of its queue. Ignores errors.
    #[doc(hidden)]
    pub async fn sign_off(&self) {
        self.poller.sign_off().await;
    }

    /// Returns the attempts that the worker knows of.
    #[doc(hidden)]
    #[must_use]
    pub fn attempts(&self) -> &Attempts {
        &self.poller.attempts
    }
}

/// See [`Worker::serve`]. A job can end with the next lease for its slot.
async fn serve<S, F>(poller: &Poller, start: S, stop: &CancellationToken) -> Result<WorkerStats, Error>
where
    S: Fn(Grant, Entry) -> F,
    F: Future<Output: Into<Ended> + Send> + Send + 'static,
{
    let Poller { session, client, options, .. } = poller;
    let done = tokio::select! {
        biased;
        never = Box::pin(session.run(client, &options.queue)) => match never {},
        done = lease_and_run(poller, start, stop) => done,
    };
    let _ = timeout(SIGN_OFF_TIMEOUT, Box::pin(session.close(client, &options.queue))).await;
    done
}

async fn lease_and_run<S, F>(
    poller: &Poller,
    start: S,
    stop: &CancellationToken,
) -> Result<WorkerStats, Error>
where
    S: Fn(Grant, Entry) -> F,
    F: Future<Output: Into<Ended> + Send> + Send + 'static,
{
    let (mut totals, mut jobs) = (WorkerStats::default(), JoinSet::new());
    // `reserved` counts the slots that the pending requests can fill, so that every lease can start.
    let (mut polls, mut reserved, mut failure) = (FuturesUnordered::new(), 0, None);
    let mut next_poll = Box::pin(poller.slots_for_poll(reserved));
    while !(stop.is_cancelled() && polls.is_empty()) {
        tokio::select! {
            biased;
            () = stop.cancelled(), if polls.is_empty() => {}
            slots = &mut next_poll, if !stop.is_cancelled() => {
                polls.push(async move { (slots, poller.poll(slots, stop).await) });
                reserved += slots;
                next_poll.set(poller.slots_for_poll(reserved));
            }
            Some((slots, polled)) = polls.next() => {
                let grants = polled.unwrap_or_else(|error| {
                    failure.get_or_insert(error);
                    stop.cancel();
                    None
                });
                for grant in grants.into_iter().flatten() {
                    let entry = poller.attempts.enter(&(&*grant.leased).into(), true);
                    jobs.spawn(start(grant, entry));
                }
                reserved -= slots;
                next_poll.set(poller.slots_for_poll(reserved));
            }
            Some(ended) = jobs.join_next() => {
                if let Some((grant, entry)) = totals.count(ended) {
                    jobs.spawn(start(grant, entry));
                }
            }
        }
    }
    while let Some(ended) = jobs.try_join_next() {
        if let Some((grant, entry)) = totals.count(ended) {
            jobs.spawn(start(grant, entry));
        }
    }
    tracing::info!(queue = poller.options.queue, running = jobs.len(), "draining, no new leases requested");
    // The block owns `start`, so that it need not be `Sync`.
    let drained = async move {
        while let Some(ended) = jobs.join_next().await {
            // This lease was requested before the stop, and would expire unused.
            if let Some((grant, entry)) = totals.count(ended) {
                jobs.spawn(start(grant, entry));
            }
        }
        totals
    };
    let totals = poller.keep_alive_during(drained).await;
    failure.map_or(Ok(totals), Err)
}
