//! `/v1/freezes` and `/v1/silences`. They differ only in their kind.

use axum::Extension;
use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::IntoResponse;
use campanile_api::maintenance::{Maintenance, MaintenanceRequest};
use campanile_api::object_reader::read;
use campanile_api::page::Page;
use campanile_api::problem::Problem;
use campanile_api::queue::check_name;
use campanile_core::maintenance::MaintenanceKind;

use super::App;
use super::body::read_json;
use super::extract::precondition;
use super::query::{NoParams, PageParams, QueryParams};
use super::response::{self, ApiResult, ok};
use crate::auth::Principal;
use crate::service::write::Caller;

/// The parts of a write.
type Write = (Extension<Caller>, Extension<Principal>, Path<String>, NoParams, HeaderMap);

pub(super) mod freezes {
    use super::*;

    /// List freezes.
    ///
    /// Includes planned ones and some that have ended.
    #[utoipa::path(
        get, path = "/v1/freezes", operation_id = "list_freezes", tag = "maintenance",
        params(
            PageParams,
            ("consistency" = Option<String>, Query, description = "`linearizable` (default) or `stale`."),
        ),
        responses((status = 200, description = "A page of the freezes that can select a schedule of the user.", body = Page<Maintenance>)),
    )]
    pub(crate) async fn list(State(app): State<App>, params: QueryParams) -> ApiResult {
        list_windows(&app, MaintenanceKind::Freeze, params).await
    }

    /// Create or replace a freeze.
    ///
    /// The scheduled times inside it are skipped as `frozen`. All other firings wait for its end, and running attempts
    /// continue. Pauses stay as they are.
    #[utoipa::path(
        put, path = "/v1/freezes/{name}", operation_id = "put_freeze", tag = "maintenance",
        params(
            ("name" = String, Path),
            ("If-Match" = Option<String>, Header, description = "Succeeds only if this is the current `ETag`."),
            ("If-None-Match" = Option<String>, Header, description = "`*`: succeeds only if the resource does not exist."),
        ),
        request_body = MaintenanceRequest,
        responses(
            (status = 200, description = "Replaced or unchanged.", body = Maintenance),
            (status = 201, description = "Created.", body = Maintenance),
        ),
    )]
    pub(crate) async fn put(
        State(app): State<App>,
        (Extension(caller), Extension(principal), Path(name), _, headers): Write,
        body: Bytes,
    ) -> ApiResult {
        put_window(&app, (MaintenanceKind::Freeze, &name), (&caller, &principal), &headers, body).await
    }

    /// Delete a freeze, which ends it.
    ///
    /// Firings that waited for its end can start. Succeeds if it does not exist.
    #[utoipa::path(
        delete, path = "/v1/freezes/{name}", operation_id = "delete_freeze", tag = "maintenance",
        params(
            ("name" = String, Path),
            ("If-Match" = Option<String>, Header, description = "Succeeds only if this is the current `ETag`."),
        ),
        responses((status = 204, description = "The freeze does not exist.")),
    )]
    pub(crate) async fn delete(
        State(app): State<App>,
        (Extension(caller), Extension(principal), Path(name), _, headers): Write,
    ) -> ApiResult {
        delete_window(&app, (MaintenanceKind::Freeze, &name), (&caller, &principal), &headers).await
    }
}

pub(super) mod silences {
    use super::*;

    /// List silences.
    ///
    /// Includes planned ones and some that have ended.
    #[utoipa::path(
        get, path = "/v1/silences", operation_id = "list_silences", tag = "maintenance",
        params(
            PageParams,
            ("consistency" = Option<String>, Query, description = "`linearizable` (default) or `stale`."),
        ),
        responses((status = 200, description = "A page of the silences that can select a schedule of the user.", body = Page<Maintenance>)),
    )]
    pub(crate) async fn list(State(app): State<App>, params: QueryParams) -> ApiResult {
        list_windows(&app, MaintenanceKind::Silence, params).await
    }

    /// Create or replace a silence.
    ///
    /// No message about its schedules is sent inside it. At its end, the problems that remain are reported.
    #[utoipa::path(
        put, path = "/v1/silences/{name}", operation_id = "put_silence", tag = "maintenance",
        params(
            ("name" = String, Path),
            ("If-Match" = Option<String>, Header, description = "Succeeds only if this is the current `ETag`."),
            ("If-None-Match" = Option<String>, Header, description = "`*`: succeeds only if the resource does not exist."),
        ),
        request_body = MaintenanceRequest,
        responses(
            (status = 200, description = "Replaced or unchanged.", body = Maintenance),
            (status = 201, description = "Created.", body = Maintenance),
        ),
    )]
    pub(crate) async fn put(
        State(app): State<App>,
        (Extension(caller), Extension(principal), Path(name), _, headers): Write,
        body: Bytes,
    ) -> ApiResult {
        put_window(&app, (MaintenanceKind::Silence, &name), (&caller, &principal), &headers, body).await
    }

    /// Delete a silence, which ends it.
    ///
    /// The problems that remain are reported. Succeeds if it does not exist.
    #[utoipa::path(
        delete, path = "/v1/silences/{name}", operation_id = "delete_silence", tag = "maintenance",
        params(
            ("name" = String, Path),
            ("If-Match" = Option<String>, Header, description = "Succeeds only if this is the current `ETag`."),
        ),
        responses((status = 204, description = "The silence does not exist.")),
    )]
    pub(crate) async fn delete(
        State(app): State<App>,
        (Extension(caller), Extension(principal), Path(name), _, headers): Write,
    ) -> ApiResult {
        delete_window(&app, (MaintenanceKind::Silence, &name), (&caller, &principal), &headers).await
    }
}

async fn list_windows(app: &App, kind: MaintenanceKind, mut params: QueryParams) -> ApiResult {
    let (PageParams { limit, page_token }, visible) = (params.page()?, params.visible_namespaces());
    let machine = app.service.replica.read(params.finish_read()?).await?;
    ok(&app.service.windows(&machine, kind, &visible, limit, page_token.as_deref())?)
}

async fn put_window(
    app: &App,
    (kind, name): (MaintenanceKind, &str),
    (caller, principal): (&Caller, &Principal),
    headers: &HeaderMap,
    body: Bytes,
) -> ApiResult {
    check_name(kind.as_str(), name)?;
    let request: MaintenanceRequest = read_json(app, body, read).await?;
    check_namespace(principal, kind, request.namespace.as_deref())?;
    check_current(app, principal, kind, name)?;
    let written = app.service.put_window(caller, (kind, name), precondition(headers)?, &request).await?;
    Ok(response::written(name, &written))
}

async fn delete_window(
    app: &App,
    (kind, name): (MaintenanceKind, &str),
    (caller, principal): (&Caller, &Principal),
    headers: &HeaderMap,
) -> ApiResult {
    check_current(app, principal, kind, name)?;
    app.service.delete_window(caller, (kind, name), precondition(headers)?).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// Fails if the window with this name selects schedules that the user cannot see.
fn check_current(app: &App, principal: &Principal, kind: MaintenanceKind, name: &str) -> Result<(), Problem> {
    let machine = app.service.cluster_handle().state();
    let current = machine.windows().get(kind, name);
    current.map_or(Ok(()), |window| check_namespace(principal, kind, window.selector.namespace.as_deref()))
}

fn check_namespace(
    principal: &Principal,
    kind: MaintenanceKind,
    namespace: Option<&str>,
) -> Result<(), Problem> {
    match namespace {
        Some(namespace) => principal.check_namespace(namespace),
        None => principal.check_all_namespaces(&format!("a {} without a namespace", kind.as_str())),
    }
}
