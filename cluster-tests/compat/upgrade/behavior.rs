//! Checks that every node behaves the same, whichever binary it runs.

use campanile_cluster_tests::api::{Api, ApiResponse};
use campanile_cluster_tests::cluster::Cluster;
use campanile_cluster_tests::receiver;
use campanile_core::primitives::time::Span;
use campanile_core::recurrence::cron::timestamp_text;
use reqwest::Method;
use serde_json::{Value, json};

pub(crate) fn tomorrow() -> String {
    timestamp_text(receiver::now() + Span::from_secs(24 * 60 * 60))
}

pub(crate) async fn check(cluster: &Cluster, stage: &str) {
    check_reruns_and_pauses(cluster, stage).await;
    check_mistakes(cluster, stage).await;
}

/// A field that no release knows must be refused as a typo, not with `upgrade_required`, even by a follower that does
/// not have the schedule yet.
async fn check_mistakes(cluster: &Cluster, stage: &str) {
    for node in cluster.node_numbers() {
        let schedule = Schedule::create(cluster.api(node), format!("{stage}-mistyped-{node}")).await;
        let patch =
            schedule.api.request(Method::PATCH, &schedule.path("")).json(&json!({ "overlp": "skip" }));
        let patched = Api::send(patch).await.unwrap();
        let paused = schedule.api.post(&schedule.path("/pause"), &json!({ "replac": true })).await.unwrap();
        for refused in [patched, paused] {
            assert_eq!(
                (refused.status, refused.code()),
                (422, "unknown_field"),
                "node {node}: {}",
                refused.body
            );
        }
    }
    println!("every node refuses a mistyped field: 422 unknown_field");
}

async fn check_reruns_and_pauses(cluster: &Cluster, stage: &str) {
    for node in cluster.node_numbers() {
        let schedule = Schedule::create(cluster.api(node), format!("{stage}-{node}")).await;
        let rerun = schedule.trigger_and_rerun().await;
        let firing =
            schedule.api.get(&format!("/v1/firings/{}", rerun["firing"].as_str().unwrap())).await.unwrap();
        assert_eq!([&rerun["payload"], &firing.body["payload"]], ["of the trigger"; 2]);

        schedule.post(&schedule.path("/pause"), json!({ "waiting": "run" })).await;
        schedule.post(&schedule.path("/pause"), json!({ "until": tomorrow(), "waiting": "run" })).await;
        schedule.assert_pause_has_end(cluster, false).await;
        let replaced = schedule.replace_pause().await;
        assert!(replaced.is_success(), "{}", replaced.body);
        schedule.assert_pause_has_end(cluster, true).await;
    }
    println!("a re-run keeps its payload, a timed pause keeps an open one, and `replace` is accepted");
}

/// A schedule with a queue of the same name. Its requests go to one node.
struct Schedule {
    api: Api,
    name: String,
}

impl Schedule {
    async fn create(api: Api, name: String) -> Self {
        let body =
            json!({ "specs": [], "target": { "queue": { "name": name } }, "payload": "of the definition" });
        let schedule = Self { api, name };
        assert_eq!(schedule.api.put(&schedule.path(""), &body).await.unwrap().status, 201);
        schedule
    }

    fn path(&self, action: &str) -> String {
        format!("/v1/schedules/behavior/{}{action}", self.name)
    }

    async fn post(&self, path: &str, body: Value) -> Value {
        let response = self.api.post(path, &body).await.unwrap();
        assert!(response.is_success(), "{path}: {}", response.body);
        response.body
    }

    /// Checks that a worker gets the payload of a trigger. Returns the lease of a re-run of that firing.
    async fn trigger_and_rerun(&self) -> Value {
        self.post(&self.path("/trigger"), json!({ "payload": "of the trigger" })).await;
        let leased = self.lease_and_fail().await;
        assert_eq!(leased["payload"], "of the trigger");
        self.post(&format!("/v1/firings/{}/rerun", leased["firing"].as_str().unwrap()), json!({})).await;
        self.lease_and_fail().await
    }

    async fn lease_and_fail(&self) -> Value {
        let request = json!({ "worker": "behavior", "wait": "30s" });
        let leased = self.post(&format!("/v1/queues/{}/lease", self.name), request).await[0].take();
        let settle = format!("/v1/leases/{}/settle", leased["lease"].as_str().unwrap());
        self.post(&settle, json!({ "outcome": "failed" })).await;
        leased
    }

    async fn replace_pause(&self) -> ApiResponse {
        self.api
            .post(&self.path("/pause"), &json!({ "until": tomorrow(), "replace": true, "waiting": "run" }))
            .await
            .unwrap()
    }

    async fn assert_pause_has_end(&self, cluster: &Cluster, has_end: bool) {
        for node in cluster.node_numbers() {
            let status = cluster.api(node).get(&self.path("")).await.unwrap().body["status"].take();
            assert!(
                status["state"] == "paused" && status["until"].is_string() == has_end,
                "node {node}: {status}"
            );
        }
    }
}
