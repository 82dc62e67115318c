//! Workers: the list, signing off, pausing, and forgetting permanent ones.

use axum::Extension;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::IntoResponse;
use campanile_api::lease::MAX_WORKER;
use campanile_api::page::Page;
use campanile_api::problem::{Code, Problem};
use campanile_api::queue::check_queue_name;
use campanile_api::suggest::check_printable;
use campanile_api::worker::{PauseImpact, Worker};
use campanile_core::state::roster::WorkerKey;

use super::App;
use super::extract::preference;
use super::query::{NoParams, QueryParams};
use super::response::{ApiResult, ok};
use crate::auth::Principal;
use crate::service::write::Caller;

/// List the workers that asked for work in the last 10 minutes, and those that are away or paused.
///
/// Includes the workers of all nodes that respond. A worker with several queues is listed for each of them. A user of
/// some namespaces sees the workers that name one of them, and the workers of its queues that serve all namespaces. The
/// names of other namespaces are left out.
#[utoipa::path(
    get, path = "/v1/workers", operation_id = "list_workers", tag = "queues",
    params(
        ("queue" = Option<String>, Query, description = "Only workers of this queue."),
        ("paused" = Option<bool>, Query, description = "Only workers that are paused."),
        ("shared_name" = Option<bool>, Query, description = "Only workers whose name several live processes use."),
        ("failing" = Option<bool>, Query, description = "Only workers that are served last, because they fail jobs that succeed elsewhere."),
        ("limit" = Option<u32>, Query, minimum = 1, maximum = 1000, description = "The page size. The default is 100."),
        ("page_token" = Option<String>, Query, description = "The `next_page_token` of the previous page."),
    ),
    responses((status = 200, description = "A page of workers, ordered by queue and name.", body = Page<Worker>)),
)]
pub(crate) async fn list(
    State(app): State<App>,
    Extension(principal): Extension<Principal>,
    mut params: QueryParams,
) -> ApiResult {
    let (queue, limit, page_token) = (params.one("queue")?, params.limit()?, params.one("page_token")?);
    let (paused, shared_name) = (params.flag("paused")?, params.flag("shared_name")?);
    let failing = params.flag("failing")?;
    let is_wanted = move |worker: &Worker| {
        (!paused || worker.paused.is_some())
            && (!shared_name || worker.shared_name)
            && (!failing || worker.failing.is_some())
    };
    params.reject_unknown()?;
    queue.as_deref().map(check_queue_name).transpose()?;
    ok(&app
        .service
        .list_workers(queue, is_wanted, principal.namespaces(), limit, page_token.as_deref())
        .await?)
}

/// Sign a worker off.
///
/// A worker calls this when it stops, and leaves the list of workers. A permanent worker is expected back, and stays as `stopped`.
/// The token must have all namespaces that the worker serves.
#[utoipa::path(
    delete, path = "/v1/queues/{name}/workers/{worker}", operation_id = "sign_off_worker", tag = "leases",
    params(
        ("name" = String, Path, description = "The name of the queue."),
        ("worker" = String, Path, description = "The name of the worker."),
    ),
    responses((status = 204, description = "The worker is not listed.")),
)]
pub(crate) async fn sign_off(
    State(app): State<App>,
    Extension(principal): Extension<Principal>,
    Path(path): Path<(String, String)>,
    _: NoParams,
) -> ApiResult {
    let worker = app.service.own_worker(worker_key(path)?, &principal.access).await.ok_or_else(|| {
        let detail = format!("the worker serves namespaces that {} has no access to", principal.name);
        Problem::new(Code::Forbidden, detail)
    })?;
    app.service.sign_off(worker);
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// Pause a worker.
///
/// Its running jobs finish, and it gets no new ones from this queue until it is resumed, even after a restart. Schedules
/// with `deliver: every_worker` leave it out, and its absence is not reported. The token must have all namespaces that the
/// worker serves, or all that can use the queue. The name `HOST/*` stands for all present and future processes of applications
/// on a host. In a queue that a team shares with others, its pause applies only to its own workers.
#[utoipa::path(
    post, path = "/v1/queues/{name}/workers/{worker}/pause", operation_id = "pause_worker", tag = "queues",
    params(
        ("name" = String, Path, description = "The name of the queue."),
        ("worker" = String, Path, description = "The name of the worker."),
        ("Prefer" = Option<String>, Header, description = "With `return=representation`, the response says which runs are \
            lost if the pause lasts."),
    ),
    responses(
        (status = 204, description = "The worker is paused."),
        (status = 200, description = "The worker is paused, and the request had `Prefer`.", body = PauseImpact),
    ),
)]
pub(crate) async fn pause(
    State(app): State<App>,
    Extension(principal): Extension<Principal>,
    Extension(caller): Extension<Caller>,
    Path(path): Path<(String, String)>,
    _: NoParams,
    headers: HeaderMap,
) -> ApiResult {
    let worker = worker_key(path)?;
    app.service.pause_worker(&caller, worker.clone(), &principal.access).await?;
    if preference(&headers, "return") == Some("representation") {
        return ok(&app.service.pause_impact(worker, principal.namespaces()).await?);
    }
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// Resume a worker.
#[utoipa::path(
    post, path = "/v1/queues/{name}/workers/{worker}/resume", operation_id = "resume_worker", tag = "queues",
    params(
        ("name" = String, Path, description = "The name of the queue."),
        ("worker" = String, Path, description = "The name of the worker."),
    ),
    responses((status = 204, description = "The worker is not paused.")),
)]
pub(crate) async fn resume(
    State(app): State<App>,
    Extension(principal): Extension<Principal>,
    Extension(caller): Extension<Caller>,
    Path(path): Path<(String, String)>,
    _: NoParams,
) -> ApiResult {
    app.service.resume_worker(&caller, worker_key(path)?, &principal.access).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// Forget a permanent worker.
///
/// Use it for a machine that does not return. It is no longer shown as away, and schedules with `deliver: every_worker`
/// stop recording its absence. Otherwise this happens after 7 days.
#[utoipa::path(
    post, path = "/v1/queues/{name}/workers/{worker}/forget", operation_id = "forget_worker", tag = "queues",
    params(
        ("name" = String, Path, description = "The name of the queue."),
        ("worker" = String, Path, description = "The name of the worker."),
    ),
    responses((status = 204, description = "The worker is forgotten, until it asks for work again.")),
)]
pub(crate) async fn forget(
    State(app): State<App>,
    Extension(principal): Extension<Principal>,
    Extension(caller): Extension<Caller>,
    Path(path): Path<(String, String)>,
    _: NoParams,
) -> ApiResult {
    let worker = worker_key(path)?;
    app.service.forget_worker(&caller, worker.clone(), &principal.access).await?;
    app.service.sign_off(worker);
    Ok(StatusCode::NO_CONTENT.into_response())
}

fn worker_key((queue, name): (String, String)) -> Result<WorkerKey, Problem> {
    check_queue_name(&queue)?;
    check_printable(&name, MAX_WORKER, false)
        .map_err(|why| Problem::bad_request(format!("the name of the worker: {why}")))?;
    Ok((queue.into(), name.into()))
}
