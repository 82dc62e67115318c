//! Removes the texts of deleted and replaced secrets from the disk of this node.
//!
//! ```text
//!   once a minute: is there a snapshot from before the last removal, or a log entry with a removed text?
//!     -> new snapshot -> older snapshots removed -> log purged, which destroys its entries
//! ```
//! Each step depends only on the machine and the disk. So it also works after a restart, and on a node that got its
//! state from a peer. The log is not purged further than necessary: a follower that lacks a purged entry needs a
//! snapshot.

use std::sync::{Arc, Weak};

use crate::consensus::{Consensus, Inner};
use crate::runtime::{self, poll_interval};

/// Checks for removed texts as long as the node exists.
pub(crate) async fn serve(inner: Weak<Inner>) {
    let Some(every) = inner.upgrade().map(|node| node.options.erase_every) else { return };
    loop {
        tokio::time::sleep(poll_interval(every)).await;
        let Some(node) = inner.upgrade() else { return };
        if let Err(why) = erase(&node).await {
            tracing::warn!(
                why,
                "removed secrets are still on this disk; the next attempt follows in {every:?}"
            );
        }
    }
}

async fn erase(node: &Arc<Inner>) -> Result<(), String> {
    let removed = node.view.machine().removed_secrets();
    let (snapshots_before, log_up_to) = (removed.snapshots_before().0, removed.log_up_to().0);
    if snapshots_before == 0 {
        return Ok(());
    }
    let snapshots = node.snapshots.clone();
    if snapshots.newest_index() < snapshots_before {
        Consensus::new(Arc::clone(node)).snapshot_now().await.map_err(|error| error.to_string())?;
    }
    let deleted = runtime::blocking(move || snapshots.remove_before(snapshots_before)).await;
    deleted.map_err(|error| error.to_string())?.map_err(|error| error.to_string())?;
    node.request_purge(log_up_to);
    Ok(())
}
