//! The state of the log as if the queue were written already, and the queue itself.
//!
//! Everything here runs under the mutex of [`Shared`](super::Shared). It is short, works in memory, and calls
//! no callbacks.

use std::{
    collections::VecDeque,
    mem,
    ops::Range,
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;

use super::stats::LogStats;
use crate::{
    error::StorageError,
    log::{
        BATCH_BYTES, BATCH_ENTRIES, Bounds, Entry, Limits, LogReader, LogStore, OnDurable,
        entry_cache::EntryCache,
    },
};

/// A callback for free capacity in the queue.
type CapacityWaiter = Box<dyn FnOnce() + Send>;

pub(in crate::log) enum LogOp {
    Append(Vec<Entry>),
    Vote(Bytes),
    Truncate(u64),
    Purge(u64, Bytes),
    Barrier,
}

impl LogOp {
    /// Returns the number of entries and their size in bytes.
    pub(in crate::log) fn size(&self) -> (usize, usize) {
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
pub(in crate::log) struct PendingOp {
    pub(in crate::log) work: LogOp,
    done: Option<OnDurable>,
    /// The number of truncations when it was queued. After a later truncation, its entries may be removed
    /// again.
    truncations: u64,
}

impl PendingOp {
    pub(in crate::log) fn finish(self, result: &Result<(), StorageError>) {
        if let Some(done) = self.done {
            done(result.clone());
        }
    }
}

/// The operations that the writer takes at once.
pub(in crate::log) struct WriteBatch {
    pub(in crate::log) jobs: Vec<PendingOp>,
    pub(in crate::log) committed: Option<Bytes>,
}

impl WriteBatch {
    pub(in crate::log) fn is_empty(&self) -> bool {
        self.jobs.is_empty() && self.committed.is_none()
    }
}

/// The queue, and the state of the log as if the queue were written already. Its methods run under the mutex of
/// [`Shared`], so they are short, work in memory, and call no callbacks.
pub(in crate::log) struct State {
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
    pub(in crate::log) fn new(store: &dyn LogStore, limits: Limits) -> Result<Self, StorageError> {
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
    pub(in crate::log) fn append(&mut self, entries: &[Entry]) -> Result<(), StorageError> {
        self.error.clone().map_or(Ok(()), Err)?;
        self.bounds.check(entries)?;
        self.bounds.append(entries);
        self.cache.append(entries);
        Ok(())
    }

    /// Makes a write visible to readers. Changes nothing if it rejects the write.
    pub(in crate::log) fn accept(&mut self, work: &LogOp) -> Result<(), StorageError> {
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

    pub(in crate::log) fn push(&mut self, work: LogOp, done: Option<OnDurable>) {
        let (entries, bytes) = work.size();
        self.stats.waiting_entries += entries;
        self.stats.waiting_bytes += bytes;
        self.queue.push_back(PendingOp { work, done, truncations: self.truncations });
    }

    pub(in crate::log) fn set_committed(&mut self, committed: Bytes) {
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
    pub(in crate::log) fn is_full(&mut self) -> bool {
        let full = self.error.is_none() && !self.has_capacity();
        self.stats.refused += u64::from(full);
        full
    }

    /// Stores a callback until there is capacity. Returns it if there is capacity now, or never will be.
    pub(in crate::log) fn wait_for_capacity(&mut self, waiter: CapacityWaiter) -> Option<CapacityWaiter> {
        if self.error.is_some() || self.has_capacity() {
            return Some(waiter);
        }
        self.waiters.push(waiter);
        None
    }

    pub(in crate::log) fn close(&mut self) {
        self.error.get_or_insert(StorageError::Closed);
        self.reader = None;
    }

    // Changes by the writer.

    pub(in crate::log) fn is_closed(&self) -> bool {
        self.reader.is_none()
    }

    /// Returns true if there is anything to write. The commit position alone is only written when the log
    /// closes.
    pub(in crate::log) fn has_work(&self) -> bool {
        !self.queue.is_empty() || (self.is_closed() && self.committed_waits)
    }

    /// Removes one batch from the front of the queue: at least one operation, if there is one.
    pub(in crate::log) fn take(&mut self) -> WriteBatch {
        let (mut entries, mut bytes, mut count) = (0, 0, 0);
        for job in &self.queue {
            let size = job.work.size();
            (entries, bytes) = (entries + size.0, bytes + size.1);
            if count > 0 && (entries > BATCH_ENTRIES || bytes > BATCH_BYTES) {
                break;
            }
            count += 1;
        }
        let carried = self.committed_waits && self.has_work();
        let committed = if carried { self.committed.clone() } else { None };
        self.committed_waits &= !carried;
        let taken = WriteBatch { jobs: self.queue.drain(..count).collect(), committed };
        self.write_started = (!taken.is_empty()).then(Instant::now);
        taken
    }

    /// Updates the statistics and the cache after a batch.
    pub(in crate::log) fn complete(&mut self, jobs: &[PendingOp], written: bool, took: Duration) {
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

    pub(in crate::log) fn take_waiters(&mut self) -> Vec<CapacityWaiter> {
        if self.has_capacity() { mem::take(&mut self.waiters) } else { Vec::new() }
    }

    /// Rejects everything from now on. Returns the callbacks that must get the error.
    pub(in crate::log) fn poison(&mut self, error: &StorageError) -> (VecDeque<PendingOp>, Vec<CapacityWaiter>) {
        self.error = Some(error.clone());
        self.stats.poisoned = true;
        (self.stats.waiting_entries, self.stats.waiting_bytes) = (0, 0);
        self.committed_waits = false;
        (mem::take(&mut self.queue), mem::take(&mut self.waiters))
    }

    // Reads.

    pub(in crate::log) fn bounds(&self) -> Bounds {
        self.bounds
    }

    pub(in crate::log) fn purged(&self) -> Option<(u64, Bytes)> {
        Some((self.bounds.purged?, self.purged_meta.clone()?))
    }

    pub(in crate::log) fn vote(&self) -> Option<Bytes> {
        self.vote.clone()
    }

    pub(in crate::log) fn committed(&self) -> Option<Bytes> {
        self.committed.clone()
    }

    pub(in crate::log) fn error(&self) -> Option<StorageError> {
        self.error.clone()
    }

    pub(in crate::log) fn stats(&self) -> LogStats {
        let in_flight = self.write_started.map(|write_started| write_started.elapsed());
        let is_busy = self.write_started.is_some() || self.has_work();
        LogStats { window_bytes: self.cache.bytes(), in_flight, is_busy, ..self.stats.clone() }
    }

    pub(in crate::log) fn truncations(&self) -> u64 {
        self.truncations
    }

    pub(in crate::log) fn reader(&self) -> Result<Arc<dyn LogReader>, StorageError> {
        match (&self.error, &self.reader) {
            (Some(error), _) => Err(error.clone()),
            (None, Some(reader)) => Ok(Arc::clone(reader)),
            (None, None) => Err(StorageError::Closed),
        }
    }

    /// Returns the part of `range` that is stored.
    pub(in crate::log) fn clamp(&self, range: Range<u64>) -> Range<u64> {
        match (self.bounds.first, self.bounds.last) {
            (Some(first), Some(last)) => range.start.max(first)..range.end.min(last + 1),
            _ => 0..0,
        }
    }

    pub(in crate::log) fn cache_start(&self) -> u64 {
        self.cache.first().unwrap_or(u64::MAX)
    }

    pub(in crate::log) fn copy(&self, range: Range<u64>, max_bytes: usize, into: &mut Vec<Entry>) {
        self.cache.copy(range, max_bytes, into);
    }
}
