//! Limits how many webhook requests this node sends at once, in total and per host.
//!
//! Both limits are shared fairly between namespaces ([`Permits`]), and each namespace has its own circuit breakers. So
//! if the endpoints of one team hang, other teams can still send to the same host.
//!
//! A running request holds a [`RequestPermit`]. A run holds an [`InFlightGuard`] until its result is applied, so that
//! it is not started twice. Both are released on drop. The guard also has the signal to cancel the attempt
//! ([`super::cancellation`]). The state machine rejects a duplicate start anyway.

use parking_lot::{Mutex, MutexGuard};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use tokio::time::Instant;

use campanile_core::machine::Machine;
use campanile_core::model::definition::ScheduleName;
use campanile_core::model::firing::{Firing, FiringId};
use campanile_core::primitives::id::{AttemptNumber, ScheduleUid};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::query;
use campanile_core::query::webhooks::{self, WebhookBatch};
use campanile_core::state::due::{HostIndex, HostKey, RouteFilter};
use tokio::sync::Notify;
use tokio::sync::futures::OwnedNotified;

use super::affinity::{AffinityKey, Unanswered};
use super::breaker::{BreakerDecision, BreakerState, Breakers, Probe, RequestResult};
use super::cancellation::StopSignal;
use super::next_attempt;
use super::permits::Permits;
use crate::head_start::HeadStarts;

/// Maximum number of schedules of a namespace that one check visits: about a millisecond.
const MAX_SCANNED: usize = 4_096;
/// Maximum number of queues with ready webhooks that one check visits. The next one continues behind them.
const MAX_QUEUES: usize = 256;
/// Maximum number of runs without an applied result, as a multiple of the maximum number of requests. Above it, nothing
/// starts.
const MAX_UNSETTLED_FACTOR: usize = 4;

/// Limits on concurrent requests. A namespace or a schedule with no request in flight may exceed them by one, so that it
/// never starves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DispatchLimits {
    /// In total.
    pub in_flight: usize,
    /// To one host and port. One schedule gets at most half of them, so that a slow one delays only itself.
    pub per_host: usize,
}

/// The request limiter of one node.
#[derive(Debug)]
pub struct DispatchLimiter {
    limits: DispatchLimits,
    shared: Arc<SharedState>,
    head_starts: HeadStarts,
}

#[derive(Debug)]
struct SharedState {
    state: Mutex<LimiterState>,
    /// Notified when a permit or a guard is released.
    freed: Arc<Notify>,
}

#[derive(Debug, Default)]
struct LimiterState {
    permits: Permits,
    hosts: HashMap<Arc<str>, Permits>,
    guards: BTreeMap<FiringId, Arc<StopSignal>>,
    /// By namespace. A namespace is removed when it has no failing host.
    breakers: BTreeMap<Arc<str>, Breakers>,
    unanswered: Unanswered,
    /// The queue with which the next check begins.
    next_queue: Arc<str>,
}

/// The result of a check.
#[derive(Debug)]
pub(super) enum Selection {
    /// These runs can start.
    Found(Vec<ReadyFiring>),
    /// No run is waiting.
    Idle,
    /// Runs are waiting for a permit or a guard to be released.
    Saturated,
}

/// The runs that a check has found.
#[derive(Default)]
struct Candidates<'a> {
    candidates: Vec<Candidate<'a>>,
    /// True if a run had to be left out for lack of a permit.
    is_saturated: bool,
    /// Number of schedules of the current namespace that may still be visited.
    scan_budget: usize,
}

impl Candidates<'_> {
    /// Sorts the runs, the oldest first. Those of a queue keep its order.
    fn sort(&mut self) {
        self.candidates.sort_unstable_by_key(|found| (found.at, found.position, found.id));
    }
}

struct Candidate<'a> {
    /// Since when it waits. In a queue, since when any firing does.
    at: Timestamp,
    /// Its position in the order of its queue.
    position: usize,
    id: FiringId,
    route: Route<'a>,
}

/// A namespace, and a host that it sends to.
#[derive(Clone, Copy)]
struct Route<'a> {
    namespace: &'a Arc<str>,
    host: &'a Arc<str>,
}

fn routes_of<'a>(
    namespace: &'a Arc<str>,
    hosts: impl Iterator<Item = (&'a Arc<str>, &'a HostIndex)>,
) -> Vec<(Route<'a>, &'a HostIndex)> {
    hosts.map(|(host, waiting)| (Route { namespace, host }, waiting)).collect()
}

/// A run that can start, with its permit and its guard.
#[derive(Debug)]
pub(super) struct ReadyFiring {
    pub(super) firing: Arc<Firing>,
    pub(super) name: ScheduleName,
    pub(super) permit: RequestPermit,
    pub(super) guard: InFlightGuard,
}

/// Permit for one running request.
#[derive(Debug)]
pub(super) struct RequestPermit {
    shared: Arc<SharedState>,
    namespace: Arc<str>,
    host: Arc<str>,
    uid: ScheduleUid,
    probe: Option<Probe>,
    ended: RequestResult,
}

/// Prevents a run from being started twice on this node.
#[derive(Debug)]
pub(super) struct InFlightGuard {
    shared: Arc<SharedState>,
    firing: FiringId,
    signal: Arc<StopSignal>,
}

impl DispatchLimiter {
    /// Creates a limiter without running requests.
    pub fn new(limits: DispatchLimits) -> Self {
        let state = LimiterState { permits: Permits::new(limits.in_flight), ..LimiterState::default() };
        let shared = Arc::new(SharedState { state: Mutex::new(state), freed: Arc::default() });
        Self { limits, shared, head_starts: HeadStarts::default() }
    }

    /// Returns up to `max` runs that can start at `now`, with their permits: round robin across namespaces, and oldest
    /// first within each. `is_preferred` returns whether this node should send a schedule or a queue after the given waiting time.
    /// A run is skipped, without delaying others, if its host or schedule has no free permit, if the circuit is open,
    /// or if its queue is at a limit.
    pub(super) fn select_ready(
        &self,
        machine: &Machine,
        now: Timestamp,
        max: usize,
        is_preferred: impl Fn(AffinityKey, Span) -> bool,
    ) -> Selection {
        let mut state = self.shared.lock();
        let free = self.limits.in_flight.saturating_sub(state.permits.requests.taken());
        // Each namespace may start its first request above the limit. Those requests must not count against a further
        // namespace that needs the same exception.
        let above_limit = state.permits.requests.taken().saturating_sub(self.limits.in_flight);
        if state.guards.len() >= MAX_UNSETTLED_FACTOR * self.limits.in_flight + above_limit {
            let waits = query::next_work(machine).is_some_and(|at| at <= now);
            return if waits { Selection::Saturated } else { Selection::Idle };
        }
        let mut found = Candidates::default();
        let mut chosen = Vec::new();
        let first = std::mem::take(&mut state.next_queue);
        for queue in machine.due().queued().webhook_queues_from(&first) {
            if chosen.len() == MAX_QUEUES {
                (state.next_queue, found.is_saturated) = (queue.clone(), true);
                break;
            }
            if query::available_leases(machine, queue, now) == 0 {
                continue;
            }
            // One node sends the whole queue. If each took its own schedules, they would not keep its order.
            let ready_at = webhooks::ready_at(machine, queue);
            let Some(at) = ready_at
                .filter(|at| *at <= now && is_preferred(AffinityKey::of_queue(queue), now.since(*at)))
            else {
                continue;
            };
            let (firings, is_saturated) = self.choose_in_queue(&state, machine, queue, now, max);
            found.is_saturated |= is_saturated;
            chosen.push((at, firings));
        }
        for (at, firings) in &chosen {
            for (position, (HostKey { namespace, host }, id)) in firings.iter().enumerate() {
                found.candidates.push(Candidate {
                    at: *at,
                    position,
                    id: *id,
                    route: Route { namespace, host },
                });
            }
        }
        for (namespace, hosts) in machine.due().sends().namespaces() {
            let routes = routes_of(namespace, hosts);
            // Take this node's own schedules first. If every node helped the others while all are behind, they would
            // all request leases for the same oldest runs. This is decided for each namespace, so that the backlog of
            // one team does not keep this node from taking over the runs of another.
            let before = found.candidates.len();
            let is_own = |uid, _| is_preferred(AffinityKey::of_schedule(uid), Span::ZERO);
            self.collect(&state, machine, &routes, now, &is_own, &mut found);
            if found.candidates.len() == before {
                let takes_over = |uid, waited| is_preferred(AffinityKey::of_schedule(uid), waited);
                self.collect(&state, machine, &routes, now, &takes_over, &mut found);
            }
        }
        // A request for a lease would end an overdue run. Only the ticker knows whether a stall has earned it more time.
        found.candidates.retain(|it| machine.firing(it.id).is_some_and(|firing| firing.begin_by > now));
        found.sort();
        let wanted = found.candidates.len();
        let round_robin = state
            .permits
            .requests
            .round_robin(found.candidates.into_iter().map(|it| (&**it.route.namespace, it)));
        let acquired =
            round_robin.into_iter().filter_map(|(_, it)| self.acquire(&mut state, machine, it.id, it.route));
        let ready: Vec<ReadyFiring> = acquired.take(max).collect();
        found.is_saturated |= wanted > free.min(max);
        match (ready.is_empty(), found.is_saturated) {
            (false, _) => Selection::Found(ready),
            (true, true) => Selection::Saturated,
            (true, false) => Selection::Idle,
        }
    }

    /// Returns up to `max` runs of a queue in its order, and true if one was left out for lack of a permit.
    fn choose_in_queue(
        &self,
        state: &LimiterState,
        machine: &Machine,
        queue: &Arc<str>,
        now: Timestamp,
        max: usize,
    ) -> (Vec<(HostKey, FiringId)>, bool) {
        let mut batch = WebhookBatch::new(machine, queue, now);
        let mut chosen: Vec<(HostKey, FiringId)> = Vec::new();
        let mut by_host: BTreeMap<HostKey, usize> = BTreeMap::new();
        let mut by_namespace: BTreeMap<Arc<str>, usize> = BTreeMap::new();
        // The permits that each schedule has left. Its runs in a queue nearly always have one host.
        let by_schedule: RefCell<BTreeMap<ScheduleUid, usize>> = RefCell::default();
        let is_saturated = Cell::new(false);
        let check = |is_free: bool| {
            is_saturated.set(is_saturated.get() || !is_free);
            is_free
        };
        let has_permit = |uid| {
            let available = || {
                let Some(schedule) = machine.schedule(uid) else { return 0 };
                let host = schedule.definition.target.host().map_or("", |(host, _)| host);
                self.available_to_schedule(state, (schedule.name.namespace(), host), uid)
            };
            check(*by_schedule.borrow_mut().entry(uid).or_insert_with(available) > 0)
        };
        let skips = |id: FiringId| {
            if !check(!state.guards.contains_key(&id)) {
                return true;
            }
            let wait = state.unanswered.wait(id, || Some(machine.firing(id)?.attempt));
            wait > Span::ZERO
                && machine.firing(id).and_then(|it| it.ready_at()).is_some_and(|at| now.since(at) < wait)
        };
        let available = query::available_leases(machine, queue, now) as usize;
        while chosen.len() < max {
            let routes = RouteFilter {
                namespace: &|name| {
                    check(by_namespace.get(name).copied().unwrap_or(0) < state.permits.available(name))
                },
                host: &|key| {
                    let route = Route { namespace: &key.namespace, host: &key.host };
                    check(by_host.get(key).copied().unwrap_or(0) < self.sendable(state, route))
                },
            };
            let Some((key, id)) = batch.next(routes, &has_permit, &skips) else { break };
            if chosen.len() + 1 == available
                && let Some(job) = webhooks::ahead_of_webhook(machine, queue, id, now)
                && !self.head_starts.remaining(queue, job).is_zero()
            {
                break;
            }
            *by_namespace.entry(key.namespace.clone()).or_default() += 1;
            *by_host.entry(key.clone()).or_default() += 1;
            by_schedule.borrow_mut().entry(id.uid).and_modify(|left| *left -= 1);
            chosen.push((key, id));
        }
        (chosen, is_saturated.get())
    }

    /// Collects the runs of one namespace that can be sent now, host by host.
    fn collect<'a>(
        &self,
        state: &LimiterState,
        machine: &Machine,
        routes: &[(Route<'a>, &HostIndex)],
        now: Timestamp,
        sends: &impl Fn(ScheduleUid, Span) -> bool,
        found: &mut Candidates<'a>,
    ) {
        found.scan_budget = MAX_SCANNED;
        for &(route, waiting) in routes {
            if state.permits.available(route.namespace) == 0 {
                found.scan_budget = 0;
            }
            self.collect_for_host(state, machine, (route, waiting), now, sends, found);
            if found.scan_budget == 0 && found.is_saturated {
                break;
            }
        }
    }

    /// Returns how many more requests a namespace can have to a host, apart from its breaker.
    fn available_at(&self, state: &LimiterState, route: Route<'_>) -> usize {
        match state.hosts.get(route.host) {
            Some(host) => host.available(route.namespace),
            None => Permits::new(self.limits.per_host).available(route.namespace),
        }
    }

    /// Returns how many more requests a namespace can send to a host now.
    fn sendable(&self, state: &LimiterState, route: Route<'_>) -> usize {
        let allowed = state.breakers.get(route.namespace).map(|own| own.capacity(route.host, Instant::now()));
        self.available_at(state, route).min(allowed.unwrap_or(usize::MAX))
    }

    /// Returns how many more requests a schedule can have to a host.
    fn available_to_schedule(
        &self,
        state: &LimiterState,
        (namespace, host): (&str, &str),
        uid: ScheduleUid,
    ) -> usize {
        let unused = Permits::new(self.limits.per_host);
        let of_host = state.hosts.get(host).unwrap_or(&unused);
        let own = self.limits.per_host.div_ceil(2).saturating_sub(of_host.held_by(uid));
        own.min(of_host.available_to(namespace, uid)).min(state.permits.available_to(namespace, uid))
    }

    /// Collects the runs of a namespace for one host, as long as permits are free.
    fn collect_for_host<'a>(
        &self,
        state: &LimiterState,
        machine: &Machine,
        (route, waiting): (Route<'a>, &HostIndex),
        now: Timestamp,
        sends: &impl Fn(ScheduleUid, Span) -> bool,
        found: &mut Candidates<'a>,
    ) {
        let mut available = self.sendable(state, route);
        for (at, uid) in waiting.schedules().take_while(|(at, _)| *at <= now) {
            if available == 0 || found.scan_budget == 0 {
                found.is_saturated = true;
                return;
            }
            found.scan_budget -= 1;
            if !sends(uid, now.since(at)) {
                continue;
            }
            let max = self.available_to_schedule(state, (route.namespace, route.host), uid).min(available);
            if max == 0 {
                found.is_saturated = true;
                continue;
            }
            let ready = waiting.of_schedule(uid).take_while(|(at, _)| *at <= now);
            let ready = ready.filter(|(at, id)| {
                now.since(*at) >= state.unanswered.wait(*id, || Some(machine.firing(*id)?.attempt))
            });
            // Skip runs with a guard. The state machine already knows their result, and the guard is about to be
            // released. Guards are few, so only a short part of a long backlog is read.
            let is_guarded = |id: &FiringId| state.guards.contains_key(id);
            let mut free = ready.filter(|(_, id)| {
                found.is_saturated |= is_guarded(id);
                !is_guarded(id)
            });
            let before = found.candidates.len();
            found.candidates.extend(free.by_ref().take(max).map(|(at, id)| Candidate {
                at,
                position: 0,
                id,
                route,
            }));
            let more = free.next().is_some();
            drop(free);
            found.is_saturated |= more;
            available -= found.candidates.len() - before;
        }
    }

    /// Acquires a permit. Returns `None` if none is left, the circuit is open or the schedule was deleted.
    fn acquire(
        &self,
        state: &mut LimiterState,
        machine: &Machine,
        id: FiringId,
        route: Route<'_>,
    ) -> Option<ReadyFiring> {
        let Route { namespace, host } = route;
        if self.available_to_schedule(state, (namespace, host), id.uid) == 0 {
            return None;
        }
        let firing = machine.firing(id)?;
        // The run of a deleted schedule is about to be cancelled.
        let name = machine.schedule(id.uid)?.name.clone();
        // Check the breaker last, because it may reserve a probe.
        let probe = match state.breakers.get_mut(namespace).map(|own| own.may_send(host, Instant::now())) {
            Some(BreakerDecision::RetryAt(_)) => return None,
            decision => decision.and_then(BreakerDecision::probe),
        };
        state.permits.acquire(namespace, id.uid);
        let of_host = state.hosts.entry(host.clone()).or_insert_with(|| Permits::new(self.limits.per_host));
        of_host.acquire(namespace, id.uid);
        let signal = Arc::new(StopSignal::new(next_attempt(firing)));
        state.guards.insert(id, Arc::clone(&signal));
        let shared = Arc::clone(&self.shared);
        let permit = RequestPermit {
            shared,
            namespace: namespace.clone(),
            host: host.clone(),
            uid: id.uid,
            probe,
            ended: RequestResult::NotAttempted,
        };
        let guard = InFlightGuard { shared: Arc::clone(&self.shared), firing: id, signal };
        Some(ReadyFiring { firing: Arc::clone(firing), name, permit, guard })
    }

    /// Records that a request got no response, so that other nodes get a head start on the next attempt.
    pub(super) fn note_unanswered(&self, firing: FiringId, attempt: AttemptNumber) {
        self.shared.lock().unanswered.insert(firing, attempt);
    }

    /// Forgets the unanswered firings for which `keep` returns false.
    pub(super) fn retain_unanswered(&self, keep: impl Fn(FiringId) -> bool) {
        self.shared.lock().unanswered.retain(keep);
    }

    /// Returns the breakers of the failing hosts, by name. If several namespaces have one for a host, returns the one
    /// with the most failures.
    pub fn breakers(&self) -> Vec<BreakerState> {
        let mut all: Vec<_> =
            self.shared.lock().breakers.values().flat_map(|own| own.list(Instant::now())).collect();
        all.sort_by(|one, other| one.host.cmp(&other.host).then(other.failures.cmp(&one.failures)));
        all.dedup_by(|later, first| later.host == first.host);
        all
    }

    /// Returns the number of hosts with an open or half-open circuit.
    pub fn open_circuits(&self) -> usize {
        let state = self.shared.lock();
        state.breakers.values().flat_map(Breakers::open_hosts).collect::<BTreeSet<_>>().len()
    }

    /// Returns the hosts with running requests and their number, by name.
    pub fn hosts(&self) -> Vec<(Arc<str>, usize)> {
        let state = self.shared.lock();
        let mut hosts: Vec<_> =
            state.hosts.iter().map(|(host, usage)| (host.clone(), usage.requests.taken())).collect();
        hosts.sort_unstable();
        hosts
    }

    /// Returns a future that resolves when a permit or a guard is released after this call.
    pub(super) fn released(&self) -> OwnedNotified {
        Arc::clone(&self.shared.freed).notified_owned()
    }

    /// Returns the stop signal of each attempt, ordered by run.
    pub(super) fn stop_signals(&self) -> Vec<(FiringId, Arc<StopSignal>)> {
        let state = self.shared.lock();
        state.guards.iter().map(|(firing, signal)| (*firing, Arc::clone(signal))).collect()
    }

    /// Returns the number of running requests.
    pub fn in_flight(&self) -> usize {
        self.shared.lock().permits.requests.taken()
    }

    /// Waits until no request is running and every report is applied or dropped.
    pub async fn wait_idle(&self) {
        self.wait_until(|state| state.guards.is_empty()).await;
    }

    /// Waits until no request is running.
    pub async fn wait_responses(&self) {
        self.wait_until(|state| state.permits.requests.taken() == 0).await;
    }

    async fn wait_until(&self, is_done: impl Fn(&LimiterState) -> bool) {
        loop {
            let freed = self.released();
            if is_done(&self.shared.lock()) {
                return;
            }
            freed.await;
        }
    }
}

impl RequestPermit {
    /// Sets the result of the request for the circuit breaker.
    pub(super) fn set_result(&mut self, result: RequestResult) {
        self.ended = result;
    }
}

impl InFlightGuard {
    /// Returns the signal that stops the attempt.
    pub(super) fn stop_signal(&self) -> Arc<StopSignal> {
        Arc::clone(&self.signal)
    }
}

impl SharedState {
    fn lock(&self) -> MutexGuard<'_, LimiterState> {
        self.state.lock()
    }
}

impl Drop for RequestPermit {
    fn drop(&mut self) {
        let mut state = self.shared.lock();
        state.permits.release(&self.namespace, self.uid);
        if let Some(usage) = state.hosts.get_mut(&self.host) {
            usage.release(&self.namespace, self.uid);
            if usage.requests.taken() == 0 {
                state.hosts.remove(&self.host);
            }
        }
        let breakers = state.breakers.entry(self.namespace.clone()).or_default();
        breakers.record(&self.host, self.probe, self.ended, Instant::now());
        if breakers.is_empty() {
            state.breakers.remove(&self.namespace);
        }
        drop(state);
        self.shared.freed.notify_waiters();
    }
}

impl Drop for InFlightGuard {
    fn drop(&mut self) {
        self.shared.lock().guards.remove(&self.firing);
        self.shared.freed.notify_waiters();
    }
}
