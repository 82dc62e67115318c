//! A receiver that records every request, responds as scripted, and can delay responses.

use std::sync::Arc;

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use campanile_testkit::ports::free_address;
pub(crate) use campanile_testkit::receiver::ReceivedRequest;
use campanile_testkit::receiver::{Record, recording_router};
use tokio::net::TcpListener;
use tokio::sync::{Semaphore, watch};

use super::memory_transport::{self, is_time_paused};

/// Returns the response for the number of an attempt.
pub(crate) type Script = fn(attempt: u32) -> Response;

#[derive(Clone)]
pub(crate) struct Receiver {
    pub(crate) url: String,
    record: watch::Receiver<Record>,
    gate: Arc<Gate>,
}

/// Delays each response until there is a permit for it.
struct Gate {
    permits: Semaphore,
    /// The number of requests that were aborted before a response.
    aborted: watch::Sender<usize>,
}

impl Receiver {
    /// Starts a receiver that responds at once.
    pub(crate) async fn start(script: Script) -> Self {
        Self::at(&free_address().to_string(), script).await
    }

    /// Starts a receiver at an address. It responds at once.
    pub(crate) async fn at(address: &str, script: Script) -> Self {
        Self::with(address, script, None).await
    }

    /// Starts a receiver that delays all responses until `release`.
    pub(crate) async fn held(script: Script) -> Self {
        Self::holding("/", script).await
    }

    /// Starts a receiver that delays responses below `path` until `release`, and no others.
    pub(crate) async fn holding(path: &'static str, script: Script) -> Self {
        Self::holding_at(&free_address().to_string(), path, script).await
    }

    /// Like `holding`, at a given address.
    pub(crate) async fn holding_at(address: &str, path: &'static str, script: Script) -> Self {
        Self::with(address, script, Some(path)).await
    }

    async fn with(address: &str, script: Script, held: Option<&'static str>) -> Self {
        let gate = Arc::new(Gate { permits: Semaphore::new(0), aborted: watch::Sender::new(0) });
        let shared = Arc::clone(&gate);
        let (router, record) = recording_router(move |request| {
            let is_held = held.is_some_and(|path| request.path.starts_with(path));
            respond(script, request.attempt(), is_held.then(|| Arc::clone(&shared)))
        });
        if is_time_paused() {
            memory_transport::listen(address, router);
        } else {
            let listener = TcpListener::bind(address).await.unwrap();
            tokio::spawn(async move { axum::serve(listener, router).await });
        }
        Self { url: format!("http://{address}"), record, gate }
    }

    pub(crate) fn port(&self) -> u16 {
        self.url.rsplit_once(':').unwrap().1.parse().unwrap()
    }

    /// Releases this number of delayed responses.
    pub(crate) fn release(&self, requests: usize) {
        self.gate.permits.add_permits(requests);
    }

    pub(crate) fn requests(&self) -> Vec<ReceivedRequest> {
        self.record.borrow().requests.clone()
    }

    /// Waits until `count` requests were aborted before a response.
    pub(crate) async fn wait_for_aborted(&self, count: usize) {
        let mut aborted = self.gate.aborted.subscribe();
        super::test_cluster::in_time(aborted.wait_for(|count_so_far| *count_so_far >= count)).await.unwrap();
    }

    /// Waits for `count` requests and returns them.
    pub(crate) async fn wait_for(&self, count: usize) -> Vec<ReceivedRequest> {
        let mut record = self.record.clone();
        let arrived = record.wait_for(|record| record.requests.len() >= count);
        super::test_cluster::in_time(arrived).await.unwrap().requests.clone()
    }
}

pub(crate) fn ok(_attempt: u32) -> Response {
    (StatusCode::OK, "done").into_response()
}

async fn respond(script: Script, attempt: u32, gate: Option<Arc<Gate>>) -> Response {
    if let Some(gate) = gate {
        let mut pending = PendingRequest(Some(&gate));
        gate.permits.acquire().await.unwrap().forget();
        pending.0.take();
    }
    script(attempt)
}

/// A request at its gate. If it is dropped there, the sender has aborted it.
struct PendingRequest<'a>(Option<&'a Gate>);

impl Drop for PendingRequest<'_> {
    fn drop(&mut self) {
        if let Some(gate) = self.0 {
            gate.aborted.send_modify(|count| *count += 1);
        }
    }
}
