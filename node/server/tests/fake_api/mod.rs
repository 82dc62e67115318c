//! Runs the API on a node of the fake cluster, and sends requests to it.
//!
//! The ledger and its index are the real ones, in a temporary directory.

mod log;
pub(crate) mod outages;
pub(crate) mod output;
pub(crate) mod timers;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use axum::Router;
use axum::body::Body as HttpBody;
use axum::http::{HeaderName, Request, StatusCode};
use campanile_api::time::Rfc3339;
use campanile_api::webhook_host::WebhookHost;
use campanile_core::machine::command::{LeaderEpoch, Operation};
use campanile_core::model::attempt::AttemptResult;
use campanile_core::plan::PlannerOptions;
use campanile_core::primitives::format::FormatVersion;
use campanile_core::primitives::id::{NodeId, Term};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_server::auth::Authenticator;
use campanile_server::clock::Clock;
use campanile_server::cluster::handle::ClusterHandle;
use campanile_server::egress::{EgressPolicy, EgressRules};
use campanile_server::http::{App, AppState, forwarded_request_handler, router};
use campanile_server::leader::{BackfillTask, LeaderTask};
use campanile_server::metrics::Metrics;
use campanile_server::service::{Service, ServiceOptions, ServiceParts};
use futures_util::FutureExt;
use serde_json::Value;
use tokio::time::Instant;
use tokio_util::sync::{CancellationToken, DropGuard};
use tower::ServiceExt;

use crate::fake_cluster::log::Log;
use crate::fake_cluster::node::{Members, Node};

pub(crate) use crate::fake_cluster::faults::Fault;

/// 2026-12-01T00:00:00Z.
pub(crate) const START: i64 = 1_796_083_200_000;

/// Time after which a stream without rows sends a keep-alive.
pub(crate) const KEEPALIVE_INTERVAL: Duration = Duration::from_millis(300);

/// Returns a webhook host that does not respond.
fn down() -> WebhookHost {
    WebhookHost {
        host: "down.example:443".into(),
        in_flight: 0,
        waiting: 40,
        state: "open".into(),
        failures: 12,
        failing_since: Some(Rfc3339(Timestamp::from_millis(START - 60_000))),
        open_until: Some(Rfc3339(Timestamp::from_millis(START + 8_000))),
    }
}

/// A node with its router.
pub(crate) struct Api {
    pub(crate) log: Arc<Log>,
    pub(crate) node: Arc<Node>,
    pub(crate) app: App,
    pub(crate) router: Router,
}

impl Api {
    /// Returns the leader of a new cluster.
    pub(crate) fn leader() -> Self {
        Self::on(Log::start(), 1, None)
    }

    /// Returns a leader that requires authentication.
    pub(crate) fn with_authenticator(authenticator: Authenticator) -> Self {
        Self::on(Log::start(), 1, Some(authenticator))
    }

    /// Returns a follower that forwards its writes to `leader`. Both accept the same tokens.
    pub(crate) fn follower_of(leader: &Self) -> Self {
        let ServiceOptions { write_timeout, read_timeout, .. } = *leader.app.service.options();
        let follower = Self::build(leader.log.clone(), 2, leader.app.authenticator.clone(), |options| {
            (options.write_timeout, options.read_timeout) = (write_timeout, read_timeout);
        });
        follower.node.members.connect(NodeId(1), forwarded_request_handler(&leader.app));
        follower
    }

    /// Returns a follower to which the leader can send frames too.
    pub(crate) fn peer_of(leader: &Self) -> Self {
        let follower = Self::follower_of(leader);
        leader.node.members.connect(NodeId(2), forwarded_request_handler(&follower.app));
        follower
    }

    /// Returns a leader whose requests time out soon, for tests that wait for that. Its followers have the same limits.
    pub(crate) fn with_short_timeouts() -> Self {
        let limit = Duration::from_secs(2);
        Self::with_options(|options| (options.write_timeout, options.read_timeout) = (limit, limit))
    }

    pub(crate) fn with_options(change: impl FnOnce(&mut ServiceOptions)) -> Self {
        Self::build(Log::start(), 1, None, change)
    }

    /// Returns the leader of a new cluster in which one request scans at most `rows` rows.
    pub(crate) fn with_scan_limit(rows: usize) -> Self {
        Self::on(Log::on_disk(FormatVersion::NEWEST, rows), 1, None)
    }

    /// Returns the leader of a new cluster that writes this format version.
    pub(crate) fn at_version(version: u16) -> Self {
        Self::on(Log::on_disk(FormatVersion(version), usize::MAX), 1, None)
    }

    /// Returns a leader with the minutely schedule `a/b`, and `count` firings that have succeeded.
    pub(crate) async fn with_firings(count: usize) -> Self {
        let api = Self::leader();
        api.put("/v1/schedules/a/b", &minutely()).await;
        for _ in 0..count {
            api.next_minute();
            api.log.work(AttemptResult::Succeeded);
        }
        api
    }

    fn on(log: Arc<Log>, id: u64, authenticator: Option<Authenticator>) -> Self {
        Self::build(log, id, authenticator, |_| ())
    }

    fn build(
        log: Arc<Log>,
        id: u64,
        authenticator: Option<Authenticator>,
        change: impl FnOnce(&mut ServiceOptions),
    ) -> Self {
        // Each node has its own view of the members, so only a follower can send frames.
        let node = Node::new(log.clone(), id, Members::new(3));
        let clock = log.clone();
        let mut options = ServiceOptions {
            // A busy machine must not make a request time out. The lifetime of a generated key grows with longer limits.
            write_timeout: Duration::from_secs(30),
            read_timeout: Duration::from_secs(30),
            keepalive_interval: KEEPALIVE_INTERVAL,
            ..ServiceOptions::default()
        };
        change(&mut options);
        let no_dns = Arc::new(|host| panic!("the API must not resolve {host}"));
        let egress = EgressPolicy::with_lookup(EgressRules::default(), Arc::new(Vec::new), no_dns);
        let (egress, outputs) = (Some(Arc::new(egress)), Some(log.outputs(id)));
        let parts = ServiceParts { egress, outputs, ..ServiceParts::default() };
        let now = Arc::new(move || clock.now());
        let app = Arc::new(AppState {
            service: Arc::new(Service::new(node.clone(), log.records(), now, options, parts)),
            authenticator,
            trusts_owner: false,
            sign_in: None,
            metrics: Arc::new(|format| async move { Ok(format!("{format:?}\n")) }.boxed()),
            not_ready: Arc::new(|_| Vec::new()),
            hosts: Arc::new(|| vec![down()]),
            observer: None,
            backup: None,
        });
        Self { log, node, router: router(app.clone()), app }
    }

    /// Runs the backfill task until the guard is dropped. Its clock is far behind, so that the log's time applies.
    pub(crate) fn lead_backfills(&self) -> DropGuard {
        const CENTURY_MS: i64 = 100 * 366 * 86_400_000;
        let clock = Clock::shifted(-CENTURY_MS);
        let (leader, records) = (self.log.leader().unwrap(), self.app.service.history_store().clone());
        let task = BackfillTask::new(leader, clock, PlannerOptions::default(), records, Metrics::new());
        let stop = CancellationToken::new();
        tokio::spawn(task.run(stop.clone()));
        stop.drop_guard()
    }

    /// Lets time pass, and decides what is due.
    pub(crate) fn advance(&self, span: Span) {
        self.log.pass(span);
        self.log.tick();
    }

    /// Lets a minute pass, and decides what is due.
    pub(crate) fn next_minute(&self) {
        self.advance(Span::from_secs(60));
    }

    /// Leaves the cluster without a leader for a while. Then `node` leads.
    pub(crate) fn change_leader(&self, node: u64, outage: Span) {
        let since = self.log.now();
        self.log.pass(outage);
        self.log.commit(|_, machine| {
            Some(Operation::LeaderEpoch(LeaderEpoch {
                node: NodeId(node),
                incarnation: 1,
                term: Term(machine.current_leader().term.0 + 1),
                ledger: None,
                leaderless_since: Some(since),
            }))
        });
    }

    /// Sets whether this node leads.
    pub(crate) fn set_leads(&self, leads: bool) {
        self.log.set_leader(leads.then(|| self.node.node()));
    }

    /// Lets `successor` lead, as soon as this leader has tried to propose something.
    pub(crate) async fn depose_during_write(&self, successor: &Self) {
        const FAULTS: usize = 1_000;
        self.node.members.connect(successor.node.node(), forwarded_request_handler(&successor.app));
        loop {
            self.log.faults.inject(Fault::NotSent, FAULTS);
            tokio::time::sleep(Duration::from_millis(1)).await;
            if self.log.faults.clear() < FAULTS {
                return self.log.elect(successor.node.node().0);
            }
        }
    }

    /// Makes the leader accept requests without a response.
    pub(crate) fn silence_leader(&self) {
        self.node.members.connect(NodeId(1), Arc::new(|_| std::future::pending().boxed()));
    }

    /// Makes this node begin to stop.
    pub(crate) fn stop(&self) {
        self.app.service.stopping().cancel();
    }

    /// Removes this node from the cluster.
    pub(crate) fn remove(&self) {
        self.node.removed.store(true, Ordering::SeqCst);
    }

    /// Returns how often the leadership was transferred.
    pub(crate) fn transfers(&self) -> usize {
        self.node.transfers.load(Ordering::SeqCst)
    }
}

/// Returns a minimal schedule with these specs.
pub(crate) fn schedule(specs: &Value) -> Value {
    serde_json::json!({"specs": specs, "target": {"webhook": {"url": "https://jobs.internal/run"}}})
}

/// Returns a schedule that runs every minute.
pub(crate) fn minutely() -> Value {
    schedule(&serde_json::json!([{"every": "1m"}]))
}

/// Returns the minutely schedule with these fields added or changed.
pub(crate) fn minutely_with(fields: &Value) -> Value {
    merged(minutely(), fields)
}

/// Returns the definition with policies that merge no runs: they overlap, and those of the last minute catch up.
pub(crate) fn unmerged(definition: Value) -> Value {
    merged(
        definition,
        &serde_json::json!({"overlap": "allow", "catch_up": {"mode": "all", "window": "1m", "in_queue": false}}),
    )
}

/// Returns the object with these fields added or changed.
pub(crate) fn merged(mut object: Value, fields: &Value) -> Value {
    object.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    object
}

/// Names and values of request headers.
type Headers<'a> = &'a [(&'a str, &'a str)];

/// A response with its parsed body.
#[derive(Debug, Clone)]
pub(crate) struct Response {
    pub(crate) status: StatusCode,
    pub(crate) headers: axum::http::HeaderMap,
    pub(crate) body: Value,
    pub(crate) text: String,
}

impl Response {
    /// Returns a header as text, or an empty text if it is missing.
    pub(crate) fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", |value| value.to_str().unwrap())
    }

    /// Returns status and code of a problem response.
    pub(crate) fn problem(&self) -> (u16, &str) {
        assert_eq!(self.header("content-type"), "application/problem+json", "{}", self.text);
        (self.status.as_u16(), self.body["code"].as_str().unwrap())
    }

    /// Returns the JSON pointers of the errors in a problem response, as a list.
    pub(crate) fn error_pointers(&self) -> Value {
        self.body["errors"].as_array().unwrap().iter().map(|error| error["pointer"].clone()).collect()
    }
}

impl Api {
    /// Sends a request, and returns the response before its body is complete.
    pub(crate) async fn open(&self, path: &str, headers: &[(&str, &str)]) -> axum::response::Response {
        let mut request = Request::builder().uri(path);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        self.router.clone().oneshot(request.body(HttpBody::empty()).unwrap()).await.unwrap()
    }

    /// Waits until the body of `path` meets the condition, and returns it. Call it in paused time, in which slow work
    /// does not count towards the deadline.
    pub(crate) async fn until(&self, path: &str, condition: impl Fn(&Value) -> bool) -> Value {
        let deadline = Instant::now() + Duration::from_secs(20);
        loop {
            let response = self.get(path).await;
            if condition(&response.body) {
                return response.body;
            }
            assert!(Instant::now() < deadline, "{path} stays {}", response.text);
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    async fn execute(&self, request: Request<HttpBody>) -> Response {
        let response = self.router.clone().oneshot(request).await.unwrap();
        let (status, headers) = (response.status(), response.headers().clone());
        assert!(headers.contains_key("campanile-applied-index"), "every response has the applied index");
        let bytes = axum::body::to_bytes(response.into_body(), usize::MAX).await.unwrap();
        let text = String::from_utf8(bytes.to_vec()).unwrap();
        Response { status, headers, body: serde_json::from_str(&text).unwrap_or_default(), text }
    }

    /// Sends a request with headers and a body. The body is JSON unless a header says otherwise.
    pub(crate) async fn send(&self, method: &str, path: &str, headers: Headers<'_>, body: &str) -> Response {
        let mut new = Request::builder().method(method).uri(path).header("content-type", "application/json");
        let sent = new.headers_mut().unwrap();
        for (name, value) in headers {
            sent.insert(name.parse::<HeaderName>().unwrap(), value.parse().unwrap());
        }
        self.execute(new.body(HttpBody::from(body.to_owned())).unwrap()).await
    }

    /// Sends a request with a bearer token. `Value::Null` stands for an empty body.
    pub(crate) async fn send_as(&self, token: &str, method: &str, path: &str, body: &Value) -> Response {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        self.send(method, path, &[("authorization", &format!("Bearer {token}"))], &body).await
    }

    pub(crate) async fn get(&self, path: &str) -> Response {
        self.send("GET", path, &[], "").await
    }

    pub(crate) async fn put(&self, path: &str, body: &Value) -> Response {
        self.send("PUT", path, &[], &body.to_string()).await
    }

    pub(crate) async fn post(&self, path: &str, body: &Value) -> Response {
        self.send("POST", path, &[], &body.to_string()).await
    }

    /// Returns the items of all pages of a list. `path` must have a query.
    pub(crate) async fn all_items(&self, path: &str) -> Vec<Value> {
        let (mut items, mut token) = (Vec::new(), String::new());
        loop {
            let page = self.get(&format!("{path}{token}")).await;
            assert_eq!(page.status, 200, "{}", page.text);
            items.extend_from_slice(page.body["items"].as_array().unwrap());
            match page.body["next_page_token"].as_str() {
                Some(next) => token = format!("&page_token={next}"),
                None => return items,
            }
        }
    }

    pub(crate) async fn firing_of(&self, lease: &Value) -> Value {
        self.get(&format!("/v1/firings/{}", lease["firing"].as_str().unwrap())).await.body
    }
}
