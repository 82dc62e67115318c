//! Tests the import of systemd timers. `deploy/tests/timers.py` compares their times with those of systemd.

use std::process::Command;

use campanile_cli::ExitStatus;
use campanile_cli::importers::{Import, systemd};
use serde_json::{Value, json};

use super::{check_table, for_workers, value_and_notes};
use crate::cli_support::cli;

fn import(timer: &str, service: &str) -> Import {
    let text = format!("# /lib/a@b.timer\n[Timer]\n{timer}\n\n# /lib/a@.service\n[Service]\n{service}\n");
    systemd::read(text.as_bytes(), &for_workers()).unwrap()
}

#[test]
fn each_setting_of_a_timer_is_imported_or_reported() {
    let table = [
        (
            "OnCalendar=Mon..Fri 09:00 Europe/Berlin",
            "/specs",
            json!([{"cron": "0 9 * * MON-FRI", "time_zone": "Europe/Berlin"}]),
            "",
        ),
        (
            "OnCalendar=hourly\nOnCalendar=\nOnCalendar=daily",
            "/specs",
            json!([{"cron": "0 0 * * *", "time_zone": "UTC"}]),
            "using UTC",
        ),
        (
            "OnBootSec=5min\nOnUnitActiveSec=1h 30min",
            "/specs",
            json!([{"every": "1h30m"}]),
            "not carried over: OnBootSec",
        ),
        ("OnCalendar=daily\nRandomizedDelaySec=600", "/jitter", json!("10m"), ""),
        ("OnCalendar=daily\nPersistent=true", "/catch_up/window", json!("unlimited"), ""),
        ("OnBootSec=5min", "/name", Value::Null, "Error a@b.timer: it has no OnCalendar"),
        (
            "OnCalendar=2030-01-01",
            "/name",
            Value::Null,
            "Error a@b.timer:2: OnCalendar=2030-01-01: a pattern has no year",
        ),
        ("OnCalendar=daily\nUnit=other.service", "/name", Value::Null, "other.service is not in the input"),
    ];
    check_table(&table, |timer| import(timer, "ExecStart=x"));
}

#[test]
fn each_setting_of_a_service_is_imported_or_reported() {
    let table = [
        ("User=%i", "/target/command/user", json!("b"), ""),
        ("Environment=\"A=1 2\" B=3", "/target/command/env", json!({"A": "1 2", "B": "3"}), ""),
        ("", "/target/command/working_dir", json!("/"), ""),
        ("Type=oneshot\nTimeoutStartSec=2h", "/target/command/timeout", json!("2h"), ""),
        ("Type=oneshot\nTimeoutStartSec=infinity", "/target/command/timeout", Value::Null, ""),
        (
            "Nice=19\nProtectSystem=strict",
            "/delivery",
            json!("at_most_once"),
            "a@.service: not carried over: Nice, ProtectSystem",
        ),
        ("DynamicUser=yes", "/name", Value::Null, "replace it with User="),
        ("ExecStart=x %h", "/name", Value::Null, "`%h` is not known"),
    ];
    check_table(&table, |service| import("OnCalendar=daily", &format!("ExecStart=x\n{service}")));
}

#[test]
fn a_command_gets_the_arguments_that_systemd_passes() {
    for (lines, expected) in [
        (
            r#"ExecStart=printf [%%s] "a b" > * $TWO ${TWO} x${TWO}y x$TWO $$TWO it\'s"#,
            "[a b][>][*][1][2][1 2][x1 2y][x$TWO][$TWO][it's]",
        ),
        ("ExecStart=sh -c 'printf $TWO \\\n# note\n  | cat'", "1"),
        ("ExecStartPost=printf c\nExecStart=printf a ; printf b\nExecStartPre=-false", "abc"),
        ("ExecStart=false\nExecStart=printf never", ""),
        ("EnvironmentFile=-/nowhere\nExecStart=:printf ${TWO}", "${TWO}"),
    ] {
        let (run, notes) = value_and_notes(&import("OnCalendar=daily", lines), "/target/command/run");
        let ran = Command::new("sh").args(["-c", run.as_str().unwrap()]).env("TWO", "1 2").output().unwrap();
        assert_eq!(String::from_utf8_lossy(&ran.stdout), expected, "{run} {notes:?}");
    }
}

#[test]
fn a_timer_is_read_with_the_service_and_the_drop_ins_beside_it() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::create_dir(dir.path().join("dump.service.d")).unwrap();
    for (name, text) in [
        (
            "dump.timer",
            "[Unit]\nDescription=Nightly dump\n[Timer]\nOnCalendar=03:00\n[Install]\nWantedBy=timers.target",
        ),
        ("dump.service", "[Service]\nExecStart=old"),
        ("dump.service.d/override.conf", "[Service]\nExecStart=\nExecStart=new"),
    ] {
        std::fs::write(dir.path().join(name), text).unwrap();
    }
    for path in [dir.path().to_owned(), dir.path().join("dump.timer")] {
        let ran = cli(&["import", "systemd", path.to_str().unwrap(), "--tz", "UTC", "--strict"]);
        assert_eq!(ran.exit, ExitStatus::Done, "{}", ran.err);
        assert!(
            ["name: dump", "run: new", "Nightly dump"].iter().all(|part| ran.out.contains(part)),
            "{}",
            ran.out
        );
        assert!(
            ran.err.contains("systemctl disable --now dump.timer") && !ran.err.contains("left out"),
            "{}",
            ran.err
        );
    }
}
