//! Tests that the schedules of an application are safe from its older replicas and from other applications.

use campanile_core::primitives::time::Span;
use serde_json::{Value, json};

use crate::fake_api::timers::{column, items};
use crate::fake_api::{Api, Response, minutely};
use crate::http_api::access::authenticator;

const DEPLOYMENTS: &str = "/v1/applications/a/shop/deployments";

async fn claim(api: &Api, id: &str, force: bool) -> bool {
    let claimed = api.put(&format!("{DEPLOYMENTS}/{id}"), &json!({ "force": force })).await;
    claimed.body["current"].as_bool().unwrap_or_else(|| panic!("{}", claimed.text))
}

/// Returns the set of an application, with schedules in the namespace `a`.
fn declared(application: &str, names: &[&str]) -> Value {
    let schedule = |name: &&str| {
        let mut body = minutely();
        (body["namespace"], body["name"]) = ("a".into(), (*name).into());
        body["labels"] = json!({ "application": application });
        body
    };
    json!({"schedules": names.iter().map(schedule).collect::<Value>(), "prune_label": {"application": application}})
}

async fn apply(api: &Api, deployment: &str, set: &Value) -> Response {
    api.post(&format!("/v1/apply?deployment={deployment}"), set).await
}

async fn names(api: &Api) -> Value {
    column(&items(api, "/v1/schedules").await, "name")
}

#[tokio::test]
async fn an_older_deployment_is_current_two_minutes_after_the_last_claim_of_a_newer_one() {
    let leader = Api::leader();
    let api = Api::follower_of(&leader);
    assert!(claim(&api, "old", false).await && claim(&api, "new", false).await);
    for _ in 0..3 {
        api.log.pass(Span::from_secs(119));
        assert!(!claim(&api, "old", false).await);
        assert!(claim(&api, "new", false).await);
    }
    let other = api.send("PUT", "/v1/applications/a/other/deployments/old", &[], "").await;
    assert_eq!(other.body, json!({"current": true, "alone": true}));
    api.log.pass(Span::from_secs(120));
    assert!(claim(&api, "old", false).await, "a rollback takes effect");
    assert!(!claim(&api, "new", false).await);
    assert!(claim(&api, "new", true).await);
    assert!(!claim(&api, "old", false).await);
}

#[tokio::test]
async fn a_superseded_deployment_changes_nothing() {
    let api = Api::leader();
    claim(&api, "old", false).await;
    assert_eq!(apply(&api, "a/shop/old", &declared("shop", &["both", "old"])).await.status, 200);
    claim(&api, "new", false).await;
    assert_eq!(apply(&api, "a/shop/new", &declared("shop", &["both", "new"])).await.status, 200);
    let small = declared("shop", &["both", "old"]);
    let mut staged = small.clone();
    for schedule in staged["schedules"].as_array_mut().unwrap() {
        schedule["payload"] = "x".repeat(60_000).into();
    }
    for set in [&small, &staged] {
        assert_eq!(apply(&api, "a/shop/old", set).await.problem(), (412, "version_conflict"));
    }
    assert_eq!(names(&api).await, json!(["both", "new"]));
    claim(&api, "old", true).await;
    assert_eq!(apply(&api, "a/shop/old", &staged).await.status, 200);
    assert_eq!(names(&api).await, json!(["both", "old"]));
}

#[tokio::test]
async fn an_application_does_not_take_over_the_schedule_of_another() {
    let api = Api::leader();
    assert_eq!(apply(&api, "a/mail/1", &declared("mail", &["cleanup"])).await.status, 200);
    let refused = apply(&api, "a/shop/1", &declared("shop", &["report", "cleanup"])).await;
    assert_eq!(refused.problem(), (409, "conflict"));
    assert!(refused.text.contains("a/cleanup belongs to application=mail"), "{}", refused.text);
    assert_eq!(column(&items(&api, "/v1/schedules").await, "labels"), json!([{"application": "mail"}]));

    api.put("/v1/schedules/a/unowned", &minutely()).await;
    assert_eq!(
        apply(&api, "a/shop/1", &declared("shop", &["unowned"])).await.body["changed"],
        json!(["a/unowned"])
    );
    let without_deployment = api.post("/v1/apply", &declared("shop", &["cleanup"])).await;
    assert_eq!(without_deployment.problem(), (409, "conflict"));
}

#[tokio::test]
async fn a_past_one_off_of_a_deployment_is_stored_as_finished_with_a_warning() {
    let api = Api::leader();
    let mut set = declared("shop", &["launch", "report"]);
    set["schedules"][0]["specs"] = json!([{"at": "2026-11-30T00:00:00Z"}]);
    assert_eq!(api.post("/v1/apply", &set).await.problem(), (422, "invalid_schedule"));
    let applied = apply(&api, "a/shop/1", &set).await;
    assert_eq!(applied.body["created"], json!(["a/launch", "a/report"]), "{}", applied.text);
    assert!(
        applied.body["warnings"][0]["pointer"].as_str().unwrap().starts_with("/schedules/0"),
        "{}",
        applied.text
    );
    api.log.tick();
    assert_eq!(api.get("/v1/schedules/a/launch").await.body["status"]["state"], "finished");
    assert!(items(&api, "/v1/ledger?type=fired").await.is_empty());
    assert_eq!(apply(&api, "a/shop/1", &set).await.status, 200, "the application starts again");
}

#[tokio::test]
async fn invalid_deployments_are_refused() {
    let api = Api::leader();
    assert!(claim(&api, &"x".repeat(64), false).await);
    for id in ["x".repeat(65).as_str(), "a%20b", "a%2Fb", "%C3%BC", "%FF"] {
        let refused = api.put(&format!("{DEPLOYMENTS}/{id}"), &json!({})).await;
        assert_eq!(refused.problem(), (400, "bad_request"), "{id}");
    }
    for (body, code) in
        [(json!({"force": "yes"}), "invalid_schedule"), (json!({"forse": true}), "unknown_field")]
    {
        assert_eq!(api.put(&format!("{DEPLOYMENTS}/1"), &body).await.problem(), (422, code));
    }
    for deployment in ["1", "shop/1", "a/shop/1/2", "a//1", "a/shop/"] {
        let refused = apply(&api, deployment, &declared("shop", &["report"])).await;
        assert_eq!(refused.problem(), (400, "bad_request"), "{deployment}");
    }
    assert_eq!(names(&api).await, json!([]));
}

#[tokio::test]
async fn a_deployment_must_be_in_a_namespace_of_the_token() {
    let api = Api::with_authenticator(authenticator());
    let (token, set) = ([("authorization", "Bearer write@a")], declared("shop", &["report"]).to_string());
    for (deployment, status) in [("z/shop/1", 403), ("a/shop/1", 200)] {
        assert_eq!(
            api.send("POST", &format!("/v1/apply?deployment={deployment}"), &token, &set).await.status,
            status
        );
    }
}

async fn claim_as_process(api: &Api, id: &str) {
    assert_eq!(api.put(&format!("{DEPLOYMENTS}/{id}"), &json!({"process": "p"})).await.status, 200);
}

async fn states(api: &Api) -> Value {
    let all = items(api, "/v1/schedules").await;
    all.iter().map(|it| json!([it["name"], it["status"]["state"]])).collect()
}

fn warned(response: &Response) -> Value {
    let warnings = response.body["warnings"].as_array().unwrap().iter();
    warnings.filter(|it| it["code"] == "other_deployment").map(|it| it["pointer"].clone()).collect()
}

#[tokio::test]
async fn an_application_prunes_only_in_its_own_namespaces() {
    let api = Api::leader();
    assert_eq!(apply(&api, "a/shop/one", &declared("shop", &["tick"])).await.status, 200);
    let mut staging = declared("shop", &["tick", "gone"]);
    staging["schedules"].as_array_mut().unwrap().iter_mut().for_each(|it| it["namespace"] = "staging".into());
    assert_eq!(apply(&api, "staging/shop/two", &staging).await.body["pruned"], json!([]));
    let empty = apply(&api, "staging/shop/two", &declared("shop", &[])).await;
    assert_eq!(empty.body["pruned"], json!(["staging/gone", "staging/tick"]));
    assert_eq!(api.get("/v1/schedules/a/tick").await.status, 200);
}

#[tokio::test]
async fn a_job_runs_for_as_long_as_one_deployment_declares_it() {
    let api = Api::leader();
    let primary = declared("shop", &["disabled", "changed", "removed"]);
    let mut other = declared("shop", &["disabled", "changed"]);
    (other["schedules"][0]["paused"], other["schedules"][1]["payload"]) = (true.into(), 2.into());
    let all_active = json!([["changed", "active"], ["disabled", "active"], ["removed", "active"]]);
    claim_as_process(&api, "primary").await;
    apply(&api, "a/shop/primary", &primary).await;
    claim_as_process(&api, "other").await;
    let beside = apply(&api, "a/shop/other", &other).await;
    assert_eq!(beside.body["retired"], json!(["a/disabled", "a/removed"]));
    assert_eq!(
        (&beside.body["changed"], warned(&beside)),
        (&json!(["a/changed"]), json!(["/schedules/0", "/prune_label"]))
    );
    assert_eq!(states(&api).await, all_active);

    api.send("DELETE", &format!("{DEPLOYMENTS}/primary?process=p"), &[], "").await;
    assert_eq!(warned(&apply(&api, "a/shop/other", &other).await), json!([]));
    assert_eq!(states(&api).await, json!([["changed", "active"], ["disabled", "paused"]]));

    claim_as_process(&api, "primary").await;
    let back = apply(&api, "a/shop/primary&only=stopped", &primary).await;
    assert_eq!(warned(&back), json!(["/schedules/0", "/schedules/1", "/schedules/2"]));
    assert_eq!(states(&api).await, all_active);
    assert_eq!(api.get("/v1/schedules/a/changed").await.body["payload"], 2, "the newer definition stays");
}

#[tokio::test]
async fn an_older_deployment_resumes_neither_the_pause_of_a_person_nor_that_of_another_application() {
    let api = Api::leader();
    apply(&api, "a/shop/new", &declared("shop", &["by-hand"])).await;
    assert_eq!(api.post("/v1/schedules/a/by-hand/pause", &json!({})).await.status, 200);
    let mut foreign = declared("other", &["foreign"]);
    foreign["schedules"][0]["paused"] = true.into();
    apply(&api, "a/other/one", &foreign).await;
    assert_eq!(
        apply(&api, "a/shop/old&only=stopped", &declared("shop", &["by-hand", "foreign"])).await.status,
        200
    );
    assert_eq!(states(&api).await, json!([["by-hand", "paused"], ["foreign", "paused"]]));
}

#[tokio::test]
async fn a_deploy_step_prunes_at_once_because_it_will_not_apply_again() {
    let api = Api::leader();
    claim_as_process(&api, "old").await;
    apply(&api, "a/shop/old", &declared("shop", &["both", "old"])).await;
    claim(&api, "new", true).await;
    assert_eq!(
        apply(&api, "a/shop/new", &declared("shop", &["both"])).await.body["pruned"],
        json!(["a/old"])
    );
}
