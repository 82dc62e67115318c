//! Lease requests of workers. Any node accepts them and submits them to the log. Only a requeue is forwarded as an
//! HTTP request.

use std::pin::pin;
use std::sync::Arc;

use axum::Extension;
use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::http::header::USER_AGENT;
use axum::http::{HeaderMap, HeaderName, HeaderValue};
use axum::response::Response;
use campanile_api::lease::{
    ASK_AGAIN, HeartbeatResponse, HeartbeatWithCheckpoint, LeaseRequest, LeasedFiring, MAX_HANDLERS,
    MAX_WAIT, PRIVILEGED, SESSION, SHARED_NAME, STARTING, SessionLeases, SettleResponse, SettleWithStart,
    WithHandlers,
};
use campanile_api::lease_batch::{SettleBatch, SettleBatchResult};
use campanile_api::lease_id::LeaseId;
use campanile_api::object_reader::read;
use campanile_api::problem::{Code, Problem};
use campanile_api::queue::check_queue_name;
use campanile_core::model::definition::ScheduleName;
use campanile_core::primitives::id::SessionId;
use campanile_core::primitives::time::Span;
use campanile_core::state;
use serde::Serialize;
use sha2::{Digest, Sha256};

use super::App;
use super::body::{parse_short_or_blocking, read_json};
use super::extract::preference;
use super::query::{NoParams, QueryParams};
use super::response::{ApiResult, ok};
use crate::auth::Principal;
use crate::service::leases::Taken;
use crate::service::replica::QuorumLost;
use crate::service::workers::WorkerOptions;
use crate::service::write::{Caller, WriteError};

/// The maximum body size of a worker request in bytes.
const MAX_WORKER_BODY: usize = 256 * 1024;

/// Lease firings from a queue.
///
/// If the queue is empty, the request waits for up to `wait`. Any node accepts it.
#[utoipa::path(
    post, path = "/v1/queues/{name}/lease", operation_id = "lease", tag = "leases",
    params(
        ("name" = String, Path, description = "The name of the queue."),
        ("namespace" = Option<Vec<String>>, Query, description = "Only firings of this namespace; repeat it for several. \
            The default is all namespaces of the token."),
        ("handler" = Option<Vec<String>>, Query, description = "Only firings with this handler, or of this schedule \
            (`namespace/name`) if it has none; repeat it for up to 100. The default is all firings."),
        ("permanent" = Option<bool>, Query, description = "The worker is a machine that is expected to stay. It is \
            reported as away after 60 seconds without this request, so it must also ask while it is full, with `max` 0."),
        ("immediate" = Option<bool>, Query, description = "Ignores `wait`. A worker that abandons a request repeats it \
            with this parameter and the same key, to get any leases that were being granted at that moment."),
        ("Prefer" = Option<String>, Header, description = "With `include-owned`, `namespace` names those of an application. \
            The worker then also gets the schedules in other namespaces of the token that call the tasks of these. \
            With `ask-again`, a request that has waited for more than half a second gets no leases, because its worker may \
            have died since. When work arrives, the response is empty and has `Preference-Applied: ask-again`, and the worker \
            must send a new request immediately. `process=ID` is a random id of the process, with which the cluster notices \
            two processes that use one name. With `privileged`, the worker says that it fails `untrusted` firings, so that \
            the cluster refuses a change that would make its jobs untrusted."),
        ("Campanile-Session" = Option<String>, Header, description = "A random id, under which the worker can list its leases. \
            The response has the same header, with the value `true`, if the cluster records sessions."),
        ("Idempotency-Key" = Option<String>, Header, description = "Repeat a request with the same key if its \
            response was lost. You get the same leases."),
    ),
    request_body = WithHandlers<LeaseRequest>,
    responses((status = 200, description = "The leases. Empty if there was no work.", body = Vec<LeasedFiring>)),
)]
pub(crate) async fn lease(
    State(app): State<App>,
    Extension(principal): Extension<Principal>,
    Extension(caller): Extension<Caller>,
    Path(queue): Path<String>,
    mut params: QueryParams,
    headers: HeaderMap,
    body: Bytes,
) -> ApiResult {
    let is_immediate = params.flag("immediate")?;
    let options = worker_options(&principal, &queue, params, &headers)?;
    let body = parse_short_or_blocking(&app, check_body_size(body)?, WithHandlers::read).await?;
    let (queue, options) = (Arc::from(queue), with_handlers(options, body.handlers)?);
    let mut request: LeaseRequest = body.request;
    if is_immediate {
        request.wait.0 = Span::ZERO;
    }
    request.worker =
        app.service.identify_worker(&queue, request.worker, &options.namespaces, &principal.access);
    let shares_name = app.service.record_worker(&queue, &request, &options, user_agent(&headers));
    let has_session = options.session.is_some();
    let (leases, applied) = match app.service.leases.lease(&caller, &queue, &request, options).await? {
        Taken::Leases(leases) => (leases, None),
        Taken::AskAgain => (Vec::new(), Some(ASK_AGAIN)),
    };
    let mut response = confirm_session(has_session, ok(&leases)?);
    for (name, value) in [("preference-applied", applied), (SHARED_NAME, shares_name.then_some("true"))] {
        response
            .headers_mut()
            .extend(value.map(|value| (HeaderName::from_static(name), HeaderValue::from_static(value))));
    }
    Ok(response)
}

/// Report the results of many attempts, and lease further firings.
///
/// Each report counts as if it were sent alone. The request does not wait for work. Any node accepts it.
#[utoipa::path(
    post, path = "/v1/queues/{name}/settle", operation_id = "settle_batch", tag = "leases",
    params(
        ("name" = String, Path, description = "The name of the queue."),
        ("namespace" = Option<Vec<String>>, Query, description = "As for a lease request."),
        ("handler" = Option<Vec<String>>, Query, description = "As for a lease request."),
        ("permanent" = Option<bool>, Query, description = "As for a lease request."),
        ("Prefer" = Option<String>, Header, description = "As for a lease request."),
        ("Campanile-Session" = Option<String>, Header, description = "As for a lease request."),
        ("Idempotency-Key" = Option<String>, Header, description = "Repeat a request with the same key if its \
            response was lost. You get the same leases, until 30 seconds after their `ttl`."),
    ),
    request_body = WithHandlers<SettleBatch>,
    responses((status = 200, description = "The result of each report, and the new leases.", body = SettleBatchResult)),
)]
pub(crate) async fn settle_batch(
    State(app): State<App>,
    Extension(principal): Extension<Principal>,
    Extension(caller): Extension<Caller>,
    Path(queue): Path<String>,
    params: QueryParams,
    headers: HeaderMap,
    body: Bytes,
) -> ApiResult {
    let options = worker_options(&principal, &queue, params, &headers)?;
    let body = parse_short_or_blocking(&app, body, WithHandlers::<SettleBatch>::read).await?;
    let (queue, mut batch, options) =
        (Arc::from(queue), body.request, with_handlers(options, body.handlers)?);
    for report in &batch.reports {
        principal.check_lease(&app, report.lease).await?;
    }
    if let Some(request) = &mut batch.lease {
        let name = std::mem::take(&mut request.worker);
        request.worker = app.service.identify_worker(&queue, name, &options.namespaces, &principal.access);
        app.service.record_worker(&queue, request, &options, user_agent(&headers));
    }
    let has_session = options.session.is_some();
    let response =
        commit(&app, pin!(app.service.leases.settle_batch(&caller, &queue, batch, options))).await?;
    Ok(confirm_session(has_session, response))
}

fn confirm_session(has_session: bool, mut response: Response) -> Response {
    if has_session {
        response.headers_mut().insert(SESSION, HeaderValue::from_static("true"));
    }
    response
}

/// Returns the number under which the state has a session. Its text cannot be derived from that.
fn session_id(queue: &str, text: &[u8]) -> SessionId {
    let hash = Sha256::new().chain_update(queue).chain_update("\n").chain_update(text).finalize();
    SessionId(u64::from_be_bytes(std::array::from_fn(|position| hash[position])))
}

/// List the leases of a session.
///
/// A response with leases can be lost. So a worker asks for this list every few seconds, and requeues each lease that it has
/// not received. The node responds from its own state.
#[utoipa::path(
    get, path = "/v1/queues/{name}/sessions/{session}", operation_id = "list_session_leases", tag = "leases",
    params(
        ("name" = String, Path, description = "The name of the queue."),
        ("session" = String, Path, description = "The id that the lease requests had in the header `Campanile-Session`."),
    ),
    responses((status = 200, description = "The leases that have no report yet.", body = SessionLeases)),
)]
pub(crate) async fn list(
    State(app): State<App>,
    Path((queue, session)): Path<(String, String)>,
    _: NoParams,
) -> ApiResult {
    check_queue_name(&queue)?;
    ok(&app.service.leases.of_session(session_id(&queue, session.as_bytes())).await?)
}

/// Give back a lease whose job has not started.
///
/// The worker must never start that job. The attempt ends as `not_sent` and does not count, and any worker can lease the
/// firing again. If the firing has failed because the lease has expired, it is run again, unless its deadline or its window
/// has passed, its schedule is paused, or its dead letter is gone.
#[utoipa::path(
    post, path = "/v1/leases/{lease}/requeue", operation_id = "requeue", tag = "leases",
    params(
        ("lease" = String, Path, description = "The id of the lease."),
        ("Idempotency-Key" = Option<String>, Header, description = "Accepted, but not needed: an attempt is requeued only once."),
    ),
    responses(
        (status = 200, description = "The attempt is recorded as not started.", body = SettleResponse),
        (status = 409, description = "`lease_lost`: the attempt has ended, and the state of its firing stays as it is."),
    ),
)]
pub(crate) async fn requeue(
    State(app): State<App>,
    Extension(principal): Extension<Principal>,
    Extension(caller): Extension<Caller>,
    Path(lease): Path<String>,
    _: NoParams,
) -> ApiResult {
    let lease = parse_lease_id(&lease)?;
    principal.check_lease(&app, lease).await?;
    ok(&app.service.requeue(&caller, lease).await?)
}

fn worker_options(
    principal: &Principal,
    queue: &str,
    mut params: QueryParams,
    headers: &HeaderMap,
) -> Result<WorkerOptions, Problem> {
    let (named, handlers, is_permanent) =
        (params.all("namespace"), params.all("handler"), params.flag("permanent")?);
    params.reject_unknown()?;
    check_queue_name(queue)?;
    if handlers.len() > MAX_HANDLERS {
        return Err(Problem::bad_request(format!(
            "the query can name at most {MAX_HANDLERS} handlers: send them as \"handlers\" in the body"
        )));
    }
    let namespaces = principal.served_namespaces(named)?;
    let owned_in =
        preference(headers, "include-owned").map(|_| principal.served_namespaces(Vec::new())).transpose()?;
    let asks_again = preference(headers, ASK_AGAIN).is_some();
    let process = preference(headers, "process").map(str::to_owned);
    let session = headers.get(SESSION).map(|id| session_id(queue, id.as_bytes()));
    with_handlers(
        WorkerOptions {
            namespaces,
            owned_in,
            is_permanent,
            is_privileged: preference(headers, PRIVILEGED).is_some(),
            handlers: Vec::new(),
            asks_again,
            process,
            session,
        },
        handlers,
    )
}

fn with_handlers(mut options: WorkerOptions, names: Vec<String>) -> Result<WorkerOptions, Problem> {
    if names.len() > state::MAX_HANDLERS {
        let detail =
            format!("a worker can name at most {} handlers: use several queues", state::MAX_HANDLERS);
        return Err(Problem::bad_request(detail));
    }
    for name in &names {
        ScheduleName::parse(name)
            .map_err(|bad| Problem::bad_request(format!("the handler {name:?} {}", bad.why)))?;
    }
    options.handlers.extend(names.into_iter().map(Into::into));
    options.handlers.sort_unstable();
    Ok(options)
}

fn user_agent(headers: &HeaderMap) -> Option<&str> {
    headers.get(USER_AGENT)?.to_str().ok()
}

/// Wait until a lease must stop.
///
/// Responds early if the firing is cancelled or replaced, or if the lease is lost. It does not extend the lease.
#[utoipa::path(
    get, path = "/v1/leases/{lease}", operation_id = "watch_lease", tag = "leases",
    params(
        ("lease" = String, Path, description = "The id of the lease."),
        ("wait" = Option<String>, Query, description = "How long to wait, at most `60s`. By default, the response is immediate."),
    ),
    responses(
        (status = 200, description = "The work can continue, unless `stop` is true.", body = HeartbeatResponse),
        (status = 409, description = "`lease_lost`: the work must stop."),
    ),
)]
pub(crate) async fn watch(
    State(app): State<App>,
    Extension(principal): Extension<Principal>,
    Path(lease): Path<String>,
    mut params: QueryParams,
) -> ApiResult {
    let (lease, wait) = (parse_lease_id(&lease)?, params.span("wait", MAX_WAIT)?);
    params.reject_unknown()?;
    principal.check_lease(&app, lease).await?;
    let watch = pin!(app.service.leases.watch_lease(lease, wait.unwrap_or_default()));
    ok(&app.service.replica.unless_quorum_lost(watch).await.map_err(QuorumLost::no_quorum)??)
}

/// Extend a lease.
///
/// The response also says whether to stop the work. If the work may outlive its lease, a heartbeat succeeds also after the
/// end of the lease, until a later attempt starts.
#[utoipa::path(
    post, path = "/v1/leases/{lease}/heartbeat", operation_id = "heartbeat", tag = "leases",
    params(
        ("lease" = String, Path, description = "The id of the lease."),
        ("Idempotency-Key" = Option<String>, Header, description = "Accepted, but not needed: heartbeats can be repeated."),
        ("Prefer" = Option<String>, Header, description = "`sequence=N` numbers the checkpoints of an attempt from 1, so \
            that a delayed request cannot replace a newer checkpoint. `starting` says that the job has not started yet; the \
            heartbeat then fails after the end of the lease, also if the work may outlive it."),
    ),
    request_body(content = HeartbeatWithCheckpoint, description = "All fields are optional."),
    responses((status = 200, description = "The lease was extended.", body = HeartbeatResponse)),
)]
pub(crate) async fn heartbeat(
    State(app): State<App>,
    Extension(principal): Extension<Principal>,
    Path(lease): Path<String>,
    _: NoParams,
    headers: HeaderMap,
    body: Bytes,
) -> ApiResult {
    let lease = parse_lease_id(&lease)?;
    principal.check_lease(&app, lease).await?;
    let HeartbeatWithCheckpoint { heartbeat, checkpoint, .. } =
        parse_short_or_blocking(&app, check_body_size(body)?, HeartbeatWithCheckpoint::read).await?;
    let checkpoint = Some(checkpoint.0).filter(|text| !text.is_empty());
    let sequence = preference(&headers, "sequence").and_then(|text| text.parse::<u32>().ok());
    let ttl = heartbeat.ttl.map(|ttl| ttl.0);
    let is_starting = preference(&headers, STARTING).is_some();
    commit(&app, pin!(app.service.leases.heartbeat(lease, ttl, checkpoint, sequence, is_starting))).await
}

/// Report the result of an attempt.
///
/// If you repeat the same result, you get the same response. A success counts also after the end of the lease, until a later
/// attempt starts.
#[utoipa::path(
    post, path = "/v1/leases/{lease}/settle", operation_id = "settle", tag = "leases",
    params(
        ("lease" = String, Path, description = "The id of the lease."),
        ("Idempotency-Key" = Option<String>, Header, description = "Accepted, but not needed: an attempt is settled only once."),
    ),
    request_body = SettleWithStart,
    responses((status = 200, description = "The attempt was settled.", body = SettleResponse)),
)]
pub(crate) async fn settle(
    State(app): State<App>,
    Extension(principal): Extension<Principal>,
    Path(lease): Path<String>,
    _: NoParams,
    body: Bytes,
) -> ApiResult {
    let lease = parse_lease_id(&lease)?;
    principal.check_lease(&app, lease).await?;
    let request = read_json(&app, check_body_size(body)?, read).await?;
    commit(&app, pin!(app.service.leases.settle(lease, request))).await
}

/// Responds with the result of a write, or sends the worker to another node as soon as this one loses its quorum.
async fn commit(app: &App, write: impl Future<Output = Result<impl Serialize, WriteError>>) -> ApiResult {
    ok(&app.service.replica.unless_quorum_lost(write).await.map_err(QuorumLost::unknown_outcome)??)
}

pub(super) fn parse_lease_id(text: &str) -> Result<LeaseId, Problem> {
    text.parse().map_err(|_| {
        Problem::not_found(format!(
            "{text:?} is not a lease id: use the field `lease` of a lease, which starts with lse_"
        ))
    })
}

fn check_body_size(body: Bytes) -> Result<Bytes, Problem> {
    if body.len() > MAX_WORKER_BODY {
        let detail =
            format!("the body can have at most {MAX_WORKER_BODY} bytes: upload a longer output in parts");
        return Err(Problem::new(Code::PayloadTooLarge, detail));
    }
    Ok(body)
}
