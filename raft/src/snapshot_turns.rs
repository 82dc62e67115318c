//! Requests the snapshots that are due, one node at a time.
//!
//! All nodes count the same entries. If they wrote a large snapshot at once, no majority could sync its log quickly. So
//! the wall clock is divided into turns, and a node begins only at the start of its own.

use std::sync::{Arc, Weak};
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;

use crate::consensus::Inner;
use crate::snapshot_trigger::SnapshotTrigger;

/// A smaller snapshot does not wait for the time slot of its node.
const LARGE_BYTES: u64 = 32 << 20;
/// A time slot lasts at least one second for this many bytes of the snapshot.
const SLOT_BYTES_PER_SECOND: u64 = 128 << 20;
/// About the bytes of a schedule or a firing in a snapshot.
const BYTES_PER_ITEM: u64 = 500;

/// Requests a snapshot whenever one is due. openraft makes one at a time and ignores requests meanwhile, so the request
/// is repeated after a pause.
pub(crate) async fn serve(inner: Weak<Inner>, trigger: Arc<SnapshotTrigger>) {
    loop {
        trigger.due().await;
        // This node is applying the log, so it will not resume an interrupted snapshot transfer. That happens when a
        // new leader still has the entries that the old one had purged.
        inner.upgrade().inspect(|node| node.peer_service.discard_received_rows());
        let Some((raft, view, wait)) =
            inner.upgrade().map(|node| (node.raft.clone(), Arc::clone(&node.view), until_own_slot(&node)))
        else {
            return;
        };
        if !wait.is_zero() {
            tokio::time::sleep(wait).await;
        }
        if raft.trigger().snapshot().await.is_err() {
            return;
        }
        let (schedules, timer_bytes) = (view.machine().schedule_count(), view.machine().timer_usage().bytes);
        trigger.pause(schedules, timer_bytes).await;
    }
}

/// Returns how long a node waits before it begins a snapshot.
pub(crate) fn until_own_slot(node: &Inner) -> Duration {
    let machine = node.view.machine();
    let bytes = machine.timer_usage().bytes
        + (machine.schedule_count() + machine.live_count()) as u64 * BYTES_PER_ITEM;
    let members = node.raft.server_metrics().borrow_watched().membership_config.clone();
    let voters: Vec<u64> = members.membership().voter_ids().collect();
    match voters.iter().position(|voter| *voter == node.node.0) {
        Some(rank) if voters.len() > 1 && bytes >= LARGE_BYTES => until_slot(
            (node.options.clock)().as_millis().unsigned_abs(),
            bytes,
            rank as u64,
            voters.len() as u64,
        ),
        _ => Duration::ZERO,
    }
}

/// Returns the time until the slot of the voter at `rank`. The length of a slot is a power of two, so that nodes whose
/// sizes differ a little agree on it.
fn until_slot(now_millis: u64, bytes: u64, rank: u64, voters: u64) -> Duration {
    let slot = bytes.div_ceil(SLOT_BYTES_PER_SECOND).next_power_of_two() * 1_000;
    let round = slot * voters;
    Duration::from_millis((rank * slot + round - now_millis % round) % round)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_that_are_due_at_about_the_same_time_begin_a_whole_turn_apart() {
        for now in (0..100_000).step_by(777) {
            let begins = |rank: u64| {
                let due = now + rank * 300;
                due + until_slot(due, (1_400 << 20) + (rank << 20), rank, 3).as_millis() as u64
            };
            let mut begins = [0, 1, 2].map(begins);
            begins.sort_unstable();
            assert!(begins[1] - begins[0] >= 16_000 && begins[2] - begins[1] >= 16_000, "{begins:?}");
            assert!(begins[2] < now + 49_000, "{begins:?}");
        }
    }
}
