//! `/v1/explain`: explains why a schedule ran or did not run.

use axum::extract::State;

use super::App;
use super::preconditions::SchedulePath;
use super::query::QueryParams;
use super::response::{ApiResult, search_ledger};
use campanile_api::explain::Explanation;

/// Explain why a schedule ran or did not run at a given time.
///
/// Deleted schedules are found by their last name.
#[utoipa::path(
    get, path = "/v1/explain/{namespace}/{name}", operation_id = "explain", tag = "firings",
    params(
        ("namespace" = String, Path), ("name" = String, Path),
        ("at" = Option<String>, Query, description = "The time to explain. The default is now."),
        ("consistency" = Option<String>, Query, description = "`linearizable` (default) or `stale`."),
    ),
    responses((status = 200, description = "The explanation.", body = Explanation)),
)]
pub(crate) async fn explain(
    State(app): State<App>,
    SchedulePath(name): SchedulePath,
    mut params: QueryParams,
) -> ApiResult {
    let at = params.instant("at")?;
    let consistency = params.finish_read()?;
    let hosts = (app.hosts)();
    let lacks_worker = app.service.lacks_worker(&name).await;
    search_ledger(&app, consistency, move |service, machine| {
        let is_led = service.cluster_handle().leader().is_some();
        service.reports().explain(machine, &name, at, &hosts, lacks_worker, is_led)
    })
    .await
}
