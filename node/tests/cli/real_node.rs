//! Runs the real binary as a node or a worker.

use std::process::{Child, Command, Stdio};

use campanile_cli::ExitStatus;
use campanile_testkit::ports::free_address;
use serde_json::Value;
use tempfile::TempDir;

use crate::cli_support::{CommandOutput, cli};
use crate::family;

/// A process of `campanile` that is killed with its descendants when it is dropped.
pub(crate) struct Process(Child, TempDir);

impl Process {
    pub(crate) fn start<'a>(args: impl IntoIterator<Item = &'a str>, home: &TempDir) -> Self {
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
pub(crate) struct RealNode {
    pub(crate) url: String,
    _process: Process,
    pub(crate) folder: TempDir,
}

impl RealNode {
    pub(crate) fn start() -> Self {
        let (folder, address) = (tempfile::tempdir().unwrap(), free_address().to_string());
        let process = Process::start(["serve", "--dev", "--listen", &address, "--data-dir", "data"], &folder);
        let node = Self { url: format!("http://{address}"), _process: process, folder };
        node.run(&["health", "--wait", "60s"]);
        node
    }

    /// Runs a command that must succeed.
    pub(crate) fn run(&self, args: &[&str]) -> CommandOutput {
        let ran = cli(&[args, &["--endpoint", &self.url]].concat());
        assert_eq!(ran.exit, ExitStatus::Done, "{args:?}: {}", ran.err);
        ran
    }

    /// Returns all schedules, sorted by name.
    pub(crate) fn schedules(&self) -> Vec<Value> {
        let listed = self.run(&["schedule", "ls", "-o", "jsonl"]).out;
        listed.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    }
}
