//! Chooses the webhooks of a queue that a node sends next.
//!
//! A worker's firings are chosen when its request is applied. A node chooses before it asks, because only it knows its free
//! permits and its circuit breakers, and because it must know which leases to look for if the reply is lost. Both ask
//! [`QueueIndex::next_ready`], and `apply` checks the limits again.

use std::sync::Arc;

use super::Taker;
use super::worker::with_served;
use crate::model::firing::{Firing, FiringId};
use crate::primitives::format::ReplayGate;
use crate::primitives::id::ScheduleUid;
use crate::primitives::time::Timestamp;
use crate::state::MachineState;
use crate::state::due::{Consumer, HostKey, QueueIndex, RouteFilter, Served, Turn};

/// The webhooks of one queue, in the order in which a log entry would lease them, and as many as its limits allow.
pub struct WebhookBatch<'a> {
    state: &'a MachineState,
    queue: &'a Arc<str>,
    now: Timestamp,
    /// A copy of the index, in which the chosen firings have their leases.
    index: QueueIndex,
    /// The last chosen firing. The copy is changed only if another one is wanted.
    last: Option<&'a Firing>,
    chosen: u32,
    allowed: u32,
}

impl<'a> WebhookBatch<'a> {
    pub fn new(state: &'a MachineState, queue: &'a Arc<str>, now: Timestamp) -> Self {
        // No turn is later than the time of the state.
        let now = now.max(state.clock());
        let allowed = super::available_leases(state, queue, now);
        Self { state, queue, now, index: state.due().queued().clone(), last: None, chosen: 0, allowed }
    }

    /// Returns the next firing and its host, for a node that has permits for some hosts and schedules, and skips some firings.
    pub fn next(
        &mut self,
        routes: RouteFilter<'_>,
        has_permit: &dyn Fn(ScheduleUid) -> bool,
        skips: &dyn Fn(FiringId) -> bool,
    ) -> Option<(HostKey, FiringId)> {
        let Self { state, queue, now, .. } = *self;
        if self.chosen >= self.allowed {
            return None;
        }
        if let Some(last) = self.last.take() {
            // After all leases that the state has.
            let turn = Turn { at: now, sequence: u64::MAX / 2 + u64::from(self.chosen) };
            state.due().assume_lease(&mut self.index, last, &state.schedules, turn);
        }
        let is_open =
            |host: &HostKey| opens_at(state, queue, host).is_some_and(|at| at <= now) && (routes.host)(host);
        let flood = super::timer_flood(state, queue, now, self.chosen as usize);
        let served = Served { accepts: &|id| has_permit(id.uid), avoids: skips, ..Served::ALL };
        let id = self.index.next_ready(
            queue,
            Consumer::Node(RouteFilter { host: &is_open, ..routes }),
            now,
            flood,
            served,
        )?;
        self.chosen += 1;
        self.last = state.firing(id).map(|firing| &**firing);
        Some((host_of(state, id)?, id))
    }
}

fn host_of(state: &MachineState, id: FiringId) -> Option<HostKey> {
    let (webhook, _) = state.firing(id)?.definition.target.queued_webhook()?;
    Some(HostKey::new(state.schedule(id.uid)?.name.namespace(), webhook))
}

/// Returns a webhook that is ready at `now`, and has a higher priority than the firing that a worker leases next. Does not consider
/// the limits of the queue.
pub fn ahead_of_worker(
    state: &MachineState,
    queue: &Arc<str>,
    taker: Taker<'_>,
    now: Timestamp,
) -> Option<FiringId> {
    // Most queues have no webhooks, and a batch copies the index.
    state.due().queued().oldest_webhook(queue)?;
    let mut batch = WebhookBatch { allowed: 1, ..WebhookBatch::new(state, queue, now) };
    let (_, webhook) = batch.next(RouteFilter::ALL, &|_| true, &|_| false)?;
    let own = super::next_in_queue(state, queue, taker, now, usize::MAX)?;
    (priority(state, webhook)? > priority(state, own)?).then_some(webhook)
}

/// Returns a firing that some worker could lease at `now`, and that has a higher priority than a webhook of its queue.
pub fn ahead_of_webhook(
    state: &MachineState,
    queue: &str,
    webhook: FiringId,
    now: Timestamp,
) -> Option<FiringId> {
    let other = with_served(state, queue, None, now, |served| {
        state.due().queued().first_for_workers(queue, now, served)
    })?;
    (priority(state, other)? > priority(state, webhook)?).then_some(other)
}

fn priority(state: &MachineState, id: FiringId) -> Option<i8> {
    let target = &state.firing(id)?.definition.target;
    target.queue_target().map(|it| it.priority).or_else(|| Some(target.queued_webhook()?.0.priority.0))
}

/// Returns from when on the first webhook of a queue can start, without its pause, its rate and its `max_in_flight`.
pub fn ready_at(state: &MachineState, queue: &str) -> Option<Timestamp> {
    let (at, oldest) = state.due().queued().oldest_webhook(queue)?;
    // The other hosts matter only while that of the oldest webhook is closed.
    if host_of(state, oldest).and_then(|host| opens_at(state, queue, &host)).is_some_and(|opens| opens <= at)
    {
        return Some(at);
    }
    let hosts = state.due().queued().webhook_hosts(queue);
    hosts.filter_map(|(host, at)| Some(opens_at(state, queue, host)?.max(at))).min()
}

/// Returns from when on a queue sends to a host. `None` if it is not for the namespace, or if the schedule was deleted.
pub(super) fn opens_at(state: &MachineState, queue: &str, host: &HostKey) -> Option<Timestamp> {
    let is_listed = state.queue(queue).is_none_or(|it| it.settings.namespaces.0.includes(&host.namespace));
    if !is_listed || host.namespace.is_empty() {
        return None;
    }
    let throttles = state.throttles();
    let is_shared = state.has(ReplayGate::CanonicalThrottles) && throttles.has_queue(queue);
    let shared = is_shared.then(|| throttles.until(queue, &host.canonical())).flatten();
    Some(throttles.until(queue, host).max(shared).unwrap_or(Timestamp::EPOCH))
}
