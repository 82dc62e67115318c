//! Tests trigger, rerun and cancel over HTTP, and which firing waits for which.

use campanile_core::model::attempt::AttemptResult;
use campanile_core::primitives::time::Span;
use serde_json::{Value, json};

use crate::fake_api::{Api, Response, minutely};

/// Returns a minutely schedule with this overlap policy and one firing.
async fn one_fired(overlap: &str) -> (Api, Value) {
    let api = Api::leader();
    let mut body = minutely();
    body["overlap"] = overlap.into();
    api.put("/v1/schedules/a/b", &body).await;
    api.next_minute();
    let firing = api.get("/v1/firings").await.body["items"][0].clone();
    (api, firing)
}

fn path(firing: &Value, action: &str) -> String {
    format!("/v1/firings/{}{action}", firing["id"].as_str().unwrap())
}

async fn trigger(api: &Api, body: Value) -> Response {
    // Each millisecond has at most one manual firing.
    api.log.pass(Span::from_millis(1));
    api.post("/v1/schedules/a/b/trigger", &body).await
}

#[tokio::test]
async fn a_rerun_is_another_run_of_the_same_scheduled_time() {
    let (api, first) = one_fired("allow").await;
    api.log.work(AttemptResult::Failed);
    let body = json!({"payload": {"kind": "repair"}});
    let second = api.post(&path(&first, "/rerun"), &body).await;
    assert_eq!(second.status, 202, "{}", second.text);
    assert_eq!(
        (&second.body["scheduled_at"], &second.body["run"], &second.body["kind"], &second.body["state"]),
        (&first["scheduled_at"], &json!(1), &json!("rerun"), &json!("queued"))
    );
    // A rerun of a rerun counts as one of the first run: it gets the next free run number.
    let third = api.post(&path(&first, "/rerun"), &json!({})).await;
    assert_eq!((third.status.as_u16(), &third.body["run"]), (202, &json!(2)), "{}", third.text);
    let list = api.get("/v1/schedules/a/b/firings").await.body;
    let runs: Vec<_> = list["items"].as_array().unwrap().iter().map(|firing| &firing["run"]).collect();
    assert_eq!(runs, [&json!(2), &json!(1), &json!(0)]);
    assert_eq!(api.get(&path(&first, "")).await.body["state"], "failed");
}

/// Returns the payload that the receiver of an unfinished firing gets.
fn sent_payload(api: &Api, firing: &Value) -> String {
    api.log.view().firing(firing["id"].as_str().unwrap().parse().unwrap()).unwrap().payload().to_owned()
}

#[tokio::test]
async fn a_rerun_keeps_the_payload_of_its_trigger_unless_it_gives_another() {
    let (api, scheduled) = one_fired("allow").await;
    let exact = r#"{"customer":12345678901234567890123,"a":1.10}"#;
    api.log.pass(Span::from_millis(1));
    let first =
        api.send("POST", "/v1/schedules/a/b/trigger", &[], &format!(r#"{{"payload": {exact}}}"#)).await.body;
    api.log.work(AttemptResult::Failed);
    let shown = api.get(&path(&first, "")).await;
    assert_eq!(shown.body["state"], "failed");
    assert!(shown.text.contains(&format!(r#""payload":{exact}"#)), "{}", shown.text);

    let second = api.post(&path(&first, "/rerun"), &json!({})).await.body;
    assert_eq!(sent_payload(&api, &second), exact);
    let third = api.post(&path(&second, "/rerun"), &json!({"payload": 7})).await.body;
    api.log.work(AttemptResult::Failed);
    for (firing, payload) in [(&second, exact), (&third, "7")] {
        assert_eq!(sent_payload(&api, &api.post(&path(firing, "/rerun"), &json!({})).await.body), payload);
    }
    let plain = api.post(&path(&scheduled, "/rerun"), &json!({})).await.body;
    assert_eq!((scheduled.get("payload"), plain.get("payload")), (None, None));
}

#[tokio::test]
async fn a_rerun_of_a_dead_letter_keeps_the_payload_of_its_trigger() {
    let api = Api::leader();
    api.put("/v1/schedules/a/b", &minutely()).await;
    trigger(&api, json!({"payload": {"customer": 42}})).await;
    api.log.work(AttemptResult::Failed);
    let rerun = api.post("/v1/dead_letters/rerun", &json!({"schedule": "a/b"})).await;
    assert_eq!(rerun.status, 200, "{}", rerun.text);
    let again = api.get("/v1/firings").await.body["items"][0].clone();
    assert_eq!(
        (&again["kind"], sent_payload(&api, &again).as_str()),
        (&json!("rerun"), r#"{"customer":42}"#)
    );
}

#[tokio::test]
async fn a_rerun_that_is_sent_twice_under_one_key_fires_once() {
    let (leader, first) = one_fired("allow").await;
    let follower = Api::follower_of(&leader);
    let key = [("idempotency-key", "repair-1")];
    let one = leader.send("POST", &path(&first, "/rerun"), &key, "").await;
    let two = follower.send("POST", &path(&first, "/rerun"), &key, "").await;
    assert_eq!((one.status.as_u16(), one.body), (202, two.body));
}

#[tokio::test]
async fn skipped_times_and_firings_of_deleted_schedules_cannot_be_rerun() {
    let (api, fired) = one_fired("allow").await;
    let unknown = api.post("/v1/firings/frg_00000000000000000000000000000000/rerun", &json!({})).await;
    assert!(matches!(unknown.problem(), (404 | 409, _)), "{}", unknown.text);
    api.advance(Span::from_secs(3_600));
    let skipped = api.get("/v1/firings?state=skipped").await.body["items"][0].clone();
    let refused = api.post(&path(&skipped, "/rerun"), &json!({})).await;
    assert_eq!(refused.problem(), (409, "conflict"), "{}", refused.text);
    assert!(refused.text.contains("backfill"), "{}", refused.text);
    api.send("DELETE", "/v1/schedules/a/b", &[], "").await;
    let deleted = api.post(&path(&fired, "/rerun"), &json!({})).await;
    assert_eq!(deleted.problem(), (409, "conflict"), "{}", deleted.text);
}

#[tokio::test]
async fn a_cancelled_firing_ends_at_once_and_names_the_user() {
    let (api, firing) = one_fired("allow").await;
    let cancelled = api.post(&path(&firing, "/cancel"), &json!({})).await;
    assert_eq!(cancelled.status, 200, "{}", cancelled.text);
    assert_eq!(
        (&cancelled.body["state"], &cancelled.body["reason"]),
        (&json!("cancelled"), &json!("cancelled by anonymous"))
    );
    let again = api.post(&path(&firing, "/cancel"), &json!({})).await;
    assert_eq!(again.problem(), (409, "conflict"), "{}", again.text);
    assert!(again.text.contains("ended already"), "{}", again.text);
    let unknown = api.post("/v1/firings/frg_00000000000000000000000000000000/cancel", &json!({})).await;
    assert_eq!(unknown.problem(), (404, "not_found"));
    let invalid = api.post(&path(&firing, "/cancel"), &json!({"why": "x"})).await;
    assert_eq!(invalid.problem(), (422, "unknown_field"));
    let listed = api.get("/v1/schedules/a/b/firings?state=cancelled").await.body;
    assert_eq!(listed["items"][0], cancelled.body);
}

#[tokio::test]
async fn a_running_attempt_is_cancelled_with_its_firing() {
    let (api, firing) = one_fired("allow").await;
    api.log.begin();
    let cancelled = api.post(&path(&firing, "/cancel"), &json!({})).await.body;
    let attempt = &cancelled["attempts"][0];
    assert_eq!((&attempt["outcome"], &attempt["number"]), (&json!("cancelled"), &json!(1)), "{cancelled}");
    assert!(!attempt["settled_at"].is_null());
}

#[tokio::test]
async fn a_waiting_firing_names_the_firing_it_waits_for() {
    let (api, first) = one_fired("queue_all").await;
    api.log.begin();
    let second = trigger(&api, json!({})).await;
    assert_eq!(second.status, 202, "{}", second.text);
    let waits = format!("waits for {} to settle", first["id"].as_str().unwrap());
    assert_eq!((&second.body["state"], &second.body["reason"]), (&json!("waiting"), &json!(waits)));
    let status = api.get("/v1/schedules/a/b").await.body["status"].clone();
    assert_eq!(
        (&status["running"], &status["queued"], &status["waiting"]),
        (&json!(1), &json!(0), &json!(1))
    );
    assert_eq!(api.get("/v1/firings?state=waiting").await.body["items"][0], second.body);
}

#[tokio::test]
async fn a_replaced_firing_is_being_cancelled_while_its_successor_waits() {
    let (api, first) = one_fired("replace").await;
    api.log.begin();
    let second = trigger(&api, json!({})).await;
    assert_eq!(second.body["state"], "waiting", "{}", second.text);
    let replaced_firing = api.get(&path(&first, "")).await.body;
    assert_eq!(replaced_firing["state"], "running");
    assert!(
        !replaced_firing["cancel_requested_at"].is_null()
            && replaced_firing["reason"].as_str().unwrap().contains("being cancelled")
    );
    let third = trigger(&api, json!({})).await;
    let replaced = api.get(&path(&second.body, "")).await.body;
    assert_eq!(
        (&replaced["state"], &replaced["reason"]),
        (&json!("cancelled"), &json!("replaced by a newer firing"))
    );
    assert_eq!(third.body["state"], "waiting");
}

#[tokio::test]
async fn a_trigger_can_run_a_past_scheduled_time() {
    let (api, first) = one_fired("allow").await;
    let again = trigger(&api, json!({"scheduled_at": first["scheduled_at"], "payload": [1]})).await;
    assert_eq!(
        (again.status.as_u16(), &again.body["scheduled_at"], &again.body["run"], &again.body["kind"]),
        (202, &first["scheduled_at"], &json!(1), &json!("manual")),
        "{}",
        again.text
    );
    let between = trigger(&api, json!({"scheduled_at": "2026-12-01T00:00:30Z"})).await;
    assert_eq!((between.status.as_u16(), &between.body["run"]), (202, &json!(0)), "{}", between.text);
    let ahead = trigger(&api, json!({"scheduled_at": "2026-12-01T00:05:00Z"})).await;
    assert_eq!(ahead.problem(), (422, "invalid_schedule"));
    assert!(ahead.text.contains("/scheduled_at"), "{}", ahead.text);
    api.log.pass(Span::from_secs(61));
    let due = trigger(&api, json!({"scheduled_at": "2026-12-01T00:02:00Z"})).await;
    assert_eq!(due.problem(), (409, "conflict"), "{}", due.text);
}

#[tokio::test]
async fn the_skip_policy_rejects_a_rerun_during_a_run_unless_overlap_is_allowed() {
    let (api, first) = one_fired("skip").await;
    let refused = api.post(&path(&first, "/rerun"), &json!({})).await;
    assert_eq!(refused.problem(), (409, "overlap"));
    let beside = api.post(&path(&first, "/rerun"), &json!({"overlap": "allow"})).await;
    assert_eq!((beside.status.as_u16(), &beside.body["run"]), (202, &json!(1)), "{}", beside.text);
}
