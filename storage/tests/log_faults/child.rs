//! The process that is killed: this test binary, started again, which writes the history until it dies.
//!
//! It prints one line for each durable operation, from the callback itself. Each line is therefore a promise of the
//! log. The number of unfinished operations is bounded, so the test knows how far the process can have come.

use std::{
    env,
    io::{self, BufRead, BufReader, Write},
    path::Path,
    process::{Child, Command, Stdio},
    sync::{
        Arc, Condvar, Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering},
        mpsc,
    },
    thread::{self, JoinHandle},
};

use campanile_storage::{
    StorageError,
    log::{Limits, Log, SledLog},
};

use crate::log_faults::history::{self, History};

/// Maximum number of unfinished operations.
pub(crate) const MAX_IN_FLIGHT: u64 = 64;

const DIR: &str = "LOG_FAULTS_DIR";
const SEED: &str = "LOG_FAULTS_SEED";
const FROM: &str = "LOG_FAULTS_FROM";
const SYNC: &str = "LOG_FAULTS_SYNC";

/// Whether a log syncs as it must.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sync {
    /// The shipped behaviour.
    Full,
    /// Without the `fdatasync`.
    Skipped,
}

/// In the child process, writes until it is killed. In other processes, does nothing.
pub(crate) fn run_if_child() {
    let Ok(dir) = env::var(DIR) else { return };
    let number = |name| env::var(name).ok().map(|number| number.parse::<u64>().expect("a number"));
    print_line("opening");
    let store = SledLog::open(Path::new(&dir)).expect("a log always opens");
    let store = if env::var(SYNC).is_ok() { store.without_fdatasync() } else { store };
    let log = Log::open(Box::new(store), Limits::default()).expect("a log always starts");
    print_line("opened");
    match (number(SEED), number(FROM)) {
        (Some(seed), Some(from)) => write(&log, seed, from),
        // Wait until this process is killed, or until its parent exits and closes the pipe.
        _ => drop(io::copy(&mut io::stdin(), &mut io::sink())),
    }
}

/// Writes the history from operation `from` on, without end.
fn write(log: &Log, seed: u64, from: u64) {
    let limiter = Arc::new((Mutex::new(0_u64), Condvar::new()));
    for n in from.. {
        let (lock, freed) = &*limiter;
        let mut in_flight = lock.lock().expect("no thread panics with the lock");
        while *in_flight >= MAX_IN_FLIGHT {
            in_flight = freed.wait(in_flight).expect("no thread panics with the lock");
        }
        *in_flight += 1;
        drop(in_flight);
        let limiter = Arc::clone(&limiter);
        let done = move |result: Result<(), StorageError>| {
            result.expect("a write succeeds");
            print_line(&format!("acked {n}"));
            *limiter.0.lock().expect("no thread panics with the lock") -= 1;
            limiter.1.notify_one();
        };
        history::issue(log, seed, n, Box::new(done));
    }
}

/// Prints one line in one write, past the test harness. Exits if the parent has exited.
fn print_line(line: &str) {
    if writeln!(io::stdout().lock(), "\n> {line}").is_err() {
        std::process::exit(0);
    }
}

/// The child process as its parent sees it. Killed on drop.
pub(crate) struct Running {
    child: Child,
    progress: Arc<Progress>,
    events: mpsc::Receiver<String>,
    listener: Option<JoinHandle<()>>,
}

#[derive(Default)]
struct Progress {
    /// Number of the last acknowledged operation, plus one.
    acknowledged: AtomicU64,
    opened: AtomicBool,
}

impl Running {
    /// Starts a process that continues the history in `dir`.
    pub(crate) fn writing(dir: &Path, history: &History, sync: Sync) -> Self {
        let mut command = command(dir, sync);
        command.env(SEED, history.seed.to_string()).env(FROM, history.steps.to_string());
        Self::spawn(command, history.steps)
    }

    /// Starts a process that only opens the log in `dir`.
    pub(crate) fn opening(dir: &Path, sync: Sync) -> Self {
        Self::spawn(command(dir, sync), 0)
    }

    fn spawn(mut command: Command, steps: u64) -> Self {
        let mut child =
            command.stdout(Stdio::piped()).stdin(Stdio::piped()).spawn().expect("a process starts");
        let progress = Arc::new(Progress::default());
        progress.acknowledged.store(steps, Ordering::SeqCst);
        let (sender, events) = mpsc::sync_channel(8);
        let lines = BufReader::new(child.stdout.take().expect("it is piped")).lines();
        let listener = thread::spawn({
            let progress = Arc::clone(&progress);
            move || lines.map_while(Result::ok).for_each(|line| progress.record(&line, &sender))
        });
        Self { child, progress, events, listener: Some(listener) }
    }

    /// Waits until the process begins to open the log.
    pub(crate) fn wait_for_opening(&self) {
        self.wait_for("opening");
    }

    /// Waits until the log is open.
    pub(crate) fn wait_for_opened(&self) {
        self.wait_for("opened");
    }

    fn wait_for(&self, event: &str) {
        while self.events.recv().expect("the process does not end by itself") != event {}
    }

    /// Returns the number of acknowledged operations.
    pub(crate) fn acknowledged(&self) -> u64 {
        self.progress.acknowledged.load(Ordering::SeqCst)
    }

    /// Returns whether the process has reported that the log is open.
    pub(crate) fn opened(&self) -> bool {
        self.progress.opened.load(Ordering::SeqCst)
    }

    /// Kills the process with SIGKILL, waits for its end, and reads its remaining output.
    pub(crate) fn kill(&mut self) {
        // The process may already have exited after an error, which is on standard error.
        let _ = self.child.kill();
        let _ = self.child.wait();
        if let Some(listener) = self.listener.take() {
            listener.join().expect("the listener only counts");
        }
    }
}

fn command(dir: &Path, sync: Sync) -> Command {
    let mut command = Command::new(env::current_exe().expect("this test has a file"));
    command
        .args(["--exact", "log_faults::the_process_that_is_killed", "--nocapture", "--quiet"])
        .env(DIR, dir);
    if sync == Sync::Skipped {
        command.env(SYNC, "skipped");
    }
    command
}

impl Drop for Running {
    fn drop(&mut self) {
        self.kill();
    }
}

impl Progress {
    fn record(&self, line: &str, sender: &mpsc::SyncSender<String>) {
        let Some(line) = line.strip_prefix("> ") else { return };
        if let Some(n) = line.strip_prefix("acked ").and_then(|n| n.parse::<u64>().ok()) {
            self.acknowledged.store(n + 1, Ordering::SeqCst);
            return;
        }
        if line == "opened" {
            self.opened.store(true, Ordering::SeqCst);
        }
        // The channel has room for both events. If the test does not wait for them, they can be dropped.
        let _ = sender.try_send(line.to_owned());
    }
}
