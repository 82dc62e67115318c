//! The first byte of every encoded value: its kind.

use std::fmt;

use super::{BODY_LIMIT, SNAPSHOT_LIMIT};

/// The kind of an encoded value. The numbers are stored on disk and sent to peers: never reuse one, add new
/// ones at the end.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[repr(u8)]
pub enum Kind {
    Vote = 1,
    LogEntry = 2,
    /// Metadata of the log: its format, its keys, the last purged index and the number of syncs.
    LogMeta = 3,
    Command = 4,
    Event = 5,
    Snapshot = 6,
    Wire = 7,
    /// A position in the ledger, as the history index stores it.
    History = 8,
    /// A batch of lease operations that a node sends to the leader.
    Work = 9,
    /// The leader's response to [`Self::Work`].
    Worked = 10,
    /// The header of a file with the output of an attempt.
    Output = 11,
}

impl Kind {
    /// Every kind, in the order of the numbers.
    pub const ALL: [Self; 11] = [
        Self::Vote,
        Self::LogEntry,
        Self::LogMeta,
        Self::Command,
        Self::Event,
        Self::Snapshot,
        Self::Wire,
        Self::History,
        Self::Work,
        Self::Worked,
        Self::Output,
    ];

    /// Returns the kind with this number, if there is one.
    pub fn from_number(number: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| *kind as u8 == number)
    }

    /// Returns the maximum body size of this kind, in bytes.
    pub const fn limit(self) -> usize {
        match self {
            Self::Snapshot => SNAPSHOT_LIMIT,
            _ => BODY_LIMIT,
        }
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Vote => "vote",
            Self::LogEntry => "log entry",
            Self::LogMeta => "log meta",
            Self::Command => "command",
            Self::Event => "event",
            Self::Snapshot => "snapshot",
            Self::Wire => "wire message",
            Self::History => "history position",
            Self::Work => "lease request",
            Self::Worked => "lease response",
            Self::Output => "output header",
        })
    }
}
