//! Reads the ledger after a position, one page at a time, for clients that stream or poll it. No row is skipped
//! unnoticed.
//!
//! In a stream, each page must continue the hash chain of the previous one. So if retention drops rows in between, or a
//! snapshot replaces them, the read ends instead of leaving a gap. This module does not wait for new rows.

use std::sync::Arc;

use campanile_api::page::Page;
use campanile_api::problem::{Code, Problem};
use campanile_core::machine::Machine;
use campanile_storage::ledger::{Hash, LedgerReader, Position, RecordLocation, Row, Scan, chain_hash};

use super::event_filter::EventFilter;
use super::{HistoryReader, HistoryStore, MAX_SCANNED_ROWS, PAGE_BYTES, ShownRow, unreadable_ledger};

/// The maximum number of rows in one page, and the maximum bytes of their bodies. A slow reader keeps this much in
/// memory.
const BATCH_ROWS: usize = 500;
const BATCH_BYTES: usize = 128 * 1024;
/// The number of rows in one read if a filter is set.
const FILTERED_READ_ROWS: usize = 2_000;

/// How far a reader has read.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct LedgerCursor {
    /// The last row that was read; `None` before the oldest one.
    pub(crate) position: Option<Position>,
    /// The running hash there, if it is known.
    hash: Option<Hash>,
}

/// The rows after a cursor.
#[derive(Debug)]
pub(crate) struct LedgerBatch {
    /// The rows in log order. Empty if there are no new ones yet.
    pub(crate) rows: Vec<Row>,
    /// The cursor after the last of them.
    pub(crate) cursor: LedgerCursor,
    /// The approximate number of rows after them.
    pub(crate) left: u64,
}

/// A [`LedgerBatch`] after a client's filter was applied.
#[derive(Debug)]
pub(crate) struct FilteredBatch {
    /// The rows that match the filter.
    pub(crate) rows: Vec<ShownRow>,
    /// The number of rows that were read.
    pub(crate) read: usize,
    /// The cursor after the last row that was read.
    pub(crate) cursor: LedgerCursor,
    /// The approximate number of rows after them.
    pub(crate) left: u64,
}

impl LedgerCursor {
    /// The cursor before the oldest row that is kept.
    pub(crate) const OLDEST: Self = Self { position: None, hash: None };

    /// Returns the cursor after a position that a client has sent.
    pub(crate) fn after(position: Position) -> Self {
        Self { position: Some(position), hash: None }
    }
}

impl HistoryStore {
    /// Returns the cursor at the end of this node's ledger.
    pub(crate) fn end(&self) -> LedgerCursor {
        let head = self.ledger.head();
        LedgerCursor { position: head.position, hash: Some(head.hash) }
    }

    /// Scans every row that the files contain now.
    pub(crate) fn scan(&self) -> Scan {
        self.ledger.scan()
    }

    /// Checks that every row after a cursor still exists.
    ///
    /// Fails with `watch_expired` if one does not.
    pub(crate) async fn check_retained(&self, cursor: LedgerCursor) -> Result<(), Problem> {
        self.run_blocking(move |store| store.require_retained(cursor)).await
    }

    /// Returns a page after `cursor`, of entries that `machine` has applied; `None` if retention has dropped rows of
    /// it. Also returns the filter, because it caches names.
    ///
    /// Fails with `internal` if the ledger cannot be read or its chain is broken.
    pub(crate) async fn follow(
        &self,
        machine: Arc<Machine>,
        cursor: LedgerCursor,
        mut filter: EventFilter,
    ) -> Result<(EventFilter, Option<FilteredBatch>), Problem> {
        self.run_blocking(move |store| {
            let Some(LedgerBatch { rows, cursor, left }) = store.read_after(cursor, machine.applied().0)?
            else {
                return Ok((filter, None));
            };
            let read = rows.len();
            let rows = show_matching(store, &machine, &mut filter, &rows)?;
            Ok((filter, Some(FilteredBatch { rows, read, cursor, left })))
        })
        .await
    }

    /// Returns a page after `cursor`, of entries up to `through`; `None` if retention has dropped rows of it. Reads
    /// files.
    pub(crate) fn read_after(
        &self,
        cursor: LedgerCursor,
        through: u64,
    ) -> Result<Option<LedgerBatch>, Problem> {
        let read = self.ledger.read_with_locations(cursor.position, BATCH_ROWS, BATCH_BYTES);
        let mut located = read.map_err(|error| unreadable_ledger(&error))?;
        let is_whole = match (located.first(), cursor.hash) {
            (Some((first, _)), Some(before)) => {
                chain_hash(&before, first.position, &first.body) == first.hash
            }
            // Check this after the read. Retention only moves forward, so a row that exists now existed during the
            // read.
            (_, None) => self.is_retained(cursor)?,
            (None, Some(_)) => true,
        };
        if !is_whole {
            return if self.is_retained(cursor)? { Err(chain_broken(cursor)) } else { Ok(None) };
        }
        located.truncate(located.partition_point(|(row, _)| row.position.index <= through));
        let left = match located.last() {
            Some((_, location)) if located.len() > 1 => rows_remaining(&self.ledger, *location),
            _ => 0,
        };
        let cursor = located
            .last()
            .map_or(cursor, |(row, _)| LedgerCursor { position: Some(row.position), hash: Some(row.hash) });
        Ok(Some(LedgerBatch { rows: located.into_iter().map(|(row, _)| row).collect(), cursor, left }))
    }

    /// Checks that every row after a cursor still exists. Call this on a blocking thread.
    pub(super) fn require_retained(&self, cursor: LedgerCursor) -> Result<(), Problem> {
        let Some(position) = cursor.position else { return Ok(()) };
        if self.is_retained(cursor)? {
            return Ok(());
        }
        let oldest = self.ledger.first().map_err(|error| unreadable_ledger(&error))?;
        Err(expired(position, oldest))
    }

    fn is_retained(&self, cursor: LedgerCursor) -> Result<bool, Problem> {
        // A reader that begins with the oldest row misses none, whichever row that is.
        let Some(position) = cursor.position else { return Ok(true) };
        self.ledger.has_rows_since(Some(position)).map_err(|error| unreadable_ledger(&error))
    }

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

/// Returns the rows that match the filter, converted for a response.
pub(super) fn show_matching(
    store: &HistoryStore,
    machine: &Machine,
    event_filter: &mut EventFilter,
    read: &[Row],
) -> Result<Vec<ShownRow>, Problem> {
    let mut reader = HistoryReader::new(store, machine);
    if event_filter.is_unfiltered() {
        let show = |row: &Row| {
            Ok(ShownRow::of(
                row.position.to_string(),
                &reader.masked_row(row.position, &row.body)?,
                &row.hash,
            ))
        };
        return read.iter().map(show).collect();
    }
    let mut wanted = Vec::new();
    for row in read {
        let decoded = reader.masked_row(row.position, &row.body)?;
        let uid = reader.schedule_of(&decoded.event)?;
        if event_filter.matches(&decoded.event, uid, |uid| reader.name_of(uid))? {
            wanted.push(ShownRow::of(row.position.to_string(), &decoded, &row.hash));
        }
    }
    Ok(wanted.into_iter().filter(|row| event_filter.matches_type(row.event.event_type())).collect())
}

/// Estimates the number of rows after a location: exact where a segment begins, by the share of bytes within a segment.
fn rows_remaining(ledger: &LedgerReader, location: RecordLocation) -> u64 {
    let (segments, end) = (ledger.segments(), ledger.head().rows);
    let Some(at) = segments.iter().position(|segment| segment.id == location.segment) else { return 0 };
    let segment = &segments[at];
    let rows_at_end = segments.get(at + 1).map_or(end, |next| next.before.rows);
    let rows = u128::from(rows_at_end.saturating_sub(segment.before.rows));
    let before = rows * u128::from(location.offset) / u128::from(segment.bytes.max(1));
    end.saturating_sub(segment.before.rows + u64::try_from(before).unwrap_or(u64::MAX))
}

fn expired(position: Position, oldest: Option<Position>) -> Problem {
    let left = match oldest {
        Some(oldest) => format!("the oldest that is kept is {oldest}"),
        None => "none is left".to_owned(),
    };
    Problem::new(
        Code::WatchExpired,
        format!(
            "rows after {position} have been dropped by retention, {left}; start again without a position, and count \
             the rows in between as missed"
        ),
    )
}

fn chain_broken(cursor: LedgerCursor) -> Problem {
    let behind = cursor.position.map_or_else(|| "its oldest row".to_owned(), |position| position.to_string());
    Problem::new(Code::Internal, format!("the ledger of this node does not continue after {behind}"))
}
