//! Each timer fires once or is cancelled, also if the leader is killed while they fire, and then all nodes.

use std::time::Duration;

use campanile_cluster_tests::api::Api;
use campanile_cluster_tests::cluster::{Cluster, Options};
use campanile_cluster_tests::ledger_reader::Ledger;
use campanile_cluster_tests::receiver::now;
use campanile_cluster_tests::verify_command::verify_every_ledger;
use campanile_cluster_tests::wait::wait_for;
use campanile_testkit::seed::Seed;
use reqwest::Method;
use serde_json::{Value, json};

const SCHEDULE: &str = "/v1/schedules/shop/remind";
/// The timers of each of two batches. With their payloads, a batch takes several log entries.
const BATCH: usize = 400;
const WITHIN: Duration = Duration::from_secs(60);

#[tokio::test(flavor = "multi_thread")]
async fn each_timer_fires_once_or_is_cancelled_through_kills() {
    let mut cluster = Cluster::start(Options::new(Seed::from_environment())).await;
    let leader = cluster.leader().await;
    let api = cluster.api(leader % 3 + 1);
    let task = json!({"specs": [], "overlap": "allow", "target": {"queue": {"name": "batch"}}});
    assert_eq!(api.put(SCHEDULE, &task).await.unwrap().status, 201);
    // The second batch waits on disk until it is moved, however slow this machine is.
    let first = json!({"set": (0..BATCH).map(|n| timer(n, &format!("{}ms", 5 * n))).collect::<Value>()});
    let second = json!({"set": (BATCH..2 * BATCH).map(|n| timer(n, "1h")).collect::<Value>()});
    assert_eq!(change(&api, "second", &second).await["created"], BATCH);
    assert_eq!(change(&api, "first", &first).await["created"], BATCH);

    wait_until_fewer(&api, 2 * BATCH).await;
    cluster.kill(leader);
    // Some of these have fired by now.
    let every_third: Vec<String> = (0..2 * BATCH).step_by(3).map(key).collect();
    let result = change(&api, "cancel", &json!({ "cancel": every_third })).await;
    let cancelled = result["existed"].as_array().unwrap();

    cluster.kill_all();
    cluster.node_numbers().for_each(|node| cluster.spawn(node));
    cluster.wait_ready().await;
    assert_eq!(change(&api, "first", &first).await["created"], BATCH, "the first reply is repeated");
    let rest: Value = (BATCH..2 * BATCH).filter(|n| n % 3 != 0).map(|n| timer(n, "0s")).collect();
    assert_eq!(change(&api, "move", &json!({ "set": rest })).await["created"], 0, "no timer was lost");
    wait_until_fewer(&api, 1).await;

    let expected: Vec<String> =
        (0..2 * BATCH).map(key).filter(|key| !cancelled.contains(&json!(key))).collect();
    for node in cluster.node_numbers() {
        let api = cluster.api(node);
        wait_until_fewer(&api, 1).await;
        let mut ledger = Ledger::default();
        ledger.read_on(&api).await.unwrap();
        let rows = ledger.rows.iter().filter(|row| row.json["type"] == "fired");
        let mut fired: Vec<&str> = rows.map(|row| row.json["timer"].as_str().unwrap()).collect();
        fired.sort_unstable();
        assert_eq!(fired, expected, "node {node}");
    }
    for output in verify_every_ledger(&cluster, now()).await.unwrap() {
        let report = &output.report;
        assert!(
            report["clean"] == true && report["timers_fired"] == expected.len(),
            "{}: {report}",
            output.source
        );
    }
    let metrics = api.get("/metrics").await.unwrap().body;
    for line in ["campanile_timers 0", "campanile_timers_size_bytes 0"] {
        assert!(metrics.as_str().unwrap().lines().any(|found| found == line), "{line}");
    }
}

fn key(n: usize) -> String {
    format!("order-{n:04}")
}

fn timer(n: usize, delay: &str) -> Value {
    json!({"key": key(n), "delay": delay, "payload": "x".repeat(500)})
}

/// Repeats a batch with the same idempotency key until it succeeds.
async fn change(api: &Api, idempotency_key: &str, batch: &Value) -> Value {
    wait_for(&format!("the batch {idempotency_key}"), WITHIN, async || {
        let request = api
            .request(Method::POST, &format!("{SCHEDULE}/timers"))
            .header("idempotency-key", idempotency_key);
        let reply = Api::send(request.json(batch)).await.ok()?;
        assert!(matches!(reply.status, 200 | 429 | 503 | 504), "{}", reply.body);
        reply.is_success().then_some(reply.body)
    })
    .await
}

/// Waits until fewer than `count` timers wait.
async fn wait_until_fewer(api: &Api, count: usize) {
    wait_for(&format!("fewer than {count} timers"), WITHIN, async || {
        let reply = api.get(SCHEDULE).await.ok().filter(|reply| reply.is_success())?;
        (reply.body["status"]["timers"].as_u64().unwrap_or(0) < count as u64).then_some(())
    })
    .await;
}
