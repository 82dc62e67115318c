//! What format version 9 has added to the state still takes effect, including the times at which pages are repeated.

use campanile_cluster_tests::wait::wait_for;
use campanile_core::recurrence::cron::parse_timestamp;
use serde_json::{Value, json};

use super::version_8::{sent_keys, wait_for_page};
use super::{FULL, Node, PARTS, WITHIN};
use crate::compat::frozen;

/// The directory whose log has the commands that those of the other directories lack.
pub(super) const REPLAYED: &str = "replayed";
const HOUR_MILLIS: i64 = 3_600_000;

#[tokio::test]
async fn a_directory_with_replayed_requests_opens() {
    for release in frozen::releases().filter(|release| release.version >= 9) {
        let node = Node::open(release, REPLAYED).await;
        node.assert_answers_as_recorded(|_| true).await;
        node.assert_verifies().await;
    }
}

#[tokio::test]
async fn an_open_page_is_repeated_an_hour_after_its_last_trigger() {
    for release in frozen::releases().filter(|release| release.version >= 9) {
        let mut node = Node::open(release, FULL).await;
        // PagerDuty has refused these triggers of the release, so their arrival shows that the node sends pages.
        for part in PARTS {
            wait_for_page(&node, "trigger", &format!("tested/{part}/unsent-trigger")).await;
        }
        let keys = PARTS.map(|part| node.recorded["repeated_pages"][part].as_str().unwrap().to_owned());
        let sent = sent_keys(&node, "trigger");
        assert!(keys.iter().all(|key| !sent.contains(key)), "a page was repeated too early: {sent:?}");

        node.cluster.kill(1);
        node.start_after(HOUR_MILLIS).await;
        for key in &keys {
            wait_for_page(&node, "trigger", key).await;
        }
    }
}

/// This is not part of [`continue_work`], because a retry avoids a worker only for a minute after it is due.
#[tokio::test]
async fn a_retry_avoids_the_worker_on_which_it_has_failed() {
    for release in frozen::releases().filter(|release| release.version >= 9) {
        let mut node = Node::open(release, FULL).await;
        for part in PARTS {
            let millis = |time: &Value| parse_timestamp(time.as_str().unwrap()).unwrap().as_millis();
            let due_in = millis(&node.recorded["retry_times"][part]) - millis(&node.recorded["stopped_at"]);
            node.cluster.kill(1);
            node.start_after(due_in).await;

            // A worker is avoided only while another one is present. The pause lets that one ask without getting the retry.
            let queue = format!("{part}-avoiding");
            node.post(&format!("/v1/queues/{queue}/pause"), json!({})).await;
            assert_eq!(lease_as(&node, &queue, "healthy", "0s").await, json!([]));
            node.post(&format!("/v1/queues/{queue}/resume"), json!({})).await;

            assert_eq!(lease_as(&node, &queue, "broken", "1s").await, json!([]));
            assert_eq!(lease_as(&node, &queue, "healthy", "30s").await[0]["attempt"], 2);
        }
    }
}

pub(super) async fn continue_work(node: &Node) {
    for part in PARTS {
        resume_the_workers(node, part).await;
        retry_after_the_refusal(node, part).await;
        use_the_renamed_schedule(node, part).await;
        resume_the_queue_of_the_webhook(node, part).await;
    }
}

/// Each queue has a waiting firing. The second pause is that of a host, so it also applies to a new process.
async fn resume_the_workers(node: &Node, part: &str) {
    for (queue, paused, worker) in [("cordoned", "machine", "machine"), ("cordoned-host", "web%2F*", "web/2")]
    {
        let queue = format!("{part}-{queue}");
        assert_eq!(lease_as(node, &queue, worker, "0s").await, json!([]), "{queue}");
        node.post(&format!("/v1/queues/{queue}/workers/{paused}/resume"), json!({})).await;
        node.settle(&lease_as(node, &queue, worker, "30s").await[0]).await;
    }
}

/// The schedule allows two attempts. A worker has refused the first, which does not count.
async fn retry_after_the_refusal(node: &Node, part: &str) {
    let queue = format!("{part}-declined");
    let second = node.lease(&queue).await;
    let settle = format!("/v1/leases/{}/settle", second["lease"].as_str().unwrap());
    node.post(&settle, json!({ "outcome": "retry", "retry_after": "1s" })).await;
    assert_eq!(node.lease(&queue).await["attempt"], 3);
}

/// The schedule had a waiting firing and a timer when its name was `former`.
async fn use_the_renamed_schedule(node: &Node, part: &str) {
    assert_eq!(node.lease(&format!("{part}-renamed")).await["schedule"], format!("{part}/renamed"));
    let timer = node.get(&format!("/v1/schedules/{part}/former/timers/far")).await;
    assert_eq!(timer["payload"], json!({ "of": part }));
}

/// The firing of the webhook waits only because its queue is paused.
async fn resume_the_queue_of_the_webhook(node: &Node, part: &str) {
    let has_started = async || {
        let firings = node.get(&format!("/v1/schedules/{part}/throttled/firings")).await;
        !firings["items"][0]["attempts"].as_array().unwrap().is_empty()
    };
    assert!(!has_started().await);
    node.post(&format!("/v1/queues/{part}-partner/resume"), json!({})).await;
    wait_for("an attempt of the webhook", WITHIN, async || has_started().await.then_some(())).await;
}

async fn lease_as(node: &Node, queue: &str, worker: &str, wait: &str) -> Value {
    node.post(&format!("/v1/queues/{queue}/lease"), json!({ "worker": worker, "wait": wait })).await
}
