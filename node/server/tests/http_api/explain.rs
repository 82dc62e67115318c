//! Tests `GET /v1/explain`. Each situation is created through the API, and the explanation must contain certain
//! sentences.

use campanile_core::model::attempt::AttemptResult;
use campanile_core::primitives::time::Span;
use serde_json::{Value, json};

use crate::fake_api::{Api, merged, minutely, minutely_with, schedule, unmerged};

/// Returns a leader with the minutely schedule `a/b`.
async fn with(change: Value) -> Api {
    let api = Api::leader();
    put(&api, "a/b", &minutely_with(&change)).await;
    api
}

async fn put(api: &Api, name: &str, body: &Value) {
    let response = api.put(&format!("/v1/schedules/{name}"), body).await;
    assert!(response.status.is_success(), "{}", response.text);
}

async fn post(api: &Api, path: &str, body: Value) -> Value {
    let response = api.post(&format!("/v1/schedules/a/b/{path}"), &body).await;
    assert!(response.status.is_success(), "{}", response.text);
    response.body
}

/// Lets time pass, decides what is due, and completes it.
fn run(api: &Api, span: Span) {
    api.advance(span);
    api.log.work(AttemptResult::Succeeded);
}

/// Returns the explanation. It must have this verdict and contain these sentences in this order.
async fn explain(api: &Api, name: &str, at: &str, verdict: &str, sentences: &[&str]) -> Value {
    let response = api.get(&format!("/v1/explain/{name}?at={at}")).await;
    assert_eq!(response.status, 200, "{at}: {}", response.text);
    let text = response.body["text"].as_str().unwrap();
    assert_eq!(response.body["verdict"], verdict, "{at}: {text}");
    let mut rest = text;
    for sentence in sentences {
        let Some(offset) = rest.find(sentence) else { panic!("{at}: {sentence:?} is not in {text:?}") };
        rest = &rest[offset + sentence.len()..];
    }
    response.body
}

/// Returns `2026-12-01T00:MM:SSZ`.
fn minute(minutes: u32) -> String {
    format!("2026-12-01T{:02}:{:02}:00Z", minutes / 60, minutes % 60)
}

fn daily(time: &str, more: &Value) -> Value {
    let spec = merged(json!({"cron": time, "time_zone": "Europe/Berlin"}), more);
    schedule(&json!([spec]))
}

// Scheduled times that ran.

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
            "Revision 1 was in force, since 2026-12-01T00:00:00Z by anonymous: Every minute.",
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
    api.next_minute();
    api.log.work(AttemptResult::Retry { not_before: None });
    api.log.pass(Span::from_secs(10));
    api.log.work(AttemptResult::Succeeded);
    let sentences = [
        "a/b ran for 2026-12-01T00:01:00Z and succeeded at attempt 2 (status 200).",
        "10s passed until attempt 2 started: the wait before attempt 2 after status 500.",
    ];
    explain(&api, "a/b", &minute(1), "fired", &sentences).await;
    api.advance(Span::from_secs(50));
    api.log.work(AttemptResult::Failed);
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
    let api = with(json!({"retry": {"until_next": false}})).await;
    api.next_minute();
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
    api.next_minute();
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
    api.next_minute();
    let held = ["a/b was due at 2026-12-01T00:02:00Z and has not started: it waits for frg_", " to settle."];
    explain(&api, "a/b", &minute(2), "fired", &held).await;
    let path = format!("/v1/leases/{}/settle", lease.as_str().unwrap());
    let settled = api.post(&path, &json!({"outcome": "failed", "error": "exit code 1"})).await;
    assert_eq!(settled.status, 200, "{}", settled.text);
    let failed = ["a/b ran for 2026-12-01T00:01:00Z and failed after 1 attempt: exit code 1."];
    explain(&api, "a/b", &minute(1), "fired", &failed).await;
    api.advance(Span::from_secs(300));
    let never = ["a/b was due at 2026-12-01T00:02:00Z and never started: no attempt started in time."];
    explain(&api, "a/b", &minute(2), "fired", &never).await;
}

#[tokio::test]
async fn a_firing_for_an_unresponsive_host_names_the_host() {
    let api = with(json!({"target": {"webhook": {"url": "https://down.example:443/run"}}})).await;
    api.next_minute();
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
    api.change_leader(2, Span::from_secs(20));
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
    api.advance(Span::from_secs(50 + 45));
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
        &["It was run again 1 time; the last of them (frg_", ") is waiting."],
    )
    .await;
    assert_eq!(explanation["firings"].as_array().unwrap().len(), 2);
}

#[tokio::test]
async fn a_firing_delayed_by_the_overlap_policy_names_the_other_firing() {
    let api = with(json!({"overlap": "queue_all", "specs": [{"every": "20s"}]})).await;
    api.advance(Span::from_secs(20));
    let first = api.log.begin();
    api.advance(Span::from_secs(20));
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
    api.next_minute();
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

// Scheduled times that were skipped.

#[tokio::test]
async fn a_time_skipped_as_too_late_names_the_catch_up_window_and_the_outage() {
    let api = with(unmerged(json!({}))).await;
    api.log.pass(Span::from_secs(30));
    api.change_leader(2, Span::from_secs(3570));
    api.advance(Span::ZERO);
    let explanation = explain(
        &api,
        "a/b",
        &minute(7),
        "skipped",
        &[
            "a/b did not run at 2026-12-01T00:07:00Z: it was skipped.",
            "It was decided 53m late, because there was no working leader from 2026-12-01T00:00:30Z to 2026-12-01T01:00:00Z, \
             and the catch-up window is 1m.",
            "Node 2 (term 2) decided that at 2026-12-01T01:00:00Z, in entry ",
            ", with 58 scheduled times from 2026-12-01T00:01:00Z to 2026-12-01T00:58:00Z.",
            "Revision 1 was in force",
        ],
    )
    .await;
    assert_eq!(
        (&explanation["skipped"]["count"], &explanation["skipped"]["lateness_ms"]),
        (&json!(58), &json!(3_180_000))
    );
    assert_eq!(explanation["scheduled_at"], true);
    let between = explain(
        &api,
        "a/b",
        "2026-12-01T00:07:30Z",
        "not_scheduled",
        &["that is not one of its scheduled times"],
    )
    .await;
    assert_eq!(between["skipped"], Value::Null);
}

#[tokio::test]
async fn the_catch_up_modes_are_named() {
    let api = with(json!({"catch_up": {"mode": "none"}})).await;
    api.advance(Span::from_secs(150));
    explain(
        &api,
        "a/b",
        &minute(1),
        "skipped",
        &["1m30s late, and catch_up mode none skips every missed time."],
    )
    .await;

    let api = with(json!({"catch_up": {"mode": "latest", "window": "1h"}})).await;
    api.advance(Span::from_secs(195));
    let latest = [
        "late, and with catch_up mode latest only the newest missed time runs: 2026-12-01T00:03:00Z did, as frg_",
    ];
    explain(&api, "a/b", &minute(1), "skipped", &latest).await;

    let api =
        with(json!({"specs": [{"every": "1s"}], "catch_up": {"mode": "all", "window": "unlimited"}})).await;
    api.advance(Span::from_secs(3600));
    let limit = ["it was skipped.", "with more missed times than the limit for catch-up: the newest run"];
    explain(&api, "a/b", &minute(5), "skipped", &limit).await;
}

#[tokio::test]
async fn a_time_skipped_by_overlap_names_the_running_firing() {
    let api = with(json!({"overlap": "skip"})).await;
    api.next_minute();
    let first = api.log.begin();
    api.next_minute();
    let other = format!(
        "When it was due, its firing for 2026-12-01T00:01:00Z ({}) was still running: overlap is skip.",
        first[0].firing
    );
    let explanation = explain(&api, "a/b", &minute(2), "skipped", &["it was skipped.", &other]).await;
    assert_eq!(explanation["skipped"]["firing"], first[0].firing.to_string());
}

#[tokio::test]
async fn a_time_skipped_by_a_full_backlog_names_the_host_and_the_limit() {
    let api = with(unmerged(json!({"queue_limit": 2}))).await;
    (0..3).for_each(|_| api.next_minute());
    let backlog = [
        "it was skipped.",
        "When it was due, 2 firings of this schedule already waited to be sent to jobs.internal, the last of them for \
         2026-12-01T00:02:00Z (frg_",
        "); queue_limit allows no more.",
    ];
    explain(&api, "a/b", &minute(3), "skipped", &backlog).await;
}

#[tokio::test]
async fn a_time_decided_late_and_skipped_by_overlap_names_both_reasons() {
    let api = with(json!({"overlap": "skip", "catch_up": {"mode": "all", "window": "1h"}})).await;
    api.log.pass(Span::from_secs(30));
    api.change_leader(2, Span::from_secs(150));
    api.advance(Span::ZERO);
    let by_then = [
        "skipped. It was decided 1m late, because there was no working leader from 2026-12-01T00:00:30Z to \
         2026-12-01T00:03:00Z, and by then its firing for 2026-12-01T00:01:00Z (",
        ") was still waiting (no node has sent it yet): overlap is skip.",
    ];
    explain(&api, "a/b", &minute(2), "skipped", &by_then).await;
}

#[tokio::test]
async fn a_time_skipped_by_a_pause_or_a_watermark_names_the_user() {
    let api = with(json!({})).await;
    run(&api, Span::from_secs(60));
    api.log.pass(Span::from_secs(30));
    post(&api, "pause", json!({"note": "the bank is closed"})).await;
    api.log.pass(Span::from_secs(180));
    post(&api, "resume", json!({})).await;
    let sentences = [
        "it was skipped.",
        "It had been paused by anonymous at 2026-12-01T00:01:30Z, with the note \"the bank is closed\"; the pause ended at \
         2026-12-01T00:04:30Z without catch-up.",
        "with 3 scheduled times from 2026-12-01T00:02:00Z to 2026-12-01T00:04:00Z",
    ];
    let explanation = explain(&api, "a/b", &minute(3), "skipped", &sentences).await;
    assert_eq!(
        (&explanation["state"]["state"], &explanation["watermark"]),
        (&json!("paused"), &json!(minute(1)))
    );

    post(&api, "watermark", json!({"to": "2026-12-01T00:10:00Z"})).await;
    let ahead = ["it was skipped.", "The watermark was moved forward to 2026-12-01T00:10:00Z by anonymous."];
    explain(&api, "a/b", &minute(9), "skipped", &ahead).await;
}

#[tokio::test(start_paused = true)]
async fn a_skipped_time_that_a_backfill_ran_later_reports_both() {
    let api = with(json!({})).await;
    api.advance(Span::from_secs(3600));
    let leader = api.lead_backfills();
    let body = json!({"schedule": "a/b", "after": "2026-12-01T00:04:30Z", "until": "2026-12-01T00:05:00Z"});
    let created = api.post("/v1/backfills", &body).await;
    assert!(created.status.is_success(), "{}", created.text);
    let path = format!("/v1/explain/a/b?at={}", minute(5));
    api.until(&path, |body| body["verdict"] == "fired").await;
    drop(leader);
    let sentences =
        ["It belongs to backfill bkf_", "Before that it had been skipped at 2026-12-01T01:00:00Z."];
    explain(&api, "a/b", &minute(5), "fired", &sentences).await;
}

// Scheduled times that were not decided because of the state of the schedule.

#[tokio::test]
async fn a_paused_time_names_the_user_the_note_and_the_end_of_the_pause() {
    let api = with(json!({})).await;
    api.log.pass(Span::from_secs(30));
    post(&api, "pause", json!({"note": "stock-taking", "until": "2026-12-01T01:00:00Z"})).await;
    api.log.pass(Span::from_secs(300));
    let explanation = explain(
        &api,
        "a/b",
        &minute(3),
        "paused",
        &[
            "a/b did not run at 2026-12-01T00:03:00Z: it was paused by anonymous at 2026-12-01T00:00:30Z, with the note \
             \"stock-taking\".",
            "The pause is set to end at 2026-12-01T01:00:00Z.",
            "Its specs include that time, but a paused schedule does not run.",
        ],
    )
    .await;
    assert_eq!(
        (&explanation["state"]["by"], &explanation["state"]["note"]),
        (&json!("anonymous"), &json!("stock-taking"))
    );
    explain(
        &api,
        "a/b",
        &minute(30),
        "paused",
        &["a/b will not run at 2026-12-01T00:30:00Z: it has been paused by anonymous"],
    )
    .await;
    explain(
        &api,
        "a/b",
        &minute(90),
        "planned",
        &["a/b will run at", "the pause ends at 2026-12-01T01:00:00Z."],
    )
    .await;
    let both = [
        "that is not one of its scheduled times",
        "Also, it was paused by anonymous at 2026-12-01T00:00:30Z.",
    ];
    explain(&api, "a/b", "2026-12-01T00:03:30Z", "not_scheduled", &both).await;
}

#[tokio::test]
async fn schedules_with_the_same_name_are_explained_separately() {
    let api = Api::leader();
    api.log.pass(Span::from_secs(120));
    put(&api, "a/b", &minutely()).await;
    run(&api, Span::from_secs(60));
    let created = [
        "a/b did not run at 2026-12-01T00:01:00Z: it did not exist yet. It was created by anonymous at 2026-12-01T00:02:00Z",
    ];
    let explanation = explain(&api, "a/b", &minute(1), "not_created", &created).await;
    assert_eq!(explanation["uid"], Value::Null);
    explain(&api, "a/b", &minute(2), "not_created", &["It was created by anonymous at 2026-12-01T00:02:00Z"])
        .await;
    api.log.pass(Span::from_secs(30));
    api.send("DELETE", "/v1/schedules/a/b", &[], "").await;
    api.log.pass(Span::from_secs(120));
    let deleted =
        ["a/b did not run at 2026-12-01T00:05:00Z: it was deleted by anonymous at 2026-12-01T00:03:30Z."];
    explain(&api, "a/b", &minute(5), "deleted", &deleted).await;
    let first =
        explain(&api, "a/b", &minute(3), "fired", &["a/b ran for 2026-12-01T00:03:00Z and succeeded"]).await;

    put(&api, "a/b", &schedule(&json!([{"cron": "*/2 * * * *"}]))).await;
    run(&api, Span::from_secs(60));
    let second =
        explain(&api, "a/b", &minute(6), "fired", &["Revision 1 was in force, since 2026-12-01T00:05:30Z"])
            .await;
    assert_ne!(first["uid"], second["uid"]);
    explain(&api, "a/b", &minute(3), "fired", &["Every minute."]).await;
    explain(&api, "a/b", &minute(5), "deleted", &["it was deleted by anonymous"]).await;
    let never = api.get("/v1/explain/a/other?at=2026-12-01T00:01:00Z").await;
    assert_eq!(never.problem(), (404, "not_found"));
}

#[tokio::test]
async fn an_explanation_uses_the_revision_that_was_current_at_that_time() {
    let api = with(json!({})).await;
    run(&api, Span::from_secs(60));
    api.log.pass(Span::from_secs(30));
    put(&api, "a/b", &schedule(&json!([{"cron": "0 3 * * *"}]))).await;
    run(&api, Span::from_secs(120));
    let explanation = explain(&api, "a/b", &minute(1), "fired", &["Revision 1 was in force"]).await;
    assert_eq!(explanation["definition"]["revision"], 1);
    let later = [
        "that is not one of its scheduled times",
        "Revision 2 was in force, since 2026-12-01T00:01:30Z by anonymous: At 03:00",
    ];
    explain(&api, "a/b", &minute(2), "not_scheduled", &later).await;
}

#[tokio::test]
async fn a_finished_schedule_names_max_firings_as_the_reason() {
    let api = with(json!({"max_firings": 2, "catch_up": {"window": "unlimited"}})).await;
    api.advance(Span::from_secs(205));
    let used = "it was finished at 2026-12-01T00:03:25Z, because it had run 2 times (max_firings).";
    explain(&api, "a/b", &minute(3), "finished", &["a/b did not run at 2026-12-01T00:03:00Z", used]).await;
    explain(&api, "a/b", &minute(5), "finished", &["a/b will not run at 2026-12-01T00:05:00Z", used]).await;
}

#[tokio::test]
async fn a_time_that_is_due_but_undecided_is_reported_as_undecided() {
    let api = with(json!({})).await;
    api.log.pass(Span::from_secs(61));
    let due = [
        "a/b was due at 2026-12-01T00:01:00Z, but is not decided yet.",
        "Everything up to 2026-12-01T00:00:00Z is decided",
    ];
    explain(&api, "a/b", &minute(1), "undecided", &due).await;
    let planned = ["a/b will run at 2026-12-01T00:05:00Z, if nothing changes", "Revision 1 is in force"];
    explain(&api, "a/b", &minute(5), "planned", &planned).await;
    api.node.disconnect();
    let path = format!("/v1/explain/a/b?consistency=stale&at={}", minute(1));
    let explanation = api.get(&path).await;
    assert!(explanation.text.contains("There is no leader now"), "{}", explanation.text);
}

#[tokio::test]
async fn a_time_before_the_retained_ledger_is_reported_as_forgotten() {
    let api = with(json!({})).await;
    run(&api, Span::from_secs(60));
    api.log.checkpoint_and_truncate();
    run(&api, Span::from_secs(60));
    let forgotten =
        ["It is no longer known whether a/b ran at 2026-12-01T00:01:00Z: the ledger only reaches back to"];
    explain(&api, "a/b", &minute(1), "forgotten", &forgotten).await;
    explain(&api, "a/b", &minute(2), "fired", &["a/b ran for"]).await;
}

#[tokio::test]
async fn an_explanation_without_a_time_is_about_now() {
    let api = with(json!({})).await;
    run(&api, Span::from_secs(60));
    let response = api.get("/v1/explain/a/b").await;
    assert_eq!(
        (&response.body["verdict"], &response.body["at"]),
        (&json!("fired"), &json!(minute(1))),
        "{}",
        response.text
    );
    assert_eq!(api.get("/v1/explain/a/b?at=yesterday").await.problem(), (400, "bad_request"));
}

// Times that are not in the schedule.

#[tokio::test]
async fn a_time_that_is_not_scheduled_returns_the_nearest_scheduled_times() {
    let api = with(json!({})).await;
    run(&api, Span::from_secs(60));
    api.log.pass(Span::from_secs(30));
    let explanation = explain(
        &api,
        "a/b",
        "2026-12-01T00:01:07Z",
        "not_scheduled",
        &[
            "a/b did not run at 2026-12-01T00:01:07Z: that is not one of its scheduled times (2026-12-01T00:01:07+00:00 in UTC).",
            "The nearest scheduled times are 2026-12-01T00:01:00Z before it and 2026-12-01T00:02:00Z after it.",
            "There is a scheduled time in the same minute: ask about 2026-12-01T00:01:00Z.",
        ],
    )
    .await;
    assert_eq!(
        (&explanation["scheduled_at"], &explanation["nearest"]["same_minute"]),
        (&json!(false), &json!(minute(1)))
    );
}

#[tokio::test]
async fn the_first_time_of_the_minute_is_suggested_only_if_it_is_nearest() {
    let api = with(json!({"specs": [{"every": "10s"}]})).await;
    api.advance(Span::from_secs(120));
    for (at, is_offered) in [("2026-12-01T00:01:41Z", false), ("2026-12-01T00:01:07Z", true)] {
        let explanation =
            explain(&api, "a/b", at, "not_scheduled", &["The nearest scheduled times are"]).await;
        assert_eq!(
            explanation["text"].as_str().unwrap().contains("in the same minute: ask about"),
            is_offered,
            "{explanation:#}"
        );
    }
}

#[tokio::test]
async fn exclusions_and_windows_are_named() {
    let api = Api::leader();
    let mut body = minutely();
    body["exclude"] = json!([{"cron": "5 * * * *"}, {"dates": ["2026-12-02"]}]);
    (body["start_at"], body["end_at"]) = (json!("2026-12-01T00:03:00Z"), json!("2026-12-05T00:00:00Z"));
    put(&api, "a/b", &body).await;
    for (at, index) in [("2026-12-01T00:05:00Z", 0), ("2026-12-02T07:00:00Z", 1)] {
        let out = format!("its specs include that time, but the exclusion at /exclude/{index} removes it (");
        let explanation = explain(&api, "a/b", at, "excluded", &[&out]).await;
        assert_eq!(explanation["excluded_by"]["pointer"], format!("/exclude/{index}"));
    }
    let begins =
        ["its specs include that time, but its window starts only at 2026-12-01T00:03:00Z (start_at)."];
    explain(&api, "a/b", &minute(2), "outside_window", &begins).await;
    let ended = ["but its window ended at 2026-12-05T00:00:00Z (end_at).", "Its last scheduled time is"];
    explain(&api, "a/b", "2026-12-05T00:01:00Z", "outside_window", &ended).await;
}

#[tokio::test]
async fn times_moved_or_removed_by_daylight_saving_are_explained() {
    let api = Api::leader();
    put(&api, "a/moved", &daily("30 2 * * *", &json!({}))).await;
    put(&api, "a/skips", &daily("30 2 * * *", &json!({"dst_gap": "skip"}))).await;
    put(&api, "a/second", &daily("30 2 * * *", &json!({"dst_overlap": "second"}))).await;
    // In Berlin, 02:00 to 03:00 does not exist on 2027-03-28, and exists twice on 2027-10-31.
    let forward =
        "The clocks of Europe/Berlin went forward around then, and the scheduled wall time did not exist:";
    let moved = format!("{forward} it was due at 2027-03-28T01:00:00Z, the first time after the gap.");
    explain(&api, "a/moved", "2027-03-28T01:30:00Z", "not_scheduled", &[&moved]).await;
    let explanation = explain(
        &api,
        "a/moved",
        "2027-03-28T01:00:00Z",
        "planned",
        &[
            "a/moved will run at 2027-03-28T01:00:00Z, if nothing changes",
            "The clocks of Europe/Berlin went forward then",
        ],
    )
    .await;
    assert_eq!(explanation["note"], "moved_from_gap");
    let left_out = format!("{forward} with dst_gap \"skip\" it is left out.");
    explain(&api, "a/skips", "2027-03-28T01:00:00Z", "not_scheduled", &[&left_out]).await;
    let twice = "The clocks of Europe/Berlin went back around then, and that wall time came twice:";
    let second = format!("{twice} this is the second one, and the specs use the first.");
    explain(&api, "a/moved", "2027-10-31T01:30:00Z", "not_scheduled", &[&second]).await;
    let first = format!("{twice} this is the first one, and the specs use the second.");
    explain(&api, "a/second", "2027-10-31T00:30:00Z", "not_scheduled", &[&first]).await;
    explain(&api, "a/moved", "2027-10-31T00:30:00Z", "planned", &["this is the first one."]).await;
}

#[tokio::test]
async fn a_webhook_says_that_it_waits_for_its_queue() {
    let api =
        with(json!({"target": {"webhook": {"url": "https://jobs.example/", "queue": "partner"}}})).await;
    assert!(api.get("/v1/schedules/a/b").await.text.contains("queue partner has no limits"));
    api.put("/v1/queues/partner", &json!({"rate": {"count": 1, "per": "1h"}})).await;
    for _ in 0..2 {
        api.next_minute();
        api.log.work(AttemptResult::Succeeded);
    }
    let waits = r#"the rate of queue \"partner\" allows the next one at"#;
    for path in [format!("/v1/explain/a/b?at={}", minute(2)), "/v1/schedules/a/b/firings".to_owned()] {
        let response = api.get(&path).await;
        assert!(response.text.contains(waits), "{}", response.text);
    }
    assert_eq!(api.get("/v1/queues/partner").await.body["depth"], 1);
    assert_eq!(api.post("/v1/queues/partner/lease", &json!({"worker": "w"})).await.body, json!([]));
}
