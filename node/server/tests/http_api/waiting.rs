//! Tests how the API shows firings that no worker takes.

use campanile_core::primitives::time::Span;
use serde_json::{Value, json};

use crate::fake_api::{Api, minutely};

async fn put(api: &Api, name: &str) -> Value {
    let mut body = minutely();
    body["target"] = json!({"command": {"run": "true", "queue": "gpu"}});
    api.put(&format!("/v1/schedules/{name}"), &body).await.body
}

async fn lease(api: &Api, max: u32) -> Value {
    api.post("/v1/queues/gpu/lease", &json!({"worker": "w", "max": max, "ttl": "1h"})).await.body
}

/// Creates a firing of each schedule, and lets it wait for 40 seconds.
fn wait(api: &Api) {
    api.next_minute();
    api.log.pass(Span::from_secs(40));
}

#[tokio::test]
async fn a_firing_is_late_until_its_first_attempt_starts() {
    let api = Api::leader();
    put(&api, "a/b").await;
    wait(&api);
    let status = api.get("/v1/schedules?status=waiting").await.body["items"][0]["status"].clone();
    assert_eq!(status["waiting_since"], "2026-12-01T00:01:00Z");
    assert_eq!(status["waiting_reason"], "no worker for queue gpu");
    assert_eq!(api.get("/v1/overview").await.body["schedules"]["waiting"], 1);
    let stats = api.get("/v1/stats").await.body;
    assert_eq!(
        (&stats["waiting"][0]["schedule"], &stats["start_delay"]["max_ms"]),
        (&json!("a/b"), &json!(40_000))
    );
    let delays = async || {
        let firing = api.get("/v1/schedules/a/b/firings").await.body["items"][0].clone();
        json!([firing["lateness_ms"], firing["start_delay_ms"]])
    };
    assert_eq!(delays().await, json!([0, 40_000]));

    lease(&api, 1).await;
    api.log.pass(Span::from_secs(10));
    assert_eq!(delays().await, json!([0, 40_000]));
    assert_eq!(api.get("/v1/schedules?status=waiting").await.body["items"], json!([]));
}

#[tokio::test]
async fn a_full_worker_is_named_with_the_jobs_that_the_reader_can_see() {
    let api = Api::leader();
    for name in ["a/slow", "z/secret", "a/quick"] {
        put(&api, name).await;
    }
    wait(&api);
    assert_eq!(lease(&api, 2).await.as_array().unwrap().len(), 2);
    assert_eq!(lease(&api, 0).await, json!([]));
    let reason = "worker w is busy: it runs 1 of a/slow, 1 of other schedules";
    assert_eq!(api.get("/v1/schedules/a/quick").await.body["status"]["waiting_reason"], reason);
    let explained = api.get("/v1/explain/a/quick?at=2026-12-01T00:01:00Z").await;
    assert!(explained.text.contains(reason), "{}", explained.text);
    assert_eq!(api.get("/v1/workers").await.body["items"][0]["state"], "busy");
}

#[tokio::test]
async fn a_command_worker_is_advised_only_for_commands() {
    let api = Api::leader();
    let warning = |schedule: Value| schedule["status"]["queue_warnings"][0]["message"].to_string();
    assert!(warning(put(&api, "a/b").await).contains("run `campanile worker --queue gpu`"));
    let function = json!({"specs": [], "target": {"queue": {"name": "shop"}}});
    assert!(warning(api.put("/v1/schedules/a/c", &function).await.body).contains("start the application"));
}

#[tokio::test]
async fn a_queue_without_a_known_worker_gets_a_warning_and_a_worker_can_sign_off() {
    let api = Api::leader();
    let codes = |schedule: Value| schedule["status"]["queue_warnings"][0]["code"] == "no_worker";
    assert!(codes(put(&api, "a/b").await));
    let follower = Api::follower_of(&api);
    lease(&api, 1).await;
    assert!(!codes(put(&follower, "a/c").await));
    assert_eq!(follower.get("/v1/workers").await.body["items"][0]["name"], "w");
    assert_eq!(api.send("DELETE", "/v1/queues/gpu/workers/w", &[], "").await.status, 204);
    assert_eq!(follower.get("/v1/workers").await.body["items"], json!([]));
}

#[tokio::test]
async fn a_pause_holds_the_waiting_firings_until_the_resume() {
    let api = Api::leader();
    put(&api, "a/b").await;
    wait(&api);
    let status =
        api.post("/v1/schedules/a/b/pause", &json!({"waiting": "hold"})).await.body["status"].clone();
    assert_eq!((&status["held"], &status["waiting_since"]), (&json!(1), &Value::Null));
    let firing = api.get("/v1/schedules/a/b/firings").await.body["items"][0].clone();
    assert_eq!(firing["reason"], "is held until its schedule is resumed");
    assert_eq!(lease(&api, 1).await, json!([]));
    api.post("/v1/schedules/a/b/resume", &json!({})).await;
    assert_eq!(lease(&api, 1).await[0]["firing"], firing["id"]);
}

#[tokio::test]
async fn a_worker_of_another_namespace_is_not_given_as_the_reason() {
    let api = Api::leader();
    for name in ["staging/job", "production/job"] {
        put(&api, name).await;
    }
    wait(&api);
    let leased = api
        .post("/v1/queues/gpu/lease?namespace=staging", &json!({"worker": "w", "max": 10, "ttl": "1h"}))
        .await;
    assert_eq!(leased.body.as_array().unwrap().len(), 1);
    let status = api.get("/v1/schedules/production/job").await.body["status"].clone();
    assert_eq!(status["waiting_reason"], "no worker for queue gpu");
}
