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
//!
//! A waiting request does not show that its worker is still alive: the connection of a machine that has lost its power stays
//! open. So when work arrives for an old request, a worker that [offers it](campanile_api::lease::ASK_AGAIN) is told to ask again, and only
//! the new request gets a lease. If the time of the work is known, that happens shortly before, and costs no delay.
//!
//! Nor does an empty response show that a request has got no leases, because an earlier try of it can still be on its way to
//! the log. A worker with a session finds such leases by itself, see `requeue`. For one without, the node makes the empty
//! result [final](LeaseFromQueue::is_final) wherever an idle worker does not cause a commit by that.

mod pauses;
mod requeue;
mod settle;
mod waiters;

use std::borrow::Cow;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use campanile_api::command::Command;
use campanile_api::lease::{LeaseRequest, LeasedFiring as Shown, MAX_TTL};
use campanile_api::lease_id::LeaseId;
use campanile_api::payload::Payload;
use campanile_api::problem::{Code, Problem};
use campanile_api::time::Rfc3339;
use campanile_core::machine::Machine;
use campanile_core::machine::command::{LeaseFromQueue, SettleAttempt};
use campanile_core::model::attempt::{AttemptReport, AttemptResult};
use campanile_core::model::firing::FiringId;
use campanile_core::model::placement;
use campanile_core::model::reply::{LeasedFiring, Reply};
use campanile_core::primitives::format::Since;
use campanile_core::primitives::id::{LogIndex, ScheduleUid};
use campanile_core::primitives::mutant::{self, Mutant};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::query;
use campanile_core::query::worker::{Job, Obstacle, can_run, held_back, is_paused, is_served_last};
use campanile_core::state::MAX_LIVE_WORKERS;
use campanile_core::state::due::LOGGED_HANDLERS;
use campanile_core::state::roster::{WorkerProfile, function_hash};
use campanile_raft::runtime;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use self::pauses::PauseDetector;
use self::waiters::{LeaseWaiters, Waiter};
use super::Consistency;
use super::blocking_queue::BlockingQueue;
use super::output::Outputs;
use super::replica::Replica;
use super::schedules::unexpected;
use super::workers::{WorkerOptions, worker_labels};
use super::write::{Caller, WriteError, rejection_error};
use crate::auth::secret_cipher::SecretCipher;
use crate::cluster::handle::NotCommitted;
use crate::cluster::worker_directory::WorkerDirectory;
use crate::cluster::worker_registry::Response;
use crate::dispatch::firing_request::{body_of, traceparent};
use crate::head_start::HeadStarts;
use crate::history::HistoryStore;
use crate::lease_commands::LeaseCommands;
use crate::metrics::Metrics;
use crate::progress::rounded;

/// Maximum time to wait for a scheduled time or a log entry before the wall clock is read again.
const MAX_SLEEP: Duration = Duration::from_secs(1);
/// The polling delay per waiting request. Limits all waiting requests of a node together to about 100,000 polls per
/// second, however busy the log is. One poll takes 2 µs.
const POLL_DELAY_PER_WAITER: Duration = Duration::from_micros(10);
/// The initial backoff after a request that got no lease, because other workers were faster, or this node's state or
/// clock differs from the leader's.
const INITIAL_BACKOFF: Duration = Duration::from_millis(5);
/// The backoff doubles with each request that gets no lease, up to this limit.
const MAX_BACKOFF: Duration = Duration::from_secs(1);

/// A request shows for this long that its worker is alive.
const FRESH_FOR: Duration = Duration::from_millis(500);
/// How long workers that were told to ask again get for that, before further ones are told. Otherwise a single firing
/// would wake up every worker of its queue.
const INVITATION_TIMEOUT: Duration = Duration::from_millis(100);

/// How long before a known firing an old request is told to ask again. The new one is then still fresh.
const ASK_AHEAD: Duration = Duration::from_millis(200);
/// The maximum number of schedules that are read to find the next one that a worker can run.
const MAX_DUE_READ: usize = 16;

/// From this time for a commit on, leases get slack. The shortest automatic ttl outlasts a shorter one.
const SLOW_COMMIT: Duration = Duration::from_secs(5);

/// 9999-12-31T23:59:59Z, the deadline of runs without one. RFC 3339 has no later time.
const NO_DEADLINE: Timestamp = Timestamp::from_millis(253_402_300_799_000);

/// The response to a lease request.
#[derive(Debug)]
pub enum Taken<T> {
    /// Empty if there was no work.
    Leases(Vec<T>),
    /// There is work, but the worker must first show that it is alive.
    AskAgain,
}

impl<T> Taken<T> {
    const NOTHING: Self = Self::Leases(Vec::new());

    fn is_nothing(&self) -> bool {
        matches!(self, Self::Leases(leases) if leases.is_empty())
    }
}

/// A lease request in progress.
struct Poll<'a> {
    waiter: Waiter<'a>,
    take: LeaseFromQueue,
    began: Instant,
    /// The end of its wait.
    until: Instant,
    /// Until when it can get leases. `None` if its worker cannot be told to ask again.
    fresh_until: Option<Instant>,
    /// True if it may be old already when it arrives.
    may_be_stale: bool,
    /// True if it gets no empty response that a later commit could make wrong.
    needs_final_result: bool,
    profile: WorkerProfile,
}

impl Poll<'_> {
    /// Returns true if the request no longer shows that its worker is alive.
    fn is_old(&self) -> bool {
        self.fresh_until.is_some_and(|fresh_until| Instant::now() > fresh_until)
    }
}

/// Grants, extends and settles the leases of workers.
pub struct Leases {
    replica: Arc<Replica>,
    /// The queue through which all lease holders on this node send their commands to the log.
    pub(crate) commands: LeaseCommands,
    waiters: LeaseWaiters,
    pauses: PauseDetector,
    head_starts: HeadStarts,
    history: HistoryStore,
    /// The threads that read the history for a write.
    writes: Arc<BlockingQueue>,
    outputs: Arc<Outputs>,
    workers: Arc<WorkerDirectory>,
    secret_cipher: SecretCipher,
    metrics: Option<Arc<Metrics>>,
}

impl WorkerOptions {
    /// Returns true for a custom worker that asks again, but has no session. It uses no key again after a response.
    fn needs_final_result(&self) -> bool {
        self.asks_again && self.session.is_none()
    }
}

impl Leases {
    /// Starts the queue of commands in the current runtime.
    pub(super) fn start(
        replica: Arc<Replica>,
        history: HistoryStore,
        writes: Arc<BlockingQueue>,
        outputs: Arc<Outputs>,
        workers: Arc<WorkerDirectory>,
        secret_cipher: SecretCipher,
        metrics: Option<Arc<Metrics>>,
    ) -> Self {
        let commands = LeaseCommands::start(replica.cluster.clone(), replica.clock.clone());
        let waiters = LeaseWaiters::default();
        let pauses = PauseDetector::start();
        let head_starts = HeadStarts::default();
        Self {
            replica,
            commands,
            waiters,
            pauses,
            head_starts,
            history,
            writes,
            outputs,
            workers,
            secret_cipher,
            metrics,
        }
    }

    /// Leases runs of a queue for a worker. Waits as long as the worker asks if there are none.
    ///
    /// Fails with `rate_limited` if too many requests wait on this node, with `no_quorum`, or with `not_ready` if this
    /// node lacks a key for secrets. After `unknown_outcome`, leases may have been granted, and a repeated request with
    /// the same key gets them.
    pub async fn lease(
        &self,
        caller: &Caller,
        queue: &Arc<str>,
        request: &LeaseRequest,
        options: WorkerOptions,
    ) -> Result<Taken<Shown>, WriteError> {
        if request.max == 0 {
            return Ok(Taken::NOTHING);
        }
        self.replica.refuse_without_key()?;
        let began = Instant::now();
        let fresh_until = options.asks_again.then(|| began + FRESH_FOR);
        let until = began + Duration::from(request.wait.0);
        let may_be_stale = options.asks_again && self.pauses.has_just_resumed();
        let needs_final_result = options.needs_final_result();
        let said = options.announcement(request);
        let mut take = self.lease_command(caller, queue, request, options);
        if mutant::is_on(Mutant::AskAgainDropsKey) {
            take.session = Since(None);
        }
        let group = format!("{} {:?}", said.selection(queue), said.labels).into();
        let waiter = self.waiters.enter(&group).ok_or_else(too_many_waiters)?;
        let mut waiting = self.workers.local.begin_wait((take.queue.clone(), take.worker.clone()));
        let poll = Poll {
            waiter,
            take,
            began,
            until,
            fresh_until,
            may_be_stale,
            needs_final_result,
            profile: said.profile(),
        };
        let leasing = pin!(async {
            Ok::<_, WriteError>(match self.take_until(&poll).await? {
                Taken::Leases(leased) => Taken::Leases(self.lease_views(&leased, &poll.take).await?),
                Taken::AskAgain => Taken::AskAgain,
            })
        });
        let result = self.replica.unless_quorum_lost(leasing).await;
        // A worker that gets an error asks again too.
        waiting.response = Response::Sent;
        let taken = match result {
            Ok(result) => result?,
            Err(lost) if poll.waiter.has_requested() => return Err(lost.unknown_outcome().into()),
            Err(lost) => return Err(lost.no_quorum().into()),
        };
        if matches!(taken, Taken::AskAgain) {
            waiting.response = Response::AskAgain;
        }
        Ok(taken)
    }

    /// Returns true if a worker may lease other firings than those with the same profile, so that neither can watch the queue
    /// for the other. With `deliver: every_worker`, each worker has firings of its own, a paused one has none, and an
    /// outlier has fewer.
    fn is_outside_group(&self, take: &LeaseFromQueue) -> bool {
        let state = self.replica.cluster.state();
        state.due().queued().has_assignments(&take.queue)
            || is_paused(&state, &take.queue, take.taker())
            || is_served_last(&state, &take.queue, &take.worker, self.replica.now())
    }

    /// Returns the first leases that a request gets during its wait, on this node or on another one.
    async fn take_until(&self, poll: &Poll<'_>) -> Result<Taken<LeasedFiring>, WriteError> {
        // The read barrier ensures that an empty result is true, and fails if this node is cut off from the cluster.
        // Without it, an empty result would need a log entry.
        self.replica.read(Consistency::Linearizable).await?;
        // A slow barrier says nothing about the worker, and its next request would be just as old.
        let is_stale = poll.may_be_stale || mutant::is_on(Mutant::AskAgainDropsKey) && poll.is_old();
        let mut taken = self.take(poll, &*self.current(&poll.take).await, || is_stale).await?;
        if taken.is_nothing() && Instant::now() < poll.until {
            taken = self.wait_and_take(poll).await?;
        }
        if matches!(&taken, Taken::Leases(leased) if !leased.is_empty()) {
            return Ok(taken);
        }
        // After an empty response, the worker never asks with this key again.
        let granted = match taken {
            Taken::AskAgain if poll.needs_final_result => {
                poll.waiter.set_requested();
                self.commit_take(finalizing(&poll.take), self.replica.write_deadline()).await?
            }
            _ => self.granted(&poll.take)?.unwrap_or_default(),
        };
        Ok(if granted.is_empty() { taken } else { Taken::Leases(granted) })
    }

    /// Returns the leases that an earlier try of this request got. That can happen at any time, because the node of
    /// that try may not know that its connection is dead.
    fn granted(&self, take: &LeaseFromQueue) -> Result<Option<Vec<LeasedFiring>>, WriteError> {
        match self.replica.cluster.state().requests().lookup(&take.request).map_err(rejection_error)? {
            Some(Reply::Leased(leased)) => Ok(Some(leased)),
            Some(other) => Err(unexpected(&other)),
            None => Ok(None),
        }
    }

    async fn wait_and_take(&self, poll: &Poll<'_>) -> Result<Taken<LeasedFiring>, WriteError> {
        let Poll { take, until, .. } = poll;
        let mut permit = None;
        if !self.is_outside_group(take) {
            permit = self.replica.wait_until(*until, poll.waiter.acquire_watch()).await?;
        }
        let mut backoff = INITIAL_BACKOFF;
        let mut may_yield = false;
        while Instant::now() < *until {
            permit.take_if(|_| self.is_outside_group(take));
            // Read first, so that an entry which is applied during the check ends the wait.
            let applied = self.replica.cluster.state().applied();
            if let Some(leased) = self.granted(take)? {
                return Ok(Taken::Leases(leased));
            }
            let take = self.current(take).await;
            match self.available_in(&take) {
                Some(Duration::ZERO) if may_yield && self.is_turn_of_others(poll, &take) => {
                    may_yield = false;
                    self.replica.wait_until(*until, sleep(INVITATION_TIMEOUT)).await?;
                }
                Some(Duration::ZERO) => {
                    let taken = self.take(poll, &take, || poll.is_old()).await?;
                    if matches!(taken, Taken::AskAgain) {
                        runtime::spawn(async move {
                            sleep(INVITATION_TIMEOUT).await;
                            drop(permit);
                        });
                        return Ok(taken);
                    }
                    if !taken.is_nothing() {
                        return Ok(taken);
                    }
                    self.replica.wait_until(*until, sleep(backoff)).await?;
                    backoff = (backoff * 2).min(MAX_BACKOFF);
                }
                opens => {
                    self.workers.idle_elsewhere();
                    backoff = INITIAL_BACKOFF;
                    may_yield = poll.fresh_until.is_none();
                    let ask_ahead = self.ask_ahead_in(poll);
                    if ask_ahead == Some(Duration::ZERO) {
                        return Ok(Taken::AskAgain);
                    }
                    let within = opens.into_iter().chain(ask_ahead).fold(MAX_SLEEP, Duration::min);
                    self.replica.wait_until(*until, self.wait_for_change(applied, within)).await?;
                }
            }
        }
        Ok(Taken::NOTHING)
    }

    /// Returns the time until a request is told to ask again, because it would be old at the next firing for its worker.
    ///
    /// In a large group, the new request would wait behind the others. For a worker without a session, it costs a commit.
    fn ask_ahead_in(&self, poll: &Poll<'_>) -> Option<Duration> {
        let fresh_for = poll.fresh_until?.saturating_duration_since(Instant::now());
        if poll.needs_final_result || !poll.waiter.is_group_watching() {
            return None;
        }
        let (machine, now) = (self.replica.cluster.state(), self.replica.now());
        let is_for_worker = |(_, uid): &(Timestamp, ScheduleUid)| {
            machine.schedule(*uid).is_some_and(|schedule| {
                schedule.definition.target.queue() == Some(&poll.take.queue)
                    && can_run(&machine, (&poll.take.worker, &poll.profile), Job::of_schedule(schedule), now)
                        .is_ok()
            })
        };
        let soon = machine.due().schedules().take(MAX_DUE_READ).chain(machine.due().next_timer());
        let soon = soon.filter(|(at, _)| now < *at && Duration::from(at.since(now)) < MAX_SLEEP + ASK_AHEAD);
        let due_in = Duration::from(soon.filter(is_for_worker).min()?.0.since(now));
        (fresh_for < due_in + ASK_AHEAD / 2).then(|| due_in.saturating_sub(ASK_AHEAD))
    }

    /// Returns true if a worker that never has to ask again lets those go first that do. It would otherwise win every race.
    fn is_turn_of_others(&self, poll: &Poll<'_>, take: &LeaseFromQueue) -> bool {
        if poll.began.elapsed() < FRESH_FOR {
            return false;
        }
        let machine = self.replica.cluster.state();
        let now = self.replica.now().max(machine.clock());
        let Some((next, ready)) =
            query::ready_for(&machine, &take.queue, resolve(&machine, take, now).taker(), now)
        else {
            return false;
        };
        let (idle, asking_again) = self.workers.count_idle(
            &machine,
            &take.queue,
            Some(Job::of_firing(&machine, next)),
            MAX_LIVE_WORKERS,
        );
        let lot = function_hash(&format!("{} {}", next.id, take.worker)) as usize;
        next.worker.is_none() && asking_again > 0 && lot % idle >= ready
    }

    /// Returns the command of a request, with what is known about the other workers now.
    async fn current<'a>(&self, take: &'a LeaseFromQueue) -> Cow<'a, LeaseFromQueue> {
        let machine = self.replica.cluster.state();
        let now = self.replica.now().max(machine.clock());
        let held = held_back(&machine, &take.queue, resolve(&machine, take, now).taker(), now);
        if held.is_empty() {
            return Cow::Borrowed(take);
        }
        let workers = self.workers.of_queue(&take.queue).await;
        let others = || workers.all.iter().filter(|other| other.is_present && other.name != take.worker);
        let has_no_alternative = |(job, reason): &&(Job<'_>, Obstacle)| {
            !others().any(|other| other.is_alternative(&machine, *job, *reason, now))
        };
        let exempt = held.iter().filter(has_no_alternative).filter_map(|(job, _)| Some(job.firing?.id));
        let exempt: Vec<_> = exempt.take(take.most as usize).collect();
        Cow::Owned(LeaseFromQueue { exempt: Since(exempt), ..take.clone() })
    }

    /// Returns the time until a run can be leased, according to this node's state. `None` if that needs another log
    /// entry.
    fn available_in(&self, take: &LeaseFromQueue) -> Option<Duration> {
        let view = self.replica.cluster.state();
        let now = self.replica.now().max(view.clock());
        let take = resolve(&view, take, now);
        let opens = query::queue_opens_at(&view, &take.queue, Some(take.taker()), now)?;
        let is_last = opens <= now && query::available_leases(&view, &take.queue, now) == 1;
        match is_last.then(|| self.webhook_ahead(&view, &take)).flatten() {
            Some(webhook) => Some(self.head_starts.remaining(&take.queue, webhook)),
            None => Some(Duration::from(opens.since(now))),
        }
    }

    /// Returns a webhook with a higher priority, to which a request leaves the last lease that the limits of its queue allow.
    fn webhook_ahead(&self, machine: &Machine, take: &LeaseFromQueue) -> Option<FiringId> {
        let now = self.replica.now().max(machine.clock());
        if query::available_leases(machine, &take.queue, now) == u32::MAX
            || self.head_starts.is_suspended(&take.queue)
        {
            return None;
        }
        query::webhooks::ahead_of_worker(machine, &take.queue, take.taker(), now)
    }

    /// Waits for an entry after `applied`, at most for `within`, but at least for the polling delay of all waiting
    /// requests.
    async fn wait_for_change(&self, applied: LogIndex, within: Duration) {
        let waiters = u32::try_from(self.waiters.len()).unwrap_or(u32::MAX);
        let earliest = Instant::now() + POLL_DELAY_PER_WAITER * waiters;
        // Either result is fine: the caller checks both the log and the time again.
        let _ = tokio::time::timeout(within, self.replica.cluster.wait_applied(applied)).await;
        sleep_until(earliest).await;
    }

    /// Requests leases from the leader if this node's state has runs to lease, unless the request `is_stale` by then.
    async fn take(
        &self,
        poll: &Poll<'_>,
        take: &LeaseFromQueue,
        is_stale: impl Fn() -> bool,
    ) -> Result<Taken<LeasedFiring>, WriteError> {
        let deadline = self.replica.write_deadline();
        let permit = match self.is_outside_group(take) {
            true => Ok(None),
            false => timeout_at(deadline, poll.waiter.acquire_request()).await,
        };
        let Ok(_permit) = permit else {
            return Err(self.replica.submit_error(NotCommitted::Busy).await.into());
        };
        if let Some(leased) = self.granted(&poll.take)? {
            return Ok(Taken::Leases(leased));
        }
        // Requests that were ahead in the queue may have got the last run.
        if self.available_in(take) != Some(Duration::ZERO) {
            return Ok(Taken::NOTHING);
        }
        self.replica.refuse_without_key()?;
        if is_stale() {
            return Ok(Taken::AskAgain);
        }
        poll.waiter.set_requested();
        let machine = self.replica.cluster.state();
        let mut command = command_for_log(&machine, take, self.replica.now());
        command.most = self.share(&machine, &command).unwrap_or(command.most);
        if self.webhook_ahead(&machine, &command).is_some() {
            let available =
                query::available_leases(&machine, &command.queue, self.replica.now().max(machine.clock()));
            command.most = command.most.min(available.saturating_sub(1)).max(1);
        }
        drop(machine);
        Ok(Taken::Leases(self.commit_take(command, deadline).await?))
    }

    async fn commit_take(
        &self,
        command: LeaseFromQueue,
        deadline: Instant,
    ) -> Result<Vec<LeasedFiring>, WriteError> {
        let started = Instant::now();
        match self.commands.take(command, deadline).await {
            Ok(result) => {
                self.metrics.iter().for_each(|metrics| metrics.delays.record(started.elapsed()));
                result.map_err(rejection_error)
            }
            Err(error) => Err(self.replica.submit_error(error).await.into()),
        }
    }

    /// Returns how many firings a worker leases so that the other idle workers get some too. `None` if there are no others.
    fn share(&self, machine: &Machine, take: &LeaseFromQueue) -> Option<u32> {
        let count_idle = |job, enough| self.workers.count_idle(machine, &take.queue, job, enough).0;
        if take.most == 1 || count_idle(None, 2) < 2 {
            return None;
        }
        let now = self.replica.now().max(machine.clock());
        let (next, ready) = query::ready_for(machine, &take.queue, take.taker(), now)?;
        if next.worker.is_some() {
            return None;
        }
        let share = placement::share(ready, count_idle(Some(Job::of_firing(machine, next)), ready));
        Some(u32::try_from(share).ok()?.min(take.most))
    }

    fn lease_command(
        &self,
        caller: &Caller,
        queue: &Arc<str>,
        request: &LeaseRequest,
        options: WorkerOptions,
    ) -> LeaseFromQueue {
        let (namespaces, owners) = match options.owned_in {
            Some(allowed) => (allowed, options.namespaces),
            None => (options.namespaces, Default::default()),
        };
        LeaseFromQueue {
            queue: queue.clone(),
            worker: request.worker.as_str().into(),
            labels: worker_labels(request),
            namespaces: Since(namespaces),
            owners: Since(owners),
            is_alone: Since(false),
            exempt: Since::default(),
            session: Since(options.session),
            is_final: Since(false),
            handlers: Since(options.handlers),
            most: request.max,
            ttl: with_slack(request.ttl.0, self.slack()),
            request: caller.request_for_leases(),
        }
    }

    /// Returns by how much leases are longer than requested, because the disks are slow. Heartbeats then need not wait for
    /// their commits.
    fn slack(&self) -> Option<Span> {
        let allowance = self.replica.cluster.allowance();
        (allowance >= SLOW_COMMIT).then(|| rounded(allowance))
    }

    /// Returns the views of leases after this node has applied them. Leaves out runs that have ended or were leased
    /// again since.
    ///
    /// Fails with `unknown_outcome` if this node does not apply them in time. A repeated request gets the same leases.
    async fn lease_views(
        &self,
        leased: &[LeasedFiring],
        take: &LeaseFromQueue,
    ) -> Result<Vec<Shown>, Problem> {
        let Some(given_at) = leased.iter().map(|one| one.lease.fencing_token.index()).max() else {
            return Ok(Vec::new());
        };
        let machine = self.view_at(given_at).await?;
        if let Some(metrics) = &self.metrics {
            let first = leased.iter().filter(|one| one.lease.attempt.0 == 1);
            let has_time = |one: &&LeasedFiring| {
                machine.firing(one.firing).is_some_and(|firing| firing.kind.has_own_time())
            };
            first
                .filter(has_time)
                .for_each(|one| metrics.record_start(one.lease.started_at.since(one.firing.scheduled_at)));
        }
        let mut views = Vec::with_capacity(leased.len());
        for one in leased {
            let Some(mut view) = show(&machine, one, take) else { continue };
            match self.add_secrets(&machine, &mut view) {
                Ok(()) => views.push(view),
                Err(why) => self.withdraw(one, why).await,
            }
        }
        Ok(views)
    }

    /// Adds the values of secrets to the variables of a command.
    fn add_secrets(&self, machine: &Machine, view: &mut Shown) -> Result<(), String> {
        let Some(command) = &mut view.command else { return Ok(()) };
        for (variable, secret) in &command.secret_env {
            command
                .env
                .insert(variable.clone(), self.secret_cipher.value(machine, secret)?.expose().to_owned());
        }
        Ok(())
    }

    /// Ends an attempt that its worker does not get. Another node may be able to read the secret in the next one.
    async fn withdraw(&self, leased: &LeasedFiring, why: String) {
        let (result, sent_at) = (AttemptResult::NotSent, leased.lease.started_at);
        let report = AttemptReport::new(result, sent_at, &why);
        let item = SettleAttempt::new(leased.firing, leased.lease.attempt, report);
        // Without the report, the lease expires.
        let _ = self.commands.settle(item, self.replica.write_deadline()).await;
    }

    async fn view_at(&self, index: LogIndex) -> Result<Arc<Machine>, Problem> {
        let deadline = self.replica.read_deadline();
        self.replica.wait_for_state(deadline, |view| view.applied() >= index).await.ok_or_else(|| {
            Problem::new(
                Code::UnknownOutcome,
                "leases were granted, but this node cannot return them yet; repeat the request on another node with the same \
                 Idempotency-Key",
            )
        })
    }
}

/// Returns the command that leases nothing, and makes the result of a request final: its earlier leases, or none.
fn finalizing(take: &LeaseFromQueue) -> LeaseFromQueue {
    LeaseFromQueue { most: 0, is_final: Since(true), handlers: Since::default(), ..take.clone() }
}

fn with_slack(ttl: Span, slack: Option<Span>) -> Span {
    slack.map_or(ttl, |slack| Span::from_millis(ttl.as_millis() + slack.as_millis()).min(MAX_TTL))
}

fn too_many_waiters() -> Problem {
    Problem::new(
        Code::RateLimited,
        "too many lease requests are waiting on this node; use another node, or try again later",
    )
}

/// Returns the deadline of a firing for a response.
fn shown_deadline(deadline: Timestamp) -> Rfc3339 {
    Rfc3339(deadline.min(NO_DEADLINE))
}

fn show(machine: &Machine, leased: &LeasedFiring, take: &LeaseFromQueue) -> Option<Shown> {
    let firing = machine.firing(leased.firing)?;
    let lease = firing.lease().filter(|lease| lease.attempt == leased.lease.attempt)?;
    let target = &firing.definition.target;
    let schedule = machine.schedule(firing.id.uid)?;
    let attempt = lease.attempt;
    let labels = firing.definition.about.labels.iter();
    Some(Shown {
        lease: LeaseId { firing: firing.id, attempt }.to_string(),
        firing: firing.id.to_string(),
        schedule: schedule.name.to_string(),
        uid: firing.id.uid.to_string(),
        revision: firing.revision.0,
        queue: target.queue()?.to_string(),
        scheduled_at: Rfc3339(firing.id.scheduled_at),
        run: firing.id.run.shown(),
        kind: firing.kind.as_str().into(),
        cause: firing.kind.cause().map(|cause| cause.to_string()),
        attempt: attempt.0,
        fencing_token: lease.fencing_token.0,
        started_at: Rfc3339(lease.started_at),
        until: Rfc3339(lease.until),
        deadline: shown_deadline(firing.deadline()),
        traceparent: traceparent(firing, attempt),
        inherits_trace: firing.trace.0.is_some(),
        checkpoint: Payload(firing.checkpoint.0.clone().unwrap_or_default()),
        labels: labels.map(|(key, value)| (key.to_string(), value.to_string())).collect(),
        payload: Payload(body_of(firing).into()),
        command: target.command().map(Command::from),
        retry_on: Some((&firing.definition.policy.retry_on).into()),
        may_outlive_lease: firing.may_outlive_lease(),
        exclusive: firing.is_exclusive(),
        untrusted: firing.definition.has_limited_author.0 && take.namespaces.0.is_all(),
        handler: target
            .queue_target()?
            .handler()
            .map(|name| worker_handler_name(machine, take, name).to_owned()),
        timer: firing.timer.0.as_deref().map(str::to_owned),
        period: firing.period().map(Into::into),
        last_success: lease.last_success.0.map(Rfc3339),
        time_zone: Some(firing.definition.time_zone()).filter(|zone| *zone != "UTC").map(str::to_owned),
    })
}

/// Limits the request of an application to the namespaces in which it has work. Also adds the other names of the worker's
/// functions, because a renamed task has firings and workers under both its old and its new name.
fn resolve<'a>(machine: &Machine, take: &'a LeaseFromQueue, now: Timestamp) -> Cow<'a, LeaseFromQueue> {
    let (worker, namespaces) = take.taker();
    let is_application = !take.owners.0.is_all();
    let of_tasks = if is_application { &take.owners.0 } else { namespaces };
    let mut resolved = Cow::Borrowed(take);
    if let Some(all) = query::with_other_names(machine, &take.queue, (worker, of_tasks)) {
        resolved.to_mut().handlers.0 = all;
    }
    if is_application {
        let next =
            query::owner::next_namespaces(machine, &take.queue, resolved.taker(), now, take.most as usize);
        resolved.to_mut().namespaces.0 = next;
    }
    resolved
}

/// Returns the command for the log. A worker can have more functions than fit into a log entry, in which case the
/// command names only those whose firings are next.
fn command_for_log(machine: &Machine, take: &LeaseFromQueue, now: Timestamp) -> LeaseFromQueue {
    let mut take = resolve(machine, take, now.max(machine.clock())).into_owned();
    if take.handlers.0.len() > LOGGED_HANDLERS {
        match query::next_functions(machine, &take.queue, take.taker(), now.max(machine.clock())) {
            // An empty list would select all firings.
            none if none.is_empty() => take.handlers.0.truncate(1),
            next => take.handlers.0 = next,
        }
    }
    take
}

/// Returns the name under which a worker knows a handler, which can differ if the task was renamed.
fn worker_handler_name<'a>(machine: &'a Machine, take: &'a LeaseFromQueue, handler: &'a str) -> &'a str {
    let (worker, _) = take.taker();
    let others = machine.names_of_handler(&take.queue, handler).map(|name| name.name());
    std::iter::once(handler).chain(others).find(|name| worker.has_handler(name)).unwrap_or(handler)
}
