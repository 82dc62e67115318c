//! Reads the index of the queues: which firing is next for a worker or a node, and when.

use std::ops::Bound;
use std::sync::Arc;

use super::{
    Consumer, Group, HostKey, Order, Orders, QueueIndex, Requirement, Served, WorkerRef, is_assigned,
    is_by_name, is_of_nodes,
};
use crate::model::firing::FiringId;
use crate::primitives::time::Timestamp;
use crate::state::due::round_robin::{Candidate, RouteFilter, Turn, Turns, Wanted};

impl QueueIndex {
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

    /// Returns the first firing of each priority and of each requirement for a worker, with the time from which it is ready.
    pub fn firsts_for_workers(&self, queue: &str) -> Vec<(Timestamp, FiringId)> {
        let orders = self.groups_for(queue, None).flat_map(|(_, orders)| [&orders.timers, &orders.others]);
        orders.flat_map(Order::priorities).map(|(_, at, id)| (at, id)).collect()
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

    /// Returns the waiting webhook with which a concurrency key continues in a queue.
    pub fn first_webhook_of(&self, queue: &Arc<str>, key: &Arc<str>) -> Option<FiringId> {
        let (group, _) = self.webhooks(queue)?;
        let ((_, _, id), _) = self.firsts.get(&((queue.clone(), key.clone()), group.clone()))?;
        Some(*id)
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

/// Returns the names under which a worker finds its firings of a group. Empty means all.
fn names_for<'a>(worker: Option<WorkerRef<'a>>, served: Served<'a>, group: &Group) -> &'a [Box<str>] {
    match worker {
        Some(worker) if !worker.handlers.is_empty() && is_by_name(group) => worker.handlers,
        _ => served.namespaces,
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
