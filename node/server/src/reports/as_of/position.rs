//! Finds the log entry for a time, and the first entry from which the ledger has the complete state.

use campanile_core::event::EventRow;
use campanile_core::machine::Machine;
use campanile_core::time::Timestamp;
use campanile_storage::history::{Order, Window};
use campanile_storage::ledger::Position;

use crate::history::index_keys::CHECKPOINTS;
use crate::history::{HistoryStore, read_row};
use campanile_api::as_of::LogPosition as Shown;
use campanile_api::problem::{Code, Problem};
use campanile_api::time::{self, Rfc3339};

/// The point in time of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AsOf {
    /// After the log entry with this index.
    Index(u64),
    /// After everything that was decided at or before this time of the log.
    Time(Timestamp),
}

impl AsOf {
    /// Parses a log index or a time.
    ///
    /// Fails with `bad_request` if the text is neither.
    pub fn read(text: &str) -> Result<Self, Problem> {
        if let Ok(index) = text.parse() {
            return Ok(Self::Index(index));
        }
        // An unescaped `+` in the offset arrives as a space.
        let instant = time::parse(text).or_else(|| time::parse(&text.replace(' ', "+")));
        instant.map(Self::Time).ok_or_else(|| {
            Problem::bad_request(format!(
                "the query parameter \"as_of\" must be a log index or an RFC 3339 time, not {text:?}"
            ))
        })
    }
}

/// A position in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct LogPosition {
    /// The last entry to include.
    pub(super) index: u64,
    /// The time of the last row up to this entry.
    pub(super) at: Timestamp,
}

impl From<LogPosition> for Shown {
    fn from(position: LogPosition) -> Self {
        Self { index: position.index, at: Rfc3339(position.at) }
    }
}

/// Finds the log position for a request.
pub(super) fn find_position(
    history: &HistoryStore,
    machine: &Machine,
    now: Timestamp,
    as_of: AsOf,
) -> Result<LogPosition, Problem> {
    let is_within = |index: u64, row: &EventRow| match as_of {
        AsOf::Index(last) => index <= last,
        AsOf::Time(last) => row.at <= last,
    };
    match as_of {
        AsOf::Index(index) if index > machine.applied().0 => {
            return Err(Problem::bad_request(format!(
                "entry {index} does not exist yet: the last one is {}",
                machine.applied()
            )));
        }
        AsOf::Time(at) if at > now.max(machine.clock()) => {
            return Err(Problem::bad_request(format!("{} is in the future", Rfc3339(at))));
        }
        AsOf::Index(_) | AsOf::Time(_) => {}
    }
    let last = last_within(history, machine.applied().0, is_within)?;
    Ok(match (last, as_of) {
        (Some((_, at)), AsOf::Index(index)) => LogPosition { index, at },
        (Some((index, at)), AsOf::Time(_)) => LogPosition { index, at },
        (None, AsOf::Index(index)) => LogPosition { index, at: Timestamp::EPOCH },
        (None, AsOf::Time(at)) => LogPosition { index: 0, at },
    })
}

/// Returns the last entry with a row for which `is_within` is true. Uses binary search, because rows are ordered by
/// index and by time.
fn last_within(
    history: &HistoryStore,
    end: u64,
    is_within: impl Fn(u64, &EventRow) -> bool,
) -> Result<Option<(u64, Timestamp)>, Problem> {
    let (mut low, mut high, mut last) = (0, end, None);
    while low <= high {
        let middle = low + (high - low) / 2;
        match first_from(history, middle)?.filter(|(index, row)| is_within(*index, row)) {
            Some((index, row)) => {
                last = Some((index, row.at));
                low = index + 1;
            }
            None if middle == 0 => break,
            None => high = middle - 1,
        }
    }
    Ok(last)
}

/// Returns the first row at or after this entry.
fn first_from(history: &HistoryStore, index: u64) -> Result<Option<(u64, EventRow)>, Problem> {
    let after = index.checked_sub(1).map(Position::end_of);
    let found = history.rows_after(after, 1)?;
    found.first().map(|row| Ok((row.position.index, read_row(row)?))).transpose()
}

/// Returns the first entry from which the ledger has the complete state. This is 0 if retention has deleted nothing.
/// Otherwise it is the first checkpoint after the deleted rows, or [`u64::MAX`] if there is none yet.
pub(super) fn complete_since(history: &HistoryStore) -> Result<u64, Problem> {
    if history.is_complete()? {
        return Ok(0);
    }
    let Some((first, _)) = first_from(history, 0)? else { return Ok(u64::MAX) };
    let behind = Window { after: i64::try_from(first).ok().map(|first| first - 1), before: None };
    let found = history.first_entry(CHECKPOINTS, behind, Order::Ascending)?;
    Ok(found.map_or(u64::MAX, |entry| entry.key.position.index))
}

/// Returns the problem that retention has deleted the needed rows.
pub(super) fn expired(known_from: u64) -> Problem {
    let known = match known_from {
        u64::MAX => "no earlier state is complete yet".to_owned(),
        index => format!("the state is complete from entry {index} on"),
    };
    Problem::new(
        Code::WatchExpired,
        format!("the ledger's retention has deleted the state at that time: {known}"),
    )
}
