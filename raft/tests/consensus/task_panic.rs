//! A node stops if its consensus task panics, as a follower, as the leader, and alone.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::cluster::store::Hooked;
use crate::cluster::{Cluster, Disk, poll, tick};
use campanile_raft::Options;

/// Starts a cluster. Returns a flag for each node that makes its store panic on the next read.
async fn started(size: usize) -> (Cluster, Vec<Arc<AtomicBool>>) {
    let mut cluster = Cluster::new(size, Disk::Memory).await;
    let broken: Vec<Arc<AtomicBool>> = (0..size).map(|_| Arc::default()).collect();
    let tune_node = |node: usize, options: &mut Options| {
        let (open, broken) = (Arc::clone(&options.open_log), Arc::clone(&broken[node]));
        options.open_log = Arc::new(move |dir: &Path, limits| {
            let broken = Arc::clone(&broken);
            let on_read = Arc::new(move || assert!(!broken.load(Ordering::Relaxed), "the store is broken"));
            Ok(Box::new(Hooked { store: open(dir, limits)?, on_sync: Arc::new(|| ()), on_read }))
        });
        // Without a cache of durable entries, consensus must read them from the store.
        options.limits.log.window_bytes = 0;
    };
    cluster.start_all_with(tune_node).await;
    (cluster, broken)
}

#[tokio::test(start_paused = true)]
async fn a_node_whose_consensus_panics_stops_as_a_follower_as_a_leader_and_alone() {
    for (size, offset) in [(3, 1), (3, 0), (1, 0)] {
        let (mut cluster, broken) = started(size).await;
        let (leader, _) = cluster.leader().await;
        let victim = (leader + offset) % size;
        broken[victim].store(true, Ordering::Relaxed);
        let fatal = cluster.nodes[&victim].fatal();
        let reason = poll(|| async {
            if let Some(proposer) = cluster.nodes[&leader].proposer().borrow().clone() {
                // Ignore the result: the leader may have panicked.
                drop(proposer.submit(cluster.now(), tick));
            }
            fatal.borrow().clone()
        });
        assert_eq!(reason.await, "consensus panicked: the store is broken", "{victim} of {size}");
        cluster.nodes.remove(&victim).unwrap().stop().await;
        if size > 1 {
            cluster.ticks(3).await;
        }
        cluster.stop_all().await;
    }
}
