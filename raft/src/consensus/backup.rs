//! A snapshot of the current state, for a backup. It is built on another thread, like the snapshots for peers, so a
//! backup does not delay firings.

use std::time::Duration;

use tokio::time::{Instant, timeout_at};

use super::Consensus;
use crate::snapshot::{LocalSnapshot, SnapshotHeader};

/// The maximum time for a snapshot. A snapshot of a million schedules takes a second.
const TIMEOUT: Duration = Duration::from_secs(60);
/// openraft makes one snapshot at a time and ignores requests meanwhile, so the request is repeated.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// No snapshot was made, because this node stops, because it took too long, or because of a bug.
#[derive(Debug, thiserror::Error)]
#[error("cannot make a snapshot of this node: {0}")]
pub struct SnapshotUnavailable(String);

impl Consensus {
    /// Returns why the last snapshot of this node was discarded as unloadable. The log is not purged until a later one
    /// succeeds.
    pub fn unsound_snapshot(&self) -> Option<String> {
        self.0.snapshots.unsound.borrow().clone().map(|(_, why)| why)
    }

    /// Makes a snapshot of everything that this node has applied, and syncs it to disk. It is built on another thread,
    /// like the snapshots for peers, so a backup does not delay firings. Fails if this node stops, if the snapshot
    /// could not be loaded, or after 60 seconds.
    pub async fn snapshot_now(&self) -> Result<LocalSnapshot, SnapshotUnavailable> {
        let (index, snapshots) = (self.applied().0, &self.0.snapshots);
        let mut newest = snapshots.newest.subscribe();
        let deadline = Instant::now() + TIMEOUT;
        while Instant::now() < deadline {
            let requested = self.0.raft.trigger().snapshot().await;
            requested.map_err(|error| SnapshotUnavailable(error.to_string()))?;
            let reaches = |header: &Option<SnapshotHeader>| {
                header.as_ref().is_some_and(|header| header.index() >= index)
            };
            let made = timeout_at(Instant::now() + RETRY_INTERVAL, newest.wait_for(reaches)).await;
            if let Ok(Ok(Some(header))) = made.map(|made| made.map(|header| header.clone())) {
                return Ok(LocalSnapshot { header, store: snapshots.clone() });
            }
            if let Some((_, why)) = snapshots.unsound.borrow().clone().filter(|(failed, _)| *failed >= index) {
                return Err(SnapshotUnavailable(why));
            }
        }
        Err(SnapshotUnavailable("it took too long".into()))
    }
}
