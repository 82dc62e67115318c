//! Remembers the workers that have asked this node for work. Each node has its own list; [`super::worker_directory`]
//! merges them.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::{Bound, Not};
use std::sync::Arc;
use std::time::Duration;

use campanile_core::collections::fair_semaphore::FairSemaphore;
use campanile_core::collections::fair_share::tenant_of;
use campanile_core::model::definition::WorkerLabels;
use campanile_core::model::queue::Namespaces;
use campanile_core::primitives::format::Since;
use campanile_core::state::roster::{WorkerKey, WorkerProfile};
use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::presence::{LISTED_FOR, NEXT_REQUEST_WITHIN};

/// Maximum number of workers in the queues of one namespace. If there are more, new ones are not listed.
const MAX_PER_NAMESPACE: usize = 10_000;
/// Maximum number of all workers.
pub(crate) const MAX_WORKERS: usize = FairSemaphore::size_for_namespace_limit(MAX_PER_NAMESPACE);
/// Minimum time between two cleanups of a full list. Each one checks all workers.
const CLEANUP_INTERVAL: Duration = Duration::from_secs(5);

/// A worker that was told to ask again counts as idle for this long.
const ASKS_AGAIN_WITHIN: Duration = Duration::from_millis(250);
/// The maximum number of processes that are remembered for one name.
const MAX_PROCESSES: usize = 4;
/// A process that has not asked for work for this long has ended. A request waits for at most a minute.
const PROCESS_TIMEOUT: Duration = Duration::from_secs(65);
/// Two processes share a name if both have asked for work over more than this time. A shorter overlap is a restart.
const MIN_OVERLAP: Duration = Duration::from_secs(2);

/// The workers that have asked this node for work.
#[derive(Debug, Default)]
pub(crate) struct WorkerRegistry(Mutex<Workers>);

#[derive(Debug)]
struct Workers {
    entries: BTreeMap<WorkerKey, Entry>,
    /// Each entry holds one slot, which is charged to the namespace of its queue.
    slots: FairSemaphore,
    cleaned_at: Option<Instant>,
}

impl Default for Workers {
    fn default() -> Self {
        Self { entries: BTreeMap::new(), slots: FairSemaphore::new(MAX_WORKERS), cleaned_at: None }
    }
}

impl Workers {
    /// Acquires a slot for a new worker of a queue. If none is free, first forgets the idle workers.
    fn admit(&mut self, queue: &str) -> bool {
        let namespace = tenant_of(queue);
        if self.slots.available_within_total(namespace) == 0
            && self.cleaned_at.is_none_or(|at| at.elapsed() >= CLEANUP_INTERVAL)
        {
            self.cleaned_at = Some(Instant::now());
            for ((queue, _), _) in
                self.entries.extract_if(.., |_, entry| entry.seen_at.elapsed() > LISTED_FOR)
            {
                self.slots.release(tenant_of(&queue));
            }
        }
        let has_slot = self.slots.available_within_total(namespace) > 0;
        if has_slot {
            self.slots.acquire(&namespace.into());
        }
        has_slot
    }
}

#[derive(Debug)]
struct Entry {
    said: Announcement,
    asked_at: Instant,
    seen_at: Instant,
    /// See [`Announcement::selection`].
    selection: u64,
    /// The number of its requests that wait for work.
    waiting: u32,
    /// When its last request ended, and how.
    last_response: (Instant, Response),
    processes: Vec<Process>,
}

/// How a lease request has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Response {
    /// The worker has closed its connection.
    None,
    /// With leases, without any, or with an error.
    Sent,
    /// The worker was told that there is work, and to ask again.
    AskAgain,
}

/// A process that asks for work under the name of a worker.
#[derive(Debug)]
struct Process {
    id: u64,
    first_asked_at: Instant,
    last_asked_at: Instant,
}

impl Entry {
    fn is_polling(&self) -> bool {
        let (at, response) = self.last_response;
        self.waiting > 0 || response != Response::None && at.elapsed() < NEXT_REQUEST_WITHIN
    }

    fn is_idle(&self) -> bool {
        let (at, response) = self.last_response;
        self.waiting > 0 || response == Response::AskAgain && at.elapsed() < ASKS_AGAIN_WITHIN
    }

    fn record_process(&mut self, id: u64, now: Instant) {
        let position = self.processes.iter().position(|known| known.id == id);
        let first_asked_at = position.map_or(now, |position| self.processes.remove(position).first_asked_at);
        self.processes.insert(0, Process { id, first_asked_at, last_asked_at: now });
        self.processes.truncate(MAX_PROCESSES);
    }

    fn seen_processes(&self) -> Vec<SeenProcess> {
        let live = self.processes.iter().filter(|process| process.last_asked_at.elapsed() < PROCESS_TIMEOUT);
        let seen = |process: &Process| SeenProcess {
            id: process.id,
            first_ms: millis_since(process.first_asked_at),
            last_ms: millis_since(process.last_asked_at),
        };
        live.map(seen).collect()
    }
}

/// A lease request that waits for work. While it exists, its worker counts as idle.
#[derive(Debug)]
pub(crate) struct WaitingRequest<'a> {
    registry: &'a WorkerRegistry,
    key: WorkerKey,
    /// The caller sets it before it drops the request.
    pub(crate) response: Response,
}

impl Drop for WaitingRequest<'_> {
    fn drop(&mut self) {
        if let Some(entry) = self.registry.workers().entries.get_mut(&self.key) {
            entry.waiting = entry.waiting.saturating_sub(1);
            entry.last_response = (Instant::now(), self.response);
        }
    }
}

/// Workers that wait for work, and that can lease the same firings.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct IdleWorkers {
    /// See [`Announcement::selection`].
    pub(crate) selection: u64,
    pub(crate) labels: WorkerLabels,
    pub(crate) count: usize,
    /// How many of them ask again before they get a lease.
    #[serde(default)]
    pub(crate) asking_again: usize,
    /// Their queue, and what one of them has said.
    pub(crate) sample: (Arc<str>, Announcement),
}

/// What a worker said about itself in its last request.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Announcement {
    pub(crate) labels: WorkerLabels,
    pub(crate) client: Option<String>,
    #[serde(default, skip_serializing_if = "Namespaces::is_all")]
    pub(crate) namespaces: Namespaces,
    #[serde(default, skip_serializing_if = "Not::not")]
    pub(crate) is_permanent: bool,
    /// It fails the jobs of a team unless it names their namespace, even if its queue admits them.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub(crate) is_privileged: bool,
    /// Its namespaces are those of an application, so it also takes the schedules that call its tasks.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub(crate) is_application: bool,
    /// See [`WorkerProfile::owned_in`].
    #[serde(default, skip_serializing_if = "Namespaces::is_all")]
    pub(crate) owned_in: Namespaces,
    /// See [`WorkerProfile::functions`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) functions: Vec<u32>,
    /// It repeats a request when it is told that there is work. Only its own node knows this.
    #[serde(skip)]
    pub(crate) asks_again: bool,
    /// It asked for no firings, because it is full or draining.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub(crate) is_busy: bool,
    /// It signed off. The entry stays, because other nodes remember earlier requests.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub(crate) has_left: bool,
}

impl Announcement {
    /// Returns what the worker can run.
    pub(crate) fn profile(&self) -> WorkerProfile {
        WorkerProfile {
            functions: Since(self.functions.clone()),
            owned_in: Since(self.is_application.then(|| self.owned_in.clone())),
            ..self.roster_profile()
        }
    }

    /// Returns the part of its profile that every format version can store.
    pub(crate) fn roster_profile(&self) -> WorkerProfile {
        WorkerProfile::new(self.labels.clone(), self.namespaces.clone())
    }

    /// Returns the same number for the workers of a queue that can lease the same firings, apart from their labels.
    pub(crate) fn selection(&self, queue: &str) -> u64 {
        hash_of(&(queue, &self.namespaces.0, self.is_application, &self.owned_in.0, &self.functions))
    }
}

/// Selects workers. The defaults select all.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WorkerQuery {
    /// Only workers of this queue.
    pub(crate) queue: Option<Arc<str>>,
    /// Only workers after this queue and name.
    pub(crate) after: Option<WorkerKey>,
    /// The maximum number of workers.
    pub(crate) limit: usize,
    /// Asks the node for the workers of all nodes that it reaches.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub(crate) is_relayed: bool,
    /// Asks for the functions of the workers too, which can be many.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub(crate) with_functions: bool,
}

/// A worker, as one node has seen it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SeenWorker {
    pub(crate) queue: Arc<str>,
    pub(crate) name: Arc<str>,
    #[serde(flatten)]
    pub(crate) said: Announcement,
    /// The time since its last request, in milliseconds. The clocks of the nodes can differ.
    pub(crate) idle_ms: u64,
    /// Like `idle_ms`, but ignoring heartbeats, which a supervisor sends even when its worker is gone.
    pub(crate) asked_ms: u64,
    /// It waits for work, or is about to ask again.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub(crate) is_polling: bool,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) processes: Vec<SeenProcess>,
}

/// A process of a worker, with the times since its first and its last request for work.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SeenProcess {
    id: u64,
    first_ms: u64,
    last_ms: u64,
}

/// Returns true if two processes have asked for work side by side. One that drains beside its successor does not ask.
fn have_overlapped(processes: &[SeenProcess]) -> bool {
    let overlap = |a: &SeenProcess, b: &SeenProcess| {
        Duration::from_millis(a.first_ms.min(b.first_ms).saturating_sub(a.last_ms.max(b.last_ms)))
    };
    processes.iter().any(|a| processes.iter().any(|b| a.id != b.id && overlap(a, b) > MIN_OVERLAP))
}

impl WorkerRegistry {
    /// Records a lease request without the id of its process, or a sign-off.
    pub(crate) fn record(&self, key: WorkerKey, said: Announcement) {
        self.record_request(key, said, None);
    }

    /// Records a lease request of a worker. Returns true if another process asks this node under the same name.
    pub(crate) fn record_request(&self, key: WorkerKey, said: Announcement, process: Option<&str>) -> bool {
        let selection = said.selection(&key.0);
        let mut workers = self.workers();
        let known = workers.entries.remove(&key);
        if known.is_none() && !workers.admit(&key.0) {
            return false;
        }
        let now = Instant::now();
        let (waiting, response, processes) = match known {
            Some(known) => (known.waiting, known.last_response.1, known.processes),
            None => (0, Response::Sent, Vec::new()),
        };
        let response = if response == Response::None { Response::Sent } else { response };
        let mut entry = Entry {
            said,
            asked_at: now,
            seen_at: now,
            selection,
            waiting,
            last_response: (now, response),
            processes,
        };
        if entry.said.has_left {
            entry.processes.clear();
        } else if let Some(process) = process.filter(|_| !entry.said.is_busy) {
            entry.record_process(hash_of(&process), now);
        }
        let shares_name = entry.processes.len() > 1 && have_overlapped(&entry.seen_processes());
        workers.entries.insert(key, entry);
        shares_name
    }

    /// Records that the last request of a worker waits for work.
    pub(crate) fn begin_wait(&self, key: WorkerKey) -> WaitingRequest<'_> {
        let request = WaitingRequest { registry: self, key, response: Response::None };
        if let Some(entry) = self.workers().entries.get_mut(&request.key) {
            entry.waiting += 1;
            entry.last_response.1 = Response::Sent;
        }
        request
    }

    /// Counts up to `limit` workers that wait for work in a queue, or in all queues. `is_wanted` also gets their selection.
    pub(crate) fn idle(
        &self,
        queue: Option<&Arc<str>>,
        limit: usize,
        mut is_wanted: impl FnMut(&WorkerKey, u64, &Announcement) -> bool,
    ) -> Vec<IdleWorkers> {
        let start = queue.map_or(Bound::Unbounded, |queue| Bound::Included((queue.clone(), Arc::from(""))));
        let workers = self.workers();
        let from_queue = workers.entries.range((start, Bound::Unbounded));
        let of_queue = from_queue.take_while(|((other, _), _)| queue.is_none_or(|queue| queue == other));
        let mut groups = BTreeMap::new();
        let wanted = of_queue.filter(|(key, it)| it.is_idle() && is_wanted(key, it.selection, &it.said));
        for ((queue, _), Entry { selection, said, .. }) in wanted.take(limit) {
            let group = groups.entry((*selection, &said.labels)).or_insert_with(|| IdleWorkers {
                selection: *selection,
                labels: said.labels.clone(),
                count: 0,
                asking_again: 0,
                sample: (queue.clone(), said.clone()),
            });
            group.count += 1;
            group.asking_again += usize::from(said.asks_again);
        }
        groups.into_values().collect()
    }

    /// Records another request of a known worker.
    pub(crate) fn touch(&self, key: &WorkerKey) {
        if let Some(entry) = self.workers().entries.get_mut(key) {
            entry.seen_at = Instant::now();
        }
    }

    /// Returns the namespaces of a worker that asks this node for work.
    pub(crate) fn namespaces_of(&self, key: &WorkerKey) -> Option<Namespaces> {
        let workers = self.workers();
        let entry =
            workers.entries.get(key).filter(|it| !it.said.has_left && it.seen_at.elapsed() <= LISTED_FOR)?;
        Some(entry.said.namespaces.clone())
    }

    /// Returns workers in the order of their queues and names.
    pub(crate) fn find(&self, query: &WorkerQuery) -> Vec<SeenWorker> {
        let start = match (&query.after, &query.queue) {
            (Some(after), _) => Bound::Excluded(after.clone()),
            (None, Some(queue)) => Bound::Included((queue.clone(), Arc::from(""))),
            (None, None) => Bound::Unbounded,
        };
        let workers = self.workers();
        workers
            .entries
            .range((start, Bound::Unbounded))
            .take_while(|((queue, _), _)| query.queue.as_ref().is_none_or(|wanted| wanted == queue))
            .filter(|(_, entry)| entry.seen_at.elapsed() <= LISTED_FOR)
            .take(query.limit)
            .map(|((queue, name), entry)| SeenWorker {
                queue: queue.clone(),
                name: name.clone(),
                said: match query.with_functions {
                    true => entry.said.clone(),
                    false => Announcement { functions: Vec::new(), ..entry.said.clone() },
                },
                idle_ms: millis_since(entry.seen_at),
                asked_ms: millis_since(entry.asked_at),
                is_polling: entry.is_polling(),
                processes: entry.seen_processes(),
            })
            .collect()
    }

    fn workers(&self) -> MutexGuard<'_, Workers> {
        self.0.lock()
    }
}

impl SeenWorker {
    pub(crate) fn key(&self) -> WorkerKey {
        (self.queue.clone(), self.name.clone())
    }

    /// Returns the time since it last asked for work or signed off.
    pub(crate) fn asked_ago(&self) -> Duration {
        Duration::from_millis(self.asked_ms)
    }

    /// Returns true if several live processes use its name.
    pub(crate) fn shares_name(&self) -> bool {
        have_overlapped(&self.processes)
    }

    /// Adds what another node has seen of the same worker. Its newest request decides what it can run.
    pub(crate) fn merge(&mut self, other: Self) {
        if other.asked_ago() < self.asked_ago() {
            self.asked_ms = other.asked_ms;
            self.said = other.said;
        }
        self.idle_ms = self.idle_ms.min(other.idle_ms);
        self.is_polling |= other.is_polling;
        for process in other.processes {
            match self.processes.iter_mut().find(|known| known.id == process.id) {
                Some(known) => {
                    known.first_ms = known.first_ms.max(process.first_ms);
                    known.last_ms = known.last_ms.min(process.last_ms);
                }
                None => self.processes.push(process),
            }
        }
    }
}

fn hash_of(value: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

fn millis_since(at: Instant) -> u64 {
    u64::try_from(at.elapsed().as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(queue: &str, name: &str) -> WorkerKey {
        (queue.into(), name.into())
    }

    fn names(registry: &WorkerRegistry, query: &WorkerQuery) -> Vec<String> {
        registry.find(query).iter().map(|worker| format!("{}/{}", worker.queue, worker.name)).collect()
    }

    fn all() -> WorkerQuery {
        WorkerQuery { limit: 9, ..WorkerQuery::default() }
    }

    #[tokio::test]
    async fn workers_are_found_by_queue_and_in_pages() {
        let registry = WorkerRegistry::default();
        for (queue, name) in [("b", "x"), ("a", "y"), ("b", "w")] {
            registry.record(key(queue, name), Announcement::default());
        }
        assert_eq!(names(&registry, &all()), ["a/y", "b/w", "b/x"]);
        assert_eq!(names(&registry, &WorkerQuery { queue: Some("b".into()), ..all() }), ["b/w", "b/x"]);
        let first = WorkerQuery { queue: Some("b".into()), limit: 1, ..all() };
        assert_eq!(names(&registry, &first), ["b/w"]);
        registry.record(key("b", "w"), Announcement { has_left: true, ..Announcement::default() });
        assert_eq!(names(&registry, &first), ["b/w"], "its sign-off is found");
        assert_eq!(names(&registry, &WorkerQuery { after: Some(key("b", "w")), ..all() }), ["b/x"]);
    }

    fn ask_as(registry: &WorkerRegistry, process: &str, is_busy: bool) -> bool {
        registry.record_request(
            key("q", "web"),
            Announcement { is_busy, ..Announcement::default() },
            Some(process),
        )
    }

    #[tokio::test(start_paused = true)]
    async fn a_name_is_shared_while_two_processes_ask_for_work_but_not_while_one_drains() {
        let (draining, twins) = (WorkerRegistry::default(), WorkerRegistry::default());
        for round in 0..3 {
            ask_as(&draining, "old", round > 0);
            assert!(!ask_as(&draining, "new", false));
            ask_as(&twins, "a", false);
            assert_eq!(ask_as(&twins, "b", false), round > 0);
            tokio::time::advance(Duration::from_secs(20)).await;
        }
        tokio::time::advance(PROCESS_TIMEOUT).await;
        assert!(!ask_as(&twins, "b", false), "the other one has ended");
    }

    #[tokio::test(start_paused = true)]
    async fn two_processes_that_ask_different_nodes_share_their_name() {
        let nodes = [WorkerRegistry::default(), WorkerRegistry::default()];
        for _ in 0..2 {
            assert!(!ask_as(&nodes[0], "a", false) && !ask_as(&nodes[1], "b", false));
            tokio::time::advance(Duration::from_secs(20)).await;
        }
        let mut worker = nodes[0].find(&all()).remove(0);
        worker.merge(nodes[1].find(&all()).remove(0));
        assert!(worker.shares_name());
    }

    #[tokio::test]
    async fn the_workers_of_one_namespace_leave_room_for_those_of_another() {
        let registry = WorkerRegistry::default();
        (0..MAX_WORKERS).for_each(|n| registry.record(key("b.q", &n.to_string()), Announcement::default()));
        registry.record(key("a.q", "late"), Announcement::default());
        assert_eq!(names(&registry, &WorkerQuery { limit: 1, ..all() }), ["a.q/late"]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_worker_without_requests_is_forgotten_and_its_place_is_free() {
        let registry = WorkerRegistry::default();
        for n in 0..MAX_WORKERS {
            registry.record(key("q", &n.to_string()), Announcement::default());
        }
        registry.record(key("a", "late"), Announcement::default());
        assert_eq!(names(&registry, &WorkerQuery { limit: 1, ..all() }), ["q/0"]);
        tokio::time::advance(LISTED_FOR).await;
        registry.touch(&key("q", "5"));
        registry.record(key("a", "late"), Announcement::default());
        tokio::time::advance(Duration::from_secs(1)).await;
        registry.record(key("a", "late"), Announcement::default());
        assert_eq!(names(&registry, &all()), ["q/5"], "the last cleanup was 1 s ago");
        tokio::time::advance(CLEANUP_INTERVAL).await;
        registry.record(key("a", "late"), Announcement::default());
        assert_eq!(names(&registry, &all()), ["a/late", "q/5"]);
    }
}
