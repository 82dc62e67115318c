//! Ledger comparison: a node whose ledger differs from the majority stops, reports the first difference, and rejoins
//! without data.

use crate::cluster::tamper::tamper;
use crate::cluster::{Cluster, Disk, fatal_reason, poll, short_lease, within};
use campanile_core::command::Operation;
use campanile_core::event::LedgerDigest;
use campanile_core::id::LogIndex;
use campanile_core::reply::Reply;
use campanile_raft::quarantine;

/// Commits `count` commands that each write a row. Returns the index of the first one.
async fn rows(cluster: &Cluster, count: usize) -> LogIndex {
    let first = cluster.rows(1).await;
    cluster.rows(count - 1).await;
    first
}

/// Commits the digest of the leader's ledger for comparison, if the leader has verified it.
async fn check(cluster: &Cluster) -> Option<LogIndex> {
    let (leader, proposer) = cluster.leader().await;
    let end = within(proposer.verified_digest()).await?;
    let reply =
        within(proposer.propose(cluster.now(), |_, _| Some(Operation::CompareLedger(end)))).await.unwrap();
    assert_eq!(reply, Some(Reply::Changed(true)));
    Some(cluster.nodes[&leader].applied())
}

/// Stops a node after a snapshot, changes its ledger at that entry, and starts it again.
async fn diverge(cluster: &mut Cluster, node: usize, at: LogIndex) {
    cluster.nodes[&node].trigger_snapshot().await.unwrap();
    poll(|| async { (cluster.nodes[&node].status().log.snapshot? > at).then_some(()) }).await;
    cluster.stop(node).await;
    let options = cluster.options(node).ledger;
    tamper(&cluster.data(node), options, at.0);
    cluster.start(node).await;
}

/// Waits until a node stops with an error. Returns the reason.
async fn stopped(cluster: &mut Cluster, node: usize) -> String {
    let reason = fatal_reason(&cluster.nodes[&node]).await;
    within(cluster.nodes.remove(&node).unwrap().stop()).await;
    reason
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_with_equal_ledgers_continue_after_a_comparison() {
    let mut cluster = Cluster::started(3, Disk::Memory).await;
    for _ in 0..5 {
        rows(&cluster, 10).await;
        let checked = check(&cluster).await.unwrap();
        cluster.agreed(checked).await;
    }
    let (leader, _) = cluster.leader().await;
    let checked = cluster.nodes[&leader].machine().keeping().last_digest.unwrap();
    assert_eq!(
        cluster.nodes[&leader].ledger().digest_at(checked.index.0).unwrap().unwrap().hash,
        checked.hash
    );
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_whose_ledger_differs_stops_reports_the_first_index_and_rejoins_empty() {
    let mut cluster = Cluster::started(3, Disk::Sled).await;
    rows(&cluster, 20).await;
    check(&cluster).await.unwrap();
    let at = rows(&cluster, 20).await;
    let (leader, _) = cluster.leader().await;
    let victim = (0..3).find(|node| *node != leader).unwrap();
    cluster.agreed(at).await;
    diverge(&mut cluster, victim, at).await;
    let id = cluster.nodes[&victim].node();
    rows(&cluster, 5).await;
    check(&cluster).await.unwrap();
    let reason = stopped(&mut cluster, victim).await;
    assert!(reason.contains(&format!("the first differing index is {at} ")), "{reason}");
    let mark = std::fs::read_to_string(cluster.data(victim).join(quarantine::LEDGER_DIFFERS)).unwrap();
    assert!(reason.contains(mark.trim_end()), "{mark}");
    // The others continue. The node rejoins under a new id and copies their data.
    let latest = rows(&cluster, 5).await;
    cluster.agreed(latest).await;
    cluster.tune = short_lease;
    cluster.start(victim).await;
    let new = cluster.nodes[&victim].node();
    assert_ne!(new, id);
    poll(|| async { cluster.voters(victim).contains(&new).then_some(()) }).await;
    let checked = check(&cluster).await.unwrap();
    cluster.agreed(checked).await;
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_whose_ledger_differs_from_the_majority_stops_alone() {
    let mut cluster = Cluster::started(3, Disk::Sled).await;
    let at = rows(&cluster, 20).await;
    let (leader, proposer) = cluster.leader().await;
    cluster.agreed(at).await;
    // Both others diverge in the same way, so the leader is in the minority.
    for other in (0..3).filter(|node| *node != leader) {
        diverge(&mut cluster, other, at).await;
    }
    let after = rows(&cluster, 1).await;
    poll(|| async { cluster.nodes.values().all(|node| node.applied() >= after).then_some(()) }).await;
    assert_eq!(within(proposer.verified_digest()).await, None);
    let reason = stopped(&mut cluster, leader).await;
    assert!(reason.contains(&format!("the first differing index is {at} ")), "{reason}");
    let latest = rows(&cluster, 5).await;
    cluster.agreed(latest).await;
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_digest_of_one_node_makes_no_other_give_up_its_data() {
    let mut cluster = Cluster::started(3, Disk::Memory).await;
    let at = rows(&cluster, 5).await;
    let (leader, proposer) = cluster.leader().await;
    cluster.agreed(at).await;
    let [absent, follower] = [(leader + 1) % 3, (leader + 2) % 3];
    cluster.stop(absent).await;
    let wrong = LedgerDigest { hash: [7; 16], ..within(proposer.verified_digest()).await.unwrap() };
    within(proposer.propose(cluster.now(), |_, _| Some(Operation::CompareLedger(wrong)))).await.unwrap();
    cluster.agreed(rows(&cluster, 1).await).await;
    // After a restart it compares again, and nobody answers.
    cluster.stop(leader).await;
    cluster.stop(follower).await;
    cluster.start(follower).await;
    assert!(!cluster.data(follower).join(quarantine::LEDGER_DIFFERS).exists());
    cluster.stop_all().await;
}
