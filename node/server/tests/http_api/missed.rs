//! Tests that a run counts as missed if it was due, never started, and was not held on purpose.

use campanile_core::primitives::time::Span;
use serde_json::{Value, json};

use crate::fake_api::{Api, minutely, minutely_with};

/// Returns a cluster with a job like an imported cron job, whose worker is dead.
async fn without_worker() -> Api {
    let api = Api::leader();
    let job = minutely_with(&json!({
        "target": {"command": {"run": "true", "queue": "db"}},
        "catch_up": {"mode": "latest", "window": "1h", "in_queue": true},
    }));
    assert_eq!(api.put("/v1/schedules/a/job", &job).await.status, 201);
    api
}

/// Returns the numbers of missed and of intended runs, and the reason of the newest.
async fn summary(api: &Api) -> Value {
    let all = api.get("/v1/missed").await.body;
    assert_eq!(api.get("/v1/missed?schedule=a/job").await.body, all);
    json!([all["missed"], all["intended"], all["items"][0]["reason"]])
}

#[tokio::test]
async fn the_runs_that_a_dead_worker_loses_are_missed() {
    let api = without_worker().await;
    (0..4).for_each(|_| api.next_minute());
    assert_eq!(summary(&api).await, json!([3, 0, "no_worker"]));
    assert_eq!(api.get("/v1/missed?namespace=b").await.body["missed"], 0);
    let counted = api.get("/v1/missed?count_only=true&after=2026-12-01T00:01:00Z").await.body;
    assert_eq!(
        counted,
        json!({"missed": 2, "intended": 0, "made_up": 0, "items": [], "complete": true, "paused": 0, "pauses": []})
    );

    let waiting = api.get("/v1/firings?state=queued").await.body["items"][0]["id"].clone();
    api.post(&format!("/v1/firings/{}/cancel", waiting.as_str().unwrap()), &json!({})).await;
    assert_eq!(summary(&api).await, json!([3, 1, "cancelled"]));

    api.post(&format!("/v1/firings/{}/rerun", waiting.as_str().unwrap()), &json!({})).await;
    let items = api.get("/v1/missed").await.body["items"].clone();
    assert_eq!(json!([items[0]["rerun"], items[1]["rerun"]]), json!([true, false]));
}

#[tokio::test]
async fn a_missed_time_is_made_up_only_when_a_run_for_it_has_started() {
    let api = without_worker().await;
    api.advance(Span::from_secs(330));
    api.post("/v1/schedules/a/job/pause", &json!({})).await;
    let made_up = async || {
        let all = api.get("/v1/missed").await.body;
        assert_eq!(api.get("/v1/missed?schedule=a/job").await.body, all);
        json!([all["missed"], all["made_up"]])
    };
    let request = json!({"scheduled_at": "2026-12-01T00:02:00Z", "overlap": "allow"});
    let triggered = api.post("/v1/schedules/a/job/trigger", &request).await;
    assert!(triggered.status.is_success(), "{}", triggered.text);
    assert_eq!(made_up().await, json!([4, 0]));
    api.post("/v1/queues/db/lease", &json!({"worker": "w", "max": 9})).await;
    assert_eq!(made_up().await, json!([4, 1]));
}

#[tokio::test]
async fn an_outage_is_found_by_every_query_that_overlaps_it() {
    let api = Api::leader();
    api.put("/v1/schedules/a/job", &minutely()).await;
    api.advance(Span::from_secs(330));
    for (after, before, missed) in [(0, 1, 0), (0, 2, 4), (1, 3, 4), (2, 4, 4), (3, 5, 4), (4, 5, 0)] {
        let path = format!("/v1/missed?after=2026-12-01T00:0{after}:00Z&before=2026-12-01T00:0{before}:00Z");
        let all = api.get(&path).await.body;
        assert_eq!(json!([all["missed"], all["complete"]]), json!([missed, true]), "{path}");
        assert_eq!(api.get(&format!("{path}&schedule=a/job")).await.body, all, "{path}");
    }
}

#[tokio::test]
async fn a_search_that_cannot_read_all_holds_is_incomplete() {
    let api = Api::with_scan_limit(20);
    api.put("/v1/schedules/a/job", &minutely()).await;
    api.advance(Span::from_secs(330));
    assert_eq!(api.get("/v1/missed?schedule=a/job").await.body["complete"], true);
    for number in 0..20 {
        api.put(&format!("/v1/schedules/a/other-{number}"), &minutely()).await;
    }
    let found = api.get("/v1/missed?schedule=a/job").await.body;
    assert_eq!(json!([found["missed"], found["complete"]]), json!([4, false]));
}

#[tokio::test]
async fn a_paused_queue_misses_nothing_until_it_is_resumed() {
    let api = without_worker().await;
    api.post("/v1/queues/db/pause", &json!({})).await;
    (0..3).for_each(|_| api.next_minute());
    assert_eq!(summary(&api).await, json!([0, 2, "queue_paused"]));
    api.advance(Span::from_secs(1));
    api.post("/v1/queues/db/resume", &json!({})).await;
    api.next_minute();
    assert_eq!(summary(&api).await, json!([1, 2, "no_worker"]));
}

#[tokio::test]
async fn a_freeze_misses_nothing_even_after_it_is_deleted_but_an_outage_does() {
    let api = Api::leader();
    api.put("/v1/schedules/a/job", &minutely()).await;
    let freeze = json!({"until": "2026-12-01T00:05:00Z", "catch_up": true, "run_once": true});
    assert_eq!(api.put("/v1/freezes/upgrade", &freeze).await.status, 201);
    (0..5).for_each(|_| api.next_minute());
    assert_eq!(summary(&api).await, json!([0, 4, "frozen"]));

    assert!(api.send("DELETE", "/v1/freezes/upgrade", &[], "").await.status.is_success());
    api.advance(Span::from_secs(330));
    assert_eq!(summary(&api).await, json!([5, 4, "coalesced"]));
}
