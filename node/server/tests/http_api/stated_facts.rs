//! Tests the facts that the API states, so that the dashboard and the command line need not derive them.

use axum::Extension;
use campanile_api::time::Rfc3339;
use campanile_core::primitives::time::Span;
use campanile_server::http::ClientAddress;
use serde_json::{Value, json};

use crate::fake_api::{Api, minutely, minutely_with};
use crate::http_api::access::authenticator;

const JOB: &str = "/v1/schedules/a/job";

#[tokio::test]
async fn a_queue_says_what_holds_its_firings_back() {
    let api = Api::leader();
    let targets = [
        ("gpu", json!({"queue": {"name": "gpu", "worker_labels": {"gpu": "yes"}}})),
        ("hooks", json!({"webhook": {"url": "https://a.example", "queue": "hooks"}})),
        ("slow", json!({"queue": {"name": "slow"}})),
    ];
    api.put("/v1/queues/slow", &json!({"rate": {"count": 1, "per": "1h"}})).await;
    for (name, target) in targets {
        api.put(
            &format!("/v1/schedules/a/{name}"),
            &json!({"specs": [], "overlap": "allow", "target": target}),
        )
        .await;
        for _ in 0..2 {
            api.advance(Span::from_secs(1));
            api.post(&format!("/v1/schedules/a/{name}/trigger"), &json!({})).await;
        }
        api.post(&format!("/v1/queues/{name}/lease"), &json!({"worker": "w"})).await;
    }
    api.advance(Span::from_secs(10));
    let queues = api.get("/v1/queues").await.body["items"].clone();
    assert_eq!([0, 1, 2].map(|index| &queues[index]["state"]), ["no_worker", "open", "limited"]);
}

#[tokio::test]
async fn a_team_sees_the_shared_queue_that_it_uses_and_whether_it_may_pause_a_worker() {
    let api = Api::with_authenticator(authenticator());
    api.send_as("right", "PUT", JOB, &json!({"specs": [], "target": {"queue": {"name": "default"}}})).await;
    api.send_as("right", "PUT", "/v1/queues/pool", &json!({"namespaces": ["a", "b"]})).await;
    for (token, worker) in [("worker@a", "own"), ("right", "shared")] {
        api.send_as(token, "POST", "/v1/queues/pool/lease", &json!({"worker": worker})).await;
    }
    let read = async |token, path| api.send_as(token, "GET", path, &Value::Null).await;
    assert_eq!(read("read@a", "/v1/queues").await.body["items"][0]["name"], "default");
    assert_eq!(read("read@b", "/v1/queues/default").await.status, 403);
    let workers = read("read@a", "/v1/workers").await.body["items"].clone();
    for (index, may_manage) in [true, false].into_iter().enumerate() {
        let path = format!("/v1/queues/pool/workers/{}/pause", workers[index]["name"].as_str().unwrap());
        let has_paused = api.send_as("operate@a", "POST", &path, &json!({})).await.status.is_success();
        assert_eq!((&workers[index]["may_manage"], has_paused), (&json!(may_manage), may_manage));
    }
}

#[tokio::test]
async fn the_times_of_an_open_pause_are_counted_once() {
    let api = Api::leader();
    api.put(JOB, &minutely()).await;
    api.post(&format!("{JOB}/pause"), &json!({})).await;
    api.advance(Span::from_secs(190));
    let open = api.get("/v1/missed").await.body;
    assert_eq!(
        json!([open["paused"], open["intended"], open["pauses"][0]["to"]]),
        json!([3, 0, "2026-12-01T00:03:00Z"])
    );
    api.post(&format!("{JOB}/resume"), &json!({})).await;
    let ended = api.get("/v1/missed").await.body;
    assert_eq!(json!([ended["paused"], ended["intended"]]), json!([0, 3]));
}

#[tokio::test]
async fn a_run_that_a_paused_queue_has_held_is_explained_so() {
    let api = Api::leader();
    api.put(JOB, &json!({"specs": [{"every": "1m"}], "target": {"queue": {"name": "q"}}})).await;
    api.post("/v1/queues/q/pause", &json!({})).await;
    (0..2).for_each(|_| api.next_minute());
    api.advance(Span::from_secs(1));
    api.post("/v1/queues/q/resume", &json!({})).await;
    let text = api.get("/v1/explain/a/job?at=2026-12-01T00:01:00Z").await.text;
    assert!(text.contains("was skipped: its queue was paused"), "{text}");
}

#[tokio::test]
async fn a_fixed_delay_is_upcoming_also_while_it_runs_and_counts_from_its_reported_end() {
    let api = Api::leader();
    api.put(JOB, &json!({"specs": [{"fixed_delay": "10m"}], "target": {"queue": {"name": "q"}}})).await;
    api.advance(Span::from_secs(1));
    let (lease, start) = (api.post("/v1/queues/q/lease", &json!({"worker": "w"})).await.body, api.log.now());
    let upcoming = api.get("/v1/upcoming").await.body["items"][0].clone();
    assert_eq!(
        json!([upcoming["at"], upcoming["fixed_delay"]]),
        json!([Rfc3339(start + Span::from_secs(600)), "10m"])
    );
    api.advance(Span::from_secs(40));
    let report = json!({"outcome": "succeeded", "duration": "4s"});
    api.post(&format!("/v1/leases/{}/settle", lease[0]["lease"].as_str().unwrap()), &report).await;
    let status = api.get(JOB).await.body["status"].clone();
    assert_eq!(status["next"][0], json!(Rfc3339(start + Span::from_secs(605))));
    assert_eq!(status["last"]["ended_at"], json!(Rfc3339(api.log.now())));
}

#[tokio::test]
async fn the_audit_log_shows_each_team_its_part_of_a_rename() {
    let mut api = Api::with_authenticator(authenticator());
    api.router = api.router.layer(Extension(ClientAddress([192, 0, 2, 7].into())));
    api.send_as("right", "PUT", JOB, &minutely()).await;
    api.send_as(
        "right",
        "PUT",
        "/v1/schedules/b/next",
        &minutely_with(&json!({"specs": [], "after": ["a/job"]})),
    )
    .await;
    let renamed = minutely_with(&json!({"namespace": "a", "name": "new", "formerly": ["job"]}));
    api.send_as("write@a", "POST", "/v1/apply", &json!({"schedules": [renamed]})).await;
    for (token, schedule, field) in [("read@a", "a/new", "name"), ("read@b", "b/next", "after")] {
        let entry = api.send_as(token, "GET", "/v1/audit", &Value::Null).await.body["items"][0].clone();
        let uid = entry["changes"][0]["uid"].as_str().unwrap();
        let shown = json!([entry["schedules"], entry["fields"], entry["more_changes"]]);
        assert_eq!(shown, json!([{uid: schedule}, {uid: [field]}, 0]), "{entry:#}");
    }
}

#[tokio::test]
async fn a_run_is_told_the_last_success_before_its_first_attempt_and_its_time_zone() {
    let api = Api::leader();
    let specs = json!([{"cron": "* * * * *", "time_zone": "Asia/Tokyo"}]);
    api.put(JOB, &json!({"specs": specs, "target": {"queue": {"name": "q"}}})).await;
    let mut told = Vec::new();
    for outcome in ["succeeded", "failed", "succeeded", "succeeded"] {
        api.next_minute();
        let lease = api.post("/v1/queues/q/lease", &json!({"worker": "w"})).await.body[0].clone();
        assert_eq!(lease["time_zone"], "Asia/Tokyo");
        told.push(lease["last_success"].clone());
        crate::fake_api::timers::settle(&api, &lease, outcome).await;
    }
    let minute = |number: u8| format!("2026-12-01T00:0{number}:00Z");
    assert_eq!(json!(told), json!([null, minute(1), minute(1), minute(3)]));
}
