//! Shortens the log after a burst of large entries, such as an import of schedules or timers.
//!
//! The log keeps thousands of entries behind a snapshot, whatever their size, and sled holds large values in memory beyond the
//! size of its cache. Nothing is purged during the burst, because a follower that lacks a purged entry needs a snapshot.

use std::sync::{Arc, Weak};
use std::time::Duration;

use crate::consensus::{Consensus, Inner};
use crate::runtime::poll_interval;
use crate::snapshot_trigger::SnapshotTrigger;
use crate::snapshot_turns::until_own_slot;

/// How often the growth of the log is measured. Followers have this long to fetch the end of a burst.
const PERIOD: Duration = Duration::from_secs(10);
/// A period with this many bytes of commands belongs to a burst.
const BUSY_BYTES: u64 = 4 << 20;
/// A burst with fewer bytes than this stays in the log.
const LARGE_BYTES: u64 = 32 << 20;
/// A snapshot writes all timers, so one is made only if the log has grown by their size divided by this.
const WORTH_A_SNAPSHOT: u64 = 8;

/// Detects the end of a burst of large entries.
#[derive(Debug, Default)]
struct Bursts {
    bytes: u64,
    last_index: u64,
}

impl Bursts {
    /// Counts the bytes of a period that ended at `index`. Returns the end of a large burst in the first calm period after it.
    fn count(&mut self, bytes: u64, index: u64) -> Option<u64> {
        if bytes >= BUSY_BYTES {
            *self = Self { bytes: self.bytes + bytes, last_index: index };
            return None;
        }
        let ended = std::mem::take(self);
        (ended.bytes >= LARGE_BYTES).then_some(ended.last_index)
    }
}

/// Watches the log as long as the node exists.
pub(crate) async fn serve(inner: Weak<Inner>, trigger: Arc<SnapshotTrigger>) {
    let mut bursts = Bursts::default();
    loop {
        tokio::time::sleep(poll_interval(PERIOD)).await;
        let Some(node) = inner.upgrade() else { return };
        let applied = node.view.machine().applied().0;
        if let Some(end) = bursts.count(trigger.take_recent_bytes(), applied)
            && let Err(why) = trim(&node, &trigger, end).await
        {
            tracing::warn!(why, "the log keeps its large entries until later ones replace them");
        }
    }
}

async fn trim(node: &Arc<Inner>, trigger: &SnapshotTrigger, end: u64) -> Result<(), String> {
    let timer_bytes = node.view.machine().timer_usage().bytes;
    if trigger.bytes() >= BUSY_BYTES.max(timer_bytes / WORTH_A_SNAPSHOT) {
        tokio::time::sleep(until_own_slot(node)).await;
        Consensus::new(Arc::clone(node)).snapshot_now().await.map_err(|error| error.to_string())?;
    }
    node.request_purge(end.min(node.snapshots.newest_index()));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_large_burst_is_purged_and_only_after_a_calm_period() {
        let mut bursts = Bursts::default();
        let mebibytes = [1, 20, 1, 20, 20, 5, 3, 0];
        let ends: Vec<_> =
            mebibytes.into_iter().zip(1..).map(|(size, index)| bursts.count(size << 20, index)).collect();
        assert_eq!(ends, [None, None, None, None, None, None, Some(6), None]);
    }
}
