//! The Raft log and the vote, stored as bytes.
//!
//! ```text
//!   Log (group)           any thread: append, save_vote, truncate_from, purge_to; never waits for the disk
//!     |   entry cache     the entries that are not durable yet, and recent ones, in memory
//!     v   queue           entries, votes, truncations and purges, in one order
//!   Writer                one thread: takes a batch, writes it, syncs once, runs the callbacks in order
//!     v
//!   LogStore (trait)      blocking: SledLog, or MemoryLog for tests and simulation
//! ```
//!
//! This module does not depend on the meaning of entries, the leader or the commit index. Nothing in it is
//! async. Nothing retries: a failed write or sync poisons the log, and the node stops.

mod bounds;
mod entry_cache;
mod group;
mod memory;
mod sled;
mod writer;

use std::{ops::Range, sync::Arc};

use bytes::Bytes;

pub use self::{
    bounds::Bounds,
    group::{Log, LogStats, QueueFull, SyncTimes},
    memory::{MemoryDisk, MemoryLog},
    sled::SledLog,
    writer::{UnsyncedBatch, Writer},
};
use crate::error::StorageError;

/// An entry: its index and its bytes. Cloning it copies no bytes.
pub type Entry = (u64, Bytes);

/// The maximum size of an entry: 100 KiB, which is about 4,000 firings of one tick.
///
/// sled moves pages of 2 MiB (a quarter of a segment) and more to blob files, which it never syncs. A leaf of
/// sled splits above 16 entries, so a page stays below 17 × 100 KiB.
pub const ENTRY_LIMIT: usize = 100 << 10;

/// Called once with the result of a write. Runs on the writer's thread and must not block.
pub type OnDurable = Box<dyn FnOnce(Result<(), StorageError>) + Send>;

/// The sizes of the queue, the batches and the caches of a log. Tests choose tiny ones, so that they cross every limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// Entries that wait to be written. At this number, the log rejects appends.
    pub queue_entries: usize,
    /// Bytes that wait to be written. At this number, the log rejects appends.
    pub queue_bytes: usize,
    /// The maximum size of the durable entries that stay in memory for readers, in bytes.
    pub window_bytes: usize,
    /// The maximum number of entries in a batch, which is written with one sync.
    pub batch_entries: usize,
    /// The maximum size of the entries in a batch, in bytes. A larger entry has a batch of its own.
    pub batch_bytes: usize,
    /// The maximum number of keys that one purge step removes. sled needs about 10 µs per key, and appends wait
    /// meanwhile. All nodes purge at the same time, so a long step delays every commit.
    pub purge_step: usize,
    /// The maximum size of the entries that share one value in sled, in bytes.
    pub run_bytes: usize,
    /// The size of sled's page cache. Recent entries are read from memory, so it needs little more than its inner pages.
    pub page_cache_bytes: usize,
}

impl Default for Limits {
    /// 65,536 entries are about one second of writing, and 32 MiB half a second on a slow disk. A follower
    /// that was disconnected for some seconds needs about 16 MiB of past entries.
    fn default() -> Self {
        Self {
            queue_entries: 65_536,
            queue_bytes: 32 << 20,
            window_bytes: 16 << 20,
            batch_entries: 512,
            batch_bytes: 1 << 20,
            purge_step: 16,
            run_bytes: 32 << 10,
            page_cache_bytes: 64 << 20,
        }
    }
}

/// Storage for the log. It blocks and belongs to one thread. [`Log`] adds group commit and the cache.
///
/// Writes take effect in the order of the calls. They are durable only after [`LogStore::sync`]. After a
/// crash, the store contains the effect of a prefix of those calls. That prefix includes at least everything
/// before the last successful sync. An append of up to [`Limits::batch_entries`] is atomic.
///
/// After [`StorageError::Io`], [`StorageError::NoSpace`] or [`StorageError::Corrupt`] the store must not be
/// used again.
pub trait LogStore: Send + 'static {
    fn bounds(&self) -> Bounds;

    /// Returns the metadata that was stored with the last purge, if any.
    fn purged_meta(&self) -> Option<Bytes>;

    fn vote(&self) -> Result<Option<Bytes>, StorageError>;

    /// Returns the last saved commit position. It may be outdated, because it is only written together with
    /// a batch.
    fn committed(&self) -> Result<Option<Bytes>, StorageError>;

    /// Returns a handle that reads concurrently with the writer.
    fn reader(&self) -> Arc<dyn LogReader>;

    /// Writes consecutive entries. The first one must follow the last stored entry. After [`StorageError::OutOfOrder`]
    /// or [`StorageError::TooLarge`] nothing was written.
    fn append_batch(&mut self, entries: &[Entry]) -> Result<(), StorageError>;

    fn save_vote(&mut self, vote: &[u8]) -> Result<(), StorageError>;

    fn save_committed(&mut self, committed: &[u8]) -> Result<(), StorageError>;

    /// Removes every entry from `index` on. Starts with the last one, so that a crash leaves no gap. Fails with
    /// [`StorageError::OutOfOrder`] if `index` was purged already.
    fn truncate_from(&mut self, index: u64) -> Result<(), StorageError>;

    /// Purges every entry up to and including `index`, which may be after the last one (a snapshot was
    /// installed). The new bound is written at once, and [`LogStore::purge_step`] removes the keys. Does
    /// nothing if `index` was purged already.
    fn purge_to(&mut self, index: u64, meta: &[u8]) -> Result<(), StorageError>;

    /// Removes at most `max_keys` purged keys. Returns true if more are left.
    fn purge_step(&mut self, max_keys: usize) -> Result<bool, StorageError>;

    /// Makes all previous writes durable. Must not be called again after a failure: the kernel reports a lost
    /// write only once, so a second call could succeed although data is lost.
    fn sync(&mut self) -> Result<(), StorageError>;
}

/// Reads entries concurrently with the writer.
pub trait LogReader: Send + Sync {
    /// Returns the consecutive entries of `range`. Stops at the first missing entry, or before `max_bytes` is
    /// exceeded. Returns at least one entry if the first one exists.
    fn read_range(&self, range: Range<u64>, max_bytes: usize) -> Result<Vec<Entry>, StorageError>;
}
