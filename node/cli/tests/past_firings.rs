//! Tests the commands for past runs: backfills, the watermark, revisions and reruns.

use std::sync::atomic::{AtomicUsize, Ordering};

use crate::cli_support::{
    CommandOutput, Node, ReceivedRequest, ScriptedResponse, cli, cli_with, json_response, problem,
};
use campanile_cli::ExitStatus;
use serde_json::{Value, json};

const FROM: &str = "2026-12-01T00:00:00Z";
/// The exclusive start that the API gets for [`FROM`].
const JUST_BEFORE: &str = "2026-11-30T23:59:59.999Z";
const AFTER: &str = "2026-12-01T00:00:00Z";
const UNTIL: &str = "2026-12-01T01:00:00Z";

fn backfill(state: &str, in_flight: u64, failed: u64) -> Value {
    json!({
        "id": "bkf_7", "schedule": "shop/x", "after": AFTER, "until": UNTIL, "refire": false, "overlap": "allow", "pace": "0s",
        "max_in_flight": 10, "state": state, "reason": null, "instants": 60, "position": UNTIL, "fired": 59, "already_fired": 1,
        "skipped": 0, "in_flight": in_flight, "succeeded": 59 - in_flight - failed, "failed": failed,
        "progress": 0.5, "created_at": AFTER, "ended_at": null, "created_by": "alice", "uid": "7",
    })
}

/// A node whose backfill reaches `state` at the third request.
fn node_with_backfill(state: &'static str, failed: u64) -> Node {
    let polls = AtomicUsize::new(0);
    Node::start(move |request: &ReceivedRequest| match request.method.as_str() {
        "POST" if request.body["dry_run"] == true => json_response(
            200,
            json!({"dry_run": true, "schedule": "shop/x", "after": AFTER, "until": UNTIL, "instants": 60, "would_fire": 59, "already_fired": 1}),
        ),
        "POST" => json_response(201, backfill("running", 10, 0)),
        _ if polls.fetch_add(1, Ordering::Relaxed) < 2 => json_response(200, backfill("running", 10, 0)),
        _ => json_response(200, backfill(state, 0, failed)),
    })
}

fn run_backfill(node: &Node, more: &[&str]) -> CommandOutput {
    let args = ["schedule", "backfill", "shop/x", "--from", FROM, "--endpoint"];
    cli(&[args.as_slice(), &[&node.url()], more].concat())
}

/// Runs a command as at a terminal, and answers its question with `input`.
fn at_a_terminal(args: &[&str], input: &str) -> CommandOutput {
    cli_with(args, input, |io| io.terminal = true)
}

#[test]
fn a_backfill_is_counted_before_it_is_created() {
    let node = node_with_backfill("completed", 0);
    let more =
        ["--until", UNTIL, "--refire", "--overlap", "queue_all", "--pace", "2s", "--max-in-flight", "3"];
    let ran = run_backfill(&node, &more);
    assert_eq!((ran.exit, ran.out.as_str()), (ExitStatus::Done, "bkf_7\n"), "{}", ran.err);
    assert!(
        ran.err.contains("60 scheduled times") && ran.err.contains("59 would run, 1 have already run"),
        "{}",
        ran.err
    );
    assert_eq!(node.lines(), ["POST /v1/backfills", "POST /v1/backfills"]);
    let mut expected = json!({
        "schedule": "shop/x", "after": JUST_BEFORE, "until": UNTIL, "refire": true, "overlap": "queue_all", "pace": "2s",
        "max_in_flight": 3, "dry_run": true,
    });
    assert_eq!(node.requests()[0].body, expected);
    expected["dry_run"] = false.into();
    assert_eq!(node.requests()[1].body, expected);
}

#[test]
fn a_dry_run_prints_the_counts_and_creates_nothing() {
    let node = node_with_backfill("completed", 0);
    let ran = run_backfill(&node, &["--dry-run"]);
    assert_eq!((ran.exit, node.requests().len()), (ExitStatus::Done, 1), "{}", ran.err);
    assert!(ran.out.contains("59 would run"), "{}", ran.out);
    let json: Value = serde_json::from_str(&run_backfill(&node, &["--dry-run", "-o", "json"]).out).unwrap();
    assert_eq!(json["would_fire"], 59);
}

#[test]
fn waiting_for_a_backfill_exits_with_its_result() {
    for (state, failed, exit) in [
        ("completed", 0, ExitStatus::Done),
        ("completed", 3, ExitStatus::FiringFailed),
        ("cancelled", 0, ExitStatus::Failed),
        ("failed", 0, ExitStatus::Failed),
    ] {
        let node = node_with_backfill(state, failed);
        let ran = run_backfill(&node, &["--wait"]);
        assert_eq!(ran.exit, exit, "{state} {failed}: {}", ran.err);
        assert_eq!(node.lines()[2..], ["GET /v1/backfills/bkf_7"; 3]);
        assert!(ran.out.contains(state), "{}", ran.out);
        assert!(!ran.err.contains('\r'), "a pipe gets no progress bar: {}", ran.err);
    }
    let node = node_with_backfill("running", 0);
    // The timeout is also the limit for each response, so it must outlast a stall of the machine.
    let ran = run_backfill(&node, &["--wait", "--timeout", "3s"]);
    assert_eq!(ran.exit, ExitStatus::TimedOut);
    assert!(ran.err.contains("campanile backfill get bkf_7"), "{}", ran.err);
}

#[test]
fn a_terminal_shows_a_progress_bar_and_clears_it_at_the_end() {
    let node = node_with_backfill("completed", 0);
    let args = ["schedule", "backfill", "shop/x", "--from", FROM, "--wait", "--endpoint", &node.url()];
    let ran = at_a_terminal(&args, "");
    assert_eq!(ran.exit, ExitStatus::Done, "{}", ran.err);
    assert!(
        ran.err.contains("[###############...............]  50 %  59 fired, 10 in flight"),
        "{}",
        ran.err
    );
    assert!(ran.err.ends_with("\r\x1b[2K"), "{:?}", ran.err);
}

#[test]
fn backfills_are_listed_shown_and_cancelled() {
    let node = Node::start(|request| match request.method.as_str() {
        "DELETE" => json_response(200, backfill("cancelled", 2, 0)),
        _ if request.path == "/v1/backfills" => {
            json_response(200, json!({"items": [backfill("running", 10, 0)]}))
        }
        _ => json_response(200, backfill("running", 10, 0)),
    });
    let output = |args: &[&str]| {
        let ran = node.cli(&[["backfill"].as_slice(), args].concat());
        assert_eq!(ran.exit, ExitStatus::Done, "{}", ran.err);
        ran.out
    };
    let listed = output(&["ls", "-s", "shop/x", "--state", "running"]);
    assert!(listed.contains("bkf_7") && listed.contains("50 %"), "{listed}");
    let shown = output(&["get", "bkf_7"]);
    assert!(shown.contains("50 % of 60 scheduled times") && shown.contains("by alice"), "{shown}");
    assert_eq!(output(&["cancel", "bkf_7"]), "bkf_7 is cancelled\n");
    assert_eq!(
        node.lines(),
        [
            "GET /v1/backfills?schedule=shop%2Fx&state=running&limit=100",
            "GET /v1/backfills/bkf_7",
            "DELETE /v1/backfills/bkf_7"
        ]
    );
    for bad in ["7", "bkf_", "bkf_../x", "frg_7"] {
        assert_eq!(node.cli(&["backfill", "get", bad]).exit, ExitStatus::Usage, "{bad}");
    }
}

/// A node that accepts changes of the watermark.
fn node_with_watermark() -> Node {
    Node::start(|request| {
        let back = request.body["to"] == AFTER;
        let dry_run = request.body["dry_run"] == true;
        let mut body =
            json!({"schedule": "shop/x", "to": request.body["to"], "watermark": UNTIL, "dry_run": dry_run});
        body["direction"] = if back { "back" } else { "ahead" }.into();
        if dry_run {
            body["fires"] = if back { 60 } else { 1 }.into();
            body["skips"] = if back { 0 } else { 5 }.into();
        } else if back {
            body["backfill"] = backfill("running", 0, 0);
        }
        json_response(200, body)
    })
}

#[test]
fn a_terminal_must_confirm_a_watermark_after_its_effect_is_shown() {
    let ahead = "2026-12-02T00:00:00Z";
    let args = |node: &Node, to: &str, more: &[&str]| -> Vec<String> {
        let url = node.url();
        let all =
            [["schedule", "watermark", "shop/x", "--to", to, "--endpoint", &url].as_slice(), more].concat();
        all.into_iter().map(str::to_owned).collect()
    };
    for (input, exit, requests) in [
        ("y\n", ExitStatus::Done, 2),
        ("YES\n", ExitStatus::Done, 2),
        ("\n", ExitStatus::Failed, 1),
        ("", ExitStatus::Failed, 1),
    ] {
        let node = node_with_watermark();
        let args = args(&node, AFTER, &[]);
        let ran = at_a_terminal(&args.iter().map(String::as_str).collect::<Vec<_>>(), input);
        assert_eq!((ran.exit, node.requests().len()), (exit, requests), "{input:?}: {}", ran.err);
        assert!(ran.err.contains("60 scheduled times run again") && ran.err.contains("[y/N]"), "{}", ran.err);
        assert_eq!(ran.out.contains("bkf_7"), exit == ExitStatus::Done, "{}", ran.out);
    }
    for (terminal, more) in [(true, ["--yes"].as_slice()), (false, &[])] {
        let node = node_with_watermark();
        let args = args(&node, ahead, more);
        let args: Vec<&str> = args.iter().map(String::as_str).collect();
        let ran = if terminal { at_a_terminal(&args, "") } else { cli(&args) };
        assert_eq!((ran.exit, node.requests().len()), (ExitStatus::Done, 2), "{}", ran.err);
        assert!(ran.err.contains("5 scheduled times are skipped, 1 that are due run"), "{}", ran.err);
        assert!(!ran.err.contains("[y/N]"), "{}", ran.err);
    }
    let node = node_with_watermark();
    let args = args(&node, ahead, &["--dry-run"]);
    let ran = cli(&args.iter().map(String::as_str).collect::<Vec<_>>());
    assert_eq!((ran.exit, node.requests().len()), (ExitStatus::Done, 1));
    assert!(ran.out.contains("5 scheduled times are skipped"), "{}", ran.out);
}

#[test]
fn revisions_are_listed_with_author_and_time() {
    let node = Node::start(|_| {
        let definition = json!({"specs": [{"every": "2h", "anchor": "1970-01-01T00:00:00Z"}], "target": {"webhook": {"url": "http://h/x"}}});
        let item =
            json!({"revision": 2, "at": AFTER, "by": "alice", "position": "9.0", "definition": definition});
        json_response(200, json!({"items": [item]}))
    });
    let ran = node.cli(&["schedule", "revisions", "shop/x"]);
    assert_eq!(ran.exit, ExitStatus::Done, "{}", ran.err);
    for text in ["2", "8 h ago", "alice", "9.0", "every=2h", "http://h/x"] {
        assert!(ran.out.contains(text), "{text}: {}", ran.out);
    }
    assert_eq!(node.lines(), ["GET /v1/schedules/shop/x/revisions?limit=1000"]);
}

#[test]
fn a_firing_can_be_rerun_or_cancelled() {
    let node = Node::start(|request| -> ScriptedResponse {
        if request.path.contains("frg_gone") {
            return problem(409, "conflict", "firing frg_gone has ended already: succeeded");
        }
        let state = if request.method == "GET" { "succeeded" } else { "queued" };
        json_response(
            200,
            crate::cli_support::firing(
                json!({"id": "frg_8", "schedule": "shop/x", "state": state, "run": 1, "kind": "rerun", "attempts": []}),
            ),
        )
    });
    let firing_command = |args: &[&str]| node.cli(&[["firing"].as_slice(), args].concat());
    let rerun = firing_command(&["rerun", "frg_7", "--payload", "{\"a\":1}", "--overlap", "allow", "--wait"]);
    assert_eq!(rerun.exit, ExitStatus::Done, "{}", rerun.err);
    assert_eq!(
        node.lines(),
        ["GET /v1/firings/frg_7/rerun", "POST /v1/firings/frg_7/rerun", "GET /v1/firings/frg_8"]
    );
    assert_eq!(node.requests()[1].body, json!({"payload": {"a": 1}, "overlap": "allow"}));
    assert_eq!(firing_command(&["rerun", "frg_7"]).out, "frg_8\n");
    assert_eq!(firing_command(&["cancel", "frg_7", "frg_9"]).out, "cancelled frg_7\ncancelled frg_9\n");
    let conflict = firing_command(&["cancel", "frg_gone"]);
    assert_eq!((conflict.exit, conflict.out.as_str()), (ExitStatus::Conflict, ""));
    assert!(conflict.err.contains("ended already"), "{}", conflict.err);
    assert_eq!(firing_command(&["rerun", "../x"]).exit, ExitStatus::Usage);
}

#[test]
fn a_trigger_can_set_its_scheduled_time() {
    let node = Node::start(|_| json_response(202, json!({"id": "frg_1", "state": "queued"})));
    let ran = node.cli(&["schedule", "trigger", "shop/x", "--scheduled-at", AFTER]);
    assert_eq!((ran.exit, ran.out.as_str()), (ExitStatus::Done, "frg_1\n"), "{}", ran.err);
    assert_eq!(node.requests()[0].body, json!({"scheduled_at": AFTER}));
}
