//! `/v1/schedules/{namespace}/{name}/timers`: delayed triggers of a schedule.

use std::sync::Arc;

use axum::Extension;
use axum::body::{Body, Bytes, to_bytes};
use axum::extract::{FromRequestParts, Path, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode};
use axum::response::IntoResponse;
use campanile_api::page::Page;
use campanile_api::problem::{Code, Problem};
use campanile_api::timer::FoundTimers;
use campanile_api::timer::{
    Timer, TimerBatch, TimerBatchResult, TimerExplanation, TimerRequest, key_error, read_batch, read_timer,
};
use campanile_core::machine::command::{Precondition, TimerChange};
use campanile_core::model::definition::ScheduleName;

use super::App;
use super::body::{SET_LIMIT, parse_short_or_blocking, read_json};
use super::extract::{SchedulePath, precondition, schedule_name, trace_context};
use super::query::{NoParams, QueryParams};
use super::response::{ApiError, ApiResult, json, ok, read_state, search_ledger};
use crate::service::Consistency;
use crate::service::timers::{self, TimerSelection};
use crate::service::write::Caller;

/// The schedule and the key in a path.
#[derive(Debug)]
pub(crate) struct TimerPath(ScheduleName, String);

impl<S: Send + Sync> FromRequestParts<S> for TimerPath {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, ApiError> {
        let Path((namespace, name, key)) = Path::<(String, String, String)>::from_request_parts(parts, state)
            .await
            .map_err(|error| Problem::bad_request(format!("the path cannot be read: {error}")))?;
        match key_error(&key) {
            Some(why) => {
                Err(Problem::bad_request(format!("{why}: use an id, or a hash of a longer text")).into())
            }
            None => Ok(Self(schedule_name(&namespace, &name)?, key)),
        }
    }
}

/// Set or move a timer.
///
/// The timer triggers the schedule once, at its time, however late the cluster is. A timer that waits under the same key is
/// replaced.
#[utoipa::path(
    put, path = "/v1/schedules/{namespace}/{name}/timers/{key}", operation_id = "put_timer", tag = "timers",
    params(
        ("namespace" = String, Path), ("name" = String, Path),
        ("key" = String, Path, description = "Any text of 1 to 256 bytes, percent-encoded."),
        ("If-None-Match" = Option<String>, Header, description = "`*`: a timer that waits under this key stays as it is."),
        ("traceparent" = Option<String>, Header, description = "The W3C trace context that the firing continues."),
    ),
    request_body = TimerRequest,
    responses(
        (status = 200, description = "Moved.", body = Timer),
        (status = 201, description = "Created.", body = Timer),
        (status = 409, description = "`already_exists` with `If-None-Match`, or `too_many_timers`."),
    ),
)]
pub(crate) async fn put(
    State(app): State<App>,
    Extension(caller): Extension<Caller>,
    TimerPath(name, key): TimerPath,
    _: NoParams,
    headers: HeaderMap,
    body: Bytes,
) -> ApiResult {
    let if_absent = match precondition(&headers)? {
        Precondition::Unchanged(_) => return Err(no_tags().into()),
        condition => condition == Precondition::Absent,
    };
    let mut set = read_json(&app, body, move |body| read_timer(body, if_absent)).await?;
    set.trace.0 = trace_context(&headers);
    let changes = Arc::from([TimerChange { key: key.as_str().into(), set: Some(set.clone()) }]);
    let changed = app.service.change_timers(&caller, name, &changes).await?;
    let status = match (changed.existed(0), if_absent) {
        (true, true) => {
            let detail = format!("the timer {key:?} already waits, and the request has If-None-Match: *");
            return Err(Problem::new(Code::AlreadyExists, detail).into());
        }
        (true, false) => StatusCode::OK,
        (false, _) => StatusCode::CREATED,
    };
    Ok(json(status, &Timer::from(set.timer(&key, changed.at))))
}

/// Get a timer that waits.
#[utoipa::path(
    get, path = "/v1/schedules/{namespace}/{name}/timers/{key}", operation_id = "get_timer", tag = "timers",
    params(
        ("namespace" = String, Path), ("name" = String, Path), ("key" = String, Path),
        ("consistency" = Option<String>, Query, description = "`linearizable` (default) or `stale`."),
    ),
    responses(
        (status = 200, description = "The timer.", body = Timer),
        (status = 404, description = "It has fired, was cancelled or was never set."),
    ),
)]
pub(crate) async fn get(
    State(app): State<App>,
    TimerPath(name, key): TimerPath,
    consistency: Consistency,
) -> ApiResult {
    ok(&timers::timer(&*app.service.replica.read(consistency).await?, &name, &key)?)
}

/// Cancel a timer.
#[utoipa::path(
    delete, path = "/v1/schedules/{namespace}/{name}/timers/{key}", operation_id = "cancel_timer", tag = "timers",
    params(("namespace" = String, Path), ("name" = String, Path), ("key" = String, Path)),
    responses(
        (status = 204, description = "The timer waited, and will not fire."),
        (status = 404, description = "It has fired, was cancelled or was never set."),
    ),
)]
pub(crate) async fn cancel(
    State(app): State<App>,
    Extension(caller): Extension<Caller>,
    TimerPath(name, key): TimerPath,
    _: NoParams,
    headers: HeaderMap,
) -> ApiResult {
    if precondition(&headers)? != Precondition::None {
        return Err(no_tags().into());
    }
    let changes = Arc::from([TimerChange { key: key.as_str().into(), set: None }]);
    match app.service.change_timers(&caller, name.clone(), &changes).await?.existed(0) {
        true => Ok(StatusCode::NO_CONTENT.into_response()),
        false => Err(timers::no_such_timer(&name, &key).into()),
    }
}

fn no_tags() -> Problem {
    Problem::bad_request("a timer has no ETag: only a PUT can have a condition, If-None-Match: *")
}

/// Set and cancel many timers.
///
/// Either all changes succeed or none, also if a node fails meanwhile. The body has at most 16 MiB.
#[utoipa::path(
    post, path = "/v1/schedules/{namespace}/{name}/timers", operation_id = "change_timers", tag = "timers",
    params(
        ("namespace" = String, Path), ("name" = String, Path),
        ("traceparent" = Option<String>, Header, description = "The W3C trace context that the firing continues."),
    ),
    request_body = TimerBatch,
    responses(
        (status = 200, description = "What has changed.", body = TimerBatchResult),
        (status = 409, description = "`too_many_timers`: nothing was changed."),
    ),
)]
pub(crate) async fn change(
    State(app): State<App>,
    Extension(caller): Extension<Caller>,
    SchedulePath(name): SchedulePath,
    _: NoParams,
    headers: HeaderMap,
    body: Body,
) -> ApiResult {
    // The size was checked when the body arrived. The extractor for `Bytes` would reject more than 2 MiB.
    let body = to_bytes(body, SET_LIMIT).await.map_err(|_| Problem::bad_request("the body is incomplete"))?;
    let mut changes = parse_short_or_blocking(&app, body, read_batch).await?;
    let request_trace = trace_context(&headers);
    for set in changes.iter_mut().filter_map(|change| change.set.as_mut()) {
        set.trace.0 = set.trace.0.or(request_trace);
    }
    let changes: Arc<[TimerChange]> = changes.into();
    ok(&TimerBatchResult::of(&changes, &app.service.change_timers(&caller, name, &changes).await?))
}

/// List the timers that wait.
///
/// They are ordered by time. With `prefix` or `sort=key`, they are ordered by key.
#[utoipa::path(
    get, path = "/v1/schedules/{namespace}/{name}/timers", operation_id = "list_timers", tag = "timers",
    params(
        ("namespace" = String, Path), ("name" = String, Path),
        ("prefix" = Option<String>, Query, description = "Only keys that start with this text."),
        ("after" = Option<String>, Query, description = "Only timers after this time. Cannot be combined with `prefix`."),
        ("before" = Option<String>, Query, description = "Only timers before this time. Cannot be combined with `prefix`."),
        ("sort" = Option<String>, Query, description = "`time` or `key`."),
        ("limit" = Option<u32>, Query, minimum = 1, maximum = 1000, description = "The page size. The default is 100."),
        ("page_token" = Option<String>, Query, description = "The `next_page_token` of the previous page."),
        ("consistency" = Option<String>, Query, description = "`linearizable` (default) or `stale`."),
    ),
    responses((status = 200, description = "A page of timers.", body = Page<Timer>)),
)]
pub(crate) async fn list(
    State(app): State<App>,
    SchedulePath(name): SchedulePath,
    mut params: QueryParams,
) -> ApiResult {
    let (prefix, sort) = (params.one("prefix")?, params.enum_value("sort", &["time", "key"])?);
    let (after, before) = (params.instant("after")?, params.instant("before")?);
    let (limit, token) = (params.limit()?, params.one("page_token")?);
    let consistency = params.finish_read()?;
    let by_time = after.or(before).is_some() || sort == Some("time");
    let selection = match (prefix.is_some() || sort == Some("key"), by_time) {
        (true, true) => {
            return Err(
                Problem::bad_request("timers are listed either by key or by time: leave one out").into()
            );
        }
        (true, false) => TimerSelection::Prefix(prefix.unwrap_or_default()),
        (false, _) => TimerSelection::Between(after, before),
    };
    read_state(&app, consistency, move |_, machine| {
        timers::page(machine, &name, &selection, limit, token.as_deref())
    })
    .await
}

/// Explain what became of a timer.
///
/// Deleted schedules are found by their last name.
#[utoipa::path(
    get, path = "/v1/explain/{namespace}/{name}/timers/{key}", operation_id = "explain_timer", tag = "timers",
    params(
        ("namespace" = String, Path), ("name" = String, Path), ("key" = String, Path),
        ("consistency" = Option<String>, Query, description = "`linearizable` (default) or `stale`."),
    ),
    responses((status = 200, description = "The explanation.", body = TimerExplanation)),
)]
pub(crate) async fn explain(
    State(app): State<App>,
    TimerPath(name, key): TimerPath,
    consistency: Consistency,
) -> ApiResult {
    search_ledger(&app, consistency, move |service, machine| {
        service.reports().explain_timer(machine, &name, &key)
    })
    .await
}

/// Find a timer by its key in any schedule, also after it has fired.
///
/// It finds each timer that waits. For the others, it searches 5,000 schedules, first those that have had timers lately.
#[utoipa::path(
    get, path = "/v1/timers", operation_id = "find_timers", tag = "timers",
    params(
        ("key" = String, Query, description = "The whole key."),
        ("namespace" = Option<String>, Query, description = "Only schedules in this namespace."),
        ("consistency" = Option<String>, Query, description = "`linearizable` (default) or `stale`."),
    ),
    responses((status = 200, description = "At most 100 timers.", body = FoundTimers)),
)]
pub(crate) async fn find(State(app): State<App>, mut params: QueryParams) -> ApiResult {
    let key = params.one("key")?.ok_or_else(|| Problem::bad_request("name the timer: add ?key=KEY"))?;
    let namespaces = params.namespaces()?;
    let consistency = params.finish_read()?;
    search_ledger(&app, consistency, move |service, machine| {
        service.reports().find_timers(machine, &key, &namespaces)
    })
    .await
}
