//! Runs the clients of the release: its command line, and the frozen programs with its SDKs.

use std::path::PathBuf;
use std::process::Command;

use campanile_cluster_tests::binary::{CommandOutput, run_to_end};
use campanile_cluster_tests::cluster::Cluster;
use campanile_cluster_tests::frozen_program::assert_sdk_is_below;
use campanile_cluster_tests::receiver::{self, Call};
use tempfile::TempDir;
use tokio::task::{JoinHandle, spawn_blocking};

/// Commands with a word that their output must have. `NAME` is a schedule, and `QUEUE` its queue.
const COMMANDS: [(&str, &str); 15] = [
    ("schedule create NAME --cron @yearly --queue QUEUE", "NAME"),
    ("schedule trigger NAME", "frg_"),
    // The changelog of 0.6.0 asks for this flag if waiting work is to go on.
    ("schedule pause NAME --waiting run --note upgrade", "NAME"),
    ("schedule get NAME", "upgrade"),
    ("schedule resume NAME", "NAME"),
    ("schedule next NAME", "-01-01"),
    ("schedule ls -o yaml", "hook-0"),
    ("firing ls --schedule NAME", "queued"),
    ("queue ls", "load"),
    ("worker ls", "worker-0"),
    ("audit ls", "NAME"),
    ("schedule rm NAME", "NAME"),
    ("cluster status", "leader"),
    ("ledger export", "attempt_ended"),
    ("verify -o json", "\"clean\": true"),
];

pub(crate) struct OldClients {
    /// The source tree of the release.
    source: PathBuf,
    programs: Vec<PathBuf>,
    /// The attempts of the programs that have succeeded.
    calls: Vec<Call>,
}

impl OldClients {
    pub(crate) fn new(source: PathBuf, programs: Vec<PathBuf>) -> Self {
        assert_eq!(programs.len(), 4, "one program for each SDK");
        Self { source, programs, calls: Vec::new() }
    }

    pub(crate) fn calls(&self) -> Vec<Call> {
        self.calls.clone()
    }

    /// Runs all clients. The command line of the cluster must be that of the release.
    pub(crate) async fn run(&mut self, cluster: &Cluster, stage: &str) {
        let start = |(n, program): (usize, &PathBuf)| {
            succeed(cluster.sdk_command(program, &[&format!("{stage}-{n}")]))
        };
        let running: Vec<_> = self.programs.iter().enumerate().map(start).collect();
        let fill = |text: &str| text.replace("QUEUE", stage).replace("NAME", &format!("cli/{stage}"));
        for (line, expected) in COMMANDS {
            let words: Vec<String> = line.split(' ').map(fill).collect();
            let words: Vec<&str> = words.iter().map(String::as_str).collect();
            let printed = succeed(cluster.command(&words)).await.unwrap();
            assert!(printed.contains(&fill(expected)), "{line}: {printed}");
        }
        for program in running {
            let printed = program.await.unwrap();
            assert_sdk_is_below(&self.source, &printed);
            let calls: Vec<Call> = printed.lines().filter_map(call).collect();
            assert!(calls.len() >= 2, "{printed}");
            self.calls.extend(calls);
        }
        println!(
            "{} commands of the old command line and {} programs with the SDKs in {} work",
            COMMANDS.len(),
            self.programs.len(),
            self.source.display()
        );
    }
}

/// Checks that the old command line saves a backup while the cluster still writes the format version of the release.
pub(crate) fn check_backup(cluster: &Cluster) {
    let (output, is_saved) = take_backup(cluster);
    assert!(output.code == Some(0) && is_saved, "{output}");
}

/// Checks that the old command line saves a backup with a newer version, and warns that it has verified only its checksums.
pub(crate) fn check_newer_backup(cluster: &Cluster) {
    let (output, is_saved) = take_backup(cluster);
    assert!(output.code == Some(0) && is_saved, "{output}");
    assert!(output.stderr.contains("the cluster runs a newer release"), "{output}");
    println!("the old command line says about a newer backup: {}", output.stderr.lines().next().unwrap());
}

/// Returns the output of `campanile backup FILE`, and whether it has saved the file.
fn take_backup(cluster: &Cluster) -> (CommandOutput, bool) {
    let folder = TempDir::new().unwrap();
    let file = folder.path().join("backup");
    let output = run_to_end(cluster.command(&["backup", file.to_str().unwrap()]));
    (output, file.exists())
}

/// Runs a command that must succeed on another thread. Returns all that it has printed.
fn succeed(command: Command) -> JoinHandle<String> {
    spawn_blocking(|| {
        let shown = format!("{command:?}");
        let output = run_to_end(command);
        assert_eq!(output.code, Some(0), "{shown}: {output}");
        output.stdout + &output.stderr
    })
}

/// Reads the line `succeeded FIRING ATTEMPT TOKEN` of a program, so that the history checker finds its lease.
fn call(line: &str) -> Option<Call> {
    let ["succeeded", firing, attempt, token] = line.split(' ').collect::<Vec<_>>()[..] else { return None };
    Some(Call {
        received_at: receiver::now(),
        path: String::new(),
        firing: firing.to_owned(),
        schedule: String::new(),
        scheduled_at: None,
        attempt: attempt.parse().ok()?,
        fencing_token: token.parse().ok()?,
        kind: String::new(),
        node: String::new(),
        answered: Some(200),
        asked_to_wait: None,
        is_fenced: false,
    })
}
