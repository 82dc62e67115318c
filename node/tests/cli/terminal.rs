//! Tests what a person sees at a terminal: tables that fit, suggestions, and the way back from a mistake.

use campanile_cli::ExitStatus;
use serde_json::json;

use crate::cli::real_node::RealNode;
use crate::cli_support::{
    CommandOutput, Node, cli, cli_at_terminal, cli_reading, dead_url, json_response, problem,
};

const NIGHTLY: [&str; 3] =
    ["billing/invoice-run-for-europe", "customers/dedupe-all-contacts", "operations/backup-database"];

fn words<'a>(line: &'a str, url: &'a str) -> Vec<&'a str> {
    line.split(' ').chain(["--endpoint", url]).collect()
}

/// Runs a command that must succeed and fit.
fn run_within_columns(line: &str, url: &str, columns: usize) -> CommandOutput {
    let ran = cli_at_terminal(&words(line, url), columns, "");
    let is_too_wide = ran.out.lines().chain(ran.err.lines()).any(|line| line.chars().count() > columns);
    assert!(ran.exit == ExitStatus::Done && !is_too_wide, "{line}:\n{}{}", ran.out, ran.err);
    ran
}

fn with_nightly_jobs() -> RealNode {
    let node = RealNode::start();
    for name in NIGHTLY {
        node.run(&["schedule", "create", name, "--cron", "30 2 * * *", "--command", "true"]);
    }
    node
}

#[test]
fn lists_fit_80_columns_with_whole_names() {
    let node = with_nightly_jobs();
    NIGHTLY.iter().for_each(|name| drop(node.run(&["schedule", "trigger", name])));
    for line in ["schedule ls", "firing ls", "agenda --from +1000d"] {
        let shown = run_within_columns(line, &node.url, 80).out;
        assert!(NIGHTLY.iter().all(|name| shown.contains(name)), "{shown}");
    }
    for line in ["cluster status", "queue ls", "audit ls", "schedule get operations/backup-database"] {
        run_within_columns(line, &node.url, 80);
    }
}

#[test]
fn minor_columns_go_first_and_wide_output_and_pipes_have_everything() {
    let error = format!("{}the end", "the disk is full; ".repeat(20));
    let letter = json!({
        "firing": format!("frg_{}", "7".repeat(32)), "schedule": NIGHTLY[0], "queue": "default", "kind": "scheduled",
        "state": "failed", "scheduled_at": "2026-12-01T07:00:00Z", "run": 0, "ended_at": "2026-12-01T07:50:00Z",
        "attempts": 5, "status": 503, "error": error,
    });
    let node = Node::start(move |_| json_response(200, json!({"items": [letter]})));
    let (narrow, medium) = (
        run_within_columns("dead-letter ls", &node.url(), 80),
        run_within_columns("dead-letter ls", &node.url(), 140),
    );
    assert!(narrow.out.contains(NIGHTLY[0]) && narrow.out.contains("the disk is full"), "{}", narrow.out);
    assert!(!narrow.out.contains("FIRING") && narrow.err.contains("-o wide also shows"), "{narrow:?}");
    assert!(medium.out.contains(&"7".repeat(32)) && !medium.out.contains("QUEUE"), "{}", medium.out);
    assert!(narrow.out.lines().count() == 4 && narrow.out.contains('…'), "{}", narrow.out);
    for whole in [
        cli_at_terminal(&words("dead-letter ls -o wide", &node.url()), 80, ""),
        cli_at_terminal(&words("dead-letter -o wide ls", &node.url()), 80, ""),
        cli(&words("dead-letter ls", &node.url())),
    ] {
        assert!(
            whole.out.contains(&error) && whole.out.contains("QUEUE") && whole.err.is_empty(),
            "{whole:?}"
        );
    }
    let tiny = cli_at_terminal(&words("dead-letter ls", &node.url()), 1, "");
    assert!(tiny.out.contains(NIGHTLY[0]), "{tiny:?}");
}

#[test]
fn the_agenda_names_or_counts_each_job_of_a_minute() {
    let url = dead_url();
    let files: String = (1..=7)
        .map(|n| {
            format!(
                "{{name: job-{n}, specs: [{{cron: 30 2 * * *}}], target: {{command: {{run: x}}}}}}\n---\n"
            )
        })
        .collect();
    let shown = cli_at_terminal(&words("agenda -f -", &url), 80, &files).out;
    assert!(shown.contains("job-5") && shown.contains("and 2 more") && shown.lines().count() == 7, "{shown}");
    assert!(cli_at_terminal(&words("agenda -f - -o wide", &url), 80, &files).out.contains("job-7"));
}

#[test]
fn a_name_without_its_namespace_is_suggested() {
    let node = with_nightly_jobs();
    for command in
        ["schedule get", "schedule rm", "schedule trigger", "logs", "explain", "firing get", "timer ls"]
    {
        let ran = cli(&words(&format!("{command} backup-database"), &node.url));
        assert_eq!(ran.exit, ExitStatus::NotFound, "{command}");
        assert!(ran.err.contains("did you mean operations/backup-database?"), "{command}: {}", ran.err);
    }
    assert!(!cli(&words("schedule get other", &node.url)).err.contains("hint"));
}

#[test]
fn the_name_of_a_schedule_stands_for_its_latest_firing() {
    let node = RealNode::start();
    // They have no scheduled times, because a scheduled run would become the latest firing.
    for name in NIGHTLY {
        node.run(&["schedule", "create", name, "--manual", "--command", "true"]);
    }
    assert_eq!(cli(&words("firing rerun operations/backup-database", &node.url)).exit, ExitStatus::NotFound);
    let first = node.run(&["schedule", "trigger", NIGHTLY[0]]).out;
    node.run(&["firing", "cancel", first.trim()]);
    let second = node.run(&["firing", "rerun", NIGHTLY[0]]).out;
    assert_ne!(first, second);
    assert_eq!(node.run(&["firing", "get", NIGHTLY[0], "-o", "name"]).out, second);
}

#[test]
fn a_deleted_schedule_comes_back_with_the_command_that_rm_prints() {
    let node = with_nightly_jobs();
    node.run(&["schedule", "pause", NIGHTLY[0]]);
    let definitions = || -> Vec<_> {
        let fields = ["name", "specs", "target", "paused"];
        node.schedules().iter().map(|schedule| fields.map(|field| schedule[field].clone())).collect()
    };
    let before = definitions();
    let told = run_within_columns(&format!("schedule rm {} {}", NIGHTLY[0], NIGHTLY[1]), &node.url, 80)
        .err
        .replace("\\\n", "");
    let (get, apply) = told.split_once("campanile ").unwrap().1.split_once('|').unwrap();
    assert_eq!(apply.split_whitespace().collect::<Vec<_>>(), ["campanile", "schedule", "apply", "-f", "-"]);
    let printed = node.run(&get.split_whitespace().collect::<Vec<_>>()).out;
    let applied = cli_reading(&words("schedule apply -f -", &node.url), &printed);
    assert_eq!(applied.exit, ExitStatus::Done, "{}", applied.err);
    assert_eq!(definitions(), before);
}

#[test]
fn without_a_majority_the_hint_names_a_flag_that_reads() {
    let node = Node::start(|request| match request.query.contains("consistency=stale") {
        true => json_response(200, json!({"items": []})),
        false => problem(
            503,
            "no_quorum",
            "try again when a majority is available, or read with consistency=stale",
        ),
    });
    let refused = cli(&words("schedule ls", &node.url())).err;
    assert!(refused.contains("schedule ls --stale") && !refused.contains("consistency"), "{refused}");
    for line in ["schedule ls --stale", "firing ls --stale"] {
        assert_eq!(cli(&words(line, &node.url())).exit, ExitStatus::Done, "{line}");
    }
}

#[test]
fn apply_lists_the_tasks_that_are_retired() {
    let applied = json!({
        "created": ["a/new"], "changed": [], "unchanged": [], "pruned": [], "retired": ["a/old"], "warnings": [],
    });
    let node = Node::start(move |_| json_response(200, applied.clone()));
    let run = |line: &str| cli_reading(&words(line, &node.url()), "name: a/new").out;
    assert_eq!(run("schedule apply -f -"), "created a/new\nretired a/old: it stays while it is in use\n");
    assert!(run("schedule apply -f - --dry-run").contains("retired a/old"));
    assert_eq!(run("schedule apply -f - -o name"), "a/new\n");
}
