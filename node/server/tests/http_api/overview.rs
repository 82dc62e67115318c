//! Tests the overview, and lists of schedules by status.

use campanile_core::model::attempt::AttemptResult;
use campanile_core::primitives::time::Span;
use serde_json::{Value, json};

use crate::fake_api::timers::column;
use crate::fake_api::{Api, minutely, schedule};
use crate::http_api::access::authenticator;

/// Returns a node with one schedule for each status.
async fn all_statuses() -> Api {
    let api = Api::leader();
    api.put("/v1/schedules/a/late", &schedule(&json!([{"every": "1h"}]))).await;
    api.advance(Span::from_secs(3_610));
    api.log.work(AttemptResult::Succeeded);

    let mut uids = Vec::new();
    for name in ["a/fine", "a/paused", "b/fails", "b/runs"] {
        let response = api.put(&format!("/v1/schedules/{name}"), &minutely()).await;
        uids.push(response.body["uid"].as_str().unwrap().to_owned());
    }
    api.post("/v1/schedules/a/paused/pause", &json!({})).await;
    api.advance(Span::from_secs(50));
    let attempts = api.log.begin();
    for (uid, result) in [(&uids[0], AttemptResult::Succeeded), (&uids[2], AttemptResult::Failed)] {
        let own: Vec<_> = attempts.iter().filter(|it| it.firing.uid.to_string() == *uid).copied().collect();
        assert_eq!(own.len(), 1);
        api.log.settle(&own, result);
    }
    api
}

#[tokio::test]
async fn an_overview_counts_schedules_by_status() {
    let api = all_statuses().await;
    let expected = json!({
        "at": "2026-12-01T01:01:00Z",
        "schedules": {
            "total": 5, "active": 4, "paused": 1, "errored": 0, "finished": 0, "failing": 1, "late": 1, "running": 1,
            "waiting": 0, "missing": 0, "unhealthy": 1, "held": 1, "frozen": 0,
        },
        "next": {"schedule": "a/fine", "at": "2026-12-01T01:02:00Z"},
    });
    let mut overview = api.get("/v1/overview").await.body;
    let advisories = overview.as_object_mut().unwrap().remove("advisories").unwrap();
    assert_eq!(
        column(advisories.as_array().unwrap(), "kind"),
        json!(["no_backup", "dead_letters", "paused"])
    );
    assert_eq!(overview, expected);
    let filtered = api.get("/v1/overview?namespace=b").await.body;
    assert_eq!(column(filtered["advisories"].as_array().unwrap(), "kind"), json!(["dead_letters"]));
    assert_eq!((&filtered["schedules"]["total"], &filtered["schedules"]["late"]), (&json!(2), &json!(0)));
    let empty = api.get("/v1/overview?namespace=none").await.body;
    assert_eq!((&empty["schedules"]["total"], &empty["next"]), (&json!(0), &Value::Null));
}

#[tokio::test]
async fn schedules_are_listed_by_status() {
    let api = all_statuses().await;
    for (status, name) in [("failing", "fails"), ("late", "late"), ("running", "runs"), ("paused", "paused")]
    {
        let items = api.get(&format!("/v1/schedules?status={status}")).await.body["items"].clone();
        let names: Vec<&Value> = items.as_array().unwrap().iter().map(|item| &item["name"]).collect();
        assert_eq!(names, [&json!(name)], "{status}");
    }
    for bad in ["status=slow", "status=late&as_of=3"] {
        assert_eq!(api.get(&format!("/v1/schedules?{bad}")).await.problem(), (400, "bad_request"), "{bad}");
    }
}

#[tokio::test]
async fn a_token_for_one_namespace_gets_an_overview_and_lanes_of_it() {
    let api = Api::with_authenticator(authenticator());
    for name in ["a/x", "b/y"] {
        let path = format!("/v1/schedules/{name}");
        api.send("PUT", &path, &[("authorization", "Bearer right")], &minutely().to_string()).await;
    }
    let reader = [("authorization", "Bearer read@b")];
    let overview = api.send("GET", "/v1/overview", &reader, "").await.body;
    assert_eq!((&overview["schedules"]["total"], &overview["next"]["schedule"]), (&json!(1), &json!("b/y")));
    assert_eq!(api.send("GET", "/v1/overview?namespace=a", &reader, "").await.status, 403);
    for (lanes, status) in [("schedule=b/y", 200), ("schedule=b/y&schedule=a/x", 403)] {
        assert_eq!(
            api.send("GET", &format!("/v1/lanes?{lanes}"), &reader, "").await.status,
            status,
            "{lanes}"
        );
    }
}
