//! The worker of the demo, and the sample commands that it runs. The scoreboard does not count them.

use std::fs::File;
use std::io;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use campanile_client::{ApiRequest, Client};
use serde_json::{Map, Value, json};

use super::node_process::{TOKEN, own_program};

/// Definitions by the names of their schedules. One of them fails.
const COMMANDS: &str = include_str!("commands.json");
/// How long the worker can take to stop its commands.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// A `campanile worker` process.
#[derive(Debug)]
pub(super) struct Worker(Child);

impl Worker {
    /// Starts the process. Its log and its results are in `dir`.
    pub(super) fn start(dir: &Path, apis: &[String]) -> io::Result<Self> {
        let mut command = own_program(File::create(dir.join("worker.log"))?)?;
        command.args(["worker", "--name", "demo-worker", "--drain-within", "100ms", "--grace", "1s"]);
        command.arg("--spool").arg(dir.join("spool"));
        command.args(apis.iter().flat_map(|api| ["--endpoint", api]));
        command.envs(
            Some(dir.join(TOKEN)).filter(|file| file.exists()).map(|file| ("CAMPANILE_TOKEN_FILE", file)),
        );
        command.spawn().map(Self)
    }

    pub(super) fn pid(&self) -> u32 {
        self.0.id()
    }
}

impl Drop for Worker {
    /// Sends SIGTERM first, because commands continue after a SIGKILL of their worker.
    fn drop(&mut self) {
        // An error means that the process has already ended.
        let _ =
            Command::new("sh").args(["-c", &format!("kill {}", self.pid())]).stderr(Stdio::null()).status();
        let since = Instant::now();
        while since.elapsed() < STOP_TIMEOUT && matches!(self.0.try_wait(), Ok(None)) {
            std::thread::sleep(Duration::from_millis(20));
        }
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Creates the sample commands, and runs each once, so that the dashboard has their results. Returns their number.
pub(super) async fn put_commands(client: &Client) -> Result<usize> {
    let commands: Map<String, Value> = serde_json::from_str(COMMANDS)?;
    for (name, definition) in &commands {
        let path = format!("/v1/schedules/{name}");
        let trigger = ApiRequest::post(format!("{path}/trigger"), json!({ "overlap": "allow" }));
        for request in [ApiRequest::put(path, definition.clone()), trigger] {
            client.send(&request).await.with_context(|| format!("cannot start {name}"))?;
        }
    }
    Ok(commands.len())
}
