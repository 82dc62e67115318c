//! Tests what the times of a crontab line decide: its missed times, and the concurrency of its worker.

use campanile_cli::ExitStatus;
use serde_json::{Value, json};

use super::{applied, empty_node};
use crate::cli_support::cli_reading;

/// Returns the schedule of a crontab with one job.
fn schedule(line: &str, more: &[&str]) -> Value {
    let node = empty_node(json!({}));
    let url = node.url();
    let args = ["import", "crontab", "-", "--tz", "Europe/Berlin", "--apply", "--endpoint", &url];
    let ran = cli_reading(&[&args, more].concat(), line);
    assert_eq!(ran.exit, ExitStatus::Done, "{}", ran.err);
    applied(&node)[0].clone()
}

fn concurrency(crontab: &str) -> usize {
    let ran = cli_reading(&["import", "crontab", "-"], crontab);
    ran.err.trim_end().rsplit_once("campanile worker --concurrency ").unwrap().1.parse().unwrap()
}

#[test]
fn a_line_runs_at_most_once_and_catches_up_for_half_of_its_interval() {
    for (times, window) in [
        ("* * * * *", "1m"),
        ("*/30 * * * *", "1m"),
        ("0,5 3 * * *", "1m"),
        ("17 * * * *", "30m"),
        ("0 9-17 * * mon-fri", "30m"),
        ("0 6,12,22 * * *", "3h"),
        ("# campanile: every 90m\n", "45m"),
        ("30 2 * * *", "12h"),
        ("0 8 * * mon-fri", "12h"),
        ("@weekly", "1d"),
        ("0 0 29 2 *", "1d"),
    ] {
        let schedule = schedule(&format!("{times} job\n"), &[]);
        let catch_up = json!({"mode": "latest", "window": window, "in_queue": true});
        assert_eq!(
            (&schedule["catch_up"], &schedule["delivery"]),
            (&catch_up, &json!("at_most_once")),
            "{times}"
        );
    }
}

#[test]
fn a_webhook_keeps_its_retries_and_catches_up_only_if_it_is_rare() {
    let daily = schedule("@daily job\n", &["--url", "http://h/"]);
    assert_eq!(daily["catch_up"], json!({"mode": "latest", "window": "12h"}));
    assert_eq!(daily["delivery"], Value::Null);
    assert_eq!(schedule("* * * * * job\n", &["--url", "http://h/"])["catch_up"], Value::Null);
}

#[test]
fn the_suggested_worker_has_the_default_concurrency_or_what_slow_commands_need() {
    assert_eq!(concurrency("@daily one\n@hourly two\n"), 20);
    assert_eq!(concurrency(&"@daily job\n".repeat(35)), 35);
    assert_eq!(concurrency(&"* * * * * job\n".repeat(3)), 30);
    // The first line alone takes 20 places.
    let hanging =
        "# campanile: seconds\n*/5 * * * * * sleep 100\n# campanile: seconds\n*/10 * * * * * date\n";
    assert_eq!(concurrency(hanging), 180);
    assert_eq!(concurrency(&"# campanile: every 1s\njob\n".repeat(2)), 1000);
}
