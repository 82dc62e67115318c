//! Bootstrap, joining and leaving; wiped and damaged disks; and snapshots for nodes that were down.

use super::short_logs_and_segments;
use crate::cluster::{Cluster, Disk, dialer, hello, poll, short_lease, within};
use campanile_core::primitives::id::{LogIndex, NodeId};
use campanile_raft::transport::auth::ANY_NODE;
use campanile_raft::transport::client::{CallError, PeerClient};
use campanile_raft::{Consensus, MembershipError, StartError};
use campanile_storage::ledger::{Ledger, Options as LedgerOptions};
use futures_util::FutureExt;

/// Waits until the leader has purged its log beyond this entry.
async fn purged_beyond(cluster: &Cluster, index: LogIndex) {
    let (leader, _) = cluster.leader().await;
    while cluster.nodes[&leader].status().log.purged.is_none_or(|purged| purged <= index) {
        cluster.rows(60).await;
    }
}

#[tokio::test(start_paused = true)]
async fn no_cluster_is_created_until_all_peers_respond() {
    let mut cluster = Cluster::new(3, Disk::Memory).await;
    let mut starts = Vec::new();
    for node in [0, 1] {
        let (options, listener) = (cluster.options(node), cluster.listener(node).await);
        starts.push((node, tokio::spawn(Consensus::start(options, listener))));
    }
    let dialer = dialer("test", "not told");
    for node in [0, 1] {
        let hello = poll(|| async { hello(&dialer, cluster.address(node), ANY_NODE).await.ok() }).await;
        assert_eq!((hello.node, hello.initialised), (None, false), "node {node}");
    }
    assert!(starts.iter().all(|(_, start)| !start.is_finished()));
    cluster.start(2).await;
    for (node, start) in starts {
        cluster.nodes.insert(node, within(start).await.unwrap().unwrap());
    }
    cluster.leader().await;
    assert_eq!(cluster.voters(0), [1, 2, 3].map(NodeId));
    cluster.stop_all().await;
}

/// Otherwise a node with an empty disk would get the response that there is no cluster, and become a founder.
#[tokio::test(start_paused = true)]
async fn a_restarted_node_knows_its_cluster_when_it_begins_to_answer_peers() {
    let mut cluster = Cluster::started(1, Disk::Memory).await;
    cluster.leader().await;
    cluster.stop(0).await;
    // On a single thread, no other task runs between the start and the check.
    cluster.start(0).await;
    assert_eq!(cluster.voters(0), [NodeId(1)]);
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_peer_must_know_the_cluster_secret_the_cluster_name_and_the_node_id() {
    let mut cluster = Cluster::started(1, Disk::Memory).await;
    let address = cluster.address(0).to_owned();
    let refused =
        async |dialer: PeerClient, node: u64| hello(&dialer, &address, node).await.unwrap_err().to_string();
    let wrong_secret = refused(dialer("test", "wrong"), ANY_NODE).await;
    assert!(wrong_secret.contains("the cluster secrets differ: peer.secret_file must"), "{wrong_secret}");
    let other_cluster = refused(dialer("other", "not told"), ANY_NODE).await;
    assert!(other_cluster.contains("the cluster names differ: cluster.name must"), "{other_cluster}");
    let other_node = refused(dialer("test", "not told"), 2).await;
    assert!(other_node.contains("421"), "{other_node}");
    let dialer = dialer("test", "not told");
    poll(|| async { hello(&dialer, &address, 1).await.unwrap().initialised.then_some(()) }).await;
    cluster.stop_all().await;
}

#[tokio::test(start_paused = true)]
async fn a_wiped_node_rejoins_with_a_new_id_and_replaces_its_old_one() {
    let mut cluster = Cluster::started(3, Disk::Sled).await;
    let before = cluster.rows(10).await;
    let (leader, _) = cluster.leader().await;
    let victim = (0..3).find(|node| *node != leader).unwrap();
    let old = cluster.nodes[&victim].node();
    cluster.stop(victim).await;
    cluster.wipe(victim);
    cluster.start(victim).await;
    let new = cluster.nodes[&victim].node();
    assert!(new.0 >= 1_000, "{new}");
    poll(|| async {
        let voters = cluster.voters(victim);
        (voters.len() == 3 && voters.contains(&new) && !voters.contains(&old)).then_some(())
    })
    .await;
    let after = cluster.rows(10).await;
    assert!(after > before);
    cluster.agreed(after).await;
    let to_old_id = hello(&dialer("test", "not told"), cluster.address(victim), old.0).await;
    assert!(matches!(to_old_id, Err(CallError::Refused { .. })), "{to_old_id:?}");
    // The node is a full voter: the quorum can depend on it, also after a restart.
    let other = (0..3).find(|node| *node != leader && *node != victim).unwrap();
    cluster.stop(other).await;
    cluster.stop(victim).await;
    cluster.start(victim).await;
    assert_eq!(cluster.nodes[&victim].node(), new);
    cluster.rows(5).await;
    cluster.stop_all().await;
}

/// The snapshot is sent in pieces, and the slow node catches up to the same log index.
#[tokio::test(start_paused = true)]
async fn a_node_that_was_down_for_long_receives_a_snapshot_with_its_ledger() {
    let mut cluster = Cluster::started_with(3, Disk::Sled, short_logs_and_segments).await;
    cluster.rows(20).await;
    let (leader, _) = cluster.leader().await;
    let away = (0..3).find(|node| *node != leader).unwrap();
    let last = cluster.nodes[&away].status().last_log;
    cluster.stop(away).await;
    purged_beyond(&cluster, last).await;
    cluster.start(away).await;
    let now = cluster.rows(3).await;
    cluster.agreed(now).await;
    // It has caught up by a snapshot, which the status shows a moment after the state has it.
    poll(|| std::future::ready((cluster.nodes[&away].status().log.snapshot > Some(last)).then_some(())))
        .await;
    // The node received a complete ledger and has it on disk.
    let head = cluster.nodes[&away].ledger().head();
    cluster.stop(away).await;
    let ledger = Ledger::open(&cluster.data(away).join("ledger"), LedgerOptions::default()).unwrap();
    let mut scan = ledger.reader().scan();
    while let Some(next) = scan.next_row().unwrap() {
        assert_eq!(next.flaw, None);
    }
    assert_eq!(scan.head(), head);
    drop(ledger);
    cluster.start(away).await;
    let now = cluster.rows(3).await;
    cluster.agreed(now).await;
    cluster.stop_all().await;
}

#[tokio::test(start_paused = true)]
async fn a_wiped_node_receives_a_snapshot_if_the_log_was_purged() {
    let mut cluster = Cluster::started_with(3, Disk::Memory, short_logs_and_segments).await;
    purged_beyond(&cluster, LogIndex(10)).await;
    let (leader, _) = cluster.leader().await;
    let victim = (0..3).find(|node| *node != leader).unwrap();
    cluster.stop(victim).await;
    cluster.wipe(victim);
    cluster.start(victim).await;
    let new = cluster.nodes[&victim].node();
    poll(|| async { cluster.voters(victim).contains(&new).then_some(()) }).await;
    let now = cluster.rows(3).await;
    cluster.agreed(now).await;
    cluster.stop_all().await;
}

#[tokio::test(start_paused = true)]
async fn a_damaged_directory_is_moved_aside_and_the_node_joins_again() {
    let mut cluster = Cluster::started(3, Disk::Sled).await;
    cluster.rows(10).await;
    let (leader, _) = cluster.leader().await;
    let victim = (0..3).find(|node| *node != leader).unwrap();
    cluster.stop(victim).await;
    let data = cluster.data(victim);
    std::fs::remove_dir_all(data.join("log")).unwrap();
    cluster.tune = short_lease;
    cluster.start(victim).await;
    assert!(cluster.nodes[&victim].node().0 >= 1_000);
    assert!(data.with_file_name(format!("node-{victim}.damaged-1")).join("identity").exists());
    poll(|| async { (cluster.voters(victim).len() == 3).then_some(()) }).await;
    let now = cluster.rows(3).await;
    cluster.agreed(now).await;
    cluster.stop_all().await;
}

#[tokio::test(start_paused = true)]
async fn a_single_node_does_not_start_if_its_log_is_missing() {
    let mut cluster = Cluster::started(1, Disk::Sled).await;
    cluster.rows(5).await;
    cluster.stop(0).await;
    std::fs::remove_dir_all(cluster.data(0).join("log")).unwrap();
    let refused = cluster.try_start(0).await;
    assert!(matches!(refused, Err(StartError::Storage(_))), "{refused:?}");
    assert!(cluster.data(0).join("identity").exists());
}

#[tokio::test(start_paused = true)]
async fn a_directory_of_another_cluster_and_a_peer_list_without_this_node_are_rejected() {
    let mut cluster = Cluster::started(1, Disk::Memory).await;
    cluster.stop(0).await;
    cluster.tune = |options| options.cluster = "other".into();
    let refused = cluster.try_start(0).await;
    assert!(matches!(refused, Err(StartError::OtherCluster { .. })), "{refused:?}");
    cluster.tune = |options| options.peers = vec!["localhost:1".into()];
    let refused = cluster.try_start(0).await;
    assert!(matches!(refused, Err(StartError::Configuration(_))), "{refused:?}");
}

#[tokio::test(start_paused = true)]
async fn a_removal_is_rejected_by_followers_and_for_unknown_nodes() {
    let mut cluster = Cluster::started(3, Disk::Memory).await;
    cluster.rows(3).await;
    let (leader, _) = cluster.leader().await;
    let on_follower = within(cluster.nodes[&((leader + 1) % 3)].remove_node(NodeId(1))).await;
    assert_eq!(on_follower, Err(MembershipError::NotLeader));
    let unknown = within(cluster.nodes[&leader].remove_node(NodeId(9))).await;
    assert_eq!(unknown, Err(MembershipError::NoSuchNode(NodeId(9))));
    cluster.stop_all().await;
}

/// An interrupted membership change must not keep the cluster from electing a leader.
#[tokio::test(start_paused = true)]
async fn a_removal_completes_even_if_its_caller_disconnects() {
    let mut cluster = Cluster::started(3, Disk::Memory).await;
    cluster.rows(3).await;
    let (leader, _) = cluster.leader_in_contact().await;
    let out = (0..3).find(|node| *node != leader).unwrap();
    let id = cluster.nodes[&out].node();
    // Start the request and drop it at once, like a user who disconnects. On a single thread, the removal cannot
    // complete in between.
    assert_eq!(cluster.nodes[&leader].remove_node(id).now_or_never(), None);
    poll(|| async { (!cluster.voters(leader).contains(&id)).then_some(()) }).await;
    cluster.stop_all().await;
}

#[tokio::test(start_paused = true)]
async fn a_removal_that_leaves_no_majority_is_rejected() {
    let mut cluster = Cluster::started(3, Disk::Memory).await;
    cluster.rows(3).await;
    let (leader, _) = cluster.leader_in_contact().await;
    let [dead, out] = [1, 2].map(|step| (leader + step) % 3);
    let [dead_id, out_id] = [dead, out].map(|node| cluster.nodes[&node].node());
    cluster.stop(dead).await;
    let silent = || {
        let members = cluster.nodes[&leader].status().members;
        members.iter().any(|member| member.node == dead_id && member.answers() == Some(false))
    };
    poll(|| async { silent().then_some(()) }).await;
    let refused = within(cluster.nodes[&leader].remove_node(out_id)).await;
    assert!(
        matches!(&refused, Err(MembershipError::Failed(why)) if why.contains("no majority")),
        "{refused:?}"
    );
    cluster.rows(3).await;
    // The dead node can be removed, and the rest continues.
    let (leader, _) = cluster.leader_in_contact().await;
    within(cluster.nodes[&leader].remove_node(dead_id)).await.unwrap();
    cluster.rows(3).await;
    cluster.stop_all().await;
}
