//! Tests the import of each field of a Dkron job.

use campanile_cli::importers::dkron;
use campanile_cli::importers::{Import, ImportOptions};
use serde_json::{Value, json};

use super::{check_table, for_workers, settings, value_and_notes};

/// Imports a shell job with `fields` next to its name, on the third line.
fn with(fields: &str) -> Import {
    let text = format!(
        "{{\"name\": \"a\", \"timezone\": \"UTC\",\n\"schedule\": \"0 0 5 * * *\",\n{fields}\"executor\": \"shell\", \"executor_config\": {{\"command\": \"x\"}}}}"
    );
    dkron::read(text.as_bytes(), &settings()).unwrap()
}

/// Imports a shell job with these fields for its times.
fn at(fields: &str) -> Import {
    let text = format!(
        "{{\"name\": \"a\", {fields}, \"executor\": \"shell\", \"executor_config\": {{\"command\": \"x\"}}}}"
    );
    dkron::read(text.as_bytes(), &settings()).unwrap()
}

/// Imports a job with this executor and its settings.
fn runs(fields: &str) -> Import {
    let text = format!("{{\"name\": \"a\", \"timezone\": \"UTC\", \"schedule\": \"0 0 5 * * *\", {fields}}}");
    dkron::read(text.as_bytes(), &settings()).unwrap()
}

#[test]
fn each_field_of_a_job_is_imported_or_reported() {
    check_table(
        &[
            ("\"displayname\": \"A job\",", "/display_name", json!("A job"), ""),
            ("\"displayname\": \"\",", "/display_name", Value::Null, ""),
            (
                "\"owner\": \"Ops\", \"owner_email\": \"o@x\",",
                "/labels",
                json!({"owner": "Ops", "owner_email": "o@x"}),
                "",
            ),
            ("\"owner\": \"\",", "/labels", Value::Null, ""),
            (
                "\"metadata\": {\"team\": \"a\", \"a b\": \"c\"},",
                "/labels",
                json!({"team": "a"}),
                "3 Warning the metadata \"a b\"",
            ),
            (
                "\"retries\": 2,",
                "/retry",
                json!({"max_attempts": 3, "initial": "1m", "max": "2m", "until_next": false}),
                "",
            ),
            ("", "/retry", json!({"max_attempts": 1}), ""),
            (
                "\"retries\": 1000000000000,",
                "/retry/max_attempts",
                json!(1000),
                "3 Warning retries is 1000000000000",
            ),
            (
                "\"retries\": -1,",
                "/retry",
                json!({"max_attempts": 1}),
                "3 Warning retries is not a whole number",
            ),
            ("\"concurrency\": \"forbid\",", "/overlap", json!("skip"), ""),
            ("\"concurrency\": \"allow\",", "/overlap", json!("allow"), ""),
            (
                "\"concurrency\": \"both\",",
                "/overlap",
                json!("allow"),
                "3 Warning unknown concurrency \"both\"",
            ),
            ("\"disabled\": true,", "/paused", json!(true), ""),
            ("\"tags\": {\"a\": \"b:1\"},", "/name", json!("a"), "3 Warning tags is not carried over"),
            ("\"processors\": {\"log\": {}},", "/name", json!("a"), "3 Warning processors"),
            ("\"ephemeral\": true,", "/name", json!("a"), "3 Warning the job is ephemeral"),
            ("\"expires_at\": \"2027-01-01T00:00:00+01:00\",", "/end_at", json!("2026-12-31T23:00:00Z"), ""),
            ("\"expires_at\": \"0001-01-01T00:00:00Z\",", "/end_at", Value::Null, ""),
            ("\"expires_at\": \"soon\",", "/end_at", Value::Null, "3 Warning expires_at \"soon\""),
            ("\"parent_job\": \"b\",", "/specs", json!([]), "3 Warning \"a\" runs after \"b\""),
            ("\"dependent_jobs\": [\"b\"],", "/name", json!("a"), "3 Warning the dependent job \"b\""),
            ("\"novelty\": 1,", "/name", json!("a"), "3 Warning novelty is not carried over"),
        ],
        with,
    );
    let server = "\"success_count\": 1, \"last_error\": \"2026-01-01T00:00:00Z\", \"status\": \"success\", \"next\": \"x\",";
    assert_eq!(value_and_notes(&with(server), "").1, value_and_notes(&with(""), "").1);
}

#[test]
fn the_schedule_of_a_job_is_imported_with_its_time_zone() {
    let cron = |text: &str, zone: &str| json!([{"cron": text, "time_zone": zone}]);
    check_table(
        &[
            (
                "\"schedule\": \"*/10 0 5 * * ?\", \"timezone\": \"Asia/Tokyo\"",
                "/specs",
                cron("*/10 0 5 * * *", "Asia/Tokyo"),
                "written as",
            ),
            (
                "\"schedule\": \"CRON_TZ=Asia/Tokyo 0 0 5 * * *\"",
                "/specs",
                cron("0 0 5 * * *", "Asia/Tokyo"),
                "",
            ),
            (
                "\"schedule\": \"0 0 5 * * *\"",
                "/specs",
                cron("0 0 5 * * *", "UTC"),
                "Info \"a\" has no timezone",
            ),
            (
                "\"schedule\": \"@weekly\", \"timezone\": \"Asia/Tokyo\"",
                "/specs",
                cron("@weekly", "UTC"),
                "Warning Dkron does not apply",
            ),
            ("\"schedule\": \"@every 1m30s\"", "/specs", json!([{"every": "1m30s"}]), "Unix epoch"),
            (
                "\"schedule\": \"@at 2027-01-01T00:00:00+01:00\"",
                "/specs",
                json!([{"at": "2026-12-31T23:00:00Z"}]),
                "",
            ),
            (
                "\"schedule\": \"@at 2026-01-01T00:00:00Z\"",
                "/specs",
                Value::Null,
                "Warning \"a\" runs only once",
            ),
            ("\"schedule\": \"@at noon\"", "/specs", Value::Null, "Error \"noon\" is not a valid time"),
            ("\"schedule\": \"@manually\"", "/specs", json!([]), ""),
            ("\"schedule\": \"0 0 * * *\"", "/specs", Value::Null, "Error invalid schedule: 5 fields"),
            ("\"schedule\": \"\"", "/specs", Value::Null, "Error \"a\" has no schedule"),
            (
                "\"schedule\": \"~ 0 0 * * *\", \"timezone\": \"UTC\"",
                "/specs",
                cron("37 0 0 * * *", "UTC"),
                "Info `~` is a value",
            ),
        ],
        at,
    );
}

#[test]
fn http_jobs_become_webhooks_and_other_jobs_are_sent_to_the_given_url() {
    let webhook = |more: Value| {
        let mut webhook = json!({"url": "http://a/b", "method": "GET", "timeout": "30s"});
        webhook.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        webhook
    };
    let http = |more: &str| {
        format!("\"executor\": \"http\", \"executor_config\": {{\"url\": \"http://a/b\"{more}}}")
    };
    let table = [
        (http(""), "/target/webhook", webhook(json!({})), ""),
        (http(", \"method\": \"put\""), "/target/webhook", webhook(json!({"method": "PUT"})), ""),
        (http(", \"method\": \"HEAD\""), "/target", Value::Null, "1 Error \"a\" sends a HEAD request"),
        (http(", \"timeout\": \"90\""), "/target/webhook/timeout", json!("1m30s"), ""),
        (http(", \"timeout\": 90"), "/target/webhook/timeout", json!("1m30s"), ""),
        (http(", \"timeout\": \"long\""), "/target/webhook/timeout", json!("30s"), "Warning the timeout \"long\""),
        (http(", \"timeout\": \"86400\""), "/target/webhook/timeout", json!("1h"), "Warning the timeout is 1d"),
        (http(", \"headers\": \"[\\\"A: b:c\\\"]\""), "/target/webhook/headers", json!({"A": "b:c"}), ""),
        (http(", \"headers\": \"[\\\"A\\\"]\""), "/target/webhook/headers", Value::Null, "Warning the header \"A\""),
        (http(", \"headers\": \"A: b\""), "/target/webhook/headers", Value::Null, "Warning the headers are not a JSON"),
        (http(", \"body\": \"[1,2]\""), "/payload", json!([1, 2]), ""),
        (http(", \"body\": \"hi\""), "/payload", json!("hi"), ""),
        (http(", \"expectCode\": \"200\""), "/payload", Value::Null, "Warning executor_config.expectCode"),
        (http(", \"tlsNoVerifyPeer\": \"true\""), "/payload", Value::Null, "Warning executor_config.tlsNoVerifyPeer"),
        ("\"executor\": \"http\", \"executor_config\": {}".into(), "/target", Value::Null, "Error the HTTP request of \"a\" has no url"),
        (
            "\"executor\": \"shell\", \"executor_config\": {\"command\": \"c\", \"shell\": true, \"env\": \"A=b\", \"cwd\": \"/\", \"timeout\": \"90s\"}".into(),
            "/payload",
            json!({"command": "c", "shell": "true", "env": "A=b", "cwd": "/", "timeout": "90s"}),
            "",
        ),
        (
            "\"executor\": \"shell\", \"executor_config\": {\"command\": \"c\", \"timeout\": \"90s\", \"x\": \"y\"}".into(),
            "/target/webhook",
            json!({"url": "http://run", "timeout": "1m30s"}),
            "Warning executor_config.x",
        ),
        (
            "\"executor\": \"nats\", \"executor_config\": {\"subject\": \"s\"}".into(),
            "/payload",
            json!({"executor": "nats", "config": {"subject": "s"}}),
            "",
        ),
        ("\"owner\": \"o\"".into(), "/target", Value::Null, "Error \"a\" has no executor"),
    ];
    let table: Vec<_> =
        table.iter().map(|(fields, at, value, word)| (fields.as_str(), *at, value.clone(), *word)).collect();
    check_table(&table, runs);
}

#[test]
fn a_worker_runs_shell_jobs_with_their_settings() {
    let read = |fields: &str| {
        let text = format!(
            "{{\"name\": \"a\", \"schedule\": \"@every 1h\", \"executor\": \"shell\", \"executor_config\": {{{fields}}}}}"
        );
        dkron::read(text.as_bytes(), &for_workers()).unwrap()
    };
    let settings = "\"command\": \"a | b\", \"shell\": \"true\", \"env\": \"A=b=c, B=\", \"cwd\": \"/srv\", \"su\": \"app\", \
        \"timeout\": \"90m\", \"payload\": \"aGk=\"";
    check_table(
        &[
            (
                settings,
                "/target/command",
                json!({
                    "run": "a | b", "stdin": "hi", "env": {"A": "b=c", "B": "", "ENV_JOB_NAME": "a"}, "user": "app",
                    "working_dir": "/srv", "timeout": "1h30m", "queue": "q", "deliver": "every_worker",
                }),
                "",
            ),
            (
                "\"command\": \"a b\", \"timeout\": \"0s\"",
                "/target/command",
                json!({"run": "a b", "shell": false, "env": {"ENV_JOB_NAME": "a"}, "queue": "q", "deliver": "every_worker"}),
                "",
            ),
            (
                "\"command\": \"a\", \"su\": \"app:www\"",
                "/target/command/user",
                json!("app"),
                "the group \"www\"",
            ),
            (
                "\"command\": \"a\", \"env\": \"A\"",
                "/target/command/env/A",
                Value::Null,
                "the variable \"A\"",
            ),
            (r#""command": "a", "cwd": "b""#, "/name", Value::Null, "Error the cwd \"b\""),
            (
                r#""command": "rm a && gzip b""#,
                "/target/command/run",
                json!("rm a"),
                "Dkron ignores \"&& gzip b\"",
            ),
            (r#""command": "rm 1 2> log""#, "/target/command/run", json!("rm 1"), "Dkron ignores"),
            (r#""command": "say #ops 'a|#' \\;""#, "/target/command/run", json!(r"say \#ops 'a|#' \;"), ""),
            (
                "\"command\": \"a\", \"payload\": \"?\"",
                "/target/command/stdin",
                Value::Null,
                "the payload is not",
            ),
            (
                "\"command\": \"a\", \"mem_limit_kb\": \"9\"",
                "/name",
                json!("a"),
                "executor_config.mem_limit_kb",
            ),
            ("\"command\": \"'a\"", "/name", Value::Null, "Error /target/command/run: a quote is not closed"),
            ("\"command\": \"\"", "/name", Value::Null, "Error /target/command/run"),
        ],
        read,
    );
}

/// Imports jobs with a name, a parent and further fields. Returns the notes, and for each job its name, its number of
/// specs, and what it starts after a success and after a failure.
fn follow_ups(jobs: &[(&str, &str, &str)]) -> (Vec<String>, Vec<String>) {
    let job = |(name, parent, more): &(&str, &str, &str)| {
        format!(
            "{{\"name\": \"{name}\", \"parent_job\": \"{parent}\", {more} \"schedule\": \"@every 1h\", \"executor\": \"http\", \
             \"executor_config\": {{\"url\": \"http://a\"}}}}"
        )
    };
    let text = format!("[{}]", jobs.iter().map(job).collect::<Vec<_>>().join(",\n"));
    let import = dkron::read(text.as_bytes(), &settings()).unwrap();
    let lines = import.schedules.iter().map(|found| {
        let draft = found.draft.to_json();
        let started = |field: &str| {
            let all = draft[field]["all"].as_array().cloned().unwrap_or_else(|| vec![draft[field].clone()]);
            all.iter().map(|one| one["schedule"].as_str().unwrap_or("-")).collect::<Vec<_>>().join(",")
        };
        let times = draft["specs"].as_array().unwrap().len();
        format!("{} {times} {} {}", found.draft.name.name(), started("on_success"), started("on_failure"))
    });
    (value_and_notes(&import, "").1, lines.collect())
}

const DISABLED: &str = "\"disabled\": true,";

#[test]
fn dependent_jobs_run_one_after_the_other_in_the_order_of_their_parent() {
    let order = "\"dependent_jobs\": [\"z\", \"off\", \"m\"],";
    let (notes, jobs) = follow_ups(&[
        ("a", "p", ""),
        ("d", "z", ""),
        ("m", "p", ""),
        ("off", "p", DISABLED),
        ("p", "", order),
        ("z", "p", ""),
    ]);
    // After z and its own dependent job, m runs in any case.
    assert_eq!(jobs, ["a 0 - -", "d 0 m m", "m 0 a a", "off 0 - -", "p 1 z -", "z 0 d m"]);
    for expected in [
        "5 Info as in Dkron, the dependent jobs of \"p\" run one after the other: z, m, a",
        "4 Warning \"off\" is disabled, so it does not follow \"p\"",
    ] {
        assert!(notes.iter().any(|note| note == expected), "{notes:#?}");
    }
}

#[test]
fn only_other_executors_need_a_given_url() {
    let settings = ImportOptions { namespace: Some("ops".into()), ..for_workers() };
    let text = r#"{"jobs": [
        {"name": "a", "schedule": "@daily", "executor": "nats", "executor_config": {"subject": "x"}},
        {"name": "b c", "schedule": "@every 5s", "executor": "http", "executor_config": {"url": "http://a"}},
        7]}"#;
    let import = dkron::read(text.as_bytes(), &settings).unwrap();
    let (draft, notes) = value_and_notes(&import, "");
    assert_eq!((&draft["namespace"], &draft["name"]), (&json!("ops"), &json!("b-c")));
    for expected in [
        "2 Error \"a\" uses the executor \"nats\", which needs a webhook",
        "4 Error is not a job: it has no fields",
    ] {
        assert!(notes.iter().any(|note| note == expected), "{notes:#?}");
    }
}
