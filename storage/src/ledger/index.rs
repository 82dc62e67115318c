//! The index of one segment: finds the rows of a schedule by scheduled time and run.
//!
//! ```text
//!   segment being written:  16,384 rows at a time become a sorted table in memory
//!   closed segment:         one sorted table in `<segment>.index`, of which only the directory stays in memory
//! ```
//! The index is derived from the rows of its segment. Reads bring it up to date, so it is never outdated. A
//! missing or damaged file is written again.

pub(crate) mod file;
pub(in crate::ledger) mod table;

use std::{
    ops::{Bound, RangeBounds},
    sync::Arc,
};

use parking_lot::{Mutex, MutexGuard};

use self::table::Table;
use super::key::Key;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// Oldest scheduled time first.
    Ascending,
    /// Newest scheduled time first.
    Descending,
}

/// An indexed row of one segment: its key and the offset of its record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Item {
    pub(crate) key: Key,
    pub(crate) offset: u32,
}

/// A search in a range of keys with the same uid.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Query {
    low: Bound<Key>,
    high: Bound<Key>,
    pub(crate) limit: usize,
    pub(crate) order: Order,
    /// Retention hides rows of entries before this index.
    pub(crate) floor: u64,
}

impl Query {
    /// Returns a search between two keys of one uid.
    pub(crate) fn new(range: (Bound<Key>, Bound<Key>), limit: usize, order: Order, floor: u64) -> Self {
        Self { low: range.0, high: range.1, limit, order, floor }
    }

    /// Returns the uid and the lowest scheduled time that can match.
    pub(crate) fn lowest(&self) -> (u64, i64) {
        coarse(self.low).unwrap_or((0, i64::MIN))
    }

    /// Returns the uid and the highest scheduled time that can match.
    pub(crate) fn highest(&self) -> (u64, i64) {
        coarse(self.high).unwrap_or((u64::MAX, i64::MAX))
    }

    pub(crate) fn matches(&self, key: &Key) -> bool {
        (self.low, self.high).contains(key) && key.position.index >= self.floor
    }

    /// Adds up to `limit` of these sorted items to `found`, in the order of the search.
    pub(crate) fn select(&self, items: &[Item], found: &mut Vec<Item>) {
        let from = items.partition_point(|item| (item.key.uid, item.key.scheduled_at) < self.lowest());
        let items = &items[from..];
        let items =
            &items[..items.partition_point(|item| (item.key.uid, item.key.scheduled_at) <= self.highest())];
        let wanted = items.iter().filter(|item| self.matches(&item.key));
        match self.order {
            Order::Ascending => found.extend(wanted.take(self.limit)),
            Order::Descending => found.extend(wanted.rev().take(self.limit)),
        }
    }

    /// Excludes keys after `last`. Call it when `limit` keys are found and `last` is the last of them.
    pub(crate) fn narrow(&mut self, last: Key) {
        match self.order {
            Order::Ascending => self.high = Bound::Excluded(last),
            Order::Descending => self.low = Bound::Excluded(last),
        }
    }
}

fn coarse(bound: Bound<Key>) -> Option<(u64, i64)> {
    match bound {
        Bound::Included(key) | Bound::Excluded(key) => Some((key.uid, key.scheduled_at)),
        Bound::Unbounded => None,
    }
}

/// The part of a segment's index that is in memory. The segment owns it, and `segment::search` keeps it up to date.
#[derive(Debug, Default)]
pub(crate) struct SegmentIndex(Mutex<State>);

#[derive(Debug, Default)]
pub(super) struct State {
    pub(super) tables: Vec<Arc<Table>>,
    /// Sorted rows that are not in a table yet.
    pub(super) recent: Vec<Item>,
    /// The offset up to which the segment is indexed. 0 if nothing was indexed or opened yet.
    pub(super) through: u32,
    pub(super) stage: Stage,
}

/// Where the index of a segment is stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Stage {
    /// In memory.
    #[default]
    Memory,
    /// In memory, although the segment was closed earlier. Its file was missing or damaged.
    Missing,
    /// In memory, while a file is being written.
    Writing,
    /// In a file.
    Written,
}

impl SegmentIndex {
    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        // Consistent even after a panic: rows after `through` are indexed again.
        self.0.lock()
    }

    /// Returns `None` instead of waiting.
    pub(super) fn try_lock(&self) -> Option<MutexGuard<'_, State>> {
        self.0.try_lock()
    }
}

impl State {
    /// Returns the index of a segment of `len` bytes that is stored in a file.
    pub(super) fn written(table: Table, len: u32) -> Self {
        Self { tables: vec![Arc::new(table)], recent: Vec::new(), through: len, stage: Stage::Written }
    }
}
