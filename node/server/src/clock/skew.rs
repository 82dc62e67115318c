//! Determines whether a clock differs from a majority of clocks. Pure calculation, no IO.
//!
//! A leader that is too far ahead must not decide. Its timestamps advance the log's time, which never goes back: one
//! entry an hour ahead stops every schedule for an hour.
//!
//! Two clocks differ if they are more than `max_ahead` apart, plus half of the round trip. A voter without a recent
//! reading counts as in agreement. There are three rules:
//!
//! 1. This clock is too far ahead when at least half of the voters are behind it, so that no majority confirms its time.
//!    A single voter is never ahead, and a leader with the right time keeps leading while a minority is wrong. If a
//!    majority is wrong, its time applies.
//! 2. It is too far behind when more than half of the voters are ahead of it. This rule is more lenient, because a slow
//!    clock only delays firings. So of two voters that disagree, only the one that is ahead is wrong. If two of three
//!    disagree and the third is down, neither is.
//! 3. An entry must not advance the log's time by more than `max_jump`, unless an operator has accepted the clock. This
//!    needs no other clock, so it covers single nodes and wrong majorities.

use std::time::Duration;
use tokio::time::Instant;

use campanile_core::primitives::time::{Span, Timestamp};
use campanile_raft::PeerClock;

/// Maximum age of a reading: 40 heartbeats of 250 ms, the slowest setting in use.
const MAX_READING_AGE: Duration = Duration::from_secs(10);

/// 2020-01-01. If the log's time is earlier, the log has no entry yet or began with a clock that was never set. Any
/// jump is allowed then.
const UNSET: Timestamp = Timestamp::from_millis(1_577_836_800_000);

/// How long a failover may take. It usually takes a second.
const FAILOVER: Span = Span::from_secs(5);

/// The limits for the clock of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClockSkewPolicy {
    /// How far the clock may be ahead of a majority of clocks, or behind it.
    pub max_ahead: Span,
    /// How far one entry may advance the log's time.
    pub max_jump: Span,
}

/// The difference between this node's clock and those of the other voters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ClockSkew {
    /// True if this clock is too far ahead to decide anything.
    pub is_too_far_ahead: bool,
    /// True if a majority of clocks is too far ahead of this one.
    pub is_too_far_behind: bool,
    /// How many milliseconds this clock is ahead of a majority of clocks. Negative if it is behind.
    pub offset_millis: i64,
}

/// A jump that is too large: the clock would advance the log's time by more than the limit. No schedules run then.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClockJump {
    pub now: Timestamp,
    pub log: Timestamp,
    /// How far one entry may advance it.
    pub max: Span,
}

/// The difference to another voter's clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct PeerOffset {
    /// The voter's time minus ours.
    offset_millis: i64,
    /// Uncertainty of the offset, in both directions.
    uncertain_millis: i64,
}

impl ClockSkewPolicy {
    /// Compares a clock that shows `now` at `moment` with the readings of all other voters.
    pub fn measure(&self, now: Timestamp, moment: Instant, others: &[Option<PeerClock>]) -> ClockSkew {
        let readings: Vec<Option<PeerOffset>> =
            others.iter().map(|clock| clock.and_then(|clock| reading(&clock, now, moment))).collect();
        self.evaluate(&readings)
    }

    /// Compares a clock with those of all other voters, which are ahead of it by these milliseconds.
    pub fn compare(&self, offsets: impl Iterator<Item = Option<i64>>) -> ClockSkew {
        let exact = |offset| PeerOffset { offset_millis: bounded(offset), uncertain_millis: 0 };
        self.evaluate(&offsets.map(|offset| offset.map(exact)).collect::<Vec<_>>())
    }

    /// Returns how far the log's time and a clock can be apart in normal operation: the allowed skew plus a failover.
    pub const fn tolerance(&self) -> Span {
        Span::from_millis(self.max_ahead.as_millis().saturating_add(FAILOVER.as_millis()))
    }

    /// Returns the latest time that an entry may carry. That is `now`, or the time of a majority if `now` is too far
    /// ahead of it. If even that would advance the log's time too far, it is the log's time.
    pub fn clamp(
        &self,
        now: Timestamp,
        log: Timestamp,
        moment: Instant,
        others: &[Option<PeerClock>],
    ) -> Timestamp {
        let skew = self.measure(now, moment, others);
        let bounded = match skew.is_too_far_ahead {
            true => Timestamp::from_millis(now.as_millis().saturating_sub(skew.offset_millis)),
            false => now,
        };
        if self.jump(bounded, log).is_some() { log } else { bounded }
    }

    /// Returns the jump that an entry with time `now` would cause, if it is too large.
    pub fn jump(&self, now: Timestamp, log: Timestamp) -> Option<ClockJump> {
        let max = self.max_jump;
        (log >= UNSET && now.since(log) > max).then_some(ClockJump { now, log, max })
    }

    fn evaluate(&self, others: &[Option<PeerOffset>]) -> ClockSkew {
        // A majority of n = others + 1 voters is n / 2 + 1.
        let quorum = others.len().div_ceil(2) + 1;
        let allowed = i64::try_from(self.max_ahead.as_millis()).unwrap_or(i64::MAX);
        let is_behind = |reading: &PeerOffset| reading.offset_millis + reading.uncertain_millis < -allowed;
        // This clock agrees with itself.
        let not_behind = 1 + others.iter().filter(|other| !other.as_ref().is_some_and(is_behind)).count();
        let known = others.iter().map(|other| other.map_or(0, |reading| reading.offset_millis));
        let mut offsets: Vec<i64> = std::iter::once(0).chain(known).collect();
        offsets.sort_unstable_by(|one, other| other.cmp(one));
        let is_ahead = |reading: &&PeerOffset| reading.offset_millis - reading.uncertain_millis > allowed;
        ClockSkew {
            is_too_far_ahead: not_behind < quorum,
            is_too_far_behind: others.iter().flatten().filter(is_ahead).count() >= quorum,
            offset_millis: -offsets[quorum - 1],
        }
    }
}

fn reading(clock: &PeerClock, now: Timestamp, moment: Instant) -> Option<PeerOffset> {
    let fresh = moment.saturating_duration_since(clock.read_at) <= MAX_READING_AGE;
    let half = clock.round_trip.as_millis().div_ceil(2);
    fresh.then(|| PeerOffset {
        offset_millis: bounded(clock.offset_millis(now, moment)),
        uncertain_millis: bounded(i64::try_from(half).unwrap_or(i64::MAX)),
    })
}

/// Clamps an offset to a range that is wider than any real difference, but narrow enough to rule out an overflow.
fn bounded(millis: i64) -> i64 {
    millis.clamp(-(1 << 60), 1 << 60)
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: i64 = 86_400_000;
    const POLICY: ClockSkewPolicy =
        ClockSkewPolicy { max_ahead: Span::from_secs(1), max_jump: Span::from_secs(7 * 86_400) };

    /// Parses offsets in milliseconds: `-5000`, `-1200~300` with an uncertainty, `?` for a voter without a reading.
    fn readings(text: &str) -> Vec<Option<PeerOffset>> {
        let one = |word: &str| {
            let (offset, uncertainty) = word.split_once('~').unwrap_or((word, "0"));
            let number = |text: &str| text.parse().expect("a number of milliseconds");
            (word != "?")
                .then(|| PeerOffset { offset_millis: number(offset), uncertain_millis: number(uncertainty) })
        };
        text.split_whitespace().map(one).collect()
    }

    #[test]
    fn a_clock_is_ahead_when_fewer_than_a_quorum_are_not_behind_it() {
        for (others, is_ahead, offset_millis, why) in [
            ("", false, 0, "a single voter is never ahead"),
            ("-5000", true, 5_000, "of 2, both are a majority"),
            ("?", false, 0, "of 2, the other has no reading"),
            ("0 0", false, 0, "all agree"),
            ("-5000 -5000", true, 5_000, "both others are behind"),
            ("-5000 -7000", true, 5_000, "the closer one of the two counts"),
            ("-5000 0", false, 0, "one agrees, so the third is wrong"),
            ("-5000 ?", false, 0, "a voter without a reading counts as in agreement"),
            ("? ?", false, 0, "there are no readings"),
            ("-1000 -1000", false, 1_000, "exactly at the limit"),
            ("-1001 -1001", true, 1_001, "just above the limit"),
            ("-1001~1 -1001", false, 1_001, "half of the round trip explains one of them"),
            ("-1200~300 -1200~300", false, 1_200, "long round trips explain both"),
            ("-1200~100 -1200~100", true, 1_200, "short ones do not"),
            ("86400000 86400000", false, -86_400_000, "both others are ahead"),
            ("86400000 -86400000", false, 0, "all 3 differ: the middle one is not ahead"),
            ("0 86400000", false, 0, "one other is ahead"),
            ("-5000 -5000 -5000", true, 5_000, "of 4, 3 are a majority"),
            ("-5000 -5000 0", true, 5_000, "of 4, only 2 are not behind"),
            ("-5000 0 0", false, 0, "of 4, 3 are not behind"),
            ("-5000 -5000 0 0", false, 0, "of 5, 2 are behind"),
            ("-5000 -6000 -7000 0", true, 5_000, "of 5, 3 are behind"),
            ("-5000 -6000 ? 0", false, 0, "of 5, the third has no reading"),
            ("-5000 -6000 -7000~9000 0", false, 5_000, "of 5, the third is uncertain"),
            ("-28800000 -28800000 -28800000 -28800000", true, 28_800_000, "of 5, all others are behind"),
        ] {
            let skew = POLICY.evaluate(&readings(others));
            assert_eq!(
                (skew.is_too_far_ahead, skew.offset_millis),
                (is_ahead, offset_millis),
                "{others:?}: {why}"
            );
        }
    }

    #[test]
    fn a_clock_is_behind_when_a_quorum_is_ahead_of_it() {
        for (others, is_behind, why) in [
            ("", false, "a single voter"),
            ("5000", false, "of 2, the other one is ahead"),
            ("5000 7000", true, "both others are ahead"),
            ("5000 0", false, "one agrees"),
            ("5000 ?", false, "of 3, two disagree and one is down"),
            ("5000 -5000", false, "it is the middle one"),
            ("1000 1000", false, "exactly at the limit"),
            ("1001 1001", true, "just above the limit"),
            ("1200~300 1200", false, "a long round trip explains one"),
            ("5000 5000 0 0", false, "of 5, 2 are ahead"),
            ("5000 5000 5000 ?", true, "of 5, 3 are ahead"),
        ] {
            assert_eq!(POLICY.evaluate(&readings(others)).is_too_far_behind, is_behind, "{others:?}: {why}");
        }
    }

    #[test]
    fn stale_peer_readings_are_ignored_and_fresh_ones_advance_with_time() {
        let start = Instant::now();
        let now = |millis: i64| Timestamp::from_millis(1_000_000 + millis);
        let clock = PeerClock { showed: now(0), read_at: start, round_trip: Duration::from_millis(3) };
        let others = [Some(clock), Some(clock)];
        let at =
            |seconds, showing| POLICY.measure(now(showing), start + Duration::from_secs(seconds), &others);
        assert_eq!(at(9, 9_000), ClockSkew::default());
        assert_eq!(
            at(9, 29_000),
            ClockSkew { is_too_far_ahead: true, offset_millis: 20_000, ..ClockSkew::default() }
        );
        assert_eq!(at(11, 29_000), ClockSkew::default());
    }

    #[test]
    fn a_timestamp_is_clamped_to_the_clocks_of_a_quorum_if_it_is_ahead() {
        let start = Instant::now();
        let now = |millis: i64| Timestamp::from_millis(1_000_000 + millis);
        let clock = PeerClock { showed: now(0), read_at: start, round_trip: Duration::ZERO };
        let bound = |showing| POLICY.clamp(now(showing), now(-9_000), start, &[Some(clock), Some(clock)]);
        assert_eq!(bound(-5_000), now(-5_000));
        assert_eq!(bound(1_000), now(1_000));
        assert_eq!(bound(28_800_000), now(0));
    }

    #[test]
    fn a_timestamp_does_not_advance_the_log_time_by_more_than_the_maximum_jump() {
        let (start, log) = (Instant::now(), Timestamp::from_millis(1_800_000_000_000));
        let day = |days: i64| Timestamp::from_millis(log.as_millis() + days * DAY);
        for (now, expected, why) in [
            (day(-365), day(-365), "a clock that is behind"),
            (day(7), day(7), "exactly at the limit"),
            (day(8), log, "above the limit"),
            (day(365), log, "a year ahead"),
        ] {
            assert_eq!(POLICY.clamp(now, log, start, &[]), expected, "{why}");
        }
        assert_eq!(POLICY.clamp(log, Timestamp::EPOCH, start, &[]), log, "the first entry of a cluster");
        // Both rules: the others are right, and nothing was committed for 30 days.
        let clock = PeerClock { showed: day(30), read_at: start, round_trip: Duration::ZERO };
        assert_eq!(POLICY.clamp(day(365), log, start, &[Some(clock); 2]), log);
        assert_eq!(POLICY.clamp(day(365), day(29), start, &[Some(clock); 2]), day(30));
    }
}
