//! Reads backup files without a node.
//!
//! ```text
//!   GET /v1/backup ──▶ service::backup ──▶ new snapshot (raft) ──▶ archive, piece by piece ──▶ client
//!   campanile restore FILE ──▶ inspect ──▶ a summary, after every byte was checked
//! ```
//! The container is `campanile_storage::archive`, as for exports. This module defines the header of a backup. It does
//! not decide whether a backup may be restored: that needs an empty directory or a node whose cluster is empty.

mod offline;

pub use campanile_raft::restore::RestoreError;
pub use offline::{BackupSummary, inspect, put, stage_definitions};

use serde::{Deserialize, Serialize};

/// The version of the header.
pub const FORMAT: u16 = 1;
/// The `kind` in the header of a backup.
pub const KIND: &str = "backup";

/// The HTTP header with [`BackupHeader::stale_since`].
pub const STALE_SINCE: &str = "campanile-stale-since";

/// The header of a backup, as JSON.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupHeader {
    /// [`KIND`].
    pub kind: String,
    /// [`FORMAT`].
    pub format: u16,
    /// The version of the node that wrote it.
    pub version: String,
    /// The cluster's name.
    pub cluster: String,
    /// The node that wrote it.
    pub node: u64,
    /// When it was written, in RFC 3339.
    pub made_at: String,
    /// The last log entry in it.
    pub index: u64,
    /// If no quorum has confirmed that it is current: the time of that entry, in RFC 3339. Later changes may be missing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stale_since: Option<String>,
}
