//! `/v1/lanes`: the past and planned firings of several schedules.

use axum::extract::State;

use super::App;
use super::query::QueryParams;
use super::response::{ApiResult, search_ledger};
use crate::history::NamespaceFilter;
use crate::reports::timeline::TimeRangeQuery;
use campanile_api::lane::{Lanes, MAX_LANES};
use campanile_api::timeline::{DEFAULT_BUCKETS, MAX_BUCKETS};

/// Get the past and planned firings of several schedules in buckets.
///
/// The range can have at most 400 days. Planned times can be missing if schedules exclude almost all of their times.
#[utoipa::path(
    get, path = "/v1/lanes", operation_id = "lanes", tag = "firings",
    params(
        ("schedule" = Vec<String>, Query, description = "A schedule, `namespace/name`. Can be repeated up to 100 times."),
        ("after" = Option<String>, Query, description = "The start of the range, inclusive. The default is one day \
            before its end."),
        ("before" = Option<String>, Query, description = "The end of the range, exclusive. It can be in the future. \
            The default is now."),
        ("buckets" = Option<u32>, Query, minimum = 1, maximum = 500, description = "The maximum number of buckets. \
            The default is 60."),
        ("consistency" = Option<String>, Query, description = "`linearizable` (default) or `stale`."),
    ),
    responses((status = 200, description = "The lanes.", body = Lanes)),
)]
pub(crate) async fn lanes(State(app): State<App>, mut params: QueryParams) -> ApiResult {
    let schedules = params.schedules(MAX_LANES)?;
    let buckets = params.number("buckets", 1, MAX_BUCKETS)?.unwrap_or(DEFAULT_BUCKETS);
    let query = TimeRangeQuery {
        after: params.instant("after")?,
        before: params.instant("before")?,
        namespaces: NamespaceFilter::default(),
        schedule: None,
        next: None,
    };
    let consistency = params.finish_read()?;
    search_ledger(&app, consistency, move |service, machine| {
        service.reports().lanes(machine, &query, &schedules, buckets)
    })
    .await
}
