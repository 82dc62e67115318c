//! A log in memory, for tests and simulation. It fulfils the same contract as the log on disk.
//!
//! A [`MemoryDisk`] outlives the log on it, like a real disk. It has a durable and a volatile part:
//! [`MemoryDisk::crash`] removes unsynced writes. It rejects everything that [`LogStore`] forbids, as the
//! real log does.

use std::{collections::BTreeMap, io, mem, ops::Range, sync::Arc};

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};

use super::{Bounds, Entry, LogReader, LogStore};
use crate::error::StorageError;

/// A disk in memory. Clones share the same disk.
#[derive(Debug, Clone, Default)]
pub struct MemoryDisk(Arc<Mutex<Inner>>);

#[derive(Debug, Default)]
struct Inner {
    /// The content that readers see.
    volatile: Files,
    /// The content after a crash.
    durable: Files,
    /// The writes that are only in the volatile part.
    unsynced: Vec<Write>,
    /// Increased by every crash, so that a log from before the crash cannot write any more.
    boots: u64,
    refuses_syncs: bool,
}

#[derive(Debug, Clone, Default)]
struct Files {
    entries: BTreeMap<u64, Bytes>,
    purged: Option<(u64, Bytes)>,
    vote: Option<Bytes>,
    committed: Option<Bytes>,
}

#[derive(Debug, Clone)]
enum Write {
    Append(Vec<Entry>),
    Vote(Bytes),
    Committed(Bytes),
    Truncate(u64),
    Purge(u64, Bytes),
    Remove(Vec<u64>),
}

impl MemoryDisk {
    /// Simulates a power cut: removes unsynced writes. A log that was open on this disk can no longer write
    /// to it.
    pub fn crash(&self) {
        let mut inner = self.lock();
        inner.volatile = inner.durable.clone();
        inner.unsynced.clear();
        inner.boots += 1;
    }

    /// Returns another disk with what this one has synced.
    pub fn copy(&self) -> Self {
        let durable = self.lock().durable.clone();
        Self(Arc::new(Mutex::new(Inner { volatile: durable.clone(), durable, ..Inner::default() })))
    }

    pub fn unsynced(&self) -> usize {
        self.lock().unsynced.len()
    }

    /// Like [`MemoryDisk::crash`], but the first `kept` unsynced writes have reached the disk.
    pub fn crash_keeping(&self, kept: usize) {
        let mut inner = self.lock();
        let writes: Vec<Write> = inner.unsynced.drain(..).take(kept).collect();
        writes.into_iter().for_each(|write| inner.durable.write(write));
        drop(inner);
        self.crash();
    }

    pub fn refuse_syncs(&self) {
        self.lock().refuses_syncs = true;
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.0.lock()
    }
}

impl Files {
    fn write(&mut self, write: Write) {
        match write {
            Write::Append(entries) => self.entries.extend(entries),
            Write::Vote(vote) => self.vote = Some(vote),
            Write::Committed(committed) => self.committed = Some(committed),
            Write::Truncate(index) => drop(self.entries.split_off(&index)),
            Write::Purge(index, meta) => self.purged = Some((index, meta)),
            Write::Remove(indexes) => indexes.iter().for_each(|index| drop(self.entries.remove(index))),
        }
    }

    fn bounds(&self) -> Bounds {
        let purged = self.purged.as_ref().map(|(index, _)| *index);
        let here = self.entries.range(purged.map_or(0, |index| index + 1)..);
        let (first, last) = (here.clone().next(), here.last());
        Bounds { purged, first: first.map(|(index, _)| *index), last: last.map(|(index, _)| *index) }
    }
}

/// A log on a [`MemoryDisk`].
#[derive(Debug)]
pub struct MemoryLog {
    disk: MemoryDisk,
    bounds: Bounds,
    boot: u64,
}

impl MemoryLog {
    pub fn open(disk: &MemoryDisk) -> Self {
        let inner = disk.lock();
        let (bounds, boot) = (inner.volatile.bounds(), inner.boots);
        drop(inner);
        Self { disk: disk.clone(), bounds, boot }
    }

    fn write(&self, write: Write) -> Result<(), StorageError> {
        let mut inner = self.lock()?;
        inner.volatile.write(write.clone());
        inner.unsynced.push(write);
        Ok(())
    }

    fn lock(&self) -> Result<MutexGuard<'_, Inner>, StorageError> {
        let inner = self.disk.lock();
        if inner.boots == self.boot { Ok(inner) } else { Err(StorageError::Closed) }
    }
}

impl LogStore for MemoryLog {
    fn bounds(&self) -> Bounds {
        self.bounds
    }

    fn purged_meta(&self) -> Option<Bytes> {
        self.disk.lock().volatile.purged.as_ref().map(|(_, meta)| meta.clone())
    }

    fn vote(&self) -> Result<Option<Bytes>, StorageError> {
        Ok(self.lock()?.volatile.vote.clone())
    }

    fn committed(&self) -> Result<Option<Bytes>, StorageError> {
        Ok(self.lock()?.volatile.committed.clone())
    }

    fn reader(&self) -> Arc<dyn LogReader> {
        Arc::new(self.disk.clone())
    }

    fn append_batch(&mut self, entries: &[Entry]) -> Result<(), StorageError> {
        self.bounds.check(entries)?;
        self.write(Write::Append(entries.to_vec()))?;
        self.bounds.append(entries);
        Ok(())
    }

    fn save_vote(&mut self, vote: &[u8]) -> Result<(), StorageError> {
        self.write(Write::Vote(Bytes::copy_from_slice(vote)))
    }

    fn save_committed(&mut self, committed: &[u8]) -> Result<(), StorageError> {
        self.write(Write::Committed(Bytes::copy_from_slice(committed)))
    }

    fn truncate_from(&mut self, index: u64) -> Result<(), StorageError> {
        self.bounds.truncate(index)?;
        self.write(Write::Truncate(index))
    }

    fn purge_to(&mut self, index: u64, meta: &[u8]) -> Result<(), StorageError> {
        if self.bounds.purge(index) {
            self.write(Write::Purge(index, Bytes::copy_from_slice(meta)))?;
        }
        Ok(())
    }

    fn purge_step(&mut self, max_keys: usize) -> Result<bool, StorageError> {
        let Some(purged) = self.bounds.purged else { return Ok(false) };
        let removed: Vec<u64> =
            self.lock()?.volatile.entries.range(..=purged).map(|(index, _)| *index).take(max_keys).collect();
        let more = removed.len() == max_keys;
        if !removed.is_empty() {
            self.write(Write::Remove(removed))?;
        }
        Ok(more)
    }

    fn sync(&mut self) -> Result<(), StorageError> {
        let mut inner = self.lock()?;
        if inner.refuses_syncs {
            return Err(StorageError::io("syncing the log", io::Error::other("this disk refuses syncs")));
        }
        let writes = mem::take(&mut inner.unsynced);
        writes.into_iter().for_each(|write| inner.durable.write(write));
        Ok(())
    }
}

impl LogReader for MemoryDisk {
    fn read_range(&self, range: Range<u64>, max_bytes: usize) -> Result<Vec<Entry>, StorageError> {
        let inner = self.lock();
        let mut entries: Vec<Entry> = Vec::new();
        let mut size = 0;
        for ((index, bytes), expected) in inner.volatile.entries.range(range.clone()).zip(range) {
            if *index != expected || (!entries.is_empty() && size + bytes.len() > max_bytes) {
                break;
            }
            size += bytes.len();
            entries.push((*index, bytes.clone()));
        }
        Ok(entries)
    }
}
