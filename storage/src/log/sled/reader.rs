//! Reads old entries concurrently with the writer.

use std::{
    ops::Range,
    panic::{AssertUnwindSafe, catch_unwind},
    path::PathBuf,
};

use ::sled::{Db, Tree};

use super::{
    keyring::Shared,
    layout::{READING, damaged, key, sled_error},
    runs::{Runs, unpack},
};
use crate::{
    error::StorageError,
    log::{Entry, LogReader},
};

/// Reads old entries concurrently with the writer.
pub(super) struct SledReader {
    dir: PathBuf,
    tree: Tree,
    runs: Runs,
    keys: Shared,
}

impl SledReader {
    pub(super) fn new(dir: PathBuf, db: &Db, runs: Runs, keys: Shared) -> Self {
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
            // one, or none.
            tried = Some((next, last));
            let run = self.tree.get(key(last)).map_err(|error| sled_error(&self.dir, READING, error))?;
            let Some(run) = run else { continue };
            let run = unpack(last, &run).ok_or_else(|| damaged(&self.dir, last))?;
            if run.first().is_some_and(|(first, _)| *first > next) {
                continue;
            }
            for (index, sealed) in run.into_iter().filter(|(index, _)| range.contains(index)) {
                // An entry without a key was purged meanwhile.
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
