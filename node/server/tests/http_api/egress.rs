//! Tests that a target which the egress policy blocks is rejected when it is stored, with a hint. The tests of the
//! policy itself, in the server crate, have the addresses outside of loopback.

use serde_json::{Value, json};

use crate::fake_api::{Api, minutely};

fn calling(url: &str) -> Value {
    let mut body = minutely();
    body["target"]["webhook"]["url"] = json!(url);
    body
}

const ADD: &str = "add \"127.0.0.0/8\" or the host to egress.allow of every node";

#[tokio::test]
async fn b146_private_addresses_are_rejected_with_a_reason_and_a_hint() {
    let api = Api::leader();
    for (url, detail, hint) in [
        ("http://127.1.2.3/", "127.1.2.3 is a loopback address", ADD),
        ("http://0x7f010203:8080/", "127.1.2.3 is a loopback address", ADD),
        (
            "https://[::ffff:127.1.2.3]/",
            "::ffff:127.1.2.3 contains 127.1.2.3, which is a loopback address",
            ADD,
        ),
        ("http://localhost:9/", "localhost is a loopback name", "add \"127.0.0.0/8\" or \"localhost\""),
    ] {
        let response = api.put("/v1/schedules/a/b", &calling(url)).await;
        assert_eq!(response.problem(), (422, "invalid_schedule"), "{url}");
        let error = &response.body["errors"][0];
        assert_eq!(error["pointer"], "/target/webhook/url", "{url}");
        assert_eq!(error["detail"], detail, "{url}");
        assert!(error["hint"].as_str().unwrap().starts_with(hint), "{url}: {error}");
    }
    assert_eq!(api.log.committed(), 0);
}

#[tokio::test]
async fn apply_dry_run_and_patch_reject_the_same_targets_as_put() {
    let api = Api::leader();
    let mut bad = calling("http://127.1.2.3/");
    let dry = api.put("/v1/schedules/a/b?dry_run=true", &bad).await;
    assert_eq!(dry.problem(), (422, "invalid_schedule"));
    bad["namespace"] = json!("a");
    bad["name"] = json!("b");
    let set = api.post("/v1/apply", &json!({"schedules": [bad]})).await;
    assert_eq!(set.body["errors"][0]["pointer"], "/schedules/0/target/webhook/url", "{}", set.text);
    assert_eq!(api.put("/v1/schedules/a/b", &minutely()).await.status, 201);
    let change = json!({"target": {"webhook": {"url": "http://127.1.2.3/"}}}).to_string();
    let patch = api.send("PATCH", "/v1/schedules/a/b", &[], &change).await;
    assert_eq!(patch.body["errors"][0]["pointer"], "/target/webhook/url", "{}", patch.text);
}

#[tokio::test]
async fn an_invalid_target_and_invalid_times_are_reported_together() {
    let api = Api::leader();
    let mut body = calling("http://127.1.2.3/");
    body["specs"] = json!([{"at": "2001-01-01T00:00:00Z"}]);
    let response = api.put("/v1/schedules/a/b", &body).await;
    let pointers: Vec<&Value> =
        response.body["errors"].as_array().unwrap().iter().map(|error| &error["pointer"]).collect();
    assert_eq!(pointers, ["/target/webhook/url", "/specs/0/at"], "{}", response.text);
}

#[tokio::test]
async fn host_names_are_not_resolved_when_a_schedule_is_put() {
    let api = Api::leader();
    let response = api.put("/v1/schedules/a/b", &calling("http://no-such-name.invalid/")).await;
    assert_eq!(response.status, 201, "{}", response.text);
}
