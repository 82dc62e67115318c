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

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use campanile_core::machine::Machine;
use campanile_core::model::firing::Firing;
use campanile_core::model::placement::Alternative;
use campanile_core::primitives::time::Span;
use campanile_core::query;
use campanile_core::query::worker::{Job, Obstacle, can_run, is_served_last};
use campanile_core::state::MAX_LIVE_WORKERS;
use campanile_core::state::roster::WorkerKey;
use campanile_raft::runtime;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared, join};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use tokio::time::{Instant, sleep, timeout};

use super::handle::ClusterHandle;
use super::peer::{self, FrameType, forward_frame};
use super::presence::{Fleet, KnownWorker};
use super::worker_registry::{Announcement, IdleWorkers, SeenWorker, WorkerQuery, WorkerRegistry};
use crate::clock::Now;
use campanile_core::primitives::id::LogIndex;

/// How long an answer of the other nodes is used before they are asked again.
const REFRESH_AFTER: Duration = Duration::from_secs(1);
/// An older answer is not used, even while there is no newer one.
const MAX_AGE: Duration = Duration::from_secs(4);
/// How long the report of a failure waits for a node that hangs.
const PLACEMENT_TIMEOUT: Duration = Duration::from_millis(500);
/// How long the leader waits for a node when it asks on behalf of a follower.
const RELAY_TIMEOUT: Duration = Duration::from_millis(250);
/// The workers of a queue in which a firing has waited for this long are looked up as often, to explain the wait.
const EXPLAIN_AFTER: Duration = Duration::from_secs(2);
/// The maximum number of such queues. The others are looked up when someone asks.
const MAX_EXPLAINED_QUEUES: usize = 100;

/// One response can explain thousands of waits. So a fleet with more workers and leases than this is built once for a state, and
/// reused for [`REUSE_FOR`].
const LARGE_FLEET: usize = 32;
const REUSE_FOR: Duration = Duration::from_millis(250);

/// Fleets by their queue and the last entry of their state, each with the time at which it was built.
type Fleets = BTreeMap<(Arc<str>, LogIndex), (Instant, Arc<Fleet>)>;

/// The workers of a queue at one moment.
#[derive(Clone)]
pub(crate) struct QueueWorkers {
    /// What the other nodes have seen.
    remote: Vec<SeenWorker>,
    pub(crate) all: Vec<KnownWorker>,
}

/// The workers of all nodes.
pub struct WorkerDirectory {
    /// The workers of this node.
    pub(crate) local: WorkerRegistry,
    cluster: Arc<dyn ClusterHandle>,
    by_queue: Cache<Arc<str>, QueueWorkers>,
    idle_elsewhere: Cache<(), Vec<IdleWorkers>>,
    large_fleets: Mutex<Fleets>,
}

impl fmt::Debug for WorkerDirectory {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("WorkerDirectory")
    }
}

impl WorkerDirectory {
    /// Starts its task in the current runtime.
    pub(crate) fn start(cluster: Arc<dyn ClusterHandle>, clock: Now) -> Arc<Self> {
        let (local, large_fleets) = Default::default();
        let directory = Arc::new(Self {
            local,
            cluster,
            by_queue: Cache::new(),
            idle_elsewhere: Cache::new(),
            large_fleets,
        });
        runtime::spawn(look_up_waiting_queues(Arc::downgrade(&directory), clock));
        directory
    }

    /// Returns how long a worker keeps a lease that has expired, because commits are slow.
    pub(crate) fn lease_grace(&self) -> Duration {
        self.cluster.latencies().lease_grace()
    }

    /// Asks all nodes for workers.
    pub(crate) async fn find(&self, query: &WorkerQuery) -> Vec<SeenWorker> {
        self.find_within(query, peer::request::TIMEOUT).await
    }

    /// Like [`WorkerDirectory::find`], without the nodes that do not respond within this time.
    pub(crate) async fn find_within(&self, query: &WorkerQuery, within: Duration) -> Vec<SeenWorker> {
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
            return Some(forward_frame::encode(
                &self.idle_here(None, usize::MAX, |_, _| true),
                &Bytes::new(),
            ));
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
        let Some(lookup) = self.look_up_for(firing) else { return Alternative::None };
        self.best_alternative(firing, &*lookup.pending.await, is_refusal)
    }

    /// Like [`Self::alternative`], without waiting for other nodes. [`Self::prefetch`] must come first.
    pub(crate) fn known_alternative(self: &Arc<Self>, firing: &Firing) -> Alternative {
        let workers = self.look_up_for(firing).and_then(|lookup| lookup.latest());
        workers.map_or(Alternative::None, |workers| self.best_alternative(firing, &workers, false))
    }

    /// Starts to look up the alternatives for a running firing.
    pub(crate) fn prefetch(self: &Arc<Self>, firing: &Firing) {
        self.look_up_for(firing);
    }

    fn look_up_for(self: &Arc<Self>, firing: &Firing) -> Option<Lookup<QueueWorkers>> {
        firing.replaceable_worker()?;
        Some(self.look_up(firing.definition.target.queue()?))
    }

    fn best_alternative(&self, firing: &Firing, workers: &QueueWorkers, is_refusal: bool) -> Alternative {
        let machine = self.cluster.state();
        let job = Job::of_firing(&machine, firing);
        let matches = |worker: &&KnownWorker| match worker.can_run(&machine, job, machine.clock()) {
            Err(Obstacle::Paused) => is_refusal,
            result => result.err().is_none_or(Obstacle::is_temporary),
        };
        let present = workers.all.iter().filter(|worker| worker.is_present);
        firing.alternative(present.filter(matches).map(|worker| &worker.name))
    }

    /// Returns the workers of a queue, as they were at most a second ago.
    pub(crate) async fn of_queue(self: &Arc<Self>, queue: &Arc<str>) -> Arc<QueueWorkers> {
        self.look_up(queue).pending.await
    }

    /// Returns the workers of a queue without waiting. Those of other nodes can be missing, unless its firings have waited
    /// for some seconds, or the caller has awaited [`Self::of_queue`].
    pub(crate) fn known(&self, machine: &Machine, queue: &Arc<str>) -> Arc<Fleet> {
        let key = (queue.clone(), machine.applied());
        if let Some((built_at, fleet)) = self.large_fleets.lock().get(&key)
            && built_at.elapsed() < REUSE_FOR
        {
            return Arc::clone(fleet);
        }
        let latest = self.by_queue.latest(queue);
        let workers = self.combine(machine, queue, latest.as_ref().map_or(&[], |workers| &workers.remote));
        let fleet = Arc::new(Fleet::new(machine, queue, workers));
        if fleet.workers.len() + machine.due().queued().counts(queue).leased as usize > LARGE_FLEET {
            let mut fleets = self.large_fleets.lock();
            fleets.retain(|_, (built_at, _)| built_at.elapsed() < REUSE_FOR);
            fleets.insert(key, (Instant::now(), Arc::clone(&fleet)));
        }
        fleet
    }

    fn look_up(self: &Arc<Self>, queue: &Arc<str>) -> Lookup<QueueWorkers> {
        self.by_queue.get(queue, || Arc::clone(self).find_in(queue.clone()).boxed())
    }

    async fn find_in(self: Arc<Self>, queue: Arc<str>) -> QueueWorkers {
        let query = query_for(&queue);
        let request = encode_request(&query);
        let (mut remote, relayed) =
            join(self.ask_others(&request, PLACEMENT_TIMEOUT), self.find_through_leader(&query)).await;
        remote.extend(relayed.into_iter().flatten());
        QueueWorkers { all: self.combine(&self.cluster.state(), &queue, &remote), remote }
    }

    fn combine(&self, machine: &Machine, queue: &Arc<str>, remote: &[SeenWorker]) -> Vec<KnownWorker> {
        let query = query_for(queue);
        let seen = merged(self.local.find(&query).into_iter().chain(remote.iter().cloned()), query.limit);
        KnownWorker::all(machine, queue, &seen)
    }

    /// Keeps the numbers of idle workers on other nodes current. Requests call it while they wait, so that the numbers
    /// are there when work arrives.
    pub(crate) fn idle_elsewhere(self: &Arc<Self>) -> Arc<Vec<IdleWorkers>> {
        let ask = || {
            let directory = Arc::clone(self);
            let request = peer::request::encode(FrameType::IdleWorkers, &());
            async move { directory.ask_others(&request, PLACEMENT_TIMEOUT).await }.boxed()
        };
        self.idle_elsewhere.get(&(), ask).latest().unwrap_or_default()
    }

    /// Counts the idle workers of all nodes that can run a job, or any of their queue. It can stop at `enough`. The second
    /// number is that of those which ask again.
    pub(crate) fn count_idle(
        self: &Arc<Self>,
        machine: &Machine,
        queue: &Arc<str>,
        job: Option<Job<'_>>,
        enough: usize,
    ) -> (usize, usize) {
        // Workers with one selection differ only in their labels, so a fleet needs few checks.
        let (mut checked, anyone) = (BTreeMap::new(), Arc::from(""));
        let mut matches = |selection: u64, said: &Announcement| {
            let Some(job) = job else { return true };
            let check = || can_run(machine, (&anyone, &said.profile()), job, machine.clock()).is_ok();
            job.definition.target.queue_target().is_some_and(|target| target.accepts_labels(&said.labels))
                && *checked.entry(selection).or_insert_with(check)
        };
        let here = self.idle_here(Some(queue), enough, &mut matches);
        let elsewhere = self.idle_elsewhere();
        let alike = elsewhere.iter().filter(|group| {
            let (other, said) = &group.sample;
            other == queue && matches(group.selection, said)
        });
        here.iter()
            .chain(alike)
            .fold((0, 0), |(all, asking), group| (all + group.count, asking + group.asking_again))
    }

    fn idle_here(
        &self,
        queue: Option<&Arc<str>>,
        limit: usize,
        mut is_wanted: impl FnMut(u64, &Announcement) -> bool,
    ) -> Vec<IdleWorkers> {
        let machine = self.cluster.state();
        self.local.idle(queue, limit, |(queue, name), selection, said| {
            is_wanted(selection, said)
                && machine.roster().pause_for(queue, name, &said.namespaces).is_none()
                && !is_served_last(&machine, queue, name, machine.clock())
        })
    }
}

fn query_for(queue: &Arc<str>) -> WorkerQuery {
    let queue = Some(queue.clone());
    WorkerQuery { queue, limit: MAX_LIVE_WORKERS, with_functions: true, ..WorkerQuery::default() }
}

/// Keeps [`WorkerDirectory::known`] complete for the queues in which work waits for a worker.
async fn look_up_waiting_queues(directory: Weak<WorkerDirectory>, clock: Now) {
    loop {
        sleep(EXPLAIN_AFTER).await;
        let Some(directory) = directory.upgrade() else { return };
        let (machine, now) = (directory.cluster.state(), clock());
        let has_waited = |queue: &&Arc<str>| {
            let ready_at = query::queue_ready_at(&machine, queue);
            query::available_leases(&machine, queue, now) > 0
                && ready_at.is_some_and(|at| now.since(at) >= Span::from_secs(EXPLAIN_AFTER.as_secs()))
        };
        let waiting = machine.due().queued().queues().map(|(queue, _)| queue).filter(has_waited);
        let missed =
            machine.roster().waits().filter_map(|uid| machine.schedule(uid)?.definition.target.queue());
        for queue in waiting.take(MAX_EXPLAINED_QUEUES).chain(missed.take(MAX_EXPLAINED_QUEUES)) {
            directory.look_up(queue);
        }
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
        let mut lookups = self.0.lock();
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

    /// Returns the last result, without starting a lookup.
    fn latest(&self, key: &K) -> Option<Arc<V>> {
        self.0.lock().by_key.get(key).filter(|known| known.started_at.elapsed() < MAX_AGE)?.latest()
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
    use campanile_core::model::definition::WorkerLabels;

    use super::*;

    #[test]
    fn the_encoding_of_requests_and_responses_is_stable() {
        let labels = WorkerLabels::from([("gpu".into(), "yes".into())]);
        let query = WorkerQuery {
            queue: Some("q".into()),
            after: Some(("q".into(), "w".into())),
            limit: 7,
            is_relayed: false,
            with_functions: false,
        };
        let request = encode_request(&query);
        let head = br#"{"queue":"q","after":["q","w"],"limit":7}"#;
        assert_eq!(request, [&[0x52, 1, 0, 0, 0, head.len() as u8][..], &head[..]].concat());
        assert_eq!(decode_request(&request), Some(query.clone()));
        // A node of 0.5.0 also sends `labels`.
        let head = br#"{"queue":"q","labels":{},"after":["q","w"],"limit":7}"#;
        let with_labels = [&[0x52, 1, 0, 0, 0, head.len() as u8][..], &head[..]].concat();
        assert_eq!(decode_request(&with_labels.into()), Some(query.clone()));

        let (queue, name) = ("q".into(), "w".into());
        let said = Announcement { labels, ..Announcement::default() };
        let workers = vec![SeenWorker {
            queue,
            name,
            said,
            idle_ms: 9,
            asked_ms: 9,
            is_polling: false,
            processes: Vec::new(),
        }];
        let response = forward_frame::encode(&workers, &Bytes::new());
        let head =
            br#"[{"queue":"q","name":"w","labels":{"gpu":"yes"},"client":null,"idle_ms":9,"asked_ms":9}]"#;
        assert_eq!(response, [&[1, 0, 0, 0, head.len() as u8][..], &head[..]].concat());
        assert_eq!((decode_response(&response), decode_request(&response)), (Some(workers), None));
    }
}
