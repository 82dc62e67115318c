//! The range of indexes in a log, and the rules that keep it free of gaps. The stores and [`Log`](super::Log)
//! share them, so they always agree.

use super::{ENTRY_LIMIT, Entry};
use crate::error::StorageError;

/// The indexes of a log: `..=purged` are removed, `first..=last` are stored. If both exist, `first` is
/// `purged + 1`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Bounds {
    /// The last purged index.
    pub purged: Option<u64>,
    /// The first stored index. `None` if the log is empty.
    pub first: Option<u64>,
    /// The last stored index. `None` if the log is empty.
    pub last: Option<u64>,
}

impl Bounds {
    /// Returns the last index of this log, stored or purged.
    pub fn tip(&self) -> Option<u64> {
        self.last.or(self.purged)
    }

    /// Returns the index of the next entry. `None` if the log never had one: then any index may be the first.
    pub fn next(&self) -> Option<u64> {
        self.tip().map(|tip| tip + 1)
    }

    pub fn contains(&self, index: u64) -> bool {
        self.first.is_some_and(|first| first <= index) && self.last.is_some_and(|last| index <= last)
    }

    /// Checks that `entries` may be appended: they are consecutive, follow the last entry, and none is too
    /// large.
    pub(crate) fn check(&self, entries: &[Entry]) -> Result<(), StorageError> {
        let mut expected = self.next();
        for (index, bytes) in entries {
            if let Some(expected) = expected.filter(|expected| expected != index) {
                return Err(StorageError::OutOfOrder { expected, found: *index });
            }
            if bytes.len() > ENTRY_LIMIT {
                return Err(StorageError::TooLarge { index: *index, bytes: bytes.len(), limit: ENTRY_LIMIT });
            }
            expected = Some(index + 1);
        }
        Ok(())
    }

    /// Adds entries that [`Bounds::check`] accepted.
    pub(crate) fn append(&mut self, entries: &[Entry]) {
        if let (Some((head, _)), Some((tail, _))) = (entries.first(), entries.last()) {
            self.first.get_or_insert(*head);
            self.last = Some(*tail);
        }
    }

    /// Removes `index..`. Fails if `index` was purged already.
    pub(crate) fn truncate(&mut self, index: u64) -> Result<(), StorageError> {
        if let Some(purged) = self.purged.filter(|purged| index <= *purged) {
            return Err(StorageError::OutOfOrder { expected: purged + 1, found: index });
        }
        if self.first.is_some_and(|first| index <= first) {
            (self.first, self.last) = (None, None);
        }
        if self.last.is_some_and(|last| index <= last) {
            self.last = Some(index - 1);
        }
        Ok(())
    }

    /// Removes `..=index`. Returns false if that changes nothing: `index` was purged already, or is more than
    /// one before the first entry. The index directly before the first entry can be purged, because `purged`
    /// then records it.
    pub(crate) fn purge(&mut self, index: u64) -> bool {
        if self.purged.is_some_and(|purged| index <= purged)
            || self.first.is_some_and(|first| index + 1 < first)
        {
            return false;
        }
        self.purged = Some(index);
        if self.last.is_some_and(|last| index < last) {
            self.first = Some(index + 1);
        } else {
            (self.first, self.last) = (None, None);
        }
        true
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use bytes::Bytes;

    use super::*;

    fn entries(indexes: std::ops::RangeInclusive<u64>) -> Vec<Entry> {
        indexes.map(|index| (index, Bytes::new())).collect()
    }

    fn holding(indexes: std::ops::RangeInclusive<u64>) -> Bounds {
        Bounds { purged: None, first: Some(*indexes.start()), last: Some(*indexes.end()) }
    }

    #[test]
    fn an_empty_log_accepts_any_first_index_and_then_only_consecutive_ones() {
        let mut bounds = Bounds::default();
        bounds.check(&entries(5..=7)).unwrap();
        bounds.append(&entries(5..=7));
        assert_eq!(bounds, holding(5..=7));
        assert!(matches!(
            bounds.check(&entries(9..=9)),
            Err(StorageError::OutOfOrder { expected: 8, found: 9 })
        ));
        assert!(matches!(
            bounds.check(&entries(7..=8)),
            Err(StorageError::OutOfOrder { expected: 8, found: 7 })
        ));
        let hole = [(8, Bytes::new()), (10, Bytes::new())];
        assert!(matches!(bounds.check(&hole), Err(StorageError::OutOfOrder { expected: 9, found: 10 })));
    }

    #[test]
    fn truncation_keeps_earlier_entries_and_rejects_purged_indexes() {
        let mut bounds = holding(1..=9);
        bounds.truncate(12).unwrap();
        assert_eq!(bounds, holding(1..=9));
        bounds.truncate(6).unwrap();
        assert_eq!(bounds, holding(1..=5));
        bounds.purge(2);
        assert!(matches!(bounds.truncate(2), Err(StorageError::OutOfOrder { expected: 3, found: 2 })));
        bounds.truncate(3).unwrap();
        assert_eq!((bounds.last, bounds.next()), (None, Some(3)));
    }

    /// Purging is what keeps the log from growing forever with small writes.
    #[test]
    fn purging_moves_the_first_index_and_may_pass_the_last() {
        let mut bounds = holding(1..=9);
        assert!(bounds.purge(4));
        assert_eq!((bounds.first, bounds.last, bounds.next()), (Some(5), Some(9), Some(10)));
        assert!(!bounds.purge(3));
        assert!(bounds.purge(20));
        assert_eq!((bounds.first, bounds.last, bounds.next()), (None, None, Some(21)));
    }
}
