//! Tests the import of crontabs. Every line of a realistic one becomes a schedule or is named in a note.

use std::collections::BTreeMap;

use campanile_cli::ExitStatus;
use campanile_cli::importers::crontab::{CrontabOptions, read};
use campanile_cli::importers::{CommandTarget, Import, Severity};
use campanile_core::recurrence::cron::parse_timestamp;
use serde_json::{Value, json};

use super::{applied, empty_node};
use crate::cli_support::{Node, cli_reading, complete, json_response};

const CRONTAB: &str = include_str!("../data/crontab");
const SYSTEM: &str = include_str!("../data/crontab.system");

/// Returns options for a webhook that runs the commands.
fn options() -> CrontabOptions {
    CrontabOptions {
        namespace: "shop".into(),
        target: CommandTarget::Webhook("https://jobs.example/run".into()),
        time_zone: Some("UTC".into()),
        machine_zone: None,
        system: false,
        user: None,
        labels: BTreeMap::new(),
        now: parse_timestamp("2026-12-01T00:00:00Z").unwrap(),
    }
}

/// Returns options for workers that run the commands.
pub(super) fn for_workers() -> CrontabOptions {
    CrontabOptions { target: CommandTarget::Queue("default".into()), ..options() }
}

/// Returns `line name specs` for each schedule.
fn schedules(import: &Import) -> Vec<String> {
    let shown = |spec: &Value| match spec {
        Value::Object(spec) if spec.contains_key("cron") => {
            format!("{} {}", spec["cron"].as_str().unwrap(), spec["time_zone"].as_str().unwrap())
        }
        other => other["every"].as_str().unwrap().to_owned(),
    };
    import
        .schedules
        .iter()
        .map(|found| {
            format!(
                "{} {}: {}",
                found.line,
                found.draft.name.name(),
                shown(&found.draft.to_json()["specs"][0])
            )
        })
        .collect()
}

/// Returns `line[:column] detail` for each note with this severity.
fn notes(import: &Import, severity: Severity) -> Vec<String> {
    let matching = import.diagnostics.iter().filter(|note| note.severity == severity);
    matching
        .map(|note| {
            let column = note.column.map(|column| format!(":{column}")).unwrap_or_default();
            format!("{}{column} {}", note.line, note.detail)
        })
        .collect()
}

fn payload(import: &Import, name: &str) -> Value {
    field(import, name, "/payload")
}

fn command(import: &Import, name: &str) -> Value {
    field(import, name, "/target/command")
}

/// Returns the value at a JSON pointer of the schedule with this name.
fn field(import: &Import, name: &str, pointer: &str) -> Value {
    let found = import.schedules.iter().find(|found| found.draft.name.name() == name).unwrap();
    found.draft.to_json().pointer(pointer).cloned().unwrap_or_default()
}

#[test]
fn every_supported_command_line_becomes_a_schedule() {
    assert_eq!(
        schedules(&read(CRONTAB.as_bytes(), &options())),
        [
            "7 sync-inventory: */5 * * * * UTC",
            "8 rotate-sessions: 0 * * * * UTC",
            "9 logrotate: 17 3 * * * UTC",
            "10 backup-full: 30 4 * * sun UTC",
            "11 backup-incremental: 30 4 * * 1-6 UTC",
            "12 certbot-renew: @daily UTC",
            "13 thumbs: @hourly UTC",
            "16 month-end-invoices: 0 6 1 * * UTC",
            "17 close-month: 15 2 28-31 * * UTC",
            "18 mail: 0 9 * * 1 UTC",
            "23 export-orders: 30 2 * * * Europe/Berlin",
            "24 fetch-prices: 0 8,12,16 * * mon-fri Europe/Berlin",
            "25 leap-day: 0 0 29 2 * Europe/Berlin",
            "27 poll-printers: 5/10 * * * * Europe/Berlin",
            "29 either-day: 0 12 1 * mon Europe/Berlin",
            "30 quiet: */15 * * * * Europe/Berlin",
            "39 open: 0 9 * * * America/New_York",
            "41 heartbeat: */10 * * * * * America/New_York",
            "43 reconcile: 1h30m",
            "47 sync-inventory-2: 45 23 * * * America/New_York",
            "49 tidy: 50 23 * * * America/New_York",
        ]
    );
}

#[test]
fn unsupported_lines_are_reported_with_their_number_and_a_reason() {
    let import = read(CRONTAB.as_bytes(), &options());
    let lost = notes(&import, Severity::Error);
    let lines: Vec<&str> = lost.iter().map(|text| text.split_once(' ').unwrap().0).collect();
    assert_eq!(lines, ["19", "26:3", "28:5", "31:1", "32", "33", "37", "45"], "{lost:#?}");
    for (line, word) in [("19 ", "@reboot"), ("32 ", "no command"), ("33 ", "no command"), ("37 ", "line 36")]
    {
        assert!(
            lost.iter().any(|text| text.starts_with(line) && text.contains(word)),
            "{line}{word}: {lost:#?}"
        );
    }
    assert!(import.diagnostics.iter().filter(|note| note.column.is_some()).all(|note| !note.hint.is_empty()));
    assert_eq!(
        notes(&import, Severity::Warning),
        [
            "3 SHELL is not carried over",
            "4 PATH is not carried over",
            "30:1 the leading '-' is not carried over",
            "36 CRON_TZ: \"America/New_Yrok\" is not a time zone",
            "44 the directive \"sometimes\" is not understood",
            "50 the directive has no command line below it",
        ]
    );
}

#[test]
fn every_line_is_imported_or_reported() {
    let import = read(CRONTAB.as_bytes(), &options());
    let covered: Vec<usize> = import
        .schedules
        .iter()
        .map(|found| found.line)
        .chain(import.diagnostics.iter().map(|note| note.line))
        .collect();
    for (index, text) in CRONTAB.lines().enumerate() {
        let needs_no_note = text.is_empty() || text.starts_with('#') || text.starts_with("CRON_TZ");
        assert!(needs_no_note || covered.contains(&(index + 1)), "line {}: {text}", index + 1);
    }
}

#[test]
fn payloads_have_the_command_and_the_input_that_cron_would_use() {
    let import = read(CRONTAB.as_bytes(), &options());
    assert_eq!(
        payload(&import, "month-end-invoices"),
        json!({"command": "php /srv/shop/artisan invoices:send --month=$(date +%Y-%m)"})
    );
    assert_eq!(
        payload(&import, "mail"),
        json!({
            "command": "mail -s \"Weekly report\" boss@example.com",
            "stdin": "Hello,\n\nsee https://reports.example.com/weekly\n",
        })
    );
}

#[test]
fn a_command_for_workers_has_the_variables_above_it() {
    let text = "0 1 * * * one\nSHELL=/bin/bash\nHOME=/srv\nEMPTY=\"\"\n0 2 * * * cat%a%b\n\
                SHELL=/bin/sh\nPATH=/bin\n0 3 * * * three\n";
    let import = read(text.as_bytes(), &for_workers());
    assert_eq!(command(&import, "one"), json!({"run": "one", "queue": "default"}));
    let env = json!({"EMPTY": "", "HOME": "/srv", "SHELL": "/bin/bash"});
    let cat = json!({"run": "cat", "stdin": "a\nb\n", "env": env, "working_dir": "/srv", "queue": "default"});
    assert_eq!(command(&import, "cat"), cat);
    assert_eq!(
        command(&import, "three")["env"],
        json!({"EMPTY": "", "HOME": "/srv", "SHELL": "/bin/sh", "PATH": "/bin"})
    );
    assert_eq!(payload(&import, "cat"), Value::Null);
    assert_eq!(notes(&import, Severity::Warning), [""; 0]);
    let path = "1 no PATH is set, so the commands get that of the worker; cron uses /usr/bin:/bin";
    assert_eq!(notes(&import, Severity::Info), [path]);
}

#[test]
fn variables_that_do_not_work_as_in_cron_are_reported() {
    let text = "PATH=/bin\nMAILTO=\"\"\nLOGNAME=x\n'A B'=c\nCAMPANILE_TOKEN=x\nMAILTO=ops\nTZ=UTC\nPGPASSWORD=x\n0 1 * * * one\n";
    let import = read(text.as_bytes(), &for_workers());
    assert_eq!(
        command(&import, "one")["env"],
        json!({"PATH": "/bin", "MAILTO": "ops", "TZ": "UTC", "PGPASSWORD": "x"})
    );
    assert_eq!(
        notes(&import, Severity::Warning),
        [
            "3 LOGNAME is not carried over",
            "4 A B is not carried over",
            "5 CAMPANILE_TOKEN is not carried over",
            "6 MAILTO: \"ops\" is not an e-mail address",
        ]
    );
    assert_eq!(
        notes(&import, Severity::Info),
        [
            "2 MAILTO is empty: nobody gets the output, and failures go to the cluster's notification channels",
            "7 TZ applies to the commands, not to their times",
        ]
    );
}

#[test]
fn commands_run_as_the_user_in_the_line_or_as_the_owner_of_the_crontab() {
    let import = read(SYSTEM.as_bytes(), &CrontabOptions { system: true, ..for_workers() });
    assert_eq!(command(&import, "cron")["user"], "www-data");
    let owned = CrontabOptions { user: Some("deploy".into()), ..for_workers() };
    let import = read(b"PATH=/bin\n0 1 * * * one\n", &owned);
    assert_eq!(command(&import, "one")["user"], "deploy");
}

#[test]
fn a_line_that_nodes_would_reject_is_not_carried_over() {
    let import = read(
        b"0 1 * * * www:www one\n0 2 * * * www two\n",
        &CrontabOptions { system: true, ..for_workers() },
    );
    assert_eq!(schedules(&import), ["2 two: 0 2 * * * UTC"]);
    assert_eq!(notes(&import, Severity::Error), ["1 /target/command/user: \"www:www\" is not a user name"]);
}

#[test]
fn an_applied_crontab_only_needs_a_worker() {
    let node = empty_node(json!({"created": ["default/one", "default/two"]}));
    let url = node.url();
    let args = ["import", "crontab", "-", "--system", "--tz", "UTC", "--apply", "--endpoint", &url];
    let ran = cli_reading(&args, "0 1 * * * root one\n0 2 * * * app two\n");
    assert_eq!(
        (ran.exit, ran.out.as_str()),
        (ExitStatus::Done, "created default/one\ncreated default/two\n"),
        "{}",
        ran.err
    );
    let applied = applied(&node);
    let user = |index: usize| &applied[index]["target"]["command"]["user"];
    assert_eq!([user(0), user(1)], ["root", "app"]);
    let step = "start a worker on the machine that ran these jobs, as root:\n  \
                campanile worker --concurrency 20 --namespace default --allow-user app --allow-user root\n";
    assert!(ran.err.ends_with(step), "{}", ran.err);
}

#[test]
fn a_time_zone_that_may_differ_from_cron_is_reported() {
    let text = "0 1 * * * one\n0 5 * * * two\nCRON_TZ=Europe/Berlin\n0 3 * * * three\nCRON_TZ=Asia/Tokyo\n0 4 * * * four\n";
    let berlin = Some("Europe/Berlin".to_owned());
    let import =
        read(text.as_bytes(), &CrontabOptions { time_zone: None, machine_zone: berlin, ..options() });
    let expected = [
        "5 CRON_TZ: the lines below it run by the time of Asia/Tokyo, as in cronie",
        "1 no time zone is given, so new jobs get that of this machine, Europe/Berlin",
    ];
    assert_eq!(notes(&import, Severity::Info), expected);
    let hints: Vec<&str> = import.diagnostics.iter().map(|note| note.hint.as_str()).collect();
    assert!(hints[0].contains("8h later if its machine is in Europe/Berlin"), "{hints:#?}");
    assert!(hints[1].contains("--tz Europe/Berlin"), "{hints:#?}");
}

#[test]
fn changed_names_and_ambiguous_days_are_reported() {
    let advice = notes(&read(CRONTAB.as_bytes(), &options()), Severity::Info);
    for (line, word) in [
        ("47 ", "sync-inventory is already used"),
        ("49 ", "no good"),
        ("29 ", "day of month and day of week"),
    ] {
        assert!(
            advice.iter().any(|text| text.starts_with(line) && text.contains(word)),
            "{line}{word}: {advice:#?}"
        );
    }
}

#[test]
fn a_system_crontab_has_a_user_before_each_command() {
    let import = read(SYSTEM.as_bytes(), &CrontabOptions { system: true, ..options() });
    assert_eq!(
        schedules(&import),
        [
            "4 cron.hourly: 17 * * * * UTC",
            "5 cron.daily: 25 6 * * * UTC",
            "6 cron: */10 * * * * UTC",
            "8 snapshot: 1h",
        ]
    );
    assert_eq!(
        payload(&import, "cron"),
        json!({"command": "/usr/bin/php /var/www/cron.php", "user": "www-data"})
    );
    assert_eq!(notes(&import, Severity::Error), ["9 has no command after its time fields"]);

    // Debian's cron and cronie pass it to the commands, and schedule in the time zone of the machine.
    assert_eq!(
        notes(&import, Severity::Warning),
        ["2 SHELL is not carried over", "3 TZ is not carried over"]
    );

    let mistaken = notes(&read(SYSTEM.as_bytes(), &options()), Severity::Error);
    assert!(mistaken.iter().any(|text| text.starts_with("4 ") && text.contains("root")), "{mistaken:#?}");
}

#[test]
fn reading_the_same_crontab_again_gives_the_same_schedules() {
    assert_eq!(read(CRONTAB.as_bytes(), &options()), read(CRONTAB.as_bytes(), &options()));
}

#[test]
fn crlf_line_ends_and_invalid_bytes_do_not_affect_other_lines() {
    let import = read(b"0 1 * * * one\r\n0 2 * * * \xff\n\n0 3 * * * three", &options());
    assert_eq!(schedules(&import), ["1 one: 0 1 * * * UTC", "4 three: 0 3 * * * UTC"]);
    assert_eq!(payload(&import, "one"), json!({"command": "one"}));
    assert_eq!(notes(&import, Severity::Error), ["2:11 is not UTF-8 text"]);
}

#[test]
fn extensions_of_some_crons_are_imported_or_reported() {
    let text = "RANDOM_DELAY=45\nCRON_TZ = 'Europe/Berlin'\n0~59 3 * * * /bin/spread\n@daily -n -s one\n\
                5-0~9 * * * * bad\n0 22-2 * * * night\n* * * * * * six\n@every_minute x\n'A B'=\"c d\"\n0 1 * * * cat%\n";
    let import = read(text.as_bytes(), &options());
    let berlin = schedules(&import);
    assert_eq!(berlin.len(), 3, "{berlin:#?}");
    assert!(
        berlin[0].starts_with("3 spread: ") && berlin[0].ends_with(" 3 * * * Europe/Berlin"),
        "{berlin:#?}"
    );
    assert_eq!(berlin[1..], ["4 one: @daily Europe/Berlin", "10 cat: 0 1 * * * Europe/Berlin"]);
    assert_eq!(import.schedules[1].draft.definition.overlap.as_deref(), Some("skip"));
    assert_eq!(payload(&import, "cat"), json!({"command": "cat"}));
    assert_eq!(notes(&import, Severity::Warning), ["9 A B is not carried over"]);
    assert!(import.schedules.iter().all(|found| found.draft.definition.jitter.as_deref() == Some("45m")));
    let lines: Vec<String> = notes(&import, Severity::Error);
    let lines: Vec<&str> = lines.iter().map(|text| text.split(' ').next().unwrap()).collect();
    assert_eq!(lines, ["5", "6:3", "7", "8:1"]);
    let advice = notes(&import, Severity::Info);
    assert!(advice.iter().any(|text| text.starts_with("3 cron chooses a random time")), "{advice:#?}");
}

// Lines that Debian's cron runs in another way are reported.

#[test]
fn backslashes_and_ranges_up_to_sunday_are_reported() {
    let crontab =
        "PATH=/bin\n0 1 * * Mon-Sun one\n0 2 * * sun two\n0 3 * * * grep 'a\\\\b'\n0 4 * * * grep 'a\\b'\n";
    let ran = cli_reading(&["import", "crontab", "-", "--tz", "UTC"], crontab);
    assert_eq!(ran.exit, ExitStatus::Done, "{}", ran.err);
    let notes: Vec<&str> = ran.err.lines().filter(|line| line.contains(": note: ")).collect();
    assert_eq!(
        notes,
        [
            "-:2: note: the schedule runs on \"mon-sun\", as in cronie since March 2025; older crons do not",
            "-:4: note: the command keeps `\\\\`, as in cronie; Debian's cron replaces it with `\\`",
            "-:4: note: exit code 1 of `grep` counts as a success: it only means no",
            "-:5: note: exit code 1 of `grep` counts as a success: it only means no",
        ]
    );
}

#[test]
fn a_step_without_a_range_is_imported_with_a_note() {
    let ran = cli_reading(&["import", "crontab", "-", "--tz", "UTC"], "5/10 * * * * one\n*/10 * * * * two\n");
    assert_eq!(ran.exit, ExitStatus::Done, "{}", ran.err);
    assert!(ran.out.contains("cron: 5/10 * * * *"), "{}", ran.out);
    let notes: Vec<&str> = ran.err.lines().filter(|line| line.contains("Debian's cron rejects")).collect();
    assert!(matches!(notes[..], [note] if note.starts_with("-:1: note: `5/10`")), "{}", ran.err);
}

// `MAILTO` becomes the recipients of alerts.

const WITH_MAILTO: &str = "PATH=/bin\n0 1 * * * one\nMAILTO=ops@example.com, dba@example.com\n0 2 * * * two\n\
    MAILTO=a@example.com\n0 3 * * * three\nMAILTO=\"\"\n0 4 * * * four\n";

#[test]
fn mailto_receives_output_and_failures_and_an_empty_one_keeps_the_recipients_of_the_cluster() {
    let node = empty_node(json!({}));
    let args = ["import", "crontab", "-", "--tz", "UTC", "--apply", "--endpoint", &node.url()];
    let ran = cli_reading(&args, WITH_MAILTO);
    assert_eq!(ran.exit, ExitStatus::Done, "{}", ran.err);
    let applied = applied(&node);
    let notify: Vec<Value> =
        applied.as_array().unwrap().iter().map(|schedule| schedule["notify"].clone()).collect();
    let notifying = |email: Value| json!({ "on": ["failed", "recovered", "missing", "output"], "email": email, "inherit": true });
    let both = json!(["ops@example.com", "dba@example.com"]);
    assert_eq!(notify, [Value::Null, notifying(both), notifying(json!(["a@example.com"])), Value::Null]);
    for note in ["the cluster's notification channels get their alerts too", "nobody gets the output"] {
        assert_eq!(ran.err.matches(note).count(), 1, "{}", ran.err);
    }
}

/// Imports the job `one` with a `MAILTO`, and asserts that it is stored without `inherit`. Returns the messages.
fn import_without_inherit(node: &Node) -> String {
    let args = ["import", "crontab", "-", "--tz", "UTC", "--apply", "--replace", "--endpoint", &node.url()];
    let ran = cli_reading(&args, "MAILTO=a@example.com\n# name: one\n0 1 * * * one\n");
    assert_eq!(ran.exit, ExitStatus::Done, "{}", ran.err);
    let notify = applied(node)[0]["notify"].clone();
    assert!(notify["email"][0] == "a@example.com" && notify.get("inherit").is_none(), "{notify}");
    ran.err
}

#[test]
fn a_second_import_does_not_add_the_inherited_channels() {
    let stored = json!({"namespace": "default", "name": "one", "notify": {"email": ["a@example.com"]}});
    let body = complete("ApplyResponse", json!({"items": [complete("Schedule", stored)]}));
    let node = Node::start(move |_| json_response(200, body.clone()));
    assert!(import_without_inherit(&node).contains("still alerts only MAILTO"));
}

// The frequency of a line decides its catch-up policy, and the concurrency of the suggested worker.

/// Returns the schedule of a crontab with one job.
fn schedule(line: &str, more: &[&str]) -> Value {
    let node = empty_node(json!({}));
    let url = node.url();
    let args = ["import", "crontab", "-", "--tz", "Europe/Berlin", "--apply", "--endpoint", &url];
    let ran = cli_reading(&[&args, more].concat(), line);
    assert_eq!(ran.exit, ExitStatus::Done, "{}", ran.err);
    applied(&node)[0].clone()
}

fn suggested_concurrency(crontab: &str) -> usize {
    let ran = cli_reading(&["import", "crontab", "-"], crontab);
    ran.err.trim_end().rsplit_once("campanile worker --concurrency ").unwrap().1.parse().unwrap()
}

#[test]
fn a_line_sets_no_policy() {
    for flags in [&[][..], &["--url", "http://h/"]] {
        let schedule = schedule("@daily job\n", flags);
        for policy in ["preset", "overlap", "catch_up", "delivery", "retry"] {
            assert_eq!(schedule[policy], Value::Null, "{policy}");
        }
    }
}

#[test]
fn the_suggested_worker_has_a_slot_for_each_line() {
    assert_eq!(suggested_concurrency("@daily one\n* * * * * two\n"), 20);
    assert_eq!(suggested_concurrency(&"* * * * * job\n".repeat(35)), 35);
}

#[test]
fn a_run_that_hangs_under_flock_blocks_the_next_runs() {
    for (command, overlap) in [
        ("flock -n /l job", Some("skip")),
        ("/usr/bin/flock -E 0 --nonblock /l job 2>&1 | logger", Some("skip")),
        ("sh -c 'flock -w 0 /l job || true'", Some("skip")),
        ("cd /a && flock -w 600 /l job", Some("queue_one")),
        ("flock /l job -n", None),
    ] {
        let import = read(format!("* * * * * {command}\n").as_bytes(), &for_workers());
        assert_eq!(import.schedules[0].draft.definition.overlap.as_deref(), overlap, "{command}");
    }
}
