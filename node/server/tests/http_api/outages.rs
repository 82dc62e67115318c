//! Tests outages (times without a leader) over HTTP.

use serde_json::{Value, json};

use crate::fake_api::Api;
use crate::fake_api::outages::two_outages;

#[tokio::test]
async fn an_outage_lists_late_and_skipped_runs() {
    let api = Api::leader();
    two_outages(&api).await;
    let list = api.get("/v1/outages").await;
    let items = list.body["items"].as_array().unwrap();
    assert_eq!(items.len(), 2, "{}", list.text);
    let first = &items[1];
    assert_eq!(
        (&first["from"], &first["to"], &first["length_ms"]),
        (&json!("2026-12-01T00:00:45Z"), &json!("2026-12-01T00:01:05Z"), &json!(20_000))
    );
    assert_eq!((&first["previous_leader"]["node"], &first["next_leader"]["node"]), (&json!(1), &json!(2)));
    assert_eq!(first["next_leader"]["term"], 2);
    // One schedule was due at 00:00:50 and 00:01:00, the other at 00:01:00.
    assert_eq!(first["late"], json!({"firings": 3, "median_ms": 5_000, "max_ms": 15_000}));
    assert_eq!(
        (&first["skipped"], &first["more_schedules"], &first["complete"]),
        (&json!({}), &json!(0), &json!(true))
    );
    let names: Vec<&Value> =
        first["schedules"].as_array().unwrap().iter().map(|it| &it["schedule"]).collect();
    assert_eq!(names, [&json!("a/tens"), &json!("a/minutely")]);

    let second = &items[0];
    assert_eq!(second["previous_leader"]["node"], 2);
    assert_eq!(second["next_leader"]["node"], 3);
    // All runs of the hour are skipped, except those of the last minute, which the catch-up window includes.
    assert_eq!((&second["late"]["max_ms"], &second["skipped"]["too_late"]), (&json!(60_000), &json!(412)));
    let id = second["id"].as_str().unwrap();
    assert_eq!(api.get(&format!("/v1/outages/{id}")).await.body, *second);
    for unknown in ["1.0", "999.0", "7", "x"] {
        assert_eq!(
            api.get(&format!("/v1/outages/{unknown}")).await.problem(),
            (404, "not_found"),
            "{unknown}"
        );
    }
}

#[tokio::test]
async fn outages_are_filtered_by_time_and_listed_in_pages() {
    let api = Api::leader();
    two_outages(&api).await;
    let ids = |body: &Value| -> Vec<String> {
        body["items"].as_array().unwrap().iter().map(|it| it["id"].as_str().unwrap().to_owned()).collect()
    };
    let all = ids(&api.get("/v1/outages").await.body);
    let first = api.get("/v1/outages?limit=1").await.body;
    let token = first["next_page_token"].as_str().unwrap();
    let second = api.get(&format!("/v1/outages?limit=1&page_token={token}")).await.body;
    assert_eq!([ids(&first), ids(&second)].concat(), all);
    assert_eq!(second["next_page_token"], Value::Null);
    assert_eq!(ids(&api.get("/v1/outages?before=2026-12-01T00:30:00Z").await.body), all[1..]);
    assert_eq!(ids(&api.get("/v1/outages?after=2026-12-01T00:30:00Z").await.body), all[..1]);
    assert_eq!(api.get("/v1/outages?page_token=x").await.problem(), (400, "bad_request"));
}

#[tokio::test]
async fn an_outage_with_more_rows_than_the_scan_limit_is_marked_incomplete() {
    let api = Api::with_scan_limit(2);
    two_outages(&api).await;
    let list = api.get("/v1/outages").await.body;
    let first = &list["items"][1];
    assert_eq!(first["complete"], false, "{first:#}");
    assert!(first["late"]["firings"].as_u64() < Some(3), "{first:#}");
    let id = first["id"].as_str().unwrap();
    assert_eq!(api.get(&format!("/v1/outages/{id}")).await.body, *first);
}
