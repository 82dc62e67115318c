//! If the disk or the consensus of a node hangs, the watchdogs end its part in the cluster, even if openraft notices
//! nothing.

use std::path::Path;
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

use crate::cluster::store::{Hook, Hooked};
use crate::cluster::{Cluster, Disk, fatal_reason, poll, short_lease, tick, within};
use campanile_core::primitives::id::NodeId;
use campanile_raft::{Options, WatchdogLimits};

/// Blocks the syncs of a node while it is closed.
#[derive(Clone, Default)]
struct Gate(Arc<(Mutex<bool>, Condvar)>);

impl Gate {
    fn set(&self, hangs: bool) {
        *self.0.0.lock().unwrap() = hangs;
        self.0.1.notify_all();
    }

    fn pass(&self) {
        let hangs = self.0.0.lock().unwrap();
        drop(self.0.1.wait_while(hangs, |hangs| *hangs).unwrap());
    }
}

/// The gates of all nodes. They open at the end of a test, even if it fails, because closing a log waits for its
/// writer.
struct Gates(Vec<Gate>);

impl Gates {
    fn open(&self) {
        self.0.iter().for_each(|gate| gate.set(false));
    }
}

impl Drop for Gates {
    fn drop(&mut self) {
        self.open();
    }
}

/// Starts three nodes, each with its own gate.
async fn started(limits: WatchdogLimits, tune: fn(&mut Options)) -> (Cluster, Gates) {
    let mut cluster = Cluster::new(3, Disk::Memory).await;
    let gates = Gates((0..3).map(|_| Gate::default()).collect());
    let tune_node = |node: usize, options: &mut Options| {
        tune(options);
        let (open, gate) = (Arc::clone(&options.open_log), gates.0[node].clone());
        let on_sync: Hook = Arc::new(move || gate.pass());
        options.open_log = Arc::new(move |dir: &Path, limits| {
            let (on_sync, on_read) = (Arc::clone(&on_sync), Arc::new(|| ()));
            Ok(Box::new(Hooked { store: open(dir, limits)?, on_sync, on_read }))
        });
        options.watchdog = limits;
    };
    cluster.start_all_with(tune_node).await;
    (cluster, gates)
}

const NEVER: WatchdogLimits = WatchdogLimits { disk_step_down: None, disk_stop: None, quorum_leases: None };

async fn end(mut cluster: Cluster, gates: &Gates) {
    gates.open();
    for consensus in std::mem::take(&mut cluster.nodes).into_values() {
        within(consensus.stop()).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real clock"]
async fn a_leader_whose_disk_hangs_steps_down_and_then_stops() {
    let seconds = |seconds| Some(Duration::from_secs(seconds));
    let limits = WatchdogLimits { disk_step_down: seconds(1), disk_stop: seconds(6), ..NEVER };
    let (mut cluster, gates) = started(limits, |_| ()).await;
    let (old, proposer) = cluster.leader().await;
    gates.0[old].set(true);
    let pending = proposer.submit(cluster.now(), tick).unwrap();
    let (new, _) = cluster.next_leader(&proposer).await;
    assert_ne!(new, old);
    let hung = &cluster.nodes[&old];
    // The watchdog counts a transfer after it has requested it, which is before the write counts as hanging.
    let counts = poll(|| async {
        Some(hung.status().watchdogs)
            .filter(|counts| counts.disk_leadership_transfers > 0 && counts.disk_hangs > 0)
    })
    .await;
    assert_eq!((counts.disk_hangs, counts.disk_leadership_transfers), (1, 1));
    assert!(
        hung.proposer().borrow().is_none(),
        "it no longer proposes, even if openraft still considers it the leader"
    );
    assert_eq!(fatal_reason(hung).await, "the disk hangs: a write to the log has not completed for 6 s");
    assert!(hung.proposer().borrow().is_none());
    drop(pending);
    gates.open();
    // The others continue without it.
    let hung = cluster.nodes.remove(&old).unwrap();
    cluster.ticks(3).await;
    cluster.nodes.insert(old, hung);
    end(cluster, &gates).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real clock"]
async fn a_leader_stops_if_no_quorum_acknowledges_it() {
    let limits = WatchdogLimits { quorum_leases: Some(3), ..NEVER };
    let (cluster, gates) = started(limits, short_lease).await;
    let (leader, _) = cluster.leader().await;
    cluster.agreed(cluster.nodes[&leader].applied()).await;
    let others: Vec<usize> = (0..3).filter(|node| *node != leader).collect();
    others.iter().for_each(|other| gates.0[*other].set(true));
    // After the transfer it sends no heartbeats. Each of the others becomes a candidate, and waits for its disk to save
    // its vote.
    let successor = NodeId(others[0] as u64 + 1);
    poll(|| async { cluster.nodes[&leader].transfer(successor).await.ok() }).await;
    let reason = fatal_reason(&cluster.nodes[&leader]).await;
    assert!(reason.starts_with("consensus is stuck: no quorum has answered this node for "), "{reason}");
    assert_eq!(cluster.nodes[&leader].status().watchdogs.consensus_stops, 1);
    end(cluster, &gates).await;
}
