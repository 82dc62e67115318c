//! Creates a cluster from a backup that is staged in the data directory ([`crate::restore`]).
//!
//! This node does not wait for its peers. They join it with empty disks, because it answers their `hello` only when its
//! data is complete. But it asks them first: if one belonged to a cluster, two clusters would run the same schedules.

use super::bootstrap;
use super::error::StartError;
use crate::restore::{self, RestoreError};
use crate::runtime;
use crate::settings::Options;
use crate::transport::client::PeerClient;

/// Creates the data of this node from the staged backup, if there is one ([`crate::restore`]). It asks its peers first,
/// because if one belonged to a cluster, two clusters would run the same schedules. It does not wait for them: they
/// join it later with empty disks, because it answers their `hello` only when its data is complete.
pub(super) async fn restore_staged(client: &PeerClient, options: &Options) -> Result<(), StartError> {
    let Some(staged) = restore::staged(&options.data) else { return Ok(()) };
    if let Some(peer) = bootstrap::find_cluster(client, options).await {
        return Err(StartError::Restore(format!(
            "{peer} belongs to a running cluster: stop that one and empty its disks, or remove {}",
            staged.display()
        )));
    }
    tracing::info!(file = %staged.display(), "restoring the cluster from a backup");
    let options = options.clone();
    let restored = runtime::blocking(move || restore::restore(&options, &staged)).await;
    let restored =
        restored.map_err(|error| StartError::Consensus(error.to_string()))?.map_err(|error| restore_failed(&error))?;
    tracing::info!(
        backup = %restored.backup, log_begins_behind = %restored.index, node = %restored.node,
        "the backup is restored; the other nodes may join with empty disks"
    );
    Ok(())
}

/// Never reports the error as corruption, because the data directory would then be moved aside together with the
/// backup.
fn restore_failed(error: &RestoreError) -> StartError {
    StartError::Restore(error.to_string())
}
