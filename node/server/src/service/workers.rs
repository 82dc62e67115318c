//! Finds workers: merges the lists of all nodes, since a worker can ask any node for work.
//!
//! ```text
//! request:  [0x52] [frame with a JSON head: the query]
//! response: [frame with a JSON head: the workers that the node has seen]
//! ```
//! See `peer::request` for the frames. A node that does not respond is left out. Its workers ask another node
//! within seconds.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use campanile_core::attempt::Holder;
use campanile_core::definition::{ScheduleName, WorkerLabels};
use campanile_core::machine::Machine;
use campanile_core::state::{MAX_LIVE_WORKERS, WorkerGroup};
use campanile_core::time::Span;

use super::Service;
use crate::peer::{self, FrameType, forward_frame};
use crate::worker_registry::{SeenWorker, WorkerKey, WorkerQuery};
use campanile_api::lease::LeaseRequest;
use campanile_api::page::{Page, decode_page_token, encode_page_token};
use campanile_api::problem::Problem;
use campanile_api::time::Rfc3339;
use campanile_api::worker::Worker;

/// The maximum length of the name of a worker's program, in characters.
const MAX_CLIENT: usize = 100;

impl Service {
    /// Records a lease request. `client` is the program that sent it.
    pub(crate) fn record_worker(&self, queue: &Arc<str>, request: &LeaseRequest, client: Option<&str>) {
        let key = (queue.clone(), Arc::from(request.worker.as_str()));
        let client = client.map(|client| client.chars().take(MAX_CLIENT).collect());
        self.workers.record(key, labels_of(request), client);
    }

    /// Returns a page of the workers that asked any node for work in the last 10 minutes.
    ///
    /// # Errors
    /// `bad_request` if the page token does not belong to this list.
    pub async fn list_workers(
        self: &Arc<Self>,
        queue: Option<String>,
        limit: usize,
        page_token: Option<&str>,
    ) -> Result<Page<Worker>, Problem> {
        let after = page_token.map(decode_page_token::<2>).transpose()?;
        let after = after.map(|[queue, name]| (queue.into(), name.into()));
        let queue = queue.map(Arc::from);
        let query = WorkerQuery { queue, after, limit: limit + 1, ..WorkerQuery::default() };
        let mut found = self.find_workers(&query).await;
        let has_more = found.len() > limit;
        found.truncate(limit);
        let last = found.last().filter(|_| has_more);
        let next_page_token = last.map(|last| encode_page_token(&[&*last.queue, &*last.name]));
        let machine = self.cluster.state();
        self.run_short_read(move |service| {
            let (now, running) = (service.now(), count_leases(&machine));
            let view = |worker: SeenWorker| Worker {
                running: running.get(&worker.key()).copied().unwrap_or(0),
                name: worker.name.to_string(),
                queue: worker.queue.to_string(),
                labels: worker
                    .labels
                    .iter()
                    .map(|(key, value)| (key.to_string(), value.to_string()))
                    .collect(),
                client: worker.client,
                last_seen_at: Rfc3339(now - Span::from_millis(worker.idle_ms)),
            };
            Ok(Page { items: found.into_iter().map(view).collect(), next_page_token })
        })
        .await
    }

    /// Returns true if a schedule needs a worker with certain labels, and none has asked for work.
    pub(crate) async fn lacks_worker(&self, name: &ScheduleName) -> bool {
        let state = self.cluster.state();
        let target =
            state.named(name).and_then(|schedule| schedule.definition.target.queue_target().cloned());
        let Some((queue, selection)) = target.and_then(|target| Some((target.queue, target.workers?))) else {
            return false;
        };
        let labels = selection.labels.clone();
        let query = WorkerQuery { queue: Some(queue), labels, limit: 1, ..WorkerQuery::default() };
        self.find_workers(&query).await.is_empty()
    }

    /// Returns the names of the workers in a group, with the time since their last request.
    pub(crate) async fn workers_of(&self, (queue, selection): WorkerGroup) -> Vec<(Arc<str>, Duration)> {
        let labels = selection.labels.clone();
        let query =
            WorkerQuery { queue: Some(queue), labels, limit: MAX_LIVE_WORKERS, ..WorkerQuery::default() };
        let found = self.find_workers(&query).await.into_iter();
        found.map(|worker| (worker.name, Duration::from_millis(worker.idle_ms))).collect()
    }

    /// Asks all nodes for workers. If several nodes know a worker, the newest request counts.
    async fn find_workers(&self, query: &WorkerQuery) -> Vec<SeenWorker> {
        let responses = peer::request::ask_others(&**self.cluster_handle(), &encode_request(query)).await;
        let of_others = responses.iter().filter_map(|(_, response)| decode_response(response.as_ref()?));
        let mut found: BTreeMap<WorkerKey, SeenWorker> = BTreeMap::new();
        for worker in self.workers.find(query).into_iter().chain(of_others.flatten()) {
            let known = found.get(&worker.key()).map(|known| known.idle_ms);
            if known.is_none_or(|idle_ms| worker.idle_ms < idle_ms) {
                found.insert(worker.key(), worker);
            }
        }
        found.into_values().take(query.limit).collect()
    }
}

/// Returns the labels of the worker that sent a lease request.
pub(super) fn labels_of(request: &LeaseRequest) -> WorkerLabels {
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
        let workers = vec![SeenWorker { queue, name, labels, client: None, idle_ms: 9 }];
        let response = forward_frame::encode(&workers, &Bytes::new());
        let head = br#"[{"queue":"q","name":"w","labels":{"gpu":"yes"},"client":null,"idle_ms":9}]"#;
        assert_eq!(response, [&[1, 0, 0, 0, head.len() as u8][..], &head[..]].concat());
        assert_eq!((decode_response(&response), decode_request(&response)), (Some(workers), None));
    }
}
