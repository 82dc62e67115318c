//! Leases for workers: acquire, extend and settle, on any node.
//!
//! ```text
//! worker ─▶ any node: is there work? ── no ──▶ wait for the log ───────────┐
//!                          ▲   └─ yes ─▶ LeaseFromQueue ─▶ log             │
//!                          └───────────────────────────────────────────────┘
//! ```
//! A node waits for its own state to change, which costs the cluster nothing. The log decides which leases a worker
//! gets. If the state of a node is old, a request may be made for nothing, but no run is lost. This module keeps no
//! leases.

mod batch;
mod handlers;
mod settle;
mod view;
mod waiters;
mod watch;

use std::sync::Arc;
use std::time::Duration;

use campanile_core::command::LeaseFromQueue;
use campanile_core::format::Since;
use campanile_core::query;
use campanile_core::reply::{LeasedFiring, Reply};
use tokio::time::{Instant, sleep, timeout_at};

use super::Consistency;
use super::blocking_queue::BlockingQueue;
use super::output::Outputs;
use super::replica::Replica;
use super::schedules::unexpected;
use super::workers::{WorkerOptions, labels_of};
use super::write::{Caller, WriteError, recorded_reply, rejection_error};
use crate::cluster_handle::NotCommitted;
use crate::history::HistoryStore;
use crate::lease_commands::LeaseCommands;
use crate::metrics::Metrics;
use crate::secret_cipher::SecretCipher;
use crate::worker_registry::WorkerRegistry;
use campanile_api::lease::{LeaseRequest, LeasedFiring as Shown};
use campanile_api::problem::{Code, Problem};
use waiters::{LeaseWaiters, Waiter};

/// Maximum time to wait for a scheduled time or a log entry before the wall clock is read again.
const MAX_SLEEP: Duration = Duration::from_secs(1);
/// Extra polling delay per waiting request. Limits all waiting requests of a node together to about 100,000 polls per
/// second, however busy the log is. One poll takes 2 µs.
const POLL_DELAY_PER_WAITER: Duration = Duration::from_micros(10);
/// First pause after a request that got no lease. Other workers were faster, or this node's state or clock differs from
/// the leader's.
const FIRST_PAUSE: Duration = Duration::from_millis(5);
/// Maximum pause. The pause doubles with each request that gets no lease.
const LONGEST_PAUSE: Duration = Duration::from_secs(1);

/// Grants, extends and settles the leases of workers.
pub struct Leases {
    replica: Arc<Replica>,
    /// The queue through which all lease holders on this node send their commands to the log.
    pub(crate) commands: LeaseCommands,
    waiters: LeaseWaiters,
    history: HistoryStore,
    /// The threads that read the history for a write.
    writes: Arc<BlockingQueue>,
    outputs: Arc<Outputs>,
    workers: Arc<WorkerRegistry>,
    secret_cipher: SecretCipher,
    metrics: Option<Arc<Metrics>>,
}

impl Leases {
    /// Starts the queue of commands in the current runtime.
    pub(super) fn start(
        replica: Arc<Replica>,
        history: HistoryStore,
        writes: Arc<BlockingQueue>,
        outputs: Arc<Outputs>,
        workers: Arc<WorkerRegistry>,
        secret_cipher: SecretCipher,
        metrics: Option<Arc<Metrics>>,
    ) -> Self {
        let commands = LeaseCommands::start(replica.cluster.clone(), replica.clock.clone());
        let waiters = LeaseWaiters::default();
        Self { replica, commands, waiters, history, writes, outputs, workers, secret_cipher, metrics }
    }

    /// Leases runs of a queue for a worker. Waits as long as the worker asks if there are none.
    ///
    /// Fails with `rate_limited` if too many requests wait on this node, `no_quorum` without a majority,
    /// `unknown_outcome` if leases may have been granted. A repeated request with the same key then gets the same
    /// leases. `not_ready` if this node lacks a key for secrets.
    pub async fn lease(
        &self,
        caller: &Caller,
        queue: &Arc<str>,
        order: &LeaseRequest,
        options: WorkerOptions,
    ) -> Result<Vec<Shown>, WriteError> {
        if order.max == 0 {
            return Ok(Vec::new());
        }
        self.replica.refuse_without_key()?;
        let until = Instant::now() + Duration::from_millis(order.wait.0.as_millis());
        let take = self.take_of(caller, queue, order, options);
        let place = self.waiters.enter(&self.line_of(&take)).ok_or_else(too_many_waiters)?;
        let mut leased = match recorded_reply(&self.replica.cluster.state(), caller)? {
            Some(Reply::Leased(leased)) => leased,
            Some(other) => return Err(unexpected(&other)),
            None => self.take_now(&place, &take).await?,
        };
        if leased.is_empty() && Instant::now() < until {
            leased = self.wait_and_take(&place, &take, until).await?;
        }
        // Release the permit for the next waiting request before the response is written.
        drop(place);
        Ok(self.lease_views(&leased, &take).await?)
    }

    /// Returns the line in which a request waits. Requests share it if they can lease the same firings. With
    /// `deliver: every_worker`, each worker has firings of its own.
    fn line_of(&self, take: &LeaseFromQueue) -> Arc<str> {
        let LeaseFromQueue {
            queue, labels, namespaces: Since(namespaces), handlers: Since(handlers), ..
        } = take;
        let state = self.replica.cluster.state();
        let has_own_firings = state.every_worker_groups().any(|(name, _)| name == queue);
        if labels.is_empty() && namespaces.is_all() && handlers.is_empty() && !has_own_firings {
            return queue.clone();
        }
        let worker = if has_own_firings { &*take.worker } else { "" };
        format!("{queue} {worker} {labels:?} {:?} {handlers:?}", namespaces.0).into()
    }

    /// Requests leases once. The read barrier ensures that an empty result is true, and fails if this node is cut off
    /// from the cluster. Without it, an empty result would need a log entry.
    async fn take_now(
        &self,
        place: &Waiter<'_>,
        take: &LeaseFromQueue,
    ) -> Result<Vec<LeasedFiring>, WriteError> {
        self.replica.read(Consistency::Linearizable).await?;
        self.take(place, take).await
    }

    async fn wait_and_take(
        &self,
        place: &Waiter<'_>,
        take: &LeaseFromQueue,
        until: Instant,
    ) -> Result<Vec<LeasedFiring>, WriteError> {
        let Some(_turn) = self.replica.wait_until(until, place.acquire_watch()).await? else {
            return Ok(Vec::new());
        };
        let mut pause = FIRST_PAUSE;
        while Instant::now() < until {
            match self.available_in(take) {
                Some(Duration::ZERO) => {
                    let leased = self.take(place, take).await?;
                    if !leased.is_empty() {
                        return Ok(leased);
                    }
                    self.replica.wait_until(until, sleep(pause)).await?;
                    pause = (pause * 2).min(LONGEST_PAUSE);
                }
                opens => {
                    pause = FIRST_PAUSE;
                    self.replica
                        .wait_until(until, self.wait_for_change(opens.unwrap_or(MAX_SLEEP).min(MAX_SLEEP)))
                        .await?;
                }
            }
        }
        Ok(Vec::new())
    }

    /// Returns the time until a run can be leased, according to this node's state. `None` if that needs another log
    /// entry.
    fn available_in(&self, take: &LeaseFromQueue) -> Option<Duration> {
        let view = self.replica.cluster.state();
        let now = self.replica.now().max(view.clock());
        let take = handlers::with_all_names(&view, take);
        let opens = query::queue_opens_at(&view, &take.queue, Some(take.taker()), now)?;
        Some(Duration::from_millis(opens.since(now).as_millis()))
    }

    /// Waits for the next log entry, at most for `within`. Then adds the polling delay for all waiting requests.
    async fn wait_for_change(&self, within: Duration) {
        let applied = self.replica.cluster.state().applied();
        // Either result is fine: the caller checks both the log and the time again.
        let _ = tokio::time::timeout(within, self.replica.cluster.wait_applied(applied)).await;
        sleep(POLL_DELAY_PER_WAITER * u32::try_from(self.waiters.length()).unwrap_or(u32::MAX)).await;
    }

    /// Requests leases from the leader if this node's state has runs to lease.
    async fn take(&self, place: &Waiter<'_>, take: &LeaseFromQueue) -> Result<Vec<LeasedFiring>, WriteError> {
        let deadline = self.replica.write_deadline();
        let turn = timeout_at(deadline, place.acquire_request()).await;
        let Ok(Some(_turn)) = turn else {
            return Err(self.replica.submit_error(NotCommitted::Busy).await.into());
        };
        // Requests that were ahead in the queue may have got the last run.
        if self.available_in(take) != Some(Duration::ZERO) {
            return Ok(Vec::new());
        }
        self.replica.refuse_without_key()?;
        match self
            .commands
            .take(handlers::for_log(&self.replica.cluster.state(), take, self.replica.now()), deadline)
            .await
        {
            Ok(Ok(leased)) => Ok(leased),
            Ok(Err(rejection)) => Err(rejection_error(rejection)),
            Err(undone) => Err(self.replica.submit_error(undone).await.into()),
        }
    }

    fn take_of(
        &self,
        caller: &Caller,
        queue: &Arc<str>,
        order: &LeaseRequest,
        options: WorkerOptions,
    ) -> LeaseFromQueue {
        LeaseFromQueue {
            queue: queue.clone(),
            worker: order.worker.as_str().into(),
            labels: labels_of(order),
            namespaces: Since(options.namespaces),
            handlers: Since(options.handlers),
            most: order.max,
            ttl: order.ttl.0,
            request: caller.request_for_leases(self.replica.cluster.state().format_level()),
        }
    }
}

fn too_many_waiters() -> Problem {
    Problem::new(
        Code::RateLimited,
        "too many lease requests are waiting on this node; use another node, or try again later",
    )
}
