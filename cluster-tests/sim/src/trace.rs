//! Records the events of a run as a hash and as text.
//!
//! Two runs are equal if their hashes are. The hash covers only the numbers of each event. The text is for people and
//! recorded only on request.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

/// Number of lines that are kept, which is enough for five simulated minutes.
const KEPT: usize = 100_000;
/// Number of lines that are kept before a marked event.
const MARKED: usize = 80;

/// The trace of a run. Clones share the same state.
#[derive(Clone, Debug)]
pub struct Trace(Arc<Mutex<Inner>>);

#[derive(Debug)]
struct Inner {
    began: Instant,
    hash: u64,
    events: u64,
    verbose: bool,
    lines: VecDeque<String>,
    reached: BTreeMap<&'static str, u64>,
    marked: Option<Vec<String>>,
}

impl Trace {
    /// Starts a trace; `verbose` records text.
    pub fn begin(verbose: bool) -> Self {
        let began = Instant::now();
        let (lines, reached) = (VecDeque::new(), BTreeMap::new());
        let inner =
            Inner { began, hash: 0xcbf2_9ce4_8422_2325, events: 0, verbose, lines, reached, marked: None };
        Self(Arc::new(Mutex::new(inner)))
    }

    /// Returns the virtual milliseconds since the start of the run.
    pub fn moment(&self) -> u64 {
        self.lock().moment()
    }

    /// Records an event: numbers for the hash, and a line of text.
    pub fn note(&self, what: &'static str, numbers: &[u64], line: impl FnOnce() -> String) {
        let mut inner = self.lock();
        let moment = inner.moment();
        inner.events += 1;
        inner.mix(what.as_bytes());
        inner.mix(&moment.to_le_bytes());
        for number in numbers {
            inner.mix(&number.to_le_bytes());
        }
        if inner.verbose {
            let line = format!("{:>9.3} {what} {}", moment as f64 / 1_000.0, line());
            if inner.lines.len() == KEPT {
                inner.lines.pop_front();
            }
            inner.lines.push_back(line);
        }
    }

    /// Records that a branch was reached (see [`super::coverage`]).
    pub fn reach(&self, branch: &'static str) {
        *self.lock().reached.entry(branch).or_default() += 1;
    }

    /// Returns how often each branch was reached.
    pub fn reached(&self) -> BTreeMap<&'static str, u64> {
        self.lock().reached.clone()
    }

    /// Keeps the lines before this event. Only the first call has an effect.
    pub fn mark(&self) {
        let mut inner = self.lock();
        if inner.marked.is_none() {
            let last = inner.lines.iter().rev().take(MARKED).rev().cloned().collect();
            inner.marked = Some(last);
        }
    }

    /// Returns the lines before the marked event.
    pub fn marked(&self) -> Vec<String> {
        self.lock().marked.clone().unwrap_or_default()
    }

    /// Returns the hash and the number of events.
    pub fn hash(&self) -> (u64, u64) {
        let inner = self.lock();
        (inner.hash, inner.events)
    }

    /// Returns the last lines, if text is recorded.
    pub fn lines(&self) -> Vec<String> {
        self.lock().lines.iter().cloned().collect()
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.0.lock()
    }
}

impl Inner {
    fn moment(&self) -> u64 {
        self.began.elapsed().as_millis() as u64
    }

    /// FNV-1a, which is the same on every platform.
    fn mix(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.hash = (self.hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3);
        }
    }
}

/// Returns the FNV-1a hash of some bytes.
pub fn digest(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3)
    })
}
