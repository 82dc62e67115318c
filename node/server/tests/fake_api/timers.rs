//! Requests for the timers of the schedule `a/b`, and for their firings.

use serde_json::{Value, json};

use super::Api;

pub(crate) const SCHEDULE: &str = "/v1/schedules/a/b";

pub(crate) const TIMERS: &str = "/v1/schedules/a/b/timers";

/// A payload that changes if it passes through floats or a sorted map.
pub(crate) const EXACT: &str = r#"{"id":1234567890123456789,"big":123456789012345678901234567890,"a":10.0}"#;

/// Sets timers of `a/b` that are due in a minute.
pub(crate) async fn set(api: &Api, keys: &[&str]) {
    let timers: Vec<Value> = keys.iter().map(|key| json!({"key": key, "delay": "1m"})).collect();
    let response = api.post(TIMERS, &json!({ "set": timers })).await;
    assert_eq!(response.status, 200, "{}", response.text);
}

/// Leases up to 100 firings.
pub(crate) async fn lease_all(api: &Api) -> Vec<Value> {
    let leased = api.post("/v1/queues/batch/lease", &json!({"worker": "w", "max": 100})).await;
    leased.body.as_array().unwrap_or_else(|| panic!("{}", leased.text)).clone()
}

pub(crate) async fn settle(api: &Api, lease: &Value, outcome: &str) {
    let path = format!("/v1/leases/{}/settle", lease["lease"].as_str().unwrap());
    let settled = api.post(&path, &json!({ "outcome": outcome })).await;
    assert_eq!(settled.status, 200, "{}", settled.text);
}

/// Returns one field of each item, as a list.
pub(crate) fn column<'a>(items: impl IntoIterator<Item = &'a Value>, field: &str) -> Value {
    items.into_iter().map(|item| item[field].clone()).collect()
}

/// Returns the items of a page.
pub(crate) async fn items(api: &Api, path: &str) -> Vec<Value> {
    let page = api.get(path).await;
    page.body["items"].as_array().unwrap_or_else(|| panic!("{path}: {}", page.text)).clone()
}
