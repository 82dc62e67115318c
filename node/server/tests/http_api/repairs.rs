//! "Run again" repairs a chain of `after` schedules in order, and each firing keeps its period.

use campanile_core::model::attempt::AttemptResult;
use campanile_core::primitives::time::Span;
use serde_json::{Value, json};

use crate::fake_api::{Api, schedule};

/// `a/extract` has failed on the first day, so `a/load` and `a/report` have not run. It is the second day.
async fn broken_chain() -> Api {
    let api = Api::leader();
    api.put("/v1/schedules/a/extract", &schedule(&json!([{"cron": "0 2 * * *"}]))).await;
    for (name, upstream) in [("load", "extract"), ("report", "load")] {
        let mut body = schedule(&json!([]));
        body["after"] = json!([upstream]);
        api.put(&format!("/v1/schedules/a/{name}"), &body).await;
    }
    api.log.pass(Span::from_secs(2 * 3_600));
    work(&api, AttemptResult::Failed);
    api.log.pass(Span::from_secs(23 * 3_600));
    api
}

fn work(api: &Api, result: AttemptResult) {
    for _ in 0..4 {
        api.log.tick();
        api.log.work(result);
        api.log.pass(Span::from_secs(1));
    }
}

async fn firings(api: &Api, name: &str) -> Vec<Value> {
    api.get(&format!("/v1/schedules/a/{name}/firings")).await.body["items"].as_array().unwrap().clone()
}

async fn rerun_path(api: &Api, name: &str) -> String {
    format!("/v1/firings/{}/rerun", firings(api, name).await[0]["id"].as_str().unwrap())
}

/// Asserts that each job has succeeded once, for the first day.
async fn assert_repaired(api: &Api) {
    work(api, AttemptResult::Succeeded);
    let first_day = json!({"from": "2026-12-01T00:00:00Z", "until": "2026-12-02T00:00:00Z"});
    for (name, period) in [("extract", &Value::Null), ("load", &first_day), ("report", &first_day)] {
        let all = firings(api, name).await;
        let periods: Vec<&Value> =
            all.iter().filter(|it| it["state"] == "succeeded").map(|it| &it["period"]).collect();
        assert_eq!(periods, [period], "{name}");
    }
    assert_eq!(api.get("/v1/dead_letters").await.body["items"], json!([]));
}

#[tokio::test]
async fn the_last_job_runs_the_first_in_its_place_and_says_so_before() {
    let api = broken_chain().await;
    let path = rerun_path(&api, "report").await;
    let plan = api.get(&path).await.body;
    assert_eq!((&plan["runs"][0]["schedule"], &plan["missing"]), (&json!("a/extract"), &json!(["a/load"])));
    assert_eq!(api.post(&path, &json!({})).await.body["schedule"], "a/extract");
    let second = api.post(&path, &json!({})).await;
    assert_eq!(second.problem(), (409, "overlap"), "{}", second.text);
    assert_repaired(&api).await;
}

#[tokio::test]
async fn a_report_of_a_failure_does_not_run_beside_the_firing_that_has_replaced_it() {
    let api = broken_chain().await;
    let path = rerun_path(&api, "load").await;
    api.post(&path, &json!({})).await;
    api.log.work(AttemptResult::Succeeded);
    api.log.tick();
    assert_eq!(api.get(&path).await.body["running"], firings(&api, "load").await[0]["id"]);
    assert_eq!(api.post(&path, &json!({"if_idle": true})).await.problem(), (409, "overlap"));
    assert_repaired(&api).await;
}

#[tokio::test]
async fn all_dead_letters_run_in_order_and_once() {
    let api = broken_chain().await;
    let done = api.post("/v1/dead_letters/rerun", &json!({"all": true})).await;
    assert_eq!(done.body["waiting"], 2, "{}", done.text);
    api.post("/v1/dead_letters/rerun", &json!({"all": true})).await;
    assert_repaired(&api).await;
}

#[tokio::test]
async fn a_job_runs_without_its_upstream_only_on_request_and_for_its_own_period() {
    let api = broken_chain().await;
    let path = rerun_path(&api, "report").await;
    let body = json!({"ignore_upstream": true, "if_idle": true});
    assert_eq!(api.post(&path, &body).await.body["schedule"], "a/report");
    assert_eq!(api.post(&path, &body).await.problem(), (409, "overlap"));
    assert_eq!(firings(&api, "report").await[0]["period"]["from"], "2026-12-01T00:00:00Z");
    assert_eq!(firings(&api, "extract").await.len(), 1);
}

#[tokio::test]
async fn rhythms_that_cannot_meet_get_a_warning_in_one_file_too() {
    let job = |name: &str, fields: Value| {
        let mut body = schedule(&json!([]));
        body.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
        body["name"] = name.into();
        body
    };
    let schedules = [
        job("summary", json!({"after": ["orders", "prices"]})),
        job("orders", json!({"specs": [{"cron": "0 2 * * *"}]})),
        job("prices", json!({"specs": [{"cron": "0 3 * * mon"}]})),
    ];
    let applied = Api::leader().post("/v1/apply", &json!({"schedules": schedules})).await;
    assert_eq!(applied.body["warnings"][0]["code"], "rhythms_differ", "{}", applied.text);
}
