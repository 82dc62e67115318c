//! Tests that commands answer the question first, and leave internal details to `-o wide`.

use campanile_cli::ExitStatus;
use campanile_testkit::wait::{TIMEOUT, blocking::poll_until};
use serde_json::{Value, json};

use super::real_node::{RealNode, start_in};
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
    let _worker = start_in(["worker", "--endpoint", &node.url], &node.folder);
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

/// Runs a command whose words have no spaces, and returns its output.
fn output_of(node: &RealNode, line: &str) -> String {
    node.run(&line.split(' ').collect::<Vec<_>>()).out
}

/// Repeats a command until its output contains `expected`, and returns that output.
fn output_with(node: &RealNode, line: &str, expected: &str) -> String {
    let mut output = String::new();
    poll_until(TIMEOUT, || {
        output = output_of(node, line);
        output.find(expected)
    });
    assert!(output.contains(expected), "{line}: no {expected:?} in {output}");
    output
}

/// The summary recognizes these sentences by their words, so this test fails if the node changes them.
#[test]
fn explain_leaves_each_internal_sentence_of_the_node_to_the_wide_output() {
    let node = RealNode::start();
    for line in [
        "schedule create due --every 1s --queue q",
        "schedule create late --cron @yearly --catch-up all --queue q",
        "schedule watermark late --to 2025-12-31T00:00:00Z --yes",
        "schedule create skipped --at 2098-01-01T00:00:00Z --at 2099-06-01T00:00:00Z --queue q",
        "schedule watermark skipped --to 2099-01-01T00:00:00Z --yes",
    ] {
        output_of(&node, line);
    }
    let due = output_with(&node, "firing ls --schedule due -o jsonl", "scheduled_at");
    let due: Value = serde_json::from_str(due.lines().next().unwrap()).unwrap();
    let due = format!("due --at {}", due["scheduled_at"].as_str().unwrap());
    for (run, kept, internal) in [
        (due.as_str(), "has not started", [" decided it ", "Revision 1 "]),
        ("late --at 2026-01-01T00:00:00Z", "It belongs to backfill", [" decided it ", " passed until "]),
        ("skipped --at 2098-01-01T00:00:00Z", "was moved forward", [" decided that at ", "Revision 1 "]),
    ] {
        let short = output_with(&node, &format!("explain {run}"), kept);
        let wide = output_of(&node, &format!("explain {run} -o wide"));
        assert!(internal.iter().all(|words| wide.contains(words) && !short.contains(words)), "{short}{wide}");
        assert!(!short.contains("It was scheduled"), "{short}");
    }
}

#[test]
fn explain_keeps_the_whole_note_of_a_pause() {
    let node = RealNode::start();
    let note = "It is broken. Ask Bob: he decided it. Revision 2 is in force, and wrong";
    output_of(&node, "schedule create a --at 2099-01-01T00:00:00Z --queue q");
    node.run(&["schedule", "pause", "a", "--note", note]);
    let short = output_of(&node, "explain a --at 2099-01-01T00:00:00Z");
    assert!(short.contains(note) && !short.contains("Revision 1"), "{short}");
}

#[test]
fn explain_says_first_what_a_schedule_with_after_waits_for() {
    let node = RealNode::start();
    let _worker = start_in(["worker", "--endpoint", &node.url], &node.folder);
    output_of(&node, "schedule create a --manual --command true");
    output_of(&node, "schedule create b --manual --command true");
    // The period does not end while the test runs, as a day would at midnight.
    output_of(&node, "schedule create last --after a,b --period 3650d --command true");
    let reason = |short: String| {
        assert!(short.ends_with("  $ campanile schedule get default/last\n"), "{short}");
        assert!(!short.contains("scheduled times"), "{short}");
        short.split(". ").nth(1).unwrap().to_owned()
    };
    assert!(reason(output_of(&node, "explain last")).starts_with("No schedule that it runs after"));
    output_of(&node, "schedule trigger a --wait");
    assert!(reason(output_with(&node, "explain last", "For the period")).ends_with("it waits for default/b"));
}

#[test]
fn the_next_runs_say_that_jitter_is_added() {
    let node = RealNode::start();
    for (name, flag, has_jitter) in [("a", " --jitter 10m", true), ("b", "", false)] {
        let create = format!("create {name} --at 2099-01-01T00:00:00Z --queue q{flag}");
        for command in [create, format!("get {name}"), format!("next {name}")] {
            let ran = node.run(&["schedule"].into_iter().chain(command.split(' ')).collect::<Vec<_>>());
            let told = format!("{}{}", ran.out, ran.err);
            assert_eq!(told.contains("plus a random delay of up to 10m (jitter)"), has_jitter, "{told}");
            assert_eq!(told.contains("(jitter)"), has_jitter, "{told}");
        }
    }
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
