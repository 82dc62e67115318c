//! Tracks workers on the leader, and commits what it learns to the replicated state.
//!
//! Workers ask any node for work, so the leader polls all nodes and merges their responses into one [`View`]. Two
//! tables of the state follow from it, because released formats store both:
//!
//! - The **lists** of live workers for `deliver: every_worker`. Being replicated, they make a decision the same on
//!   every node, and let the next leader decide immediately.
//! - The **roster** of permanent workers, which records those that stop asking for work, and the schedules that have a
//!   worker again. The state machine adds the notices for each change.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use campanile_core::machine::Machine;
use campanile_core::machine::command::{Operation, UpdateRoster, UpdateWorkers};
use campanile_core::model::definition::WorkerSelection;
use campanile_core::model::queue::Namespaces;
use campanile_core::model::reply::Reply;
use campanile_core::model::schedule::Schedule;
use campanile_core::primitives::format::Since;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::query;
use campanile_core::query::worker::{Job, can_run, has_function};
use campanile_core::state::WorkerGroup;
use campanile_core::state::roster::{WorkerKey, WorkerProfile};
use campanile_raft::runtime::run_blocking;
use futures_util::future::BoxFuture;
use tokio::time::{Instant, sleep, timeout};

use super::LeaderTask;
use crate::clock::Clock;
use crate::cluster::leadership::LeaderHandle;
use crate::cluster::presence::View;
use crate::cluster::worker_registry::{Announcement, SeenWorker, WorkerQuery};

/// Longest time between two updates of the lists. A new worker waits this long for its first firing.
const INTERVAL: Duration = Duration::from_secs(5);
/// The number of updates per grace period.
const CHECKS: u32 = 12;
/// Pause between two checks of whether the state needs other tables.
const PAUSE: Duration = Duration::from_secs(1);
/// Number of workers in one request, so that a node responds in time however many workers a team has.
const PAGE: usize = 1_000;
/// Maximum size of the names in one log entry, in bytes. An entry can have 100 KiB.
const MAX_LIST_BYTES: usize = 80_000;
/// A worker that is away for this long is forgotten.
const FORGET_AFTER: Span = Span::from_secs(7 * 86_400);
/// Maximum number of schedules in one log entry.
const MAX_SCHEDULES_PER_ENTRY: usize = 2_000;

type FindWorkers = dyn Fn(WorkerQuery) -> BoxFuture<'static, Vec<SeenWorker>> + Send + Sync;

/// Finds the workers that any node has seen.
#[derive(Clone)]
pub struct WorkerFinder(Arc<FindWorkers>);

impl WorkerFinder {
    pub(crate) fn new(
        find: impl Fn(WorkerQuery) -> BoxFuture<'static, Vec<SeenWorker>> + Send + Sync + 'static,
    ) -> Self {
        Self(Arc::new(find))
    }

    /// Asks for all workers, page by page.
    async fn update(&self, view: &mut View, with_functions: bool) {
        view.advance();
        let mut after = None;
        loop {
            let asked_at = Instant::now();
            let page =
                (self.0)(WorkerQuery { after, limit: PAGE, with_functions, ..WorkerQuery::default() }).await;
            after = page.get(PAGE - 1).map(SeenWorker::key);
            page.into_iter().for_each(|worker| view.record(worker, asked_at));
            if after.is_none() {
                return;
            }
        }
    }
}

impl fmt::Debug for WorkerFinder {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("WorkerFinder")
    }
}

/// The tables that the state needs. If it needs none, no node is polled.
#[derive(Debug, PartialEq, Eq)]
struct Tables {
    lists: BTreeSet<WorkerGroup>,
    has_roster: bool,
}

impl Tables {
    fn needed_by(state: &Machine) -> Self {
        let has_roster = !state.queue_names_after(None, 1).is_empty() || !state.roster().workers().is_empty();
        let lists = state.every_worker_groups().cloned().collect();
        Self { lists, has_roster }
    }
}

/// Updates the lists and the roster while this node leads.
#[derive(Debug)]
pub(crate) struct WorkersTask<O> {
    leader_handle: O,
    clock: Clock,
    finder: WorkerFinder,
    /// How long a worker can be silent, and a firing can wait, before it is reported.
    grace_period: Span,
    view: View,
}

impl<O: LeaderHandle> LeaderTask for WorkersTask<O> {
    async fn step(&mut self) {
        let tables = Tables::needed_by(&self.leader_handle.state());
        if tables.lists.is_empty() && !tables.has_roster {
            return self.wait_for_change(&tables).await;
        }
        // A worker can have thousands of functions, so they are fetched only if a list depends on them.
        let with_functions = tables.lists.iter().any(|(_, selection)| selection.handler.0.is_some());
        self.finder.update(&mut self.view, with_functions).await;
        let mut interval = self.view.grace_period() / CHECKS;
        for group in &tables.lists {
            while self.propose(|state| plan_list(state, &self.view, group)).await {}
            interval = interval.min(INTERVAL);
        }
        if tables.has_roster {
            while self.propose(|state| plan_workers(state, &self.view, self.clock.now())).await {}
            self.propose(|state| plan_waits(state, &self.view, self.clock.now(), self.grace_period)).await;
        }
        // Whether the interval ends or the tables change, the next step updates them.
        let _ = timeout(interval, self.wait_for_change(&tables)).await;
    }
}

impl<O: LeaderHandle> WorkersTask<O> {
    /// Creates the task for one term as leader.
    pub(crate) fn new(leader_handle: O, clock: Clock, finder: WorkerFinder, grace_period: Span) -> Self {
        let view = View::new(Duration::from_millis(grace_period.as_millis()));
        Self { leader_handle, clock, finder, grace_period, view }
    }

    /// Returns true if the state has changed. The next step repeats a proposal that has failed.
    async fn propose(&self, plan: impl FnOnce(&Machine) -> Option<Operation> + Send) -> bool {
        let Some(update) = run_blocking(|| plan(&self.leader_handle.state())) else { return false };
        let reply = self.leader_handle.propose(self.clock.now(), move |_, _| Some(update));
        matches!(reply.await, Ok(Some(Reply::Changed(true))))
    }

    /// Waits until the state needs other tables. Does not check after every entry, because this is rare.
    async fn wait_for_change(&self, tables: &Tables) {
        let has_changed = || Tables::needed_by(&self.leader_handle.state()) != *tables;
        loop {
            let applied = self.leader_handle.state().applied();
            if has_changed() {
                return;
            }
            self.leader_handle.wait_applied(applied).await;
            if has_changed() {
                return;
            }
            sleep(PAUSE).await;
        }
    }
}

/// Returns the next change of the list of a group. `None` if it is up to date.
fn plan_list(state: &Machine, view: &View, group: &WorkerGroup) -> Option<Operation> {
    if !state.every_worker_groups().any(|known| known == group) {
        return None;
    }
    let listed = state.live_workers(group);
    let names = listed.map_or(&[][..], |names| names);
    let before: BTreeSet<&Arc<str>> = names.iter().collect();
    let mut seen = view.live(&group.0, names);
    let (queue, WorkerSelection { handler: Since(handler), .. }) = (&group.0, &*group.1);
    // Permanent workers stay in the list while they are away, so that each scheduled time records that. The roster does not
    // have their handlers, so only those that were seen with this one can stay.
    let permanent = state.roster().workers_in(queue).filter(|(name, worker)| {
        group.1.matches(&worker.profile.labels)
            && (handler.is_none() || before.contains(name) && !seen.contains_key(name))
    });
    let permanent: Vec<&Arc<str>> = permanent.map(|(name, _)| name).collect();
    let is_selected = |said: &Announcement| {
        group.1.matches(&said.labels)
            && handler.as_ref().is_none_or(|name| has_function(state, queue, &said.profile(), name))
    };
    seen.retain(|_, announced| announced.is_none_or(is_selected));
    let all: BTreeSet<&Arc<str>> = seen.keys().copied().chain(permanent).collect();
    let live: BTreeSet<&Arc<str>> = all.into_iter().take(state.capacities().live_workers).collect();
    let mut bytes = 0;
    let mut fits = |size: usize| {
        bytes += size + 8;
        bytes <= MAX_LIST_BYTES
    };
    let removed: Vec<Arc<str>> =
        before.difference(&live).copied().take_while(|name| fits(name.len())).cloned().collect();
    let (mut added, mut namespaces) = (Vec::new(), Vec::new());
    for name in live {
        let known = state.live_namespaces(group, name).cloned().unwrap_or_default();
        let served = seen.get(name).copied().flatten().map(|announced| &announced.namespaces);
        let changed = served.filter(|served| **served != known);
        let is_new = !before.contains(name);
        let size_of =
            |served: &Namespaces| name.len() + 16 + served.0.iter().map(|it| it.len() + 8).sum::<usize>();
        if (is_new || changed.is_some()) && fits(name.len() + changed.map_or(0, size_of)) {
            added.extend(is_new.then(|| name.clone()));
            namespaces.extend(changed.map(|served| (name.clone(), served.clone())));
        }
    }
    let has_changed = listed.is_none() || !added.is_empty() || !removed.is_empty() || !namespaces.is_empty();
    let ((queue, selection), namespaces) = (group.clone(), Since(namespaces));
    has_changed.then_some(Operation::UpdateWorkers(UpdateWorkers {
        queue,
        selection,
        added,
        removed,
        namespaces,
    }))
}

/// The workers of each queue that have a free slot.
type Ready<'a> = BTreeMap<&'a Arc<str>, Vec<(&'a Arc<str>, WorkerProfile)>>;

/// Returns the next changes of permanent workers.
fn plan_workers(state: &Machine, view: &View, now: Timestamp) -> Option<Operation> {
    let known = state.roster().workers();
    let mut update = UpdateRoster::default();
    for (key, announced) in view.not_silent() {
        let has_changed = || match known.get(key) {
            Some(known) => known.is_away || known.profile != announced.roster_profile(),
            None => state.roster().admits(&key.0, state.table_quota(state.capacities().permanent_workers)),
        };
        if !announced.is_permanent {
            update.forgotten.extend(known.contains_key(key).then(|| key.clone()));
        } else if has_changed() {
            update.present.push((key.clone(), announced.roster_profile()));
        }
    }
    for (key, worker) in known.iter().filter(|(key, _)| view.is_silent(key)) {
        if !worker.is_away {
            // A paused worker is out of service, so its machine can be turned off.
            let is_paused = state.roster().pause_for(&key.0, &key.1, &worker.profile.namespaces).is_some();
            update.away.extend((!is_paused).then(|| key.clone()));
        } else if now.since(worker.since) > FORGET_AFTER {
            update.forgotten.push(key.clone());
        }
    }
    let key_bytes = |(queue, name): &WorkerKey| queue.len() + name.len() + 16;
    truncate(&mut update.present, |(key, profile)| {
        let labels = profile.labels.iter().map(|(key, value)| key.len() + value.len() + 16);
        key_bytes(key) + 16 + labels.chain(profile.namespaces.0.iter().map(|it| it.len() + 8)).sum::<usize>()
    });
    truncate(&mut update.away, key_bytes);
    truncate(&mut update.forgotten, key_bytes);
    roster_operation(update)
}

/// Shortens one of the three lists of workers in a log entry. The first worker always stays.
fn truncate<T>(workers: &mut Vec<T>, bytes_of: impl Fn(&T) -> usize) {
    let mut bytes = 0;
    let fitting = workers.iter().take_while(|worker| {
        bytes += bytes_of(worker);
        bytes <= MAX_LIST_BYTES / 3
    });
    let count = fitting.count();
    workers.truncate(count.max(1));
}

/// Returns the change for the schedules that no longer wait for a worker.
fn plan_waits(state: &Machine, view: &View, now: Timestamp, grace_period: Span) -> Option<Operation> {
    let (roster, now) = (state.roster(), now.max(state.clock()));
    let mut ready = Ready::new();
    for ((queue, name), announced) in view.not_silent().filter(|(_, announced)| !announced.is_busy) {
        ready.entry(queue).or_default().push((name, announced.profile()));
    }
    let has_ended = |schedule: &&Arc<Schedule>| match query::waiting_since(state, schedule, now) {
        Some(_) if only_missed(state, schedule, &ready, now) => true,
        since => {
            roster.is_reported(schedule.uid) && since.is_none_or(|since| now.since(since) < grace_period)
        }
    };
    let ended = roster.waits().filter_map(|uid| state.schedule(uid)).filter(has_ended);
    let served = ended.map(|schedule| schedule.uid).take(MAX_SCHEDULES_PER_ENTRY).collect();
    roster_operation(UpdateRoster { served, ..UpdateRoster::default() })
}

fn roster_operation(update: UpdateRoster) -> Option<Operation> {
    (update != UpdateRoster::default()).then_some(Operation::UpdateRoster(update))
}

/// Returns true if a schedule counts as waiting only for firings that `catch_up` has cancelled, and the cause is gone.
fn only_missed(state: &Machine, schedule: &Schedule, ready: &Ready<'_>, now: Timestamp) -> bool {
    let has_worker = |queue: &Arc<str>| {
        let mut workers = ready.get(queue).into_iter().flatten();
        workers
            .any(|(name, profile)| can_run(state, (name, profile), Job::of_schedule(schedule), now).is_ok())
    };
    let queue = schedule.definition.target.queue().filter(|_| schedule.is_active());
    query::longest_waiting(state, schedule, now).is_none() && queue.is_none_or(has_worker)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use campanile_core::machine::command::Command;
    use campanile_core::model::definition::{Definition, DeliverTo, QueueTarget, Target};
    use campanile_core::plan::{Planner, PlannerOptions};
    use campanile_core::primitives::format::FormatVersion;
    use campanile_core::primitives::id::{LogIndex, NodeId, Term};
    use campanile_core::state::roster::function_hash;
    use campanile_testkit::values::{every, leader_epoch, write_target};
    use futures_util::FutureExt;

    use super::*;
    use crate::cluster::worker_registry::WorkerRegistry;

    #[tokio::test(start_paused = true)]
    async fn the_view_has_all_workers_of_a_fleet_with_several_pages() {
        for count in [0, PAGE - 1, PAGE, 2 * PAGE + 1] {
            let registry = WorkerRegistry::default();
            for number in 0..count {
                registry.record(("q".into(), number.to_string().into()), Announcement::default());
            }
            let finder = WorkerFinder::new(move |query| std::future::ready(registry.find(&query)).boxed());
            let mut view = View::new(Duration::from_secs(60));
            finder.update(&mut view, false).await;
            assert_eq!(view.not_silent().count(), count);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_job_for_every_worker_leaves_out_those_without_its_handler() {
        let registry = WorkerRegistry::default();
        for (name, handlers) in [("all", &[][..]), ("with", &["b"]), ("without", &["a"])] {
            let functions = handlers.iter().copied().map(function_hash).collect();
            registry.record(("q".into(), name.into()), Announcement { functions, ..Announcement::default() });
        }
        let finder = WorkerFinder::new(move |query| std::future::ready(registry.find(&query)).boxed());
        let mut view = View::new(Duration::from_secs(60));
        finder.update(&mut view, true).await;

        let mut machine = Machine::default();
        let mut commit = |plan: &dyn Fn(&Machine) -> Operation| {
            let command = Command { at: Timestamp::EPOCH, epoch: machine.epoch(), body: plan(&machine) };
            machine.apply(LogIndex(machine.applied().0 + 1), &command);
        };
        commit(&|_| leader_epoch(NodeId(1), Term(1)));
        commit(&|_| Operation::SetFormatVersion(FormatVersion::NEWEST));
        let workers = WorkerSelection::of(BTreeMap::new(), DeliverTo::EveryWorker, Some("b".into()));
        let target = Target::Queue(Arc::new(QueueTarget { workers, ..QueueTarget::new("q", 0) }));
        let definition = Arc::new(Definition::new(vec![every(60)], target));
        commit(&|machine| {
            let mut planner = Planner::new(PlannerOptions::default());
            planner.put(machine, Timestamp::EPOCH, write_target("job"), definition.clone()).unwrap()
        });

        let group = machine.every_worker_groups().next().unwrap();
        let Some(Operation::UpdateWorkers(update)) = plan_list(&machine, &view, group) else {
            panic!("no list")
        };
        assert_eq!(update.added, ["all".into(), "with".into()]);
    }
}
