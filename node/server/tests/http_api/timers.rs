//! Tests timers over HTTP: one request for each, and their lists.

mod batches;
mod firings;

use campanile_core::model::timer::TimerLimits;
use campanile_core::primitives::time::Span;
use serde_json::{Value, json};

use crate::fake_api::timers::{EXACT, SCHEDULE, TIMERS, column, items, lease_all, set, settle};
use crate::fake_api::{Api, Fault, Response};

/// Returns a schedule without a time, whose firings go to the queue `batch` and have one attempt.
pub(crate) fn task() -> Value {
    json!({
        "specs": [], "target": {"queue": {"name": "batch", "handler": "remind"}}, "payload": "default",
        "overlap": "allow", "retry": {"max_attempts": 1},
    })
}

/// Returns a cluster with that schedule as `a/b`.
pub(crate) async fn cluster() -> Api {
    cluster_with(TimerLimits::default()).await
}

async fn cluster_with(limits: TimerLimits) -> Api {
    let api = Api::with_options(|options| {
        options.timer_limits = limits;
    });
    let put = api.put(SCHEDULE, &task()).await;
    assert_eq!(put.status, 201, "{}", put.text);
    api
}

/// Returns the number of timers of `a/b` that wait.
async fn waiting(api: &Api) -> u64 {
    api.get(SCHEDULE).await.body["status"]["timers"].as_u64().unwrap_or(0)
}

fn encoded(key: &str) -> String {
    key.bytes().map(|byte| format!("%{byte:02X}")).collect()
}

fn path(key: &str) -> String {
    format!("{TIMERS}/{}", encoded(key))
}

async fn delete(api: &Api, path: &str) -> Response {
    api.send("DELETE", path, &[], "").await
}

#[tokio::test]
async fn a_timer_is_set_moved_read_and_cancelled_through_any_node() {
    let leader = cluster().await;
    for api in [&leader, &Api::follower_of(&leader)] {
        let created = api.put(&path("k"), &json!({"delay": "20m", "payload": [1]})).await;
        let timer = json!({"key": "k", "at": "2026-12-01T00:20:00Z", "payload": [1]});
        assert_eq!((created.status.as_u16(), &created.body), (201, &timer));
        let kept = api.send("PUT", &path("k"), &[("if-none-match", "*")], r#"{"delay": "1h"}"#).await;
        assert_eq!(kept.problem(), (409, "already_exists"));
        assert_eq!(api.get(&path("k")).await.body, timer);

        let timer = json!({"key": "k", "at": "2026-12-02T00:00:00.123Z", "payload": null});
        let moved = api.put(&path("k"), &timer).await;
        assert_eq!((moved.status.as_u16(), &moved.body), (200, &timer));
        let status = api.get(SCHEDULE).await.body["status"].clone();
        assert_eq!((&status["timers"], &status["next_timer_at"]), (&json!(1), &timer["at"]));

        assert_eq!(delete(api, &path("k")).await.status, 204);
        assert_eq!(delete(api, &path("k")).await.problem(), (404, "not_found"));
        assert_eq!(api.get(&path("k")).await.problem(), (404, "not_found"));
        let status = api.get(SCHEDULE).await.body["status"].clone();
        assert_eq!((status.get("timers"), status.get("next_timer_at")), (None, None));
    }
    leader.advance(Span::from_secs(3 * 86_400));
    assert!(lease_all(&leader).await.is_empty());
}

#[tokio::test]
async fn a_past_time_means_now() {
    let api = cluster().await;
    let put = api.put(&path("k"), &json!({"at": "1999-01-01T00:00:00Z"})).await;
    assert_eq!(put.body["at"], "2026-12-01T00:00:00.001Z");
    api.advance(Span::from_secs(1));
    assert_eq!(column(&lease_all(&api).await, "timer"), json!(["k"]));
    assert_eq!(delete(&api, &path("k")).await.problem(), (404, "not_found"));
}

#[tokio::test]
async fn a_key_is_any_text_of_1_to_256_bytes() {
    let leader = cluster().await;
    let follower = Api::follower_of(&leader);
    let (long, wide) = ("x".repeat(256), "ü".repeat(128));
    let mut keys =
        ["a/b", "/", "one\ntwo\r\0", "größe 🔔", "%41", "a+b c", "?x=1#y", "../..", "\"", &long, &wide];
    for key in keys {
        assert_eq!(follower.put(&path(key), &json!({"delay": "1m"})).await.status, 201, "{key:?}");
        assert_eq!(leader.get(&path(key)).await.body["key"], key);
    }
    for key in ["x".repeat(257), format!("{wide}x")] {
        for method in ["PUT", "GET", "DELETE"] {
            let refused = leader.send(method, &path(&key), &[], r#"{"delay": "1m"}"#).await;
            assert_eq!(refused.problem(), (400, "bad_request"), "{method}");
            assert!(refused.text.contains("this one has 257"), "{}", refused.text);
        }
    }
    assert_eq!(leader.put(&path(""), &json!({"delay": "1m"})).await.problem(), (404, "not_found"));
    let not_text = leader.put(&format!("{TIMERS}/%FF"), &json!({"delay": "1m"})).await;
    assert_eq!(not_text.problem(), (400, "bad_request"));

    leader.next_minute();
    let leases = lease_all(&leader).await;
    let mut fired: Vec<&str> = leases.iter().map(|lease| lease["timer"].as_str().unwrap()).collect();
    fired.sort_unstable();
    keys.sort_unstable();
    assert_eq!(fired, keys);
}

#[tokio::test]
async fn a_payload_keeps_its_bytes_also_after_a_byte_order_mark() {
    let api = cluster().await;
    let timer = format!(r#""delay": "1m", "payload": {EXACT}"#);
    let put = api.send("PUT", &path("one"), &[], &format!("\u{feff}{{{timer}}}")).await;
    let batch =
        api.send("POST", TIMERS, &[], &format!("\u{feff}{{\"set\": [{{\"key\": \"two\", {timer}}}]}}")).await;
    assert_eq!(batch.body["created"], 1, "{}", batch.text);
    let mut responses = vec![(put, 1), (api.get(&path("two")).await, 1), (api.get(TIMERS).await, 2)];
    api.next_minute();
    let leased = api.post("/v1/queues/batch/lease", &json!({"worker": "w", "max": 2})).await;
    for lease in leased.body.as_array().unwrap() {
        settle(&api, lease, "failed").await;
    }
    responses.extend([
        (leased, 2),
        (api.get("/v1/firings").await, 2),
        (api.get("/v1/dead_letters").await, 2),
    ]);
    for (response, count) in responses {
        assert_eq!(response.text.matches(EXACT).count(), count, "{}", response.text);
    }
}

#[tokio::test]
async fn an_invalid_timer_is_refused_with_a_pointer_and_a_hint() {
    let api = cluster().await;
    for (body, code, pointer) in [
        (json!({}), "invalid_schedule", "/delay"),
        (json!({"delay": "1m", "at": "2027-01-01T00:00:00Z"}), "invalid_schedule", "/delay"),
        (json!({"delay": 60}), "invalid_schedule", "/delay"),
        (json!({"delay": "-1m"}), "invalid_schedule", "/delay"),
        (json!({"delay": "40000d"}), "invalid_schedule", "/delay"),
        (json!({"at": "tomorrow"}), "invalid_schedule", "/at"),
        (json!({"at": "2027-01-01T00:00:00"}), "invalid_schedule", "/at"),
        (json!({"delay": "1m", "payload": "x".repeat(64 * 1024)}), "invalid_schedule", "/payload"),
        (json!({"delay": "1m", "paylod": 1}), "unknown_field", "/paylod"),
    ] {
        let mut item = body.clone();
        item["key"] = "k".into();
        let batch = json!({"set": [{"key": "valid", "delay": "1m"}, item]});
        let refusals = [(api.put(&path("k"), &body).await, ""), (api.post(TIMERS, &batch).await, "/set/1")];
        for (refused, prefix) in refusals {
            assert_eq!(refused.problem(), (422, code), "{pointer}: {}", refused.text);
            let error = &refused.body["errors"][0];
            assert_eq!(error["pointer"], format!("{prefix}{pointer}"), "{}", refused.text);
            assert!(!error["hint"].as_str().unwrap().is_empty(), "{}", refused.text);
        }
    }
    for method in ["PUT", "DELETE"] {
        let refused = api.send(method, &path("k"), &[("if-match", "\"1\"")], r#"{"delay": "1m"}"#).await;
        assert_eq!(refused.problem(), (400, "bad_request"), "{method}");
    }
    assert_eq!(waiting(&api).await, 0);
}

#[tokio::test]
async fn a_timer_needs_a_schedule_that_runs_on_one_worker() {
    let api = cluster().await;
    let (one, many) = ("/v1/schedules/a/none/timers/k", "/v1/schedules/a/none/timers");
    for refused in [
        api.put(one, &json!({"delay": "1m"})).await,
        api.get(one).await,
        delete(&api, one).await,
        api.post(many, &json!({"cancel": ["k"]})).await,
        api.get(many).await,
        api.get("/v1/explain/a/none/timers/k").await,
    ] {
        assert_eq!(refused.problem(), (404, "not_found"));
        assert!(refused.text.contains("there is no schedule a/none"), "{}", refused.text);
    }
    set(&api, &["before"]).await;
    let mut everywhere = task();
    everywhere["target"]["queue"]["deliver"] = "every_worker".into();
    assert_eq!(api.put(SCHEDULE, &everywhere).await.status, 200);
    let refused = api.put(&path("after"), &json!({"delay": "1m"})).await;
    assert_eq!(refused.problem(), (422, "invalid_schedule"));
    assert!(refused.text.contains("every_worker"), "{}", refused.text);
    api.next_minute();
    assert_eq!(column(&lease_all(&api).await, "timer"), json!(["before"]));
}

#[tokio::test]
async fn a_repeated_request_does_not_set_a_timer_again_that_has_fired() {
    let api = cluster().await;
    let put = async |body| api.send("PUT", &path("k"), &[("idempotency-key", "put")], body).await;
    let first = put(r#"{"delay": "1m"}"#).await;
    api.next_minute();
    let again = put(r#"{"delay": "1m"}"#).await;
    assert_eq!((again.status.as_u16(), again.body), (201, first.body));
    assert_eq!(put(r#"{"delay": "2m"}"#).await.problem(), (422, "idempotency_mismatch"));
    api.advance(Span::from_secs(600));
    assert_eq!(lease_all(&api).await.len(), 1);

    for _ in 0..2 {
        set(&api, &["k"]).await;
        assert_eq!(api.send("DELETE", &path("k"), &[("idempotency-key", "cancel")], "").await.status, 204);
    }
    assert_eq!(waiting(&api).await, 1, "the repeated request did not cancel the second timer");
}

#[tokio::test]
async fn a_lost_reply_does_not_change_the_response() {
    let api = cluster().await;
    api.log.faults.inject(Fault::ReplyLost, 1);
    let put = api.send("PUT", &path("k"), &[("if-none-match", "*")], r#"{"delay": "1m"}"#).await;
    assert_eq!(put.status, 201, "{}", put.text);
    api.log.faults.inject(Fault::ReplyLost, 1);
    assert_eq!(delete(&api, &path("k")).await.status, 204);
}

#[tokio::test]
async fn timers_are_listed_in_pages_by_time_or_by_key() {
    let api = cluster().await;
    let timers = [("b/2", "1m"), ("b/1", "3m"), ("a\n|.", "2m"), ("c", "2m"), ("b/ü", "2m"), ("b", "4m")];
    let timers = timers.map(|(key, delay)| json!({"key": key, "delay": delay}));
    api.post(TIMERS, &json!({ "set": timers })).await;
    for (query, expected) in [
        ("sort=time", json!(["b/2", "a\n|.", "b/ü", "c", "b/1", "b"])),
        ("sort=key", json!(["a\n|.", "b", "b/1", "b/2", "b/ü", "c"])),
        ("prefix=b%2F", json!(["b/1", "b/2", "b/ü"])),
        ("prefix=d", json!([])),
        ("after=2026-12-01T00:01:00Z&before=2026-12-01T00:04:00Z", json!(["a\n|.", "b/ü", "c", "b/1"])),
    ] {
        for limit in [1, 2, 100] {
            let (mut listed, mut token) = (Vec::new(), String::new());
            for _ in 0..10 {
                let page = api.get(&format!("{TIMERS}?{query}&limit={limit}{token}")).await.body;
                let items = page["items"].as_array().unwrap();
                assert!(items.len() <= limit);
                listed.extend(items.iter().cloned());
                let Some(next) = page["next_page_token"].as_str() else { break };
                token = format!("&page_token={next}");
            }
            assert_eq!(column(&listed, "key"), expected, "{query}, {limit} in a page");
        }
    }
    let token = api.get(&format!("{TIMERS}?limit=3")).await.body["next_page_token"].clone();
    api.advance(Span::from_secs(120));
    let rest = items(&api, &format!("{TIMERS}?page_token={}", token.as_str().unwrap())).await;
    assert_eq!(column(&rest, "key"), json!(["b/1", "b"]), "the timer of the token has fired");

    for query in [
        "prefix=b&after=2026-12-01T00:00:00Z",
        "prefix=b&sort=time",
        "sort=size",
        "page_token=x",
        "limit=0",
        "key=b",
    ] {
        assert_eq!(api.get(&format!("{TIMERS}?{query}")).await.problem(), (400, "bad_request"), "{query}");
    }
}

#[tokio::test]
async fn a_former_leader_leaves_the_retry_of_a_timer_to_the_node_that_received_it() {
    for (query, set, read) in [("", 201, 200), ("?forward=false", 421, 404)] {
        let leader = cluster().await;
        let successor = Api::follower_of(&leader);
        let (path, body) = (format!("{TIMERS}/k{query}"), json!({"delay": "1m"}));
        let ((), response) =
            tokio::join!(biased; leader.depose_during_write(&successor), leader.put(&path, &body));
        assert_eq!(response.status, set, "{}", response.text);
        assert_eq!(successor.get(&format!("{TIMERS}/k")).await.status, read);
    }
}
