//! Tests that a deployment loses nothing of a task: it is retired or renamed, and any deployment can create it.

use campanile_core::primitives::time::Span;
use serde_json::{Value, json};

use crate::fake_api::timers::{column, items, settle};
use crate::fake_api::{Api, Response, merged};

fn task(name: &str) -> Value {
    json!({
        "namespace": "a", "name": name, "specs": [], "target": {"queue": {"name": "batch", "handler": name}},
        "labels": {"application": "shop"},
    })
}

fn renamed(name: &str, former: &str) -> Value {
    let mut task = task(name);
    task["formerly"] = json!([former]);
    task
}

fn caller(handler: &str) -> Value {
    json!({"specs": [{"every": "1h"}], "target": {"queue": {"name": "batch", "handler": handler}}})
}

async fn try_apply(api: &Api, query: &str, tasks: &[Value]) -> Response {
    api.post(&format!("/v1/apply{query}"), &json!({"schedules": tasks, "prune_label": "application=shop"}))
        .await
}

async fn apply(api: &Api, query: &str, tasks: &[Value]) -> Value {
    let applied = try_apply(api, query, tasks).await;
    assert_eq!(applied.status, 200, "{}", applied.text);
    applied.body
}

fn warnings(applied: &Value) -> Vec<&str> {
    let codes =
        applied["warnings"].as_array().unwrap().iter().map(|warning| warning["code"].as_str().unwrap());
    codes.filter(|code| *code != "no_worker").collect()
}

async fn claim(api: &Api, id: &str) -> Value {
    let status =
        api.put(&format!("/v1/applications/a/shop/deployments/{id}"), &json!({"process": id})).await.body;
    json!({"current": status["current"], "alone": status["alone"]})
}

async fn stop(api: &Api, id: &str) {
    let path = format!("/v1/applications/a/shop/deployments/{id}?process={id}");
    assert_eq!(api.send("DELETE", &path, &[], "").await.status, 204);
}

async fn set(api: &Api, task: &str, key: &str) {
    let set = api
        .post(&format!("/v1/schedules/a/{task}/timers"), &json!({"set": [{"key": key, "delay": "1m"}]}))
        .await;
    assert_eq!(set.status, 200, "{}", set.text);
}

async fn lease(api: &Api, handlers: &[&str]) -> Vec<Value> {
    let leased =
        api.post("/v1/queues/batch/lease", &json!({"worker": "w", "max": 100, "handlers": handlers})).await;
    leased.body.as_array().unwrap_or_else(|| panic!("{}", leased.text)).clone()
}

#[tokio::test]
async fn a_task_stays_while_it_has_work_or_callers() {
    let (api, without) = (Api::leader(), [task("other")]);
    let expect_retired = async |expected: &[&str]| {
        let applied = apply(&api, "?deployment=a/shop/2", &without).await;
        assert_eq!((&applied["retired"], warnings(&applied)), (&json!(["a/remind"]), expected.to_vec()));
    };
    apply(&api, "", &[task("remind")]).await;
    set(&api, "remind", "ada").await;
    expect_retired(&["has_timers"]).await;
    api.next_minute();
    expect_retired(&["no_function"]).await;
    settle(&api, &lease(&api, &["remind"]).await[0], "failed").await;
    expect_retired(&["no_function"]).await;
    api.post("/v1/dead_letters/discard", &json!({"namespace": "a"})).await;
    api.put("/v1/schedules/a/ada", &caller("remind")).await;
    expect_retired(&["no_function"]).await;
    let mut triggers = caller("other");
    triggers["on_failure"] = json!({"schedule": "a/remind"});
    assert_eq!(api.put("/v1/schedules/a/ada", &triggers).await.status, 200);
    expect_retired(&[]).await;
    api.send("DELETE", "/v1/schedules/a/ada", &[], "").await;
    assert_eq!(apply(&api, "?deployment=a/shop/2", &without).await["pruned"], json!(["a/remind"]));
}

#[tokio::test]
async fn a_task_stays_while_another_deployment_runs_and_a_rollback_needs_no_wait() {
    let api = Api::leader();
    assert_eq!(claim(&api, "1").await, json!({"current": true, "alone": true}));
    apply(&api, "?deployment=a/shop/1", &[task("remind")]).await;
    assert_eq!(
        apply(&api, "", &[task("other")]).await["retired"],
        json!(["a/remind"]),
        "the first SDKs claim nothing"
    );
    for _ in 0..3 {
        assert_eq!(claim(&api, "2").await, json!({"current": true, "alone": false}));
        assert_eq!(
            apply(&api, "?deployment=a/shop/2", &[task("other")]).await["retired"],
            json!(["a/remind"])
        );
        assert_eq!(claim(&api, "1").await["current"], false);
        api.advance(Span::from_secs(100));
    }
    stop(&api, "1").await;
    assert_eq!(claim(&api, "2").await["alone"], true);
    assert_eq!(apply(&api, "?deployment=a/shop/2", &[task("other")]).await["pruned"], json!(["a/remind"]));

    let mut changed = task("other");
    changed["payload"] = 1.into();
    let mut job = caller("remind");
    (job["namespace"], job["name"], job["labels"]) =
        ("a".into(), "job".into(), json!({"application": "shop"}));
    let applied =
        apply(&api, "?deployment=a/shop/1&only=missing_tasks", &[task("remind"), changed, job]).await;
    assert_eq!((&applied["created"], &applied["changed"]), (&json!(["a/remind"]), &json!([])));
    stop(&api, "2").await;
    assert_eq!(claim(&api, "1").await, json!({"current": true, "alone": true}));
}

#[tokio::test]
async fn a_renamed_task_has_one_set_of_timers_for_the_workers_and_clients_of_both_names() {
    let api = Api::leader();
    apply(&api, "", &[task("remind")]).await;
    set(&api, "remind", "fired").await;
    api.next_minute();
    set(&api, "remind", "cancelled").await;
    let new = [renamed("trial_end", "remind")];
    let dry = json!({"schedules": new, "prune_label": "application=shop", "dry_run": true});
    for applied in [api.post("/v1/apply", &dry).await.body, apply(&api, "", &new).await] {
        assert_eq!(
            (&applied["changed"], &applied["pruned"]),
            (&json!(["a/trial_end"]), &json!([])),
            "{applied}"
        );
        assert!(warnings(&applied).is_empty(), "{applied}");
    }
    assert_eq!(column(&items(&api, "/v1/schedules").await, "name"), json!(["trial_end"]));
    let cancelled = api.post("/v1/schedules/a/trial_end/timers", &json!({"cancel": ["cancelled"]})).await;
    assert_eq!(cancelled.body["existed"], json!(["cancelled"]));
    set(&api, "remind", "late").await;
    assert_eq!(column(&lease(&api, &["trial_end"]).await, "handler"), json!(["trial_end"]));
    api.next_minute();
    assert_eq!(column(&lease(&api, &["remind"]).await, "handler"), json!(["remind"]));
    assert_eq!(
        column(&items(&api, "/v1/schedules/a/trial_end/firings").await, "timer"),
        json!(["late", "fired"])
    );

    set(&api, "trial_end", "kept").await;
    assert_eq!(apply(&api, "?only=missing_tasks", &[task("remind")]).await["unchanged"], json!(["a/remind"]));
    assert_eq!(apply(&api, "", &[task("remind")]).await["changed"], json!(["a/remind"]), "a rollback");
    assert_eq!(column(&items(&api, "/v1/schedules/a/remind/timers").await, "key"), json!(["kept"]));
    assert_eq!(api.get("/v1/verify").await.body["violations"], json!([]));
}

#[tokio::test]
async fn a_rename_that_cannot_keep_everything_is_refused_or_reported() {
    let (api, new) = (Api::leader(), [renamed("trial_end", "remind")]);
    apply(&api, "", &[task("remind")]).await;
    for set in [
        vec![new[0].clone(), task("remind")],
        vec![renamed("x", "a/b")],
        vec![new[0].clone(), renamed("x", "remind")],
    ] {
        assert_eq!(try_apply(&api, "", &set).await.problem(), (422, "invalid_schedule"));
    }
    apply(&api, "", &[task("remind"), task("trial_end")]).await;
    assert_eq!(warnings(&apply(&api, "", &new).await), ["not_renamed"]);
}

#[tokio::test]
async fn a_dry_run_has_a_diff_for_a_rename() {
    let api = Api::leader();
    apply(&api, "", &[task("remind")]).await;
    let dry = json!({"schedules": [renamed("trial_end", "remind")], "dry_run": true});
    let diffs = &api.post("/v1/apply", &dry).await.body["diffs"];
    assert_eq!(diffs[0]["change"], "changed");
    assert_eq!(diffs[0]["fields"], json!([{"pointer": "/name", "from": "remind", "to": "trial_end"}]));
}

#[tokio::test]
async fn pruning_a_follow_up_that_is_no_task_warns() {
    let api = Api::leader();
    let hourly = |name| merged(task(name), &caller("other"));
    let parent = merged(hourly("parent"), &json!({"on_success": [{"schedule": "a/child"}]}));
    apply(&api, "", &[parent.clone(), hourly("child"), hourly("unused")]).await;
    let applied = apply(&api, "", &[parent]).await;
    assert_eq!(applied["pruned"], json!(["a/child", "a/unused"]));
    assert_eq!(warnings(&applied), ["no_such_schedule"]);
}

#[tokio::test]
async fn a_schedule_of_a_customer_cannot_replace_a_task() {
    let api = Api::leader();
    apply(&api, "", &[task("remind")]).await;
    apply(&api, "", &[renamed("trial_end", "remind")]).await;
    for name in ["remind", "trial_end"] {
        assert_eq!(
            api.put(&format!("/v1/schedules/a/{name}"), &caller("report")).await.problem(),
            (409, "conflict")
        );
    }
    assert_eq!(api.send("PATCH", "/v1/schedules/a/trial_end", &[], r#"{"payload": 1}"#).await.status, 200);
}

#[tokio::test]
#[ignore = "slow"]
async fn a_worker_with_2000_tasks_gets_only_their_firings_and_the_limit_is_marked_as_lasting() {
    let api = Api::with_options(|options| options.write_timeout = std::time::Duration::from_secs(120));
    let names: Vec<String> = (0..2_001).map(|number| format!("send_the_reminder_number_{number}")).collect();
    apply(&api, "", &names.iter().map(|name| task(name)).collect::<Vec<_>>()).await;
    for name in names.iter().rev().take(151) {
        set(&api, name, "k").await;
    }
    api.next_minute();
    let own = &names[..2_000].iter().map(String::as_str).collect::<Vec<_>>();
    assert_eq!(
        [lease(&api, own).await.len(), lease(&api, own).await.len(), lease(&api, own).await.len()],
        [100, 50, 0]
    );

    api.put("/v1/namespaces/a/limits", &json!({"schedules": 1})).await;
    let refused = api.put("/v1/schedules/a/more", &caller("x")).await;
    assert_eq!((refused.problem(), &refused.body["lasting"]), ((429, "rate_limited"), &json!(true)));
}

#[tokio::test]
async fn a_renamed_schedule_keeps_its_history_its_pause_and_its_silence() {
    let job = |name: &str, formerly: &[&str]| {
        json!({
            "namespace": "a", "name": name, "formerly": formerly, "specs": [{"every": "1m"}],
            "target": {"command": {"run": "true"}},
        })
    };
    let apply = async |api: &Api, set: &[Value]| api.post("/v1/apply", &json!({"schedules": set})).await;
    let (api, new) = (Api::leader(), [job("new", &["old"])]);
    apply(&api, &[job("old", &[])]).await;
    api.next_minute();
    api.post("/v1/schedules/a/old/pause", &json!({})).await;
    let silence = json!({"namespace": "a", "schedule": "old", "until": "2026-12-02T00:00:00Z"});
    assert_eq!(api.put("/v1/silences/quiet", &silence).await.status, 201);
    let history = column(&items(&api, "/v1/schedules/a/old/firings").await, "id");

    assert_eq!(apply(&api, &new).await.body["changed"], json!(["a/new"]));
    assert_eq!(apply(&api, &new).await.body["unchanged"], json!(["a/new"]));
    assert_eq!(api.get("/v1/schedules/a/old").await.status, 404);
    assert_eq!(api.get("/v1/schedules/a/new").await.body["status"]["state"], "paused");
    assert_eq!(column(&items(&api, "/v1/schedules/a/new/firings").await, "id"), history);
    assert_eq!(column(&items(&api, "/v1/silences").await, "schedule"), json!(["new"]));
    assert_eq!(apply(&api, &[job("old", &[])]).await.body["created"], json!(["a/old"]), "the name is free");
    assert_eq!(api.get("/v1/verify").await.body["violations"], json!([]));

    assert_eq!(warnings(&apply(&api, &[job("other", &["misspelt"])]).await.body), ["not_renamed"]);
}
