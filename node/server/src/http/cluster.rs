//! `/v1/cluster`: members, leader and maintenance. `/v1/hosts`: the webhook hosts of a node.

use axum::Extension;
use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::IntoResponse;
use campanile_api::cluster::{AcceptClockRequest, Cluster, TransferLeadershipRequest};
use campanile_api::object_reader::read;
use campanile_api::problem::Problem;
use campanile_api::webhook_host::WebhookHostList;
use campanile_core::primitives::id::NodeId;

use super::App;
use super::body::read_json;
use super::query::NoParams;
use super::response::{ApiResult, json, ok};
use crate::service::Consistency;
use crate::service::write::Caller;

/// Get the state of the cluster.
///
/// Returns what the responding node knows. It does not need a quorum.
#[utoipa::path(
    get, path = "/v1/cluster", operation_id = "get_cluster", tag = "cluster",
    responses((status = 200, description = "The nodes, the leader and the progress of each node.", body = Cluster)),
)]
pub(crate) async fn get(State(app): State<App>, _: Consistency) -> ApiResult {
    ok(&app.service.cluster(&app.service.cluster_handle().state()).await)
}

/// Remove a node from the cluster.
#[utoipa::path(
    delete, path = "/v1/cluster/nodes/{id}", operation_id = "remove_node", tag = "cluster",
    params(("id" = u64, Path)),
    responses((status = 204, description = "The node is not a member of the cluster.")),
)]
pub(crate) async fn remove_node(
    State(app): State<App>,
    Extension(caller): Extension<Caller>,
    Path(id): Path<String>,
    _: NoParams,
) -> ApiResult {
    let node =
        id.parse().map_err(|_| Problem::not_found(format!("{id:?} is not a node id, which is a number")))?;
    app.service.remove_node(&caller, NodeId(node)).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// Transfer the leadership to another node.
#[utoipa::path(
    post, path = "/v1/cluster/transfer", operation_id = "transfer_leadership", tag = "cluster",
    request_body(content = TransferLeadershipRequest, description = "`{}` selects the node whose log is most up to date."),
    responses(
        (status = 202, description = "The transfer has started.", body = Cluster),
        (status = 409, description = "The node is already the leader, is not a voter, or does not respond."),
    ),
)]
pub(crate) async fn transfer(
    State(app): State<App>,
    Extension(caller): Extension<Caller>,
    _: NoParams,
    body: Bytes,
) -> ApiResult {
    let request = read_json(&app, body, read).await?;
    app.service.transfer(&caller, &request).await?;
    Ok(json(StatusCode::ACCEPTED, &app.service.cluster(&app.service.cluster_handle().state()).await))
}

/// Accept the clock of the leader.
///
/// Use this if the leader's clock is correct, but ahead of the cluster's time by more than `cluster.max_clock_jump`.
#[utoipa::path(
    post, path = "/v1/cluster/accept-clock", operation_id = "accept_clock", tag = "cluster",
    request_body = AcceptClockRequest,
    responses(
        (status = 200, description = "The cluster uses the time of the clock.", body = Cluster),
        (status = 409, description = "The leader's clock shows a different time."),
    ),
)]
pub(crate) async fn accept_clock(
    State(app): State<App>,
    Extension(caller): Extension<Caller>,
    _: NoParams,
    body: Bytes,
) -> ApiResult {
    let request = read_json(&app, body, read).await?;
    app.service.accept_clock(&caller, &request).await?;
    ok(&app.service.cluster(&app.service.cluster_handle().state()).await)
}

/// List the webhook hosts of this node.
///
/// Returns the hosts that the node sends requests to, or that do not respond to it. It does not need a quorum.
#[utoipa::path(
    get, path = "/v1/hosts", operation_id = "list_hosts", tag = "cluster",
    responses((status = 200, description = "The hosts and their state.", body = WebhookHostList)),
)]
pub(crate) async fn list_hosts(State(app): State<App>, _: NoParams) -> ApiResult {
    ok(&WebhookHostList { node: app.service.cluster_handle().node().0, items: (app.hosts)() })
}
