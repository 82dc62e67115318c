//! Every firing ends, whatever processes fail and however receivers answer. The leader, another node and a worker are
//! each killed and each stopped past their leases, while receivers fail, hang, reset connections, redirect, and return
//! `Retry-After`.
//!
//! The test checks the ledger of every node, the recorded calls and the journal of the workers' commands. Set `SEED`
//! for another run.

use std::collections::BTreeMap;
use std::time::Duration;

use campanile_cluster_tests::cluster::{Cluster, Options};
use campanile_cluster_tests::collect_history::check_after_settling;
use campanile_cluster_tests::nemesis::{plan_process_faults, run_process_faults};
use campanile_cluster_tests::receiver::{Behavior, Call, ConnectionFault, Receiver, now};
use campanile_cluster_tests::schedule_fixtures::{self, Schedule};
use campanile_cluster_tests::wait::wait_for;
use campanile_cluster_tests::workers::{WorkerOptions, Workers};
use campanile_testkit::seed::{Rng, Seed};
use serde_json::{Value, json};

const WEBHOOKS: usize = 24;
const QUEUED: usize = 6;
const QUEUE: &str = "batch";
/// The target of the redirect. No call may arrive there.
const ELSEWHERE: &str = "/elsewhere";
/// The shortest lease that leaves time for heartbeats.
const TTL: Duration = Duration::from_secs(2);
const PAST_A_WORKERS_LEASE: Duration = Duration::from_millis(3_000);
/// How long the cluster may take to recover.
const CALM_WITHIN: Duration = Duration::from_secs(60);

#[tokio::test(flavor = "multi_thread")]
async fn every_firing_ends_despite_faults_on_both_sides() {
    let seed = Seed::from_environment();
    let faults = plan_process_faults(seed, PAST_A_WORKERS_LEASE);
    faults.iter().for_each(|fault| eprintln!("planned: {fault}"));
    let mut receiver = Receiver::start().await;
    let urls = urls(&mut receiver).await;
    let mut cluster = Cluster::start(Options::as_shipped(seed)).await;
    let folder = tempfile::tempdir().unwrap();
    let mut workers = Workers::start_all(&cluster, folder.path(), plan());
    let schedules = schedules(&urls, &mut seed.rng("schedules"));
    schedule_fixtures::create_all(&cluster.api(1), &schedules).await.unwrap();
    wait_for_work(&receiver, &workers).await;

    run_process_faults(&mut cluster, &mut workers, || receiver.calls(), &faults).await;
    wait_for_work(&receiver, &workers).await;

    let calls = || all_calls(&receiver, &workers);
    let result = check_after_settling(&cluster, calls, now()).await.unwrap();
    eprintln!("{result}");
    result.assert_clean();
    let counts = result.counts;
    assert_eq!((counts.ledgers, counts.schedules), (3, WEBHOOKS + QUEUED));
    assert!(counts.leader_epochs > 2, "at least two leaders must be replaced: {result}");
    assert!(counts.leases_ended > 0, "some leases must expire because of the faults: {result}");
    assert_everything_happened(&calls());
}

fn plan() -> WorkerOptions {
    WorkerOptions {
        queue: QUEUE.to_owned(),
        count: 3,
        concurrency: 4,
        ttl: TTL,
        works: Duration::from_millis(300),
        retried: 7,
    }
}

/// Returns a URL for each kind of response.
async fn urls(receiver: &mut Receiver) -> Vec<String> {
    let behaviors = [
        ("/fine", Behavior::Status(204)),
        ("/slow", Behavior::After(Duration::from_millis(300), 200)),
        ("/fails", Behavior::Status(500)),
        ("/flaky", Behavior::FailFirst(1)),
        ("/limited", Behavior::BusyFirst { failing: 2, status: 429, retry_after: 1 }),
        ("/busy", Behavior::BusyFirst { failing: 1, status: 503, retry_after: 1 }),
        ("/redirects", Behavior::Redirect(ELSEWHERE)),
        ("/gone", Behavior::Status(410)),
        ("/fenced", Behavior::Fenced(Duration::from_millis(50))),
    ];
    let mut urls = Vec::new();
    for (path, behavior) in behaviors {
        receiver.set_behavior(path, behavior);
        urls.push(receiver.url(path));
    }
    for (fault, path) in [
        (ConnectionFault::Resets, "/resets"),
        (ConnectionFault::Hangs, "/hangs"),
        (ConnectionFault::Trickles, "/trickles"),
    ] {
        urls.push(format!("{}{path}", receiver.open(fault).await));
    }
    urls
}

/// Creates at least one schedule for each URL, others at random, and one for the queue.
fn schedules(urls: &[String], rng: &mut Rng) -> Vec<Schedule> {
    let mut schedules = Vec::new();
    for n in 0..WEBHOOKS {
        let url = urls.get(n).unwrap_or_else(|| &urls[rng.below(urls.len() as u64) as usize]);
        let spec = schedule_fixtures::every_second(rng.below(1_000));
        let schedule = schedule_fixtures::schedule(&format!("hooks/n{n}"), &spec, url).with(&policy(url));
        schedules.push(if rng.below(5) == 0 { schedule.with(&at_most_once()) } else { schedule });
    }
    for n in 0..QUEUED {
        let body = json!({
            "specs": [schedule_fixtures::every_second(rng.below(1_000))],
            "target": { "queue": { "name": QUEUE, "priority": n } },
            "overlap": if n % 2 == 0 { "allow" } else { "queue_all" },
            "retry": { "max_attempts": 5, "initial": "100ms", "max": "500ms" },
        });
        schedules.push(Schedule { name: format!("queued/n{n}"), body });
    }
    schedules
}

/// If a receiver never answers, its firings are given up soon, because a node calls such a host less and less often.
/// Where tokens are compared, one firing runs at a time, because parallel calls can arrive in any order.
fn policy(url: &str) -> Value {
    let is = |paths: &[&str]| paths.iter().any(|path| url.ends_with(path));
    json!({
        "target": { "webhook": { "timeout": "1s" } },
        "retry": { "max_attempts": 4, "initial": "200ms", "max": "1s" },
        "deadline": if is(&["/resets", "/hangs"]) { "15s" } else { "50s" },
        "overlap": if is(&["/fenced"]) { "queue_all" } else { "allow" },
    })
}

fn at_most_once() -> Value {
    json!({ "delivery": "at_most_once" })
}

/// Waits until receivers and workers get new firings.
async fn wait_for_work(receiver: &Receiver, workers: &Workers) {
    let since = now();
    let of_now = |calls: Vec<Call>| {
        calls.iter().any(|call| {
            call.scheduled_at.is_some_and(|scheduled_at| scheduled_at > since) && call.is_delivered()
        })
    };
    wait_for("firings of now, delivered and done", CALM_WITHIN, async || {
        (of_now(receiver.calls()) && of_now(workers.calls())).then_some(())
    })
    .await;
}

fn all_calls(receiver: &Receiver, workers: &Workers) -> Vec<Call> {
    let mut calls = receiver.calls();
    calls.extend(workers.calls());
    calls.sort_by_key(|call| call.received_at);
    calls
}

/// Asserts that every kind of response and failure occurred.
fn assert_everything_happened(calls: &[Call]) {
    let mut paths: BTreeMap<&str, usize> = BTreeMap::new();
    calls.iter().for_each(|call| *paths.entry(call.path.as_str()).or_default() += 1);
    eprintln!("calls: {paths:?}");
    for path in
        ["/fine", "/fails", "/limited", "/busy", "/redirects", "/gone", "/fenced", "/resets", "/hangs", ""]
    {
        assert!(paths.contains_key(path), "nothing came to {path:?}: {paths:?}");
    }
    assert!(!paths.contains_key(ELSEWHERE), "a redirect was followed: {paths:?}");
    let nodes: std::collections::BTreeSet<&str> = calls.iter().map(|call| call.node.as_str()).collect();
    assert!(nodes.len() >= 5, "every node and more than one worker did something: {nodes:?}");
    assert!(calls.iter().any(|call| call.asked_to_wait.is_some()), "some response must have Retry-After");
}
