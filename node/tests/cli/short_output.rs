//! Tests that commands answer the question first, and leave internal details to `-o wide`.

use campanile_cli::ExitStatus;
use serde_json::json;

use super::real_node::{Process, RealNode};
use crate::cli_support::{Node, cli, cli_at_terminal, cli_in_zone, firing, json_response};

#[test]
fn create_says_when_the_job_runs_and_what_that_is_in_local_time() {
    let node = RealNode::start();
    for (name, flags, expected) in [
        ("a", ["--cron", "0 3 * * *"].as_slice(), "At 03:00 every day, UTC (12:00 your time)\n"),
        ("b", &["--cron", "0 3 * * *", "--tz", "Asia/Tokyo"], "At 03:00 every day, Tokyo time\n"),
        ("c", &["--cron", "0 3,15 * * *"], "At 03:00 and 15:00 every day, UTC (next at "),
        ("d", &["--every", "15m"], "Every 15 minutes\n"),
    ] {
        let start = ["schedule", "create", name, "--command", "true", "--endpoint", &node.url];
        let ran = cli_in_zone(&[&start, flags].concat(), "Asia/Tokyo");
        assert_eq!(ran.out, format!("created default/{name}\n"));
        assert!(ran.err.starts_with(expected) && ran.err.contains("\nnext run "), "{}", ran.err);
    }
}

#[test]
fn explain_prints_the_result_the_reason_and_the_next_command() {
    let node = RealNode::start();
    let _worker = Process::start(["worker", "--endpoint", &node.url], &node.folder);
    // The error has the form of sentences that the summary leaves out.
    let error = "error: no lock. Db1: the primary decided it. 5s passed until we gave up";
    node.run(&["schedule", "create", "a", "--manual", "--command", &format!("echo '{error}' >&2; exit 2")]);
    let ran = cli(&["schedule", "trigger", "a", "--wait", "-o", "name", "--endpoint", &node.url]);
    assert_eq!(ran.exit, ExitStatus::FiringFailed, "{ran:?}");
    let (short, id) = (node.run(&["explain", "a"]).out, ran.out.trim());
    assert!(
        short.contains(&format!("failed after 1 attempt: {error} (exit code 2). A user triggered it.")),
        "{short}"
    );
    assert!(
        short.ends_with(&format!("\n  $ campanile logs {id}\n  $ campanile firing rerun {id}\n")),
        "{short}"
    );
    for (command, details) in [
        (["explain", "a"].as_slice(), ["(term ", "Revision", "Watermark", "STEP"].as_slice()),
        (&["firing", "get", id], &["\nRun ", "log index"]),
        (&["schedule", "get", "a"], &["Uid", "ETag"]),
    ] {
        let (short, wide) = (node.run(command).out, node.run(&[command, &["-o", "wide"]].concat()).out);
        assert!(details.iter().all(|word| wide.contains(word) && !short.contains(word)), "{short}{wide}");
    }
}

#[test]
fn explain_names_the_schedule_if_the_time_is_not_one_of_its_times() {
    let node = RealNode::start();
    node.run(&["schedule", "create", "a", "--cron", "0 3 * * *", "--command", "true"]);
    let told = node.run(&["explain", "a", "--at", "2099-01-01T04:00:00Z"]).out;
    let end = "Its schedule: At 03:00 every day, UTC.\n  $ campanile schedule next default/a\n";
    assert!(told.ends_with(end) && !told.contains("Revision"), "{told}");
}

#[test]
fn trigger_names_the_next_command_and_the_audit_log_names_schedules() {
    let node = RealNode::start();
    node.run(&["schedule", "create", "a", "--manual", "--queue", "q"]);
    let ran = node.run(&["schedule", "trigger", "a"]);
    let id = ran.out.trim();
    assert_eq!(ran.err, format!("triggered default/a; follow it with `campanile logs {id} --follow`\n"));
    node.run(&["schedule", "pause", "a"]);
    node.run(&["schedule", "rm", "a"]);
    let log = node.run(&["audit", "ls"]).out;
    assert_eq!(log.lines().filter(|line| line.ends_with("  default/a")).count(), 4, "{log}");
}

#[test]
fn a_timer_is_found_by_its_key_alone() {
    let node = RealNode::start();
    for name in ["a/remind", "b/remind"] {
        node.run(&["schedule", "create", name, "--manual", "--queue", "q"]);
        node.run(&["timer", "set", name, "order 7", "--in", "1h"]);
    }
    let found = node.run(&["timer", "get", "order 7"]).out;
    assert!(found.contains("Schedule  a/remind") && found.contains("Schedule  b/remind"), "{found}");
    assert_eq!(cli(&["timer", "get", "order 8", "--endpoint", &node.url]).exit, ExitStatus::NotFound);
    assert_eq!(cli(&["timer", "get", "a b", "k", "--endpoint", &node.url]).exit, ExitStatus::Usage);
}

#[test]
fn at_80_columns_the_list_of_firings_shows_lateness_if_a_run_was_late() {
    for (delay, shown, hidden) in [(4, "FIRING", "LATE"), (12_000, "12.0 s", "FIRING")] {
        let id = format!("frg_{}", "7".repeat(32));
        let run =
            firing(json!({"id": id, "schedule": "shop/sync", "state": "succeeded", "start_delay_ms": delay}));
        let node = Node::start(move |_| json_response(200, json!({"items": [run]})));
        let table = cli_at_terminal(&["firing", "ls", "--endpoint", &node.url()], 80, "").out;
        assert!(table.contains(shown) && !table.contains(hidden), "{table}");
    }
}
