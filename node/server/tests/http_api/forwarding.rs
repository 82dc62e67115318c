//! Tests that writes reach the leader from any node, are executed once, and report an unknown outcome as unknown.

use campanile_core::primitives::time::Span;
use serde_json::{Value, json};

use crate::fake_api::timers::{SCHEDULE, TIMERS};
use crate::fake_api::{Api, Fault, minutely, schedule};
use crate::http_api::timers::task;

#[tokio::test]
async fn a_follower_returns_the_same_responses_to_writes_as_the_leader() {
    let leader = Api::leader();
    let follower = Api::follower_of(&leader);
    let created = follower.put("/v1/schedules/a/b", &minutely()).await;
    assert_eq!((created.status.as_u16(), created.header("etag")), (201, "\"2\""), "{}", created.text);
    let conflict =
        follower.send("PUT", "/v1/schedules/a/b", &[("if-match", "\"1\"")], &minutely().to_string()).await;
    assert_eq!(conflict.problem(), (412, "version_conflict"));
    let refused = follower.put("/v1/schedules/a/b", &schedule(&json!([{"cron": "61 * * * *"}]))).await;
    assert_eq!(refused.body["errors"][0]["column"], 1);
    assert_eq!(follower.get("/v1/schedules/a/b").await.body, leader.get("/v1/schedules/a/b").await.body);
    assert_eq!(follower.post("/v1/preview", &json!({"specs": [{"every": "1m"}]})).await.status, 200);
}

#[tokio::test]
async fn a_follower_returns_the_leader_address_if_forwarding_is_disabled() {
    let leader = Api::leader();
    let follower = Api::follower_of(&leader);
    let response = follower.put("/v1/schedules/a/b?forward=false", &minutely()).await;
    assert_eq!(response.problem(), (421, "not_leader"));
    assert_eq!(response.body["leader"], "http://node1:7700");
    assert_eq!(leader.put("/v1/schedules/a/b?forward=false", &minutely()).await.status, 201);
    assert_eq!(
        leader.put("/v1/schedules/a/b?forward=maybe", &minutely()).await.problem(),
        (400, "bad_request")
    );
}

#[tokio::test]
async fn a_repeated_idempotency_key_returns_the_same_response_and_acts_once() {
    let api = Api::leader();
    let follower = Api::follower_of(&api);
    api.put("/v1/schedules/a/b", &minutely()).await;
    api.log.pass(Span::from_millis(5));
    let key = [("idempotency-key", "once")];
    let first = api.send("POST", "/v1/schedules/a/b/trigger", &key, "{}").await;
    let replay = follower.send("POST", "/v1/schedules/a/b/trigger", &key, "{}").await;
    assert_eq!((first.status.as_u16(), &first.body), (202, &replay.body));
    assert_eq!(api.log.view().live_count(), 1);

    let other = api.send("POST", "/v1/schedules/a/b/trigger", &key, r#"{"overlap": "allow"}"#).await;
    assert_eq!(other.problem(), (422, "idempotency_mismatch"));
    let elsewhere = api.send("POST", "/v1/schedules/a/b/pause", &key, "{}").await;
    assert_eq!(elsewhere.problem(), (422, "idempotency_mismatch"));

    let key = [("idempotency-key", "put")];
    let body = schedule(&json!([{"every": "7m"}])).to_string();
    let created = api.send("PUT", "/v1/schedules/a/c", &key, &body).await;
    api.put("/v1/schedules/a/c", &minutely()).await;
    let replay = api.send("PUT", "/v1/schedules/a/c", &key, &body).await;
    assert_eq!((created.status.as_u16(), replay.status.as_u16()), (201, 201));
    assert_eq!(
        api.get("/v1/schedules/a/c").await.body["specs"],
        json!([{"every": "1m", "anchor": "1970-01-01T00:00:00Z"}])
    );
}

#[tokio::test]
async fn a_write_is_executed_once_after_a_lost_reply_or_a_lost_proposal() {
    let leader = Api::leader();
    let follower = Api::follower_of(&leader);
    leader.put("/v1/schedules/a/b", &minutely()).await;
    for (node, fault) in [
        (&leader, Fault::ReplyLost),
        (&follower, Fault::ReplyLost),
        (&leader, Fault::ProposalLost),
        (&follower, Fault::ProposalLost),
        (&leader, Fault::NotSent),
        (&follower, Fault::NotSent),
    ] {
        let before = leader.log.view().live_count();
        leader.log.pass(Span::from_millis(5));
        leader.log.faults.inject(fault, 1);
        let response = node.post("/v1/schedules/a/b/trigger", &json!({})).await;
        assert_eq!(response.status, 202, "{fault:?}: {}", response.text);
        assert_eq!(leader.log.view().live_count(), before + 1, "{fault:?}");
    }
}

#[tokio::test]
async fn a_create_whose_reply_was_lost_does_not_conflict_with_itself() {
    let api = Api::leader();
    api.log.faults.inject(Fault::ReplyLost, 1);
    let response =
        api.send("PUT", "/v1/schedules/a/b", &[("if-none-match", "*")], &minutely().to_string()).await;
    assert_eq!(response.status, 201, "{}", response.text);
}

#[tokio::test]
async fn a_create_whose_reply_and_key_were_lost_returns_unknown_outcome() {
    let api = Api::leader();
    let headers = [("if-none-match", "*"), ("idempotency-key", "once")];
    for (path, body) in [(SCHEDULE.to_owned(), task()), (format!("{TIMERS}/k"), json!({"delay": "100h"}))] {
        let (body, mut commits) = (body.to_string(), api.log.changes());
        api.log.faults.inject(Fault::ReplyLost, 1);
        // Expiry removes the key as an eviction would.
        let remove_key = async {
            commits.changed().await.unwrap();
            api.log.pass(Span::from_secs(25 * 3_600));
            api.log.elect(1);
        };
        let (response, ()) = tokio::join!(api.send("PUT", &path, &headers, &body), remove_key);
        assert_eq!(response.problem(), (504, "unknown_outcome"), "{path}");
        assert_eq!(api.get(&path).await.status, 200, "{path}");
    }
}

#[tokio::test]
async fn a_rejected_retry_is_final_only_if_its_key_cannot_be_evicted() {
    let (path, body) = (format!("{TIMERS}/k"), r#"{"delay": "1m"}"#);
    let (key, no_key) = (&[("idempotency-key", "once")][..], &[][..]);
    for (headers, status) in [(no_key, 404), (key, 504)] {
        let api = Api::leader();
        api.log.faults.inject(Fault::ProposalLost, 1);
        assert_eq!(api.send("PUT", &path, headers, body).await.status, status, "{headers:?}");
        assert!(api.log.faults.is_empty());
        assert_eq!(api.send("PUT", &path, headers, body).await.status, 404, "the client repeats the request");
    }
}

#[tokio::test(start_paused = true)]
async fn a_write_that_is_lost_repeatedly_returns_unknown_outcome() {
    let api = Api::with_short_timeouts();
    api.log.faults.inject(Fault::ProposalLost, 10_000);
    let response = api.put("/v1/schedules/a/b", &minutely()).await;
    assert_eq!(response.problem(), (504, "unknown_outcome"));
    assert!(response.body["detail"].as_str().unwrap().contains("Idempotency-Key"), "{}", response.text);
}

#[tokio::test(start_paused = true)]
async fn a_lost_write_returns_unknown_outcome_if_the_node_is_busy_on_retry() {
    let api = Api::with_short_timeouts();
    api.log.faults.inject(Fault::Busy, 1);
    assert_eq!(api.put("/v1/schedules/a/b", &minutely()).await.problem(), (429, "rate_limited"));
    api.log.faults.inject(Fault::ProposalLost, 1);
    api.log.faults.inject(Fault::Busy, 10_000);
    assert_eq!(api.put("/v1/schedules/a/b", &minutely()).await.problem(), (504, "unknown_outcome"));
}

#[tokio::test(start_paused = true)]
async fn without_a_majority_the_missing_nodes_are_named() {
    let leader = Api::with_short_timeouts();
    let follower = Api::follower_of(&leader);
    follower.node.disconnect();
    for (method, path) in [("PUT", "/v1/schedules/a/b"), ("GET", "/v1/schedules/a/b"), ("GET", "/v1/ledger")]
    {
        let body = if method == "PUT" { minutely().to_string() } else { String::new() };
        let response = follower.send(method, path, &[], &body).await;
        assert_eq!(response.problem(), (503, "no_quorum"), "{method} {path}");
        assert_eq!(response.body["missing_nodes"], json!(["node 1 (node1:7701)", "node 3 (node3:7701)"]));
        assert_eq!(response.header("retry-after"), "1");
    }
    let stale = follower.get("/v1/schedules?consistency=stale").await;
    assert_eq!((stale.status.as_u16(), &stale.body), (200, &json!({"items": []})));
    assert_eq!(follower.get("/v1/cluster").await.status, 200, "the status works without a majority");
}

#[tokio::test]
async fn a_removed_node_rejects_reads_and_writes() {
    let api = Api::leader();
    api.remove();
    for response in
        [api.get("/v1/schedules?consistency=stale").await, api.put("/v1/schedules/a/b", &minutely()).await]
    {
        assert_eq!(response.problem(), (503, "not_ready"));
        assert!(
            response.body["detail"].as_str().unwrap().starts_with("this node was removed"),
            "{}",
            response.text
        );
    }
    assert_eq!(api.log.committed(), 0);
}

#[tokio::test]
async fn a_write_waits_for_the_next_leader() {
    let api = Api::leader();
    api.set_leads(false);
    let body = minutely();
    let (response, ()) = tokio::join!(api.put("/v1/schedules/a/b", &body), async {
        tokio::task::yield_now().await;
        api.set_leads(true);
    });
    assert_eq!(response.status, 201, "{}", response.text);
}

#[tokio::test]
async fn a_new_leader_does_not_wait_for_the_unresponsive_previous_leader() {
    let follower = Api::follower_of(&Api::leader());
    follower.silence_leader();
    let body = minutely();
    let (response, ()) = tokio::join!(follower.put("/v1/schedules/a/b", &body), async {
        tokio::task::yield_now().await;
        follower.set_leads(true);
    });
    assert_eq!(response.status, 201, "{}", response.text);
}

#[tokio::test(start_paused = true)]
async fn a_leader_without_a_majority_rejects_writes_before_the_commit() {
    let api = Api::with_short_timeouts();
    api.node.disconnect();
    let response = api.put("/v1/schedules/a/b", &minutely()).await;
    assert_eq!(response.problem(), (503, "no_quorum"));
    assert!(response.body["detail"].as_str().unwrap().contains("no majority answers"), "{}", response.text);
    assert_eq!(api.log.committed(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_forwarded_write_returns_unknown_outcome_if_the_leader_never_responds() {
    let follower = Api::follower_of(&Api::with_short_timeouts());
    follower.silence_leader();
    let response = follower.put("/v1/schedules/a/b", &minutely()).await;
    assert_eq!(response.problem(), (504, "unknown_outcome"));
}

#[tokio::test]
async fn the_cluster_api_reports_status_transfers_leadership_and_removes_nodes() {
    let api = Api::leader();
    let cluster = api.get("/v1/cluster").await.body;
    assert_eq!(
        (&cluster["name"], &cluster["leader"], &cluster["epoch"]),
        (&json!("test"), &json!(1), &json!(1))
    );
    assert_eq!(cluster["nodes"].as_array().unwrap().len(), 3);
    assert_eq!(cluster["clock"], "2026-12-01T00:00:00Z");
    assert_eq!(api.post("/v1/cluster/transfer", &json!({})).await.status, 202);
    assert_eq!(api.post("/v1/cluster/transfer", &json!({"to": 9})).await.problem(), (404, "not_found"));
    assert_eq!(api.send("DELETE", "/v1/cluster/nodes/2", &[], "").await.status, 204);
    assert_eq!(api.send("DELETE", "/v1/cluster/nodes/x", &[], "").await.problem(), (404, "not_found"));
}

#[tokio::test]
async fn a_retry_after_a_lost_response_finds_the_node_removed_and_the_leadership_transferred() {
    let api = Api::leader();
    let remove = async |node: &str, key| {
        let path = format!("/v1/cluster/nodes/{node}");
        api.send("DELETE", &path, &[("idempotency-key", key)], "").await.status.as_u16()
    };
    assert_eq!([remove("2", "a").await, remove("2", "a").await, remove("2", "b").await], [204, 204, 404]);
    assert_eq!([remove("9", "c").await, remove("9", "c").await], [404, 404]);

    let transfer = async |body, key| {
        let response = api.send("POST", "/v1/cluster/transfer", &[("idempotency-key", key)], body).await;
        (response.status.as_u16(), api.transfers())
    };
    for (body, key, new_key, count) in [("{}", "d", "e", 1), (r#"{"to": 1}"#, "f", "g", 3)] {
        assert_eq!(transfer(body, key).await, (202, count));
        api.log.elect(1);
        assert_eq!(transfer(body, key).await, (202, count), "it is transferred already");
        assert_eq!(transfer(body, new_key).await, (202, count + 1));
    }
}

#[tokio::test]
async fn a_clock_jump_blocks_writes_until_an_operator_accepts_it() {
    let api = Api::leader();
    let follower = Api::follower_of(&api);
    *api.log.max_jump.lock().unwrap() = Span::from_secs(7 * 86_400);
    api.log.pass(Span::from_secs(30 * 86_400));
    let refused = follower.put("/v1/schedules/a/b", &minutely()).await;
    assert_eq!(refused.problem(), (503, "not_ready"));
    let detail = refused.body["detail"].as_str().unwrap();
    for text in ["2026-12-31T00:00:00Z", "2026-12-01T00:00:00Z", "campanile cluster accept-clock"] {
        assert!(detail.contains(text), "{detail}");
    }

    let wall_clock = api.get("/v1/cluster").await.body["wall_clock"].clone();
    let accept =
        async |clock: &Value| follower.post("/v1/cluster/accept-clock", &json!({"clock": clock})).await;
    assert_eq!(accept(&Value::Null).await.problem(), (422, "invalid_schedule"));
    assert_eq!(
        accept(&json!("2026-12-30T23:00:00Z")).await.problem(),
        (409, "conflict"),
        "the time of an earlier clock jump"
    );
    for _ in 0..2 {
        let accepted = accept(&wall_clock).await;
        assert_eq!(
            (accepted.status.as_u16(), &accepted.body["clock"]),
            (200, &wall_clock),
            "{}",
            accepted.text
        );
    }
    assert_eq!(follower.put("/v1/schedules/a/b", &minutely()).await.status, 201);
}
