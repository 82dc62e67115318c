//! A node that serves queues over HTTP, and can fail in several ways. It ends when it is dropped.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::http::{Request, Response};
use campanile_api::output::OutputBuffer;
use campanile_testkit::ports::free_address;
use serde_json::{Value, json};

use super::fake::Queue;

/// The kind of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Verb {
    Lease,
    Heartbeat,
    Settle,
    Output,
}

/// How the node handles a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Behavior {
    /// Responds normally.
    Normal,
    /// Accepts the connection, but never responds.
    Hang,
    /// Executes the request, but closes the connection without a response.
    LoseResponse,
    /// Executes the request after a delay, like a long poll.
    DelayRequest(Duration),
    /// Executes the request at once, and responds after a delay.
    DelayResponse(Duration),
    /// Responds with this problem, and does not execute the request.
    Problem(u16, &'static str),
}

/// The uploaded outputs of a node, by lease.
type Outputs = Arc<Mutex<BTreeMap<String, OutputBuffer>>>;

pub(crate) struct Node {
    pub(crate) address: SocketAddr,
    pub(crate) outputs: Outputs,
    behaviors: Arc<Mutex<BTreeMap<Verb, Behavior>>>,
    end: Option<tokio::sync::oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl Node {
    pub(crate) fn start(queue: &Queue) -> Self {
        // A worker keeps trying a node that was dropped, so no other test may get its port.
        let listener = std::net::TcpListener::bind(free_address()).unwrap();
        listener.set_nonblocking(true).unwrap();
        let address = listener.local_addr().unwrap();
        let behaviors = Arc::new(Mutex::new(BTreeMap::new()));
        let (end, ended) = tokio::sync::oneshot::channel::<()>();
        let (served, queue, outputs) = (behaviors.clone(), queue.clone(), Outputs::default());
        let uploaded = outputs.clone();
        let router = axum::Router::new().fallback(move |request: Request<Body>| {
            handle(request, queue.clone(), served.clone(), uploaded.clone())
        });
        let thread = std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
            runtime.block_on(async move {
                let listener = tokio::net::TcpListener::from_std(listener).unwrap();
                tokio::select! {
                    served = axum::serve(listener, router) => served.unwrap(),
                    _ = ended => {}
                }
            });
        });
        Self { address, outputs, behaviors, end: Some(end), thread: Some(thread) }
    }

    pub(crate) fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    pub(crate) fn set(&self, verb: Verb, behavior: Behavior) {
        self.behaviors.lock().unwrap().insert(verb, behavior);
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        drop(self.end.take());
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

async fn handle(
    request: Request<Body>,
    queue: Queue,
    behaviors: Arc<Mutex<BTreeMap<Verb, Behavior>>>,
    outputs: Outputs,
) -> Response<Body> {
    let (parts, body) = request.into_parts();
    let bytes = to_bytes(body, usize::MAX).await.unwrap();
    // Only an uploaded output is not JSON.
    let mut body: Value = serde_json::from_slice(&bytes).unwrap_or_default();
    if parts.uri.query().is_some_and(|query| query.ends_with("immediate=true")) {
        body["wait"] = json!("0s");
    }
    let key =
        parts.headers.get("idempotency-key").map(|key| key.to_str().unwrap().to_owned()).unwrap_or_default();
    let user_agent = parts.headers["user-agent"].to_str().unwrap().to_owned();
    queue.change(|state| state.requests.push((parts.method.to_string(), parts.uri.to_string(), user_agent)));
    let path: Vec<&str> = parts.uri.path().split('/').skip(1).collect();
    let (verb, id) = match path.as_slice() {
        ["v1", "queues", name, "lease"] => (Verb::Lease, *name),
        ["v1", "leases", id, "heartbeat"] => (Verb::Heartbeat, *id),
        ["v1", "leases", id, "settle"] => (Verb::Settle, *id),
        ["v1", "leases", id, "output"] => (Verb::Output, *id),
        _ => return respond(404, &json!({"code": "not_found", "status": 404, "detail": "no such path"})),
    };
    let behavior = behaviors.lock().unwrap().get(&verb).copied().unwrap_or(Behavior::Normal);
    match behavior {
        Behavior::Hang => std::future::pending().await,
        Behavior::Problem(status, code) => {
            if verb == Verb::Settle {
                queue.note_settle(id, &key);
            }
            return respond(
                status,
                &json!({"code": code, "status": status, "detail": "scripted by the test"}),
            );
        }
        Behavior::DelayRequest(wait) => tokio::time::sleep(wait).await,
        Behavior::Normal | Behavior::LoseResponse | Behavior::DelayResponse(_) => {}
    }
    let (status, body) = match verb {
        Verb::Lease => queue.lease(id, &body, &key).await,
        Verb::Heartbeat => queue.heartbeat(id, &body),
        Verb::Settle => queue.settle(id, &body, &key),
        Verb::Output => {
            let query = parts.uri.query().unwrap_or_default();
            let offset = query.split('&').find_map(|pair| pair.strip_prefix("offset=")).unwrap();
            let mut outputs = outputs.lock().unwrap();
            let output = outputs.entry(id.to_owned()).or_default();
            let next = output.write(offset.parse().unwrap(), &bytes, query.contains("skip=true"));
            (200, json!({ "next": next }))
        }
    };
    if let Behavior::DelayResponse(wait) = behavior {
        tokio::time::sleep(wait).await;
    }
    if behavior == Behavior::LoseResponse {
        let broken = futures_util::stream::once(async {
            Err::<Vec<u8>, _>(std::io::Error::other("the response is lost"))
        });
        return Response::new(Body::from_stream(broken));
    }
    respond(status, &body)
}

fn respond(status: u16, body: &Value) -> Response<Body> {
    Response::builder()
        .status(status)
        .header("content-type", "application/json")
        .body(Body::from(body.to_string()))
        .unwrap()
}
