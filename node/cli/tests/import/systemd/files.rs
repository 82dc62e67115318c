//! Tests which files make up a unit, and which timers they give.

use std::collections::BTreeMap;
use std::os::unix::fs::symlink;
use std::path::Path;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::cli_support::{CommandOutput, cli, cli_reading};

const DAILY: &str = "[Timer]\nOnCalendar=daily\n";
const JOB: &str = "[Service]\nExecStart=job %i\n";

/// Writes files below a directory. A text that starts with `->` is the target of a link.
pub(super) fn write(root: &Path, files: &[(impl AsRef<str>, impl AsRef<str>)]) {
    for (name, text) in files {
        let path = root.join(name.as_ref());
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        match text.as_ref().strip_prefix("->") {
            Some(target) => symlink(target, path).unwrap(),
            None => std::fs::write(path, text.as_ref()).unwrap(),
        }
    }
}

/// Returns the printed schedules by the names of their timers.
pub(super) fn schedules(ran: &CommandOutput) -> BTreeMap<String, Value> {
    let documents =
        ran.out.split("\n---\n").filter_map(|text| text.strip_prefix("# unit: ")?.split_once('\n'));
    documents.map(|(timer, yaml)| (timer.to_owned(), serde_saphyr::from_str(yaml).unwrap())).collect()
}

/// Returns the value at a JSON pointer of each schedule.
fn values(ran: &CommandOutput, pointer: &str) -> Value {
    let value = |schedule: Value| schedule.pointer(pointer).cloned().unwrap_or_default();
    schedules(ran).into_iter().map(|(timer, schedule)| (timer, value(schedule))).collect()
}

fn import(files: &[(&str, &str)], path: &str, more: &[&str]) -> CommandOutput {
    let root = TempDir::new().unwrap();
    write(root.path(), files);
    cli(&[&["import", "systemd", root.path().join(path).to_str().unwrap(), "--tz", "UTC"], more].concat())
}

const RUN: &str = "/target/command/run";

#[test]
fn a_comment_with_the_name_of_another_unit_is_only_a_comment() {
    let files = [
        ("backup.timer", "# /etc/systemd/system/backup.timer\n[Timer]\nOnCalendar=daily\n"),
        ("backup.service", "# /etc/systemd/system/backup.service\n[Service]\nExecStart=backup\n"),
        ("prune.timer", "# /etc/systemd/system/backup.timer\n[Timer]\nOnCalendar=monthly\n"),
        (
            "prune.service",
            "# /lib/backup.service\n[Service]\n\n# /lib/backup.service.d/a.conf\nExecStart=prune\n",
        ),
    ];
    let printed = files.map(|(name, text)| format!("# /etc/systemd/system/{name}\n{text}")).join("\n");
    for ran in [import(&files, "", &[]), cli_reading(&["import", "systemd", "-"], &printed)] {
        let runs = json!({"backup.timer": "ExecStart=backup", "prune.timer": "ExecStart=prune"});
        assert_eq!(values(&ran, RUN), runs, "{}", ran.err);
        assert_eq!(
            schedules(&ran)["prune.timer"]["specs"],
            json!([{"cron": "0 0 1 * *", "time_zone": "UTC"}])
        );
    }
    let ambiguous = format!("{printed}\n# /etc/systemd/system/backup.service\n[Service]\nExecStart=other\n");
    let ran = cli_reading(&["import", "systemd", "-"], &ambiguous);
    assert!(ran.err.contains("backup.timer: backup.service: the input has two files"), "{}", ran.err);
}

#[test]
fn drop_ins_of_all_kinds_and_directories_apply_in_the_order_of_their_names() {
    let set = |name: &str| format!("[Service]\nEnvironment={name}=1 LAST={name}\n");
    let [kind, family, template, instance, hidden] =
        ["KIND", "FAMILY", "TEMPLATE", "INSTANCE", "HIDDEN"].map(set);
    let files = [
        ("etc/systemd/system/db-dump@shop.timer", DAILY),
        ("usr/lib/systemd/system/db-dump@.service", JOB),
        ("usr/lib/systemd/system/other.timer", DAILY),
        ("usr/lib/systemd/system/service.d/4.conf", &kind),
        ("run/systemd/system/db-.service.d/3.conf", &family),
        ("etc/systemd/system/db-dump@.service.d/2.conf", &template),
        ("etc/systemd/system/db-dump@shop.service.d/1.conf", &instance),
        ("etc/systemd/system/db-dump@.service.d/1.conf", &hidden),
        ("usr/lib/systemd/system/db-dump@shop.service.d/2.conf", &hidden),
        ("usr/lib/systemd/system/db-dump@.service.d/5.conf", &hidden),
        ("etc/systemd/system/db-dump@.service.d/5.conf", "->/dev/null"),
        ("etc/systemd/system/db-dump@shop.service.d/6.conf.bak", &hidden),
        ("etc/systemd/system/db-dump@blog.service.d/7.conf", &hidden),
    ];
    for path in ["etc/systemd/system/", "etc/systemd/system/db-dump@shop.timer"] {
        let ran = import(&files, path, &[]);
        let env = json!({"FAMILY": "1", "INSTANCE": "1", "KIND": "1", "LAST": "KIND", "TEMPLATE": "1"});
        assert_eq!(values(&ran, "/target/command/env"), json!({"db-dump@shop.timer": env}), "{}", ran.err);
        let unused = ran.err.lines().find(|line| line.contains("no timer uses")).unwrap();
        for file in ["@.service.d/1.conf", "shop.service.d/2.conf", "5.conf", "6.conf.bak", "7.conf"] {
            assert!(unused.contains(file), "{file}: {unused}");
        }
        assert_eq!(unused.matches(".conf").count(), 5, "{unused}");
    }
}

#[test]
fn a_template_gives_its_enabled_and_named_instances() {
    let mut files = vec![("dump@.timer", DAILY), ("dump@.service", JOB)];
    let alone = import(&files, "", &[]);
    assert!(
        alone.err.contains("dump@.timer is a template; name an instance with --instance"),
        "{}",
        alone.err
    );
    assert_eq!(values(&import(&files, "dump@a.timer", &[]), RUN), json!({"dump@a.timer": "ExecStart=job a"}));
    files
        .extend([("timers.target.wants/dump@b.timer", "->../dump@.timer"), ("dump@c.timer.d/a.conf", DAILY)]);
    let ran = import(&files, "", &["--instance", "d", "--strict"]);
    let timers: Vec<String> = schedules(&ran).into_keys().collect();
    assert_eq!(timers, ["dump@b.timer", "dump@c.timer", "dump@d.timer"]);
    assert!(ran.err.contains("3 timers carried over, 0 not"), "{}", ran.err);
}

#[test]
fn masks_and_second_names_do_not_become_jobs() {
    let starts = |service: &str| format!("{DAILY}Unit={service}\n");
    let (by_alias, by_name) = (starts("alias.service"), starts("real.service"));
    let files = [
        ("off.timer", "->/dev/null"),
        ("empty.timer", DAILY),
        ("empty.service", ""),
        ("real.service", JOB),
        ("alias.service", "->real.service"),
        ("by-alias.timer", &by_alias),
        ("one.timer", &by_name),
        ("two.timer", &by_name),
        ("one copy.timer", &by_name),
    ];
    let ran = import(&files, "", &[]);
    let key = "default.real.service";
    assert_eq!(values(&ran, "/concurrency_key"), json!({"one.timer": key, "two.timer": key}), "{}", ran.err);
    for part in [
        "note: off.timer is masked",
        "not carried over: empty.timer: empty.service is masked",
        "alias.service is another name for real.service",
        "no timer uses one copy.timer",
    ] {
        assert!(ran.err.contains(part), "{part}: {}", ran.err);
    }
    let changed = import(&[files.as_slice(), &[("alias.service.d/a.conf", JOB)]].concat(), "one.timer", &[]);
    assert!(changed.out.is_empty() && changed.err.contains("is for another name"), "{}", changed.err);
}

#[test]
fn the_units_of_a_user_start_at_home_and_never_get_other_rights() {
    let printed = |directory: &str, lines: &str| {
        format!(
            "# {directory}/a.timer\n{DAILY}\n# {directory}/a.service\n[Service]\nExecStart=+%h/save %u %E\n{lines}"
        )
    };
    let of_user = "/home/no-such-user/.config/systemd/user";
    let ran = cli_reading(&["import", "systemd", "-"], &printed(of_user, ""));
    let run = "WorkingDirectory=-/home/no-such-user\n\
               ExecStart=/home/no-such-user/save no-such-user /home/no-such-user/.config";
    let command = json!({"run": run, "systemd": true, "user": "no-such-user", "queue": "default"});
    assert_eq!(values(&ran, "/target/command"), json!({"a.timer": command}), "{}", ran.err);
    assert!(
        ran.err.contains("systemctl --user disable --now a.timer") && !ran.err.contains("root"),
        "{}",
        ran.err
    );
    let as_root = cli_reading(&["import", "systemd", "-"], &printed(of_user, "User=root"));
    assert!(as_root.err.contains("cannot change the user"), "{}", as_root.err);
    let tested = cli_reading(&["import", "systemd", "-"], &printed(of_user, "[Unit]\nConditionUser=!root"));
    assert!(tested.err.contains("a worker would test its own user"), "{}", tested.err);

    // In the units of the system, the specifiers are those of root, whatever `User=` says.
    let of_system = cli_reading(&["import", "systemd", "-"], &printed("/etc/systemd/system", "User=man"));
    assert_eq!(values(&of_system, RUN)["a.timer"], format!("ExecStart=+{}/save root /etc", "/root"));

    let copied = import(&[("a.timer", DAILY), ("a.service", JOB)], "", &["--user", "no-such-user"]);
    assert_eq!(values(&copied, RUN)["a.timer"], "WorkingDirectory=-~\nExecStart=job \"\"");
}

#[test]
fn a_timer_that_is_not_enabled_is_paused() {
    let files = [
        ("units/on.timer", DAILY),
        ("units/on.service", JOB),
        ("units/off.timer", DAILY),
        ("units/off.service", JOB),
        ("units/timers.target.wants/on.timer", "->../on.timer"),
    ];
    let ran = import(&files, "units", &[]);
    assert_eq!(values(&ran, "/paused"), json!({"off.timer": true, "on.timer": null}));
    assert!(ran.err.contains("off.timer is not enabled"), "{}", ran.err);

    let ran = import(&files[..4], "units", &[]);
    assert_eq!(values(&ran, "/paused"), json!({"off.timer": null, "on.timer": null}));
    assert!(ran.err.contains("does not show which timers are enabled"), "{}", ran.err);
}
