//! Secrets in jobs, maintenance, pings and scheduled backups, on real nodes.

mod backups;
mod maintenance;
mod pings;
mod secrets;

use std::time::Duration;

use axum::http::StatusCode;
use campanile_cluster_tests::api::Api;
use campanile_cluster_tests::wait::wait_for;
use campanile_testkit::receiver::Receiver;
use serde_json::Value;

const WITHIN: Duration = Duration::from_secs(60);

/// Starts a receiver that refuses `/echo`, and repeats the `Authorization` of that request.
fn start_inbox() -> Receiver {
    Receiver::start(|request| match request.path.as_str() {
        "/echo" => (StatusCode::FORBIDDEN, format!("refused {:?}", request.headers["authorization"])),
        _ => (StatusCode::OK, String::new()),
    })
}

async fn post(api: &Api, path: &str) -> Value {
    let response = api.post(path, &serde_json::json!({})).await.unwrap();
    assert!(response.is_success(), "{path}: {}", response.body);
    response.body
}

/// Waits until a response fulfils a condition, and returns it.
async fn until(api: &Api, path: &str, condition: impl Fn(&Value) -> bool) -> Value {
    wait_for(path, WITHIN, async || Some(api.get(path).await.ok()?.body).filter(&condition)).await
}

/// Triggers a schedule, and returns its firing when that has this state.
async fn run(api: &Api, schedule: &str, state: &str) -> Value {
    let firing = post(api, &format!("/v1/schedules/{schedule}/trigger")).await;
    until(api, &format!("/v1/firings/{}", firing["id"].as_str().unwrap()), |firing| firing["state"] == state)
        .await
}
