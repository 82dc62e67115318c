//! Forwards writes to the leader, and retries them if their outcome is unknown.
//!
//! ```text
//! write ──▶ leader? ── yes ──▶ handlers of this node ──┐
//!              │                                       ├──▶ response: return it
//!              no ──▶ frame ──▶ leader's handlers ─────┤
//!              ▲                                       ├──▶ not sent: wait for a leader, retry
//!              └───────────────────────────────────────┴──▶ unknown: retry with the same key
//! ```
//! Retries are safe because of the idempotency key: a write that was executed returns the same result again. If the
//! outcome is still unknown at the deadline, the response is `unknown_outcome`. So it is if a retry is rejected and its
//! key may have been evicted, because such a retry can conflict with the effect of the first try.

use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::extract::{MatchedPath, Request};
use axum::http::{HeaderName, StatusCode, request};
use axum::middleware::Next;
use axum::response::Response;
use campanile_api::problem::{Code, Problem};
use campanile_api::released_texts::is_unknown_route;
use campanile_core::model::token::Access;
use campanile_core::primitives::format::FormatVersion;
use campanile_raft::REMOVED;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

use super::body::{read_body, read_set};
use super::extract::{forwarded_headers, single_header};
use super::forward_server::{header_strings, to_response};
use super::response::problem_response;
use super::{App, ClientAddress, operations};
use crate::auth::Principal;
use crate::cluster::peer::forward_frame::{
    FailureKind, ForwardFailure, ForwardedRequest, ForwardedResponse, RequestHead, ResponseHead,
};
use crate::service::write::{Caller, RequestKey, fingerprint, time_limit};
use crate::service::{RETRY_PAUSE, Service};

const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");
/// Time that the leader reserves before the deadline of the caller, so that its response arrives in time.
const RESPONSE_MARGIN: Duration = Duration::from_millis(100);

/// Writes that stay on this node. A preview and a browser's sign-in store nothing, and a restore is meant for the node
/// that receives it.
const NOT_FORWARDED: [&str; 3] = ["/v1/preview", "/v1/session", "/v1/restore"];

/// Executes reads on this node and writes on the leader.
pub(crate) async fn forward_writes(app: &App, request: Request, next: Next) -> Response {
    if app.service.cluster_handle().is_removed() {
        return problem_response(&Problem::new(Code::NotReady, REMOVED));
    }
    // The router returns 404 and 405 first, before any other error.
    let Some(accepted) = operations::write_media_types(&request) else { return next.run(request).await };
    if let Err(problem) = operations::check_media_type(accepted, &request) {
        return problem_response(&problem);
    }
    if NOT_FORWARDED.contains(&request.uri().path()) || request.uri().path().starts_with("/v1/session/") {
        return next.run(request).await;
    }
    let is_from_worker = is_lease_request(request.uri().path());
    match ForwardableWrite::read(app, request).await {
        Err(problem) => problem_response(&problem),
        Ok(write) if is_from_worker => next.run(write.request.map(Body::from)).await,
        Ok(write) => write.execute(&app.service, |request| next.clone().run(request)).await,
    }
}

/// Returns true for the requests of workers. Any node can handle them without forwarding the HTTP request.
fn is_lease_request(path: &str) -> bool {
    let in_queue = path.strip_prefix("/v1/queues/").map(|rest| rest.split('/').skip(1).collect::<Vec<_>>());
    // A requeue can create a re-run, which the leader plans.
    path.starts_with("/v1/leases/") && !path.ends_with("/requeue")
        || matches!(in_queue.as_deref(), Some(["lease" | "settle"] | ["workers", _]))
}

/// A write with its complete body, so that it can be retried.
struct ForwardableWrite {
    /// The request. Its extensions contain the caller and the results of the router.
    request: axum::http::Request<Bytes>,
    caller: Caller,
    access: Arc<Access>,
    forward: bool,
    /// Held by a large request until it has a response.
    _permit: Option<OwnedSemaphorePermit>,
}

impl ForwardableWrite {
    async fn read(app: &App, request: Request) -> Result<Self, Problem> {
        let (mut parts, body) = request.into_parts();
        let (body, permit) = match parts.extensions.get::<MatchedPath>().map(MatchedPath::as_str) {
            Some("/v1/apply" | "/v1/schedules/{namespace}/{name}/timers") => {
                read_set(&app.service, body).await?
            }
            _ => (read_body(body).await?, None),
        };
        let Some(Principal { name, access, .. }) = parts.extensions.get::<Principal>().cloned() else {
            return Err(Problem::new(Code::Unauthenticated, "the request has no user"));
        };
        let client = parts.extensions.get::<ClientAddress>();
        let caller = Caller {
            principal: name.into(),
            namespaces: (&*access).into(),
            origin: client.map(|client| client.origin(app.service.cluster_handle().node())),
            fingerprint: fingerprint(parts.method.as_str(), parts.uri.path(), &body),
            deadline: Instant::now() + time_limit(app.service.write_timeout(), &body),
            key: RequestKey::from_header(
                single_header(&parts.headers, &IDEMPOTENCY_KEY)?,
                app.service.now(),
            )?,
        };
        let forward = asks_to_be_forwarded(&parts)?;
        parts.headers = forwarded_headers(&parts.headers)?;
        parts.extensions.insert(caller.clone());
        let request = axum::http::Request::from_parts(parts, body);
        Ok(Self { request, caller, access, forward, _permit: permit })
    }

    /// Returns the request for the handlers of this node.
    fn request(&self) -> Request {
        self.request.clone().map(Body::from)
    }

    /// Returns the request as a frame for the leader. `within` is the time limit for the response.
    fn frame(&self, within: Duration) -> Bytes {
        let uri = self.request.uri();
        let (key, is_client_key) = match &self.caller.key {
            RequestKey::Client(text) => (text, true),
            RequestKey::Generated(text) => (text, false),
        };
        let head = RequestHead {
            method: self.request.method().to_string(),
            uri: uri.path_and_query().map_or_else(|| uri.path().to_owned(), ToString::to_string),
            headers: header_strings(self.request.headers()),
            by: self.caller.principal.to_string(),
            access: Access::clone(&self.access),
            origin: self.caller.origin.clone(),
            key: key.to_string(),
            is_client_key,
            timeout_ms: u64::try_from(within.as_millis()).unwrap_or(u64::MAX),
        };
        ForwardedRequest { head, body: self.request.body().clone() }.encode()
    }

    /// Retries the write until there is a response or the deadline is reached.
    async fn execute<F: Future<Output = Response>>(
        &self,
        service: &Arc<Service>,
        local: impl Fn(Request) -> F,
    ) -> Response {
        let is_key_evictable = self.caller.key.is_evictable();
        let mut unknown: Option<String> = None;
        loop {
            let tried = if service.cluster_handle().is_leader() {
                self.run_locally(service, &local).await
            } else if self.forward {
                self.send_to_leader(service, &local).await
            } else {
                Ok(problem_response(&not_leader(service).await))
            };
            let failure = match (tried, &unknown) {
                // A retry that was rejected did nothing, but an earlier try with an unknown outcome may have succeeded.
                (Ok(response), Some(_)) if is_retryable(&response) => {
                    ForwardFailure::not_sent("the retry was rejected")
                }
                (Ok(response), Some(why)) if is_key_evictable && response.status().is_client_error() => {
                    return problem_response(&unknown_outcome(why));
                }
                (Ok(response), _) => return response,
                (Err(failure), _) => failure,
            };
            let left = self.time_left();
            let last = failure.why.clone();
            if failure.kind == FailureKind::Unknown {
                unknown = Some(failure.why);
            }
            if left.is_zero() {
                return problem_response(&timed_out(service, unknown, &last).await);
            }
            service.cluster_handle().wait_leader_change(left.min(RETRY_PAUSE)).await;
        }
    }

    /// Runs the write on this node. Rejects it if this leader has no majority: the entry could not be committed, and
    /// the outcome would be unknown.
    async fn run_locally<F: Future<Output = Response>>(
        &self,
        service: &Arc<Service>,
        local: &impl Fn(Request) -> F,
    ) -> Result<Response, ForwardFailure> {
        if service.has_no_quorum() {
            return Err(ForwardFailure::not_sent("this node is the leader, but no majority answers"));
        }
        service.wait_for_first_format().await;
        let response = local(self.request()).await;
        match response.extensions().get::<ForwardFailure>() {
            None => Ok(response),
            Some(failure) => Err(failure.clone()),
        }
    }

    /// Sends the write to the leader. Stops waiting if another leader is elected, since the old one may be dead. A
    /// retry with the same key finds out whether the write was executed.
    async fn send_to_leader<F: Future<Output = Response>>(
        &self,
        service: &Arc<Service>,
        local: &impl Fn(Request) -> F,
    ) -> Result<Response, ForwardFailure> {
        let within = self.time_left().saturating_sub(RESPONSE_MARGIN);
        let forwarded = service.cluster_handle().forward(self.frame(within), within);
        let result = tokio::select! {
            biased;
            response = tokio::time::timeout(self.time_left(), forwarded) => response,
            () = leader_replaced(service) => {
                return Err(ForwardFailure::unknown("a new leader was elected before there was a response"));
            }
        };
        match result {
            Err(_) => Err(ForwardFailure::unknown("the leader did not respond in time")),
            Ok(Err(failure)) => Err((&failure).into()),
            Ok(Ok(frame)) => match ForwardedResponse::decode(&frame) {
                Err(bad) => Err(ForwardFailure::unknown(&bad.to_string())),
                Ok(ForwardedResponse { head: ResponseHead { undone: Some(failure), .. }, .. }) => {
                    Err(failure)
                }
                Ok(response) if may_be_too_old(service, &response) && self.catch_up(service).await => {
                    explain_unknown(local(self.request()).await)
                }
                Ok(response) => Ok(to_response(response)),
            },
        }
    }

    /// Waits until this node has applied everything that the leader had when it responded. With an older state, the
    /// local handlers could report `not_found` instead of the mistyped field. Returns false if that fails.
    async fn catch_up(&self, service: &Service) -> bool {
        let within = self.time_left().saturating_sub(RESPONSE_MARGIN);
        matches!(tokio::time::timeout(within, service.cluster_handle().read_barrier()).await, Ok(Ok(_)))
    }

    fn time_left(&self) -> Duration {
        self.caller.deadline.saturating_duration_since(Instant::now())
    }
}

/// Returns true if the leader does not know a field or the route of a request, and may run an older release. An older
/// leader is possible whenever the format version is below the newest, because the cluster raises it once all nodes run
/// this release.
fn may_be_too_old(service: &Service, response: &ForwardedResponse) -> bool {
    let is_unknown = |problem: Problem| problem.code == Code::UnknownField || is_unknown_route(&problem);
    response.head.status >= StatusCode::BAD_REQUEST.as_u16()
        && service.cluster_handle().state().format_level() < FormatVersion::NEWEST
        && serde_json::from_slice(&response.body).is_ok_and(is_unknown)
}

/// Tells an invalid request from an outdated leader, given the response of this node's own handlers. If they got as far
/// as a proposal, which only a leader can make, the request is valid and the leader is too old.
fn explain_unknown(own: Response) -> Result<Response, ForwardFailure> {
    match own.extensions().get::<ForwardFailure>() {
        None => Ok(own),
        Some(failure) if failure.kind == FailureKind::Unknown => Err(failure.clone()),
        Some(_) => Ok(problem_response(&Problem::new(
            Code::UpgradeRequired,
            "the leader runs an older release, which does not support this request: upgrade all nodes first",
        ))),
    }
}

/// Returns true if the request was not executed and the caller can retry it.
fn is_retryable(response: &Response) -> bool {
    let status = response.status();
    [StatusCode::TOO_MANY_REQUESTS, StatusCode::SERVICE_UNAVAILABLE, StatusCode::MISDIRECTED_REQUEST]
        .contains(&status)
}

/// Waits until another node is the leader, or this one.
async fn leader_replaced(service: &Arc<Service>) {
    let quorum = service.cluster_handle();
    let before = quorum.leader();
    loop {
        quorum.wait_leader_change(RETRY_PAUSE).await;
        let now = quorum.leader();
        if quorum.is_leader() || (before.is_some() && now.is_some() && now != before) {
            return;
        }
    }
}

fn asks_to_be_forwarded(parts: &request::Parts) -> Result<bool, Problem> {
    let query = parts.uri.query().unwrap_or_default().as_bytes();
    match url::form_urlencoded::parse(query).find(|(name, _)| name == "forward") {
        None => Ok(true),
        Some((_, value)) if value == "true" => Ok(true),
        Some((_, value)) if value == "false" => Ok(false),
        Some((_, value)) => Err(Problem::bad_request(format!(
            "the query parameter \"forward\" must be true or false, not {value:?}"
        ))),
    }
}

async fn not_leader(service: &Arc<Service>) -> Problem {
    match service.cluster_handle().leader() {
        Some(leader) => {
            let detail = format!("node {} is the leader: send writes to {}", leader.node, leader.api_address);
            Problem { leader: Some(leader.api_address), ..Problem::new(Code::NotLeader, detail) }
        }
        None => service.replica.no_quorum("no leader is known").await,
    }
}

/// Returns the error for a write that reached its deadline: `no_quorum` if it was not executed, `unknown_outcome` if it
/// may have been.
async fn timed_out(service: &Arc<Service>, unknown: Option<String>, why: &str) -> Problem {
    match unknown {
        Some(unknown) => unknown_outcome(&unknown),
        None => service.replica.no_quorum(why).await,
    }
}

fn unknown_outcome(why: &str) -> Problem {
    Problem::new(
        Code::UnknownOutcome,
        format!("{why}; the request may have succeeded: repeat it with the same Idempotency-Key"),
    )
}
