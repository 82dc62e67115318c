//! Tests the defaults against the table of combinations in the manual.
#![allow(clippy::unwrap_used)]

use campanile_core::model::definition::ScheduleName;
use serde_json::{Value, json};

use crate::definition::ScheduleDefinition;
use crate::merge_patch::merge;
use crate::payload::JsonBody;
use crate::{edit, parse_definition};

fn name() -> ScheduleName {
    ScheduleName::parse("job").unwrap()
}

/// Returns the response for a definition.
fn stored(definition: &Value) -> Value {
    let read = parse_definition::read(&JsonBody::from_value(definition.clone()), &name());
    json!(ScheduleDefinition::from(&read.unwrap_or_else(|problem| panic!("{definition}: {problem:?}"))))
}

/// Returns a nightly job with a kind of target and further fields.
fn job(kind: &str, fields: &Value) -> Value {
    let target = match kind {
        "command" => json!({"command": {"run": "true"}}),
        "function" => json!({"queue": {"name": "app"}}),
        "webhook" => json!({"webhook": {"url": "http://receiver"}}),
        "backup" => json!({"backup": {"to": "/backups"}}),
        _ => json!({"ping": {"grace": "1m"}}),
    };
    merge(json!({"specs": [{"cron": "0 3 * * *"}], "target": target}), fields)
}

fn summary(stored: &Value) -> String {
    let text = |pointer| stored.pointer(pointer).and_then(Value::as_str).unwrap_or("-").to_owned();
    let flag =
        |pointer, word| if stored.pointer(pointer) == Some(&json!(true)) { word } else { "-" }.to_owned();
    let words = [
        text("/overlap"),
        text("/catch_up/mode"),
        text("/catch_up/window"),
        flag("/catch_up/in_queue", "in_queue"),
        text("/delivery"),
        stored["retry"]["max_attempts"].to_string(),
        flag("/retry/until_next", "until_next"),
        flag("/retry/auto", "auto"),
    ];
    words.join(" ")
}

/// A kind of target, further fields, and the policies that it gets.
const COMBINATIONS: &str = r#"
command  | {}                                         | auto latest unlimited in_queue at_most_once 20 until_next auto
function | {}                                         | auto latest unlimited in_queue at_least_once 20 until_next auto
webhook  | {}                                         | auto latest unlimited in_queue at_least_once 20 until_next auto
backup   | {}                                         | auto latest unlimited in_queue at_least_once 20 until_next auto
ping     | {}                                         | allow all 1m - at_least_once 5 - -
command  | {"retry": {}}                              | auto latest unlimited in_queue at_most_once 20 until_next auto
function | {"retry": {}, "preset": "cron"}            | auto latest unlimited in_queue at_most_once 20 until_next auto
webhook  | {"preset": "cron"}                         | auto latest unlimited in_queue at_least_once 20 until_next auto
command  | {"retry": {"max_attempts": 3}}             | auto latest unlimited in_queue at_least_once 3 until_next -
command  | {"retry": {"max_attempts": 1}}             | auto latest unlimited in_queue at_most_once 1 until_next -
command  | {"retry_on": [1]}                          | auto latest unlimited in_queue at_least_once 20 until_next -
command  | {"delivery": "at_most_once"}               | auto latest unlimited in_queue at_most_once 20 until_next -
command  | {"catch_up": {"mode": "all"}}              | auto all unlimited in_queue at_most_once 20 - auto
command  | {"catch_up": {"window": "1h"}}             | auto all 1h in_queue at_most_once 20 - auto
command  | {"automatic_backfill": true}               | auto all unlimited - at_most_once 20 - auto
command  | {"overlap": "queue_all"}                   | queue_all latest unlimited - at_most_once 20 - auto
command  | {"max_firings": 3}                         | auto latest unlimited - at_most_once 20 until_next auto
function | {"specs": [{"fixed_delay": "1m"}]}         | auto - - - at_least_once 5 - auto
command  | {"target": {"command": {"deliver": "every_worker"}}} | auto latest unlimited in_queue at_most_once 20 until_next auto
"#;

fn combinations() -> impl Iterator<Item = (Value, &'static str)> {
    COMBINATIONS.trim().lines().map(|line| {
        let [kind, fields, expected] = line.split('|').map(str::trim).collect::<Vec<_>>()[..] else {
            panic!("{line}")
        };
        (job(kind, &serde_json::from_str(fields).unwrap()), expected)
    })
}

#[test]
fn each_combination_has_the_policies_of_the_manual() {
    for (definition, expected) in combinations() {
        assert_eq!(summary(&stored(&definition)), expected, "{definition}");
    }
}

#[test]
fn a_response_that_is_written_back_or_patched_changes_nothing() {
    for (definition, _) in combinations() {
        let response = stored(&definition);
        assert_eq!(stored(&response), response, "{definition}");
        let mut prepared = response.clone();
        edit::prepare(&mut prepared, &name(), false);
        assert_eq!(stored(&prepared), response, "{definition}");
    }
}

#[test]
fn a_schedule_with_the_defaults_of_an_earlier_release_keeps_them_until_they_are_reset() {
    let policies = json!({
        "overlap": "allow", "catch_up": {"window": "1m", "in_queue": false}, "retry": {"max_attempts": 5},
        "target": {"webhook": {"timeout": "30s"}},
    });
    let old = stored(&job("webhook", &policies));
    assert_eq!(summary(&old), "allow all 1m - at_least_once 5 - -");
    let mut prepared = old.clone();
    edit::prepare(&mut prepared, &name(), false);
    assert_eq!(stored(&prepared), old);
    let mut reset = old;
    edit::reset_policies(&mut reset);
    assert_eq!(stored(&reset), stored(&job("webhook", &json!({}))));
}

#[test]
fn defaults_follow_an_edit_and_choices_do_not() {
    let edited = |definition: Value, patch: Value| {
        let mut response = stored(&definition);
        edit::prepare(&mut response, &name(), false);
        stored(&merge(response, &patch))
    };
    let to_command = json!({"target": {"webhook": null, "command": {"run": "true"}}});
    let skip = json!({"overlap": "skip"});
    assert_eq!(edited(job("webhook", &skip), to_command), stored(&job("command", &skip)));
    let retry = json!({"retry": {"max_attempts": 3}});
    assert_eq!(edited(job("command", &json!({})), retry.clone()), stored(&job("command", &retry)));
    assert_eq!(edited(job("command", &retry), json!({"retry": null})), stored(&job("command", &json!({}))));
    let repeats = job("command", &json!({"delivery": "at_least_once"}));
    assert_eq!(edited(repeats.clone(), json!({"retry": null})), stored(&repeats));
}

#[test]
fn a_webhook_may_take_until_its_next_run() {
    for (specs, timeout) in [
        (json!([{"every": "1s"}]), "1m"),
        (json!([{"cron": "*/5 * * * *"}]), "5m"),
        (json!([{"cron": "0,2 9 * * mon"}]), "2m"),
        (json!([{"cron": "0 3 * * *"}, {"every": "3m"}]), "3m"),
        (json!([{"rrule": "FREQ=DAILY", "start": "2027-01-01T09:00:00"}]), "10m"),
        (json!([{"fixed_delay": "1s"}]), "10m"),
        (json!([]), "10m"),
    ] {
        let response = stored(&job("webhook", &json!({"specs": specs})));
        assert_eq!(response["target"]["webhook"]["timeout"], timeout, "{specs}");
    }
}
