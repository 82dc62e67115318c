//! The failover matrix of a whole machine: a node fails together with the workers beside it, and the jobs that they run.

use std::process::Command;

use campanile_cluster_tests::receiver::now;
use campanile_cluster_tests::wait::wait_for;
use rustix::process::Signal;
use serde_json::json;

use crate::lab::{Lab, WITHIN, wait, wait_until_millisecond};
use crate::network::OWN;
use crate::proxy::Route;
use crate::workers::{AT_MOST_ONCE, EXCLUSIVE, PLAIN, Workers, create_commands};

/// The node of the machine that fails. All workers use node 1, so their requests still wait there afterwards.
const VICTIM: usize = 2;
/// The seconds between `SIGTERM` and the loss of power.
const SHUTDOWN: f64 = 3.0;
/// The number of scheduled times of the new jobs that are checked. A request waits for at most 20 seconds.
const NEW_RUNS: i64 = 25;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Failure {
    PowerLoss,
    Suspend,
    Shutdown,
}

pub(crate) async fn fail(failure: Failure, is_leader: bool) -> String {
    let (mut lab, folder) = (Lab::idle().await, tempfile::tempdir().unwrap());
    let (_, endpoints) = Route::Direct.open(&lab.cluster, folder.path());
    let place = (&*endpoints, folder.path());
    lab.cluster.make_leader(if is_leader { VICTIM } else { 3 }).await;
    create_commands(&lab, folder.path(), &[&EXCLUSIVE[..], &AT_MOST_ONCE, &PLAIN].concat()).await;

    // The good workers are paused until the exclusive jobs run on the other machine.
    let good = Workers::start(&lab, "good", || Command::new("sh"), place, &EXCLUSIVE).await;
    let names = worker_paths(&lab).await;
    let host = lab.network.hosts[VICTIM - 1];
    let bad = Workers::start(&lab, "bad", || host.command("sh"), place, &EXCLUSIVE).await;
    let are_listed = async || (worker_paths(&lab).await.len() == 2 * EXCLUSIVE.len()).then_some(());
    wait_for("the workers of both machines", WITHIN, are_listed).await;
    post_to_each(&lab, &names, "pause").await;
    bad.hold(&[&EXCLUSIVE[..], &PLAIN].concat()).await;
    post_to_each(&lab, &names, "resume").await;

    wait_until_millisecond(500).await;
    let failed_at = now().as_millis();
    if failure == Failure::Shutdown {
        bad.signal(Signal::TERM);
        tokio::join!(lab.cluster.shut_down_node(VICTIM), wait(SHUTDOWN));
    }
    // Nothing tells the others that the connections of the machine are dead.
    lab.network.cut(&[VICTIM], &[1, 2, 3, OWN]);
    bad.signal(Signal::STOP);
    lab.cluster.pause(VICTIM);
    let silent_at = now().as_millis();
    if failure != Failure::Suspend {
        bad.signal(Signal::KILL);
        lab.cluster.kill(VICTIM);
    }

    let mut measured = Vec::new();
    for job in EXCLUSIVE.into_iter().chain(PLAIN) {
        let continues =
            async || good.records(job).into_iter().find(|it| it.machine == "good" && it.at > failed_at);
        let first = wait_for(&format!("{job} to continue"), 2 * WITHIN, continues).await;
        let last = good.records(job).into_iter().rfind(|it| it.machine == "bad").unwrap();
        assert!(last.at < first.at, "{job} has run twice at once: {last:?}, {first:?}\n{}", bad.logs());
        let gap = (first.at - last.at) as f64 / 1e3;
        assert!(gap < 10.0 || !job.ends_with("auto"), "{job} continues after {gap} s\n{}", good.logs());
        measured.push(format!("{job}={gap:.1}"));
    }
    let seconds = silent_at / 1_000 + 2..silent_at / 1_000 + 2 + NEW_RUNS;
    wait(((seconds.end + 3) * 1_000 - now().as_millis()).max(0) as f64 / 1e3).await;
    for job in AT_MOST_ONCE {
        let records = good.records(job);
        let delay_of = |second| {
            let runs = records.iter().filter(|it| it.attempt.0.scheduled_at.as_millis() / 1_000 == second);
            match runs.collect::<Vec<_>>()[..] {
                [run] => (run.at - run.attempt.0.scheduled_at.as_millis()) as f64 / 1e3,
                ref runs => panic!(
                    "{job}, {} s after the failure: {runs:?}\n{}",
                    second - silent_at / 1_000,
                    good.logs()
                ),
            }
        };
        let latest = seconds.clone().map(delay_of).fold(0.0, f64::max);
        assert!(latest <= 3.0, "{job} starts {latest} s late\n{}", good.logs());
        measured.push(format!("{job}={latest:.1}"));
    }
    if failure == Failure::Suspend {
        measured.push(format!("after-wake={:.1}", wake(&bad).await));
    }
    measured.join(" ")
}

/// Continues the workers, still without a network. Returns for how many seconds their jobs run on.
async fn wake(workers: &Workers) -> f64 {
    let woken_at = now().as_millis();
    workers.signal(Signal::CONT);
    wait(5.0).await;
    let records = EXCLUSIVE.iter().flat_map(|job| workers.records(job)).filter(|it| it.machine == "bad");
    let seconds = records.map(|it| it.at - woken_at).fold(0, i64::max) as f64 / 1e3;
    assert!(seconds < 2.0, "a job whose lease has expired runs for {seconds} s\n{}", workers.logs());
    seconds
}

async fn worker_paths(lab: &Lab) -> Vec<String> {
    let list = lab.cluster.api(1).get("/v1/workers").await.unwrap().body;
    let path = |worker: &serde_json::Value| {
        format!(
            "/v1/queues/{}/workers/{}",
            worker["queue"].as_str().unwrap(),
            worker["name"].as_str().unwrap().replace('/', "%2F")
        )
    };
    list["items"].as_array().unwrap().iter().map(path).collect()
}

async fn post_to_each(lab: &Lab, paths: &[String], action: &str) {
    for path in paths {
        let response = lab.cluster.api(1).post(&format!("{path}/{action}"), &json!({})).await.unwrap();
        assert!(response.is_success(), "{path}/{action}: {}", response.body);
    }
}
