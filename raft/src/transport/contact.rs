//! What a node has observed of one peer: whether it answers, how fast, and how far its log is.

use std::time::Duration;

use tokio::time::Instant;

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

/// The observations of one peer.
#[derive(Debug, Clone, Default)]
pub(crate) struct Contact {
    /// Why the last probe has failed, and since when all have.
    pub(crate) absence: Option<(Absence, Instant)>,
    /// The round trips of the last probes that succeeded, the newest last.
    round_trips: [Option<Duration>; 3],
    /// The longest round trip of a heartbeat since it was last read.
    pub(crate) slowest_heartbeat: Duration,
    /// What it has acknowledged to this node as a leader.
    pub(crate) acknowledged: Option<Acknowledged>,
    /// The term in which it last voted for this node, and the index up to which their logs were equal then.
    pub(crate) shared_log: Option<(u64, u64)>,
    /// When this node last asked it for a pre-vote, and with which last entry.
    pub(crate) pre_vote: Option<(Instant, Option<LogId>)>,
}

/// The last entry that a peer has acknowledged in a term.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Acknowledged {
    pub(crate) term: u64,
    pub(crate) index: u64,
    /// True if its log no longer has the entry.
    pub(crate) is_lost: bool,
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

    /// Returns true if its log went back while this node led in `term`.
    pub(crate) fn has_reverted(&self, term: u64) -> bool {
        self.acknowledged.is_some_and(|it| it.term == term && it.is_lost)
    }
}
