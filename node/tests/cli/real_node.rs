//! Runs the real binary as a node or a worker.

use std::process::Command;

use campanile_cli::ExitStatus;
use campanile_testkit::ports::free_address;
use campanile_testkit::process::Process;
use serde_json::Value;
use tempfile::TempDir;

use crate::cli_support::{CommandOutput, cli};

/// Starts `campanile` in the folder `home`, without the environment of the test.
pub(crate) fn start_in<'a>(args: impl IntoIterator<Item = &'a str>, home: &TempDir) -> Process {
    let mut command = Command::new(env!("CARGO_BIN_EXE_campanile"));
    command.env_clear().env("PATH", "/usr/bin:/bin").env("HOME", home.path()).current_dir(home.path());
    // A node accepts addresses only if it has a mail server. No test sends to them.
    command.env("CAMPANILE_SMTP__HOST", "127.0.0.1").env("CAMPANILE_SMTP__FROM", "jobs@example.com");
    Process::silent(command.args(args))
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
        let process = start_in(["serve", "--dev", "--listen", &address, "--data-dir", "data"], &folder);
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
