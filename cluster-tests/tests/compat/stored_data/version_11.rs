//! What format version 11 has added to the state still takes effect, also if only the log has it.
//!
//! Later versions have other rules for `overlap: auto`, so these tests check that its firings finish, and not in which order.

use campanile_cluster_tests::receiver::Receiver;
use campanile_cluster_tests::wait::wait_for;
use campanile_core::recurrence::cron::parse_timestamp;
use reqwest::Method;
use serde_json::{Value, json};

use super::version_6::{assert_no_work, continue_after_release};
use super::version_10::{DAY_MILLIS, SWITCHED};
use super::{Node, PARTS, WITHIN};
use crate::compat::frozen::VERSION_11;

#[tokio::test]
async fn a_directory_without_a_snapshot_since_its_switch_opens_and_its_work_continues() {
    let mut node = Node::open(VERSION_11, SWITCHED).await;
    node.assert_answers_as_recorded(|_| true).await;
    continue_part(&node, "log").await;
    continue_after_release(&node, "run").await;

    node.cluster.kill(1);
    node.start_after(DAY_MILLIS).await;
    continue_part_on_the_next_day(&node, "log").await;
    node.assert_verifies().await;
}

pub(super) async fn continue_work(node: &Node) {
    for part in PARTS {
        continue_part(node, part).await;
    }
}

/// Follows the steps of version 5, which have moved the clock to the next day.
pub(super) async fn continue_on_the_next_day(node: &Node) {
    for part in PARTS {
        continue_part_on_the_next_day(node, part).await;
    }
}

async fn continue_part(node: &Node, part: &str) {
    finish_the_firings_with_overlap_auto(node, part).await;
    continue_from_the_last_success(node, part).await;
    cancel_the_rerun(node, part).await;
    admit_the_restricted_command(node, part).await;
    call_the_secret_url(node, part).await;
    end_the_restarted_run(node, part).await;
    // Two firings have started, and the queue allows two in 12 hours.
    assert_no_work(node, &format!("{part}-sliding")).await;
}

async fn continue_part_on_the_next_day(node: &Node, part: &str) {
    node.settle(&node.lease(&format!("{part}-sliding")).await).await;

    // The worker has asked for a retry in an hour.
    let retry = node.lease(&format!("{part}-auto-retrying")).await;
    assert_eq!(retry["attempt"], 2, "{retry}");
    node.settle(&retry).await;
}

/// The firings share one queue. Each is running, or waits for a worker or for another one of them.
async fn finish_the_firings_with_overlap_auto(node: &Node, part: &str) {
    let leases = node.recorded["auto_leases"][part].as_array().unwrap();
    let firings = node.recorded["auto_firings"][part].as_array().unwrap();
    let queue = format!("{part}-auto");
    for lease in leases {
        node.settle(&json!({ "lease": lease })).await;
    }
    for _ in leases.len()..firings.len() {
        let leased = node.lease(&queue).await;
        assert!(firings.contains(&leased["firing"]), "{queue} has unfinished firings, but gave {leased}");
        node.settle(&leased).await;
    }
    for firing in firings {
        let found = node.get(&format!("/v1/firings/{}", firing.as_str().unwrap())).await;
        assert_eq!(found["state"], "succeeded", "{found}");
    }
    assert_no_work(node, &queue).await;
}

/// A later run has succeeded since the first attempt of the waiting firing, which has saved a checkpoint.
async fn continue_from_the_last_success(node: &Node, part: &str) {
    let recorded = &node.recorded["last_successes"][part];
    let queue = format!("{part}-incremental");
    let retry = node.lease(&queue).await;
    assert_eq!(retry["last_success"], recorded["of_retry"], "{retry}");
    node.settle(&retry).await;

    node.post(&format!("/v1/schedules/{part}/incremental/trigger"), json!({})).await;
    let next = node.lease(&queue).await;
    assert_eq!(next["last_success"], recorded["of_schedule"], "{next}");
    node.settle(&next).await;
}

/// The waiting re-run has taken the dead letter of a trigger with a payload off the list.
async fn cancel_the_rerun(node: &Node, part: &str) {
    let recorded = &node.recorded["reruns"][part];
    let failed = recorded["dead_letter"].as_str().unwrap();
    let rerun = recorded["rerun"].as_str().unwrap();
    assert_eq!(dead_letters(node, part).await, json!([]));
    node.post(&format!("/v1/firings/{rerun}/cancel"), json!({})).await;
    assert_eq!(dead_letters(node, part).await, json!([failed]));

    node.post(&format!("/v1/firings/{failed}/rerun"), json!({})).await;
    assert_eq!(node.lease(&format!("{part}-rerun")).await["payload"], json!({ "of": part }));
}

/// Returns the firings of the dead letters of the schedule `rerun`.
async fn dead_letters(node: &Node, part: &str) -> Value {
    let listed = node.get(&format!("/v1/dead_letters?schedule={part}/rerun")).await;
    listed["items"].as_array().unwrap().iter().map(|letter| letter["firing"].clone()).collect()
}

/// A token for one namespace has written the command, so only a worker that names the namespace gets it.
async fn admit_the_restricted_command(node: &Node, part: &str) {
    let queue = format!("{part}-restricted");
    assert_no_work(node, &queue).await;
    let path = format!("/v1/queues/{queue}/lease?namespace={part}");
    let leased = node.post(&path, json!({ "worker": "team", "wait": "30s" })).await;
    node.settle(&leased[0]).await;
}

async fn call_the_secret_url(node: &Node, part: &str) {
    let receiver = Receiver::start().await;
    let secret = json!({ "secret": receiver.url("/") });
    node.send(Method::PUT, &format!("/v1/secrets/{part}.url"), Some(secret)).await;
    node.post(&format!("/v1/schedules/{part}/secret-url/trigger"), json!({})).await;
    wait_for("a webhook to the secret URL", WITHIN, async || (receiver.count() >= 1).then_some(())).await;
}

/// The cluster has restarted the run of a fixed delay, whose lease had not reached its worker. The delay begins at its end.
async fn end_the_restarted_run(node: &Node, part: &str) {
    let stopped_at = node.recorded["stopped_at"].as_str().unwrap();
    node.settle(&json!({ "lease": node.recorded["restarted_leases"][part] })).await;
    let schedule = node.get(&format!("/v1/schedules/{part}/restarted")).await;
    let next = parse_timestamp(schedule["status"]["next"][0].as_str().unwrap()).unwrap();
    let delay = next.as_millis() - parse_timestamp(stopped_at).unwrap().as_millis();
    assert!(delay > 30 * DAY_MILLIS, "{schedule}");
}
