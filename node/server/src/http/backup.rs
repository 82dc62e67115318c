//! `GET /v1/backup` and `POST /v1/restore`. Both stream the file, so the size limit for requests does not apply.

use std::time::Duration;

use axum::Extension;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::Response;
use serde::Serialize;
use tokio::time::Instant;
use utoipa::ToSchema;

use super::body::chunks;
use super::query::NoParams;
use super::response::{ApiResult, json};
use super::{App, ClientAddress};
use crate::auth::Principal;
use crate::backup::BackupService;
use crate::service::audit::{RESTORE, TAKE_BACKUP};
use crate::service::restore::RestoreService;
use crate::service::write::{Caller, RequestKey, fingerprint};
use campanile_api::problem::{Code, Problem};

/// The media type of a backup.
const MEDIA_TYPE: &str = "application/vnd.campanile.backup";
/// Maximum time to record a backup or a restore in the audit log.
const RECORD_TIMEOUT: Duration = Duration::from_secs(2);

/// Backup and restore of a node.
#[derive(Clone)]
pub struct BackupServices {
    /// Creates backups.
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
#[utoipa::path(
    get, path = "/v1/backup", operation_id = "take_backup", tag = "cluster",
    responses(
        (status = 200, description = "The backup file.", content_type = "application/vnd.campanile.backup", body = Vec<u8>),
        (status = 429, description = "Another backup of this node is in progress."),
    ),
)]
pub(crate) async fn take(
    State(app): State<App>,
    Extension(principal): Extension<Principal>,
    client: Option<Extension<ClientAddress>>,
    _: NoParams,
) -> ApiResult {
    let (note, chunks) = backup_services(&app)?.backups.begin().await?;
    let caller = caller(&app, &principal, client, TAKE_BACKUP)?;
    // After the loss of a majority, a backup of the last node saves the data. So it must not depend on the record.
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
    Ok(response)
}

/// Restore a backup.
///
/// Uploads a backup to a node. The node must be the only member of an empty cluster. It loads the backup at its next
/// start.
#[utoipa::path(
    post, path = "/v1/restore", operation_id = "restore_backup", tag = "cluster",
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
    _: NoParams,
    request: Request,
) -> ApiResult {
    let restores = &backup_services(&app)?.restores;
    let caller = caller(&app, &principal, client, RESTORE)?;
    app.service.record_action(&caller, RESTORE, &own_node(&app)).await?;
    let contents = restores.stage(&app.service, chunks(request.into_body())).await?;
    // The backup replaces the audit log of this node.
    tracing::warn!(user = principal.name, index = contents.index, "a backup was staged for the next start");
    let next = "restart this node to load the backup; it rejects writes until then";
    let staged =
        StagedRestore { index: contents.index, schedules: contents.schedules, rows: contents.rows, next };
    Ok(json(StatusCode::ACCEPTED, &staged))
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
        key: RequestKey::of(None, app.service.now())?,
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
