//! Indexes that order schedules, leases and firings by the time at which they are due.
//!
//! They are derived from the state, so snapshots do not contain them. [`crate::machine::invariant`] rebuilds and
//! compares them. No schedule has an async task of its own: the leader's tick reads the earliest entries, also for
//! retries, lease ends and pauses.

mod queued;
mod sends;

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};

use crate::model::attempt::Holder;
use crate::model::backfill::Backfill;
use crate::model::definition::QueueTarget;
use crate::model::firing::{ConcurrencyGroup, Firing, FiringId, Phase};
use crate::model::schedule::{Schedule, ScheduleState};
use crate::model::secret::Secret;
use crate::primitives::id::{BackfillId, LogIndex, RerunNumber, ScheduleUid};
use crate::primitives::time::Timestamp;
use queued::{QueueKey, Requirement};

pub use queued::{Counts, LOGGED_HANDLERS, QueueIndex, Served, WorkerRef};
pub use sends::{DispatchIndex, HostIndex, WaitingCounts};

/// No firing has a lower id.
const FIRST: FiringId =
    FiringId { uid: ScheduleUid(0), scheduled_at: Timestamp::from_millis(i64::MIN), run: RerunNumber(0) };

type Schedules = OrdMap<ScheduleUid, Arc<Schedule>>;

/// The due indexes. They are separate, so that an entry of a schedule takes only 16 bytes. A long backlog of
/// firings does not slow down ticks.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DueIndex {
    /// For ticks: when a schedule has something to decide. Depending on its state, this is its next scheduled
    /// time or the end of its pause.
    schedules: OrdSet<(Timestamp, ScheduleUid)>,
    /// For ticks: when a lease ends.
    leases: OrdSet<(Timestamp, FiringId)>,
    /// For ticks: when a firing without a running attempt times out, or a running one is slow.
    deadlines: OrdSet<(Timestamp, FiringId)>,
    /// For ticks: when the replaced text of a secret is removed.
    secrets: OrdSet<(Timestamp, Arc<str>)>,
    /// For ticks: when a schedule is reported as missing (`expect_success_within`).
    successes: OrdSet<(Timestamp, ScheduleUid)>,
    /// For ticks: when the next timer of a schedule fires, unless its timers must wait.
    timers: OrdSet<(Timestamp, ScheduleUid)>,
    /// The same entries by schedule.
    next_timers: OrdMap<ScheduleUid, Timestamp>,
    /// For lifting a freeze early: the firings that may be waiting for it, by the end of their wait.
    waits: OrdSet<(Timestamp, FiringId)>,
    /// For dispatchers: firings that nodes send.
    sends: DispatchIndex,
    /// For dispatchers: webhooks that name a queue, by that queue. So a backlog behind its limits is skipped in one step.
    queued_sends: OrdMap<Arc<str>, DispatchIndex>,
    /// For workers: firings in queues.
    queued: QueueIndex,
    /// Firings that are blocked by earlier ones, in the order of their decision.
    blocked: OrdSet<(ConcurrencyGroup, LogIndex, FiringId)>,
    /// Unfinished, unblocked firings of schedules with a concurrency key.
    keyed: OrdSet<(Arc<str>, FiringId)>,
    /// For workers: their running firings that [may have crashed a worker](Firing::is_suspect) before.
    suspects: OrdSet<(Arc<str>, FiringId)>,
    /// For the leader: when each backfill can create more firings.
    backfills: OrdSet<(Timestamp, BackfillId)>,
}

impl DueIndex {
    /// Adds a schedule. If it is in the index already, call [`DueIndex::remove`] first.
    pub(crate) fn insert(&mut self, schedule: &Schedule) {
        if let Some(at) = due_at(schedule) {
            self.schedules.insert((at, schedule.uid));
        }
    }

    /// Removes a schedule. Its state must be the same as when it was added.
    pub(crate) fn remove(&mut self, schedule: &Schedule) {
        if let Some(at) = due_at(schedule) {
            self.schedules.remove(&(at, schedule.uid));
        }
    }

    /// Adds a firing to the index of its phase.
    pub(crate) fn enter_firing(&mut self, firing: &Firing, schedules: &Schedules) {
        let id = firing.id;
        if let Some(at) = deadline_of(firing) {
            self.deadlines.insert((at, id));
        }
        if let Some(until) = wait_of(firing) {
            self.waits.insert((until, id));
        }
        match &firing.phase {
            Phase::Blocked => {
                self.blocked.insert((firing.concurrency_group(), firing.decided.index, id));
                return;
            }
            Phase::Running(lease) => {
                self.leases.insert((lease.until, id));
                self.suspects.extend(suspect_of(firing));
                match waits_in(firing) {
                    WaitsIn::Queue(key) => self.queued.enter_leased(key),
                    WaitsIn::Host(_, Some(queue)) => self.queued.count(queue, |counts| counts.leased += 1),
                    WaitsIn::Host(_, None) | WaitsIn::Nowhere => {}
                }
            }
            // Its schedule is paused, so workers and dispatchers must not find it. A freeze sets a later start instead.
            Phase::Waiting { .. } | Phase::Ready if firing.is_on_hold.0 => {}
            Phase::Waiting { .. } | Phase::Ready => match waits_in(firing) {
                WaitsIn::Queue(key) => {
                    self.queued.enter_waiting(with_owner(key, id, schedules), earliest_start(firing), id)
                }
                WaitsIn::Host(host, queue) => {
                    queue
                        .into_iter()
                        .for_each(|queue| self.queued.count(queue, |counts| counts.waiting += 1));
                    self.change_sends(queue, |sends| {
                        sends.enter(
                            (namespace_of(id, schedules), host),
                            earliest_start(firing),
                            id,
                            firing.kind,
                        );
                    });
                }
                WaitsIn::Nowhere => {}
            },
        }
        if let Some(key) = concurrency_key(firing) {
            self.keyed.insert((key, id));
        }
    }

    /// Removes a firing. Its state must be the same as when it was added.
    pub(crate) fn leave_firing(&mut self, firing: &Firing, schedules: &Schedules) {
        let id = firing.id;
        if let Some(at) = deadline_of(firing) {
            self.deadlines.remove(&(at, id));
        }
        if let Some(until) = wait_of(firing) {
            self.waits.remove(&(until, id));
        }
        match &firing.phase {
            Phase::Blocked => {
                self.blocked.remove(&(firing.concurrency_group(), firing.decided.index, id));
                return;
            }
            Phase::Running(lease) => {
                self.leases.remove(&(lease.until, id));
                suspect_of(firing).iter().for_each(|suspect| _ = self.suspects.remove(suspect));
                match waits_in(firing) {
                    WaitsIn::Queue(key) => self.queued.leave_leased(key),
                    WaitsIn::Host(_, Some(queue)) => self.queued.count(queue, |counts| counts.leased -= 1),
                    WaitsIn::Host(_, None) | WaitsIn::Nowhere => {}
                }
            }
            Phase::Waiting { .. } | Phase::Ready if firing.is_on_hold.0 => {}
            Phase::Waiting { .. } | Phase::Ready => match waits_in(firing) {
                WaitsIn::Queue(key) => {
                    self.queued.leave_waiting(with_owner(key, id, schedules), earliest_start(firing), id)
                }
                WaitsIn::Host(host, queue) => {
                    queue
                        .into_iter()
                        .for_each(|queue| self.queued.count(queue, |counts| counts.waiting -= 1));
                    self.change_sends(queue, |sends| {
                        sends.leave(
                            (namespace_of(id, schedules), host),
                            earliest_start(firing),
                            id,
                            firing.kind,
                        );
                    });
                }
                WaitsIn::Nowhere => {}
            },
        }
        if let Some(key) = concurrency_key(firing) {
            self.keyed.remove(&(key, id));
        }
    }

    /// Changes the dispatch index of a queue, or that of the firings without one.
    fn change_sends(&mut self, queue: Option<&Arc<str>>, change: impl FnOnce(&mut DispatchIndex)) {
        let Some(queue) = queue else { return change(&mut self.sends) };
        let sends = self.queued_sends.entry(queue.clone()).or_default();
        change(sends);
        if sends.is_empty() {
            self.queued_sends.remove(queue);
        }
    }

    pub(crate) fn enter_secret(&mut self, name: &Arc<str>, secret: &Secret) {
        if let Some((_, until)) = secret.previous {
            self.secrets.insert((until, name.clone()));
        }
    }

    /// Removes a secret. Its state must be the same as when it was added.
    pub(crate) fn leave_secret(&mut self, name: &Arc<str>, secret: &Secret) {
        if let Some((_, until)) = secret.previous {
            self.secrets.remove(&(until, name.clone()));
        }
    }

    /// Adds the time at which a schedule must have succeeded. Ignores [`Timestamp::NEVER`].
    pub(crate) fn enter_success(&mut self, at: Option<Timestamp>, uid: ScheduleUid) {
        if let Some(at) = at.filter(|at| *at != Timestamp::NEVER) {
            self.successes.insert((at, uid));
        }
    }

    /// Removes the time at which a schedule must have succeeded.
    pub(crate) fn leave_success(&mut self, at: Option<Timestamp>, uid: ScheduleUid) {
        if let Some(at) = at {
            self.successes.remove(&(at, uid));
        }
    }

    /// Sets or removes the time at which the next timer of a schedule fires.
    pub(crate) fn set_next_timer(&mut self, uid: ScheduleUid, at: Option<Timestamp>) {
        let before = self.next_timers.get(&uid).copied();
        if before == at {
            return;
        }
        if let Some(before) = before {
            self.timers.remove(&(before, uid));
            self.next_timers.remove(&uid);
        }
        if let Some(at) = at {
            self.timers.insert((at, uid));
            self.next_timers.insert(uid, at);
        }
    }

    /// Returns when the next timer fires, and its schedule.
    pub fn next_timer(&self) -> Option<(Timestamp, ScheduleUid)> {
        self.timers.get_min().copied()
    }

    /// Sets how many firings of one concurrency key can be leased from a queue at the same time.
    pub(crate) fn set_limit_per_key(&mut self, queue: &Arc<str>, max: u32) {
        self.queued.set_limit_per_key(queue, max);
    }

    pub(crate) fn enter_backfill(&mut self, backfill: &Backfill) {
        if backfill.has_capacity() {
            self.backfills.insert((backfill.next_at, backfill.id));
        }
    }

    /// Removes a backfill. Its state must be the same as when it was added.
    pub(crate) fn leave_backfill(&mut self, backfill: &Backfill) {
        self.backfills.remove(&(backfill.next_at, backfill.id));
    }

    /// Returns when the next tick has something to decide, without follow-ups.
    pub fn next_tick(&self) -> Option<Timestamp> {
        let schedule = self.schedules.get_min().map(|(at, _)| *at);
        let lease = self.leases.get_min().map(|(at, _)| *at);
        let deadline = self.deadlines.get_min().map(|(at, _)| *at);
        let secret = self.secrets.get_min().map(|(at, _)| *at);
        let success = self.successes.get_min().map(|(at, _)| *at);
        let timer = self.next_timer().map(|(at, _)| at);
        [schedule, lease, deadline, secret, success, timer].into_iter().flatten().min()
    }

    /// Returns a schedule that should have succeeded by `now`.
    pub fn success_missing_at(&self, now: Timestamp) -> Option<ScheduleUid> {
        self.successes.get_min().filter(|(at, _)| *at <= now).map(|(_, uid)| *uid)
    }

    /// Returns a secret whose replaced text must be removed by `now`.
    pub fn secret_that_ends_by(&self, now: Timestamp) -> Option<Arc<str>> {
        self.secrets.get_min().filter(|(at, _)| *at <= now).map(|(_, name)| name.clone())
    }

    /// Returns the schedules by the time at which they have something to decide, the earliest first.
    pub fn schedules(&self) -> impl Iterator<Item = (Timestamp, ScheduleUid)> + '_ {
        self.schedules.iter().copied()
    }

    /// Like [`DueIndex::schedules`], starting at `at`.
    pub fn schedules_from(&self, at: Timestamp) -> impl Iterator<Item = (Timestamp, ScheduleUid)> + '_ {
        self.schedules.range((at, ScheduleUid(0))..).copied()
    }

    /// Like [`DueIndex::schedules`], starting after the entry `(at, uid)`.
    pub fn schedules_after(
        &self,
        at: Timestamp,
        uid: ScheduleUid,
    ) -> impl Iterator<Item = (Timestamp, ScheduleUid)> + '_ {
        use std::ops::Bound::{Excluded, Unbounded};
        self.schedules.range((Excluded((at, uid)), Unbounded)).copied()
    }

    /// Returns the running firings by the end of their lease, the earliest first.
    pub fn leases(&self) -> impl Iterator<Item = (Timestamp, FiringId)> + '_ {
        self.leases.iter().copied()
    }

    /// Returns the blocked firings of a concurrency group, in the order of their decision.
    pub fn blocked_in<'a>(&'a self, group: &'a ConcurrencyGroup) -> impl Iterator<Item = FiringId> + 'a {
        self.blocked
            .range((group.clone(), LogIndex(0), FIRST)..)
            .take_while(move |(other, _, _)| other == group)
            .map(|(_, _, id)| *id)
    }

    /// Returns the firings that a freeze with this end can hold.
    pub(crate) fn waiting_until(&self, until: Timestamp) -> impl Iterator<Item = FiringId> {
        self.waits.range((until, FIRST)..).take_while(move |(at, _)| *at == until).map(|(_, id)| *id)
    }

    /// Returns true if a worker runs a [suspect](Firing::is_suspect).
    pub(crate) fn has_suspect(&self, worker: &Arc<str>) -> bool {
        self.suspects.range((worker.clone(), FIRST)..).next().is_some_and(|(other, _)| other == worker)
    }

    /// Returns the number of blocked firings.
    pub fn blocked_count(&self) -> usize {
        self.blocked.len()
    }

    /// Returns the unblocked firings of all schedules with this concurrency key.
    pub fn keyed<'a>(&'a self, key: &'a Arc<str>) -> impl Iterator<Item = FiringId> + 'a {
        self.keyed.range((key.clone(), FIRST)..).take_while(move |(other, _)| other == key).map(|(_, id)| *id)
    }

    /// Returns when each backfill can create more firings, the earliest first.
    pub fn backfills(&self) -> impl Iterator<Item = (Timestamp, BackfillId)> + '_ {
        self.backfills.iter().copied()
    }

    /// Returns when each waiting firing times out and each running one counts as slow, the earliest first.
    pub fn deadlines(&self) -> impl Iterator<Item = (Timestamp, FiringId)> + '_ {
        self.deadlines.iter().copied()
    }

    /// Returns the firings that nodes send, except for those that name a queue.
    pub fn sends(&self) -> &DispatchIndex {
        &self.sends
    }

    /// Returns the waiting webhooks that name this queue, or those without one.
    pub fn sends_in(&self, queue: Option<&Arc<str>>) -> Option<&DispatchIndex> {
        queue.map_or(Some(&self.sends), |queue| self.queued_sends.get(queue))
    }

    /// Returns the waiting webhooks of each queue that has any.
    pub fn queued_sends(&self) -> impl Iterator<Item = (&Arc<str>, &DispatchIndex)> {
        self.queued_sends.iter()
    }

    /// Returns the firings that nodes send, with or without a queue.
    pub fn all_sends(&self) -> impl Iterator<Item = &DispatchIndex> {
        std::iter::once(&self.sends).chain(self.queued_sends.values())
    }

    /// Returns the firings in queues.
    pub fn queued(&self) -> &QueueIndex {
        &self.queued
    }
}

fn suspect_of(firing: &Firing) -> Option<(Arc<str>, FiringId)> {
    let Holder::Worker(worker) = &firing.lease().filter(|_| firing.is_suspect())?.holder else { return None };
    Some((worker.clone(), firing.id))
}

/// Where a firing waits until an attempt starts.
enum WaitsIn<'a> {
    Queue(QueueKey),
    /// A host, and the queue that limits the firing.
    Host(&'a str, Option<&'a Arc<str>>),
    /// A ping starts it.
    Nowhere,
}

fn waits_in(firing: &Firing) -> WaitsIn<'_> {
    let Some(target) = firing.definition.target.queue_target() else {
        let target = &firing.definition.target;
        return target
            .host()
            .map_or(WaitsIn::Nowhere, |(host, _)| WaitsIn::Host(host, target.limiting_queue()));
    };
    WaitsIn::Queue(QueueKey {
        queue: target.queue.clone(),
        key: concurrency_key(firing),
        priority: target.priority,
        // Firings that need the same kind of worker are indexed together.
        group: requirement_of(firing, target).map(Arc::new),
        // The name of the schedule, which `with_owner` adds.
        owner: None,
        // Timers do not count towards the waiting firings of their namespace.
        is_of_timer: firing.timer.0.is_some(),
    })
}

/// Adds the schedule's name to the key of a waiting firing, so that a worker can skip the schedules that it does not
/// serve.
fn with_owner(key: QueueKey, id: FiringId, schedules: &Schedules) -> QueueKey {
    QueueKey { owner: schedules.get(&id.uid).map(|schedule| schedule.name.clone()), ..key }
}

/// Returns the condition for the worker that leases a firing. `None` if every worker can.
fn requirement_of(firing: &Firing, target: &QueueTarget) -> Option<Requirement> {
    match &firing.worker {
        Some(worker) => Some(Requirement::Name((**worker).clone())),
        None if firing.placement.0.is_some() => Some(Requirement::Avoiding(target.workers.clone())),
        None => target.workers.clone().map(Requirement::Labels),
    }
}

/// Returns the namespace of a firing, or an empty text if its schedule was deleted.
fn namespace_of(id: FiringId, schedules: &Schedules) -> &str {
    schedules.get(&id.uid).map_or("", |schedule| schedule.name.namespace())
}

/// Returns the end of a wait that a freeze may have caused, as opposed to the backoff before a retry.
const fn wait_of(firing: &Firing) -> Option<Timestamp> {
    match firing.phase {
        Phase::Waiting { until } if !firing.has_own_wait.0 => Some(until),
        _ => None,
    }
}

fn concurrency_key(firing: &Firing) -> Option<Arc<str>> {
    firing.definition.concurrency_key.clone()
}

fn earliest_start(firing: &Firing) -> Timestamp {
    match firing.phase {
        Phase::Waiting { until } => until,
        _ => firing.queued_since.0.as_deref().copied().unwrap_or(firing.decided.at),
    }
}

/// Returns when a firing without a running attempt times out, or when a running attempt is slow.
fn deadline_of(firing: &Firing) -> Option<Timestamp> {
    // `begin_by` is the limit for the start of the next attempt, and never later than the deadline of the whole firing.
    // A firing of a paused schedule (`is_on_hold`) is not allowed to start, so only the deadline applies to it.
    let at = if firing.is_on_hold.0 { firing.deadline() } else { firing.begin_by };
    (firing.lease().is_none() && at != Timestamp::NEVER).then_some(at).or_else(|| firing.slow_at())
}

/// Returns when a schedule has something to decide: its next scheduled time, or the end of its pause.
fn due_at(schedule: &Schedule) -> Option<Timestamp> {
    match schedule.state {
        ScheduleState::Active => schedule.next_at,
        ScheduleState::Paused { until, .. } => until,
        ScheduleState::Errored { .. } | ScheduleState::Finished => None,
    }
}
