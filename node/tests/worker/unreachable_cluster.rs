//! Tests what jobs and commands do while their heartbeats and reports fail, and afterwards.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use campanile_client::worker::{Job, Options, Outcome, WorkerStats};
use serde_json::json;
use tokio_util::sync::CancellationToken;

use super::fake::{Queue, State};
use super::library::{self, wait, with_ttl};
use super::node::{Behavior, Node, Verb};
use super::process::{Held, Process, is_running, lines, run_one, wait_for, worker};

const DOWN: Behavior = Behavior::Problem(503, "no_quorum");

fn lease_has_ended(state: &State) -> Option<()> {
    (Instant::now() > state.leases.first()?.until + Duration::from_millis(500)).then_some(())
}

#[test]
fn an_exclusive_command_gets_sigterm_and_sigkill_before_its_lease_ends() {
    let held = Held::new();
    let line = format!("trap 'echo term >> {}' TERM; {}", held.file("signals").display(), held.line());
    let (queue, node, _process) =
        run_one(&["--ttl", "8s", "--grace", "1h"], json!({"command": {"run": line}}));
    node.set(Verb::Heartbeat, Behavior::Hang);
    let (command, _) = held.started(1);
    let until = queue.change(|state| state.leases[0].until);
    assert!(wait_for(|| {
        let (is_late, runs) = (Instant::now() > until, is_running(&command));
        assert!(!(is_late && runs), "the command has outlived its lease");
        !runs
    }));
    // The queue accepts the report only before the end of the lease.
    let error = "no heartbeat succeeded before the lease ended";
    assert_eq!(queue.settled(1)[0].result(), ("timed_out".to_owned(), error.to_owned()));
    assert_eq!(lines(&held.file("signals"), 1), ["term"]);
}

#[test]
fn the_next_attempt_waits_for_the_end_of_the_earlier_one_also_of_another_worker() {
    let held = Held::new();
    let spool = held.file("spool");
    let flags = ["--ttl", "3s", "--grace", "1s", "--concurrency", "2", "--spool", spool.to_str().unwrap()];
    let line = format!("trap '' TERM; {}", held.line());
    let (queue, node, mut first) =
        run_one(&flags, json!({"command": {"run": line}, "may_outlive_lease": true}));
    let (command, _) = held.started(1);
    super::spool::wait_for_file(&spool, "lse_1");
    first.signal("KILL");
    first.exited();
    let _second = Process::start(worker(&[&node], &flags, &[]));
    let polls = queue.change(|state| state.polls.len());
    queue.wait("a request", |state| (state.polls.len() > polls).then_some(()));
    queue.change(|state| state.leases[0].lost = true);
    let check = format!("if kill -0 {command} 2> /dev/null; then echo beside; else echo after; fi");
    queue.push_fields(
        json!({"command": {"run": check}, "firing": "frg_1", "attempt": 3, "may_outlive_lease": true}),
    );
    assert_eq!(queue.settled(1)[1].output(), "after\n");
}

#[test]
fn a_worker_takes_no_firings_while_its_command_is_overdue() {
    let held = Held::new();
    let fields = json!({"command": {"run": held.line()}, "may_outlive_lease": true});
    let (queue, node, _process) = run_one(&["--ttl", "2s"], fields);
    let (command, _) = held.started(1);
    node.set(Verb::Heartbeat, DOWN);
    queue
        .wait("a request for no firings", |state| state.polls.iter().find(|poll| poll["max"] == 0).map(drop));
    queue.wait("the end of the lease", lease_has_ended);
    queue.push_fields(json!({"command": {"run": "true"}, "may_outlive_lease": true}));
    let (beats, requests) = queue.change(|state| (state.leases[0].beats, state.requests.len()));
    queue.wait("a failed heartbeat", |state| (state.requests.len() > requests).then_some(()));
    assert_eq!(queue.change(|state| state.leases.len()), 1);
    node.set(Verb::Heartbeat, Behavior::Normal);
    assert!(queue.settled(1)[0].beats > beats && is_running(&command));
    held.release();
    assert!(wait_for(|| queue.change(|state| state.leases[0].settled.is_some())));
}

#[tokio::test]
async fn a_job_outlives_its_lease_and_its_success_is_reported_later() {
    let queue = Queue::with_outliving_firing();
    let node = Node::start(&queue);
    node.set(Verb::Heartbeat, DOWN);
    node.set(Verb::Settle, DOWN);
    let (stop, watched) = (CancellationToken::new(), queue.clone());
    let handler = move |job: Job| {
        let queue = watched.clone();
        async move {
            wait(&queue, "the end of the lease", lease_has_ended).await;
            job.stop().map_or_else(Outcome::succeeded, |stop| Outcome::failed(stop.as_str()))
        }
    };
    let run = library::worker(&[&node], with_ttl(Duration::from_secs(2))).run(handler, stop.clone());
    let outage = async {
        wait(&queue, "reports", |state| (state.leases.first()?.settle_keys.len() >= 3).then_some(())).await;
        stop.cancel();
        node.set(Verb::Settle, Behavior::Normal);
    };
    let (totals, ()) = tokio::join!(run, outage);
    assert_eq!(totals.unwrap(), WorkerStats { settled: 1, lost: 0 });
    assert_eq!(queue.settled(1)[0].result(), ("succeeded".to_owned(), String::new()));
}

#[tokio::test]
async fn a_job_does_not_run_again_after_its_success_was_rejected() {
    let queue = Queue::with_outliving_firing();
    let node = Node::start(&queue);
    let (stop, runs) = (CancellationToken::new(), Arc::new(AtomicUsize::new(0)));
    let (changed, counted) = (queue.clone(), runs.clone());
    let handler = move |_job: Job| {
        let (queue, runs) = (changed.clone(), counted.clone());
        async move {
            runs.fetch_add(1, Ordering::Relaxed);
            queue.change(|state| state.leases[0].lost = true);
            queue.push_fields(json!({"firing": "frg_1", "attempt": 3}));
            Outcome::succeeded().output("first")
        }
    };
    let options = Options { concurrency: 2, ..Options::new("batch", "test") };
    let run = library::worker(&[&node], options).run(handler, stop.clone());
    let end = async {
        wait(&queue, "an outcome", |state| state.leases.get(1)?.settled.as_ref().map(drop)).await;
        stop.cancel();
    };
    let (totals, ()) = tokio::join!(run, end);
    assert_eq!(totals.unwrap(), WorkerStats { settled: 1, lost: 1 });
    assert_eq!((queue.settled(1)[1].output().as_str(), runs.load(Ordering::Relaxed)), ("first", 1));
}
