//! The part of a segment's index that is in memory. It does not depend on the segment, which owns it.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::{query::Item, table::Table};

/// The part of a segment's index that is in memory. The segment owns it, and `segment::search` keeps it up to date.
#[derive(Debug, Default)]
pub(crate) struct SegmentIndex(Mutex<State>);

#[derive(Debug, Default)]
pub(in crate::ledger) struct State {
    pub(in crate::ledger) tables: Vec<Arc<Table>>,
    /// Sorted rows that are not in a table yet.
    pub(in crate::ledger) recent: Vec<Item>,
    /// The offset up to which the segment is indexed. 0 if nothing was indexed or opened yet.
    pub(in crate::ledger) through: u32,
    pub(in crate::ledger) stage: Stage,
}

/// Where the index of a segment is stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::ledger) enum Stage {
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
    pub(in crate::ledger) fn lock(&self) -> MutexGuard<'_, State> {
        // Consistent even after a panic: rows after `through` are indexed again.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns `None` instead of waiting.
    pub(in crate::ledger) fn try_lock(&self) -> Option<MutexGuard<'_, State>> {
        self.0.try_lock().ok()
    }
}

impl State {
    /// Returns the index of a segment of `len` bytes that is stored in a file.
    pub(in crate::ledger) fn written(table: Table, len: u32) -> Self {
        Self { tables: vec![Arc::new(table)], recent: Vec::new(), through: len, stage: Stage::Written }
    }
}
