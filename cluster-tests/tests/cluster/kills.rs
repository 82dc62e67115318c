//! Kills nodes while more entries wait for their disk than one batch holds. Each node starts again with its data, no
//! acknowledged write is lost, and the states are equal at the end. `make crash-tests` sets `KILLS`.

use std::fs;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use campanile_cluster_tests::cluster::{Cluster, Options};
use campanile_cluster_tests::wait::wait_for;
use campanile_testkit::seed::{Seed, env_number};
use futures_util::future::join_all;
use serde_json::json;
use tokio::task::JoinSet;

use super::written_schedules;

const WITHIN: Duration = Duration::from_secs(120);
/// A batch of the log holds 17 writes of this size.
const PAYLOAD_BYTES: usize = 60_000;
/// The number of small entries that a follower misses. Appends to it grow until each has several batches.
const MISSED: u64 = 4_000;

#[tokio::test(flavor = "multi_thread")]
async fn killed_nodes_start_again_and_lose_nothing() {
    let seed = Seed::from_environment();
    let mut rng = seed.rng("kills");
    let folder = tempfile::tempdir().unwrap();
    let [slow_file, hang_file] = ["slow", "hang"].map(|name| folder.path().join(name));
    let slow_disk = [
        ("LD_PRELOAD", &*campanile_cluster_tests::slow_disk::build(folder.path())),
        ("SLOW", &slow_file),
        ("HANG", &hang_file),
    ];
    let extra = toml::toml! {
        [watchdog]
        disk_step_down = "0s"
        disk_stop = "0s"
    };
    let mut cluster = Cluster::start(Options { extra, ..Options::new(seed) }).await;
    let writes = Arc::new(Writes::default());

    let kills = env_number("KILLS", 3);
    for kill in 0..kills {
        let leader = cluster.leader().await;
        let slow = leader % 3 + 1;
        let goal = cluster.wait_status(leader).await["applied"].as_u64().unwrap()
            + MISSED / 2
            + rng.below(MISSED / 2);
        cluster.kill(slow);
        let writers = if kill % 3 == 0 {
            // As a follower, it catches up with many small entries.
            write_small_entries(&cluster, leader).await;
            fs::write(&slow_file, "200").unwrap();
            cluster.spawn_with(slow, &slow_disk);
            wait_for("the catch-up", WITHIN, async || {
                assert!(cluster.is_running(slow), "node {slow} does not start");
                (cluster.status(slow).await?["applied"].as_u64()? >= goal).then_some(())
            })
            .await;
            None
        } else {
            // As the leader, it commits large entries that only its followers have on their disks.
            cluster.spawn_with(slow, &slow_disk);
            cluster.wait_ready().await;
            cluster.make_leader(slow).await;
            fs::write(&hang_file, "").unwrap();
            let writers = writes.start(&cluster, leader, 60).await;
            fs::rename(&hang_file, &slow_file).unwrap();
            Some(writers)
        };
        // Chooses the batch at which the kill arrives.
        tokio::time::sleep(rng.between(Duration::ZERO, Duration::from_millis(700))).await;
        if kill % 3 == 2 {
            cluster.kill_all()
        } else {
            cluster.kill(slow)
        }
        drop(writers);
        fs::remove_file(&slow_file).unwrap();
        for node in cluster.node_numbers() {
            if !cluster.is_running(node) {
                cluster.spawn(node);
            }
        }
        cluster.wait_ready().await;
    }

    let acknowledged = writes.acknowledged.lock().unwrap().clone();
    for node in cluster.node_numbers() {
        assert!(!cluster.has_set_aside(node), "node {node} has given up its data");
        let stored = written_schedules(&cluster.api(node)).await;
        let lost: Vec<_> = acknowledged.iter().filter(|name| !stored.contains(*name)).collect();
        assert!(lost.is_empty(), "node {node} lacks {lost:?}");
    }
    cluster.assert_equal_states().await;
    cluster.wait_for_command(&["verify"], |output| output.stdout.starts_with("ok:")).await;
    println!("{kills} kills, {} acknowledged writes: nothing lost", acknowledged.len());
}

#[derive(Default)]
struct Writes {
    started: AtomicUsize,
    acknowledged: Mutex<Vec<String>>,
}

impl Writes {
    /// Starts writers at a node, and waits until `count` more schedules exist. They continue until they are dropped.
    async fn start(self: &Arc<Self>, cluster: &Cluster, node: usize, count: usize) -> JoinSet<()> {
        let done = || self.acknowledged.lock().unwrap().len();
        let goal = done() + count;
        let mut writers = JoinSet::new();
        for writer in 0..12 {
            let api = cluster.api(node);
            let writes = Arc::clone(self);
            writers.spawn(async move {
                loop {
                    let name = format!("written/n{}", writes.started.fetch_add(1, Ordering::Relaxed));
                    // It replaces the previous one, so that only the log grows fast.
                    let large = definition(&(name.clone() + &"x".repeat(PAYLOAD_BYTES)));
                    let _unchecked = api.put(&format!("/v1/schedules/large/n{writer}"), &large).await;
                    let response = api.put(&format!("/v1/schedules/{name}"), &definition("")).await;
                    if response.is_ok_and(|response| response.is_success()) {
                        writes.acknowledged.lock().unwrap().push(name);
                    }
                }
            });
        }
        wait_for("acknowledged writes", WITHIN, async || (done() >= goal).then_some(())).await;
        writers
    }
}

fn definition(payload: &str) -> serde_json::Value {
    json!({ "specs": [], "target": { "queue": { "name": "q" } }, "payload": payload })
}

async fn write_small_entries(cluster: &Cluster, node: usize) {
    const QUEUES: u64 = 40;
    let api = &cluster.api(node);
    join_all((0..QUEUES).map(async |queue| {
        for action in ["pause", "resume"].iter().cycle().take((MISSED / QUEUES) as usize) {
            let path = format!("/v1/queues/q{queue}/{action}");
            wait_for(&path, WITHIN, async || {
                api.post(&path, &json!({})).await.ok()?.is_success().then_some(())
            })
            .await;
        }
    }))
    .await;
}
