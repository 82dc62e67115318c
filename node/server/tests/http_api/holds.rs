//! Tests that every response names the same hold: the status, the upcoming work, `explain` and the search for timers.

use campanile_core::primitives::time::Span;
use serde_json::{Value, json};

use crate::fake_api::{Api, schedule, unmerged};

/// A job at 02:00, one that runs after it, and a freeze from 01:00 to 03:00.
async fn frozen_night(catch_up: bool) -> Api {
    let api = Api::leader();
    api.put("/v1/schedules/a/night", &unmerged(schedule(&json!([{"cron": "0 2 * * *"}])))).await;
    let mut report = schedule(&json!([]));
    report["after"] = json!(["night"]);
    api.put("/v1/schedules/a/report", &report).await;
    let freeze =
        json!({"from": "2026-12-01T01:00:00Z", "until": "2026-12-01T03:00:00Z", "catch_up": catch_up});
    assert_eq!(api.put("/v1/freezes/upgrade", &freeze).await.status, 201);
    api
}

#[tokio::test]
async fn the_dependents_of_a_schedule_include_those_of_other_namespaces() {
    let api = frozen_night(false).await;
    let mut dependent = api.get("/v1/schedules/a/report").await.body;
    dependent.as_object_mut().unwrap().retain(|field, _| ["after", "target", "period"].contains(&&**field));
    assert_eq!(api.put("/v1/schedules/b/report", &dependent).await.status, 201);
    let shown = api.get("/v1/schedules/a/night").await.body;
    assert_eq!(shown["status"]["dependents"], json!(["a/report", "b/report"]));
}

#[tokio::test]
async fn a_planned_freeze_is_in_every_answer_with_what_it_does() {
    for (catch_up, times, sentence) in
        [(false, "skipped", "it is inside"), (true, "catch_up", "skipped, by its catch_up rule")]
    {
        let api = frozen_night(catch_up).await;
        let mut hold = json!({
            "kind": "freeze", "name": "upgrade", "from": "2026-12-01T01:00:00Z", "until": "2026-12-01T03:00:00Z", "times": times,
        });
        let status = api.get("/v1/schedules/a/night").await.body["status"].clone();
        assert_eq!((&status["holds"], &status["dependents"]), (&json!([hold]), &json!(["a/report"])));

        // The window of a minute will not reach this time.
        hold["times"] = "skipped".into();
        let upcoming = api.get("/v1/upcoming").await.body;
        let first = &upcoming["items"][0];
        assert_eq!(
            (&first["schedule"], &first["at"], &first["hold"]),
            (&json!("a/night"), &json!("2026-12-01T02:00:00Z"), &hold)
        );

        assert_eq!(api.get("/v1/schedules/a/night/next").await.body["items"][0]["hold"], hold);
        let explained = api.get("/v1/explain/a/night?at=2026-12-01T02:00:00Z").await.text;
        assert!(explained.contains("upgrade") && explained.contains(sentence), "{explained}");
    }
}

#[tokio::test]
async fn a_preview_names_what_a_freeze_would_run_late_and_what_it_would_skip() {
    let api = Api::leader();
    api.put("/v1/schedules/a/hourly", &schedule(&json!([{"cron": "30 * * * *"}]))).await;
    api.put("/v1/schedules/a/noon", &schedule(&json!([{"cron": "0 12 * * *"}]))).await;
    let range = "from=2026-12-01T01:00:00Z&to=2026-12-01T04:00:00Z";
    for (freeze, late, skipped) in [("skip", 0, 3), ("catch_up", 1, 2), ("run_once", 1, 2)] {
        let frozen = api.get(&format!("/v1/upcoming?{range}&freeze={freeze}")).await.body["frozen"].clone();
        assert_eq!(frozen, json!([{"schedule": "a/hourly", "late": late, "skipped": skipped}]), "{freeze}");
    }
    assert_eq!(api.get(&format!("/v1/upcoming?{range}&freeze=thaw")).await.status, 400);
}

#[tokio::test]
async fn a_freeze_with_run_once_runs_the_newest_time_at_its_end() {
    let api = Api::leader();
    api.put("/v1/schedules/a/hourly", &schedule(&json!([{"cron": "30 * * * *"}]))).await;
    let freeze = json!({"from": "2026-12-01T00:00:00Z", "until": "2026-12-01T02:00:00Z", "catch_up": true, "run_once": true});
    assert_eq!(api.put("/v1/freezes/upgrade", &freeze).await.status, 201);
    let next = api.get("/v1/schedules/a/hourly/next?count=3").await.body["items"].clone();
    let outcomes: Vec<&Value> = next.as_array().unwrap().iter().map(|it| &it["hold"]["times"]).collect();
    assert_eq!(outcomes, [&json!("skipped"), &json!("catch_up"), &Value::Null]);

    api.advance(Span::from_secs(2 * 3600));
    let queued = api.get("/v1/firings?schedule=a/hourly&state=queued").await.body["items"].clone();
    let times: Vec<&Value> = queued.as_array().unwrap().iter().map(|it| &it["scheduled_at"]).collect();
    assert_eq!(times, [&json!("2026-12-01T01:30:00Z")]);
}

#[tokio::test]
async fn a_time_that_waits_in_a_freeze_stays_the_next_one_and_is_explained_by_it() {
    let api = frozen_night(true).await;
    let mut keeper = schedule(&json!([{"cron": "0 2 * * *"}]));
    keeper["catch_up"] = json!({"mode": "latest", "window": "12h"});
    assert_eq!(api.put("/v1/schedules/a/keeper", &keeper).await.status, 201);
    api.advance(Span::from_secs(9_000));
    let next = api.get("/v1/schedules/a/night").await.body["status"]["next"].clone();
    assert_eq!([&next[0], &next[1]], ["2026-12-01T02:00:00Z", "2026-12-02T02:00:00Z"]);

    api.advance(Span::from_secs(1_800));
    for name in ["night", "keeper"] {
        let explained = api.get(&format!("/v1/explain/a/{name}?at=2026-12-01T02:00:00Z")).await.text;
        assert!(explained.contains("the freeze upgrade held it"), "{explained}");
    }
}

#[tokio::test]
async fn upcoming_work_has_its_dependencies_and_refuses_a_wrong_range() {
    let api = frozen_night(false).await;
    api.send("DELETE", "/v1/freezes/upgrade", &[], "").await;
    let items = api.get("/v1/upcoming?to=2026-12-01T12:00:00Z").await.body["items"].clone();
    let rows: Vec<Value> =
        items.as_array().unwrap().iter().map(|it| json!([it["schedule"], it["after"]])).collect();
    assert_eq!(rows, [json!(["a/night", []]), json!(["a/report", ["a/night"]])]);
    assert_eq!(api.get("/v1/upcoming?namespace=b").await.body["items"], json!([]));
    for range in ["to=2026-11-30T00:00:00Z", "to=2030-01-01T00:00:00Z", "from=tonight"] {
        assert_eq!(api.get(&format!("/v1/upcoming?{range}")).await.status, 400, "{range}");
    }
}

#[tokio::test]
async fn upcoming_work_after_other_schedules_has_a_budget_and_valid_times() {
    let (api, hourly) = (Api::leader(), json!({"cron": "0 * * * *"}));
    api.put("/v1/schedules/a/up", &schedule(&json!([hourly]))).await;
    let mut dependent = schedule(&json!([]));
    (dependent["after"], dependent["period"]) = (json!(["a/up"]), hourly);
    for number in 0..30 {
        assert_eq!(api.put(&format!("/v1/schedules/b/d{number}"), &dependent).await.status, 201);
    }
    let day = api.get("/v1/upcoming?namespace=b&from=2026-12-02T00:00:00Z").await.body;
    assert_eq!((&day["complete"], &day["times"]), (&json!(true), &json!(30 * 24)));
    let year = api.get("/v1/upcoming?namespace=b&to=2027-12-01T00:00:00Z").await.body;
    assert!(year["complete"] == false && year["times"].as_u64() < Some(365 * 24), "{}", year["times"]);
    assert_eq!(
        api.get("/v1/upcoming?from=9999-12-31T23:59:59Z").await.body["to"],
        "9999-12-31T23:59:59.999Z"
    );
}

#[tokio::test]
async fn a_timer_in_a_freeze_can_be_cancelled_and_is_found_by_its_key() {
    let api = frozen_night(true).await;
    api.put("/v1/schedules/a/mail", &schedule(&json!([]))).await;
    let timers = json!({"set": [{"key": "order-1", "delay": "90m"}, {"key": "order-2", "delay": "90m"}]});
    api.post("/v1/schedules/a/mail/timers", &timers).await;
    let state =
        async |key: &str| api.get(&format!("/v1/timers?key={key}")).await.body["items"][0]["verdict"].clone();
    api.advance(Span::from_secs(6_000));
    assert_eq!(state("order-1").await, "waiting");

    api.post("/v1/schedules/a/mail/timers", &json!({"cancel": ["order-1"]})).await;
    api.advance(Span::from_secs(6_000));
    assert_eq!(
        [state("order-1").await, state("order-2").await, state("order-3").await],
        [json!("cancelled"), json!("fired"), Value::Null]
    );
}

#[tokio::test]
async fn a_cluster_that_was_not_restored_has_nothing_to_release() {
    let api = Api::leader();
    assert_eq!(api.get("/v1/restore/gap").await.status, 404);
    assert_eq!(api.post("/v1/restore/release", &json!({"gap": "skip"})).await.status, 404);
    assert!(api.post("/v1/restore/release", &json!({})).await.text.contains("gap"));
}

#[tokio::test]
async fn held_times_are_in_the_preview() {
    let api = Api::leader();
    api.put("/v1/schedules/a/night", &schedule(&json!([{"cron": "30 0 * * *"}]))).await;
    api.put(
        "/v1/freezes/upgrade",
        &json!({"until": "2026-12-01T02:00:00Z", "catch_up": true, "run_once": true}),
    )
    .await;
    api.advance(Span::from_secs(3_600));
    let preview = api.get("/v1/upcoming?to=2026-12-01T02:00:00Z&freeze=run_once").await.body;
    assert_eq!(preview["frozen"], json!([{"schedule": "a/night", "late": 1, "skipped": 0}]));
}
