//! Tests `campanile status` and `campanile incident` against a scripted node.

use std::sync::atomic::{AtomicU64, Ordering};

use campanile_cli::ExitStatus;
use serde_json::{Value, json};

use crate::cli_support::{Node, complete, json_response, problem};

fn outage(state: &str) -> Value {
    json!({
        "id": "1f", "state": state, "kind": "schedule", "subject": "120 schedules", "reason": "failed",
        "detail": "it failed", "error": "refused", "firing": null, "description": "Runbook:\nask \u{1b}[2Jops",
        "since": "2026-12-01T07:00:00Z", "schedules": ["a/b", "a/c", "a/d", "a/e"], "schedule_count": 120,
        "next": ["campanile dead-letter rerun --failing"],
    })
}

/// Starts a node as a team sees it.
fn start(incident: Value, failing: &'static [&'static str]) -> Node {
    let schedule = |name: &&str| {
        let health =
            json!({"state": "unhealthy", "reason": "failed", "detail": "it failed", "error": "refused"});
        let status = complete("ScheduleStatus", json!({"health": complete("Health", health)}));
        json!({"namespace": "a", "name": name, "uid": "7", "revision": 1, "target": {}, "status": status})
    };
    let schedules: Vec<Value> = failing.iter().map(schedule).collect();
    Node::start(move |request| match request.path.as_str() {
        "/v1/cluster" => problem(403, "forbidden", "only some namespaces"),
        "/v1/overview" => json_response(200, complete("Overview", json!({}))),
        "/v1/schedules" => json_response(200, json!({"items": schedules})),
        "/v1/incidents" => json_response(200, json!({"items": [incident], "more": 0})),
        _ => json_response(200, json!({"items": []})),
    })
}

#[test]
fn an_incident_needs_attention_only_for_an_unhealthy_schedule_or_a_refusing_channel() {
    assert_eq!(start(outage("alerting"), &[]).cli(&["status"]).exit, ExitStatus::Done);
    assert_eq!(start(outage("alerting"), &["b"]).cli(&["status"]).exit, ExitStatus::NeedsAttention);
    let mut refusal = outage("pending");
    refusal["kind"] = json!("channel");
    assert_eq!(start(refusal, &[]).cli(&["status"]).exit, ExitStatus::NeedsAttention);
}

#[test]
fn a_flapping_incident_is_shown_and_does_not_change_the_exit_code() {
    let ran = start(outage("flapping"), &[]).cli(&["status", "-n", "a"]);
    assert_eq!(ran.exit, ExitStatus::Done, "{ran:?}");
    assert_eq!(
        ran.out.lines().skip(3).collect::<Vec<_>>(),
        [
            "120 schedules, flapping, since 2026-12-01 07:00",
            "  it failed: refused",
            "  affects a/b, a/c, a/d and 117 more",
            "  Runbook:",
            "  ask \\u{1b}[2Jops",
            "  $ campanile dead-letter rerun --failing",
            "  $ campanile incident dismiss 1f --namespace a",
        ]
    );
}

#[test]
fn a_dismissed_incident_is_shown_and_does_not_change_the_exit_code() {
    let ran = start(outage("dismissed"), &[]).cli(&["status"]);
    assert_eq!(ran.exit, ExitStatus::Done, "{ran:?}");
    assert!(ran.out.contains("120 schedules, dismissed"), "{ran:?}");
    assert!(!ran.out.contains("incident dismiss") && !ran.out.contains("Nothing needs"), "{ran:?}");
}

#[test]
fn scripts_get_each_schedule_beside_the_incidents() {
    let node = start(outage("alerting"), &["b", "c"]);
    assert_eq!(node.cli(&["status", "-o", "name"]).out, "a/b\na/c\n");
    let status: Value = serde_json::from_str(&node.cli(&["status", "-o", "json"]).out).unwrap();
    assert_eq!(status["attention"][1]["subject"], "a/c");
    assert_eq!(status["incidents"][0]["id"], "1f");
    assert_eq!(node.cli(&["incident", "ls", "-o", "name"]).out, "1f\n");
}

#[test]
fn a_large_incident_is_dismissed_in_several_requests() {
    let remaining = AtomicU64::new(5);
    let node =
        Node::start(move |_| json_response(200, json!({"remaining": remaining.swap(0, Ordering::SeqCst)})));
    assert_eq!(node.cli(&["incident", "dismiss", "1f", "-n", "a"]).out, "dismissed incident 1f\n");
    assert_eq!(node.lines(), ["POST /v1/incidents/1f/dismiss?namespace=a"; 2]);
    let requests = node.requests();
    assert_ne!(requests[0].header("idempotency-key"), requests[1].header("idempotency-key"));
}
