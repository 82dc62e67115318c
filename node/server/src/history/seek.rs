//! Finds the log index of a time by binary search. The times of ledger rows never decrease.

use std::ops::ControlFlow;

use campanile_core::event::EventRow as CoreRow;
use campanile_core::time::Timestamp;
use campanile_storage::ledger::Position;

use super::{HistoryStore, read_row};
use campanile_api::problem::Problem;

/// The maximum number of rows in one read.
const READ_ROWS: usize = 8_192;

impl HistoryStore {
    /// Returns the lowest log index from which on no row is older than `at`, or the index after the last row. Needs
    /// about twenty reads of one row each.
    pub(crate) fn first_index_at(&self, at: Timestamp) -> Result<u64, Problem> {
        let mut low = self.ledger.base().position.map_or(0, |last| last.index + 1);
        let mut high = self.ledger.head().position.map_or(low, |last| last.index + 1);
        while low < high {
            let middle = low + (high - low) / 2;
            let found = self.rows_after(middle.checked_sub(1).map(Position::end_of), 1)?;
            match found.first() {
                Some(row) if read_row(row)?.at < at => low = row.position.index + 1,
                _ => high = middle,
            }
        }
        Ok(low)
    }

    /// Calls `visit` for the rows after `after`, at most `max` of them, until it breaks. If rows remain because of that
    /// limit, returns the last row that was read, so that the next scan can continue there.
    pub(crate) fn for_each_row(
        &self,
        after: Option<Position>,
        max: usize,
        mut visit: impl FnMut(Position, CoreRow) -> Result<ControlFlow<()>, Problem>,
    ) -> Result<Option<Position>, Problem> {
        let (mut last, mut left) = (after, max);
        loop {
            let rows = self.rows_after(last, left.min(READ_ROWS))?;
            if rows.is_empty() {
                return Ok(None);
            }
            for row in &rows {
                if visit(row.position, read_row(row)?)?.is_break() {
                    return Ok(None);
                }
            }
            last = rows.last().map(|row| row.position);
            left -= rows.len();
            if left == 0 {
                return Ok(last.filter(|last| self.ledger.head().position > Some(*last)));
            }
        }
    }
}
