//! The load during the upgrade: webhooks and queue work every second, and a client that keeps writing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use campanile_cluster_tests::api::{Api, ApiResponse};
use campanile_cluster_tests::cluster::Cluster;
use campanile_cluster_tests::history_checker::History;
use campanile_cluster_tests::ledger_reader::LedgerEvent;
use campanile_cluster_tests::receiver::{Call, Receiver};
use campanile_cluster_tests::schedule_fixtures::{self, Schedule};
use campanile_cluster_tests::wait::wait_for;
use campanile_cluster_tests::workers::{WorkerOptions, Workers};
use reqwest::Method;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::task::JoinHandle;

use crate::WITHIN;

const WEBHOOKS: usize = 20;
const QUEUED: usize = 4;
/// The schedule of the timers.
const TIMED: &str = "/v1/schedules/writes/timed";

pub(crate) struct Load {
    receiver: Receiver,
    workers: Workers,
    writer: Option<JoinHandle<Written>>,
    progress: Arc<Progress>,
    _folder: TempDir,
}

/// What the cluster has confirmed to the writing client.
#[derive(Default)]
pub(crate) struct Written {
    firings: Vec<String>,
    timer_keys: Vec<String>,
}

#[derive(Default)]
struct Progress {
    rounds: AtomicUsize,
    must_stop: AtomicBool,
}

impl Load {
    /// Starts the load. The workers are those of the binary that the cluster was started with.
    pub(crate) async fn start(cluster: &Cluster) -> Self {
        let receiver = Receiver::start().await;
        let url = receiver.url("/");
        let webhooks = (0..WEBHOOKS).map(|n| {
            schedule_fixtures::schedule(
                &format!("load/hook-{n}"),
                &schedule_fixtures::every_second(n as u64 * 50),
                &url,
            )
        });
        let body = json!({ "specs": [{ "every": "1s" }], "target": { "queue": { "name": "load" } } });
        let queued = (0..QUEUED).map(|n| Schedule { name: format!("load/queued-{n}"), body: body.clone() });
        // Every second must run, whereas the default would merge the runs that wait through a slow restart.
        let every_run = json!({ "catch_up": { "mode": "all" } });
        let schedules: Vec<_> = webhooks.chain(queued).map(|schedule| schedule.with(&every_run)).collect();
        schedule_fixtures::create_all(&cluster.api(1), &schedules).await.unwrap();

        let folder = TempDir::new().unwrap();
        let options = WorkerOptions {
            queue: "load".into(),
            count: 2,
            concurrency: 4,
            ttl: Duration::from_secs(15),
            works: Duration::from_millis(100),
            retried: 0,
        };
        let workers = Workers::start_all(cluster, folder.path(), options);
        let progress = Arc::new(Progress::default());
        let nodes = cluster.node_numbers().map(|node| cluster.api(node)).collect();
        let writer = Writer { nodes, sent: 0 };
        let writer = Some(tokio::spawn(writer.run(url, Arc::clone(&progress))));
        Self { receiver, workers, writer, progress, _folder: folder }
    }

    /// Waits for about three seconds of each kind of load. The leader checks the format version every second.
    pub(crate) async fn wait_for_progress(&self) {
        let counts = || {
            let calls = self.receiver.calls();
            let hooks = calls.iter().filter(|call| call.schedule.starts_with("load/")).count();
            [
                hooks / WEBHOOKS,
                self.workers.ran().len() / QUEUED,
                self.progress.rounds.load(Ordering::Relaxed),
            ]
        };
        let before = counts();
        wait_for("webhooks, queue work and writes", WITHIN, async || {
            assert!(!self.writer.as_ref().is_some_and(JoinHandle::is_finished), "a write has failed");
            counts().iter().zip(before).all(|(now, before)| *now > before + 3).then_some(())
        })
        .await;
    }

    /// Stops the writing client, and waits until its timers have fired.
    pub(crate) async fn stop_writing(&mut self, api: &Api) -> Written {
        self.progress.must_stop.store(true, Ordering::Relaxed);
        let written = self.writer.take().unwrap().await.unwrap();
        wait_for("the last timers to fire", WITHIN, async || {
            let schedule = api.get(TIMED).await.ok().filter(ApiResponse::is_success)?;
            schedule.body["status"]["next_timer_at"].is_null().then_some(())
        })
        .await;
        written
    }

    pub(crate) fn calls(&self) -> Vec<Call> {
        [self.receiver.calls(), self.workers.calls()].concat()
    }

    /// Checks that each second of each schedule has arrived, and that the writes have fired what was confirmed, once.
    pub(crate) fn assert_complete(&self, history: &History, written: &Written) {
        let mut arrived: BTreeMap<&str, BTreeSet<i64>> = BTreeMap::new();
        for call in
            history.calls.iter().filter(|call| call.schedule.starts_with("load/") && call.is_delivered())
        {
            let due = call.scheduled_at.filter(|at| *at <= history.until);
            arrived.entry(&call.schedule).or_default().extend(due.map(|at| at.as_millis()));
        }
        assert_eq!(arrived.len(), WEBHOOKS + QUEUED);
        for (schedule, times) in &arrived {
            let every_second = (*times.first().unwrap()..=history.until.as_millis()).step_by(1000);
            let missing: Vec<i64> = every_second.filter(|time| !times.contains(time)).collect();
            assert!(missing.is_empty(), "{schedule} did not run at {missing:?}");
        }

        let mut uids = BTreeSet::new();
        let (mut fired, mut timer_keys) = (Vec::new(), Vec::new());
        for row in &history.ledgers[0].1.rows {
            match &row.event {
                LedgerEvent::Defined { uid, schedule, .. } if schedule.starts_with("writes/") => {
                    uids.insert(uid);
                }
                LedgerEvent::Fired { firing, .. } if uids.contains(&firing.uid) => {
                    match row.json["timer"].as_str() {
                        Some(key) => timer_keys.push(key),
                        None => fired.push(firing.firing.clone()),
                    }
                }
                _ => {}
            }
        }
        assert_eq!(
            fired, written.firings,
            "the ledger does not have exactly the confirmed triggers and re-runs"
        );
        assert_eq!(timer_keys, written.timer_keys, "the ledger does not have exactly the confirmed timers");
        let seconds: usize = arrived.values().map(BTreeSet::len).sum();
        println!(
            "all {seconds} scheduled times of the load arrived; {} confirmed firings exist once, and {} timers fired once",
            fired.len(),
            timer_keys.len()
        );
    }
}

/// A client that sends each request to the next node.
struct Writer {
    nodes: Vec<Api>,
    sent: usize,
}

impl Writer {
    /// Repeats a round of writes: a schedule, a trigger, a re-run, two pauses and a timer.
    async fn run(mut self, url: String, progress: Arc<Progress>) -> Written {
        let mut written = Written::default();
        let target = json!({ "webhook": { "url": url, "timeout": "5s" } });
        let definition = json!({ "specs": [], "target": target });
        self.send(Method::PUT, TIMED, definition.clone()).await;
        while !progress.must_stop.load(Ordering::Relaxed) {
            let round = progress.rounds.load(Ordering::Relaxed);
            let path = format!("/v1/schedules/writes/n{round}");
            self.send(Method::PUT, &path, definition.clone()).await;
            let fired =
                self.send(Method::POST, &format!("{path}/trigger"), json!({ "payload": round })).await;
            let id = fired["id"].as_str().unwrap();
            let again = self.send(Method::POST, &format!("/v1/firings/{id}/rerun"), json!({})).await;
            written.firings.extend([id, again["id"].as_str().unwrap()].map(str::to_owned));
            for pause in [
                json!({ "waiting": "run" }),
                json!({ "until": crate::behavior::tomorrow(), "waiting": "run" }),
            ] {
                self.send(Method::POST, &format!("{path}/pause"), pause).await;
            }
            let key = format!("round-{round}");
            self.send(Method::PUT, &format!("{TIMED}/timers/{key}"), json!({ "delay": "3s" })).await;
            written.timer_keys.push(key);
            progress.rounds.fetch_add(1, Ordering::Relaxed);
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        written
    }

    /// Repeats a request with one idempotency key while nodes are down or have no leader. It must not be rejected.
    async fn send(&mut self, method: Method, path: &str, body: Value) -> Value {
        let key = format!("write-{}", self.sent);
        let deadline = tokio::time::Instant::now() + WITHIN;
        loop {
            self.sent += 1;
            let request = self.nodes[self.sent % self.nodes.len()].request(method.clone(), path);
            match Api::send(request.header("idempotency-key", &key).json(&body)).await {
                Ok(response) if response.is_success() => return response.body,
                Ok(response) => assert!([503, 504].contains(&response.status), "{path}: {}", response.body),
                Err(_) => {}
            }
            assert!(tokio::time::Instant::now() < deadline, "{path}: no node has answered for {WITHIN:?}");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
}
