//! Tests the lanes of schedules: their past and planned firings in buckets.

use campanile_core::model::attempt::AttemptResult;
use campanile_core::primitives::time::Span;
use serde_json::{Value, json};

use crate::fake_api::{Api, minutely};
use crate::http_api::timeline::{WINDOW, twenty_minutes, twenty_minutes_of};

/// Returns bucket, state and count of each mark in a lane.
fn marks(lane: &Value) -> Vec<(u64, &str, u64)> {
    let marks = lane["marks"].as_array().unwrap().iter();
    let numbers = |mark: &Value, name: &str| mark[name].as_u64().unwrap();
    marks.map(|it| (numbers(it, "bucket"), it["state"].as_str().unwrap(), numbers(it, "count"))).collect()
}

#[tokio::test]
async fn a_lane_has_one_mark_per_bucket_and_result() {
    let api = twenty_minutes().await;
    let path = format!("/v1/lanes?schedule=b/fails&schedule=a/none&schedule=a/fine&{WINDOW}&buckets=4");
    let response = api.get(&path).await;
    let body = &response.body;
    assert_eq!((&body["bucket_ms"], &body["complete"]), (&json!(300_000), &json!(true)), "{}", response.text);
    let names: Vec<&Value> = body["lanes"].as_array().unwrap().iter().map(|lane| &lane["schedule"]).collect();
    assert_eq!(names, [&json!("b/fails"), &json!("a/fine")]);
    let fine = &body["lanes"][1];
    let expected =
        [(0, "succeeded", 5), (1, "succeeded", 3), (1, "failed", 2), (3, "skipped", 8), (3, "queued", 2)];
    assert_eq!(marks(fine), expected);
    let queued = &fine["marks"][4];
    assert_eq!(queued["lateness_ms"], 60_000);
    let newest = api.get(&format!("/v1/firings/{}", queued["firing"].as_str().unwrap())).await.body;
    assert_eq!(newest["scheduled_at"], "2026-12-01T00:20:00Z");
}

#[tokio::test]
async fn a_lane_has_future_scheduled_times() {
    let api = twenty_minutes().await;
    let window = "after=2026-12-01T00:25:00Z&before=2026-12-01T00:45:00Z&buckets=2";
    let lanes = api.get(&format!("/v1/lanes?schedule=a/fine&{window}")).await.body;
    assert_eq!(marks(&lanes["lanes"][0]), [(0, "planned", 10), (1, "planned", 10)]);
    assert_eq!(lanes["lanes"][0]["marks"][0]["firing"], Value::Null);
}

#[tokio::test]
async fn a_repeated_request_shows_what_has_changed() {
    let api = twenty_minutes().await;
    let path = format!("/v1/lanes?schedule=a/fine&{WINDOW}&buckets=1");
    let lane = async || api.get(&path).await.body["lanes"][0].clone();
    assert_eq!(
        marks(&lane().await),
        [(0, "succeeded", 8), (0, "failed", 2), (0, "skipped", 8), (0, "queued", 2)]
    );

    let attempts = api.log.begin();
    assert_eq!(marks(&lane().await)[3], (0, "running", 2));
    api.log.pass(Span::from_secs(7));
    api.log.settle(&attempts, AttemptResult::Succeeded);
    let ended = lane().await;
    assert_eq!(marks(&ended), [(0, "succeeded", 10), (0, "failed", 2), (0, "skipped", 8)]);
    assert_eq!(
        (&ended["marks"][0]["duration_ms"], &ended["marks"][1]["duration_ms"]),
        (&json!(7_000), &json!(0))
    );

    // The lateness of a rerun is not that of the schedule.
    let failed = ended["marks"][1]["firing"].as_str().unwrap();
    assert_eq!(api.post(&format!("/v1/firings/{failed}/rerun"), &json!({})).await.status, 202);
    api.log.work(AttemptResult::Succeeded);
    let again = lane().await;
    assert_eq!(marks(&again), [(0, "succeeded", 11), (0, "failed", 2), (0, "skipped", 8)]);
    assert_eq!(again["marks"][0]["lateness_ms"], 60_000);
}

#[tokio::test]
async fn incomplete_lanes_are_completed_by_repeated_requests() {
    let (whole, cut) = (twenty_minutes().await, twenty_minutes_of(Api::with_scan_limit(7)).await);
    let path = format!("/v1/lanes?schedule=a/fine&schedule=b/fails&{WINDOW}&buckets=20");
    let expected = whole.get(&path).await.body;
    assert_eq!(expected["complete"], true);
    let mut parts = 0;
    let last = loop {
        let part = cut.get(&path).await.body;
        if part["complete"] == true {
            break part;
        }
        parts += 1;
        assert!(parts < 50, "{part}");
    };
    assert!(parts > 2, "{parts}");
    assert_eq!(last, expected);
}

#[tokio::test]
async fn an_unreadable_lane_does_not_remove_the_cached_results_of_others() {
    let api = twenty_minutes().await;
    let fine = format!("/v1/lanes?schedule=a/fine&{WINDOW}");
    let expected = api.get(&fine).await.text;
    api.log.damage_ledger();
    let both = api.get(&format!("/v1/lanes?schedule=a/fine&schedule=b/fails&{WINDOW}")).await;
    assert_eq!(both.problem(), (500, "internal"));
    assert_eq!(api.get(&fine).await.text, expected);
}

#[tokio::test]
async fn a_lane_shows_the_pauses_in_its_time_range() {
    let api = Api::leader();
    api.put("/v1/schedules/a/b", &minutely()).await;
    for (minutes, action) in [(5, "pause"), (1, "pause"), (2, "resume"), (4, "pause")] {
        api.log.pass(Span::from_secs(minutes * 60));
        assert_eq!(api.post(&format!("/v1/schedules/a/b/{action}"), &json!({})).await.status, 200);
    }
    let paused = async |after: &str, before: &str| {
        let path = format!("/v1/lanes?schedule=a/b&after=2026-12-01T{after}Z&before=2026-12-01T{before}Z");
        api.get(&path).await.body["lanes"][0]["paused"].clone()
    };
    let at = |time: &str| format!("2026-12-01T{time}Z");
    let first = json!({"from": at("00:05:00"), "to": at("00:08:00")});
    let second = json!({"from": at("00:12:00"), "to": null});
    assert_eq!(paused("00:00:00", "00:30:00").await, json!([first, second]));
    assert_eq!(paused("00:07:00", "00:10:00").await, json!([{"from": at("00:07:00"), "to": at("00:08:00")}]));
    assert_eq!(paused("00:09:00", "00:11:00").await, json!([]));
}

#[tokio::test]
async fn lanes_need_1_to_100_schedules() {
    let api = Api::leader();
    let many = vec!["schedule=a/b"; 101].join("&");
    for bad in ["", "buckets=4", "schedule=a/b&buckets=501", "schedule=a/b/c", &many] {
        assert_eq!(api.get(&format!("/v1/lanes?{bad}")).await.problem(), (400, "bad_request"), "{bad}");
    }
    assert_eq!(api.get(&format!("/v1/lanes?{}", &many[13..])).await.body["lanes"], json!([]));
}
