//! The handle to the log: adds group commit and a cache to a store.
//!
//! All methods are cheap and never wait for the disk, so async code may call them. The exceptions are
//! [`Log::close`], and [`Log::read_range`] for entries before the cache.
//!
//! Appended entries are readable at once. They are durable when their callback reports it. Callbacks run on
//! the writer's thread, in the order of the calls. They must be short and must not block.
//!
//! **If the queue is full**, [`Log::append`] returns everything as [`QueueFull`] and changes nothing. The
//! caller waits with [`Log::on_capacity`] and tries again. Votes, truncation and purging are rare and always
//! accepted.
//!
//! **If a write or a sync fails**, the log is poisoned: this call and all later ones fail with the same
//! error. [`Log::error`] returns it, so that the node can stop. Nothing is retried.

mod queue;
mod state;
mod stats;

use std::{
    ops::Range,
    sync::{Arc, Mutex, PoisonError},
    thread::{self, JoinHandle},
};

use bytes::Bytes;

use self::state::State;
pub use self::stats::{LogStats, SyncTimes};
pub(super) use self::{
    queue::Shared,
    state::{LogOp, PendingOp, WriteBatch},
};
use super::{BATCH_BYTES, BATCH_ENTRIES, Bounds, Entry, Limits, LogStore, OnDurable, Writer};
use crate::error::StorageError;

/// The queue is full. Contains the arguments of the rejected call, which changed nothing.
pub struct QueueFull {
    pub entries: Vec<Entry>,
    /// Its callback, which was not called.
    pub done: OnDurable,
}

impl std::fmt::Debug for QueueFull {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("QueueFull").field("entries", &self.entries.len()).finish_non_exhaustive()
    }
}

/// A handle to the log. Clones share the same log, which closes when the last one is dropped.
#[derive(Clone)]
pub struct Log {
    shared: Arc<Shared>,
    thread: Arc<Thread>,
}

impl std::fmt::Debug for Log {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Log").field("bounds", &self.bounds()).finish_non_exhaustive()
    }
}

impl Log {
    /// Opens a log on a store, with its own writer thread.
    pub fn open(store: Box<dyn LogStore>) -> Result<Self, StorageError> {
        let (log, writer) = Self::without_thread(store, Limits::default())?;
        let thread = thread::Builder::new()
            .name("campanile-log".into())
            .spawn(move || writer.run())
            .map_err(|error| StorageError::io("starting the log's thread", error))?;
        *log.thread.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(thread);
        Ok(log)
    }

    /// Opens a log whose caller drives the writer. For simulations, which use no threads.
    pub fn without_thread(store: Box<dyn LogStore>, limits: Limits) -> Result<(Self, Writer), StorageError> {
        let shared = Arc::new(Shared::new(State::new(&*store, limits)?));
        let writer = Writer::new(Arc::clone(&shared), store);
        Ok((Self { shared: Arc::clone(&shared), thread: Arc::new(Thread(Mutex::new(None), shared)) }, writer))
    }

    /// Appends entries after the last one. They are readable when this returns, and durable when `done` reports it.
    /// Only [`QueueFull`] is returned, and all other errors are passed to `done`. [`StorageError::OutOfOrder`] and
    /// [`StorageError::TooLarge`] change nothing; any other error poisons the log.
    pub fn append(&self, entries: Vec<Entry>, done: OnDurable) -> Result<(), QueueFull> {
        let mut state = self.shared.lock();
        if state.is_full() {
            return Err(QueueFull { entries, done });
        }
        if let Err(error) = state.append(&entries) {
            drop(state);
            done(Err(error));
            return Ok(());
        }
        let (chunks, last) = split(entries);
        chunks.into_iter().for_each(|chunk| state.push(LogOp::Append(chunk), None));
        state.push(LogOp::Append(last), Some(done));
        self.shared.notify(state);
        Ok(())
    }

    /// Calls `waiter` when [`Log::append`] would accept entries: immediately, or later on the writer's thread.
    /// Also calls it when the log fails or closes, so that no caller waits in vain.
    pub fn on_capacity(&self, waiter: Box<dyn FnOnce() + Send>) {
        if let Some(waiter) = self.shared.lock().wait_for_capacity(waiter) {
            waiter();
        }
    }

    /// Saves the vote, after all previous calls.
    pub fn save_vote(&self, vote: Bytes, done: OnDurable) {
        self.change(LogOp::Vote(vote), done);
    }

    /// Saves the commit position. It may be outdated after a restart, because it is only written together
    /// with the next batch.
    pub fn save_committed(&self, committed: Bytes) {
        self.shared.lock().set_committed(committed);
    }

    /// Removes every entry from `index` on.
    pub fn truncate_from(&self, index: u64, done: OnDurable) {
        self.change(LogOp::Truncate(index), done);
    }

    /// Purges every entry up to and including `index`, and stores `meta` with that index.
    pub fn purge_to(&self, index: u64, meta: Bytes, done: OnDurable) {
        self.change(LogOp::Purge(index, meta), done);
    }

    /// Calls `done` when all previous calls are durable.
    pub fn barrier(&self, done: OnDurable) {
        self.change(LogOp::Barrier, done);
    }

    fn change(&self, work: LogOp, done: OnDurable) {
        let mut state = self.shared.lock();
        if let Err(error) = state.accept(&work) {
            drop(state);
            return done(Err(error));
        }
        state.push(work, Some(done));
        self.shared.notify(state);
    }

    /// Returns the consecutive entries of `range` that exist. Stops before `max_bytes` is exceeded, but
    /// returns at least one entry if any exists. If the start of `range` is purged, the result starts later.
    ///
    /// Recent entries come from memory. Older ones are read from the store, which can take as long as the disk needs.
    /// Fails if the log is poisoned, and with [`StorageError::Corrupt`] if an entry is missing.
    pub fn read_range(&self, range: Range<u64>, max_bytes: usize) -> Result<Vec<Entry>, StorageError> {
        loop {
            if let Some(entries) = self.shared.try_read(range.clone(), max_bytes)? {
                return Ok(entries);
            }
        }
    }

    /// Returns the range of indexes in the log, durable or not.
    pub fn bounds(&self) -> Bounds {
        self.shared.lock().bounds()
    }

    pub fn last(&self) -> Result<Option<Entry>, StorageError> {
        let Some(last) = self.bounds().last else { return Ok(None) };
        Ok(self.read_range(last..last + 1, usize::MAX)?.pop())
    }

    /// Returns the last purged index and the metadata that was stored with it.
    pub fn purged(&self) -> Option<(u64, Bytes)> {
        self.shared.lock().purged()
    }

    /// Returns the last accepted vote. It is durable when its callback has reported it.
    pub fn vote(&self) -> Option<Bytes> {
        self.shared.lock().vote()
    }

    /// Returns the last accepted commit position.
    pub fn committed(&self) -> Option<Bytes> {
        self.shared.lock().committed()
    }

    /// Returns the error that poisoned this log, if any. The node must then stop.
    pub fn error(&self) -> Option<StorageError> {
        self.shared.lock().error()
    }

    pub fn stats(&self) -> LogStats {
        self.shared.lock().stats()
    }

    /// Writes everything that was accepted, stops the writer and closes the store. Waits for the disk. Later
    /// calls fail with [`StorageError::Closed`].
    pub fn close(&self) {
        self.thread.close();
    }
}

/// The writer's thread. Joined when the last handle is dropped.
struct Thread(Mutex<Option<JoinHandle<()>>>, Arc<Shared>);

impl Thread {
    fn close(&self) {
        self.1.close();
        let thread = self.0.lock().unwrap_or_else(PoisonError::into_inner).take();
        // A callback may hold the last handle, and the writer cannot join itself.
        if let Some(thread) = thread.filter(|thread| thread.thread().id() != thread::current().id()) {
            // The writer catches panics of the store. Only a callback can panic here, and the panic hook has
            // reported it.
            let _ = thread.join();
        }
    }
}

impl Drop for Thread {
    fn drop(&mut self) {
        self.close();
    }
}

/// Splits entries into chunks that each fit one batch of the writer. Returns the last chunk separately.
fn split(entries: Vec<Entry>) -> (Vec<Vec<Entry>>, Vec<Entry>) {
    let mut chunks = Vec::new();
    let mut chunk = Vec::with_capacity(entries.len().min(BATCH_ENTRIES));
    let mut bytes = 0;
    for entry in entries {
        if chunk.len() == BATCH_ENTRIES || (bytes + entry.1.len() > BATCH_BYTES && !chunk.is_empty()) {
            chunks.push(std::mem::take(&mut chunk));
            bytes = 0;
        }
        bytes += entry.1.len();
        chunk.push(entry);
    }
    (chunks, chunk)
}
