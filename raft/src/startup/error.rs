//! Why a node does not start.

use std::path::PathBuf;

use campanile_storage::StorageError;

use crate::prerelease::{MIGRATION_HINT, WRITTEN_BEFORE_RELEASE};
use crate::versioned;

/// The message of a node that was removed.
pub const REMOVED: &str =
    "this node was removed from the cluster: to join it again, start it with an empty data directory";

#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error("the configuration cannot work: {0}")]
    Configuration(String),
    #[error(
        "the data directory belongs to the cluster {found:?}, not to {wanted:?}: choose another directory"
    )]
    OtherCluster {
        /// The cluster on the disk.
        found: String,
        /// The one in the configuration.
        wanted: String,
    },
    #[error("{} {WRITTEN_BEFORE_RELEASE}. Nothing in it was changed: {MIGRATION_HINT}", .0.display())]
    Prerelease(PathBuf),
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error("the backup in the data directory cannot be restored: {0}")]
    Restore(String),
    /// This version is too old for the cluster that it would join.
    #[error("this node cannot join")]
    Format(#[from] versioned::FormatError),
    /// This node was removed from its cluster, and its id never comes back.
    #[error("{REMOVED}")]
    Removed,
    #[error("consensus does not start: {0}")]
    Consensus(String),
}
