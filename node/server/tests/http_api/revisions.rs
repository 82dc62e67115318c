//! Tests the revisions of a schedule over HTTP.

use campanile_core::primitives::time::Span;
use serde_json::{Value, json};

use crate::fake_api::{Api, schedule};

const PATH: &str = "/v1/schedules/a/b";

async fn put(api: &Api, every: &str) {
    let response = api.put(PATH, &schedule(&json!([{"every": every}]))).await;
    assert!(response.status.is_success(), "{}", response.text);
    api.log.pass(Span::from_secs(1));
}

fn revisions(page: &Value) -> Vec<(u64, &str)> {
    let items = page["items"].as_array().unwrap().iter();
    items
        .map(|item| {
            (item["revision"].as_u64().unwrap(), item["definition"]["specs"][0]["every"].as_str().unwrap())
        })
        .collect()
}

#[tokio::test]
async fn each_change_of_a_definition_creates_a_revision_listed_newest_first() {
    let api = Api::leader();
    for every in ["1h", "2h", "2h", "3h"] {
        put(&api, every).await;
    }
    // Neither a pause nor a firing changes the definition.
    api.post(&format!("{PATH}/pause"), &json!({})).await;
    let all = api.get(&format!("{PATH}/revisions")).await;
    assert_eq!(revisions(&all.body), [(3, "3h"), (2, "2h"), (1, "1h")], "{}", all.text);
    let newest = &all.body["items"][0];
    assert_eq!((&newest["by"], &newest["at"]), (&json!("anonymous"), &json!("2026-12-01T00:00:03Z")));
    assert_eq!(
        api.get(&format!("/v1/ledger?after={}&limit=1", newest["position"].as_str().unwrap())).await.status,
        200
    );

    let first = api.get(&format!("{PATH}/revisions?limit=2")).await.body;
    assert_eq!(revisions(&first), [(3, "3h"), (2, "2h")]);
    let token = first["next_page_token"].as_str().unwrap();
    let second = api.get(&format!("{PATH}/revisions?limit=2&page_token={token}")).await.body;
    assert_eq!((revisions(&second), &second["next_page_token"]), (vec![(1, "1h")], &Value::Null));
}

#[tokio::test]
async fn the_current_definition_is_listed_after_retention_deleted_its_row() {
    let api = Api::leader();
    put(&api, "1h").await;
    put(&api, "2h").await;
    api.log.checkpoint_and_truncate();
    let kept = api.get(&format!("{PATH}/revisions")).await.body;
    assert_eq!(revisions(&kept), [(2, "2h")]);
    assert_eq!(
        (&kept["items"][0]["at"], &kept["items"][0]["position"]),
        (&Value::Null, &Value::Null),
        "{kept:#}"
    );
    put(&api, "3h").await;
    assert_eq!(revisions(&api.get(&format!("{PATH}/revisions")).await.body), [(3, "3h")]);
}

#[tokio::test]
async fn a_revision_can_be_put_again() {
    let api = Api::leader();
    put(&api, "1h").await;
    put(&api, "2h").await;
    let old = api.get(&format!("{PATH}/revisions")).await.body["items"][1]["definition"].clone();
    let response = api.put(PATH, &old).await;
    assert_eq!((response.status.as_u16(), &response.body["revision"]), (200, &json!(3)), "{}", response.text);
    assert_eq!(revisions(&api.get(&format!("{PATH}/revisions")).await.body)[0], (3, "1h"));
}

#[tokio::test]
async fn a_recreated_schedule_lists_only_its_own_revisions() {
    let api = Api::leader();
    put(&api, "1h").await;
    put(&api, "2h").await;
    api.send("DELETE", PATH, &[], "").await;
    assert_eq!(api.get(&format!("{PATH}/revisions")).await.problem(), (404, "not_found"));
    put(&api, "5h").await;
    assert_eq!(revisions(&api.get(&format!("{PATH}/revisions")).await.body), [(1, "5h")]);
    let forged = api.get(&format!("{PATH}/revisions?page_token=nonsense")).await;
    assert_eq!(forged.problem(), (400, "bad_request"));
}
