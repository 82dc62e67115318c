//! Tests dead letters over HTTP: list, discard and rerun, for one and for many.

use campanile_core::model::attempt::AttemptResult;
use campanile_core::primitives::time::Span;
use serde_json::{Value, json};

use crate::fake_api::{Api, Fault, minutely, unmerged};

/// Returns a cluster with `count` failed firings of `a/b`. The last one has just failed.
async fn cluster(count: u64) -> Api {
    let api = Api::leader();
    assert_eq!(api.put("/v1/schedules/a/b", &minutely()).await.status, 201);
    fail(&api, count);
    api
}

fn fail(api: &Api, count: u64) {
    for _ in 0..count {
        api.next_minute();
        api.log.work(AttemptResult::Failed);
    }
}

async fn letters(api: &Api, query: &str) -> Vec<Value> {
    let response = api.get(&format!("/v1/dead_letters?{query}")).await;
    assert_eq!(response.status, 200, "{}", response.text);
    response.body["items"].as_array().unwrap().clone()
}

fn field(letters: &[Value], name: &str) -> Vec<Value> {
    letters.iter().map(|letter| letter[name].clone()).collect()
}

#[tokio::test]
async fn dead_letters_are_listed_newest_first_and_can_be_filtered() {
    let api = cluster(3).await;
    let mut queued = minutely();
    queued["target"] = json!({"queue": {"name": "batch"}});
    queued["deadline"] = "30s".into();
    api.put("/v1/schedules/q/late", &queued).await;
    api.next_minute();
    api.advance(Span::from_secs(31));
    let all = letters(&api, "").await;
    assert_eq!(all.len(), 4, "{all:?}");
    let late = &all[0];
    assert_eq!(
        (&late["schedule"], &late["queue"], &late["state"], &late["attempts"]),
        (&json!("q/late"), &json!("batch"), &json!("timed_out"), &json!(0))
    );
    let failed = &all[1];
    assert_eq!(
        (&failed["schedule"], &failed["queue"], &failed["state"], &failed["status"], &failed["error"]),
        (&json!("a/b"), &Value::Null, &json!("failed"), &json!(500), &json!("no database"))
    );
    assert_eq!(
        (&failed["scheduled_at"], &failed["ended_at"]),
        (&json!("2026-12-01T00:03:00Z"), &json!("2026-12-01T00:03:00Z"))
    );
    for (query, count) in [
        ("schedule=a/b", 3),
        ("namespace=q", 1),
        ("queue=batch", 1),
        ("queue=other", 0),
        ("state=failed", 3),
        ("state=unknown", 0),
        ("after=2026-12-01T00:02:00Z", 2),
        ("before=2026-12-01T00:02:00Z", 1),
    ] {
        assert_eq!(letters(&api, query).await.len(), count, "{query}");
    }
    let page = api.get("/v1/dead_letters?limit=3").await.body;
    let rest = letters(&api, &format!("page_token={}", page["next_page_token"].as_str().unwrap())).await;
    assert_eq!(field(&rest, "scheduled_at"), ["2026-12-01T00:01:00Z"]);
    for wrong in ["state=succeeded", "schedule=a/b/c", "page_token=x", "until=x"] {
        assert_eq!(api.get(&format!("/v1/dead_letters?{wrong}")).await.problem(), (400, "bad_request"));
    }
}

#[tokio::test]
async fn a_firing_records_the_user_who_discarded_its_dead_letter() {
    let api = cluster(2).await;
    let firing = letters(&api, "").await[0]["firing"].as_str().unwrap().to_owned();
    for _ in 0..2 {
        let path = format!("/v1/dead_letters/{firing}");
        assert_eq!(api.send("DELETE", &path, &[], "").await.status, 204, "it is idempotent");
    }
    assert_eq!(letters(&api, "").await.len(), 1);
    assert_eq!(api.get(&format!("/v1/firings/{firing}")).await.body["discarded"]["by"], "anonymous");
    assert_eq!(api.send("DELETE", "/v1/dead_letters/x", &[], "").await.problem(), (404, "not_found"));
}

#[tokio::test]
async fn discarding_many_dead_letters_needs_a_filter_or_all() {
    let api = cluster(5).await;
    let empty = api.post("/v1/dead_letters/discard", &json!({})).await;
    assert_eq!(
        (empty.status.as_u16(), &empty.body["errors"][0]["pointer"]),
        (422, &json!("/all")),
        "{}",
        empty.text
    );
    let some = json!({"schedule": "a/b", "before": "2026-12-01T00:03:00Z"});
    api.log.faults.inject(Fault::ReplyLost, 1);
    assert_eq!(
        api.post("/v1/dead_letters/discard", &some).await.body,
        json!({"discarded": 2, "remaining": 0})
    );
    assert_eq!(letters(&api, "").await.len(), 3);
    assert_eq!(
        api.post("/v1/dead_letters/discard", &json!({"all": true})).await.body,
        json!({"discarded": 3, "remaining": 0})
    );
    assert_eq!(letters(&api, "").await.len(), 0);
}

#[tokio::test]
async fn a_discard_larger_than_a_log_entry_uses_one_idempotency_key() {
    let api = Api::leader();
    let mut body = unmerged(minutely());
    body["specs"] = json!([{"every": "1s"}]);
    api.put("/v1/schedules/a/b", &body).await;
    for _ in 0..90 {
        api.advance(Span::from_secs(25));
        api.log.work(AttemptResult::Failed);
    }
    let all = json!({"all": true}).to_string();
    let key = [("idempotency-key", "clean")];
    let discarded = api.send("POST", "/v1/dead_letters/discard", &key, &all).await;
    assert_eq!(discarded.body, json!({"discarded": 2250, "remaining": 0}), "{}", discarded.text);
    let again = api.send("POST", "/v1/dead_letters/discard", &key, &all).await;
    assert_eq!(again.body, discarded.body);
}

#[tokio::test]
async fn reruns_start_with_the_oldest_dead_letters_and_remove_them_from_the_list() {
    let leader = cluster(5).await;
    let follower = Api::follower_of(&leader);
    let before = letters(&leader, "").await;
    let body = json!({"schedule": "a/b", "max": 3});
    let done = follower.post("/v1/dead_letters/rerun", &body).await;
    assert_eq!(
        (done.status.as_u16(), &done.body["remaining"], &done.body["refused"]),
        (200, &json!(2), &json!([])),
        "{}",
        done.text
    );
    let mut rerun = field(done.body["rerun"].as_array().unwrap(), "firing");
    rerun.reverse();
    assert_eq!(rerun, field(&before[2..], "firing"));
    assert_eq!(letters(&leader, "").await, before[..2]);
    let new = done.body["rerun"][0]["as"].as_str().unwrap();
    let firing = leader.get(&format!("/v1/firings/{new}")).await.body;
    assert_eq!(
        (&firing["run"], &firing["kind"], &firing["scheduled_at"]),
        (&json!(1), &json!("rerun"), &before[4]["scheduled_at"])
    );
    // A firing that fails again is a dead letter again. One rerun of a scheduled time covers all its runs.
    for _ in &rerun {
        leader.log.work(AttemptResult::Failed);
    }
    let again = leader.post("/v1/dead_letters/rerun", &json!({"all": true})).await;
    assert_eq!(
        (again.body["rerun"].as_array().unwrap().len(), &again.body["remaining"]),
        (5, &json!(0)),
        "{}",
        again.text
    );
}

#[tokio::test]
async fn a_repeated_rerun_with_the_same_key_runs_each_dead_letter_once() {
    let leader = cluster(6).await;
    let follower = Api::follower_of(&leader);
    let body = json!({"all": true, "max": 4}).to_string();
    let key = [("idempotency-key", "again-1")];
    leader.log.faults.inject(Fault::ReplyLost, 1);
    let first = follower.send("POST", "/v1/dead_letters/rerun", &key, &body).await;
    let second = leader.send("POST", "/v1/dead_letters/rerun", &key, &body).await;
    for response in [&first, &second] {
        let count = response.body["rerun"].as_array().map(Vec::len);
        assert_eq!((count, &response.body["remaining"]), (Some(4), &json!(2)), "{}", response.text);
    }
    assert_eq!(leader.get("/v1/firings?limit=100").await.body["items"].as_array().unwrap().len(), 10);
}

#[tokio::test]
async fn failed_notifications_do_not_block_the_rerun_of_failed_firings() {
    let api = Api::leader();
    let mut notifies = minutely();
    notifies["on_success"] = json!({"webhook": {"url": "https://jobs.internal/told"}});
    api.put("/v1/schedules/a/notifies", &notifies).await;
    for _ in 0..3 {
        api.next_minute();
        api.log.work(AttemptResult::Succeeded);
        api.advance(Span::from_secs(1));
        api.log.work(AttemptResult::Failed);
    }
    api.next_minute();
    api.log.work(AttemptResult::Failed);
    assert_eq!(letters(&api, "").await.len(), 4);
    let done = api.post("/v1/dead_letters/rerun", &json!({"all": true, "max": 1})).await.body;
    assert_eq!(done["rerun"].as_array().unwrap().len(), 1, "{done:#}");
    assert_eq!(
        (&done["refused"], &done["notifications"], &done["remaining"]),
        (&json!([]), &json!(3), &json!(0)),
        "{done:#}"
    );
}

#[tokio::test]
async fn a_dead_letter_that_cannot_be_rerun_has_a_reason_and_stays_listed() {
    let api = cluster(2).await;
    let mut skips = minutely();
    skips["overlap"] = "skip".into();
    api.put("/v1/schedules/a/b", &skips).await;
    let done = api.post("/v1/dead_letters/rerun", &json!({"namespace": "a"})).await;
    let (rerun, refused) = (done.body["rerun"].as_array().unwrap(), done.body["refused"].as_array().unwrap());
    assert_eq!((rerun.len(), refused.len()), (1, 1), "{}", done.text);
    assert!(refused[0]["why"].as_str().unwrap().contains("overlap"), "{}", done.text);
    let beside = api.post("/v1/dead_letters/rerun", &json!({"namespace": "a", "overlap": "allow"})).await;
    assert_eq!(beside.body["rerun"].as_array().unwrap().len(), 1, "{}", beside.text);
    for (body, pointer) in [
        (json!({"max": 5}), "/all"),
        (json!({"all": true, "max": 1001}), "/max"),
        (json!({"all": true, "max": 0}), "/max"),
        (json!({"schedule": "a/b/c"}), "/schedule"),
        (json!({"state": "succeeded"}), "/state"),
        (json!({"all": true, "limit": 3}), "/limit"),
    ] {
        let response = api.post("/v1/dead_letters/rerun", &body).await;
        assert_eq!(
            (response.status.as_u16(), &response.body["errors"][0]["pointer"]),
            (422, &json!(pointer)),
            "{}",
            response.text
        );
    }
}

#[tokio::test]
async fn only_the_latest_failure_of_a_failing_schedule_is_selected_as_failing() {
    let api = cluster(3).await;
    let all = letters(&api, "").await;
    assert_eq!(letters(&api, "failing=true").await, all[..1]);
    assert_eq!(all[0]["error_line"], "HTTP status 500: no database");
    assert!(all.iter().all(|letter| letter["succeeded_since"] != true));

    let rerun = api.post("/v1/dead_letters/rerun", &json!({"failing": true})).await.body;
    assert_eq!(field(rerun["rerun"].as_array().unwrap(), "firing"), field(&all[..1], "firing"));
    api.log.pass(Span::from_secs(1));
    api.log.work(AttemptResult::Succeeded);
    assert!(letters(&api, "failing=true").await.is_empty());
    assert_eq!(field(&letters(&api, "").await, "succeeded_since"), [true, true]);
}

#[tokio::test]
async fn a_dismissed_failure_is_healthy_until_the_next_one() {
    let api = cluster(2).await;
    let health = async || api.get("/v1/schedules/a/b").await.body["status"]["health"].clone();
    assert_eq!(health().await["error"], "HTTP status 500: no database");
    for was_failing in [true, false] {
        let response = api.send("POST", "/v1/schedules/a/b/dismiss", &[], "").await;
        assert_eq!(response.body, json!({"dismissed": was_failing}));
        assert_eq!(health().await["state"], "healthy");
    }
    assert_eq!(letters(&api, "").await.len(), 2);

    fail(&api, 1);
    assert_eq!(health().await["reason"], "failed");
    assert_eq!(api.send("POST", "/v1/schedules/a/nobody/dismiss", &[], "").await.status, 404);
}
