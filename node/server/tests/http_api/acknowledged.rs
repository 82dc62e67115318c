//! Tests that a committed write succeeds, even if a later step fails.

use campanile_core::model::attempt::AttemptResult;
use campanile_core::primitives::time::Span;
use serde_json::{Value, json};

use crate::fake_api::{Api, minutely, schedule};

/// Returns a schedule with two failed firings and one that waits.
async fn busy() -> (Api, Value) {
    let api = Api::leader();
    let mut body = minutely();
    body["overlap"] = "allow".into();
    api.put("/v1/schedules/a/b", &body).await;
    for _ in 0..2 {
        api.next_minute();
        api.log.work(AttemptResult::Failed);
    }
    api.next_minute();
    let waiting = api.get("/v1/firings?state=queued").await.body["items"][0].clone();
    api.log.pass(Span::from_millis(10));
    (api, waiting)
}

#[tokio::test]
async fn committed_writes_succeed_while_the_ledger_is_unreadable() {
    let (api, waiting) = busy().await;
    api.log.damage_ledger();
    let cancel = format!("/v1/firings/{}/cancel", waiting["id"].as_str().unwrap());
    let mut set = minutely();
    (set["namespace"], set["name"]) = ("a".into(), "c".into());
    for (method, path, body, status) in [
        ("POST", "/v1/schedules/a/b/trigger", json!({}), 202),
        ("POST", &cancel, json!({}), 200),
        ("PUT", "/v1/schedules/a/b", schedule(&json!([{"every": "2m"}])), 200),
        ("PATCH", "/v1/schedules/a/b", json!({"description": "x"}), 200),
        ("POST", "/v1/schedules/a/b/pause", json!({}), 200),
        ("POST", "/v1/schedules/a/b/resume", json!({}), 200),
        ("POST", "/v1/apply", json!({"schedules": [set]}), 200),
        ("PUT", "/v1/calendars/days", json!({"dates": ["2026-12-24"]}), 201),
        ("DELETE", "/v1/calendars/days", json!({}), 204),
        ("PUT", "/v1/queues/q", json!({"max_in_flight": 1}), 201),
        ("POST", "/v1/dead_letters/discard", json!({"all": true}), 200),
        ("DELETE", "/v1/schedules/a/b", json!({}), 204),
    ] {
        let before = api.log.committed();
        let response = api.send(method, path, &[], &body.to_string()).await;
        assert_eq!(response.status, status, "{method} {path}: {}", response.text);
        assert!(api.log.committed() > before, "{method} {path}");
    }
}

#[tokio::test]
async fn a_write_that_needs_the_ledger_is_refused_before_it_is_committed() {
    let (api, waiting) = busy().await;
    api.log.damage_ledger();
    let before = api.log.committed();
    let rerun = format!("/v1/firings/{}/rerun", waiting["id"].as_str().unwrap());
    let scheduled_at = json!({"scheduled_at": "2026-12-01T00:00:30Z"}).to_string();
    let (rerun, trigger) = tokio::join!(
        api.send("POST", &rerun, &[], "{}"),
        api.send("POST", "/v1/schedules/a/b/trigger", &[], &scheduled_at),
    );
    assert_eq!((rerun.problem(), trigger.problem()), ((500, "internal"), (500, "internal")));
    assert_eq!(api.log.committed(), before);
}

#[tokio::test]
async fn a_repeated_trigger_returns_its_ended_firing_while_the_ledger_is_unreadable() {
    let (api, _) = busy().await;
    let key = [("idempotency-key", "once")];
    let first = api.send("POST", "/v1/schedules/a/b/trigger", &key, "{}").await;
    api.log.work(AttemptResult::Succeeded);
    api.log.damage_ledger();
    let again = api.send("POST", "/v1/schedules/a/b/trigger", &key, "{}").await;
    assert_eq!((first.status.as_u16(), again.status.as_u16()), (202, 202), "{}", again.text);
    assert_eq!((&again.body["id"], &again.body["decided"]), (&first.body["id"], &first.body["decided"]));
    assert_eq!(again.body["state"], "succeeded");
}

#[tokio::test]
async fn a_put_succeeds_if_the_schedule_completes_and_deletes_itself_at_once() {
    let api = Api::leader();
    let mut once = schedule(&json!([{"every": "1m"}]));
    (once["after_completion"], once["end_at"]) = ("delete".into(), "2026-12-01T00:00:30Z".into());
    let created = api.put("/v1/schedules/a/once", &once).await;
    assert_eq!((created.status.as_u16(), &created.body["name"]), (201, &json!("once")), "{}", created.text);
    assert_eq!(api.get("/v1/schedules/a/once").await.problem(), (404, "not_found"));
}
