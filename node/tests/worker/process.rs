//! Runs `campanile worker` as a process. It is killed when it is dropped, with its supervisors and commands.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread::JoinHandle;

use campanile_testkit::process;
use campanile_testkit::wait::blocking::poll_until;
use serde_json::Value;
use tempfile::TempDir;

use super::fake::{Queue, TIMEOUT};
use super::node::Node;
use crate::serve_support::binary;

pub(crate) struct Process {
    inner: process::Process,
    out: Option<JoinHandle<String>>,
    err: Option<JoinHandle<String>>,
}

/// The exit code and the output of a worker.
#[derive(Debug)]
pub(crate) struct Ended {
    pub(crate) code: Option<i32>,
    pub(crate) out: String,
    pub(crate) err: String,
}

/// Returns the command line of a worker for these nodes. Without a command, it runs those of the schedules.
pub(crate) fn worker(nodes: &[&Node], flags: &[&str], command: &[&str]) -> Command {
    let mut line = binary();
    line.args(["worker", "--queue", "batch", "--name", "host-1/7"]);
    nodes.iter().for_each(|node| {
        line.args(["--endpoint", &node.url()]);
    });
    line.args(flags);
    if !command.is_empty() {
        line.arg("--").args(command);
    }
    line
}

impl Process {
    /// Starts a worker that runs a shell command for each firing.
    pub(crate) fn shell(nodes: &[&Node], flags: &[&str], line: &str) -> Self {
        Self::start(worker(nodes, flags, &["/bin/sh", "-c", line]))
    }

    pub(crate) fn start(line: Command) -> Self {
        let mut process = Self::unread(line);
        process.read_output();
        process
    }

    /// Starts a worker whose standard output and standard error nobody reads.
    pub(crate) fn unread(mut line: Command) -> Self {
        line.stdout(Stdio::piped()).stderr(Stdio::piped());
        Self { inner: process::Process::spawn(&mut line), out: None, err: None }
    }

    /// Starts a process whose standard error can be read in a file while it runs.
    pub(crate) fn logging_to(mut line: Command, log: &Path) -> Self {
        line.stdout(Stdio::null()).stderr(File::create(log).unwrap());
        Self { inner: process::Process::spawn(&mut line), out: None, err: None }
    }

    pub(crate) fn read_output(&mut self) {
        self.out = self.inner.child.stdout.take().map(drain);
        self.err = self.inner.child.stderr.take().map(drain);
    }

    pub(crate) fn pid(&self) -> String {
        self.inner.child.id().to_string()
    }

    pub(crate) fn signal(&self, name: &str) {
        assert!(signal(&self.pid(), name), "kill -s {name}");
    }

    /// Waits until the worker has ended, but not for its supervisors. Returns its exit code.
    #[track_caller]
    pub(crate) fn exited(&mut self) -> Option<i32> {
        poll_until(TIMEOUT, || self.inner.child.try_wait().unwrap()).expect("the worker ends").code()
    }

    /// Returns the ids of the worker and of all processes that it has started.
    pub(crate) fn all(&self) -> Vec<String> {
        self.inner.family().iter().map(i32::to_string).collect()
    }

    /// Kills the worker with all its processes, as the loss of a machine does.
    pub(crate) fn kill_all(&mut self) {
        self.inner.kill_family();
    }

    /// Waits until the process has ended.
    #[track_caller]
    pub(crate) fn ended(mut self) -> Ended {
        let status = poll_until(TIMEOUT, || self.inner.child.try_wait().unwrap());
        if status.is_none() {
            self.kill_all();
        }
        let read = |stream: Option<JoinHandle<String>>| stream.map(|all| all.join().unwrap()).unwrap();
        let (out, err) = (read(self.out.take()), read(self.err.take()));
        let Some(status) = status else { panic!("the worker does not end\n{err}") };
        Ended { code: status.code(), out, err }
    }

    /// Asks the worker to finish its work, and waits until it has ended.
    #[track_caller]
    pub(crate) fn stopped(self) -> Ended {
        self.signal("TERM");
        self.ended()
    }
}

/// A command that writes its process id and that of its supervisor, and runs until it is released.
pub(crate) struct Held(TempDir);

impl Held {
    pub(crate) fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    pub(crate) fn line(&self) -> String {
        let (starts, go) = (self.file("starts"), self.file("go"));
        format!("echo $$ $PPID >> {}; until [ -e {} ]; do sleep 0.05; done", starts.display(), go.display())
    }

    /// Waits for start number `count`. Returns the ids of the command and of its supervisor.
    #[track_caller]
    pub(crate) fn started(&self, count: usize) -> (String, String) {
        let line = lines(&self.file("starts"), count).remove(count - 1);
        line.split_once(' ').map(|(command, supervisor)| (command.to_owned(), supervisor.to_owned())).unwrap()
    }

    pub(crate) fn starts(&self) -> usize {
        lines(&self.file("starts"), 0).len()
    }

    pub(crate) fn release(&self) {
        std::fs::write(self.file("go"), "").unwrap();
    }
}

/// Starts a node and a worker for one firing, whose lease has these fields.
pub(crate) fn run_one(flags: &[&str], fields: Value) -> (Queue, Node, Process) {
    let queue = Queue::default();
    queue.push_fields(fields);
    let node = Node::start(&queue);
    let process = Process::start(worker(&[&node], flags, &[]));
    (queue, node, process)
}

/// Sends a signal. Returns false if the process does not exist.
pub(crate) fn signal(pid: &str, name: &str) -> bool {
    Command::new("kill").args(["-s", name, pid]).output().unwrap().status.success()
}

/// Returns the ids of all processes.
pub(crate) fn processes() -> impl Iterator<Item = String> {
    let names = std::fs::read_dir("/proc")
        .unwrap()
        .flatten()
        .filter_map(|entry| entry.file_name().into_string().ok());
    names.filter(|name| name.parse::<u32>().is_ok())
}

pub(crate) fn is_root() -> bool {
    Command::new("id").arg("-u").output().unwrap().stdout == b"0\n"
}

fn drain(mut stream: impl Read + Send + 'static) -> JoinHandle<String> {
    std::thread::spawn(move || {
        let mut bytes = Vec::new();
        let _ = stream.read_to_end(&mut bytes);
        String::from_utf8_lossy(&bytes).into_owned()
    })
}

/// Waits until `condition` returns true, or until the timeout.
pub(crate) fn wait_for(mut condition: impl FnMut() -> bool) -> bool {
    poll_until(TIMEOUT, || condition().then_some(())).is_some()
}

/// Returns true if a process is running. A zombie process is not. All threads count, because the sockets of a killed
/// process stay open until its last thread has ended.
pub(crate) fn is_running(pid: &str) -> bool {
    std::fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten().any(|thread| {
        let status = std::fs::read_to_string(thread.path().join("stat")).unwrap_or_default();
        let state = status.rsplit(") ").next().and_then(|rest| rest.chars().next());
        state.is_some_and(|state| state != 'Z' && state != 'X')
    })
}

/// Waits until a file has `count` lines, and returns them.
#[track_caller]
pub(crate) fn lines(file: &Path, count: usize) -> Vec<String> {
    let read = || std::fs::read_to_string(file).unwrap_or_default();
    assert!(wait_for(|| read().lines().count() >= count), "{} never had {count} lines", file.display());
    read().lines().map(str::to_owned).collect()
}
