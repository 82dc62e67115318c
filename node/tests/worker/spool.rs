//! Tests that the spool keeps results, and that no fault of it stops a command.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};

use super::fake::Queue;
use super::node::{Behavior, Node, Verb};
use super::process::{Held, Process, run_one, wait_for, worker};

const DOWN: Behavior = Behavior::Problem(503, "no_quorum");

/// Waits until a file in the spool contains `text`, and returns it.
#[track_caller]
pub(crate) fn wait_for_file(spool: &Path, text: &str) -> PathBuf {
    let find = || {
        let mut files = fs::read_dir(spool).ok()?.flatten().map(|file| file.path());
        files.find(|file| fs::read_to_string(file).is_ok_and(|content| content.contains(text)))
    };
    assert!(wait_for(|| find().is_some()), "no file in the spool has {text}");
    find().unwrap()
}

fn firing(held: &Held) -> Value {
    json!({"command": {"run": format!("{}; echo done", held.line())}, "may_outlive_lease": true})
}

/// Lets a command succeed while the node accepts no report, and then kills all processes of the worker.
fn success_before_a_reboot(held: &Held, spool: &Path) -> (Queue, Node) {
    let (queue, node, mut process) = run_one(&["--spool", spool.to_str().unwrap()], firing(held));
    node.set(Verb::Settle, DOWN);
    held.release();
    let file = wait_for_file(spool, "succeeded");
    let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    assert_eq!((mode(spool), mode(&file)), (0o700, 0o600));
    process.kill_all();
    queue.change(|state| state.requests.clear());
    (queue, node)
}

#[test]
fn the_next_worker_reports_a_result_before_it_takes_firings() {
    let held = Held::new();
    let spool = held.file("spool");
    let (queue, node) = success_before_a_reboot(&held, &spool);
    // The worker of another cluster leaves it alone.
    let (other, _node, process) =
        run_one(&["--spool", spool.to_str().unwrap()], json!({"command": {"run": "true"}}));
    assert_eq!(other.settled(1)[0].output(), "");
    process.stopped();

    queue.change(|state| state.polls.clear());
    let tries = queue.change(|state| state.leases[0].settle_keys.len());
    let _next = Process::start(worker(&[&node], &["--spool", spool.to_str().unwrap()], &[]));
    queue.wait("three reports", |state| (state.leases[0].settle_keys.len() >= tries + 3).then_some(()));
    assert!(queue.change(|state| state.polls.iter().all(|poll| poll["max"] == 0)));
    node.set(Verb::Settle, Behavior::Normal);
    let lease = queue.settled(1).remove(0);
    assert_eq!((lease.result().0.as_str(), lease.output().as_str()), ("succeeded", "done\n"));
    assert!(wait_for(|| fs::read_dir(&spool).unwrap().count() == 0));
    queue.wait("a request", |state| state.polls.iter().find(|poll| poll["max"] != 0).map(drop));
}

#[test]
fn a_firing_whose_success_is_in_the_spool_does_not_run_again() {
    let held = Held::new();
    let spool = held.file("spool");
    let (queue, node) = success_before_a_reboot(&held, &spool);
    node.set(Verb::Settle, Behavior::Normal);
    queue.change(|state| state.leases[0].lost = true);
    queue.push_fields(json!({"command": {"run": held.line()}, "firing": "frg_1", "attempt": 3}));
    let _next = Process::start(worker(&[&node], &["--spool", spool.to_str().unwrap()], &[]));
    let lease = queue.settled(1).remove(1);
    assert_eq!(
        (lease.result().0.as_str(), lease.output().as_str(), held.starts()),
        ("succeeded", "done\n", 1)
    );
}

/// Checks that the result of a running command arrives after an outage.
fn result_arrives(held: &Held, queue: &Queue, node: &Node) {
    node.set(Verb::Settle, DOWN);
    held.release();
    queue.wait("two reports", |state| (state.leases.first()?.settle_keys.len() >= 2).then_some(()));
    node.set(Verb::Settle, Behavior::Normal);
    let lease = queue.settled(1).remove(0);
    assert_eq!((lease.result().0.as_str(), lease.output().as_str()), ("succeeded", "done\n"));
}

#[test]
fn a_spool_that_cannot_be_created_costs_no_result() {
    let held = Held::new();
    fs::write(held.file("file"), "").unwrap();
    let (queue, node, process) =
        run_one(&["--spool", held.file("file/spool").to_str().unwrap()], firing(&held));
    result_arrives(&held, &queue, &node);
    let ended = process.stopped();
    assert!(ended.code == Some(0) && ended.err.contains("set --spool to a writable directory"), "{ended:?}");
}

#[test]
fn a_full_spool_costs_no_result() {
    let (held, queue) = (Held::new(), Queue::default());
    queue.push_fields(firing(&held));
    let node = Node::start(&queue);
    let (inner, mut line) = (worker(&[&node], &[], &[]), Command::new("sh"));
    // No file can grow beyond 100 bytes. The write fails, as it does on a full disk.
    line.args(["-c", "trap '' XFSZ; exec prlimit --fsize=100 \"$@\"", "sh"]);
    line.arg(inner.get_program()).args(inner.get_args());
    let process = Process::start(line);
    result_arrives(&held, &queue, &node);
    let err = process.stopped().err;
    assert_eq!(err.matches("the spool cannot be written, keeping the result in memory").count(), 1, "{err}");
}

#[test]
fn damaged_files_are_set_aside_and_a_deleted_spool_is_created_again() {
    let held = Held::new();
    let spool = held.file("spool");
    fs::create_dir_all(spool.join("folder.attempt")).unwrap();
    for (name, content) in
        [("empty", &b""[..]), ("cut", b"{\"format\":\"campanile-att"), ("noise", b"\xff\0\n\n{}")]
    {
        let file = spool.join(format!("{name}.attempt"));
        fs::write(&file, content).unwrap();
        fs::set_permissions(file, fs::Permissions::from_mode(0o600)).unwrap();
    }
    let (queue, node, process) = run_one(&["--spool", spool.to_str().unwrap()], firing(&held));
    node.set(Verb::Settle, DOWN);
    held.started(1);
    assert!(wait_for(|| ["empty", "cut", "noise"]
        .iter()
        .all(|name| spool.join(format!("{name}.damaged")).exists())));
    wait_for_file(&spool, "lse_1");
    fs::remove_dir_all(&spool).unwrap();
    held.release();
    wait_for_file(&spool, "succeeded");
    result_arrives(&held, &queue, &node);
    let err = process.stopped().err;
    assert_eq!(err.matches("ignoring a file in the spool").count(), 4, "{err}");
}
