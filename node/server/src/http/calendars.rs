//! `/v1/calendars`: lists of excluded dates and times that schedules share.

use axum::Extension;
use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::IntoResponse;
use campanile_api::calendar::{
    Calendar, CalendarDryRun, CalendarNotes, CalendarRequest, CalendarSummary, check_name, read_calendar,
};
use campanile_api::page::Page;
use campanile_api::problem::Problem;

use super::App;
use super::extract::{precondition, single_header};
use super::query::{NoParams, PageParams, QueryParams};
use super::response::{self, ApiResult, json, ok, read_state, with_etag};
use crate::auth::Principal;
use crate::service::Consistency;
use crate::service::calendars::no_such_calendar;
use crate::service::write::Caller;

/// List calendars.
#[utoipa::path(
    get, path = "/v1/calendars", operation_id = "list_calendars", tag = "calendars",
    params(
        PageParams,
        ("consistency" = Option<String>, Query, description = "`linearizable` (default) or `stale`."),
    ),
    responses((status = 200, description = "A page of calendars, without their dates and spans.", body = Page<CalendarSummary>)),
)]
pub(crate) async fn list(State(app): State<App>, mut params: QueryParams) -> ApiResult {
    let PageParams { limit, page_token } = params.page()?;
    let visible = params.visible_namespaces();
    let consistency = params.finish_read()?;
    read_state(&app, consistency, move |service, machine| {
        service.calendars(machine, &visible, limit, page_token.as_deref())
    })
    .await
}

/// Get a calendar.
#[utoipa::path(
    get, path = "/v1/calendars/{name}", operation_id = "get_calendar", tag = "calendars",
    params(
        ("name" = String, Path),
        ("consistency" = Option<String>, Query, description = "`linearizable` (default) or `stale`."),
    ),
    responses((status = 200, description = "The calendar. Its `ETag` is the log index of the last change.", body = Calendar)),
)]
pub(crate) async fn get(
    State(app): State<App>,
    Extension(user): Extension<Principal>,
    Path(name): Path<String>,
    consistency: Consistency,
) -> ApiResult {
    let machine = app.service.replica.read(consistency).await?;
    let named = machine.calendar(&name).filter(|_| user.namespaces().sees_calendar(&machine, &name));
    let named = named.ok_or_else(|| no_such_calendar(&name))?;
    let shown = Calendar::of(&name, named, machine.calendar_users(&name), CalendarNotes::default());
    Ok(with_etag(json(StatusCode::OK, &shown), named.updated_index))
}

/// Create or replace a calendar.
///
/// Scheduled times that are already decided do not change.
#[utoipa::path(
    put, path = "/v1/calendars/{name}", operation_id = "put_calendar", tag = "calendars",
    params(
        ("name" = String, Path),
        ("dry_run" = Option<bool>, Query, description = "`true` returns the scheduled times that would change \
            (`CalendarDryRun`), without storing the calendar."),
        ("If-Match" = Option<String>, Header, description = "Succeeds only if this is the current `ETag`."),
        ("If-None-Match" = Option<String>, Header, description = "`*`: succeeds only if the resource does not exist."),
    ),
    request_body(
        content((CalendarRequest = "application/json"), (String = "text/calendar")),
        description = "Read-only fields of responses are accepted and ignored.",
    ),
    responses(
        (status = 200, description = "Replaced or unchanged.", body = CalendarAnswer),
        (status = 201, description = "Created.", body = Calendar),
    ),
)]
pub(crate) async fn put(
    State(app): State<App>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
    mut params: QueryParams,
    headers: HeaderMap,
    body: Bytes,
) -> ApiResult {
    let (dry_run, visible) = (params.flag("dry_run")?, params.visible_namespaces());
    params.reject_unknown()?;
    check_name(&name)?;
    let condition = precondition(&headers)?;
    let is_ical = is_ical(&headers)?;
    let (calendar, notes) = app
        .service
        .run_blocking_for_write(move |service| read_calendar(&body, is_ical, service.now()))
        .await?;
    if dry_run {
        return ok(&app.service.dry_run_put_calendar(name, condition, calendar, notes, visible).await?);
    }
    let written = app.service.put_calendar(&caller, &name, condition, (calendar, notes)).await?;
    Ok(response::written(&name, &written))
}

/// The response to a `PUT` of a calendar.
#[derive(serde::Serialize, utoipa::ToSchema)]
#[serde(untagged)]
#[expect(dead_code, reason = "only the schema of two possible responses")]
pub(crate) enum CalendarAnswer {
    /// The stored calendar.
    Calendar(Calendar),
    /// With `dry_run=true`: the scheduled times that would change.
    DryRun(CalendarDryRun),
}

/// Delete a calendar.
///
/// Fails if a schedule uses the calendar. Succeeds if the calendar does not exist.
#[utoipa::path(
    delete, path = "/v1/calendars/{name}", operation_id = "delete_calendar", tag = "calendars",
    params(
        ("name" = String, Path),
        ("If-Match" = Option<String>, Header, description = "Succeeds only if this is the current `ETag`."),
    ),
    responses((status = 204, description = "The calendar does not exist.")),
)]
pub(crate) async fn delete(
    State(app): State<App>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
    Extension(principal): Extension<Principal>,
    _: NoParams,
    headers: HeaderMap,
) -> ApiResult {
    app.service.delete_calendar(&caller, &name, precondition(&headers)?, principal.namespaces()).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

fn is_ical(headers: &HeaderMap) -> Result<bool, Problem> {
    let media = single_header(headers, &header::CONTENT_TYPE)?.unwrap_or_default();
    let media = media.split(';').next().unwrap_or_default().trim();
    Ok(media.eq_ignore_ascii_case("text/calendar"))
}
