//! The workers of one machine, and jobs that record where and when they run.
//!
//! An exclusive job (`overlap: skip`) starts every second. It ends immediately, unless its machine is told to hold it: then
//! it records ten times a second that it is still running.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use campanile_cluster_tests::process::Process;
use campanile_cluster_tests::schedule_fixtures::every;
use campanile_cluster_tests::wait::wait_for;
use campanile_core::model::firing::FiringId;
use rustix::process::Signal;
use serde_json::json;

use crate::jobs::shell;
use crate::lab::{Lab, WITHIN};

/// The exclusive jobs. Their workers have the default lease duration, or `auto`.
pub(crate) const EXCLUSIVE: [&str; 4] = ["command-auto", "python-auto", "command-default", "python-default"];
/// The jobs without policies. They start every second, and can be held like the exclusive ones.
pub(crate) const PLAIN: [&str; 2] = ["command-plain", "python-plain"];
/// The jobs with `at_most_once` that start every second, whatever else runs.
pub(crate) const AT_MOST_ONCE: [&str; 2] = ["command-once", "python-once"];

const PROGRAMS: [(&str, &str); 4] = [
    ("command-auto", r#""$BINARY" worker --name "$MACHINE" --queue command-auto --ttl auto"#),
    ("python-auto", r#""$VENV/python" "$ROOT/cluster-tests/network-faults/application.py" auto"#),
    ("command-default", r#""$BINARY" worker --name "$MACHINE" --queue command-default"#),
    ("python-default", r#""$VENV/python" "$ROOT/cluster-tests/network-faults/application.py" default"#),
];

pub(crate) struct Workers {
    machine: &'static str,
    folder: PathBuf,
    processes: Vec<Process>,
}

/// What a job has recorded while it ran.
#[derive(Debug, Clone)]
pub(crate) struct Record {
    pub(crate) attempt: (FiringId, u32),
    pub(crate) machine: String,
    /// In milliseconds.
    pub(crate) at: i64,
}

impl Workers {
    /// Starts the workers of these exclusive jobs, and waits until each job has run on some machine.
    pub(crate) async fn start(
        lab: &Lab,
        machine: &'static str,
        sh: impl Fn() -> Command,
        (endpoints, folder): (&str, &Path),
        jobs: &[&str],
    ) -> Self {
        let start = |(name, program): &(&str, &str)| {
            let mut command = shell(sh(), lab, endpoints, folder, &format!("exec {program}"));
            command.env("MACHINE", machine);
            Process::start(command, &folder.join(format!("{machine}-{name}.log"))).unwrap()
        };
        let processes = PROGRAMS.iter().filter(|(name, _)| jobs.contains(name)).map(start).collect();
        let workers = Self { machine, folder: folder.to_owned(), processes };
        for job in jobs {
            wait_for(job, WITHIN, async || (!workers.records(job).is_empty()).then_some(())).await;
        }
        workers
    }

    /// Makes the runs of exclusive jobs on this machine last, and waits until these jobs have such a run.
    pub(crate) async fn hold(&self, jobs: &[&str]) {
        fs::write(self.hold_file(), "").unwrap();
        for job in jobs {
            let is_held = async || match &self.records(job)[..] {
                [.., one, other] => {
                    (one.attempt == other.attempt && other.machine == self.machine).then_some(())
                }
                _ => None,
            };
            wait_for(&format!("{job} to run on the {} machine", self.machine), WITHIN, is_held).await;
        }
    }

    fn hold_file(&self) -> PathBuf {
        self.folder.join(format!("{}.hold", self.machine))
    }

    /// Sends a signal to all their processes.
    pub(crate) fn signal(&self, signal: Signal) {
        self.processes.iter().for_each(|process| process.signal_family(signal));
    }

    /// Returns what a job has recorded on any machine.
    pub(crate) fn records(&self, job: &str) -> Vec<Record> {
        let text = fs::read_to_string(self.folder.join(format!("{job}.runs"))).unwrap_or_default();
        let parse = |line: &str| {
            let [firing, attempt, machine, at] = line.strip_suffix('\n')?.split(' ').collect::<Vec<_>>()[..]
            else {
                return None;
            };
            let attempt = (firing.parse().ok()?, attempt.parse().ok()?);
            Some(Record { attempt, machine: machine.to_owned(), at: at.parse().ok()? })
        };
        text.split_inclusive('\n').filter_map(parse).collect()
    }

    pub(crate) fn logs(&self) -> String {
        self.processes.iter().map(Process::output).collect()
    }
}

/// Creates the schedules of the commands among these jobs. The application declares its own.
pub(crate) async fn create_commands(lab: &Lab, folder: &Path, jobs: &[&str]) {
    for job in jobs.iter().filter(|job| job.starts_with("command-")) {
        let folder = folder.display();
        let record = format!(
            "echo $CAMPANILE_FIRING $CAMPANILE_ATTEMPT $MACHINE $(date +%s%3N) >> {folder}/{job}.runs"
        );
        let held = format!("{record}; while [ -e {folder}/$MACHINE.hold ]; do sleep 0.1; {record}; done");
        let (run, queue, policy) = match job {
            _ if EXCLUSIVE.contains(job) => {
                (held, *job, json!({"overlap": "skip", "delivery": "at_least_once"}))
            }
            _ if PLAIN.contains(job) => (held, "command-default", json!({})),
            _ => (record, "command-default", json!({"overlap": "allow", "delivery": "at_most_once"})),
        };
        let mut schedule = every(&format!("t/{job}"), "1s", "").with(&policy);
        schedule.body["target"] = json!({"command": {"run": run, "queue": queue}});
        schedule.create(&lab.cluster.api(1)).await.unwrap();
    }
}
