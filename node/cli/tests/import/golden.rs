//! Compares the output for a realistic file of each format with a golden file.

use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use campanile_cli::ExitStatus;

use crate::cli_support::machine::Machine;
use crate::cli_support::{CommandOutput, cli_reading};

fn data(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data").join(file)
}

/// Compares the output of an import of `tests/data/FILE` with `tests/data/FILE.imported`.
fn compare(format: &str, file: &str, more: &[&str]) {
    let text = std::fs::read_to_string(data(file)).unwrap();
    let args = [&["import", format, "-"], more].concat();
    compare_output(file, &cli_reading(&args, &text));
}

/// Compares an output with `tests/data/NAME.imported`.
fn compare_output(name: &str, ran: &CommandOutput) {
    assert_eq!(ran.exit, ExitStatus::Done, "{}", ran.err);
    let actual = format!("{}=== standard error ===\n{}", ran.out, ran.err);
    let path = data(&format!("{name}.imported"));
    if std::env::var_os("IMPORT_UPDATE").is_some() {
        std::fs::write(&path, &actual).unwrap();
    }
    let committed = std::fs::read_to_string(&path).unwrap_or_default();
    let same = committed.lines().zip(actual.lines()).take_while(|(one, other)| one == other).count();
    let [expected, found] = [&committed, &actual].map(|text| text.lines().nth(same).unwrap_or("(the end)"));
    assert!(
        committed == actual,
        "{}:{} does not match the output of the import:\n- {expected}\n+ {found}\nif the change is intended, run\n\
         IMPORT_UPDATE=1 cargo test --test cli_tests import::golden",
        path.display(),
        same + 1
    );
}

const URL: &str = "https://jobs.internal/run";

#[test]
fn cron_jobs_of_kubernetes_are_imported_as_committed() {
    compare("k8s", "k8s.yaml", &["--url", URL, "-l", "from=k8s"]);
}

#[test]
fn jobs_of_dkron_are_imported_as_committed() {
    compare("dkron", "dkron.json", &["--url", URL, "-n", "ops"]);
}

#[test]
fn a_crontab_is_imported_as_committed() {
    compare("crontab", "crontab", &["--tz", "Europe/Vienna"]);
    let system = ["--system", "--tz", "UTC", "--attempt-timeout", "10m", "--queue", "web-1"];
    compare("crontab", "crontab.system", &system);
}

#[test]
fn timers_of_systemd_are_imported_as_committed() {
    compare("systemd", "systemd.units", &["--tz", "Europe/Vienna"]);
}

#[test]
fn a_machine_is_imported_as_committed() {
    let machine = Machine::debian("web-1");
    machine.write("etc/machine-id", "0123456789abcdef0123456789abcdef\n");
    machine.write("etc/passwd", "root:x:0:0::/:/bin/sh\ndeploy:x:1000:1000::/home/deploy:/bin/sh\n");
    symlink("/usr/share/zoneinfo/Europe/Berlin", machine.path("etc/localtime")).unwrap();
    machine
        .write("etc/crontab", "PATH=/usr/bin:/bin\n17 *\t* * *\troot\tcd / && run-parts /etc/cron.hourly\n");
    machine.write("etc/cron.d/.placeholder", "# DO NOT EDIT OR REMOVE\n");
    machine.write("etc/cron.d/shop", "MAILTO=ops@example.com\n*/5 * * * * www-data php /srv/cron.php\n");
    machine.write("etc/cron.d/shop.dpkg-old", "0 1 * * * root old\n");
    machine.write(
        "var/spool/cron/crontabs/deploy",
        "PATH=/bin\n@reboot start\n# name: dump\n0 3 * * * pg_dump\n",
    );
    machine.write("var/spool/cron/crontabs/gone", "PATH=/bin\n@weekly tidy\n");
    let connection =
        ["--endpoint", "https://a.example:7700,https://b.example:7700", "--ca-file", "my ca.pem"];
    compare_output("machine", &machine.import(&[&["-n", "ops"], connection.as_slice()].concat()));
}
