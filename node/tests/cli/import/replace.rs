//! Tests that an import of one file does not replace the jobs of another machine.

use campanile_cli::ExitStatus;

use crate::cli::real_node::RealNode;
use crate::cli_support::cli_reading;

#[test]
fn a_schedule_of_another_queue_is_only_replaced_on_request() {
    let node = RealNode::start();
    let import = |crontab: &str, more: &[&str]| {
        let args = ["import", "crontab", "-", "--tz", "UTC", "--apply", "--endpoint", &node.url];
        cli_reading(&[&args, more].concat(), crontab)
    };
    assert_eq!(import("0 1 * * * backup\n", &["--queue", "web-1"]).out, "created default/backup\n");
    assert_eq!(import("0 2 * * * backup\n", &["--queue", "web-1"]).out, "changed default/backup\n");

    let other = "0 3 * * * backup\n0 4 * * * vacuum\n";
    for target in [["--queue", "db-1"], ["--url", "https://jobs.example/run"]] {
        let refused = import(other, &target);
        assert_eq!((refused.exit, refused.out.as_str()), (ExitStatus::Conflict, ""), "{}", refused.err);
        for part in ["default/backup (queue web-1)", "--namespace", "--replace"] {
            assert!(refused.err.contains(part), "{part}: {}", refused.err);
        }
    }
    let schedules = node.schedules();
    assert_eq!((schedules.len(), &schedules[0]["specs"][0]["cron"]), (1, &"0 2 * * *".into()));

    assert_eq!(import(other, &["--queue", "db-1", "-n", "db"]).out, "created db/backup\ncreated db/vacuum\n");
    let moved = import(other, &["--queue", "db-1", "--replace"]);
    assert_eq!(moved.out, "created default/vacuum\nchanged default/backup\n");
}
