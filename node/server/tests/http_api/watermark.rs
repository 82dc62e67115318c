//! Tests the watermark over HTTP: setting it back runs times again, setting it ahead skips them, and a dry run counts
//! them.

use campanile_core::primitives::time::Span;
use serde_json::{Value, json};

use crate::fake_api::Api;

const MARK: &str = "/v1/schedules/a/b/watermark";

#[tokio::test(start_paused = true)]
async fn moving_the_watermark_back_runs_past_times_again_with_a_backfill() {
    let api = Api::with_firings(3).await;
    let _leader = api.lead_backfills();
    let to = json!({"to": "2026-12-01T00:01:00Z", "dry_run": true});
    let counted = api.post(MARK, &to).await;
    assert_eq!(
        counted.body,
        json!({"schedule": "a/b", "to": "2026-12-01T00:01:00Z", "watermark": "2026-12-01T00:03:00Z", "direction": "back",
            "dry_run": true, "fires": 2, "skips": 0, "backfill": null}),
    );
    let done = api.post(MARK, &json!({"to": "2026-12-01T00:01:00Z"})).await;
    assert_eq!((done.status.as_u16(), &done.body["direction"]), (200, &json!("back")), "{}", done.text);
    assert_eq!(
        (&done.body["fires"], &done.body["watermark"]),
        (&Value::Null, &json!("2026-12-01T00:03:00Z"))
    );
    let path = format!("/v1/backfills/{}", done.body["backfill"]["id"].as_str().unwrap());
    let ended = api.until(&path, |backfill| backfill["state"] == "completed").await;
    assert_eq!((&ended["fired"], &ended["refire"]), (&json!(2), &json!(true)));
    let firings = api.get("/v1/schedules/a/b/firings").await.body;
    let runs: Vec<_> = firings["items"]
        .as_array()
        .unwrap()
        .iter()
        .map(|firing| (firing["scheduled_at"].as_str().unwrap(), firing["run"].as_u64().unwrap()))
        .collect();
    let minute = |n: u32| format!("2026-12-01T00:0{n}:00Z");
    let (one, two, three) = (minute(1), minute(2), minute(3));
    assert_eq!(runs, [(&*three, 1), (&*three, 0), (&*two, 1), (&*two, 0), (&*one, 0)]);
}

#[tokio::test]
async fn moving_the_watermark_forward_runs_due_times_and_skips_future_ones() {
    let api = Api::with_firings(3).await;
    api.log.pass(Span::from_secs(61));
    let to = "2026-12-01T00:10:30Z";
    let counted = api.post(MARK, &json!({"to": to, "dry_run": true})).await.body;
    assert_eq!(
        (&counted["direction"], &counted["fires"], &counted["skips"], &counted["watermark"]),
        (&json!("ahead"), &json!(1), &json!(6), &json!("2026-12-01T00:03:00Z"))
    );
    let done = api.post(MARK, &json!({"to": to})).await;
    assert_eq!(
        (&done.body["watermark"], &done.body["backfill"]),
        (&json!(to), &Value::Null),
        "{}",
        done.text
    );
    let shown = api.get("/v1/schedules/a/b").await.body;
    assert_eq!(shown["status"]["next"][0], "2026-12-01T00:11:00Z");
    let firings = api.get("/v1/schedules/a/b/firings?limit=2").await.body;
    let skip = &firings["items"][0];
    assert_eq!(
        (&skip["state"], &skip["reason"], &skip["skipped"]["count"]),
        (&json!("skipped"), &json!("superseded"), &json!(6))
    );
    assert_eq!(firings["items"][1]["scheduled_at"], "2026-12-01T00:04:00Z");
}

#[tokio::test]
async fn an_invalid_watermark_is_rejected_with_its_reason() {
    let api = Api::with_firings(3).await;
    api.log.pass(Span::from_secs(30));
    for (to, status, code, text) in [
        ("2026-12-01T00:03:00Z", 409, "conflict", "already has this value"),
        ("2026-12-01T00:03:10Z", 422, "invalid_schedule", "/to"),
        ("tomorrow", 422, "invalid_schedule", "/to"),
    ] {
        for dry_run in [false, true] {
            let response = api.post(MARK, &json!({"to": to, "dry_run": dry_run})).await;
            assert_eq!(response.problem(), (status, code), "{to}: {}", response.text);
            assert!(response.text.contains(text), "{}", response.text);
        }
    }
    assert_eq!(api.post(MARK, &json!({})).await.problem(), (422, "invalid_schedule"));
    let absent = "/v1/schedules/a/absent/watermark";
    assert_eq!(api.post(absent, &json!({"to": "2026-12-01T00:01:00Z"})).await.problem(), (404, "not_found"));
    api.post("/v1/schedules/a/b/pause", &json!({})).await;
    let paused = api.post(MARK, &json!({"to": "2026-12-01T01:00:00Z"})).await;
    assert_eq!(paused.problem(), (409, "conflict"), "{}", paused.text);
}
