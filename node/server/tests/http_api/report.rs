//! Tests the report of a period against a count over the exported ledger.

use std::collections::BTreeMap;

use campanile_api::time::Rfc3339;
use campanile_core::model::attempt::AttemptResult;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_testkit::seed::Seed;
use serde_json::{Value, json};

use crate::fake_api::timers::column;
use crate::fake_api::{Api, merged, schedule};

const HOUR: u64 = 3_600;

fn time(value: &Value) -> Timestamp {
    serde_json::from_value::<Rfc3339>(value.clone()).unwrap().0
}

fn every(interval: &str) -> Value {
    merged(schedule(&json!([{"every": interval}])), &json!({"retry": {"max_attempts": 1}}))
}

/// Returns the runs of each uid by result. A skip is `intended` only if its reason says so.
fn count(rows: &[Value], from: Timestamp, to: Timestamp) -> BTreeMap<(String, &'static str), u64> {
    let mut counts = BTreeMap::new();
    for row in rows {
        let is_intended =
            ["paused_gap", "superseded", "frozen"].contains(&row["reason"].as_str().unwrap_or_default());
        let skip = if is_intended { "intended" } else { "lost" };
        let (at, runs, results) = match (row["type"].as_str().unwrap(), row["state"].as_str()) {
            ("fired", _) => (&row["scheduled_at"], 1, vec!["due"]),
            ("skipped", _) => (&row["to"], row["count"].as_u64().unwrap(), vec!["due", skip]),
            ("attempt_ended", Some("succeeded")) => (&row["scheduled_at"], 1, vec!["succeeded"]),
            ("attempt_ended", Some("cancelled")) => (&row["scheduled_at"], 1, vec!["cancelled"]),
            ("attempt_ended", Some("skipped")) => (&row["scheduled_at"], 1, vec![skip]),
            ("attempt_ended", Some(_)) => (&row["scheduled_at"], 1, vec!["failed"]),
            _ => continue,
        };
        for result in results.into_iter().filter(|_| (from..to).contains(&time(at))) {
            *counts.entry((row["uid"].as_str().unwrap().to_owned(), result)).or_default() += runs;
        }
    }
    counts
}

/// Returns the number of runs that were missed, and of those that were skipped on purpose.
async fn check(api: &Api, from: Timestamp, to: Timestamp, seed: &Seed) -> [u64; 2] {
    let response =
        api.get(&format!("/v1/stats/schedules?after={}&before={}", Rfc3339(from), Rfc3339(to))).await;
    let (report, rows) = (&response.body, api.all_items("/v1/ledger?limit=1000").await);
    for (period, expected) in
        [("runs", count(&rows, from, to)), ("previous", count(&rows, from - to.since(from), from))]
    {
        let due: u64 =
            expected.iter().filter(|((_, result), _)| *result == "due").map(|(_, runs)| runs).sum();
        assert_eq!(report[period]["due"], due, "{seed}: {}", response.text);
        for item in report["schedules"].as_array().unwrap() {
            let counted = |result| {
                expected.get(&(item["uid"].as_str().unwrap().to_owned(), result)).copied().unwrap_or(0)
            };
            let shown = |field: &str| item[period][field].as_u64().unwrap();
            let plain = ["due", "succeeded", "failed", "cancelled"];
            assert_eq!(plain.map(shown), plain.map(counted), "{seed}: {period} of {item}");
            assert_eq!(
                shown("missed") + shown("skipped"),
                counted("lost") + counted("intended"),
                "{seed}: {item}"
            );
            // A run that a freeze has held is merged like any other, and only the namespace `a` is ever frozen.
            let can_be_held = item["schedule"].as_str().unwrap().starts_with("a/");
            assert!(
                shown("missed") == counted("lost") || can_be_held && shown("missed") < counted("lost"),
                "{seed}: {item}"
            );
        }
    }
    let of_days: u64 =
        report["days"].as_array().unwrap().iter().map(|day| day["runs"]["due"].as_u64().unwrap()).sum();
    assert_eq!(report["runs"]["due"], of_days, "{seed}");
    ["missed", "skipped"].map(|field| report["runs"][field].as_u64().unwrap())
}

#[tokio::test]
async fn the_counts_equal_those_of_the_ledger_for_a_random_history() {
    let (seed, api) = (Seed::from_environment(), Api::with_scan_limit(10));
    let mut rng = seed.rng("history");
    let mut names = ["a/x-0", "a/y-0", "b/x-0", "b/y-0"].map(str::to_owned);
    let intervals = ["20m", "1h", "30m", "3h"];
    for (name, interval) in names.iter().zip(intervals) {
        assert_eq!(api.put(&format!("/v1/schedules/{name}"), &every(interval)).await.status, 201);
    }
    let start = time(&api.get("/v1/overview").await.body["at"]);
    let (mut now, mut seen) = (start, [0; 2]);
    for step in 1..=150 {
        let job = rng.below(4) as usize;
        let path = format!("/v1/schedules/{}", names[job]);
        match rng.below(12) {
            0 => _ = api.post(&format!("{path}/pause"), &json!({})).await,
            1..=3 => _ = api.post(&format!("{path}/resume"), &json!({})).await,
            4 => _ = api.post(&format!("{path}/trigger"), &json!({})).await,
            5 => {
                let until = Rfc3339(now + Span::from_secs(HOUR + rng.below(3 * HOUR)));
                let freeze = json!({"namespace": "a", "until": until, "catch_up": rng.percent(50)});
                let response = api.put(&format!("/v1/freezes/f{step}"), &freeze).await;
                assert!(response.status.is_success(), "{}", response.text);
            }
            6 => {
                let (old, new) = (names[job].clone(), format!("{}{step}", &names[job][..4]));
                let renamed = json!({"namespace": &new[..1], "name": &new[2..], "formerly": [&old[2..]]});
                let set = json!({"schedules": [merged(every(intervals[job]), &renamed)]});
                let response = api.post("/v1/apply", &set).await;
                assert!(response.status.is_success(), "{}", response.text);
                names[job] = new;
            }
            _ => {}
        }
        let passed = Span::from_secs(1 + rng.below(2 * HOUR));
        api.advance(passed);
        now = now + passed;
        if rng.percent(70) {
            api.log.work(if rng.percent(80) { AttemptResult::Succeeded } else { AttemptResult::Failed });
        }
        // The node counts in the background, and forgets the days that are two weeks old by then.
        if step % 7 == 0 {
            let (service, later) = (&api.app.service, now + Span::from_secs(step * 2 * HOUR));
            let next = service.history_store().refresh_totals(&service.cluster_handle().state(), later);
            assert!(next.unwrap().is_continue());
        }
        // Later periods continue the totals of earlier ones, or reach further back.
        if step % 15 == 0 {
            let from = start + Span::from_millis(rng.below(now.since(start).as_millis()));
            let to = from + Span::from_secs(1 + rng.below(72 * HOUR));
            let found = check(&api, from, to, &seed).await;
            seen = [seen[0] + found[0], seen[1] + found[1]];
        }
    }
    let all = check(&api, start, now.next_millis(), &seed).await;
    assert!(seen[0] + all[0] > 0 && seen[1] + all[1] > 0, "{seed}: the history has no merge, or no pause");
    assert_eq!(
        api.get("/v1/stats/schedules").await.body["schedules"].as_array().unwrap().len(),
        4,
        "a rename keeps the row"
    );
}

#[tokio::test]
async fn failures_come_first_and_then_what_has_become_slower() {
    let api = Api::leader();
    for name in ["a/calm", "a/slower", "b/fails"] {
        let definition = merged(every("1h"), &json!({"labels": {"job": &name[2..]}}));
        api.put(&format!("/v1/schedules/{name}"), &definition).await;
    }
    let uids = column(api.get("/v1/schedules").await.body["items"].as_array().unwrap(), "uid");
    api.advance(Span::from_secs(HOUR));
    for hour in 1..=6 {
        let attempts = api.log.begin();
        let of = |job: usize| {
            attempts.iter().filter(|it| uids[job] == it.firing.uid.to_string()).copied().collect::<Vec<_>>()
        };
        api.log.settle(&of(0), AttemptResult::Succeeded);
        api.log.settle(&of(2), if hour == 5 { AttemptResult::Failed } else { AttemptResult::Succeeded });
        let seconds = if hour > 3 { 2 * hour } else { hour };
        api.advance(Span::from_secs(seconds));
        api.log.settle_after(&of(1), AttemptResult::Succeeded, Span::from_secs(seconds));
        api.advance(Span::from_secs(HOUR - seconds));
    }
    let path = "/v1/stats/schedules?after=2026-12-01T03:30:00Z&before=2026-12-01T06:30:00Z";
    let report = api.get(path).await.body;
    let schedules = report["schedules"].as_array().unwrap();
    assert_eq!(column(schedules, "schedule"), json!(["b/fails", "a/slower", "a/calm"]), "{report}");
    let durations =
        |period: &str| json!([schedules[1][period]["median_ms"], schedules[1][period]["longest_ms"]]);
    assert_eq!([durations("runs"), durations("previous")], [json!([10_000, 12_000]), json!([2_000, 3_000])]);
    for (filter, due) in [("namespace=a", 6), ("label=job=calm", 3), ("namespace=b&label=job=calm", 0)] {
        assert_eq!(api.get(&format!("{path}&{filter}")).await.body["runs"]["due"], due, "{filter}");
    }

    api.log.checkpoint_and_truncate();
    let report = api.get(path).await.body;
    assert!(report["history_from"].is_string() && report["runs"]["due"] == 0, "{report}");
}

#[tokio::test]
async fn a_weekly_report_needs_a_channel_so_that_it_turns_off_no_inherited_one() {
    let api = Api::leader();
    let refused = api.put("/v1/recipients/a", &json!({"weekly_report": true})).await;
    assert_eq!(refused.error_pointers(), json!(["/weekly_report"]), "{}", refused.text);
    let stored =
        api.put("/v1/recipients/a", &json!({"weekly_report": true, "webhook": "https://example.com"})).await;
    assert_eq!(stored.body["weekly_report"], true, "{}", stored.text);
}
