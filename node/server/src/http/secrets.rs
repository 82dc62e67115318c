//! `/v1/secrets`: manages secrets. Responses never contain their text.

use axum::Extension;
use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::IntoResponse;
use campanile_api::object_reader::read;
use campanile_api::page::Page;
use campanile_api::secret::{Secret, SecretRequest, check_secret_name};

use super::App;
use super::body::read_json;
use super::extract::precondition;
use super::query::{NoParams, PageParams, QueryParams};
use super::response::{self, ApiResult, json, read_state, with_etag};
use crate::auth::Principal;
use crate::service::Consistency;
use crate::service::secrets::no_such_secret;
use crate::service::write::Caller;

/// List secrets without their texts.
#[utoipa::path(
    get, path = "/v1/secrets", operation_id = "list_secrets", tag = "secrets",
    params(
        PageParams,
        ("consistency" = Option<String>, Query, description = "`linearizable` (default) or `stale`."),
    ),
    responses((status = 200, description = "A page of secrets.", body = Page<Secret>)),
)]
pub(crate) async fn list(State(app): State<App>, mut params: QueryParams) -> ApiResult {
    let (PageParams { limit, page_token }, visible) = (params.page()?, params.visible_namespaces());
    let consistency = params.finish_read()?;
    read_state(&app, consistency, move |service, machine| {
        service.secrets(machine, &visible, limit, page_token.as_deref())
    })
    .await
}

/// Get a secret without its text.
#[utoipa::path(
    get, path = "/v1/secrets/{name}", operation_id = "get_secret", tag = "secrets",
    params(
        ("name" = String, Path),
        ("consistency" = Option<String>, Query, description = "`linearizable` (default) or `stale`."),
    ),
    responses((status = 200, description = "The secret. Its `ETag` is the log index of the last change.", body = Secret)),
)]
pub(crate) async fn get(
    State(app): State<App>,
    Path(name): Path<String>,
    consistency: Consistency,
) -> ApiResult {
    let machine = app.service.replica.read(consistency).await?;
    let (secret, index) = app.service.secret(&machine, &name).ok_or_else(|| no_such_secret(&name))?;
    Ok(with_etag(json(StatusCode::OK, &secret), index))
}

/// Create a secret or replace its text.
///
/// Attempts that start later get the new text. The previous one also signs requests for some time, so that receivers can switch to the new one.
#[utoipa::path(
    put, path = "/v1/secrets/{name}", operation_id = "put_secret", tag = "secrets",
    params(
        ("name" = String, Path),
        ("If-Match" = Option<String>, Header, description = "Succeeds only if this is the current `ETag`."),
        ("If-None-Match" = Option<String>, Header, description = "`*`: succeeds only if the resource does not exist."),
    ),
    request_body = SecretRequest,
    responses(
        (status = 200, description = "Replaced or unchanged.", body = Secret),
        (status = 201, description = "Created.", body = Secret),
    ),
)]
pub(crate) async fn put(
    State(app): State<App>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
    _: NoParams,
    headers: HeaderMap,
    body: Bytes,
) -> ApiResult {
    check_secret_name(&name)?;
    let SecretRequest { secret, keep_previous } = read_json(&app, body, read).await?;
    let secret = (secret, keep_previous.0);
    let written = app.service.put_secret(&caller, &name, precondition(&headers)?, secret).await?;
    Ok(response::written(&name, &written))
}

/// Delete a secret.
///
/// Fails if a schedule or a list of notification channels uses the secret. Succeeds if the secret does not exist.
#[utoipa::path(
    delete, path = "/v1/secrets/{name}", operation_id = "delete_secret", tag = "secrets",
    params(
        ("name" = String, Path),
        ("If-Match" = Option<String>, Header, description = "Succeeds only if this is the current `ETag`."),
    ),
    responses((status = 204, description = "The secret does not exist.")),
)]
pub(crate) async fn delete(
    State(app): State<App>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
    Extension(principal): Extension<Principal>,
    _: NoParams,
    headers: HeaderMap,
) -> ApiResult {
    app.service.delete_secret(&caller, &name, precondition(&headers)?, principal.namespaces()).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}
