//! Tests `schedule rm` with a filter.

use campanile_cli::ExitStatus;
use serde_json::{Value, json};

use crate::cli_support::{CommandOutput, Node, cli, complete, json_response, problem};

fn schedule(name: &str, revision: u32) -> Value {
    complete(
        "Schedule",
        json!({"namespace": "a", "name": name, "uid": "7", "revision": revision, "status": {"state": "finished"}}),
    )
}

/// A node on which one schedule changes after the list, one before its deletion, and one disappears.
fn node() -> Node {
    Node::start(|request| {
        let name = request.path.rsplit('/').next().unwrap();
        match (request.method.as_str(), name) {
            ("GET", "schedules") => json_response(
                200,
                json!({"items": (["edited", "gone", "raced", "same"].map(|name| schedule(name, 1)))}),
            ),
            (_, "gone") => problem(404, "not_found", "there is no schedule"),
            ("GET", _) => {
                let mut response = json_response(200, schedule(name, if name == "edited" { 2 } else { 1 }));
                response.headers.push(("etag", "\"42\"".into()));
                response
            }
            (_, "raced") => problem(412, "version_conflict", "it was changed"),
            _ => json_response(204, Value::Null),
        }
    })
}

fn rm(node: &Node, args: &[&str]) -> CommandOutput {
    cli(&[&["schedule", "rm", "--endpoint", &node.url()], args].concat())
}

#[test]
fn a_schedule_that_changes_meanwhile_stays() {
    let node = node();
    let ran = rm(&node, &["--state", "finished", "-n", "a", "-l", "x=1", "--yes"]);
    assert_eq!((ran.exit, ran.out.as_str()), (ExitStatus::Conflict, "deleted a/gone\ndeleted a/same\n"));
    assert!(ran.err.contains("kept a/edited") && ran.err.contains("kept a/raced"), "{}", ran.err);
    assert_eq!(node.lines()[0], "GET /v1/schedules?namespace=a&state=finished&label=x%3D1&limit=1000");
    let deletions = node.requests().into_iter().filter(|request| request.method == "DELETE");
    let deletions: Vec<_> = deletions
        .map(|request| format!("{} {}", request.path, request.header("if-match").unwrap()))
        .collect();
    assert_eq!(deletions, ["/v1/schedules/a/raced \"42\"", "/v1/schedules/a/same \"42\""]);
}

#[test]
fn nothing_is_deleted_without_a_confirmation_or_in_a_dry_run() {
    let node = node();
    let unconfirmed = rm(&node, &["-n", "a"]);
    assert_eq!(unconfirmed.exit, ExitStatus::Usage);
    assert!(
        unconfirmed.err.contains("4 schedules") && unconfirmed.err.contains("--yes"),
        "{}",
        unconfirmed.err
    );
    assert_eq!(rm(&node, &["-n", "a", "--dry-run", "--yes"]).out.matches("would delete").count(), 4);
    assert_eq!(rm(&node, &["a/same", "--dry-run"]).out, "would delete a/same\n");
    for args in [["--yes"].as_slice(), &["a/same", "-n", "a"], &["-n", "", "--yes"]] {
        assert_eq!(rm(&node, args).exit, ExitStatus::Usage, "{args:?}");
    }
    assert!(node.requests().iter().all(|request| request.method == "GET"));
}
