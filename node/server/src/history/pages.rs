//! Pages of the ledger in log order, for clients that poll it instead of following a stream.
//!
//! As in a stream, no row after the given position is skipped unnoticed.

use campanile_core::machine::Machine;
use campanile_storage::ledger::{Position, Row};

use super::event_filter::EventFilter;
use super::tail::{LedgerCursor, show_matching};
use super::{HistoryStore, MAX_SCANNED_ROWS, PAGE_BYTES, ShownRow, unreadable_ledger};
use campanile_api::page::Page;
use campanile_api::problem::Problem;

/// The number of rows in one read if a filter is set.
const FILTERED_READ_ROWS: usize = 2_000;

impl HistoryStore {
    /// Returns the rows after a position, or from the oldest one. With a filter, a page scans at most 20,000 rows. So
    /// it may be short or empty, and still have a next page.
    ///
    /// Fails with `watch_expired` if retention has dropped rows after the position.
    pub fn ledger_page(
        &self,
        machine: &Machine,
        after: Option<Position>,
        limit: usize,
        mut filter: EventFilter,
    ) -> Result<Page<ShownRow>, Problem> {
        if filter.is_unfiltered() {
            let rows = self.read_retained(after, limit)?;
            let end = rows.last().map(|last| last.position);
            return Ok(self.page(show_matching(self, machine, &mut filter, &rows)?, end));
        }
        self.filtered_page(machine, after, limit, &mut filter)
    }

    fn filtered_page(
        &self,
        machine: &Machine,
        after: Option<Position>,
        limit: usize,
        filter: &mut EventFilter,
    ) -> Result<Page<ShownRow>, Problem> {
        let (mut items, mut end, mut scanned) = (Vec::new(), after, 0);
        while scanned < MAX_SCANNED_ROWS {
            let rows = self.read_retained(end, FILTERED_READ_ROWS)?;
            let Some(last) = rows.last() else { break };
            (end, scanned) = (Some(last.position), scanned + rows.len());
            items.extend(show_matching(self, machine, filter, &rows)?);
            if items.len() >= limit {
                items.truncate(limit);
                return Ok(Page { next_page_token: items.last().map(|last| last.position.clone()), items });
            }
        }
        Ok(self.page(items, end))
    }

    /// Returns a page that ends with the row at `end`.
    fn page(&self, items: Vec<ShownRow>, end: Option<Position>) -> Page<ShownRow> {
        let more = end.filter(|end| self.ledger.head().position > Some(*end));
        Page { items, next_page_token: more.map(|end| end.to_string()) }
    }

    /// Returns the rows after a position. Fails if one of them is missing.
    fn read_retained(&self, after: Option<Position>, limit: usize) -> Result<Vec<Row>, Problem> {
        let rows = self.ledger.read(after, limit, PAGE_BYTES).map_err(|error| unreadable_ledger(&error))?;
        // Check this after the read. Retention only moves forward, so a row that exists now existed during the read.
        self.require_retained(after.map_or(LedgerCursor::OLDEST, LedgerCursor::after))?;
        Ok(rows)
    }
}
