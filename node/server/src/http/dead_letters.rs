//! `/v1/dead_letters`: firings that failed permanently.

use axum::Extension;
use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::IntoResponse;
use campanile_api::dead_letter::{
    DEAD_LETTER_STATES, DeadLetter, DeadLetterFilter, DiscardDeadLettersResponse, RerunDeadLettersRequest,
    RerunDeadLettersResponse,
};
use campanile_api::object_reader::read;
use campanile_api::page::Page;
use campanile_api::problem::Problem;
use campanile_api::time::Rfc3339;
use campanile_core::model::definition::ScheduleName;

use super::App;
use super::body::read_json;
use super::firings::parse_firing_id;
use super::query::{NoParams, PageParams, QueryParams};
use super::response::{ApiResult, ok, read_state};
use crate::auth::Principal;
use crate::service::dead_letters::DeadLetterSelection;
use crate::service::write::Caller;

/// List dead letters, latest end first.
#[utoipa::path(
    get, path = "/v1/dead_letters", operation_id = "list_dead_letters", tag = "dead letters",
    params(
        ("schedule" = Option<String>, Query, description = "Only this schedule, `namespace/name`."),
        ("namespace" = Option<String>, Query, description = "Only schedules in this namespace."),
        ("queue" = Option<String>, Query, description = "Only firings of this queue."),
        ("state" = Option<String>, Query, description = "`failed`, `timed_out` or `unknown`."),
        ("after" = Option<String>, Query, description = "Only firings that ended after this time."),
        ("before" = Option<String>, Query, description = "Only firings that ended before this time."),
        ("incident" = Option<String>, Query, description = "Only the failures of the open incident with this id."),
        ("failing" = Option<bool>, Query, description = "`true` lists only the latest failure of each schedule that still fails."),
        PageParams,
        ("consistency" = Option<String>, Query, description = "`linearizable` (default) or `stale`."),
    ),
    responses((status = 200, description = "A page of dead letters.", body = Page<DeadLetter>)),
)]
pub(crate) async fn list(State(app): State<App>, mut params: QueryParams) -> ApiResult {
    let selection = selection(&mut params)?;
    let PageParams { limit, page_token } = params.page()?;
    let consistency = params.finish_read()?;
    read_state(&app, consistency, move |service, machine| {
        service.dead_letters(machine, &selection, limit, page_token.as_deref())
    })
    .await
}

/// Discard a dead letter.
///
/// The ledger keeps the firing. Succeeds if the firing has no dead letter.
#[utoipa::path(
    delete, path = "/v1/dead_letters/{firing}", operation_id = "discard_dead_letter", tag = "dead letters",
    params(
        ("firing" = String, Path, description = "The id of the firing: `frg_` and 32 characters."),
    ),
    responses(
        (status = 204, description = "The firing has no dead letter."),
        (status = 409, description = "`conflict`: its lease had not reached its worker, and it has been re-run for that."),
    ),
)]
pub(crate) async fn delete(
    State(app): State<App>,
    Extension(principal): Extension<Principal>,
    Extension(caller): Extension<Caller>,
    Path(firing): Path<String>,
    _: NoParams,
) -> ApiResult {
    let firing = parse_firing_id(&firing)?;
    principal.check_firing(&app, firing).await?;
    app.service.discard_dead_letter(&caller, firing).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// Discard dead letters.
#[utoipa::path(
    post, path = "/v1/dead_letters/discard", operation_id = "discard_dead_letters", tag = "dead letters",
    request_body = DeadLetterFilter,
    responses((status = 200, description = "The number of discarded dead letters.", body = DiscardDeadLettersResponse)),
)]
pub(crate) async fn discard(
    State(app): State<App>,
    Extension(principal): Extension<Principal>,
    Extension(caller): Extension<Caller>,
    _: NoParams,
    body: Bytes,
) -> ApiResult {
    let filter = read_json(&app, body, read).await?;
    check_namespaces(&principal, &filter)?;
    let selection = DeadLetterSelection { filter, namespaces: principal.namespaces() };
    ok(&app.service.discard_dead_letters(&caller, selection).await?)
}

/// Run dead letters again.
///
/// Uses the current definitions and starts with the firing that ended first. If `remaining` is not 0, repeat the
/// request with a new key.
#[utoipa::path(
    post, path = "/v1/dead_letters/rerun", operation_id = "rerun_dead_letters", tag = "dead letters",
    params(
        ("Idempotency-Key" = Option<String>, Header, description = "Repeats of a request with the same key act only \
            once, for 24 hours."),
        ("forward" = Option<bool>, Query, description = "If `false`, a node that is not the leader returns 421 with \
            the leader's address."),
    ),
    request_body = RerunDeadLettersRequest,
    responses((status = 200, description = "The firings that run again, those that cannot, and the number that is \
        left.", body = RerunDeadLettersResponse)),
)]
pub(crate) async fn rerun(
    State(app): State<App>,
    Extension(principal): Extension<Principal>,
    Extension(caller): Extension<Caller>,
    _: NoParams,
    body: Bytes,
) -> ApiResult {
    let request: RerunDeadLettersRequest = read_json(&app, body, read).await?;
    check_namespaces(&principal, &request.filter)?;
    ok(&app.service.rerun_dead_letters(&caller, &request, principal.namespaces()).await?)
}

/// Fails if the filter names a schedule or a namespace to which the user has no access.
fn check_namespaces(principal: &Principal, filter: &DeadLetterFilter) -> Result<(), Problem> {
    let schedule_namespace = filter.schedule.as_ref().map(ScheduleName::namespace);
    let mut named = schedule_namespace.into_iter().chain(filter.namespace.as_deref());
    named.try_for_each(|namespace| principal.check_namespace(namespace))
}

fn selection(params: &mut QueryParams) -> Result<DeadLetterSelection, Problem> {
    let words = DEAD_LETTER_STATES.map(|(word, _)| word);
    let state = params.enum_value("state", &words)?;
    let state = DEAD_LETTER_STATES.iter().find(|(word, _)| Some(*word) == state).map(|(_, state)| *state);
    let namespaces = params.namespaces()?;
    let filter = DeadLetterFilter {
        schedule: params.schedule()?,
        namespace: None,
        queue: params.one("queue")?,
        state,
        after: params.instant("after")?.map(Rfc3339),
        before: params.instant("before")?.map(Rfc3339),
        incident: params.one("incident")?,
        failing: params.flag("failing")?,
        all: false,
    };
    Ok(DeadLetterSelection { filter, namespaces })
}
