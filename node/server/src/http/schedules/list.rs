//! `GET /v1/schedules`: lists schedules.

use axum::extract::State;

use super::as_of;
use crate::http::App;
use crate::http::query::QueryParams;
use crate::http::response::{ApiResult, read_state, search_ledger};
use crate::schedule_lookup::{ScheduleFilter, ScheduleOrder, TARGETS, TextSearch};
use crate::service::schedule_view::add_recent;
use campanile_api::as_of::ScheduleAsOf;
use campanile_api::overview::CONDITIONS;
use campanile_api::page::Page;
use campanile_api::problem::Problem;
use campanile_api::schedule::{STATES, Schedule};

/// List schedules with their status.
#[utoipa::path(
    get, path = "/v1/schedules", operation_id = "list_schedules", tag = "schedules",
    params(
        ("namespace" = Option<String>, Query, description = "Only schedules in this namespace."),
        ("label" = Option<Vec<String>>, Query, description = "Only with this label: `key=value` or `key`. Can be repeated."),
        ("state" = Option<String>, Query, description = "`active`, `paused`, `errored` or `finished`."),
        ("status" = Option<String>, Query, description = "A health: `unhealthy`, `held` or `healthy`. Or `failing`, `late`, `running`, `paused`, `waiting` or `missing`. Cannot be combined \
            with `as_of`."),
        ("target" = Option<String>, Query, description = "`webhook`, `queue`, `command`, `ping` or `backup`."),
        ("q" = Option<String>, Query, description = "Part of a name, description, label or time zone, in any case. At most 256 characters."),
        ("recent" = Option<bool>, Query, description = "`true` adds the last results, as `status.recent`."),
        ("sort" = Option<String>, Query, description = "`name` (default), or `next` for those with a next scheduled time."),
        ("limit" = Option<u32>, Query, minimum = 1, maximum = 1000, description = "The page size. The default is 100."),
        ("page_token" = Option<String>, Query, description = "The `next_page_token` of the previous page."),
        ("as_of" = Option<String>, Query, description = "Returns the schedules as they were at this time or log \
            index, ordered by creation. Cannot be combined with `sort`."),
        ("consistency" = Option<String>, Query, description = "`linearizable` (default) or `stale`."),
    ),
    responses(
        (status = 200, description = "A page of schedules.", body = ListAnswer),
        (status = 410, description = "`watch_expired`: retention has deleted the records of that time."),
    ),
)]
pub(crate) async fn list(State(app): State<App>, mut params: QueryParams) -> ApiResult {
    let sort = params.enum_value("sort", &["name", "next"])?;
    let status = params.enum_value("status", &CONDITIONS.map(|(name, _)| name))?;
    let status = status.and_then(|given| CONDITIONS.into_iter().find(|(name, _)| *name == given));
    let status = status.map(|(_, condition)| condition);
    let sorted = sort.is_some();
    let filter = ScheduleFilter {
        namespaces: params.namespaces()?,
        labels: params.labels(),
        state: params.enum_value("state", &STATES)?.map(str::to_owned),
        status,
        target: params.enum_value("target", &TARGETS)?,
        q: params.one("q")?.map(|text| TextSearch::of(&text)).transpose()?,
        sort: if sort == Some("next") { ScheduleOrder::Next } else { ScheduleOrder::Name },
        limit: params.limit()?,
        page_token: params.one("page_token")?,
    };
    let (consistency, as_of) = (params.consistency()?, as_of(&mut params)?);
    let recent = params.flag("recent")?;
    params.reject_unknown()?;
    let Some(as_of) = as_of else {
        return read_state(&app, consistency, move |service, machine| {
            let mut page = service.list(machine, &filter)?;
            page.items.iter_mut().filter(|_| recent).for_each(|shown| add_recent(machine, shown));
            Ok(page)
        })
        .await;
    };
    if sorted {
        return Err(Problem::bad_request("a list with as_of is ordered by creation: leave sort out").into());
    }
    if status.is_some() {
        return Err(Problem::bad_request("a list with as_of has no status: leave status out").into());
    }
    search_ledger(&app, consistency, move |service, machine| {
        service.reports().list_as_of(machine, &filter, as_of)
    })
    .await
}

/// The response to a list of schedules.
#[derive(serde::Serialize, utoipa::ToSchema)]
#[serde(untagged)]
#[expect(dead_code, reason = "only the schema of two possible responses")]
pub(crate) enum ListAnswer {
    /// The current schedules.
    Schedules(Page<Schedule>),
    /// With `as_of`: the schedules at that time.
    AsOf(Page<ScheduleAsOf>),
}
