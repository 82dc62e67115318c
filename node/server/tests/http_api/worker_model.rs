//! Lets the workers of two teams come and go at random, and compares every reason for a wait with what they can lease.
//!
//! The oracle knows only what each worker has said about itself, and the rules of the manual.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use campanile_core::primitives::time::Span;
use campanile_testkit::seed::{Rng, Seed};
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::fake_api::Api;
use crate::http_api::access::authenticator;

const ADMIN: &str = "right";
const NAMES: [&str; 5] = ["web/1", "web/2", "db/1", "ci", "batch"];

#[derive(Debug, Clone, Copy)]
struct Job {
    name: &'static str,
    needs_gpu: bool,
    handler: Option<&'static str>,
}

const JOBS: [Job; 6] = {
    let plain = Job { name: "a/plain", needs_gpu: false, handler: None };
    [
        plain,
        Job { name: "a/gpu", needs_gpu: true, ..plain },
        Job { name: "a/call", handler: Some("one"), ..plain },
        Job { name: "b/plain", ..plain },
        Job { name: "b/gpu", needs_gpu: true, ..plain },
        Job { name: "b/call", handler: Some("two"), ..plain },
    ]
};

/// A worker with one slot.
#[derive(Debug, Clone)]
struct Worker {
    /// `None` serves both.
    team: Option<&'static str>,
    has_gpu: bool,
    handler: Option<&'static str>,
    is_running: bool,
    /// The lease in its slot, and its job.
    lease: Option<(String, String)>,
}

impl Worker {
    fn matches(&self, job: Job) -> bool {
        self.team.is_none_or(|team| job.name.starts_with(team))
            && (self.has_gpu || !job.needs_gpu)
            && self.handler.is_none_or(|own| job.handler == Some(own))
    }
}

struct Site {
    api: Api,
    rng: Rng,
    workers: BTreeMap<&'static str, Worker>,
    /// The name or the host of each pause, and the team that has set it.
    pauses: BTreeSet<(String, Option<&'static str>)>,
    /// The jobs that have a firing, each with the worker on which it has failed within the last minute.
    waiting: BTreeMap<&'static str, Option<&'static str>>,
    reasons: BTreeSet<&'static str>,
}

impl Site {
    async fn start(mut rng: Rng) -> Self {
        let api = Api::with_authenticator(authenticator());
        api.send_as(ADMIN, "PUT", "/v1/queues/q", &json!({"namespaces": ["a", "b"]})).await;
        for job in JOBS {
            let labels = if job.needs_gpu { json!({"gpu": "yes"}) } else { json!({}) };
            let target = json!({"queue": {"name": "q", "worker_labels": labels, "handler": job.handler}});
            let body = json!({"specs": [], "target": target, "retry": {"max_attempts": 2}});
            let response = api.send_as(ADMIN, "PUT", &format!("/v1/schedules/{}", job.name), &body).await;
            assert_eq!(response.status, 201, "{}", response.text);
        }
        let worker = |name| {
            let team = rng.pick(&[Some("a"), Some("b"), Some("a"), Some("b"), None]);
            let handler = rng.pick(&[None, None, None, Some("one"), Some("two")]);
            (name, Worker { team, has_gpu: rng.percent(50), handler, is_running: true, lease: None })
        };
        let workers = NAMES.into_iter().map(worker).collect();
        Self {
            api,
            rng,
            workers,
            pauses: BTreeSet::new(),
            waiting: BTreeMap::new(),
            reasons: BTreeSet::new(),
        }
    }

    fn is_paused(&self, name: &str) -> bool {
        self.pauses.iter().any(|(paused, team)| {
            paused.strip_suffix('*').map_or(name == paused, |host| name.starts_with(host))
                && team.is_none_or(|team| self.workers[name].team == Some(team))
        })
    }

    /// Returns the running workers that may take a job.
    fn in_service(&self, job: Job) -> Vec<&'static str> {
        let able = self
            .workers
            .iter()
            .filter(|(name, it)| it.is_running && it.matches(job) && !self.is_paused(name));
        able.map(|(name, _)| *name).collect()
    }

    async fn ask(&self, name: &str, max: u32) -> Value {
        let Worker { team, has_gpu, handler, .. } = self.workers[name];
        let query = [team.map(|it| format!("namespace={it}")), handler.map(|it| format!("handler={it}"))];
        let path = format!("/v1/queues/q/lease?{}", Vec::from_iter(query.into_iter().flatten()).join("&"));
        let labels = json!({"gpu": if has_gpu { "yes" } else { "no" }});
        let body = json!({"worker": name, "max": max, "ttl": "1h", "labels": labels});
        self.api.send_as(ADMIN, "POST", &path, &body).await.body
    }

    async fn change(&mut self) {
        let (name, job) = (self.rng.pick(&NAMES), self.rng.pick(&JOBS));
        let Worker { is_running, lease, .. } = self.workers[name].clone();
        let is_leased = self.workers.values().any(|it| it.lease.as_ref().is_some_and(|it| it.1 == job.name));
        match (self.rng.below(10), lease) {
            (0..4, _) if !is_leased && !self.waiting.contains_key(job.name) => {
                self.api
                    .send_as(ADMIN, "POST", &format!("/v1/schedules/{}/trigger", job.name), &json!({}))
                    .await;
                self.waiting.insert(job.name, None);
            }
            (4..7, Some((lease, job))) => {
                let report = json!({"outcome": self.rng.pick(&["succeeded", "retry"])});
                let path = format!("/v1/leases/{lease}/settle");
                if self.api.send_as(ADMIN, "POST", &path, &report).await.body["state"] == "waiting" {
                    self.waiting.insert(JOBS.iter().find(|it| it.name == job).unwrap().name, Some(name));
                }
                self.workers.get_mut(name).unwrap().lease = None;
            }
            (4..6, None) => self.workers.get_mut(name).unwrap().is_running = !is_running,
            (7.., _) => self.pause_or_resume(name).await,
            _ => {}
        }
    }

    /// Whatever the cluster accepts from a team is recorded as affecting only that team's workers.
    async fn pause_or_resume(&mut self, worker: &'static str) {
        let team = self.rng.pick(&[Some("a"), Some("b"), None]);
        let token = team.map_or(ADMIN.to_owned(), |team| format!("write@{team}"));
        let host =
            worker.split_once('/').filter(|_| self.rng.percent(50)).map(|(host, _)| format!("{host}/*"));
        let (name, action) = (host.unwrap_or(worker.to_owned()), self.rng.pick(&["pause", "resume"]));
        let path = format!("/v1/queues/q/workers/{}/{action}", name.replace('/', "%2F"));
        let before: Vec<bool> = NAMES.iter().map(|name| self.is_paused(name)).collect();
        if self.api.send_as(&token, "POST", &path, &json!({})).await.status != 204 {
            return;
        }
        // A pause of one worker is the same whoever has set it, because no worker changes its team here.
        let key = (name.clone(), team.filter(|_| name.ends_with('*')));
        if action == "pause" {
            self.pauses.insert(key);
        } else if !self.pauses.remove(&key) {
            // It ends the first pause of the host that applies to one of the workers that are meant.
            let (host, _) = worker.split_once('/').unwrap_or_default();
            let is_meant = |other: &&str| *other == name || name.ends_with('*') && other.starts_with(host);
            let teams = NAMES.into_iter().filter(is_meant).map(|other| self.workers[other].team);
            let own = teams.filter(|other| team.is_none() || *other == team);
            let mut pauses = own.flat_map(|team| [None, team]).map(|team| (format!("{host}/*"), team));
            if let Some(pause) = pauses.find(|pause| self.pauses.contains(pause)) {
                self.pauses.remove(&pause);
            }
        }
        for (name, was_paused) in NAMES.iter().zip(before) {
            let is_own = team.is_none_or(|team| self.workers[name].team == Some(team));
            assert!(is_own || was_paused == self.is_paused(name), "{token} has changed {name}: {path}");
        }
    }

    /// Lets those that have stopped fall silent, and the others lease what they can.
    async fn work(&mut self) {
        sleep(Duration::from_secs(5)).await;
        self.api.log.pass(Span::from_secs(6));
        let idle =
            |site: &Self, name: &str| site.workers[name].is_running && site.workers[name].lease.is_none();
        for name in NAMES.into_iter().filter(|name| idle(self, name)) {
            self.ask(name, 0).await;
        }
        for name in NAMES {
            if !idle(self, name) {
                continue;
            }
            let leased = self.ask(name, 1).await[0].clone();
            let may_run =
                |job: &Job| self.waiting.contains_key(job.name) && self.in_service(*job).contains(&name);
            if let Some(job) = JOBS.into_iter().find(|job| leased["schedule"] == job.name) {
                assert!(may_run(&job), "{name} has got {job:?}");
                self.waiting.remove(job.name);
                let lease = leased["lease"].as_str().unwrap().to_owned();
                self.workers.get_mut(name).unwrap().lease = Some((lease, job.name.to_owned()));
                continue;
            }
            for job in JOBS.into_iter().filter(may_run) {
                let prefers_other = self.waiting[job.name] == Some(name) && self.in_service(job).len() > 1;
                assert!(prefers_other, "{job:?} waits beside {name}");
            }
        }
    }

    async fn check_reason(&mut self, job: Job) {
        let schedule =
            self.api.send_as(ADMIN, "GET", &format!("/v1/schedules/{}", job.name), &Value::Null).await;
        let Some(reason) = schedule.body["status"]["waiting_reason"].as_str() else { return };
        let (words, in_service) = (Vec::from_iter(reason.split([' ', ','])), self.in_service(job));
        let names_one = |names: &[&str]| names.iter().any(|name| words.contains(name));
        let paused: Vec<&str> =
            NAMES.into_iter().filter(|it| self.is_paused(it) && self.workers[it].matches(job)).collect();
        let (kind, is_true) = if reason.contains("busy") {
            ("busy", names_one(&in_service) && in_service.iter().all(|it| self.workers[it].lease.is_some()))
        } else if reason.contains("paused") {
            let is_named = |name: &&str| {
                words[1].split_once('*').map_or(words[1] == *name, |(host, _)| name.starts_with(host))
            };
            ("paused", in_service.is_empty() && paused.iter().any(is_named))
        } else if reason.contains("has failed on") {
            ("failed", names_one(self.waiting[job.name].as_slice()) && in_service.len() > 1)
        } else {
            ("no worker", reason.starts_with("no worker") && in_service.is_empty() && paused.is_empty())
        };
        assert!(is_true, "{job:?}: {reason}\n{:#?}\n{:?}", self.workers, self.pauses);
        self.reasons.insert(kind);
    }
}

#[tokio::test(start_paused = true)]
async fn every_reason_for_a_wait_agrees_with_what_the_workers_can_lease() {
    let mut rng = Seed::from_environment().rng("workers");
    let mut reasons = BTreeSet::new();
    for _ in 0..12 {
        let mut site = Site::start(rng.fork()).await;
        site.work().await;
        for _ in 0..80 {
            site.change().await;
            site.work().await;
            for job in Vec::from_iter(JOBS.into_iter().filter(|job| site.waiting.contains_key(job.name))) {
                site.check_reason(job).await;
            }
        }
        reasons.append(&mut site.reasons);
    }
    assert_eq!(Vec::from_iter(reasons), ["busy", "failed", "no worker", "paused"]);
}
