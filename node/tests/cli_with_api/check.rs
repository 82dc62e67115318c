//! Tests `schedule check`, which needs no node.

use campanile_cli::ExitStatus;
use serde_json::{Value, json};

use crate::cli_support::cli_reading;

const FILE: &str = "\
name: first
specs: [{cron: '0 3 * * *'}]
timout: 5s
target: {webhook: {url: 'htp://x'}}
---
name: a b
---
- {name: one, specs: [], on_success: {schedule: two}, target: {command: {run: x}}}
- {name: two, specs: [], on_success: {schedule: one}, target: {command: {run: x}}}
- {name: one, specs: [], target: {command: {run: x}}}
---
kind: queue
name: db
max_in_flight: none
---
name: uneven
specs:
  - cron: '*/7 * * * *'
target: {command: {run: x}}
";

#[test]
fn every_error_and_warning_has_its_line() {
    let checked = cli_reading(&["schedule", "check", "-", "-o", "json"], FILE);
    let report: Value = serde_json::from_str(&checked.out).unwrap();
    let lines =
        |list: &str| Value::from_iter(report[list].as_array().unwrap().iter().map(|it| it["line"].clone()));
    assert_eq!(
        (lines("errors"), lines("warnings")),
        (json!([3, 4, 6, 8, 10, 14]), json!([18])),
        "{report:#}"
    );
    assert_eq!((checked.exit, &report["complete"]), (ExitStatus::Failed, &json!(true)));
    let table = cli_reading(&["schedule", "check", "-"], FILE).out;
    assert!(
        table.contains("standard input:3: error: /timout: unknown field") && table.contains("cycle"),
        "{table}"
    );
}

#[test]
fn a_valid_file_lists_its_times_and_what_is_left_to_a_cluster() {
    let file = r#"{"kind": "calendar", "name": "own", "dates": ["2099-01-01"]}
{"name": "a", "specs": [{"at": "2001-01-01T00:00:00Z"}, {"cron": "0 0 1 1 *"}], "start_at": "2098-06-01T00:00:00Z", "exclude": [{"calendar": "own"}, {"calendar": "other"}], "on_failure": {"schedule": "b"}, "target": {"command": {"run": "x", "env": {"K": {"secret": "key"}}}}}"#;
    let checked = cli_reading(&["schedule", "check", "-f", "-", "--next", "1", "-o", "json"], file);
    let report: Value = serde_json::from_str(&checked.out).unwrap();
    let left = json!({
        "calendars": ["other"], "secrets": ["key"], "queues": ["default"], "schedules": ["default/b"], "past_times": ["default/a"],
    });
    assert_eq!((checked.exit, &report["needs_cluster"]), (ExitStatus::Done, &left), "{report:#}");
    assert_eq!(report["next"]["default/a"][0]["scheduled_at"], "2100-01-01T00:00:00Z");
}

#[tokio::test]
async fn the_other_commands_that_read_files_refuse_the_same() {
    let twice = "{name: a, specs: [], target: {command: {run: x}}}\n---\n".repeat(2);
    let served = super::Served::start().await;
    for command in [&["agenda"][..], &["schedule", "put"]] {
        let refused = served.cli(&[command, &["-f", "-"]].concat(), &twice).await;
        assert!(
            refused.exit == ExitStatus::Failed && refused.err.contains("in the set twice"),
            "{}",
            refused.err
        );
    }
}

#[test]
fn no_schedule_file_of_a_directory_is_left_out_for_its_ending() {
    let folder = tempfile::tempdir().unwrap();
    let check = || cli_reading(&["schedule", "check", folder.path().to_str().unwrap()], "");
    std::fs::write(folder.path().join("a.YAML"), "{name: a, specs: [], target: {command: {run: x}}}")
        .unwrap();
    std::fs::write(folder.path().join("notes.txt"), "no schedule").unwrap();
    assert_eq!(check().exit, ExitStatus::Done);
    std::fs::write(folder.path().join("b.yaml.txt"), "").unwrap();
    assert!(check().err.contains("remove `.txt`"));
}
