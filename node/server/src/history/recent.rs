//! Lists the firings of all schedules, newest decision first. Reads the ledger backwards, one range of entries at a
//! time.
//!
//! The ledger can only be read forwards, so each range is read completely and then reversed. The range grows while few
//! firings are found in it, and shrinks if it has more rows than one read returns. The total number of scanned rows is
//! limited.

use std::ops::ControlFlow;

use campanile_api::firing::Firing;
use campanile_api::page::{Page, decode_page_token, encode_page_token};
use campanile_api::problem::Problem;
use campanile_core::model::event::Event;
use campanile_core::model::firing::FiringId;
use campanile_core::primitives::id::RerunNumber;
use campanile_storage::ledger::{Position, Row};

use super::firing_builder::FiringBuilder;
use super::{
    FiringFilter, HistoryReader, HistoryStore, MAX_SCANNED_ROWS, PAGE_BYTES, parse_position, read_row,
    unreadable_ledger,
};

/// The number of entries in the first range.
const FIRST_RANGE: u64 = 64;
/// The maximum number of entries in a range.
const MAX_RANGE: u64 = 1 << 16;
/// The number of rows in the first read of a range.
const FIRST_READ: usize = 256;
/// A range with this many rows is too long.
const MAX_CHUNK_ROWS: usize = 16_384;

pub(super) fn page(reader: &mut HistoryReader<'_>, filter: &FiringFilter) -> Result<Page<Firing>, Problem> {
    let before = filter.page_token.as_deref().map(read_token).transpose()?;
    let store = reader.store;
    let mut page = Page { items: Vec::new(), next_page_token: None };
    let mut scanned = 0;
    for_each_row_before(store, before, |row| {
        scanned += 1;
        page.items.extend(firing_of_row(reader, row, filter)?);
        if page.items.len() == filter.limit || scanned == MAX_SCANNED_ROWS {
            page.next_page_token = Some(encode_page_token(&[&row.position.to_string()]));
            return Ok(ControlFlow::Break(()));
        }
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(page)
}

/// Calls `visit` for the rows before a position, or for all rows, newest first, until it breaks.
pub(super) fn for_each_row_before(
    store: &HistoryStore,
    before: Option<Position>,
    mut visit: impl FnMut(&Row) -> Result<ControlFlow<()>, Problem>,
) -> Result<(), Problem> {
    let mut before =
        before.or_else(|| store.ledger.head().position.map(|last| Position::new(last.index, last.n + 1)));
    let oldest = store.ledger.base().position.map_or(0, |position| position.index);
    let mut range = FIRST_RANGE;
    while let Some(end) = before {
        let start = end.index.saturating_sub(range - 1);
        let Some(rows) = read_chunk(store, start, end)? else {
            range = (range / 4).max(1);
            continue;
        };
        for row in rows.iter().rev() {
            if visit(row)?.is_break() {
                return Ok(());
            }
        }
        before = match rows.is_empty() {
            _ if start <= oldest => None,
            false => Some(Position::new(start, 0)),
            // The log of a restored cluster skips billions of indexes. Continue after the last row before that gap.
            true => {
                let head = store.ledger.head_before(start);
                let last = head.map_err(|error| unreadable_ledger(&error))?.position;
                last.map(|last| Position::new(last.index, last.n + 1))
            }
        };
        range = (range * 2).min(MAX_RANGE);
    }
    Ok(())
}

/// Returns the rows from entry `start` up to `end`, exclusive; `None` if those of several entries are too many.
fn read_chunk(store: &HistoryStore, start: u64, end: Position) -> Result<Option<Vec<Row>>, Problem> {
    let mut rows: Vec<Row> = Vec::new();
    let mut bytes = 0;
    loop {
        let after = rows.last().map(|row| row.position).or(start.checked_sub(1).map(Position::end_of));
        // The ledger is read forwards and past `end`, so each read is only as large as those before it.
        let read = store.rows_after(after, rows.len().max(FIRST_READ))?;
        let is_last = read.last().is_none_or(|last| last.position >= end);
        bytes += read.iter().map(|row| row.body.len()).sum::<usize>();
        rows.extend(read.into_iter().take_while(|row| row.position < end));
        if is_last {
            return Ok(Some(rows));
        }
        if start < end.index && (rows.len() >= MAX_CHUNK_ROWS || bytes >= PAGE_BYTES) {
            return Ok(None);
        }
    }
}

/// Returns the firing that a row decided, if it decided one that matches the filter.
fn firing_of_row(
    reader: &mut HistoryReader<'_>,
    row: &Row,
    filter: &FiringFilter,
) -> Result<Option<Firing>, Problem> {
    let read = read_row(row)?;
    let id = match &read.event {
        Event::Fired { firing, .. } => *firing,
        Event::Skipped { uid, to, .. } => FiringId { uid: *uid, scheduled_at: *to, run: RerunNumber(0) },
        _ => return Ok(None),
    };
    if filter.after.is_some_and(|after| id.scheduled_at <= after)
        || filter.before.is_some_and(|before| id.scheduled_at >= before)
    {
        return Ok(None);
    }
    if !reader.is_in(&filter.namespaces, id.uid)? {
        return Ok(None);
    }
    // The last time of a range of skips may have fired since. That is another decision, with its own row.
    let firing = match read.event {
        Event::Skipped { .. } => reader.complete_firing(id, FiringBuilder::from_row(row.position, &read))?,
        _ => reader.firing(id)?,
    };
    Ok(firing.filter(|firing| filter.accepts(firing)))
}

fn read_token(given: &str) -> Result<Position, Problem> {
    let [position] = decode_page_token::<1>(given)?;
    parse_position(&position)
        .ok_or_else(|| Problem::bad_request("page_token does not belong to this list; start without it"))
}
