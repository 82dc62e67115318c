//! Tests how long a worker holds a lease: it counts by its own clock, from before the request.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use campanile_client::worker::{Job, Outcome, StopReason, WorkerStats};
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use super::fake::Queue;
use super::library::{wait, with_ttl, worker};
use super::node::{Behavior, Node, Verb};

/// Runs a worker whose jobs wait until they have to stop. Returns the reason and the time of the first stop.
async fn until_stopped(queue: &Queue, node: &Node, ttl: Duration) -> (StopReason, Duration, WorkerStats) {
    let stop = CancellationToken::new();
    let first_stop = Arc::new(Mutex::new(None));
    let (started, recorded, end) = (Instant::now(), first_stop.clone(), stop.clone());
    let run = worker(&[node], with_ttl(ttl)).run(
        move |job: Job| {
            let (recorded, end) = (recorded.clone(), end.clone());
            async move {
                let reason = job.cancelled().await;
                recorded.lock().unwrap().get_or_insert((reason, started.elapsed()));
                end.cancel();
                // It was stopped early, so this must not count.
                Outcome::succeeded()
            }
        },
        stop,
    );
    let totals = run.await.unwrap();
    let (reason, after) = first_stop.lock().unwrap().take().unwrap();
    assert_eq!(queue.change(|state| state.leases.len()), 1);
    (reason, after, totals)
}

#[tokio::test]
async fn an_exclusive_job_stops_before_its_lease_ends_even_if_its_renewal_hangs() {
    // B157: the renewal is blocked for longer than the remaining time of the lease.
    let queue = Queue::with([Value::Null]);
    let node = Node::start(&queue);
    node.set(Verb::Heartbeat, Behavior::Hang);
    let ttl = Duration::from_secs(4);
    let (why, when, totals) = until_stopped(&queue, &node, ttl).await;
    // The queue accepts the report only before the end of the lease.
    assert_eq!((why, totals), (StopReason::Expired, WorkerStats { settled: 1, lost: 0 }));
    assert!(when >= ttl * 3 / 4, "the lease was lost too early: {when:?}");
    assert_eq!(queue.settled(1)[0].result().0, "timed_out");
}

#[tokio::test]
async fn a_rejected_heartbeat_ends_the_lease() {
    let queue = Queue::with_outliving_firing();
    let node = Node::start(&queue);
    node.set(Verb::Heartbeat, Behavior::Problem(409, "lease_lost"));
    let (why, when, totals) = until_stopped(&queue, &node, Duration::from_secs(3)).await;
    assert_eq!((why, totals.lost), (StopReason::LeaseLost, 1));
    assert!(when >= Duration::from_millis(900), "{when:?}");
}

#[tokio::test]
async fn heartbeats_do_not_extend_a_lease_beyond_the_deadline() {
    let queue = Queue::default();
    queue.push_until(Value::Null, Duration::from_secs(5));
    let node = Node::start(&queue);
    let (why, when, totals) = until_stopped(&queue, &node, Duration::from_secs(3)).await;
    assert_eq!((why, totals.settled + totals.lost), (StopReason::Deadline, 1));
    assert!(when >= Duration::from_secs(4), "the lease was lost before the deadline: {when:?}");
    assert!(queue.change(|state| state.leases[0].beats) >= 3);
}

#[tokio::test]
async fn a_firing_with_a_near_deadline_starts_after_a_long_poll() {
    let queue = Queue::default();
    // The lease is granted after a wait that is longer than the time until the deadline.
    queue.push_until(json!(1), Duration::from_secs(3));
    let node = Node::start(&queue);
    node.set(Verb::Lease, Behavior::DelayRequest(Duration::from_millis(3_500)));
    let stop = CancellationToken::new();
    let run = worker(&[&node], with_ttl(Duration::from_secs(30)))
        .run(async |_job: Job| Outcome::succeeded().output("started"), stop.clone());
    let end = async {
        wait(&queue, "an outcome", |state| state.leases.first()?.settled.as_ref().map(drop)).await;
        stop.cancel();
    };
    let (totals, ()) = tokio::join!(run, end);
    assert_eq!(totals.unwrap(), WorkerStats { settled: 1, lost: 0 });
}

#[tokio::test]
async fn a_firing_that_arrives_after_its_lease_expired_is_not_started() {
    let queue = Queue::with([json!("late")]);
    let node = Node::start(&queue);
    node.set(Verb::Lease, Behavior::DelayResponse(Duration::from_millis(1_300)));
    let stop = CancellationToken::new();
    let run = worker(&[&node], with_ttl(Duration::from_secs(1)))
        .run(async |_job: Job| Outcome::succeeded(), stop.clone());
    let end = async {
        wait(&queue, "a rejected heartbeat", |state| (state.leases.first()?.refused > 0).then_some(())).await;
        stop.cancel();
    };
    let (totals, ()) = tokio::join!(run, end);
    assert_eq!(totals.unwrap(), WorkerStats { settled: 0, lost: 1 });
    assert!(
        queue.change(|state| state.leases[0].settle_keys.is_empty()),
        "there is no result without a start"
    );
}
