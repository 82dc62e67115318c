//! Ledger comparison: a node whose ledger differs from the majority stops, reports the first difference, and rejoins
//! without data. Without a majority, both sides keep their data and report the mismatch.

use std::time::Duration;

use super::catch_up::without_path;
use super::short_logs;
use crate::cluster::tamper::tamper;
use crate::cluster::{Cluster, Disk, fatal_reason, poll, short_lease, within};
use campanile_core::machine::command::Operation;
use campanile_core::model::event::LedgerDigest;
use campanile_core::model::reply::Reply;
use campanile_core::primitives::id::LogIndex;
use campanile_raft::transport::path;
use campanile_raft::{AwaitedSnapshot, Options, quarantine};
use campanile_storage::ledger::Ledger;

/// Turns the comparisons in the background off, so that a test decides which one finds a difference.
fn only_on_request(options: &mut Options) {
    options.compare_every = Duration::from_secs(3_600);
}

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

#[tokio::test(start_paused = true)]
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

#[tokio::test(start_paused = true)]
async fn a_node_whose_ledger_differs_stops_reports_the_first_index_and_rejoins_empty() {
    let mut cluster = Cluster::started_with(3, Disk::Sled, only_on_request).await;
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

#[tokio::test(start_paused = true)]
async fn a_leader_whose_ledger_differs_from_the_majority_stops_alone() {
    let mut cluster = Cluster::started_with(3, Disk::Sled, only_on_request).await;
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

#[tokio::test(start_paused = true)]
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

/// Returns a cluster in which one node has diverged at the returned entry, with its number and those of the correct
/// nodes. These are stopped: the first needs a snapshot, and the second does not.
async fn diverged_node_alone(tune: fn(&mut Options)) -> (Cluster, [usize; 3], LogIndex) {
    let mut cluster = Cluster::started_with(3, Disk::Sled, tune).await;
    let at = rows(&cluster, 20).await;
    let last = cluster.rows(1).await;
    cluster.agreed(last).await;
    let (current, _) = cluster.leader().await;
    let [wrong, lagging] = [(current + 1) % 3, (current + 2) % 3];
    cluster.stop(lagging).await;
    while cluster.nodes[&wrong].status().log.purged <= Some(LogIndex(last.0 + 5)) {
        cluster.rows(10).await;
    }
    cluster.stop(current).await;
    diverge(&mut cluster, wrong, at).await;
    (cluster, [wrong, lagging, current], at)
}

#[tokio::test(start_paused = true)]
async fn a_disputed_ledger_is_not_sent_and_the_third_node_decides() {
    let (mut cluster, [wrong, lagging, current], at) = diverged_node_alone(short_logs).await;
    cluster.start(lagging).await;
    let correct = cluster.nodes[&lagging].ledger().head();
    poll(async || cluster.nodes[&lagging].leader().filter(|(id, _)| *id == cluster.nodes[&wrong].node()))
        .await;
    for node in [wrong, lagging] {
        let (_, mismatch) =
            poll(async || cluster.nodes[&node].consistency().ledger_mismatches.pop_first()).await;
        assert_eq!((mismatch.index, mismatch.is_own_confirmed), (at, false));
    }
    assert_eq!(cluster.nodes[&lagging].status().awaited_snapshot, None);
    assert_eq!(cluster.nodes[&lagging].ledger().head(), correct);

    cluster.stop_all().await;
    cluster.start(wrong).await;
    let report = cluster.nodes[&wrong].compare_replicas().await;
    assert!(report.check_undisputed().is_err(), "the mismatch outlasts a restart without the other node");

    cluster.start(lagging).await;
    cluster.start(current).await;
    let reason = stopped(&mut cluster, wrong).await;
    assert!(reason.contains(&format!("the first differing index is {at} ")), "{reason}");
    cluster.agreed(cluster.ticks(1).await).await;
    assert_eq!(cluster.nodes[&lagging].ledger().head_before(correct.next_index()).unwrap(), correct);
    cluster.stop_all().await;
}

/// A leader of an older release compares nothing before it sends a snapshot.
#[tokio::test(start_paused = true)]
async fn a_node_refuses_a_snapshot_that_contradicts_its_ledger() {
    let (mut cluster, [_, lagging, _], _) = diverged_node_alone(|options| {
        short_logs(options);
        without_path(options, path::LEDGER_END);
    })
    .await;
    cluster.tune = short_logs;
    cluster.start(lagging).await;
    let node = &cluster.nodes[&lagging];
    let refusal =
        poll(async || node.status().awaited_snapshot.filter(|it| *it != AwaitedSnapshot::Arriving)).await;
    assert!(
        matches!(&refusal, AwaitedSnapshot::Refused(why) if why.contains("ledger differs")),
        "{refusal:?}"
    );
    assert_eq!(node.ledger().generation(), 0);
    quarantine::check(&cluster.data(lagging)).unwrap();
    cluster.stop_all().await;
}

#[tokio::test(start_paused = true)]
async fn a_node_keeps_the_ledger_that_a_confirmed_snapshot_contradicts_in_quarantine() {
    let mut cluster = Cluster::started_with(3, Disk::Sled, |options| {
        short_logs(options);
        only_on_request(options);
    })
    .await;
    let at = rows(&cluster, 20).await;
    let last = cluster.rows(1).await;
    cluster.agreed(last).await;
    let wrong = (cluster.leader().await.0 + 1) % 3;
    diverge(&mut cluster, wrong, at).await;
    let head = cluster.nodes[&wrong].ledger().head();
    cluster.stop(wrong).await;
    while cluster.nodes.values().any(|node| node.status().log.purged <= Some(LogIndex(last.0 + 5))) {
        cluster.rows(10).await;
    }
    cluster.start(wrong).await;
    stopped(&mut cluster, wrong).await;

    cluster.tune = short_lease;
    cluster.start(wrong).await;
    cluster.agreed(cluster.ticks(1).await).await;
    let aside = cluster.data(wrong).with_extension("damaged-1").join("ledger");
    Ledger::open_at(&aside, Default::default(), &head).unwrap();
    for node in cluster.nodes.values() {
        poll(async || node.compare_replicas().await.ledger_mismatches.is_empty().then_some(())).await;
    }
    cluster.stop_all().await;
}

#[tokio::test(start_paused = true)]
async fn an_operator_decides_a_mismatch_by_removing_one_node() {
    let mut cluster = Cluster::started(2, Disk::Sled).await;
    let at = rows(&cluster, 5).await;
    cluster.agreed(cluster.rows(1).await).await;
    diverge(&mut cluster, 0, at).await;
    for node in cluster.nodes.values() {
        poll(async || node.compare_replicas().await.check_undisputed().err()).await;
    }
    let (kept, _) = cluster.leader_in_contact().await;
    within(cluster.nodes[&kept].remove_node(cluster.nodes[&(1 - kept)].node())).await.unwrap();
    assert_eq!(stopped(&mut cluster, 1 - kept).await, campanile_raft::REMOVED);
    assert!(cluster.nodes[&kept].compare_replicas().await.ledger_mismatches.is_empty());
    cluster.stop_all().await;
}
