//! Tests imported lines with a real node, and with the worker that the import suggests.

use campanile_cli::ExitStatus;
use campanile_testkit::wait::blocking::until;
use serde_json::{Value, json};

use crate::cli::real_node::{RealNode, start_in};
use crate::cli_support::cli_reading;

#[test]
fn with_the_suggested_worker_a_hanging_line_does_not_block_the_others() {
    let node = RealNode::start();
    // The first line runs until the folder is deleted.
    let crontab = "# campanile: seconds\n* * * * * * touch hung; while [ -e hung ]; do sleep 1; done\n\
                   # campanile: seconds\n* * * * * * [ ! -e hung ] || touch ran\n";
    let imported = cli_reading(&["import", "crontab", "-", "--apply", "--endpoint", &node.url], crontab);
    let suggested = imported.err.lines().last().unwrap().strip_prefix("  campanile ").unwrap();
    let _worker = start_in(suggested.split(' ').chain(["--endpoint", &node.url]), &node.folder);
    until(|| node.folder.path().join("ran").exists());
}

#[test]
fn a_password_moves_into_a_secret_unless_the_user_declines() {
    let node = RealNode::start();
    let import = |more: &[&str]| {
        let args = [&["import", "crontab", "-", "--endpoint", &node.url], more].concat();
        cli_reading(&args, "PGPASSWORD=hunter2\n0 1 * * * dump\n0 2 * * * vacuum\n")
    };
    assert!(import(&["--no-secrets"]).out.contains("hunter2"));
    let printed = import(&[]);
    assert!(!printed.out.contains("hunter2") && printed.err.contains("needs the secret"), "{printed:?}");
    let moved = import(&["--apply"]);
    assert_eq!(moved.exit, ExitStatus::Done, "{}", moved.err);
    assert!(!format!("{moved:?}{:?}", node.schedules()).contains("hunter2"));
    assert_eq!(node.run(&["secret", "ls", "-o", "name"]).out, "default.dump.pgpassword\n");
    for schedule in node.schedules() {
        assert_eq!(schedule["target"]["command"]["secret_env"]["PGPASSWORD"], "default.dump.pgpassword");
    }
}

#[test]
fn an_import_says_where_a_password_stays_readable() {
    let node = RealNode::start();
    let import = |more: &[&str]| {
        let args = [&["import", "crontab", "-", "--apply", "--endpoint", &node.url], more].concat();
        cli_reading(&args, "PGPASSWORD=hunter2\n0 1 * * * dump --password=hunter3\n").err
    };
    import(&["--no-secrets"]);
    let again = import(&["--secrets"]);
    for part in ["removed, but earlier revisions still show it", "may contain a password"] {
        assert!(again.contains(part), "{part}: {again}");
    }
}

#[test]
fn a_line_with_the_derived_name_of_another_job_replaces_neither_that_job_nor_its_secret() {
    let node = RealNode::start();
    let import = |hour: u8, container: &str, more: &[&str]| {
        let args = ["import", "crontab", "-", "--secrets", "--apply", "--endpoint", &node.url];
        let crontab = format!("TOKEN=for-{container}\n0 {hour} * * * docker exec -t {container} job\n");
        cli_reading(&[&args, more].concat(), &crontab)
    };
    assert_eq!(import(1, "db", &[]).out, "created default/docker-exec\n");
    assert_eq!(import(2, "web", &[]).out, "created default/docker-exec-2\n");
    assert_eq!(import(3, "web", &[]).out, "changed default/docker-exec-2\n");
    assert_eq!(node.run(&["secret", "ls", "-o", "name"]).out.lines().count(), 2);

    // At the same times, it can be an edited line or another job.
    let refused = import(1, "mail", &[]);
    assert!(refused.exit == ExitStatus::Conflict && refused.err.contains("# name:"), "{refused:?}");
    assert_eq!(node.schedules()[0]["revision"], 1);
    assert_eq!(import(1, "mail", &["--replace"]).out, "changed default/docker-exec\n");
}

/// An import of one file must not replace the jobs of another machine.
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

#[test]
fn an_imported_service_runs_with_the_values_and_arguments_of_systemd() {
    let node = RealNode::start();
    let file = node.folder.path().join("login.env");
    std::fs::write(&file, "GREETING=pa$word7&`id`\n").unwrap();
    let service = format!(
        "Type=oneshot\nEnvironmentFile={}\nWorkingDirectory=/etc\nEnvironment=\"OPTIONS=--exclude 'a b' host*\"\n\
         ExecStart=printf [%%s] ${{GREETING}} $OPTIONS\nExecStart=sh -c 'exit 24'\nSuccessExitStatus=24\n\
         ExecStartPost=echo pruned",
        file.display()
    );
    let args = ["import", "systemd", "-", "--apply", "--endpoint", &node.url];
    let units =
        format!("# /lib/a@b.timer\n[Timer]\nOnCalendar=yearly\n\n# /lib/a@.service\n[Service]\n{service}\n");
    let imported = cli_reading(&args, &units);
    assert_eq!(imported.out, "created default/a-b\n", "{}", imported.err);
    let _worker = start_in(["worker", "--endpoint", &node.url], &node.folder);
    node.run(&["schedule", "trigger", "a-b", "--wait"]);
    assert_eq!(node.run(&["logs", "a-b"]).out, "[pa$word7&`id`][--exclude][a b][host*]pruned\n");
}
