//! Tests that an application runs and prunes what it has created in any namespace, and nothing of its other environments.

use campanile_core::time::Span;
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
async fn an_older_format_ignores_the_preference() {
    let api = Api::at_version(7);
    start(&api, "production/own", json!({})).await;
    start(&api, "c/ada", json!({"campanile.owner": "production"})).await;
    assert_eq!(lease(&api, "production", "include-owned", 9).await, json!(["production/own"]));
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
