//! Tests that a job that is disabled in the other scheduler is imported as paused, and that a later import keeps pauses.

use campanile_cli::ExitStatus;
use serde_json::{Value, json};

use super::{applied, empty_node};
use crate::cli::real_node::RealNode;
use crate::cli_support::cli_reading;

const JOBS: &str = r#"[
    {"name": "off", "schedule": "@every 5s", "disabled": true, "executor": "http", "executor_config": {"url": "http://a"}},
    {"name": "on", "schedule": "@every 5s", "executor": "http", "executor_config": {"url": "http://a"}}]"#;

#[test]
fn a_disabled_job_becomes_a_paused_schedule() {
    let node = empty_node(json!({"created": ["default/off", "default/on"]}));
    let ran = cli_reading(&["import", "dkron", "-", "--apply", "--endpoint", &node.url()], JOBS);
    assert_eq!(
        (ran.exit, ran.out.as_str()),
        (ExitStatus::Done, "created default/off\ncreated default/on\n"),
        "{}",
        ran.err
    );
    let applied = applied(&node);
    assert_eq!([&applied[0]["paused"], &applied[1]["paused"]], [&json!(true), &Value::Null]);
    let printed = cli_reading(&["import", "dkron", "-"], JOBS).out;
    assert_eq!(printed.matches("paused: true").count(), 1, "{printed}");
}

#[test]
fn a_second_import_neither_pauses_nor_resumes_and_says_what_it_changes() {
    let node = RealNode::start();
    let dkron = |name: &str, hour: u8, is_off: bool| {
        let config = json!({"command": "true", "env": format!("A=value-{hour}")});
        json!({"name": name, "schedule": format!("0 0 {hour} * * *"), "disabled": is_off, "executor": "shell", "executor_config": config})
    };
    let k8s = |name: &str, hour: u8, is_off: bool| json!({"kind": "CronJob", "metadata": {"name": name}, "spec": {"schedule": format!("0 {hour} * * *"), "suspend": is_off}});
    for format in ["dkron", "k8s"] {
        let import = |hour: u8, jobs: &[(&str, bool)]| {
            let job = if format == "dkron" { dkron } else { k8s };
            let jobs: Vec<Value> = jobs.iter().map(|(name, is_off)| job(name, hour, *is_off)).collect();
            let input = if format == "dkron" { json!(jobs) } else { json!({"kind": "List", "items": jobs}) };
            let args = ["import", format, "-", "-n", format, "--apply", "--endpoint", &node.url];
            cli_reading(&args, &input.to_string())
        };
        import(1, &[("moved", false), ("off", true), ("resumed", true), ("stopped", false)]);
        node.run(&["schedule", "resume", &format!("{format}/resumed")]);
        node.run(&["schedule", "pause", &format!("{format}/stopped")]);
        let ran = import(
            2,
            &[("moved", true), ("new", true), ("off", false), ("resumed", true), ("stopped", false)],
        );
        let schedules = node.schedules();
        let own = schedules.iter().filter(|schedule| schedule["namespace"] == format);
        let states: Vec<&Value> = own.map(|schedule| &schedule["status"]["state"]).collect();
        assert_eq!(states, ["active", "paused", "paused", "active", "paused"], "{}", ran.err);
        for part in ["/moved: not paused, although", "/off: stays paused", "/moved: /specs/0/cron: \"0 "] {
            assert!(ran.err.contains(part), "{part}: {}", ran.err);
        }
        assert!(!ran.err.contains("value-"), "{}", ran.err);
    }
}
