//! What format version 5 has added to the state still takes effect, and data with its wrong counter opens.

use campanile_cluster_tests::wait::wait_for;
use campanile_core::primitives::format::FormatVersion;
use serde_json::{Value, json};

use super::{Node, PARTS, WITHIN};
use crate::compat::frozen::{self, VERSION_5};

/// The directories with a wrong count of blocked firings.
pub(super) const WRONG_COUNTERS: [&str; 2] = ["wrong-counter", "wrong-counter-in-use"];
const DAY_MILLIS: i64 = 86_400_000;

#[tokio::test]
async fn a_directory_with_a_wrong_count_of_blocked_firings_opens_and_is_corrected() {
    for name in WRONG_COUNTERS {
        let mut node = Node::open(VERSION_5, name).await;
        node.assert_answers_as_recorded(|_| true).await;
        wait_for("the newest format version", WITHIN, async || {
            (node.cluster.status(1).await?["format_version"] == FormatVersion::NEWEST.0).then_some(())
        })
        .await;

        assert_eq!(node.get("/v1/schedules/shop/dump").await["status"]["waiting"], 0);
        // With the wrong count, the second firing would start beside the first.
        let (trigger, skip) = ("/v1/schedules/shop/dump/trigger", json!({ "overlap": "skip" }));
        node.post(trigger, skip.clone()).await;
        let second = node.cluster.api(1).post(trigger, &skip).await.unwrap();
        assert_eq!(second.status, 409, "{name}: {}", second.body);

        let backup = node.files.path().join("backup");
        frozen::succeed(node.cluster.command(&["backup", backup.to_str().unwrap()]));
        node.cluster.kill(1);
        node.start_after(DAY_MILLIS).await;
        node.assert_verifies().await;
    }
}

pub(super) async fn continue_work(node: &mut Node) {
    for part in PARTS {
        end_the_freeze(node, part).await;
        end_the_ping(node, part).await;
        complete_the_period(node, part).await;
        report_late(node, part).await;
        use_the_secret(node, part).await;
        exceed_the_limit(node, part).await;
        claim_deployments(node, part).await;
        forget_the_absent_worker(node, part).await;
    }
    node.cluster.kill(1);
    node.start_after(DAY_MILLIS).await;
    for part in PARTS {
        let leased = node.lease(&format!("{part}-timers")).await;
        assert_eq!((&leased["timer"], &leased["payload"]), (&json!("due"), &json!({ "of": part })));
        node.delete(&format!("/v1/schedules/{part}/reminders/timers/far")).await;
    }
}

async fn end_the_freeze(node: &Node, part: &str) {
    let queue = format!("{part}-frozen");
    let frozen =
        node.post(&format!("/v1/queues/{queue}/lease"), json!({ "worker": "new", "wait": "0s" })).await;
    assert_eq!(frozen, json!([]));
    node.delete(&format!("/v1/freezes/{part}.night")).await;
    assert_eq!(node.lease(&queue).await["schedule"], format!("{part}/frozen"));
}

/// The URL is derived from an encrypted secret.
async fn end_the_ping(node: &Node, part: &str) {
    let running = node.get(&format!("/v1/schedules/{part}/pinged/firings?state=running")).await;
    node.get(node.recorded["ping_paths"][part].as_str().unwrap()).await;
    let firing = node.get(&format!("/v1/firings/{}", running["items"][0]["id"].as_str().unwrap())).await;
    assert_eq!(firing["state"], "succeeded");
}

/// The other schedule of `after` has succeeded under the release.
async fn complete_the_period(node: &Node, part: &str) {
    node.post(&format!("/v1/schedules/{part}/second/trigger"), json!({})).await;
    node.settle(&node.lease(&format!("{part}-second")).await).await;
    assert_eq!(node.lease(&format!("{part}-joined")).await["schedule"], format!("{part}/joined"));
}

async fn report_late(node: &Node, part: &str) {
    node.settle(&json!({ "lease": node.recorded["lost_leases"][part] })).await;
}

async fn use_the_secret(node: &Node, part: &str) {
    let leased = node.lease(&format!("{part}-secret")).await;
    assert_eq!(leased["command"]["env"]["PASSWORD"], format!("password of {part}"), "{leased}");
}

async fn exceed_the_limit(node: &Node, part: &str) {
    let definition = json!({ "specs": [], "target": { "queue": { "name": "q" } } });
    let path = format!("/v1/schedules/{part}-limited/second");
    let refused = node.cluster.api(1).put(&path, &definition).await.unwrap();
    let remedy = format!("campanile namespace limit {part}-limited");
    assert!(!refused.is_success() && refused.body.to_string().contains(&remedy), "{}", refused.body);
}

/// A cluster that did not know their order would take the last one for the newest.
async fn claim_deployments(node: &Node, part: &str) {
    for (id, is_current) in [("new", true), ("old", false)] {
        let path = format!("/v1/applications/{part}/shop/deployments/{id}");
        assert_eq!(
            node.cluster.api(1).put(&path, &json!({})).await.unwrap().body["current"],
            is_current,
            "{path}"
        );
    }
}

async fn forget_the_absent_worker(node: &Node, part: &str) {
    let names = async || {
        let listed = node.get(&format!("/v1/workers?queue={part}-machines")).await;
        listed["items"].as_array().unwrap().iter().map(|worker| worker["name"].clone()).collect::<Value>()
    };
    assert_eq!(names().await, json!(["away"]));
    node.post(&format!("/v1/queues/{part}-machines/workers/away/forget"), json!({})).await;
    assert_eq!(names().await, json!([]));
}
