//! A child process that is killed with its descendants when it is dropped, and signals to it.

use std::ffi::OsStr;
use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use crate::wait::{self, TIMEOUT, blocking};

/// The variable whose value marks a process and its descendants. Supervisors of commands outlive their worker.
const MARK: &str = "TEST_PROCESS";
/// The number of processes that were started.
static STARTED: AtomicU64 = AtomicU64::new(0);

/// Returns a command for this binary without the developer's environment variables for Campanile.
pub fn clean_command(binary: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(binary);
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("CAMPANILE_"))
    {
        command.env_remove(name);
    }
    command
}

/// A running node, worker or other program. It has no input.
#[derive(Debug)]
pub struct Process {
    pub child: Child,
    mark: String,
    log: Option<PathBuf>,
    /// Has the spool of a worker without a log.
    state: Option<TempDir>,
}

impl Process {
    /// Starts `command` and appends its output to `log`. The spool of a worker is beside that file.
    pub fn start(mut command: Command, log: &Path) -> io::Result<Self> {
        let mut file = OpenOptions::new().create(true).append(true).open(log)?;
        writeln!(file, "--- started")?;
        command.stdout(file.try_clone()?).stderr(file);
        let mut process = Self::marked(&mut command, &log.with_extension("state"))?;
        process.log = Some(log.to_owned());
        Ok(process)
    }

    /// Starts `command`, whose output goes where the caller has directed it. The spool of a worker is temporary.
    pub fn spawn(command: &mut Command) -> Self {
        let state = TempDir::new().unwrap();
        let mut process = Self::marked(command, state.path()).unwrap();
        process.state = Some(state);
        process
    }

    /// Like [`Process::spawn`], and discards the output.
    pub fn silent(command: &mut Command) -> Self {
        Self::spawn(command.stdout(Stdio::null()).stderr(Stdio::null()))
    }

    fn marked(command: &mut Command, state: &Path) -> io::Result<Self> {
        let mark = format!("{}-{}", std::process::id(), STARTED.fetch_add(1, Ordering::Relaxed));
        let child = command.env(MARK, &mark).env("STATE_DIRECTORY", state).stdin(Stdio::null()).spawn()?;
        Ok(Self { child, mark, log: None, state: None })
    }

    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    pub fn is_running(&mut self) -> bool {
        matches!(self.child.try_wait(), Ok(None))
    }

    /// Sends `SIGKILL` and waits until the process is gone.
    pub fn kill(&mut self) {
        // If the process has exited already, there is nothing to kill, and `wait` returns immediately.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }

    /// Kills the process with its descendants, as the loss of a machine does.
    pub fn kill_family(&mut self) {
        // Stop all first, so that none can react to the end of another. The second kill finds what was just forked.
        for signal in [Signal::STOP, Signal::KILL, Signal::KILL] {
            self.signal_family(signal);
        }
        self.kill();
    }

    /// Sends `SIGSTOP`. The process keeps its connections, but does nothing until [`Process::resume`].
    pub fn pause(&self) {
        self.signal(Signal::STOP);
    }

    /// Sends `SIGCONT`.
    pub fn resume(&self) {
        self.signal(Signal::CONT);
    }

    /// Returns the ids of the process and of its descendants, also after their parents have ended.
    pub fn family(&self) -> Vec<i32> {
        let mark = format!("{MARK}={}", self.mark);
        let has_mark = |pid: &i32| {
            let all = fs::read(format!("/proc/{pid}/environ")).unwrap_or_default();
            all.split(|byte| *byte == 0).any(|one| one == mark.as_bytes())
        };
        let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
        entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).filter(has_mark).collect()
    }

    /// Sends a signal to the process and to its descendants.
    pub fn signal_family(&self, signal: Signal) {
        for pid in self.family().into_iter().filter_map(Pid::from_raw) {
            let _ = kill_process(pid, signal);
        }
    }

    /// Sends `SIGTERM`.
    pub fn terminate(&self) {
        self.signal(Signal::TERM);
    }

    /// Waits until the process exits; returns `None` if it still runs at the deadline.
    pub async fn wait_for_exit(&mut self, within: Duration) -> Option<ExitStatus> {
        wait::poll_until(within, async || self.child.try_wait().ok().flatten()).await
    }

    /// Blocks until `condition` holds. Panics if the process ends before, or after [`TIMEOUT`].
    #[track_caller]
    pub fn run_until(&mut self, what: &str, condition: impl Fn() -> bool) {
        blocking::wait_for(what, TIMEOUT, || {
            assert!(self.is_running(), "the process has ended before: {what}");
            condition().then_some(())
        });
    }

    /// Returns everything that was written to its log, including the output of earlier processes.
    pub fn output(&self) -> String {
        fs::read_to_string(self.log.as_ref().expect("the process has a log")).unwrap_or_default()
    }

    fn signal(&self, signal: Signal) {
        // Ignore the error of a process that has exited.
        let _ = kill_process(Pid::from_child(&self.child), signal);
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill_family();
    }
}

/// Returns the last lines of a file.
pub fn tail(file: &Path, lines: usize) -> String {
    let text = fs::read_to_string(file).unwrap_or_default();
    let all: Vec<&str> = text.lines().collect();
    all[all.len().saturating_sub(lines)..].join("\n")
}
