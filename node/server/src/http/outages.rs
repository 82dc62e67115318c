//! `/v1/outages`: times in which no job could start.

use axum::Extension;
use axum::extract::{Path, State};

use super::App;
use super::query::QueryParams;
use super::response::{ApiResult, search_ledger};
use crate::auth::Principal;
use crate::reports::outages::OutageFilter;
use crate::service::Consistency;
use campanile_api::outage::Outage;
use campanile_api::page::Page;

/// List outages, newest first.
///
/// An outage is a time of more than a second without a leader. So is one in which the leader could start no job. The response shows its effect on schedules.
#[utoipa::path(
    get, path = "/v1/outages", operation_id = "list_outages", tag = "cluster",
    params(
        ("after" = Option<String>, Query, description = "Only outages that ended after this time."),
        ("before" = Option<String>, Query, description = "Only outages that ended before this time."),
        ("limit" = Option<u32>, Query, minimum = 1, maximum = 1000, description = "The page size. The default is 100."),
        ("page_token" = Option<String>, Query, description = "The `next_page_token` of the previous page."),
        ("consistency" = Option<String>, Query, description = "`linearizable` (default) or `stale`."),
    ),
    responses((status = 200, description = "A page of outages.", body = Page<Outage>)),
)]
pub(crate) async fn list(State(app): State<App>, mut params: QueryParams) -> ApiResult {
    let filter = OutageFilter {
        namespaces: params.visible_namespaces(),
        after: params.instant("after")?,
        before: params.instant("before")?,
        limit: params.limit()?,
        page_token: params.one("page_token")?,
    };
    let consistency = params.finish_read()?;
    search_ledger(&app, consistency, move |service, machine| service.reports().outages(machine, &filter))
        .await
}

/// Get an outage and the affected schedules.
#[utoipa::path(
    get, path = "/v1/outages/{id}", operation_id = "get_outage", tag = "cluster",
    params(
        ("id" = String, Path, description = "The id of the outage, `index.n`."),
        ("consistency" = Option<String>, Query, description = "`linearizable` (default) or `stale`."),
    ),
    responses((status = 200, description = "The outage.", body = Outage)),
)]
pub(crate) async fn get(
    State(app): State<App>,
    Extension(principal): Extension<Principal>,
    Path(id): Path<String>,
    consistency: Consistency,
) -> ApiResult {
    let namespaces = principal.namespaces();
    search_ledger(&app, consistency, move |service, machine| {
        service.reports().outage(machine, &namespaces, &id)
    })
    .await
}
