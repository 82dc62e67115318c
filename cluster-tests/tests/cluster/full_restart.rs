//! All three nodes are killed at once during writes. Afterwards all acknowledged writes exist, and schedules fire
//! again.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use campanile_cluster_tests::api::Api;
use campanile_cluster_tests::cluster::{Cluster, Options};
use campanile_cluster_tests::collect_history::check_after_delivery;
use campanile_cluster_tests::receiver::{Receiver, now};
use campanile_cluster_tests::{schedule_fixtures, wait::wait_for};
use campanile_testkit::seed::Seed;

use super::written_schedules;

const WRITERS: usize = 12;
/// Number of acknowledged writes before the nodes are killed.
const ENOUGH: usize = 300;

/// The names that were answered with 201.
type Acknowledged = Arc<Mutex<Vec<String>>>;

#[tokio::test(flavor = "multi_thread")]
async fn acknowledged_writes_survive_killing_all_nodes() {
    let seed = Seed::from_environment();
    let receiver = Receiver::start().await;
    let mut cluster = Cluster::start(Options::new(seed)).await;
    let ticking: Vec<_> = (0..5)
        .map(|n| schedule_fixtures::every(&format!("ticking/n{n}"), "1s", &receiver.url("/ticking")))
        .collect();
    schedule_fixtures::create_all(&cluster.api(1), &ticking).await.unwrap();

    for round in 0..2 {
        let acknowledged = write_until_killed(&mut cluster, &receiver, round).await;
        eprintln!("round {round}: killed all three after {} acknowledged writes", acknowledged.len());
        for node in cluster.node_numbers() {
            cluster.spawn(node);
        }
        cluster.wait_ready().await;
        for node in cluster.node_numbers() {
            assert_all_there(&cluster.api(node), &acknowledged).await;
        }
    }

    let calls = receiver.count();
    wait_for("a firing after the restart", Duration::from_secs(30), async || {
        (receiver.count() > calls).then_some(())
    })
    .await;
    let result = check_after_delivery(&cluster, &receiver, now()).await.unwrap();
    eprintln!("{result}");
    result.assert_clean();
}

/// Starts several writers, each with its own node, and kills all nodes after enough writes.
async fn write_until_killed(cluster: &mut Cluster, receiver: &Receiver, round: usize) -> Vec<String> {
    let acknowledged = Acknowledged::default();
    let (next, over) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicBool::new(false)));
    let writers: Vec<_> = (0..WRITERS)
        .map(|writer| {
            let api = cluster.api(writer % 3 + 1);
            let url = receiver.url("/never");
            let (next, over, acknowledged) = (next.clone(), over.clone(), acknowledged.clone());
            tokio::spawn(async move {
                while !over.load(Ordering::Relaxed) {
                    let name = format!("written/r{round}-n{}", next.fetch_add(1, Ordering::Relaxed));
                    let schedule = schedule_fixtures::cron(&name, "0 4 1 1 *", &url);
                    // A write without a response may exist or not. Only acknowledged writes are checked.
                    if api.put(&schedule.path(), &schedule.body).await.is_ok_and(|reply| reply.status == 201)
                    {
                        acknowledged.lock().unwrap().push(name);
                    }
                }
            })
        })
        .collect();
    wait_for("enough acknowledged writes", Duration::from_secs(60), async || {
        (acknowledged.lock().unwrap().len() >= ENOUGH).then_some(())
    })
    .await;
    cluster.kill_all();
    over.store(true, Ordering::Relaxed);
    for writer in writers {
        writer.await.unwrap();
    }
    let names = acknowledged.lock().unwrap();
    names.clone()
}

async fn assert_all_there(api: &Api, names: &[String]) {
    let there = written_schedules(api).await;
    let lost: Vec<&String> = names.iter().filter(|name| !there.contains(*name)).collect();
    assert!(
        lost.is_empty(),
        "{}: {} of {} acknowledged writes are gone: {lost:?}",
        api.base(),
        lost.len(),
        names.len()
    );
}
