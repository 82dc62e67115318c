//! `/v1/tokens`: manages the tokens of users and programs.

use axum::Extension;
use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::IntoResponse;
use campanile_api::object_reader::read;
use campanile_api::page::Page;
use campanile_api::token::{CreateTokenRequest, RotateTokenRequest, Token};

use super::App;
use super::body::read_json;
use super::query::{NoParams, PageParams, QueryParams};
use super::response::{ApiResult, json, ok, read_state};
use crate::service::Consistency;
use crate::service::tokens::no_such_token;
use crate::service::write::Caller;

/// List tokens without their texts.
///
/// The admin token of the configuration is not in the list.
#[utoipa::path(
    get, path = "/v1/tokens", operation_id = "list_tokens", tag = "tokens",
    params(
        PageParams,
        ("consistency" = Option<String>, Query, description = "`linearizable` (default) or `stale`."),
    ),
    responses((status = 200, description = "A page of tokens.", body = Page<Token>)),
)]
pub(crate) async fn list(State(app): State<App>, mut params: QueryParams) -> ApiResult {
    let PageParams { limit, page_token } = params.page()?;
    let consistency = params.finish_read()?;
    app.service.collect_reports().await;
    read_state(&app, consistency, move |service, machine| {
        service.tokens(machine, limit, page_token.as_deref())
    })
    .await
}

/// Get a token without its text.
#[utoipa::path(
    get, path = "/v1/tokens/{name}", operation_id = "get_token", tag = "tokens",
    params(
        ("name" = String, Path),
        ("consistency" = Option<String>, Query, description = "`linearizable` (default) or `stale`."),
    ),
    responses((status = 200, description = "The token.", body = Token)),
)]
pub(crate) async fn get(
    State(app): State<App>,
    Path(name): Path<String>,
    consistency: Consistency,
) -> ApiResult {
    app.service.collect_reports().await;
    let machine = app.service.replica.read(consistency).await?;
    ok(&app.service.token(&machine, &name).ok_or_else(|| no_such_token(&name))?)
}

/// Create a token.
///
/// Only this response contains the text of the token. A repeated request with the same `Idempotency-Key` returns a new
/// text, and the first one is no longer valid.
#[utoipa::path(
    post, path = "/v1/tokens", operation_id = "create_token", tag = "tokens",
    request_body = CreateTokenRequest,
    responses((status = 201, description = "The token with its text.", body = Token)),
)]
pub(crate) async fn create(
    State(app): State<App>,
    Extension(caller): Extension<Caller>,
    _: NoParams,
    body: Bytes,
) -> ApiResult {
    let request: CreateTokenRequest = read_json(&app, body, read).await?;
    Ok(json(StatusCode::CREATED, &app.service.create_token(&caller, request).await?))
}

/// Replace the text of a token.
///
/// The previous text is also accepted for some time, so that programs can switch to the new one.
#[utoipa::path(
    post, path = "/v1/tokens/{name}/rotate", operation_id = "rotate_token", tag = "tokens",
    params(("name" = String, Path)),
    request_body(content = RotateTokenRequest, description = "All fields are optional."),
    responses((status = 200, description = "The token with its new text.", body = Token)),
)]
pub(crate) async fn rotate(
    State(app): State<App>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
    _: NoParams,
    body: Bytes,
) -> ApiResult {
    let request: RotateTokenRequest = read_json(&app, body, read).await?;
    ok(&app.service.rotate_token(&caller, &name, &request).await?)
}

/// Delete a token.
///
/// The nodes refuse it as soon as they have applied the change. Succeeds if the token does not exist.
#[utoipa::path(
    delete, path = "/v1/tokens/{name}", operation_id = "delete_token", tag = "tokens",
    params(("name" = String, Path)),
    responses((status = 204, description = "The token does not exist.")),
)]
pub(crate) async fn delete(
    State(app): State<App>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
    _: NoParams,
) -> ApiResult {
    app.service.delete_token(&caller, &name).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}
