//! `/v1/firings`: lists, shows, reruns and cancels firings.

use axum::Extension;
use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use campanile_api::firing::RerunPlan;
use campanile_api::firing::{Firing, STATES};
use campanile_api::object_reader::read;
use campanile_api::page::Page;
use campanile_api::problem::Problem;
use campanile_api::schedule_commands::{RerunFiringRequest, overrides};
use campanile_core::model::definition::ScheduleName;
use campanile_core::model::firing::FiringId;

use super::App;
use super::body::read_json;
use super::extract::SchedulePath;
use super::query::{NoParams, QueryParams};
use super::response::{ApiResult, json, ok, read_state};
use super::schedules::find;
use crate::auth::Principal;
use crate::history::{FiringFilter, NamespaceFilter};
use crate::service::Consistency;
use crate::service::firing_commands::{RerunOptions, no_such_firing};
use crate::service::write::Caller;

/// List the firings of a schedule.
///
/// Includes skipped times. The newest scheduled time comes first.
#[utoipa::path(
    get, path = "/v1/schedules/{namespace}/{name}/firings", operation_id = "firings_of_schedule", tag = "firings",
    params(
        ("namespace" = String, Path), ("name" = String, Path),
        ("state" = Option<String>, Query, description = "Only in this state."),
        ("worker" = Option<String>, Query, description = "Only with an attempt on this worker, or on a process of this host."),
        ("after" = Option<String>, Query, description = "Only scheduled times after this time."),
        ("before" = Option<String>, Query, description = "Only scheduled times before this time."),
        ("limit" = Option<u32>, Query, minimum = 1, maximum = 1000, description = "The page size. The default is 100."),
        ("page_token" = Option<String>, Query, description = "The `next_page_token` of the previous page."),
        ("consistency" = Option<String>, Query, description = "`linearizable` (default) or `stale`."),
    ),
    responses((status = 200, description = "A page of firings.", body = Page<Firing>)),
)]
pub(crate) async fn list_for_schedule(
    State(app): State<App>,
    SchedulePath(name): SchedulePath,
    mut params: QueryParams,
) -> ApiResult {
    let filter = filter(&mut params)?;
    let consistency = params.finish_read()?;
    schedule_page(&app, name, filter, consistency).await
}

/// List the firings of all schedules.
///
/// Includes skipped times. The newest decision comes first. With `schedule`, the newest scheduled time comes first.
#[utoipa::path(
    get, path = "/v1/firings", operation_id = "list_firings", tag = "firings",
    params(
        ("schedule" = Option<String>, Query, description = "Only this schedule, `namespace/name`."),
        ("namespace" = Option<String>, Query, description = "Only schedules in this namespace."),
        ("state" = Option<String>, Query, description = "Only in this state."),
        ("worker" = Option<String>, Query, description = "Only with an attempt on this worker, or on a process of this host."),
        ("after" = Option<String>, Query, description = "Only scheduled times after this time."),
        ("before" = Option<String>, Query, description = "Only scheduled times before this time."),
        ("limit" = Option<u32>, Query, minimum = 1, maximum = 1000, description = "The page size. The default is 100."),
        ("page_token" = Option<String>, Query, description = "The `next_page_token` of the previous page."),
        ("consistency" = Option<String>, Query, description = "`linearizable` (default) or `stale`."),
    ),
    responses((status = 200, description = "A page of firings.", body = Page<Firing>)),
)]
pub(crate) async fn list(State(app): State<App>, mut params: QueryParams) -> ApiResult {
    let schedule = params.schedule()?;
    let namespaces = params.namespaces()?;
    let filter = filter(&mut params)?;
    let consistency = params.finish_read()?;
    if let Some(schedule) = schedule {
        return schedule_page(&app, schedule, filter, consistency).await;
    }
    let filter = FiringFilter { namespaces, ..filter };
    read_state(&app, consistency, move |service, machine| service.history_store().recent(machine, &filter))
        .await
}

/// Get a firing with its attempts and result.
#[utoipa::path(
    get, path = "/v1/firings/{id}", operation_id = "get_firing", tag = "firings",
    params(
        ("id" = String, Path, description = "The id of the firing: `frg_` and 32 characters."),
        ("consistency" = Option<String>, Query, description = "`linearizable` (default) or `stale`."),
    ),
    responses((status = 200, description = "The firing.", body = Firing)),
)]
pub(crate) async fn get(
    State(app): State<App>,
    Extension(principal): Extension<Principal>,
    Path(id): Path<String>,
    consistency: Consistency,
) -> ApiResult {
    let id = parse_firing_id(&id)?;
    principal.check_firing(&app, id).await?;
    read_state(&app, consistency, move |service, machine| {
        service.history_store().firing(machine, id)?.ok_or_else(|| no_such_firing(id))
    })
    .await
}

/// Show what it takes to run a firing again.
#[utoipa::path(
    get, path = "/v1/firings/{id}/rerun", operation_id = "plan_rerun", tag = "firings",
    params(
        ("id" = String, Path, description = "The id of the firing: `frg_` and 32 characters."),
        ("consistency" = Option<String>, Query, description = "`linearizable` (default) or `stale`."),
    ),
    responses((status = 200, description = "What a re-run would do.", body = RerunPlan)),
)]
pub(crate) async fn plan_rerun(
    State(app): State<App>,
    Extension(principal): Extension<Principal>,
    Path(id): Path<String>,
    consistency: Consistency,
) -> ApiResult {
    let (id, namespaces) = (parse_firing_id(&id)?, principal.namespaces());
    principal.check_firing(&app, id).await?;
    read_state(&app, consistency, move |service, machine| service.rerun_plan(machine, id, &namespaces)).await
}

/// Run a firing again.
///
/// Creates a new firing for the same scheduled time, with the current definition.
///
/// If a schedule in its `after` has not succeeded for the period, the failed firings upstream run instead. The response is
/// the first of them, and this schedule starts after their success.
#[utoipa::path(
    post, path = "/v1/firings/{id}/rerun", operation_id = "rerun_firing", tag = "firings",
    params(
        ("id" = String, Path, description = "The id of the firing: `frg_` and 32 characters."),
    ),
    request_body(content = RerunFiringRequest, description = "All fields are optional."),
    responses((status = 202, description = "The new firing. It has the same scheduled time and a higher `run`.", body = Firing)),
)]
pub(crate) async fn rerun(
    State(app): State<App>,
    Extension(principal): Extension<Principal>,
    Extension(caller): Extension<Caller>,
    Path(id): Path<String>,
    _: NoParams,
    body: Bytes,
) -> ApiResult {
    let id = parse_firing_id(&id)?;
    principal.check_firing(&app, id).await?;
    let RerunFiringRequest { payload, overlap, if_idle, ignore_upstream } =
        read_json(&app, body, read).await?;
    let (overrides, namespaces) = (overrides(payload, overlap), principal.namespaces());
    let fired = app
        .service
        .rerun(&caller, id, RerunOptions { overrides, if_idle, ignore_upstream, namespaces, unstarted: None })
        .await?;
    Ok(json(StatusCode::ACCEPTED, &app.service.decided(&fired)))
}

/// Cancel a firing.
///
/// The firing ends immediately. A later result of its worker or webhook is rejected.
#[utoipa::path(
    post, path = "/v1/firings/{id}/cancel", operation_id = "cancel_firing", tag = "firings",
    params(
        ("id" = String, Path, description = "The id of the firing: `frg_` and 32 characters."),
    ),
    request_body(content = Object, description = "Has no fields. Send `{}` or no body."),
    responses((status = 200, description = "The cancelled firing, without its earlier attempts.", body = Firing)),
)]
pub(crate) async fn cancel(
    State(app): State<App>,
    Extension(principal): Extension<Principal>,
    Extension(caller): Extension<Caller>,
    Path(id): Path<String>,
    _: NoParams,
    body: Bytes,
) -> ApiResult {
    let id = parse_firing_id(&id)?;
    principal.check_firing(&app, id).await?;
    read_json(&app, body, read::<()>).await?;
    ok(&app.service.cancel_firing(&caller, id).await?)
}

pub(crate) fn parse_firing_id(text: &str) -> Result<FiringId, Problem> {
    text.parse()
        .map_err(|_| Problem::not_found(format!("{text:?} is not a firing id, which starts with frg_")))
}

async fn schedule_page(
    app: &App,
    name: ScheduleName,
    filter: FiringFilter,
    consistency: Consistency,
) -> ApiResult {
    read_state(app, consistency, move |service, machine| {
        service.history_store().schedule_firings(machine, find(machine, &name)?, &filter)
    })
    .await
}

fn filter(params: &mut QueryParams) -> Result<FiringFilter, Problem> {
    Ok(FiringFilter {
        state: params.enum_value("state", &STATES)?,
        worker: params.one("worker")?,
        namespaces: NamespaceFilter::default(),
        after: params.instant("after")?,
        before: params.instant("before")?,
        limit: params.limit()?,
        page_token: params.one("page_token")?,
    })
}
