//! Runs the real binary as a node, and tests imported lines with it and with the worker that the import suggests.

use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use campanile_cli::ExitStatus;
use serde_json::Value;
use tempfile::TempDir;

use crate::cli_support::{CommandOutput, cli, cli_reading};
use crate::family;
use crate::ports::free_address;

/// A process of `campanile` that is killed with its descendants when it is dropped.
struct Process(Child, TempDir);

impl Process {
    fn start<'a>(args: impl IntoIterator<Item = &'a str>, home: &TempDir) -> Self {
        let (mut command, state) = (Command::new(env!("CARGO_BIN_EXE_campanile")), TempDir::new().unwrap());
        command.env_clear().env("PATH", "/usr/bin:/bin").env("HOME", home.path()).current_dir(home.path());
        command.env(family::STATE, state.path()).args(args);
        Self(command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap(), state)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        family::kill(self.1.path());
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// A node without tokens. It ends when it is dropped.
pub(super) struct RealNode {
    pub(super) url: String,
    _process: Process,
    folder: TempDir,
}

impl RealNode {
    pub(super) fn start() -> Self {
        let (folder, address) = (tempfile::tempdir().unwrap(), free_address().to_string());
        let process = Process::start(["serve", "--dev", "--listen", &address, "--data-dir", "data"], &folder);
        let node = Self { url: format!("http://{address}"), _process: process, folder };
        node.run(&["health", "--wait", "60s"]);
        node
    }

    /// Runs a command that must succeed.
    pub(super) fn run(&self, args: &[&str]) -> CommandOutput {
        let ran = cli(&[args, &["--endpoint", &self.url]].concat());
        assert_eq!(ran.exit, ExitStatus::Done, "{args:?}: {}", ran.err);
        ran
    }

    /// Returns all schedules, sorted by name.
    pub(super) fn schedules(&self) -> Vec<Value> {
        let listed = self.run(&["schedule", "ls", "-o", "jsonl"]).out;
        listed.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    }
}

#[test]
fn with_the_suggested_worker_a_hanging_line_does_not_block_the_others() {
    let node = RealNode::start();
    // Each firing of the first line runs until the folder is deleted. Three of them are more than there are lines.
    let crontab = "# campanile: seconds\n* * * * * * echo >> hung; while [ -e hung ]; do sleep 1; done\n\
                   # campanile: seconds\n* * * * * * [ $(cat hung | wc -l) -lt 3 ] || touch ran\n";
    let imported = cli_reading(&["import", "crontab", "-", "--apply", "--endpoint", &node.url], crontab);
    let suggested = imported.err.lines().last().unwrap().strip_prefix("  campanile ").unwrap();
    let _worker = Process::start(suggested.split(' ').chain(["--endpoint", &node.url]), &node.folder);
    let deadline = Instant::now() + Duration::from_secs(60);
    while !node.folder.path().join("ran").exists() {
        assert!(Instant::now() < deadline, "the second line did not run");
        std::thread::sleep(Duration::from_millis(50));
    }
}

#[test]
fn a_password_moves_into_a_secret_only_on_request() {
    let node = RealNode::start();
    let import = |more: &[&str]| {
        let args = [&["import", "crontab", "-", "--endpoint", &node.url], more].concat();
        cli_reading(&args, "PGPASSWORD=hunter2\n0 1 * * * dump\n0 2 * * * vacuum\n")
    };
    let offered = import(&[]);
    assert!(offered.out.contains("hunter2") && offered.err.contains("add --secrets"), "{offered:?}");
    let moved = import(&["--secrets", "--apply"]);
    assert_eq!(moved.exit, ExitStatus::Done, "{}", moved.err);
    assert!(!format!("{moved:?}{:?}", node.schedules()).contains("hunter2"));
    assert_eq!(node.run(&["secret", "ls", "-o", "name"]).out, "default.dump.pgpassword\n");
    for schedule in node.schedules() {
        assert_eq!(schedule["target"]["command"]["secret_env"]["PGPASSWORD"], "default.dump.pgpassword");
    }
}
