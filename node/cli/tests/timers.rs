//! Tests the arguments of the commands for timers, and their tables. `http_api` runs them against a real node.

use campanile_cli::ExitStatus;
use serde_json::json;

use crate::cli_support::{Node, cli_in_zone, json_response, problem};

#[test]
fn invalid_arguments_send_no_request() {
    let node = Node::start(|_| json_response(200, json!({})));
    let long = "ü".repeat(129);
    for (args, expected) in [
        (["timer", "set", "a", "k"].as_slice(), "required arguments"),
        (&["timer", "set", "a", "k", "--in", "1m", "--at", "now"], "cannot be used with"),
        (&["timer", "set", "a", "k", "--in", "soon"], "use a duration"),
        (&["timer", "set", "a", "k", "--in", "1m", "--payload", "text"], "is not JSON"),
        (&["timer", "set", "a", "", "--in", "1m"], "this one has 0"),
        (&["timer", "set", "a", "..", "--in", "1m"], "a URL cannot contain"),
        (&["timer", "get", "a", "."], "a URL cannot contain"),
        (&["timer", "cancel", "a"], "required arguments"),
        (&["timer", "cancel", "a", "k", &long], "this one has 258"),
        (&["timer", "ls", "a", "--prefix", "k", "--from", "now"], "cannot be used with"),
        (&["explain", "0 3 * * *", "--timer", "k"], "--timer needs a schedule"),
        (&["explain", "a", "--timer", "k", "--at", "now"], "cannot be used with"),
    ] {
        let ran = node.cli(args);
        assert!(ran.exit == ExitStatus::Usage && ran.err.contains(expected), "{args:?}: {}", ran.err);
    }
    assert!(node.lines().is_empty());
}

#[test]
fn times_are_local_except_in_keys_and_payloads() {
    const AT: &str = "2026-12-24T17:00:00Z";
    let node = Node::start(|request| {
        let timer = json!({"key": AT, "at": AT, "payload": format!("due {AT} sharp")});
        json_response(200, if request.path.ends_with("/timers") { json!({"items": [timer]}) } else { timer })
    });
    let run =
        |args: &[&str]| cli_in_zone(&[args, &["--endpoint", &node.url()]].concat(), "Europe/Berlin").out;
    run(&["timer", "set", "a/b", "k/1", "--at", "2026-12-24 18:00", "--idempotency-key", "once"]);
    let sent = node.requests().remove(0);
    assert_eq!(
        (sent.line().as_str(), &sent.body),
        ("PUT /v1/schedules/a/b/timers/k%2F1", &json!({"at": AT}))
    );
    assert_eq!(sent.header("idempotency-key").unwrap(), "once");
    for table in [run(&["timer", "ls", "a/b"]), run(&["timer", "get", "a/b", "k"])] {
        assert_eq!((table.matches(AT).count(), table.matches("18:00").count()), (2, 1), "{table}");
    }
}

#[test]
fn a_kept_timer_that_has_just_fired_is_no_error() {
    let node = Node::start(|request| match request.header("if-none-match") {
        Some(_) => problem(409, "already_exists", "it waits"),
        None => problem(404, "not_found", "it has fired"),
    });
    let ran = node.cli(&["timer", "set", "a/b", "k", "--in", "1m", "--if-absent"]);
    assert_eq!((ran.exit, ran.out.as_str(), ran.err.as_str()), (ExitStatus::Done, "kept k\n", ""));
}
