//! A set of 3,000 schedules takes effect as a whole or not at all, also if the leader is killed meanwhile.

use std::time::Duration;

use campanile_cluster_tests::api::{Api, ApiResponse};
use campanile_cluster_tests::cluster::{Cluster, Options};
use campanile_cluster_tests::wait::wait_for;
use campanile_testkit::seed::Seed;
use reqwest::Method;
use serde_json::{Value, json};

const SCHEDULES: u64 = 3_000;
/// With this payload, the set takes more than 80 log entries.
const PAYLOAD: usize = 2_000;
/// The leader is killed after this number of entries.
const ENTRIES: u64 = 10;
const WITHIN: Duration = Duration::from_secs(120);

#[tokio::test(flavor = "multi_thread")]
async fn apply_is_atomic_when_the_leader_is_killed() {
    let mut cluster = Cluster::start(Options::new(Seed::from_environment())).await;
    let leader = cluster.leader().await;
    let before = cluster.wait_status(leader).await["last_log"].as_u64().unwrap();
    let sent = tokio::spawn(apply(cluster.api(leader)));
    wait_for("parts of the set in the log", WITHIN, async || {
        (number(&cluster, leader, "last_log").await? >= before + ENTRIES).then_some(())
    })
    .await;
    cluster.kill(leader);
    assert!(sent.await.unwrap().is_err(), "the leader was killed after it had applied the set");

    let other = cluster.running()[0];
    let new = wait_for("another leader", WITHIN, async || cluster.leader_now().await).await;
    eprintln!("node {leader} was killed, node {new} leads");
    // No node ever has only some of the schedules.
    let retried = tokio::spawn(apply(cluster.api(other)));
    while !retried.is_finished() {
        for node in cluster.running() {
            if let Some(count) = number(&cluster, node, "schedules").await {
                assert!([0, SCHEDULES].contains(&count), "node {node} has {count} schedules");
            }
        }
    }
    let reply = retried.await.unwrap().unwrap();
    assert_eq!(reply.status, 200, "{}", reply.body);
    assert_eq!(reply.body["created"].as_array().map(Vec::len), Some(SCHEDULES as usize));

    cluster.spawn(leader);
    cluster.wait_ready().await;
    for node in cluster.node_numbers() {
        let all = async || (number(&cluster, node, "schedules").await? == SCHEDULES).then_some(());
        wait_for(&format!("all schedules on node {node}"), WITHIN, all).await;
    }
}

/// Returns a number of a node's status, if it answers.
async fn number(cluster: &Cluster, node: usize, field: &str) -> Option<u64> {
    cluster.status(node).await?[field].as_u64()
}

/// Sends the set, always with the same key.
async fn apply(api: Api) -> reqwest::Result<ApiResponse> {
    let schedule = |n: u64| {
        json!({
            "namespace": "set", "name": format!("n{n}"), "specs": [{"cron": "0 4 1 1 *"}],
            "target": {"queue": {"name": "batch"}}, "payload": "x".repeat(PAYLOAD),
        })
    };
    let schedules: Vec<Value> = (0..SCHEDULES).map(schedule).collect();
    let request = api.request(Method::POST, "/v1/apply").header("idempotency-key", "large-set");
    Api::send(request.timeout(WITHIN).json(&json!({ "schedules": schedules }))).await
}
