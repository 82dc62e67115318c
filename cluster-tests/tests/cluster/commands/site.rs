//! A cluster with workers, and commands that run until the test releases them.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use campanile_cluster_tests::binary;
use campanile_cluster_tests::cluster::{Cluster, Options};
use campanile_cluster_tests::process::Process;
use campanile_cluster_tests::wait::wait_for;
use campanile_testkit::seed::Seed;
use serde_json::{Value, json};
use tempfile::TempDir;

pub(super) const WITHIN: Duration = Duration::from_secs(60);
/// The duration of leases. A loaded machine must be able to renew them.
pub(super) const TTL: Duration = Duration::from_secs(6);

/// Notes its start, SIGTERM and its end in a journal. It prints a line every 200 ms, and notes if an earlier attempt
/// still runs: that has a lock.
const COMMAND: &str = r#"
note() { echo "$1 $CAMPANILE_ATTEMPT" >> "$JOB.journal"; }
exec 9>> "$JOB.lock"; flock -n 9 || note beside
trap 'note term; exit 0' TERM
note start
until [ -e "$JOB.go" ]; do n=$((n + 1)); echo "line $n"; sleep 0.2; done
seq 1000; echo last; note end
"#;

/// The three rules for a command whose worker cannot reach the cluster.
#[derive(Debug, Clone, Copy)]
pub(super) enum Rule {
    AtMostOnce,
    Overlapping,
    Exclusive,
}

pub(super) struct Site {
    pub(super) cluster: Cluster,
    pub(super) folder: TempDir,
}

/// A firing of [`COMMAND`].
pub(super) struct Job {
    pub(super) firing: String,
    files: PathBuf,
}

impl Site {
    pub(super) async fn start(nodes: usize) -> Self {
        let cluster = Cluster::start(Options { nodes, ..Options::new(Seed::from_environment()) }).await;
        Self { cluster, folder: tempfile::tempdir().unwrap() }
    }

    /// Starts a worker. Workers with the same name have the same spool.
    pub(super) fn worker(&self, name: &str, flags: &[&str]) -> Process {
        let urls: Vec<String> = self.cluster.node_numbers().map(|node| self.cluster.url(node)).collect();
        self.worker_at(&urls.join(","), name, flags)
    }

    /// Starts a worker with these endpoints.
    pub(super) fn worker_at(&self, endpoints: &str, name: &str, flags: &[&str]) -> Process {
        let mut command = binary::campanile(["worker", "--name", name, "--quiet", "--endpoint", endpoints]);
        command.args(flags).env("CAMPANILE_TOKEN_FILE", self.cluster.token_file());
        if !flags.contains(&"--ttl") {
            command.arg("--ttl").arg(format!("{}s", TTL.as_secs()));
        }
        Process::start(command, &self.folder.path().join(format!("{name}.log"))).unwrap()
    }

    /// Creates a schedule in the queue `default`, triggers it and waits for the start of its command.
    pub(super) async fn run(&self, name: &str, rule: Rule) -> Job {
        self.run_in("default", name, rule).await
    }

    pub(super) async fn run_in(&self, queue: &str, name: &str, rule: Rule) -> Job {
        let job = self.trigger(queue, name, rule).await;
        job.noted("start 1").await;
        job
    }

    /// Creates a schedule and triggers it.
    pub(super) async fn trigger(&self, queue: &str, name: &str, rule: Rule) -> Job {
        let files = self.folder.path().join(name);
        let mut body = json!({"specs": [], "target": {"command": {"run": COMMAND, "env": {"JOB": files}, "queue": queue}}});
        match rule {
            Rule::AtMostOnce => body["delivery"] = json!("at_most_once"),
            Rule::Overlapping => body["retry"] = json!({"initial": "100ms", "max_attempts": 5}),
            Rule::Exclusive => {
                body["retry"] = json!({"initial": "100ms", "max_attempts": 5});
                body["overlap"] = json!("skip");
            }
        }
        let created = self.cluster.api(1).put(&format!("/v1/schedules/t/{name}"), &body).await.unwrap();
        assert_eq!(created.status, 201, "{}", created.body);
        let triggered = self.post(&format!("/v1/schedules/t/{name}/trigger"), &json!({})).await;
        Job { firing: triggered["id"].as_str().unwrap().to_owned(), files }
    }

    pub(super) async fn post(&self, path: &str, body: &Value) -> Value {
        let response = self.cluster.api(1).post(path, body).await.unwrap();
        assert!(response.is_success(), "{path}: {}", response.body);
        response.body
    }

    /// Waits until a firing fulfils a condition, and returns it.
    pub(super) async fn firing(&self, id: &str, what: &str, condition: impl Fn(&Value) -> bool) -> Value {
        wait_for(what, WITHIN, async || {
            for node in self.cluster.node_numbers() {
                if let Ok(response) = self.cluster.api(node).get(&format!("/v1/firings/{id}")).await {
                    return Some(response.body).filter(&condition);
                }
            }
            None
        })
        .await
    }

    /// Waits for a state of a firing. Returns the worker and the outcome of each attempt.
    pub(super) async fn attempts(&self, job: &Job, state: &str) -> Vec<String> {
        let what = format!("{} to be {state}", job.files.display());
        let firing = self.firing(&job.firing, &what, |firing| firing["state"] == state).await;
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let attempts = firing["attempts"].as_array().unwrap().iter();
        attempts.map(|one| format!("{} {}", text(&one["holder"]["worker"]), text(&one["outcome"]))).collect()
    }

    /// Releases a command, and asserts that it has run once on `worker`, undisturbed and with its whole output.
    pub(super) async fn assert_ran_once(&self, job: &Job, worker: &str) {
        job.release();
        assert_eq!(self.attempts(job, "succeeded").await, [format!("{worker} succeeded")]);
        assert_eq!(job.journal(), ["start 1", "end 1"]);
        let output = self.logs(job);
        let lines: Vec<&str> = output.lines().collect();
        let printed = (1..=lines.len().saturating_sub(1001)).map(|n| format!("line {n}"));
        let expected: Vec<String> =
            printed.chain((1..=1000).map(|n| n.to_string())).chain(["last".into()]).collect();
        assert!(lines == expected, "{}: {output}", job.files.display());
    }

    /// Returns what `campanile logs` prints.
    pub(super) fn logs(&self, job: &Job) -> String {
        let output = binary::run_to_end(self.cluster.command(&["logs", &job.firing]));
        assert_eq!(output.code, Some(0), "{output}");
        output.stdout
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.folder.disable_cleanup(true);
            eprintln!("the logs of the workers are in {}", self.folder.path().display());
        }
    }
}

impl Job {
    pub(super) fn journal(&self) -> Vec<String> {
        let text = fs::read_to_string(self.files.with_extension("journal")).unwrap_or_default();
        text.lines().map(str::to_owned).collect()
    }

    /// Waits for a line in the journal.
    pub(super) async fn noted(&self, line: &str) {
        let what = format!("{line:?} of {}", self.files.display());
        wait_for(&what, WITHIN, async || self.journal().iter().any(|noted| noted == line).then_some(()))
            .await;
    }

    /// Lets all attempts end.
    pub(super) fn release(&self) {
        fs::write(self.files.with_extension("go"), "").unwrap();
    }
}

/// Waits for longer than a lease.
pub(super) async fn outlast_lease() {
    tokio::time::sleep(TTL + Duration::from_secs(1)).await;
}
