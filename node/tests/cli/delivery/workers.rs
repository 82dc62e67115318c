//! Tests `campanile worker ls`.

use campanile_cli::ExitStatus;
use serde_json::{Value, json};

use super::{AT, output, run};
use crate::cli_support::{Node, json_response};

/// A node with two workers.
fn workers() -> Node {
    let worker = |name: &str, labels: Value, client: Value| {
        json!({
            "name": name, "queue": "hosts", "labels": labels, "client": client, "running": 3,
            "last_seen_at": AT,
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
    assert_eq!(run(&node, &["worker", "--ttl", "5s", "ls"]).exit, ExitStatus::Usage);
    assert_eq!(run(&node, &["worker", "ls", "--ttl", "5s"]).exit, ExitStatus::Usage);
    assert!(node.lines().is_empty());
}
