//! Tests jobs whose meaning is easy to change: they keep it, or are reported.

use campanile_cli::importers::crontab::{self, CrontabOptions};
use campanile_cli::importers::{dkron, k8s, systemd};
use proptest::prelude::*;
use serde_json::{Value, json};

use super::crontab::for_workers as for_cron;
use super::{check_table, for_workers};

#[test]
fn dkron_jobs_keep_their_nodes_times_and_variables() {
    let (deliver, labels) = ("/target/command/deliver", "/target/command/worker_labels");
    let table = [
        (r#""tags": null"#, deliver, json!("every_worker"), "every matching node"),
        (r#""tags": {"role": "web"}"#, deliver, json!("every_worker"), ""),
        (r#""tags": {"role": "web:1", "dc": "a"}"#, deliver, Value::Null, ""),
        (r#""tags": {"role": "web:1", "dc": "a"}"#, labels, json!({"dc": "a", "role": "web"}), ""),
        (r#""tags": {"role": "web:2"}"#, deliver, Value::Null, "Warning the count 2"),
        (r#""processors": {}"#, "/target/command/env", json!({"ENV_JOB_NAME": "report"}), ""),
        (r#""schedule": "@minutely""#, "/specs/0/cron", json!("0 * * * * *"), ""),
        (r#""schedule": "0 ~ ~ * * *""#, "/specs/0/cron", json!("0 8 20 * * *"), ""),
        (
            r#""schedule": "@after 2030-03-01T00:00:00Z <PT2H""#,
            "/specs/0/at",
            json!("2030-03-01T00:00:00Z"),
            "PT2H",
        ),
        (r#""starts_at": "2030-06-01T00:00:00Z""#, "/start_at", json!("2030-06-01T00:00:00Z"), ""),
        (
            r#""executor": "http", "executor_config": {"url": "http://a", "timeout": "0"}"#,
            "/target/webhook/timeout",
            json!("1h"),
            "",
        ),
    ];
    check_table(&table, |fields| {
        let job = r#""name": "report", "schedule": "@daily", "executor": "shell", "executor_config": {"command": "x"}"#;
        let import = dkron::read(format!("{{{job}, {fields}}}").as_bytes(), &for_workers()).unwrap();
        assert!(import.diagnostics.iter().all(|note| !note.detail.contains("processors")));
        import
    });
}

#[test]
fn cronjobs_keep_their_blocked_runs_and_final_exit_codes() {
    let policy = |operator: &str| {
        let rule = format!("{{action: FailJob, onExitCodes: {{operator: {operator}, values: [2, 42]}}}}");
        format!("schedule: '@daily', jobTemplate: {{spec: {{podFailurePolicy: {{rules: [{rule}]}}}}}}")
    };
    let (listed, others) = (policy("In"), policy("NotIn"));
    let table = [
        ("schedule: '0 0 31 2 *'", "/specs", json!([]), "only when it is triggered"),
        (
            "schedule: '@daily', concurrencyPolicy: Forbid, startingDeadlineSeconds: 9",
            "/overlap",
            json!("queue_one"),
            "waits for the previous",
        ),
        (&listed, "/retry_on", (1..=255).filter(|code| ![2, 42].contains(code)).collect(), ""),
        (&others, "/retry_on", json!([2, 42, 75]), ""),
    ];
    check_table(&table, |spec| {
        k8s::read(
            format!("kind: CronJob\nmetadata: {{name: a}}\nspec: {{{spec}}}").as_bytes(),
            &for_workers(),
        )
        .unwrap()
    });
}

#[test]
fn crontab_lines_of_another_form_are_not_carried_over_as_commands() {
    let run = "/target/command/run";
    let table = [
        ("15 3 * * *\troot\t/opt/rotate.sh", run, Value::Null, "Error has the user 'root'"),
        ("45 3 * * * www-data /opt/cleanup.sh", run, Value::Null, "Error has the user 'www-data'"),
        ("45 3 * * * root -b -q plot.C", run, json!("root -b -q plot.C"), ""),
        ("0 0 12 * * ? /opt/noon.sh", run, Value::Null, "Error has a `?` after"),
        ("0 5 9 * * 1-5 /opt/a.sh", run, Value::Null, "Error has a `1-5` after"),
        ("0 5 9 * * MON-FRI /opt/a.sh", run, Value::Null, "Error has a `MON-FRI` after"),
        ("0 5 * * * 7z a x", run, json!("7z a x"), ""),
        ("0 5 * * 6-0 x", "/specs/0/cron", json!("0 5 * * 6-7"), "cronie"),
        (
            "D=example.com\nMAILTO=cron-$USER@${D}\n@daily x",
            "/notify/email",
            json!(["cron-pat@example.com"]),
            "",
        ),
        ("MAILTO=$NOBODY@example.com\n@daily x", "/notify", Value::Null, "is not an e-mail address"),
    ];
    check_table(&table, |text| {
        crontab::read(text.as_bytes(), &CrontabOptions { user: Some("pat".into()), ..for_cron() })
    });
}

proptest! {
    #[test]
    fn no_crontab_and_no_unit_causes_a_panic(
        lines in prop::collection::vec("([-*/,~?@#%=$\\\\{}'\"0-9a-zä \t.:;]|MAILTO=|sun|root|6-0|\\* \\* \\* |@daily ){0,14}", 0..6),
        noise in prop::collection::vec(any::<u8>(), 0..4),
        system: bool,
    ) {
        let _ = crontab::read(&[&noise, lines.join("\n").as_bytes()].concat(), &CrontabOptions { system, ..for_cron() });
        for line in lines {
            for (timer, service) in [(line.as_str(), "x"), ("daily", line.as_str())] {
                let text = format!("# /a.timer\n[Timer]\nOnCalendar={timer}\nRandomizedDelaySec={timer}x\nRandomizedDelaySec=\n\
                                    # /a.service\n[Service]\nExecStart={service}\n");
                let _ = systemd::read(text.as_bytes(), &for_workers());
            }
        }
    }
}
