//! Read-only questions about the replicated state.
//!
//! This file finds the work that is due, and lists schedules and backfills. The submodules answer the larger questions:
//! what becomes of a new firing ([`admission`]), which firing waits for which ([`blocking`]),
//! why work waits ([`hold`]), whether it gets done ([`health`]), what to run again after a failure ([`repair`]),
//! when a dependent schedule can start ([`start_estimate`]), which application runs a schedule ([`owner`]),
//! whether a worker can run it ([`worker`]), and which webhooks of a queue a node sends next ([`webhooks`]).

pub mod admission;
pub mod blocking;
pub mod health;
pub mod hold;
pub mod owner;
pub mod repair;
pub mod start_estimate;
pub mod webhooks;
pub mod worker;

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;

use self::worker::{Job, with_served};
use crate::model::backfill::Backfill;
use crate::model::definition::ScheduleName;
use crate::model::firing::{Firing, FiringId};
use crate::model::queue::Namespaces;
use crate::model::schedule::Schedule;
use crate::primitives::format::ReplayGate;
use crate::primitives::hash::mix;
use crate::primitives::id::{BackfillId, ScheduleUid};
use crate::primitives::time::Timestamp;
use crate::state::MachineState;
use crate::state::due::{Consumer, HostKey, LOGGED_HANDLERS, Served, WorkerRef};

/// Returns when the next tick has something to decide.
pub fn next_due(state: &MachineState) -> Option<Timestamp> {
    // Follow-ups are due at once.
    if state.follow_ups().next().is_some() {
        return Some(state.clock());
    }
    state.due().next_tick().into_iter().chain(state.joins().next_check().map(|(at, ..)| at)).min()
}

/// Returns when the next firing is ready for a node to send. Reads one firing per host.
pub fn next_work(state: &MachineState) -> Option<Timestamp> {
    let queues = state.due().queued().webhook_queues_from("");
    let queued =
        queues.filter_map(|name| opens_at(state, name, webhooks::ready_at(state, name)?, state.clock()));
    queued.chain(state.due().sends().first_at()).min()
}

/// Returns how many further leases the pause and the `max_in_flight` of a queue allow.
pub fn free_slots(state: &MachineState, name: &str) -> u32 {
    state.queue(name).map_or(u32::MAX, |queue| queue.free_slots(state.due().queued().counts(name).leased))
}

/// Returns how many leases a queue can grant at `now`.
pub fn available_leases(state: &MachineState, name: &str, now: Timestamp) -> u32 {
    free_slots(state, name).min(state.queue(name).map_or(u32::MAX, |queue| queue.available_tokens(now)))
}

/// Returns the firings that nodes can send now, the longest waiting first, regardless of the limits of queues. It
/// iterates over all firings, so it is only for tests.
pub fn work_now(state: &MachineState, now: Timestamp) -> Vec<&Arc<Firing>> {
    let sent_by_nodes = state.live_firings().filter(|firing| firing.definition.target.host().is_some());
    let waiting = sent_by_nodes.filter_map(|firing| Some((firing.ready_at()?, firing.id)));
    let mut work: Vec<_> = waiting.filter(|(at, _)| *at <= now).collect();
    work.sort_unstable();
    work.into_iter().filter_map(|(_, id)| state.firing(id)).collect()
}

/// The worker that asks for firings, and the namespaces that it serves.
pub type Taker<'a> = (WorkerRef<'a>, &'a Namespaces);

/// Returns the firing of a queue that a worker leases next, without the pause and the limits of the queue.
pub(crate) fn next_in_queue(
    state: &MachineState,
    name: &Arc<str>,
    taker: Taker<'_>,
    now: Timestamp,
    flood: usize,
) -> Option<FiringId> {
    with_served(state, name, Some(taker), now, |served| {
        state.due().queued().next_ready(name, Consumer::Worker(taker.0), now, flood, served)
    })
}

/// Returns how many timers must wait in a queue for the other firings to come first, in a log entry that has granted `leases`.
///
/// They come first for every second lease. The time decides who begins, so that this also holds when each entry grants a
/// single lease. A rate can space those at even intervals, so its time is hashed.
pub(crate) fn timer_flood(state: &MachineState, queue: &str, now: Timestamp, leases: usize) -> usize {
    let millis = now.as_millis() as u64;
    let has_rate = || state.queue(queue).is_some_and(|queue| queue.settings.rate.is_some());
    let start = if state.has(ReplayGate::SharedQueues) && has_rate() { mix(millis) } else { millis };
    let prefers_others = start.is_multiple_of(2) == leases.is_multiple_of(2);
    if state.has(ReplayGate::TimerFloodFairness) && prefers_others {
        state.capacities().queued_timers
    } else {
        usize::MAX
    }
}

/// The maximum number of firings that [`ready_for`] reads.
const READY_READ: usize = 1_000;

/// Returns the firing that a worker leases next, and about how many are ready for it.
pub fn ready_for<'a>(
    state: &'a MachineState,
    name: &Arc<str>,
    taker: Taker<'_>,
    now: Timestamp,
) -> Option<(&'a Arc<Firing>, usize)> {
    let next = state.firing(next_in_queue(state, name, taker, now, usize::MAX)?)?;
    let queued = state.due().queued();
    let count = with_served(state, name, Some(taker), now, |served| {
        queued.count_ready(name, taker.0, now, served, READY_READ)
    });
    Some((next, count.unwrap_or(queued.counts(name).waiting as usize)))
}

/// Returns when a firing of a queue can be leased, by this worker or by any. `None` if that first needs a change of the
/// state, or the end of the time in which the firings avoid the worker.
pub fn queue_opens_at(
    state: &MachineState,
    name: &Arc<str>,
    taker: Option<Taker<'_>>,
    now: Timestamp,
) -> Option<Timestamp> {
    if taker.is_some_and(|taker| worker::is_paused(state, name, taker)) {
        return None;
    }
    let worker = taker.map(|(worker, _)| worker);
    let at = with_served(state, name, taker, now, |served| {
        state.due().queued().next_ready_at(name, worker, served)
    });
    let webhook_at = if taker.is_none() { webhooks::ready_at(state, name) } else { None };
    opens_at(state, name, at.into_iter().chain(webhook_at).min()?, now)
}

/// Returns when the limits of a queue allow a lease on a firing that is ready at `ready_at`. `None` if it is paused or full.
fn opens_at(state: &MachineState, name: &str, ready_at: Timestamp, now: Timestamp) -> Option<Timestamp> {
    let next_token = state.queue(name).and_then(|queue| queue.next_available_at(now));
    (free_slots(state, name) > 0).then(|| next_token.unwrap_or(now).max(ready_at))
}

/// Returns from when on the first firing of a queue can start, without its pause and its limits.
pub fn queue_ready_at(state: &MachineState, name: &Arc<str>) -> Option<Timestamp> {
    let at = state.due().queued().next_ready_at(name, None, Served::ALL);
    at.into_iter().chain(state.due().queued().oldest_webhook(name).map(|(at, _)| at)).min()
}

/// Returns the functions of a worker with the other names that its tasks have or had, sorted. `None` if there are none.
pub fn with_other_names(
    state: &MachineState,
    queue: &str,
    (worker, served): Taker<'_>,
) -> Option<Vec<Box<str>>> {
    let own = if state.has_former_names() { worker.handlers } else { &[] };
    let names = own.iter().flat_map(|handler| state.names_of_handler(queue, handler));
    let others = names.filter(|name| served.includes(name.namespace()) && !worker.has_handler(name.name()));
    let mut all: Vec<Box<str>> = others.map(|name| name.name().into()).collect();
    (!all.is_empty()).then(|| {
        all.extend_from_slice(own);
        all.sort_unstable();
        all.dedup();
        all
    })
}

/// Returns the functions of a worker whose firings it leases first, at most as many as fit into a log entry.
pub fn next_functions(
    state: &MachineState,
    queue: &Arc<str>,
    taker: Taker<'_>,
    now: Timestamp,
) -> Vec<Box<str>> {
    let firings = with_served(state, queue, Some(taker), now, |served| {
        state.due().queued().firsts_of_functions(queue, taker.0, now, served).collect::<Vec<_>>()
    });
    let mut seen = BTreeSet::new();
    let functions =
        firings.into_iter().filter_map(|id| function_of(state, id)).filter(|name| seen.insert(*name));
    functions.take(LOGGED_HANDLERS).map(Into::into).collect()
}

/// Returns the handler of a firing, or else the name of its schedule.
pub fn function_of(state: &MachineState, id: FiringId) -> Option<&str> {
    Job::of_firing(state, state.firing(id)?).function()
}

/// What keeps workers and nodes from leasing the firings of a definition, although they may be there.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum QueueLimit {
    /// The queue is paused.
    Paused,
    /// It has reached this `max_in_flight`.
    InFlight(u32),
    /// Its rate allows the next lease at this time.
    Rate(Timestamp),
    /// It runs as many firings with this concurrency key as it allows.
    Key,
    /// The host of the webhook has asked it to wait until this time.
    Throttled(Timestamp),
    /// It is not for the namespace of the webhook.
    Namespace,
}

/// Returns the pause or the limit of a queue that holds a job. Of several, it returns the one that tends to last longest.
pub fn queue_limit(state: &MachineState, job: Job<'_>, now: Timestamp) -> Option<QueueLimit> {
    let name = job.definition.target.limiting_queue()?;
    let own = own_limit(state, job, now);
    let Some(queue) = state.queue(name) else { return own };
    if queue.paused.is_some() {
        return Some(QueueLimit::Paused);
    }
    if matches!(own, Some(QueueLimit::Namespace | QueueLimit::Throttled(_))) {
        return own;
    }
    let is_full = |max: &u32| state.due().queued().counts(name).leased >= *max;
    (queue.settings.max_in_flight.filter(is_full).map(QueueLimit::InFlight))
        .or_else(|| queue.next_available_at(now).map(QueueLimit::Rate))
        .or(own)
}

/// Returns the limit that holds a job while its queue starts others. For a worker, [`worker::can_run`] checks the namespace.
pub(crate) fn own_limit(state: &MachineState, job: Job<'_>, now: Timestamp) -> Option<QueueLimit> {
    let name = job.definition.target.limiting_queue()?;
    if let Some(((webhook, _), schedule)) = job.definition.target.queued_webhook().zip(job.schedule) {
        match webhooks::opens_at(state, name, &HostKey::new(schedule.name.namespace(), webhook)) {
            None => return Some(QueueLimit::Namespace),
            Some(until) if until > now => return Some(QueueLimit::Throttled(until)),
            Some(_) if !state.has(ReplayGate::SharedQueues) => return None,
            Some(_) => {}
        }
    }
    let key = job.definition.concurrency_key.as_ref()?;
    (!state.due().queued().has_room(name, key)).then_some(QueueLimit::Key)
}

/// The maximum number of firings of a schedule that [`longest_waiting`] reads.
const WAITING_READ: usize = 1_000;

/// Returns the firing of a schedule that has been ready in its queue for the longest time, and since when.
pub fn longest_waiting<'a>(
    state: &'a MachineState,
    schedule: &Schedule,
    now: Timestamp,
) -> Option<(Timestamp, &'a Arc<Firing>)> {
    // Most schedules have no unfinished firing, so this rarely searches.
    if schedule.unfinished == schedule.held {
        return None;
    }
    let firings = state.live_firings_of(schedule.uid).take(WAITING_READ);
    let queued = firings.filter(|firing| firing.definition.target.queue().is_some());
    let ready = queued.filter_map(|firing| Some((firing.ready_at().filter(|at| *at <= now)?, firing)));
    ready.min_by_key(|(at, _)| *at)
}

/// Returns since when no worker has taken the firings of a schedule. Those that `catch_up` has skipped count.
pub fn waiting_since(state: &MachineState, schedule: &Schedule, now: Timestamp) -> Option<Timestamp> {
    let ready = longest_waiting(state, schedule, now).map(|(at, _)| at);
    if schedule.definition.target.host().is_some() {
        return ready;
    }
    ready.into_iter().chain(state.roster().missed_since(schedule.uid)).min()
}

/// Returns up to `limit` schedules of a namespace (or of all) after `after`, in the order of their names.
pub fn page(
    state: &MachineState,
    namespace: Option<&str>,
    after: Option<&ScheduleName>,
    limit: usize,
) -> Vec<Arc<Schedule>> {
    let start = match (after, namespace) {
        (Some(after), _) => Bound::Excluded(after.clone()),
        (None, Some(namespace)) => {
            ScheduleName::namespace_start(namespace).map_or(Bound::Unbounded, Bound::Included)
        }
        (None, None) => Bound::Unbounded,
    };
    state
        .by_name(start)
        .take_while(|schedule| namespace.is_none_or(|namespace| schedule.name.namespace() == namespace))
        .take(limit)
        .cloned()
        .collect()
}

/// Returns when a backfill can take its next step.
pub fn next_backfill(state: &MachineState) -> Option<Timestamp> {
    state.due().backfills().next().map(|(at, _)| at)
}

/// Returns the running backfill of a schedule, if there is one.
pub fn running_backfill(state: &MachineState, uid: ScheduleUid) -> Option<&Arc<Backfill>> {
    state.backfills().find(|backfill| backfill.uid == uid && backfill.is_running())
}

/// Returns up to `limit` backfills before `before`, the newest first. `name` limits them to schedules of that
/// name.
pub fn page_backfills(
    state: &MachineState,
    name: Option<&ScheduleName>,
    before: Option<BackfillId>,
    limit: usize,
) -> Vec<Arc<Backfill>> {
    state
        .backfills()
        .rev()
        .filter(|backfill| before.is_none_or(|before| backfill.id < before))
        .filter(|backfill| name.is_none_or(|name| backfill.name == *name))
        .take(limit)
        .cloned()
        .collect()
}
