//! Tests firings over HTTP: their details, lists in pages, and the rows of the ledger.

use campanile_core::model::attempt::AttemptResult;
use campanile_core::primitives::time::Span;
use serde_json::{Value, json};

use crate::fake_api::{Api, minutely, schedule};

/// Returns a minutely schedule with three firings: one succeeded, one failed and was retried, and one waits.
async fn three_firings() -> Api {
    let api = Api::leader();
    api.put("/v1/schedules/a/b", &minutely()).await;
    api.advance(Span::from_millis(60_004));
    api.log.work(AttemptResult::Succeeded);
    api.next_minute();
    api.log.work(AttemptResult::Retry { not_before: None });
    api.log.pass(Span::from_secs(10));
    api.log.work(AttemptResult::Succeeded);
    api.advance(Span::from_secs(50));
    api
}

#[tokio::test]
async fn a_firing_contains_its_decision_its_attempts_and_its_outcome() {
    let api = three_firings().await;
    let list = api.get("/v1/schedules/a/b/firings").await;
    let items = list.body["items"].as_array().unwrap();
    let states: Vec<_> = items
        .iter()
        .map(|item| (item["scheduled_at"].as_str().unwrap(), item["state"].as_str().unwrap()))
        .collect();
    assert_eq!(
        states,
        [
            ("2026-12-01T00:03:00Z", "queued"),
            ("2026-12-01T00:02:00Z", "succeeded"),
            ("2026-12-01T00:01:00Z", "succeeded"),
        ]
    );
    let firing = api.get(&format!("/v1/firings/{}", items[1]["id"].as_str().unwrap())).await;
    assert_eq!(firing.body, items[1]);
    assert_eq!(firing.body["schedule"], "a/b");
    assert_eq!(firing.body["decided"]["node"], 1);
    assert_eq!(firing.body["decided"]["term"], 1);
    assert_eq!(firing.body["lateness_ms"], 4);
    let attempts = firing.body["attempts"].as_array().unwrap();
    let outcomes: Vec<_> = attempts
        .iter()
        .map(|attempt| (&attempt["number"], &attempt["outcome"], &attempt["status"]))
        .collect();
    assert_eq!(
        outcomes,
        [(&json!(1), &json!("failed"), &json!(500)), (&json!(2), &json!("succeeded"), &json!(200))]
    );
    assert_eq!((&attempts[0]["error"], &attempts[0]["output"]), (&json!("no database"), &json!("done")));
    assert!(attempts[1]["fencing_token"].as_u64() > attempts[0]["fencing_token"].as_u64());
    let unknown = api.get("/v1/firings/frg_00000000000000000000000000000000").await;
    assert_eq!(unknown.problem(), (404, "not_found"));
}

#[tokio::test]
async fn firings_before_and_after_a_gap_in_the_log_indexes_are_listed() {
    let api = three_firings().await;
    api.log.skip_indexes();
    api.next_minute();
    let scheduled_times = api.get("/v1/firings").await.body["items"].as_array().unwrap().clone();
    assert_eq!(scheduled_times.len(), 4);
}

#[tokio::test]
async fn the_status_contains_the_latest_outcome() {
    let api = three_firings().await;
    let status = api.get("/v1/schedules/a/b").await.body["status"].clone();
    assert_eq!((&status["last"]["state"], &status["last"]["attempts"]), (&json!("succeeded"), &json!(2)));
    assert_eq!((&status["queued"], &status["running"], &status["fired"]), (&json!(1), &json!(0), &json!(3)));
    assert_eq!(status["watermark"], "2026-12-01T00:03:00Z");
}

#[tokio::test]
async fn skipped_times_are_listed_with_their_reason() {
    let api = Api::leader();
    api.put("/v1/schedules/a/b", &minutely()).await;
    api.advance(Span::from_secs(3600));
    let skipped = api.get("/v1/schedules/a/b/firings?state=skipped").await;
    let item = &skipped.body["items"][0];
    assert_eq!(
        (&item["reason"], &item["state"]),
        (&json!("coalesced"), &json!("skipped")),
        "{}",
        skipped.text
    );
    assert_eq!(item["skipped"]["from"], "2026-12-01T00:01:00Z");
    assert!(item["skipped"]["count"].as_u64().unwrap() > 50);
    assert_eq!(api.get(&format!("/v1/firings/{}", item["id"].as_str().unwrap())).await.body, *item);
}

/// Returns every id of a list of firings, read in pages of three.
async fn walk(api: &Api, path: &str) -> Vec<String> {
    let items = api.all_items(&format!("{path}limit=3")).await;
    items.iter().map(|item| item["id"].as_str().unwrap().to_owned()).collect()
}

#[tokio::test]
async fn pages_of_firings_contain_every_firing_once() {
    let api = Api::leader();
    for n in 0..4 {
        api.put(&format!("/v1/schedules/ns{}/job{n}", n % 2), &schedule(&json!([{"every": "1s"}]))).await;
    }
    for _ in 0..20 {
        api.advance(Span::from_secs(1));
        api.log.work(AttemptResult::Succeeded);
    }
    for (path, count) in [
        ("/v1/firings?", 80),
        ("/v1/firings?namespace=ns1&", 40),
        ("/v1/firings?state=failed&", 0),
        ("/v1/firings?schedule=ns0/job0&", 20),
        ("/v1/firings?after=2026-12-01T00:00:15Z&", 20),
        ("/v1/schedules/ns1/job1/firings?", 20),
        ("/v1/schedules/ns1/job1/firings?state=succeeded&", 20),
        ("/v1/schedules/ns1/job1/firings?before=2026-12-01T00:00:06Z&", 5),
        ("/v1/schedules/ns1/job1/firings?after=2026-12-01T00:00:06Z&before=2026-12-01T00:00:09Z&", 2),
    ] {
        let ids = walk(&api, path).await;
        let distinct: std::collections::BTreeSet<&String> = ids.iter().collect();
        assert_eq!((ids.len(), distinct.len()), (count, count), "{path}");
    }
    api.send("DELETE", "/v1/schedules/ns0/job0", &[], "").await;
    let ids = walk(&api, "/v1/firings?").await;
    let firing = api.get(&format!("/v1/firings/{}", ids.last().unwrap())).await;
    assert!(
        firing.body["schedule"].as_str().unwrap().starts_with("ns"),
        "a firing keeps the name of its deleted schedule: {}",
        firing.text
    );
}

#[tokio::test]
async fn the_ledger_lists_its_rows_in_log_order() {
    let api = three_firings().await;
    let all = api.get("/v1/ledger").await;
    let rows = all.body["items"].as_array().unwrap();
    let types: Vec<&str> = rows.iter().map(|row| row["type"].as_str().unwrap()).collect();
    assert_eq!(
        types,
        [
            "leader_epoch",
            "defined",
            "fired",
            "attempt_started",
            "attempt_ended",
            "fired",
            "attempt_started",
            "attempt_ended",
            "attempt_started",
            "attempt_ended",
            "fired"
        ]
    );
    assert!(rows.iter().all(|row| row["hash"].as_str().unwrap().len() == 32 && row["at"].is_string()));
    assert_eq!(rows[1]["definition"]["specs"], json!([{"every": "1m", "anchor": "1970-01-01T00:00:00Z"}]));
    assert_eq!((&rows[4]["state"], &rows[7]["state"]), (&json!("succeeded"), &Value::Null));
    assert!(rows[7]["retry_at"].is_string());

    let mut positions = Vec::new();
    let mut after = String::new();
    loop {
        let page = api.get(&format!("/v1/ledger?limit=2{after}")).await;
        positions.extend(page.body["items"].as_array().unwrap().iter().map(|row| row["position"].clone()));
        match page.body["next_page_token"].as_str() {
            Some(next) => after = format!("&after={next}"),
            None => break,
        }
    }
    assert_eq!(positions, rows.iter().map(|row| row["position"].clone()).collect::<Vec<_>>());
}

#[tokio::test]
async fn firings_are_listed_by_their_worker_or_its_host() {
    let api = Api::leader();
    api.put(
        "/v1/schedules/a/job",
        &json!({"specs": [], "overlap": "allow", "target": {"queue": {"name": "q"}}}),
    )
    .await;
    for worker in ["web-1/42", "web-1/43", "web-10"] {
        api.next_minute();
        api.post("/v1/schedules/a/job/trigger", &json!({})).await;
        api.post("/v1/queues/q/lease", &json!({"worker": worker, "ttl": "1h"})).await;
    }
    for (worker, count) in [("web-1", 2), ("web-1%2F42", 1), ("web-10", 1), ("web", 0)] {
        for list in ["/v1/firings", "/v1/schedules/a/job/firings"] {
            let page = api.get(&format!("{list}?worker={worker}")).await.body;
            assert_eq!(page["items"].as_array().unwrap().len(), count, "{list} of {worker}");
        }
    }
}
