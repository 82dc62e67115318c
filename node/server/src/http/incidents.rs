//! `/v1/incidents`: what needs attention, grouped by cause.

use axum::Extension;
use axum::extract::{Path, State};
use campanile_api::incident::{Incident, IncidentDismissal, Incidents};

use super::App;
use super::query::QueryParams;
use super::response::{ApiResult, ok, read_state};
use crate::alerting::{ImpactCache, view};
use crate::service::write::Caller;

/// List the open incidents.
///
/// Problems with the same cause are one incident, as on the pager. Only users of all namespaces see the problems of the
/// cluster.
#[utoipa::path(
    get, path = "/v1/incidents", operation_id = "list_incidents", tag = "schedules",
    params(
        ("namespace" = Option<String>, Query, description = "Only the schedules and channels of this namespace."),
        ("consistency" = Option<String>, Query, description = "`linearizable` (default) or `stale`."),
    ),
    responses((status = 200, description = "The open incidents.", body = Incidents)),
)]
pub(crate) async fn list(State(app): State<App>, mut params: QueryParams) -> ApiResult {
    let selected = params.namespaces()?;
    let user = params.visible_namespaces();
    let consistency = params.finish_read()?;
    let found = app.service.cluster_problems_for(&user).await;
    read_state(&app, consistency, move |service, machine| {
        Ok(view::list(service.observer(machine, &ImpactCache::new()), &selected, &found))
    })
    .await
}

/// Get an open incident.
///
/// It has only the schedules that the user can see. An incident that has ended is not found.
#[utoipa::path(
    get, path = "/v1/incidents/{id}", operation_id = "get_incident", tag = "schedules",
    params(
        ("id" = String, Path),
        ("namespace" = Option<String>, Query, description = "Only the schedules of this namespace."),
        ("consistency" = Option<String>, Query, description = "`linearizable` (default) or `stale`."),
    ),
    responses((status = 200, description = "The incident.", body = Incident)),
)]
pub(crate) async fn get(
    State(app): State<App>,
    Path(id): Path<String>,
    mut params: QueryParams,
) -> ApiResult {
    let selected = params.namespaces()?;
    let user = params.visible_namespaces();
    let consistency = params.finish_read()?;
    let found = app.service.cluster_problems_for(&user).await;
    read_state(&app, consistency, move |service, machine| service.incident(machine, &id, &selected, &found))
        .await
}

/// Dismiss an incident.
///
/// This resolves its pages, and clears the failures of its schedules. A problem that lasts, such as an absent worker, stays
/// listed as `dismissed` until it ends or gets another reason.
#[utoipa::path(
    post, path = "/v1/incidents/{id}/dismiss", operation_id = "dismiss_incident", tag = "schedules",
    params(
        ("id" = String, Path),
        ("namespace" = Option<String>, Query, description = "Only for the schedules of this namespace."),
    ),
    responses((status = 200, description = "Dismissed.", body = IncidentDismissal)),
)]
pub(crate) async fn dismiss(
    State(app): State<App>,
    Extension(caller): Extension<Caller>,
    Path(id): Path<String>,
    mut params: QueryParams,
) -> ApiResult {
    let selected = params.namespaces()?;
    let user = params.visible_namespaces();
    params.reject_unknown()?;
    ok(&app.service.dismiss_incident(&caller, &id, user, selected).await?)
}
