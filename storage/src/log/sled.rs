//! The log on sled 0.34, hardened.
//!
//! sled's own `flush()` is not durable on Linux. It writes and calls `sync_file_range`, which neither empties
//! the cache of the device nor commits the metadata of the file system. Of 30 power cuts on ext4, 19 lost
//! acknowledged writes or left the database unreadable.
//!
//! So a sync here is `flush()` and an `fdatasync` on our own file descriptor. The `fdatasync` also reports
//! write errors that sled's background thread only logs. For the rest of the hardening, see [`open`].
//!
//! Entries, votes and commit positions are opaque bytes to this module. sled does not overwrite removed data, so each
//! entry is encrypted, and purging destroys its encryption key ([`keys`]).
//!
//! In the sled tree, the keys `m/…` contain the vote, the commit position, the last purged index, the format and the
//! number of syncs. `r` and an index (big endian, so that keys sort by index) contain the [run](runs) of entries that
//! ends there.
//!
//! With this order of keys, new runs and `m/…` are in different pages of sled. That matters because every sync changes
//! some of `m/…`, and sled rewrites a whole page after ten changes.

mod keyring;
mod keys;
mod open;
mod runs;
mod sync_counter;

use std::{
    fmt,
    fs::{self, File},
    ops::Range,
    panic::{AssertUnwindSafe, catch_unwind},
    path::{Path, PathBuf},
    sync::Arc,
    time::SystemTime,
};

use ::sled::{Batch, Db, IVec, Tree};
use bytes::Bytes;

use self::{
    keyring::{Keyring, Shared},
    keys::Keys,
    runs::{LENGTH_BYTES, Runs, pack, unpack},
    sync_counter::SyncCounter,
};
use super::{Bounds, Entry, Limits, LogReader, LogStore};
use crate::{
    codec::{self, Kind},
    error::StorageError,
};

const READING: &str = "reading the log";
const WRITING: &str = "writing the log";
const SYNCING: &str = "syncing the log";

const VOTE: &[u8] = b"m/vote";
const COMMITTED: &[u8] = b"m/committed";
const PURGED: &[u8] = b"m/purged";
const FORMAT: &[u8] = b"m/format";
const SYNCS: &[u8] = b"m/syncs";

/// The format that this version writes: the keys above, and values with the schemas below.
const FORMAT_NUMBER: u16 = 1;

/// The schemas of the values under `m/…`. That of `PURGED` is `(index, meta)`, where `meta` is opaque here and
/// contains the Raft log id of the last purged entry.
const PURGED_SCHEMA: u16 = 1;
const FORMAT_SCHEMA: u16 = 1;
const SYNCS_SCHEMA: u16 = 1;

/// A log in its own sled database.
pub struct SledLog {
    dir: PathBuf,
    db: Db,
    limits: Limits,
    /// Our own descriptor of the data file, for `fdatasync`.
    file: File,
    /// The number of successful syncs. It is stored both in sled and in the file of `sync_counter`, because sled
    /// silently truncates a damaged log: a smaller number in sled shows that acknowledged writes were lost.
    syncs: u64,
    sync_counter: SyncCounter,
    keyring: Keyring,
    /// The encryption keys from the next index on. They are derived from a tree of hashes, and keeping the position in
    /// that tree saves each append from starting at the top.
    next_keys: Keys,
    bounds: Bounds,
    runs: Runs,
    purged_meta: Option<Bytes>,
    /// True if sled may still contain purged runs, which `purge_step` has to remove.
    purging: bool,
    /// The modification time of the directory of blob files when it was last found empty.
    blobs_changed: Option<SystemTime>,
    #[cfg(feature = "fault-injection")]
    skips_fdatasync: bool,
}

impl SledLog {
    /// Opens the log in `dir`, or creates it there. No other files may be in the directory. Fails with
    /// [`StorageError::Corrupt`] if the log is not complete, so a shortened log is never opened.
    pub fn open(dir: &Path) -> Result<Self, StorageError> {
        Self::with_limits(dir, Limits::default())
    }

    /// Like [`SledLog::open`]. The limits need not be those with which the log was written.
    pub fn with_limits(dir: &Path, limits: Limits) -> Result<Self, StorageError> {
        open::open(dir, limits)
    }

    /// Omits the `fdatasync` in every later sync. Proves that the power-cut test detects lost writes.
    #[cfg(feature = "fault-injection")]
    #[doc(hidden)]
    #[must_use]
    pub fn without_fdatasync(mut self) -> Self {
        self.skips_fdatasync = true;
        self
    }

    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        let value = self.db.get(key).map_err(|error| sled_error(&self.dir, READING, error))?;
        Ok(value.map(|value| Bytes::copy_from_slice(&value)))
    }

    fn put(&self, key: &[u8], value: impl Into<IVec>) -> Result<(), StorageError> {
        self.db.insert(key, value).map_err(|error| sled_error(&self.dir, WRITING, error))?;
        Ok(())
    }

    fn apply(&self, batch: Batch) -> Result<(), StorageError> {
        self.db.apply_batch(batch).map_err(|error| sled_error(&self.dir, WRITING, error))
    }

    /// Returns the part before entry `index` of the run that ends with `last`. It can be empty.
    fn run_prefix(&self, last: u64, index: u64) -> Result<Bytes, StorageError> {
        let run = self.get(&run_key(last))?.unwrap_or_default();
        let entries = unpack(last, &run).ok_or_else(|| damaged(&self.dir, last))?;
        let kept = entries.iter().take_while(|(kept, _)| *kept < index);
        let size: usize = kept.map(|(_, entry)| LENGTH_BYTES + entry.len()).sum();
        Ok(run.slice(..size))
    }

    /// Fails if sled has written a blob file, because it never syncs those, so the data may not be durable.
    /// sled does so for pages that are larger than a quarter of a segment. Reads the directory only if it has
    /// changed, because this runs at each sync.
    fn refuse_blobs(&mut self) -> Result<(), StorageError> {
        let failed = |error| StorageError::io(SYNCING, error);
        let blobs = self.dir.join("blobs");
        let changed = fs::metadata(&blobs).and_then(|blobs| blobs.modified()).map_err(failed)?;
        if self.blobs_changed == Some(changed) {
            return Ok(());
        }
        if fs::read_dir(blobs).map_err(failed)?.next().is_some() {
            return Err(StorageError::corrupt(
                &self.dir,
                "sled moved data into a blob file, which it never syncs",
            ));
        }
        // A file that is created in the same clock tick as the last change does not change the time.
        let written = self.file.metadata().and_then(|data| data.modified()).map_err(failed)?;
        self.blobs_changed = Some(changed).filter(|changed| *changed < written);
        Ok(())
    }

    fn fdatasync(&self) -> Result<(), StorageError> {
        #[cfg(feature = "fault-injection")]
        if self.skips_fdatasync {
            return Ok(());
        }
        self.file.sync_data().map_err(|error| StorageError::io(SYNCING, error))
    }
}

impl fmt::Debug for SledLog {
    /// Not derived, because sled would print every entry.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SledLog")
            .field("dir", &self.dir)
            .field("bounds", &self.bounds)
            .finish_non_exhaustive()
    }
}

impl LogStore for SledLog {
    fn bounds(&self) -> Bounds {
        self.bounds
    }

    fn purged_meta(&self) -> Option<Bytes> {
        self.purged_meta.clone()
    }

    fn vote(&self) -> Result<Option<Bytes>, StorageError> {
        self.get(VOTE)
    }

    fn committed(&self) -> Result<Option<Bytes>, StorageError> {
        self.get(COMMITTED)
    }

    fn reader(&self) -> Arc<dyn LogReader> {
        let keys = self.keyring.keys().clone();
        Arc::new(SledReader::new(self.dir.clone(), &self.db, self.runs.clone(), keys))
    }

    fn append_batch(&mut self, entries: &[Entry]) -> Result<(), StorageError> {
        self.bounds.check(entries)?;
        let salt = keys::random().map_err(|error| StorageError::io(WRITING, error))?;
        for chunk in entries.chunks(self.limits.batch_entries) {
            let next_keys = &mut self.next_keys;
            let sealed = chunk.iter().map(|(index, bytes)| {
                let key = next_keys.take(*index).expect("only purged entries have no key");
                (*index, key.seal(salt, bytes))
            });
            let runs = pack(sealed, self.limits.run_bytes);
            let ends: Vec<u64> = runs.iter().map(|(last, _)| *last).collect();
            match <[_; 1]>::try_from(runs) {
                // The usual case. For a batch, sled would write and wake its threads one more time.
                Ok([(last, run)]) => self.put(&run_key(last), run)?,
                Err(runs) => {
                    let mut batch = Batch::default();
                    runs.into_iter().for_each(|(last, run)| batch.insert(&run_key(last), run));
                    self.apply(batch)?;
                }
            }
            self.runs.lock().extend(ends);
        }
        self.bounds.append(entries);
        Ok(())
    }

    fn save_vote(&mut self, vote: &[u8]) -> Result<(), StorageError> {
        self.put(VOTE, vote)
    }

    fn save_committed(&mut self, committed: &[u8]) -> Result<(), StorageError> {
        self.put(COMMITTED, committed)
    }

    fn truncate_from(&mut self, index: u64) -> Result<(), StorageError> {
        self.bounds.truncate(index)?;
        self.next_keys = self.keyring.keys().copy();
        // Readers wait meanwhile.
        let mut runs = self.runs.lock();
        let left = runs.partition_point(|last| *last < index);
        while runs.len() > left {
            let start = left.max(runs.len().saturating_sub(self.limits.batch_entries));
            let removed = runs.split_off(start);
            let mut batch = Batch::default();
            removed.iter().for_each(|last| batch.remove(&run_key(*last)));
            let is_first = runs.len() == left;
            let kept = if is_first { self.run_prefix(removed[0], index)? } else { Bytes::new() };
            if !kept.is_empty() {
                batch.insert(&run_key(index - 1), &*kept);
            }
            self.apply(batch)?;
            if !kept.is_empty() {
                runs.push_back(index - 1);
                break;
            }
        }
        Ok(())
    }

    fn purge_to(&mut self, index: u64, meta: &[u8]) -> Result<(), StorageError> {
        if !self.bounds.purge(index) {
            return Ok(());
        }
        self.put(PURGED, codec::encode(Kind::LogMeta, PURGED_SCHEMA, &(index, meta))?)?;
        self.runs.purge(index);
        self.purged_meta = Some(Bytes::copy_from_slice(meta));
        self.purging = true;
        Ok(())
    }

    fn purge_step(&mut self, max_keys: usize) -> Result<bool, StorageError> {
        let Some(purged) = self.bounds.purged.filter(|_| self.purging) else { return Ok(false) };
        let keys: Result<Vec<_>, _> =
            self.db.range(run_key(0)..=run_key(purged)).keys().take(max_keys).collect();
        let keys = keys.map_err(|error| sled_error(&self.dir, READING, error))?;
        // A sled batch would cost an extra disk write, and a purge step need not be atomic.
        for key in &keys {
            self.db.remove(key).map_err(|error| sled_error(&self.dir, WRITING, error))?;
        }
        self.purging = keys.len() == max_keys;
        Ok(self.purging)
    }

    fn sync(&mut self) -> Result<(), StorageError> {
        let syncs = self.syncs + 1;
        self.put(SYNCS, codec::encode(Kind::LogMeta, SYNCS_SCHEMA, &syncs)?)?;
        self.db.flush().map_err(|error| sled_error(&self.dir, SYNCING, error))?;
        self.fdatasync()?;
        self.refuse_blobs()?;
        self.syncs = syncs;
        self.sync_counter.note(syncs).map_err(|error| StorageError::io(SYNCING, error))?;
        // Only after the purge is durable: an existing entry without an encryption key would be corruption.
        match self.bounds.purged {
            Some(purged) => self.keyring.destroy(purged).map_err(|error| StorageError::io(SYNCING, error)),
            None => Ok(()),
        }
    }
}

/// Reads old entries concurrently with the writer.
struct SledReader {
    dir: PathBuf,
    tree: Tree,
    runs: Runs,
    keys: Shared,
}

impl SledReader {
    fn new(dir: PathBuf, db: &Db, runs: Runs, keys: Shared) -> Self {
        let tree: &Tree = db;
        Self { dir, tree: tree.clone(), runs, keys }
    }

    fn scan(&self, range: Range<u64>, max_bytes: usize) -> Result<Vec<Entry>, StorageError> {
        let mut entries: Vec<Entry> = Vec::new();
        let mut size = 0;
        let mut keys = self.keys.copy();
        let (mut next, mut tried) = (range.start, None);
        while next < range.end
            && let Some(last) = self.runs.containing(next)
            && tried != Some((next, last))
        {
            // The writer can purge or truncate the run after it was found here. Then the next iteration finds another
            // one, or none. `tried` ends the loop if it finds the same unusable run again.
            tried = Some((next, last));
            let run = self.tree.get(run_key(last)).map_err(|error| sled_error(&self.dir, READING, error))?;
            let Some(run) = run else { continue };
            let run = unpack(last, &run).ok_or_else(|| damaged(&self.dir, last))?;
            if run.first().is_some_and(|(first, _)| *first > next) {
                continue;
            }
            for (index, sealed) in run.into_iter().filter(|(index, _)| range.contains(index)) {
                // An entry without an encryption key was purged meanwhile.
                let Some(key) = keys.take(index) else { return Ok(entries) };
                let entry = key.open(sealed).ok_or_else(|| damaged(&self.dir, index))?;
                if !entries.is_empty() && size + entry.len() > max_bytes {
                    return Ok(entries);
                }
                size += entry.len();
                entries.push((index, entry));
            }
            next = last + 1;
        }
        Ok(entries)
    }
}

impl LogReader for SledReader {
    fn read_range(&self, range: Range<u64>, max_bytes: usize) -> Result<Vec<Entry>, StorageError> {
        if range.is_empty() {
            return Ok(Vec::new());
        }
        // sled panics on some kinds of damage. Without this, the panic would silently end the caller's task.
        catch_unwind(AssertUnwindSafe(|| self.scan(range, max_bytes)))
            .unwrap_or_else(|_| Err(StorageError::corrupt(&self.dir, "sled panicked while reading")))
    }
}

/// Returns the sled key of the run that ends at `index`.
fn run_key(index: u64) -> [u8; 9] {
    let mut key = *b"r\0\0\0\0\0\0\0\0";
    key[1..].copy_from_slice(&index.to_be_bytes());
    key
}

/// Returns the index in the key of a run.
fn index_of(key: &IVec) -> Option<u64> {
    let (prefix, index) = key.split_first()?;
    (*prefix == b'r').then(|| index.try_into().ok().map(u64::from_be_bytes)).flatten()
}

/// Returns the error for an entry that cannot be read, or for the run that ends with it.
fn damaged(dir: &Path, index: u64) -> StorageError {
    StorageError::corrupt(dir, format!("entry {index} is damaged"))
}

/// Converts an error of sled while the log is in use.
fn sled_error(dir: &Path, doing: &'static str, error: ::sled::Error) -> StorageError {
    match error {
        ::sled::Error::Io(error) => StorageError::io(doing, error),
        other => StorageError::corrupt(dir, format!("{doing}: {other}")),
    }
}
