//! A log store that calls the test on every sync and every read.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use campanile_storage::StorageError;
use campanile_storage::log::{Bounds, Entry, LogReader, LogStore};

/// Called by the store.
pub type Hook = Arc<dyn Fn() + Send + Sync>;

pub struct Hooked {
    pub store: Box<dyn LogStore>,
    pub on_sync: Hook,
    pub on_read: Hook,
}

struct Reader(Arc<dyn LogReader>, Hook);

impl LogReader for Reader {
    fn read_range(&self, range: Range<u64>, max_bytes: usize) -> Result<Vec<Entry>, StorageError> {
        (self.1)();
        self.0.read_range(range, max_bytes)
    }
}

impl LogStore for Hooked {
    fn bounds(&self) -> Bounds {
        self.store.bounds()
    }

    fn purged_meta(&self) -> Option<Bytes> {
        self.store.purged_meta()
    }

    fn vote(&self) -> Result<Option<Bytes>, StorageError> {
        self.store.vote()
    }

    fn committed(&self) -> Result<Option<Bytes>, StorageError> {
        self.store.committed()
    }

    fn reader(&self) -> Arc<dyn LogReader> {
        Arc::new(Reader(self.store.reader(), Arc::clone(&self.on_read)))
    }

    fn append_batch(&mut self, entries: &[Entry]) -> Result<(), StorageError> {
        self.store.append_batch(entries)
    }

    fn save_vote(&mut self, vote: &[u8]) -> Result<(), StorageError> {
        self.store.save_vote(vote)
    }

    fn save_committed(&mut self, committed: &[u8]) -> Result<(), StorageError> {
        self.store.save_committed(committed)
    }

    fn truncate_from(&mut self, index: u64) -> Result<(), StorageError> {
        self.store.truncate_from(index)
    }

    fn purge_to(&mut self, index: u64, meta: &[u8]) -> Result<(), StorageError> {
        self.store.purge_to(index, meta)
    }

    fn purge_step(&mut self, max_keys: usize) -> Result<bool, StorageError> {
        self.store.purge_step(max_keys)
    }

    fn sync(&mut self) -> Result<(), StorageError> {
        (self.on_sync)();
        self.store.sync()
    }
}
