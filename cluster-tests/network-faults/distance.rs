//! Nodes that are far apart, with the default settings.

use campanile_cluster_tests::receiver::now;
use campanile_cluster_tests::schedule_fixtures::every;
use campanile_cluster_tests::wait::wait_for;
use serde_json::json;
use tokio::task::JoinSet;

use crate::lab::{Lab, WITHIN, wait, wait_until_millisecond};

/// The round trip suddenly takes this many milliseconds. The cluster is almost idle for a minute, so heartbeats alone
/// must keep the leader.
pub(crate) async fn idle(round_trip: u64) -> String {
    let mut lab = Lab::idle().await;
    every("t/rare", "10s", &lab.receiver.url("/")).create(&lab.cluster.api(1)).await.unwrap();
    lab.begin().await;
    lab.network.delay([round_trip.div_ceil(2); 3]);
    wait(60.0).await;
    assert_eq!(lab.new_terms().await, 0);
    let status = lab.cluster.status(1).await.unwrap();
    let shown = status["nodes"].as_array().unwrap().iter().filter_map(|node| node["round_trip_ms"].as_u64());
    assert_eq!(shown.filter(|shown| (round_trip..round_trip + 20).contains(shown)).count(), 2, "{status}");
    lab.check().await
}

/// The leader is killed three times under load. `shares` is what each node adds to a round trip, in milliseconds. The
/// next firing must arrive within `limit` seconds.
pub(crate) async fn failover(shares: [u64; 3], limit: Option<f64>) -> String {
    let mut lab = Lab::idle().await;
    fill_log(&mut lab).await;
    lab.load().await;
    lab.network.delay(shares);
    let mut times = Vec::new();
    for _ in 0..3 {
        wait(12.0).await;
        assert!(!times.is_empty() || lab.new_terms().await == 0, "an election without a fault");
        let leader = lab.cluster.leader().await;
        wait_until_millisecond(900).await;
        lab.cluster.kill(leader);
        let killed = now();
        let resumed = wait_for("a firing", WITHIN, async || {
            lab.receiver.calls().into_iter().find(|call| call.scheduled_at > Some(killed))
        });
        times.push(resumed.await.received_at.since(killed).as_millis() as f64 / 1e3);
        lab.start(&[leader]).await;
    }
    assert!(limit.is_none_or(|limit| times.iter().all(|time| *time <= limit)), "{times:?}");
    format!("{} failovers={times:?}", lab.check().await)
}

/// Writes as many entries as the log of a cluster has that has run for a while.
async fn fill_log(lab: &mut Lab) {
    let leader = lab.cluster.leader().await;
    let mut writers = JoinSet::new();
    for _ in 0..32 {
        let api = lab.cluster.api(leader);
        writers.spawn(async move {
            for number in 1..=250 {
                api.put("/v1/queues/q", &json!({"max_in_flight": number})).await.unwrap();
            }
        });
    }
    writers.join_all().await;
    assert!(lab.cluster.status(leader).await.unwrap()["applied"].as_u64() > Some(5_000));
}

/// A new cluster forms over this round trip.
pub(crate) async fn first_start(round_trip: u64) -> String {
    let mut lab = Lab::prepare(3).await;
    lab.network.delay([round_trip / 2; 3]);
    let started = now();
    lab.start(&[1, 2, 3]).await;
    let took = now().since(started);
    lab.load().await;
    wait(5.0).await;
    format!("{} ready_after={took}", lab.check().await)
}
