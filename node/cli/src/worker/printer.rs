//! Writes lines to standard output or standard error on a thread of its own, so that a slow reader delays nothing.

use std::collections::VecDeque;
use std::io::{self, Write};
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use campanile_api::output::grouped;
use campanile_process::telemetry::{self, Log};
use parking_lot::{Condvar, Mutex};
use rustix::io::Errno;

/// Maximum number of bytes that wait for the reader. Further lines are dropped until it has caught up.
const MAX_WAITING: usize = 1024 * 1024;
/// `PIPE_BUF`: a pipe does not interleave a write of this size with those of other processes.
const ATOMIC: usize = 4096;
/// At the end, the reader gets this much time for each write, and for all of them.
const LAST_WRITES: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(30));
/// Time until the next try if another process has made the stream non-blocking.
const RETRY: Duration = Duration::from_millis(20);

/// Prints lines to a stream. Clones share it.
#[derive(Debug, Clone)]
pub(super) struct Printer(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    is_stderr: bool,
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct State {
    /// Whole lines, in pieces for one write each. They stay here until they are written.
    waiting: VecDeque<Vec<u8>>,
    /// The total length of `waiting`.
    bytes: usize,
    /// The number of dropped lines that follow them.
    dropped: u64,
    has_thread: bool,
}

impl Printer {
    pub(super) fn stdout() -> Self {
        Self::new(false)
    }

    /// Starts the log of the process on standard error.
    pub(super) fn start_log(log: &Log) -> Self {
        let printer = Self::new(true);
        let writer = printer.clone();
        telemetry::start_with(log, move || writer.clone());
        printer
    }

    fn new(is_stderr: bool) -> Self {
        Self(Arc::new(Shared { is_stderr, state: Mutex::default(), changed: Condvar::new() }))
    }

    /// Prints whole lines, or drops them. Never waits for the reader.
    pub(super) fn print(&self, lines: &[u8]) {
        let mut state = self.0.state.lock();
        if state.dropped > 0 || state.bytes >= MAX_WAITING {
            state.dropped += count_lines(lines);
            return;
        }
        state.push(lines);
        if !state.has_thread {
            let shared = self.0.clone();
            state.has_thread = thread::Builder::new().spawn(move || shared.write_lines()).is_ok();
        }
        self.0.changed.notify_all();
    }

    /// Waits while the reader takes lines. Returns the number of lines that it did not get.
    pub(super) fn flush(&self) -> u64 {
        let (mut state, started) = (self.0.state.lock(), Instant::now());
        while !state.waiting.is_empty() && started.elapsed() < LAST_WRITES.1 {
            if self.0.changed.wait_for(&mut state, LAST_WRITES.0).timed_out() {
                break;
            }
        }
        state.waiting.iter().map(|piece| count_lines(piece)).sum::<u64>() + state.dropped
    }
}

impl Write for Printer {
    fn write(&mut self, lines: &[u8]) -> io::Result<usize> {
        self.print(lines);
        Ok(lines.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Shared {
    fn write_lines(&self) {
        let (stdout, stderr) = (io::stdout(), io::stderr());
        let stream = if self.is_stderr { stderr.as_fd() } else { stdout.as_fd() };
        loop {
            let mut state = self.state.lock();
            self.changed.wait_while(&mut state, |state| state.waiting.is_empty());
            let piece = state.waiting[0].clone();
            drop(state);
            write_all(stream, &piece);
            self.state.lock().pop();
            self.changed.notify_all();
        }
    }
}

impl State {
    /// Adds lines in pieces of at most [`ATOMIC`] bytes. A longer line is a piece of its own.
    fn push(&mut self, mut lines: &[u8]) {
        self.bytes += lines.len();
        while !lines.is_empty() {
            let is_end = |byte: &u8| *byte == b'\n';
            let last = lines[..ATOMIC.min(lines.len())].iter().rposition(is_end);
            let length = last.or_else(|| lines.iter().position(is_end)).map_or(lines.len(), |end| end + 1);
            let (piece, rest) = lines.split_at(length);
            // Never append to the first piece, which the thread may be writing.
            match self.waiting.iter_mut().skip(1).next_back() {
                Some(last) if last.len() + length <= ATOMIC => last.extend_from_slice(piece),
                _ => self.waiting.push_back(piece.to_vec()),
            }
            lines = rest;
        }
    }

    /// Removes the piece that was written. After the last one, marks the dropped lines.
    fn pop(&mut self) {
        self.bytes -= self.waiting.pop_front().map_or(0, |piece| piece.len());
        if self.waiting.is_empty() && self.dropped > 0 {
            let dropped = grouped(std::mem::take(&mut self.dropped));
            self.push(format!("[{dropped} lines not printed: the reader is too slow]\n").as_bytes());
        }
    }
}

/// Discards the bytes after an error: a command must not fail because the output of the worker is closed.
fn write_all(stream: BorrowedFd<'_>, mut bytes: &[u8]) {
    while !bytes.is_empty() {
        match rustix::io::write(stream, bytes) {
            Ok(written) if written > 0 => bytes = &bytes[written..],
            Err(Errno::INTR | Errno::AGAIN) => thread::sleep(RETRY),
            _ => return,
        }
    }
}

fn count_lines(bytes: &[u8]) -> u64 {
    bytes.iter().map(|byte| u64::from(*byte == b'\n')).sum()
}
