//! Random rollouts, rollbacks and crashes of an application. The replicas follow the protocol of the manual, and the
//! oracle knows only which of them are alive and what they declare.

use std::collections::BTreeMap;

use campanile_core::primitives::time::Span;
use campanile_testkit::seed::{Rng, Seed, env_number};
use serde_json::{Value, json};

use crate::fake_api::Api;
use crate::fake_api::timers::items;

/// The jobs of a version by `namespace/name`: their cron expression, their payload, and whether they are paused.
type Jobs = BTreeMap<String, (String, u64, bool)>;

struct Replica {
    version: u64,
    jobs: Jobs,
    process: u64,
    /// Seconds until its next claim.
    wait: u64,
    /// `current` and `generation` of the last claim on which it has acted.
    synced: Value,
}

impl Replica {
    async fn start(api: &Api, version: u64, jobs: Jobs, process: u64) -> Self {
        let mut replica = Self { version, jobs, process, wait: 0, synced: Value::Null };
        replica.renew(api).await;
        replica
    }

    fn path(&self) -> String {
        format!("/v1/applications/a/shop/deployments/{}", self.version)
    }

    async fn renew(&mut self, api: &Api) {
        let body = json!({"process": self.process.to_string()}).to_string();
        let claim = api.send("PUT", &self.path(), &[("prefer", "ttl=20")], &body).await.body;
        self.wait = if claim["alone"] == true { 10 } else { 5 };
        let state = json!([claim["current"], claim["generation"]]);
        if state == std::mem::replace(&mut self.synced, state.clone()) {
            return;
        }
        let schedules = self.jobs.iter().map(|(name, (cron, payload, paused))| {
            json!({
                "namespace": name[..1], "name": name[2..], "specs": [{"cron": cron}], "payload": payload,
                "paused": paused, "target": {"webhook": {"url": "https://jobs.internal"}}, "labels": {"application": "shop"},
            })
        });
        let set = json!({"schedules": schedules.collect::<Value>(), "prune_label": "application=shop"});
        let only = if claim["current"] == true { "" } else { "&only=stopped" };
        let applied = api.post(&format!("/v1/apply?deployment=a/shop/{}{only}", self.version), &set).await;
        assert_eq!(applied.status, 200, "{}", applied.text);
    }

    async fn stop(self, api: &Api) {
        api.send("DELETE", &format!("{}?process={}", self.path(), self.process), &[], "").await;
    }
}

async fn pass(api: &Api, replicas: &mut [Replica], seconds: u64) {
    for _ in 0..seconds {
        api.advance(Span::from_secs(1));
        for replica in &mut *replicas {
            replica.wait -= 1;
            if replica.wait == 0 {
                replica.renew(api).await;
            }
        }
    }
}

fn random_jobs(rng: &mut Rng, version: u64) -> Jobs {
    let mut jobs = Jobs::new();
    for name in ["a/always", "a/x", "a/y", "b/z"] {
        let is_optional = name != "a/always";
        if !is_optional || rng.percent(60) {
            jobs.insert(
                name.into(),
                (format!("{} 3 1 6 *", rng.below(3)), version, is_optional && rng.percent(30)),
            );
        }
    }
    jobs
}

async fn stored(api: &Api) -> Jobs {
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    let job = |it: &Value| {
        let fields = (
            text(&it["specs"][0]["cron"]),
            it["payload"].as_u64().unwrap(),
            it["status"]["state"] == "paused",
        );
        (format!("{}/{}", text(&it["namespace"]), text(&it["name"])), fields)
    };
    items(api, "/v1/schedules").await.iter().map(job).collect()
}

/// `newest` is the last version that was rolled out, if it has been running ever since.
fn check(stored: &Jobs, replicas: &[Replica], newest: Option<u64>) {
    let Some(first) = replicas.first() else { return };
    if replicas.iter().all(|it| it.version == first.version) {
        assert_eq!(*stored, first.jobs);
    }
    let winner = stored["a/always"].1;
    assert!(replicas.iter().any(|it| it.version == winner), "version {winner} is stored, but does not run");
    assert_eq!(winner, newest.unwrap_or(winner));
    for (name, _) in replicas.iter().flat_map(|it| &it.jobs).filter(|(_, (.., paused))| !paused) {
        assert!(stored.get(name).is_some_and(|(.., paused)| !paused), "{name} is declared, but does not run");
    }
}

#[tokio::test]
async fn the_schedules_converge_within_30_seconds_after_any_sequence() {
    let mut rng = Seed::from_environment().rng("rollouts");
    let api = Api::leader();
    let (mut versions, mut replicas, mut newest) = (Vec::<Jobs>::new(), Vec::<Replica>::new(), None);
    for step in 0..env_number("STEPS", 200) {
        let count = versions.len() as u64;
        if rng.below(3) < replicas.len() as u64 {
            let replica = replicas.swap_remove(rng.below(replicas.len() as u64) as usize);
            newest = newest.filter(|version| replicas.iter().any(|it| it.version == *version));
            if rng.percent(50) {
                replica.stop(&api).await;
            }
        } else if count == 0 || rng.percent(30) {
            versions.push(random_jobs(&mut rng, count));
            replicas.push(Replica::start(&api, count, versions[count as usize].clone(), step).await);
            newest = Some(count);
        } else {
            let version = count - 1 - rng.below(count.min(3));
            replicas.push(Replica::start(&api, version, versions[version as usize].clone(), step).await);
        }
        let seconds = rng.pick(&[0, 1, 7, 30]);
        pass(&api, &mut replicas, seconds).await;
        if seconds == 30 {
            check(&stored(&api).await, &replicas, newest);
        }
    }
}

#[tokio::test]
async fn replicas_that_each_compute_their_own_time_cannot_starve_a_job() {
    let api = Api::leader();
    let mut replicas = Vec::new();
    // The first replica stays, and the other is replaced every 25 seconds. Each takes the second at which it starts.
    for version in 0..15 {
        let jobs = Jobs::from([("a/job".into(), (format!("{} * * * * *", version * 25 % 60), 0, false))]);
        replicas.push(Replica::start(&api, version, jobs, version).await);
        if replicas.len() > 2 {
            replicas.remove(1).stop(&api).await;
        }
        pass(&api, &mut replicas, 25).await;
    }
    let runs = items(&api, "/v1/ledger?type=fired").await.len();
    assert!((4..=7).contains(&runs), "{runs} runs in six minutes");
}
