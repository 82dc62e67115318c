//! A search in the index: the range of keys, the limit and the order.

use std::ops::{Bound, RangeBounds};

use super::super::key::Key;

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
