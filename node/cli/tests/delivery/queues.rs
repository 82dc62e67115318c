//! Tests the commands for queues (depth, limits and pauses), and the list of their workers.

use campanile_cli::ExitStatus;
use serde_json::{Value, json};

use super::{AT, output};
use crate::cli_support::{Node, ReceivedRequest, json_response, problem};

fn queue(paused: bool) -> Value {
    let note = paused.then(|| json!({"note": "the database moves", "at": AT, "by": "alice"}));
    json!({
        "name": "batch", "state": if paused { "paused" } else { "open" }, "max_in_flight": 10, "max_in_flight_per_key": 1, "rate": {"count": 600, "per": "1h"},
        "paused": note, "depth": 7, "leased": 3, "oldest_waiting_since": AT, "next_available_at": null, "updated_at": AT, "updated_by": "bob",
    })
}

/// A node with one queue.
fn queues(paused: bool) -> Node {
    Node::start(move |request: &ReceivedRequest| match (request.method.as_str(), request.path.as_str()) {
        ("GET", "/v1/queues") => json_response(200, json!({"items": [queue(paused)]})),
        ("GET", "/v1/queues/batch") | ("POST", _) => {
            let mut shown = json_response(200, queue(paused));
            shown.headers.push(("etag", "\"44\"".to_owned()));
            shown
        }
        ("PUT", _) if request.header("if-match").is_some_and(|tag| tag != "\"44\"") => {
            problem(412, "version_conflict", "it is \"45\" by now")
        }
        ("PUT", _) => json_response(201, queue(paused)),
        ("DELETE", _) => json_response(204, Value::Null),
        _ => problem(404, "not_found", "no such thing"),
    })
}

#[test]
fn queues_are_listed_and_shown_with_their_depth_and_limits() {
    let node = queues(true);
    let listed = output(&node, &["queue", "ls"]);
    for text in ["batch", "paused", "7", "3", "8 h ago", "10", "600/1h", "the database moves"] {
        assert!(listed.contains(text), "{text}: {listed}");
    }
    assert_eq!(output(&node, &["queue", "ls", "-o", "name"]), "batch\n");
    let shown = output(&node, &["queue", "get", "batch"]);
    for text in
        [format!("since {AT} by alice: the database moves"), format!("{AT} by bob"), "\"44\"".to_owned()]
    {
        assert!(shown.contains(&text), "{text}: {shown}");
    }
    let json: Value = serde_json::from_str(&output(&node, &["queue", "get", "batch", "-o", "json"])).unwrap();
    assert_eq!(json, queue(true));
    assert!(output(&queues(false), &["queue", "ls"]).contains("open"));
    assert_eq!(node.cli(&["queue", "get", "other"]).exit, ExitStatus::NotFound);
    assert_eq!(node.lines()[0], "GET /v1/queues?limit=1000");
}

#[test]
fn put_changes_only_the_given_limits_and_prints_all_of_them() {
    let node = queues(false);
    let created = output(
        &node,
        &["queue", "put", "batch", "--max-in-flight", "10", "--per-key", "2", "--rate", "600/60m"],
    );
    assert_eq!(created, "created batch: at most 10 leased, 1 per key, at most 600/1h\n");
    let sent = |index: usize| {
        let body = node.requests()[index].body.clone();
        json!([body["max_in_flight"], body["max_in_flight_per_key"], body["rate"]])
    };
    assert_eq!(sent(1), json!([10, 2, {"count": 600, "per": "1h"}]));
    output(&node, &["queue", "put", "batch", "--per-key", "3", "--max-in-flight", "none"]);
    assert_eq!(sent(3), json!([null, 3, {"count": 600, "per": "1h"}]));
    assert_eq!(node.requests()[3].header("if-match").as_deref(), Some("\"44\""));
    let stale = node.cli(&["queue", "put", "batch", "--per-key", "3", "--if-match", "\"43\""]);
    assert_eq!(stale.exit, ExitStatus::Conflict, "{}", stale.err);
    for bad in [["batch", "--rate", "10"], ["batch", "--max-in-flight", "-1"], ["a/b", "--per-key", "1"]] {
        assert_eq!(
            node.cli(&[["queue", "put"].as_slice(), &bad].concat()).exit,
            ExitStatus::Usage,
            "{bad:?}"
        );
    }
    let nothing = node.cli(&["queue", "put", "batch"]);
    assert_eq!(nothing.exit, ExitStatus::Usage, "at least one limit is required: {}", nothing.err);
    assert_eq!(node.requests().len(), 6);
}

#[test]
fn a_queue_can_be_paused_with_a_note_resumed_and_deleted() {
    let node = queues(false);
    let paused = output(&node, &["queue", "pause", "batch", "--note", "the database moves"]);
    assert_eq!(paused, "paused batch, 3 leased firings continue\n");
    assert_eq!(output(&node, &["queue", "resume", "batch"]), "resumed batch, 7 firings wait\n");
    assert!(output(&node, &["queue", "rm", "batch", "other"]).contains("its firings stay"));
    assert_eq!(
        node.lines(),
        [
            "POST /v1/queues/batch/pause",
            "POST /v1/queues/batch/resume",
            "DELETE /v1/queues/batch",
            "DELETE /v1/queues/other"
        ]
    );
    assert_eq!(node.requests()[0].body, json!({"note": "the database moves"}));
    assert!(node.requests().iter().all(|request| request.header("idempotency-key").is_some()));
    assert_eq!(node.cli(&["queue", "pause", "batch"]).exit, ExitStatus::Usage, "a pause requires a note");
}

/// A node with two workers.
fn workers() -> Node {
    let worker = |name: &str, labels: Value, client: Value| {
        json!({
            "name": name, "queue": "hosts", "labels": labels, "client": client, "running": 3,
            "last_seen_at": AT, "state": "up", "permanent": false, "namespaces": [],
        })
    };
    let items = [
        worker("web-1", json!({"gpu": "yes", "zone": "a"}), json!("campanile/1.2.0")),
        worker("web-2", json!({}), Value::Null),
    ];
    Node::start(move |_| json_response(200, json!({"items": items})))
}

#[test]
fn workers_are_listed_with_their_labels() {
    let node = workers();
    let listed = output(&node, &["worker", "ls"]);
    for text in ["web-1", "hosts", "gpu=yes zone=a", "3", "8 h ago", "campanile/1.2.0", "web-2"] {
        assert!(listed.contains(text), "{text}: {listed}");
    }
    assert_eq!(output(&node, &["worker", "ls", "--queue", "hosts", "-o", "name"]), "web-1\nweb-2\n");
    assert_eq!(node.lines()[0], "GET /v1/workers?limit=1000");
    assert!(node.lines()[1].contains("queue=hosts"), "{}", node.lines()[1]);
}

#[test]
fn flags_of_a_worker_cannot_be_combined_with_ls() {
    let node = workers();
    assert_eq!(node.cli(&["worker", "--ttl", "5s", "ls"]).exit, ExitStatus::Usage);
    assert_eq!(node.cli(&["worker", "ls", "--ttl", "5s"]).exit, ExitStatus::Usage);
    assert!(node.lines().is_empty());
}
