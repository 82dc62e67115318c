//! Tests that the command line's output for schedules can be applied again without a change.
//!
//! The test has a value for each field. It skips fields that this version rejects, so a new field is tested as soon as
//! it is supported.

use std::collections::BTreeSet;

use campanile_cli::ExitStatus;
use serde_json::{Value, json};

use super::Served;
use crate::fake_api::minutely;

/// Fields that responses add, or that are part of the path.
const OTHER_FIELDS: [&str; 8] =
    ["uid", "revision", "created_at", "updated_at", "updated_by", "status", "namespace", "name"];

/// Values for every field that differ from the default. Each is stored on its own.
fn values() -> Vec<(&'static str, Value)> {
    let webhook = |more: Value| {
        let mut webhook = json!({"url": "https://h/x?a=b#c"});
        webhook.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        json!({ "webhook": webhook })
    };
    let special_characters = "on: \"no\" # ~ 'x' & *y !z %a @b `c` {d} [e] | > ?";
    let mut values = vec![
        ("display_name", json!(special_characters)),
        ("description", json!(" two\nlines: - a\n  b\n\n")),
        ("description", json!("\n")),
        ("labels", json!({"yes": "no", "null": "~", "1": "0x1f", "a/b": "2026-12-01", "e": ""})),
        ("specs", json!([{"cron": "*/5 * * * *", "time_zone": "Europe/Berlin"}, {"cron": "@daily"}])),
        (
            "specs",
            json!([{"cron": "0 0 13 * 5", "day_match": "all", "dst_gap": "skip", "dst_overlap": "both"}]),
        ),
        (
            "specs",
            json!([{"every": "90s", "anchor": "2026-01-01T00:00:00.001Z"}, {"at": "2027-01-01T00:00:00Z"}]),
        ),
        (
            "specs",
            json!([{"rrule": "FREQ=MONTHLY;BYDAY=-1FR", "start": "2026-01-30T09:00:00", "time_zone": "Europe/Berlin"}]),
        ),
        ("exclude", json!([{"cron": "* * 25 12 *", "time_zone": "Europe/Berlin"}])),
        ("exclude", json!([{"dates": ["2026-12-25"], "time_zone": "Europe/Berlin"}])),
        ("exclude", json!([{"calendar": "holidays-de"}])),
        ("concurrency_key", json!("tenant: 7")),
        ("start_at", json!("2026-12-02T00:00:00.123Z")),
        ("end_at", json!("2027-12-02T00:00:00Z")),
        ("max_firings", json!(i64::MAX)),
        ("after_completion", json!("delete")),
        ("jitter", json!("5s")),
        ("jitter", json!("auto")),
        (
            "target",
            webhook(json!({"method": "GET", "timeout": "1h", "headers": {"x-a": "1e3", "x-b": ": #"}})),
        ),
        ("target", json!({"queue": {"name": "batch", "priority": 3, "concurrency_key": "k"}})),
        ("target", json!({"queue": {"name": "batch", "handler": "1e3"}})),
        ("queue_limit", json!(5)),
        ("paused", json!(true)),
        ("catch_up", json!({"mode": "latest", "window": "unlimited"})),
        ("catch_up", json!({"mode": "none", "window": "1h30m"})),
        ("delivery", json!("at_most_once")),
        ("deadline", json!("15m")),
        ("retry", json!({"max_attempts": 3, "initial": "2m", "max": "3m", "factor": 7, "until_next": true})),
        ("pause_after_failures", json!(4)),
        ("on_failure", json!({"trigger": "a/b"})),
        ("on_success", json!({"trigger": "a/b"})),
    ];
    let overlaps = ["skip", "queue_one", "queue_all", "replace", "terminate"];
    values.extend(overlaps.map(|overlap| ("overlap", json!(overlap))));
    let payloads = [
        json!({"on": "no", "n": 1.5, "e": "", "l": [[], {}, null, true, -0.25], "k: #": {"~": "a\nb\n", "\u{7}": "\t"}}),
        // The user's order of keys is part of the definition.
        json!({"z": 1, "a": {"y": [], "b": 2.25}}),
        json!(u64::MAX),
        json!(i64::MIN),
        json!("text\n"),
        json!("null"),
        json!(false),
        json!([]),
    ];
    values.extend(payloads.map(|payload| ("payload", payload)));
    values
}

#[tokio::test]
async fn printed_schedules_can_be_put_again_without_changes() {
    let served = Served::start().await;
    // One value of `exclude` refers to this calendar.
    assert_eq!(served.api.put("/v1/calendars/holidays-de", &json!({})).await.status, 201);
    let mut accepted = BTreeSet::new();
    for (index, (field, value)) in values().into_iter().enumerate() {
        let mut body = minutely();
        body[field] = value;
        let response = served.api.put(&format!("/v1/schedules/a/s{index}"), &body).await;
        match response.status.as_u16() {
            201 => accepted.insert(field),
            status => {
                assert_eq!(status, 422, "{field}: {}", response.text);
                continue;
            }
        };
    }
    for field in ["description", "labels", "specs", "target", "payload", "catch_up", "retry", "overlap"] {
        assert!(accepted.contains(field), "no value of {field} was accepted");
    }
    let before = served.all().await;
    let known: BTreeSet<&str> = values().iter().map(|(field, _)| *field).chain(OTHER_FIELDS).collect();
    for field in before[0].as_object().unwrap().keys() {
        assert!(
            known.contains(field.as_str()),
            "add values for {field} to `values`, so that this test covers its export"
        );
    }

    let exported = served.cli(&["schedule", "export"], "").await.out;
    let differs = served.cli(&["schedule", "diff", "-f", "-"], &exported).await;
    assert_eq!((differs.exit, differs.out.as_str()), (ExitStatus::Done, ""), "{exported}");

    let names: Vec<String> =
        before.iter().map(|schedule| format!("a/{}", schedule["name"].as_str().unwrap())).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    for format in ["yaml", "json", "jsonl"] {
        for command in [&["schedule", "ls"][..], &[&["schedule", "get"], names.as_slice()].concat()] {
            let printed = served.cli(&[command, &["-o", format]].concat(), "").await;
            assert_eq!(printed.exit, ExitStatus::Done, "{}", printed.err);
            let applied = served.cli(&["schedule", "apply", "-f", "-"], &printed.out).await;
            assert_eq!(applied.exit, ExitStatus::Done, "{format} {}: {}", command[1], applied.err);
            let same = format!("{} unchanged\n", before.len());
            assert!(
                applied.out.is_empty() && applied.err.ends_with(&same),
                "{format} {}: {}",
                command[1],
                applied.out
            );
            let differs = served.cli(&["schedule", "diff", "-f", "-"], &printed.out).await;
            assert_eq!(
                (differs.exit, differs.out.as_str()),
                (ExitStatus::Done, ""),
                "{format} {}",
                command[1]
            );
            assert_eq!(served.all().await, before, "{format} {}", command[1]);
        }
    }
}
