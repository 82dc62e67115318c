//! Tests the input of a worker's command, and how its exit code is interpreted.

use std::fs;

use serde_json::{Value, json};

use super::fake::Queue;
use super::node::{Behavior, Node, Verb};
use super::process::{Process, worker};

#[test]
fn a_command_gets_its_payload_arguments_and_environment_but_no_credentials() {
    let folder = tempfile::tempdir().unwrap();
    let token = folder.path().join("token");
    fs::write(&token, "s3cret").unwrap();
    let queue = Queue::with([json!({"n": 12345678901234567_u64, "t": "a \"b\""})]);
    let node = Node::start(&queue);
    let line =
        "printf '%s|' \"$@\"; echo; cat; echo; env | grep -E '^(CAMPANILE_|TRACE|KEPT|MIMALLOC)' | sort";
    let mut command = worker(&[&node], &[], &["/bin/sh", "-c", line, "sh", "a b", "$HOME", "*"]);
    command.env("CAMPANILE_TOKEN_FILE", &token).env("CAMPANILE_TOKEN", "s3cret").env("KEPT", "yes");
    command
        .env("CAMPANILE_CAUSE", "of another")
        .env("TRACESTATE", "old")
        .env("CAMPANILE_ENDPOINT", node.url());
    let process = Process::start(command);
    let leases = queue.settled(1);
    let output = leases[0].output();
    let varies =
        |line: &str| line.starts_with("CAMPANILE_DEADLINE=2") || line.starts_with("CAMPANILE_SUPERVISOR=");
    let shown: Vec<&str> = output.lines().filter(|line| !varies(line)).collect();
    let endpoint = format!("CAMPANILE_ENDPOINT={}", node.url());
    assert_eq!(
        shown,
        [
            "a b|$HOME|*|",
            "{\"n\":12345678901234567,\"t\":\"a \\\"b\\\"\"}",
            "CAMPANILE_ATTEMPT=2",
            &endpoint,
            "CAMPANILE_FENCING_TOKEN=4097",
            "CAMPANILE_FIRING=frg_1",
            "CAMPANILE_KIND=scheduled",
            "CAMPANILE_LEASE=lse_1",
            "CAMPANILE_QUEUE=batch",
            "CAMPANILE_RUN=0",
            "CAMPANILE_SCHEDULE=ns/name",
            "CAMPANILE_SCHEDULED_AT=2026-12-01T01:30:00Z",
            "CAMPANILE_TIME_ZONE=UTC",
            "KEPT=yes",
            "TRACEPARENT=00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01",
        ]
    );
    let reference = include_str!("../../../docs/reference/environment.md");
    for (name, _) in
        output.lines().filter_map(|line| line.split_once('=')).filter(|(name, _)| *name != "KEPT")
    {
        assert!(reference.contains(&format!("`{name}`")), "{name} is not in the reference");
    }
    let poll = queue.change(|state| state.polls[0].clone());
    assert_eq!(poll, json!({"worker": "host-1/7", "max": 1, "ttl": "1m", "wait": "20s"}));
    let ended = process.stopped();
    assert_eq!(ended.code, Some(0), "{}", ended.err);
    assert!(!ended.err.contains("s3cret"), "{}", ended.err);
}

#[test]
fn a_command_is_told_its_period() {
    let queue = Queue::with([]);
    queue.push_fields(json!({"period": {"from": "2026-11-30T00:00:00Z", "until": "2026-12-01T00:00:00Z"}}));
    let node = Node::start(&queue);
    let _process = Process::shell(&[&node], &[], "echo $CAMPANILE_PERIOD_FROM $CAMPANILE_PERIOD_UNTIL");
    assert_eq!(queue.settled(1)[0].output().trim(), "2026-11-30T00:00:00Z 2026-12-01T00:00:00Z");
}

#[test]
fn the_exit_code_determines_the_outcome() {
    let cases = [
        ("exit 0", "succeeded", ""),
        ("exit 75", "retry", "exit code 75"),
        ("exit 3", "failed", "exit code 3"),
        ("kill -KILL $$", "failed", "killed by signal 9"),
    ];
    let queue = Queue::with(cases.map(|(line, ..)| json!(line)));
    let node = Node::start(&queue);
    // The payload is a JSON string. Without its quotes, it is the command to run.
    let _process = Process::shell(&[&node], &[], "eval \"$(tr -d '\"')\"");
    for (lease, (line, outcome, error)) in queue.settled(cases.len()).iter().zip(cases) {
        assert_eq!(lease.result(), (outcome.to_owned(), error.to_owned()), "{line}");
    }
}

#[test]
fn output_is_forwarded_and_uploaded_and_its_last_lines_are_reported() {
    let line = "echo to-err >&2; i=0; while [ $i -lt 4000 ]; do echo line-$i; i=$((i+1)); done";
    for (flags, is_forwarded) in [(&[][..], true), (&["--quiet"], false)] {
        let queue = Queue::with([Value::Null]);
        let node = Node::start(&queue);
        let process = Process::shell(&[&node], flags, line);
        let output = queue.settled(1)[0].output();
        assert!(output.ends_with("line-3998\nline-3999\n") && !output.contains("line-100\n"));
        let uploaded = node.outputs.lock().unwrap()["lse_1"].read(0).text();
        let uploaded = String::from_utf8(uploaded).unwrap();
        assert_eq!(uploaded.lines().filter(|line| line.starts_with("line-")).count(), 4000);
        assert!(uploaded.contains("to-err\n"), "{uploaded}");
        let ended = process.stopped();
        let forwarded = ended.out.lines().filter(|line| line.starts_with("line-")).count();
        assert_eq!(forwarded, if is_forwarded { 4000 } else { 0 }, "{flags:?}");
        assert_eq!(ended.out.contains("to-err"), is_forwarded, "{flags:?}");
    }
}

#[test]
fn a_command_may_ignore_its_payload() {
    let queue = Queue::with([json!("x".repeat(200_000)), Value::Null]);
    let node = Node::start(&queue);
    let _process = Process::start(worker(&[&node], &[], &["true"]));
    for lease in queue.settled(2) {
        assert_eq!(lease.result(), ("succeeded".to_owned(), String::new()));
    }
}

#[test]
fn the_concurrency_option_limits_parallel_commands() {
    let folder = tempfile::tempdir().unwrap();
    let go = folder.path().join("go");
    let queue = Queue::with((0..9).map(Value::from));
    let node = Node::start(&queue);
    let line = format!("while ! [ -e {} ]; do sleep 0.02; done", go.display());
    let _process = Process::shell(&[&node], &["--concurrency", "3"], &line);
    queue.wait("three leases", |state| (state.leases.len() == 3).then_some(()));
    fs::write(&go, "").unwrap();
    queue.settled(9);
    assert_eq!(queue.change(|state| state.max_held), 3);
}

#[test]
fn a_missing_command_is_reported_before_any_lease() {
    let queue = Queue::with([Value::Null]);
    let node = Node::start(&queue);
    for (command, expected) in
        [("/nowhere/job", "/nowhere/job does not exist"), ("echo hi", "\"echo hi\" was not found in PATH")]
    {
        let ended = Process::start(worker(&[&node], &[], &[command])).ended();
        assert_eq!(ended.code, Some(2), "{}", ended.err);
        assert!(ended.err.contains(expected), "{}", ended.err);
    }
    assert_eq!(queue.change(|state| state.polls.len()), 0);
}

#[test]
fn a_deleted_command_costs_one_attempt_and_ends_the_worker() {
    let folder = tempfile::tempdir().unwrap();
    let job = folder.path().join("job");
    fs::copy("/bin/true", &job).unwrap();
    let queue = Queue::default();
    let node = Node::start(&queue);
    let process = Process::start(worker(&[&node], &[], &[job.to_str().unwrap()]));
    queue.wait("a request", |state| state.polls.first().map(drop));
    fs::remove_file(&job).unwrap();
    (0..5).for_each(|number| queue.push(json!(number)));
    let lease = queue.settled(1).remove(0);
    assert_eq!(lease.result().0, "retry");
    let ended = process.ended();
    assert_eq!(ended.code, Some(1), "{}", ended.err);
    assert!(ended.err.contains("cannot be started"), "{}", ended.err);
    assert_eq!(queue.change(|state| state.leases.len()), 1);
}

#[test]
fn a_worker_exits_if_its_token_queue_or_options_are_rejected() {
    for (status, code, exit) in [(401, "unauthenticated", 5), (403, "forbidden", 5), (404, "not_found", 3)] {
        let queue = Queue::default();
        let node = Node::start(&queue);
        node.set(Verb::Lease, Behavior::Problem(status, code));
        let ended = Process::start(worker(&[&node], &[], &["true"])).ended();
        assert_eq!(ended.code, Some(exit), "{code}: {}", ended.err);
    }
    let ended = Process::start(worker(&[], &["--ttl", "2h"], &["true"])).ended();
    assert_eq!(ended.code, Some(2), "{}", ended.err);
}

#[test]
fn the_start_of_a_command_and_its_duration_are_reported() {
    let queue = Queue::with([Value::Null]);
    let node = Node::start(&queue);
    let _process = Process::shell(&[&node], &[], "date +%s%3N");
    let lease = queue.settled(1).remove(0);
    let printed: i64 = lease.output().trim().parse().unwrap();
    let report = lease.settled.unwrap();
    let started = campanile_api::time::parse(report["started_at"].as_str().unwrap()).unwrap();
    assert!((0..60_000).contains(&(printed - started.as_millis())), "{report}");

    assert!(report["duration"].as_str().unwrap().ends_with("ms"), "{report}");
}
