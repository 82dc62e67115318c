//! Tests the metrics of schedules and queues with the state of a cluster that has run firings.

use campanile_core::model::attempt::AttemptResult;
use campanile_core::primitives::time::Span;
use campanile_server::metrics::{
    Format, Metrics, register_ended_firings, register_queues, register_schedules, registry,
};
use serde_json::json;

use crate::fake_api::{Api, START, minutely, minutely_with};

/// Returns the value of a series, or `None` if there is none.
fn value(api: &Api, series: &str) -> Option<f64> {
    let (machine, mut now) = (api.log.view(), registry());
    register_schedules(&machine, &mut now);
    register_ended_firings(&machine, &mut now);
    register_queues(&machine, api.log.now(), &mut now);
    let page = Metrics::new().text(&now, Format::Classic);
    page.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' ')?.parse().ok())
}

#[tokio::test]
async fn the_last_success_of_a_schedule_and_the_results_of_a_namespace_are_metrics() {
    let api = Api::leader();
    api.put("/v1/schedules/a/b", &minutely()).await;
    let last_success = "campanile_schedule_last_success_timestamp_seconds{namespace=\"a\",schedule=\"b\"}";
    let succeeded = "campanile_firings_ended_total{namespace=\"a\",state=\"succeeded\"}";
    assert_eq!((value(&api, last_success), value(&api, succeeded)), (None, Some(0.0)));
    assert_eq!(api.get("/v1/schedules/a/b").await.body["status"]["last_success_at"], json!(null));

    for result in [AttemptResult::Succeeded, AttemptResult::Failed, AttemptResult::Failed] {
        api.next_minute();
        api.log.work(result);
    }
    for (series, expected) in [
        (last_success, (START / 1_000 + 60) as f64),
        (succeeded, 1.0),
        ("campanile_firings_ended_total{namespace=\"a\",state=\"failed\"}", 2.0),
        ("campanile_schedule_consecutive_failures{namespace=\"a\",schedule=\"b\"}", 2.0),
        ("campanile_schedules_unlisted", 0.0),
    ] {
        assert_eq!(value(&api, series), Some(expected), "{series}");
    }
    let read = api.get("/v1/schedules/a/b").await;
    assert_eq!(read.body["status"]["last_success_at"], "2026-12-01T00:01:00Z", "{}", read.text);
}

#[tokio::test]
async fn a_queue_without_settings_has_its_depth_and_the_age_of_its_oldest_firing() {
    let api = Api::leader();
    let mut body = minutely();
    body["target"] = json!({"queue": {"name": "batch"}});
    api.put("/v1/schedules/a/b", &body).await;
    let queue = || {
        ["depth", "leased", "oldest_seconds"]
            .map(|name| value(&api, &format!("campanile_queue_{name}{{queue=\"batch\"}}")))
    };
    assert_eq!(queue(), [Some(0.0); 3], "a schedule uses the queue");
    api.next_minute();
    api.log.pass(Span::from_secs(30));
    assert_eq!(queue(), [Some(1.0), Some(0.0), Some(30.0)]);
    let leased = api.post("/v1/queues/batch/lease", &json!({"worker": "w"})).await;
    assert_eq!(leased.status, 200, "{}", leased.text);
    assert_eq!(queue(), [Some(0.0), Some(1.0), Some(0.0)]);
}

#[tokio::test]
async fn a_schedule_counts_as_waiting_after_a_minute_until_a_worker_leases_its_firing() {
    let api = Api::leader();
    api.put("/v1/schedules/a/queued", &minutely_with(&json!({"target": {"queue": {"name": "batch"}}}))).await;
    api.put("/v1/schedules/a/webhook", &minutely()).await;
    let waiting = || value(&api, "campanile_schedules_waiting");
    api.next_minute();
    api.log.pass(Span::from_secs(60));
    assert_eq!(waiting(), Some(0.0));
    api.log.pass(Span::from_secs(1));
    assert_eq!(waiting(), Some(1.0), "an unsent webhook does not wait for a worker");
    let leased = api.post("/v1/queues/batch/lease", &json!({"worker": "w"})).await;
    assert_eq!(leased.status, 200, "{}", leased.text);
    assert_eq!(waiting(), Some(0.0));
}
