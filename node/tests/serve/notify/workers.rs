//! Tests the alerts about real workers that are missing or stopped. The node reports after 6 seconds, not after 60.

use std::process::{Child, Stdio};
use std::time::Duration;

use campanile_testkit::wait::blocking::until;
use serde_json::Value;
use tempfile::TempDir;

use super::Fixture;
use crate::serve_support::campanile;

const SPEEDUP: u32 = 100;
/// Longer than a check of the leader, and than the interval between two alerts.
const SILENCE: Duration = Duration::from_secs(5);

/// A worker that is killed when it is dropped. Unlike a `Process`, it leaves its jobs running.
pub(super) struct Worker(Child, #[expect(dead_code, reason = "removes the spool")] TempDir);

impl Drop for Worker {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

impl Fixture {
    fn worker(&self, name: &str) -> Worker {
        self.worker_with(name, &["--ttl", "3s"])
    }

    pub(super) fn worker_with(&self, name: &str, flags: &[&str]) -> Worker {
        let (endpoint, spool) = (format!("http://127.0.0.1:{}", self.api), TempDir::new().unwrap());
        let mut worker = campanile();
        worker
            .args(["worker", "--name", name, "--endpoint", &endpoint, "--spool"])
            .arg(spool.path())
            .args(flags);
        Worker(worker.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap(), spool)
    }

    pub(super) fn text(&self, arguments: &[&str]) -> String {
        let output = self.run(arguments);
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    pub(super) fn json_lines(&self, arguments: &[&str]) -> Vec<Value> {
        let text = self.text(&[arguments, &["-o", "jsonl"]].concat());
        text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    }

    fn subjects(&self) -> Vec<String> {
        self.slack().iter().map(|message| super::subject(message).to_owned()).collect()
    }

    /// Waits until the cluster expects this many workers to stay.
    fn wait_for_workers(&self, count: usize) {
        until(|| self.json_lines(&["worker", "ls"]).len() == count);
        // The leader checks twice a second.
        std::thread::sleep(Duration::from_secs(2));
    }
}

#[test]
fn firings_without_a_worker_are_reported_once_while_they_wait_and_count_as_late() {
    let fixture = Fixture::new();
    let _node = fixture.start(SPEEDUP);
    let created = fixture.run(&["schedule", "create", "job", "--every", "1s", "--command", "true"]);
    assert!(
        String::from_utf8_lossy(&created.stderr).contains("no worker has asked for work from queue default")
    );
    fixture.wait_for_messages();
    std::thread::sleep(SILENCE);
    assert_eq!(fixture.subjects(), ["default/job is waiting: `no worker for queue default`"]);
    assert!(fixture.text(&["schedule", "ls", "--status", "waiting"]).contains("no worker for queue default"));

    let paused = fixture.text(&["schedule", "pause", "job", "--waiting", "run"]);
    assert!(paused.contains("firings will still run"), "{paused}");
    let waiting = fixture.json_lines(&["firing", "ls", "-s", "job"]);
    let kept = waiting[waiting.len() - 2]["scheduled_at"].as_str().unwrap();
    let cancelled = fixture.text(&["firing", "cancel", "--queue", "default", "--before", kept]);
    assert_eq!(cancelled, format!("cancelled {}\n", waiting.last().unwrap()["id"].as_str().unwrap()));

    let _worker = fixture.worker("w");
    until(|| fixture.subjects().len() > 1);
    assert_eq!(fixture.subjects()[1..], ["default/job no longer waits for a worker"]);
    let started = fixture.json_lines(&["firing", "ls", "-s", "job"]);
    assert!(started[started.len() - 2]["start_delay_ms"].as_u64().unwrap() > 6_000, "{started:?}");

    fixture.text(&["schedule", "create", "other", "--every", "1s", "--queue", "none", "--command", "true"]);
    until(|| !fixture.json_lines(&["firing", "ls", "-s", "other"]).is_empty());
    assert_eq!(
        fixture.text(&["schedule", "pause", "other"]),
        "paused default/other; the runs that were waiting are skipped\n"
    );
}

#[test]
fn a_stopped_worker_gives_one_message_while_it_is_away_and_one_when_it_is_back() {
    let fixture = Fixture::new();
    let _node = fixture.start(SPEEDUP);
    let worker = fixture.worker("db1");
    fixture.wait_for_workers(1);
    // In this order, so that the result does not depend on whether it dies with a lease. `health_worker.txt` has that case.
    drop(worker);
    for name in ["one", "two"] {
        fixture.text(&["schedule", "create", name, "--every", "1s", "--command", "true"]);
    }
    fixture.wait_for_messages();
    std::thread::sleep(SILENCE);
    assert_eq!(fixture.subjects(), ["worker db1 is away"]);
    assert_eq!(fixture.json_lines(&["worker", "ls"])[0]["state"], "away");

    let _worker = fixture.worker("db1");
    until(|| fixture.subjects().len() > 1);
    std::thread::sleep(SILENCE);
    assert_eq!(fixture.subjects(), ["worker db1 is away", "worker db1 is back"]);
}

#[test]
fn each_scheduled_time_waits_for_a_machine_that_is_away_until_it_is_forgotten() {
    let fixture = Fixture::new();
    let _node = fixture.start(SPEEDUP);
    let (_stays, leaves) = (fixture.worker("stays"), fixture.worker("leaves"));
    fixture.wait_for_workers(2);
    drop(leaves);
    fixture.text(&["schedule", "create", "certs", "--every", "1s", "--command", "true", "--every-worker"]);
    let newest = || fixture.json_lines(&["firing", "ls", "-s", "certs", "--limit", "4"]);
    until(|| newest().iter().any(|firing| firing["worker"] == "leaves" && firing["worker_was_away"] == true));
    fixture.wait_for_messages();
    assert_eq!(fixture.subjects(), ["worker leaves is away (default/certs)"]);

    assert_eq!(fixture.text(&["worker", "forget", "leaves"]), "forgot leaves in queue default\n");
    assert_eq!(fixture.json_lines(&["schedule", "get", "certs"])[0]["status"]["away_workers"], Value::Null);
    until(|| newest().iter().all(|firing| firing["worker"] == "stays"));
}

#[test]
fn a_paused_machine_is_left_out_without_a_message_also_after_its_restart() {
    let fixture = Fixture::new();
    let _node = fixture.start(SPEEDUP);
    let (_stays, repaired) = (fixture.worker("stays"), fixture.worker("repaired"));
    fixture.wait_for_workers(2);
    let said = fixture.text(&["worker", "pause", "repaired"]);
    assert!(
        said.starts_with("paused repaired in queue default\n") && said.contains("every_worker"),
        "{said}"
    );
    drop(repaired);
    let _repaired = fixture.worker("repaired");
    fixture.text(&["schedule", "create", "certs", "--every", "1s", "--command", "true", "--every-worker"]);
    let firings = || fixture.json_lines(&["firing", "ls", "-s", "certs"]);
    until(|| firings().len() >= 3);
    assert!(firings().iter().all(|firing| firing["worker"] == "stays"), "{:?}", firings());
    assert_eq!(fixture.json_lines(&["worker", "ls"])[0]["state"], "paused");
    assert!(fixture.text(&["status"]).contains("Paused workers: repaired."));
    assert!(fixture.text(&["worker", "pause", "repaired"]).contains("already paused by"));
    assert_eq!(fixture.text(&["worker", "resume", "stays"]), "stays was not paused in queue default\n");

    assert_eq!(fixture.text(&["worker", "resume", "repaired"]), "resumed repaired in queue default\n");
    until(|| firings().iter().any(|firing| firing["worker"] == "repaired" && firing["state"] == "succeeded"));
    let audit = fixture.text(&["audit", "ls", "-o", "json"]);
    assert!(audit.contains("pause_worker") && audit.contains("resume_worker"), "{audit}");
    assert_eq!(fixture.subjects(), [""; 0]);
}
