//! Detects a run that never ends because a task keeps its thread busy without letting virtual time advance.
//!
//! Such a run cannot be stopped from outside, so the detector prints its seed and ends the program.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};

/// The active runs, and when each started.
type Running = Mutex<BTreeMap<u64, Instant>>;

/// Watches the runs until it is dropped.
#[derive(Debug)]
pub(super) struct StallDetector(Arc<Running>);

impl StallDetector {
    /// Creates a detector with this limit of real time for each run.
    pub(super) fn with_timeout(timeout: Duration) -> Self {
        let running = Arc::<Running>::default();
        let watched = Arc::downgrade(&running);
        std::thread::spawn(move || watch(&watched, timeout));
        Self(running)
    }

    /// Registers the run of a seed until the returned value is dropped.
    pub(super) fn begin(&self, seed: u64) -> Begun<'_> {
        self.lock().insert(seed, Instant::now());
        Begun { detector: self, seed }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, Instant>> {
        self.0.lock()
    }
}

/// An active run.
#[derive(Debug)]
pub(super) struct Begun<'a> {
    detector: &'a StallDetector,
    seed: u64,
}

impl Drop for Begun<'_> {
    fn drop(&mut self) {
        self.detector.lock().remove(&self.seed);
    }
}

#[allow(clippy::print_stderr, reason = "the process ends before any other code could print it")]
fn watch(running: &Weak<Running>, timeout: Duration) {
    while let Some(running) = running.upgrade() {
        let late = |(seed, since): (&u64, &Instant)| (since.elapsed() > timeout).then_some(*seed);
        let found = running.lock().iter().find_map(late);
        drop(running);
        if let Some(seed) = found {
            eprintln!(
                "seed {seed}: no result after {timeout:?}: a task spins, or this machine needs a higher SEED_TIMEOUT"
            );
            std::process::abort();
        }
        std::thread::sleep(Duration::from_millis(500));
    }
}
