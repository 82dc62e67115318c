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
use campanile_core::model::maintenance::MaintenanceKind;

use super::App;
use super::body::read_json;
use super::extract::precondition;
use super::query::{NoParams, PageParams, QueryParams};
use super::response::{self, ApiResult, ok};
use crate::auth::Principal;
use crate::service::write::Caller;

/// The parts of a write.
type Write = (Extension<Caller>, Extension<Principal>, Path<String>, NoParams, HeaderMap);

/// Declares the handlers of one kind. It is a macro because utoipa reads each path and description from an attribute.
macro_rules! handlers {
    (
        mod $module:ident for $kind:ident at $list_path:tt, $path:tt;
        $(#[doc = $list_doc:tt])* list $list:tt => $listed:tt;
        $(#[doc = $put_doc:tt])* put $put:tt;
        $(#[doc = $delete_doc:tt])* delete $delete:tt => $deleted:tt;
    ) => { pub(super) mod $module {
        use super::*;

        const KIND: MaintenanceKind = MaintenanceKind::$kind;

        $(#[doc = $list_doc])*
        ///
        /// Includes planned ones and some that have ended.
        #[utoipa::path(
            get, path = $list_path, operation_id = $list, tag = "maintenance",
            params(
                PageParams,
                ("consistency" = Option<String>, Query, description = "`linearizable` (default) or `stale`."),
            ),
            responses((status = 200, description = $listed, body = Page<Maintenance>)),
        )]
        pub(crate) async fn list(State(app): State<App>, mut params: QueryParams) -> ApiResult {
            let (PageParams { limit, page_token }, visible) = (params.page()?, params.visible_namespaces());
            let machine = app.service.replica.read(params.finish_read()?).await?;
            ok(&app.service.windows(&machine, KIND, &visible, limit, page_token.as_deref())?)
        }

        $(#[doc = $put_doc])*
        #[utoipa::path(
            put, path = $path, operation_id = $put, tag = "maintenance",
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
            check_name(KIND.as_str(), &name)?;
            let request: MaintenanceRequest = read_json(&app, body, read).await?;
            check_namespace(&principal, KIND, request.namespace.as_deref())?;
            check_current(&app, &principal, KIND, &name)?;
            let written = app.service.put_window(&caller, (KIND, &name), precondition(&headers)?, &request).await?;
            Ok(response::written(&name, &written))
        }

        $(#[doc = $delete_doc])*
        #[utoipa::path(
            delete, path = $path, operation_id = $delete, tag = "maintenance",
            params(
                ("name" = String, Path),
                ("If-Match" = Option<String>, Header, description = "Succeeds only if this is the current `ETag`."),
            ),
            responses((status = 204, description = $deleted)),
        )]
        pub(crate) async fn delete(
            State(app): State<App>,
            (Extension(caller), Extension(principal), Path(name), _, headers): Write,
        ) -> ApiResult {
            check_current(&app, &principal, KIND, &name)?;
            app.service.delete_window(&caller, (KIND, &name), precondition(&headers)?).await?;
            Ok(StatusCode::NO_CONTENT.into_response())
        }
    }};
}

handlers! {
    mod freezes for Freeze at "/v1/freezes", "/v1/freezes/{name}";
    /// List freezes.
    list "list_freezes" => "A page of the freezes that can select a schedule of the user.";
    /// Create or replace a freeze.
    ///
    /// The scheduled times inside it are skipped as `frozen`. All other firings wait for its end, and running attempts
    /// continue. Pauses stay as they are.
    put "put_freeze";
    /// Delete a freeze, which ends it.
    ///
    /// Firings that waited for its end can start. Succeeds if it does not exist.
    delete "delete_freeze" => "The freeze does not exist.";
}

handlers! {
    mod silences for Silence at "/v1/silences", "/v1/silences/{name}";
    /// List silences.
    list "list_silences" => "A page of the silences that can select a schedule of the user.";
    /// Create or replace a silence.
    ///
    /// No message about its schedules is sent inside it. At its end, the problems that remain are reported.
    put "put_silence";
    /// Delete a silence, which ends it.
    ///
    /// The problems that remain are reported. Succeeds if it does not exist.
    delete "delete_silence" => "The silence does not exist.";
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
