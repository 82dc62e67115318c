//! Tests a worker whose nodes die, hang or return errors.

use std::fs;

use serde_json::Value;

use super::fake::Queue;
use super::node::{Behavior, Node, Verb};
use super::process::{Process, lines};

/// Starts a command that waits for the file `go`. Returns the worker, and a function that creates the file.
fn start_command(queue: &Queue, nodes: &[&Node], ttl: &str) -> (Process, impl FnOnce() + use<>) {
    let folder = tempfile::tempdir().unwrap();
    let (go, started) = (folder.path().join("go"), folder.path().join("started"));
    let line = format!("echo >> {}; while ! [ -e {} ]; do sleep 0.02; done", started.display(), go.display());
    let process = Process::shell(nodes, &["--ttl", ttl], &line);
    queue.push(Value::Null);
    lines(&started, 1);
    (process, move || {
        let folder = folder;
        fs::write(folder.path().join("go"), "").unwrap();
        // The command checks for the file until it ends, so the directory must stay.
        let _ = folder.keep();
    })
}

fn wait_for_heartbeats(queue: &Queue, more: usize) {
    let beats = queue.change(|state| state.leases[0].beats);
    queue.wait("heartbeats", |state| (state.leases[0].beats >= beats + more).then_some(()));
}

#[test]
fn heartbeats_and_outcomes_go_to_the_second_node_when_the_first_one_fails() {
    let queue = Queue::default();
    let (one, two) = (Node::start(&queue), Node::start(&queue));
    let (process, go) = start_command(&queue, &[&one, &two], "6s");
    drop(one);
    wait_for_heartbeats(&queue, 2);
    go();
    assert_eq!(queue.settled(1)[0].result().0, "succeeded");
    queue.push(Value::Null);
    queue.settled(2);
    let ended = process.stopped();
    assert_eq!(ended.code, Some(0), "{}", ended.err);
}

#[test]
fn a_hanging_node_costs_no_lease_if_another_node_responds() {
    let queue = Queue::default();
    let (one, two) = (Node::start(&queue), Node::start(&queue));
    let (_process, go) = start_command(&queue, &[&one, &two], "8s");
    one.set(Verb::Heartbeat, Behavior::Hang);
    one.set(Verb::Settle, Behavior::Hang);
    wait_for_heartbeats(&queue, 3);
    go();
    let lease = queue.settled(1).remove(0);
    assert_eq!((lease.result().0.as_str(), lease.refused), ("succeeded", 0));
}

#[test]
fn an_outcome_is_retried_with_the_same_key_until_it_is_accepted() {
    for (status, code) in [(503, "no_quorum"), (504, "unknown_outcome"), (500, "internal")] {
        let queue = Queue::default();
        let node = Node::start(&queue);
        node.set(Verb::Settle, Behavior::Problem(status, code));
        let (_process, go) = start_command(&queue, &[&node], "20s");
        go();
        queue.wait("two requests", |state| (state.leases[0].settle_keys.len() >= 2).then_some(()));
        node.set(Verb::Settle, Behavior::Normal);
        let keys = queue.settled(1).remove(0).settle_keys;
        assert!(keys.len() >= 3 && !keys[0].is_empty(), "{keys:?}");
        assert!(keys.iter().all(|key| *key == keys[0]), "{keys:?}");
    }
}

#[test]
fn an_outcome_is_sent_again_after_a_lost_response_and_counts_once() {
    let queue = Queue::default();
    let node = Node::start(&queue);
    node.set(Verb::Settle, Behavior::LoseResponse);
    let (process, go) = start_command(&queue, &[&node], "20s");
    go();
    queue.wait("two requests", |state| (state.leases[0].settle_keys.len() >= 2).then_some(()));
    node.set(Verb::Settle, Behavior::Normal);
    let ended = process.stopped();
    assert!(ended.err.contains("settled") && !ended.err.contains("rejected"), "{}", ended.err);
    assert_eq!(ended.code, Some(0));
}

#[test]
fn a_worker_that_is_started_before_the_cluster_waits_for_it() {
    let queue = Queue::with([Value::Null]);
    let node = Node::start(&queue);
    node.set(Verb::Lease, Behavior::Problem(503, "not_ready"));
    let process = Process::shell(&[&node], &[], "true");
    queue.wait("a repeated request", |state| state.requests.get(1).map(drop));
    node.set(Verb::Lease, Behavior::Normal);
    queue.settled(1);
    assert_eq!(process.stopped().code, Some(0));
}

#[test]
fn a_lease_request_is_retried_with_the_same_key_after_a_lost_response() {
    let queue = Queue::with([Value::Null]);
    let node = Node::start(&queue);
    node.set(Verb::Lease, Behavior::LoseResponse);
    let _process = Process::shell(&[&node], &["--ttl", "2m"], "true");
    let keys = queue.wait("two requests", |state| (state.polls.len() >= 2).then(|| state.poll_keys.clone()));
    node.set(Verb::Lease, Behavior::Normal);
    assert!(!keys[0].is_empty() && keys[0] == keys[1], "{keys:?}");
}
