//! Tests the output of attempts: upload by workers, and reading it from any node.

use campanile_api::time::Rfc3339;
use campanile_core::model::attempt::AttemptResult;
use campanile_core::primitives::time::{Span, Timestamp};
use serde_json::json;

use crate::fake_api::output::{Leased, first_lease, lease};
use crate::fake_api::{Api, Response, minutely};

/// Returns a cluster with a leased firing of a queue.
async fn leased() -> (Api, Leased) {
    let api = Api::leader();
    let lease = first_lease(&api).await;
    (api, lease)
}

/// Returns the offset, the next offset, the length and whether it is complete.
fn range(response: &Response) -> [&str; 4] {
    ["offset", "next", "total", "complete"].map(|name| response.header(&format!("campanile-output-{name}")))
}

#[tokio::test]
async fn output_is_read_from_any_node_while_the_job_runs() {
    let (leader, lease) = leased().await;
    let follower = Api::follower_of(&leader);
    assert_eq!(lease.write(&leader, "offset=0", "one\n").await.body, json!({"next": 4}));
    assert_eq!(lease.write(&leader, "offset=4", "two\n").await.body, json!({"next": 8}));
    assert_eq!(lease.write(&leader, "offset=0", "one\n").await.body, json!({"next": 8}), "a repeated part");
    for api in [&leader, &follower] {
        let read = lease.read(api, "").await;
        assert_eq!((read.status.as_u16(), read.text.as_str()), (200, "one\ntwo\n"));
        assert_eq!(read.header("content-type"), "text/plain; charset=utf-8");
        assert_eq!(read.header("campanile-output-attempt"), "1");
        assert_eq!(range(&read), ["0", "8", "8", "false"]);
    }
    let (more, ()) = tokio::join!(lease.read(&follower, "?from=8&wait=30s"), async {
        lease.write(&leader, "offset=8", "three\n").await;
    });
    assert_eq!((more.text.as_str(), range(&more)), ("three\n", ["8", "14", "14", "false"]));

    lease.settle(&leader, json!({"outcome": "succeeded", "output": "three\n"})).await;
    let end = lease.read(&follower, "?from=14&wait=30s").await;
    assert_eq!((end.text.as_str(), range(&end)), ("", ["14", "14", "14", "true"]));
}

#[tokio::test]
async fn the_first_and_the_last_64_kib_of_5_mb_are_shown_with_the_gap() {
    let (api, lease) = leased().await;
    let lines: String = (0..400_000).map(|line| format!("line {line:>6}\n")).collect();
    for (index, part) in lines.as_bytes().chunks(256 * 1024).enumerate() {
        let text = std::str::from_utf8(part).unwrap();
        let written = lease.write(&api, &format!("offset={}", index * 256 * 1024), text).await;
        assert_eq!(written.status, 200, "{}", written.text);
    }
    let read = lease.read(&api, "").await;
    let (start, rest) = read.text.split_once("\n[4,668,928 bytes left out]\n").unwrap();
    assert_eq!((start, rest), (&lines[..65_536], &lines[lines.len() - 65_536..]));
    let part = lease.read(&api, "?from=70000").await;
    assert_eq!(range(&part), ["4734464", "4800000", "4800000", "false"]);
}

#[tokio::test]
async fn a_worker_that_changes_nodes_sends_its_output_again() {
    let (leader, lease) = leased().await;
    let follower = Api::follower_of(&leader);
    lease.write(&leader, "offset=0", "one\ntwo\n").await;
    assert_eq!(lease.write(&follower, "offset=8", "three\n").await.body, json!({"next": 0}));
    lease.write(&follower, "offset=0", "one\n").await;
    assert_eq!(lease.write(&follower, "offset=8&skip=true", "three\n").await.body, json!({"next": 14}));
    // The leader cannot ask the follower.
    assert_eq!(lease.read(&leader, "").await.text, "one\ntwo\n");
    assert_eq!(lease.read(&follower, "").await.text, "one\n[4 bytes left out]\nthree\n");
}

#[tokio::test]
async fn a_stopped_worker_can_send_its_output_until_it_reports() {
    let (api, lease) = leased().await;
    let cancelled = api.post(&format!("/v1/firings/{}/cancel", lease.firing), &json!({})).await;
    assert_eq!(cancelled.status, 200, "{}", cancelled.text);
    assert_eq!(range(&lease.read(&api, "").await)[3], "false", "its output can still come");
    assert_eq!(lease.write(&api, "offset=0", "half\n").await.status, 200);
    lease.settle(&api, json!({"outcome": "cancelled", "output": "half\n"})).await;
    let late = lease.write(&api, "offset=5", "more\n").await;
    assert_eq!(late.problem(), (409, "lease_lost"));
    let read = lease.read(&api, "").await;
    assert_eq!((read.text.as_str(), range(&read)[3]), ("half\n", "true"));
}

#[tokio::test]
async fn a_reported_output_is_shown_without_an_upload() {
    let (api, lease) = leased().await;
    lease.settle(&api, json!({"outcome": "retry", "output": "short\n"})).await;
    assert_eq!(lease.read(&api, "").await.text, "short\n");
    api.log.pass(Span::from_secs(5));
    let second = self::lease(&api).await;
    let long = "a line\n".repeat(1_000);
    second.settle(&api, json!({"outcome": "succeeded", "output": long})).await;
    assert_eq!(second.read(&api, "").await.text, long);
    assert_eq!(second.read(&api, "?attempt=1").await.text, "short\n");
    let details = api.get(&format!("/v1/firings/{}", second.firing)).await.body;
    assert!(details["attempts"][1]["output"].as_str().unwrap().len() <= 2 * 1024);
}

#[tokio::test]
async fn the_last_lines_remain_after_the_output_was_deleted() {
    let (api, lease) = leased().await;
    let long = "a line\n".repeat(1_000);
    lease.write(&api, "offset=0", &long).await;
    let last = "[6,993 bytes left out]\na line\n";
    lease.settle(&api, json!({"outcome": "succeeded", "output": last})).await;
    api.remove_outputs();
    let read = lease.read(&api, "").await;
    assert_eq!((read.text.as_str(), range(&read)), (last, ["0", "7000", "7000", "true"]));
    assert_eq!(
        read.header("campanile-output-note"),
        "the output may be on node 2 or node 3, which does not respond; try again when it is up"
    );
}

#[tokio::test]
async fn missing_outputs_have_clear_errors() {
    let (api, lease) = leased().await;
    let unknown = api.get(&format!("/v1/firings/frg_{}/output", "0".repeat(32))).await;
    assert_eq!(unknown.problem(), (404, "not_found"));
    let attempt = lease.read(&api, "?attempt=2").await;
    assert_eq!(attempt.problem(), (404, "not_found"));
    assert_eq!(attempt.body["detail"], format!("{} has no attempt 2", lease.firing));
    assert_eq!(lease.read(&api, "?wait=1s").await.problem(), (400, "bad_request"));
    assert_eq!(lease.write(&api, "", "x").await.problem(), (400, "bad_request"));
    let large = lease.write(&api, "offset=0", &"x".repeat(256 * 1024 + 1)).await;
    assert_eq!(large.problem(), (413, "payload_too_large"));

    let quiet = lease.settle(&api, json!({"outcome": "succeeded"})).await;
    assert_eq!(quiet.status, 200, "{}", quiet.text);
    let read = lease.read(&api, "").await;
    assert_eq!((read.text.as_str(), range(&read)), ("", ["0", "0", "0", "true"]), "it wrote nothing");

    // This worker dies, and nodes that may have its output do not respond.
    api.next_minute();
    let dead = self::lease(&api).await;
    assert_eq!(dead.read(&api, "").await.status, 200);
    api.advance(Span::from_secs(120));
    api.log.pass(Span::from_secs(31));
    let read = dead.read(&api, "?attempt=1").await;
    assert_eq!(read.problem(), (404, "not_found"));
    assert_eq!(read.body["missing_nodes"], json!(["node 2", "node 3"]));
}

#[tokio::test]
async fn the_response_of_a_webhook_is_its_output() {
    let api = Api::leader();
    api.put("/v1/schedules/a/b", &minutely()).await;
    api.next_minute();
    let queued = api.get("/v1/firings").await.body["items"][0]["id"].as_str().unwrap().to_owned();
    let path = format!("/v1/firings/{queued}/output");
    let early = api.get(&path).await;
    assert_eq!(early.problem(), (404, "not_found"));
    assert!(early.text.contains("no attempt has started; it is queued"), "{}", early.text);
    api.log.work(AttemptResult::Succeeded);
    let read = api.get(&path).await;
    assert_eq!((read.text.as_str(), range(&read)[3]), ("done", "true"));
}

#[tokio::test]
async fn a_reported_duration_is_stored_and_limited_to_the_time_of_the_attempt() {
    for (reported, stored) in [("0ms", 0), ("3002ms", 3_002), ("1h", 5_000)] {
        let api = Api::leader();
        let lease = first_lease(&api).await;
        api.advance(Span::from_secs(5));
        lease.settle(&api, json!({"outcome": "succeeded", "duration": reported})).await;
        let firing = api.get(&format!("/v1/firings/{}", lease.firing)).await.body;
        assert_eq!(firing["attempts"][0]["duration_ms"], stored, "{firing}");
    }
}

#[tokio::test]
async fn a_reported_start_is_stored_and_limited_to_the_time_of_the_attempt() {
    for (reported, stored) in [(0, 1), (3, 3), (3600, 6)] {
        let api = Api::leader();
        let lease = first_lease(&api).await;
        let before_lease = api.log.now().as_millis() - 1_000;
        let at = |seconds: i64| json!(Rfc3339(Timestamp::from_millis(before_lease + seconds * 1_000)));
        api.advance(Span::from_secs(5));
        lease.settle(&api, json!({"outcome": "succeeded", "started_at": at(reported)})).await;
        let firing = api.get(&format!("/v1/firings/{}", lease.firing)).await.body;
        assert_eq!(firing["attempts"][0]["sent_at"], at(stored), "{firing}");
    }
}
