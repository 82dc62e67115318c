//! Tests schedules over HTTP: create, read, change, list, commands and delete.

use campanile_core::model::attempt::AttemptResult;
use campanile_core::primitives::format::FormatVersion;
use campanile_core::primitives::time::Span;
use serde_json::{Value, json};

use crate::fake_api::{Api, Response, minutely, minutely_with, schedule};

#[tokio::test]
async fn a_schedule_is_created_read_replaced_and_removed() {
    let api = Api::leader();
    let created = api.put("/v1/schedules/a/b", &minutely()).await;
    assert_eq!((created.status.as_u16(), created.header("etag")), (201, "\"2\""));
    let again = api.put("/v1/schedules/a/b", &minutely()).await;
    assert_eq!(
        (again.status.as_u16(), again.header("etag")),
        (200, "\"2\""),
        "an equal definition changes nothing"
    );

    let replaced = api.put("/v1/schedules/a/b", &schedule(&json!([{"every": "2m"}]))).await;
    assert_eq!((replaced.status.as_u16(), replaced.body["revision"].as_u64()), (200, Some(2)));
    let read = api.get("/v1/schedules/a/b").await;
    assert_eq!((&read.body, read.header("etag")), (&replaced.body, replaced.header("etag")));

    for _ in 0..2 {
        assert_eq!(
            api.send("DELETE", "/v1/schedules/a/b", &[], "").await.status,
            204,
            "delete is idempotent"
        );
    }
    assert_eq!(api.get("/v1/schedules/a/b").await.problem(), (404, "not_found"));
}

#[tokio::test]
async fn a_response_contains_every_field_of_the_api() {
    let api = Api::leader();
    let mut body = schedule(&json!([
        {"cron": "30 2 * * *", "time_zone": "Europe/Berlin"}, {"every": "90s"}, {"at": "2027-01-01T00:00:00+01:00"}
    ]));
    body["payload"] = json!({"kind": "full"});
    body["labels"] = json!({"team": "billing"});
    let response = api.put("/v1/schedules/billing/invoice-run", &body).await;
    let mut expected: Value = serde_json::from_str(include_str!("schedule.json")).unwrap();
    // Check only the length: the values depend on the time zone database.
    let next = response.body["status"]["next"].clone();
    assert_eq!(next.as_array().unwrap().len(), 5);
    expected["status"]["next"] = next;
    expected["status"]["warnings"] = response.body["status"]["warnings"].clone();
    assert_eq!(response.body, expected, "{}", response.text);
}

#[tokio::test]
async fn a_response_can_be_put_back_unchanged() {
    let api = Api::leader();
    let mut body = schedule(
        &json!([{"cron": "0 0 13 * 5", "day_match": "all", "dst_gap": "skip", "dst_overlap": "both"}]),
    );
    body["catch_up"] = json!({"mode": "latest", "window": "unlimited"});
    body["retry"] = json!({"max_attempts": 3, "initial": "2m", "until_next": true});
    body["delivery"] = json!("at_most_once");
    body["pause_after_failures"] = json!(4);
    let first = api.put("/v1/schedules/a/b", &body).await;
    assert_eq!(first.status, 201, "{}", first.text);
    let again = api.put("/v1/schedules/a/b", &first.body).await;
    assert_eq!((again.status.as_u16(), &again.body), (200, &first.body));
}

#[tokio::test]
async fn a_payload_keeps_every_digit_of_its_numbers() {
    let api = Api::leader();
    let body = r#"{"specs": [{"every": "1m"}], "target": {"webhook": {"url": "http://a"}},
        "payload": {"z": 12345678901234567890123, "a": 1.10}}"#;
    let response = api.send("PUT", "/v1/schedules/a/b", &[], body).await;
    assert!(
        response.text.contains(r#""payload":{"z":12345678901234567890123,"a":1.10}"#),
        "{}",
        response.text
    );
    let patched = api.send("PATCH", "/v1/schedules/a/b", &[], r#"{"overlap": "skip"}"#).await;
    assert!(patched.text.contains(r#""payload":{"z":12345678901234567890123,"a":1.10}"#), "{}", patched.text);
}

#[tokio::test]
async fn schedule_writes_check_their_preconditions() {
    let api = Api::leader();
    let body = minutely().to_string();
    let create = [("if-none-match", "*")];
    assert_eq!(api.send("PUT", "/v1/schedules/a/b", &create, &body).await.status, 201);
    assert_eq!(api.send("PUT", "/v1/schedules/a/b", &create, &body).await.problem(), (409, "already_exists"));

    let other = schedule(&json!([{"every": "5m"}])).to_string();
    let tag = api.get("/v1/schedules/a/b").await.header("etag").to_owned();
    assert_eq!(api.send("PUT", "/v1/schedules/a/b", &[("if-match", &tag)], &other).await.status, 200);
    for (method, body) in [("PUT", other.as_str()), ("PATCH", "{\"overlap\": \"skip\"}"), ("DELETE", "")] {
        let response = api.send(method, "/v1/schedules/a/b", &[("if-match", &tag)], body).await;
        assert_eq!(response.problem(), (412, "version_conflict"), "{method}");
    }
    assert_eq!(api.get("/v1/schedules/a/b").await.body["overlap"], "auto");
    let absent = api.send("PUT", "/v1/schedules/a/none", &[("if-match", &tag)], &other).await;
    assert_eq!(absent.problem(), (412, "version_conflict"));
}

#[tokio::test]
async fn a_patch_changes_only_its_fields_and_null_restores_the_default() {
    let api = Api::leader();
    let mut body = minutely();
    body["labels"] = json!({"team": "a", "env": "prod"});
    body["overlap"] = json!("skip");
    api.put("/v1/schedules/a/b", &body).await;
    let patch = json!({"labels": {"env": null, "tier": "1"}, "overlap": null, "target": {"webhook": {"timeout": "5s"}}});
    let patched = api.send("PATCH", "/v1/schedules/a/b", &[], &patch.to_string()).await;
    assert_eq!(patched.status, 200, "{}", patched.text);
    assert_eq!(patched.body["labels"], json!({"team": "a", "tier": "1"}));
    assert_eq!(
        (&patched.body["overlap"], &patched.body["target"]["webhook"]["timeout"]),
        (&json!("auto"), &json!("5s"))
    );
    let wrong = api.send("PATCH", "/v1/schedules/a/b", &[], "{\"overlp\": 1}").await;
    assert_eq!(wrong.problem(), (422, "unknown_field"));
    assert_eq!(api.send("PATCH", "/v1/schedules/a/none", &[], "{}").await.problem(), (404, "not_found"));
}

#[tokio::test]
async fn pause_and_resume_change_the_status() {
    let api = Api::leader();
    api.put("/v1/schedules/a/b", &minutely()).await;
    let body = json!({"note": "holidays", "until": "2026-12-02T00:00:00Z"});
    let paused = api.post("/v1/schedules/a/b/pause", &body).await;
    let status = &paused.body["status"];
    assert_eq!((&status["state"], &status["note"]), (&json!("paused"), &json!("holidays")));
    assert_eq!((&status["until"], &status["next"]), (&json!("2026-12-02T00:00:00Z"), &json!([])));
    assert_eq!(paused.body["revision"], 1, "pausing does not change the revision");
    let resumed = api.send("POST", "/v1/schedules/a/b/resume", &[], "").await;
    assert_eq!(resumed.body["status"]["state"], "active", "{}", resumed.text);
    assert_eq!(api.post("/v1/schedules/a/none/pause", &json!({})).await.problem(), (404, "not_found"));
    let past = api.post("/v1/schedules/a/b/pause", &json!({"until": "2020-01-01T00:00:00Z"})).await;
    assert_eq!(past.problem(), (422, "invalid_schedule"));
    let wrong = api.post("/v1/schedules/a/b/resume", &json!({"catch_up": "yes"})).await;
    assert_eq!(wrong.body["errors"][0]["pointer"], "/catch_up");
}

#[tokio::test]
async fn a_definition_can_pause_its_schedule_and_a_status_cannot() {
    let api = Api::leader();
    let state =
        |response: &Response| (response.body["status"]["state"].clone(), response.body["paused"].clone());
    let created = api.put("/v1/schedules/a/b", &minutely_with(&json!({"paused": true}))).await;
    assert_eq!(state(&created), (json!("paused"), json!(true)), "{}", created.text);
    // A response can be stored again without a change.
    let again = api.put("/v1/schedules/a/b", &created.body).await;
    assert_eq!((state(&again), &again.body["revision"]), (state(&created), &json!(1)), "{}", again.text);
    let patched = api.send("PATCH", "/v1/schedules/a/b", &[], r#"{"description": "x"}"#).await;
    assert_eq!(state(&patched), (json!("paused"), json!(true)), "{}", patched.text);
    let dry_run = api.put("/v1/schedules/a/b?dry_run=true", &minutely()).await;
    let times = &dry_run.body["times"];
    assert_eq!(
        (&times["unchanged"], &times["removed"]),
        (&json!(0), &json!([])),
        "the schedule is paused, so no firings change: {}",
        dry_run.text
    );
    let resumed = api.put("/v1/schedules/a/b", &minutely()).await;
    assert_eq!(state(&resumed), (json!("active"), json!(false)), "{}", resumed.text);
    // A new definition does not end a user's pause.
    api.post("/v1/schedules/a/b/pause", &json!({"note": "audit"})).await;
    let kept = api.put("/v1/schedules/a/b", &minutely_with(&json!({"description": "y"}))).await;
    assert_eq!(state(&kept), (json!("paused"), json!(true)), "{}", kept.text);
    assert_eq!(kept.body["status"]["note"], "audit");

    let refused = api.put("/v1/schedules/a/c", &minutely_with(&json!({"status": {"state": "paused"}}))).await;
    let error = &refused.body["errors"][0];
    assert_eq!((refused.problem().0, &error["pointer"]), (422, &json!("/status/state")), "{}", refused.text);
    assert!(error["hint"].as_str().unwrap().contains("`paused: true`"), "{}", refused.text);
}

#[tokio::test]
async fn a_trigger_returns_its_firing_and_an_overlap_returns_a_conflict() {
    let api = Api::leader();
    let mut body = minutely();
    body["overlap"] = json!("skip");
    api.put("/v1/schedules/a/b", &body).await;
    api.log.pass(Span::from_millis(1));
    let fired = api.post("/v1/schedules/a/b/trigger", &json!({"payload": {"by": "hand"}})).await;
    assert_eq!(fired.status, 202, "{}", fired.text);
    assert_eq!((&fired.body["kind"], &fired.body["state"]), (&json!("manual"), &json!("queued")));
    assert_eq!(fired.body["schedule"], "a/b");
    api.log.pass(Span::from_millis(1));
    assert_eq!(api.post("/v1/schedules/a/b/trigger", &json!({})).await.problem(), (409, "overlap"));
    let beside = api.post("/v1/schedules/a/b/trigger", &json!({"overlap": "allow"})).await;
    assert_ne!(beside.body["id"], fired.body["id"]);
    let scheduled_at =
        api.post("/v1/schedules/a/b/trigger", &json!({"scheduled_at": "2026-12-02T00:00:00Z"})).await;
    assert_eq!(scheduled_at.body["errors"][0]["pointer"], "/scheduled_at");
}

#[tokio::test]
async fn a_past_time_is_rejected_only_for_a_new_schedule() {
    let api = Api::leader();
    let body = schedule(&json!([{"at": "2026-12-01T00:00:10Z"}]));
    assert_eq!(api.put("/v1/schedules/a/once", &body).await.status, 201);
    api.advance(Span::from_secs(3600));
    api.log.work(AttemptResult::Succeeded);
    let again = api.put("/v1/schedules/a/once", &body).await;
    assert_eq!(
        (again.status.as_u16(), &again.body["status"]["state"]),
        (200, &json!("finished")),
        "{}",
        again.text
    );
    assert_eq!(api.put("/v1/schedules/a/late", &body).await.body["errors"][0]["pointer"], "/specs/0/at");
    let mut reached = body;
    reached["catch_up"] = json!({"window": "2h"});
    assert_eq!(api.put("/v1/schedules/a/reached", &reached).await.status, 201);
}

#[tokio::test]
async fn pages_of_schedules_contain_every_schedule_once() {
    let api = Api::leader();
    for n in 0..25 {
        let mut body = schedule(&json!([{"every": format!("{}m", 30 - n)}]));
        body["labels"] = json!({"parity": if n % 2 == 0 { "even" } else { "odd" }});
        let path = format!("/v1/schedules/{}/job-{n:02}", if n < 5 { "few" } else { "many" });
        assert_eq!(api.put(&path, &body).await.status, 201);
    }
    for (query, count) in [
        ("", 25),
        ("namespace=few", 5),
        ("namespace=fe", 0),
        ("namespace=no/name", 0),
        ("label=parity%3Dodd", 12),
        ("label=parity", 25),
        ("label=parity%3Dodd&namespace=few", 2),
        ("state=active", 25),
        ("state=paused", 0),
        ("q=JOB-1", 10),
        ("sort=next", 25),
        ("sort=next&label=parity%3Deven", 13),
    ] {
        let names = walk(&api, query).await;
        let distinct: std::collections::BTreeSet<&String> = names.iter().collect();
        assert_eq!((names.len(), distinct.len()), (count, count), "{query}");
    }
    let by_name = walk(&api, "").await;
    assert!(by_name.is_sorted());
    let by_next = api.get("/v1/schedules?sort=next").await;
    let next: Vec<&str> = by_next.body["items"]
        .as_array()
        .unwrap()
        .iter()
        .map(|item| item["status"]["next"][0].as_str().unwrap())
        .collect();
    assert!(next.is_sorted() && next.len() == 25, "{next:?}");
}

/// Returns every name of a list, read in pages of four.
async fn walk(api: &Api, query: &str) -> Vec<String> {
    let items = api.all_items(&format!("/v1/schedules?limit=4&{query}")).await;
    let name =
        |item: &Value| format!("{}/{}", item["namespace"].as_str().unwrap(), item["name"].as_str().unwrap());
    items.iter().map(name).collect()
}

#[tokio::test]
async fn a_schedule_without_specs_runs_only_when_triggered() {
    let api = Api::leader();
    let created = api.put("/v1/schedules/a/b", &schedule(&json!([]))).await;
    assert_eq!(created.status, 201, "{}", created.text);
    let status = &created.body["status"];
    assert_eq!(
        (&status["state"], &status["next"], &status["text"], &status["warnings"]),
        (&json!("active"), &json!([]), &json!("Runs only when triggered"), &json!([]))
    );
    assert_eq!(api.get("/v1/schedules/a/b/next").await.body["items"], json!([]));
    assert_eq!(api.post("/v1/preview", &json!({"specs": []})).await.body["next"], json!([]));
    api.log.pass(Span::from_secs(1));
    assert_eq!(api.post("/v1/schedules/a/b/trigger", &json!({})).await.status, 202);
}

#[tokio::test]
async fn the_next_scheduled_times_include_daylight_saving_changes() {
    let api = Api::leader();
    let body = schedule(&json!([{"cron": "30 2 * * *", "time_zone": "Europe/Berlin"}]));
    api.put("/v1/schedules/a/b", &body).await;
    let next = api.get("/v1/schedules/a/b/next?count=2&after=2027-03-27T12:00:00Z").await;
    assert_eq!(
        next.body["items"],
        json!([
            {"scheduled_at": "2027-03-28T01:00:00Z", "local": "2027-03-28T03:00:00+02:00", "note": "moved_from_gap"},
            {"scheduled_at": "2027-03-29T00:30:00Z", "local": "2027-03-29T02:30:00+02:00", "note": "normal"},
        ])
    );
    let mut request = json!({"specs": body["specs"], "after": "2026-10-24T12:00:00Z", "count": 2});
    request["specs"].as_array_mut().unwrap().push(json!({"at": "2026-10-25T00:30:00Z"}));
    let preview = api.post("/v1/preview", &request).await;
    assert_eq!(preview.status, 200, "{}", preview.text);
    let notes: Vec<&Value> =
        preview.body["next"].as_array().unwrap().iter().map(|next| &next["note"]).collect();
    assert_eq!(notes, [&json!("first_pass"), &json!("normal")], "equal times of two specs are one run");
    assert!(!preview.body["warnings"].as_array().unwrap().is_empty());
    assert!(preview.body["text"].as_str().unwrap().contains("02:30"), "{}", preview.text);
}

#[tokio::test]
async fn a_timed_pause_ends_an_open_one_only_with_replace() {
    let api = Api::leader();
    api.put("/v1/schedules/a/b", &minutely()).await;
    let pause = async |body| api.post("/v1/schedules/a/b/pause", &body).await.body["status"].clone();
    pause(json!({"note": "broken"})).await;
    let kept = pause(json!({"until": "2030-01-01T00:00:00Z"})).await;
    assert_eq!((&kept["note"], &kept["until"]), (&json!("broken"), &json!(null)));
    let replaced = pause(json!({"until": "2030-01-01T00:00:00Z", "replace": true})).await;
    assert_eq!(replaced["until"], "2030-01-01T00:00:00Z");
}

#[tokio::test]
async fn a_follower_that_is_behind_names_a_mistyped_field_at_every_format_version() {
    for version in FormatVersion::PREVIOUS.0..=FormatVersion::NEWEST.0 {
        let leader = Api::at_version(version);
        let follower = Api::follower_of(&leader);
        follower.node.fall_behind();
        leader.put("/v1/schedules/a/b", &minutely()).await;
        let mistyped = follower.send("PATCH", "/v1/schedules/a/b", &[], r#"{"overlp": "skip"}"#).await;
        assert_eq!(mistyped.problem(), (422, "unknown_field"), "version {version}");
    }
}

#[tokio::test]
async fn a_step_can_begin_at_one_value() {
    let mut stepped = minutely();
    stepped["specs"] = json!([{"cron": "5/10 * * * *", "time_zone": "UTC"}]);
    let created = Api::leader().put("/v1/schedules/a/b", &stepped).await;
    assert_eq!(created.body["status"]["next"][1], "2026-12-01T00:15:00Z", "{}", created.text);
}

#[tokio::test]
async fn a_field_of_a_newer_format_version_is_refused_by_every_node() {
    let (leader, mut schedule) = (Api::at_version(4), minutely());
    // The defaults need a newer version too.
    schedule["overlap"] = json!("allow");
    schedule["catch_up"] = json!({"window": "1m", "in_queue": false});
    schedule["retry"] = json!({"max_attempts": 5});
    assert_eq!(leader.put("/v1/schedules/a/b", &schedule).await.status, 201);
    let committed = leader.log.committed();
    for api in [&leader, &Api::follower_of(&leader)] {
        let refused = api.post("/v1/schedules/a/b/pause", &json!({"replace": true})).await;
        assert_eq!(refused.problem(), (409, "upgrade_required"));
        assert!(refused.text.contains("upgrade all nodes first"), "{}", refused.text);
        let mistyped = api.post("/v1/schedules/a/b/pause", &json!({"replac": true})).await;
        assert_eq!(mistyped.problem(), (422, "unknown_field"));
    }
    assert_eq!(leader.log.committed(), committed);
    assert_eq!(leader.post("/v1/schedules/a/b/pause", &json!({"replace": false})).await.status, 200);
}
