//! After a secret is deleted, its text is in no file of any node, even if a node was down in the meantime.

use std::fs;
use std::path::Path;
use std::time::Duration;

use crate::cluster::{Cluster, Disk, poll, request, within};
use campanile_core::machine::command::{DeleteSecret, Operation, Precondition, PutSecret};
use campanile_core::model::reply::Reply;
use campanile_core::model::secret::SecretText;
use campanile_core::primitives::time::Span;

async fn commit(cluster: &Cluster, body: &Operation) {
    let (reply, _) = cluster.commit(body).await;
    assert!(matches!(reply, Reply::Secret(..) | Reply::Deleted(true)), "{reply:?}");
}

async fn put(cluster: &Cluster, name: &str, text: &str, keep_previous: Span) {
    let (text, request) = (SecretText::new(text), request());
    let put = PutSecret { name: name.into(), text, keep_previous, condition: Precondition::None, request };
    commit(cluster, &Operation::PutSecret(put)).await;
}

async fn delete(cluster: &Cluster, name: &str) {
    let delete = DeleteSecret { name: name.into(), condition: Precondition::None, request: request() };
    commit(cluster, &Operation::DeleteSecret(delete)).await;
}

/// Returns whether any file below `path` contains `text`. Skips files and folders that are removed meanwhile.
fn holds(path: &Path, text: &str) -> bool {
    if path.is_dir() {
        return fs::read_dir(path)
            .is_ok_and(|entries| entries.flatten().any(|entry| holds(&entry.path(), text)));
    }
    fs::read(path).is_ok_and(|bytes| String::from_utf8_lossy(&bytes).contains(text))
}

/// Returns the nodes that have `text` on disk.
fn nodes_with(cluster: &Cluster, text: &str) -> Vec<usize> {
    (0..3).filter(|node| holds(&cluster.data(*node), text)).collect()
}

async fn wait_until_erased(cluster: &Cluster, text: &str, from: &[usize]) {
    let is_erased =
        || async { nodes_with(cluster, text).iter().all(|node| !from.contains(node)).then_some(()) };
    poll(is_erased).await;
    // A node purges its log after it has removed its old snapshots.
    for node in from {
        let node = &cluster.nodes[node];
        let needed = Some(node.machine().removed_secrets().log_up_to());
        poll(|| async { (node.status().log.purged >= needed).then_some(()) }).await;
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn a_removed_secret_is_erased_from_every_disk() {
    let tune = |options: &mut campanile_raft::Options| options.erase_every = Duration::from_millis(300);
    let mut cluster = Cluster::started_with(3, Disk::Sled, tune).await;
    let [deleted, rotated, current] = ["whsec_deleted", "whsec_rotated", "whsec_current"];
    put(&cluster, "one", deleted, Span::ZERO).await;
    put(&cluster, "two", rotated, Span::ZERO).await;
    put(&cluster, "two", current, Span::from_secs(60)).await;
    // A snapshot contains only what its node has applied.
    cluster.agreed(cluster.ticks(1).await).await;
    for node in cluster.nodes.values() {
        within(node.snapshot_now()).await.unwrap();
    }
    poll(|| async { (nodes_with(&cluster, deleted) == [0, 1, 2]).then_some(()) }).await;

    // A node that is down keeps the text until it restarts.
    let (leader, _) = cluster.leader().await;
    let absent = (leader + 1) % 3;
    let others: Vec<usize> = (0..3).filter(|node| *node != absent).collect();
    cluster.stop(absent).await;
    delete(&cluster, "one").await;
    wait_until_erased(&cluster, deleted, &others).await;
    assert_eq!(nodes_with(&cluster, deleted), [absent]);
    cluster.start(absent).await;
    wait_until_erased(&cluster, deleted, &[0, 1, 2]).await;

    // A replaced text still signs for one minute. The first command after that removes it.
    assert_eq!(nodes_with(&cluster, rotated), [0, 1, 2]);
    cluster.advance_clock(60_000);
    let index = cluster.ticks(1).await;
    cluster.agreed(index).await;
    wait_until_erased(&cluster, rotated, &[0, 1, 2]).await;

    cluster.stop_all().await;
    assert_eq!([deleted, rotated].map(|text| nodes_with(&cluster, text)), [[0_usize; 0]; 2]);
    for node in 0..3 {
        cluster.start(node).await;
    }
    let index = cluster.ticks(1).await;
    cluster.agreed(index).await;
    assert_eq!([deleted, rotated].map(|text| nodes_with(&cluster, text)), [[0_usize; 0]; 2]);
    assert_eq!(nodes_with(&cluster, current), [0, 1, 2]);
    cluster.stop_all().await;
}
