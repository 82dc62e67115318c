//! What a node has observed of one peer: whether it answers, how fast, and how far its log is.

use std::sync::Weak;
use std::time::Duration;

use campanile_core::id::NodeId;
use tokio::time::Instant;

use super::transfer_progress::Transfer;
use crate::types::LogId;

/// Why a member does not take part in the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Absence {
    /// Nothing answers at its address, for this reason.
    Down(String),
    /// It runs, but has not started yet.
    Starting,
    /// The node at its address has no id, or another one: its data is gone.
    Empty,
    /// The node at its address does not belong to this cluster, for this reason.
    Foreign(String),
    /// Its log lacks entries that it has acknowledged.
    Reverted,
}

impl std::fmt::Display for Absence {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str(match self {
            Self::Down(why) | Self::Foreign(why) => why,
            Self::Starting => "it is starting",
            Self::Empty => "it has lost its data",
            Self::Reverted => "it was started from an old copy of its data",
        })
    }
}

/// What this node has observed of one peer: whether it responds, how fast, and how far its log reaches.
#[derive(Debug, Clone, Default)]
pub(crate) struct Contact {
    /// Why the last probe failed, and when the current series of failures began.
    pub(crate) absence: Option<(Absence, Instant)>,
    /// The round trips of the last probes that succeeded, the newest last.
    round_trips: [Option<Duration>; 3],
    /// The longest round trip of a heartbeat since it was last read.
    pub(crate) slowest_heartbeat: Duration,
    /// The term in which it last acknowledged entries to this node, and the index of the last one.
    pub(crate) acknowledged: Option<(u64, u64)>,
    /// The last entry that it has reported as committed and on its disk. No leader can make it remove that.
    pub(crate) kept: Option<u64>,
    /// An entry that it had acknowledged or kept, and no longer has.
    pub(crate) lost: Option<u64>,
    /// The term in which it last voted for this node, and the last entry of its log then.
    pub(crate) voted: Option<(u64, Option<LogId>)>,
    /// True if the last snapshot for it has failed.
    pub(crate) lacks_snapshot: bool,
    /// The snapshot that is being sent to it.
    pub(crate) transfer: Weak<Transfer>,
    /// The last entry of the snapshot that it has installed, until it has caught up with the log after that.
    pub(crate) installed: Option<u64>,
    /// True if it is too far behind for the log. The next append then fails, so that openraft releases the entries.
    pub(crate) is_too_far_behind: bool,
    /// When this node last asked it for a pre-vote, and with which last entry.
    pub(crate) pre_vote: Option<(Instant, Option<LogId>)>,
}

impl Contact {
    /// Records the result of a probe that began at `sent`.
    pub(crate) fn probed(&mut self, sent: Instant, result: Result<(), Absence>) {
        let since = self.absence.take().map_or(sent, |(_, since)| since);
        match result {
            Ok(()) => self.round_trips = [self.round_trips[1], self.round_trips[2], Some(sent.elapsed())],
            Err(absence) => self.absence = Some((absence, since)),
        }
    }

    /// Returns the round trip of the network. It is the shortest of the last three, because load only adds time.
    pub(crate) fn round_trip(&self) -> Option<Duration> {
        self.round_trips.iter().flatten().min().copied()
    }

    /// Records the report of its log in a response. `kept_before` was known when the request was sent. The first release
    /// reports nothing.
    pub(crate) fn reported(
        &mut self,
        node: NodeId,
        end: Option<u64>,
        kept: Option<u64>,
        kept_before: Option<u64>,
    ) {
        self.kept = self.kept.max(kept);
        match (end, kept_before) {
            (Some(end), Some(index)) if end < index => self.lose(node, index),
            // If its log reaches the lost entry again, the operator has put the right data back.
            _ => self.lost = self.lost.filter(|lost| end.is_some_and(|end| end < *lost)),
        }
    }

    /// Records that its log lacks the entry at `index`.
    pub(crate) fn lose(&mut self, node: NodeId, index: u64) {
        if self.lost.is_none() {
            self.lost = Some(index);
            tracing::error!(%node, index, "the log of a node went back: it no longer counts, and must join again under a new id");
        }
    }
}
