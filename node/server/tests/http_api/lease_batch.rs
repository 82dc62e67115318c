//! Tests requests that settle many leases and take new ones, and workers that name their handlers.

use campanile_core::primitives::time::Span;
use serde_json::{Value, json};

use crate::fake_api::timers::{SCHEDULE, column, items, lease_all, set};
use crate::fake_api::{Api, minutely};
use crate::http_api::access::authenticator;
use crate::http_api::timers::{cluster, task};

const SETTLE: &str = "/v1/queues/batch/settle";

/// Returns a cluster in which the firings of these timers are leased, and the leases.
async fn leased(keys: &[&str]) -> (Api, Vec<Value>) {
    let api = cluster().await;
    set(&api, keys).await;
    api.next_minute();
    let leases = lease_all(&api).await;
    assert_eq!(leases.len(), keys.len());
    (api, leases)
}

fn report(lease: &Value, outcome: &str) -> Value {
    json!({"lease": lease["lease"], "outcome": outcome})
}

fn list(value: &Value) -> &[Value] {
    value.as_array().unwrap_or_else(|| panic!("not a list: {value}"))
}

#[tokio::test]
async fn one_log_entry_settles_many_leases_and_takes_new_ones() {
    let api = cluster().await;
    api.send("PATCH", SCHEDULE, &[], r#"{"retry": {"max_attempts": 2}}"#).await;
    set(&api, &["a", "b", "c"]).await;
    api.next_minute();
    let leases = lease_all(&api).await;
    api.put(&format!("{SCHEDULE}/timers/g"), &json!({"delay": "0s"})).await;
    api.put(&format!("{SCHEDULE}/timers/h"), &json!({"delay": "0s"})).await;
    api.advance(Span::from_secs(1));
    let mut reports =
        [report(&leases[0], "succeeded"), report(&leases[1], "failed"), report(&leases[2], "retry")];
    (reports[0]["output"], reports[1]["error"], reports[2]["retry_after"]) =
        ("sent".into(), "no".into(), "1h".into());
    let before = api.log.committed();
    let done = api.post(SETTLE, &json!({"reports": reports, "lease": {"worker": "w", "max": 1}})).await.body;
    assert_eq!(api.log.committed(), before + 1);
    let settled = list(&done["settled"]);
    assert_eq!(column(settled, "firing"), column(&leases, "firing"));
    assert_eq!(column(settled, "state"), json!(["succeeded", "failed", "waiting"]));
    assert_eq!(column(settled, "retry_at"), json!([null, null, "2026-12-01T01:01:01Z"]));
    assert_eq!((&done["lost"], column(list(&done["leases"]), "timer")), (&json!([]), json!(["g"])));
    assert_eq!(api.firing_of(&leases[0]).await["attempts"][0]["output"], "sent");
    assert_eq!(api.firing_of(&leases[1]).await["attempts"][0]["error"], "no");

    let only_reports = json!({"reports": [report(&done["leases"][0], "succeeded")]});
    let done = Api::follower_of(&api).post(SETTLE, &only_reports).await.body;
    assert_eq!((list(&done["settled"]).len(), &done["leases"]), (1, &json!([])));
}

#[tokio::test]
async fn a_lost_lease_does_not_fail_the_other_reports() {
    let (api, leases) = leased(&["a", "b", "c"]).await;
    api.post(&format!("/v1/firings/{}/cancel", leases[1]["firing"].as_str().unwrap()), &json!({})).await;
    let mut reports: Vec<Value> = leases.iter().map(|lease| report(lease, "succeeded")).collect();
    let unknown = json!({"lease": leases[0]["lease"].as_str().unwrap().to_owned() + "9"});
    reports.insert(0, report(&unknown, "failed"));
    let done = api.post(SETTLE, &json!({ "reports": reports })).await.body;
    assert_eq!(column(list(&done["settled"]), "firing"), json!([leases[0]["firing"], leases[2]["firing"]]));
    assert_eq!(column(list(&done["lost"]), "lease"), json!([unknown["lease"], leases[1]["lease"]]));
    assert!(done["lost"][1]["detail"].as_str().unwrap().contains("cancelled"), "{done}");
    assert_eq!(api.firing_of(&leases[1]).await["state"], "cancelled");
}

#[tokio::test]
async fn a_repeated_request_gets_the_same_results_and_leases() {
    let (api, leases) = leased(&["a"]).await;
    for key in ["b", "c"] {
        api.put(&format!("{SCHEDULE}/timers/{key}"), &json!({"delay": "0s"})).await;
    }
    api.advance(Span::from_secs(1));
    let body =
        json!({"reports": [report(&leases[0], "succeeded")], "lease": {"worker": "w", "max": 1}}).to_string();
    let first = api.send("POST", SETTLE, &[("idempotency-key", "k")], &body).await.body;
    let again = Api::follower_of(&api).send("POST", SETTLE, &[("idempotency-key", "k")], &body).await.body;
    assert_eq!((list(&first["settled"]).len(), list(&first["leases"]).len()), (1, 1));
    assert_eq!(again, first);
    assert_eq!(lease_all(&api).await.len(), 1);
}

#[tokio::test]
async fn a_request_has_at_most_100_reports_and_1_mib() {
    let keys: Vec<String> = (0..100).map(|n| n.to_string()).collect();
    let (api, leases) = leased(&keys.iter().map(String::as_str).collect::<Vec<_>>()).await;
    let with_output = |bytes: usize| -> Vec<Value> {
        let one = |lease: &Value| json!({"lease": lease["lease"], "outcome": "succeeded", "output": "x".repeat(bytes)});
        leases.iter().map(one).collect()
    };
    let valid = report(&leases[0], "succeeded");
    for (body, pointer) in [
        (json!({"reports": vec![&valid; 101]}), "/reports"),
        (json!({"reports": [valid, {"lease": "frg_1", "outcome": "failed"}]}), "/reports/1/lease"),
        (json!({"reports": [valid, report(&leases[1], "done")]}), "/reports/1/outcome"),
        (json!({"reports": [valid], "lease": {"worker": "w", "wait": "1s"}}), "/lease/wait"),
        (json!({"reports": [valid], "lease": {"max": 1}}), "/lease/worker"),
    ] {
        let refused = api.post(SETTLE, &body).await;
        assert_eq!(
            (refused.problem().0, &refused.body["errors"][0]["pointer"]),
            (422, &json!(pointer)),
            "{}",
            refused.text
        );
    }
    let refused = api.post(SETTLE, &json!({"reports": with_output(11_000)})).await;
    assert_eq!(refused.problem(), (413, "payload_too_large"));
    assert_eq!(items(&api, "/v1/firings?state=running").await.len(), 100);

    // These reports take several log entries.
    let done = api.post(SETTLE, &json!({"reports": with_output(10_000)})).await;
    assert_eq!(column(list(&done.body["settled"]), "firing"), column(&leases, "firing"));
    assert_eq!(items(&api, "/v1/firings?state=succeeded").await.len(), 100);
}

#[tokio::test]
async fn a_worker_gets_only_the_handlers_and_schedules_that_it_names() {
    for route in ["lease", "settle"] {
        let api = Api::leader();
        for (name, handler) in [
            ("a/one", Some("remind")),
            ("b/two", Some("remind")),
            ("a/report", Some("report")),
            ("a/remind", None),
            ("a/plain", None),
        ] {
            let mut body = minutely();
            body["target"] = json!({"queue": {"name": "batch", "handler": handler}});
            assert_eq!(api.put(&format!("/v1/schedules/{name}"), &body).await.status, 201);
        }
        api.next_minute();
        for (query, expected) in [
            ("?handler=unknown&handler=a/report&handler=plain", json!([])),
            (
                "?handler=remind&handler=a/plain",
                json!([["a/one", "remind"], ["a/plain", null], ["b/two", "remind"]]),
            ),
            ("", json!([["a/remind", null], ["a/report", "report"]])),
        ] {
            let order = json!({"worker": "w", "max": 9});
            let body = if route == "lease" { order } else { json!({ "lease": order }) };
            let response = api.post(&format!("/v1/queues/batch/{route}{query}"), &body).await.body;
            let leases = list(response.get("leases").unwrap_or(&response));
            let mut got: Vec<Value> =
                leases.iter().map(|lease| json!([lease["schedule"], lease["handler"]])).collect();
            got.sort_by_key(Value::to_string);
            assert_eq!(Value::from(got), expected, "{route}{query}");
        }
    }
}

#[tokio::test]
async fn handlers_are_names_and_at_most_100_in_a_query() {
    let api = Api::leader();
    let with_handler = |handler: &str| {
        let mut body = task();
        body["target"]["queue"]["handler"] = handler.into();
        body
    };
    for handler in ["", "a/b", "two words", "größe", &"x".repeat(201)] {
        let refused = api.put(SCHEDULE, &with_handler(handler)).await;
        assert_eq!(
            refused.body["errors"][0]["pointer"], "/target/queue/handler",
            "{handler}: {}",
            refused.text
        );
    }
    assert_eq!(api.put(SCHEDULE, &with_handler("h0")).await.status, 201);

    let named = |count: usize| (0..count).map(|n| format!("handler=h{n}")).collect::<Vec<_>>().join("&");
    for (query, status) in
        [(named(100), 200), (named(101), 400), ("handler=".into(), 400), ("handler=a/b/c".into(), 400)]
    {
        let response = api.post(&format!("/v1/queues/batch/lease?{query}"), &json!({"worker": "w"})).await;
        assert_eq!(response.status, status, "{query}: {}", response.text);
    }
}

#[tokio::test]
async fn a_batch_settles_only_leases_that_the_token_can_settle_alone() {
    let api = Api::with_authenticator(authenticator());
    let send = async |user: &str, method: &str, path: &str, body: Value| {
        api.send(method, path, &[("authorization", &format!("Bearer {user}"))], &body.to_string()).await
    };
    send("right", "PUT", SCHEDULE, task()).await;
    send("right", "PUT", &format!("{SCHEDULE}/timers/k"), json!({"delay": "1m"})).await;
    api.next_minute();
    let lease = send("right", "POST", "/v1/queues/batch/lease", json!({"worker": "w"})).await.body[0].clone();
    let body = json!({"reports": [report(&lease, "succeeded")]});
    for (user, queue) in [("worker:other", "other"), ("worker:other", "batch"), ("worker@z", "batch")] {
        let refused = send(user, "POST", &format!("/v1/queues/{queue}/settle"), body.clone()).await;
        assert_eq!(refused.problem(), (403, "forbidden"), "{user} in {queue}");
    }
    assert_eq!(send("worker:batch@a", "POST", SETTLE, body).await.body["settled"][0]["state"], "succeeded");
}
