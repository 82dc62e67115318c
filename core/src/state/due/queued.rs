//! An index of the firings in queues, ordered by priority and then by when they can start. [`QueueIndex::next_ready`] chooses
//! the next firing of a queue, for workers and for nodes.
//!
//! Finding the next firing takes a few steps, however long the queue is. Of the firings with one concurrency
//! key, only the first is in the order. While the key is at its limit, none is, so a lease never has to skip
//! them. A firing of higher priority that waits for its retry blocks the others of its key.
//!
//! Firings that need certain workers are grouped by this requirement, and each group has its own order. A
//! lease compares the first firings of the groups whose requirement the worker meets. A queue has at most
//! [`crate::state::MAX_WORKER_SELECTIONS`] requirements for labels, and
//! [`crate::state::MAX_HANDLERS`] with a handler.
//!
//! All webhooks are one group. It always has a [`Line`], in which a node skips a host that it cannot send to in one step.
//!
//! Firings that [avoid some workers](crate::model::placement) are in groups of their own. So a worker that must skip many of
//! them can give up after [`MAX_SKIPPED`], and still finds all other firings.
//!
//! In each group, the firings of timers have their own order. So a lease can find the others behind a flood of timers.
//!
//! Each order exists once more by namespace, and for firings without a handler by schedule. So a worker for some
//! namespaces or functions does not read the firings of the others.

use std::ops::Bound;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;

use super::round_robin::{Candidate, Host, LastTurns, Line, RouteFilter, Turn, Turns, Wanted};
use crate::model::definition::{ScheduleName, Webhook, WorkerLabels, WorkerSelection};
use crate::model::firing::{Firing, FiringId};
use crate::model::queue::QueueOrder;
use crate::primitives::id::{RerunNumber, ScheduleUid};
use crate::primitives::time::Timestamp;

/// The maximum number of functions of a worker in one log entry.
pub const LOGGED_HANDLERS: usize = 100;

/// The maximum number of firings that a search reads in one order, if they all avoid the worker.
pub(super) const MAX_SKIPPED: usize = 256;

/// Sorts before the key of every firing.
pub(super) const FIRST: SortKey = (
    i8::MIN,
    Timestamp::from_millis(i64::MIN),
    FiringId { uid: ScheduleUid(0), scheduled_at: Timestamp::from_millis(i64::MIN), run: RerunNumber(0) },
);

/// Sorts after the key of every firing.
pub(super) const LAST: SortKey = (
    i8::MAX,
    Timestamp::from_millis(i64::MAX),
    FiringId {
        uid: ScheduleUid(u64::MAX),
        scheduled_at: Timestamp::from_millis(i64::MAX),
        run: RerunNumber(u32::MAX),
    },
);

/// A queue and a concurrency key.
type Key = (Arc<str>, Arc<str>);
/// The firings with the same requirement. `None` is the group that every worker can lease.
type Group = Option<Arc<Requirement>>;

/// Selects among the firings of a queue.
#[derive(Clone, Copy)]
pub struct Served<'a> {
    /// Includes the namespaces of all firings that `accepts` accepts. Empty means all.
    pub namespaces: &'a [Box<str>],
    /// Returns true for a selected firing.
    pub accepts: &'a dyn Fn(FiringId) -> bool,
    /// Returns true for a selected firing that waits for another worker.
    pub avoids: &'a dyn Fn(FiringId) -> bool,
    /// True if a whole namespace can avoid the worker. Each is then searched by itself, so that the backlog of one does not
    /// hide the firings of another.
    pub by_namespace: bool,
}

impl Served<'_> {
    /// Selects all firings.
    pub const ALL: Self =
        Self { namespaces: &[], accepts: &|_| true, avoids: &|_| false, by_namespace: false };

    /// Returns the first of these firings that the worker can lease.
    pub(super) fn first(&self, firings: impl Iterator<Item = SortKey>) -> Option<SortKey> {
        firings
            .filter(|(_, _, id)| (self.accepts)(*id))
            .take(MAX_SKIPPED)
            .find(|(_, _, id)| !(self.avoids)(*id))
    }

    fn includes(&self, id: FiringId) -> bool {
        (self.accepts)(id) && !(self.avoids)(id)
    }
}

/// The firings of one group that can be leased next.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Orders {
    timers: Order,
    others: Order,
}

impl Orders {
    const fn order_for(&mut self, (_, _, id): SortKey) -> &mut Order {
        if id.run.has_place() { &mut self.timers } else { &mut self.others }
    }
}

/// Whose firing it is, and where it goes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct FiringRoute {
    /// `None` if it was deleted.
    pub(super) schedule: Option<ScheduleName>,
    pub(super) host: Host,
}

/// Returns true if a worker with functions selects the firings of this group by the names of their schedules.
fn is_by_name(group: &Group) -> bool {
    match group.as_deref() {
        None | Some(Requirement::Avoiding(None)) => true,
        Some(Requirement::Labels(selection) | Requirement::Avoiding(Some(selection))) => {
            selection.handler.0.is_none()
        }
        Some(Requirement::Name(_) | Requirement::Node) => false,
    }
}

/// Returns the names under which an order has a firing.
fn names_of<'a>(route: &'a FiringRoute, group: &Group) -> impl Iterator<Item = &'a str> + use<'a> {
    // Nodes search only the line.
    let owner = if is_of_nodes(group) { None } else { route.schedule.as_ref() };
    let name = owner.filter(|_| is_by_name(group)).map(ScheduleName::as_str);
    owner.map(ScheduleName::namespace).into_iter().chain(name)
}

/// Returns the names under which a worker finds its firings of a group. Empty means all.
fn names_for<'a>(worker: Option<WorkerRef<'a>>, served: Served<'a>, group: &Group) -> &'a [Box<str>] {
    match worker {
        Some(worker) if !worker.handlers.is_empty() && is_by_name(group) => worker.handlers,
        _ => served.namespaces,
    }
}

fn is_of_nodes(group: &Group) -> bool {
    group.as_deref() == Some(&Requirement::Node)
}

fn is_assigned(group: &Group) -> bool {
    matches!(group.as_deref(), Some(Requirement::Name(_)))
}

/// A namespace, and a host to which it sends webhooks.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct HostKey {
    /// Empty if the schedule was deleted.
    pub namespace: Arc<str>,
    pub host: Arc<str>,
}

impl HostKey {
    pub fn new(namespace: &str, webhook: &Webhook) -> Self {
        Self { namespace: namespace.into(), host: webhook.host().into() }
    }

    /// Returns the key that all spellings of the host share: in lower case, and without a default port.
    #[must_use]
    pub fn canonical(&self) -> Self {
        let host = [":80", ":443"].iter().find_map(|port| self.host.strip_suffix(port)).unwrap_or(&self.host);
        Self { namespace: self.namespace.clone(), host: host.to_ascii_lowercase().into() }
    }
}

/// Who asks for the next firing of a queue.
#[derive(Clone, Copy)]
pub enum Consumer<'a> {
    Worker(WorkerRef<'a>),
    Node(RouteFilter<'a>),
}

/// A condition for whoever leases a firing.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Requirement {
    /// The worker must have the labels and the handler of the selection.
    Labels(Arc<WorkerSelection>),
    /// Like `Labels`, or no condition, for firings that avoid some workers.
    Avoiding(Option<Arc<WorkerSelection>>),
    /// The worker must have this name.
    Name(Arc<str>),
    /// A node must send it.
    Node,
}

/// A worker that asks for firings.
#[derive(Debug, Clone, Copy)]
pub struct WorkerRef<'a> {
    pub name: &'a Arc<str>,
    pub labels: &'a WorkerLabels,
    /// Its functions: handlers, and names of schedules without one. Empty if it takes all firings. More than
    /// [`LOGGED_HANDLERS`] must be sorted.
    pub handlers: &'a [Box<str>],
    /// The namespaces of its application, if it takes only the schedules that belong to these.
    pub owners: &'a [Box<str>],
    /// True if the queue has no other worker any more, so that no firing [avoids](crate::model::placement) this one.
    pub is_alone: bool,
    /// The firings that do not avoid it, because no other worker can run them.
    pub exempt: &'a [FiringId],
}

impl WorkerRef<'_> {
    /// Returns true if it takes the firings of a handler, or of a schedule without one.
    pub fn has_handler(&self, name: &str) -> bool {
        match self.handlers.len() {
            0 => true,
            1..=LOGGED_HANDLERS => self.handlers.iter().any(|own| **own == *name),
            _ => self.handlers.binary_search_by(|own| (**own).cmp(name)).is_ok(),
        }
    }

    fn meets(&self, selection: &WorkerSelection) -> bool {
        selection.matches(self.labels)
            && selection.handler.0.as_ref().is_none_or(|name| self.has_handler(name))
    }
}

/// The index of all queues.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct QueueIndex {
    /// The firings that can be leased next: all without a key, and the first of each key below its limit. No queue
    /// and no group is empty.
    order: OrdMap<Arc<str>, OrdMap<Group, Orders>>,
    /// The queues whose `order` has webhooks.
    with_webhooks: OrdSet<Arc<str>>,
    /// All waiting firings with a key.
    of_key: OrdMap<(Key, Group, SortKey), FiringRoute>,
    /// The firing of each key and group that is in `order`.
    firsts: OrdMap<(Key, Group), (SortKey, FiringRoute)>,
    /// The number of waiting firings with a key and a requirement, for queues that have any.
    restricted: OrdMap<Arc<str>, u32>,
    /// The number of waiting [restricted commands](crate::model::definition::Definition::restricted_command), for queues that
    /// have any.
    restricted_commands: OrdMap<Arc<str>, u32>,
    /// The number of leased firings of each key.
    leased_of_key: OrdMap<Key, u32>,
    /// The maximum number of leased firings per key, for queues where it is not 1.
    limit_of_key: OrdMap<Arc<str>, u32>,
    /// The numbers of waiting and leased firings of each queue.
    counts: OrdMap<Arc<str>, Counts>,
    /// The number of waiting firings of each queue and namespace, without those of timers.
    of_namespace: OrdMap<(Arc<str>, SmolStr), u32>,
    /// The order of each queue that has one set.
    orders: OrdMap<Arc<str>, QueueOrder>,
    /// The last leases of each queue with a round robin, until the queue is empty.
    turns: OrdMap<Arc<str>, Turns>,
}

/// The numbers of firings in a queue.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counts {
    /// Ready, or waiting for a retry.
    pub waiting: u32,
    pub leased: u32,
}

/// What decides where a firing is in the index.
pub(super) struct QueueKey {
    pub(super) queue: Arc<str>,
    pub(super) key: Option<Arc<str>>,
    pub(super) priority: i8,
    pub(super) group: Group,
    pub(super) route: FiringRoute,
    /// False for timers, which have limits of their own.
    pub(super) counts_in_namespace: bool,
    pub(super) is_restricted_command: bool,
}

impl QueueIndex {
    pub(super) fn with_turns(turns: OrdMap<Arc<str>, Turns>) -> Self {
        Self { turns, ..Self::default() }
    }

    pub(super) fn enter_waiting(&mut self, slot: QueueKey, at: Timestamp, id: FiringId) {
        let sort_key = (-slot.priority, at, id);
        self.count(&slot.queue, |counts| counts.waiting += 1);
        self.count_restricted(&slot, 1);
        self.count_in_namespace(&slot, 1);
        match slot.key {
            None => self.enter_order(slot.queue, slot.group, sort_key, &slot.route),
            Some(key) => {
                let key = (slot.queue, key);
                self.of_key.insert((key.clone(), slot.group.clone(), sort_key), slot.route);
                self.choose_first(&key, &slot.group);
            }
        }
    }

    pub(super) fn leave_waiting(&mut self, slot: QueueKey, at: Timestamp, id: FiringId) {
        let sort_key = (-slot.priority, at, id);
        self.count(&slot.queue, |counts| counts.waiting -= 1);
        self.count_restricted(&slot, -1);
        self.count_in_namespace(&slot, -1);
        match slot.key {
            None => self.leave_order(&slot.queue, &slot.group, sort_key, &slot.route),
            Some(key) => {
                let key = (slot.queue, key);
                let removed = self.of_key.remove(&(key.clone(), slot.group.clone(), sort_key));
                debug_assert!(removed.is_some(), "{id} does not wait for its key");
                self.choose_first(&key, &slot.group);
            }
        }
    }

    pub(super) fn enter_leased(&mut self, queue: &Arc<str>, key: Option<&Arc<str>>) {
        self.count(queue, |counts| counts.leased += 1);
        if let Some(key) = key {
            let key = (queue.clone(), key.clone());
            let leased = self.leased_of_key.get(&key).copied().unwrap_or(0) + 1;
            self.leased_of_key.insert(key.clone(), leased);
            self.choose_firsts(&key);
        }
    }

    pub(super) fn leave_leased(&mut self, queue: &Arc<str>, key: Option<&Arc<str>>) {
        self.count(queue, |counts| counts.leased -= 1);
        if let Some(key) = key {
            let key = (queue.clone(), key.clone());
            match self.leased_of_key.get(&key).copied().unwrap_or(0).saturating_sub(1) {
                0 => self.leased_of_key.remove(&key),
                leased => self.leased_of_key.insert(key.clone(), leased),
            };
            self.choose_firsts(&key);
        }
    }

    /// Sets how many firings of one key can be leased at the same time. A change updates every key of the
    /// queue.
    pub(super) fn set_limit_per_key(&mut self, queue: &Arc<str>, max: u32) {
        if max == self.limit_per_key(queue) {
            return;
        }
        match max {
            1 => self.limit_of_key.remove(queue),
            max => self.limit_of_key.insert(queue.clone(), max),
        };
        let mut keys: Vec<Key> = self
            .of_key
            .range(((queue.clone(), Arc::from("")), None, FIRST)..)
            .take_while(|(((other, _), _, _), _)| other == queue)
            .map(|((key, _, _), _)| key.clone())
            .collect();
        keys.dedup();
        keys.iter().for_each(|key| self.choose_firsts(key));
    }

    /// Sets the order of a queue. If that changes it, the index must not contain firings of the queue.
    pub(super) fn set_order(&mut self, queue: &Arc<str>, order: Option<QueueOrder>) {
        match order {
            Some(order) => self.orders.insert(queue.clone(), order),
            None => self.orders.remove(queue),
        };
    }

    fn is_fair(&self, queue: &str) -> bool {
        self.orders.get(queue) == Some(&QueueOrder::Fair)
    }

    /// Returns true if a group is also indexed by schedule. Webhooks always are, so that a node can skip a schedule that has used
    /// up its permits. Without turns, that line is oldest first.
    fn has_line(&self, queue: &str, group: &Group) -> bool {
        is_of_nodes(group) || self.is_fair(queue)
    }

    /// Returns true if the namespaces of a queue are served round robin. By default, they are for webhooks.
    fn rotates_namespaces(&self, queue: &str, is_webhook: bool) -> bool {
        self.orders.get(queue).map_or(is_webhook, |order| *order == QueueOrder::Fair)
    }

    pub(crate) const fn turns(&self) -> &OrdMap<Arc<str>, Turns> {
        &self.turns
    }

    /// Returns the last leases of a firing's schedule and namespace. `None` if it stands in no line.
    fn last_turns(
        &self,
        queue: &str,
        group: &Group,
        uid: ScheduleUid,
        route: &FiringRoute,
    ) -> Option<LastTurns> {
        if !self.has_line(queue, group) {
            return None;
        }
        let namespace = route.schedule.as_ref()?.namespace();
        let mut last = LastTurns::default();
        if let Some(turns) = self.turns.get(queue)
            && self.rotates_namespaces(queue, is_of_nodes(group))
        {
            last.namespace = turns.of_namespace(namespace);
            // A firing for one worker has only its age, because a schedule can have a thousand such groups.
            if self.is_fair(queue) && !is_assigned(group) {
                last.schedule = turns.schedules.get(&uid).copied();
            }
        }
        Some(last)
    }

    pub(super) fn record_turn(&mut self, firing: &Firing, namespace: &str, turn: Turn) {
        let target = &firing.definition.target;
        let Some(queue) = target.limiting_queue() else { return };
        if self.rotates_namespaces(queue, target.queue().is_none()) {
            let turns = self.turns.entry(queue.clone()).or_default();
            let old = turns.of_namespace(namespace);
            if let Some((forgotten, last)) = turns.set_namespace(namespace, turn) {
                self.move_namespace(queue, &forgotten, Some(last), None);
            }
            self.move_namespace(queue, namespace, old, Some(turn));
        }
        if self.is_fair(queue) {
            self.set_schedule_turn(queue, firing.id.uid, Some(turn));
        }
    }

    fn move_namespace(&mut self, queue: &str, namespace: &str, old: Option<Turn>, new: Option<Turn>) {
        let Some(groups) = self.order.get_mut(queue) else { return };
        // Webhooks come last, and only a fair queue has other lines.
        let with_lines = if self.orders.get(queue) == Some(&QueueOrder::Fair) { groups.len() } else { 1 };
        let last = groups.keys().rev().take(with_lines).cloned().collect();
        change_lines(groups, last, |line| line.move_namespace(namespace, old, new));
    }

    pub(super) fn forget_turns(&mut self, queue: &Arc<str>, finished: Option<ScheduleUid>) {
        if !self.counts.contains_key(queue) {
            self.turns.remove(queue);
        } else if let Some(uid) = finished {
            self.set_schedule_turn(queue, uid, None);
        }
    }

    fn set_schedule_turn(&mut self, queue: &str, uid: ScheduleUid, new: Option<Turn>) {
        let Some(turns) = self.turns.get_mut(queue) else { return };
        let old = match new {
            Some(turn) => turns.schedules.insert(uid, turn),
            None => turns.schedules.remove(&uid),
        };
        if old == new || !self.is_fair(queue) {
            return;
        }
        let (Some(groups), Some(turns)) = (self.order.get_mut(queue), self.turns.get(queue)) else { return };
        let has_schedule =
            |orders: &Orders| orders.timers.line.contains(uid) || orders.others.line.contains(uid);
        let own = groups.iter().filter(|(group, orders)| !is_assigned(group) && has_schedule(orders));
        let own = own.map(|(group, _)| group.clone()).collect();
        change_lines(groups, own, |line| line.move_schedule(uid, old, turns));
    }

    fn limit_per_key(&self, queue: &str) -> u32 {
        self.limit_of_key.get(queue).copied().unwrap_or(1)
    }

    /// Chooses the first firing of a key in each group, because the number of its leases or its limit has
    /// changed.
    fn choose_firsts(&mut self, key: &Key) {
        self.choose_first(key, &None);
        if self.restricted.contains_key(&key.0) {
            self.groups_of(key).iter().for_each(|group| self.choose_first(key, group));
        }
    }

    /// Returns the groups with a requirement in which firings of a key wait.
    fn groups_of(&self, key: &Key) -> Vec<Group> {
        let mut groups: Vec<Group> = Vec::new();
        loop {
            let last = groups.last().cloned().flatten();
            let after = Bound::Excluded((key.clone(), last, LAST));
            match self.of_key.range((after, Bound::Unbounded)).next() {
                Some(((other, group, _), _)) if other == key => groups.push(group.clone()),
                _ => return groups,
            }
        }
    }

    fn choose_first(&mut self, key: &Key, group: &Group) {
        let has_room = self.has_room(&key.0, &key.1);
        let first = self.of_key.range((key.clone(), group.clone(), FIRST)..).next();
        let first = first.filter(|((other, of, _), _)| other == key && of == group);
        let next = first.filter(|_| has_room).map(|((_, _, sort_key), place)| (*sort_key, place.clone()));
        let slot = (key.clone(), group.clone());
        let current = self.firsts.get(&slot).cloned();
        if current == next {
            return;
        }
        if let Some((sort_key, route)) = current {
            self.leave_order(&key.0, group, sort_key, &route);
            self.firsts.remove(&slot);
        }
        if let Some((sort_key, route)) = next {
            self.enter_order(key.0.clone(), group.clone(), sort_key, &route);
            self.firsts.insert(slot, (sort_key, route));
        }
    }

    fn enter_order(&mut self, queue: Arc<str>, group: Group, sort_key: SortKey, route: &FiringRoute) {
        let names = names_of(route, &group);
        let last = self.last_turns(&queue, &group, sort_key.2.uid, route);
        if is_of_nodes(&group) && !self.with_webhooks.contains(&queue) {
            self.with_webhooks.insert(queue.clone());
        }
        let order = self.order.entry(queue).or_default().entry(group).or_default().order_for(sort_key);
        order.insert(sort_key, names);
        if let (Some(last), Some(schedule)) = (last, &route.schedule) {
            order.line.insert(schedule.namespace(), &route.host, sort_key, last);
        }
    }

    fn leave_order(&mut self, queue: &str, group: &Group, sort_key: SortKey, route: &FiringRoute) {
        let last = self.last_turns(queue, group, sort_key.2.uid, route);
        debug_assert!(
            self.order.get(queue).is_some_and(|it| it.contains_key(group)),
            "{sort_key:?} has no group"
        );
        let Some(groups) = self.order.get_mut(queue) else { return };
        let Some(orders) = groups.get_mut(group) else { return };
        let order = orders.order_for(sort_key);
        order.remove(sort_key, names_of(route, group));
        if let Some(last) = last {
            order.line.remove(&route.host, sort_key, last);
        }
        if orders.timers.len() + orders.others.len() == 0 {
            groups.remove(group);
            if is_of_nodes(group) {
                self.with_webhooks.remove(queue);
            }
        }
        if groups.is_empty() {
            self.order.remove(queue);
        }
    }

    fn count(&mut self, queue: &Arc<str>, change: impl FnOnce(&mut Counts)) {
        let mut counts = self.counts(queue);
        change(&mut counts);
        if counts == Counts::default() {
            self.counts.remove(queue);
        } else {
            self.counts.insert(queue.clone(), counts);
        }
    }

    fn count_restricted(&mut self, slot: &QueueKey, by: i32) {
        for (numbers, counts) in [
            (&mut self.restricted, slot.key.is_some() && slot.group.is_some()),
            (&mut self.restricted_commands, slot.is_restricted_command),
        ] {
            if counts {
                match numbers.get(&slot.queue).copied().unwrap_or(0).strict_add_signed(by) {
                    0 => numbers.remove(&slot.queue),
                    number => numbers.insert(slot.queue.clone(), number),
                };
            }
        }
    }

    /// Returns true if a [restricted command](crate::model::definition::Definition::restricted_command) waits in a queue.
    pub(crate) fn has_restricted_commands(&self, queue: &str) -> bool {
        self.restricted_commands.contains_key(queue)
    }

    fn count_in_namespace(&mut self, slot: &QueueKey, by: i32) {
        let Some(owner) = slot.route.schedule.as_ref().filter(|_| slot.counts_in_namespace) else { return };
        let key = (slot.queue.clone(), SmolStr::from(owner.namespace()));
        match self.of_namespace.get(&key).copied().unwrap_or(0).strict_add_signed(by) {
            0 => self.of_namespace.remove(&key),
            number => self.of_namespace.insert(key, number),
        };
    }

    /// Returns how many firings of a namespace wait in a queue, without those of timers.
    pub(crate) fn waiting_of(&self, queue: &Arc<str>, namespace: &str) -> usize {
        self.of_namespace.get(&(queue.clone(), SmolStr::from(namespace))).map_or(0, |number| *number as usize)
    }

    /// Returns the numbers of firings in a queue.
    pub fn counts(&self, queue: &str) -> Counts {
        self.counts.get(queue).copied().unwrap_or_default()
    }

    /// Returns the names of the queues that contain firings, in order, within `bounds`.
    pub fn names_within<'a>(
        &'a self,
        bounds: (Bound<&'a str>, Bound<&'a str>),
    ) -> impl Iterator<Item = &'a Arc<str>> {
        self.counts.range::<_, str>(bounds).map(|(name, _)| name)
    }

    /// Returns the queues that contain firings, in the order of their names.
    pub fn queues(&self) -> impl Iterator<Item = (&Arc<str>, Counts)> {
        self.counts.iter().map(|(name, counts)| (name, *counts))
    }

    /// Returns true if another firing with this concurrency key can be leased.
    pub fn has_room(&self, queue: &Arc<str>, key: &Arc<str>) -> bool {
        self.leased_of_key.get(&(queue.clone(), key.clone())).copied().unwrap_or(0)
            < self.limit_per_key(queue)
    }

    /// Returns the firing that a worker or a node leases next, if one can start at `now`: by priority, and then in the order
    /// of the queue. If more than `flood` timers wait, they come after the other firings that share their turn.
    pub fn next_ready(
        &self,
        queue: &Arc<str>,
        consumer: Consumer<'_>,
        now: Timestamp,
        flood: usize,
        served: Served<'_>,
    ) -> Option<FiringId> {
        let (worker, routes) = match consumer {
            Consumer::Worker(worker) => (Some(worker), RouteFilter::ALL),
            Consumer::Node(routes) => (None, routes),
        };
        let groups: Vec<_> = match worker {
            Some(_) => self.groups_for(queue, worker).collect(),
            None => self.webhooks(queue).into_iter().collect(),
        };
        let search = Search { index: self, queue, worker, routes, served, now };
        let orders =
            groups.iter().flat_map(|(group, orders)| [(*group, &orders.timers), (*group, &orders.others)]);
        let first = orders.filter_map(|(group, order)| search.first(group, order, "")).min()?;
        if groups.iter().map(|(_, orders)| orders.timers.len()).sum::<usize>() <= flood {
            return Some(first.id);
        }
        let others =
            groups.iter().filter_map(|(group, orders)| search.first(group, &orders.others, first.namespace));
        let rivals = others.filter(|it| (it.priority, it.namespace) == (first.priority, first.namespace));
        Some(rivals.min().unwrap_or(first).id)
    }

    /// Returns the firing with the highest priority that some worker could lease at `now`.
    pub(crate) fn first_for_workers(
        &self,
        queue: &str,
        now: Timestamp,
        served: Served<'_>,
    ) -> Option<FiringId> {
        let orders = self.groups_for(queue, None).flat_map(|(_, orders)| [&orders.timers, &orders.others]);
        let firsts = orders.flat_map(|order| order.firsts(&[], served));
        firsts.filter(|(_, at, _)| *at <= now).min().map(|(_, _, id)| id)
    }

    /// Returns the webhook of a queue that can start first, and when. Does not consider pauses, rates and limits of the queue,
    /// apart from that for each key.
    pub(crate) fn oldest_webhook(&self, queue: &str) -> Option<(Timestamp, FiringId)> {
        let (_, orders) = self.webhooks(queue)?;
        let firsts = [&orders.timers, &orders.others].into_iter().flat_map(Order::priorities);
        firsts.map(|(_, at, id)| (at, id)).min()
    }

    /// Returns the hosts for which webhooks wait in a queue, each at least once with the time from which one can start.
    pub(crate) fn webhook_hosts(&self, queue: &str) -> impl Iterator<Item = (&HostKey, Timestamp)> + use<'_> {
        let orders =
            self.webhooks(queue).into_iter().flat_map(|(_, orders)| [&orders.timers, &orders.others]);
        orders.flat_map(|order| order.line.hosts())
    }

    /// Returns the queues in which webhooks wait, by name. After the last one, it continues with those before `first`.
    pub fn webhook_queues_from<'a>(&'a self, first: &'a str) -> impl Iterator<Item = &'a Arc<str>> {
        let before = self.with_webhooks.iter().take_while(move |name| &***name < first);
        self.with_webhooks.range::<_, str>((Bound::Included(first), Bound::Unbounded)).chain(before)
    }

    fn webhooks(&self, queue: &str) -> Option<(&Group, &Orders)> {
        // They come last.
        let (group, orders) = self.order.get(queue)?.get_max()?;
        is_of_nodes(group).then_some((group, orders))
    }

    /// Returns when the next firing can be leased: by this worker, or by any worker that meets its
    /// requirement. Does not consider pauses, rates and limits of the queue.
    pub fn next_ready_at(
        &self,
        queue: &Arc<str>,
        worker: Option<WorkerRef<'_>>,
        served: Served<'_>,
    ) -> Option<Timestamp> {
        self.groups_for(queue, worker)
            .flat_map(|(group, orders)| [(group, &orders.timers), (group, &orders.others)])
            .flat_map(|(group, order)| order.firsts(names_for(worker, served, group), served))
            .map(|(_, at, _)| at)
            .min()
    }

    /// Returns true if a firing in a queue is only for one worker.
    pub fn has_assignments(&self, queue: &str) -> bool {
        let mut groups = self.order.get(queue).into_iter().flat_map(|groups| groups.keys().rev());
        groups.find(|group| !is_of_nodes(group)).is_some_and(is_assigned)
    }

    /// Returns true if a firing in a queue avoids some workers, or has done so.
    pub fn has_placements(&self, queue: &str) -> bool {
        let mut groups = self.order.get(queue).into_iter().flatten().map(|(group, _)| group.as_deref());
        let first = groups.find(|group| !matches!(group, None | Some(Requirement::Labels(_))));
        matches!(first, Some(Some(Requirement::Avoiding(_))))
    }

    /// Returns how many firings a worker can lease at `now`. `None` if that takes reading more than `limit`.
    pub(crate) fn count_ready(
        &self,
        queue: &str,
        worker: WorkerRef<'_>,
        now: Timestamp,
        served: Served<'_>,
        limit: usize,
    ) -> Option<usize> {
        let orders =
            self.groups_for(queue, Some(worker)).flat_map(|(_, orders)| [&orders.timers, &orders.others]);
        let ready: Vec<FiringId> = orders.flat_map(|order| order.ready(now)).take(limit + 1).collect();
        (ready.len() <= limit).then(|| ready.into_iter().filter(|id| served.includes(*id)).count())
    }

    /// Returns firings that a worker can lease at `now`, in their order. The first of each function is among them.
    pub(crate) fn firsts_of_functions(
        &self,
        queue: &Arc<str>,
        worker: WorkerRef<'_>,
        now: Timestamp,
        served: Served<'_>,
    ) -> impl Iterator<Item = FiringId> {
        let mut sort_keys = Vec::new();
        for (group, orders) in self.groups_for(queue, Some(worker)) {
            for order in [&orders.timers, &orders.others] {
                let names = names_for(Some(worker), served, group);
                sort_keys.extend(match is_by_name(group) && order.len() <= names.len() {
                    true => order.all(served),
                    false => order.firsts(names, served),
                });
            }
        }
        sort_keys.retain(|(_, at, _)| *at <= now);
        sort_keys.sort_unstable();
        sort_keys.into_iter().map(|(_, _, id)| id)
    }

    /// Returns the first accepted firings with a handler in each namespace: those that are ready at `now` in their
    /// order, and then the others by their time. `is_searched` gets a namespace with any of its firings.
    pub(crate) fn firsts_of_namespaces(
        &self,
        queue: &str,
        worker: WorkerRef<'_>,
        now: Timestamp,
        is_searched: &dyn Fn(&str, FiringId) -> bool,
        served: Served<'_>,
    ) -> impl Iterator<Item = FiringId> + use<> {
        let mut sort_keys = Vec::new();
        for (_, orders) in self.groups_for(queue, Some(worker)).filter(|(group, _)| !is_by_name(group)) {
            for order in [&orders.timers, &orders.others] {
                for (name, _) in order.names().filter(|(name, (_, _, id))| is_searched(name, *id)) {
                    sort_keys.extend(order.firsts_of(name.clone(), served));
                }
            }
        }
        sort_keys.sort_unstable_by_key(|sort_key| (sort_key.1.max(now), *sort_key));
        sort_keys.into_iter().map(|(_, _, id)| id)
    }

    /// Returns the firings of each group of a queue whose requirement the worker meets, or any worker.
    fn groups_for<'a>(
        &'a self,
        queue: &str,
        worker: Option<WorkerRef<'a>>,
    ) -> impl Iterator<Item = (&'a Group, &'a Orders)> + use<'a> {
        let groups = self.order.get(queue);
        let is_met = move |group: &Group| match (group.as_deref(), worker) {
            (Some(Requirement::Labels(selection) | Requirement::Avoiding(Some(selection))), Some(worker)) => {
                worker.meets(selection)
            }
            _ => true,
        };
        // Requirements for a name come after the others of workers, and the worker has only one.
        let own = groups.zip(worker).filter(|_| self.has_assignments(queue));
        let own = own.and_then(|(groups, worker)| {
            groups.get_key_value(&Some(Arc::new(Requirement::Name(worker.name.clone()))))
        });
        let is_searched =
            move |group: &Group| !is_of_nodes(group) && (worker.is_none() || !is_assigned(group));
        let others = groups.into_iter().flatten().take_while(move |(group, _)| is_searched(group));
        others.filter(move |(group, _)| is_met(group)).chain(own)
    }
}

/// Changes the lines of some groups.
fn change_lines(groups: &mut OrdMap<Group, Orders>, selected: Vec<Group>, change: impl Fn(&mut Line)) {
    for group in selected {
        let orders = &mut groups[&group];
        change(&mut orders.timers.line);
        change(&mut orders.others.line);
    }
}

/// The search for the next firing of a queue.
struct Search<'a> {
    index: &'a QueueIndex,
    queue: &'a str,
    /// `None` for a node.
    worker: Option<WorkerRef<'a>>,
    routes: RouteFilter<'a>,
    served: Served<'a>,
    now: Timestamp,
}

impl Search<'_> {
    /// Returns the firing that is next in an order. Unless `namespace` is empty, the line is searched only for that one.
    fn first<'a>(&self, group: &Group, order: &'a Order, namespace: &str) -> Option<Candidate<'a>> {
        let Self { index, queue, worker, routes, served, now } = *self;
        let no_turns = Turns::default();
        let rotates = index.rotates_namespaces(queue, worker.is_none());
        let turns = rotates.then(|| index.turns.get(queue).unwrap_or(&no_turns));
        let in_line = |priority| {
            let wanted = Wanted { priority, now, served, routes, turns };
            match (namespace, served.namespaces) {
                ("", []) => order.line.first(wanted),
                ("", some) => some.iter().filter_map(|name| order.line.first_of(name, wanted)).min(),
                (only, _) => order.line.first_of(only, wanted),
            }
        };
        if worker.is_none() {
            return order.priorities().find_map(|(priority, ..)| in_line(priority));
        }
        let firsts = order.firsts(names_for(worker, served, group), served);
        let (priority, ready_at, id) = firsts.into_iter().filter(|(_, at, _)| *at <= now).min()?;
        // With a round robin, this finds the firings that stand in no line, such as those of a deleted schedule.
        let position = Turn::ready_at(ready_at);
        let oldest =
            Candidate { priority, namespace_position: position, position, ready_at, id, namespace: "" };
        Some(if rotates { in_line(priority).unwrap_or(oldest) } else { oldest })
    }
}

/// The position of a firing in its queue. The first number is the negated priority.
pub(super) type SortKey = (i8, Timestamp, FiringId);

/// Firings in the order in which workers lease them: all of them, and those of each name.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Order {
    all: OrdSet<SortKey>,
    by_name: OrdSet<(SmolStr, SortKey)>,
    /// Empty for workers, unless the order of the queue is `fair`.
    line: Line,
}

impl Order {
    fn len(&self) -> usize {
        self.all.len()
    }

    fn insert<'a>(&mut self, sort_key: SortKey, names: impl Iterator<Item = &'a str>) {
        self.all.insert(sort_key);
        self.by_name.extend(names.map(|name| (SmolStr::from(name), sort_key)));
    }

    fn remove<'a>(&mut self, sort_key: SortKey, names: impl Iterator<Item = &'a str>) {
        let removed = self.all.remove(&sort_key);
        debug_assert!(removed.is_some(), "{sort_key:?} is not in its order");
        names.for_each(|name| drop(self.by_name.remove(&(SmolStr::from(name), sort_key))));
    }

    /// Returns the first firing of each priority, the highest priority first.
    fn priorities(&self) -> impl Iterator<Item = SortKey> {
        by_priority(|from| self.all.get_next(&from).copied())
    }

    /// Returns all served firings.
    fn all(&self, served: Served<'_>) -> Vec<SortKey> {
        self.all.iter().copied().filter(|(_, _, id)| served.includes(*id)).collect()
    }

    /// Returns some served firings, among them the first of each priority. Unless `names` is empty, each served firing
    /// must have one of them, and no others are read.
    fn firsts(&self, names: &[Box<str>], served: Served<'_>) -> Vec<SortKey> {
        if served.by_namespace && self.len() > MAX_SKIPPED && (names.is_empty() || self.len() <= names.len())
        {
            return self.namespaces().flat_map(|name| self.firsts_of(name.clone(), served)).collect();
        }
        if names.is_empty() || self.len() <= names.len() {
            return by_priority(|from| served.first(self.all.range(from..).copied())).collect();
        }
        names.iter().flat_map(|name| self.firsts_of(SmolStr::from(&**name), served)).collect()
    }

    /// Returns the first served firing of each priority that has a name.
    fn firsts_of(&self, name: SmolStr, served: Served<'_>) -> impl Iterator<Item = SortKey> {
        by_priority(move |from| {
            let own = self.by_name.range((name.clone(), from)..).take_while(|(other, _)| *other == name);
            served.first(own.map(|(_, sort_key)| *sort_key))
        })
    }

    /// Returns the firings of any worker that are ready at `now`.
    fn ready(&self, now: Timestamp) -> impl Iterator<Item = FiringId> {
        let ready = self.priorities().flat_map(move |first| {
            self.all.range(first..).take_while(move |(priority, at, _)| *priority == first.0 && *at <= now)
        });
        ready.map(|(_, _, id)| *id)
    }

    /// Returns the namespaces of its firings.
    fn namespaces(&self) -> impl Iterator<Item = &SmolStr> {
        let names = std::iter::successors(self.by_name.get_min(), |(name, _)| {
            // Skip the names of all schedules of a namespace: `0` follows `/`.
            let from = match name.split_once('/') {
                Some((namespace, _)) => (format!("{namespace}0").into(), FIRST),
                None => (name.clone(), LAST),
            };
            self.by_name.range(from..).next()
        });
        names.map(|(name, _)| name).filter(|name| !name.contains('/'))
    }

    /// Returns each name with its first firing.
    fn names(&self) -> impl Iterator<Item = &(SmolStr, SortKey)> {
        std::iter::successors(self.by_name.get_min(), |(name, _)| {
            self.by_name.range((name.clone(), LAST)..).next()
        })
    }
}

/// Returns the first firing of each priority, the highest priority first.
fn by_priority(first_from: impl Fn(SortKey) -> Option<SortKey>) -> impl Iterator<Item = SortKey> {
    let mut next_class = Some(i8::MIN);
    std::iter::from_fn(move || {
        let sort_key = first_from((next_class?, FIRST.1, FIRST.2))?;
        next_class = sort_key.0.checked_add(1);
        Some(sort_key)
    })
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;
    use crate::primitives::id::{RerunNumber, ScheduleUid};

    fn id(n: i64) -> FiringId {
        FiringId { uid: ScheduleUid(1), scheduled_at: Timestamp::from_millis(n), run: RerunNumber(0) }
    }

    fn slot(key: Option<&str>, priority: i8) -> QueueKey {
        QueueKey {
            queue: "q".into(),
            key: key.map(Into::into),
            priority,
            group: None,
            route: FiringRoute::default(),
            counts_in_namespace: true,
            is_restricted_command: false,
        }
    }

    fn at(n: i64) -> Timestamp {
        Timestamp::from_millis(n)
    }

    fn labels(pairs: &[(&str, &str)]) -> WorkerLabels {
        pairs.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect()
    }

    /// Returns the slot of a firing that needs a worker with a label.
    fn with_label(key: Option<&str>, label: (&str, &str)) -> QueueKey {
        let selection = WorkerSelection { labels: labels(&[label]), ..WorkerSelection::default() };
        QueueKey { group: Some(Arc::new(Requirement::Labels(Arc::new(selection)))), ..slot(key, 0) }
    }

    /// Returns the firing that a worker with this name and these labels leases next.
    fn next(queued: &QueueIndex, name: &str, pairs: &[(&str, &str)], now: i64) -> Option<FiringId> {
        queued.next_ready(
            &"q".into(),
            Consumer::Worker(WorkerRef {
                name: &name.into(),
                labels: &labels(pairs),
                handlers: &[],
                owners: &[],
                is_alone: false,
                exempt: &[],
            }),
            at(now),
            usize::MAX,
            Served::ALL,
        )
    }

    #[test]
    fn the_ready_firing_with_the_highest_priority_is_next() {
        let mut queued = QueueIndex::default();
        queued.enter_waiting(slot(None, 0), at(10), id(1));
        queued.enter_waiting(slot(None, 0), at(5), id(2));
        queued.enter_waiting(slot(None, 9), at(100), id(3));
        queued.enter_waiting(slot(None, -9), at(0), id(4));
        assert_eq!(next(&queued, "w", &[], 4), Some(id(4)));
        assert_eq!(next(&queued, "w", &[], 50), Some(id(2)));
        assert_eq!(next(&queued, "w", &[], 100), Some(id(3)));
        assert_eq!(queued.next_ready_at(&"q".into(), None, Served::ALL), Some(at(0)));
        assert_eq!(queued.next_ready_at(&"p".into(), None, Served::ALL), None);
    }

    #[test]
    fn firings_of_a_key_at_its_limit_are_skipped_and_keep_their_order() {
        let mut queued = QueueIndex::default();
        for n in 0..3 {
            queued.enter_waiting(slot(Some("k"), 0), at(n), id(n));
        }
        queued.enter_waiting(slot(None, 0), at(9), id(9));
        assert_eq!(next(&queued, "w", &[], 50), Some(id(0)));
        queued.leave_waiting(slot(Some("k"), 0), at(0), id(0));
        queued.enter_leased(&"q".into(), Some(&"k".into()));
        assert_eq!(next(&queued, "w", &[], 50), Some(id(9)), "one of the key is leased");
        queued.set_limit_per_key(&"q".into(), 2);
        assert_eq!(next(&queued, "w", &[], 50), Some(id(1)), "the limit is two");
        queued.set_limit_per_key(&"q".into(), 1);
        queued.leave_leased(&"q".into(), Some(&"k".into()));
        assert_eq!(next(&queued, "w", &[], 50), Some(id(1)));
        assert_eq!(queued.counts("q"), Counts { waiting: 3, leased: 0 });
    }

    #[test]
    fn a_worker_leases_only_firings_whose_labels_it_has_in_the_order_of_all() {
        let mut queued = QueueIndex::default();
        queued.enter_waiting(with_label(None, ("gpu", "yes")), at(1), id(1));
        queued.enter_waiting(slot(None, 0), at(2), id(2));
        queued.enter_waiting(with_label(None, ("zone", "a")), at(0), id(3));
        assert_eq!(next(&queued, "w", &[], 9), Some(id(2)));
        assert_eq!(next(&queued, "w", &[("gpu", "no")], 9), Some(id(2)));
        assert_eq!(next(&queued, "w", &[("gpu", "yes")], 9), Some(id(1)));
        assert_eq!(next(&queued, "w", &[("gpu", "yes"), ("zone", "a")], 9), Some(id(3)));
        let gpu = labels(&[("gpu", "yes")]);
        let worker = WorkerRef {
            name: &"w".into(),
            labels: &gpu,
            handlers: &[],
            owners: &[],
            is_alone: false,
            exempt: &[],
        };
        assert_eq!(queued.next_ready_at(&"q".into(), Some(worker), Served::ALL), Some(at(1)));
        assert_eq!(queued.next_ready_at(&"q".into(), None, Served::ALL), Some(at(0)));
    }

    #[test]
    fn a_firing_for_one_worker_is_leased_only_by_this_worker() {
        let mut queued = QueueIndex::default();
        for (n, name) in [(1, "a"), (2, "b")] {
            let group = Some(Arc::new(Requirement::Name(name.into())));
            queued.enter_waiting(QueueKey { group, ..slot(None, 0) }, at(n), id(n));
        }
        let found = ["a", "b", "c"].map(|name| next(&queued, name, &[("gpu", "yes")], 9));
        assert_eq!(found, [Some(id(1)), Some(id(2)), None]);
    }

    #[test]
    fn a_concurrency_key_counts_the_leases_of_all_groups() {
        let mut queued = QueueIndex::default();
        queued.enter_waiting(with_label(Some("k"), ("gpu", "yes")), at(1), id(1));
        queued.enter_waiting(slot(Some("k"), 0), at(2), id(2));
        assert_eq!(next(&queued, "w", &[], 9), Some(id(2)), "the first firing needs another worker");
        queued.leave_waiting(slot(Some("k"), 0), at(2), id(2));
        queued.enter_leased(&"q".into(), Some(&"k".into()));
        assert_eq!(next(&queued, "w", &[("gpu", "yes")], 9), None, "one of the key is leased");
        queued.leave_leased(&"q".into(), Some(&"k".into()));
        assert_eq!(next(&queued, "w", &[("gpu", "yes")], 9), Some(id(1)));
        queued.leave_waiting(with_label(Some("k"), ("gpu", "yes")), at(1), id(1));
        assert_eq!(queued, QueueIndex::default());
    }

    #[test]
    fn a_worker_reads_no_firing_of_another_namespace_or_function() {
        let mut queued = QueueIndex::default();
        let of = |name| QueueKey {
            route: FiringRoute { schedule: ScheduleName::parse(name).ok(), host: None },
            ..slot(None, 0)
        };
        (0..1_000).for_each(|n| queued.enter_waiting(of("b/flood"), at(n), id(n)));
        queued.enter_waiting(of("a/job"), at(1_000), id(1_000));
        let (name, labels) = ("w".into(), labels(&[]));
        for (namespaces, handlers) in [(vec!["a".into()], vec![]), (vec![], vec!["a/job".into()])] {
            let read = Cell::new(0);
            let accepts = |firing| {
                read.set(read.get() + 1);
                firing == id(1_000)
            };
            let worker = WorkerRef {
                name: &name,
                labels: &labels,
                handlers: &handlers,
                owners: &[],
                is_alone: false,
                exempt: &[],
            };
            let served = Served { namespaces: &namespaces, accepts: &accepts, ..Served::ALL };
            assert_eq!(
                queued.next_ready(&"q".into(), Consumer::Worker(worker), at(2_000), usize::MAX, served),
                Some(id(1_000))
            );
            assert_eq!(read.get(), 1);
        }
    }
}
