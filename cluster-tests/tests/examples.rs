//! Tests the example receivers in `deploy/examples/` and the Python SDK with a real cluster.
//!
//! Each program runs as a process with the API, the token file and the secret, as at a user's site. The tests compare
//! its output with the state of the cluster. They need Python 3.11 and Node.js 20 with npm. If a language is missing,
//! it is skipped with a message; in CI it is an error.

#![allow(clippy::print_stderr)]

mod language;
mod process;
mod recorded_requests;

use std::time::Duration;

use campanile_cluster_tests::api::Api;
use campanile_cluster_tests::cluster::{Cluster, Options};
use campanile_cluster_tests::wait::wait_for;
use campanile_testkit::seed::Seed;
use process::Example;
use recorded_requests::{Capture, Delivery};
use serde_json::{Value, json};
use tempfile::TempDir;

/// If a node is killed, its firings are retried after their leases have ended.
const WITHIN: Duration = Duration::from_secs(60);
/// The worker finishes its current firing.
const DRAINED_WITHIN: Duration = Duration::from_secs(20);
/// Number of firings that are checked before and after an event.
const SOME: usize = 4;

const FIRST_SECRET: &str = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";
const SECOND_SECRET: &str = "whsec_c29tZSBvdGhlciBrZXksIDMyIGJ5dGVzIGxvbmcuLi4=";

#[test]
fn example_unit_tests_pass() {
    for language in language::all_here() {
        language.assert_own_tests_pass();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn sdk_worker_survives_a_node_failure() {
    let Some(mut command) = language::sdk_worker() else { return };
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start_with_key(Options::new(Seed::from_environment())).await;
    // The options for all endpoints and the token, as on the command line.
    command.args(cluster.command(&[]).get_args());
    let mut worker = Example::start(command, "python", folder.path());

    worker.firings(SOME).await;
    cluster.kill(1);
    let done = worker.firings(worker.printed().len() + SOME).await;
    let newest = &done.last().unwrap()["scheduled_at"];
    let settled = succeeded_up_to(&cluster.api(2), &worker.name, newest.as_str().unwrap()).await;
    assert!(settled.len() >= 2 * SOME, "{} of {} firings", settled.len(), 2 * SOME);
    let printed = worker.printed();
    for firing in settled {
        assert!(
            printed.iter().any(|line| line["firing"] == firing["id"]),
            "not processed by the worker: {firing}"
        );
    }
    worker.assert_drains(DRAINED_WITHIN).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn example_receiver_verifies_signatures() {
    let folder = tempfile::tempdir().unwrap();
    let capture = Capture::start();
    let cluster = Cluster::start_with_key(Options::new(Seed::from_environment())).await;
    let api = cluster.api(1);
    put_secret(&api, FIRST_SECRET).await;
    put_schedule(&api, "captured", webhook(&capture.url())).await;
    let receivers = start_receivers(&folder).await;
    for (receiver, url) in &receivers {
        put_schedule(&api, &receiver.name, webhook(url)).await;
    }

    for (receiver, _) in &receivers {
        let done = receiver.firings(SOME).await;
        let newest = &done.last().unwrap()["scheduled_at"];
        for firing in succeeded_up_to(&api, &receiver.name, newest.as_str().unwrap()).await {
            let last = firing["attempts"].as_array().unwrap().last().unwrap().clone();
            assert_eq!(last["status"], 204, "{firing}");
        }
    }
    let [older, newer] = capture.two_firings().await;
    for (receiver, url) in &receivers {
        eprintln!("{}: forgeries", receiver.name);
        assert_forgeries_are_refused(&older, &newer, url).await;
    }

    put_secret(&api, SECOND_SECRET).await;
    let signed_twice = capture.next_with_signatures(2).await;
    for (receiver, url) in &receivers {
        assert_eq!(signed_twice.send(url).await, 204, "{} knows the first secret only", receiver.name);
        receiver.firings(receiver.printed().len() + SOME).await;
    }
}

/// The order matters: a rejected request must not affect the result of the following ones.
async fn assert_forgeries_are_refused(older: &Delivery, newer: &Delivery, url: &str) {
    let another_body = newer.clone().with_body(r#"{"for":"somebody else"}"#);
    let another_time = newer.clone().with("webhook-timestamp", |stamp| format!("{}", number(stamp) + 1));
    let another_id = newer.clone().with("webhook-id", |id| format!("{id}0"));
    let another_firing = newer.clone().with("campanile-firing", |id| format!("{id}0"));
    assert_eq!(another_body.send(url).await, 401, "another body");
    assert_eq!(another_time.send(url).await, 401, "another timestamp");
    assert_eq!(another_id.send(url).await, 401, "another id");
    assert_eq!(newer.clone().without("webhook-signature").send(url).await, 401, "no signature");
    assert_eq!(another_firing.send(url).await, 400, "a firing that was not signed");
    assert_eq!(newer.send(url).await, 204, "as it came");
    assert_eq!(older.send(url).await, 409, "an older fencing token");
    assert_eq!(newer.send(url).await, 204, "again, and done already");
}

fn number(text: &str) -> u64 {
    text.parse().unwrap()
}

/// Starts a receiver for each language, and returns their URLs.
async fn start_receivers(folder: &TempDir) -> Vec<(Example, String)> {
    let secret = folder.path().join("hook.secret");
    std::fs::write(&secret, FIRST_SECRET).unwrap();
    let mut receivers = Vec::new();
    for language in language::all_here() {
        let state = folder.path().join(format!("{}.json", language.name));
        let receiver = Example::start(language.receiver(&secret, &state), language.name, folder.path());
        let url = receiver.url().await;
        receivers.push((receiver, url));
    }
    receivers
}

fn webhook(url: &str) -> Value {
    json!({ "webhook": { "url": url, "secret_ref": "examples" } })
}

/// Creates a schedule that runs every second without overlap, because the receivers reject older fencing tokens.
async fn put_schedule(api: &Api, name: &str, target: Value) {
    let body = json!({
        "specs": [{ "every": "1s" }], "target": target, "payload": { "for": name }, "overlap": "queue_all",
    });
    let reply = api.put(&format!("/v1/schedules/examples/{name}"), &body).await.unwrap();
    assert_eq!(reply.status, 201, "{}", reply.body);
}

async fn put_secret(api: &Api, secret: &str) {
    let body = json!({ "secret": secret, "keep_previous": "24h" });
    let reply = api.put("/v1/secrets/examples", &body).await.unwrap();
    assert!(reply.is_success(), "{}", reply.body);
    assert!(!reply.body.to_string().contains(secret), "a secret is not returned: {}", reply.body);
}

/// Waits until all firings of a schedule up to a scheduled time have succeeded, and returns them.
async fn succeeded_up_to(api: &Api, name: &str, scheduled_at: &str) -> Vec<Value> {
    let path = format!("/v1/schedules/examples/{name}/firings?limit=1000");
    wait_for(&format!("{name}: every firing up to {scheduled_at} to succeed"), WITHIN, async || {
        let reply = api.get(&path).await.ok().filter(|reply| reply.status == 200)?;
        let mut firings = reply.body["items"].as_array().unwrap().clone();
        // All times have the same format, so their texts can be compared.
        firings.retain(|firing| firing["scheduled_at"].as_str().unwrap() <= scheduled_at);
        firings.iter().all(|firing| firing["state"] == "succeeded").then_some(firings)
    })
    .await
}
