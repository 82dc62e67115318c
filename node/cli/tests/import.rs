//! Tests the import from other schedulers, field by field and with golden files.

mod crontab;
mod dkron;
mod golden;
mod invalid_input;
mod k8s;
mod machine;
mod meanings;
mod paused;
mod systemd;

use campanile_cli::importers::CommandTarget;
use campanile_cli::importers::{Import, ImportOptions};
use campanile_core::recurrence::cron::parse_timestamp;
use serde_json::{Value, json};

use crate::cli_support::{Node, complete, json_response};

/// Starts a node without schedules, which responds to an apply with `applied`.
fn empty_node(applied: Value) -> Node {
    Node::start(move |request| {
        json_response(
            200,
            if request.method == "GET" {
                json!({"items": []})
            } else {
                complete("ApplyResponse", applied.clone())
            },
        )
    })
}

/// Returns the schedules that were applied last.
fn applied(node: &Node) -> Value {
    node.requests().last().unwrap().body["schedules"].clone()
}

/// Returns options for a webhook that runs the jobs.
fn settings() -> ImportOptions {
    ImportOptions {
        namespace: None,
        target: CommandTarget::Webhook("http://run".into()),
        time_zone: None,
        labels: [].into(),
        now: parse_timestamp("2026-12-01T00:00:00Z").unwrap(),
    }
}

/// Returns options for workers that run the jobs.
fn for_workers() -> ImportOptions {
    ImportOptions { target: CommandTarget::Queue("q".into()), ..settings() }
}

/// Returns the value at a JSON pointer of the first schedule, and all notes as `line severity detail`.
fn value_and_notes(import: &Import, pointer: &str) -> (Value, Vec<String>) {
    let draft = import.schedules.first().map(|found| found.draft.to_json());
    let value = draft.and_then(|draft| draft.pointer(pointer).cloned()).unwrap_or_default();
    let notes = import.diagnostics.iter();
    (value, notes.map(|note| format!("{} {:?} {}", note.line, note.severity, note.detail)).collect())
}

/// Checks a table. Each row has fields of a job, a JSON pointer, the expected value, and a word of a note.
fn check_table(table: &[(&str, &str, Value, &str)], read: impl Fn(&str) -> Import) {
    for (fields, pointer, expected, word) in table {
        let (value, notes) = value_and_notes(&read(fields), pointer);
        assert_eq!(&value, expected, "{fields}: {notes:#?}");
        let reported = notes.iter().any(|note| note.contains(word));
        assert!(reported || word.is_empty(), "{fields}: no {word:?} in {notes:#?}");
    }
}
