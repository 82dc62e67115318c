//! The retention state of the ledger: its first entry, its checkpoints and its format version.

use serde::{Deserialize, Serialize};

use super::MachineState;
use crate::model::event::LedgerDigest;
use crate::primitives::format::FormatVersion;
use crate::primitives::id::{LogIndex, ScheduleUid};
use crate::primitives::time::Timestamp;

/// The retention state of the ledger.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct RetentionState {
    /// The first log entry whose rows are kept.
    pub first_index: LogIndex,
    /// The running checkpoint.
    pub restating: Option<CheckpointProgress>,
    /// The completed checkpoints, oldest first, at most [`super::KEPT_CHECKPOINTS`]. The ledger can be truncated at
    /// each of them.
    pub restated: Vec<Checkpoint>,
    /// The end of the ledger at the last comparison between replicas.
    pub last_digest: Option<LedgerDigest>,
}

/// The progress of a checkpoint.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckpointProgress {
    /// The log index of its first entry.
    pub from: LogIndex,
    pub at: Timestamp,
    /// The last schedule that was written; `None` at the start.
    pub after: Option<ScheduleUid>,
}

/// A completed checkpoint. The ledger can be truncated before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checkpoint {
    /// The log index of its first entry.
    pub from: LogIndex,
    pub at: Timestamp,
}

impl MachineState {
    pub fn keeping(&self) -> &RetentionState {
        &self.retention
    }

    /// Returns the format version for new commands, events and snapshots.
    pub fn format_level(&self) -> FormatVersion {
        self.format_level
    }

    /// Returns the format version at which a leader accepts commands, as far as this state knows. It is ahead of
    /// [`Self::format_level`] while a node replays the start of its log.
    pub fn proposal_format(&self) -> FormatVersion {
        self.format_level.max(FormatVersion::PREVIOUS)
    }

    /// Returns true if the log has reached the format version of this gate.
    pub fn has(&self, gate: impl Into<FormatVersion>) -> bool {
        self.format_level.has(gate)
    }
}
