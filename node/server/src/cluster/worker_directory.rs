//! Finds the workers of the whole cluster. A worker can ask any node for work, so this merges the lists of all nodes.
//!
//! ```text
//! request:  [type] [frame with a JSON head: the query]
//! response: [frame with a JSON head: the workers that the node has seen, or the numbers of its idle ones]
//! ```
//! See `peer::request` for the frames. A node that does not respond is left out. Its workers ask another node within
//! seconds, unless only the link to it has failed. So for a placement, a follower also asks the leader what it can see.
//!
//! This is also where [placement](campanile_core::model::placement) gets its input. Those answers are cached for a second,
//! so a flood of failures or of leases costs the other nodes nothing more. A wrong answer only makes a placement worse.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use campanile_core::attempt::Holder;
use campanile_core::firing::Firing;
use campanile_core::format::Gate;
use campanile_core::machine::Machine;
use campanile_core::model::placement::Alternative;
use campanile_core::query::{self, owner::belongs_to};
use campanile_core::roster::WorkerKey;
use campanile_core::state::MAX_LIVE_WORKERS;
use campanile_raft::runtime;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared, join};
use serde::de::DeserializeOwned;
use tokio::time::{Instant, timeout};

use super::handle::ClusterHandle;
use super::peer::{self, FrameType, forward_frame};
use super::worker_registry::{IdleWorkers, SeenWorker, WorkerQuery, WorkerRegistry};

/// How long an answer of the other nodes is used before they are asked again.
const REFRESH_AFTER: Duration = Duration::from_secs(1);
/// An older answer is not used, even while there is no newer one.
const MAX_AGE: Duration = Duration::from_secs(4);
/// How long the report of a failure waits for a node that hangs.
const PLACEMENT_TIMEOUT: Duration = Duration::from_millis(500);
/// How long the leader waits for a node when it asks on behalf of a follower.
const RELAY_TIMEOUT: Duration = Duration::from_millis(250);
/// The maximum number of leases that are read to find the busy workers of a queue.
const MAX_LEASES_READ: usize = 10_000;

/// A queue, and a function of its workers. `None` stands for any.
type QueueFunction = (Arc<str>, Option<Box<str>>);

/// The workers of all nodes.
pub struct WorkerDirectory {
    /// The workers of this node.
    pub(crate) local: WorkerRegistry,
    cluster: Arc<dyn ClusterHandle>,
    /// The workers that are present, by queue and function.
    present: Cache<QueueFunction, Vec<SeenWorker>>,
    /// The workers that hold a lease.
    busy: Cache<(), BTreeSet<WorkerKey>>,
    idle_elsewhere: Cache<(), Vec<IdleWorkers>>,
}

impl fmt::Debug for WorkerDirectory {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("WorkerDirectory")
    }
}

impl WorkerDirectory {
    pub(crate) fn new(cluster: Arc<dyn ClusterHandle>) -> Self {
        let local = WorkerRegistry::default();
        Self { local, cluster, present: Cache::new(), busy: Cache::new(), idle_elsewhere: Cache::new() }
    }

    /// Returns how long a worker keeps a lease that has expired, because commits are slow.
    pub(crate) fn lease_grace(&self) -> Duration {
        self.cluster.latencies().lease_grace()
    }

    /// Asks all nodes for workers.
    pub(crate) async fn find(&self, query: &WorkerQuery) -> Vec<SeenWorker> {
        self.find_within(query, peer::request::TIMEOUT).await
    }

    async fn find_within(&self, query: &WorkerQuery, within: Duration) -> Vec<SeenWorker> {
        let remote: Vec<SeenWorker> = self.ask_others(&encode_request(query), within).await;
        merged(self.local.find(query).into_iter().chain(remote), query.limit)
    }

    /// Returns the workers that the leader finds. `None` if this node leads, or the leader does not respond in time.
    async fn find_through_leader(&self, query: &WorkerQuery) -> Option<Vec<SeenWorker>> {
        let leader = self
            .cluster
            .leader()
            .map(|leader| leader.node)
            .filter(|leader| *leader != self.cluster.node())?;
        let request = encode_request(&WorkerQuery { is_relayed: true, ..query.clone() });
        let response = timeout(PLACEMENT_TIMEOUT, self.cluster.send_to(leader, request, PLACEMENT_TIMEOUT));
        decode_response(&response.await.ok()?.ok()?)
    }

    async fn ask_others<T: DeserializeOwned>(&self, request: &Bytes, within: Duration) -> Vec<T> {
        let responses = peer::request::ask_others_within(&*self.cluster, request, within).await;
        responses.iter().filter_map(|(_, response)| decode_response(response.as_ref()?)).flatten().collect()
    }

    /// Handles a request of another node. Returns `None` for other frames.
    pub(crate) async fn handle_frame(&self, frame: &Bytes) -> Option<Bytes> {
        if FrameType::from_frame(frame) == Some(FrameType::IdleWorkers) {
            return Some(forward_frame::encode(&self.idle_here(None), &Bytes::new()));
        }
        let workers = match decode_request(frame)? {
            query if query.is_relayed => {
                self.find_within(&WorkerQuery { is_relayed: false, ..query }, RELAY_TIMEOUT).await
            }
            query => self.local.find(&query),
        };
        Some(forward_frame::encode(&workers, &Bytes::new()))
    }

    /// Returns which other worker could run the next attempt of a running firing. After a refusal, a paused worker counts
    /// too: it may be the only one that can start the firing, and its pause must not make that fail.
    pub(crate) async fn alternative(self: &Arc<Self>, firing: &Firing, is_refusal: bool) -> Alternative {
        let Some(lookup) = self.look_up(firing) else { return Alternative::None };
        self.choose(firing, &lookup.pending.await, is_refusal)
    }

    /// Like [`Self::alternative`], without waiting for other nodes. The first call for a firing only starts the lookup.
    pub(crate) fn known_alternative(self: &Arc<Self>, firing: &Firing) -> Alternative {
        let present = self.look_up(firing).and_then(|lookup| lookup.latest());
        present.map_or(Alternative::None, |present| self.choose(firing, &present, false))
    }

    fn look_up(self: &Arc<Self>, firing: &Firing) -> Option<Lookup<Vec<SeenWorker>>> {
        let machine = self.cluster.state();
        if !machine.has(Gate::WorkerPlacement) || firing.replaceable_worker().is_none() {
            return None;
        }
        let queue = firing.definition.target.queue()?.clone();
        let function = Box::from(query::function_of(&machine, firing.id)?);
        Some(self.present(&(queue, Some(function))))
    }

    /// Returns true if firings of a queue wait for another worker, but this one is the only one left.
    pub(crate) async fn is_alone(self: &Arc<Self>, queue: &Arc<str>, worker: &str) -> bool {
        if !self.cluster.state().due().queued().has_placements(queue) {
            return false;
        }
        self.present(&(queue.clone(), None)).pending.await.iter().all(|other| *other.name == *worker)
    }

    fn present(self: &Arc<Self>, key: &QueueFunction) -> Lookup<Vec<SeenWorker>> {
        self.present.get(key, || Arc::clone(self).find_present(key.clone()).boxed())
    }

    /// Returns the workers that ask for work, or that do not because they are busy.
    async fn find_present(self: Arc<Self>, (queue, function): QueueFunction) -> Vec<SeenWorker> {
        let query =
            WorkerQuery { queue: Some(queue), function, limit: MAX_LIVE_WORKERS, ..WorkerQuery::default() };
        let (direct, relayed) =
            join(self.find_within(&query, PLACEMENT_TIMEOUT), self.find_through_leader(&query)).await;
        let mut workers = merged(direct.into_iter().chain(relayed.into_iter().flatten()), query.limit);
        let machine = self.cluster.state();
        let holders = async move { lease_holders(&machine).take(MAX_LEASES_READ).collect() };
        let busy = self.busy.get(&(), || holders.boxed()).pending.await;
        workers.retain(|worker| !worker.said.has_left && (worker.is_polling || busy.contains(&worker.key())));
        workers
    }

    fn choose(&self, firing: &Firing, present: &[SeenWorker], is_refusal: bool) -> Alternative {
        let machine = self.cluster.state();
        let Some(schedule) = machine.schedule(firing.id.uid) else { return Alternative::None };
        let selection = firing.definition.target.queue_target().and_then(|target| target.workers.as_ref());
        let matches = |worker: &&SeenWorker| {
            let serves = match &worker.said.namespaces {
                own if worker.said.is_application && !own.is_all() => belongs_to(&machine, schedule, &own.0),
                served => served.includes(schedule.name.namespace()),
            };
            serves
                && selection.is_none_or(|selection| selection.matches(&worker.said.labels))
                && (is_refusal || !machine.is_paused_for(&firing.definition, &worker.name))
        };
        firing.alternative(present.iter().filter(matches).map(|worker| &worker.name))
    }

    /// Keeps the numbers of idle workers on other nodes current. Requests call it while they wait, so that the numbers
    /// are there when work arrives.
    pub(crate) fn idle_elsewhere(self: &Arc<Self>) -> Arc<Vec<IdleWorkers>> {
        if !self.cluster.state().has(Gate::WorkerPlacement) {
            return Arc::default();
        }
        let ask = || {
            let directory = Arc::clone(self);
            let request = peer::request::encode(FrameType::IdleWorkers, &());
            async move { directory.ask_others(&request, PLACEMENT_TIMEOUT).await }.boxed()
        };
        self.idle_elsewhere.get(&(), ask).latest().unwrap_or_default()
    }

    /// Returns the idle workers of all nodes that take the same firings of a queue, apart from their labels.
    pub(crate) fn idle_like(self: &Arc<Self>, queue: &Arc<str>, selection: u64) -> Vec<IdleWorkers> {
        let mut idle = self.idle_here(Some(queue));
        idle.retain(|group| group.selection == selection);
        idle.extend(self.idle_elsewhere().iter().filter(|group| group.selection == selection).cloned());
        idle
    }

    fn idle_here(&self, queue: Option<&Arc<str>>) -> Vec<IdleWorkers> {
        let machine = self.cluster.state();
        self.local.idle(queue, |(queue, name)| machine.roster().pause_of(queue, name).is_some())
    }
}

/// Combines what several nodes have seen of each worker.
fn merged(workers: impl Iterator<Item = SeenWorker>, limit: usize) -> Vec<SeenWorker> {
    let mut found: BTreeMap<WorkerKey, SeenWorker> = BTreeMap::new();
    for worker in workers {
        match found.entry(worker.key()) {
            Entry::Vacant(entry) => _ = entry.insert(worker),
            Entry::Occupied(mut entry) => entry.get_mut().merge(worker),
        }
    }
    found.into_values().take(limit).collect()
}

/// Returns the queue and the worker of each lease.
pub(crate) fn lease_holders(machine: &Machine) -> impl Iterator<Item = WorkerKey> {
    machine.due().leases().filter_map(|(_, id)| {
        let firing = machine.firing(id)?;
        let Holder::Worker(worker) = &firing.lease()?.holder else { return None };
        Some((firing.definition.target.queue()?.clone(), worker.clone()))
    })
}

/// Runs at most one lookup for each key in [`REFRESH_AFTER`], and shares its result.
struct Cache<K, V>(Mutex<Lookups<K, V>>);

struct Lookups<K, V> {
    by_key: BTreeMap<K, Lookup<V>>,
    cleaned_at: Instant,
}

#[derive(Clone)]
struct Lookup<V> {
    started_at: Instant,
    pending: Shared<BoxFuture<'static, Arc<V>>>,
    /// The result of the lookup before it.
    previous: Option<Arc<V>>,
}

impl<V> Lookup<V> {
    fn latest(&self) -> Option<Arc<V>> {
        self.pending.peek().cloned().or_else(|| self.previous.clone())
    }
}

impl<K: Ord + Clone, V: Clone + Send + Sync + 'static> Cache<K, V> {
    fn new() -> Self {
        Self(Mutex::new(Lookups { by_key: BTreeMap::new(), cleaned_at: Instant::now() }))
    }

    fn get(&self, key: &K, look_up: impl FnOnce() -> BoxFuture<'static, V>) -> Lookup<V> {
        let mut lookups = self.lookups();
        let known = lookups.by_key.get(key).filter(|known| known.started_at.elapsed() < MAX_AGE);
        if let Some(fresh) = known.filter(|known| known.started_at.elapsed() < REFRESH_AFTER) {
            return fresh.clone();
        }
        let previous = known.and_then(Lookup::latest);
        let lookup = Lookup {
            started_at: Instant::now(),
            pending: look_up().map(Arc::new).boxed().shared(),
            previous,
        };
        runtime::spawn(lookup.pending.clone());
        if lookups.cleaned_at.elapsed() > MAX_AGE {
            lookups.by_key.retain(|_, known| known.started_at.elapsed() < MAX_AGE);
            lookups.cleaned_at = Instant::now();
        }
        lookups.by_key.insert(key.clone(), lookup.clone());
        lookup
    }

    /// Ignores poisoning: a panic cannot leave the map in an invalid state.
    fn lookups(&self) -> MutexGuard<'_, Lookups<K, V>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn encode_request(query: &WorkerQuery) -> Bytes {
    peer::request::encode(FrameType::Workers, query)
}

fn decode_request(frame: &Bytes) -> Option<WorkerQuery> {
    peer::request::decode(FrameType::Workers, frame)
}

fn decode_response<T: DeserializeOwned>(frame: &Bytes) -> Option<Vec<T>> {
    forward_frame::decode(frame).ok().map(|(workers, _)| workers)
}

#[cfg(test)]
mod tests {
    use campanile_core::definition::WorkerLabels;

    use super::*;
    use crate::cluster::worker_registry::Announcement;

    #[test]
    fn the_encoding_of_requests_and_responses_is_stable() {
        let labels = WorkerLabels::from([("gpu".into(), "yes".into())]);
        let query = WorkerQuery {
            queue: Some("q".into()),
            labels,
            after: Some(("q".into(), "w".into())),
            limit: 7,
            function: None,
            is_relayed: false,
        };
        let request = encode_request(&query);
        let head = br#"{"queue":"q","labels":{"gpu":"yes"},"after":["q","w"],"limit":7}"#;
        assert_eq!(request, [&[0x52, 1, 0, 0, 0, head.len() as u8][..], &head[..]].concat());
        assert_eq!(decode_request(&request), Some(query.clone()));

        let (queue, name, labels) = ("q".into(), "w".into(), query.labels);
        let said = Announcement { labels, ..Announcement::default() };
        let workers = vec![SeenWorker {
            queue,
            name,
            said,
            idle_ms: 9,
            asked_ms: None,
            is_polling: false,
            processes: Vec::new(),
        }];
        let response = forward_frame::encode(&workers, &Bytes::new());
        let head = br#"[{"queue":"q","name":"w","labels":{"gpu":"yes"},"client":null,"idle_ms":9}]"#;
        assert_eq!(response, [&[1, 0, 0, 0, head.len() as u8][..], &head[..]].concat());
        assert_eq!((decode_response(&response), decode_request(&response)), (Some(workers), None));
    }
}
