//! The end of the log in memory: all entries that are not durable yet, and recent ones up to a size limit.
//!
//! Replication and apply read entries that were appended a moment ago. The cache saves them from reading the
//! disk, and is the only source of entries that are not on disk yet.
//!
//! The cache is consecutive and ends at the last entry of the log. The caller tracks which entries are
//! durable.

use std::{collections::VecDeque, ops::Range};

use super::Entry;

/// Consecutive entries that end at the last entry of the log.
#[derive(Debug, Default)]
pub(crate) struct EntryCache {
    entries: VecDeque<Entry>,
    bytes: usize,
}

impl EntryCache {
    /// Returns the first cached index.
    pub(crate) fn first(&self) -> Option<u64> {
        self.entries.front().map(|(index, _)| *index)
    }

    /// Returns the size of the cached entries, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn append(&mut self, entries: &[Entry]) {
        self.bytes += entries.iter().map(|(_, bytes)| bytes.len()).sum::<usize>();
        self.entries.extend(entries.iter().cloned());
    }

    /// Removes `index..`.
    pub(crate) fn truncate(&mut self, index: u64) {
        while self.entries.back().is_some_and(|(last, _)| *last >= index) {
            self.bytes -= self.entries.pop_back().map_or(0, |(_, bytes)| bytes.len());
        }
    }

    /// Removes `..=index`.
    pub(crate) fn purge(&mut self, index: u64) {
        while self.first().is_some_and(|first| first <= index) {
            self.pop_first();
        }
    }

    /// Removes the oldest entries until `limit` bytes are left. Keeps entries after `durable`, because they
    /// exist nowhere else.
    pub(crate) fn evict(&mut self, durable: Option<u64>, limit: usize) {
        while self.bytes > limit && self.first().is_some_and(|first| Some(first) <= durable) {
            self.pop_first();
        }
    }

    /// Returns the entries of `range` up to `max_bytes`, but at least one. Returns nothing if the cache starts after
    /// `range.start`.
    pub(crate) fn read(&self, range: Range<u64>, max_bytes: usize) -> Vec<Entry> {
        let (mut entries, mut size) = (Vec::new(), 0);
        let Some(skip) = self.first().and_then(|first| range.start.checked_sub(first)) else {
            return entries;
        };
        let skip = usize::try_from(skip).unwrap_or(usize::MAX).min(self.entries.len());
        for (index, bytes) in self.entries.range(skip..) {
            size += bytes.len();
            if *index >= range.end || (!entries.is_empty() && size > max_bytes) {
                break;
            }
            entries.push((*index, bytes.clone()));
        }
        entries
    }

    fn pop_first(&mut self) {
        self.bytes -= self.entries.pop_front().map_or(0, |(_, bytes)| bytes.len());
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    fn cache(indexes: Range<u64>) -> EntryCache {
        let mut cache = EntryCache::default();
        cache.append(&indexes.map(|index| (index, Bytes::from(vec![0; 10]))).collect::<Vec<_>>());
        cache
    }

    fn read(cache: &EntryCache, range: Range<u64>, max_bytes: usize) -> Vec<u64> {
        cache.read(range, max_bytes).into_iter().map(|(index, _)| index).collect()
    }

    #[test]
    fn a_read_stops_at_the_range_end_or_byte_limit_but_returns_at_least_one_entry() {
        let cache = cache(5..10);
        assert_eq!(read(&cache, 6..8, 100), [6, 7]);
        assert_eq!(read(&cache, 6..20, 30), [6, 7, 8]);
        assert_eq!(read(&cache, 6..20, 1), [6]);
        assert_eq!(read(&cache, 10..20, 100), [0_u64; 0]);
        assert_eq!(read(&cache, 4..20, 100), [0_u64; 0]);
    }

    #[test]
    fn eviction_removes_old_entries_but_never_entries_that_are_not_durable() {
        let mut cache = cache(5..10);
        cache.evict(Some(6), 0);
        assert_eq!((cache.first(), cache.bytes()), (Some(7), 30));
        cache.evict(Some(9), 20);
        assert_eq!((cache.first(), cache.bytes()), (Some(8), 20));
        cache.evict(None, 0);
        assert_eq!(cache.first(), Some(8));
    }

    #[test]
    fn truncate_and_purge_remove_entries_at_both_ends() {
        let mut cache = cache(5..10);
        cache.truncate(8);
        cache.purge(5);
        assert_eq!(read(&cache, 6..20, 100), [6, 7]);
        cache.truncate(0);
        assert_eq!((cache.first(), cache.bytes()), (None, 0));
    }
}
