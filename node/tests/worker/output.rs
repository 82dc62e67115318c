//! Tests how the worker library uploads output and which part of it is in the report.

use std::time::Duration;

use campanile_client::worker::{Job, Outcome, WorkerStats};
use campanile_testkit::wait::until;
use serde_json::Value;
use tokio_util::sync::CancellationToken;

use super::fake::{Lease, Queue};
use super::library::{with_ttl, worker};
use super::node::{Behavior, Node, Verb};

/// Runs one job on these nodes, and returns its lease.
async fn run<F: Future<Output = Outcome> + Send + 'static>(
    queue: &Queue,
    nodes: &[&Node],
    handler: impl Fn(Job) -> F,
) -> Lease {
    let stop = CancellationToken::new();
    let ended = stop.clone();
    let work = worker(nodes, with_ttl(Duration::from_secs(60))).run(
        move |job| {
            ended.cancel();
            handler(job)
        },
        stop,
    );
    assert_eq!(work.await.unwrap(), WorkerStats { settled: 1, lost: 0 });
    queue.settled(1).remove(0)
}

/// Returns the uploaded output of the first lease as text.
fn uploaded(node: &Node) -> Option<String> {
    let outputs = node.outputs.lock().unwrap();
    outputs.get("lse_1").map(|output| String::from_utf8(output.read(0).text()).unwrap())
}

/// Waits until a node has received output.
async fn wait_for_upload(node: &Node, text: &str) {
    until(|| uploaded(node).as_deref() == Some(text)).await;
}

#[tokio::test]
async fn output_is_uploaded_while_the_job_runs_and_its_last_lines_are_reported() {
    let queue = Queue::with([Value::Null]);
    let node = std::sync::Arc::new(Node::start(&queue));
    let served = node.clone();
    let lease = run(&queue, &[&node], move |job| {
        let served = served.clone();
        async move {
            job.output().write(b"first\n");
            wait_for_upload(&served, "first\n").await;
            (0..1_000).for_each(|line| job.output().write(format!("line {line}\n").as_bytes()));
            Outcome::succeeded()
        }
    })
    .await;
    let whole: String = (0..1_000).map(|line| format!("line {line}\n")).collect();
    assert_eq!(uploaded(&node), Some(format!("first\n{whole}")));
    let report = lease.output();
    let (gap, lines) = report.split_once('\n').unwrap();
    assert!(gap.ends_with(" bytes left out]") && whole.ends_with(lines), "{report}");
    assert!(report.len() <= 2 * 1024, "{}", report.len());
}

#[tokio::test]
async fn a_short_output_is_only_in_the_report() {
    let queue = Queue::with([Value::Null]);
    let node = Node::start(&queue);
    let lease = run(&queue, &[&node], async |job: Job| {
        job.output().write(b"short\n");
        Outcome::succeeded()
    })
    .await;
    assert_eq!((lease.output().as_str(), uploaded(&node)), ("short\n", None));
}

#[tokio::test]
async fn output_that_the_handler_returns_is_uploaded_too() {
    let queue = Queue::with([Value::Null]);
    let node = Node::start(&queue);
    let lease = run(&queue, &[&node], async |job: Job| {
        job.output().write(b"details\n");
        Outcome::succeeded().output("result")
    })
    .await;
    assert_eq!((lease.output().as_str(), uploaded(&node).as_deref()), ("result", Some("details\nresult")));
}

#[tokio::test]
async fn the_whole_output_is_uploaded_again_after_a_node_has_failed() {
    let queue = Queue::with([Value::Null]);
    let nodes = std::sync::Arc::new([Node::start(&queue), Node::start(&queue)]);
    let served = nodes.clone();
    run(&queue, &[&nodes[0], &nodes[1]], move |job| {
        let served = served.clone();
        async move {
            job.output().write(b"first\n");
            wait_for_upload(&served[0], "first\n").await;
            served[0].set(Verb::Output, Behavior::Problem(503, "not_ready"));
            job.output().write(b"second\n");
            wait_for_upload(&served[1], "first\nsecond\n").await;
            Outcome::succeeded()
        }
    })
    .await;
    assert_eq!(uploaded(&nodes[0]).as_deref(), Some("first\n"));
}
