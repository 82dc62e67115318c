//! Log compaction: the background tasks that take snapshots and purge the log behind them.
//!
//! ```text
//!   take_snapshots          requests a snapshot when one is due, on one node at a time
//!   purge_log               purges what a snapshot covers, unless a follower still needs it
//!   trim_after_bursts       requests an early purge after a burst of large entries, to free memory
//!   erase_removed_secrets   requests a snapshot and a purge after a secret was deleted or replaced
//! ```

use std::collections::VecDeque;
use std::sync::{Arc, Weak};
use std::time::Duration;

use campanile_core::primitives::id::{LogIndex, NodeId};
use openraft::async_runtime::WatchReceiver;

use crate::consensus::{Consensus, Inner};
use crate::runtime::{self, poll_interval};
use crate::snapshot::estimated_bytes;
use crate::snapshot_trigger::SnapshotTrigger;
use crate::transport::peer_info::Contact;

/// A smaller snapshot does not wait for the time slot of its node.
const LARGE_SNAPSHOT_BYTES: u64 = 32 << 20;
/// A time slot lasts at least one second for this many bytes of the snapshot.
const SLOT_BYTES_PER_SECOND: u64 = 128 << 20;

/// Requests a snapshot whenever one is due, or the newest is damaged. openraft makes one at a time and ignores requests
/// meanwhile, so the request is repeated after a pause.
pub(crate) async fn take_snapshots(inner: Weak<Inner>, trigger: Arc<SnapshotTrigger>) {
    let Some(needs_repair) = inner.upgrade().map(|node| Arc::clone(&node.snapshots.needs_repair)) else {
        return;
    };
    loop {
        tokio::select! {
            biased;
            () = needs_repair.notified() => tracing::warn!("taking a new snapshot to replace a damaged one"),
            () = trigger.due() => {
                // This node is applying the log, so it will not resume an interrupted snapshot transfer. That happens
                // when a new leader still has the entries that the old one had purged.
                inner.upgrade().inspect(|node| node.peer_service.discard_received_rows());
            }
        }
        let Some((raft, view, wait)) =
            inner.upgrade().map(|node| (node.raft.clone(), Arc::clone(&node.view), until_own_slot(&node)))
        else {
            return;
        };
        view.wait_applied_after(LogIndex(0)).await;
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
///
/// All nodes count the same entries. If they wrote a large snapshot at the same time, no quorum could sync its log
/// quickly. So the wall clock is divided into time slots, which go round robin to the voters, and a node begins only at
/// the start of its own.
fn until_own_slot(node: &Inner) -> Duration {
    let bytes = estimated_bytes(&node.view.machine());
    let members = node.raft.server_metrics().borrow_watched().membership_config.clone();
    let voters: Vec<u64> = members.membership().voter_ids().collect();
    match voters.iter().position(|voter| *voter == node.node.0) {
        Some(rank) if voters.len() > 1 && bytes >= LARGE_SNAPSHOT_BYTES => until_slot(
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

/// How often the purge task checks which entries followers still need.
const PURGE_INTERVAL: Duration = Duration::from_secs(1);
/// How long the log is held for a follower that has installed its snapshot and then stops answering.
const GRACE_PERIOD: Duration = Duration::from_secs(30);

/// Purges the log behind snapshots, but not the entries that a follower needs after the snapshot that it receives.
///
/// openraft's own policy ignores a snapshot in transit. If the transfer takes longer than the interval between two
/// snapshots, the follower then needs the next one, and never catches up. So all purges are requested here.
///
/// The log is held for a follower from the start of its transfer until it has caught up. The hold ends earlier if the
/// transfer fails, because the next one has a newer snapshot; if the follower stops answering; or at a limit of bytes.
pub(crate) async fn purge_log(inner: Weak<Inner>, trigger: Arc<SnapshotTrigger>) {
    let Some((mut snapshots, mut requests)) =
        inner.upgrade().map(|node| (node.raft.watch_snapshot_progress(), node.purge_requested.subscribe()))
    else {
        return;
    };
    let (mut sizes, mut scheduled) = (LogSizes::default(), None);
    loop {
        let Some(node) = inner.upgrade() else { return };
        // The snapshot is read before the holds. A transfer that starts later has at least this snapshot.
        let snapshot = snapshots.get().map(|id| id.index);
        let requested = *requests.borrow_and_update();
        let wanted = snapshot
            .and_then(|index| index.checked_sub(node.options.keep_entries))
            .max(requested.min(snapshot));
        let purged = node.log.bounds().purged;
        sizes.record(node.view.applied().0, trigger.total_bytes(), purged, node.options.max_held_log_bytes);
        let held = oldest_hold(&node, sizes.too_old);
        let upto = wanted.map(|wanted| held.map_or(wanted, |held| held.min(wanted)));
        let raft = node.raft.clone();
        drop(node);
        if let Some(index) = upto.filter(|_| upto > scheduled.max(purged)) {
            scheduled = upto;
            if raft.trigger().purge_log(index).await.is_err() {
                return;
            }
        }
        tokio::select! {
            biased;
            next = snapshots.next() => if next.is_err() { return },
            _ = requests.changed() => {}
            () = tokio::time::sleep(poll_interval(PURGE_INTERVAL)) => {}
        }
    }
}

/// Returns the index after which followers need the log. Stops holding it for followers that need entries up to
/// `too_old`.
fn oldest_hold(node: &Inner, too_old: u64) -> Option<u64> {
    let metrics = node.raft.metrics().borrow_watched().clone();
    let (last, purged) =
        (metrics.last_log_index.unwrap_or_default(), metrics.purged.map_or(0, |id| id.index));
    let hold = |peer: u64, contact: &mut Contact| {
        let matched = metrics.replication.as_ref().and_then(|all| Some((*all.get(&peer)?)?.index));
        let answered = metrics.heartbeat.as_ref().and_then(|all| *all.get(&peer)?);
        let is_alive = answered.is_some_and(|at| at.age() < GRACE_PERIOD);
        // openraft postpones a purge while it streams those entries to a follower, however slow that one is.
        contact.is_too_far_behind = matched.is_some_and(|matched| (purged..too_old).contains(&matched));
        let has_caught_up = matched.is_some_and(|matched| matched + node.options.keep_entries >= last);
        contact.installed = contact.installed.filter(|_| is_alive && !has_caught_up);
        let in_transit = contact.transfer.upgrade().map(|transfer| transfer.index);
        let held = in_transit.or(contact.installed.map(|index| index.max(matched.unwrap_or_default())))?;
        if (purged..too_old).contains(&held) {
            tracing::warn!(
                node = peer,
                "the log for a node that catches up has reached its limit; it will need another snapshot"
            );
        }
        (held >= too_old.max(purged)).then_some(held)
    };
    let peers = metrics.membership_config.nodes().map(|(peer, _)| *peer).filter(|peer| *peer != node.node.0);
    peers.filter_map(|peer| node.peers.update(NodeId(peer), |info| hold(peer, &mut info.contact))).min()
}

/// Finds how far back the log may be held.
#[derive(Debug, Default)]
struct LogSizes {
    /// Applied indexes, each with the bytes of all entries that this node had applied until then. Oldest first.
    samples: VecDeque<(u64, u64)>,
    /// Holding the log from an index below this one would exceed the limit of bytes.
    too_old: u64,
}

impl LogSizes {
    fn record(&mut self, applied: u64, total_bytes: u64, purged: Option<u64>, limit: u64) {
        if self.samples.back().is_none_or(|(index, _)| *index < applied) {
            self.samples.push_back((applied, total_bytes));
        }
        while let Some((index, _)) =
            self.samples.pop_front_if(|(index, bytes)| Some(*index) < purged || total_bytes - *bytes > limit)
        {
            self.too_old = index + 1;
        }
    }
}

/// How often the growth of the log is measured. Followers have this long to fetch the end of a burst.
const BURST_PERIOD: Duration = Duration::from_secs(10);
/// A period with this many bytes of commands belongs to a burst.
const BUSY_BYTES: u64 = 4 << 20;
/// A burst with fewer bytes than this stays in the log.
const LARGE_BURST_BYTES: u64 = 32 << 20;
/// A snapshot writes all timers, so one is made only if the log has grown by their size divided by this.
const TIMER_BYTES_DIVISOR: u64 = 8;

/// Detects the end of a burst of large entries.
#[derive(Debug, Default)]
struct Bursts {
    bytes: u64,
    last_index: u64,
}

impl Bursts {
    /// Counts the bytes of a period that ended at `index`. Returns the end of a large burst in the first calm period
    /// after it.
    fn count(&mut self, bytes: u64, index: u64) -> Option<u64> {
        if bytes >= BUSY_BYTES {
            *self = Self { bytes: self.bytes + bytes, last_index: index };
            return None;
        }
        let ended = std::mem::take(self);
        (ended.bytes >= LARGE_BURST_BYTES).then_some(ended.last_index)
    }
}

/// Shortens the log after a burst of large entries, such as an import of schedules or timers.
///
/// The log keeps thousands of entries behind a snapshot, whatever their size, and sled holds large values in memory
/// beyond the size of its cache. Nothing is purged during the burst, because a follower that lacks a purged entry needs
/// a snapshot.
pub(crate) async fn trim_after_bursts(inner: Weak<Inner>, trigger: Arc<SnapshotTrigger>) {
    let mut bursts = Bursts::default();
    loop {
        tokio::time::sleep(poll_interval(BURST_PERIOD)).await;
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
    if trigger.bytes() >= BUSY_BYTES.max(timer_bytes / TIMER_BYTES_DIVISOR) {
        tokio::time::sleep(until_own_slot(node)).await;
        Consensus::new(Arc::clone(node)).snapshot_now().await.map_err(|error| error.to_string())?;
    }
    node.request_purge(end.min(node.snapshots.newest_index()));
    Ok(())
}

/// Removes the texts of deleted and replaced secrets from the disk of this node.
///
/// ```text
///   once a minute: is there a snapshot from before the last removal, or a log entry with a removed text?
///     -> new snapshot -> older snapshots removed -> log purged, which destroys its entries
/// ```
/// Each step depends only on the machine and the disk. So it also works after a restart, and on a node that got its
/// state from a peer. The log is not purged further than necessary: a follower that lacks a purged entry needs a
/// snapshot.
pub(crate) async fn erase_removed_secrets(inner: Weak<Inner>) {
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

    #[test]
    fn only_a_large_burst_is_purged_and_only_after_a_calm_period() {
        let mut bursts = Bursts::default();
        let mebibytes = [1, 20, 1, 20, 20, 5, 3, 0];
        let ends: Vec<_> =
            mebibytes.into_iter().zip(1..).map(|(size, index)| bursts.count(size << 20, index)).collect();
        assert_eq!(ends, [None, None, None, None, None, None, Some(6), None]);
    }
}
