//! What format version 7 has added to the state still takes effect, including open alerts and the analysis of a restore.

use campanile_cluster_tests::wait::wait_for;
use reqwest::Method;
use serde_json::{Value, json};

use super::version_6::assert_no_work;
use super::{FULL, Node, PARTS, WITHIN, receive_alerts};
use crate::compat::frozen;

/// The trace context of the requests that the release has stored.
const TRACEPARENT: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";

/// This is not part of [`continue_work`], because an unsent alert is dropped after a day.
#[tokio::test]
async fn an_unsent_output_is_delivered_and_an_open_alert_ends_under_its_former_name() {
    for release in frozen::releases().filter(|release| release.version >= 7) {
        let node = Node::open(release, FULL).await;
        let (url, alerts) = receive_alerts().await;
        for part in PARTS {
            // The unsent alert takes its URL from this secret.
            let secret = json!({ "secret": format!("{url}/") });
            node.send(Method::PUT, &format!("/v1/secrets/{part}.chat"), Some(secret)).await;

            // The task has failed as `bill`, before it was renamed.
            let task = format!("/v1/schedules/{part}/invoice");
            let channel = json!({ "notify": { "webhook": format!("{url}/{part}") } });
            node.send(Method::PATCH, &task, Some(channel)).await;
            node.post(&format!("{task}/trigger"), json!({})).await;
            node.settle(&node.lease(&format!("{part}-billing")).await).await;
        }
        for part in PARTS {
            for text in [format!("printed in {part}"), format!(r#""reported_as":"{part}/bill""#)] {
                let has_arrived = || alerts.lock().unwrap().contains(&text);
                // The node collects events for 15 seconds before it sends an alert.
                wait_for(&text, WITHIN * 2, async || has_arrived().then_some(())).await;
            }
        }
    }
}

/// Follows the steps of versions 5 and 6, which have moved the clock to the next day.
pub(super) async fn continue_work(node: &Node) {
    for part in PARTS {
        resume_from_the_checkpoint(node, part).await;
        continue_the_traces(node, part).await;
        lease_the_command_with_success_codes(node, part).await;
        run_once_after_the_freeze(node, part).await;
        dismiss_the_failures(node, part).await;
        trigger_the_renamed_follow_up(node, part).await;
    }
}

/// The first attempt of a trigger with a trace context has saved two checkpoints.
async fn resume_from_the_checkpoint(node: &Node, part: &str) {
    let leased = node.lease(&format!("{part}-resumable")).await;
    assert_eq!(leased["attempt"], 2, "{leased}");
    assert_eq!(leased["checkpoint"], json!({ "of": part, "page": 2 }));
    assert_eq!(leased["traceparent"], TRACEPARENT);
}

/// The first queue has the firing of a timer, and the second that of a trigger for a past scheduled time.
async fn continue_the_traces(node: &Node, part: &str) {
    for queue in ["traced", "traced-past"] {
        let leased = node.lease(&format!("{part}-{queue}")).await;
        assert!(leased["traceparent"] == TRACEPARENT && leased["inherits_trace"] == true, "{leased}");
    }
}

async fn lease_the_command_with_success_codes(node: &Node, part: &str) {
    assert_eq!(node.lease(&format!("{part}-mirror")).await["command"]["success_codes"], json!([23, 24]));
}

/// The freeze has held two scheduled times, and both are older than the catch-up window.
async fn run_once_after_the_freeze(node: &Node, part: &str) {
    let queue = format!("{part}-held-once");
    assert_no_work(node, &queue).await;
    node.delete(&format!("/v1/freezes/{part}.once")).await;
    assert_eq!(node.lease(&queue).await["scheduled_at"], "2025-06-01T22:00:00Z");
    assert_no_work(node, &queue).await;
}

/// Both schedules have failed, and the release has dismissed the failure of the first.
async fn dismiss_the_failures(node: &Node, part: &str) {
    for (name, is_failing) in [("dismissed", false), ("to-dismiss", true)] {
        let path = format!("/v1/schedules/{part}/{name}");
        assert_eq!(node.post(&format!("{path}/dismiss"), json!({})).await["dismissed"], is_failing, "{path}");
        assert_eq!(node.get(&path).await["status"]["health"]["state"], "healthy", "{path}");
    }
}

/// The `on_success` of the waiting firing names the task `bill`, which has been renamed since.
async fn trigger_the_renamed_follow_up(node: &Node, part: &str) {
    node.settle(&node.lease(&format!("{part}-order")).await).await;
    assert_eq!(node.lease(&format!("{part}-billing")).await["schedule"], format!("{part}/invoice"));
}

/// Checks the rules of a restore that depend on the analysis of its backup.
pub(super) async fn continue_after_release(node: &Node, gap: &str) {
    // The lost cluster was not going to start this work, so `skip` does not cancel it.
    node.post("/v1/schedules/shop/paused/resume", json!({})).await;
    node.post("/v1/queues/paused-queue/resume", json!({})).await;
    node.delete("/v1/freezes/shop.night").await;
    for queue in ["paused", "paused-queue", "frozen"] {
        assert_eq!(node.lease(queue).await["timer"], "due", "{queue}");
    }
    assert_eq!(firing_states(node, "retry-later").await, [json!("waiting")]);

    // The lost cluster may have started the backfill and the two jobs that follow `order`, which are all `at_most_once`.
    if gap == "run" {
        node.settle(&node.lease("order").await).await;
        for name in ["ship", "after-order"] {
            wait_for(&format!("the firing of {name} to end as unknown"), WITHIN, async || {
                (firing_states(node, name).await == [json!("unknown")]).then_some(())
            })
            .await;
        }
    }
    wait_for("the last firing of the backfill", WITHIN, async || {
        (firing_states(node, "backfilling").await.len() == 3).then_some(())
    })
    .await;
    for queue in ["order", "ship", "after-order", "backfilling"] {
        assert_no_work(node, queue).await;
    }
}

async fn firing_states(node: &Node, name: &str) -> Vec<Value> {
    let listed = node.get(&format!("/v1/schedules/shop/{name}/firings")).await;
    listed["items"].as_array().unwrap().iter().map(|firing| firing["state"].clone()).collect()
}
