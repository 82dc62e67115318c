//! Remembers the workers that have asked this node for work. Each node has its own list; `service::workers`
//! merges them.

use std::collections::BTreeMap;
use std::ops::{Bound, Not};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use campanile_core::collections::fair_semaphore::FairSemaphore;
use campanile_core::collections::fair_share::tenant_of;
use campanile_core::definition::WorkerLabels;
use campanile_core::queue::Namespaces;
use campanile_core::roster::{WorkerKey, WorkerProfile};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

/// A worker is live if it has sent any request within this time.
pub(crate) const LIVE_FOR: Duration = Duration::from_secs(120);
/// Maximum number of workers in the queues of one namespace. If there are more, new ones are not listed.
const MAX_PER_NAMESPACE: usize = 10_000;
/// Maximum number of all workers.
pub(crate) const MAX_WORKERS: usize = FairSemaphore::size_for_namespace_limit(MAX_PER_NAMESPACE);
/// A worker without a request for this long is forgotten.
const MAX_IDLE: Duration = Duration::from_secs(600);
/// Minimum time between two cleanups of a full list. Each one checks all workers.
const CLEANUP_INTERVAL: Duration = Duration::from_secs(5);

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
            for ((queue, _), _) in self.entries.extract_if(.., |_, entry| entry.seen_at.elapsed() > MAX_IDLE)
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
        WorkerProfile { labels: self.labels.clone(), namespaces: self.namespaces.clone() }
    }
}

/// Selects workers. The defaults select all.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WorkerQuery {
    /// Only workers of this queue.
    pub(crate) queue: Option<Arc<str>>,
    /// Only workers with all of these labels. Leaders of format versions 4 and 5 use this.
    pub(crate) labels: WorkerLabels,
    /// Only workers after this queue and name.
    pub(crate) after: Option<WorkerKey>,
    /// The maximum number of workers.
    pub(crate) limit: usize,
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
    /// Like `idle_ms`, but ignoring heartbeats, which a supervisor sends even when its worker is gone. Older nodes
    /// leave it out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) asked_ms: Option<u64>,
}

impl WorkerRegistry {
    /// Records a lease request of a worker.
    pub(crate) fn record(&self, key: WorkerKey, said: Announcement) {
        let mut workers = self.workers();
        if !workers.entries.contains_key(&key) && !workers.admit(&key.0) {
            return;
        }
        let now = Instant::now();
        workers.entries.insert(key, Entry { said, asked_at: now, seen_at: now });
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
            workers.entries.get(key).filter(|it| !it.said.has_left && it.seen_at.elapsed() <= MAX_IDLE)?;
        Some(entry.said.namespaces.clone())
    }

    /// Returns workers in the order of their queues and names.
    pub(crate) fn find(&self, query: &WorkerQuery) -> Vec<SeenWorker> {
        let start = match (&query.after, &query.queue) {
            (Some(after), _) => Bound::Excluded(after.clone()),
            (None, Some(queue)) => Bound::Included((queue.clone(), Arc::from(""))),
            (None, None) => Bound::Unbounded,
        };
        // A sign-off has no labels, and must reach every list that has the worker.
        let has_labels = |entry: &Entry| {
            entry.said.has_left
                || query.labels.iter().all(|(key, value)| entry.said.labels.get(key) == Some(value))
        };
        let workers = self.workers();
        workers
            .entries
            .range((start, Bound::Unbounded))
            .take_while(|((queue, _), _)| query.queue.as_ref().is_none_or(|wanted| wanted == queue))
            .filter(|(_, entry)| entry.seen_at.elapsed() <= MAX_IDLE && has_labels(entry))
            .take(query.limit)
            .map(|((queue, name), entry)| SeenWorker {
                queue: queue.clone(),
                name: name.clone(),
                said: entry.said.clone(),
                idle_ms: millis_since(entry.seen_at),
                asked_ms: Some(millis_since(entry.asked_at)),
            })
            .collect()
    }

    /// Ignores poisoning: a panic cannot leave the map in an invalid state.
    fn workers(&self) -> MutexGuard<'_, Workers> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl SeenWorker {
    pub(crate) fn key(&self) -> WorkerKey {
        (self.queue.clone(), self.name.clone())
    }

    /// Returns the time since it last asked for work or signed off.
    pub(crate) fn asked_ago(&self) -> Duration {
        Duration::from_millis(self.asked_ms.unwrap_or(self.idle_ms))
    }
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
    async fn workers_are_found_by_queue_and_labels_and_in_pages() {
        let registry = WorkerRegistry::default();
        let gpu = WorkerLabels::from([("gpu".into(), "yes".into())]);
        for (queue, name, labels) in [("b", "x", &gpu), ("a", "y", &WorkerLabels::new()), ("b", "w", &gpu)] {
            registry
                .record(key(queue, name), Announcement { labels: labels.clone(), ..Announcement::default() });
        }
        assert_eq!(names(&registry, &all()), ["a/y", "b/w", "b/x"]);
        assert_eq!(names(&registry, &WorkerQuery { queue: Some("b".into()), ..all() }), ["b/w", "b/x"]);
        let by_label = WorkerQuery { labels: gpu, limit: 1, ..all() };
        assert_eq!(names(&registry, &by_label), ["b/w"]);
        registry.record(key("b", "w"), Announcement { has_left: true, ..Announcement::default() });
        assert_eq!(names(&registry, &by_label), ["b/w"], "its sign-off is found");
        assert_eq!(names(&registry, &WorkerQuery { after: Some(key("b", "w")), ..all() }), ["b/x"]);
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
        tokio::time::advance(MAX_IDLE).await;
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
