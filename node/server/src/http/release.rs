//! `/v1/restore/gap` and `/v1/restore/release`: the hold of a restored cluster.

use axum::Extension;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::IntoResponse;
use campanile_core::command::{Operation, ReleaseRestore};
use campanile_core::format::Needs;
use campanile_core::gap::Gap;
use campanile_core::machine::Machine;
use campanile_core::time::Timestamp;

use super::App;
use super::body::read_json;
use super::query::NoParams;
use super::response::{ApiResult, search_ledger};
use crate::service::Consistency;
use crate::service::write::{Caller, PlanOutcome};
use campanile_api::object_reader::read;
use campanile_api::problem::Problem;
use campanile_api::restore::{GapChoice, ReleaseRequest, RestoreGap};
use campanile_api::time::Rfc3339;

/// List the work between the backup and the restore.
///
/// The lost cluster may have done it. It waits while the cluster is held (`campanile restore --hold`).
#[utoipa::path(
    get, path = "/v1/restore/gap", operation_id = "get_restore_gap", tag = "cluster",
    params(("consistency" = Option<String>, Query, description = "`linearizable` (default) or `stale`.")),
    responses(
        (status = 200, description = "The work.", body = RestoreGap),
        (status = 404, description = "The cluster is not held."),
    ),
)]
pub(crate) async fn gap(State(app): State<App>, consistency: Consistency) -> ApiResult {
    search_ledger(&app, consistency, move |service, machine| {
        let now = service.now().max(machine.clock());
        let gap = held_gap(machine, now)?;
        let work = service.reports().planners.with(|planner| planner.gap_work(machine, gap, now));
        Ok(RestoreGap::of(Rfc3339(gap.from), Rfc3339(gap.until), &work))
    })
    .await
}

/// End the hold of a restored cluster.
///
/// Times after the restore follow the `catch_up` of their schedules in any case.
#[utoipa::path(
    post, path = "/v1/restore/release", operation_id = "release_restore", tag = "cluster",
    request_body = ReleaseRequest,
    responses(
        (status = 204, description = "Jobs start."),
        (status = 404, description = "The cluster is not held."),
    ),
)]
pub(crate) async fn release(
    State(app): State<App>,
    Extension(caller): Extension<Caller>,
    _: NoParams,
    body: Bytes,
) -> ApiResult {
    let ReleaseRequest { gap } = read_json(&app, body, read).await?;
    let command = ReleaseRestore { skip: gap == GapChoice::Skip, request: caller.request(), needs: Needs };
    let plan = move |_: &mut _, now, machine: &Machine| match held_gap(machine, now) {
        Ok(_) => PlanOutcome::Propose(Box::new(Operation::ReleaseRestore(command.clone()))),
        Err(problem) => PlanOutcome::Refuse(problem),
    };
    app.service.write(&caller, std::sync::Arc::new(plan)).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

fn held_gap(machine: &Machine, now: Timestamp) -> Result<&Gap, Problem> {
    machine.held_gap_at(now).ok_or_else(|| Problem::not_found("the cluster is not held after a restore"))
}
