//! Tests the bodies that workers send, and the errors for wrong ones.

#![allow(clippy::unwrap_used)]

use serde_json::{Value, json};
use utoipa::PartialSchema;

use super::*;
use crate::wire::object_reader::read;
use crate::wire::payload::JsonBody;
use crate::wire::problem::Problem;

fn read_lease(body: &JsonBody) -> Result<LeaseRequest, Problem> {
    read(body)
}

fn read_settle(body: &JsonBody) -> Result<SettleRequest, Problem> {
    read(body)
}

fn errors<T: std::fmt::Debug>(read: Result<T, Problem>) -> Vec<(String, String)> {
    read.unwrap_err().errors.into_iter().map(|error| (error.pointer, error.hint)).collect()
}

#[test]
fn omitted_fields_of_a_lease_request_have_their_defaults() {
    let default = LeaseRequest {
        worker: "host-1/4711".into(),
        max: 1,
        ttl: DurationText(DEFAULT_TTL),
        wait: DurationText(Span::ZERO),
        labels: BTreeMap::new(),
    };
    assert_eq!(read_lease(&JsonBody::from_value(json!({"worker": "host-1/4711"}))).unwrap(), default);
    // The server reads what the client writes.
    let written = serde_json::to_value(&default).unwrap();
    assert_eq!(read_lease(&JsonBody::from_value(written)).unwrap(), default);
}

#[test]
fn lease_requests_outside_the_limits_are_rejected() {
    let read_with = |field: &str, value: Value| {
        let mut body = json!({"worker": "w"});
        body[field] = value;
        read_lease(&JsonBody::from_value(body))
    };
    for (field, value) in [
        ("max", json!(0)),
        ("max", json!(100)),
        ("ttl", json!("1s")),
        ("ttl", json!("1h")),
        ("wait", json!("0s")),
        ("wait", json!("60s")),
        ("worker", json!("w".repeat(200))),
        ("labels", json!({"gpu": "yes", "zone": "a"})),
    ] {
        assert!(read_with(field, value.clone()).is_ok(), "{field} {value}");
    }
    for (field, value) in [
        ("max", json!(101)),
        ("ttl", json!("999ms")),
        ("ttl", json!("1h1ms")),
        ("wait", json!("61s")),
        ("worker", json!("w".repeat(201))),
        ("worker", json!("a\nb")),
        ("worker", json!(" ")),
        ("worker", json!(null)),
        ("worker", json!(7)),
        ("labels", json!({"a b": "yes"})),
        ("labels", json!(["gpu"])),
    ] {
        let found = errors(read_with(field, value.clone()));
        assert_eq!(found.len(), 1, "{field} {value}: {found:?}");
        assert_eq!(found[0].0, format!("/{field}"), "{value}");
    }
}

#[test]
fn errors_suggest_the_correct_spelling() {
    let found = errors(read_lease(&JsonBody::from_value(json!({"worker": "w", "tll": "5s"}))));
    assert_eq!(found, [("/tll".to_owned(), "did you mean \"ttl\"?".to_owned())]);
    let found = errors(read_settle(&JsonBody::from_value(json!({"outcome": "succeded"}))));
    assert_eq!(found, [("/outcome".to_owned(), "did you mean \"succeeded\"?".to_owned())]);
    assert_eq!(errors(read_settle(&JsonBody::from_value(json!({})))).len(), 1);
}

#[test]
fn a_heartbeat_may_have_an_empty_body() {
    let ttl = |body: Value| read::<HeartbeatRequest>(&JsonBody::from_value(body)).map(|request| request.ttl);
    assert_eq!(ttl(json!({})), Ok(None));
    assert_eq!(ttl(json!({"ttl": "90s"})), Ok(Some(DurationText(Span::from_secs(90)))));
    assert!(ttl(json!({"ttl": "0s"})).is_err());
}

#[test]
fn retry_after_is_only_allowed_with_the_outcome_retry() {
    let settle = |outcome: &str| {
        read_settle(&JsonBody::from_value(json!({"outcome": outcome, "retry_after": "30s", "error": "busy"})))
    };
    let expected = SettleRequest {
        outcome: SettleOutcome::Retry,
        output: "".into(),
        error: "busy".into(),
        retry_after: Some(DurationText(Span::from_secs(30))),
    };
    assert_eq!(settle("retry").unwrap(), expected);
    for outcome in ["succeeded", "failed", "cancelled"] {
        assert_eq!(errors(settle(outcome))[0].0, "/retry_after", "{outcome}");
    }
    let long = JsonBody::from_value(json!({"outcome": "retry", "retry_after": "2h"}));
    assert!(read_settle(&long).is_ok(), "it is shortened later");
}

#[test]
fn the_end_of_a_long_output_is_kept_and_stays_text() {
    let output = format!("{}end", "ä".repeat(MAX_OUTPUT));
    let kept = tail(&output);
    assert!(kept.len() <= MAX_OUTPUT && kept.len() > MAX_OUTPUT - 2);
    assert!(kept.ends_with("äend") && kept.starts_with('ä'));
    assert_eq!(tail("short"), "short");
}

#[test]
fn a_leased_firing_keeps_the_digits_of_its_payload_and_ignores_unknown_fields() {
    let text = r#"[{"lease": "lse_1", "firing": "frg_1", "schedule": "a/b", "uid": "u", "revision": 3, "queue": "batch",
        "scheduled_at": "2026-12-01T01:30:00Z", "run": 0, "kind": "scheduled", "cause": null, "attempt": 1,
        "fencing_token": 123456, "started_at": "2026-12-01T01:30:01Z", "until": "2026-12-01T01:31:01Z",
        "deadline": "2026-12-01T02:30:01Z", "later": {"x": 1}, "payload": {"z": 12345678901234567890123, "a": 1.10}}]"#;
    let leased: Vec<LeasedFiring> = serde_json::from_str(text).unwrap();
    assert_eq!(&*leased[0].payload.0, r#"{"z": 12345678901234567890123, "a": 1.10}"#);
    assert_eq!((leased[0].labels.len(), leased[0].traceparent.as_str()), (0, ""));
    let text = serde_json::to_string(&leased).unwrap();
    assert_eq!(serde_json::from_str::<Vec<LeasedFiring>>(&text).unwrap(), leased);
    let none: Vec<LeasedFiring> = serde_json::from_str(&text.replace(&*leased[0].payload.0, "null")).unwrap();
    assert_eq!(none[0].payload, Payload::default());
}

#[test]
fn the_schemas_list_the_fields_that_are_read() {
    let properties = |schema: Value| {
        let names: Vec<String> = schema["properties"].as_object().unwrap().keys().cloned().collect();
        names
    };
    let fields = |schema| properties(serde_json::to_value(schema).unwrap());
    assert_eq!(fields(LeaseRequest::schema()), ["labels", "max", "ttl", "wait", "worker"]);
    assert_eq!(fields(HeartbeatRequest::schema()), ["ttl"]);
    assert_eq!(fields(SettleRequest::schema()), ["error", "outcome", "output", "retry_after"]);
}
