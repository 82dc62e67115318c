//! Tests that the processes and the streams of a command behave as they do under cron.

use std::process::Command;

use serde_json::json;

use super::fake::{Queue, command};
use super::node::Node;
use super::process::{Held, Process, is_root, is_running, lines, processes, run_one, wait_for, worker};

#[test]
fn a_background_process_finishes_before_the_firing_ends() {
    let (queue, _node, _process) =
        run_one(&[], command("(sleep 1.5; echo compressed >&2) > /dev/null & echo started"));
    let lease = queue.settled(1).remove(0);
    assert_eq!((lease.result().0.as_str(), lease.output().as_str()), ("succeeded", "started\ncompressed\n"));
}

#[test]
fn a_daemon_that_has_closed_its_streams_survives_the_firing_and_the_worker() {
    let (queue, _node, mut process) = run_one(&[], command("sleep 600 > /dev/null 2>&1 & echo $!"));
    let lease = queue.settled(1).remove(0);
    assert_eq!(lease.result().0, "succeeded");
    process.signal("TERM");
    assert_eq!(process.exited(), Some(0));
    assert!(is_running(lease.output().trim()));
}

#[test]
fn a_background_process_that_reaches_the_timeout_is_no_success() {
    let fields = json!({"command": {"run": "sleep 600 & echo $!", "timeout": "2s"}});
    let (queue, _node, _process) = run_one(&[], fields);
    let lease = queue.settled(1).remove(0);
    assert_eq!(lease.result().0, "timed_out");
    assert!(!is_running(lease.output().trim()));
}

#[test]
fn a_timeout_reaches_processes_in_other_groups_and_sessions() {
    let line = "timeout 600 sh -c 'echo $$; exec sleep 600' & \
        (setsid sh -c 'trap \"\" TERM; echo $$; exec env -i sleep 600 > /dev/null 2>&1' &); \
        setsid sh -c 'trap \"echo term; exit\" TERM; echo $$; sleep 600 & wait' & wait";
    let (queue, _node, _process) =
        run_one(&["--grace", "1s"], json!({"command": {"run": line, "timeout": "3s"}}));
    let lease = queue.settled(1).remove(0);
    assert_eq!(lease.result(), ("timed_out".to_owned(), "stopped after 3s, its timeout".to_owned()));
    let output = lease.output();
    let pids: Vec<&str> = output.lines().filter(|line| line.parse::<u32>().is_ok()).collect();
    assert!(pids.len() == 3 && output.contains("term\n"), "{output}");
    assert!(pids.iter().all(|pid| !is_running(pid)), "{pids:?}");
}

#[test]
fn standard_output_and_standard_error_keep_their_order() {
    let (queue, _node, _process) =
        run_one(&[], command("for n in $(seq 100); do echo e$n >&2; echo o$n; done"));
    let expected: Vec<String> = (1..=100).map(|n| format!("e{n}\no{n}\n")).collect();
    assert_eq!(queue.settled(1)[0].output(), expected.concat());
}

#[test]
fn a_worker_whose_output_nobody_reads_delays_and_cuts_nothing_and_marks_dropped_lines() {
    let (held, queue) = (Held::new(), Queue::default());
    let node = Node::start(&queue);
    let archive = held.file("archive");
    let mut process =
        Process::unread(worker(&[&node], &["--output-archive", archive.to_str().unwrap()], &[]));
    queue.push_fields(command(&format!("seq 400000; {}; echo END", held.line())));
    held.started(1);
    // The pipe of the worker is full now.
    queue.push_fields(command("echo other"));
    assert_eq!(queue.settled(1)[1].output(), "other\n");
    process.read_output();
    held.release();
    assert!(queue.settled(2)[0].output().contains("400000\nEND\n"));
    let archived = lines(&archive.join("ns/name/2026-12-01T01-30-00Z-frg_1-attempt2.log"), 400_001);
    assert_eq!(archived.len(), 400_001);
    let out = process.stopped().out;
    let count = |line: &str| match line.strip_suffix(" lines not printed: the reader is too slow]") {
        Some(count) => count[1..].replace(',', "").parse().unwrap(),
        None => usize::from(line != "other"),
    };
    assert!(out.contains(" lines not printed"));
    assert_eq!(out.lines().map(count).sum::<usize>(), 400_001);
}

#[test]
fn another_user_can_open_the_streams_by_their_names() {
    if !is_root() {
        return eprintln!("NOT TESTED: needs root");
    }
    let line = "cat /dev/stdin; echo err > /dev/stderr; echo out > /dev/stdout";
    let fields = json!({"command": {"run": line, "user": "nobody", "stdin": "in\n"}});
    let (queue, _node, _process) = run_one(&["--allow-user", "nobody"], fields);
    assert_eq!(queue.settled(1)[0].output(), "in\nerr\nout\n");
}

/// Returns the children of a process, also those that have ended.
fn children(parent: &str) -> Vec<String> {
    let is_child = |pid: &String| {
        let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
        stat.rsplit(") ").next().and_then(|fields| fields.split(' ').nth(1)) == Some(parent)
    };
    processes().filter(is_child).collect()
}

#[test]
fn a_worker_that_is_process_1_leaves_no_zombies() {
    const UNSHARE: [&str; 4] = ["--pid", "--fork", "--kill-child", "--mount-proc"];
    if !Command::new("unshare").args(UNSHARE).arg("true").output().is_ok_and(|output| output.status.success())
    {
        return eprintln!("NOT TESTED: needs unshare, and root");
    }
    let (held, queue) = (Held::new(), Queue::default());
    queue.push_fields(command(&format!("({}) > /dev/null 2>&1 &", held.line())));
    let node = Node::start(&queue);
    let (inner, mut line) = (worker(&[&node], &[], &[]), Command::new("unshare"));
    line.args(UNSHARE).arg(inner.get_program()).args(inner.get_args());
    let process = Process::start(line);
    queue.settled(1);
    let init = children(&process.pid()).remove(0);
    let is_shell =
        |pid: &String| std::fs::read_to_string(format!("/proc/{pid}/comm")).is_ok_and(|name| name == "sh\n");
    assert!(wait_for(|| children(&init).iter().any(is_shell)), "the worker does not get the orphan");
    held.release();
    assert!(
        wait_for(|| children(&init).iter().all(|pid| !is_shell(pid) && is_running(pid))),
        "a zombie stays"
    );
}
