//! Tests that an application runs and prunes what it has created in any namespace, and nothing of its other environments.

use std::collections::BTreeSet;

use campanile_core::primitives::time::Span;
use campanile_testkit::seed::Seed;
use serde_json::{Value, json};

use crate::fake_api::Api;
use crate::fake_api::timers::column;
use crate::http_api::access::authenticator;

fn caller(labels: &Value) -> Value {
    json!({"specs": [], "target": {"queue": {"name": "shop", "handler": "report"}}, "labels": labels})
}

/// Applies the task `report` in the namespace `home`, and these jobs. Then lets the claim expire.
async fn deploy(api: &Api, home: &str, jobs: &[&str]) -> Value {
    let labels = json!({"application": "shop"});
    let mut set = vec![caller(&labels)];
    (set[0]["namespace"], set[0]["name"]) = (home.into(), "report".into());
    for (namespace, name) in jobs.iter().map(|job| job.split_once('/').unwrap()) {
        let target = json!({"queue": {"name": "shop"}});
        set.push(
            json!({"namespace": namespace, "name": name, "specs": [], "target": target, "labels": labels}),
        );
    }
    api.put(&format!("/v1/applications/{home}/shop/deployments/1"), &json!({})).await;
    let body = json!({"schedules": set, "prune_label": labels});
    let applied = api.post(&format!("/v1/apply?deployment={home}/shop/1"), &body).await;
    assert_eq!(applied.status, 200, "{}", applied.text);
    api.log.pass(Span::from_secs(130));
    applied.body
}

/// Returns the first schedule of each warning about ownership.
fn reported(applied: &Value) -> Vec<&str> {
    let warnings = applied["warnings"].as_array().unwrap().iter().filter(|it| it["code"] == "unknown_owner");
    warnings.map(|it| it["message"].as_str().unwrap().split(' ').next().unwrap()).collect()
}

async fn start(api: &Api, name: &str, labels: Value) {
    assert_eq!(api.put(&format!("/v1/schedules/{name}"), &caller(&labels)).await.status, 201);
    api.log.pass(Span::from_secs(1));
    assert!(api.post(&format!("/v1/schedules/{name}/trigger"), &json!({})).await.status.is_success());
}

async fn lease(api: &Api, home: &str, prefer: &str, max: u32) -> Value {
    let path = format!("/v1/queues/shop/lease?namespace={home}&handler=report");
    let body = json!({"worker": home, "max": max, "wait": "0s"}).to_string();
    column(api.send("POST", &path, &[("prefer", prefer)], &body).await.body.as_array().unwrap(), "schedule")
}

#[tokio::test]
async fn an_application_prunes_its_own_jobs_in_any_namespace_and_keeps_shared_ones() {
    let api = Api::leader();
    deploy(&api, "production", &["billing/invoices", "billing/both"]).await;
    let staging = deploy(&api, "staging", &["billing/trial", "billing/both"]).await;
    assert_eq!(staging["pruned"], json!([]));
    assert!(
        staging.to_string().contains("billing/both is declared by the environments production and staging")
    );
    let staging = deploy(&api, "staging", &[]).await;
    assert_eq!((&staging["pruned"], reported(&staging)), (&json!(["billing/trial"]), vec!["billing/both"]));
    assert_eq!(deploy(&api, "production", &["billing/both"]).await["pruned"], json!(["billing/invoices"]));
}

#[tokio::test]
async fn schedules_without_a_known_owner_are_kept_and_reported() {
    let api = Api::leader();
    deploy(&api, "old", &[]).await;
    assert_eq!(reported(&deploy(&api, "new", &[]).await), ["old/report"], "it may have moved");
    assert_eq!(reported(&deploy(&api, "new", &[]).await), [""; 0]);
    api.put("/v1/schedules/billing/unlabelled", &caller(&json!({"application": "shop"}))).await;
    start(&api, "customer/ambiguous", json!({})).await;
    let applied = deploy(&api, "new", &[]).await;
    assert_eq!(
        (&applied["pruned"], reported(&applied)),
        (&json!([]), vec!["billing/unlabelled", "customer/ambiguous"])
    );
    assert_eq!(lease(&api, "new", "include-owned", 9).await, json!([]));
}

#[tokio::test]
async fn each_environment_gets_its_own_callers_in_their_order() {
    let api = Api::leader();
    deploy(&api, "production", &[]).await;
    start(&api, "z/unlabelled", json!({})).await;
    deploy(&api, "staging", &[]).await;
    start(&api, "c/ada", json!({"campanile.owner": "production"})).await;
    start(&api, "c/bob", json!({"campanile.owner": "staging"})).await;
    start(&api, "production/own", json!({})).await;
    assert_eq!(lease(&api, "staging", "something-else", 9).await, json!([]));
    assert_eq!(lease(&api, "staging", "wait=1, include-owned", 9).await, json!(["c/bob"]));
    assert_eq!(lease(&api, "production", "include-owned", 1).await, json!(["z/unlabelled"]));
    assert_eq!(lease(&api, "production", "include-owned", 9).await, json!(["c/ada", "production/own"]));
}

#[tokio::test]
async fn a_team_cannot_give_work_to_the_application_of_another() {
    let api = Api::with_authenticator(authenticator());
    api.send_as("admin", "PUT", "/v1/schedules/production/report", &caller(&json!({}))).await;
    let labelled = caller(&json!({"campanile.owner": "production"}));
    assert_eq!(
        api.send_as("write@a", "PUT", "/v1/schedules/a/x", &labelled).await.error_pointers(),
        json!(["/labels"])
    );
    assert_eq!(api.send_as("write@a", "PUT", "/v1/schedules/a/x", &caller(&json!({}))).await.status, 201);
    api.log.pass(Span::from_secs(1));
    assert!(api.send_as("admin", "POST", "/v1/schedules/a/x/trigger", &json!({})).await.status.is_success());
    let headers = [("authorization", "Bearer admin"), ("prefer", "include-owned")];
    let body = r#"{"worker": "w", "wait": "0s"}"#;
    assert_eq!(
        api.send("POST", "/v1/queues/shop/lease?namespace=production", &headers, body).await.body,
        json!([])
    );
}

#[tokio::test]
async fn a_schedule_can_get_another_task_of_its_environment_only() {
    let api = Api::leader();
    let task = |namespace: &str| {
        let mut task = caller(&json!({"application": "shop"}));
        (task["namespace"], task["name"]) = (namespace.into(), "report".into());
        task
    };
    for (home, set) in
        [("production", vec![task("production"), task("reports")]), ("staging", vec![task("staging")])]
    {
        let applied =
            api.post(&format!("/v1/apply?deployment={home}/shop/1"), &json!({"schedules": set})).await;
        assert_eq!(applied.status, 200, "{}", applied.text);
    }
    for (owner, status) in [("production", 201), ("reports", 200), ("staging", 409), ("production", 200)] {
        let put = api.put("/v1/schedules/customer/report", &caller(&json!({"campanile.owner": owner}))).await;
        assert_eq!(put.status, status, "{owner}: {}", put.text);
    }
}

/// An environment of the application `shop`, as an SDK deploys it.
#[derive(Debug, Default)]
struct Environment {
    jobs: BTreeSet<String>,
    /// False for the SDKs up to 0.2.0.
    states_itself: bool,
}

impl Environment {
    /// Returns the namespace of its deployment: its own, or else the first of its jobs.
    fn home<'a>(&'a self, namespace: &'a str) -> &'a str {
        let all = || self.jobs.iter().map(|job| job.split_once('/').unwrap().0);
        all().find(|it| *it == namespace).or(all().min()).unwrap()
    }

    /// Returns the jobs that it has deleted.
    async fn deploy(&self, api: &Api, namespace: &str, id: usize) -> Vec<String> {
        let (home, labels) = (self.home(namespace), json!({"application": "shop"}));
        let job = |job: &String| {
            let (namespace, name) = job.split_once('/').unwrap();
            json!({"namespace": namespace, "name": name, "specs": [], "target": {"queue": {"name": "shop"}}, "labels": labels})
        };
        api.put(&format!("/v1/applications/{home}/shop/deployments/{id}"), &json!({"force": true})).await;
        let body = json!({"schedules": self.jobs.iter().map(job).collect::<Vec<_>>(), "prune_label": labels})
            .to_string();
        let prefer = if self.states_itself { format!("environment={namespace}") } else { String::new() };
        let applied = api
            .send("POST", &format!("/v1/apply?deployment={home}/shop/{id}"), &[("prefer", &prefer)], &body)
            .await;
        assert_eq!(applied.status, 200, "{}", applied.text);
        serde_json::from_value(applied.body["pruned"].clone()).unwrap()
    }
}

#[tokio::test]
async fn an_environment_keeps_owning_its_jobs_when_their_first_namespace_changes() {
    let api = Api::leader();
    let steps: [(&[&str], &[&str]); 4] = [
        (&["m/a", "z/b", "z/c"], &[]),
        (&["a/a", "m/a", "z/b"], &["z/c"]),
        (&["a/a", "z/b"], &["m/a"]),
        (&["a/a"], &["z/b"]),
    ];
    for (id, (jobs, deleted)) in steps.into_iter().enumerate() {
        let staging = Environment { jobs: jobs.iter().map(|&job| job.into()).collect(), states_itself: true };
        assert_eq!(staging.deploy(&api, "staging", id).await, deleted);
        api.log.pass(Span::from_secs(130));
    }
}

#[tokio::test]
async fn no_environment_deletes_a_job_that_only_the_other_one_declares() {
    const NAMES: [&str; 2] = ["production", "staging"];
    let mut random = Seed::from_environment().rng("ownership");
    let mut pick = |count: usize| random.below(count as u64) as usize;
    let mut deleted = 0;
    for _ in 0..60 {
        let (api, mut environments) = (Api::leader(), <[Environment; 2]>::default());
        environments.iter_mut().for_each(|it| it.states_itself = pick(2) == 0);
        let is_mixed = environments.iter().any(|it| !it.states_itself);
        for step in 0..12 {
            let own = pick(2);
            let mut next = Environment {
                jobs: BTreeSet::new(),
                states_itself: environments[own].states_itself || pick(4) == 0,
            };
            next.jobs.extend(environments[own].jobs.iter().filter(|_| pick(3) > 0).cloned());
            for _ in 0..=pick(2) {
                let namespace = ["ENV", "production", "staging", "common", "reports-ENV"][pick(5)];
                next.jobs.insert(
                    format!("{namespace}/{}", ["a", "b", "job-ENV"][pick(3)]).replace("ENV", NAMES[own]),
                );
            }
            // A released SDK shows its environment only by a job in its namespace, so the manual asks for one.
            if !next.states_itself || is_mixed && next.home(NAMES[own]) == NAMES[1 - own] {
                next.jobs.insert(format!("{}/own", NAMES[own]));
            }
            let pruned = next.deploy(&api, NAMES[own], step).await;
            let lost: Vec<_> =
                pruned.iter().filter(|job| environments[1 - own].jobs.contains(*job)).collect();
            assert!(lost.is_empty(), "{} has deleted {lost:?}: {next:?} after {environments:?}", NAMES[own]);
            (environments[own], deleted) = (next, deleted + pruned.len());
            // Either both keep running, or both stop.
            api.log.pass(Span::from_secs([1, 130][pick(2)]));
        }
    }
    assert!(deleted > 30, "only {deleted} jobs were deleted");
}
