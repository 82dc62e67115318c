//! `/v1/namespaces`: the usage and the limits of each namespace.

use axum::Extension;
use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::http::HeaderMap;
use campanile_api::namespace::{Namespace, NamespaceLimits};
use campanile_api::object_reader::read;
use campanile_api::page::Page;
use campanile_api::queue::check_name;

use super::App;
use super::body::read_json;
use super::extract::precondition;
use super::query::{NoParams, PageParams, QueryParams};
use super::response::{ApiResult, ok, search_ledger};
use crate::service::quotas::namespaces;
use crate::service::write::Caller;

/// List namespaces with their limits.
///
/// A namespace exists while it has a schedule or a limit.
#[utoipa::path(
    get, path = "/v1/namespaces", operation_id = "list_namespaces", tag = "namespaces",
    params(
        PageParams,
        ("consistency" = Option<String>, Query, description = "`linearizable` (default) or `stale`."),
    ),
    responses((status = 200, description = "A page of namespaces.", body = Page<Namespace>)),
)]
pub(crate) async fn list(State(app): State<App>, mut params: QueryParams) -> ApiResult {
    let (PageParams { limit, page_token }, visible) = (params.page()?, params.visible_namespaces());
    let consistency = params.finish_read()?;
    search_ledger(&app, consistency, move |_, machine| {
        namespaces(machine, &visible, limit, page_token.as_deref())
    })
    .await
}

/// Set the limits of a namespace.
///
/// What the namespace already has above a limit stays. An empty object removes all limits.
#[utoipa::path(
    put, path = "/v1/namespaces/{name}/limits", operation_id = "put_namespace_limits", tag = "namespaces",
    params(
        ("name" = String, Path),
        ("If-Match" = Option<String>, Header, description = "Succeeds only if this is the current `etag` of the namespace."),
        ("If-None-Match" = Option<String>, Header, description = "`*`: succeeds only if the namespace has no limits."),
    ),
    request_body = NamespaceLimits,
    responses((status = 200, description = "The limits.", body = NamespaceLimits)),
)]
pub(crate) async fn put(
    State(app): State<App>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
    _: NoParams,
    headers: HeaderMap,
    body: Bytes,
) -> ApiResult {
    check_name("namespace", &name)?;
    let limits = read_json(&app, body, read).await?;
    app.service.set_limits(&caller, &name, precondition(&headers)?, limits).await?;
    ok(&NamespaceLimits::from(&limits))
}
