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

mod order;
mod search;

use std::ops::Bound;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;

use self::order::Order;
use super::round_robin::{Host, LastTurns, Line, RouteFilter, Turn, Turns};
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
    /// The number of waiting [restricted jobs](crate::model::definition::Definition::is_restricted), for queues that
    /// have any.
    restricted_jobs: OrdMap<Arc<str>, u32>,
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
    pub(super) is_restricted: bool,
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
            (&mut self.restricted_jobs, slot.is_restricted),
        ] {
            if counts {
                match numbers.get(&slot.queue).copied().unwrap_or(0).strict_add_signed(by) {
                    0 => numbers.remove(&slot.queue),
                    number => numbers.insert(slot.queue.clone(), number),
                };
            }
        }
    }

    /// Returns true if a [restricted job](crate::model::definition::Definition::is_restricted) waits in a queue.
    pub(crate) fn has_restricted_jobs(&self, queue: &str) -> bool {
        self.restricted_jobs.contains_key(queue)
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
}

/// Changes the lines of some groups.
fn change_lines(groups: &mut OrdMap<Group, Orders>, selected: Vec<Group>, change: impl Fn(&mut Line)) {
    for group in selected {
        let orders = &mut groups[&group];
        change(&mut orders.timers.line);
        change(&mut orders.others.line);
    }
}

/// The position of a firing in its queue. The first number is the negated priority.
pub(super) type SortKey = (i8, Timestamp, FiringId);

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
            is_restricted: false,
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
