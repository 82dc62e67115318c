//! Tests `PUT ?dry_run=true`: it reports changes and errors, and stores nothing.

use campanile_core::primitives::time::Span;
use serde_json::{Value, json};

use crate::fake_api::{Api, minutely, schedule};

const DRY: &str = "/v1/schedules/a/b?dry_run=true";

fn daily(cron: &str) -> Value {
    schedule(&json!([{"cron": cron, "time_zone": "Europe/Berlin"}]))
}

/// Returns the codes of the warnings in a response.
fn codes(response: &Value) -> Vec<&str> {
    response["warnings"].as_array().unwrap().iter().map(|warning| warning["code"].as_str().unwrap()).collect()
}

#[tokio::test]
async fn a_dry_run_of_a_new_schedule_reports_it_and_stores_nothing() {
    let api = Api::leader();
    let dry_run = api.put(DRY, &daily("30 2 * * *")).await;
    assert_eq!(dry_run.status, 200, "{}", dry_run.text);
    let pointers: Vec<&str> = dry_run.body["fields"]
        .as_array()
        .unwrap()
        .iter()
        .map(|field| field["pointer"].as_str().unwrap())
        .collect();
    assert_eq!(pointers, ["/specs", "/target"]);
    assert_eq!(
        (&dry_run.body["change"], &dry_run.body["text"]),
        (&json!("created"), &json!("At 02:30 every day, Berlin time"))
    );
    let times = &dry_run.body["times"];
    assert_eq!(
        (times["added"].as_array().unwrap().len(), &times["removed"], &times["unchanged"]),
        (50, &json!([]), &json!(0))
    );
    assert_eq!(times["until"], times["added"][49]["scheduled_at"], "the comparison ends at the 50th time");
    assert_eq!(dry_run.body["next"].as_array().unwrap().len(), 10);
    assert_eq!(
        dry_run.body["next"][0],
        json!({"scheduled_at": "2026-12-01T01:30:00Z", "local": "2026-12-01T02:30:00+01:00", "note": "normal"})
    );
    assert_eq!((api.log.committed(), api.get("/v1/schedules/a/b").await.status.as_u16()), (0, 404));
}

#[tokio::test]
async fn a_dry_run_of_an_edit_reports_changed_fields_and_times() {
    let api = Api::leader();
    api.put("/v1/schedules/a/b", &daily("30 2 * * MON,TUE")).await;
    let mut edit = daily("30 2 * * TUE,WED");
    edit["overlap"] = json!("skip");
    let dry_run = api.put(DRY, &edit).await;
    assert_eq!(
        dry_run.body["fields"],
        json!([
            {"pointer": "/specs/0/cron", "from": "30 2 * * MON,TUE", "to": "30 2 * * TUE,WED"},
            {"pointer": "/overlap", "from": "auto", "to": "skip"},
        ])
    );
    let times = &dry_run.body["times"];
    let (added, removed) = (times["added"].as_array().unwrap(), times["removed"].as_array().unwrap());
    assert_eq!(
        (added[0]["scheduled_at"].as_str(), removed[0]["scheduled_at"].as_str()),
        (Some("2026-12-02T01:30:00Z"), Some("2026-12-07T01:30:00Z"))
    );
    // 50 times of each schedule are compared. The new one reaches its 50th first: Wednesday of the 25th week.
    assert_eq!(times["until"], "2027-05-19T00:30:00Z");
    assert_eq!((added.len(), removed.len(), &times["unchanged"]), (25, 24, &json!(25)));
    let same = api.put(DRY, &daily("30 2 * * MON,TUE")).await;
    assert_eq!((&same.body["change"], &same.body["fields"]), (&json!("unchanged"), &json!([])));
    assert_eq!(same.body["times"]["added"], json!([]));
    assert_eq!(api.log.committed(), 1);
}

#[tokio::test]
async fn rare_and_ending_schedules_are_compared_for_one_year() {
    let api = Api::leader();
    api.put("/v1/schedules/a/b", &daily("0 0 1 1 *")).await;
    let mut edit = daily("0 0 1 1 *");
    edit["end_at"] = json!("2026-12-31T00:00:00Z");
    let dry_run = api.put(DRY, &edit).await;
    let times = &dry_run.body["times"];
    assert_eq!(times["until"], "2027-12-01T00:00:00Z");
    assert_eq!((times["removed"].as_array().unwrap().len(), &times["added"]), (1, &json!([])));
    assert_eq!(codes(&dry_run.body), ["nothing_to_come"]);
}

#[tokio::test]
async fn a_dry_run_checks_the_preconditions_of_the_put() {
    let api = Api::leader();
    let body = minutely().to_string();
    let tag = api.put("/v1/schedules/a/b", &minutely()).await.header("etag").to_owned();
    for (path, header, code) in [
        (DRY, ("if-none-match", "*"), (409, "already_exists")),
        (DRY, ("if-match", "\"999\""), (412, "version_conflict")),
        ("/v1/schedules/a/none?dry_run=true", ("if-match", tag.as_str()), (412, "version_conflict")),
    ] {
        let real = api.send("PUT", path.split('?').next().unwrap(), &[header], &body).await;
        let dry_run = api.send("PUT", path, &[header], &body).await;
        assert_eq!((dry_run.problem(), &dry_run.body), (code, &real.body), "{path}");
    }
    assert_eq!(api.send("PUT", DRY, &[("if-match", &tag)], &body).await.status, 200);
    let wrong = api.put("/v1/schedules/a/b?dry_run=yes", &minutely()).await;
    assert_eq!(wrong.problem(), (400, "bad_request"));
}

#[tokio::test]
async fn exclusions_that_remove_every_time_are_rejected_by_dry_run_and_put() {
    let api = Api::leader();
    let mut body = daily("30 2 * * *");
    // 02:30 moves to 03:00 on the day when it does not exist.
    body["exclude"] = json!([{"cron": "* 2,3 * * *", "time_zone": "Europe/Berlin"}]);
    for path in [DRY, "/v1/schedules/a/b"] {
        let response = api.put(path, &body).await;
        assert_eq!(response.problem(), (422, "invalid_schedule"), "{path}");
        assert_eq!(response.body["errors"][0]["pointer"], "/exclude", "{path}");
        assert!(
            response.body["errors"][0]["detail"].as_str().unwrap().contains("never fires"),
            "{}",
            response.text
        );
    }
    body["exclude"] = json!([{"calendar": "holidays"}]);
    for path in [DRY, "/v1/schedules/a/b"] {
        let response = api.put(path, &body).await;
        assert_eq!(response.body["errors"][0]["pointer"], "/exclude/0/calendar", "{}", response.text);
    }
    assert_eq!(api.log.committed(), 0);
}

#[tokio::test]
async fn a_dry_run_warns_about_settings_that_limit_the_firings() {
    let api = Api::leader();
    api.put("/v1/schedules/a/b", &minutely()).await;
    api.advance(Span::from_secs(90));
    api.post("/v1/schedules/a/b/pause", &json!({"until": "2026-12-02T00:00:00Z"})).await;
    let mut edit = minutely();
    edit["max_firings"] = json!(1);
    edit["jitter"] = json!("5m");
    let dry_run = api.put(DRY, &edit).await;
    assert_eq!(codes(&dry_run.body), ["jitter_cut", "max_firings_used", "stays_paused"], "{}", dry_run.text);
    assert_eq!(dry_run.body["times"]["added"], json!([]));
    assert_eq!(dry_run.body["times"]["removed"].as_array().unwrap().len(), 50, "no firings remain");
    let put = api.put("/v1/schedules/a/b", &edit).await;
    assert_eq!(
        codes(&put.body["status"]),
        ["jitter_cut", "max_firings_used"],
        "a paused schedule has no warning about its pause"
    );
    let mut rare = schedule(&json!([{"cron": "30 2 * * *"}]));
    rare["exclude"] =
        json!([{"cron": "* * * 1-11 *"}, {"cron": "* * 2-31 12 *"}, {"dates": ["2026-12-01", "2027-12-01"]}]);
    let dry_run = api.put("/v1/schedules/a/rare?dry_run=true", &rare).await;
    assert_eq!(codes(&dry_run.body), ["all_excluded"], "{}", dry_run.text);
}

#[tokio::test]
async fn a_resume_catches_up_if_the_schedule_has_automatic_backfill() {
    let api = Api::leader();
    for (name, more, fired) in [("by-itself", json!(true), 5), ("now", json!(false), 0)] {
        let mut body = minutely();
        body["automatic_backfill"] = more;
        let path = format!("/v1/schedules/a/{name}");
        api.put(&path, &body).await;
        api.post(&format!("{path}/pause"), &json!({})).await;
        api.log.pass(Span::from_secs(300));
        let resumed = api.send("POST", &format!("{path}/resume"), &[], "{}").await;
        assert_eq!(resumed.body["status"]["fired"], fired, "{name}: {}", resumed.text);
    }
    let mut body = minutely();
    body["automatic_backfill"] = json!(true);
    api.put("/v1/schedules/a/said", &body).await;
    api.post("/v1/schedules/a/said/pause", &json!({})).await;
    api.log.pass(Span::from_secs(300));
    let resumed = api.post("/v1/schedules/a/said/resume", &json!({"catch_up": false})).await;
    assert_eq!(resumed.body["status"]["fired"], 0, "an explicit `catch_up` overrides the schedule");
}
