//! One job of each kind that runs every second, and the times at which the jobs themselves report their starts.
//!
//! Each job writes the id of its firing into a file. `make failover` builds the programs.

use std::collections::BTreeMap;
use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use campanile_cluster_tests::binary;
use campanile_cluster_tests::process::{Process, tail};
use campanile_cluster_tests::receiver::now;
use campanile_cluster_tests::schedule_fixtures::every;
use campanile_cluster_tests::wait::wait_for;
use campanile_core::model::firing::FiringId;
use campanile_core::primitives::time::Timestamp;
use serde_json::json;

use crate::lab::{Lab, WITHIN};

pub(crate) const KINDS: [&str; 9] =
    ["webhook", "command", GAUGE, "python", "typescript", "go", "rust", "celery", "nestjs"];
/// The only job with a policy. It runs for each time and beside itself, so it shows how far behind the cluster is.
pub(crate) const GAUGE: &str = "gauge";
/// The drivers of the conformance suite, which print each job that starts.
const DRIVERS: [(&str, &str); 4] = [
    ("python", r#""$VENV/python" "$SDK/conformance/driver.py""#),
    ("typescript", r#"node "$SDK/typescript/dist/test/driver.js""#),
    ("go", r#""$ROOT/target/go-driver""#),
    ("rust", r#""$CAMPANILE_RUST_DRIVER""#),
];
const PROGRAMS: [(&str, &str); 5] = [
    ("worker", r#""$BINARY" worker --concurrency 64"#),
    ("redis", "redis-server --bind 127.0.0.1"),
    ("beat", r#""$VENV/celery" -A ticking beat"#),
    ("celery-worker", r#""$VENV/celery" -A ticking worker --pool threads --concurrency 8"#),
    ("replica", r#"node "$SDK/typescript/dist/test/nestjs/replica.js" nestjs.log"#),
];

pub(crate) struct Jobs {
    folder: PathBuf,
    processes: Vec<Process>,
    /// For each kind, the scheduled time and the start of each run.
    starts: BTreeMap<&'static str, Vec<(Timestamp, Timestamp)>>,
}

impl Jobs {
    /// Starts the programs, and waits until every job has run.
    pub(crate) async fn start(lab: &Lab, endpoints: &str, folder: &Path) -> Self {
        let run = |name: &str, script: &str| {
            Process::start(
                shell(Command::new("sh"), lab, endpoints, folder, script),
                &folder.join(format!("{name}.log")),
            )
            .unwrap()
        };
        let mut processes = Vec::from(PROGRAMS.map(|(name, script)| run(name, &format!("exec {script}"))));
        for (name, driver) in DRIVERS {
            let mut requests = fs::File::create(folder.join(name)).unwrap();
            let jobs = json!([{"name": "job", "every": 1_000}]);
            let open =
                json!({"id": 1, "op": "open", "app": name, "namespace": name, "tasks": [], "jobs": jobs});
            writeln!(requests, "{open}").unwrap();
            let process = run(name, &format!("tail --follow {name} | {driver}"));
            wait_for(name, WITHIN, async || process.output().contains(r#""ok""#).then_some(())).await;
            writeln!(requests, "{}", json!({"id": 2, "op": "run"})).unwrap();
            processes.push(process);
        }
        create_schedules(lab, folder).await;
        let (mut jobs, began) =
            (Self { folder: folder.to_owned(), processes, starts: BTreeMap::new() }, now());
        while let Some(kind) = KINDS.iter().find(|kind| jobs.starts.get(*kind).is_none_or(Vec::is_empty)) {
            assert!(now().since(began).as_millis() < 90_000, "{kind} does not run\n{}", jobs.logs());
            jobs.observe_until(lab, now().as_millis() + 500).await;
        }
        jobs
    }

    /// Records the starts until a time in milliseconds. A start in a file is seen up to 20 ms after it has happened.
    pub(crate) async fn observe_until(&mut self, lab: &Lab, end: i64) {
        while let Ok(left @ 1..) = u64::try_from(end - now().as_millis()) {
            for kind in &KINDS[1..] {
                let text = fs::read_to_string(self.folder.join(format!("{kind}.log"))).unwrap_or_default();
                let starts = self.starts.entry(kind).or_default();
                let lines = text.split_inclusive('\n').filter(|line| line.ends_with('\n') && is_start(line));
                starts.extend(lines.skip(starts.len()).map(|line| (scheduled_at(line), now())));
            }
            tokio::time::sleep(Duration::from_millis(left.min(20))).await;
        }
        let calls =
            lab.receiver.calls().into_iter().map(|call| (call.scheduled_at.unwrap(), call.received_at));
        self.starts.insert("webhook", calls.collect());
    }

    /// Returns by how many seconds each start was late, for the run that was due in this second.
    pub(crate) fn delays(&self, kind: &str, second: i64) -> Vec<f64> {
        let starts = self.starts[kind].iter().filter(|(due, _)| due.as_millis() / 1_000 == second);
        starts.map(|(due, started)| started.since(*due).as_millis() as f64 / 1e3).collect()
    }

    /// Returns true if a job of this kind has started since a time in milliseconds.
    pub(crate) fn has_started_since(&self, kind: &str, since: i64) -> bool {
        self.starts[kind].iter().any(|(_, started)| started.as_millis() >= since)
    }

    pub(crate) fn are_running(&mut self) -> bool {
        self.processes.iter_mut().all(Process::is_running)
    }

    /// Returns the end of the output of each program.
    pub(crate) fn logs(&self) -> String {
        let names = PROGRAMS.iter().chain(&DRIVERS).map(|(name, _)| *name).chain(["proxy"]);
        names
            .map(|name| format!("--- {name}\n{}", tail(&self.folder.join(format!("{name}.log")), 4)))
            .collect::<Vec<_>>()
            .join("\n")
    }
}

/// Gives `command`, which starts `sh`, a script and the environment of the programs.
pub(crate) fn shell(
    mut command: Command,
    lab: &Lab,
    endpoints: &str,
    folder: &Path,
    script: &str,
) -> Command {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    command.args(["-c", script]).current_dir(folder);
    command.envs([
        ("BINARY", binary::path().to_owned()),
        ("CAMPANILE_TOKEN_FILE", lab.cluster.token_file()),
        ("PYTHONPATH", root.join("deploy/sdk/python/tests/adapters")),
        ("SDK", root.join("deploy/sdk")),
        ("VENV", root.join("target/sdk-python-adapters/bin")),
        ("ROOT", root),
    ]);
    command.envs([
        ("CAMPANILE_ENDPOINT", endpoints),
        ("REDIS_URL", "redis://127.0.0.1"),
        ("RUNS", "celery.log"),
        ("TZ", "UTC"),
    ]);
    command
}

async fn create_schedules(lab: &Lab, folder: &Path) {
    let command = |name: &str| {
        let run = format!("echo $CAMPANILE_FIRING >> {}/{name}.log", folder.display());
        let mut schedule = every(&format!("t/{name}"), "1s", "");
        schedule.body["target"] = json!({"command": {"run": run}});
        schedule
    };
    let each_time = json!({"overlap": "allow", "delivery": "at_least_once", "catch_up": {"mode": "all"}});
    for schedule in [
        every("t/webhook", "1s", &lab.receiver.url("/"))
            .with(&json!({"target": {"webhook": {"timeout": null}}})),
        command("command"),
        command(GAUGE).with(&each_time),
    ] {
        schedule.create(&lab.cluster.api(1)).await.unwrap();
    }
}

/// Returns true for the line of a command, a driver, Celery or NestJS that reports the start of a measured job.
fn is_start(line: &str) -> bool {
    line.starts_with("frg_")
        || line.contains(r#""event""#)
        || line.contains(r#""task": "tick""#)
        || (line.contains("Jobs.cron") && line.contains(r#""hasEnded":false"#))
}

fn scheduled_at(line: &str) -> Timestamp {
    line.split(['"', '\n']).find_map(|word| word.parse::<FiringId>().ok()).expect(line).scheduled_at
}
