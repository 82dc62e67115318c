//! Tests workers that return after the end of their lease, and those that watch it.

use std::time::{Duration, Instant};

use campanile_core::time::Span;
use serde_json::{Value, json};

use super::{fire, get_firing, lease, queued, send, single};
use crate::http_api::fake::Api;

/// Returns a cluster with these settings, and a lease that has ended without a report.
async fn lost(api: Api, settings: Value) -> (Api, Value) {
    let mut body = queued();
    body.as_object_mut().unwrap().extend(settings.as_object().unwrap().clone());
    assert_eq!(api.put("/v1/schedules/a/b", &body).await.status, 201);
    fire(&api);
    let leased = single(&lease(&api, json!({"ttl": "10s"})).await);
    api.log.pass(Span::from_secs(15));
    api.log.tick();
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
        (json!({"concurrency_key": "db"}), false),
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
        let firing = get_firing(&api, &leased).await;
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
    assert_eq!(get_firing(&api, &leased).await["state"], "waiting");
    api.log.pass(Span::from_secs(60));
    api.log.tick();
    assert_eq!(get_firing(&api, &leased).await["state"], "timed_out");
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
    let firing = get_firing(&api, &leased).await;
    assert_eq!(firing["state"], "unknown");
    assert!(firing["reason"].as_str().unwrap().starts_with("worker w-1 stopped responding"), "{firing}");
    assert_eq!(views().await, json!([1, 0, "unknown", 1, 1]));
    assert_eq!(send(&api, &leased, "settle", json!({"outcome": "succeeded"})).await.status, 200);
    assert_eq!(views().await, json!([0, 1, "succeeded", 0, 0]));
}

#[tokio::test]
async fn format_version_4_accepts_no_result_after_the_lease() {
    let (api, leased) = lost(Api::at_version(4), json!({})).await;
    for (action, body) in [("heartbeat", json!({})), ("settle", json!({"outcome": "succeeded"}))] {
        assert_eq!(send(&api, &leased, action, body).await.problem(), (409, "lease_lost"));
    }
}

#[tokio::test]
async fn a_watch_ends_when_the_firing_is_cancelled() {
    let api = super::cluster().await;
    fire(&api);
    let leased = single(&lease(&api, json!({})).await);
    assert_eq!(api.get(&watch_path(&leased, "10ms")).await.body["stop"], false);
    let (path, started) = (watch_path(&leased, "60s"), Instant::now());
    let cancel = format!("/v1/firings/{}/cancel", leased["firing"].as_str().unwrap());
    let (watched, _) = tokio::join!(api.get(&path), async { api.post(&cancel, &json!({})).await });
    assert_eq!(watched.problem(), (409, "lease_lost"));
    assert!(watched.text.contains("the firing was cancelled") && started.elapsed() < Duration::from_secs(30));
}
