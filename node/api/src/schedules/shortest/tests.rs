//! Tests the shortest form with random definitions and edits.
#![allow(clippy::unwrap_used)]

use campanile_core::model::definition::{Definition, ScheduleName};
use proptest::prelude::*;
use proptest::sample::{select, subsequence};
use serde_json::{Value, json};

use super::shorten;
use crate::definition::ScheduleDefinition;
use crate::merge_patch::merge;
use crate::parse_definition;
use crate::payload::JsonBody;

/// What a user can write, as patches. None states a value that is a default of any definition, because nothing can tell such
/// a field from one that was left out.
const TIMES: &[&str] = &[
    r#"{"specs": []}"#,
    r#"{"specs": [{"cron": "*/5 * * * *"}]}"#,
    r#"{"specs": [{"cron": "0 3 * * *", "time_zone": "Europe/Berlin", "dst_gap": "skip"}]}"#,
    r#"{"specs": [{"every": "2m"}]}"#,
    r#"{"specs": [{"every": "7d", "anchor": "2030-01-01T09:00:00Z"}, {"at": "2031-01-01T00:00:00Z"}]}"#,
    r#"{"specs": [{"at": "2031-01-01T00:00:00Z"}]}"#,
    r#"{"specs": [{"fixed_delay": "1m"}]}"#,
];
const TARGETS: &[&str] = &[
    r#"{"command": {"run": "true"}}"#,
    r#"{"command": {"run": "true", "shell": false, "env": {"queue": "default", "EMPTY": ""}, "deliver": "every_worker"}}"#,
    r#"{"queue": {"name": "app", "handler": "send"}}"#,
    r#"{"webhook": {"url": "http://receiver"}}"#,
    r#"{"webhook": {"secret_url": "hook", "timeout": "45s", "method": "GET"}}"#,
    r#"{"backup": {"to": "/backups"}}"#,
    r#"{"ping": {"grace": "1m"}}"#,
];
const FIELDS: &[&str] = &[
    r#"{"labels": {"paused": ""}, "description": "text"}"#,
    r#"{"payload": {"retry": null, "jitter": "0s"}}"#,
    r#"{"start_at": "2029-01-01T09:30:00Z"}"#,
    r#"{"exclude": [{"cron": "* 9-16 * * *"}, {"dates": ["2030-12-25"]}]}"#,
    r#"{"overlap": "skip"}"#,
    r#"{"overlap": "queue_all"}"#,
    r#"{"max_firings": 3}"#,
    r#"{"catch_up": {"mode": "none"}}"#,
    r#"{"catch_up": {"mode": "all", "window": "2h"}}"#,
    r#"{"catch_up": {"mode": "latest", "window": "2h"}}"#,
    r#"{"retry": {"max_attempts": 3}}"#,
    r#"{"retry": {"initial": "5s", "jitter": false}}"#,
    r#"{"on_failure": {"webhook": {"url": "http://pager"}}, "on_success": {"schedule": "a/next"}}"#,
    r#"{"notify": {}}"#,
    r#"{"notify": {"email": ["ops@example.com"]}}"#,
];
/// These can equal a default, so an edit need not keep them.
const OTHER_FIELDS: &[&str] = &[
    r#"{"preset": "cron"}"#,
    r#"{"delivery": "at_most_once"}"#,
    r#"{"delivery": "at_least_once"}"#,
    r#"{"retry": {"max_attempts": 20}}"#,
    r#"{"retry": {"max_attempts": 1, "until_next": false, "auto": true}}"#,
    r#"{"retry_on": [1, 75]}"#,
    r#"{"retry_on": "any"}"#,
    r#"{"overlap": "allow"}"#,
    r#"{"catch_up": {"mode": "all"}}"#,
    r#"{"catch_up": {"window": "1m", "in_queue": false}}"#,
    r#"{"automatic_backfill": true}"#,
    r#"{"exclude": [{"cron": "* 9-16 * * *", "time_zone": "UTC"}]}"#,
];

fn name() -> ScheduleName {
    ScheduleName::parse("a/job").unwrap()
}

fn resolve(fields: &Value) -> Option<Definition> {
    parse_definition::read(&JsonBody::from_value(fields.clone()), &name()).ok()
}

fn shortest(definition: &Definition) -> Value {
    let mut response = json!(ScheduleDefinition::from(definition));
    shorten(&mut response, &name());
    response
}

/// Returns a definition with another target, or with the fields of a patch.
fn edited(mut fields: Value, edit: &str) -> Value {
    let parsed: Value = serde_json::from_str(edit).unwrap();
    match parsed.get("payload") {
        _ if TARGETS.contains(&edit) => fields["target"] = parsed,
        Some(payload) => fields["payload"] = payload.clone(),
        None => fields = merge(fields, &parsed),
    }
    fields
}

fn written(fields: Vec<&'static str>) -> impl Strategy<Value = Value> {
    let parts = (select(TIMES), select(TARGETS), subsequence(fields, 0..5));
    parts
        .prop_map(|(times, target, fields)| [times, target].into_iter().chain(fields).fold(json!({}), edited))
}

fn pointers(value: &Value, at: &str) -> Vec<String> {
    let inside = |(key, value): (String, &Value)| {
        [vec![format!("{at}/{key}")], pointers(value, &format!("{at}/{key}"))].concat()
    };
    match value {
        Value::Object(fields) => {
            fields.iter().map(|(key, value)| (key.clone(), value)).flat_map(inside).collect()
        }
        Value::Array(items) => {
            items.iter().enumerate().flat_map(|(n, item)| pointers(item, &format!("{at}/{n}"))).collect()
        }
        _ => Vec::new(),
    }
}

proptest! {
    #[test]
    fn the_shortest_form_means_the_same_and_needs_each_of_its_fields(fields in written([FIELDS, OTHER_FIELDS].concat())) {
        let Some(stored) = resolve(&fields) else { return Ok(()) };
        let short = shortest(&stored);
        prop_assert_eq!(resolve(&short), Some(stored.clone()), "{}", short);
        for pointer in pointers(&short, "").iter().filter(|it| !it.starts_with("/payload/") && *it != "/catch_up/mode") {
            let mut shorter = short.clone();
            shorter.pointer_mut(pointer).unwrap().take();
            prop_assert_ne!(resolve(&shorter), Some(stored.clone()), "{} does not need {}", short, pointer);
        }
    }

    #[test]
    fn editing_equals_creating(fields in written(FIELDS.to_vec()), edit in select([TIMES, TARGETS, FIELDS, OTHER_FIELDS].concat())) {
        let Some(stored) = resolve(&fields) else { return Ok(()) };
        let short = shortest(&stored);
        prop_assert_eq!(resolve(&edited(short.clone(), edit)), resolve(&edited(fields, edit)), "{}", short);
    }
}

#[test]
fn a_plain_job_has_only_its_times_and_its_target() {
    for target in TARGETS {
        let fields = [TIMES[1], target].into_iter().fold(json!({}), edited);
        assert_eq!(shortest(&resolve(&fields).unwrap()), fields);
    }
}

#[test]
fn a_function_that_starts_at_most_once_keeps_its_preset() {
    let fields = json!({"specs": [], "target": {"queue": {"name": "app"}}, "preset": "cron"});
    assert_eq!(shortest(&resolve(&fields).unwrap()), fields);
}
