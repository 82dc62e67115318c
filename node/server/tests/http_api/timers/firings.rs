//! Tests the firings of timers: changes of their schedule, overlaps, dead letters, `explain` and `verify`.

use campanile_core::primitives::time::Span;
use serde_json::{Value, json};

use super::{SCHEDULE, TIMERS, cluster, column, delete, items, lease_all, path, set, settle, task, waiting};
use crate::fake_api::Api;

async fn patch(api: &Api, change: Value) {
    let patched = api.send("PATCH", SCHEDULE, &[], &change.to_string()).await;
    assert_eq!(patched.status, 200, "{}", patched.text);
}

async fn explain(api: &Api, key: &str) -> Value {
    api.get(&format!("/v1/explain/a/b/timers/{}", super::encoded(key))).await.body
}

async fn rerun(api: &Api, firing: &Value) -> crate::fake_api::Response {
    api.post(&format!("/v1/firings/{}/rerun", firing.as_str().unwrap()), &json!({})).await
}

#[tokio::test]
async fn a_timer_fires_once_however_late_with_the_current_definition() {
    let api = cluster().await;
    set(&api, &["plain"]).await;
    api.put(&path("own"), &json!({"delay": "2m", "payload": {"n": 1}})).await;
    api.advance(Span::from_secs(59));
    assert!(lease_all(&api).await.is_empty());
    let target = json!({"queue": {"handler": "renamed"}});
    patch(&api, json!({"payload": "edited", "target": target, "catch_up": {"mode": "none"}, "jitter": "1h"}))
        .await;
    api.advance(Span::from_secs(30 * 86_400));
    let leases = lease_all(&api).await;
    for (field, expected) in [
        ("timer", json!(["plain", "own"])),
        ("payload", json!(["edited", {"n": 1}])),
        ("scheduled_at", json!(["2026-12-01T00:01:00Z", "2026-12-01T00:02:00Z"])),
        ("kind", json!(["timer", "timer"])),
        ("handler", json!(["renamed", "renamed"])),
        ("run", json!([0, 0])),
    ] {
        assert_eq!(column(&leases, field), expected, "{field}");
    }
    for lease in &leases {
        settle(&api, lease, "succeeded").await;
    }
    api.advance(Span::from_secs(86_400));
    let mut firings = items(&api, &format!("{SCHEDULE}/firings")).await;
    firings.reverse();
    for listed in [firings, items(&api, "/v1/ledger?type=fired").await] {
        assert_eq!(column(&listed, "timer"), json!(["plain", "own"]));
        assert_eq!(column(&listed, "kind"), json!(["timer", "timer"]));
    }
}

#[tokio::test]
async fn no_overlap_rule_drops_a_timer() {
    for (overlap, expected) in [
        ("allow", json!([["a", "b", "c"]])),
        ("skip", json!([["a"], ["b"], ["c"]])),
        ("queue_one", json!([["a"], ["b"], ["c"]])),
        ("queue_all", json!([["a"], ["b"], ["c"]])),
        ("replace", json!([["c"]])),
        ("terminate", json!([["c"]])),
    ] {
        let api = cluster().await;
        patch(&api, json!({ "overlap": overlap })).await;
        for key in ["a", "b", "c"] {
            set(&api, &[key]).await;
            api.advance(Span::from_secs(1));
        }
        let mut rounds = Vec::new();
        for _ in 0..4 {
            api.next_minute();
            let leases = lease_all(&api).await;
            for lease in &leases {
                settle(&api, lease, "succeeded").await;
            }
            rounds.extend((!leases.is_empty()).then(|| column(&leases, "timer")));
        }
        assert_eq!(Value::from(rounds), expected, "{overlap}");
        let firings = items(&api, &format!("{SCHEDULE}/firings")).await;
        assert_eq!(column(&firings, "timer"), json!(["c", "b", "a"]), "{overlap}");
    }
}

#[tokio::test]
async fn timers_wait_during_a_pause_and_end_with_their_schedule() {
    let api = cluster().await;
    set(&api, &["before"]).await;
    api.post(&format!("{SCHEDULE}/pause"), &json!({})).await;
    set(&api, &["during"]).await;
    api.advance(Span::from_secs(3_600));
    assert_eq!((lease_all(&api).await.len(), waiting(&api).await), (0, 2));
    assert!(
        explain(&api, "during").await["text"].as_str().unwrap().contains("before the schedule is resumed")
    );
    api.post(&format!("{SCHEDULE}/resume"), &json!({})).await;
    api.log.tick();
    assert_eq!(lease_all(&api).await.len(), 2);

    set(&api, &["never"]).await;
    assert_eq!(delete(&api, SCHEDULE).await.status, 204);
    assert!(explain(&api, "never").await["text"].as_str().unwrap().contains("The schedule was deleted"));
    assert_eq!(explain(&api, "before").await["verdict"], "fired");
    api.put(SCHEDULE, &task()).await;
    assert!(items(&api, TIMERS).await.is_empty());
    api.advance(Span::from_secs(3_600));
    assert_eq!(items(&api, "/v1/ledger?type=fired").await.len(), 2);
}

#[tokio::test]
async fn apply_prunes_a_schedule_only_after_its_last_timer() {
    let api = cluster().await;
    patch(&api, json!({"labels": {"app": "x"}})).await;
    set(&api, &["k"]).await;
    let apply = async |dry_run: bool| {
        api.post("/v1/apply", &json!({"schedules": [], "prune_label": {"app": "x"}, "dry_run": dry_run}))
            .await
            .body
    };
    for dry_run in [true, false] {
        let applied = apply(dry_run).await;
        assert_eq!(
            (&applied["pruned"], &applied["warnings"][0]["code"]),
            (&json!([]), &json!("has_timers")),
            "{applied}"
        );
    }
    assert_eq!(delete(&api, &path("k")).await.status, 204);
    assert_eq!(apply(false).await["pruned"], json!(["a/b"]));
}

#[tokio::test]
async fn a_rerun_keeps_key_and_payload_among_the_timers_of_one_millisecond() {
    let api = cluster().await;
    let timers = ["a", "b", "c"].map(|key| json!({"key": key, "delay": "1m", "payload": {"of": key}}));
    api.post(TIMERS, &json!({ "set": timers })).await;
    api.next_minute();
    for lease in lease_all(&api).await {
        settle(&api, &lease, "failed").await;
    }
    let letters = items(&api, "/v1/dead_letters").await;
    assert_eq!(letters.len(), 3);
    for letter in &letters {
        assert_eq!(
            (&letter["kind"], &letter["payload"]["of"]),
            (&json!("timer"), &letter["timer"]),
            "{letter}"
        );
    }

    let of_b = letters.iter().find(|letter| letter["timer"] == "b").unwrap();
    let again = rerun(&api, &of_b["firing"]).await;
    assert_eq!((again.status.as_u16(), &again.body["timer"]), (202, &json!("b")), "{}", again.text);
    assert_eq!(items(&api, "/v1/dead_letters").await.len(), 2);
    let leases = lease_all(&api).await;
    assert_eq!((column(&leases, "payload"), column(&leases, "run")), (json!([{"of": "b"}]), json!([1])));
    settle(&api, &leases[0], "failed").await;

    let all = api.post("/v1/dead_letters/rerun", &json!({"all": true})).await;
    assert_eq!(all.body["rerun"].as_array().map(Vec::len), Some(3), "{}", all.text);
    let mut leases = lease_all(&api).await;
    leases.sort_by_key(|lease| lease["timer"].to_string());
    assert_eq!(column(&leases, "timer"), json!(["a", "b", "c"]));
    assert_eq!(column(&leases, "payload"), json!([{"of": "a"}, {"of": "b"}, {"of": "c"}]));
    assert_eq!(column(&leases, "run"), json!([1, 2, 1]));
    assert!(items(&api, "/v1/dead_letters").await.is_empty());
    assert_eq!(column(explain(&api, "b").await["firings"].as_array().unwrap(), "run"), json!([2, 1, 0]));
    assert_eq!(api.get("/v1/verify").await.body["clean"], true);
}

#[tokio::test]
async fn a_timer_runs_again_at_most_127_times_and_for_as_long_as_it_is_a_dead_letter() {
    let api = cluster().await;
    set(&api, &["a", "b"]).await;
    api.next_minute();
    let leases = lease_all(&api).await;
    for lease in &leases {
        settle(&api, lease, "failed").await;
    }
    for run in 1..=127 {
        let again = rerun(&api, &leases[0]["firing"]).await;
        assert_eq!(again.body["run"], run, "{}", again.text);
    }
    let refused = rerun(&api, &leases[0]["firing"]).await;
    assert!(refused.status.is_client_error(), "{}", refused.text);
    api.log.checkpoint_and_truncate();
    let letters = items(&api, "/v1/dead_letters").await;
    assert_eq!(column(&letters, "timer"), json!([leases[1]["timer"]]));
    let again = rerun(&api, &leases[1]["firing"]).await;
    assert_eq!(
        (&again.body["run"], &again.body["timer"]),
        (&json!(1), &leases[1]["timer"]),
        "{}",
        again.text
    );
    // The dead letter returns, and a receiver must not take the next re-run for a duplicate.
    api.post(&format!("/v1/firings/{}/cancel", again.body["id"].as_str().unwrap()), &json!({})).await;
    let third = rerun(&api, &leases[1]["firing"]).await;
    assert_eq!(third.body["run"], 2, "{}", third.text);
}

#[tokio::test]
async fn explain_says_what_happened_last_to_a_key() {
    let api = cluster().await;
    let key = "order/ü 42";
    let state = async || {
        let explained = explain(&api, key).await;
        assert!(explained["text"].as_str().unwrap().contains(key), "{explained}");
        json!([
            explained["verdict"],
            explained["timer"]["at"],
            explained["firings"].as_array().unwrap().len()
        ])
    };
    set(&api, &["other"]).await;
    assert_eq!(state().await, json!(["unknown", null, 0]));
    set(&api, &[key]).await;
    assert_eq!(state().await, json!(["waiting", "2026-12-01T00:01:00Z", 0]));
    delete(&api, &path(key)).await;
    assert_eq!(state().await, json!(["cancelled", null, 0]));
    set(&api, &[key]).await;
    api.next_minute();
    assert_eq!(state().await, json!(["fired", null, 1]));
    set(&api, &[key]).await;
    assert_eq!(state().await, json!(["waiting", "2026-12-01T00:02:00Z", 1]));
    delete(&api, &path(key)).await;
    assert_eq!(state().await, json!(["cancelled", null, 1]));
}

#[tokio::test]
async fn verify_counts_timers_also_after_retention() {
    let api = cluster().await;
    let counts = async || {
        let report = api.get("/v1/verify").await.body;
        assert_eq!(report["clean"], true, "{report}");
        json!([report["timers_fired"], report["timers_waiting"]])
    };
    assert_eq!(counts().await, json!([null, null]));
    set(&api, &["a", "b", "moved", "cancelled"]).await;
    api.put(&path("moved"), &json!({"delay": "1h"})).await;
    delete(&api, &path("cancelled")).await;
    api.next_minute();
    assert_eq!(counts().await, json!([2, 1]));
    api.log.checkpoint_and_truncate();
    api.advance(Span::from_secs(3_600));
    assert_eq!(counts().await, json!([1, null]));
}
