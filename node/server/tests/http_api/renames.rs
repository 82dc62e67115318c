//! Tests that a job stays the same schedule while the versions of its files are applied forwards and backwards.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use campanile_api::time::Rfc3339;
use campanile_core::primitives::time::Span;
use campanile_testkit::seed::{Rng, Seed};
use serde_json::{Value, json};

use crate::fake_api::timers::settle;
use crate::fake_api::{Api, Response, merged};

/// The jobs that [`DEPENDENT`] and [`OUTSIDER`] run after.
const UPSTREAM: [u64; 2] = [0, 1];
const DEPENDENT: u64 = 2;
/// A schedule of another namespace, which is in no file.
const OUTSIDER: u64 = 99;

/// A job in one version of the files. Its payload is its identity.
#[derive(Clone, Default)]
struct Job {
    renames: u64,
    /// The minute of a one-off job, and its time.
    at: Option<(u64, Value)>,
}

type Version = BTreeMap<u64, Job>;

fn name(id: u64, renames: u64) -> String {
    format!("job-{id}-{renames}")
}

fn definition(id: u64, after: Option<[String; 2]>) -> Value {
    let times = match after {
        Some(names) => json!({"specs": [], "after": names, "period": {"every": "1m"}}),
        None => json!({"specs": [{"every": "1m"}]}),
    };
    merged(times, &json!({"payload": id, "target": {"queue": {"name": "batch"}}}))
}

fn files(version: &Version) -> Vec<Value> {
    let upstream = UPSTREAM.map(|id| format!("a/{}", name(id, version[&id].renames)));
    let file = |(id, job): (&u64, &Job)| {
        let formerly: Vec<_> = (0..job.renames).map(|earlier| name(*id, earlier)).collect();
        let names = json!({"namespace": "a", "name": name(*id, job.renames), "formerly": formerly, "labels": {"repo": "r"}});
        let file = merged(definition(*id, (*id == DEPENDENT).then(|| upstream.clone())), &names);
        let Some((_, at)) = &job.at else { return file };
        let catch_up = json!({"mode": "latest", "window": if id % 2 == 0 { "12h" } else { "1m" }});
        merged(file, &json!({"specs": [{"at": at}], "after_completion": "delete", "catch_up": catch_up}))
    };
    version.iter().map(file).collect()
}

async fn apply(api: &Api, files: &[Value], dry_run: bool) -> Response {
    api.post("/v1/apply", &json!({"schedules": files, "prune_label": "repo=r", "dry_run": dry_run})).await
}

/// Runs up to `max` waiting firings, and returns their jobs.
async fn work(api: &Api, max: u64) -> Vec<u64> {
    let leases = api.post("/v1/queues/batch/lease", &json!({"worker": "w", "max": max})).await.body;
    let mut jobs = Vec::new();
    for lease in leases.as_array().unwrap() {
        settle(api, lease, "succeeded").await;
        jobs.push(lease["payload"].as_u64().unwrap());
    }
    jobs
}

/// A cluster, and what its user expects of it.
struct Model {
    api: Api,
    rng: Rng,
    versions: Vec<Version>,
    applied: usize,
    minute: u64,
    paused: BTreeSet<u64>,
    /// The number of renames with which each stored job was created.
    known: BTreeMap<u64, u64>,
    uids: BTreeMap<u64, Value>,
}

impl Model {
    fn edit(&mut self) {
        let mut version = self.versions[self.applied].clone();
        for id in 0..8 {
            let minutes = 1 + self.rng.below(3);
            match version.get_mut(&id) {
                Some(job) if job.renames < 8 && self.rng.percent(35) => job.renames += 1,
                Some(job) if id > DEPENDENT && job.at.is_none() && self.rng.percent(10) => {
                    drop(version.remove(&id))
                }
                None if id < 5 && self.versions.iter().all(|old| !old.contains_key(&id)) => {
                    drop(version.insert(id, Job::default()))
                }
                None if id >= 5
                    && self.versions.iter().all(|old| !old.contains_key(&id))
                    && self.rng.percent(30) =>
                {
                    let now = self.api.log.now();
                    let at =
                        now + Span::from_millis(minutes * 60_000 - now.as_millis().unsigned_abs() % 60_000);
                    version.insert(
                        id,
                        Job { renames: 0, at: Some((self.minute + minutes, json!(Rfc3339(at)))) },
                    );
                }
                _ => {}
            }
        }
        self.versions.push(version);
    }

    /// Applies the version before or after the present one, and before that sometimes a set that must be rejected.
    async fn apply(&mut self) {
        let next = if self.applied > 0 && self.rng.percent(40) { self.applied - 1 } else { self.applied + 1 };
        if next == self.versions.len() {
            self.edit();
        }
        // A one-off job that was reverted before its time has never run, and its file is refused once that time is over.
        let is_missed = |(id, job): (&u64, &Job)| {
            job.at.as_ref().is_some_and(|(at, _)| *at <= self.minute) && !self.uids.contains_key(id)
        };
        if self.versions[next].iter().any(is_missed) {
            return;
        }
        let set = files(&self.versions[next]);
        if self.rng.percent(30) {
            let (mut cyclic, before) = (set.clone(), self.api.all_items("/v1/schedules").await);
            cyclic[2]["on_success"] = json!({"schedule": format!("a/{}", set[0]["name"].as_str().unwrap())});
            for dry_run in [true, false] {
                assert_eq!(apply(&self.api, &cyclic, dry_run).await.problem(), (422, "invalid_schedule"));
            }
            assert_eq!(
                self.api.all_items("/v1/schedules").await,
                before,
                "a rejected set has changed something"
            );
        }
        let (dry, real) = (apply(&self.api, &set, true).await, apply(&self.api, &set, false).await);
        assert_eq!(real.status, 200, "{}", real.text);
        for list in ["created", "changed", "unchanged", "pruned"] {
            assert_eq!(dry.body[list], real.body[list], "the dry run differs in {list}");
        }
        self.applied = next;
        self.check_identities().await;
    }

    async fn check_identities(&mut self) {
        let version = &self.versions[self.applied];
        let has_run = |id: &u64, minute| {
            self.versions
                .iter()
                .any(|it| it.get(id).is_some_and(|job| job.at.as_ref().is_some_and(|(at, _)| *at < minute)))
        };
        // A job that came back with a late name has never had the earlier ones in this cluster.
        let is_same = |id: &u64| {
            version.get(id).is_some_and(|job| self.known.get(id).is_some_and(|first| *first <= job.renames))
        };
        self.uids.retain(|id, _| is_same(id) || has_run(id, self.minute));
        self.paused.retain(is_same);
        self.known.retain(|id, _| self.uids.contains_key(id));
        let mut stored = BTreeSet::new();
        for schedule in self.api.all_items("/v1/schedules?namespace=a").await {
            let id = schedule["payload"].as_u64().unwrap();
            assert!(stored.insert(id), "job {id} is stored twice");
            assert_eq!(schedule["name"], name(id, version[&id].renames));
            self.known.entry(id).or_insert(version[&id].renames);
            assert_eq!(
                *self.uids.entry(id).or_insert(schedule["uid"].clone()),
                schedule["uid"],
                "job {id} is a new schedule"
            );
            assert_eq!(
                schedule["status"]["state"] == "paused",
                self.paused.contains(&id),
                "the pause of job {id}"
            );
        }
        assert!(version.iter().all(|(id, job)| stored.contains(id) || job.at.is_some()), "a job is lost");
    }

    /// Lets all jobs of the next minute run, with an apply in between.
    async fn pass_minute(&mut self) {
        self.api.advance(Span::from_millis(60_000 - self.api.log.now().as_millis().unsigned_abs() % 60_000));
        self.minute += 1;
        let is_due = |(id, job): &(&u64, &Job)| {
            !self.paused.contains(id) && job.at.as_ref().is_none_or(|(at, _)| *at == self.minute)
        };
        let due: BTreeSet<u64> =
            self.versions[self.applied].iter().filter(is_due).map(|(id, _)| *id).chain([OUTSIDER]).collect();
        let uids = self.uids.clone();
        let mut runs = work(&self.api, 1 + self.rng.below(4)).await;
        if self.rng.percent(50) {
            self.api.advance(Span::from_secs(1));
        }
        self.apply().await;
        for _ in 0..3 {
            self.api.advance(Span::from_secs(1));
            runs.extend(work(&self.api, 100).await);
        }
        for id in (0..8).chain([OUTSIDER]) {
            let count = runs.iter().filter(|it| **it == id).count();
            // A prune cancels the waiting run.
            let is_pruned = id != OUTSIDER
                && (uids.get(&id) != self.uids.get(&id) || !self.versions[self.applied].contains_key(&id));
            assert!(
                count == usize::from(due.contains(&id)) || is_pruned && count == 0,
                "job {id} in minute {}: {runs:?}",
                self.minute
            );
            if count == 0 && due.contains(&id) && id >= 5 {
                self.uids.remove(&id);
            }
        }
        let id = 3 + self.rng.below(2);
        if let Some(job) = self.versions[self.applied].get(&id).filter(|_| self.rng.percent(30)) {
            let verb = if self.paused.insert(id) { "pause" } else { "resume" };
            self.paused.retain(|other| verb == "pause" || *other != id);
            self.api.post(&format!("/v1/schedules/a/{}/{verb}", name(id, job.renames)), &json!({})).await;
        }
    }
}

#[tokio::test]
async fn no_job_is_doubled_lost_or_resumed_by_any_version_of_its_files() {
    let seed = Seed::from_environment();
    for round in 0..12 {
        let (api, first): (_, Version) = (Api::leader(), (0..4).map(|id| (id, Job::default())).collect());
        assert_eq!(apply(&api, &files(&first), false).await.status, 200);
        let outsider = definition(OUTSIDER, Some(UPSTREAM.map(|id| format!("a/{}", name(id, 0)))));
        assert_eq!(api.put("/v1/schedules/b/outsider", &outsider).await.status, 201);
        let (rng, (paused, known, uids)) = (seed.rng(&format!("versions {round}")), Default::default());
        let mut model = Model { api, rng, versions: vec![first], applied: 0, minute: 0, paused, known, uids };
        model.check_identities().await;
        for _ in 0..20 {
            model.pass_minute().await;
        }
        assert_eq!(model.api.get("/v1/verify").await.body["violations"], json!([]));
    }
}

fn job(name: &str, fields: &Value) -> Value {
    let target = json!({"queue": {"name": "batch"}});
    merged(
        json!({"namespace": "a", "name": name, "specs": [], "target": target, "labels": {"repo": "r"}}),
        fields,
    )
}

fn has_warning(warnings: &Value, code: &str) -> bool {
    warnings.as_array().unwrap().iter().any(|warning| warning["code"] == code)
}

#[tokio::test]
async fn a_former_name_warns_unless_the_set_renames_it_back_and_a_reference_keeps_the_new_one() {
    let (api, none) = (Api::leader(), json!({}));
    let follower =
        json!({"specs": [], "target": {"queue": {"name": "batch"}}, "on_success": {"schedule": "a/old"}});
    apply(&api, &[job("old", &none)], false).await;
    api.put("/v1/schedules/b/follower", &follower).await;
    let renamed = apply(&api, &[job("new", &json!({"formerly": ["old"]}))], false).await;
    assert!(renamed.status == 200 && !renamed.text.contains("follower"), "{}", renamed.text);

    let again = api.put("/v1/schedules/b/follower", &follower).await.body;
    assert_eq!((&again["on_success"], &again["revision"]), (&json!({"schedule": "a/new"}), &json!(2)));
    assert!(has_warning(&again["status"]["warnings"], "former_name"));

    let set = api.post("/v1/apply", &json!({"schedules": [job("old", &none)], "dry_run": true})).await.body;
    assert!(set["created"] == json!(["a/old"]) && has_warning(&set["warnings"], "former_name"), "{set}");
    let put = api.put("/v1/schedules/a/old", &job("old", &none)).await;
    assert!(put.status == 201 && has_warning(&put.body["status"]["warnings"], "former_name"), "{}", put.text);
}

#[tokio::test]
async fn a_set_warns_of_an_upstream_schedule_that_is_nowhere() {
    for (upstream, is_missing) in [("up", false), ("misspelt", true)] {
        let set = [job("down", &json!({"after": [upstream]})), job("up", &json!({}))];
        let warnings = &apply(&Api::leader(), &set, true).await.body["warnings"];
        assert_eq!(has_warning(warnings, "no_such_schedule"), is_missing, "{warnings}");
    }
}

#[tokio::test]
async fn a_schedule_cannot_run_after_its_own_former_name() {
    let api = Api::leader();
    apply(&api, &[job("old", &json!({}))], false).await;
    let set = [job("new", &json!({"formerly": ["old"], "after": ["old"]}))];
    assert_eq!(apply(&api, &set, false).await.problem(), (422, "invalid_schedule"));
}

#[tokio::test]
async fn a_set_that_exceeds_a_limit_renames_nothing() {
    let api = Api::leader();
    apply(&api, &[job("old", &json!({}))], false).await;
    api.put("/v1/namespaces/a/limits", &json!({"schedules": 1})).await;
    let set = [job("new", &json!({"formerly": ["old"]})), job("more", &json!({}))];
    for dry_run in [true, false] {
        assert_eq!(apply(&api, &set, dry_run).await.problem(), (429, "rate_limited"));
    }
    assert_eq!(api.get("/v1/schedules/a/old").await.status, 200);
}

#[tokio::test]
async fn a_put_does_not_run_a_completed_one_off_again() {
    let api = Api::leader();
    let times = json!({
        "specs": [{"at": Rfc3339(api.log.now() + Span::from_secs(30))}], "after_completion": "delete",
        "catch_up": {"mode": "latest", "window": "12h"}, "payload": 1,
    });
    for expected in [vec![1], vec![], vec![]] {
        assert_eq!(api.put("/v1/schedules/a/once", &job("once", &times)).await.status, 201);
        api.next_minute();
        assert_eq!(work(&api, 9).await, expected);
    }
}

#[tokio::test]
#[ignore = "slow"]
#[allow(clippy::print_stderr)]
async fn renames_take_at_most_three_times_as_long_as_edits() {
    let api = Api::with_options(|options| options.write_timeout = Duration::from_secs(120));
    let timed = async |change: fn(u32) -> Value| {
        let set =
            (0..20_000).map(|it| job(&format!("job-{it}"), &json!({"specs": [{"cron": "0 0 29 2 *"}]})));
        let set: Vec<_> =
            set.zip(0..).map(|(job, it)| if it < 3_000 { merged(job, &change(it)) } else { job }).collect();
        let start = Instant::now();
        let applied = apply(&api, &set, false).await;
        assert_eq!(applied.status, 200, "{}", applied.text);
        (start.elapsed(), applied.body["changed"].as_array().unwrap().len())
    };
    timed(|_| json!({})).await;
    let mut ratios = Vec::new();
    for _ in 0..3 {
        let (edits, edited) = timed(|_| json!({"payload": 1})).await;
        let (renames, renamed) =
            timed(|it| json!({"name": format!("new-{it}"), "formerly": [format!("job-{it}")]})).await;
        assert_eq!((edited, renamed, timed(|_| json!({})).await.1), (3_000, 3_000, 3_000));
        ratios.push(renames.as_secs_f64() / edits.as_secs_f64());
    }
    ratios.sort_by(f64::total_cmp);
    eprintln!("3,000 renames against 3,000 edits: {ratios:.2?}");
    assert!(ratios[1] <= 3.0, "{ratios:?}");
}
