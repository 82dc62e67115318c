//! Tests what the API says of a schedule that runs a fixed time after each run.

use campanile_api::time::Rfc3339;
use campanile_core::primitives::time::Span;
use serde_json::{Value, json};

use crate::fake_api::timers::settle;
use crate::fake_api::{Api, merged};

const PATH: &str = "/v1/schedules/a/poll";

fn poller(fields: &Value) -> Value {
    merged(json!({"specs": [{"fixed_delay": "10m"}], "target": {"queue": {"name": "batch"}}}), fields)
}

async fn lease(api: &Api) -> Vec<Value> {
    api.post("/v1/queues/batch/lease", &json!({"worker": "w", "max": 9}))
        .await
        .body
        .as_array()
        .unwrap()
        .clone()
}

#[tokio::test]
async fn the_next_time_is_known_after_the_end_and_a_late_run_starts_once() {
    let api = Api::leader();
    let created = api.put(PATH, &poller(&json!({"preset": "cron"}))).await;
    assert_eq!(
        (created.status.as_u16(), &created.body["status"]["warnings"]),
        (201, &json!([])),
        "{}",
        created.text
    );
    api.advance(Span::from_secs(1));
    let first = lease(&api).await;
    let status = api.get(PATH).await.body["status"].clone();
    assert_eq!((&status["next"], &status["next_after_run"]), (&json!([]), &json!(true)));
    let explained = api.get(&format!("/v1/explain/a/poll?at={}", Rfc3339(api.log.now()))).await.text;
    assert!(explained.contains("due 10m after the present one has ended"), "{explained}");

    settle(&api, &first[0], "failed").await;
    let end = api.log.now();
    api.next_minute();
    for (delay, seconds) in [("10m", 600), ("2m", 120)] {
        let edited =
            api.send("PATCH", PATH, &[], &json!({"specs": [{"fixed_delay": delay}]}).to_string()).await;
        assert_eq!(
            edited.body["status"]["next"],
            json!([Rfc3339(end + Span::from_secs(seconds))]),
            "{}",
            edited.text
        );
    }
    api.post(&format!("{PATH}/pause"), &json!({})).await;
    api.advance(Span::from_secs(7 * 86_400));
    api.post(&format!("{PATH}/resume"), &json!({})).await;
    api.advance(Span::from_secs(1));
    assert_eq!(lease(&api).await.len(), 1);
    assert_eq!(api.get("/v1/verify").await.body["violations"], json!([]));
}

#[tokio::test]
async fn a_run_is_stuck_when_it_lasts_far_longer_than_the_earlier_runs() {
    // The delay, the seconds of an earlier success, and the minutes after which a run is stuck.
    for (delay, earlier, minutes) in
        [("2s", Some(1), 10), ("2s", Some(590), 50), ("10m", Some(1), 10), ("2s", None, 720)]
    {
        let api = Api::leader();
        api.put(PATH, &poller(&json!({"specs": [{"fixed_delay": delay}], "deadline": "unlimited"}))).await;
        let take = async || {
            let request = json!({"worker": "w", "ttl": "1h"});
            loop {
                api.advance(Span::from_secs(1));
                if let Some(lease) = api.post("/v1/queues/batch/lease", &request).await.body.get(0) {
                    return lease.clone();
                }
            }
        };
        if let Some(seconds) = earlier {
            let lease = take().await;
            api.advance(Span::from_secs(seconds));
            settle(&api, &lease, "succeeded").await;
        }
        let heartbeat = format!("/v1/leases/{}/heartbeat", take().await["lease"].as_str().unwrap());
        for minute in 1..=minutes {
            api.advance(Span::from_secs(60));
            api.post(&heartbeat, &json!({"ttl": "1h"})).await;
            let health = api.get(PATH).await.body["status"]["health"].clone();
            assert_eq!(
                health["reason"] == "stuck",
                minute == minutes,
                "{delay} {earlier:?}, minute {minute}: {health}"
            );
        }
    }
}

#[tokio::test]
async fn what_has_no_meaning_with_a_fixed_delay_is_refused() {
    let api = Api::leader();
    for (fields, pointer) in [
        (json!({"specs": [{"fixed_delay": "1m"}, {"every": "1h"}]}), "/specs/0/fixed_delay"),
        (json!({"specs": [{"fixed_delay": "10ms"}]}), "/specs/0/fixed_delay"),
        (json!({"exclude": [{"dates": ["2027-12-25"]}]}), "/exclude"),
        (json!({"catch_up": {"mode": "none"}}), "/catch_up"),
        (json!({"retry": {"until_next": true}}), "/retry/until_next"),
        (json!({"target": {"queue": {"name": "batch", "deliver": "every_worker"}}}), "/target"),
    ] {
        assert_eq!(api.put(PATH, &poller(&fields)).await.error_pointers(), json!([pointer]));
    }
}

#[tokio::test]
async fn an_interval_can_start_now_or_at_its_start() {
    let api = Api::leader();
    let now = Rfc3339(api.log.now() - Span::from_secs(1));
    api.put(PATH, &poller(&json!({"specs": [{"at": now}, {"every": "7d", "anchor": now}]}))).await;
    api.advance(Span::from_secs(1));
    assert_eq!(lease(&api).await.len(), 1);
    let start = json!(Rfc3339(api.log.now() + Span::from_secs(61)));
    let late = api.put(PATH, &poller(&json!({"specs": [{"every": "14d"}], "start_at": start}))).await.body;
    assert_eq!((&late["specs"][0]["anchor"], &late["status"]["next"][0]), (&start, &start), "{late}");
}
