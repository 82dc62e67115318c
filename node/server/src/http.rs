//! The HTTP API: routes and middleware.
//!
//! ```text
//! request ─▶ reject foreign web pages ─▶ authenticate ─▶ authorize ─▶ forward writes to the leader ─▶ handler
//! ```
//! The leader authorizes a forwarded request again, with the user that the other node has authenticated.
//!
//! Each resource has its own file. Handlers parse requests with [`campanile_api`], call [`crate::service`] and return
//! JSON. No other module uses axum for this API. Unknown paths, parameters and fields are errors.

mod access;
mod apply;
mod audit;
mod backfills;
mod backup;
mod body;
mod browser;
mod calendars;
mod cluster;
mod dead_letters;
mod extract;
mod firings;
mod forward_server;
mod forward_to_leader;
mod health;
mod incidents;
mod leases;
mod ledger;
mod maintenance;
mod middleware;
mod namespaces;
mod not_found;
mod notify;
mod openapi;
mod operations;
mod output;
mod pings;
mod query;
mod queues;
mod quotas;
mod reports;
mod response;
mod restore_hold;
mod route;
mod schedules;
mod secrets;
mod serve;
mod session;
mod sign_in;
mod static_files;
mod timers;
mod tokens;
mod verify;
mod workers;

use std::net::IpAddr;
use std::sync::{Arc, LazyLock};

use axum::middleware::from_fn_with_state;
use axum::routing::{get, post};
use axum::{Extension, Router};
use campanile_api::problem::Problem;
use campanile_api::webhook_host::WebhookHost;
use campanile_core::machine::command::RequestOrigin;
use campanile_core::primitives::id::NodeId;
use futures_util::future::BoxFuture;
use utoipa_axum::router::OpenApiRouter;

use crate::auth::Authenticator;
use crate::auth::oidc::SignIn;
use crate::metrics;
use crate::service::Service;
use route::{BuildRoute, routes};

pub use backup::BackupServices;
pub use forward_server::ForwardHandler;
pub use openapi::document as openapi_document;
pub use serve::{ApiServer, ApiTls, serve_on};

/// The maximum size of a request body in bytes. Only sets of schedules and timers can be larger.
pub const BODY_LIMIT: usize = 1024 * 1024;

/// The IP address of the client, an extension of each request. Calls within the process have none.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClientAddress(pub IpAddr);

impl ClientAddress {
    /// Returns the origin of a request to `node`, for the audit log.
    pub fn origin(self, node: NodeId) -> RequestOrigin {
        RequestOrigin { address: self.0.to_canonical().to_string().into(), node }
    }
}

/// Returns the metrics of this node in the given format.
pub type MetricsText =
    Arc<dyn Fn(metrics::Format) -> BoxFuture<'static, Result<String, Problem>> + Send + Sync>;
/// Returns all reasons why this node is not ready. Empty if it is ready.
pub type ReadinessCheck = Arc<dyn Fn(ReadyFor) -> Vec<String> + Send + Sync>;

/// What a node must be able to do to be ready.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadyFor {
    /// Run schedules, and accept all writes.
    Everything,
    /// Serve clients. Low disk space and a wrong clock are ignored, because they can affect all nodes at once. A
    /// missing key counts only if another node is fitter.
    Clients,
}
/// Returns the webhook hosts of this node, ordered by name.
pub type HostsProvider = Arc<dyn Fn() -> Vec<WebhookHost> + Send + Sync>;
/// Called after each request, for metrics.
pub type RequestObserver = Arc<dyn Fn(&RequestInfo<'_>) + Send + Sync>;

/// A completed request.
#[derive(Debug, Clone, Copy)]
pub struct RequestInfo<'a> {
    /// The HTTP method. `other` for an unknown one.
    pub method: &'static str,
    /// The route, such as `/v1/schedules/{ns}/{name}`. `unknown` if none matches.
    pub route: &'a str,
    pub status: u16,
    /// The time from the end of the request headers to the response.
    pub took: std::time::Duration,
}

/// The shared state of all handlers. It is cloned for each request and each router layer.
pub type App = Arc<AppState>;

/// The services that the handlers use.
#[derive(Clone)]
pub struct AppState {
    pub service: Arc<Service>,
    /// Authenticates requests. `None` if the node has no token: then the programs of its own user are `anonymous`.
    pub authenticator: Option<Authenticator>,
    /// True if the programs of its own user are `anonymous` although the node has a token, unless they send a valid one.
    pub trusts_owner: bool,
    /// Signs users in at the OIDC issuer. `None` if no client is configured.
    pub sign_in: Option<Arc<SignIn>>,
    /// The content of `/metrics`.
    pub metrics: MetricsText,
    /// The content of `/readyz`.
    pub not_ready: ReadinessCheck,
    /// The content of `/v1/hosts`.
    pub hosts: HostsProvider,
    /// Called after each request.
    pub observer: Option<RequestObserver>,
    /// Backup and restore. `None` if the node has no disk.
    pub backup: Option<BackupServices>,
}

/// Returns the router for the API address of a node.
pub fn router(app: App) -> Router {
    let handlers = handlers(&app).layer(from_fn_with_state(app.clone(), middleware::run_for_user));
    let record = Router::new().route(pings::ROUTE, post(pings::record)).with_state(app.clone());
    let record = record.layer(from_fn_with_state(app.clone(), middleware::run_internal));
    let ping = get(pings::receive).post(pings::receive).layer(Extension(pings::Recorder(record)));
    let open = Router::new()
        .route("/livez", get(health::livez))
        .route("/readyz", get(health::readyz))
        .route("/ping/{uuid}", ping.clone())
        .route("/ping/{uuid}/", ping.clone())
        .route("/ping/{uuid}/{signal}", ping)
        .route("/", get(static_files::serve))
        .route("/app.js", get(static_files::serve))
        .route("/app.css", get(static_files::serve))
        .route("/docs", get(static_files::redirect_to_manual))
        .route("/docs/", get(static_files::serve))
        .route("/docs/{*path}", get(static_files::serve))
        .method_not_allowed_fallback(not_found::method_not_allowed)
        .with_state(app.clone());
    open.layer(from_fn_with_state(app, middleware::run_public)).merge(handlers)
}

/// Returns the handler for requests that other nodes forward to this one.
pub fn forwarded_request_handler(app: &App) -> ForwardHandler {
    let handlers = handlers(app).layer(from_fn_with_state(app.clone(), middleware::run_forwarded));
    forward_server::forward_handler(handlers, app.service.clone())
}

/// Built once per process, because creating the OpenAPI document is most of the cost of a router, and tests run many
/// nodes in one process.
static ROUTES: LazyLock<(Router<App>, operations::Writes)> = LazyLock::new(|| {
    let without_schemas = operations()
        .into_iter()
        .map(|build| build())
        .map(|(_, paths, handlers)| (Vec::new(), paths, handlers));
    let (router, document) =
        without_schemas.fold(OpenApiRouter::new(), OpenApiRouter::routes).split_for_parts();
    (router, operations::Writes::new(document.paths))
});

/// Returns the handlers without authentication, authorization and forwarding.
fn handlers(app: &App) -> Router {
    ROUTES
        .0
        .clone()
        .route("/metrics", get(health::metrics))
        .route("/v1/openapi.json", get(openapi::openapi))
        .fallback(not_found::not_found)
        .method_not_allowed_fallback(not_found::method_not_allowed)
        .with_state(app.clone())
}

/// Returns all routes that are in the OpenAPI document.
fn operations() -> Vec<BuildRoute> {
    vec![
        routes!(schedules: list),
        routes!(schedules: get, put, patch, delete),
        routes!(schedules: pause),
        routes!(schedules: resume),
        routes!(schedules: dismiss),
        routes!(schedules: trigger),
        routes!(schedules: next),
        routes!(timers: list, change),
        routes!(timers: get, put, cancel),
        routes!(timers: explain),
        routes!(timers: find),
        routes!(schedules: set_watermark),
        routes!(schedules: set_last_success),
        routes!(schedules: revisions),
        routes!(backfills: create, list),
        routes!(backfills: get, cancel),
        routes!(firings: list_for_schedule),
        routes!(firings: list),
        routes!(firings: get),
        routes!(firings: plan_rerun, rerun),
        routes!(firings: cancel),
        routes!(output: read),
        routes!(reports: explain),
        routes!(reports: list_outages),
        routes!(reports: get_outage),
        routes!(reports: timeline),
        routes!(reports: lanes),
        routes!(reports: upcoming),
        routes!(reports: overview),
        routes!(reports: stats),
        routes!(reports: report),
        routes!(reports: missed),
        routes!(ledger: rows),
        routes!(audit: list),
        routes!(verify: verify),
        routes!(ledger: stream),
        routes!(ledger: export),
        routes!(schedules: preview),
        routes!(apply: apply),
        routes!(apply: claim, end_claim),
        routes!(calendars: list),
        routes!(calendars: get, put, delete),
        routes!(secrets: list),
        routes!(secrets: get, put, delete),
        routes!(dead_letters: list),
        routes!(dead_letters: delete),
        routes!(dead_letters: discard),
        routes!(dead_letters: rerun),
        routes!(queues: list),
        routes!(queues: get, put, delete),
        routes!(queues: pause),
        routes!(queues: resume),
        routes!(workers: list),
        routes!(workers: sign_off),
        routes!(workers: pause),
        routes!(workers: resume),
        routes!(workers: forget),
        routes!(leases: lease),
        routes!(leases: list),
        routes!(leases: requeue),
        routes!(leases: watch),
        routes!(leases: heartbeat),
        routes!(leases: settle),
        routes!(leases: settle_batch),
        routes!(output: write),
        routes!(cluster: get),
        routes!(cluster: remove_node),
        routes!(cluster: transfer),
        routes!(cluster: accept_clock),
        routes!(session: whoami),
        routes!(session: create, delete),
        routes!(sign_in: provider),
        routes!(sign_in: authorize),
        routes!(sign_in: callback),
        routes!(sign_in: device),
        routes!(sign_in: device_token),
        routes!(sign_in: refresh),
        routes!(sign_in: revoke),
        routes!(tokens: list, create),
        routes!(tokens: get, delete),
        routes!(tokens: rotate),
        routes!(backup: take),
        routes!(backup: restore),
        routes!(backup: gap),
        routes!(backup: release),
        routes!(cluster: list_hosts),
        routes!(incidents: list),
        routes!(incidents: get),
        routes!(incidents: dismiss),
        routes!(notify: test),
        routes!(notify: list, put_for_cluster, delete_for_cluster),
        routes!(notify: put, delete),
        routes!(maintenance::freezes: list),
        routes!(maintenance::freezes: put, delete),
        routes!(maintenance::silences: list),
        routes!(maintenance::silences: put, delete),
        routes!(quotas: list),
        routes!(quotas: put),
        routes!(pings: record),
        routes!(pings: url),
    ]
}
