//! Explanations for scheduled times that ran.

use super::*;

#[tokio::test]
async fn a_scheduled_run_names_its_leader_and_lateness() {
    let api = with(json!({})).await;
    run(&api, Span::from_millis(60_004));
    let explanation = explain(
        &api,
        "a/b",
        &minute(1),
        "fired",
        &[
            "a/b ran for 2026-12-01T00:01:00Z and succeeded (status 200).",
            "It was scheduled: node 1 (term 1) decided it 4ms after it was due.",
            "Revision 1 was in force, since 2026-12-01T00:00:00Z by anonymous: Every minute of elapsed time.",
        ],
    )
    .await;
    let hops = explanation["latency"].as_array().unwrap();
    let steps: Vec<_> =
        hops.iter().map(|hop| (hop["to"].as_str().unwrap(), hop["ms"].as_u64().unwrap())).collect();
    assert_eq!(steps, [("decided", 4), ("attempt_started", 0), ("sent", 0), ("attempt_ended", 0)]);
    assert_eq!(
        (&explanation["scheduled_at"], &explanation["watermark"]),
        (&json!(true), &json!("2026-12-01T00:00:00Z"))
    );
    assert_eq!(
        (&explanation["state"]["state"], &explanation["definition"]["revision"]),
        (&json!("active"), &json!(1))
    );
    assert_eq!(explanation["nearest"]["after"], minute(2));
    assert_eq!(explanation["outage"], Value::Null);
}

#[tokio::test]
async fn retries_and_their_delays_are_reported() {
    let api = with(json!({"retry": {"max_attempts": 2, "initial": "10s", "max": "10s"}})).await;
    pass(&api, Span::from_secs(60));
    api.log.work(AttemptResult::Retry { not_before: None });
    api.log.pass(Span::from_secs(10));
    api.log.work(AttemptResult::Succeeded);
    let sentences = [
        "a/b ran for 2026-12-01T00:01:00Z and succeeded at attempt 2 (status 200).",
        "10s passed until attempt 2 started: the wait before attempt 2 after status 500.",
    ];
    explain(&api, "a/b", &minute(1), "fired", &sentences).await;
    pass(&api, Span::from_secs(50));
    api.log.work(AttemptResult::Refused);
    explain(
        &api,
        "a/b",
        &minute(2),
        "fired",
        &["a/b ran for 2026-12-01T00:02:00Z and failed after 1 attempt: HTTP status 500: no database."],
    )
    .await;
}

#[tokio::test]
async fn a_firing_in_progress_is_reported_with_its_current_state() {
    let api = with(json!({})).await;
    pass(&api, Span::from_secs(60));
    let due = "a/b was due at 2026-12-01T00:01:00Z and has not started: no node has sent it yet.";
    explain(&api, "a/b", &minute(1), "fired", &[due]).await;
    let items = api.log.begin();
    let running =
        "a/b is running for 2026-12-01T00:01:00Z: node 1 started attempt 1 at 2026-12-01T00:01:00Z.";
    explain(&api, "a/b", &minute(1), "fired", &[running]).await;
    api.log.settle(&items, AttemptResult::Retry { not_before: Some(api.log.now() + Span::from_secs(90)) });
    let waits = [
        "a/b has not succeeded for 2026-12-01T00:01:00Z yet: attempt 1 ended with HTTP status 500: no database, and attempt 2 starts at",
    ];
    explain(&api, "a/b", &minute(1), "fired", &waits).await;
}

#[tokio::test]
async fn a_firing_in_a_queue_reports_why_it_has_not_started() {
    let api =
        with(json!({"target": {"queue": {"name": "x"}}, "deadline": "5m", "overlap": "queue_all"})).await;
    pass(&api, Span::from_secs(60));
    let due = "a/b was due at 2026-12-01T00:01:00Z and has not started: ";
    let explain_waiting = async |why: &str| {
        explain(&api, "a/b", &minute(1), "fired", &[due, why, "It was scheduled: node 1 (term 1) decided it"])
            .await
    };
    explain_waiting("no worker has asked for work from queue \"x\".").await;
    api.post("/v1/queues/x/pause", &json!({})).await;
    explain_waiting("queue \"x\" is paused.").await;
    api.post("/v1/queues/x/resume", &json!({})).await;
    let lease =
        api.post("/v1/queues/x/lease", &json!({"worker": "w1", "ttl": "5m"})).await.body[0]["lease"].clone();
    explain(&api, "a/b", &minute(1), "fired", &["a/b is running for", ": worker w1 started attempt 1 at"])
        .await;
    pass(&api, Span::from_secs(60));
    let held = ["a/b was due at 2026-12-01T00:02:00Z and has not started: it waits for frg_", " to settle."];
    explain(&api, "a/b", &minute(2), "fired", &held).await;
    let path = format!("/v1/leases/{}/settle", lease.as_str().unwrap());
    let settled = api.post(&path, &json!({"outcome": "failed", "error": "exit code 1"})).await;
    assert_eq!(settled.status, 200, "{}", settled.text);
    let failed = ["a/b ran for 2026-12-01T00:01:00Z and failed after 1 attempt: exit code 1."];
    explain(&api, "a/b", &minute(1), "fired", &failed).await;
    pass(&api, Span::from_secs(300));
    let never = ["a/b was due at 2026-12-01T00:02:00Z and never started: no attempt started in time."];
    explain(&api, "a/b", &minute(2), "fired", &never).await;
}

#[tokio::test]
async fn a_firing_for_an_unresponsive_host_names_the_host() {
    let api = with(json!({"target": {"webhook": {"url": "https://down.example:443/run"}}})).await;
    pass(&api, Span::from_secs(60));
    let suspended = [
        "a/b was due at 2026-12-01T00:01:00Z and has not started: this node sends nothing to down.example:443 until \
         2026-12-01T00:00:08Z, after 12 requests without an answer.",
    ];
    explain(&api, "a/b", &minute(1), "fired", &suspended).await;
}

#[tokio::test]
async fn a_firing_delayed_by_an_outage_names_the_outage() {
    let api = with(json!({})).await;
    api.log.pass(Span::from_secs(50));
    change_leader(&api, Span::from_secs(20));
    run(&api, Span::ZERO);
    let explanation = explain(
        &api,
        "a/b",
        &minute(1),
        "fired",
        &[
            "It was scheduled: node 2 (term 2) decided it 10s after it was due.",
            "10s passed until it was decided: there was no working leader from 2026-12-01T00:00:50Z to 2026-12-01T00:01:10Z.",
        ],
    )
    .await;
    let id = explanation["outage"]["id"].as_str().unwrap();
    assert_eq!(api.get(&format!("/v1/outages/{id}")).await.body["from"], "2026-12-01T00:00:50Z");
    pass(&api, Span::from_secs(50 + 45));
    explain(
        &api,
        "a/b",
        &minute(2),
        "fired",
        &["It was missed and caught up: node 2 (term 2) decided it 45s after"],
    )
    .await;
}

#[tokio::test]
async fn triggers_and_reruns_are_named_as_the_reason_for_a_run() {
    let api = with(json!({})).await;
    run(&api, Span::from_secs(60));
    api.log.pass(Span::from_millis(10_500));
    post(&api, "trigger", json!({})).await;
    explain(
        &api,
        "a/b",
        "2026-12-01T00:01:10.500Z",
        "fired",
        &[
            "a/b was due at 2026-12-01T00:01:10.500Z and has not started: no node has sent it yet.",
            "A user triggered it: node 1 (term 1) decided it.",
        ],
    )
    .await;
    let sentences = [
        "that is not one of its scheduled times",
        "In the same minute, at 2026-12-01T00:01:10.500Z, it ran for another reason",
    ];
    explain(&api, "a/b", "2026-12-01T00:01:10Z", "not_scheduled", &sentences).await;
    let first = explain(&api, "a/b", &minute(1), "fired", &[]).await;
    let id = first["firings"][0]["id"].as_str().unwrap();
    assert_eq!(api.post(&format!("/v1/firings/{id}/rerun"), &json!({})).await.status, 202);
    let explanation = explain(
        &api,
        "a/b",
        &minute(1),
        "fired",
        &["It was run again 1 time; the last of them (frg_", ") is queued."],
    )
    .await;
    assert_eq!(explanation["firings"].as_array().unwrap().len(), 2);
}

#[tokio::test]
async fn a_firing_delayed_by_the_overlap_policy_names_the_other_firing() {
    let api = with(json!({"overlap": "queue_all", "specs": [{"every": "20s"}]})).await;
    pass(&api, Span::from_secs(20));
    let first = api.log.begin();
    pass(&api, Span::from_secs(20));
    assert!(api.log.begin().is_empty(), "the second waits");
    explain(&api, "a/b", "2026-12-01T00:00:40Z", "fired", &["has not started: it waits for frg_"]).await;
    api.log.pass(Span::from_secs(5));
    api.log.settle(&first, AttemptResult::Succeeded);
    api.log.work(AttemptResult::Succeeded);
    let held = format!(
        "5s passed until its first attempt started: it waited for {}, which settled at 2026-12-01T00:00:45Z (overlap queue_all).",
        first[0].firing
    );
    explain(&api, "a/b", "2026-12-01T00:00:40Z", "fired", &[&held]).await;
}

#[tokio::test]
async fn a_firing_delayed_by_jitter_names_the_jitter() {
    let api = with(json!({"jitter": "20s"})).await;
    pass(&api, Span::from_secs(60));
    api.log.pass(Span::from_secs(20));
    api.log.work(AttemptResult::Succeeded);
    explain(
        &api,
        "a/b",
        &minute(1),
        "fired",
        &["20s passed until its first attempt started: its dispatch is spread (jitter 20s)."],
    )
    .await;
}
