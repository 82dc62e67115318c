//! Tests the audit log: who changed what, with its filters and pages, and only for the namespaces of the user.

use std::sync::Arc;

use axum::http::HeaderMap;
use campanile_api::problem::Problem;
use campanile_core::machine::command::{
    Operation, PauseWorker, Precondition, RecordAction, RequestMeta, RequestOrigin,
};
use campanile_core::model::definition::ScheduleName;
use campanile_core::model::queue::Namespaces;
use campanile_core::model::token::{Access, Scope};
use campanile_core::plan::{Planner, PlannerOptions, WriteTarget};
use campanile_core::primitives::format::{Needs, Since};
use campanile_core::primitives::id::NodeId;
use campanile_core::primitives::time::Span;
use campanile_core::state::roster::WorkerProfile;
use campanile_server::auth::Principal;
use futures_util::FutureExt;
use serde_json::{Value, json};

use crate::fake_api::{Api, schedule};

fn request(by: &str) -> RequestMeta {
    RequestMeta {
        by: by.into(),
        origin: Some(RequestOrigin { address: "192.0.2.7".into(), node: NodeId(2) }),
        key: None,
    }
}

fn delete(api: &Api, name: &str, by: &str) {
    api.log.pass(Span::from_secs(60));
    let name = ScheduleName::parse(name).unwrap();
    let target = WriteTarget { name, condition: Precondition::None, request: request(by) };
    api.log.commit(|at, machine| Some(Planner::new(PlannerOptions::default()).delete(machine, at, target)));
}

/// Returns a cluster in which ann deleted `a/x`, bob deleted `b/x`, and ann then took a backup, each a minute later. The
/// token `a` has access only to the namespace `a`.
async fn cluster() -> Api {
    let api = Api::with_authenticator(Arc::new(|headers: HeaderMap| {
        async move {
            let access = Access { scopes: vec![Scope::Read], namespaces: vec!["a".into()] };
            Ok::<_, Problem>(match headers.get("authorization") {
                None => Principal::anonymous(),
                Some(_) => Principal::new("reader".into(), Arc::new(access)),
            })
        }
        .boxed()
    }));
    for path in ["/v1/schedules/a/x", "/v1/schedules/b/x"] {
        // Nothing is due during the test.
        assert_eq!(api.put(path, &schedule(&json!([{"cron": "0 0 1 1 *"}]))).await.status, 201);
    }
    delete(&api, "a/x", "ann");
    delete(&api, "b/x", "bob");
    api.log.pass(Span::from_secs(60));
    let action =
        RecordAction { action: "take_backup".into(), target: "node 2".into(), request: request("ann") };
    api.log.commit(|_, _| Some(Operation::RecordAction(action)));
    api
}

/// Returns user and operation of each entry.
fn entries(page: &Value) -> Vec<(&str, &str)> {
    let items = page["items"].as_array().unwrap().iter();
    items.map(|item| (item["user"].as_str().unwrap(), item["operation"].as_str().unwrap())).collect()
}

#[tokio::test]
async fn the_audit_log_lists_who_changed_what_from_where() {
    let api = cluster().await;
    let page = api.get("/v1/audit").await.body;
    let all = [("ann", "take_backup"), ("bob", "delete_schedule"), ("ann", "delete_schedule")];
    assert_eq!(entries(&page)[..3], all);
    let entry = &page["items"][2];
    assert_eq!(
        (&entry["at"], &entry["address"], &entry["node"], &entry["more_changes"]),
        (&json!("2026-12-01T00:01:00Z"), &json!("192.0.2.7"), &json!(2), &json!(0)),
    );
    let changes = entry["changes"].as_array().unwrap();
    assert!(changes.iter().any(|row| row["type"] == "deleted" && row["by"] == "ann"), "{entry}");
    assert!(changes.iter().all(|row| row["type"] != "user_request"), "{entry}");
    assert_eq!(page["items"][0]["changes"][0]["target"], "node 2");
}

#[tokio::test]
async fn the_audit_log_is_filtered_and_paged() {
    let api = cluster().await;
    for (query, expected) in [
        ("user=ann", vec![("ann", "take_backup"), ("ann", "delete_schedule")]),
        ("user=carl", vec![]),
        ("operation=take_backup", vec![("ann", "take_backup")]),
        ("operation=delete_schedule&user=bob", vec![("bob", "delete_schedule")]),
        ("namespace=b&operation=delete_schedule", vec![("bob", "delete_schedule")]),
        ("since=2026-12-01T00:02:00Z", vec![("ann", "take_backup"), ("bob", "delete_schedule")]),
        ("since=2026-12-01T00:01:00Z&until=2026-12-01T00:02:00Z", vec![("ann", "delete_schedule")]),
    ] {
        let page = api.get(&format!("/v1/audit?{query}")).await;
        assert_eq!(entries(&page.body), expected, "{query}: {}", page.text);
    }
    let (mut found, mut token) = (Vec::new(), String::new());
    loop {
        let path = format!("/v1/audit?limit=1&since=2026-12-01T00:01:00Z&page_token={token}");
        let page = api.get(&path).await.body;
        found.extend(entries(&page).into_iter().map(|(user, _)| user.to_owned()));
        let Some(next) = page["next_page_token"].as_str() else { break };
        token = next.to_owned();
    }
    assert_eq!(found, ["ann", "bob", "ann"]);
    assert_eq!(api.get("/v1/audit?operation=delete").await.problem(), (400, "bad_request"));
}

#[tokio::test]
async fn a_user_of_one_namespace_sees_only_its_changes() {
    let api = cluster().await;
    let bound = [("authorization", "Bearer a")];
    let page = api.send("GET", "/v1/audit?since=2026-12-01T00:01:00Z", &bound, "").await;
    assert_eq!(entries(&page.body), [("ann", "delete_schedule")], "{}", page.text);
    let foreign = api.send("GET", "/v1/audit?namespace=b", &bound, "").await;
    assert_eq!(foreign.problem(), (403, "forbidden"));
}

#[tokio::test]
async fn an_action_on_a_follower_is_recorded_by_the_leader() {
    let leader = Api::leader();
    let follower = Api::follower_of(&leader);
    assert_eq!(follower.post("/v1/cluster/transfer", &json!({"to": 2})).await.status, 202);
    let rows = leader.get("/v1/ledger?type=action_recorded").await.body;
    let row = &rows["items"][0];
    assert_eq!((&row["action"], &row["target"]), (&json!("transfer_leadership"), &json!("node 2")), "{rows}");
}

#[tokio::test]
async fn a_team_sees_the_pauses_of_its_own_workers() {
    let api = cluster().await;
    for (queue, namespace, by) in
        [("q", Some("a"), "own"), ("q", Some("b"), "other"), ("q", None, "shared"), ("a.q", None, "queue")]
    {
        let profile = WorkerProfile::new(
            Default::default(),
            Namespaces(namespace.map(Into::into).into_iter().collect()),
        );
        let worker = (queue.into(), by.into());
        let pause =
            PauseWorker { worker, profile, scope: Since::default(), request: request(by), needs: Needs };
        api.log.commit(|_, _| Some(Operation::PauseWorker(pause)));
    }
    let page = api.send_as("a", "GET", "/v1/audit?operation=pause_worker", &Value::Null).await.body;
    assert_eq!(
        Vec::from_iter(page["items"].as_array().unwrap().iter().map(|it| &it["user"])),
        ["queue", "own"]
    );
}
