//! The writer of the log. It writes queued operations in order, syncs once per batch, and runs the callbacks
//! in order.
//!
//! ```text
//!   take      up to the limits of a batch; votes and truncations are in the same queue
//!   write     consecutive appends as one batch, everything else in queue order between them
//!   sync      once for the whole batch
//!   callbacks in the order of the queue
//!   purge     a few more keys than the batch has entries
//! ```
//!
//! The writer runs on its own thread ([`Log::open`](super::Log::open)), or where a simulation calls
//! [`Writer::run_once`]. A batch depends neither on threads nor on time. A failure is never retried: it
//! poisons the log.

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
    time::{Duration, Instant},
};

use super::{
    Entry, LogStore,
    group::{LogOp, PendingOp, Shared, WriteBatch},
};
use crate::{
    error::StorageError,
    mutant::{self, Mutant},
};

/// The pause between two purge steps while there is nothing to write. Without it, a purge would keep a CPU core busy.
const PURGE_PAUSE: Duration = Duration::from_millis(2);

/// Writes the operations of a [`Log`](super::Log).
pub struct Writer {
    shared: Arc<Shared>,
    store: Box<dyn LogStore>,
    purging: bool,
    purge_step: usize,
}

/// A batch that is written, but not durable yet.
pub struct UnsyncedBatch {
    batch: WriteBatch,
    started: Instant,
    result: Result<(), StorageError>,
}

impl std::fmt::Debug for UnsyncedBatch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("UnsyncedBatch").field("result", &self.result).finish_non_exhaustive()
    }
}

impl std::fmt::Debug for Writer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Writer").field("bounds", &self.store.bounds()).finish_non_exhaustive()
    }
}

impl Writer {
    pub(super) const fn new(shared: Arc<Shared>, store: Box<dyn LogStore>, purge_step: usize) -> Self {
        Self { shared, store, purging: true, purge_step }
    }

    /// Returns true if [`Writer::run_once`] has anything to do.
    pub fn has_work(&self) -> bool {
        self.purging || self.shared.lock().has_work()
    }

    /// Returns true if the log is closed and everything is written.
    pub fn is_finished(&self) -> bool {
        !self.purging && self.shared.is_finished()
    }

    /// Sets a callback that is called when there may be work. For callers that drive the writer without a
    /// thread. It runs on the threads that use the log, so it must be short and must not block. Only the
    /// first callback is used.
    pub fn set_waker(&self, wake: Box<dyn Fn() + Send + Sync>) {
        self.shared.set_waker(wake);
    }

    /// Writes one batch, makes it durable and runs its callbacks. Then removes some purged keys, if there are
    /// any. Does not wait for work.
    pub fn run_once(&mut self) {
        let written = self.write();
        self.finish(written);
    }

    /// The second half of [`Writer::run_once`], for the result of [`Writer::write`].
    pub fn finish(&mut self, written: Option<UnsyncedBatch>) {
        let mut appended = 0;
        if let Some(written) = written {
            appended = written.batch.jobs.iter().map(|job| job.work.size().0).sum();
            self.sync(written);
        }
        // Removes more keys than were added, so that a log that is never idle does not grow.
        for _ in 0..=appended / self.purge_step {
            if self.purging {
                self.purge();
            }
        }
    }

    /// Writes one batch without making it durable. [`Writer::finish`] is the second half of
    /// [`Writer::run_once`]. Tests can kill the process or hang the disk between the two.
    pub fn write(&mut self) -> Option<UnsyncedBatch> {
        let batch = self.shared.lock().take();
        if batch.is_empty() {
            return None;
        }
        let started = Instant::now();
        let result = guarded(|| write(&mut *self.store, &batch.jobs, batch.committed.as_deref()));
        self.purging |= batch.jobs.iter().any(|job| matches!(job.work, LogOp::Purge(..)));
        Some(UnsyncedBatch { batch, started, result })
    }

    /// Makes a written batch durable and runs its callbacks.
    fn sync(&mut self, written: UnsyncedBatch) {
        let UnsyncedBatch { batch, started, result } = written;
        let result = result.and_then(|()| guarded(|| self.make_durable()));
        self.purging &= result.is_ok();
        self.shared.finish(batch, &result, started.elapsed());
    }

    fn make_durable(&mut self) -> Result<(), StorageError> {
        if mutant::is_on(Mutant::AcknowledgedBeforeSync) { Ok(()) } else { self.store.sync() }
    }

    fn purge(&mut self) {
        let step = guarded(|| self.store.purge_step(self.purge_step));
        self.purging = step.as_ref().is_ok_and(|more| *more);
        if let Err(error) = step {
            self.shared.poison(&error);
        }
    }

    /// Runs until the log is closed and everything that it accepted is written.
    pub(super) fn run(mut self) {
        while self.shared.wait(self.purging.then_some(PURGE_PAUSE)) {
            let result = catch_unwind(AssertUnwindSafe(|| self.run_once()));
            if result.is_err() {
                // Only callbacks can panic here, which is a bug of a caller. Poisons the log, so that the
                // other callers get an error instead of waiting.
                self.shared.poison(&panicked("a callback of the log panicked"));
            }
        }
    }
}

/// Converts a panic of the store to an error, like any other failed write. sled panics in some cases.
fn guarded<T>(work: impl FnOnce() -> Result<T, StorageError>) -> Result<T, StorageError> {
    catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|_| Err(panicked("the store panicked")))
}

fn panicked(what: &'static str) -> StorageError {
    StorageError::io("writing the log", std::io::Error::other(what))
}

fn write(store: &mut dyn LogStore, jobs: &[PendingOp], committed: Option<&[u8]>) -> Result<(), StorageError> {
    if mutant::is_on(Mutant::AcknowledgedBeforeSync) {
        store.sync()?; // Syncs the batches that were acknowledged early.
    }
    let mut entries: Vec<Entry> = Vec::new();
    for job in jobs {
        if let LogOp::Append(more) = &job.work {
            entries.extend(more.iter().cloned());
            continue;
        }
        append(store, &mut entries)?;
        match &job.work {
            LogOp::Append(_) | LogOp::Barrier => {}
            LogOp::Vote(vote) => store.save_vote(vote)?,
            LogOp::Truncate(index) => store.truncate_from(*index)?,
            LogOp::Purge(index, meta) => store.purge_to(*index, meta)?,
        }
    }
    append(store, &mut entries)?;
    if let Some(committed) = committed {
        store.save_committed(committed)?;
    }
    Ok(())
}

fn append(store: &mut dyn LogStore, entries: &mut Vec<Entry>) -> Result<(), StorageError> {
    if !entries.is_empty() {
        store.append_batch(entries)?;
        entries.clear();
    }
    Ok(())
}
