//! A node with a wiped disk joins again with a new id and receives the complete state and ledger.

use std::time::Duration;

use campanile_cluster_tests::cluster::FIRST_ASSIGNED_ID;
use campanile_cluster_tests::cluster::{Cluster, Options};
use campanile_cluster_tests::collect_history::check_after_delivery;
use campanile_cluster_tests::receiver::{Receiver, now};
use campanile_cluster_tests::{schedule_fixtures, wait::wait_for};
use campanile_testkit::seed::Seed;

const JOINED_WITHIN: Duration = Duration::from_secs(60);

#[tokio::test(flavor = "multi_thread")]
async fn wiped_node_rejoins_with_a_new_id() {
    let seed = Seed::from_environment();
    let receiver = Receiver::start().await;
    // Frequent snapshots, so that the log is purged and the node needs a snapshot.
    let extra = toml::toml! {
        [raft]
        snapshot_entries = 200
    };
    let mut cluster = Cluster::start(Options { extra, ..Options::new(seed) }).await;
    let ticking: Vec<_> = (0..20)
        .map(|n| schedule_fixtures::every(&format!("ticking/n{n}"), "1s", &receiver.url("/")))
        .collect();
    schedule_fixtures::create_all(&cluster.api(1), &ticking).await.unwrap();
    wait_for("some firings", Duration::from_secs(60), async || (receiver.count() > 400).then_some(())).await;

    let leader = cluster.leader().await;
    let follower = cluster.node_numbers().find(|node| *node != leader).unwrap();
    for wiped in [follower, leader] {
        let old = cluster.id_of(wiped).await;
        cluster.wipe(wiped);
        let calls = receiver.count();
        wait_for("firings while it is away", Duration::from_secs(30), async || {
            (receiver.count() > calls + 40).then_some(())
        })
        .await;
        cluster.spawn(wiped);
        cluster.wait_ready_of(wiped).await;
        let new = wait_for("the wiped node to be a voter under a new id", JOINED_WITHIN, async || {
            cluster.replaced(wiped, old).await
        })
        .await;
        assert!(new >= FIRST_ASSIGNED_ID, "node {wiped} was {old} and came back as {new}");
        eprintln!("node {wiped} was {old} and came back as {new}");
    }

    let result = check_after_delivery(&cluster, &receiver, now()).await.unwrap();
    eprintln!("{result}");
    result.assert_clean();
    assert_eq!(result.counts.ledgers, 3);
}

/// The first node of a cluster that has grown knows no others, unless the operator has added them.
#[tokio::test(flavor = "multi_thread")]
async fn a_wiped_node_that_knows_no_others_stops_instead_of_leading_a_second_cluster() {
    for is_leader in [false, true] {
        let mut cluster = Cluster::start(Options::new(Seed::from_environment())).await;
        let leader = cluster.leader().await;
        let wiped = cluster.node_numbers().find(|node| (*node == leader) == is_leader).unwrap();
        cluster.wipe(wiped);
        cluster.forget_peers(wiped);
        cluster.spawn(wiped);
        assert_eq!(cluster.exit_code(wiped).await, Some(1));
        assert!(cluster.output(wiped).contains("write all nodes into cluster.peers"));
    }
}
