//! What format version 6 has added to the state still takes effect, and restored clusters open.

use campanile_cluster_tests::wait::wait_for;
use reqwest::Method;
use serde_json::json;

use super::{Node, PARTS, WITHIN, version_7};
use crate::compat::frozen::{self, Release};

/// The directories of one restored cluster: during its hold, and after each kind of release.
pub(super) const RESTORED: [&str; 3] = ["held", "released-run", "released-skip"];
/// The scheduled times of `shop/sync` in the recovery window, between the backup and the restore.
const TIMES_OF_THE_GAP: [&str; 3] = ["2025-06-01T00:10:00Z", "2025-06-01T00:20:00Z", "2025-06-01T00:30:00Z"];
/// The period of the firings with `after`, which is the day on which the release ran.
const PERIOD_FROM: &str = "2025-06-01T00:00:00Z";

#[tokio::test]
async fn a_cluster_that_is_held_after_a_restore_opens_and_can_be_released() {
    for (release, gap) in restore_cases() {
        let node = Node::open(release, "held").await;
        node.assert_answers_as_recorded(|_| true).await;
        for queue in ["sync", "remind", "waiting"] {
            assert_no_work(&node, queue).await;
        }
        node.post("/v1/restore/release", json!({ "gap": gap })).await;
        continue_after_release(&node, gap).await;
    }
}

#[tokio::test]
async fn a_cluster_that_was_released_after_a_restore_opens_and_its_work_continues() {
    for (release, gap) in restore_cases() {
        let node = Node::open(release, &format!("released-{gap}")).await;
        node.assert_answers_as_recorded(|_| true).await;
        continue_after_release(&node, gap).await;
    }
}

/// Returns each release that has a restored cluster, with each way to end its hold.
fn restore_cases() -> impl Iterator<Item = (Release, &'static str)> {
    let releases = frozen::releases().filter(|release| release.version >= 6);
    releases.flat_map(|release| [(release, "run"), (release, "skip")])
}

pub(super) async fn continue_after_release(node: &Node, gap: &str) {
    if gap == "run" {
        for time in TIMES_OF_THE_GAP {
            assert_eq!(node.lease("sync").await["scheduled_at"], time);
        }
        assert_eq!(node.lease("waiting").await["schedule"], "shop/waiting");
        assert_eq!(node.lease("remind").await["timer"], "before-restore");
    }
    assert_eq!(node.lease("remind").await["timer"], "after-restore");
    // The last two are `at_most_once`, so they start after neither kind of release.
    for queue in ["sync", "remind", "waiting", "charge", "waiting-once"] {
        assert_no_work(node, queue).await;
    }
    // The backup has the first lease. Only the lost cluster knew the second, until its worker sent a heartbeat.
    node.settle(&node.recorded["running_lease"]).await;
    node.settle(&node.recorded["orphaned_lease"]).await;
    if node.release.version >= 7 {
        version_7::continue_after_release(node, gap).await;
    }
    node.assert_verifies().await;
}

pub(super) async fn assert_no_work(node: &Node, queue: &str) {
    let request = json!({ "worker": "new", "wait": "0s" });
    assert_eq!(node.post(&format!("/v1/queues/{queue}/lease"), request).await, json!([]), "{queue}");
}

/// Follows the steps of version 5, which have moved the clock to the next day.
pub(super) async fn continue_work(node: &Node) {
    for part in PARTS {
        catch_up_after_the_freeze(node, part).await;
        run_the_last_time_of_the_period(node, part).await;
        rerun_for_the_same_period(node, part).await;
        end_a_ping_by_its_id(node, part).await;
        lease_the_service(node, part).await;
        roll_back_the_rename(node, part).await;
    }
}

/// A scheduled time and two timers became due during the freeze.
async fn catch_up_after_the_freeze(node: &Node, part: &str) {
    let (times, timers) = (format!("{part}-deferred"), format!("{part}-deferred-timers"));
    assert_no_work(node, &times).await;
    node.delete(&format!("/v1/schedules/{part}/deferred-timers/timers/cancelled")).await;
    node.delete(&format!("/v1/freezes/{part}.outage")).await;
    assert_eq!(node.lease(&times).await["kind"], "catch_up");
    assert_eq!(node.lease(&timers).await["timer"], "stays");
    assert_no_work(node, &timers).await;
}

/// The first time of the upstream schedule has succeeded, which is not enough for `wait_for: last`.
async fn run_the_last_time_of_the_period(node: &Node, part: &str) {
    let downstream = format!("{part}-after-last");
    let last = node.lease(&format!("{part}-twice")).await;
    assert_no_work(node, &downstream).await;
    node.settle(&last).await;
    assert_eq!(node.lease(&downstream).await["period"]["from"], PERIOD_FROM);
}

async fn rerun_for_the_same_period(node: &Node, part: &str) {
    let failed = node.recorded["failed_firings"][part].as_str().unwrap();
    node.post(&format!("/v1/firings/{failed}/rerun"), json!({})).await;
    assert_eq!(node.lease(&format!("{part}-load")).await["period"]["from"], PERIOD_FROM);
}

/// Three runs have started. The one in the middle can only be found by its `rid`.
async fn end_a_ping_by_its_id(node: &Node, part: &str) {
    node.send(Method::POST, &format!("/v1/schedules/{part}/overlapping/ping?rid=second"), None).await;
    for (rid, state) in [("first", "running"), ("second", "succeeded"), ("third", "running")] {
        let firing = node.recorded["ping_firings"][part][rid].as_str().unwrap();
        assert_eq!(node.get(&format!("/v1/firings/{firing}")).await["state"], state, "{rid}");
    }
}

async fn lease_the_service(node: &Node, part: &str) {
    let command = node.lease(&format!("{part}-service")).await["command"].take();
    assert_eq!(command["systemd"], true, "{command}");
    assert_eq!(command["env_file"], json!(["-/etc/default/backup"]));
}

/// The deployment `new` has renamed the task `remind` to `trial-end`, and its process `b` still has a claim.
async fn roll_back_the_rename(node: &Node, part: &str) {
    let deployments = format!("/v1/applications/{part}/store/deployments");
    let old_is_current = async || {
        let claim = json!({ "process": "a" });
        let response = node.cluster.api(1).put(&format!("{deployments}/old"), &claim).await.unwrap();
        response.body["current"] == true
    };
    assert!(!old_is_current().await);
    node.delete(&format!("{deployments}/new?process=b")).await;
    assert!(old_is_current().await);

    let labels = json!({ "application": format!("{part}-store") });
    let task = json!({
        "namespace": part,
        "name": "remind",
        "specs": [],
        "target": { "queue": { "name": format!("{part}-store"), "handler": "remind" } },
        "labels": labels,
        "retry": { "max_attempts": 7 },
    });
    let set = json!({ "schedules": [task], "prune_label": labels });
    let applied = node.post(&format!("/v1/apply?deployment={part}/store/old"), set).await;
    assert_eq!(applied["retired"], json!([format!("{part}/unused")]));
    let timer = node.get(&format!("/v1/schedules/{part}/remind/timers/ada")).await;
    assert_eq!(timer["payload"], json!({ "of": "remind" }));
    wait_for("the schedule to follow its task", WITHIN, async || {
        let follower = node.get(&format!("/v1/schedules/{part}/remind-ada")).await;
        let has_followed =
            follower["retry"]["max_attempts"] == 7 && follower["target"]["queue"]["handler"] == "remind";
        has_followed.then_some(())
    })
    .await;
}
