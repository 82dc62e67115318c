//! Tests what a worker says about itself: namespaces, permanence, its name and version, and its end.

use campanile_client::worker::{Job, Options, Outcome};
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use super::fake::Queue;
use super::library;
use super::node::Node;
use super::process::{Held, is_root, run_one};

const LEASE: &str = "/v1/queues/batch/lease";

/// Returns the method and the address of the requests that concern the queue, without repetitions.
fn requests(queue: &Queue) -> Vec<String> {
    let all = queue.change(|state| state.requests.clone());
    let of_queue = all
        .iter()
        .filter(|(_, path, _)| path.starts_with("/v1/queues/") && !path.ends_with("immediate=true"));
    let mut requests: Vec<String> = of_queue.map(|(method, path, _)| format!("{method} {path}")).collect();
    requests.dedup();
    requests
}

#[test]
fn a_worker_sends_its_namespaces_and_its_permanence_and_signs_off() {
    for (flags, query) in [
        (&[][..], "?permanent=true"),
        (&["--ephemeral"], ""),
        (&["--namespace", "a", "--namespace", "b"], "?namespace=a&namespace=b&permanent=true"),
    ] {
        let (queue, _node, process) = run_one(flags, json!({"command": {"run": "true"}}));
        queue.settled(1);
        assert_eq!(process.stopped().code, Some(0));
        let sign_off = "DELETE /v1/queues/batch/workers/host-1%2F7".to_owned();
        assert_eq!(requests(&queue), [format!("POST {LEASE}{query}"), sign_off]);
    }
}

#[test]
fn a_permanent_worker_that_is_full_or_drains_asks_for_no_firings() {
    let held = Held::new();
    let fields = json!({"command": {"run": held.line()}});
    let workers = [run_one(&["--concurrency", "1"], fields.clone()), run_one(&[], fields)];
    held.started(2);
    workers[1].2.signal("TERM");
    for (queue, ..) in &workers {
        queue.wait("a keep-alive", |state| state.polls.iter().find(|poll| poll["max"] == 0).map(drop));
        assert_eq!(requests(queue), [format!("POST {LEASE}?permanent=true")]);
    }
}

#[tokio::test]
async fn the_library_names_itself_is_not_permanent_and_signs_off() {
    let queue = Queue::with([Value::Null]);
    let node = Node::start(&queue);
    let stop = CancellationToken::new();
    let ended = stop.clone();
    let handler = move |_job: Job| {
        ended.cancel();
        async { Outcome::succeeded() }
    };
    let worker = library::worker(&[&node], Options::new("batch", "a b")).with_namespaces(["shop"]);
    assert_eq!(worker.run(handler, stop).await.unwrap().settled, 1);
    assert_eq!(
        requests(&queue),
        [&format!("POST {LEASE}?namespace=shop"), "DELETE /v1/queues/batch/workers/a%20b"]
    );
    let user_agent = queue.change(|state| state.requests[0].2.clone());
    assert_eq!(user_agent, concat!("campanile-rust/", env!("CARGO_PKG_VERSION")));
}

#[test]
fn only_a_worker_without_privileges_runs_an_untrusted_command() {
    let fields = json!({"command": {"run": "echo ran"}, "untrusted": true, "retry_on": "any"});
    let (queue, _node, _process) = run_one(&[], fields);
    let lease = queue.settled(1).remove(0);
    let ((outcome, error), output) = (lease.result(), lease.output());
    if is_root() {
        assert_eq!((outcome.as_str(), output.as_str()), ("failed", ""));
        assert!(error.contains("start the worker with --namespace ns"), "{error}");
    } else {
        assert_eq!((outcome.as_str(), output.as_str()), ("succeeded", "ran\n"));
    }
}
