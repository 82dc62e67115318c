//! A node starts by itself from everything that a kill can leave on its disk.

use campanile_raft::encoding;
use campanile_raft::types::{Entry, Payload, log_id};
use campanile_storage::log::{LogStore, MemoryLog, SledLog};

use crate::cluster::{Cluster, Disk, poll};

fn change_log(cluster: &Cluster, node: usize, change: impl FnOnce(&mut SledLog)) {
    let mut log = SledLog::open(&cluster.data(node).join("log")).unwrap();
    change(&mut log);
    log.sync().unwrap();
}

#[tokio::test(start_paused = true)]
async fn two_nodes_whose_commit_position_is_ahead_of_their_log_start_and_catch_up() {
    let mut cluster = Cluster::started(3, Disk::Sled).await;
    let stored = cluster.rows(5).await;
    let committed = cluster.rows(5).await;
    cluster.agreed(committed).await;
    cluster.stop_all().await;
    for node in [0, 1] {
        change_log(&cluster, node, |log| log.truncate_from(stored.0 + 1).unwrap());
    }
    cluster.start(0).await;
    assert_eq!(cluster.nodes[&0].applied(), stored, "it needs no quorum to apply the entries that it has");
    cluster.start(2).await;
    cluster.rows(1).await;
    cluster.start(1).await;
    cluster.agreed(cluster.rows(1).await).await;
    assert!(cluster.nodes.values().map(|node| node.node().0).eq(1..=3), "each has kept its data");
    cluster.stop_all().await;
}

#[tokio::test(start_paused = true)]
async fn entries_of_a_later_term_that_a_snapshot_has_replaced_are_purged() {
    let mut cluster = Cluster::started(1, Disk::Sled).await;
    let replaced = cluster.rows(1).await.0;
    let in_snapshot = cluster.rows(5).await;
    let term = cluster.nodes[&0].status().term.0;
    cluster.nodes[&0].snapshot_now().await.unwrap();
    cluster.stop(0).await;
    change_log(&cluster, 0, |log| {
        let entry = Entry { log_id: log_id(term + 1, replaced), payload: Payload::Blank };
        log.truncate_from(replaced).unwrap();
        log.append_batch(&[(replaced, encoding::encode_entry(&entry))]).unwrap();
    });
    cluster.start(0).await;
    assert!(cluster.rows(1).await > in_snapshot);
    cluster.stop_all().await;
}

#[tokio::test(start_paused = true)]
async fn an_idle_node_stores_that_its_last_entry_is_committed() {
    let mut cluster = Cluster::started(3, Disk::Memory).await;
    let last = cluster.rows(1).await;
    for disk in cluster.logs.values() {
        poll(async || {
            let stored = MemoryLog::open(&disk.copy()).committed().unwrap()?;
            (encoding::decode_log_id(&stored).unwrap().index >= last.0).then_some(())
        })
        .await;
    }
    cluster.stop_all().await;
}
