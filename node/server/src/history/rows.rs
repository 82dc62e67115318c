//! Decodes ledger rows, and defines the keys under which the index finds them.

use campanile_core::event::{Event, EventRow as CoreRow, Subject};
use campanile_core::firing::FiringId;
use campanile_core::id::{RerunNumber, ScheduleUid};
use campanile_core::time::Timestamp;
use campanile_raft::versioned;
use campanile_storage::Kind;
use campanile_storage::history::{Key, KeyExtractor};
use campanile_storage::ledger::{LedgerReader, Position, Row};

use super::{HistoryStore, index_keys};
use campanile_api::ledger::LedgerRow as ShownRow;
use campanile_api::problem::{Code, Problem};

/// The index space for leaders, by the index of their epoch entry. No schedule has this uid. So the leader at an index
/// is one lookup.
pub(super) const LEADERS: ScheduleUid = ScheduleUid(1 << 57);
/// The index space for outages, by the time when they ended. No schedule has this uid.
pub(super) const OUTAGES: ScheduleUid = ScheduleUid(1 << 58);
/// Definitions are indexed by revision, under the uid of their schedule with this bit set. So the newest one is one
/// lookup that passes no firings.
const DEFINITIONS: u64 = 1 << 63;
/// Ranges of skips are indexed under this run number. No firing has it: no scheduled time is run again billions of
/// times, and the numbers of timers end below it. So every other run number is a firing, and past firings are known
/// from the keys alone.
pub(crate) const SKIPS: u32 = u32::MAX;

/// Returns the index keys of a row: a firing by its scheduled time, a range of skips by its last time, and changes of a
/// schedule also by log index. A change of these keys needs a new version.
pub const HISTORY_KEYS: KeyExtractor = KeyExtractor { version: 2, extract: history_keys };

fn history_keys(position: Position, body: &[u8], keys: &mut Vec<Key>) {
    if let Ok(read) = versioned::decode::<CoreRow>(Kind::Event, body) {
        keys.extend(primary_key(position, &read.event));
        add_secondary_keys(position, &read.event, keys);
    }
}

fn primary_key(position: Position, event: &Event) -> Option<Key> {
    let key = |uid: ScheduleUid, scheduled_at: i64, run: RerunNumber| Key {
        uid: uid.0,
        scheduled_at,
        run: run.0,
        position,
    };
    match event {
        Event::Skipped { uid, to, .. } => Some(key(*uid, to.as_millis(), RerunNumber(SKIPS))),
        Event::LeaderEpoch { epoch, .. } => Some(key(LEADERS, i64::try_from(epoch.0).ok()?, RerunNumber(0))),
        Event::Defined { uid, revision, .. } => {
            Some(key(definitions_of(*uid), i64::from(revision.0), RerunNumber(0)))
        }
        Event::Outage { to, .. } => Some(key(OUTAGES, to.as_millis(), RerunNumber(0))),
        _ => match event.subject() {
            Subject::Firing(id) => Some(key(id.uid, id.scheduled_at.as_millis(), id.run)),
            Subject::Schedule(_) | Subject::Cluster => None,
        },
    }
}

/// Returns the uid under which the definitions of a schedule are indexed.
pub(super) fn definitions_of(uid: ScheduleUid) -> ScheduleUid {
    ScheduleUid(uid.0 | DEFINITIONS)
}

/// Returns the firing that a key belongs to. For a range of skips, returns the firing that its last time would have
/// had.
pub(super) fn firing_of(key: Key) -> FiringId {
    let run = if key.run == SKIPS { 0 } else { key.run };
    FiringId {
        uid: ScheduleUid(key.uid),
        scheduled_at: Timestamp::from_millis(key.scheduled_at),
        run: RerunNumber(run),
    }
}

/// Decodes the event in a row.
///
/// Fails with `internal` if a newer version wrote it, or if it is damaged.
pub fn read_row(row: &Row) -> Result<CoreRow, Problem> {
    read_body(row.position, &row.body)
}

/// Decodes the event in the body of the row at a position.
pub(super) fn read_body(position: Position, body: &[u8]) -> Result<CoreRow, Problem> {
    // Every report decodes rows, so this single check cancels any of them when its client disconnects.
    crate::cancellation::check()?;
    versioned::decode(Kind::Event, body).map_err(|error| {
        Problem::new(Code::Internal, format!("row {position} of the ledger cannot be read: {error}"))
    })
}

impl HistoryStore {
    pub fn reader(&self) -> LedgerReader {
        self.ledger.clone()
    }
}

/// Converts a row for a response.
pub(super) fn row_view(row: &Row) -> Result<ShownRow, Problem> {
    Ok(ShownRow::of(row.position.to_string(), &read_row(row)?, &row.hash))
}

/// Parses a position, `index.n`. An `index` alone is the position after all rows of that entry.
pub fn parse_position(text: &str) -> Option<Position> {
    match text.split_once('.') {
        Some((index, n)) => Some(Position::new(index.parse().ok()?, n.parse().ok()?)),
        None => Some(Position::end_of(text.parse().ok()?)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_are_read_back_from_their_text() {
        assert_eq!(parse_position("7.3"), Some(Position::new(7, 3)));
        assert_eq!(parse_position("7"), Some(Position::end_of(7)));
        for bad in ["", ".", "7.", "-1.0", "a.b", "1.2.3"] {
            assert_eq!(parse_position(bad), None, "{bad}");
        }
    }
}
