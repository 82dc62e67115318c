//! Tests the list of workers, the labels that a schedule requires, and schedules that run on every worker.

use std::sync::Arc;
use std::time::Duration;

use campanile_core::machine::command::{Operation, UpdateWorkers};
use campanile_core::model::definition::{DeliverTo, WorkerLabels, WorkerSelection};
use campanile_core::model::reply::Reply;
use campanile_core::primitives::time::Span;
use serde_json::{Value, json};

use crate::fake_api::{Api, minutely};

/// Creates a minutely schedule for the queue `hosts`, with these fields of the target.
async fn put(api: &Api, more: &Value) {
    let mut body = minutely();
    body["target"] = json!({"queue": {"name": "hosts"}});
    more.as_object()
        .unwrap()
        .iter()
        .for_each(|(field, value)| body["target"]["queue"][field] = value.clone());
    let put = api.put("/v1/schedules/a/b", &body).await;
    assert_eq!(put.status, 201, "{}", put.text);
}

/// Leases up to 9 firings.
async fn lease(api: &Api, worker: &str, labels: Value) -> Vec<Value> {
    let body = json!({"worker": worker, "labels": labels, "max": 9});
    let response =
        api.send("POST", "/v1/queues/hosts/lease", &[("user-agent", "own/1")], &body.to_string()).await;
    assert_eq!(response.status, 200, "{}", response.text);
    response.body.as_array().unwrap().clone()
}

#[tokio::test]
async fn a_firing_waits_for_a_worker_with_its_labels() {
    let api = Api::leader();
    put(&api, &json!({"worker_labels": {"gpu": "yes"}})).await;
    api.next_minute();
    assert_eq!(lease(&api, "w1", json!({"gpu": "no"})).await.len(), 0);
    let explained = api.get("/v1/explain/a/b?at=2026-12-01T00:01:00Z").await;
    let text = explained.body["text"].as_str().unwrap();
    assert!(text.contains("no worker with gpu=yes has asked for work"), "{text}");
    assert_eq!(lease(&api, "w2", json!({"gpu": "yes", "zone": "a"})).await.len(), 1);
}

#[tokio::test]
async fn the_workers_of_all_nodes_are_listed_in_pages() {
    let leader = Api::leader();
    let follower = Api::follower_of(&leader);
    put(&leader, &json!({})).await;
    leader.next_minute();
    assert_eq!(lease(&leader, "w1", json!({"gpu": "yes"})).await.len(), 1);
    lease(&follower, "w2", json!({})).await;
    let first = follower.get("/v1/workers?limit=1").await.body;
    let expected =
        json!({"name": "w1", "queue": "hosts", "labels": {"gpu": "yes"}, "client": "own/1", "running": 1});
    for (field, value) in expected.as_object().unwrap() {
        assert_eq!(&first["items"][0][field], value, "{field}");
    }
    let token = first["next_page_token"].as_str().unwrap();
    let second = follower.get(&format!("/v1/workers?limit=1&page_token={token}")).await.body;
    assert_eq!((&second["items"][0]["name"], &second["next_page_token"]), (&json!("w2"), &Value::Null));
    let other = follower.get("/v1/workers?queue=other").await.body;
    assert_eq!(other["items"], json!([]));
}

/// Changes the list of live workers, as the leader does.
fn update(api: &Api, added: &[&str], removed: &[&str]) {
    update_with_labels(api, WorkerLabels::new(), added, removed);
}

fn update_with_labels(api: &Api, labels: WorkerLabels, added: &[&str], removed: &[&str]) {
    let names = |names: &[&str]| names.iter().map(|name| Arc::from(*name)).collect();
    let selection =
        Arc::new(WorkerSelection { labels, deliver: DeliverTo::EveryWorker, ..WorkerSelection::default() });
    let body = UpdateWorkers {
        queue: "hosts".into(),
        selection,
        added: names(added),
        removed: names(removed),
        namespaces: Default::default(),
    };
    let reply = api.log.commit(|_, _| Some(Operation::UpdateWorkers(body)));
    assert_eq!(reply, Some(Reply::Changed(true)));
}

#[tokio::test(start_paused = true)]
async fn a_trigger_waits_for_the_first_list_of_workers() {
    let api = Api::leader();
    put(&api, &json!({"deliver": "every_worker"})).await;
    api.log.pass(Span::from_secs(1));
    let collect = async {
        tokio::time::sleep(Duration::from_millis(200)).await;
        update(&api, &["w1"], &[]);
    };
    let body = json!({});
    let (triggered, ()) = tokio::join!(api.post("/v1/schedules/a/b/trigger", &body), collect);
    assert_eq!(triggered.status, 202, "{}", triggered.text);
}

#[tokio::test]
async fn every_worker_gets_a_firing_of_its_own_and_a_rerun_is_for_the_same_worker() {
    let api = Api::leader();
    put(&api, &json!({"deliver": "every_worker"})).await;
    update(&api, &["w1", "w2"], &[]);
    api.next_minute();
    assert_eq!(lease(&api, "w3", json!({})).await.len(), 0);
    let leased = lease(&api, "w2", json!({})).await;
    assert_eq!((leased.len(), &leased[0]["run"]), (1, &json!(1)));
    let path = format!("/v1/firings/{}", leased[0]["firing"].as_str().unwrap());
    let settle = format!("/v1/leases/{}/settle", leased[0]["lease"].as_str().unwrap());
    assert_eq!(api.post(&settle, &json!({"outcome": "failed"})).await.status, 200);
    assert_eq!(api.get(&path).await.body["worker"], "w2");

    let rerun = api.post(&format!("{path}/rerun"), &json!({})).await;
    assert_eq!((&rerun.body["worker"], &rerun.body["run"]), (&json!("w2"), &json!(2)), "{}", rerun.text);
    assert_eq!(lease(&api, "w1", json!({})).await.len(), 1, "its own firing");
    assert_eq!(lease(&api, "w2", json!({})).await[0]["firing"], rerun.body["id"]);

    update(&api, &[], &["w1", "w2"]);
    api.log.pass(Span::from_millis(1));
    let refused = api.post("/v1/schedules/a/b/trigger", &json!({})).await;
    assert_eq!(refused.problem(), (409, "conflict"), "{}", refused.text);
    let backfill = json!({"schedule": "a/b", "after": "2026-12-01T00:00:00Z"});
    assert_eq!(api.post("/v1/backfills", &backfill).await.problem(), (409, "conflict"));
    api.next_minute();
    let skipped = api.get("/v1/firings?state=skipped").await.body;
    assert_eq!(skipped["items"][0]["reason"], "no_worker");
}

/// Fails the next firing of a worker, and returns the path that runs it again.
async fn fail_on(api: &Api, worker: &str) -> String {
    let leased = lease(api, worker, json!({})).await;
    let settle = format!("/v1/leases/{}/settle", leased[0]["lease"].as_str().unwrap());
    assert_eq!(api.post(&settle, &json!({"outcome": "failed"})).await.status, 200);
    format!("/v1/firings/{}/rerun", leased[0]["firing"].as_str().unwrap())
}

/// Replaces the payload and the queue target of the schedule.
async fn edit(api: &Api, queue: Value) {
    let mut body = minutely();
    (body["target"], body["payload"]) = (json!({"queue": queue}), json!("edited"));
    let put = api.put("/v1/schedules/a/b", &body).await;
    assert_eq!(put.status, 200, "{}", put.text);
}

#[tokio::test]
async fn a_rerun_is_refused_on_a_worker_that_an_edit_has_excluded() {
    let api = Api::leader();
    put(&api, &json!({"deliver": "every_worker"})).await;
    update(&api, &["db", "web"], &[]);
    api.next_minute();
    let (on_db, on_web) = (fail_on(&api, "db").await, fail_on(&api, "web").await);
    edit(&api, json!({"name": "hosts", "deliver": "every_worker", "worker_labels": {"role": "web"}})).await;
    update_with_labels(&api, WorkerLabels::from([("role".into(), "web".into())]), &["web"], &[]);

    let refused = api.post(&on_db, &json!({})).await;
    assert_eq!(refused.problem(), (409, "conflict"), "{}", refused.text);
    assert!(refused.text.contains("its worker db is not among those"), "{}", refused.text);
    assert_eq!(lease(&api, "db", json!({"role": "db"})).await.len(), 0);
    assert_eq!(api.post(&on_web, &json!({})).await.body["worker"], "web");

    edit(&api, json!({"name": "other", "deliver": "every_worker"})).await;
    assert_eq!(api.post(&on_db, &json!({})).await.problem(), (409, "conflict"));
}

#[tokio::test]
async fn a_rerun_waits_for_an_absent_worker_if_an_edit_has_kept_the_selection() {
    let api = Api::leader();
    put(&api, &json!({"deliver": "every_worker"})).await;
    update(&api, &["w1"], &[]);
    api.next_minute();
    let path = fail_on(&api, "w1").await;
    update(&api, &[], &["w1"]);
    edit(&api, json!({"name": "hosts", "deliver": "every_worker"})).await;

    let rerun = api.post(&path, &json!({})).await;
    assert_eq!(rerun.status, 202, "{}", rerun.text);
    assert_eq!(lease(&api, "w1", json!({})).await[0]["firing"], rerun.body["id"]);
}

#[tokio::test]
async fn workers_of_two_teams_with_one_name_are_two_workers() {
    let api = Api::with_authenticator(crate::http_api::access::authenticator());
    let send = async |user: &str, method: &str, path: &str, body: &str| {
        api.send(method, path, &[("authorization", &format!("Bearer {user}"))], body).await
    };
    let listed = async || {
        let page = send("admin", "GET", "/v1/workers", "").await.body;
        let workers = page["items"].as_array().unwrap().iter();
        workers.map(|worker| json!([worker["name"], worker["namespaces"]])).collect::<Vec<_>>()
    };
    for user in ["worker@a", "worker@z", "worker@a", "worker@z"] {
        assert_eq!(send(user, "POST", "/v1/queues/shared/lease", r#"{"worker": "host"}"#).await.status, 200);
    }
    assert_eq!(listed().await, [json!(["host", ["a"]]), json!(["host@z", ["z"]])]);
    for expected in [204, 403] {
        assert_eq!(send("worker@z", "DELETE", "/v1/queues/shared/workers/host", "").await.status, expected);
    }
    assert_eq!(listed().await, [json!(["host", ["a"]])]);
}
