//! `/v1/queues`: lists queues, sets their limits and pauses them.

use std::sync::Arc;

use axum::Extension;
use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::IntoResponse;
use campanile_api::object_reader::read;
use campanile_api::page::Page;
use campanile_api::problem::Problem;
use campanile_api::queue::{PauseQueueRequest, Queue, QueueRequest, check_queue_name};

use super::App;
use super::body::read_json;
use super::extract::precondition;
use super::query::{NoParams, PageParams, QueryParams};
use super::response::{self, ApiResult, json, ok, read_state, with_etag};
use crate::auth::Principal;
use crate::service::Consistency;
use crate::service::write::Caller;

/// List the queues that have limits or firings.
///
/// A user of some namespaces sees the queues that name one of them, and the open ones that their schedules use.
#[utoipa::path(
    get, path = "/v1/queues", operation_id = "list_queues", tag = "queues",
    params(
        PageParams,
        ("consistency" = Option<String>, Query, description = "`linearizable` (default) or `stale`."),
    ),
    responses((status = 200, description = "A page of queues.", body = Page<Queue>)),
)]
pub(crate) async fn list(
    State(app): State<App>,
    Extension(principal): Extension<Principal>,
    mut params: QueryParams,
) -> ApiResult {
    let PageParams { limit, page_token } = params.page()?;
    let consistency = params.finish_read()?;
    read_state(&app, consistency, move |service, machine| {
        service.queues(machine, &principal.namespaces(), limit, page_token.as_deref())
    })
    .await
}

/// Get a queue.
///
/// A queue exists as soon as a schedule uses its name, so this never returns 404. A queue without limits of its own has
/// the default ones.
#[utoipa::path(
    get, path = "/v1/queues/{name}", operation_id = "get_queue", tag = "queues",
    params(
        ("name" = String, Path),
        ("consistency" = Option<String>, Query, description = "`linearizable` (default) or `stale`."),
    ),
    responses((status = 200, description = "The queue. If its limits were ever set, its `ETag` is the log index of \
        the last change.", body = Queue)),
)]
pub(crate) async fn get(
    State(app): State<App>,
    Extension(principal): Extension<Principal>,
    Path(name): Path<String>,
    consistency: Consistency,
) -> ApiResult {
    let name = named(name)?;
    let machine = app.service.replica.read(consistency).await?;
    let namespaces = principal.namespaces();
    if !namespaces.sees_queue(&machine, &name) {
        principal.check_all_namespaces(&format!("queue {name}"))?;
    }
    let shown = json(StatusCode::OK, &app.service.queue(&machine, &name, &namespaces));
    Ok(match machine.queue(&name) {
        Some(known) => with_etag(shown, known.updated_index),
        None => shown,
    })
}

/// Set the limits of a queue.
///
/// Firings that are already leased are not affected.
#[utoipa::path(
    put, path = "/v1/queues/{name}", operation_id = "put_queue", tag = "queues",
    params(
        ("name" = String, Path),
        ("If-Match" = Option<String>, Header, description = "Succeeds only if this is the current `ETag`."),
        ("If-None-Match" = Option<String>, Header, description = "`*`: succeeds only if the resource does not exist."),
    ),
    request_body(content = QueueRequest, description = "Read-only fields of responses are accepted and ignored."),
    responses(
        (status = 200, description = "Replaced or unchanged.", body = Queue),
        (status = 201, description = "The queue had the default limits before.", body = Queue),
    ),
)]
pub(crate) async fn put(
    State(app): State<App>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
    _: NoParams,
    headers: HeaderMap,
    body: Bytes,
) -> ApiResult {
    let name = named(name)?;
    let settings = read_json(&app, body, read).await?;
    let put = app.service.put_queue(&caller, &name, precondition(&headers)?, settings).await?;
    Ok(response::written(&name, &put))
}

/// Reset a queue.
///
/// Restores the default limits, opens it to all namespaces and ends a pause. The queue keeps its firings.
#[utoipa::path(
    delete, path = "/v1/queues/{name}", operation_id = "delete_queue", tag = "queues",
    params(
        ("name" = String, Path),
        ("If-Match" = Option<String>, Header, description = "Succeeds only if this is the current `ETag`."),
    ),
    responses((status = 204, description = "The queue has the default limits.")),
)]
pub(crate) async fn delete(
    State(app): State<App>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
    _: NoParams,
    headers: HeaderMap,
) -> ApiResult {
    app.service.delete_queue(&caller, &named(name)?, precondition(&headers)?).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// Pause a queue.
///
/// Workers get no new leases. Firings that are already leased continue.
#[utoipa::path(
    post, path = "/v1/queues/{name}/pause", operation_id = "pause_queue", tag = "queues",
    params(
        ("name" = String, Path),
    ),
    request_body(content = PauseQueueRequest, description = "All fields are optional."),
    responses((status = 200, description = "The queue is paused.", body = Queue)),
)]
pub(crate) async fn pause(
    State(app): State<App>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
    _: NoParams,
    body: Bytes,
) -> ApiResult {
    let name = named(name)?;
    let PauseQueueRequest { note } = read_json(&app, body, read).await?;
    let paused = app.service.pause_queue(&caller, &name, note.into()).await?;
    Ok(with_etag(json(StatusCode::OK, &paused.now), paused.updated_index))
}

/// Resume a queue.
#[utoipa::path(
    post, path = "/v1/queues/{name}/resume", operation_id = "resume_queue", tag = "queues",
    params(
        ("name" = String, Path),
    ),
    request_body(content = Object, description = "Has no fields. Send `{}` or no body."),
    responses((status = 200, description = "The queue is not paused.", body = Queue)),
)]
pub(crate) async fn resume(
    State(app): State<App>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
    _: NoParams,
    body: Bytes,
) -> ApiResult {
    let name = named(name)?;
    read_json(&app, body, read::<()>).await?;
    ok(&app.service.resume_queue(&caller, &name).await?.now)
}

fn named(name: String) -> Result<Arc<str>, Problem> {
    check_queue_name(&name)?;
    Ok(name.into())
}
