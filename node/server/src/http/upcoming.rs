//! `/v1/upcoming`: the work that is planned for a range of time.

use axum::extract::State;
use campanile_core::maintenance::MAX_LENGTH;
use campanile_core::schedule::Schedule;
use campanile_core::time::Span;

use super::App;
use super::query::QueryParams;
use super::response::{ApiResult, search_ledger};
use crate::reports::PlannedFreeze;
use crate::schedule_lookup::has_labels;
use campanile_api::problem::Problem;
use campanile_api::upcoming::Upcoming;

const DAY: Span = Span::from_secs(86_400);

/// List what runs in a range of time, with dependencies, holds and usual durations.
///
/// It evaluates at most 10,000 schedules. Times in a pause and timers are left out.
#[utoipa::path(
    get, path = "/v1/upcoming", operation_id = "upcoming", tag = "schedules",
    params(
        ("from" = Option<String>, Query, description = "The start of the range. The default and the earliest is now."),
        ("to" = Option<String>, Query, description = "Its end, exclusive, at most 366 days later. The default is one day later."),
        ("namespace" = Option<String>, Query, description = "Only schedules in this namespace."),
        ("label" = Option<Vec<String>>, Query, description = "Only with this label, `key=value`. Can be repeated."),
        ("freeze" = Option<String>, Query, description = "Adds `frozen`: what a freeze over the range would do, if it is of \
            the kind `skip`, `catch_up` or `run_once`."),
        ("consistency" = Option<String>, Query, description = "`linearizable` (default) or `stale`."),
    ),
    responses((status = 200, description = "The work.", body = Upcoming)),
)]
pub(crate) async fn upcoming(State(app): State<App>, mut params: QueryParams) -> ApiResult {
    let now = app.service.now();
    let from = params.instant("from")?.map_or(now, |from| from.max(now));
    let to = params.instant("to")?.unwrap_or(from + DAY);
    if to <= from || to.since(from) > MAX_LENGTH {
        return Err(Problem::bad_request(
            "to must be in the future, after from, and at most 366 days after it",
        )
        .into());
    }
    let (namespaces, labels) = (params.namespaces()?, params.labels());
    let freeze = params.enum_value("freeze", &["skip", "catch_up", "run_once"])?.map(|kind| match kind {
        "skip" => PlannedFreeze::Skip,
        "catch_up" => PlannedFreeze::CatchUp,
        _ => PlannedFreeze::RunOnce,
    });
    let consistency = params.finish_read()?;
    let selects = move |schedule: &Schedule| {
        namespaces.includes(&schedule.name) && has_labels(&schedule.definition, &labels)
    };
    search_ledger(&app, consistency, move |service, machine| {
        service.reports().upcoming(machine, from..to, &selects, freeze)
    })
    .await
}
