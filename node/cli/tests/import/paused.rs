//! Tests that a job that is disabled in the other scheduler is imported as paused.

use campanile_cli::ExitStatus;
use serde_json::{Value, json};

use super::{applied, empty_node};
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
