//! `/v1/timeline`: counts scheduled times by result, in buckets.

use axum::extract::State;
use campanile_core::definition::ScheduleName;

use super::App;
use super::query::QueryParams;
use super::response::{ApiResult, search_ledger};
use crate::reports::timeline::TimeRangeQuery;
use campanile_api::problem::Problem;
use campanile_api::timeline::{DEFAULT_BUCKETS, MAX_BUCKETS, Timeline};

/// Get the results of a time range in buckets.
///
/// Also counts future scheduled times. The range can have at most 400 days. Without `schedule`, firings that were
/// decided more than 10 minutes after the end of the range are not counted.
#[utoipa::path(
    get, path = "/v1/timeline", operation_id = "timeline", tag = "firings",
    params(
        ("after" = Option<String>, Query, description = "The start of the range, inclusive. The default is one day \
            before its end."),
        ("before" = Option<String>, Query, description = "The end of the range, exclusive. It can be in the future. \
            The default is now."),
        ("buckets" = Option<u32>, Query, minimum = 1, maximum = 500, description = "The maximum number of buckets. \
            The default is 60."),
        ("namespace" = Option<String>, Query, description = "Only schedules in this namespace."),
        ("schedule" = Option<String>, Query, description = "Only this schedule, `namespace/name`."),
        ("next" = Option<String>, Query, description = "The `next` of the previous response, to continue with the same range."),
        ("consistency" = Option<String>, Query, description = "`linearizable` (default) or `stale`."),
    ),
    responses((status = 200, description = "The buckets.", body = Timeline)),
)]
pub(crate) async fn timeline(State(app): State<App>, mut params: QueryParams) -> ApiResult {
    let buckets = params.number("buckets", 1, MAX_BUCKETS)?.unwrap_or(DEFAULT_BUCKETS);
    let schedule = params.schedule()?;
    let query = time_range_query(&mut params, schedule)?;
    let consistency = params.finish_read()?;
    search_ledger(&app, consistency, move |service, machine| {
        service.reports().timeline(machine, &query, buckets)
    })
    .await
}

/// Reads the parameters that timelines and statistics share.
pub(crate) fn time_range_query(
    params: &mut QueryParams,
    schedule: Option<ScheduleName>,
) -> Result<TimeRangeQuery, Problem> {
    Ok(TimeRangeQuery {
        after: params.instant("after")?,
        before: params.instant("before")?,
        namespaces: params.namespaces()?,
        schedule,
        next: params.one("next")?,
    })
}
