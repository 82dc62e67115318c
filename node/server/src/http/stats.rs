//! `/v1/stats`: statistics about a time range.

use axum::extract::State;

use super::App;
use super::query::QueryParams;
use super::response::{ApiResult, search_ledger};
use super::timeline::time_range_query;
use campanile_api::stats::Stats;

/// Get statistics about a time range.
///
/// Returns the number of firings by result, and the schedules with the most failures and the highest lateness. The
/// range can have at most 400 days.
#[utoipa::path(
    get, path = "/v1/stats", operation_id = "stats", tag = "firings",
    params(
        ("after" = Option<String>, Query, description = "The start of the range, inclusive. The default is one day \
            before its end."),
        ("before" = Option<String>, Query, description = "The end of the range, exclusive. The default is now."),
        ("namespace" = Option<String>, Query, description = "Only schedules in this namespace."),
        ("next" = Option<String>, Query, description = "The `next` of the previous response, to continue with the same range."),
        ("consistency" = Option<String>, Query, description = "`linearizable` (default) or `stale`."),
    ),
    responses((status = 200, description = "The statistics.", body = Stats)),
)]
pub(crate) async fn stats(State(app): State<App>, mut params: QueryParams) -> ApiResult {
    let query = time_range_query(&mut params, None)?;
    let consistency = params.finish_read()?;
    search_ledger(&app, consistency, move |service, machine| service.reports().stats(machine, &query)).await
}
