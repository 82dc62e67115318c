//! Tests requests for many timers, and the limits of their size.

use campanile_core::model::timer::TimerLimits;
use campanile_core::primitives::time::Span;
use serde_json::{Value, json};

use super::{
    SCHEDULE, TIMERS, cluster, cluster_with, column, delete, items, lease_all, path, set, settle, task,
    waiting,
};
use crate::fake_api::Fault;

/// Returns timers that are due in a minute, each with a payload of about `bytes`.
fn many(count: usize, bytes: usize) -> Vec<Value> {
    (0..count).map(|n| json!({"key": format!("k{n}"), "delay": "1m", "payload": "x".repeat(bytes)})).collect()
}

#[tokio::test]
async fn a_batch_reports_what_it_created_moved_kept_and_cancelled() {
    let api = cluster().await;
    set(&api, &["moved", "kept", ".."]).await;
    let batch = json!({
        "set": [
            {"key": ".", "delay": "1h"}, {"key": "new", "at": "2026-12-01T02:00:00Z", "if_absent": true},
            {"key": "moved", "delay": "3h"}, {"key": "kept", "delay": "4h", "if_absent": true},
        ],
        "cancel": ["..", "unknown"],
    });
    let expected =
        json!({"created": 2, "moved": 1, "kept": 1, "cancelled": 1, "existed": ["moved", "kept", ".."]});
    assert_eq!(api.post(TIMERS, &batch).await.body, expected);
    assert_eq!(column(&items(&api, TIMERS).await, "key"), json!(["kept", ".", "new", "moved"]));

    let rows = items(&api, "/v1/ledger?type=timers_changed&schedule=a/b").await;
    assert_eq!(column(rows[1]["set"].as_array().unwrap(), "key"), json!([".", "new", "moved"]));
    assert_eq!(rows[1]["cancelled"], json!([".."]));
    let nothing = json!({"created": 0, "moved": 0, "kept": 0, "cancelled": 0, "existed": []});
    assert_eq!(api.post(TIMERS, &json!({"set": [], "cancel": []})).await.body, nothing);
}

#[tokio::test]
async fn one_invalid_item_refuses_the_whole_batch() {
    let api = cluster().await;
    set(&api, &["old"]).await;
    let timer = |key: &str| json!({"key": key, "delay": "1m"});
    for (batch, pointer) in [
        (json!({"set": [timer("a"), timer("")], "cancel": ["old"]}), "/set/1/key"),
        (json!({"set": [timer(&"x".repeat(257))]}), "/set/0/key"),
        (json!({"set": [{"delay": "1m"}]}), "/set/0/key"),
        (json!({"set": [{"key": 42, "delay": "1m"}]}), "/set/0/key"),
        (json!({"set": ["a"]}), "/set/0"),
        (json!({"set": timer("a")}), "/set"),
        (json!({"cancel": ["old", ""]}), "/cancel/1"),
        (json!({"cancel": ["old", null]}), "/cancel/1"),
        (json!({"set": [timer("a"), timer("a")]}), "/set"),
        (json!({"set": [timer("old")], "cancel": ["old"]}), "/cancel"),
        (json!({"cancel": ["old", "old"]}), "/cancel"),
        (json!({"cancle": ["old"]}), "/cancle"),
        (json!([[], ["old"]]), ""),
    ] {
        let refused = api.post(TIMERS, &batch).await;
        assert_eq!(refused.problem().0, 422, "{batch}: {}", refused.text);
        assert_eq!(refused.body["errors"][0]["pointer"], pointer, "{batch}: {}", refused.text);
    }
    for text in
        [r#"{"cancel": ["old"], "cancel": ["a"]}"#, r#"{"cancel": ["old""#, r#"{"cancel": ["\ud800"]}"#]
    {
        let refused = api.send("POST", TIMERS, &[], text).await;
        assert!([400, 422].contains(&refused.problem().0), "{text}: {}", refused.text);
    }
    assert_eq!(column(&items(&api, TIMERS).await, "key"), json!(["old"]));
}

#[tokio::test]
async fn a_batch_has_at_most_10000_timers_and_a_schedule_as_many_unfinished_firings() {
    let api = cluster().await;
    let timers = many(10_000, 100);
    for batch in [json!({"set": many(10_001, 0)}), json!({"set": timers, "cancel": ["other"]})] {
        assert_eq!(api.post(TIMERS, &batch).await.problem(), (413, "payload_too_large"));
    }
    assert_eq!(waiting(&api).await, 0);
    let created = api.post(TIMERS, &json!({"set": timers, "cancel": []})).await;
    assert_eq!(created.body["created"], 10_000, "{}", created.text);

    api.next_minute();
    set(&api, &["cancelled", "late"]).await;
    api.next_minute();
    assert_eq!(waiting(&api).await, 2);
    let explained = api.get("/v1/explain/a/b/timers/late").await;
    assert!(explained.text.contains("fewer than 10000 firings"), "{}", explained.text);
    assert_eq!(delete(&api, &path("cancelled")).await.status, 204);
    let leased = api.post("/v1/queues/batch/lease", &json!({"worker": "w"})).await;
    settle(&api, &leased.body[0], "succeeded").await;
    api.log.tick();
    assert_eq!(api.get("/v1/explain/a/b/timers/late").await.body["verdict"], "fired");
}

#[tokio::test]
async fn a_batch_of_500_timers_and_60_kb_takes_one_log_entry() {
    let api = cluster().await;
    let (batch, before) = (json!({"set": many(500, 80)}), api.log.committed());
    assert!(batch.to_string().len() > 60_000);
    assert_eq!(api.post(TIMERS, &batch).await.body["created"], 500);
    assert_eq!(api.log.committed(), before + 1);
}

#[tokio::test]
async fn a_repeated_batch_does_not_set_timers_again_that_have_fired() {
    // The second batch takes several log entries.
    for bytes in [0, 60_000] {
        let api = cluster().await;
        let batch = json!({"set": many(4, bytes)}).to_string();
        api.log.faults.inject(Fault::ReplyLost, 1);
        for _ in 0..2 {
            let response = api.send("POST", TIMERS, &[("idempotency-key", "once")], &batch).await;
            assert_eq!(response.body["created"], 4, "{}", response.text);
            api.next_minute();
        }
        assert_eq!((lease_all(&api).await.len(), waiting(&api).await), (4, 0));
    }
}

#[tokio::test]
async fn a_batch_beyond_a_limit_changes_nothing() {
    let api = cluster_with(TimerLimits { cluster: 150_000, namespace: 100_000 }).await;
    assert_eq!(api.put("/v1/schedules/z/b", &task()).await.status, 201);
    assert_eq!(api.post(TIMERS, &json!({"set": many(9, 10_000)})).await.body["created"], 9);
    set(&api, &["small"]).await;
    let before = api.get(TIMERS).await.text;
    let one_more = json!({"key": "more", "delay": "1m", "payload": "x".repeat(10_000)});
    for (timers, batch, limit) in [
        (TIMERS, json!({"set": [one_more], "cancel": ["small"]}), "timers.max_namespace_size"),
        (TIMERS, json!({"set": many(12, 10_000), "cancel": ["small"]}), "timers.max_namespace_size"),
        ("/v1/schedules/z/b/timers", json!({"set": many(7, 10_000)}), "timers.max_size"),
    ] {
        let refused = api.post(timers, &batch).await;
        assert_eq!(refused.problem(), (409, "too_many_timers"), "{}", refused.text);
        assert!(refused.text.contains(limit) && refused.header("retry-after").is_empty(), "{}", refused.text);
    }
    assert_eq!(api.put(&path("more"), &one_more).await.problem(), (409, "too_many_timers"));
    assert_eq!(api.get(TIMERS).await.text, before);
    assert!(items(&api, "/v1/schedules/z/b/timers").await.is_empty());

    assert_eq!(api.put(&path("k0"), &one_more).await.status, 200, "a timer can be moved at the limit");
    assert_eq!(api.post(TIMERS, &json!({"set": [one_more], "cancel": ["k1"]})).await.status, 200);
    delete(&api, SCHEDULE).await;
    assert_eq!(api.post("/v1/schedules/z/b/timers", &json!({"set": many(7, 10_000)})).await.status, 200);
}

#[tokio::test]
async fn payloads_that_wait_for_a_worker_count_in_the_limit_of_their_namespace() {
    let api = cluster_with(TimerLimits { cluster: 500_000, namespace: 100_000 }).await;
    assert_eq!(api.post(TIMERS, &json!({"set": many(9, 10_000)})).await.body["created"], 9);
    api.advance(Span::from_secs(3_600));
    assert_eq!(api.log.view().timer_usage().count, 0);
    let (trigger, large) = (format!("{SCHEDULE}/trigger"), json!({"payload": "x".repeat(20_000)}));
    let refused = api.post(TIMERS, &json!({"set": many(2, 10_000)})).await;
    assert_eq!(refused.problem(), (409, "too_many_timers"));
    for refused in [refused, api.post(&trigger, &large).await] {
        assert!(refused.text.contains("have 87 KiB of payloads"), "{}", refused.text);
    }
    assert!(
        api.post(&trigger, &json!({})).await.status.is_success(),
        "a trigger without a payload adds no bytes"
    );

    for lease in lease_all(&api).await {
        settle(&api, &lease, "succeeded").await;
    }
    api.advance(Span::from_secs(1));
    assert!(api.post(&trigger, &large).await.status.is_success());
    assert_eq!(api.post(TIMERS, &json!({"set": many(2, 10_000)})).await.status, 200);
}

#[tokio::test]
async fn a_timer_counts_28_bytes_its_payload_and_twice_its_key() {
    let api = cluster().await;
    set(&api, &["first"]).await;
    let before = api.log.view().timer_usage().bytes;
    api.put(&path("abc"), &json!({"delay": "1m", "payload": 12_345})).await;
    assert_eq!(api.log.view().timer_usage().bytes - before, 28 + 5 + 2 * 3);
    api.next_minute();
    assert_eq!(api.log.view().timer_usage().bytes, 0);
}
