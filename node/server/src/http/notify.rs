//! `/v1/notify`: tests the notifications to people.

use axum::Extension;
use axum::body::Bytes;
use axum::extract::State;

use super::App;
use super::body::read_json;
use super::query::NoParams;
use super::response::{ApiResult, ok};
use crate::auth::Principal;
use campanile_api::notify::{NotifyTestRequest, NotifyTestResponse};
use campanile_api::object_reader::read;

/// Send a test message.
///
/// The leader sends it through the channels that apply to a schedule, a namespace or the cluster. The response
/// has the result for each recipient.
#[utoipa::path(
    post, path = "/v1/notify/test", operation_id = "test_notification", tag = "cluster",
    request_body = NotifyTestRequest,
    responses((status = 200, description = "The result for each recipient.", body = NotifyTestResponse)),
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
    ok(&app.service.test_notification(&request).await?)
}
