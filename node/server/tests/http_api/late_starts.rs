//! Tests that a run that starts late obeys its present schedule, and that `explain` says what it has waited for.

use campanile_core::primitives::time::Span;
use serde_json::{Value, json};

use crate::fake_api::{Api, merged};

const JOB: &str = "/v1/schedules/a/job";
/// The first scheduled time of [`hourly`].
const FIRST: &str = "2026-12-01T01:00:00Z";

fn hourly(fields: &Value) -> Value {
    merged(
        json!({"specs": [{"cron": "0 * * * *"}], "target": {"command": {"run": "old", "queue": "db"}}}),
        fields,
    )
}

/// Returns a leader whose first run has just become due.
async fn due(fields: Value) -> Api {
    let api = Api::leader();
    let put = api.put(JOB, &hourly(&fields)).await;
    assert_eq!(put.status, 201, "{}", put.text);
    minutes(&api, 60);
    api
}

fn minutes(api: &Api, count: u64) {
    api.advance(Span::from_secs(60 * count));
}

async fn lease(api: &Api, queue: &str) -> Vec<Value> {
    let body = api
        .post(&format!("/v1/queues/{queue}/lease"), &json!({"worker": "w", "ttl": "1h", "max": 9}))
        .await
        .body;
    body.as_array().unwrap_or_else(|| panic!("{body}")).clone()
}

async fn assert_explained(api: &Api, at: &str, expected: &str) {
    let text = api.get(&format!("/v1/explain/a/job?at={at}")).await.text;
    assert!(text.contains(expected), "{expected:?} is not in {text}");
}

#[tokio::test]
async fn a_repaired_job_runs_its_new_command_and_the_history_shows_that_revision() {
    let api = due(json!({})).await;
    minutes(&api, 5);
    api.put(JOB, &hourly(&json!({"target": {"command": {"run": "new", "queue": "other"}}}))).await;
    assert!(lease(&api, "db").await.is_empty());
    let leases = lease(&api, "other").await;
    assert_eq!(leases[0]["command"]["run"], "new");
    let firing = api.firing_of(&leases[0]).await;
    assert_eq!(json!([firing["revision"], firing["attempts"][0]["revision"]]), json!([2, 2]));
    assert_explained(&api, FIRST, "until worker w took it").await;
}

#[tokio::test]
async fn a_pause_skips_a_waiting_run_unless_it_is_asked_to_let_it_run() {
    let api = due(json!({})).await;
    api.post(&format!("{JOB}/pause"), &json!({})).await;
    assert!(lease(&api, "db").await.is_empty());
    assert_explained(&api, FIRST, "was skipped: the schedule was paused before it could start").await;

    let api = due(json!({})).await;
    api.post(&format!("{JOB}/pause"), &json!({"waiting": "run"})).await;
    assert_eq!(lease(&api, "db").await.len(), 1);
}

#[tokio::test]
async fn a_late_start_is_explained_by_the_hold_that_has_caused_it() {
    let api = due(json!({"catch_up": {"mode": "all"}})).await;
    api.post(&format!("{JOB}/pause"), &json!({})).await;
    minutes(&api, 10);
    api.post(&format!("{JOB}/resume"), &json!({})).await;
    assert_eq!(lease(&api, "db").await.len(), 1);
    assert_explained(&api, FIRST, "the schedule was paused").await;

    let api = due(json!({})).await;
    api.put("/v1/freezes/upgrade", &json!({"until": "2026-12-01T01:10:00Z"})).await;
    minutes(&api, 11);
    assert_eq!(lease(&api, "db").await.len(), 1);
    assert_explained(&api, FIRST, "a freeze held it").await;

    let api = due(json!({})).await;
    api.change_leader(1, Span::from_secs(600));
    assert_eq!(lease(&api, "db").await.len(), 1);
    assert_explained(&api, FIRST, "there was no working leader").await;
}

#[tokio::test]
async fn a_freeze_that_begins_during_an_outage_is_named_too() {
    let api = Api::leader();
    api.put(JOB, &hourly(&json!({}))).await;
    api.put("/v1/freezes/upgrade", &json!({"from": "2026-12-01T01:01:00Z", "until": "2026-12-01T01:30:00Z"}))
        .await;
    minutes(&api, 59);
    api.change_leader(1, Span::from_secs(180));
    minutes(&api, 0);
    minutes(&api, 28);
    assert_eq!(lease(&api, "db").await.len(), 1);
    assert_explained(&api, FIRST, "to 2026-12-01T01:02:00Z, and a freeze held it").await;
}

#[tokio::test]
async fn a_late_run_waits_for_the_end_of_an_exclusion() {
    let api = due(json!({"exclude": [{"cron": "10-29 * * * *"}]})).await;
    minutes(&api, 5);
    minutes(&api, 10);
    assert!(lease(&api, "db").await.is_empty());
    assert_explained(&api, FIRST, "it waits for the end of an exclusion, until 2026-12-01T01:30:00Z").await;
    minutes(&api, 15);
    assert_eq!(lease(&api, "db").await.len(), 1);
    assert_explained(&api, FIRST, "could not start inside an exclusion").await;
}

#[tokio::test]
async fn a_merged_run_is_skipped_with_the_cause_of_its_wait() {
    let api = due(json!({})).await;
    minutes(&api, 60);
    assert_explained(&api, FIRST, "was skipped: no worker took it").await;

    let api = due(json!({"specs": [{"cron": "*/10 1 * * *"}]})).await;
    let running = lease(&api, "db").await;
    (0..2).for_each(|_| minutes(&api, 10));
    assert_explained(&api, "2026-12-01T01:10:00Z", "was skipped: the previous run had not ended").await;
    let skipped = api.get(&format!("{JOB}/firings?state=skipped")).await.body;
    assert_eq!(skipped["items"][0]["reason"], "overlap", "{skipped}");
    minutes(&api, 5);
    api.post(
        &format!("/v1/leases/{}/settle", running[0]["lease"].as_str().unwrap()),
        &json!({"outcome": "succeeded"}),
    )
    .await;
    assert_eq!(lease(&api, "db").await.len(), 1);
    assert_explained(&api, "2026-12-01T01:20:00Z", "(overlap auto)").await;

    let api = due(json!({})).await;
    api.change_leader(1, Span::from_secs(3_600));
    minutes(&api, 0);
    assert_explained(&api, FIRST, "was skipped: there was no working leader").await;
}

#[tokio::test]
async fn a_window_ends_the_wait_for_a_worker() {
    let api = due(json!({"catch_up": {"window": "10m"}})).await;
    assert_eq!(
        api.get(JOB).await.body["catch_up"],
        json!({"mode": "all", "window": "10m", "in_queue": true})
    );
    minutes(&api, 11);
    assert!(lease(&api, "db").await.is_empty());
    assert_eq!(api.get("/v1/missed").await.body["items"][0]["reason"], "no_worker");
}

#[tokio::test]
async fn an_excluded_cron_expression_takes_the_time_zone_of_the_specs() {
    let api = Api::leader();
    let [tokyo, berlin] =
        ["Asia/Tokyo", "Europe/Berlin"].map(|zone| json!({"cron": "0 8 * * *", "time_zone": zone}));
    let job = |specs: Value| hourly(&json!({"specs": specs, "exclude": [{"cron": "* * * * sat,sun"}]}));
    assert_eq!(api.put(JOB, &job(json!([tokyo]))).await.body["exclude"][0]["time_zone"], "Asia/Tokyo");
    assert_eq!(api.put(JOB, &job(json!([tokyo, berlin]))).await.error_pointers(), json!(["/exclude"]));
}
