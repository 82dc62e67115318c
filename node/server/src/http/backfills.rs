//! `/v1/backfills`: runs the scheduled times of past ranges.

use axum::Extension;
use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::Response;
use campanile_api::backfill::{
    Backfill, BackfillDryRun, BackfillRequest, STATES, backfill_id, parse_backfill_id,
};
use campanile_api::object_reader::read;
use campanile_api::page::Page;
use campanile_api::problem::Problem;
use campanile_core::primitives::id::BackfillId;

use super::App;
use super::body::read_json;
use super::query::{NoParams, QueryParams};
use super::response::{ApiResult, json, ok, read_state};
use crate::auth::Principal;
use crate::service::Consistency;
use crate::service::backfills::BackfillFilter;
use crate::service::write::Caller;
use crate::service::write_with_history::no_such_backfill;

/// Create a backfill.
///
/// Runs the scheduled times of a past range that have not fired. With `refire`, it runs all of them.
#[utoipa::path(
    post, path = "/v1/backfills", operation_id = "create_backfill", tag = "backfills",
    request_body = BackfillRequest,
    responses(
        (status = 200, description = "With `dry_run`: the number of scheduled times that would run.", body = BackfillDryRun),
        (status = 201, description = "The backfill was created and is running.", body = Backfill),
    ),
)]
pub(crate) async fn create(
    State(app): State<App>,
    Extension(principal): Extension<Principal>,
    Extension(caller): Extension<Caller>,
    _: NoParams,
    body: Bytes,
) -> ApiResult {
    let request: BackfillRequest = read_json(&app, body, read).await?;
    principal.check_namespace(request.schedule.namespace())?;
    if request.dry_run {
        app.service.replica.read(Consistency::Linearizable).await?;
        return ok(&app.service.dry_run_backfill(request).await?);
    }
    let (id, backfill) = app.service.create_backfill(&caller, request).await?;
    Ok(written(StatusCode::CREATED, id, backfill))
}

/// List backfills, newest first.
///
/// The cluster keeps the last 1,000 backfills that have ended.
#[utoipa::path(
    get, path = "/v1/backfills", operation_id = "list_backfills", tag = "backfills",
    params(
        ("schedule" = Option<String>, Query, description = "Only this schedule, `namespace/name`."),
        ("state" = Option<String>, Query, description = "`running`, `completed`, `cancelled` or `failed`."),
        ("limit" = Option<u32>, Query, minimum = 1, maximum = 1000, description = "The page size. The default is 100."),
        ("page_token" = Option<String>, Query, description = "The `next_page_token` of the previous page."),
        ("consistency" = Option<String>, Query, description = "`linearizable` (default) or `stale`."),
    ),
    responses((status = 200, description = "A page of backfills.", body = Page<Backfill>)),
)]
pub(crate) async fn list(State(app): State<App>, mut params: QueryParams) -> ApiResult {
    let filter = BackfillFilter {
        namespaces: params.visible_namespaces(),
        name: params.schedule()?,
        state: params.enum_value("state", &STATES)?,
        limit: params.limit()?,
        page_token: params.one("page_token")?,
    };
    let consistency = params.finish_read()?;
    read_state(&app, consistency, move |service, machine| service.backfills(machine, &filter)).await
}

/// Get a backfill and its progress.
#[utoipa::path(
    get, path = "/v1/backfills/{id}", operation_id = "get_backfill", tag = "backfills",
    params(
        ("id" = String, Path, description = "The id of the backfill: `bkf_` and a number."),
        ("consistency" = Option<String>, Query, description = "`linearizable` (default) or `stale`."),
    ),
    responses((status = 200, description = "The backfill.", body = Backfill)),
)]
pub(crate) async fn get(
    State(app): State<App>,
    Extension(principal): Extension<Principal>,
    Path(id): Path<String>,
    consistency: Consistency,
) -> ApiResult {
    let id = parse_id(&id)?;
    principal.check_backfill(&app, id).await?;
    let machine = app.service.replica.read(consistency).await?;
    ok(&app.service.backfill(&machine, id)?)
}

/// Cancel a backfill.
///
/// It creates no more firings, and those that have not started are cancelled. A backfill that has ended keeps its state.
#[utoipa::path(
    delete, path = "/v1/backfills/{id}", operation_id = "cancel_backfill", tag = "backfills",
    params(
        ("id" = String, Path, description = "The id of the backfill: `bkf_` and a number."),
    ),
    responses((status = 200, description = "The ended backfill.", body = Backfill)),
)]
pub(crate) async fn cancel(
    State(app): State<App>,
    Extension(principal): Extension<Principal>,
    Extension(caller): Extension<Caller>,
    Path(id): Path<String>,
    _: NoParams,
) -> ApiResult {
    let id = parse_id(&id)?;
    principal.check_backfill(&app, id).await?;
    Ok(written(StatusCode::OK, id, app.service.cancel_backfill(&caller, id).await?))
}

/// Returns a response with the backfill, or with its id if it no longer exists.
fn written(status: StatusCode, id: BackfillId, backfill: Option<Backfill>) -> Response {
    match backfill {
        Some(backfill) => json(status, &backfill),
        None => json(status, &serde_json::json!({ "id": backfill_id(id) })),
    }
}

fn parse_id(text: &str) -> Result<BackfillId, Problem> {
    parse_backfill_id(text).ok_or_else(|| no_such_backfill(text))
}
