//! Read-only reports over the state and the ledger: `/v1/overview`, `/v1/explain`, `/v1/upcoming`, `/v1/timeline`,
//! `/v1/lanes`, `/v1/stats`, `/v1/missed` and `/v1/outages`.

use axum::Extension;
use axum::extract::{Path, State};
use campanile_api::explain::Explanation;
use campanile_api::lane::{Lanes, MAX_LANES};
use campanile_api::missed::MissedRuns;
use campanile_api::outage::Outage;
use campanile_api::overview::Overview;
use campanile_api::page::Page;
use campanile_api::problem::Problem;
use campanile_api::stats::{Report, Stats};
use campanile_api::timeline::{DEFAULT_BUCKETS, MAX_BUCKETS, Timeline};
use campanile_api::upcoming::Upcoming;
use campanile_core::model::definition::ScheduleName;
use campanile_core::model::maintenance::MAX_LENGTH;
use campanile_core::model::schedule::Schedule;
use campanile_core::primitives::time::Span;

use super::App;
use super::extract::SchedulePath;
use super::query::QueryParams;
use super::response::{ApiResult, read_state, search_ledger};
use crate::auth::Principal;
use crate::history::{FiringFilter, NamespaceFilter};
use crate::reports::PlannedFreeze;
use crate::reports::outages::OutageFilter;
use crate::reports::period::{self, Selection};
use crate::reports::schedule_lookup::{has_labels, schedule_not_found};
use crate::reports::timeline::TimeRangeQuery;
use crate::service::Consistency;

const DAY: Span = Span::from_secs(86_400);
const WEEK: Span = Span::from_secs(7 * 86_400);
/// The maximum number of missed runs that a response lists, and also of intended ones.
const MAX_MISSED: usize = 5_000;

/// Get the number of schedules by status, and the next scheduled time.
#[utoipa::path(
    get, path = "/v1/overview", operation_id = "overview", tag = "schedules",
    params(
        ("namespace" = Option<String>, Query, description = "Only schedules in this namespace."),
        ("consistency" = Option<String>, Query, description = "`linearizable` (default) or `stale`."),
    ),
    responses((status = 200, description = "The current status.", body = Overview)),
)]
pub(crate) async fn overview(State(app): State<App>, mut params: QueryParams) -> ApiResult {
    let namespaces = params.namespaces()?;
    let consistency = params.finish_read()?;
    read_state(&app, consistency, move |service, machine| Ok(service.overview(machine, &namespaces))).await
}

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
    let visible = params.visible_namespaces();
    let consistency = params.finish_read()?;
    let hosts = (app.hosts)();
    let schedule = app.service.cluster_handle().state().named(&name).cloned();
    if let Some(queue) = schedule.as_ref().and_then(|schedule| schedule.definition.target.queue()) {
        // The explanation then knows the workers of all nodes.
        app.service.workers.of_queue(queue).await;
    }
    search_ledger(&app, consistency, move |service, machine| {
        let is_led = service.cluster_handle().leader().is_some();
        let mut explanation = service.reports().explain(machine, &name, at, &hosts, is_led)?;
        if let (Some(queue), Some(name)) = (&explanation.worker_queue, &explanation.paused_worker)
            && !service.history_store().waits(machine, service.now()).may_manage(&visible, queue, name)
        {
            (explanation.paused_worker, explanation.worker_queue) = (None, None);
            for text in explanation.summary.iter_mut().chain([&mut explanation.text]) {
                *text += " Only an operator of the cluster can resume that worker.";
            }
        }
        Ok(explanation)
    })
    .await
}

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
fn time_range_query(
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

/// Get the runs of each schedule in a period, beside those of the period before.
///
/// The counts are complete, however many runs there were. The period can have at most 400 days. The first request
/// after the start of a node reads the history of both periods, and later ones are several times faster.
#[utoipa::path(
    get, path = "/v1/stats/schedules", operation_id = "report", tag = "firings",
    params(
        ("after" = Option<String>, Query, description = "The start of the period, inclusive. The default is seven days \
            before its end."),
        ("before" = Option<String>, Query, description = "The end of the period, exclusive. The default is now."),
        ("namespace" = Option<String>, Query, description = "Only schedules in this namespace."),
        ("label" = Option<Vec<String>>, Query, description = "Only with this label, `key=value`. Can be repeated."),
        ("consistency" = Option<String>, Query, description = "`linearizable` (default) or `stale`."),
    ),
    responses((status = 200, description = "The report.", body = Report)),
)]
pub(crate) async fn report(State(app): State<App>, mut params: QueryParams) -> ApiResult {
    let (after, before) = (params.instant("after")?, params.instant("before")?);
    let query =
        TimeRangeQuery { after, before, namespaces: params.namespaces()?, schedule: None, next: None };
    let labels = params.labels();
    let consistency = params.finish_read()?;
    search_ledger(&app, consistency, move |service, machine| {
        let context = service.health_context(machine);
        let (from, to) = query.resolve_with(context.now, WEEK)?;
        let selection = Selection { namespaces: query.namespaces, labels };
        period::report(service.history_store(), machine, context, &(from..to), &selection)
    })
    .await
}

/// List the scheduled runs that never started, newest first.
///
/// A run is missed if it was due, never started, and was not held, skipped or cancelled on purpose. The times in a
/// freeze that catches up appear when it ends. The search reads the newest 200,000 events.
#[utoipa::path(
    get, path = "/v1/missed", operation_id = "list_missed_runs", tag = "firings",
    params(
        ("after" = Option<String>, Query, description = "Only scheduled times after this time."),
        ("before" = Option<String>, Query, description = "Only scheduled times before this time."),
        ("namespace" = Option<String>, Query, description = "Only schedules in this namespace."),
        ("schedule" = Option<String>, Query, description = "Only this schedule, `namespace/name`."),
        ("count_only" = Option<bool>, Query, description = "Leaves `items` empty."),
        ("consistency" = Option<String>, Query, description = "`linearizable` (default) or `stale`."),
    ),
    responses((status = 200, description = "The runs and their numbers.", body = MissedRuns)),
)]
pub(crate) async fn missed(State(app): State<App>, mut params: QueryParams) -> ApiResult {
    let schedule = params.schedule()?;
    let filter = FiringFilter {
        namespaces: params.namespaces()?,
        after: params.instant("after")?,
        before: params.instant("before")?,
        limit: if params.flag("count_only")? { 0 } else { MAX_MISSED },
        ..FiringFilter::default()
    };
    let consistency = params.finish_read()?;
    search_ledger(&app, consistency, move |service, machine| {
        let only = match &schedule {
            Some(name) => Some(&**machine.named(name).ok_or_else(|| schedule_not_found(name))?),
            None => None,
        };
        service.reports().missed(machine, only, &filter)
    })
    .await
}

/// List outages, newest first.
///
/// An outage is a time of more than a second without a leader. So is one in which the leader could start no job. The response shows its effect on schedules.
#[utoipa::path(
    get, path = "/v1/outages", operation_id = "list_outages", tag = "cluster",
    params(
        ("after" = Option<String>, Query, description = "Only outages that ended after this time."),
        ("before" = Option<String>, Query, description = "Only outages that ended before this time."),
        ("limit" = Option<u32>, Query, minimum = 1, maximum = 1000, description = "The page size. The default is 100."),
        ("page_token" = Option<String>, Query, description = "The `next_page_token` of the previous page."),
        ("consistency" = Option<String>, Query, description = "`linearizable` (default) or `stale`."),
    ),
    responses((status = 200, description = "A page of outages.", body = Page<Outage>)),
)]
pub(crate) async fn list_outages(State(app): State<App>, mut params: QueryParams) -> ApiResult {
    let filter = OutageFilter {
        namespaces: params.visible_namespaces(),
        after: params.instant("after")?,
        before: params.instant("before")?,
        limit: params.limit()?,
        page_token: params.one("page_token")?,
    };
    let consistency = params.finish_read()?;
    search_ledger(&app, consistency, move |service, machine| service.reports().outages(machine, &filter))
        .await
}

/// Get an outage and the affected schedules.
#[utoipa::path(
    get, path = "/v1/outages/{id}", operation_id = "get_outage", tag = "cluster",
    params(
        ("id" = String, Path, description = "The id of the outage, `index.n`."),
        ("consistency" = Option<String>, Query, description = "`linearizable` (default) or `stale`."),
    ),
    responses((status = 200, description = "The outage.", body = Outage)),
)]
pub(crate) async fn get_outage(
    State(app): State<App>,
    Extension(principal): Extension<Principal>,
    Path(id): Path<String>,
    consistency: Consistency,
) -> ApiResult {
    let namespaces = principal.namespaces();
    search_ledger(&app, consistency, move |service, machine| {
        service.reports().outage(machine, &namespaces, &id)
    })
    .await
}
