//! Purges the log behind snapshots, but not the entries that a follower needs after the snapshot that it receives.
//!
//! openraft's own policy ignores a snapshot in transit. If the transfer takes longer than the interval between two snapshots, the
//! follower then needs the next one, and never catches up. So all purges are requested here.
//!
//! The log is held for a follower from the start of its transfer until it has caught up. The hold ends earlier if the transfer
//! fails, because the next one has a newer snapshot; if the follower stops answering; or at a limit of bytes.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};
use std::time::Duration;

use campanile_core::id::NodeId;
use openraft::async_runtime::WatchReceiver;

use crate::consensus::Inner;
use crate::runtime::poll_interval;
use crate::snapshot_trigger::SnapshotTrigger;
use crate::transport::contact::Contact;

/// How often the purge task checks which entries followers still need.
const INTERVAL: Duration = Duration::from_secs(1);
/// How long the log is held for a follower that has installed its snapshot and then stops answering.
const GRACE_PERIOD: Duration = Duration::from_secs(30);

/// Purges the log as long as the node exists.
pub(crate) async fn serve(inner: Weak<Inner>, trigger: Arc<SnapshotTrigger>) {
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
            () = tokio::time::sleep(poll_interval(INTERVAL)) => {}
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
