//! The network between API clients and nodes. It can lose the request or the response.
//!
//! Every call is recorded in the [`History`]: when it was sent, and what its client knows of the result.

use std::sync::Arc;
use std::time::Duration;

use axum::http::Request;
use campanile_testkit::seed::Rng;
use parking_lot::{Mutex, MutexGuard};
use serde_json::Value;

use super::backup::OpenedBackup;
use super::history::{Backup, Call, CallResult, Condition, History, SimMillis};
use super::node::SimNode;
use super::port::Response;
use super::trace::Trace;

/// Sends API calls to the nodes. Clones share the same state.
#[derive(Clone)]
pub struct ApiNetwork {
    sim_nodes: Arc<Vec<SimNode>>,
    history: Arc<Mutex<History>>,
    trace: Trace,
    rng: Arc<Mutex<Rng>>,
}

#[derive(Debug, Clone)]
pub struct ApiCall {
    pub client: usize,
    /// The number of the node, from 0.
    pub node: usize,
    pub method: &'static str,
    /// The path with its query.
    pub path: String,
    /// The idempotency key.
    pub key: Option<String>,
    /// The body. A string is sent as plain text.
    pub body: Option<Value>,
    /// How long the client waits.
    pub within: Duration,
    /// The header `Prefer`.
    pub prefer: Option<String>,
    /// The session of a real worker.
    pub session: Option<String>,
}

/// What has become of a request.
#[derive(Debug)]
pub enum Exchange {
    Complete(Response),
    /// The node does not run, so nothing was sent.
    Refused,
    /// There is no response.
    Broken,
}

impl Exchange {
    pub(crate) fn result(&self) -> CallResult {
        match self {
            Self::Complete(response) => read(response.status, &response.body),
            Self::Refused => CallResult::Fail(0, "connection_refused".into()),
            Self::Broken => CallResult::Unknown,
        }
    }

    fn ok(self) -> Option<Response> {
        match self {
            Self::Complete(response) => Some(response),
            Self::Refused | Self::Broken => None,
        }
    }
}

impl ApiNetwork {
    pub fn new(sim_nodes: Arc<Vec<SimNode>>, history: Arc<Mutex<History>>, trace: Trace, rng: Rng) -> Self {
        Self { sim_nodes, history, trace, rng: Arc::new(Mutex::new(rng)) }
    }

    /// Returns the number of nodes.
    pub fn count(&self) -> usize {
        self.sim_nodes.len()
    }

    /// Returns the virtual milliseconds since the start of the run.
    pub fn moment(&self) -> SimMillis {
        self.trace.moment()
    }

    /// Sends a call and waits for the response, up to the client's timeout.
    pub async fn send(&self, call: ApiCall) -> CallResult {
        self.send_if(call, None).await.0
    }

    /// As [`ApiNetwork::send`], with a condition. Also returns the entity tag of the response.
    pub async fn send_if(&self, call: ApiCall, condition: Option<Condition>) -> (CallResult, Option<String>) {
        let exchange = self.exchange(call, condition).await;
        (exchange.result(), exchange.ok().and_then(|mut response| response.headers.remove("etag")))
    }

    /// As [`ApiNetwork::send_if`], and returns the whole response.
    pub async fn exchange(&self, call: ApiCall, condition: Option<Condition>) -> Exchange {
        let position = self.begin(&call);
        if let Some(condition) = &condition {
            self.history().conditions.insert(position, condition.clone());
        }
        let exchange = self.call(position, call, condition).await;
        let outcome = exchange.result();
        let moment = self.trace.moment();
        let result = match &outcome {
            CallResult::Ok(status, _) => u64::from(*status),
            CallResult::Fail(status, _) => 1_000 + u64::from(*status),
            CallResult::Unknown => 0,
        };
        self.trace.note("told", &[position as u64, result], || format!("call {position}: {outcome:?}"));
        self.history().calls[position].ended = Some((moment, outcome));
        exchange
    }

    /// Sends a read that no invariant checks, such as a health check, without recording it.
    pub async fn probe(&self, node: usize, path: &str) -> Exchange {
        let (there, back, _) = self.delays();
        tokio::time::sleep(there).await;
        let Some(running) = self.sim_nodes[node].running() else { return Exchange::Refused };
        let response =
            running.port.send(Request::get(path).body(String::new()).expect("a valid request")).await;
        tokio::time::sleep(back).await;
        response.map_or(Exchange::Broken, Exchange::Complete)
    }

    /// Downloads a backup of a node, and adds it to the history. The error says why the node returned none.
    pub async fn take_backup(&self, node: usize, within: Duration) -> Result<(), String> {
        let running = self.sim_nodes[node].running().ok_or("it does not run")?;
        let request = Request::get("/v1/backup").body(String::new()).expect("a valid request");
        let response = tokio::time::timeout(within, running.port.send(request)).await;
        let response = response.ok().flatten().ok_or("no response")?;
        if response.status != 200 {
            return Err(String::from_utf8_lossy(&response.body).into_owned());
        }
        let (file, taken_at) = (response.body, self.moment());
        let opened = OpenedBackup::open(&file, self.sim_nodes[node].settings().capacities);
        let index = opened.as_ref().map_or(0, OpenedBackup::index);
        self.trace.note("backup", &[node as u64, index], || format!("machine {node} up to entry {index}"));
        self.history().backups.push(Backup { node, taken_at, file, opened });
        Ok(())
    }

    fn begin(&self, call: &ApiCall) -> usize {
        let mut history = self.history();
        let position = history.calls.len();
        history.calls.push(Call {
            client: call.client,
            node: call.node,
            method: call.method,
            path: call.path.clone(),
            key: call.key.clone(),
            body: call.body.clone(),
            sent_at: self.trace.moment(),
            ended: None,
        });
        self.trace.note("call", &[position as u64, call.node as u64], || {
            format!(
                "call {position}: client {} -> machine {}: {} {}",
                call.client, call.node, call.method, call.path
            )
        });
        position
    }

    async fn call(&self, position: usize, call: ApiCall, condition: Option<Condition>) -> Exchange {
        let (there, back, lost) = self.delays();
        tokio::time::sleep(there).await;
        let Some(running) = self.sim_nodes[call.node].running() else {
            return Exchange::Refused;
        };
        let mut request = Request::builder().method(call.method).uri(&call.path);
        if let Some(key) = &call.key {
            request = request.header("idempotency-key", key);
        }
        if let Some(preferences) = &call.prefer {
            request = request.header("prefer", preferences);
        }
        if let Some(id) = &call.session {
            request = request.header("campanile-session", id);
        }
        request = match condition {
            Some(Condition::Unchanged(tag)) => request.header("if-match", tag),
            Some(Condition::Absent) => request.header("if-none-match", "*"),
            None => request,
        };
        let (media_type, body) = match call.body {
            Some(Value::String(text)) => ("text/plain", text),
            body => ("application/json", body.as_ref().map_or_else(String::new, Value::to_string)),
        };
        let request = request.header("content-type", media_type).body(body);
        let request = request.expect("a workload sends valid requests");
        // A client that times out closes its connection, and the node drops the handler.
        let response = tokio::time::timeout(call.within, running.port.send(request)).await.ok().flatten();
        if let Some(response) = &response
            && let Some(defect) = defect(response.status, &response.body)
        {
            self.history().defects.push((position, defect));
        }
        tokio::time::sleep(back).await;
        match response {
            Some(response) if !lost => Exchange::Complete(response),
            _ => Exchange::Broken,
        }
    }

    /// Returns the delays of request and response, and whether the response is lost.
    fn delays(&self) -> (Duration, Duration, bool) {
        let mut rng = self.rng.lock();
        let mut way = || rng.between(Duration::from_micros(300), Duration::from_millis(3));
        let (there, back) = (way(), way());
        (there, back, rng.below(100) < 2)
    }

    /// Returns the history so far.
    pub(super) fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock()
    }
}

/// Returns the error if a response is an internal error or cannot be parsed.
fn defect(status: u16, bytes: &[u8]) -> Option<String> {
    let code = serde_json::from_slice(bytes).map_or(Value::Null, |value: Value| value["code"].clone());
    let is_well = (200..300).contains(&status) || code.as_str().is_some_and(|code| code != "internal");
    (!is_well).then(|| format!("{status} {}", String::from_utf8_lossy(bytes)))
}

/// Returns what the client learns from a response.
fn read(status: u16, bytes: &[u8]) -> CallResult {
    let value: Value = serde_json::from_slice(bytes).unwrap_or(Value::Null);
    if (200..300).contains(&status) {
        return CallResult::Ok(status, value);
    }
    let code = value["code"].as_str().unwrap_or("none").to_owned();
    match code.as_str() {
        // After an internal error, the client cannot know whether the request was applied.
        "unknown_outcome" | "internal" | "none" => CallResult::Unknown,
        _ => CallResult::Fail(status, code),
    }
}
