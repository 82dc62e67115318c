//! The state that the handles and the writer share, under one mutex. It is never held during disk access or
//! callbacks.

use std::{
    collections::VecDeque,
    ops::Range,
    sync::{Condvar, Mutex, MutexGuard, OnceLock, PoisonError},
    time::Duration,
};

use super::state::{State, WriteBatch};
use crate::{error::StorageError, log::Entry};

/// The state that the handles and the writer share, under one mutex. It is never held during disk access or callbacks.
pub(in crate::log) struct Shared {
    state: Mutex<State>,
    work: Condvar,
    /// Also called when there is work, for writers without a thread.
    waker: OnceLock<Box<dyn Fn() + Send + Sync>>,
}

impl Shared {
    pub(in crate::log) fn new(state: State) -> Self {
        Self { state: Mutex::new(state), work: Condvar::new(), waker: OnceLock::new() }
    }

    pub(in crate::log) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Releases the lock and wakes the writer.
    pub(in crate::log) fn notify(&self, state: MutexGuard<'_, State>) {
        drop(state);
        self.work.notify_one();
        if let Some(wake) = self.waker.get() {
            wake();
        }
    }

    pub(in crate::log) fn set_waker(&self, wake: Box<dyn Fn() + Send + Sync>) {
        // Only the first waker is used.
        let _ = self.waker.set(wake);
    }

    pub(in crate::log) fn is_finished(&self) -> bool {
        let state = self.lock();
        state.is_closed() && !state.has_work()
    }

    /// Waits until there is something to write, but no longer than `timeout`. Returns false when the log is closed and
    /// everything is written.
    pub(in crate::log) fn wait(&self, timeout: Option<Duration>) -> bool {
        let is_idle = |state: &mut State| !state.has_work() && !state.is_closed();
        let state = match timeout {
            None => self.work.wait_while(self.lock(), is_idle).unwrap_or_else(PoisonError::into_inner),
            Some(timeout) => {
                let waited = self.work.wait_timeout_while(self.lock(), timeout, is_idle);
                waited.unwrap_or_else(PoisonError::into_inner).0
            }
        };
        state.has_work() || !state.is_closed()
    }

    /// Updates the state after a batch and runs the callbacks. If the batch failed, poisons the log first, so
    /// that the callbacks find it poisoned.
    pub(in crate::log) fn finish(
        &self,
        batch: WriteBatch,
        result: &Result<(), StorageError>,
        took: Duration,
    ) {
        let mut state = self.lock();
        state.complete(&batch.jobs, result.is_ok(), took);
        let (late, waiters) = match result {
            Ok(()) => (VecDeque::new(), state.take_waiters()),
            Err(error) => state.poison(error),
        };
        drop(state);
        batch.jobs.into_iter().chain(late).for_each(|job| job.finish(result));
        waiters.into_iter().for_each(|waiter| waiter());
    }

    /// Rejects everything from now on, including queued operations.
    pub(in crate::log) fn poison(&self, error: &StorageError) {
        let (jobs, waiters) = self.lock().poison(error);
        let result = Err(error.clone());
        jobs.into_iter().for_each(|job| job.finish(&result));
        waiters.into_iter().for_each(|waiter| waiter());
    }

    /// Rejects new operations, and lets the writer end when the queue is written.
    pub(in crate::log) fn close(&self) {
        let mut state = self.lock();
        state.close();
        self.notify(state);
    }

    /// Reads once. Returns `None` if a truncation happened meanwhile and the read must start again.
    pub(in crate::log) fn try_read(
        &self,
        range: Range<u64>,
        max_bytes: usize,
    ) -> Result<Option<Vec<Entry>>, StorageError> {
        let state = self.lock();
        let reader = state.reader()?;
        let range = state.clamp(range);
        let (cache_start, truncations) = (state.cache_start().min(range.end), state.truncations());
        let mut entries = Vec::new();
        if range.start >= cache_start {
            state.copy(range, max_bytes, &mut entries);
            return Ok(Some(entries));
        }
        drop(state);
        entries = reader.read_range(range.start..cache_start, max_bytes)?;
        let state = self.lock();
        if state.truncations() != truncations || !state.bounds().contains(range.start) {
            return Ok(None);
        }
        let Some((last, _)) = entries.last() else {
            return Err(StorageError::corrupt(
                "the log".as_ref(),
                format!("entry {} is missing", range.start),
            ));
        };
        if last + 1 == cache_start {
            state.copy(cache_start..range.end, max_bytes, &mut entries);
        }
        Ok(Some(entries))
    }
}
