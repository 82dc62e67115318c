//! A leader is stopped and continues after another node has taken over. It still believes that it leads, and its
//! connections are open. It must not lose, duplicate or send any firing.

use std::time::Duration;

use campanile_cluster_tests::cluster::{Cluster, Options};
use campanile_cluster_tests::collect_history::check_after_delivery;
use campanile_cluster_tests::receiver::{Behavior, Receiver, now};
use campanile_cluster_tests::{schedule_fixtures, wait::wait_for};
use campanile_testkit::seed::Seed;

const ROUNDS: usize = 3;
const WITHIN: Duration = Duration::from_secs(30);
/// Number of calls from the new leader before the old one continues.
const FIRED_MEANWHILE: usize = 60;

#[tokio::test(flavor = "multi_thread")]
async fn resumed_former_leader_sends_nothing() {
    let seed = Seed::from_environment();
    let mut rng = seed.rng("pause");
    let receiver = Receiver::start().await;
    // Slow responses, so that attempts are in progress when the leader is stopped.
    receiver.set_behavior("/slow", Behavior::After(Duration::from_millis(150), 200));
    let mut cluster = Cluster::start(Options::as_shipped(seed)).await;
    let ticking: Vec<_> = (0..20)
        .map(|n| schedule_fixtures::cron(&format!("ticking/n{n}"), "* * * * * *", &receiver.url("/slow")))
        .collect();
    schedule_fixtures::create_all(&cluster.api(1), &ticking).await.unwrap();

    for round in 0..ROUNDS {
        let some = receiver.count() + 20 + rng.below(60) as usize;
        calls(&receiver, some).await;
        let old = cluster.leader().await;
        cluster.pause(old);
        let new = successor(&cluster, old).await;
        calls(&receiver, receiver.count() + FIRED_MEANWHILE).await;
        cluster.resume(old);
        eprintln!("round {round}: node {old} was stopped, node {new} took over, node {old} woke up");
        cluster.wait_ready().await;
    }

    let result = check_after_delivery(&cluster, &receiver, now()).await.unwrap();
    eprintln!("{result}");
    result.assert_clean();
    assert!(result.counts.leader_epochs > ROUNDS, "each round must replace a leader: {result}");
}

async fn calls(receiver: &Receiver, count: usize) {
    wait_for("calls", WITHIN, async || (receiver.count() >= count).then_some(())).await;
}

/// Waits until a node other than `old` reports that it leads.
async fn successor(cluster: &Cluster, old: usize) -> usize {
    let others: Vec<usize> = cluster.node_numbers().filter(|node| *node != old).collect();
    wait_for("a successor", WITHIN, async || {
        for node in &others {
            let view = cluster.status(*node).await?;
            if view["leader"].is_u64() && view["leader"] == view["node"] {
                return Some(*node);
            }
        }
        None
    })
    .await
}
