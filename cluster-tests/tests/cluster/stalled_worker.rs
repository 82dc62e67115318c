//! A worker whose machine was frozen past its lease has lost it: another worker runs the firing, and the result of the
//! first changes nothing (report B155).

use std::time::Duration;

use campanile_cluster_tests::api::Api;
use campanile_cluster_tests::cluster::{Cluster, Options};
use campanile_cluster_tests::ledger_reader::Ledger;
use campanile_cluster_tests::process::tail;
use campanile_cluster_tests::wait::wait_for;
use campanile_cluster_tests::workers::{CommandRun, WorkerOptions, Workers};
use campanile_testkit::seed::Seed;
use serde_json::{Value, json};

const QUEUE: &str = "stalled";
const WITHIN: Duration = Duration::from_secs(30);

#[tokio::test(flavor = "multi_thread")]
async fn worker_resumed_after_its_lease_changes_nothing() {
    let cluster = Cluster::start(Options::new(Seed::from_environment())).await;
    let api = cluster.api(1);
    let folder = tempfile::tempdir().unwrap();
    let workers = Workers::start_all(&cluster, folder.path(), plan());
    put_schedule(&api).await;
    let triggered = api.post("/v1/schedules/stalled/once/trigger", &json!({})).await.unwrap();
    assert_eq!(triggered.status, 202, "{}", triggered.body);
    let firing = triggered.body["id"].as_str().unwrap().to_owned();

    let first = began(&workers, &firing, 1).await;
    let stalled = (0..workers.count()).find(|number| workers.name(*number) == first.call.node).unwrap();
    workers.pause(stalled);
    let second = began(&workers, &firing, 2).await;
    assert_ne!(second.call.node, first.call.node, "the other worker has it");
    assert!(second.call.fencing_token > first.call.fencing_token, "{first:?} {second:?}");
    let explanation = wait_for("its end", WITHIN, async || {
        let explanation = api.get(&format!("/v1/firings/{firing}")).await.ok()?.body;
        (explanation["state"] == "succeeded").then_some(explanation)
    })
    .await;
    assert_eq!(
        attempts(&explanation),
        [
            (first.call.node.clone(), "lease_ended".to_owned()),
            (second.call.node.clone(), "succeeded".to_owned())
        ]
    );
    let rows = rows_of(&api, &firing).await;

    workers.resume(stalled);
    wait_for("the first worker to find its lease lost", WITHIN, async || {
        let log = tail(&workers.log(stalled), 50);
        (log.contains("lease lost") || log.contains("outcome rejected")).then_some(())
    })
    .await;
    assert_lease_lost(&api, &first.lease).await;
    let mut rows_after = rows_of(&api, &firing).await;
    rows_after.retain(|row| row["type"] != "reported_late");
    assert_eq!(rows_after, rows, "at most what its command printed is added");
    let story_after = api.get(&format!("/v1/firings/{firing}")).await.unwrap().body;
    assert_eq!(
        (&story_after["state"], attempts(&story_after)),
        (&explanation["state"], attempts(&explanation))
    );
}

/// Two workers whose commands take longer than a lease, so that heartbeats are needed. The lease survives a stall of
/// two seconds just before a heartbeat.
fn plan() -> WorkerOptions {
    WorkerOptions {
        queue: QUEUE.to_owned(),
        count: 2,
        concurrency: 1,
        ttl: Duration::from_secs(4),
        works: Duration::from_secs(5),
        retried: 0,
    }
}

async fn put_schedule(api: &Api) {
    let body = json!({
        "specs": [{ "every": "24h" }], "target": { "queue": { "name": QUEUE } }, "retry": { "initial": "100ms" },
    });
    let reply = api.put("/v1/schedules/stalled/once", &body).await.unwrap();
    assert_eq!(reply.status, 201, "{}", reply.body);
}

/// Waits until this attempt has begun, and returns its command.
async fn began(workers: &Workers, firing: &str, attempt: u32) -> CommandRun {
    wait_for(&format!("attempt {attempt} to begin"), WITHIN, async || {
        workers.ran().into_iter().find(|ran| ran.call.firing == firing && ran.call.attempt == attempt)
    })
    .await
}

/// Returns the worker and the outcome of each attempt.
fn attempts(explanation: &Value) -> Vec<(String, String)> {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let attempts = explanation["attempts"].as_array().unwrap();
    attempts.iter().map(|attempt| (text(&attempt["holder"]["worker"]), text(&attempt["outcome"]))).collect()
}

/// Asserts that every request with a lost lease is answered with 409.
async fn assert_lease_lost(api: &Api, lease: &str) {
    let settle = json!({ "outcome": "failed", "error": "said too late" });
    for (what, body) in [("settle", settle), ("heartbeat", json!({}))] {
        let reply = api.post(&format!("/v1/leases/{lease}/{what}"), &body).await.unwrap();
        assert_eq!((reply.status, reply.code()), (409, "lease_lost"), "{what}: {}", reply.body);
    }
}

/// Returns all rows of the ledger for a firing.
async fn rows_of(api: &Api, firing: &str) -> Vec<Value> {
    let mut ledger = Ledger::default();
    ledger.read_on(api).await.unwrap();
    ledger.rows.into_iter().map(|row| row.json).filter(|row| row["firing"] == firing).collect()
}
