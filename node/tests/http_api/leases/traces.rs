//! Tests that attempts continue the trace of the request that has caused their firing.

use campanile_core::time::Span;
use serde_json::{Value, json};

use super::{cluster, fire, lease, send, single, with_schedule};
use crate::http_api::fake::Api;

const SAMPLED: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
const NOT_SAMPLED: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-00";
const TIMERS: &str = "/v1/schedules/a/b/timers";

/// Sends a request with a `traceparent`, and returns the leases of the firings that it causes.
async fn leases_after(api: &Api, (method, path, body): (&str, &str, Value), traceparent: &str) -> Vec<Value> {
    api.log.pass(Span::from_secs(1));
    let response = api.send(method, path, &[("traceparent", traceparent)], &body.to_string()).await;
    assert!(response.status.is_success(), "{}", response.text);
    api.log.pass(Span::from_secs(2));
    api.log.tick();
    lease(api, json!({"max": 10})).await.body.as_array().unwrap().clone()
}

fn requests() -> [(&'static str, &'static str, Value); 4] {
    [
        ("POST", "/v1/schedules/a/b/trigger", json!({})),
        ("POST", "/v1/schedules/a/b/trigger", json!({"scheduled_at": "2026-12-01T00:00:00.500Z"})),
        ("PUT", "/v1/schedules/a/b/timers/one", json!({"delay": "1s", "payload": "text"})),
        ("POST", TIMERS, json!({"set": [{"key": "two", "delay": "1s"}]})),
    ]
}

fn assert_generated(leased: &Value) {
    let traceparent = leased["traceparent"].as_str().unwrap();
    assert!(traceparent.len() == 55 && traceparent.ends_with("-00"), "sampling is forced: {traceparent}");
    assert_eq!(leased.get("inherits_trace"), None);
}

#[tokio::test]
async fn triggers_and_timers_pass_their_context_on_through_any_node() {
    let leader = cluster().await;
    let follower = Api::follower_of(&leader);
    for (api, traceparent) in [(&leader, SAMPLED), (&follower, NOT_SAMPLED)] {
        for request in requests() {
            let [leased] = &leases_after(api, request, traceparent).await[..] else { panic!("one firing") };
            assert_eq!(
                (&leased["traceparent"], &leased["inherits_trace"]),
                (&json!(traceparent), &json!(true))
            );
            assert_eq!(send(api, leased, "settle", json!({"outcome": "succeeded"})).await.status, 200);
        }
    }
}

#[tokio::test]
async fn each_timer_of_a_batch_can_have_its_own_trace_and_keeps_its_payload() {
    let api = cluster().await;
    let set = json!([
        {"key": "a", "delay": "1s", "payload": 1, "traceparent": NOT_SAMPLED},
        {"key": "b", "delay": "1s", "payload": 2},
    ]);
    let leases = leases_after(&api, ("POST", TIMERS, json!({ "set": set })), SAMPLED).await;
    let found: Value =
        leases.iter().map(|it| json!([it["timer"], it["payload"], it["traceparent"]])).collect();
    assert_eq!(found, json!([["a", 1, NOT_SAMPLED], ["b", 2, SAMPLED]]));
}

#[tokio::test]
async fn an_invalid_context_or_an_older_format_fails_no_request() {
    for (api, traceparent) in [(cluster().await, "00-no"), (with_schedule(Api::at_version(6)).await, SAMPLED)]
    {
        for request in requests() {
            assert_generated(&leases_after(&api, request, traceparent).await[0]);
        }
    }
}

#[tokio::test]
async fn a_scheduled_firing_is_not_sampled() {
    let api = cluster().await;
    fire(&api);
    assert_generated(&single(&lease(&api, json!({})).await));
}
