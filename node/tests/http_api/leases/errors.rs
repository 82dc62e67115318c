//! Tests the responses to workers for invalid requests and cluster problems.

use std::time::Duration;

use serde_json::{Value, json};

use super::{cluster, fire, get_firing, lease, send, single, with_schedule};
use crate::http_api::fake::{Api, Fault};

#[tokio::test]
async fn an_outcome_whose_reply_was_lost_settles_the_firing_once() {
    let api = cluster().await;
    fire(&api);
    let held = single(&lease(&api, json!({})).await);
    for fault in [Fault::NotSent, Fault::ProposalLost, Fault::ReplyLost] {
        api.log.faults.inject(fault, 1);
    }
    let settled = send(&api, &held, "settle", json!({"outcome": "failed", "error": "no"})).await;
    assert_eq!(
        (settled.status.as_u16(), &settled.body["state"]),
        (200, &json!("failed")),
        "{}",
        settled.text
    );
    assert_eq!(get_firing(&api, &held).await["attempts"].as_array().unwrap().len(), 1);
}

#[tokio::test]
async fn a_disconnected_or_stopping_node_returns_503_to_workers() {
    let leader = with_schedule(Api::impatient()).await;
    let follower = Api::follower_of(&leader);
    fire(&leader);
    let held = single(&lease(&follower, json!({})).await);
    let (stopped, ()) = tokio::join!(lease(&follower, json!({"wait": "60s"})), async {
        tokio::time::sleep(Duration::from_millis(20)).await;
        follower.stop();
    });
    assert_eq!(stopped.problem(), (503, "not_ready"));
    follower.node.disconnect();
    assert_eq!(lease(&follower, json!({"wait": "60s"})).await.problem(), (503, "no_quorum"));
    for (action, body) in [("heartbeat", json!({})), ("settle", json!({"outcome": "succeeded"}))] {
        let refused = send(&follower, &held, action, body.clone()).await;
        assert_eq!(refused.problem(), (503, "no_quorum"), "{action}");
    }
    assert_eq!(send(&leader, &held, "settle", json!({"outcome": "succeeded"})).await.status, 200);
}

#[tokio::test]
async fn a_lease_request_returns_unknown_outcome_if_the_leader_never_responds() {
    let leader = with_schedule(Api::impatient()).await;
    let follower = Api::follower_of(&leader);
    fire(&leader);
    follower.silence_leader();
    assert_eq!(lease(&follower, json!({})).await.problem(), (504, "unknown_outcome"));
}

#[tokio::test]
async fn invalid_fields_return_422_and_malformed_lease_ids_return_404() {
    let api = cluster().await;
    for (body, pointers) in [
        (json!({}), json!(["/worker"])),
        (json!({"worker": "w", "max": 101}), json!(["/max"])),
        (json!({"worker": "w", "ttl": "2h", "wait": "61s"}), json!(["/ttl", "/wait"])),
        (json!({"worker": "w", "maximum": 3}), json!(["/maximum"])),
    ] {
        let response = api.post("/v1/queues/batch/lease", &body).await;
        assert_eq!(response.status, 422, "{}", response.text);
        let actual: Value = response.body["errors"]
            .as_array()
            .unwrap()
            .iter()
            .map(|error| error["pointer"].clone())
            .collect();
        assert_eq!(actual, pointers, "{}", response.text);
    }
    assert_eq!(api.post("/v1/queues/a%20b/lease", &json!({"worker": "w"})).await.status, 422);
    let zeros = "0".repeat(32);
    for text in ["x".to_owned(), format!("lse_{zeros}"), format!("lse_{zeros}_01"), format!("frg_{zeros}")] {
        let held = json!({"lease": text});
        assert_eq!(send(&api, &held, "heartbeat", json!({})).await.problem(), (404, "not_found"), "{text}");
        let settled = send(&api, &held, "settle", json!({"outcome": "succeeded"})).await;
        assert_eq!(settled.problem(), (404, "not_found"), "{text}");
    }
    let never = json!({"lease": format!("lse_{zeros}_1")});
    assert_eq!(send(&api, &never, "heartbeat", json!({})).await.problem(), (409, "lease_lost"));
    assert_eq!(
        send(&api, &never, "settle", json!({"outcome": "succeeded"})).await.problem(),
        (409, "lease_lost")
    );
    // Above the limit for workers, and above the limit for all requests.
    for bytes in [300_000, 3_000_000] {
        let body = json!({"outcome": "succeeded", "output": "x".repeat(bytes)});
        assert_eq!(send(&api, &never, "settle", body).await.problem(), (413, "payload_too_large"), "{bytes}");
    }
    assert_eq!(
        send(&api, &never, "heartbeat?forward=maybe", json!({})).await.problem(),
        (400, "bad_request")
    );
    assert_eq!(
        send(&api, &never, "settle", json!({"outcome": "done"})).await.body["errors"][0]["pointer"],
        "/outcome"
    );
    assert_eq!(api.get("/v1/queues/batch/lease").await.status, 405);
}
