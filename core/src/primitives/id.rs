//! Numeric identifiers, each with its own type.
//!
//! All of them are derived from log positions, not from random numbers, so every replica computes the same
//! ones.

use std::fmt;
use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

macro_rules! number {
    ($(#[$doc:meta])* $name:ident($inner:ty)) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
        pub struct $name(pub $inner);

        impl fmt::Debug for $name {
            fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(out, "{}", self.0)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(out, "{}", self.0)
            }
        }
    };
}

number! {
    /// An index of the replicated log. The first entry is 1; zero means "before the first entry".
    LogIndex(u64)
}
number! {
    /// A Raft term.
    Term(u64)
}
number! {
    /// A node of the cluster. Ids are never reused: a node whose disk is empty gets a new one.
    NodeId(u64)
}
number! {
    /// The log index of the `LeaderEpoch` entry that a new leader commits first. Commands of an older epoch
    /// are rejected. Zero before the first leader.
    Epoch(u64)
}
number! {
    /// One incarnation of a schedule: the log index of the command that created or staged it, see
    /// [`ScheduleUid::of`].
    ScheduleUid(u64)
}
number! {
    /// A backfill: the log index of the command that created it.
    BackfillId(u64)
}
number! {
    /// The version of a schedule's definition. Starts at 1 and grows by one with each change.
    Revision(u32)
}
number! {
    /// Zero for the first firing of a scheduled time. Each re-run of the same scheduled time gets the next
    /// number. Firings that share a millisecond have their own range: see [`RerunNumber::of_timer`].
    RerunNumber(u32)
}
number! {
    /// The number of an attempt to deliver a firing. The first is 1; zero means that none has started.
    AttemptNumber(u32)
}
number! {
    /// One process of a worker in one queue, which asks for the leases in its name. The worker chooses it at random.
    SessionId(u64)
}
number! {
    /// A number that only grows for each schedule name: the log index of the lease × 4096 + its position in
    /// that entry. A receiver rejects a token that is lower than the highest it has seen. It is below 2^53,
    /// so that JSON readers keep it exactly.
    FencingToken(u64)
}

/// The number of bits of a log index. A [`ScheduleUid`] and a [`FencingToken`] combine an index with a
/// position of 12 bits, and both stay below 2^53. At 1,000 entries a second, 40 bits last for 34 years.
const INDEX_BITS: u32 = 40;

impl LogIndex {
    /// Every log index is below this one.
    pub const LIMIT: Self = Self(1 << INDEX_BITS);
}

/// The maximum number of timers that wait for one schedule. All of them can have the same time.
pub const MAX_TIMERS_PER_SCHEDULE: usize = 16_000_000;

impl RerunNumber {
    /// Marks the firings that share their millisecond with others, and are told apart by an ordinal. Their re-runs have
    /// it too.
    const TIMER: u32 = 1 << 31;
    /// The low bits of such a number count the re-runs.
    const RERUN_BITS: u32 = 7;

    /// Returns the number for the timer with this ordinal among those of its millisecond. It never equals that of a
    /// scheduled time, or of a re-run of another timer.
    pub const fn of_timer(ordinal: u32) -> Self {
        Self(Self::TIMER | ordinal << Self::RERUN_BITS)
    }

    /// Returns the number for a follow-up that shares its millisecond with `ordinal` earlier ones, which must be at
    /// least one.
    pub(crate) const fn for_follow_up(ordinal: u32) -> Self {
        Self::of_timer(MAX_TIMERS_PER_SCHEDULE as u32 + ordinal)
    }

    /// Returns true for the firing of a timer, for a follow-up that shares its millisecond, and for their re-runs.
    pub const fn has_place(self) -> bool {
        self.0 & Self::TIMER != 0
    }

    /// Returns the numbers of all runs of the same scheduled time, or of the same timer.
    pub const fn all_runs(self) -> RangeInclusive<u32> {
        let reruns = if self.has_place() { (1 << Self::RERUN_BITS) - 1 } else { Self::TIMER - 1 };
        self.0 & !reruns..=self.0 | reruns
    }

    /// Returns the number that users see: 0 for the first run, and one more for each re-run.
    pub const fn shown(self) -> u32 {
        self.0 - *self.all_runs().start()
    }
}

/// The maximum number of schedules that one log entry may create.
pub const MAX_CREATES_PER_ENTRY: usize = 4096;

impl ScheduleUid {
    /// Returns the uid of the schedule that is created or staged at `position` in the entry at `index`. It is
    /// below 2^53, so that JSON readers keep it exactly.
    ///
    /// # Panics
    /// If `position` is not below [`MAX_CREATES_PER_ENTRY`]. The proposer guarantees this bound.
    pub fn of(index: LogIndex, position: usize) -> Self {
        assert!(
            position < MAX_CREATES_PER_ENTRY,
            "an entry creates at most {MAX_CREATES_PER_ENTRY} schedules"
        );
        Self((position as u64) << INDEX_BITS | index.0)
    }

    /// Returns the log index of the entry that created or staged the schedule.
    pub const fn index(self) -> LogIndex {
        LogIndex(self.0 & (LogIndex::LIMIT.0 - 1))
    }
}

/// The maximum number of leases in one log entry. A [`FencingToken`] has 12 bits for the position in its
/// entry.
pub const MAX_LEASES_PER_ENTRY: usize = 4096;

impl FencingToken {
    /// Returns the token of the lease at `position` in the entry at `index`.
    ///
    /// # Panics
    /// If `position` is not below [`MAX_LEASES_PER_ENTRY`]. The decoder of the command guarantees this bound.
    pub fn of(index: LogIndex, position: usize) -> Self {
        assert!(position < MAX_LEASES_PER_ENTRY, "an entry grants at most {MAX_LEASES_PER_ENTRY} leases");
        Self(index.0 * MAX_LEASES_PER_ENTRY as u64 + position as u64)
    }

    /// Returns the log index of the entry that granted the lease.
    pub const fn index(self) -> LogIndex {
        LogIndex(self.0 / MAX_LEASES_PER_ENTRY as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_contain_their_log_index_and_fit_into_53_bits() {
        let last = LogIndex(LogIndex::LIMIT.0 - 1);
        for (index, position) in [(LogIndex(1), 0), (LogIndex(1), 4_095), (last, 0), (last, 4_095)] {
            assert_eq!(
                (ScheduleUid::of(index, position).index(), FencingToken::of(index, position).index()),
                (index, index)
            );
            assert!(ScheduleUid::of(index, position).0.max(FencingToken::of(index, position).0) < 1 << 53);
        }
    }
}
