//! A receiver that records every request, responds as scripted, and can delay responses.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use axum::Router;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use axum::routing::any;
use campanile_testkit::ports::free_address;
use tokio::net::TcpListener;
use tokio::sync::{Semaphore, watch};

use super::memory_transport::{self, is_time_paused};

#[derive(Debug, Clone)]
pub(crate) struct ReceivedRequest {
    pub(crate) path: String,
    pub(crate) headers: BTreeMap<String, String>,
    pub(crate) body: String,
    /// The number of requests in flight when it arrived, including itself.
    pub(crate) in_flight: usize,
}

impl ReceivedRequest {
    pub(crate) fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", String::as_str)
    }

    pub(crate) fn attempt(&self) -> u32 {
        self.header("campanile-attempt").parse().unwrap()
    }
}

/// Returns the response for the number of an attempt.
pub(crate) type Script = fn(attempt: u32) -> Response;

#[derive(Clone)]
pub(crate) struct Receiver {
    pub(crate) url: String,
    state: Arc<Recorder>,
}

struct Recorder {
    script: Script,
    requests: watch::Sender<Vec<ReceivedRequest>>,
    in_flight: Mutex<usize>,
    /// The number of requests that were aborted before a response.
    aborted: watch::Sender<usize>,
    /// Requests below this path wait for a permit of `gate`.
    held: Option<&'static str>,
    gate: Semaphore,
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
        let state = Arc::new(Recorder {
            script,
            requests: watch::Sender::new(Vec::new()),
            in_flight: Mutex::new(0),
            aborted: watch::Sender::new(0),
            held,
            gate: Semaphore::new(0),
        });
        let router = Router::new().fallback(any(receive)).with_state(Arc::clone(&state));
        if is_time_paused() {
            memory_transport::listen(address, router);
        } else {
            let listener = TcpListener::bind(address).await.unwrap();
            tokio::spawn(async move { axum::serve(listener, router).await });
        }
        Self { url: format!("http://{address}"), state }
    }

    pub(crate) fn port(&self) -> u16 {
        self.url.rsplit_once(':').unwrap().1.parse().unwrap()
    }

    /// Releases this number of delayed responses.
    pub(crate) fn release(&self, requests: usize) {
        self.state.gate.add_permits(requests);
    }

    pub(crate) fn requests(&self) -> Vec<ReceivedRequest> {
        self.state.requests.borrow().clone()
    }

    /// Waits until `count` requests were aborted before a response.
    pub(crate) async fn wait_for_aborted(&self, count: usize) {
        let mut aborted = self.state.aborted.subscribe();
        super::test_cluster::in_time(aborted.wait_for(|count_so_far| *count_so_far >= count)).await.unwrap();
    }

    /// Waits for `count` requests and returns them.
    pub(crate) async fn wait_for(&self, count: usize) -> Vec<ReceivedRequest> {
        let mut requests = self.state.requests.subscribe();
        let result =
            super::test_cluster::in_time(requests.wait_for(|requests| requests.len() >= count)).await;
        result.unwrap().clone()
    }
}

pub(crate) fn ok(_attempt: u32) -> Response {
    (StatusCode::OK, "done").into_response()
}

async fn receive(State(state): State<Arc<Recorder>>, uri: Uri, headers: HeaderMap, body: Bytes) -> Response {
    let text = |value: &axum::http::HeaderValue| value.to_str().unwrap().to_owned();
    let in_flight = {
        let mut count = state.in_flight.lock().unwrap();
        *count += 1;
        *count
    };
    let request = ReceivedRequest {
        path: uri.path().to_owned(),
        headers: headers.iter().map(|(name, value)| (name.to_string(), text(value))).collect(),
        body: String::from_utf8(body.to_vec()).unwrap(),
        in_flight,
    };
    let attempt = request.attempt();
    state.requests.send_modify(|all| all.push(request));
    let pending = PendingRequest { state: Arc::clone(&state), responded: false };
    if state.held.is_some_and(|path| uri.path().starts_with(path)) {
        state.gate.acquire().await.unwrap().forget();
    }
    *state.in_flight.lock().unwrap() -= 1;
    pending.complete();
    (state.script)(attempt)
}

/// A request that waits for its response. If it is dropped before that, the sender has aborted it.
struct PendingRequest {
    state: Arc<Recorder>,
    responded: bool,
}

impl PendingRequest {
    fn complete(mut self) {
        self.responded = true;
    }
}

impl Drop for PendingRequest {
    fn drop(&mut self) {
        if !self.responded {
            self.state.aborted.send_modify(|count| *count += 1);
        }
    }
}
