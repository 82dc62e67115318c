//! The keys under which ledger rows are indexed, and the function that finds them.

use serde::{Deserialize, Serialize};

use super::position::{Position, RecordLocation};

/// The position of a row in the history of a schedule. Keys sort by schedule, scheduled time, run and
/// position.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key {
    /// The schedule, if it is below 2^53. Higher ids index rows by something else, such as a calendar or a timer.
    /// Their highest set bit selects a key *space*, and each space has its own time bounds.
    pub uid: u64,
    /// The scheduled time in the caller's unit, negative before 1970. All keys of a space have the same
    /// unit.
    pub scheduled_at: i64,
    /// The run at that scheduled time.
    pub run: u32,
    /// The position of the row in the ledger.
    pub position: Position,
}

/// An indexed row and its location.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry {
    pub key: Key,
    /// The location of its record. Pass it to `LedgerReader::fetch`, together with the position in the key.
    pub location: RecordLocation,
}

/// Finds the keys of a row.
#[derive(Clone, Copy, Debug)]
pub struct KeyExtractor {
    /// The version of `extract`, stored in each index file. Increase it when `extract` adds other keys:
    /// indexes of another version are built again.
    pub version: u16,
    /// Adds the keys of the row at a position with this body. Must always add the same keys for the same row.
    pub extract: fn(Position, &[u8], &mut Vec<Key>),
}

impl KeyExtractor {
    /// Indexes nothing.
    pub const NONE: Self = Self { version: 0, extract: |_, _, _| {} };
}

impl Key {
    /// Returns the lowest key at a scheduled time.
    pub(crate) fn first_at(uid: u64, scheduled_at: i64) -> Self {
        Self { uid, scheduled_at, ..Self::default() }
    }

    /// Returns the highest key at a scheduled time.
    pub(crate) fn last_at(uid: u64, scheduled_at: i64) -> Self {
        Self { uid, scheduled_at, run: u32::MAX, position: Position::end_of(u64::MAX) }
    }
}

/// The number of spaces.
pub(crate) const SPACES: usize = 12;

pub(crate) fn space(uid: u64) -> usize {
    (uid.leading_zeros() as usize).min(SPACES - 1)
}

/// The lowest and the highest scheduled time of the keys in a space.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Bounds {
    pub(crate) lowest: i64,
    pub(crate) highest: i64,
}

impl Bounds {
    /// Contains nothing.
    pub(crate) const EMPTY: Self = Self { lowest: i64::MAX, highest: i64::MIN };

    pub(crate) fn include(&mut self, scheduled_at: i64) {
        self.lowest = self.lowest.min(scheduled_at);
        self.highest = self.highest.max(scheduled_at);
    }
}
