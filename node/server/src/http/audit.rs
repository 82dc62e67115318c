//! `/v1/audit`: who changed something, when, from where, and what.

use std::sync::LazyLock;

use axum::Extension;
use axum::extract::State;
use campanile_api::audit::AuditEntry;
use campanile_api::page::Page;
use campanile_api::problem::Problem;
use campanile_core::machine::command::Operation;
use campanile_core::model::definition::ScheduleName;

use super::App;
use super::query::QueryParams;
use super::response::{ApiResult, search_ledger};
use crate::auth::Principal;
use crate::history::AuditFilter;
use crate::service::audit::ACTIONS;

/// The values of `operation`.
pub(super) static OPERATIONS: LazyLock<Vec<&'static str>> =
    LazyLock::new(|| Operation::NAMES.iter().chain(&ACTIONS).copied().collect());

/// List the changes of users, newest first.
///
/// Each entry says who sent a request, when, from where, and what it changed. A user with access to some namespaces sees
/// only the changes in those.
#[utoipa::path(
    get, path = "/v1/audit", operation_id = "list_audit", tag = "ledger",
    params(
        ("user" = Option<String>, Query, description = "Only requests of this user, such as the name of a token."),
        ("namespace" = Option<String>, Query, description = "Only requests that changed schedules in this namespace."),
        ("schedule" = Option<String>, Query, description = "Only requests that changed this schedule, `namespace/name`."),
        ("operation" = Option<String>, Query, description = "Only this operation, such as `put_schedule` or `take_backup`."),
        ("since" = Option<String>, Query, description = "Only requests at this time or later."),
        ("until" = Option<String>, Query, description = "Only requests before this time."),
        ("limit" = Option<u32>, Query, minimum = 1, maximum = 1000, description = "The page size. The default is 100."),
        ("page_token" = Option<String>, Query, description = "The `next_page_token` of the previous page."),
        ("consistency" = Option<String>, Query, description = "`linearizable` (default) or `stale`."),
    ),
    responses((status = 200, description = "A page of requests. With a filter, it can be short or empty and still have a \
        next page.", body = Page<AuditEntry>)),
)]
pub(crate) async fn list(
    State(app): State<App>,
    Extension(user): Extension<Principal>,
    mut params: QueryParams,
) -> ApiResult {
    let filter = AuditFilter {
        user: params.one("user")?,
        namespaces: params.namespaces()?,
        schedule: params.one("schedule")?.map(|name| ScheduleName::parse(&name)).transpose().map_err(
            |bad| {
                Problem::bad_request(format!(
                    "schedule must be namespace/name: its {} {}",
                    bad.segment, bad.why
                ))
            },
        )?,
        operation: params.enum_value("operation", &OPERATIONS)?,
        since: params.instant("since")?,
        until: params.instant("until")?,
        visible: params.visible_namespaces(),
        limit: params.limit()?,
        page_token: params.one("page_token")?,
    };
    let consistency = params.finish_read()?;
    search_ledger(&app, consistency, move |service, machine| {
        Ok(user.redacted(service.history_store().audit(machine, &filter)?))
    })
    .await
}
