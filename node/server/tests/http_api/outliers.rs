//! Runs jobs without retries on three workers, of which some fail them, and checks which are served last.

use std::collections::BTreeMap;
use std::time::Duration;

use campanile_core::primitives::time::Span;
use campanile_server::leader::OutlierDetector;
use campanile_testkit::seed::{Rng, Seed};
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::fake_api::Api;

const WORKERS: [&str; 3] = ["web-1", "web-2", "web-3"];
const BROKEN: &str = "web-3";
const SLOTS: usize = 2;
/// Seconds for which a job runs, unless it fails.
const DURATION: u64 = 2;

struct Fleet {
    api: Api,
    rng: Rng,
    detector: OutlierDetector,
    second: u64,
    /// The leases of each worker, with the second in which they end.
    running: BTreeMap<&'static str, Vec<(String, u64)>>,
}

/// A job that a worker has leased.
struct Run {
    worker: &'static str,
    schedule: String,
    has_failed: bool,
}

impl Fleet {
    /// Four slots run 30 jobs in 16 of their 20 seconds, so the healthy workers are often busy.
    async fn start(namespaces: &[&str]) -> Self {
        let api = Api::leader();
        for number in 0..30 {
            let job = json!({"specs": [{"every": "20s"}], "target": {"queue": {"name": "q"}}, "delivery": "at_most_once",
                "catch_up": {"mode": "latest", "window": "20s", "in_queue": true}});
            let path = format!("/v1/schedules/{}/job{number}", namespaces[number % namespaces.len()]);
            assert_eq!(api.put(&path, &job).await.status, 201);
        }
        let detector = OutlierDetector::new(api.app.service.history_store().clone(), api.log.now());
        Self {
            api,
            rng: Seed::from_environment().rng("fleet"),
            detector,
            second: 0,
            running: BTreeMap::new(),
        }
    }

    /// Works for some seconds. `fails` gets the worker and the schedule.
    async fn run(&mut self, seconds: u64, fails: impl Fn(&str, &str) -> bool) -> Vec<Run> {
        let mut runs = Vec::new();
        for _ in 0..seconds {
            self.second += 1;
            sleep(Duration::from_secs(1)).await;
            self.api.advance(Span::from_secs(1));
            let first = self.rng.below(3) as usize;
            for worker in WORKERS.into_iter().cycle().skip(first).take(WORKERS.len()) {
                self.work(worker, &fails, &mut runs).await;
            }
            if self.second.is_multiple_of(5) {
                let machine = self.api.app.service.cluster_handle().state();
                if let Some(update) = self.detector.plan(&machine, self.api.log.now()) {
                    self.api.log.commit(|_, _| Some(update));
                }
            }
        }
        runs
    }

    async fn work(&mut self, worker: &'static str, fails: impl Fn(&str, &str) -> bool, runs: &mut Vec<Run>) {
        let (api, running) = (&self.api, self.running.entry(worker).or_default());
        let settle = async |lease: &str, outcome: &str| {
            api.post(&format!("/v1/leases/{lease}/settle"), &json!({"outcome": outcome})).await
        };
        for (lease, _) in Vec::from_iter(running.extract_if(.., |(_, end)| *end <= self.second)) {
            settle(&lease, "succeeded").await;
        }
        // A few failures a second, so that a worker which is always free leaves some jobs to the others.
        for _ in 0..3 {
            let request = json!({"worker": worker, "max": SLOTS - running.len()});
            for leased in api.post("/v1/queues/q/lease", &request).await.body.as_array().unwrap() {
                let [lease, schedule] =
                    ["lease", "schedule"].map(|it| leased[it].as_str().unwrap().to_owned());
                let has_failed = fails(worker, &schedule);
                match has_failed {
                    true => drop(settle(&lease, "failed").await),
                    false => running.push((lease, self.second + DURATION)),
                }
                runs.push(Run { worker, schedule, has_failed });
            }
        }
    }

    /// Returns the workers that are listed as failing, each with its namespaces.
    async fn failing(&self) -> Value {
        let listed = self.api.all_items("/v1/workers?failing=true").await;
        Value::from_iter(listed.iter().map(|it| json!([it["name"], it["failing"]["namespaces"]])))
    }
}

fn count(runs: &[Run], is_counted: impl Fn(&Run) -> bool) -> usize {
    runs.iter().filter(|run| is_counted(run)).count()
}

#[tokio::test(start_paused = true)]
async fn a_broken_worker_is_served_last_and_has_its_share_again_after_its_repair() {
    let mut fleet = Fleet::start(&["a"]).await;
    fleet.run(79, |worker, _| worker == BROKEN).await;
    let runs = fleet.run(300, |worker, _| worker == BROKEN).await;
    assert_eq!(runs.len(), 15 * 30, "no run is lost");
    let failed = count(&runs, |run| run.has_failed);
    assert!(failed * 10 < runs.len(), "{failed} have failed");
    assert_eq!(fleet.failing().await, json!([[BROKEN, ["a"]]]));

    fleet.run(300, |_, _| false).await;
    let runs = fleet.run(40, |_, _| false).await;
    assert!(count(&runs, |run| run.worker == BROKEN) * 4 > runs.len());
    assert_eq!(fleet.failing().await, json!([]));
}

#[tokio::test(start_paused = true)]
async fn jobs_that_fail_everywhere_mark_nobody() {
    for failing_jobs in ["a/job29", "a/job2", "a/job"] {
        let mut fleet = Fleet::start(&["a"]).await;
        fleet.run(59, |_, _| false).await;
        for _ in 0..20 {
            fleet.run(5, |_, schedule| schedule.starts_with(failing_jobs)).await;
            assert_eq!(fleet.failing().await, json!([]), "{failing_jobs}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_failures_of_one_team_hold_back_no_job_of_another() {
    let mut fleet = Fleet::start(&["a", "b"]).await;
    let fails = |worker: &str, schedule: &str| worker == BROKEN && schedule.starts_with("a/");
    fleet.run(159, fails).await;
    assert_eq!(fleet.failing().await, json!([[BROKEN, ["a"]]]));
    let runs = fleet.run(60, fails).await;
    assert!(count(&runs, |run| run.worker == BROKEN && run.schedule.starts_with("b/")) >= 15);
}

#[tokio::test(start_paused = true)]
async fn the_only_worker_is_never_held_back_and_a_backlog_hides_no_job_of_another_team() {
    let mut fleet = Fleet::start(&["a"]).await;
    fleet.run(99, |worker, _| worker == BROKEN).await;
    let api = &fleet.api;
    for name in ["a/timers", "b/other"] {
        api.put(&format!("/v1/schedules/{name}"), &json!({"specs": [], "target": {"queue": {"name": "q"}}}))
            .await;
    }
    let timers = Vec::from_iter((0..400).map(|key| json!({"key": key.to_string(), "delay": "0s"})));
    api.post("/v1/schedules/a/timers/timers", &json!({"set": timers})).await;
    api.advance(Span::from_millis(100));
    api.log.pass(Span::from_millis(100));
    api.post("/v1/schedules/b/other/trigger", &json!({})).await;
    let ask = async || api.post("/v1/queues/q/lease", &json!({"worker": BROKEN, "max": 9})).await.body;
    let leased = ask().await;
    let others = leased.as_array().unwrap().iter().filter(|it| it["schedule"] == "b/other").count();
    assert_eq!((others, &leased[2]), (1, &Value::Null), "it can also get one trial");
    for worker in ["web-1", "web-2"] {
        api.post(&format!("/v1/queues/q/workers/{worker}/pause"), &json!({})).await;
    }
    assert_eq!(ask().await.as_array().unwrap().len(), 9);
}

#[tokio::test(start_paused = true)]
async fn attempts_that_time_out_on_one_worker_count_although_their_retries_succeed() {
    let Fleet { api, mut detector, .. } = Fleet::start(&["a"]).await;
    let job = json!({"specs": [], "target": {"queue": {"name": "other"}}, "retry": {"max_attempts": 2}});
    assert_eq!(api.put("/v1/schedules/a/hangs", &job).await.status, 201);
    for round in 1..=3 {
        // A trigger would wait for the next millisecond.
        api.advance(Span::from_secs(1));
        api.post("/v1/schedules/a/hangs/trigger", &json!({})).await;
        for (worker, outcome) in [(BROKEN, "timed_out"), ("web-1", "succeeded")] {
            api.advance(Span::from_secs(5));
            let leased = api.post("/v1/queues/other/lease", &json!({"worker": worker})).await.body;
            assert_eq!(leased[0]["schedule"], "a/hangs", "{worker} in round {round}: {leased}");
            let path = format!("/v1/leases/{}/settle", leased[0]["lease"].as_str().unwrap());
            assert_eq!(api.post(&path, &json!({"outcome": outcome})).await.status, 200);
        }
        let update = detector.plan(&api.app.service.cluster_handle().state(), api.log.now());
        assert_eq!(update.is_some(), round == 3, "{update:?}");
    }
}
