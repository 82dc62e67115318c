//! `/v1/backup` and `/v1/restore`: takes a backup, stages one for a restore, and releases the hold of a restored
//! cluster.
//!
//! Backups are streamed in both directions, so the size limit for requests does not apply.

use std::time::Duration;

use axum::Extension;
use axum::body::{Body, Bytes};
use axum::extract::{Request, State};
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use campanile_api::object_reader::read;
use campanile_api::problem::{Code, Problem};
use campanile_api::restore::{GapChoice, ReleaseRequest, RestoreGap};
use campanile_api::time::Rfc3339;
use campanile_archive::backup::STALE_SINCE;
use campanile_core::machine::Machine;
use campanile_core::machine::command::{Operation, ReleaseRestore};
use campanile_core::primitives::format::Needs;
use campanile_core::primitives::time::Timestamp;
use campanile_core::state::recovery_window::Gap;
use serde::Serialize;
use tokio::time::{Instant, timeout};
use utoipa::ToSchema;

use super::body::{chunks, read_json};
use super::query::{NoParams, QueryParams};
use super::response::{ApiResult, json, search_ledger};
use super::{App, ClientAddress};
use crate::auth::Principal;
use crate::disk::backup::BackupService;
use crate::service::Consistency;
use crate::service::audit::{RESTORE, TAKE_BACKUP};
use crate::service::restore::RestoreService;
use crate::service::write::{Caller, PlanOutcome, RequestKey, fingerprint};

/// The media type of a backup.
const MEDIA_TYPE: &str = "application/vnd.campanile.backup";
/// Maximum time to record a backup or a restore in the audit log.
const RECORD_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a backup with `consistency=stale` waits for a quorum. Such a backup is how the data is saved after the quorum is
/// lost.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(1);

/// Backup and restore of a node.
#[derive(Clone)]
pub struct BackupServices {
    pub backups: BackupService,
    /// Accepts a backup for a restore.
    pub restores: RestoreService,
}

/// A backup that was uploaded and checked.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct StagedRestore {
    /// The index of the last log entry in the backup.
    index: u64,
    /// The number of schedules in the backup.
    schedules: usize,
    /// The number of ledger rows in the backup.
    rows: u64,
    /// The next step.
    next: &'static str,
}

/// Create a backup.
///
/// Returns the state and the ledger of this node as one file. Secrets in it are encrypted if the node has
/// `secrets.key_file`. An incomplete download cannot be restored.
///
/// If no quorum confirms that the state is current, the response to `stale` has the header `Campanile-Stale-Since` with the time of
/// the last change that it contains. That includes a ledger that another node contradicts and no quorum confirms.
#[utoipa::path(
    get, path = "/v1/backup", operation_id = "take_backup", tag = "cluster",
    params((
        "consistency" = Option<String>, Query,
        description = "`linearizable` (default) fails without a quorum. `stale` returns the file in any case.",
    )),
    responses(
        (status = 200, description = "The backup file.", content_type = "application/vnd.campanile.backup", body = Vec<u8>),
        (status = 429, description = "Another backup of this node is in progress."),
    ),
)]
pub(crate) async fn take(
    State(app): State<App>,
    Extension(principal): Extension<Principal>,
    client: Option<Extension<ClientAddress>>,
    consistency: Consistency,
) -> ApiResult {
    let backups = &backup_services(&app)?.backups;
    let confirmed = app.service.replica.read(Consistency::Linearizable);
    let is_current = if consistency == Consistency::Linearizable {
        confirmed.await?;
        backups
            .check_undisputed()
            .await
            .map_err(|disputed| Problem::new(Code::NoQuorum, disputed.to_string()))?;
        true
    } else {
        matches!(timeout(CONFIRM_TIMEOUT, confirmed).await, Ok(Ok(_)))
            && backups.check_undisputed().await.is_ok()
    };
    let stale_since = (!is_current).then(|| Rfc3339(app.service.cluster_handle().state().clock()));
    let (note, chunks) = backups.begin(stale_since).await?;
    let caller = caller(&app, &principal, client, TAKE_BACKUP)?;
    // The audit record needs a quorum, but a backup of the last surviving node must work without one.
    if let Err(error) = app.service.record_action(&caller, TAKE_BACKUP, &own_node(&app)).await {
        tracing::warn!(
            user = principal.name,
            ?error,
            "a backup is taken that the audit log does not contain"
        );
    }
    let mut response = Response::new(Body::from_stream(chunks));
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(MEDIA_TYPE));
    // The cluster name is checked in the configuration: it is ASCII without quotes.
    let name = format!("attachment; filename=\"{}-{}.campanile\"", note.cluster, note.index);
    if let Ok(name) = HeaderValue::from_str(&name) {
        headers.insert(header::CONTENT_DISPOSITION, name);
    }
    if let Some(Ok(since)) = note.stale_since.as_deref().map(HeaderValue::from_str) {
        headers.insert(STALE_SINCE, since);
    }
    Ok(response)
}

/// Restore a backup.
///
/// Uploads a backup to a node. The node must be the only member of an empty cluster. It loads the backup at its next
/// start, and starts no job until the hold is released.
#[utoipa::path(
    post, path = "/v1/restore", operation_id = "restore_backup", tag = "cluster",
    params(("hold" = Option<bool>, Query, description = "`false` starts jobs at once, and repeats the work since the backup.")),
    request_body(
        content((Vec<u8> = "application/vnd.campanile.backup"), (Vec<u8> = "application/octet-stream")),
        description = "The backup file.",
    ),
    responses(
        (status = 202, description = "The backup is complete. Restart the node to load it.", body = StagedRestore),
        (status = 409, description = "The cluster is not empty, or has several nodes."),
    ),
)]
pub(crate) async fn restore(
    State(app): State<App>,
    Extension(principal): Extension<Principal>,
    client: Option<Extension<ClientAddress>>,
    mut params: QueryParams,
    request: Request,
) -> ApiResult {
    let hold = params.enum_value("hold", &["true", "false"])? != Some("false");
    params.reject_unknown()?;
    let restores = &backup_services(&app)?.restores;
    let caller = caller(&app, &principal, client, RESTORE)?;
    app.service.record_action(&caller, RESTORE, &own_node(&app)).await?;
    let contents = restores.stage(&app.service, hold, chunks(request.into_body())).await?;
    // The backup replaces the audit log of this node.
    tracing::warn!(user = principal.name, index = contents.index, "a backup was staged for the next start");
    let next = match hold {
        true => {
            "restart this node to load the backup, and then run `campanile cluster release`; it rejects writes until the restart"
        }
        false => "restart this node to load the backup; it rejects writes until then",
    };
    let staged = StagedRestore {
        index: contents.index,
        schedules: contents.state.map_or(0, |state| state.schedules),
        rows: contents.rows,
        next,
    };
    Ok(json(StatusCode::ACCEPTED, &staged))
}

/// List the work between the backup and the restore.
///
/// The lost cluster may have done it. It waits while the cluster is held.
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
        Ok(RestoreGap::of(machine, gap, &work))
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

/// Returns the caller for the audit log. These requests are not forwarded, so they have none yet.
fn caller(
    app: &App,
    principal: &Principal,
    client: Option<Extension<ClientAddress>>,
    action: &str,
) -> Result<Caller, Problem> {
    Ok(Caller {
        principal: principal.name.as_str().into(),
        namespaces: principal.namespaces(),
        origin: client.map(|Extension(client)| client.origin(app.service.cluster_handle().node())),
        key: RequestKey::from_header(None, app.service.now())?,
        fingerprint: fingerprint(action, "", &[]),
        deadline: Instant::now() + RECORD_TIMEOUT,
    })
}

fn own_node(app: &App) -> String {
    format!("node {}", app.service.cluster_handle().node())
}

fn backup_services(app: &App) -> Result<&BackupServices, Problem> {
    app.backup.as_ref().ok_or_else(|| Problem::new(Code::NotReady, "this node has no disk"))
}

fn held_gap(machine: &Machine, now: Timestamp) -> Result<&Gap, Problem> {
    machine.held_gap_at(now).ok_or_else(|| Problem::not_found("the cluster is not held after a restore"))
}
