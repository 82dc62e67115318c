//! A webhook receiver that records every call and answers as the test configured.
//!
//! It records duplicate calls and calls without Campanile's headers like any other; the checker finds them.

mod broken_server;

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use axum::Router;
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::recurrence::cron::parse_timestamp;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

pub use broken_server::ConnectionFault;

/// A recorded call.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Call {
    /// When it arrived, by the clock of this process.
    pub received_at: Timestamp,
    /// The path of its URL.
    pub path: String,
    /// `Idempotency-Key`: the firing.
    pub firing: String,
    /// `Campanile-Schedule`.
    pub schedule: String,
    /// `Campanile-Scheduled-At`.
    pub scheduled_at: Option<Timestamp>,
    /// `Campanile-Attempt`.
    pub attempt: u32,
    /// `Campanile-Fencing-Token`.
    pub fencing_token: u64,
    /// `Campanile-Kind`.
    pub kind: String,
    /// `Campanile-Node`: the node that sent it. For a command that a worker ran, the worker.
    pub node: String,
    /// The status of the response. `None` until the response is sent, and forever if the sender disconnects first.
    pub answered: Option<u16>,
    /// The `Retry-After` of the response.
    pub asked_to_wait: Option<Span>,
    /// Whether the receiver accepts only increasing fencing tokens on this path.
    pub is_fenced: bool,
}

impl Call {
    /// Returns whether the response was 2xx.
    pub fn is_delivered(&self) -> bool {
        self.answered.is_some_and(|status| (200..300).contains(&status))
    }
}

/// A running receiver. Dropping it closes all connections.
#[derive(Debug)]
pub struct Receiver {
    address: SocketAddr,
    record: Record,
    servers: Vec<JoinHandle<()>>,
}

/// The recorded calls and the configured responses. Clones share them.
#[derive(Debug, Clone, Default)]
struct Record(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    calls: Mutex<Calls>,
    behaviors: Mutex<BTreeMap<String, Behavior>>,
}

#[derive(Debug, Default)]
struct Calls {
    all: Vec<Call>,
    /// The greatest accepted token of each schedule, where tokens are compared.
    greatest: BTreeMap<String, u64>,
}

/// Where a call was recorded.
struct Added {
    position: usize,
    /// Whether its token was the greatest, where tokens are compared.
    accepted: bool,
}

impl Receiver {
    /// Starts a receiver on a free port of loopback. It answers 200 unless configured otherwise.
    pub async fn start() -> Self {
        Self::start_at(Ipv4Addr::LOCALHOST).await
    }

    /// Starts a receiver on a free port of this address.
    pub async fn start_at(ip: Ipv4Addr) -> Self {
        let (listener, address) = listen(ip).await;
        let record = Record::default();
        let router = Router::new().fallback(receive).with_state(record.clone());
        let server = tokio::spawn(async move {
            // The task ends with the test. If the server fails earlier, the checker finds missing calls.
            let _ = axum::serve(listener, router).await;
        });
        Self { address, record, servers: vec![server] }
    }

    /// Returns the URL of a path, which begins with a slash.
    pub fn url(&self, path: &str) -> String {
        format!("http://{}{path}", self.address)
    }

    /// Configures the response to calls of `path`.
    pub fn set_behavior(&self, path: &str, behavior: Behavior) {
        lock(&self.record.0.behaviors).insert(path.to_owned(), behavior);
    }

    /// Opens a port whose connections fail in this way, and returns its URL without a path.
    pub async fn open(&mut self, fault: ConnectionFault) -> String {
        let (listener, address) = listen(Ipv4Addr::LOCALHOST).await;
        self.servers.push(tokio::spawn(broken_server::serve(listener, fault, self.record.clone())));
        format!("http://{address}")
    }

    /// Returns all calls so far, in the order of arrival.
    pub fn calls(&self) -> Vec<Call> {
        lock(&self.record.0.calls).all.clone()
    }

    /// Returns the number of calls that have arrived.
    pub fn count(&self) -> usize {
        lock(&self.record.0.calls).all.len()
    }

    /// Deletes the recorded calls, so that a measurement counts from zero.
    pub fn forget(&self) {
        lock(&self.record.0.calls).all.clear();
    }
}

impl Drop for Receiver {
    fn drop(&mut self) {
        self.servers.iter().for_each(JoinHandle::abort);
    }
}

impl Record {
    /// Records a call and compares its token under one lock, so that the recorded order is the order of the
    /// comparisons.
    fn add(&self, mut call: Call, is_fenced: bool) -> Added {
        let mut calls = lock(&self.0.calls);
        call.is_fenced = is_fenced;
        let accepted = is_fenced && {
            let greatest = calls.greatest.entry(call.schedule.clone()).or_default();
            let is_greater = call.fencing_token > *greatest;
            *greatest = call.fencing_token.max(*greatest);
            is_greater
        };
        calls.all.push(call);
        Added { position: calls.all.len() - 1, accepted }
    }

    fn answered(&self, position: usize, status: u16, asked_to_wait: Option<Span>) {
        // The call is gone if `forget` was called meanwhile.
        if let Some(call) = lock(&self.0.calls).all.get_mut(position) {
            call.answered = Some(status);
            call.asked_to_wait = asked_to_wait;
        }
    }

    fn behavior(&self, path: &str) -> Behavior {
        lock(&self.0.behaviors).get(path).copied().unwrap_or(Behavior::Status(200))
    }
}

/// Returns the wall clock of this machine, which the nodes share.
pub fn now() -> Timestamp {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Timestamp::from_millis(since.as_millis() as i64)
}

async fn listen(ip: Ipv4Addr) -> (TcpListener, SocketAddr) {
    let listener = TcpListener::bind((ip, 0)).await.expect("a free port");
    let address = listener.local_addr().expect("a bound socket has an address");
    (listener, address)
}

async fn receive(State(record): State<Record>, uri: Uri, headers: HeaderMap) -> Response {
    let call = call(uri.path(), &headers);
    let (behavior, attempt) = (record.behavior(uri.path()), call.attempt);
    let Added { position, accepted } = record.add(call, matches!(behavior, Behavior::Fenced(_)));
    let reply = behavior.respond(attempt, accepted).await;
    record.answered(position, reply.status, reply.asked_to_wait());
    reply.into_response()
}

fn call(path: &str, headers: &HeaderMap) -> Call {
    let text = |name| headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default().to_owned();
    Call {
        received_at: now(),
        path: path.to_owned(),
        firing: text("idempotency-key"),
        schedule: text("campanile-schedule"),
        scheduled_at: parse_timestamp(&text("campanile-scheduled-at")),
        attempt: text("campanile-attempt").parse().unwrap_or_default(),
        fencing_token: text("campanile-fencing-token").parse().unwrap_or_default(),
        kind: text("campanile-kind"),
        node: text("campanile-node"),
        answered: None,
        asked_to_wait: None,
        is_fenced: false,
    }
}

/// Locks a mutex. No holder of these locks can panic.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("no code panics while it holds the lock")
}

/// How calls to a path are answered: with success, with errors, late, or with responses that a sender must reject.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Behavior {
    /// This status, immediately.
    Status(u16),
    /// This status, after a delay.
    After(Duration, u16),
    /// 503 up to this attempt, then 200.
    FailFirst(u32),
    /// An error with `Retry-After` up to this attempt, then 200.
    BusyFirst {
        /// The last attempt that fails.
        failing: u32,
        /// The status of the error: 429 or 503.
        status: u16,
        /// `Retry-After` in seconds.
        retry_after: u32,
    },
    /// No response.
    Hang,
    /// 302, to this path of the same receiver.
    Redirect(&'static str),
    /// After a delay: 200 if the fencing token is greater than all earlier ones of the schedule, otherwise 412.
    Fenced(Duration),
}

/// The response to one call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct WebhookReply {
    status: u16,
    retry_after: Option<u32>,
    location: Option<&'static str>,
}

impl Behavior {
    /// Waits as configured and returns the response. `accepted` tells whether the token is the greatest.
    async fn respond(self, attempt: u32, accepted: bool) -> WebhookReply {
        match self {
            Self::Status(status) => WebhookReply::status(status),
            Self::FailFirst(failing) => WebhookReply::status(if attempt <= failing { 503 } else { 200 }),
            Self::BusyFirst { failing, status, retry_after } if attempt <= failing => {
                WebhookReply { retry_after: Some(retry_after), ..WebhookReply::status(status) }
            }
            Self::BusyFirst { .. } => WebhookReply::status(200),
            Self::After(wait, status) => {
                tokio::time::sleep(wait).await;
                WebhookReply::status(status)
            }
            Self::Hang => std::future::pending().await,
            Self::Redirect(path) => WebhookReply { location: Some(path), ..WebhookReply::status(302) },
            Self::Fenced(wait) => {
                tokio::time::sleep(wait).await;
                WebhookReply::status(if accepted { 200 } else { 412 })
            }
        }
    }
}

impl WebhookReply {
    fn status(status: u16) -> Self {
        Self { status, retry_after: None, location: None }
    }

    /// Returns the `Retry-After` of the response.
    fn asked_to_wait(&self) -> Option<Span> {
        self.retry_after.map(|seconds| Span::from_secs(seconds.into()))
    }
}

impl IntoResponse for WebhookReply {
    fn into_response(self) -> Response {
        let status = StatusCode::from_u16(self.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let mut response = Response::new(Body::empty());
        *response.status_mut() = status;
        let headers = [
            ("retry-after", self.retry_after.map(|seconds| seconds.to_string())),
            ("location", self.location.map(str::to_owned)),
        ];
        for (name, value) in headers {
            if let Some(value) = value.and_then(|value| value.parse().ok()) {
                response.headers_mut().insert(name, value);
            }
        }
        response
    }
}
