//! Tests schedules with a single time: their warnings, and when `after_completion: delete` deletes them.

use serde_json::{Value, json};

use crate::fake_api::Api;
use crate::fake_api::timers::{SCHEDULE, items, lease_all, settle};

fn one_off(at: &str) -> Value {
    json!({"specs": [{"at": at}], "after_completion": "delete", "target": {"queue": {"name": "batch"}}})
}

/// Runs a one-off that fails, and returns the id of its firing.
async fn fail(api: &Api) -> String {
    assert_eq!(api.put(SCHEDULE, &one_off("2026-12-01T00:01:00Z")).await.status, 201);
    api.next_minute();
    let lease = lease_all(api).await.remove(0);
    settle(api, &lease, "failed").await;
    lease["firing"].as_str().unwrap().to_owned()
}

#[tokio::test]
async fn a_one_off_for_now_runs_without_a_warning() {
    let api = Api::leader();
    let put = api.put(SCHEDULE, &one_off("2026-12-01T00:00:00Z")).await;
    assert_eq!((put.status.as_u16(), &put.body["status"]["warnings"]), (201, &json!([])), "{}", put.text);
    api.log.tick();
    assert_eq!(lease_all(&api).await.len(), 1);
}

#[tokio::test]
async fn a_failed_one_off_stays_until_a_rerun_succeeds() {
    let api = Api::leader();
    let firing = fail(&api).await;
    for outcome in ["failed", "succeeded"] {
        assert_eq!(api.get(SCHEDULE).await.body["status"]["state"], "finished");
        assert_eq!(items(&api, "/v1/dead_letters").await.len(), 1);
        assert_eq!(api.post(&format!("/v1/firings/{firing}/rerun"), &json!({})).await.status, 202);
        settle(&api, &lease_all(&api).await[0], outcome).await;
    }
    assert_eq!(api.get(SCHEDULE).await.status, 404);
}

#[tokio::test]
async fn a_failed_one_off_is_deleted_with_its_dead_letter() {
    for by_filter in [false, true] {
        let api = Api::leader();
        let firing = fail(&api).await;
        assert_eq!(api.get(SCHEDULE).await.status, 200);
        match by_filter {
            true => api.post("/v1/dead_letters/discard", &json!({"all": true})).await,
            false => api.send("DELETE", &format!("/v1/dead_letters/{firing}"), &[], "").await,
        };
        assert_eq!(api.get(SCHEDULE).await.status, 404, "by filter: {by_filter}");
    }
}

#[tokio::test]
async fn a_job_that_has_used_its_max_firings_does_not_run_again_at_the_next_apply() {
    let api = Api::leader();
    let set = json!({"schedules": [{
        "name": "once", "specs": [{"every": "1m"}], "max_firings": 1, "after_completion": "delete",
        "target": {"queue": {"name": "batch"}},
    }]});
    for runs in [1, 0] {
        let applied = api.post("/v1/apply", &set).await;
        assert!(applied.text.contains("is kept after its last run"), "{}", applied.text);
        api.next_minute();
        let leases = lease_all(&api).await;
        assert_eq!(leases.len(), runs);
        for lease in &leases {
            settle(&api, lease, "succeeded").await;
        }
    }
}
