//! `/v1/recipients` and `/v1/notify`: the notification channels of the cluster and of namespaces, and test alerts.

use axum::Extension;
use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::IntoResponse;
use campanile_api::notify::{Notify, NotifyTestRequest, NotifyTestResponse, Recipients, RecipientsRequest};
use campanile_api::object_reader::read;
use campanile_api::page::Page;
use campanile_api::problem::{Code, Problem};
use campanile_api::queue::check_name;
use campanile_core::model::token::Scope;

use super::App;
use super::body::read_json;
use super::extract::precondition;
use super::query::{NoParams, PageParams, QueryParams};
use super::response::{self, ApiResult, ok, read_state};
use crate::auth::Principal;
use crate::service::write::Caller;

/// The parts of a write.
type Write = (Extension<Caller>, Extension<Principal>, NoParams, HeaderMap);

/// Send a test alert.
///
/// The leader sends it through the channels that apply to a schedule, a namespace or the cluster. The response
/// has the result for each notification channel.
#[utoipa::path(
    post, path = "/v1/notify/test", operation_id = "test_notification", tag = "cluster",
    request_body = NotifyTestRequest,
    responses((status = 200, description = "The result for each notification channel.", body = NotifyTestResponse)),
)]
pub(crate) async fn test(
    State(app): State<App>,
    Extension(principal): Extension<Principal>,
    _: NoParams,
    body: Bytes,
) -> ApiResult {
    let request: NotifyTestRequest = read_json(&app, body, read).await?;
    match (&request.schedule, &request.namespace) {
        (Some(name), _) => principal.check_namespace(name.namespace())?,
        (None, Some(namespace)) => principal.check_namespace(namespace)?,
        (None, None) => principal.check_all_namespaces("a message to the recipients of the cluster")?,
    }
    if let Some(settings) = &request.notify {
        if !principal.access.allows(&Scope::Write) {
            let detail = format!("{} needs the scope write to choose the recipients", principal.name);
            return Err(Problem::new(Code::Forbidden, detail).into());
        }
        app.service.check_recipients("/notify", None, settings, &principal.namespaces())?;
    }
    ok(&app.service.test_notification(&request).await?)
}

/// List the notification channels of namespaces and the cluster.
#[utoipa::path(
    get, path = "/v1/recipients", operation_id = "list_recipients", tag = "namespaces",
    params(
        PageParams,
        ("consistency" = Option<String>, Query, description = "`linearizable` (default) or `stale`."),
    ),
    responses((status = 200, description = "A page of the notification channels of the user's namespaces.", body = Page<Recipients>)),
)]
pub(crate) async fn list(
    State(app): State<App>,
    Extension(user): Extension<Principal>,
    mut params: QueryParams,
) -> ApiResult {
    let (PageParams { limit, page_token }, visible) = (params.page()?, params.visible_namespaces());
    read_state(&app, params.finish_read()?, move |service, machine| {
        Ok(user.redacted(service.recipients(machine, &visible, limit, page_token.as_deref())?))
    })
    .await
}

/// Set the notification channels of the cluster.
///
/// They get the alerts about a schedule if neither it nor its namespace has channels. Channels in the configuration
/// of the nodes get them too.
#[utoipa::path(
    put, path = "/v1/recipients", operation_id = "put_cluster_recipients", tag = "namespaces",
    params(("If-Match" = Option<String>, Header, description = "Succeeds only if this is the current `ETag`."),
        ("If-None-Match" = Option<String>, Header, description = "`*`: succeeds only if the resource does not exist.")),
    request_body = Notify,
    responses(
        (status = 200, description = "Replaced or unchanged.", body = Recipients),
        (status = 201, description = "Created.", body = Recipients),
    ),
)]
pub(crate) async fn put_for_cluster(State(app): State<App>, write: Write, body: Bytes) -> ApiResult {
    set(&app, None, write, Some(body)).await
}

/// Remove the notification channels of the cluster.
///
/// Those in the configuration of the nodes stay.
#[utoipa::path(
    delete, path = "/v1/recipients", operation_id = "delete_cluster_recipients", tag = "namespaces",
    params(("If-Match" = Option<String>, Header, description = "Succeeds only if this is the current `ETag`.")),
    responses((status = 204, description = "The API has none.")),
)]
pub(crate) async fn delete_for_cluster(State(app): State<App>, write: Write) -> ApiResult {
    set(&app, None, write, None).await
}

/// Set the notification channels of a namespace.
///
/// They get the alerts about its schedules that have no channels of their own. Channels in the configuration
/// of the nodes get them too.
#[utoipa::path(
    put, path = "/v1/recipients/{namespace}", operation_id = "put_recipients", tag = "namespaces",
    params(("namespace" = String, Path), ("If-Match" = Option<String>, Header, description = "Succeeds only if this is the current `ETag`."),
        ("If-None-Match" = Option<String>, Header, description = "`*`: succeeds only if the resource does not exist.")),
    request_body = Notify,
    responses(
        (status = 200, description = "Replaced or unchanged.", body = Recipients),
        (status = 201, description = "Created.", body = Recipients),
    ),
)]
pub(crate) async fn put(
    State(app): State<App>,
    Path(namespace): Path<String>,
    write: Write,
    body: Bytes,
) -> ApiResult {
    set(&app, Some(&namespace), write, Some(body)).await
}

/// Remove the notification channels of a namespace.
///
/// Those in the configuration of the nodes stay.
#[utoipa::path(
    delete, path = "/v1/recipients/{namespace}", operation_id = "delete_recipients", tag = "namespaces",
    params(("namespace" = String, Path), ("If-Match" = Option<String>, Header, description = "Succeeds only if this is the current `ETag`.")),
    responses((status = 204, description = "The API has none.")),
)]
pub(crate) async fn delete(State(app): State<App>, Path(namespace): Path<String>, write: Write) -> ApiResult {
    set(&app, Some(&namespace), write, None).await
}

async fn set(
    app: &App,
    namespace: Option<&str>,
    (caller, principal, _, headers): Write,
    body: Option<Bytes>,
) -> ApiResult {
    namespace.map(|namespace| check_name("namespace", namespace)).transpose()?;
    let settings = match body {
        Some(body) => Some(read_json(app, body, read::<RecipientsRequest>).await?.0),
        None => None,
    };
    let (is_put, user) = (settings.is_some(), principal.namespaces());
    let written =
        app.service.set_recipients(&caller, namespace, precondition(&headers)?, settings, &user).await?;
    Ok(if is_put {
        response::written(namespace.unwrap_or_default(), &written)
    } else {
        StatusCode::NO_CONTENT.into_response()
    })
}
