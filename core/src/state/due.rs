//! Indexes that order schedules, leases and firings by the time at which they are due.
//!
//! They are derived from the state, so snapshots contain nothing of them but the [`Turns`] of queues.
//! [`crate::machine::invariant`] rebuilds and
//! compares them. No schedule has an async task of its own: the leader's tick reads the earliest entries, also for
//! retries, lease ends and pauses.

mod queued;
mod round_robin;
mod sends;

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use smol_str::SmolStr;

use crate::model::attempt::Holder;
use crate::model::backfill::Backfill;
use crate::model::definition::{QueueTarget, Webhook};
use crate::model::firing::{ConcurrencyGroup, Firing, FiringId, FiringKind, Line, Lock, Phase, Position};
use crate::model::queue::QueueSettings;
use crate::model::schedule::{Schedule, ScheduleState};
use crate::model::secret::Secret;
use crate::primitives::format::{FormatVersion, Gate, ReplayGate};
use crate::primitives::id::{BackfillId, LogIndex, RerunNumber, ScheduleUid};
use crate::primitives::time::Timestamp;
use queued::{FiringRoute, QueueKey, Requirement};

pub use queued::{Consumer, Counts, HostKey, LOGGED_HANDLERS, QueueIndex, Served, WorkerRef};
pub use round_robin::{RouteFilter, Turn, Turns};
pub use sends::{DispatchIndex, HostIndex, WaitingCounts};

/// No firing has a lower id.
const FIRST: FiringId =
    FiringId { uid: ScheduleUid(0), scheduled_at: Timestamp::from_millis(i64::MIN), run: RerunNumber(0) };

/// No firing has an earlier position.
const FRONT: Position = (FIRST.scheduled_at, LogIndex(0), FIRST.scheduled_at, FIRST);

type Schedules = OrdMap<ScheduleUid, Arc<Schedule>>;

/// What an unblocked firing means for the others of its concurrency key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Standing {
    Running,
    /// It has a claim, and can start at this time.
    Due(Timestamp),
    /// It blocks no firing with a claim. Older format versions depend on the order of the ids, so their firings are all here.
    Passive,
    /// It has yielded the lock of format version 11.
    Yielded,
}

/// The due indexes. They are separate, so that an entry of a schedule takes only 16 bytes. A long backlog of
/// firings does not slow down ticks.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DueIndex {
    /// For ticks: when a schedule has something to decide. Depending on its state, this is its next scheduled
    /// time or the end of its pause.
    schedules: OrdSet<(Timestamp, ScheduleUid)>,
    /// For ticks: when a lease ends.
    leases: OrdSet<(Timestamp, FiringId)>,
    /// For ticks: when a firing without a running attempt times out or loses its reservation, or a running one is slow.
    deadlines: OrdSet<(Timestamp, FiringId)>,
    /// For ticks: when the [open period](Firing::open_period) of a firing ends.
    open_periods: OrdSet<(Timestamp, FiringId)>,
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
    /// For dispatchers: the firings that nodes send and that are in no queue.
    sends: DispatchIndex,
    /// For workers and dispatchers: firings in queues.
    queued: QueueIndex,
    /// The numbers of waiting webhooks in queues, by schedule, queue and host.
    queued_webhooks: OrdMap<(ScheduleUid, Arc<str>, SmolStr), WaitingCounts>,
    /// Whether webhooks count towards the limits of their key and their namespace in a queue (`ReplayGate::SharedQueues`).
    shares_limits: bool,
    /// Whether firings have claims (`Gate::ExclusiveRuns`).
    has_claims: bool,
    /// Whether jobs other than commands can need admission (`Gate::QueueAdmission`).
    restricts_all: bool,
    /// Firings that are blocked by earlier ones, in the order in which they are released.
    blocked: OrdSet<(ConcurrencyGroup, Line, Position)>,
    /// The number of blocked firings that each schedule has in each group.
    blocked_groups: OrdMap<(ScheduleUid, ConcurrencyGroup), u32>,
    /// Unfinished, unblocked firings of schedules with a concurrency key.
    keyed: OrdSet<(Arc<str>, Standing, FiringId)>,
    /// Unfinished firings that are only for one worker.
    by_machine: OrdSet<(ScheduleUid, Arc<str>, FiringId)>,
    /// The number of timers of each schedule that are being retried.
    retried_timers: OrdMap<ScheduleUid, u32>,
    /// For workers: their running firings that [may have crashed a worker](Firing::is_suspect) before.
    suspects: OrdSet<(Arc<str>, FiringId)>,
    /// For the leader: when each backfill can create more firings.
    backfills: OrdSet<(Timestamp, BackfillId)>,
}

impl DueIndex {
    /// Creates an index without entries, for a state with this format and these turns.
    pub(crate) fn new(format: FormatVersion, turns: OrdMap<Arc<str>, Turns>) -> Self {
        let mut index = Self { queued: QueueIndex::with_turns(turns), ..Self::default() };
        index.set_format(format);
        index
    }

    /// Sets the format of the state. The index must not contain a firing whose entries depend on the change.
    pub(crate) fn set_format(&mut self, format: FormatVersion) {
        self.shares_limits = format.has(ReplayGate::SharedQueues);
        self.has_claims = format.has(Gate::ExclusiveRuns);
        self.restricts_all = format.has(Gate::QueueAdmission);
    }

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
        self.count_retried_timer(firing, 1);
        if let Some(at) = deadline_of(firing) {
            self.deadlines.insert((at, id));
        }
        if let Some(until) = wait_of(firing) {
            self.waits.insert((until, id));
        }
        self.open_periods.extend(open_period_entry(firing));
        self.by_machine.extend(machine_entry(firing));
        match &firing.phase {
            Phase::Blocked => {
                self.blocked.insert(self.blocked_entry(firing));
                self.count_blocked(firing, 1);
                return;
            }
            Phase::Running(lease) => {
                self.leases.insert((lease.until, id));
                self.suspects.extend(suspect_of(firing));
                if let Some(queue) = firing.definition.target.limiting_queue() {
                    self.queued.enter_leased(queue, self.key_in_queue(firing));
                }
            }
            // Its schedule is paused, so workers and dispatchers must not find it. A freeze sets a later start instead.
            Phase::Waiting { .. } | Phase::Ready if firing.is_on_hold.0 => {}
            Phase::Waiting { .. } | Phase::Ready => {
                let at = earliest_start(firing);
                if let Some(key) = self.queue_key(firing, schedules) {
                    self.queued.enter_waiting(key, at, id);
                    self.count_queued_webhook(firing, 1);
                } else if let Some((host, _)) = firing.definition.target.host() {
                    self.sends.enter((namespace_of(id, schedules), host), at, id, firing.kind);
                }
            }
        }
        self.keyed.extend(self.keyed_entry(firing));
    }

    /// Removes a firing. Its state must be the same as when it was added.
    pub(crate) fn leave_firing(&mut self, firing: &Firing, schedules: &Schedules) {
        let id = firing.id;
        self.count_retried_timer(firing, -1);
        if let Some(at) = deadline_of(firing) {
            self.deadlines.remove(&(at, id));
        }
        if let Some(until) = wait_of(firing) {
            self.waits.remove(&(until, id));
        }
        open_period_entry(firing).iter().for_each(|entry| _ = self.open_periods.remove(entry));
        machine_entry(firing).iter().for_each(|entry| _ = self.by_machine.remove(entry));
        match &firing.phase {
            Phase::Blocked => {
                self.blocked.remove(&self.blocked_entry(firing));
                self.count_blocked(firing, -1);
                return;
            }
            Phase::Running(lease) => {
                self.leases.remove(&(lease.until, id));
                suspect_of(firing).iter().for_each(|suspect| _ = self.suspects.remove(suspect));
                if let Some(queue) = firing.definition.target.limiting_queue() {
                    self.queued.leave_leased(queue, self.key_in_queue(firing));
                }
            }
            Phase::Waiting { .. } | Phase::Ready if firing.is_on_hold.0 => {}
            Phase::Waiting { .. } | Phase::Ready => {
                let at = earliest_start(firing);
                if let Some(key) = self.queue_key(firing, schedules) {
                    self.queued.leave_waiting(key, at, id);
                    self.count_queued_webhook(firing, -1);
                } else if let Some((host, _)) = firing.definition.target.host() {
                    self.sends.leave((namespace_of(id, schedules), host), at, id, firing.kind);
                }
            }
        }
        self.keyed_entry(firing).iter().for_each(|entry| _ = self.keyed.remove(entry));
    }

    fn keyed_entry(&self, firing: &Firing) -> Option<(Arc<str>, Standing, FiringId)> {
        let key = firing.definition.concurrency_key.clone()?;
        let standing = match firing.ready_at() {
            _ if firing.lock.0 == Lock::Yielded => Standing::Yielded,
            _ if self.has_claims && firing.lease().is_some() => Standing::Running,
            Some(at) if firing.claim.0.is_some() && firing.worker.is_none() => Standing::Due(at),
            Some(_) | None => Standing::Passive,
        };
        Some((key, standing, firing.id))
    }

    fn blocked_entry(&self, firing: &Firing) -> (ConcurrencyGroup, Line, Position) {
        let position @ (since, index, _, id) = firing.position();
        match self.has_claims {
            true => (firing.waits_in(), firing.line(), position),
            false => (firing.concurrency_group(), firing.line(), (since, index, Timestamp::EPOCH, id)),
        }
    }

    fn count_blocked(&mut self, firing: &Firing, by: i32) {
        let key = (firing.id.uid, self.blocked_entry(firing).0);
        match self.blocked_groups.get(&key).copied().unwrap_or(0).strict_add_signed(by) {
            0 => self.blocked_groups.remove(&key),
            count => self.blocked_groups.insert(key, count),
        };
    }

    fn count_retried_timer(&mut self, firing: &Firing, by: i32) {
        if firing.is_retried_timer() {
            match self.retried_timers(firing.id.uid).strict_add_signed(by) {
                0 => self.retried_timers.remove(&firing.id.uid),
                count => self.retried_timers.insert(firing.id.uid, count),
            };
        }
    }

    /// Returns the number of timers of a schedule that are being retried.
    pub(crate) fn retried_timers(&self, uid: ScheduleUid) -> u32 {
        self.retried_timers.get(&uid).copied().unwrap_or(0)
    }

    /// Returns what decides where a waiting firing is in its queue. `None` if it is in none.
    fn queue_key(&self, firing: &Firing, schedules: &Schedules) -> Option<QueueKey> {
        let target = &firing.definition.target;
        let queue = target.limiting_queue()?.clone();
        let schedule = schedules.get(&firing.id.uid).map(|schedule| schedule.name.clone());
        let (priority, requirement, host) = match target.queued_webhook() {
            Some((webhook, _)) => {
                let host = HostKey::new(schedule.as_ref().map_or("", |name| name.namespace()), webhook);
                (webhook.priority.0, Some(Requirement::Node), Some(Arc::new(host)))
            }
            None => {
                target.queue_target().map(|target| (target.priority, requirement_of(firing, target), None))?
            }
        };
        Some(QueueKey {
            queue,
            key: self.key_in_queue(firing).cloned(),
            priority,
            group: requirement.map(Arc::new),
            route: FiringRoute { schedule, host },
            counts_in_namespace: firing.timer.0.is_none() && self.has_all_limits(firing),
            is_restricted: firing.definition.is_restricted()
                && (self.restricts_all || firing.definition.target.command().is_some()),
        })
    }

    /// Returns the concurrency key for which a firing counts in its queue.
    fn key_in_queue<'a>(&self, firing: &'a Firing) -> Option<&'a Arc<str>> {
        if self.has_all_limits(firing) { firing.definition.concurrency_key.as_ref() } else { None }
    }

    fn has_all_limits(&self, firing: &Firing) -> bool {
        self.shares_limits || firing.definition.target.queue().is_some()
    }

    fn count_queued_webhook(&mut self, firing: &Firing, by: i32) {
        let Some((webhook, queue)) = firing.definition.target.queued_webhook() else { return };
        let key = (firing.id.uid, queue.clone(), SmolStr::from(webhook.host()));
        let counts = self.queued_webhooks.entry(key.clone()).or_default();
        counts.all = counts.all.strict_add_signed(by);
        if firing.kind == FiringKind::Scheduled {
            counts.scheduled = counts.scheduled.strict_add_signed(by);
        }
        if counts.all == 0 {
            self.queued_webhooks.remove(&key);
        }
    }

    /// Changes a copy of the queues as the lease of a waiting firing would.
    pub(crate) fn assume_lease(
        &self,
        copy: &mut QueueIndex,
        firing: &Firing,
        schedules: &Schedules,
        turn: Turn,
    ) {
        let Some(key) = self.queue_key(firing, schedules) else { return };
        let queue = key.queue.clone();
        copy.leave_waiting(key, earliest_start(firing), firing.id);
        copy.enter_leased(&queue, self.key_in_queue(firing));
        copy.record_turn(firing, namespace_of(firing.id, schedules), turn);
    }

    /// Records that a firing has got a lease, so that the other namespaces and schedules of its queue come next.
    pub(crate) fn record_turn(&mut self, firing: &Firing, schedules: &Schedules, turn: Turn) {
        if firing.definition.target.limiting_queue().is_some() {
            self.queued.record_turn(firing, namespace_of(firing.id, schedules), turn);
        }
    }

    /// Forgets the turn of a schedule that has `finished` its firings in a queue, and all turns if the queue is empty.
    pub(crate) fn forget_turns(&mut self, queue: &Arc<str>, finished: Option<ScheduleUid>) {
        self.queued.forget_turns(queue, finished);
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

    /// Sets the limit for each key and the order of a queue. If the order changes, the index must not contain its firings.
    pub(crate) fn configure_queue(&mut self, queue: &Arc<str>, settings: &QueueSettings) {
        self.queued.set_limit_per_key(queue, settings.max_in_flight_per_key);
        self.queued.set_order(queue, settings.order.0);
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
        let open_period = self.open_periods.get_min().map(|(at, _)| *at);
        [schedule, lease, deadline, open_period, secret, success, timer].into_iter().flatten().min()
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

    /// Returns the blocked firings of a concurrency group, line by line.
    pub fn blocked_in<'a>(&'a self, group: &'a ConcurrencyGroup) -> impl Iterator<Item = FiringId> + 'a {
        let from_group = self.blocked.range((group.clone(), Line::Strict, FRONT)..);
        from_group.take_while(move |(other, ..)| other == group).map(|(.., (.., id))| *id)
    }

    /// Returns the first firing of a line, or the next one `after` a position.
    pub(crate) fn next_blocked(
        &self,
        group: &ConcurrencyGroup,
        line: Line,
        after: Option<Position>,
    ) -> Option<Position> {
        use std::ops::Bound::{Excluded, Unbounded};
        let from = Excluded((group.clone(), line, after.unwrap_or(FRONT)));
        let (next_group, next_line, position) = self.blocked.range((from, Unbounded)).next()?;
        (next_group == group && *next_line == line).then_some(*position)
    }

    /// Returns the groups in which a schedule has blocked firings, those of machines last.
    pub(crate) fn blocked_groups_of(&self, uid: ScheduleUid) -> impl Iterator<Item = &ConcurrencyGroup> {
        let from_schedule = self.blocked_groups.range((uid, ConcurrencyGroup::Own(ScheduleUid(0)))..);
        from_schedule.take_while(move |((other, _), _)| *other == uid).map(|((_, group), _)| group)
    }

    /// Returns the firings that a freeze with this end can hold.
    pub(crate) fn waiting_until(&self, until: Timestamp) -> impl Iterator<Item = FiringId> {
        self.waits.range((until, FIRST)..).take_while(move |(at, _)| *at == until).map(|(_, id)| *id)
    }

    /// Returns the firings of a schedule that are only for this worker.
    pub(crate) fn on_machine(&self, uid: ScheduleUid, worker: Arc<str>) -> impl Iterator<Item = FiringId> {
        let entries = self.by_machine.range((uid, worker.clone(), FIRST)..);
        entries.take_while(move |(own, name, _)| *own == uid && *name == worker).map(|(.., id)| *id)
    }

    /// Returns the firings that have an [open period](Firing::open_period) by its end, the earliest first.
    pub(crate) fn open_periods(&self) -> impl Iterator<Item = (Timestamp, FiringId)> + '_ {
        self.open_periods.iter().copied()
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
        let from_key = self.keyed.range((key.clone(), Standing::Running, FIRST)..);
        from_key.take_while(move |(other, ..)| other == key).map(|(.., id)| *id)
    }

    /// Returns the firings of a key that can block one with a claim: the running ones, and then those with a claim that are due.
    pub(crate) fn contenders(&self, key: &Arc<str>, now: Timestamp) -> impl Iterator<Item = FiringId> {
        self.keyed_before(key, Standing::Due(now.next_millis()))
    }

    /// Returns the firings that hold the lock of a key in format version 11.
    pub(crate) fn key_holders(&self, key: &Arc<str>) -> impl Iterator<Item = FiringId> {
        self.keyed_before(key, Standing::Yielded)
    }

    fn keyed_before(&self, key: &Arc<str>, end: Standing) -> impl Iterator<Item = FiringId> {
        self.keyed
            .range((key.clone(), Standing::Running, FIRST)..(key.clone(), end, FIRST))
            .map(|(.., id)| *id)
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

    /// Returns the numbers of firings of a schedule that wait for the host of a webhook, in its queue if it has one.
    pub fn unsent_of(&self, schedule: &Schedule, webhook: &Webhook) -> WaitingCounts {
        let Some(queue) = &webhook.queue.0 else { return self.sends.length(webhook.host(), schedule) };
        let key = (schedule.uid, queue.clone(), SmolStr::from(webhook.host()));
        self.queued_webhooks.get(&key).copied().unwrap_or_default()
    }

    /// Returns the number of firings that wait for a node to send them, to one host or to any. Reads every schedule that has
    /// such a firing in a queue.
    pub fn unsent(&self, host: Option<&str>) -> u64 {
        let queued =
            self.queued_webhooks.iter().filter(|((_, _, own), _)| host.is_none_or(|host| own == host));
        let others = host.map_or_else(|| self.sends.count() as u64, |host| self.sends.waiting_for(host));
        others + queued.map(|(_, counts)| u64::from(counts.all)).sum::<u64>()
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

fn open_period_entry(firing: &Firing) -> Option<(Timestamp, FiringId)> {
    Some((firing.open_period()?.until, firing.id))
}

fn machine_entry(firing: &Firing) -> Option<(ScheduleUid, Arc<str>, FiringId)> {
    Some((firing.id.uid, firing.worker.as_deref()?.clone(), firing.id))
}

fn earliest_start(firing: &Firing) -> Timestamp {
    match firing.phase {
        Phase::Waiting { until } => until,
        _ => firing.queued_since(),
    }
}

/// Returns when a firing without a running attempt times out, or when a running attempt is slow.
fn deadline_of(firing: &Firing) -> Option<Timestamp> {
    // `begin_by` is the limit for the start of the next attempt, and never later than the deadline of the whole firing.
    // A firing of a paused schedule (`is_on_hold`) is not allowed to start, so only the deadline applies to it.
    let at = if firing.is_on_hold.0 { firing.deadline() } else { firing.begin_by };
    let at = at.min(firing.reserved_until().unwrap_or(Timestamp::NEVER));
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
