//! Tests that a heartbeat passes a checkpoint to later attempts.

use campanile_core::time::Span;
use serde_json::{Value, json};

use super::{cluster, fire, lease, send, single, with_schedule};
use crate::http_api::fake::{Api, Response};

/// Ends an attempt, and leases the next one.
async fn retry(api: &Api, held: &Value) -> Response {
    assert_eq!(send(api, held, "settle", json!({"outcome": "retry"})).await.status, 200);
    api.log.pass(Span::from_secs(5));
    api.log.tick();
    lease(api, json!({})).await
}

#[tokio::test]
async fn later_attempts_get_the_last_checkpoint_with_all_its_digits() {
    let leader = cluster().await;
    let api = Api::follower_of(&leader);
    fire(&leader);
    let first = single(&lease(&api, json!({})).await);
    assert_eq!(first.get("checkpoint"), None);
    let path = format!("/v1/leases/{}/heartbeat", first["lease"].as_str().unwrap());
    let last = "\u{feff}{\"checkpoint\": {\"z\": 123456789012345678901234567890, \"a\": \" \"}}";
    for body in [r#"{"checkpoint": 1, "ttl": "5s"}"#, last, "{}", r#"{"checkpoint": null}"#] {
        assert_eq!(api.send("POST", &path, &[], body).await.status, 200, "{body}");
    }
    let expected = r#""checkpoint":{"z":123456789012345678901234567890,"a":" "}"#;
    let second = retry(&api, &first).await;
    assert!(second.text.contains(expected), "{}", second.text);
    assert_eq!(
        send(&api, &first, "heartbeat", json!({"checkpoint": 2})).await.problem(),
        (409, "lease_lost")
    );
    let third = retry(&api, &single(&second)).await;
    assert!(third.text.contains(expected), "{}", third.text);
    fire(&leader);
    assert_eq!(single(&lease(&api, json!({})).await).get("checkpoint"), None, "the next firing has its own");
}

#[tokio::test]
async fn a_checkpoint_has_at_most_2048_bytes() {
    let api = cluster().await;
    fire(&api);
    let held = single(&lease(&api, json!({})).await);
    assert_eq!(send(&api, &held, "heartbeat", json!({"checkpoint": "x".repeat(2046)})).await.status, 200);
    let refused = send(&api, &held, "heartbeat", json!({"checkpoint": "y".repeat(2047)})).await;
    assert_eq!(
        (refused.status.as_u16(), &refused.body["errors"][0]["pointer"]),
        (422, &json!("/checkpoint"))
    );
    assert_eq!(single(&retry(&api, &held).await)["checkpoint"], "x".repeat(2046));
}

#[tokio::test]
async fn a_checkpoint_needs_format_7() {
    let api = with_schedule(Api::at_version(6)).await;
    fire(&api);
    let held = single(&lease(&api, json!({})).await);
    assert_eq!(
        send(&api, &held, "heartbeat", json!({"checkpoint": 1})).await.problem(),
        (409, "upgrade_required")
    );
    assert_eq!(send(&api, &held, "heartbeat", json!({})).await.status, 200);
}
