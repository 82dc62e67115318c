//! `/v1/schedules`: manages schedules, with their revisions and watermarks. `/v1/preview`: shows the scheduled times of
//! specs without storing them.

use std::sync::Arc;

use axum::Extension;
use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::IntoResponse;
use campanile_api::as_of::ScheduleAsOf;
use campanile_api::definition::ScheduleDefinition;
use campanile_api::diff::ScheduleDryRun;
use campanile_api::firing::Firing;
use campanile_api::health::Dismissal;
use campanile_api::merge_patch::replacing_payload;
use campanile_api::object_reader::read;
use campanile_api::overview::CONDITIONS;
use campanile_api::page::Page;
use campanile_api::parse_definition;
use campanile_api::payload::JsonBody;
use campanile_api::preview::{DEFAULT_COUNT, MAX_COUNT, Preview, PreviewRequest, UpcomingRuns};
use campanile_api::problem::Problem;
use campanile_api::revision::Revision;
use campanile_api::schedule::Warning;
use campanile_api::schedule::{STATES, Schedule};
use campanile_api::schedule_commands::{LastSuccess, PauseRequest, ResumeRequest, TriggerRequest};
use campanile_api::spec::is_anchored_by_start;
use campanile_api::time::Rfc3339;
use campanile_api::watermark::{SetWatermarkRequest, SetWatermarkResponse};
use campanile_core::model::definition::ScheduleName;

use super::App;
use super::body::{read_body, read_json};
use super::extract::{SchedulePath, precondition, trace_context};
use super::query::{NoParams, PageParams, QueryParams};
use super::response::{self, ApiResult, json, ok, read_state, search_ledger, with_etag};
use crate::auth::Principal;
use crate::reports::as_of::AsOf;
use crate::reports::schedule_lookup::{
    ScheduleFilter, ScheduleOrder, TARGETS, TextSearch, schedule_not_found,
};
use crate::service::Consistency;
use crate::service::schedule_view::{Detail, add_recent, dependents};
use crate::service::schedules::WrittenSchedule;
use crate::service::write::Caller;

/// List schedules with their status.
#[utoipa::path(
    get, path = "/v1/schedules", operation_id = "list_schedules", tag = "schedules",
    params(
        ("namespace" = Option<String>, Query, description = "Only schedules in this namespace."),
        ("label" = Option<Vec<String>>, Query, description = "Only with this label: `key=value` or `key`. Can be repeated."),
        ("state" = Option<String>, Query, description = "`active`, `paused`, `errored` or `finished`."),
        ("status" = Option<String>, Query, description = "A health: `unhealthy`, `held` or `healthy`. Or `failing`, `late`, `running`, `paused`, `waiting` or `missing`. Cannot be combined \
            with `as_of`."),
        ("target" = Option<String>, Query, description = "`webhook`, `queue`, `command`, `ping` or `backup`."),
        ("q" = Option<String>, Query, description = "Part of a name, description, label or time zone, in any case. At most 256 characters."),
        ("recent" = Option<bool>, Query, description = "`true` adds the last results, as `status.recent`."),
        ("sort" = Option<String>, Query, description = "`name` (default), or `next` for those with a next scheduled time."),
        ("limit" = Option<u32>, Query, minimum = 1, maximum = 1000, description = "The page size. The default is 100."),
        ("page_token" = Option<String>, Query, description = "The `next_page_token` of the previous page."),
        ("as_of" = Option<String>, Query, description = "Returns the schedules as they were at this time or log \
            index, ordered by creation. Cannot be combined with `sort`."),
        ("consistency" = Option<String>, Query, description = "`linearizable` (default) or `stale`."),
    ),
    responses(
        (status = 200, description = "A page of schedules.", body = ListAnswer),
        (status = 410, description = "`watch_expired`: retention has deleted the records of that time."),
    ),
)]
pub(crate) async fn list(
    State(app): State<App>,
    Extension(user): Extension<Principal>,
    mut params: QueryParams,
) -> ApiResult {
    let sort = params.enum_value("sort", &["name", "next"])?;
    let status = params.enum_value("status", &CONDITIONS.map(|(name, _)| name))?;
    let status = status.and_then(|given| CONDITIONS.into_iter().find(|(name, _)| *name == given));
    let status = status.map(|(_, condition)| condition);
    let sorted = sort.is_some();
    let filter = ScheduleFilter {
        namespaces: params.namespaces()?,
        labels: params.labels(),
        state: params.enum_value("state", &STATES)?.map(str::to_owned),
        status,
        target: params.enum_value("target", &TARGETS)?,
        q: params.one("q")?.map(|text| TextSearch::new(&text)).transpose()?,
        sort: if sort == Some("next") { ScheduleOrder::Next } else { ScheduleOrder::Name },
        limit: params.limit()?,
        page_token: params.one("page_token")?,
    };
    let (consistency, as_of) = (params.consistency()?, as_of(&mut params)?);
    let recent = params.flag("recent")?;
    params.reject_unknown()?;
    let Some(as_of) = as_of else {
        return read_state(&app, consistency, move |service, machine| {
            let mut page = service.list(machine, &filter)?;
            page.items.iter_mut().filter(|_| recent).for_each(|shown| add_recent(machine, shown));
            Ok(user.redacted(page))
        })
        .await;
    };
    if sorted {
        return Err(Problem::bad_request("a list with as_of is ordered by creation: leave sort out").into());
    }
    if status.is_some() {
        return Err(Problem::bad_request("a list with as_of has no status: leave status out").into());
    }
    search_ledger(&app, consistency, move |service, machine| {
        Ok(user.redacted(service.reports().list_as_of(machine, &filter, as_of)?))
    })
    .await
}

/// The response to a list of schedules.
#[derive(serde::Serialize, utoipa::ToSchema)]
#[serde(untagged)]
#[expect(dead_code, reason = "only the schema of two possible responses")]
pub(crate) enum ListAnswer {
    /// The current schedules.
    Schedules(Page<Schedule>),
    /// With `as_of`: the schedules at that time.
    AsOf(Page<ScheduleAsOf>),
}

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
    Extension(user): Extension<Principal>,
    SchedulePath(name): SchedulePath,
    mut params: QueryParams,
) -> ApiResult {
    let (consistency, as_of) = (params.consistency()?, as_of(&mut params)?);
    let recent = params.flag("recent")?;
    params.reject_unknown()?;
    if let Some(as_of) = as_of {
        return search_ledger(&app, consistency, move |service, machine| {
            Ok(user.redacted(service.reports().schedule_as_of(machine, &name, as_of)?))
        })
        .await;
    }
    let machine = app.service.replica.read(consistency).await?;
    let response = app.service.run_short_read(move |service| {
        let schedule = machine.named(&name).ok_or_else(|| schedule_not_found(&name))?;
        let mut shown = service.view(&machine, schedule, Detail::Full);
        shown.status.dependents = dependents(&machine, schedule, |namespace| user.access.covers(namespace));
        if recent {
            add_recent(&machine, &mut shown);
        }
        Ok(with_etag(json(StatusCode::OK, &user.redacted(shown)), schedule.updated_index))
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
    Extension(user): Extension<Principal>,
    Extension(caller): Extension<Caller>,
    SchedulePath(name): SchedulePath,
    mut params: QueryParams,
    headers: HeaderMap,
    body: Bytes,
) -> ApiResult {
    let (dry_run, namespaces) = (params.flag("dry_run")?, params.visible_namespaces());
    params.reject_unknown()?;
    let condition = precondition(&headers)?;
    let schedule_name = name.clone();
    let read = read_json(&app, body, move |body| {
        Ok((parse_definition::read(body, &schedule_name)?, is_anchored_by_start(&body.value)))
    });
    let (mut definition, is_anchored_by_start) = read.await.map_err(|mut problem| {
        for error in problem.errors.iter_mut().filter(|error| error.pointer == "/formerly") {
            error.hint = "only a set renames a schedule: send this one to POST /v1/apply".into();
        }
        problem
    })?;
    let warnings = app.service.prepare_put(&name, &mut definition, is_anchored_by_start).await?;
    if dry_run {
        let mut preview = app.service.dry_run_put(name, condition, definition, namespaces).await?;
        preview.warnings.extend(warnings);
        return ok(&preview);
    }
    let written = app.service.put(&caller, name.clone(), condition, definition, &namespaces).await?;
    written_response(&app, &user, &name, written, warnings).await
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
    Extension(user): Extension<Principal>,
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
    let (condition, namespaces) = (precondition(&headers)?, user.namespaces());
    let written = app.service.patch(&caller, name.clone(), condition, Arc::new(change), &namespaces).await?;
    written_response(&app, &user, &name, written, Vec::new()).await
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
    Extension(user): Extension<Principal>,
    Extension(caller): Extension<Caller>,
    SchedulePath(name): SchedulePath,
    _: NoParams,
    body: Bytes,
) -> ApiResult {
    let pause: PauseRequest = read_json(&app, body, read).await?;
    let written = app.service.pause(&caller, name.clone(), pause.into()).await?;
    written_response(&app, &user, &name, written, Vec::new()).await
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

/// Set or clear the last success of a schedule.
///
/// An incremental job continues from this time, which `status.succeeded_for` shows. It is refused while a run is in progress.
#[utoipa::path(
    put, path = "/v1/schedules/{namespace}/{name}/last_success", operation_id = "set_last_success", tag = "schedules",
    params(
        ("namespace" = String, Path), ("name" = String, Path),
    ),
    request_body = LastSuccess,
    responses((status = 200, description = "The value that was set.", body = LastSuccess)),
)]
pub(crate) async fn set_last_success(
    State(app): State<App>,
    Extension(caller): Extension<Caller>,
    SchedulePath(name): SchedulePath,
    _: NoParams,
    body: Bytes,
) -> ApiResult {
    let wanted: LastSuccess = read_json(&app, body, read).await?;
    app.service.set_last_success(&caller, name, wanted.at.map(|at| at.0)).await?;
    ok(&wanted)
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
    Extension(user): Extension<Principal>,
    Extension(caller): Extension<Caller>,
    SchedulePath(name): SchedulePath,
    _: NoParams,
    body: Bytes,
) -> ApiResult {
    let resume: ResumeRequest = read_json(&app, body, read).await?;
    let written = app.service.resume(&caller, name.clone(), resume.start()).await?;
    written_response(&app, &user, &name, written, Vec::new()).await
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
    let request = read_json(&app, body, read).await?;
    let fired = app.service.trigger(&caller, name, request, trace_context(&headers)).await?;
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
    user: &Principal,
    name: &ScheduleName,
    WrittenSchedule { written, schedule }: WrittenSchedule,
    warnings: Vec<Warning>,
) -> ApiResult {
    let index = schedule.as_ref().map_or(written.updated_index, |schedule| schedule.updated_index);
    let shown = match schedule {
        Some(schedule) => app.service.show_written(schedule).await,
        None => None,
    };
    Ok(match shown {
        Some(mut shown) => {
            shown.status.warnings.get_or_insert_default().extend(warnings);
            response::put(written.change, &user.redacted(shown), index)
        }
        None => {
            let (uid, revision) = (written.uid.to_string(), written.revision.0);
            let known = serde_json::json!({
                "namespace": name.namespace(), "name": name.name(), "uid": uid, "revision": revision, "warnings": warnings,
            });
            response::put(written.change, &known, index)
        }
    })
}

/// Returns the uid of a schedule.
pub(crate) fn find(
    machine: &campanile_core::machine::Machine,
    name: &ScheduleName,
) -> Result<campanile_core::primitives::id::ScheduleUid, Problem> {
    machine.named(name).map(|schedule| schedule.uid).ok_or_else(|| schedule_not_found(name))
}

/// List the revisions of a schedule, newest first.
///
/// Returns the definitions since the schedule was created, as far as retention has kept them.
#[utoipa::path(
    get, path = "/v1/schedules/{namespace}/{name}/revisions", operation_id = "revisions_of_schedule", tag = "schedules",
    params(
        ("namespace" = String, Path), ("name" = String, Path),
        PageParams,
        ("consistency" = Option<String>, Query, description = "`linearizable` (default) or `stale`."),
    ),
    responses((status = 200, description = "A page of revisions.", body = Page<Revision>)),
)]
pub(crate) async fn revisions(
    State(app): State<App>,
    Extension(user): Extension<Principal>,
    SchedulePath(name): SchedulePath,
    mut params: QueryParams,
) -> ApiResult {
    let PageParams { limit, page_token } = params.page()?;
    let consistency = params.finish_read()?;
    read_state(&app, consistency, move |service, machine| {
        let schedule = machine.named(&name).ok_or_else(|| schedule_not_found(&name))?;
        Ok(user.redacted(service.history_store().revisions(schedule, limit, page_token.as_deref())?))
    })
    .await
}

/// Set the watermark of a schedule.
///
/// A time before the watermark runs past scheduled times again. A time in the future skips all scheduled times up to
/// it.
#[utoipa::path(
    post, path = "/v1/schedules/{namespace}/{name}/watermark", operation_id = "set_watermark", tag = "schedules",
    params(
        ("namespace" = String, Path), ("name" = String, Path),
    ),
    request_body = SetWatermarkRequest,
    responses((status = 200, description = "The change. With `dry_run`, the change that would be made.",
        body = SetWatermarkResponse)),
)]
pub(crate) async fn set_watermark(
    State(app): State<App>,
    Extension(caller): Extension<Caller>,
    SchedulePath(name): SchedulePath,
    _: NoParams,
    body: Bytes,
) -> ApiResult {
    let SetWatermarkRequest { to: Rfc3339(to), dry_run } = read_json(&app, body, read).await?;
    if dry_run {
        app.service.replica.read(Consistency::Linearizable).await?;
        return ok(&app.service.dry_run_watermark(name, to).await?);
    }
    ok(&app.service.set_watermark(&caller, name, to).await?)
}

/// Preview the scheduled times of specs.
#[utoipa::path(
    post, path = "/v1/preview", operation_id = "preview", tag = "schedules",
    request_body = PreviewRequest,
    responses((status = 200, description = "The specs in plain English, their next scheduled times, and warnings.",
        body = Preview)),
)]
pub(crate) async fn preview(
    State(app): State<App>,
    Extension(user): Extension<Principal>,
    _: NoParams,
    body: Body,
) -> ApiResult {
    let body = read_body(body).await?;
    let response = app.service.run_blocking(move |service| {
        let query = read(&JsonBody::parse(&body)?)?;
        service.preview(&service.cluster_handle().state(), &user.namespaces(), &query)
    });
    ok(&response.await?)
}
