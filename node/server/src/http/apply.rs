//! `/v1/apply`: creates, updates and deletes a set of schedules.

use axum::Extension;
use axum::body::{Body, to_bytes};
use axum::extract::State;

use super::App;
use super::body::SET_LIMIT;
use super::query::NoParams;
use super::response::{ApiResult, ok};
use crate::auth::Principal;
use crate::service::write::Caller;
use campanile_api::apply::{ApplyRequest, ApplyResponse, read_apply};
use campanile_api::problem::Problem;

/// Apply a set of schedules.
///
/// Creates or updates all schedules of the set. With `prune_label`, it also deletes schedules that are not in the set.
/// Either all changes succeed or none, also if a node fails meanwhile. The body has at most 64 MiB.
#[utoipa::path(
    post, path = "/v1/apply", operation_id = "apply", tag = "schedules",
    request_body = ApplyRequest,
    responses((status = 200, description = "The result for each schedule.", body = ApplyResponse)),
)]
pub(crate) async fn apply(
    State(app): State<App>,
    Extension(principal): Extension<Principal>,
    Extension(caller): Extension<Caller>,
    _: NoParams,
    body: Body,
) -> ApiResult {
    // The size was checked when the body arrived. The extractor for `Bytes` would reject more than 2 MiB.
    let body = to_bytes(body, SET_LIMIT).await.map_err(|_| Problem::bad_request("the body is incomplete"))?;
    let namespaces = principal.namespaces();
    let of_user = namespaces.clone();
    let order = app.service.run_blocking_for_write(move |service| {
        let mut order = read_apply(&body)?;
        service.mark_authors(&mut order, &of_user);
        Ok(order)
    });
    let order = order.await?;
    order.schedules.iter().try_for_each(|(name, _)| principal.check_namespace(name.namespace()))?;
    let applied = match order.dry_run {
        true => app.service.dry_run_apply(order, namespaces).await?,
        false => app.service.apply(&caller, order, namespaces).await?,
    };
    ok(&applied)
}
