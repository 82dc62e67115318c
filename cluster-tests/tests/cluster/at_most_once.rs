//! At-most-once delivery: nodes are killed repeatedly while schedules fire, and no firing reaches its receiver twice.
//! If the result is lost, the firing ends as `unknown`.
//!
//! Set `SEED` and `KILLS` for another run; `make crash-tests` does a long one.

use std::time::Duration;

use campanile_cluster_tests::cluster::{Cluster, Options};
use campanile_cluster_tests::collect_history::check_after_settling;
use campanile_cluster_tests::history_checker::CheckResult;
use campanile_cluster_tests::receiver::{Behavior, ConnectionFault, Receiver, now};
use campanile_cluster_tests::schedule_fixtures::{self, Schedule};
use campanile_testkit::seed::{Rng, Seed, env_number};
use serde_json::json;

/// Each fires every second, so that requests are in progress at every kill.
const SCHEDULES: u64 = 12;
/// Delay of a successful response; long enough for a node to be killed before it.
const ANSWER: Duration = Duration::from_millis(200);
/// How long a node runs before the next is killed.
const BETWEEN: Duration = Duration::from_millis(600);

#[tokio::test(flavor = "multi_thread")]
async fn at_most_once_firings_arrive_once_despite_node_kills() {
    let seed = Seed::from_environment();
    let kills = env_number("KILLS", 20);
    let mut receiver = Receiver::start().await;
    receiver.set_behavior("/slow", Behavior::After(ANSWER, 204));
    receiver.set_behavior("/busy", Behavior::Status(503));
    let (resets, hangs) =
        (receiver.open(ConnectionFault::Resets).await, receiver.open(ConnectionFault::Hangs).await);
    let mut cluster = Cluster::start(Options::as_shipped(seed)).await;
    let urls = [receiver.url("/busy"), format!("{resets}/resets"), format!("{hangs}/hangs")];
    schedule_fixtures::create_all(&cluster.api(1), &schedules(&receiver.url("/slow"), &urls)).await.unwrap();

    let mut rng = seed.rng("kills");
    let mut leaders = 0;
    for kill in 1..=kills {
        leaders += u64::from(kill_one(&mut cluster, &mut rng, kill).await);
    }
    eprintln!("{kills} nodes were killed, {leaders} of them led");

    let result = check_after_settling(&cluster, || receiver.calls(), now()).await.unwrap();
    eprintln!("{result}");
    assert_proven(&result, kills);
}

/// Most receivers answer with success. One is busy, one closes the connection, one never answers.
fn schedules(slow: &str, others: &[String; 3]) -> Vec<Schedule> {
    let url = |n: usize| others.get(n).map_or(slow, |url| url);
    let at_most_once = json!({
        "delivery": "at_most_once", "deadline": "15s",
        "retry": { "max_attempts": 5, "initial": "100ms", "max": "200ms" },
        "target": { "webhook": { "timeout": "1s" } },
    });
    let schedule = |n: u64| {
        let spec = schedule_fixtures::every_second(n * 1000 / SCHEDULES);
        schedule_fixtures::schedule(&format!("once/n{n}"), &spec, url(n as usize)).with(&at_most_once)
    };
    (0..SCHEDULES).map(schedule).collect()
}

/// Kills a random node, starts it again immediately and waits for it, so that a majority always runs. Returns whether
/// it was the leader.
async fn kill_one(cluster: &mut Cluster, rng: &mut Rng, kill: u64) -> bool {
    let leader = cluster.leader().await;
    let node = 1 + rng.below(3) as usize;
    // Kill at a random point of the second.
    tokio::time::sleep(rng.between(Duration::ZERO, BETWEEN)).await;
    cluster.kill(node);
    cluster.spawn(node);
    cluster.wait_ready_of(node).await;
    if kill.is_multiple_of(100) {
        eprintln!("{kill} kills");
    }
    node == leader
}

fn assert_proven(result: &CheckResult, kills: u64) {
    result.assert_clean();
    let counts = result.counts;
    assert_eq!(counts.repeated, 0, "no firing arrived twice: {result}");
    assert!(counts.fired as u64 > kills * SCHEDULES / 4, "the run has too few firings: {result}");
    assert!(counts.leases_ended > 0, "requests were under way when their nodes died: {result}");
    assert!(counts.unknown >= counts.leases_ended, "and their results are unknown: {result}");
}
