//! `/v1/schedules`: manages schedules.

pub(crate) mod list;

use std::sync::Arc;

use axum::Extension;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::IntoResponse;
use campanile_core::definition::ScheduleName;

use super::App;
use super::body::read_json;
use super::preconditions::{SchedulePath, precondition, trace_context};
use super::query::{NoParams, QueryParams};
use super::response::{self, ApiResult, json, ok, search_ledger, with_etag};
use crate::auth::Principal;
use crate::reports::as_of::AsOf;
use crate::schedule_lookup::schedule_not_found;
use crate::service::schedule_view::{Detail, add_recent};
use crate::service::schedules::WrittenSchedule;
use crate::service::write::Caller;
use campanile_api::as_of::ScheduleAsOf;
use campanile_api::definition::ScheduleDefinition;
use campanile_api::diff::ScheduleDryRun;
use campanile_api::firing::Firing;
use campanile_api::health::Dismissal;
use campanile_api::merge_patch::replacing_payload;
use campanile_api::object_reader::read;
use campanile_api::parse_definition;
use campanile_api::payload::JsonBody;
use campanile_api::preview::{DEFAULT_COUNT, MAX_COUNT, UpcomingRuns};
use campanile_api::problem::Problem;
use campanile_api::schedule::Schedule;
use campanile_api::schedule_commands::{PauseRequest, ResumeRequest, TriggerRequest};

/// Reads the parameter `as_of`.
fn as_of(params: &mut QueryParams) -> Result<Option<AsOf>, Problem> {
    params.one("as_of")?.map(|text| AsOf::read(&text)).transpose()
}

/// Get a schedule with its status.
#[utoipa::path(
    get, path = "/v1/schedules/{namespace}/{name}", operation_id = "get_schedule", tag = "schedules",
    params(
        ("namespace" = String, Path), ("name" = String, Path),
        ("recent" = Option<bool>, Query, description = "`true` adds the last results, as `status.recent`."),
        ("as_of" = Option<String>, Query, description = "The schedule at this time or log index, by its name at that time."),
        ("consistency" = Option<String>, Query, description = "`linearizable` (default) or `stale`."),
    ),
    responses(
        (status = 200, description = "The schedule. Its `ETag` is the log index of the last change. With `as_of`, \
            there is no `ETag`.", body = GetAnswer),
        (status = 410, description = "`watch_expired`: retention has deleted the records of that time."),
    ),
)]
pub(crate) async fn get(
    State(app): State<App>,
    SchedulePath(name): SchedulePath,
    mut params: QueryParams,
) -> ApiResult {
    let (consistency, as_of) = (params.consistency()?, as_of(&mut params)?);
    let recent = params.flag("recent")?;
    params.reject_unknown()?;
    if let Some(as_of) = as_of {
        return search_ledger(&app, consistency, move |service, machine| {
            service.reports().schedule_as_of(machine, &name, as_of)
        })
        .await;
    }
    let machine = app.service.replica.read(consistency).await?;
    let response = app.service.run_short_read(move |service| {
        let schedule = machine.named(&name).ok_or_else(|| schedule_not_found(&name))?;
        let mut shown = service.view(&machine, schedule, Detail::Full);
        if recent {
            add_recent(&machine, &mut shown);
        }
        Ok(with_etag(json(StatusCode::OK, &shown), schedule.updated_index))
    });
    Ok(response.await?)
}

/// Create or replace a schedule.
#[utoipa::path(
    put, path = "/v1/schedules/{namespace}/{name}", operation_id = "put_schedule", tag = "schedules",
    params(
        ("namespace" = String, Path), ("name" = String, Path),
        ("dry_run" = Option<bool>, Query, description = "`true` returns the changes (`ScheduleDryRun`) without storing them."),
        ("If-Match" = Option<String>, Header, description = "Succeeds only if this is the current `ETag`."),
        ("If-None-Match" = Option<String>, Header, description = "`*`: succeeds only if the resource does not exist."),
    ),
    request_body(content = ScheduleDefinition, description = "Read-only fields of responses are accepted and ignored."),
    responses(
        (status = 200, description = "Replaced or unchanged.", body = PutAnswer),
        (status = 201, description = "Created.", body = Schedule),
    ),
)]
pub(crate) async fn put(
    State(app): State<App>,
    Extension(caller): Extension<Caller>,
    SchedulePath(name): SchedulePath,
    mut params: QueryParams,
    headers: HeaderMap,
    body: Bytes,
) -> ApiResult {
    let (dry_run, namespaces) = (params.flag("dry_run")?, params.visible_namespaces());
    params.reject_unknown()?;
    let condition = precondition(&headers)?;
    let of = name.clone();
    let definition = read_json(&app, body, move |body| parse_definition::read(body, &of)).await?;
    if dry_run {
        return ok(&app.service.dry_run_put(name, condition, definition, namespaces).await?);
    }
    let written = app.service.put(&caller, name.clone(), condition, definition, &namespaces).await?;
    written_response(&app, &name, written).await
}

/// The response to a `GET` of a schedule.
#[derive(serde::Serialize, utoipa::ToSchema)]
#[serde(untagged)]
#[expect(dead_code, reason = "only the schema of two possible responses")]
pub(crate) enum GetAnswer {
    /// The current schedule.
    Schedule(Box<Schedule>),
    /// With `as_of`: the schedule at that time.
    AsOf(Box<ScheduleAsOf>),
}

/// The response to a `PUT` of a schedule.
#[derive(serde::Serialize, utoipa::ToSchema)]
#[serde(untagged)]
#[expect(dead_code, reason = "only the schema of two possible responses")]
pub(crate) enum PutAnswer {
    /// The stored schedule.
    Schedule(Box<Schedule>),
    /// With `dry_run=true`: the changes that would be made.
    DryRun(ScheduleDryRun),
}

/// Change some fields of a schedule.
///
/// The body is a JSON merge patch (RFC 7396): `null` restores a default, and omitted fields do not change.
#[utoipa::path(
    patch, path = "/v1/schedules/{namespace}/{name}", operation_id = "patch_schedule", tag = "schedules",
    params(
        ("namespace" = String, Path), ("name" = String, Path),
        ("payload" = Option<String>, Query, description = "`merge` (default), or `replace` to replace the whole payload."),
        ("If-Match" = Option<String>, Header, description = "Succeeds only if this is the current `ETag`."),
    ),
    request_body(content((serde_json::Value = "application/merge-patch+json"), (serde_json::Value = "application/json"))),
    responses((status = 200, description = "The changed schedule.", body = Schedule)),
)]
pub(crate) async fn patch(
    State(app): State<App>,
    Extension(principal): Extension<Principal>,
    Extension(caller): Extension<Caller>,
    SchedulePath(name): SchedulePath,
    mut params: QueryParams,
    headers: HeaderMap,
    body: Bytes,
) -> ApiResult {
    let replaces = params.enum_value("payload", &["merge", "replace"])? == Some("replace");
    params.reject_unknown()?;
    let change = app.service.run_blocking_for_write(move |_| JsonBody::parse(&body)).await?;
    let change = if replaces { replacing_payload(change) } else { change };
    let (condition, namespaces) = (precondition(&headers)?, principal.namespaces());
    let written = app.service.patch(&caller, name.clone(), condition, Arc::new(change), &namespaces).await?;
    written_response(&app, &name, written).await
}

/// Delete a schedule.
///
/// Firings that have not started are cancelled. Succeeds if the schedule does not exist.
#[utoipa::path(
    delete, path = "/v1/schedules/{namespace}/{name}", operation_id = "delete_schedule", tag = "schedules",
    params(
        ("namespace" = String, Path), ("name" = String, Path),
        ("If-Match" = Option<String>, Header, description = "Succeeds only if this is the current `ETag`."),
    ),
    responses((status = 204, description = "The schedule does not exist.")),
)]
pub(crate) async fn delete(
    State(app): State<App>,
    Extension(caller): Extension<Caller>,
    SchedulePath(name): SchedulePath,
    _: NoParams,
    headers: HeaderMap,
) -> ApiResult {
    app.service.delete(&caller, name, precondition(&headers)?).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// Pause a schedule.
#[utoipa::path(
    post, path = "/v1/schedules/{namespace}/{name}/pause", operation_id = "pause_schedule", tag = "schedules",
    params(
        ("namespace" = String, Path), ("name" = String, Path),
    ),
    request_body(content = PauseRequest, description = "All fields are optional."),
    responses((status = 200, description = "The paused schedule.", body = Schedule)),
)]
pub(crate) async fn pause(
    State(app): State<App>,
    Extension(caller): Extension<Caller>,
    SchedulePath(name): SchedulePath,
    _: NoParams,
    body: Bytes,
) -> ApiResult {
    let pause: PauseRequest = read_json(&app, body, read).await?;
    let written = app.service.pause(&caller, name.clone(), pause.into()).await?;
    written_response(&app, &name, written).await
}

/// Dismiss the failure of a schedule.
///
/// For work that was done in another way. The schedule forgets its failures and its lost work, and is healthy until the next
/// of them. Its dead letters stay.
#[utoipa::path(
    post, path = "/v1/schedules/{namespace}/{name}/dismiss", operation_id = "dismiss_failure", tag = "schedules",
    params(
        ("namespace" = String, Path), ("name" = String, Path),
    ),
    responses((status = 200, description = "Whether there was a failure.", body = Dismissal)),
)]
pub(crate) async fn dismiss(
    State(app): State<App>,
    Extension(caller): Extension<Caller>,
    SchedulePath(name): SchedulePath,
    _: NoParams,
) -> ApiResult {
    ok(&Dismissal { dismissed: app.service.dismiss(&caller, name).await? })
}

/// Resume a paused schedule.
#[utoipa::path(
    post, path = "/v1/schedules/{namespace}/{name}/resume", operation_id = "resume_schedule", tag = "schedules",
    params(
        ("namespace" = String, Path), ("name" = String, Path),
    ),
    request_body(content = ResumeRequest, description = "All fields are optional."),
    responses((status = 200, description = "The resumed schedule.", body = Schedule)),
)]
pub(crate) async fn resume(
    State(app): State<App>,
    Extension(caller): Extension<Caller>,
    SchedulePath(name): SchedulePath,
    _: NoParams,
    body: Bytes,
) -> ApiResult {
    let resume: ResumeRequest = read_json(&app, body, read).await?;
    let written = app.service.resume(&caller, name.clone(), resume.start()).await?;
    written_response(&app, &name, written).await
}

/// Run a schedule once, now.
///
/// With `scheduled_at`, the firing gets that past time as its scheduled time.
#[utoipa::path(
    post, path = "/v1/schedules/{namespace}/{name}/trigger", operation_id = "trigger_schedule", tag = "schedules",
    params(
        ("namespace" = String, Path), ("name" = String, Path),
        ("traceparent" = Option<String>, Header, description = "The W3C trace context that the firing continues."),
    ),
    request_body(content = TriggerRequest, description = "All fields are optional."),
    responses((status = 202, description = "The new firing.", body = Firing)),
)]
pub(crate) async fn trigger(
    State(app): State<App>,
    Extension(caller): Extension<Caller>,
    SchedulePath(name): SchedulePath,
    _: NoParams,
    headers: HeaderMap,
    body: Bytes,
) -> ApiResult {
    let order = read_json(&app, body, read).await?;
    let fired = app.service.trigger(&caller, name, order, trace_context(&headers)).await?;
    Ok(json(StatusCode::ACCEPTED, &app.service.decided(&fired)))
}

/// List the next scheduled times of a schedule.
///
/// Also works for paused and errored schedules.
#[utoipa::path(
    get, path = "/v1/schedules/{namespace}/{name}/next", operation_id = "next_of_schedule", tag = "schedules",
    params(
        ("namespace" = String, Path), ("name" = String, Path),
        ("count" = Option<u32>, Query, minimum = 1, maximum = 1000, description = "The number of times. The default is 10."),
        ("after" = Option<String>, Query, description = "Only scheduled times after this time. The default is now."),
        ("consistency" = Option<String>, Query, description = "`linearizable` (default) or `stale`."),
    ),
    responses((status = 200, description = "The next scheduled times.", body = UpcomingRuns)),
)]
pub(crate) async fn next(
    State(app): State<App>,
    SchedulePath(name): SchedulePath,
    mut params: QueryParams,
) -> ApiResult {
    let count = params.number("count", 1, MAX_COUNT)?.unwrap_or(DEFAULT_COUNT);
    let after = params.instant("after")?;
    let consistency = params.finish_read()?;
    let machine = app.service.replica.read(consistency).await?;
    let next = app.service.run_blocking(move |service| {
        let schedule = machine.named(&name).ok_or_else(|| schedule_not_found(&name))?;
        let after = after.unwrap_or_else(|| service.now());
        service.next(&machine, schedule, after, count)
    });
    ok(&next.await?)
}

/// Returns the response to a successful write, with its entity tag. If the schedule was deleted since or cannot be
/// shown, the response contains only its identity.
async fn written_response(
    app: &App,
    name: &ScheduleName,
    WrittenSchedule { written, schedule }: WrittenSchedule,
) -> ApiResult {
    let index = schedule.as_ref().map_or(written.updated_index, |schedule| schedule.updated_index);
    let shown = match schedule {
        Some(schedule) => app.service.show_written(schedule).await,
        None => None,
    };
    Ok(match shown {
        Some(shown) => response::put(written.change, &shown, index),
        None => {
            let (uid, revision) = (written.uid.to_string(), written.revision.0);
            let known = serde_json::json!({
                "namespace": name.namespace(), "name": name.name(), "uid": uid, "revision": revision,
            });
            response::put(written.change, &known, index)
        }
    })
}

/// Returns the uid of a schedule.
pub(crate) fn find(
    machine: &campanile_core::machine::Machine,
    name: &ScheduleName,
) -> Result<campanile_core::id::ScheduleUid, Problem> {
    machine.named(name).map(|schedule| schedule.uid).ok_or_else(|| schedule_not_found(name))
}
