//! Tests leases over HTTP: acquire, wait, extend and settle, and the responses for a lost lease.

use std::time::{Duration, Instant};

use campanile_core::primitives::time::Span;
use serde_json::{Value, json};

use crate::fake_api::{Api, Fault, Response, merged, schedule, unmerged};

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

async fn lease(api: &Api, more: Value) -> Response {
    let body = merged(json!({"worker": "w-1"}), &more);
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

#[tokio::test]
async fn the_late_report_of_a_stopped_worker_keeps_its_output_but_not_its_outcome() {
    let api = Api::leader();
    let mut body = queued();
    body["deadline"] = json!("5s");
    api.put("/v1/schedules/a/b", &body).await;
    api.next_minute();
    let leased = single(&lease(&api, json!({})).await);
    api.advance(Span::from_secs(5));
    assert_eq!(api.firing_of(&leased).await["state"], "timed_out");
    let heartbeat = send(&api, &leased, "heartbeat", json!({})).await;
    assert!(heartbeat.text.contains("the firing has reached its deadline"), "{}", heartbeat.text);
    let report = json!({"outcome": "timed_out", "error": "stopped", "output": "half of it"});
    for _ in 0..2 {
        assert_eq!(send(&api, &leased, "settle", report.clone()).await.problem(), (409, "lease_lost"));
    }
    let details = api.firing_of(&leased).await;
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

    api.next_minute();
    let leased = single(&lease(&api, json!({})).await);
    let cancelled =
        api.post(&format!("/v1/firings/{}/cancel", leased["firing"].as_str().unwrap()), &json!({})).await;
    assert_eq!(cancelled.status, 200, "{}", cancelled.text);
    let heartbeat = send(&api, &leased, "heartbeat", json!({})).await;
    assert!(heartbeat.text.contains("the firing was cancelled"), "{}", heartbeat.text);
    send(&api, &leased, "settle", json!({"outcome": "cancelled", "output": "bye"})).await;
    assert_eq!(api.firing_of(&leased).await["attempts"][0]["output"], "bye");
}

#[tokio::test]
async fn with_slow_disks_a_heartbeat_needs_no_commit_while_the_committed_lease_outlasts_it() {
    let api = cluster().await;
    *api.node.quorum_latency.lock().unwrap() = Some(Duration::from_secs(2));
    api.next_minute();
    let leased = single(&lease(&api, json!({"ttl": "6s"})).await);
    assert_eq!(leased["until"], "2026-12-01T00:01:18Z");
    let heartbeat =
        async |ttl| send(&api, &leased, "heartbeat", json!({"ttl": ttl})).await.body["until"].clone();

    api.node.faults.inject(Fault::Busy, usize::MAX);
    assert_eq!(heartbeat("6s").await, "2026-12-01T00:01:18Z");
    // This one would outlast the lease if the clocks differ.
    let mut uncovered = Box::pin(heartbeat("17s"));
    assert!(tokio::time::timeout(Duration::from_millis(200), &mut uncovered).await.is_err());
    api.node.faults.clear();
    assert_eq!(uncovered.await, "2026-12-01T00:01:29Z");

    // A worker that has stopped waiting for its report gets the response when it repeats it.
    let batch =
        json!({"reports": [{"lease": leased["lease"], "outcome": "succeeded"}], "lease": {"worker": "w-1"}});
    let settled = api.post("/v1/queues/batch/settle", &batch).await;
    api.node.faults.inject(Fault::Busy, usize::MAX);
    let repeated = api.post("/v1/queues/batch/settle", &batch).await;
    assert!(settled.status == 200 && repeated.body == settled.body, "{}", repeated.text);
}

#[tokio::test]
async fn a_worker_leases_extends_and_settles_a_firing_through_any_node() {
    let leader = cluster().await;
    let follower = Api::follower_of(&leader);
    leader.next_minute();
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
    let details = leader.firing_of(&leased).await;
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
    api.next_minute();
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
    leader.next_minute();
    let stalled = single(&lease(&leader, json!({"ttl": "10s"})).await);
    leader.advance(Span::from_secs(15));
    // The lease has expired and has no new holder. A worker that has given up does not end the firing.
    for outcome in ["retry", "cancelled", "timed_out"] {
        let late = send(&follower, &stalled, "settle", json!({"outcome": outcome})).await;
        assert_eq!(late.problem(), (409, "lease_lost"), "{outcome}");
    }
    leader.log.pass(Span::from_secs(5));
    let other = single(&lease(&follower, json!({"worker": "w-2"})).await);
    assert_eq!((&other["firing"], &other["attempt"]), (&stalled["firing"], &json!(2)));
    assert!(other["fencing_token"].as_u64() > stalled["fencing_token"].as_u64());
    let before = leader.firing_of(&other).await;
    for outcome in ["succeeded", "failed", "retry", "cancelled"] {
        let late = send(&leader, &stalled, "settle", json!({"outcome": outcome, "output": "too late"})).await;
        assert_eq!(late.problem(), (409, "lease_lost"), "{outcome}");
        assert!(late.body["detail"].as_str().unwrap().contains("must stop"), "{}", late.text);
    }
    assert_eq!(send(&leader, &stalled, "heartbeat", json!({})).await.problem(), (409, "lease_lost"));
    assert_eq!(leader.firing_of(&other).await, before);
    assert_eq!(
        send(&leader, &other, "settle", json!({"outcome": "succeeded"})).await.body["state"],
        "succeeded"
    );
    assert_eq!(
        send(&leader, &stalled, "settle", json!({"outcome": "succeeded"})).await.problem(),
        (409, "lease_lost")
    );
    let details = leader.firing_of(&other).await;
    let ends: Vec<_> =
        details["attempts"].as_array().unwrap().iter().map(|attempt| &attempt["outcome"]).collect();
    assert_eq!(ends, [&json!("lease_ended"), &json!("succeeded")]);
}

#[tokio::test]
async fn a_worker_loses_a_cancelled_firing_and_must_stop_a_replaced_one() {
    let api = cluster().await;
    api.next_minute();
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
    api.next_minute();
    let older = single(&lease(&api, json!({"ttl": "10m"})).await);
    api.next_minute();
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
    api.put("/v1/schedules/a/b", &crate::fake_api::minutely()).await;
    api.next_minute();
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
        leader.next_minute();
    });
    assert_eq!(single(&response)["schedule"], "a/b");
    // Nothing is leased while the queue is paused, limited or blocked by a concurrency key. The waiting request notices
    // a change.
    leader.next_minute();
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
    let mut every_second = unmerged(queued());
    every_second["specs"] = json!([{"every": "1s"}]);
    leader.put("/v1/schedules/a/b", &every_second).await;
    let follower = Api::follower_of(&leader);
    let waiting = (0..100).map(|n| {
        let api = if n % 2 == 0 { &leader } else { &follower };
        lease(api, json!({"worker": format!("w-{n}"), "wait": "20s", "ttl": "1h"}))
    });
    let (responses, ()) = tokio::join!(futures_util::future::join_all(waiting), async {
        for _ in 0..100 {
            leader.advance(Span::from_secs(1));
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
    let leader = Api::leader();
    leader.put("/v1/schedules/a/b", &unmerged(queued())).await;
    let follower = Api::follower_of(&leader);
    leader.next_minute();
    leader.next_minute();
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

async fn lease_with_key(api: &Api, wait: &str) -> Response {
    let body = json!({"worker": "w-1", "wait": wait}).to_string();
    api.send("POST", "/v1/queues/batch/lease", &[("idempotency-key", "take-1")], &body).await
}

#[tokio::test(start_paused = true)]
async fn a_node_that_is_behind_returns_the_leases_of_an_earlier_try() {
    let leader = cluster().await;
    let follower = Api::follower_of(&leader);
    leader.next_minute();
    follower.node.fall_behind();
    let lost = single(&lease_with_key(&leader, "0s").await);
    assert_eq!(single(&lease_with_key(&follower, "0s").await), lost);
}

#[tokio::test(start_paused = true)]
async fn a_waiting_request_gets_the_leases_that_another_node_grants_into_its_dead_connection() {
    let leader = cluster().await;
    let (follower, began) = (Api::follower_of(&leader), tokio::time::Instant::now());
    let (retried, lost) = tokio::join!(lease_with_key(&follower, "60s"), async {
        tokio::time::sleep(Duration::from_secs(1)).await;
        follower.node.fall_behind();
        leader.next_minute();
        let lost = lease_with_key(&leader, "60s").await;
        follower.node.apply_all();
        lost
    });
    assert_eq!(single(&retried), single(&lost));
    assert!(began.elapsed() < Duration::from_secs(2));
}

#[tokio::test(start_paused = true)]
async fn a_request_whose_worker_has_left_takes_no_lease_later() {
    let leader = cluster().await;
    let follower = Api::follower_of(&leader);
    leader.next_minute();
    follower.node.faults.inject(Fault::NotSent, usize::MAX);
    assert!(tokio::time::timeout(Duration::from_secs(1), lease(&follower, json!({}))).await.is_err());
    follower.node.faults.clear();
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(single(&lease(&leader, json!({})).await)["attempt"], 1);
}

// Invalid requests, and problems of the cluster.

#[tokio::test(start_paused = true)]
async fn a_node_that_loses_its_quorum_sends_all_waiting_clients_away() {
    let leader = cluster().await;
    let follower = Api::follower_of(&leader);
    leader.next_minute();
    let held = single(&lease(&leader, json!({})).await);
    let watch = format!("/v1/leases/{}?wait=60s", held["lease"].as_str().unwrap());
    let output = format!("/v1/firings/{}/output?from=0&wait=60s", held["firing"].as_str().unwrap());
    follower.node.faults.inject(Fault::ProposalLost, usize::MAX);
    let began = tokio::time::Instant::now();
    let (poll, watch, output, heartbeat, stream, ()) = tokio::join!(
        lease(&follower, json!({"wait": "60s"})),
        follower.get(&watch),
        follower.get(&output),
        send(&follower, &held, "heartbeat", json!({"ttl": "1m"})),
        async {
            axum::body::to_bytes(follower.open("/v1/ledger/stream?after=now", &[]).await.into_body(), 1_000)
                .await
        },
        async {
            tokio::time::sleep(Duration::from_secs(1)).await;
            follower.node.disconnect();
        }
    );
    assert_eq!([poll.problem(), watch.problem(), output.problem()], [(503, "no_quorum"); 3]);
    assert_eq!(heartbeat.problem(), (504, "unknown_outcome"));
    assert!(stream.is_ok() && began.elapsed() < Duration::from_millis(1_300));
}

#[tokio::test]
async fn an_outcome_whose_reply_was_lost_settles_the_firing_once() {
    let api = cluster().await;
    api.next_minute();
    let held = single(&lease(&api, json!({})).await);
    for fault in [Fault::NotSent, Fault::ProposalLost, Fault::ReplyLost] {
        api.log.faults.inject(fault, 1);
    }
    let settled = send(&api, &held, "settle", json!({"outcome": "failed", "error": "no"})).await;
    assert_eq!(
        (settled.status.as_u16(), &settled.body["state"]),
        (200, &json!("failed")),
        "{}",
        settled.text
    );
    assert_eq!(api.firing_of(&held).await["attempts"].as_array().unwrap().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_disconnected_or_stopping_node_returns_503_to_workers() {
    let leader = with_schedule(Api::with_short_timeouts()).await;
    let follower = Api::follower_of(&leader);
    leader.next_minute();
    let held = single(&lease(&follower, json!({})).await);
    let (stopped, ()) = tokio::join!(lease(&follower, json!({"wait": "60s"})), async {
        tokio::time::sleep(Duration::from_millis(20)).await;
        follower.stop();
    });
    assert_eq!(stopped.problem(), (503, "not_ready"));
    follower.node.disconnect();
    assert_eq!(lease(&follower, json!({"wait": "60s"})).await.problem(), (503, "no_quorum"));
    for (action, body) in [("heartbeat", json!({})), ("settle", json!({"outcome": "succeeded"}))] {
        let refused = send(&follower, &held, action, body.clone()).await;
        assert_eq!(refused.problem(), (503, "no_quorum"), "{action}");
    }
    assert_eq!(send(&leader, &held, "settle", json!({"outcome": "succeeded"})).await.status, 200);
}

#[tokio::test(start_paused = true)]
async fn a_lease_request_returns_unknown_outcome_if_the_leader_never_responds() {
    let leader = with_schedule(Api::with_short_timeouts()).await;
    let follower = Api::follower_of(&leader);
    leader.next_minute();
    follower.silence_leader();
    assert_eq!(lease(&follower, json!({})).await.problem(), (504, "unknown_outcome"));
}

#[tokio::test]
async fn invalid_fields_return_422_and_malformed_lease_ids_return_404() {
    let api = cluster().await;
    for (body, pointers) in [
        (json!({}), json!(["/worker"])),
        (json!({"worker": "w", "max": 101}), json!(["/max"])),
        (json!({"worker": "w", "ttl": "2h", "wait": "61s"}), json!(["/ttl", "/wait"])),
        (json!({"worker": "w", "maximum": 3}), json!(["/maximum"])),
    ] {
        let response = api.post("/v1/queues/batch/lease", &body).await;
        assert_eq!(response.status, 422, "{}", response.text);
        assert_eq!(response.error_pointers(), pointers, "{}", response.text);
    }
    assert_eq!(api.post("/v1/queues/a%20b/lease", &json!({"worker": "w"})).await.status, 422);
    let zeros = "0".repeat(32);
    for text in ["x".to_owned(), format!("lse_{zeros}"), format!("lse_{zeros}_01"), format!("frg_{zeros}")] {
        let held = json!({"lease": text});
        assert_eq!(send(&api, &held, "heartbeat", json!({})).await.problem(), (404, "not_found"), "{text}");
        let settled = send(&api, &held, "settle", json!({"outcome": "succeeded"})).await;
        assert_eq!(settled.problem(), (404, "not_found"), "{text}");
    }
    let never = json!({"lease": format!("lse_{zeros}_1")});
    assert_eq!(send(&api, &never, "heartbeat", json!({})).await.problem(), (409, "lease_lost"));
    assert_eq!(
        send(&api, &never, "settle", json!({"outcome": "succeeded"})).await.problem(),
        (409, "lease_lost")
    );
    // Above the limit for workers, and above the limit for all requests.
    for bytes in [300_000, 3_000_000] {
        let body = json!({"outcome": "succeeded", "output": "x".repeat(bytes)});
        assert_eq!(send(&api, &never, "settle", body).await.problem(), (413, "payload_too_large"), "{bytes}");
    }
    assert_eq!(
        send(&api, &never, "heartbeat?forward=maybe", json!({})).await.problem(),
        (400, "bad_request")
    );
    assert_eq!(
        send(&api, &never, "settle", json!({"outcome": "done"})).await.body["errors"][0]["pointer"],
        "/outcome"
    );
    assert_eq!(api.get("/v1/queues/batch/lease").await.status, 405);
}

// Workers that return after the end of their lease, and those that watch it.

/// Returns a cluster with these settings, and a lease that has ended without a report.
async fn lost(api: Api, settings: Value) -> (Api, Value) {
    let body = merged(queued(), &settings);
    assert_eq!(api.put("/v1/schedules/a/b", &body).await.status, 201);
    api.next_minute();
    let leased = single(&lease(&api, json!({"ttl": "10s"})).await);
    api.advance(Span::from_secs(15));
    (api, leased)
}

fn watch_path(leased: &Value, wait: &str) -> String {
    format!("/v1/leases/{}?wait={wait}", leased["lease"].as_str().unwrap())
}

#[tokio::test]
async fn a_lease_says_whether_the_work_may_outlive_it() {
    for (settings, may_outlive) in [
        (json!({}), true),
        (json!({"delivery": "at_most_once", "overlap": "skip"}), true),
        (json!({"overlap": "skip"}), false),
        (json!({"concurrency_key": "db"}), true),
        (json!({"concurrency_key": "db", "overlap": "allow"}), false),
    ] {
        let (api, leased) = lost(Api::leader(), settings.clone()).await;
        assert_eq!(leased["may_outlive_lease"], may_outlive, "{settings}");
        let expected = if may_outlive { 200 } else { 409 };
        assert_eq!(send(&api, &leased, "heartbeat", json!({})).await.status, expected, "{settings}");
        assert_eq!(api.get(&watch_path(&leased, "0s")).await.status, expected, "{settings}");
        for _ in 0..2 {
            let settled =
                send(&api, &leased, "settle", json!({"outcome": "succeeded", "output": "done"})).await;
            assert_eq!(settled.body["state"], "succeeded", "{settings}: {}", settled.text);
        }
        let firing = api.firing_of(&leased).await;
        let attempts = firing["attempts"].as_array().unwrap();
        assert_eq!(
            (&firing["state"], &firing["reason"], attempts.len()),
            (&json!("succeeded"), &Value::Null, 1)
        );
        assert_eq!((&attempts[0]["outcome"], &attempts[0]["output"]), (&json!("succeeded"), &json!("done")));
        let verified = api.get("/v1/verify").await;
        assert_eq!(verified.body["clean"], true, "{}", verified.text);
    }
}

#[tokio::test]
async fn a_repeated_report_is_accepted_if_the_firing_had_timed_out_while_it_waited_for_a_retry() {
    let (api, leased) = lost(Api::leader(), json!({"deadline": "1m"})).await;
    assert_eq!(api.firing_of(&leased).await["state"], "waiting");
    api.next_minute();
    assert_eq!(api.firing_of(&leased).await["state"], "timed_out");
    for _ in 0..2 {
        let settled = send(&api, &leased, "settle", json!({"outcome": "succeeded"})).await;
        assert_eq!(settled.body["state"], "succeeded", "{}", settled.text);
    }
}

#[tokio::test]
async fn an_unknown_result_names_the_worker_and_is_corrected_everywhere() {
    let (api, leased) = lost(Api::leader(), json!({"delivery": "at_most_once"})).await;
    let views = async || {
        let totals = api.get("/v1/stats").await.body["totals"].clone();
        let status = api.get("/v1/schedules/a/b").await.body["status"].clone();
        let letters = api.get("/v1/dead_letters").await.body["items"].as_array().unwrap().len();
        json!([
            totals["unknown"],
            totals["succeeded"],
            status["last"]["state"],
            status["consecutive_failures"],
            letters
        ])
    };
    let firing = api.firing_of(&leased).await;
    assert_eq!(firing["state"], "unknown");
    assert!(firing["reason"].as_str().unwrap().starts_with("worker w-1 stopped responding"), "{firing}");
    assert_eq!(views().await, json!([1, 0, "unknown", 1, 1]));
    assert_eq!(send(&api, &leased, "settle", json!({"outcome": "succeeded"})).await.status, 200);
    assert_eq!(views().await, json!([0, 1, "succeeded", 0, 0]));
}

#[tokio::test(start_paused = true)]
async fn a_watch_ends_when_the_firing_is_cancelled() {
    let api = cluster().await;
    api.next_minute();
    let leased = single(&lease(&api, json!({})).await);
    assert_eq!(api.get(&watch_path(&leased, "10ms")).await.body["stop"], false);
    let (path, started) = (watch_path(&leased, "60s"), Instant::now());
    let cancel = format!("/v1/firings/{}/cancel", leased["firing"].as_str().unwrap());
    let (watched, _) = tokio::join!(api.get(&path), async { api.post(&cancel, &json!({})).await });
    assert_eq!(watched.problem(), (409, "lease_lost"));
    assert!(watched.text.contains("the firing was cancelled") && started.elapsed() < Duration::from_secs(30));
}

// A heartbeat passes a checkpoint to later attempts.

/// Ends an attempt, and leases the next one.
async fn retry(api: &Api, held: &Value) -> Response {
    assert_eq!(send(api, held, "settle", json!({"outcome": "retry"})).await.status, 200);
    api.advance(Span::from_secs(5));
    lease(api, json!({})).await
}

#[tokio::test]
async fn later_attempts_get_the_last_checkpoint_with_all_its_digits() {
    let leader = cluster().await;
    let api = Api::follower_of(&leader);
    leader.next_minute();
    let first = single(&lease(&api, json!({})).await);
    assert_eq!(first.get("checkpoint"), None);
    let path = format!("/v1/leases/{}/heartbeat", first["lease"].as_str().unwrap());
    let last = "\u{feff}{\"checkpoint\": {\"z\": 123456789012345678901234567890, \"a\": \" \"}}";
    for body in [r#"{"checkpoint": 1, "ttl": "5s"}"#, last, "{}", r#"{"checkpoint": null}"#] {
        assert_eq!(api.send("POST", &path, &[], body).await.status, 200, "{body}");
    }
    let expected = r#""checkpoint":{"z":123456789012345678901234567890,"a":" "}"#;
    let second = retry(&api, &first).await;
    assert!(second.text.contains(expected), "{}", second.text);
    assert_eq!(
        send(&api, &first, "heartbeat", json!({"checkpoint": 2})).await.problem(),
        (409, "lease_lost")
    );
    let third = retry(&api, &single(&second)).await;
    assert!(third.text.contains(expected), "{}", third.text);
    leader.next_minute();
    assert_eq!(single(&lease(&api, json!({})).await).get("checkpoint"), None, "the next firing has its own");
}

/// Saves each number as a checkpoint with that sequence number, and returns the lease of the next attempt.
async fn retry_after_checkpoints(api: &Api, held: &Value, numbers: &[u32]) -> Value {
    let path = format!("/v1/leases/{}/heartbeat", held["lease"].as_str().unwrap());
    for number in numbers {
        let (prefer, body) = (format!("sequence={number}"), json!({"checkpoint": number}).to_string());
        assert_eq!(api.send("POST", &path, &[("prefer", prefer.as_str())], &body).await.status, 200);
    }
    single(&retry(api, held).await)
}

#[tokio::test]
async fn a_delayed_checkpoint_does_not_replace_a_newer_one() {
    let api = with_schedule(Api::leader()).await;
    api.next_minute();
    let first = single(&lease(&api, json!({})).await);
    let second = retry_after_checkpoints(&api, &first, &[1, 2, 3, 2]).await;
    assert_eq!(second["checkpoint"], 3);
    let third = retry_after_checkpoints(&api, &second, &[1]).await;
    assert_eq!(third["checkpoint"], 1, "each attempt has its own numbers");
}

#[tokio::test]
async fn a_checkpoint_has_at_most_2048_bytes() {
    let api = cluster().await;
    api.next_minute();
    let held = single(&lease(&api, json!({})).await);
    assert_eq!(send(&api, &held, "heartbeat", json!({"checkpoint": "x".repeat(2046)})).await.status, 200);
    let refused = send(&api, &held, "heartbeat", json!({"checkpoint": "y".repeat(2047)})).await;
    assert_eq!(
        (refused.status.as_u16(), &refused.body["errors"][0]["pointer"]),
        (422, &json!("/checkpoint"))
    );
    assert_eq!(single(&retry(&api, &held).await)["checkpoint"], "x".repeat(2046));
}

// Attempts continue the trace of the request that has caused their firing.

const SAMPLED: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
const NOT_SAMPLED: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-00";
const TIMERS: &str = "/v1/schedules/a/b/timers";

/// Sends a request with a `traceparent`, and returns the leases of the firings that it causes.
async fn leases_after(api: &Api, (method, path, body): (&str, &str, Value), traceparent: &str) -> Vec<Value> {
    api.log.pass(Span::from_secs(1));
    let response = api.send(method, path, &[("traceparent", traceparent)], &body.to_string()).await;
    assert!(response.status.is_success(), "{}", response.text);
    api.advance(Span::from_secs(2));
    lease(api, json!({"max": 10})).await.body.as_array().unwrap().clone()
}

fn requests() -> [(&'static str, &'static str, Value); 4] {
    [
        ("POST", "/v1/schedules/a/b/trigger", json!({})),
        ("POST", "/v1/schedules/a/b/trigger", json!({"scheduled_at": "2026-12-01T00:00:00.500Z"})),
        ("PUT", "/v1/schedules/a/b/timers/one", json!({"delay": "1s", "payload": "text"})),
        ("POST", TIMERS, json!({"set": [{"key": "two", "delay": "1s"}]})),
    ]
}

fn assert_generated(leased: &Value) {
    let traceparent = leased["traceparent"].as_str().unwrap();
    assert!(
        traceparent.len() == 55 && traceparent.ends_with("-01"),
        "tracing is switched off: {traceparent}"
    );
    assert_eq!(leased.get("inherits_trace"), None);
}

#[tokio::test]
async fn triggers_and_timers_pass_their_context_on_through_any_node() {
    let leader = cluster().await;
    let follower = Api::follower_of(&leader);
    for (api, traceparent) in [(&leader, SAMPLED), (&follower, NOT_SAMPLED)] {
        for request in requests() {
            let [leased] = &leases_after(api, request, traceparent).await[..] else { panic!("one firing") };
            assert_eq!(
                (&leased["traceparent"], &leased["inherits_trace"]),
                (&json!(traceparent), &json!(true))
            );
            assert_eq!(send(api, leased, "settle", json!({"outcome": "succeeded"})).await.status, 200);
        }
    }
}

#[tokio::test]
async fn each_timer_of_a_batch_can_have_its_own_trace_and_keeps_its_payload() {
    let api = cluster().await;
    let set = json!([
        {"key": "a", "delay": "1s", "payload": 1, "traceparent": NOT_SAMPLED},
        {"key": "b", "delay": "1s", "payload": 2},
    ]);
    let leases = leases_after(&api, ("POST", TIMERS, json!({ "set": set })), SAMPLED).await;
    let found: Value =
        leases.iter().map(|it| json!([it["timer"], it["payload"], it["traceparent"]])).collect();
    assert_eq!(found, json!([["a", 1, NOT_SAMPLED], ["b", 2, SAMPLED]]));
}

#[tokio::test]
async fn an_invalid_context_fails_no_request() {
    for request in requests() {
        let api = cluster().await;
        assert_generated(&leases_after(&api, request, "00-no").await[0]);
    }
}

#[tokio::test]
async fn a_scheduled_firing_is_not_sampled() {
    let api = cluster().await;
    api.next_minute();
    assert_generated(&single(&lease(&api, json!({})).await));
}
