//! Finds workers: merges the lists of all nodes, since a worker can ask any node for work.
//!
//! ```text
//! request:  [0x52] [frame with a JSON head: the query]
//! response: [frame with a JSON head: the workers that the node has seen]
//! ```
//! See `peer::request` for the frames. A node that does not respond is left out. Its workers ask another node
//! within seconds.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use campanile_api::lease::LeaseRequest;
use campanile_api::page::{Page, decode_page_token, encode_page_token};
use campanile_api::problem::Problem;
use campanile_api::queue::names_of;
use campanile_api::schedule::Warning;
use campanile_api::time::Rfc3339;
use campanile_api::worker::Worker;
use campanile_core::attempt::Holder;
use campanile_core::command::{ForgetWorker, Operation};
use campanile_core::definition::{ScheduleName, WorkerLabels};
use campanile_core::format::Needs;
use campanile_core::machine::Machine;
use campanile_core::query::owner::belongs_to;
use campanile_core::queue::Namespaces;
use campanile_core::roster::{PermanentWorker, WorkerKey, WorkerProfile};
use campanile_core::state::MAX_LIVE_WORKERS;
use campanile_core::time::{Span, Timestamp};
use campanile_core::token::Access;
use tokio::time::timeout;

use super::write::{Caller, WriteError};
use super::{Service, lint};
use crate::cluster::peer::{self, FrameType, forward_frame};
use crate::cluster::worker_registry::{Announcement, MAX_WORKERS, SeenWorker, WorkerQuery};
use crate::history::NamespaceFilter;

/// The maximum length of the name of a worker's program, in characters.
const MAX_CLIENT_LENGTH: usize = 100;
/// A worker that waits for work repeats its request within this time.
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(65);
/// The maximum number of queues that one write checks for workers.
const MAX_CHECKED_QUEUES: usize = 10;
/// The maximum time for the check of one queue.
const QUEUE_CHECK_TIMEOUT: Duration = Duration::from_millis(250);

/// What a worker says about itself beside the body of its lease request.
#[derive(Debug, Clone, Default)]
pub struct WorkerOptions {
    /// The namespaces that it serves, and that its token allows.
    pub namespaces: Namespaces,
    /// For the worker of an application: the namespaces in which it also takes the schedules that belong to its own.
    pub owned_in: Option<Namespaces>,
    /// Whether its absence is reported.
    pub is_permanent: bool,
    /// Its functions, sorted. Empty if it takes all firings.
    pub handlers: Vec<Box<str>>,
}

impl Service {
    /// Records a lease request. `client` is the program that sent it.
    pub(crate) fn record_worker(
        &self,
        queue: &Arc<str>,
        request: &LeaseRequest,
        options: &WorkerOptions,
        client: Option<&str>,
    ) {
        let said = Announcement {
            labels: worker_labels(request),
            client: client.map(|client| client.chars().take(MAX_CLIENT_LENGTH).collect()),
            namespaces: options.namespaces.clone(),
            is_permanent: options.is_permanent,
            is_busy: request.max == 0,
            has_left: false,
        };
        self.workers.record((queue.clone(), request.worker.as_str().into()), said);
    }

    /// Removes a worker from the list, until it asks for work again.
    pub(crate) fn sign_off(&self, worker: WorkerKey) {
        self.workers.record(worker, Announcement { has_left: true, ..Announcement::default() });
    }

    /// Returns the workers of a queue that have not signed off, with the namespaces that they serve.
    async fn present_workers(&self, queue: &Arc<str>) -> BTreeMap<Arc<str>, Namespaces> {
        let query = WorkerQuery { queue: Some(queue.clone()), limit: MAX_WORKERS, ..WorkerQuery::default() };
        let present = self.find_workers(&query).await.into_iter().filter(|seen| !seen.said.has_left);
        present.map(|seen| (seen.name, seen.said.namespaces)).collect()
    }

    pub async fn forget_worker(
        self: &Arc<Self>,
        caller: &Caller,
        worker: WorkerKey,
    ) -> Result<(), WriteError> {
        let name = worker.1.clone();
        let command = ForgetWorker { worker, request: caller.request(), needs: Needs };
        self.delete_named(
            caller,
            ("permanent worker", &name),
            Operation::ForgetWorker(command),
            NamespaceFilter::default(),
            |_| false,
        )
        .await
    }

    /// Returns a page of the workers that asked any node for work in the last 10 minutes, and of those that are away. A
    /// user who is restricted to some namespaces sees the workers that name one of them, and those in its queues
    /// that serve all. It never sees the names of other namespaces.
    pub async fn list_workers(
        self: &Arc<Self>,
        queue: Option<String>,
        namespaces: NamespaceFilter,
        limit: usize,
        page_token: Option<&str>,
    ) -> Result<Page<Worker>, Problem> {
        let after = page_token.map(decode_page_token::<2>).transpose()?;
        let after = after.map(|[queue, name]| (queue.into(), name.into()));
        let query =
            WorkerQuery { queue: queue.map(Arc::from), after, limit: MAX_WORKERS, ..WorkerQuery::default() };
        let (seen, machine) = (self.find_workers(&query).await, self.cluster.state());
        self.run_short_read(move |service| {
            let (now, running) = (service.now(), count_leases(&machine));
            let present = seen.into_iter().filter(|worker| !worker.said.has_left);
            let mut all: BTreeMap<WorkerKey, SeenWorker> =
                present.map(|worker| (worker.key(), worker)).collect();
            let is_asked_for = |key: &&WorkerKey| {
                query.queue.as_ref().is_none_or(|queue| *queue == key.0)
                    && query.after.as_ref().is_none_or(|after| *key > after)
            };
            for key in machine.roster().away().filter(is_asked_for) {
                all.entry(key.clone())
                    .or_insert_with(|| last_known(key, &machine.roster().workers()[key], now));
            }
            let is_visible = |worker: &SeenWorker| {
                let served = &worker.said.namespaces;
                namespaces.is_named_in(served)
                    || (served.0.is_empty() && namespaces.owns_queue(&machine, &worker.queue))
            };
            let mut found: Vec<SeenWorker> = all.into_values().filter(is_visible).take(limit + 1).collect();
            let has_more = found.len() > limit;
            found.truncate(limit);
            let last = found.last().filter(|_| has_more);
            let next_page_token = last.map(|last| encode_page_token(&[&*last.queue, &*last.name]));
            let view = |worker: SeenWorker| {
                let running = running.get(&worker.key()).copied().unwrap_or(0);
                let mut shown = view(&machine, worker, running, now);
                shown.namespaces.retain(|name| namespaces.has(name));
                shown
            };
            Ok(Page { items: found.into_iter().map(view).collect(), next_page_token })
        })
        .await
    }

    /// Returns true if a schedule needs a worker, and none that can run it is in contact with the cluster.
    pub(crate) async fn lacks_worker(&self, name: &ScheduleName) -> bool {
        let Some(schedule) = self.cluster.state().named(name).cloned() else { return false };
        let Some(queue) = schedule.definition.target.queue().cloned() else { return false };
        let query = WorkerQuery { queue: Some(queue), limit: MAX_LIVE_WORKERS, ..WorkerQuery::default() };
        let is_present = |worker: &SeenWorker| {
            !worker.said.has_left && Duration::from_millis(worker.idle_ms) <= MAX_POLL_INTERVAL
        };
        let workers = self.find_workers(&query).await;
        let machine = self.cluster.state();
        !workers.iter().filter(|worker| is_present(worker)).any(|worker| {
            let mut profile = worker.said.profile();
            if belongs_to(&machine, &schedule, &profile.namespaces.0) {
                profile.namespaces = Namespaces::default();
            }
            profile.serves(&schedule)
        })
    }

    /// Warns about queues of which the cluster knows no worker. Most often, the name is wrong.
    pub(crate) async fn unserved_queues(&self, queues: BTreeSet<&Arc<str>>) -> Vec<Warning> {
        let mut warnings = Vec::new();
        for queue in queues.into_iter().take(MAX_CHECKED_QUEUES) {
            let query = WorkerQuery { queue: Some(queue.clone()), limit: 1, ..WorkerQuery::default() };
            let is_known = self.cluster.state().roster().workers_in(queue).next().is_some()
                || !self.workers.find(&query).is_empty();
            // A node that hangs must not delay the response to a write.
            if !is_known
                && timeout(QUEUE_CHECK_TIMEOUT, self.find_workers(&query))
                    .await
                    .is_ok_and(|found| found.is_empty())
            {
                let message = format!(
                    "no worker has asked for work from queue {queue}: check the name, or run `campanile worker --queue {queue}`"
                );
                warnings.push(lint::warning("no_worker", "", message));
            }
        }
        warnings
    }

    /// Asks all nodes for workers. If several nodes know a worker, its newest request counts.
    pub(crate) async fn find_workers(&self, query: &WorkerQuery) -> Vec<SeenWorker> {
        let responses = peer::request::ask_others(&**self.cluster_handle(), &encode_request(query)).await;
        let remote = responses.iter().filter_map(|(_, response)| decode_response(response.as_ref()?));
        let mut found: BTreeMap<WorkerKey, SeenWorker> = BTreeMap::new();
        for worker in self.workers.find(query).into_iter().chain(remote.flatten()) {
            let known = found.entry(worker.key()).or_insert_with(|| worker.clone());
            let idle_ms = known.idle_ms.min(worker.idle_ms);
            if worker.asked_ago() < known.asked_ago() {
                *known = worker;
            }
            known.idle_ms = idle_ms;
        }
        found.into_values().take(query.limit).collect()
    }

    /// Returns the name under which the cluster knows a worker. The state identifies workers by queue and name, so if
    /// two teams use the same name in a shared queue, the second worker becomes `name@namespace`.
    pub(crate) fn identify_worker(
        &self,
        queue: &Arc<str>,
        name: String,
        served: &Namespaces,
        token: &Access,
    ) -> String {
        let Some(first) = served.0.first() else { return name };
        let qualified = qualified(&name, first);
        let known = |name: &str| self.known_namespaces(&(queue.clone(), name.into()));
        let is_other = |other: Namespaces| {
            let is_apart = !other.is_all() && !other.0.iter().any(|namespace| served.includes(namespace));
            is_apart || !may_act_for(token, &other)
        };
        if known(&qualified).is_some() || known(&name).is_some_and(is_other) { qualified } else { name }
    }

    /// Returns the worker that a user with this token means by a name. `None` if that is the worker of another team.
    pub(crate) async fn own_worker(&self, (queue, name): WorkerKey, token: &Access) -> Option<WorkerKey> {
        if token.covers_all() {
            return Some((queue, name));
        }
        let listed = self.present_workers(&queue).await;
        let mut own = token.namespaces.iter().map(|namespace| Arc::from(qualified(&name, namespace)));
        let name = own.find(|name| listed.contains_key(name)).unwrap_or_else(|| name.clone());
        listed.get(&name).is_none_or(|served| may_act_for(token, served)).then_some((queue, name))
    }

    /// Returns the namespaces of a worker. The state comes first, because it is the same on all nodes.
    fn known_namespaces(&self, worker: &WorkerKey) -> Option<Namespaces> {
        let machine = self.cluster.state();
        let permanent = machine.roster().workers().get(worker).map(|known| known.profile.namespaces.clone());
        let live = || {
            let mut groups = machine.every_worker_groups().filter(|(queue, _)| *queue == worker.0);
            groups.find_map(|group| machine.live_namespaces(group, &worker.1).cloned())
        };
        permanent.or_else(live).or_else(|| self.workers.namespaces_of(worker))
    }
}

/// Returns a worker that is away, and that no node remembers.
fn last_known((queue, name): &WorkerKey, worker: &PermanentWorker, now: Timestamp) -> SeenWorker {
    let WorkerProfile { labels, namespaces } = worker.profile.clone();
    SeenWorker {
        queue: queue.clone(),
        name: name.clone(),
        said: Announcement { labels, namespaces, is_permanent: true, ..Announcement::default() },
        idle_ms: now.since(worker.since).as_millis(),
        asked_ms: None,
    }
}

fn view(machine: &Machine, worker: SeenWorker, running: u32, now: Timestamp) -> Worker {
    let is_away = machine.roster().workers().get(&worker.key()).is_some_and(|known| known.is_away);
    let is_busy = worker.said.is_busy || (running > 0 && worker.asked_ago() > MAX_POLL_INTERVAL);
    let state = match (is_away, is_busy) {
        (true, _) => "away",
        (false, true) => "busy",
        (false, false) => "ready",
    };
    Worker {
        name: worker.name.to_string(),
        queue: worker.queue.to_string(),
        labels: worker.said.labels.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect(),
        client: worker.said.client,
        running,
        last_seen_at: Rfc3339(now - Span::from_millis(worker.idle_ms)),
        state: state.into(),
        permanent: worker.said.is_permanent,
        namespaces: names_of(&worker.said.namespaces),
    }
}

pub(super) fn worker_labels(request: &LeaseRequest) -> WorkerLabels {
    request.labels.iter().map(|(key, value)| (key.as_str().into(), value.as_str().into())).collect()
}

/// Returns the number of leased firings by queue and worker.
fn count_leases(machine: &Machine) -> BTreeMap<WorkerKey, u32> {
    let mut running = BTreeMap::new();
    for firing in machine.due().leases().filter_map(|(_, id)| machine.firing(id)) {
        let holder = firing.lease().map(|lease| &lease.holder);
        if let (Some(queue), Some(Holder::Worker(worker))) = (firing.definition.target.queue(), holder) {
            *running.entry((queue.clone(), worker.clone())).or_default() += 1;
        }
    }
    running
}

/// Handles a request for the workers that this node has seen. Returns `None` for other frames.
pub(crate) fn handle_frame(service: &Service, frame: &Bytes) -> Option<Bytes> {
    let query = decode_request(frame)?;
    Some(forward_frame::encode(&service.workers.find(&query), &Bytes::new()))
}

fn encode_request(query: &WorkerQuery) -> Bytes {
    peer::request::encode(FrameType::Workers, query)
}

fn decode_request(frame: &Bytes) -> Option<WorkerQuery> {
    peer::request::decode(FrameType::Workers, frame)
}

fn decode_response(frame: &Bytes) -> Option<Vec<SeenWorker>> {
    forward_frame::decode(frame).ok().map(|(workers, _)| workers)
}

fn qualified(name: &str, namespace: &str) -> String {
    format!("{name}@{namespace}")
}

fn may_act_for(token: &Access, served: &Namespaces) -> bool {
    let is_own = |namespace: &str| token.namespaces.iter().any(|own| **own == *namespace);
    token.covers_all() || !served.is_all() && served.0.iter().all(|namespace| is_own(namespace))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_encoding_of_requests_and_responses_is_stable() {
        let labels = WorkerLabels::from([("gpu".into(), "yes".into())]);
        let query =
            WorkerQuery { queue: Some("q".into()), labels, after: Some(("q".into(), "w".into())), limit: 7 };
        let request = encode_request(&query);
        let head = br#"{"queue":"q","labels":{"gpu":"yes"},"after":["q","w"],"limit":7}"#;
        assert_eq!(request, [&[0x52, 1, 0, 0, 0, head.len() as u8][..], &head[..]].concat());
        assert_eq!(decode_request(&request), Some(query.clone()));

        let (queue, name, labels) = ("q".into(), "w".into(), query.labels);
        let said = Announcement { labels, ..Announcement::default() };
        let workers = vec![SeenWorker { queue, name, said, idle_ms: 9, asked_ms: None }];
        let response = forward_frame::encode(&workers, &Bytes::new());
        let head = br#"[{"queue":"q","name":"w","labels":{"gpu":"yes"},"client":null,"idle_ms":9}]"#;
        assert_eq!(response, [&[1, 0, 0, 0, head.len() as u8][..], &head[..]].concat());
        assert_eq!((decode_response(&response), decode_request(&response)), (Some(workers), None));
    }
}
