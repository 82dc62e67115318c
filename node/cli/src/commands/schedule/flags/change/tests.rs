//! Tests that each flag of `schedule edit` changes its own field and no other, for each kind of target and of times.

#![allow(clippy::unwrap_used)]

use std::collections::BTreeSet;

use campanile_api::definition::ScheduleDefinition;
use campanile_api::merge_patch::merge;
use campanile_api::parse_definition;
use campanile_api::payload::JsonBody;
use campanile_core::model::definition::ScheduleName;
use campanile_testkit::seed::Seed;
use clap::{Args, Command, FromArgMatches};
use serde_json::{Value, json};

use super::apply;
use crate::commands::changes::describe;
use crate::commands::schedule::edit::EditArgs;
use crate::connection::without_nulls;

/// Each row has a flag, the fields that it changes, and a field that the schedule must have if that is not the first of
/// them. `@` is the target, and `+` is a space within a value.
const FLAGS: &str = "\
--cron 0+9+*+*+* | /specs/0/cron
--tz Asia/Tokyo | /specs/0/time_zone
--tz Asia/Tokyo | /period/time_zone
--every 2h | /specs/0/every
--at 2131-01-01T00:00:07Z | /specs/0/at
--manual | /specs/0
--after second | /after
--period 6h | /period/every
--period 0+9+*+*+* | /period/cron
--wait-for last | /wait_for | /after
--exclude-calendar more | /exclude/1 | /exclude
--exclude-weekends | /exclude/1 | /exclude
--if-excluded previous_day | /if_excluded
--label a=new | /labels/a
--description new | /description
--paused | /paused
--after-completion keep | /after_completion
--command new | @/run @/shell
-- other | @/run @/shell
--url http://new.example/ | @/url @/secret_url
--secret-url hook | @/secret_url @/url | @/url
--queue new | @/queue | @/run
--queue new | @/name
--queue new | @/queue | @/url
--ping 7m | @/grace
--backup-to /new | @/to
--keep 9 | @/keep
--handler new | @/handler
--priority 9 | @/priority
--worker-label a=new | @/worker_labels/a
--every-worker | @/deliver | @/worker_labels
--user new | @/user
--working-dir /new | @/working_dir
--env A=new | @/env/A
--secret-env C=new | @/secret_env/C
--env-file /new | @/env_file
--stdin new | @/stdin
--attempt-timeout 7m | @/timeout
--max-memory 512MiB | @/max_memory
--max-cpu-time 7m | @/max_cpu_time
--success-codes 24 | @/success_codes
--method PATCH | @/method
--header X-A:new | @/headers/x-a
--secret-header X-C=new | @/secret_headers/x-c
--content-type text/csv | @/content_type
--delivery at_least_once | /delivery
--retry 9 | /retry/max_attempts
--retry-on 9 | /retry_on
--deadline 7h | /deadline
--catch-up all | /catch_up/mode /retry/until_next
--catch-up none | /catch_up/mode /retry/until_next
--jitter 7s | /jitter
--overlap allow | /overlap | /queue_limit
--concurrency-key new | /concurrency_key
--concurrency-key new | @/concurrency_key
--on-failure new | /on_failure/schedule
--on-success new | /on_success/schedule
--expect-duration 7m | /expect_duration";

/// Returns a definition for each kind of target and of times, with that kind of target. Their fields differ from the
/// defaults, so that a lost field shows. The exception is `retry_on`, whose default depends on `retry`.
fn definitions() -> Vec<(&'static str, Value)> {
    let labels = json!({"a": "old", "b": "old"});
    let command = json!({
        "run": "old", "queue": "old", "priority": 1, "worker_labels": labels, "user": "old", "working_dir": "/old",
        "env": {"A": "old", "B": "old"}, "secret_env": {"C": "old", "D": "old"}, "env_file": ["/old"],
        "stdin": "old", "timeout": "2m", "max_memory": "256MiB", "max_cpu_time": "2m", "success_codes": [1],
    });
    let webhook = json!({
        "url": "http://old.example/", "method": "PUT", "headers": {"X-A": "old", "X-B": "old"}, "timeout": "2m",
        "secret_headers": {"X-C": "old", "X-D": "old"}, "content_type": "text/plain", "secret_ref": "old",
    });
    let targets = [
        ("command", command),
        ("webhook", webhook),
        ("queue", json!({"name": "old", "priority": 1, "worker_labels": labels, "handler": "old"})),
        ("backup", json!({"to": "/old", "keep": 2, "timeout": "2m"})),
        ("ping", json!({"grace": "2m"})),
    ];
    let cron = json!({"cron": "0 3 * * *", "time_zone": "Europe/Berlin", "dst_gap": "skip"});
    let every = json!({"every": "1h", "anchor": "2026-01-01T00:25:00Z"});
    let times = [
        json!({"specs": [cron]}),
        json!({"specs": [every]}),
        json!({"specs": [{"at": "2130-01-01T00:00:00Z"}]}),
        json!({"after": ["first"], "period": cron}),
        json!({"after": ["first"], "period": every}),
    ];
    let policies = json!({
        "description": "old", "labels": labels, "exclude": [{"calendar": "old"}], "if_excluded": "next_day",
        "after_completion": "delete", "delivery": "at_most_once", "retry": {"max_attempts": 2, "factor": 7},
        "retry_on": [75], "deadline": "2h", "catch_up": {"mode": "latest", "window": "2h"}, "jitter": "2s",
        "on_failure": {"schedule": "old"}, "on_success": {"schedule": "old"}, "expect_duration": "2m",
    });
    let mut all = Vec::new();
    for (kind, target) in targets {
        for times in &times {
            let mut definition = merge(policies.clone(), times);
            definition["target"][kind] = target.clone();
            if kind != "ping" {
                let overlap = json!({"overlap": "skip", "queue_limit": 2, "concurrency_key": "old"});
                definition = merge(definition, &overlap);
            }
            all.push((kind, stored(definition)));
        }
    }
    all
}

/// Returns a definition as a node responds with it.
fn stored(request: Value) -> Value {
    let name = ScheduleName::new("default", "a").unwrap();
    let definition = parse_definition::read(&JsonBody::from_value(without_nulls(request)), &name).unwrap();
    without_nulls(json!(ScheduleDefinition::from(&definition)))
}

fn parser() -> Command {
    EditArgs::augment_args(Command::new("edit"))
}

fn edited(parser: &mut Command, definition: &Value, flags: &str) -> Value {
    let words = ["edit", "a"].into_iter().chain(flags.split(' ')).map(|word| word.replace('+', " "));
    let args = EditArgs::from_arg_matches(&parser.try_get_matches_from_mut(words).unwrap()).unwrap();
    stored(apply(&args.flags, &ScheduleName::parse("a").unwrap(), definition.clone()).unwrap())
}

#[test]
fn each_flag_changes_its_own_field_and_no_other() {
    let mut rng = Seed::from_environment().rng("flags");
    let mut parser = parser();
    let mut untested: BTreeSet<String> =
        parser.get_arguments().filter_map(|arg| arg.get_long()).map(|name| format!("--{name}")).collect();
    for (kind, mut before) in definitions() {
        let table = FLAGS.replace('@', &format!("/target/{kind}"));
        let mut rows: Vec<Vec<&str>> = table.lines().map(|row| row.split(" | ").collect()).collect();
        rows.sort_by_cached_key(|_| rng.next_u64());
        for row in rows {
            let flags = row[0];
            let fields: Vec<&str> = row[1].split(' ').collect();
            if before.pointer(row.get(2).copied().unwrap_or(fields[0])).is_none() {
                continue;
            }
            let after = edited(&mut parser, &before, flags);
            let changes = describe("", &before, &after);
            let is_own = |line: &String| {
                fields
                    .iter()
                    .filter_map(|field| line.strip_prefix(*field))
                    .any(|rest| rest.starts_with([':', '/']))
            };
            assert!(!changes.is_empty() && changes.iter().all(is_own), "{flags}: {changes:#?} in {before}");
            let (flag, value) = flags.split_once(' ').unwrap_or((flags, ""));
            let value = value.rsplit(['=', ':']).next().unwrap().replace('+', " ");
            let field = after.pointer(fields[0]).map(Value::to_string).unwrap_or_default();
            assert!(field.contains(&value), "{flags}: {field}");
            assert_eq!(edited(&mut parser, &after, flags), after, "{flags} again");
            untested.remove(flag);
            // Other rows rely on the number of specs and exclusions.
            if !["/specs/0", "/exclude/1"].contains(&fields[0]) && rng.percent(50) {
                before = after;
            }
        }
    }
    // The payload is sent as text, beside the other fields. A preset changes several, and so does leaving a queue.
    // The next test has the flags for times.
    assert_eq!(
        Vec::from_iter(untested),
        [
            "--anchor",
            "--end-at",
            "--fixed-delay",
            "--no-webhook-queue",
            "--payload",
            "--preset",
            "--request-timeout",
            "--reset-policies",
            "--start-at",
            "--yes"
        ]
    );
}

#[test]
fn flags_set_the_start_of_an_interval_and_a_fixed_delay() {
    let (mut parser, (_, before)) = (parser(), definitions().into_iter().next().unwrap());
    let (start, end) = ("2030-01-01T00:00:00Z", "2031-01-01T00:00:00Z");
    let weekly = edited(
        &mut parser,
        &before,
        &format!("--every 7d --anchor {start} --start-at {start} --end-at {end}"),
    );
    assert_eq!([&weekly["specs"][0]["anchor"], &weekly["start_at"], &weekly["end_at"]], [start, start, end]);
    let mut plain = before;
    plain.as_object_mut().unwrap().retain(|field, _| field == "specs" || field == "catch_up");
    plain["target"] = json!({"queue": {"name": "q"}});
    let delayed = edited(&mut parser, &plain, "--fixed-delay 10m");
    assert_eq!((&delayed["specs"], &delayed["catch_up"]), (&json!([{"fixed_delay": "10m"}]), &Value::Null));
}

#[test]
fn a_webhook_leaves_its_queue_with_its_priority_and_keeps_its_url() {
    let before = stored(json!({"specs": [], "target": {"webhook": {"url": "http://h/", "method": "PUT"}}}));
    let mut parser = parser();
    let queued = edited(&mut parser, &before, "--queue partner --priority 3");
    assert_eq!(
        queued["target"]["webhook"],
        merge(before["target"]["webhook"].clone(), &json!({"queue": "partner", "priority": 3}))
    );
    assert_eq!(edited(&mut parser, &queued, "--no-webhook-queue"), before);
}

#[test]
fn a_preset_replaces_the_stored_policies_but_not_those_of_other_flags() {
    let job =
        json!({"specs": [{"cron": "0 3 * * *"}], "target": {"command": {"run": "x"}}, "overlap": "skip"});
    let (mut parser, before) = (parser(), stored(job.clone()));
    let after = edited(&mut parser, &before, "--preset cron");
    assert_eq!(after, stored(merge(job, &json!({"preset": "cron"}))));
    assert_eq!(after["delivery"], "at_most_once");
    assert_eq!(after["catch_up"], json!({"mode": "latest", "window": "unlimited", "in_queue": true}));
    for flags in ["--retry 3", "--retry-on 1", "--delivery at_least_once"] {
        let retried = edited(&mut parser, &after, &format!("--preset cron {flags}"));
        assert_eq!(
            (&retried["delivery"], &retried["catch_up"]),
            (&json!("at_least_once"), &after["catch_up"])
        );
    }
}

#[test]
fn a_flag_keeps_the_settings_around_its_value() {
    let before = stored(json!({
        "specs": [{"every": "1h"}, {"every": "5h", "anchor": "2026-01-01T00:25:00Z"}], "concurrency_key": "db",
        "target": {"queue": {"name": "q"}},
    }));
    let mut parser = parser();
    assert_eq!(edited(&mut parser, &before, "--every 5h")["specs"][0], before["specs"][1]);
    let command = edited(&mut parser, &before, "--command x --env-file /a");
    assert_eq!(command["concurrency_key"], "db");
    let files = edited(&mut parser, &command, "--env-file /b");
    assert_eq!(files["target"]["command"]["env_file"], json!(["/a", "/b"]));
}

#[test]
fn a_new_directory_replaces_the_one_in_the_lines_of_a_service() {
    let command = json!({"run": "WorkingDirectory=-/old\nExecStart=job", "systemd": true});
    let before = stored(json!({"specs": [], "target": {"command": command}}));
    let command = &edited(&mut parser(), &before, "--working-dir /new")["target"]["command"];
    assert_eq!((&command["run"], &command["working_dir"]), (&json!("ExecStart=job"), &json!("/new")));
}
