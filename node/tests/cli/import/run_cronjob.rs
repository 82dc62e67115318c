//! Tests the script that runs an imported CronJob, with a `kubectl` that answers from environment variables.

use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use tempfile::NamedTempFile;

/// Returns the command for the second attempt of a run, and the file that lists the calls of `kubectl`.
fn script(answers: &[(&str, &str)]) -> (Command, NamedTempFile) {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR"));
    let path = format!("{}:{}", folder.join("tests/data/bin").display(), std::env::var("PATH").unwrap());
    let calls = NamedTempFile::new().unwrap();
    let mut command = Command::new("sh");
    command.arg(folder.join("../deploy/kubernetes/run-cronjob")).args(["shop", "backup"]);
    command.env("PATH", path).env("CALLS", calls.path());
    command.envs([("CAMPANILE_FIRING", "frg_1"), ("CAMPANILE_ATTEMPT", "2")]);
    command.envs([("JOBS", ""), ("STATE", "Complete"), ("CODES", "")]).envs(answers.iter().copied());
    (command, calls)
}

/// Runs the script. Returns its exit code, standard output, and the calls of `kubectl`.
fn run(answers: &[(&str, &str)]) -> (Option<i32>, String, String) {
    let (mut command, calls) = script(answers);
    let ran = command.output().unwrap();
    (
        ran.status.code(),
        String::from_utf8(ran.stdout).unwrap(),
        std::fs::read_to_string(calls.path()).unwrap(),
    )
}

#[test]
fn the_exit_code_and_the_logs_are_those_of_the_container() {
    for (state, codes, expected) in [
        ("Complete", "0:Completed ", 0),
        ("Failed", "0:Completed 42:Error ", 42),
        ("Failed", "137:OOMKilled ", 137),
        ("Failed", "", 1),
    ] {
        let (code, output, calls) = run(&[("STATE", state), ("CODES", codes)]);
        assert_eq!((code, output.as_str()), (Some(expected), "a line\n"), "{codes}: {calls}");
        assert!(calls.contains("create job backup-") && calls.contains("--from=cronjob/backup"), "{calls}");
    }
}

#[test]
fn a_new_attempt_waits_for_the_running_job_of_an_earlier_one() {
    let jobs = "old|2026-12-01T00:00:00Z|\nfailed||Failed\nrunning||\n";
    let (code, _, calls) = run(&[("JOBS", jobs)]);
    assert_eq!(code, Some(0), "{calls}");
    assert!(calls.contains("label job running --overwrite campanile.dev/attempt=2"), "{calls}");
    assert!(!calls.contains("create"), "{calls}");
}

#[test]
fn a_stopped_run_deletes_only_the_job_of_its_own_attempt() {
    let (mut command, calls) = script(&[("STATE", "Running")]);
    let mut child = command.process_group(0).stdout(Stdio::null()).spawn().unwrap();
    let calls = || std::fs::read_to_string(calls.path()).unwrap();
    while !calls().contains(" logs pod ") {
        assert!(child.try_wait().unwrap().is_none(), "{}", calls());
        std::thread::sleep(Duration::from_millis(20));
    }
    let sent = Command::new("kill").args(["-s", "TERM", "--", &format!("-{}", child.id())]).status().unwrap();
    assert!(sent.success());
    assert_eq!(child.wait().unwrap().code(), Some(143), "{}", calls());
    let deleted = "delete jobs --selector=campanile.dev/firing=frg_1,campanile.dev/attempt=2";
    assert!(calls().contains(deleted), "{}", calls());
}
