//! Tests which files `import machine` reads, and the names that it gives. Each machine is a temporary directory.

use std::os::unix::fs::symlink;

use campanile_cli::ExitStatus;

use crate::cli_support::machine::Machine;
use crate::cli_support::{cli, dead_url};

const JOB: &str = "0 1 * * * root job\n";

#[test]
fn debian_reads_only_plain_names_and_complete_files_that_others_cannot_write() {
    let machine = Machine::debian("a");
    for name in ["Good_1-a", "executable", "job.cron", "job~", "open", "../../opt/linked"] {
        machine.write(&format!("etc/cron.d/{name}"), JOB);
    }
    machine.set_mode("etc/cron.d/executable", 0o755);
    machine.set_mode("etc/cron.d/open", 0o664);
    machine.write("etc/cron.d/cut", JOB.trim_end());
    machine.write("etc/cron.d/folder/job", JOB);
    symlink("/opt/linked", machine.path("etc/cron.d/link")).unwrap();
    symlink("nothing", machine.path("etc/cron.d/dangling")).unwrap();
    machine.write("var/spool/cron/crontabs/j.doe", "@daily job\n");
    machine.write("var/spool/cron/crontabs/readable", "@daily job\n");
    machine.set_mode("var/spool/cron/crontabs/readable", 0o644);
    machine.write("var/spool/cron/misplaced", "@daily job\n");
    let (read, ignored) = machine.files();
    let cron_d = |name: &str| format!("/etc/cron.d/{name}");
    assert_eq!(read[..3], ["Good_1-a", "executable", "link"].map(cron_d));
    assert_eq!(read[3..], ["/var/spool/cron/crontabs/j.doe"]);
    assert_eq!(ignored[..6], ["cut", "dangling", "folder", "job.cron", "job~", "open"].map(cron_d));
    assert_eq!(ignored[6..], ["/var/spool/cron/crontabs/readable", "/var/spool/cron/misplaced"]);
}

#[test]
fn red_hat_reads_all_names_except_backups_and_has_its_own_places() {
    let machine = Machine::red_hat("a");
    for name in ["#job#", ".job", "executable", "job.cron", "job.rpmnew", "job~"] {
        machine.write(&format!("etc/cron.d/{name}"), JOB);
    }
    machine.set_mode("etc/cron.d/executable", 0o755);
    machine.write("var/spool/cron/app", "@daily job\n");
    let (read, ignored) = machine.files();
    assert_eq!((read, ignored.len()), (vec!["/etc/cron.d/job.cron".into(), "/var/spool/cron/app".into()], 5));
    let ran = machine.import(&[]);
    assert!(ran.out.contains("user: app") && ran.err.contains("systemctl disable --now crond\n"), "{ran:?}");
}

#[test]
fn a_name_depends_only_on_its_own_line_and_machine() {
    let (daily, weekly) = ("@daily root backup db\n", "@weekly root backup db\n");
    let machine = Machine::debian("a");
    machine.write("etc/cron.d/m", &format!("{daily}{weekly}0 1 * * * root ';'\n"));
    let before = machine.names();
    assert_eq!(before.len(), 3);

    machine
        .write("etc/cron.d/m", &format!("A=b\n0  1 * * *\troot ';'\n@daily app backup db\n{weekly}{daily}"));
    machine.write("etc/cron.d/b", daily);
    machine.write("etc/crontab", daily);
    let grown = machine.names();
    assert!(grown.len() == 6 && grown.is_superset(&before), "{before:?} {grown:?}");

    machine.write("etc/cron.d/m", weekly);
    let shrunk = machine.names();
    assert!(shrunk.len() == 3 && shrunk.is_subset(&grown), "{shrunk:?} {grown:?}");

    machine.write("etc/hostname", "b\n");
    assert!(machine.names().is_disjoint(&grown));
}

#[test]
fn equal_lines_and_equal_names_each_get_a_schedule() {
    let machine = Machine::debian("a");
    machine.write("etc/crontab", &format!("{JOB}{JOB}# name: x\n{JOB}"));
    machine.write("etc/cron.d/other", &format!("# name: x\n{JOB}"));
    let names = machine.names();
    assert!(names.len() == 4 && names.contains("a.x") && names.contains("a.x-2"), "{names:?}");
}

#[test]
fn a_file_that_cannot_be_read_fails_the_import_and_nothing_is_applied() {
    let machine = Machine::debian("a");
    machine.write("etc/crontab", JOB);
    // Root can read files of any mode, but not these.
    symlink("circle", machine.path("etc/cron.d/circle")).unwrap();
    machine.write("var/spool/cron/crontabs", "");
    let url = dead_url();
    for (more, schedules) in [([].as_slice(), 1), (&["--apply", "--endpoint", &url], 0)] {
        let ran = machine.import(more);
        assert_eq!(
            (ran.exit, ran.out.matches("\nname: ").count()),
            (ExitStatus::Failed, schedules),
            "{ran:?}"
        );
        for file in ["/etc/cron.d/circle", "/var/spool/cron/crontabs"] {
            assert!(ran.err.contains(&format!("{file}: not carried over: cannot be read")), "{}", ran.err);
        }
        assert!(ran.err.contains("as root") && !ran.err.contains("next:"), "{}", ran.err);
    }
}

#[test]
fn a_wrong_root_or_name_is_a_usage_error() {
    let machine = Machine::debian("a b");
    let file = machine.path("etc/hostname");
    for (ran, expected) in [
        (machine.import(&[]), "--name"),
        (machine.import(&["--name", "a"]), "nothing to import"),
        (machine.import(&["--name", &"a".repeat(65)]), "at most 64"),
        (cli(&["import", "machine", "--root", file.to_str().unwrap()]), "needs a directory"),
        (
            cli(&["import", "machine", "--root", file.parent().unwrap().to_str().unwrap()]),
            "has no etc/hostname",
        ),
    ] {
        assert!(ran.exit == ExitStatus::Usage && ran.err.contains(expected), "{expected}: {ran:?}");
    }
}
