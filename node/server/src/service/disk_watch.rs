//! Measures the free disk space of this node, and as leader also that of the other voters.
//!
//! All nodes store the same data. So the leader must stop accepting work before a majority of the disks is full, not
//! only its own. It transfers the leadership if only its own disk has too little space.

use std::sync::Arc;
use std::time::Duration;

use campanile_core::primitives::id::NodeId;
use campanile_raft::runtime;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::Service;
use crate::cluster::peer::node_report;
use crate::disk::guard::DiskGuard;
use crate::fitness::NodeFitness;

/// Time between two measurements.
const INTERVAL: Duration = Duration::from_secs(1);
/// Time between two requests of the leader to the other nodes.
const ASK_INTERVAL: Duration = Duration::from_secs(5);
/// Minimum time between two transfers of the leadership, so that nodes with little space do not pass it back and forth.
const TRANSFER_PAUSE: Duration = Duration::from_secs(60);

/// Measures the free space, and compares it with that of the other voters.
struct DiskWatcher {
    service: Arc<Service>,
    /// The free bytes of the other voters that have reported them.
    others: Vec<(NodeId, u64)>,
    asked_at: Option<Instant>,
    transferred_at: Option<Instant>,
}

impl Service {
    pub fn disk_guard(&self) -> &DiskGuard {
        &self.disk
    }

    /// Watches the free space until `stop`.
    pub(crate) async fn watch_disk(self: Arc<Self>, stop: CancellationToken) {
        if self.disk.limit().is_none() {
            return stop.cancelled().await;
        }
        let mut watcher =
            DiskWatcher { service: self, others: Vec::new(), asked_at: None, transferred_at: None };
        let checks = async {
            loop {
                watcher.check().await;
                sleep(runtime::poll_interval(INTERVAL)).await;
            }
        };
        tokio::select! {
            biased;
            () = stop.cancelled() => {}
            () = checks => {}
        }
    }
}

impl DiskWatcher {
    async fn check(&mut self) {
        let service = Arc::clone(&self.service);
        let (Some(own), Some(limit)) = (service.disk.measure().await, service.disk.limit()) else { return };
        if !service.cluster.is_leader() {
            self.asked_at = None;
            return service.disk.update(own);
        }
        let status = service.cluster.status();
        let voters: Vec<u64> =
            status.nodes.iter().filter(|node| node.role != "learner").map(|node| node.id).collect();
        if self.asked_at.is_none_or(|at| at.elapsed() >= runtime::poll_interval(ASK_INTERVAL)) {
            self.asked_at = Some(Instant::now());
            let reports = node_report::collect(&**service.cluster_handle()).await.into_iter();
            let free = reports.filter_map(|(node, report)| Some((node, report?.free_disk?)));
            self.others = free.filter(|(node, _)| voters.contains(&node.0)).collect();
        }
        service.disk.update(usable_space(own, &self.others, voters.len()));
        if own < limit {
            self.transfer_leadership(limit).await;
        }
    }

    /// Transfers the leadership to the voter with the most space, if that is enough.
    async fn transfer_leadership(&mut self, limit: u64) {
        let fitness = self.service.cluster.fitness();
        let able = self
            .others
            .iter()
            .filter(|(node, _)| !fitness.node(*node).is_some_and(NodeFitness::would_stop_jobs));
        let best = able.copied().max_by_key(|(_, free)| *free);
        let Some((to, free)) = best.filter(|(_, free)| *free >= limit.saturating_add(limit / 10)) else {
            return;
        };
        if self.transferred_at.is_some_and(|at| at.elapsed() < TRANSFER_PAUSE) {
            return;
        }
        self.transferred_at = Some(Instant::now());
        match self.service.cluster.transfer_leadership(Some(to)).await {
            Ok(()) => {
                tracing::warn!(to = to.0, free, "leadership transferred to a node with more disk space")
            }
            Err(error) => {
                tracing::warn!(%error, "cannot transfer the leadership to a node with more disk space")
            }
        }
    }
}

/// Returns the free space that decides what the leader accepts: its own, or that of the fullest disk in the majority
/// with the most space. Without reports of a majority, only its own counts.
fn usable_space(own: u64, others: &[(NodeId, u64)], voters: usize) -> u64 {
    let mut free: Vec<u64> = others.iter().map(|(_, free)| *free).chain([own]).collect();
    free.sort_unstable_by(|a, b| b.cmp(a));
    free.get(voters / 2).map_or(own, |fullest| own.min(*fullest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_leader_stops_before_a_majority_of_the_disks_is_full() {
        let usable = |own, others: &[u64], voters| {
            let others: Vec<_> = (2..).map(NodeId).zip(others.iter().copied()).collect();
            usable_space(own, &others, voters)
        };
        assert_eq!(usable(90, &[], 1), 90);
        assert_eq!(usable(90, &[80, 5], 3), 80, "one full disk does not stop the cluster");
        assert_eq!(usable(90, &[6, 5], 3), 6, "two would");
        assert_eq!(usable(5, &[90, 80], 3), 5, "the leader must not stop");
        assert_eq!(usable(90, &[5], 3), 5, "one node is down, so both others are needed");
        assert_eq!(usable(90, &[], 3), 90, "no majority responds");
        assert_eq!(usable(90, &[80, 70, 5, 4], 5), 70);
    }
}
