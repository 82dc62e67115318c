//! The handle to the log: adds group commit and a cache to a store.
//!
//! All methods are cheap and never wait for the disk, so async code may call them. The exceptions are
//! [`Log::close`], and [`Log::read_range`] for entries before the cache.
//!
//! Appended entries are readable at once. They are durable when their callback reports it. Callbacks run on
//! the writer's thread, in the order of the calls. They must be short and must not block.
//!
//! **No write overtakes the queue.** Whatever a crash leaves of a call, it also leaves all earlier calls.
//!
//! **If the queue is full**, [`Log::append`] returns everything as [`QueueFull`] and changes nothing. The
//! caller waits with [`Log::on_capacity`] and tries again. Votes, truncation and purging are rare and always
//! accepted.
//!
//! **If a write or a sync fails**, the log is poisoned: this call and all later ones fail with the same
//! error. [`Log::error`] returns it, so that the node can stop. Nothing is retried.

use std::{
    collections::VecDeque,
    mem,
    ops::Range,
    sync::{Arc, OnceLock},
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use bytes::Bytes;
use parking_lot::{Condvar, Mutex, MutexGuard};

use super::{Bounds, Entry, Limits, LogReader, LogStore, OnDurable, Writer, entry_cache::EntryCache};
use crate::{
    error::StorageError,
    mutant::{self, Mutant},
};

/// The upper bounds of the buckets, from 0.1 ms to 10 s. A fast SSD needs 0.1 ms, a slow disk 50 ms.
const BUCKET_BOUNDS: [Duration; 16] = [
    Duration::from_micros(100),
    Duration::from_micros(250),
    Duration::from_micros(500),
    Duration::from_millis(1),
    Duration::from_micros(2_500),
    Duration::from_millis(5),
    Duration::from_millis(10),
    Duration::from_millis(25),
    Duration::from_millis(50),
    Duration::from_millis(100),
    Duration::from_millis(250),
    Duration::from_millis(500),
    Duration::from_secs(1),
    Duration::from_millis(2_500),
    Duration::from_secs(5),
    Duration::from_secs(10),
];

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
    pub fn open(store: Box<dyn LogStore>, limits: Limits) -> Result<Self, StorageError> {
        let (log, writer) = Self::without_thread(store, limits)?;
        let thread = thread::Builder::new()
            .name("campanile-log".into())
            .spawn(move || writer.run())
            .map_err(|error| StorageError::io("starting the log's thread", error))?;
        *log.thread.0.lock() = Some(thread);
        Ok(log)
    }

    /// Opens a log whose caller drives the writer. For simulations, which use no threads.
    pub fn without_thread(store: Box<dyn LogStore>, limits: Limits) -> Result<(Self, Writer), StorageError> {
        let shared = Arc::new(Shared::new(State::new(&*store, limits)?));
        let writer = Writer::new(Arc::clone(&shared), store, limits.purge_step);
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
        let (chunks, last) = split(entries, &state.limits);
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

    /// Saves the commit position, after all previous calls. It may be outdated after a restart, because it causes no
    /// write of its own until [`Log::flush_committed`].
    pub fn save_committed(&self, committed: Bytes) {
        self.shared.lock().set_committed(committed);
    }

    /// Writes the commit position now, if no other write would carry it.
    pub fn flush_committed(&self) {
        let mut state = self.shared.lock();
        if state.committed_waits && !state.has_work() {
            state.push(LogOp::Barrier, None);
            self.shared.notify(state);
        }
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
    /// Without a byte limit (`usize::MAX`), the result is complete: Raft counts the whole range as applied.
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
        let thread = self.0.lock().take();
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

/// Statistics of a log. Counters start when it is opened.
#[derive(Debug, Clone, Default)]
pub struct LogStats {
    /// Entries that are not durable yet.
    pub waiting_entries: usize,
    /// The size of those entries, in bytes.
    pub waiting_bytes: usize,
    /// The size of all entries in memory, in bytes. Includes the waiting ones.
    pub window_bytes: usize,
    /// The last durable index.
    pub durable: Option<u64>,
    /// Batches that are durable.
    pub batches: u64,
    /// True while anything is being written or waits to be written, including votes. If a log stays busy
    /// while [`LogStats::batches`] does not change, the disk hangs. The observer measures the duration with
    /// its own clock.
    pub is_busy: bool,
    /// Entries that are durable.
    pub entries: u64,
    /// The number of entries in the last batch.
    pub last_batch: usize,
    /// How long the batches took: write and sync.
    pub sync_times: SyncTimes,
    /// The duration of the slowest batch.
    pub slowest_sync: Duration,
    /// The time since the current batch started. The only field that shows a hanging disk.
    pub in_flight: Option<Duration>,
    /// The number of appends that were rejected because the queue was full.
    pub refused: u64,
    /// True after a failed write. The log then rejects everything.
    pub poisoned: bool,
}

/// A histogram of durations.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SyncTimes {
    /// The number of durations up to each bound and above the previous one. The last one has no bound.
    counts: [u64; BUCKET_BOUNDS.len() + 1],
    pub total: Duration,
}

impl SyncTimes {
    fn record(&mut self, took: Duration) {
        self.counts[BUCKET_BOUNDS.partition_point(|bound| *bound < took)] += 1;
        self.total += took;
    }

    /// Returns the upper bound of each bucket and the number of durations in it. The last bucket has no
    /// bound.
    pub fn buckets(&self) -> impl Iterator<Item = (Option<Duration>, u64)> {
        BUCKET_BOUNDS.into_iter().map(Some).chain([None]).zip(self.counts)
    }
}

/// The state that the handles and the writer share, under one mutex. It is never held during disk access or callbacks.
pub(super) struct Shared {
    state: Mutex<State>,
    work: Condvar,
    /// Also called when there is work, for writers without a thread.
    waker: OnceLock<Box<dyn Fn() + Send + Sync>>,
}

impl Shared {
    fn new(state: State) -> Self {
        Self { state: Mutex::new(state), work: Condvar::new(), waker: OnceLock::new() }
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Releases the lock and wakes the writer.
    fn notify(&self, state: MutexGuard<'_, State>) {
        drop(state);
        self.work.notify_one();
        if let Some(wake) = self.waker.get() {
            wake();
        }
    }

    pub(super) fn set_waker(&self, wake: Box<dyn Fn() + Send + Sync>) {
        // Only the first waker is used.
        let _ = self.waker.set(wake);
    }

    pub(super) fn is_finished(&self) -> bool {
        let state = self.lock();
        state.is_closed() && !state.has_work()
    }

    /// Waits until there is something to write, but no longer than `timeout`. Returns false when the log is closed and
    /// everything is written.
    pub(super) fn wait(&self, timeout: Option<Duration>) -> bool {
        let is_idle = |state: &mut State| !state.has_work() && !state.is_closed();
        let mut state = self.lock();
        match timeout {
            None => self.work.wait_while(&mut state, is_idle),
            Some(timeout) => _ = self.work.wait_while_for(&mut state, is_idle, timeout),
        }
        state.has_work() || !state.is_closed()
    }

    /// Updates the state after a batch and runs the callbacks. If the batch failed, poisons the log first, so
    /// that the callbacks find it poisoned.
    pub(super) fn finish(&self, batch: WriteBatch, result: &Result<(), StorageError>, took: Duration) {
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
    pub(super) fn poison(&self, error: &StorageError) {
        let (jobs, waiters) = self.lock().poison(error);
        let result = Err(error.clone());
        jobs.into_iter().for_each(|job| job.finish(&result));
        waiters.into_iter().for_each(|waiter| waiter());
    }

    /// Rejects new operations, and lets the writer end when the queue is written.
    fn close(&self) {
        let mut state = self.lock();
        state.close();
        self.notify(state);
    }

    /// Reads once. Returns `None` if a truncation happened meanwhile and the read must start again.
    fn try_read(&self, range: Range<u64>, max_bytes: usize) -> Result<Option<Vec<Entry>>, StorageError> {
        let state = self.lock();
        let reader = state.reader()?;
        let range = state.clamp(range);
        let (cache_start, truncations) = (state.cache_start().min(range.end), state.truncations());
        // Copied now, because the writer can evict them while the store is read.
        let cached = state.cache.read(range.start.max(cache_start)..range.end, max_bytes);
        if range.start >= cache_start {
            return Ok(Some(cached));
        }
        drop(state);
        let mut entries = reader.read_range(range.start..cache_start, max_bytes)?;
        let state = self.lock();
        if state.truncations() != truncations || !state.bounds().contains(range.start) {
            return Ok(None);
        }
        if mutant::is_on(Mutant::ShortLogRead) && state.cache_start() > cache_start {
            return Ok(Some(entries));
        }
        drop(state);
        let next = entries.last().map_or(range.start, |(last, _)| last + 1);
        if next == cache_start {
            let mut size: usize = entries.iter().map(|(_, bytes)| bytes.len()).sum();
            entries.extend(cached.into_iter().take_while(|(_, bytes)| {
                size += bytes.len();
                size <= max_bytes
            }));
        } else if entries.is_empty() || max_bytes == usize::MAX {
            // The byte limit cannot be why the store stopped.
            return Err(StorageError::corrupt("the log".as_ref(), format!("entry {next} is missing")));
        }
        Ok(Some(entries))
    }
}

/// A callback for free capacity in the queue.
type CapacityWaiter = Box<dyn FnOnce() + Send>;

pub(super) enum LogOp {
    Append(Vec<Entry>),
    Vote(Bytes),
    Truncate(u64),
    Purge(u64, Bytes),
    Barrier,
}

impl LogOp {
    /// Returns the number of entries and their size in bytes.
    pub(super) fn size(&self) -> (usize, usize) {
        match self {
            Self::Append(entries) => (entries.len(), entries.iter().map(|(_, bytes)| bytes.len()).sum()),
            _ => (0, 0),
        }
    }

    fn last(&self) -> Option<u64> {
        match self {
            Self::Append(entries) => entries.last().map(|(index, _)| *index),
            _ => None,
        }
    }
}

/// An operation to write, and its callback.
pub(super) struct PendingOp {
    pub(super) work: LogOp,
    done: Option<OnDurable>,
    /// The number of truncations when it was queued. After a later truncation, its entries may be removed
    /// again.
    truncations: u64,
}

impl PendingOp {
    pub(super) fn finish(self, result: &Result<(), StorageError>) {
        if let Some(done) = self.done {
            done(result.clone());
        }
    }
}

/// The operations that the writer takes at once.
pub(super) struct WriteBatch {
    pub(super) jobs: Vec<PendingOp>,
    pub(super) committed: Option<Bytes>,
}

impl WriteBatch {
    pub(super) fn is_empty(&self) -> bool {
        self.jobs.is_empty() && self.committed.is_none()
    }
}

/// The queue, and the state of the log as if the queue were written already. Its methods run under the mutex of
/// [`Shared`], so they are short, work in memory, and call no callbacks.
pub(super) struct State {
    limits: Limits,
    queue: VecDeque<PendingOp>,
    cache: EntryCache,
    /// The range of indexes, as if the queue were written already.
    bounds: Bounds,
    purged_meta: Option<Bytes>,
    vote: Option<Bytes>,
    committed: Option<Bytes>,
    committed_waits: bool,
    /// The number of truncations. A read during a truncation starts again.
    truncations: u64,
    /// `None` after the log was closed, because a reader would keep the files open.
    reader: Option<Arc<dyn LogReader>>,
    error: Option<StorageError>,
    waiters: Vec<CapacityWaiter>,
    write_started: Option<Instant>,
    stats: LogStats,
}

impl State {
    fn new(store: &dyn LogStore, limits: Limits) -> Result<Self, StorageError> {
        let bounds = store.bounds();
        Ok(Self {
            limits,
            queue: VecDeque::new(),
            cache: EntryCache::default(),
            bounds,
            purged_meta: store.purged_meta(),
            vote: store.vote()?,
            committed: store.committed()?,
            committed_waits: false,
            truncations: 0,
            reader: Some(store.reader()),
            error: None,
            waiters: Vec::new(),
            write_started: None,
            stats: LogStats { durable: bounds.tip(), ..LogStats::default() },
        })
    }

    // Changes by the handles.

    /// Makes entries visible to readers. Changes nothing if it rejects them.
    fn append(&mut self, entries: &[Entry]) -> Result<(), StorageError> {
        self.error.clone().map_or(Ok(()), Err)?;
        self.bounds.check(entries)?;
        self.bounds.append(entries);
        self.cache.append(entries);
        Ok(())
    }

    /// Makes a write visible to readers. Changes nothing if it rejects the write.
    fn accept(&mut self, work: &LogOp) -> Result<(), StorageError> {
        self.error.clone().map_or(Ok(()), Err)?;
        match work {
            LogOp::Append(entries) => self.append(entries)?,
            LogOp::Vote(vote) => self.vote = Some(vote.clone()),
            LogOp::Truncate(index) => {
                self.bounds.truncate(*index)?;
                self.cache.truncate(*index);
                self.stats.durable = self.stats.durable.min(index.checked_sub(1));
                self.truncations += 1;
            }
            LogOp::Purge(index, meta) => {
                if self.bounds.purge(*index) {
                    self.purged_meta = Some(meta.clone());
                    self.cache.purge(*index);
                }
            }
            LogOp::Barrier => {}
        }
        Ok(())
    }

    fn push(&mut self, work: LogOp, done: Option<OnDurable>) {
        let (entries, bytes) = work.size();
        self.stats.waiting_entries += entries;
        self.stats.waiting_bytes += bytes;
        self.queue.push_back(PendingOp { work, done, truncations: self.truncations });
    }

    fn set_committed(&mut self, committed: Bytes) {
        if self.error.is_none() {
            self.committed = Some(committed);
            self.committed_waits = true;
        }
    }

    fn has_capacity(&self) -> bool {
        self.stats.waiting_entries < self.limits.queue_entries
            && self.stats.waiting_bytes < self.limits.queue_bytes
    }

    /// Returns true if an append must be rejected, and counts it. A poisoned log is never full: it returns
    /// its error instead.
    fn is_full(&mut self) -> bool {
        let full = self.error.is_none() && !self.has_capacity();
        self.stats.refused += u64::from(full);
        full
    }

    /// Stores a callback until there is capacity. Returns it if there is capacity now, or never will be.
    fn wait_for_capacity(&mut self, waiter: CapacityWaiter) -> Option<CapacityWaiter> {
        if self.error.is_some() || self.has_capacity() {
            return Some(waiter);
        }
        self.waiters.push(waiter);
        None
    }

    fn close(&mut self) {
        self.error.get_or_insert(StorageError::Closed);
        self.reader = None;
    }

    // Changes by the writer.

    fn is_closed(&self) -> bool {
        self.reader.is_none()
    }

    /// Returns true if there is anything to write. The commit position alone is only written when the log
    /// closes.
    pub(super) fn has_work(&self) -> bool {
        !self.queue.is_empty() || (self.is_closed() && self.committed_waits)
    }

    /// Removes one batch from the front of the queue: at least one operation, if there is one.
    pub(super) fn take(&mut self) -> WriteBatch {
        let (mut entries, mut bytes, mut count) = (0, 0, 0);
        for job in &self.queue {
            let size = job.work.size();
            (entries, bytes) = (entries + size.0, bytes + size.1);
            if count > 0 && (entries > self.limits.batch_entries || bytes > self.limits.batch_bytes) {
                break;
            }
            count += 1;
        }
        // The commit position can name any queued entry, so only the batch that empties the queue may carry it.
        let is_last = count == self.queue.len() || mutant::is_on(Mutant::CommitBeforeEntries);
        let carried = self.committed_waits && self.has_work() && is_last;
        let committed = if carried { self.committed.clone() } else { None };
        self.committed_waits &= !carried;
        let taken = WriteBatch { jobs: self.queue.drain(..count).collect(), committed };
        self.write_started = (!taken.is_empty()).then(Instant::now);
        taken
    }

    /// Updates the statistics and the cache after a batch.
    fn complete(&mut self, jobs: &[PendingOp], written: bool, took: Duration) {
        self.write_started = None;
        let sizes = jobs.iter().map(|job| job.work.size());
        let (entries, bytes) = sizes.fold((0, 0), |sum, size| (sum.0 + size.0, sum.1 + size.1));
        self.stats.waiting_entries -= entries;
        self.stats.waiting_bytes -= bytes;
        if !written {
            return;
        }
        self.stats.batches += 1;
        self.stats.entries += entries as u64;
        self.stats.last_batch = entries;
        self.stats.sync_times.record(took);
        self.stats.slowest_sync = self.stats.slowest_sync.max(took);
        // Entries that were queued before the last truncation may be replaced by now.
        let current = jobs.iter().filter(|job| job.truncations == self.truncations);
        if let Some(last) = current.filter_map(|job| job.work.last()).next_back() {
            self.stats.durable = Some(last);
        }
        self.cache.evict(self.stats.durable, self.limits.window_bytes);
    }

    fn take_waiters(&mut self) -> Vec<CapacityWaiter> {
        if self.has_capacity() { mem::take(&mut self.waiters) } else { Vec::new() }
    }

    /// Rejects everything from now on. Returns the callbacks that must get the error.
    fn poison(&mut self, error: &StorageError) -> (VecDeque<PendingOp>, Vec<CapacityWaiter>) {
        self.error = Some(error.clone());
        self.stats.poisoned = true;
        (self.stats.waiting_entries, self.stats.waiting_bytes) = (0, 0);
        self.committed_waits = false;
        (mem::take(&mut self.queue), mem::take(&mut self.waiters))
    }

    // Reads.

    fn bounds(&self) -> Bounds {
        self.bounds
    }

    fn purged(&self) -> Option<(u64, Bytes)> {
        Some((self.bounds.purged?, self.purged_meta.clone()?))
    }

    fn vote(&self) -> Option<Bytes> {
        self.vote.clone()
    }

    fn committed(&self) -> Option<Bytes> {
        self.committed.clone()
    }

    fn error(&self) -> Option<StorageError> {
        self.error.clone()
    }

    fn stats(&self) -> LogStats {
        let in_flight = self.write_started.map(|write_started| write_started.elapsed());
        let is_busy = self.write_started.is_some() || self.has_work();
        LogStats { window_bytes: self.cache.bytes(), in_flight, is_busy, ..self.stats.clone() }
    }

    fn truncations(&self) -> u64 {
        self.truncations
    }

    fn reader(&self) -> Result<Arc<dyn LogReader>, StorageError> {
        match (&self.error, &self.reader) {
            (Some(error), _) => Err(error.clone()),
            (None, Some(reader)) => Ok(Arc::clone(reader)),
            (None, None) => Err(StorageError::Closed),
        }
    }

    /// Returns the part of `range` that is stored.
    fn clamp(&self, range: Range<u64>) -> Range<u64> {
        match (self.bounds.first, self.bounds.last) {
            (Some(first), Some(last)) => range.start.max(first)..range.end.min(last + 1),
            _ => 0..0,
        }
    }

    fn cache_start(&self) -> u64 {
        self.cache.first().unwrap_or(u64::MAX)
    }
}

/// Splits entries into chunks that each fit one batch of the writer. Returns the last chunk separately.
fn split(entries: Vec<Entry>, limits: &Limits) -> (Vec<Vec<Entry>>, Vec<Entry>) {
    let mut chunks = Vec::new();
    let mut chunk = Vec::with_capacity(entries.len().min(limits.batch_entries));
    let mut bytes = 0;
    for entry in entries {
        if chunk.len() == limits.batch_entries
            || (bytes + entry.1.len() > limits.batch_bytes && !chunk.is_empty())
        {
            chunks.push(mem::take(&mut chunk));
            bytes = 0;
        }
        bytes += entry.1.len();
        chunk.push(entry);
    }
    (chunks, chunk)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_counts_in_the_first_bucket_that_includes_it() {
        let mut times = SyncTimes::default();
        let millis = Duration::from_millis;
        for took in [millis(1), Duration::from_micros(1_001), millis(10_001)] {
            times.record(took);
        }
        let filled: Vec<_> = times.buckets().filter(|(_, count)| *count > 0).collect();
        assert_eq!(filled, [(Some(millis(1)), 1), (Some(Duration::from_micros(2_500)), 1), (None, 1)]);
        assert_eq!(times.total, Duration::from_micros(10_003_001));
    }
}
