//! Tests the import of systemd timers, setting by setting.

mod against_systemd;
mod files;
mod generate;

use campanile_cli::importers::{Import, systemd};
use serde_json::{Value, json};

use super::{check_table, for_workers};
use crate::cli_support::cli_reading;

fn units(timer: &str, service: &str) -> String {
    format!("# /lib/a@b.timer\n[Timer]\n{timer}\n\n# /lib/a@.service\n[Service]\n{service}\n")
}

fn import(timer: &str, service: &str) -> Import {
    systemd::read(units(timer, service).as_bytes(), &for_workers()).unwrap()
}

/// Returns a row of a table for a timer that is not carried over.
fn refused<'a>(lines: &'a str, reason: &'a str) -> (&'a str, &'a str, Value, &'a str) {
    (lines, "/name", Value::Null, reason)
}

#[test]
fn each_setting_of_a_timer_is_imported_or_reported() {
    let daily = json!([{"cron": "0 0 * * *", "time_zone": "UTC"}]);
    let table = [
        ("OnCalendar=hourly\nOnCalendar=\nOnCalendar=daily", "/specs", daily.clone(), "using UTC"),
        ("OnUnitActiveSec=1h\nOnCalendar=\nOnCalendar=daily", "/specs", daily.clone(), ""),
        ("OnCalendar=hourly\nOnBootSec=\nOnCalendar=daily", "/specs", daily, ""),
        (
            "OnBootSec=5min\nOnUnitActiveSec=1h 30min",
            "/specs",
            json!([{"every": "1h30m"}]),
            "a@b.timer: OnBootSec",
        ),
        ("OnCalendar=daily\nRandomizedDelaySec=600\nRandomizedDelaySec=", "/jitter", json!("10m"), ""),
        ("OnCalendar=daily\nRandomizedDelaySec=1w", "/jitter", json!("1d"), "is limited to 1d"),
        ("OnCalendar=daily\nPersistent=y", "/catch_up", Value::Null, ""),
        ("OnCalendar=daily\nUnit=a@.service\nUnit=other.service", "/name", json!("a-b"), ""),
        ("OnCalendar=daily\n[Unit]\nDescription=Dump of %i", "/description", json!("Dump of b"), ""),
        (
            "OnCalendar=daily\n[Unit]\nAssertPathExists=/etc/%i",
            "/target/command/run",
            json!("AssertPathExists=/etc/b\nExecStart=x"),
            "is tested before each run",
        ),
        ("OnCalendar=daily\n[Unit]\nRequires=a@%i.service", "/name", json!("a-b"), "only at its times"),
        refused("OnCalendar=daily\n[Unit]\nRequires=a@b.service db.service", "Requires=db.service: "),
        refused("OnBootSec=5min", "Error a@b.timer: it has no OnCalendar"),
        refused("OnUnitActiveSec=infinity", "must be finite"),
        refused("OnCalendar=daily\nPersistent=maybe", "a@b.timer:3: Persistent=maybe: it must be yes or no"),
        refused("OnCalendar=daily\nUnit=other.service", "other.service is not in the input"),
        refused("OnCalendar=daily\nUnit=all.target", "not the name of a service"),
    ];
    check_table(&table, |timer| import(timer, "ExecStart=x"));
}

#[test]
fn a_calendar_event_becomes_a_pattern_a_rule_or_a_time() {
    let rule =
        "FREQ=YEARLY;INTERVAL=2;BYMONTH=2;BYMONTHDAY=-3;BYHOUR=6;BYMINUTE=0;BYSECOND=0;UNTIL=20341231T235959";
    let table = [
        (
            "Mon..Fri 09:00 Europe/Berlin",
            "/specs",
            json!([{"cron": "0 9 * * MON-FRI", "time_zone": "Europe/Berlin", "dst_gap": "skip"}]),
            "",
        ),
        ("hourly Europe/Berlin", "/specs/0/cron", json!("0 0-23 * * *"), ""),
        ("*:0/15 utc", "/specs/0/cron", json!("*/15 * * * *"), ""),
        ("semi-annually", "/specs/0/cron", json!("0 0 1 1,7 *"), ""),
        ("Fri *-*~07/1 18:00", "/specs/0/cron", json!("0 18 * * FRIL"), ""),
        ("Mon *-*-1..7", "/specs/0/cron", json!("0 0 1-7 * +MON"), ""),
        ("1:0:7.5", "/specs/0/cron", json!("7 0 1 * * *"), "loses the fractions"),
        ("2030..2035/2-02~03 6:00", "/specs/0/rrule", json!(rule), ""),
        ("30-01-01 9:00 Asia/Tokyo", "/specs", json!([{"at": "2030-01-01T00:00:00Z"}]), ""),
        ("@1893456000", "/specs", json!([{"at": "2030-01-01T00:00:00Z"}]), ""),
        refused("2020-01-01", "all its times have passed"),
        refused("*-*~2 *:*:*", "at most 288 times"),
        ("*-*-1/10 3/15:0", "/specs/0/cron", json!("0 3,18 1,11,21,31 * *"), ""),
        refused("*:*/5", "a@b.timer:2: OnCalendar=*:*/5: it is not a calendar event"),
        refused("Sat..Mon", "it is not a calendar event"),
        refused("0:50/15", "it is not a calendar event"),
        refused("UTC", "it is not a calendar event"),
    ];
    check_table(&table, |event| import(&format!("OnCalendar={event}"), "ExecStart=x"));
}

#[test]
fn each_setting_of_a_service_is_imported_or_reported() {
    let run = |lines, expected: &str| (lines, "/target/command/run", json!(expected), "");
    let table = [
        ("User=%i", "/target/command/user", json!("b"), ""),
        ("Environment=\"A=1 2\" B=\\x33", "/target/command/env", json!({"A": "1 2", "B": "3"}), ""),
        ("Environment=A=1 2 B=%i", "/target/command/env", json!({"A": "1", "B": "b"}), "not NAME=VALUE"),
        (
            "EnvironmentFile=/a\nEnvironmentFile=\nEnvironmentFile=-/%i/*",
            "/target/command/env_file",
            json!(["-/b/*"]),
            "",
        ),
        ("", "/target/command/working_dir", json!("/"), ""),
        ("Type=oneshot\nTimeoutStartSec=1h\nTimeoutSec=2h", "/target/command/timeout", json!("2h"), ""),
        ("Type=oneshot\nTimeoutStartSec=infinity", "/target/command/timeout", Value::Null, ""),
        ("RuntimeMaxSec=5min", "/target/command/timeout", json!("5m"), ""),
        ("MemoryMax=2G\nMemoryMax=512M", "/target/command/max_memory", json!("512MiB"), "becomes max_memory"),
        ("MemoryMax=2000000000", "/target/command/max_memory", json!("2GB"), ""),
        ("MemoryMax=1G\nMemoryMax=infinity", "/target/command/max_memory", Value::Null, ""),
        ("MemoryMax=50%", "/target/command/max_memory", Value::Null, "Warning a@.service: MemoryMax"),
        ("MemoryMax=4K", "/target/command/max_memory", Value::Null, "Warning a@.service: MemoryMax"),
        (
            "Nice=19\nProtectSystem=strict",
            "/delivery",
            Value::Null,
            "Warning a@.service: Nice, ProtectSystem",
        ),
        run(
            "Type=oneshot\nTimeoutStartSec=1h\nExecStart=y",
            "Type=oneshot\nTimeoutStartSec=1h\nExecStart=x\nExecStart=y",
        ),
        run("SuccessExitStatus=24 TEMPFAIL SIGKILL", "SuccessExitStatus=24 75 KILL\nExecStart=x"),
        run("WorkingDirectory=-/missing", "WorkingDirectory=-/missing\nExecStart=x"),
        run(
            "User=man\nExecStartPre=-+install %u %t 100%% 'a b'",
            "ExecStartPre=-+install root /run 100%% \"a b\"\nExecStart=x",
        ),
        run("[Unit]\nConditionPathIsMountPoint=/mnt/%i", "ConditionPathIsMountPoint=/mnt/b\nExecStart=x"),
        run("[Unit]\nConditionACPower=1\nAssertHost=a\nConditionHost=", "AssertHost=a\nExecStart=x"),
        run("DynamicUser=yes\nRestart=always\nDynamicUser=no\nRestart=no\nX-Note=1", "ExecStart=x"),
        run(
            "StandardOutput=append:/log\nStandardOutput=journal\n[Unit]\nRequires=network-online.target",
            "ExecStart=x",
        ),
        run(
            "StandardOutput=append:/log/%i\nStandardError=inherit",
            "StandardOutput=append:/log/b\nExecStart=x",
        ),
        run(
            "StandardOutput=append:/a\nStandardError=syslog",
            "StandardOutput=append:/a\nStandardError=journal\nExecStart=x",
        ),
        run("StandardError=append:/a", "StandardError=append:/a\nExecStart=x"),
        run(
            "[Unit]\nRequires=network.target docker.service",
            "ExecStartPre=/bin/sh -c \"systemctl is-active --quiet docker.service || systemctl start docker.service\"\nExecStart=x",
        ),
        refused("DynamicUser=yes", "replace it with User="),
        refused("ExecStartPre=x %H", "`%H` is not known"),
        refused("ExecStartPre=bin/x", "absolute path"),
        refused("ExecStartPre=x 'a", "a quote is not closed"),
        refused("ExecStart=y", "need Type=oneshot"),
        refused("ExecStartPost=y", "use Type=oneshot"),
        refused("Type=forking", "Type=forking"),
        refused("RemainAfterExit=yes", "only once"),
        refused("Restart=on-failure", "`retry`"),
        refused("WorkingDirectory=<your directory>", "a@b.timer: a@.service:3: WorkingDirectory"),
        run("LoadCredential=optional", "ExecStart=x"),
        run("[Unit]\nRequires=a@b.timer", "ExecStart=x"),
        refused("LoadCredential=key:/etc/key", "no credentials"),
        refused("RootDirectory=/jail", "does not know it in [Service]"),
        refused("LogsDirectory=a", "creates no directories"),
        refused("StandardOutput=file:/dump.sql", "does not redirect"),
        refused("ConditionPathExists=/a", "does not know it in [Service]"),
        refused("Environment=CAMPANILE_RUN=1", "a@b.timer: /target/command/env"),
        refused("[Unit]\nRequires=mnt-backup.mount", "starts no other units"),
        refused("[Unit]\nConditionPathIsEncrypted=/a", "a worker cannot test it"),
    ];
    check_table(&table, |service| import("OnCalendar=daily", &format!("ExecStart=x\n{service}")));
}

#[test]
fn one_import_names_all_obstacles_of_a_timer() {
    let obstacles = [
        "Restart=on-failure",
        "StartLimitBurst=3",
        "StandardOutput=file:/a",
        "Type=forking",
        "DynamicUser=yes",
    ];
    let import =
        import("OnCalendar=daily\nPersistent=maybe", &format!("ExecStart=x\n{}", obstacles.join("\n")));
    assert_eq!((import.schedules.len(), import.error_count()), (0, 1));
    let detail = &import.diagnostics[0].detail;
    assert!(obstacles.iter().chain(&["Persistent=maybe"]).all(|one| detail.contains(one)), "{detail}");
}

#[test]
fn an_interval_that_systemd_would_not_keep_gets_a_note() {
    for (timer, expected) in [
        ("OnUnitInactiveSec=1h", [true, false]),
        ("OnBootSec=1\nOnUnitInactiveSec=5s", [false, true]),
        ("OnBootSec=1\nOnUnitActiveSec=5s\nAccuracySec=1s", [false, false]),
    ] {
        let notes = import(timer, "ExecStart=x").diagnostics;
        let has = |text| notes.iter().any(|note| note.detail.contains(text));
        assert_eq!([has("has run once"), has("below AccuracySec")], expected, "{timer}");
    }
}

#[test]
fn the_suggested_worker_allows_root_only_if_a_job_needs_it() {
    for (lines, needs_root) in [("", false), ("ExecStartPre=+x", true), ("EnvironmentFile=/a", true)] {
        let text = units("OnCalendar=daily", &format!("User=man\nExecStart=x\n{lines}"));
        let err = cli_reading(&["import", "systemd", "-"], &text).err;
        assert!(err.contains("--allow-user man") && err.contains("--allow-user root") == needs_root, "{err}");
    }
}
