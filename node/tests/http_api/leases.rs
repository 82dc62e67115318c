//! Tests leases over HTTP: acquire, wait, extend and settle, and the responses for a lost lease.

mod checkpoints;
mod errors;
mod late;
mod traces;

use campanile_core::time::Span;
use serde_json::{Value, json};

use crate::http_api::fake::{Api, Fault, Response, schedule};

/// Returns a schedule that puts a firing into the queue `batch` each minute.
fn queued() -> Value {
    let mut body = schedule(&json!([{"every": "1m"}]));
    body["target"] = json!({"queue": {"name": "batch"}});
    body["payload"] = json!({"big": 12_345_678_901_234_567_890_u64});
    body["labels"] = json!({"team": "x"});
    body["retry"] = json!({"max_attempts": 3, "initial": "1s"});
    body
}

/// Returns a cluster with that schedule.
async fn cluster() -> Api {
    with_schedule(Api::leader()).await
}

async fn with_schedule(api: Api) -> Api {
    let put = api.put("/v1/schedules/a/b", &queued()).await;
    assert_eq!(put.status, 201, "{}", put.text);
    api
}

/// Creates the next firing.
fn fire(api: &Api) {
    api.log.pass(Span::from_secs(60));
    api.log.tick();
}

async fn lease(api: &Api, more: Value) -> Response {
    let mut body = json!({"worker": "w-1"});
    body.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    api.post("/v1/queues/batch/lease", &body).await
}

/// Returns the only lease in a response.
fn single(response: &Response) -> Value {
    assert_eq!(response.status, 200, "{}", response.text);
    assert_eq!(response.body.as_array().map(Vec::len), Some(1), "{}", response.text);
    response.body[0].clone()
}

async fn send(api: &Api, lease: &Value, action: &str, body: Value) -> Response {
    api.post(&format!("/v1/leases/{}/{action}", lease["lease"].as_str().unwrap()), &body).await
}

async fn get_firing(api: &Api, lease: &Value) -> Value {
    api.get(&format!("/v1/firings/{}", lease["firing"].as_str().unwrap())).await.body
}

#[tokio::test]
async fn the_late_report_of_a_stopped_worker_keeps_its_output_but_not_its_outcome() {
    let api = Api::leader();
    let mut body = queued();
    body["deadline"] = json!("5s");
    api.put("/v1/schedules/a/b", &body).await;
    fire(&api);
    let leased = single(&lease(&api, json!({})).await);
    api.log.pass(Span::from_secs(5));
    api.log.tick();
    assert_eq!(get_firing(&api, &leased).await["state"], "timed_out");
    let heartbeat = send(&api, &leased, "heartbeat", json!({})).await;
    assert!(heartbeat.text.contains("the firing has reached its deadline"), "{}", heartbeat.text);
    let report = json!({"outcome": "timed_out", "error": "stopped", "output": "half of it"});
    for _ in 0..2 {
        assert_eq!(send(&api, &leased, "settle", report.clone()).await.problem(), (409, "lease_lost"));
    }
    let details = get_firing(&api, &leased).await;
    let attempt = &details["attempts"][0];
    assert_eq!(
        (&details["state"], &attempt["outcome"]),
        (&json!("timed_out"), &json!("lease_ended")),
        "{details:#}"
    );
    assert_eq!(
        (&attempt["output"], &attempt["error"]),
        (&json!("half of it"), &json!("stopped")),
        "{details:#}"
    );
    let late = api.get("/v1/ledger?type=reported_late").await.body;
    assert_eq!(late["items"].as_array().map(Vec::len), Some(1), "{late:#}");

    fire(&api);
    let leased = single(&lease(&api, json!({})).await);
    let cancelled =
        api.post(&format!("/v1/firings/{}/cancel", leased["firing"].as_str().unwrap()), &json!({})).await;
    assert_eq!(cancelled.status, 200, "{}", cancelled.text);
    let heartbeat = send(&api, &leased, "heartbeat", json!({})).await;
    assert!(heartbeat.text.contains("the firing was cancelled"), "{}", heartbeat.text);
    send(&api, &leased, "settle", json!({"outcome": "cancelled", "output": "bye"})).await;
    assert_eq!(get_firing(&api, &leased).await["attempts"][0]["output"], "bye");
}

#[tokio::test]
async fn a_worker_leases_extends_and_settles_a_firing_through_any_node() {
    let leader = cluster().await;
    let follower = Api::follower_of(&leader);
    fire(&leader);
    let response = lease(&follower, json!({"ttl": "30s"})).await;
    let leased = single(&response);
    let firing = leased["firing"].as_str().unwrap();
    assert_eq!(leased["lease"], json!(format!("lse_{}_1", firing.trim_start_matches("frg_"))));
    assert!(
        leased["fencing_token"].as_u64().unwrap() < 1 << 53
            && leased["traceparent"].as_str().unwrap().starts_with("00-")
    );
    let expected = json!({"schedule": "a/b", "queue": "batch", "run": 0, "kind": "scheduled", "cause": null, "attempt": 1, "revision": 1,
        "scheduled_at": "2026-12-01T00:01:00Z", "started_at": "2026-12-01T00:01:00Z", "until": "2026-12-01T00:01:30Z",
        "deadline": "9999-12-31T23:59:59Z", "labels": {"team": "x"}});
    for (field, value) in expected.as_object().unwrap() {
        assert_eq!(&leased[field], value, "{field}");
    }
    assert!(response.text.contains(r#""payload":{"big":12345678901234567890}"#), "{}", response.text);
    assert_eq!(lease(&leader, json!({})).await.body, json!([]), "it is leased once");

    leader.log.pass(Span::from_secs(10));
    let heartbeat = send(&follower, &leased, "heartbeat", json!({})).await;
    assert_eq!(
        heartbeat.body,
        json!({"until": "2026-12-01T00:01:40Z", "deadline": "9999-12-31T23:59:59Z", "stop": false})
    );
    let longer = send(&leader, &leased, "heartbeat", json!({"ttl": "5m"})).await;
    assert_eq!(longer.body["until"], "2026-12-01T00:06:10Z", "{}", longer.text);

    let done = json!({"outcome": "succeeded", "output": "x".repeat(40_000)});
    let settled = send(&follower, &leased, "settle", done.clone()).await;
    let expected = json!({"firing": firing, "attempt": 1, "state": "succeeded", "retry_at": null});
    assert_eq!((settled.status.as_u16(), &settled.body), (200, &expected), "{}", settled.text);
    let details = get_firing(&leader, &leased).await;
    assert_eq!(
        (&details["state"], &details["attempts"][0]["holder"]),
        (&json!("succeeded"), &json!({"worker": "w-1"}))
    );
    let output = details["attempts"][0]["output"].as_str().unwrap();
    assert!(output.starts_with("[38,016 bytes left out]\nxxx") && output.len() <= 2 * 1024, "{output}");
    // The first response may have been lost, so the same result succeeds again. A different result does not.
    assert_eq!(send(&leader, &leased, "settle", done).await.body, expected);
    let other = send(&leader, &leased, "settle", json!({"outcome": "failed"})).await;
    assert_eq!(other.problem(), (409, "lease_lost"));
    assert_eq!(send(&leader, &leased, "heartbeat", json!({})).await.problem(), (409, "lease_lost"));
}

#[tokio::test]
async fn a_retry_outcome_returns_the_retry_time_and_is_idempotent() {
    let api = cluster().await;
    fire(&api);
    let first = single(&lease(&api, json!({})).await);
    let retry = json!({"outcome": "retry", "retry_after": "30s", "error": "busy"});
    let settled = send(&api, &first, "settle", retry.clone()).await;
    assert_eq!(
        (&settled.body["state"], &settled.body["retry_at"]),
        (&json!("waiting"), &json!("2026-12-01T00:01:30Z"))
    );
    api.log.pass(Span::from_secs(5));
    assert_eq!(send(&api, &first, "settle", retry.clone()).await.body, settled.body, "while it waits");
    assert_eq!(lease(&api, json!({})).await.body, json!([]), "it waits until its retry is due");
    api.log.pass(Span::from_secs(25));
    let second = single(&lease(&api, json!({})).await);
    assert_eq!((&second["attempt"], &second["firing"]), (&json!(2), &first["firing"]));
    assert!(second["fencing_token"].as_u64() > first["fencing_token"].as_u64());
    assert_eq!(send(&api, &first, "settle", retry).await.body, settled.body, "another attempt runs");
    let cancelled = send(&api, &second, "settle", json!({"outcome": "cancelled"})).await;
    assert_eq!(cancelled.body["state"], "cancelled", "{}", cancelled.text);
}

/// B155: a worker stalls for longer than its lease. Another worker takes over, and then the first one continues.
#[tokio::test]
async fn a_worker_with_an_expired_lease_gets_409_and_changes_nothing() {
    let leader = cluster().await;
    let follower = Api::follower_of(&leader);
    fire(&leader);
    let stalled = single(&lease(&leader, json!({"ttl": "10s"})).await);
    leader.log.pass(Span::from_secs(15));
    leader.log.tick();
    // The lease has expired and has no new holder. A worker that has given up does not end the firing.
    for outcome in ["retry", "cancelled", "timed_out"] {
        let late = send(&follower, &stalled, "settle", json!({"outcome": outcome})).await;
        assert_eq!(late.problem(), (409, "lease_lost"), "{outcome}");
    }
    leader.log.pass(Span::from_secs(5));
    let other = single(&lease(&follower, json!({"worker": "w-2"})).await);
    assert_eq!((&other["firing"], &other["attempt"]), (&stalled["firing"], &json!(2)));
    assert!(other["fencing_token"].as_u64() > stalled["fencing_token"].as_u64());
    let before = get_firing(&leader, &other).await;
    for outcome in ["succeeded", "failed", "retry", "cancelled"] {
        let late = send(&leader, &stalled, "settle", json!({"outcome": outcome, "output": "too late"})).await;
        assert_eq!(late.problem(), (409, "lease_lost"), "{outcome}");
        assert!(late.body["detail"].as_str().unwrap().contains("must stop"), "{}", late.text);
    }
    assert_eq!(send(&leader, &stalled, "heartbeat", json!({})).await.problem(), (409, "lease_lost"));
    assert_eq!(get_firing(&leader, &other).await, before);
    assert_eq!(
        send(&leader, &other, "settle", json!({"outcome": "succeeded"})).await.body["state"],
        "succeeded"
    );
    assert_eq!(
        send(&leader, &stalled, "settle", json!({"outcome": "succeeded"})).await.problem(),
        (409, "lease_lost")
    );
    let details = get_firing(&leader, &other).await;
    let ends: Vec<_> =
        details["attempts"].as_array().unwrap().iter().map(|attempt| &attempt["outcome"]).collect();
    assert_eq!(ends, [&json!("lease_ended"), &json!("succeeded")]);
}

#[tokio::test]
async fn a_worker_loses_a_cancelled_firing_and_must_stop_a_replaced_one() {
    let api = cluster().await;
    fire(&api);
    let held = single(&lease(&api, json!({})).await);
    let cancel =
        api.post(&format!("/v1/firings/{}/cancel", held["firing"].as_str().unwrap()), &json!({})).await;
    assert_eq!(cancel.status, 200, "{}", cancel.text);
    assert_eq!(send(&api, &held, "heartbeat", json!({})).await.problem(), (409, "lease_lost"));
    for outcome in ["succeeded", "cancelled"] {
        let late = send(&api, &held, "settle", json!({"outcome": outcome})).await;
        assert_eq!(late.problem(), (409, "lease_lost"), "{outcome}");
    }
    let mut replaces = queued();
    replaces["overlap"] = "replace".into();
    api.put("/v1/schedules/a/b", &replaces).await;
    fire(&api);
    let older = single(&lease(&api, json!({"ttl": "10m"})).await);
    fire(&api);
    let heartbeat = send(&api, &older, "heartbeat", json!({"ttl": "10m"})).await;
    assert_eq!(heartbeat.body["stop"], true, "{}", heartbeat.text);
    assert_eq!(
        send(&api, &older, "settle", json!({"outcome": "cancelled"})).await.body["state"],
        "cancelled"
    );
    assert_ne!(single(&lease(&api, json!({})).await)["firing"], older["firing"]);
}

#[tokio::test]
async fn a_worker_cannot_extend_or_settle_an_attempt_of_a_node() {
    let api = Api::leader();
    api.put("/v1/schedules/a/b", &crate::http_api::fake::minutely()).await;
    fire(&api);
    let attempts = api.log.begin();
    let firing = attempts[0].firing.to_string();
    let held = json!({"lease": format!("lse_{}_1", firing.trim_start_matches("frg_"))});
    for (action, body) in [("heartbeat", json!({})), ("settle", json!({"outcome": "succeeded"}))] {
        assert_eq!(send(&api, &held, action, body).await.problem(), (409, "lease_lost"), "{action}");
    }
    assert_eq!(api.get("/v1/firings").await.body["items"][0]["state"], "running");
}

#[tokio::test]
async fn a_lease_request_waits_for_work_and_returns_none_after_its_timeout() {
    let leader = cluster().await;
    let follower = Api::follower_of(&leader);
    let (response, ()) = tokio::join!(lease(&follower, json!({"wait": "30s"})), async {
        assert_eq!(lease(&leader, json!({"wait": "50ms"})).await.body, json!([]));
        fire(&leader);
    });
    assert_eq!(single(&response)["schedule"], "a/b");
    // Nothing is leased while the queue is paused, limited or blocked by a concurrency key. The waiting request notices
    // a change.
    fire(&leader);
    leader.post("/v1/queues/batch/pause", &json!({"note": "upgrade"})).await;
    let (response, ()) = tokio::join!(lease(&follower, json!({"wait": "30s"})), async {
        assert_eq!(lease(&leader, json!({})).await.body, json!([]));
        leader.post("/v1/queues/batch/resume", &json!({})).await;
    });
    assert_eq!(single(&response)["schedule"], "a/b");
}

#[tokio::test]
async fn each_firing_is_leased_to_one_of_many_waiting_workers() {
    let leader = cluster().await;
    let mut every_second = queued();
    every_second["specs"] = json!([{"every": "1s"}]);
    leader.put("/v1/schedules/a/b", &every_second).await;
    let follower = Api::follower_of(&leader);
    let waiting = (0..100).map(|n| {
        let api = if n % 2 == 0 { &leader } else { &follower };
        lease(api, json!({"worker": format!("w-{n}"), "wait": "20s", "ttl": "1h"}))
    });
    let (responses, ()) = tokio::join!(futures_util::future::join_all(waiting), async {
        for _ in 0..100 {
            leader.log.pass(Span::from_secs(1));
            leader.log.tick();
            tokio::task::yield_now().await;
        }
    });
    let mut firings: Vec<_> =
        responses.iter().map(|response| single(response)["firing"].clone().to_string()).collect();
    firings.sort_unstable();
    firings.dedup();
    assert_eq!(firings.len(), 100);
}

#[tokio::test]
async fn a_repeated_lease_request_with_the_same_key_returns_the_same_leases() {
    let leader = cluster().await;
    let follower = Api::follower_of(&leader);
    fire(&leader);
    fire(&leader);
    let key = [("idempotency-key", "take-1")];
    let body = json!({"worker": "w-1"}).to_string();
    let path = "/v1/queues/batch/lease";
    leader.log.faults.inject(Fault::ReplyLost, 1);
    let first = leader.send("POST", path, &key, &body).await;
    let again = follower.send("POST", path, &key, &body).await;
    assert_eq!((single(&first), first.body.clone()), (again.body[0].clone(), again.body.clone()));
    let reused = follower.send("POST", path, &key, &json!({"worker": "w-2"}).to_string()).await;
    assert_eq!(reused.problem(), (422, "idempotency_mismatch"));
    let other = single(&lease(&leader, json!({})).await);
    assert_ne!(other["firing"], first.body[0]["firing"]);
    // A firing that has ended is not leased again.
    send(&leader, &first.body[0], "settle", json!({"outcome": "succeeded"})).await;
    assert_eq!(follower.send("POST", path, &key, &body).await.body, json!([]));
}
