//! Decides what is due. This is the main loop of the scheduler.
//!
//! ```text
//!   something is due ──> plan ──> propose ──> plan the rest ──> propose ──> await the first reply ──> plan …
//!   nothing is due   ──> sleep in short slices, or until an entry is applied
//! ```
//! Up to [`MAX_IN_FLIGHT`] ticks are in flight at once, so that planning does not wait for disks and peers. A schedule
//! is in at most one of them, because its plan depends on the watermark that the previous tick moves.
//!
//! A lost, late or repeated tick is harmless, because the watermark in the state decides. After a failure, the ticker
//! plans again from the applied state. It sends no requests.

use std::collections::{BTreeSet, VecDeque};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use campanile_api::time::Rfc3339;
use campanile_core::machine::Machine;
use campanile_core::machine::command::{Operation, Tick};
use campanile_core::model::event::MIN_OUTAGE;
use campanile_core::model::firing::FiringId;
use campanile_core::model::placement::Alternative;
use campanile_core::model::reply::{Reply, TickResult};
use campanile_core::plan::{Planner, PlannerOptions};
use campanile_core::primitives::format::Since;
use campanile_core::primitives::id::ScheduleUid;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::query;
use campanile_raft::{ProposeError, runtime};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, MaybeDone, maybe_done};
use tokio::time::Instant;

use super::{LeaderTask, run_blocking_if};
use crate::clock::Clock;
use crate::cluster::leadership::LeaderHandle;
use crate::cluster::worker_directory::WorkerDirectory;
use crate::metrics::{InFlightGauge, Metrics};
use crate::progress::rounded;

/// Maximum sleep. A change of the wall clock is noticed within this time.
const MAX_SLEEP: Duration = Duration::from_millis(250);
/// Pause after a failed proposal: shorter than an election, but long enough to avoid a busy loop.
const PAUSE: Duration = Duration::from_millis(20);
/// If the log's time is older than this, an idle leader commits an empty tick. Otherwise an idle period would look like
/// a clock that jumped (`cluster.max_clock_jump`). It also commits one when many stored replies have expired, because
/// only a command removes them.
const IDLE: Span = Span::from_secs(60 * 60);
/// Number of due entries that are planned directly on an async worker. It takes less than a millisecond. More would
/// block the worker, and with it Raft's heartbeats.
const INLINE: usize = 64;

/// If a schedule is overdue by more than this, the leader logs what became of the overdue times.
const OVERDUE: Span = Span::from_secs(5);

/// The workers for a firing are looked up this long before its lease expires, so that its tick need not wait for them.
const LOOK_AHEAD: Span = Span::from_secs(2);

/// Maximum number of ticks in flight.
const MAX_IN_FLIGHT: usize = 2;

/// The reply to a proposed tick.
type TickReply = Result<Option<Reply>, ProposeError>;

/// A tick that was proposed and has no reply yet.
struct Proposed {
    tick: Tick,
    planned_at: Timestamp,
    /// True if the tick also contains lease expiries, deadlines and follow-ups. Only one tick in flight may have them.
    is_full: bool,
    reply: Pin<Box<MaybeDone<BoxFuture<'static, TickReply>>>>,
    _counted: InFlightGauge,
}

/// What the leader has decided since it found overdue times.
struct Backlog {
    oldest: Timestamp,
    fired: u64,
    skipped: u64,
}

/// Decides what is due while this node leads.
pub struct Ticker<O> {
    leader_handle: O,
    clock: Clock,
    options: PlannerOptions,
    planner: Planner,
    /// Maximum number of scheduled times in one tick. Lower than in the options while larger ticks do not fit a log
    /// entry.
    batch_limit: usize,
    metrics: Arc<Metrics>,
    /// True if the last proposal failed. A long outage is logged only once.
    failing: bool,
    /// Ticks in flight, oldest first. Replies arrive in this order.
    in_flight: VecDeque<Proposed>,
    /// The last time at which the expired leases and deadlines were handled: there were none, or their tick was applied.
    checked_at: Option<Timestamp>,
    /// The last time at which nothing was due.
    caught_up_at: Instant,
    backlog: Option<Backlog>,
    workers: Option<Arc<WorkerDirectory>>,
}

impl<O: LeaderHandle> Ticker<O> {
    /// Creates the ticker for one term as leader.
    pub fn new(leader_handle: O, clock: Clock, options: PlannerOptions, metrics: Arc<Metrics>) -> Self {
        let (planner, batch_limit) = (Planner::new(options), options.instants_per_tick);
        Self {
            leader_handle,
            clock,
            options,
            planner,
            batch_limit,
            metrics,
            failing: false,
            in_flight: VecDeque::new(),
            checked_at: None,
            caught_up_at: Instant::now(),
            backlog: None,
            workers: None,
        }
    }

    /// Lets the attempt after an expired lease avoid the worker that has lost it.
    #[must_use]
    pub fn with_workers(self, workers: Option<Arc<WorkerDirectory>>) -> Self {
        Self { workers, ..self }
    }
}

impl<O: LeaderHandle> LeaderTask for Ticker<O> {
    async fn step(&mut self) {
        let view = self.leader_handle.state();
        let wall = self.clock.now();
        if !self.leader_handle.clock_is_trusted(wall) {
            return match self.in_flight.is_empty() {
                true => tokio::time::sleep(MAX_SLEEP).await,
                false => self.handle_reply().await,
            };
        }
        let now = wall.max(view.clock());
        self.follow_backlog(&view, now);
        let expiring = view.due().leases().take_while(|(until, _)| *until <= now + LOOK_AHEAD);
        if let Some(workers) = &self.workers {
            expiring.take(INLINE).filter_map(|(_, id)| view.firing(id)).for_each(|it| workers.prefetch(it));
        }
        let started = Instant::now();
        match self.plan(&view, now) {
            Some(tick) => {
                self.metrics.record_plan_time(started.elapsed());
                self.propose(now, tick);
            }
            None if !self.in_flight.is_empty() => self.wait_reply_or_due(&view, now).await,
            None if now.since(view.clock()) >= IDLE || view.requests().has_many_ended(now) => {
                self.propose(now, Tick::default());
            }
            None => {
                self.caught_up_at = Instant::now();
                self.set_batch_limit(self.options.instants_per_tick);
                self.sleep(&view, now).await;
            }
        }
    }
}

impl<O: LeaderHandle> Ticker<O> {
    /// Plans before the proposal, so that other proposals are not blocked. If the state has changed by then, `apply`
    /// ignores the stale parts and they are planned again.
    fn plan(&mut self, view: &Machine, now: Timestamp) -> Option<Tick> {
        if self.in_flight.len() == MAX_IN_FLIGHT {
            return None;
        }
        let taken: BTreeSet<ScheduleUid> =
            self.in_flight.iter().flat_map(|proposed| proposed.tick.schedules()).collect();
        let many =
            view.due().schedules().take_while(|(at, _)| *at <= now).nth(taken.len() + INLINE).is_some();
        if self.has_full_tick() {
            return run_blocking_if(many, || self.planner.schedules_without(view, now, &taken));
        }
        let tick = run_blocking_if(many, || self.planner.tick_without(view, now, &taken));
        let Some(tick) = tick.and_then(|tick| self.without_leases_in_grace(view, now, tick)) else {
            self.checked_at = Some(now);
            return None;
        };
        let alternatives = Since(self.alternatives(view, tick.lease_ends.iter().map(|(id, _)| *id)));
        Some(Tick { stalled_for: Since(self.stall(view, now)), alternatives, ..tick })
    }

    /// Leaves out the leases of workers that have expired only recently while commits are slow. Returns `None` if the tick
    /// is then not needed.
    fn without_leases_in_grace(&self, view: &Machine, now: Timestamp, mut tick: Tick) -> Option<Tick> {
        let grace = self.workers.as_ref().map(|workers| rounded(workers.lease_grace())).unwrap_or_default();
        if grace == Span::ZERO || tick.lease_ends.is_empty() {
            return Some(tick);
        }
        let is_in_grace = |id| {
            let firing = view.firing(id).filter(|firing| firing.definition.target.queue().is_some());
            firing.is_some_and(|it| {
                it.lease().is_some_and(|lease| now < (lease.until + grace).min(it.deadline()))
            })
        };
        tick.lease_ends.retain(|(id, _)| !is_in_grace(*id));
        // Work that is due and later than the log's time looks like a leader that is stuck.
        let is_log_behind = query::next_due(view).is_some_and(|due| view.clock() <= due);
        (is_log_behind || !tick.is_empty()).then_some(tick)
    }

    /// Returns which other worker could run the first of these firings, as far as that is known. The list is empty if
    /// there is none, which every format version can store.
    fn alternatives(&self, view: &Machine, firings: impl Iterator<Item = FiringId>) -> Vec<Alternative> {
        let alternative = |id| Some(self.workers.as_ref()?.known_alternative(view.firing(id)?));
        let all: Vec<Alternative> =
            firings.take(INLINE).map(|id| alternative(id).unwrap_or_default()).collect();
        if all.iter().all(|it| *it == Alternative::None) { Vec::new() } else { all }
    }

    /// Logs a summary when the times of an outage are decided.
    fn follow_backlog(&mut self, view: &Machine, now: Timestamp) {
        match view.due().schedules().next().map(|(at, _)| at).filter(|at| now.since(*at) > OVERDUE) {
            Some(oldest) => _ = self.backlog.get_or_insert(Backlog { oldest, fired: 0, skipped: 0 }),
            None if self.in_flight.is_empty() => {
                if let Some(Backlog { oldest, fired, skipped }) = self.backlog.take() {
                    let since = Rfc3339(oldest);
                    tracing::warn!(%since, fired, skipped, "caught up on overdue runs; see `campanile outage ls`, or `campanile status` if this repeats");
                }
            }
            None => {}
        }
    }

    /// Returns how long an expired lease or deadline has gone unchecked, if that is long enough to count as an outage.
    /// It means that the process was paused, or could not commit, without a change of the leader.
    fn stall(&self, view: &Machine, now: Timestamp) -> Span {
        let ends = [view.due().leases().next(), view.due().deadlines().next()];
        let first_end = ends.into_iter().flatten().map(|(at, _)| at).min();
        let unchecked =
            self.checked_at.zip(first_end).map(|(checked_at, end)| now.since(checked_at.max(end)));
        unchecked.filter(|span| *span > MIN_OUTAGE).unwrap_or_default()
    }

    /// Appends a tick to the log without waiting for the reply.
    fn propose(&mut self, now: Timestamp, tick: Tick) {
        let (leader_handle, body) = (self.leader_handle.clone(), Operation::Tick(tick.clone()));
        // If the clock was found to be ahead since it was read, the entry carries an earlier time than `now`. It must
        // not contain what is due only later, so nothing is proposed then.
        let reply = async move { leader_handle.propose(now, move |at, _| (at >= now).then_some(body)).await };
        let mut reply = Box::pin(maybe_done(reply.boxed()));
        // The first poll assigns the position in the log.
        reply.as_mut().now_or_never();
        let (is_full, _counted) = (!self.has_full_tick(), self.metrics.tick_in_flight());
        self.in_flight.push_back(Proposed { tick, planned_at: now, is_full, reply, _counted });
    }

    fn has_full_tick(&self) -> bool {
        self.in_flight.iter().any(|proposed| proposed.is_full)
    }

    /// Waits for the reply to the oldest tick. If another tick may be in flight, waits only until the next schedule is
    /// due.
    async fn wait_reply_or_due(&mut self, view: &Machine, now: Timestamp) {
        let can_propose = self.in_flight.len() < MAX_IN_FLIGHT;
        if let Some(oldest) = self.in_flight.front_mut().filter(|_| can_propose) {
            let next = view.due().schedules_from(now.next_millis()).next().map(|(at, _)| at);
            let duration = next.map_or(MAX_SLEEP, |at| self.clock.duration_until(at).min(MAX_SLEEP));
            if tokio::time::timeout(duration, &mut oldest.reply).await.is_err() {
                return;
            }
        }
        // Handle the reply outside the timeout, which would otherwise shorten the pause after a failure.
        self.handle_reply().await;
    }

    /// Waits for the reply to the oldest tick in flight.
    async fn handle_reply(&mut self) {
        let Some(oldest) = self.in_flight.front_mut() else { return };
        (&mut oldest.reply).await;
        let reply = oldest.reply.as_mut().take_output();
        let Some((proposed, reply)) = self.in_flight.pop_front().zip(reply) else { return };
        match reply {
            Ok(None) => {}
            Ok(Some(Reply::TickResult(ticked))) => self.ticked(&proposed, ticked),
            Ok(reply) => self.failed(&format!("{reply:?}")).await,
            // The size depends on the result: a skipped time takes three times as many bytes as one that runs.
            Err(ProposeError::TooLarge { bytes }) if self.batch_limit > 1 => {
                tracing::debug!(
                    bytes,
                    most = self.batch_limit,
                    "tick too large for a log entry; planning smaller ones"
                );
                self.set_batch_limit(self.batch_limit / 2);
            }
            Err(error) => self.failed(&error.to_string()).await,
        }
    }

    /// Changes the maximum number of scheduled times in one tick.
    fn set_batch_limit(&mut self, limit: usize) {
        if limit != self.batch_limit {
            self.batch_limit = limit;
            self.planner = Planner::new(PlannerOptions { instants_per_tick: limit, ..self.options });
        }
    }

    fn ticked(&mut self, proposed: &Proposed, ticked: TickResult) {
        if proposed.is_full {
            self.checked_at = Some(proposed.planned_at);
        }
        if std::mem::take(&mut self.failing) {
            tracing::info!("ticks are committed again");
        }
        if let Some(backlog) = &mut self.backlog {
            backlog.fired += u64::from(ticked.fired);
            backlog.skipped += ticked.skipped;
        }
        let committed_at = self.clock.now();
        self.metrics.record_tick(&proposed.tick, ticked, committed_at);
        if let Some(oldest) = proposed.tick.on_time.iter().map(|item| item.scheduled_at).min() {
            // Neither a step of the wall clock nor a time without a leader is a delay of this one.
            let lateness = Duration::from_millis(committed_at.since(oldest).as_millis());
            self.metrics.delays.record(lateness.min(self.caught_up_at.elapsed()));
        }
        tracing::debug!(fired = ticked.fired, skipped = ticked.skipped, stale = ticked.stale, "tick");
    }

    async fn failed(&mut self, reason: &str) {
        if !std::mem::replace(&mut self.failing, true) {
            tracing::warn!(reason, "tick not committed; planning again");
        }
        tokio::time::sleep(PAUSE).await;
    }

    /// Sleeps in slices until the next entry of the due index. Wakes up if an entry is applied, since it may have added
    /// an earlier one. Ignores entries that are due but were not planned at `now`: they do not wait for time.
    async fn sleep(&mut self, view: &Machine, now: Timestamp) {
        let next = query::next_due(view).filter(|at| *at > now);
        let slice = runtime::poll_interval(MAX_SLEEP);
        let duration = next.map_or(slice, |at| self.clock.duration_until(at).min(slice));
        tokio::select! {
            biased;
            () = self.leader_handle.wait_applied(view.applied()) => {}
            () = tokio::time::sleep(duration) => {}
        }
    }
}
