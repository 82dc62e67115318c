//! The history of schedules: finds the rows of the ledger that belong to a schedule, a scheduled time or a
//! run.
//!
//! Each segment of the ledger has its own index (`ledger::index`). A search reads the segments from one end
//! and narrows its range once it has enough rows. So most segments are answered from memory.

use std::{cmp::Reverse, ops::Bound, vec};

use crate::{
    StorageError,
    ledger::{LedgerReader, RecordLocation, index::Query},
};

pub use crate::ledger::{
    index::Order,
    key::{Entry, Key, KeyExtractor},
};

/// A range of scheduled times. Both ends are exclusive.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Window {
    /// The lower bound.
    pub after: Option<i64>,
    /// The upper bound.
    pub before: Option<i64>,
}

/// Reads the history of a ledger. Cheap to clone. Its methods read files: call them on a blocking thread.
#[derive(Clone, Debug)]
pub struct History {
    ledger: LedgerReader,
}

/// An iterator over the rows of one schedule. Reads them in batches of growing size.
#[derive(Debug)]
pub struct Scan<'a> {
    history: &'a History,
    range: (Bound<Key>, Bound<Key>),
    order: Order,
    batch: vec::IntoIter<Entry>,
    /// The size of the next batch. 0 if there are no more rows.
    next: usize,
    prefetches: bool,
}

impl History {
    /// Returns the history of this ledger, by the keys that [`Options::keys`](crate::ledger::Options::keys)
    /// extracts.
    pub fn new(ledger: LedgerReader) -> Self {
        Self { ledger }
    }

    /// Returns the rows of a schedule in the window, ordered by scheduled time, run and position.
    pub fn scan(&self, uid: u64, window: Window, order: Order) -> Scan<'_> {
        Scan {
            history: self,
            range: bounds(uid, window),
            order,
            batch: Vec::new().into_iter(),
            next: self.ledger.options().limits.first_search_rows,
            prefetches: false,
        }
    }

    /// Returns every row of one firing, in log order.
    pub fn firing(&self, uid: u64, scheduled_at: i64, run: u32) -> Result<Vec<Entry>, StorageError> {
        let low = Key { run, ..Key::first_at(uid, scheduled_at) };
        let high = Key { run, ..Key::last_at(uid, scheduled_at) };
        self.search((Bound::Included(low), Bound::Included(high)), usize::MAX, Order::Ascending)
    }

    fn search(
        &self,
        range: (Bound<Key>, Bound<Key>),
        limit: usize,
        order: Order,
    ) -> Result<Vec<Entry>, StorageError> {
        let options = self.ledger.options();
        self.ledger.with_stable_view(|view| {
            let mut query = Query::new(range, limit, order, view.floor);
            let (mut found, mut items) = (Vec::<Entry>::new(), Vec::new());
            let count = view.segments.len();
            let segment_at = |step| if order == Order::Ascending { step } else { count - 1 - step };
            for step in 0..count {
                // The more segments were read, the more are read ahead.
                if step.is_power_of_two() {
                    for ahead in step..count.min(2 * step) {
                        view.segments[segment_at(ahead)].prefetch_index(&query);
                    }
                }
                let at = segment_at(step);
                let (segment, end) = (&view.segments[at], view.segments.get(at + 1).map(|next| &next.before));
                segment.search(end, options, &query, &mut items)?;
                if items.is_empty() {
                    continue;
                }
                let location = |offset| RecordLocation { segment: segment.id, offset };
                found.extend(
                    items.drain(..).map(|item| Entry { key: item.key, location: location(item.offset) }),
                );
                match order {
                    Order::Ascending => found.sort_unstable_by_key(|entry| entry.key),
                    Order::Descending => found.sort_unstable_by_key(|entry| Reverse(entry.key)),
                }
                found.truncate(limit);
                if let Some(last) = found.last().filter(|_| found.len() == limit) {
                    query.narrow(last.key);
                }
            }
            Ok(found)
        })
    }
}

impl Scan<'_> {
    /// Starts after this key: the last one of the previous page.
    #[must_use]
    pub fn after(mut self, cursor: Key) -> Self {
        self.start_after(cursor);
        self
    }

    /// Reads the records of the next `rows` rows from the disk at once. For a caller that needs the rows themselves:
    /// one after the other, a hundred old rows take 10 ms or more.
    #[must_use]
    pub fn prefetched(self, rows: usize) -> Self {
        let limits = self.history.ledger.options().limits;
        Self {
            prefetches: true,
            next: rows.max(limits.first_search_rows).min(limits.max_search_rows),
            ..self
        }
    }

    fn start_after(&mut self, key: Key) {
        match self.order {
            Order::Ascending => self.range.0 = Bound::Excluded(key),
            Order::Descending => self.range.1 = Bound::Excluded(key),
        }
    }

    /// Returns the first row only. Reads less than the iterator.
    pub fn first(self) -> Result<Option<Entry>, StorageError> {
        Ok(self.history.search(self.range, 1, self.order)?.pop())
    }
}

impl Iterator for Scan<'_> {
    type Item = Result<Entry, StorageError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.batch.len() == 0 && self.next > 0 {
            let batch = match self.history.search(self.range, self.next, self.order) {
                Ok(batch) => batch,
                Err(error) => {
                    self.next = 0;
                    return Some(Err(error));
                }
            };
            let max_rows = self.history.ledger.options().limits.max_search_rows;
            let growth = if self.prefetches { 1 } else { 8 };
            self.next = if batch.len() < self.next { 0 } else { (self.next * growth).min(max_rows) };
            if self.prefetches {
                self.history.ledger.prefetch(batch.iter().map(|entry| entry.location));
            }
            if let Some(last) = batch.last() {
                self.start_after(last.key);
            }
            self.batch = batch.into_iter();
        }
        self.batch.next().map(Ok)
    }
}

fn bounds(uid: u64, window: Window) -> (Bound<Key>, Bound<Key>) {
    let low = match window.after {
        Some(after) => Bound::Excluded(Key::last_at(uid, after)),
        None => Bound::Included(Key::first_at(uid, i64::MIN)),
    };
    let high = match window.before {
        Some(before) => Bound::Excluded(Key::first_at(uid, before)),
        None => Bound::Included(Key::last_at(uid, i64::MAX)),
    };
    (low, high)
}
