//! The rate of a queue holds for the webhooks of all schedules, timers and nodes, also while the leader is killed.

use std::collections::BTreeSet;
use std::time::Duration;

use campanile_cluster_tests::cluster::{Cluster, Options};
use campanile_cluster_tests::receiver::Receiver;
use campanile_cluster_tests::schedule_fixtures;
use campanile_cluster_tests::wait::wait_for;
use campanile_testkit::seed::Seed;
use serde_json::json;

use super::put;

const RATE: u64 = 10;
const SCHEDULES: usize = 6;
const TIMERS: usize = 20;
const TIMEOUT: Duration = Duration::from_secs(120);

#[tokio::test(flavor = "multi_thread")]
async fn a_receiver_gets_no_more_than_the_rate_and_its_burst_through_a_failover() {
    let receiver = Receiver::start().await;
    let mut cluster = Cluster::start(Options::as_shipped(Seed::from_environment())).await;
    let api = cluster.api(1);
    put(&api, "/v1/queues/partner", &json!({ "rate": { "count": RATE, "per": "1s" } })).await;
    assert!(api.post("/v1/queues/partner/pause", &json!({})).await.unwrap().is_success());
    let webhook = json!({ "url": receiver.url("/limited"), "queue": "partner", "timeout": "5s" });
    let timers: Vec<_> = (0..TIMERS).map(|key| json!({ "key": key.to_string(), "delay": "0s" })).collect();
    for number in 0..SCHEDULES {
        let path = format!("/v1/schedules/a/call-{number}");
        put(&api, &path, &json!({ "specs": [], "target": { "webhook": webhook } })).await;
        assert!(api.post(&format!("{path}/timers"), &json!({ "set": timers })).await.unwrap().is_success());
    }
    schedule_fixtures::every("b/free", "1s", &receiver.url("/free")).create(&api).await.unwrap();
    let calls =
        |path: &str| receiver.calls().into_iter().filter(|call| call.path == path).collect::<Vec<_>>();
    wait_for("a webhook without a queue", TIMEOUT, async || calls("/free").pop()).await;
    assert!(calls("/limited").is_empty(), "the queue is paused");

    let resumed_at = campanile_cluster_tests::receiver::now();
    assert!(api.post("/v1/queues/partner/resume", &json!({})).await.unwrap().is_success());
    wait_for("a third of the requests", TIMEOUT, async || calls("/limited").get(40).map(drop)).await;
    let leader = cluster.leader().await;
    cluster.kill(leader);
    let firings = || calls("/limited").into_iter().map(|call| call.firing).collect::<BTreeSet<_>>().len();
    wait_for("all requests", TIMEOUT, async || (firings() == SCHEDULES * TIMERS).then_some(())).await;

    // A busy machine can delay a request after its lease, but cannot make it early.
    let mut times: Vec<_> = calls("/limited").iter().map(|call| call.received_at).collect();
    times.sort_unstable();
    for (count, at) in (1..).zip(&times) {
        let allowed = RATE + RATE * at.since(resumed_at).as_millis() / 1_000;
        assert!(count <= allowed, "{count} requests after {}", at.since(resumed_at));
    }
    let within_a_second = |(place, from): (usize, &_)| {
        times[place..].iter().take_while(|at| at.since(*from).as_millis() < 1_000).count()
    };
    let peak = times.iter().enumerate().map(within_a_second).max();
    eprintln!("{} requests, at most {peak:?} in one second", times.len());
}
