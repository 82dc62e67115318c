//! Pings of jobs that run elsewhere. `/ping/{uuid}` follows the ping API of Healthchecks, and needs no token.
//!
//! ```text
//! GET, HEAD or POST /ping/{uuid}/{signal} ──▶ check the UUID ──▶ POST /v1/schedules/{namespace}/{name}/ping ──▶ leader
//! ```

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::extract::{Path, RawQuery, Request, State};
use axum::http::{HeaderName, StatusCode, header};
use axum::response::IntoResponse;
use axum::{Extension, Router};
use campanile_api::output::OutputBuffer;
use campanile_api::ping::PingUrl;
use campanile_api::problem::Problem;
use campanile_core::model::token::{Access, Scope};
use futures_util::StreamExt;
use tower::ServiceExt;

use super::App;
use super::body::chunks;
use super::extract::SchedulePath;
use super::query::{NoParams, QueryParams};
use super::response::{ApiResult, ok};
use crate::auth::Principal;
use crate::service::pings::Signal;
use crate::service::write::Caller;

/// The route that records a ping.
pub(super) const ROUTE: &str = "/v1/schedules/{namespace}/{name}/ping";
/// The maximum number of body bytes that are read, and the header in which clients of Healthchecks expect that limit.
const BODY_LIMIT: (HeaderName, u64) = (HeaderName::from_static("ping-body-limit"), 10_000_000);
/// The longest time for reading a body. The ping counts even if the rest is missing.
const BODY_TIMEOUT: Duration = Duration::from_secs(30);

/// Runs requests to [`ROUTE`].
#[derive(Clone)]
pub(super) struct Recorder(pub(super) Router);

/// Receives the request of a job at its secret URL. Ignores all parameters but `rid`.
pub(super) async fn receive(
    State(app): State<App>,
    Extension(Recorder(recorder)): Extension<Recorder>,
    Path(path): Path<BTreeMap<String, String>>,
    RawQuery(query): RawQuery,
    body: Body,
) -> ApiResult {
    let name = app.service.pinged_schedule(path.get("uuid").map_or("", String::as_str)).await?;
    let signal = path.get("signal").map_or("0", String::as_str);
    Signal::parse(signal)?;
    let access = Access { scopes: vec![Scope::Operate], namespaces: vec![name.namespace().into()] };
    let run = query.iter().flat_map(|query| query.split('&')).find(|pair| pair.starts_with("rid="));
    let run = run.map(|pair| format!("&{pair}")).unwrap_or_default();
    let request = Request::post(format!("/v1/schedules/{name}/ping?signal={signal}{run}"))
        .header(header::CONTENT_TYPE, "text/plain")
        .extension(Principal::new("campanile (ping)".into(), Arc::new(access)))
        .body(Body::from(read_output(body).await))
        .map_err(|error| Problem::bad_request(error.to_string()))?;
    let Ok(response) = recorder.oneshot(request).await;
    match response.status() {
        StatusCode::NO_CONTENT => Ok(([(BODY_LIMIT.0, BODY_LIMIT.1.to_string())], "OK").into_response()),
        _ => Ok(response),
    }
}

/// Returns the start and the end of a body.
async fn read_output(body: Body) -> Vec<u8> {
    let (mut kept, mut chunks) = (OutputBuffer::default(), std::pin::pin!(chunks(body)));
    let read = async {
        while kept.total() < BODY_LIMIT.1
            && let Some(Ok(chunk)) = chunks.next().await
        {
            kept.push(&chunk);
        }
    };
    let _ = tokio::time::timeout(BODY_TIMEOUT, read).await;
    kept.read(0).text()
}

/// Report a job that runs elsewhere.
///
/// Does the same as a request to the ping URL of the schedule, with a token instead of the secret URL.
#[utoipa::path(
    post, path = "/v1/schedules/{namespace}/{name}/ping", operation_id = "ping_schedule", tag = "schedules",
    params(
        ("namespace" = String, Path),
        ("name" = String, Path),
        ("signal" = Option<String>, Query, description = "`start`, `fail`, `log`, or an exit code. The default is `0`."),
        ("rid" = Option<String>, Query, description = "The id of the run, the same for its start and its result."),
    ),
    request_body(
        content((Option<Vec<u8>> = "application/octet-stream"), (Option<Vec<u8>> = "text/plain")),
        description = "The output of the job.",
    ),
    responses((status = 204, description = "The ping is recorded, or ignored because of a pause or a freeze.")),
)]
pub(crate) async fn record(
    State(app): State<App>,
    Extension(caller): Extension<Caller>,
    SchedulePath(name): SchedulePath,
    mut params: QueryParams,
    body: Bytes,
) -> ApiResult {
    let signal = Signal::parse(params.one("signal")?.as_deref().unwrap_or("0"))?;
    let run = params.one("rid")?;
    params.reject_unknown()?;
    app.service.record_ping(&caller, &name, (signal, run.as_deref()), &body).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// Get the ping URL of a schedule.
///
/// Everyone who has it can report results. It is derived from the secret `NAMESPACE.ping-key`, which the first request
/// creates. A new text of that secret changes the URLs of the namespace.
#[utoipa::path(
    post, path = "/v1/schedules/{namespace}/{name}/ping_url", operation_id = "get_ping_url", tag = "schedules",
    params(("namespace" = String, Path), ("name" = String, Path)),
    responses((status = 200, description = "The URL.", body = PingUrl)),
)]
pub(crate) async fn url(
    State(app): State<App>,
    Extension(caller): Extension<Caller>,
    SchedulePath(name): SchedulePath,
    _: NoParams,
) -> ApiResult {
    ok(&app.service.ping_url(&caller, &name).await?)
}
