//! Tests that `MAILTO` of a crontab becomes the recipients of notifications.

use campanile_cli::ExitStatus;
use serde_json::{Value, json};

use super::{applied, empty_node};
use crate::cli_support::cli_reading;

const CRONTAB: &str = "PATH=/bin\n0 1 * * * one\nMAILTO=ops@example.com, dba@example.com\n0 2 * * * two\n\
    MAILTO=a@example.com\n0 3 * * * three\nMAILTO=\"\"\n0 4 * * * four\n";

#[test]
fn mailto_receives_output_and_failures_and_an_empty_one_keeps_the_recipients_of_the_cluster() {
    let node = empty_node(json!({}));
    let args = ["import", "crontab", "-", "--tz", "UTC", "--apply", "--endpoint", &node.url()];
    let ran = cli_reading(&args, CRONTAB);
    assert_eq!(ran.exit, ExitStatus::Done, "{}", ran.err);
    let applied = applied(&node);
    let notify: Vec<Value> =
        applied.as_array().unwrap().iter().map(|schedule| schedule["notify"].clone()).collect();
    let of = |email: Value| json!({ "on": ["failed", "recovered", "missing", "output"], "email": email });
    let both = json!(["ops@example.com", "dba@example.com"]);
    assert_eq!(notify, [Value::Null, of(both), of(json!(["a@example.com"])), Value::Null]);
    for note in ["the recipients of the cluster get nothing", "nobody gets the output"] {
        assert_eq!(ran.err.matches(note).count(), 1, "{}", ran.err);
    }
}
