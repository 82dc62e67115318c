//! Compares the output for a realistic file of each format with a golden file.

use std::path::Path;

use campanile_cli::ExitStatus;

use crate::cli_support::cli_reading;

/// Compares the output of an import of `tests/data/FILE` with `tests/data/FILE.imported`.
fn compare(format: &str, file: &str, more: &[&str]) {
    let data = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data");
    let text = std::fs::read_to_string(data.join(file)).unwrap();
    let args = [&["import", format, "-"], more].concat();
    let ran = cli_reading(&args, &text);
    assert_eq!(ran.exit, ExitStatus::Done, "{}", ran.err);
    let actual = format!("{}=== standard error ===\n{}", ran.out, ran.err);
    let path = data.join(format!("{file}.imported"));
    if std::env::var_os("IMPORT_UPDATE").is_some() {
        std::fs::write(&path, &actual).unwrap();
    }
    let committed = std::fs::read_to_string(&path).unwrap_or_default();
    assert!(
        committed == actual,
        "{} does not match the output of the import; if the change is intended, run\n\
         IMPORT_UPDATE=1 cargo test -p campanile --test cli import::golden\n{actual}",
        path.display()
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
