//! Tests how a worker finds and gives back the leases that have not reached it, and what protects one without a session.

use std::time::Duration;

use campanile_core::primitives::time::Span;
use serde_json::{Value, json};

use crate::fake_api::{Api, Response, merged, minutely_with};

/// Returns a cluster in which one `at_most_once` firing waits in the queue `q`.
async fn with_firing(api: Api, fields: &Value) -> Api {
    put(&api, fields).await;
    api.next_minute();
    api
}

async fn put(api: &Api, fields: &Value) {
    let body = json!({"target": {"queue": {"name": "q"}}, "delivery": "at_most_once", "deadline": "1h"});
    assert_eq!(api.put("/v1/schedules/a/b", &minutely_with(&merged(body, fields))).await.status, 201);
}

async fn ask(api: &Api, headers: &[(&str, &str)], wait: &str) -> Response {
    let body = json!({"worker": "w", "ttl": "10s", "wait": wait});
    api.send("POST", "/v1/queues/q/lease", headers, &body.to_string()).await
}

async fn lease(api: &Api, session: &str) -> Value {
    ask(api, &[("campanile-session", session)], "0s").await.body[0].clone()
}

async fn listed(api: &Api, session: &str) -> Value {
    api.get(&format!("/v1/queues/q/sessions/{session}")).await.body["leases"].clone()
}

async fn send(api: &Api, lease: &Value, action: &str, headers: &[(&str, &str)]) -> Response {
    let path = format!("/v1/leases/{}/{action}", lease["lease"].as_str().unwrap());
    api.send("POST", &path, headers, "{}").await
}

#[tokio::test]
async fn a_requeued_lease_leaves_its_session_and_frees_an_exclusive_job_at_once() {
    let api = with_firing(Api::leader(), &json!({"overlap": "skip"})).await;
    let lost = lease(&api, "one").await;
    assert_eq!(listed(&api, "one").await, json!([{"lease": lost["lease"]}]));
    assert_eq!(listed(&api, "two").await, json!([]));
    for _ in 0..2 {
        let requeued = send(&api, &lost, "requeue", &[]).await;
        assert_eq!(requeued.status, 200, "{}", requeued.text);
    }
    assert_eq!(listed(&api, "one").await, json!([]));
    api.advance(Span::from_secs(7));
    let again = lease(&api, "two").await;
    assert_eq!(api.firing_of(&again).await["start_delay_ms"], 7_000);
    assert_eq!(again["firing"], lost["firing"]);
    assert_eq!(api.firing_of(&again).await["attempts"][0]["outcome"], "not_sent");
    assert_eq!(send(&api, &lost, "heartbeat", &[]).await.problem(), (409, "lease_lost"));
}

#[tokio::test]
async fn a_firing_whose_lease_has_expired_unstarted_runs_again_once_unless_its_schedule_is_paused() {
    for is_paused in [false, true] {
        let api = with_firing(Api::leader(), &json!({})).await;
        let lost = lease(&api, "one").await;
        api.advance(Span::from_secs(11));
        assert_eq!(api.firing_of(&lost).await["state"], "unknown");
        let starting = send(&api, &lost, "heartbeat", &[("prefer", "starting")]).await;
        assert_eq!(starting.problem(), (409, "lease_lost"));
        if is_paused {
            assert_eq!(api.post("/v1/schedules/a/b/pause", &json!({})).await.status, 200);
        }
        for _ in 0..2 {
            send(&api, &lost, "requeue", &[]).await;
        }
        let record = api.firing_of(&lost).await;
        assert_eq!(
            (&record["state"], &record["attempts"][0]["outcome"]),
            (&json!("failed"), &json!("not_sent"))
        );
        assert_eq!(listed(&api, "one").await, json!([]));
        let at = lost["scheduled_at"].as_str().unwrap();
        let explained = api.get(&format!("/v1/explain/a/b?at={at}")).await.text;
        assert!(
            explained.contains("A lease did not reach worker w") && !explained.contains(" ran "),
            "{explained}"
        );
        let firing = lost["firing"].as_str().unwrap();
        if !is_paused {
            let rerun = api.post(&format!("/v1/firings/{firing}/rerun"), &json!({})).await;
            let discard = api.send("DELETE", &format!("/v1/dead_letters/{firing}"), &[], "").await;
            for refused in [rerun, discard] {
                assert!(
                    refused.status == 409 && refused.text.contains("already been re-run"),
                    "{}",
                    refused.text
                );
            }
        }
        let expected = if is_paused { &Value::Null } else { &lost["scheduled_at"] };
        assert_eq!(&lease(&api, "one").await["scheduled_at"], expected);
        assert_eq!(lease(&api, "one").await, Value::Null);
    }
}

#[tokio::test]
async fn a_response_confirms_a_session() {
    let api = with_firing(Api::leader(), &json!({})).await;
    let response = ask(&api, &[("campanile-session", "one")], "0s").await;
    assert_eq!(response.header("campanile-session"), "true");
    let requeued = send(&api, &response.body[0], "requeue", &[]).await;
    assert_eq!(requeued.status, 200, "{}", requeued.text);
}

#[tokio::test(start_paused = true)]
async fn a_late_try_gets_nothing_after_a_worker_without_a_session_was_told_to_ask_again() {
    let api = Api::leader();
    put(&api, &json!({})).await;
    let first = [("prefer", "ask-again"), ("idempotency-key", "first")];
    let due = async {
        tokio::time::sleep(Duration::from_secs(1)).await;
        api.next_minute();
    };
    let (told, ()) = tokio::join!(ask(&api, &first, "20s"), due);
    assert_eq!(told.header("preference-applied"), "ask-again");
    assert_eq!(ask(&api, &first, "20s").await.body, json!([]));
    let second = ask(&api, &[("prefer", "ask-again"), ("idempotency-key", "second")], "0s").await;
    assert_eq!(second.body[0]["attempt"], 1);
}
