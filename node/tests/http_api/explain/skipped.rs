//! Explanations for scheduled times that were skipped.

use super::*;

#[tokio::test]
async fn a_time_skipped_as_too_late_names_the_catch_up_window_and_the_outage() {
    let api = with(json!({})).await;
    api.log.pass(Span::from_secs(30));
    change_leader(&api, Span::from_secs(3570));
    pass(&api, Span::ZERO);
    let explanation = explain(
        &api,
        "a/b",
        &minute(7),
        "skipped",
        &[
            "a/b did not run at 2026-12-01T00:07:00Z: it was skipped (too_late).",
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
    pass(&api, Span::from_secs(150));
    explain(
        &api,
        "a/b",
        &minute(1),
        "skipped",
        &["1m30s late, and catch_up mode none skips every missed time."],
    )
    .await;

    let api = with(json!({"catch_up": {"mode": "latest", "window": "1h"}})).await;
    pass(&api, Span::from_secs(195));
    let latest = [
        "late, and with catch_up mode latest only the newest missed time runs: 2026-12-01T00:02:00Z did, as frg_",
    ];
    explain(&api, "a/b", &minute(1), "skipped", &latest).await;

    let api =
        with(json!({"specs": [{"every": "1s"}], "catch_up": {"mode": "all", "window": "unlimited"}})).await;
    pass(&api, Span::from_secs(3600));
    let limit = ["skipped (limit)", "with more missed times than the limit for catch-up: the newest run"];
    explain(&api, "a/b", &minute(5), "skipped", &limit).await;
}

#[tokio::test]
async fn a_time_skipped_by_overlap_names_the_running_firing() {
    let api = with(json!({"overlap": "skip"})).await;
    pass(&api, Span::from_secs(60));
    let first = api.log.begin();
    pass(&api, Span::from_secs(60));
    let other = format!(
        "When it was due, its firing for 2026-12-01T00:01:00Z ({}) was still running: overlap is skip.",
        first[0].firing
    );
    let explanation = explain(&api, "a/b", &minute(2), "skipped", &["skipped (overlap)", &other]).await;
    assert_eq!(explanation["skipped"]["firing"], first[0].firing.to_string());
}

#[tokio::test]
async fn a_time_skipped_by_a_full_backlog_names_the_host_and_the_limit() {
    let api = with(json!({"queue_limit": 2})).await;
    (0..3).for_each(|_| pass(&api, Span::from_secs(60)));
    let backlog = [
        "skipped (backlog)",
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
    change_leader(&api, Span::from_secs(150));
    pass(&api, Span::ZERO);
    let by_then = [
        "skipped (overlap). It was decided 1m late, because there was no working leader from 2026-12-01T00:00:30Z to \
         2026-12-01T00:03:00Z, and by then its firing for 2026-12-01T00:01:00Z (",
        ") was still running: overlap is skip.",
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
        "skipped (paused_gap)",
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
    let ahead =
        ["skipped (superseded)", "The watermark was moved forward to 2026-12-01T00:10:00Z by anonymous."];
    explain(&api, "a/b", &minute(9), "skipped", &ahead).await;
}

#[tokio::test]
async fn a_skipped_time_that_a_backfill_ran_later_reports_both() {
    let api = with(json!({})).await;
    pass(&api, Span::from_secs(3600));
    let leader = api.lead_backfills();
    let body = json!({"schedule": "a/b", "after": "2026-12-01T00:04:30Z", "until": "2026-12-01T00:05:00Z"});
    let created = api.post("/v1/backfills", &body).await;
    assert!(created.status.is_success(), "{}", created.text);
    let path = format!("/v1/explain/a/b?at={}", minute(5));
    api.until(&path, |body| body["verdict"] == "fired").await;
    drop(leader);
    let sentences = [
        "It belongs to backfill bkf_",
        "Before that it had been skipped (too_late) at 2026-12-01T01:00:00Z.",
    ];
    explain(&api, "a/b", &minute(5), "fired", &sentences).await;
}
