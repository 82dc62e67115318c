//! Keeps the lists of live workers for schedules with `deliver: every_worker`.
//!
//! Workers ask any node for work, so the leader asks all nodes. The lists are part of the state: a decision is
//! the same on every node, and the next leader can decide at once. Without such schedules, nothing is asked.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use campanile_core::command::{Operation, UpdateWorkers};
use campanile_core::format::Since;
use campanile_core::queue::Namespaces;
use campanile_core::reply::Reply;
use campanile_core::state::{MAX_LIVE_WORKERS, WorkerGroup};
use futures_util::future::BoxFuture;
use tokio::time::{Instant, sleep, timeout};

use super::handle::LeaderHandle;
use super::task::LeaderTask;
use crate::clock::Clock;
use crate::worker_registry::{SeenWorker, WorkerQuery};

/// Time between two updates. A new worker waits this long for its first firing.
const INTERVAL: Duration = Duration::from_secs(5);
/// A worker is live if it has asked for work within this time.
const LIVE_FOR: Duration = Duration::from_secs(120);
/// Pause after a failed proposal, and between two checks for other schedules.
const PAUSE: Duration = Duration::from_secs(1);
/// Maximum size of the names in one log entry, in bytes. An entry can have 100 KiB.
const MAX_BYTES: usize = 80_000;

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

    pub(super) async fn find(&self, query: WorkerQuery) -> Vec<SeenWorker> {
        (self.0)(query).await
    }
}

impl fmt::Debug for WorkerFinder {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("WorkerFinder")
    }
}

/// Updates the lists while this node leads.
#[derive(Debug)]
pub(super) struct LiveWorkersTask<O> {
    leader_handle: O,
    clock: Clock,
    finder: WorkerFinder,
    seen: BTreeMap<WorkerGroup, BTreeMap<Arc<str>, LastRequest>>,
}

/// When a worker last asked for work, and for which namespaces.
#[derive(Debug)]
struct LastRequest {
    at: Instant,
    namespaces: Namespaces,
}

impl<O: LeaderHandle> LiveWorkersTask<O> {
    /// Creates the task for one term as leader.
    pub(super) fn new(leader_handle: O, clock: Clock, finder: WorkerFinder) -> Self {
        Self { leader_handle, clock, finder, seen: BTreeMap::new() }
    }
}

impl<O: LeaderHandle> LeaderTask for LiveWorkersTask<O> {
    async fn step(&mut self) {
        let groups = self.groups();
        self.seen.retain(|group, _| groups.contains(group));
        for group in &groups {
            self.find(group).await;
            while let Some(update) = self.plan(group) {
                match self.leader_handle.propose(self.clock.now(), move |_, _| Some(update)).await {
                    Ok(Some(Reply::Changed(true))) => {}
                    // The schedules have changed since planning, or this node is no longer the leader.
                    Ok(_) | Err(_) => return sleep(PAUSE).await,
                }
            }
        }
        self.wait(&groups).await;
    }
}

impl<O: LeaderHandle> LiveWorkersTask<O> {
    fn groups(&self) -> BTreeSet<WorkerGroup> {
        self.leader_handle.state().every_worker_groups().cloned().collect()
    }

    /// Asks the nodes for the workers of a group.
    async fn find(&mut self, group: &WorkerGroup) {
        let (queue, labels) = (Some(group.0.clone()), group.1.labels.clone());
        let found =
            self.finder.find(WorkerQuery { queue, labels, after: None, limit: MAX_LIVE_WORKERS }).await;
        let now = Instant::now();
        let state = self.leader_handle.state();
        let listed = state.live_workers(group).into_iter().flat_map(|names| names.iter());
        // A new leader does not know when the workers in the list were last seen.
        let assumed = |name: &Arc<str>| {
            let namespaces = state.live_namespaces(group, name).cloned().unwrap_or_default();
            (name.clone(), LastRequest { at: now, namespaces })
        };
        let seen = self.seen.entry(group.clone()).or_insert_with(|| listed.map(assumed).collect());
        for worker in found {
            if worker.said.has_left {
                seen.remove(&worker.name);
                continue;
            }
            let at = now.checked_sub(Duration::from_millis(worker.idle_ms)).unwrap_or(now);
            let at = seen.get(&worker.name).map_or(at, |known| at.max(known.at));
            seen.insert(worker.name, LastRequest { at, namespaces: worker.said.namespaces });
        }
        seen.retain(|_, last| now.duration_since(last.at) <= LIVE_FOR);
    }

    /// Returns the next change of the list of a group. `None` if it is up to date.
    fn plan(&self, group: &WorkerGroup) -> Option<Operation> {
        let state = self.leader_handle.state();
        if !state.every_worker_groups().any(|known| known == group) {
            return None;
        }
        let listed = state.live_workers(group);
        let before: BTreeSet<&Arc<str>> = listed.into_iter().flat_map(|names| names.iter()).collect();
        let seen = self.seen.get(group)?;
        // Permanent workers stay in the list while they are away, so that each scheduled time records that.
        let permanent =
            state.roster().workers_in(&group.0).filter(|(_, worker)| group.1.matches(&worker.profile.labels));
        let all: BTreeSet<&Arc<str>> = seen.keys().chain(permanent.map(|(name, _)| name)).collect();
        let live: BTreeSet<&Arc<str>> = all.into_iter().take(state.capacities().live_workers).collect();
        let mut bytes = 0;
        let mut fits = |size: usize| {
            bytes += size + 8;
            bytes <= MAX_BYTES
        };
        let removed: Vec<Arc<str>> =
            before.difference(&live).copied().take_while(|name| fits(name.len())).cloned().collect();
        let (mut added, mut namespaces) = (Vec::new(), Vec::new());
        for name in live {
            let known = state.live_namespaces(group, name).cloned().unwrap_or_default();
            let served = seen.get(name).map(|last| &last.namespaces);
            let changed = served.filter(|served| **served != known && state.format_level().0 >= 6);
            let is_new = !before.contains(name);
            let size_of =
                |served: &Namespaces| name.len() + 16 + served.0.iter().map(|it| it.len() + 8).sum::<usize>();
            if (is_new || changed.is_some()) && fits(name.len() + changed.map_or(0, size_of)) {
                added.extend(is_new.then(|| name.clone()));
                namespaces.extend(changed.map(|served| (name.clone(), served.clone())));
            }
        }
        let is_news = listed.is_none() || !added.is_empty() || !removed.is_empty() || !namespaces.is_empty();
        let ((queue, selection), namespaces) = (group.clone(), Since(namespaces));
        is_news.then_some(Operation::UpdateWorkers(UpdateWorkers {
            queue,
            selection,
            added,
            removed,
            namespaces,
        }))
    }

    /// Waits until the lists must be updated, or schedules ask for other workers.
    async fn wait(&self, groups: &BTreeSet<WorkerGroup>) {
        let change = self.wait_for_change(groups);
        if groups.is_empty() {
            change.await;
        } else {
            // In both cases, the next step updates the lists.
            let _ = timeout(INTERVAL, change).await;
        }
    }

    /// Waits until schedules ask for other workers. Does not check after every entry, because this is rare.
    async fn wait_for_change(&self, groups: &BTreeSet<WorkerGroup>) {
        loop {
            let applied = self.leader_handle.state().applied();
            if self.groups() != *groups {
                return;
            }
            self.leader_handle.wait_applied(applied).await;
            if self.groups() != *groups {
                return;
            }
            sleep(PAUSE).await;
        }
    }
}
