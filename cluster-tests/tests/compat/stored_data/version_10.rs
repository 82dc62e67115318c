//! What format version 10 has added to the state still takes effect, also if only the log has it.

use campanile_cluster_tests::wait::wait_for;
use campanile_core::recurrence::cron::parse_timestamp;
use reqwest::Method;
use serde_json::{Value, json};

use super::version_6::continue_after_release;
use super::{Node, PARTS, WITHIN};
use crate::compat::frozen::VERSION_10;

/// The directory with a snapshot of the version before that of its release, and a log in which the version changes.
pub(super) const SWITCHED: &str = "switched";
const SESSION: &str = "0123456789abcdef0123456789abcdef";
pub(super) const DAY_MILLIS: i64 = 86_400_000;

#[tokio::test]
async fn a_directory_without_a_snapshot_since_its_switch_opens_and_its_work_continues() {
    let node = Node::open(VERSION_10, SWITCHED).await;
    node.assert_answers_as_recorded(|_| true).await;
    continue_part(&node, "log").await;
    continue_after_release(&node, "run").await;
}

pub(super) async fn continue_work(node: &Node) {
    for part in PARTS {
        continue_part(node, part).await;
    }
}

async fn continue_part(node: &Node, part: &str) {
    lease_the_requeued_firing(node, part).await;
    // A restore forgets all sessions.
    if !node.is_restored {
        requeue_the_lease_of_the_session(node, part).await;
    }
    lengthen_the_fixed_delay(node, part).await;
    end_the_run_with_a_fixed_delay(node, part).await;
    send_the_urgent_webhook_first(node, part).await;
    trigger_a_throttled_webhook(node, part).await;
    continue_the_round_robin(node, part).await;
    revert_the_rename(node, part).await;
    list_the_failing_machine(node, part).await;
}

/// The schedule allows one attempt, and the release has requeued its lease.
async fn lease_the_requeued_firing(node: &Node, part: &str) {
    node.settle(&node.lease(&format!("{part}-requeued")).await).await;
}

/// The schedule is `at_most_once`, so only a requeue lets a worker get its firing again.
async fn requeue_the_lease_of_the_session(node: &Node, part: &str) {
    let queue = format!("{part}-undelivered");
    let lease = node.recorded["undelivered_leases"][part].as_str().unwrap();
    let session = node.get(&format!("/v1/queues/{queue}/sessions/{SESSION}")).await;
    assert_eq!(session["leases"][0]["lease"], lease, "{session}");
    node.send(Method::POST, &format!("/v1/leases/{lease}/requeue"), None).await;
    node.settle(&node.lease(&queue).await).await;
}

/// The delay is 30 days, and a new one counts from the stored end of the last run.
async fn lengthen_the_fixed_delay(node: &Node, part: &str) {
    let path = format!("/v1/schedules/{part}/delayed");
    let next = |schedule: Value| {
        parse_timestamp(schedule["status"]["next"][0].as_str().unwrap()).unwrap().as_millis()
    };
    let before = next(node.get(&path).await);
    node.send(Method::PATCH, &path, Some(json!({ "specs": [{ "fixed_delay": "31d" }] }))).await;
    assert_eq!(next(node.get(&path).await), before + DAY_MILLIS);
}

async fn end_the_run_with_a_fixed_delay(node: &Node, part: &str) {
    let path = format!("/v1/schedules/{part}/delayed-running");
    assert_eq!(node.get(&path).await["status"]["next"], json!([]));
    node.settle(&json!({ "lease": node.recorded["delayed_leases"][part] })).await;
    assert!(node.get(&path).await["status"]["next"][0].is_string());
}

/// The paused queue starts one webhook in an hour. That of `ordinary` is older, and has the lower priority.
async fn send_the_urgent_webhook_first(node: &Node, part: &str) {
    node.post(&format!("/v1/queues/{part}-ordered/resume"), json!({})).await;
    wait_for("an attempt of the urgent webhook", WITHIN, async || {
        has_started(node, part, "urgent").await.then_some(())
    })
    .await;
    assert!(!has_started(node, part, "ordinary").await);
}

/// The receiver of another webhook in the queue has asked for a wait of an hour.
async fn trigger_a_throttled_webhook(node: &Node, part: &str) {
    node.post(&format!("/v1/schedules/{part}/behind-the-wait/trigger"), json!({})).await;
    let queue = node.get(&format!("/v1/queues/{part}-busy")).await;
    assert!(queue["throttled"][0].is_object(), "{queue}");
    assert!(!has_started(node, part, "behind-the-wait").await);
}

/// The two waiting firings of `many` are older than that of `few`, but `many` has had the last turn.
async fn continue_the_round_robin(node: &Node, part: &str) {
    for name in ["few", "many", "many"] {
        assert_eq!(node.lease(&format!("{part}-fair")).await["schedule"], format!("{part}/{name}"));
    }
}

/// A set has renamed `old-source`, which had a waiting firing, to `new-source`. The `on_success` of `follower` names it.
async fn revert_the_rename(node: &Node, part: &str) {
    let queue = format!("{part}-source");
    let labels = json!({ "renames": part });
    let schedule = json!({
        "namespace": part,
        "name": "old-source",
        "specs": [],
        "target": { "queue": { "name": queue } },
        "labels": labels,
    });
    node.post("/v1/apply", json!({ "schedules": [schedule], "prune_label": labels })).await;
    let name = format!("{part}/old-source");
    assert_eq!(node.lease(&queue).await["schedule"], name);
    assert_eq!(node.get(&format!("/v1/schedules/{part}/follower")).await["on_success"]["schedule"], name);
}

/// Five jobs have failed in another process of the machine `bad`, while others have succeeded elsewhere.
async fn list_the_failing_machine(node: &Node, part: &str) {
    let queue = format!("{part}-placed");
    wait_for("the failing machine", WITHIN, async || {
        node.post(&format!("/v1/queues/{queue}/lease"), json!({ "worker": "bad/2", "wait": "0s" })).await;
        let listed = node.get(&format!("/v1/workers?queue={queue}")).await;
        let worker = listed["items"].as_array()?.iter().find(|worker| worker["name"] == "bad/2")?;
        (!worker["failing"].is_null()).then_some(())
    })
    .await;
}

/// Returns whether any firing of a schedule has an attempt.
async fn has_started(node: &Node, part: &str, name: &str) -> bool {
    let firings = node.get(&format!("/v1/schedules/{part}/{name}/firings")).await;
    firings["items"].as_array().unwrap().iter().any(|firing| firing["attempts"][0].is_object())
}
