//! A limit for the work of searches.

use std::cell::Cell;

/// Counts the work of searches. A request that makes many searches stops when the limit is reached.
///
/// One unit takes about half a microsecond: one search step in one spec. The count depends only on the definition, so
/// the result is the same on every node, however busy it is.
#[derive(Debug)]
pub struct SearchBudget {
    left: Cell<u64>,
    is_cancelled: fn() -> bool,
}

/// The cost in units of searching a block of at most one day that contains excluded times.
pub(super) const BLOCK: u64 = 10;

impl SearchBudget {
    /// Allows this number of units. A search that has started is completed.
    pub const fn up_to(units: u64) -> Self {
        Self { left: Cell::new(units), is_cancelled: || false }
    }

    /// Also counts as used up once `is_cancelled` returns true.
    #[must_use]
    pub const fn unless(self, is_cancelled: fn() -> bool) -> Self {
        Self { is_cancelled, ..self }
    }

    /// Returns whether the limit is reached. No further search should start then.
    pub fn is_over(&self) -> bool {
        self.left.get() == 0 || (self.is_cancelled)()
    }

    /// Adds completed work.
    pub fn add(&self, units: u64) {
        self.left.set(self.left.get().saturating_sub(units));
    }
}
