//! Ignores short jumps ahead of the wall clock. Pure calculation, no IO.
//!
//! The log's time never goes back. One entry from a clock that is a year ahead for some seconds would stop every
//! schedule for a year. So a jump ahead is followed only after it has lasted for [`CONFIRM_AFTER`]. Until then, time
//! continues from the last trusted reading by the monotonic clock, and schedules run on time. A step back is followed
//! at once.

/// Minimum size of a jump: how much the wall clock gains on the monotonic clock. In microseconds, like all values here.
const MIN_JUMP: i64 = 10_000_000;
/// How long a jump must last before it is followed.
const CONFIRM_AFTER: i64 = 60_000_000;
/// Readings that differ by less than this belong to the same setting of the clock. Normal drift in a minute is smaller.
const DRIFT_TOLERANCE: i64 = 1_000_000;

/// Filters readings of a wall clock with the help of the monotonic clock.
#[derive(Debug)]
pub(super) struct LeapFilter {
    /// The trusted difference between wall clock and monotonic clock: it lasted for [`CONFIRM_AFTER`], or is from the
    /// start.
    trusted: i64,
    /// The difference that has held since the clock was last set.
    set: i64,
    /// The monotonic time at which the clock was last set.
    set_at: i64,
    /// The difference at the last reading.
    last: i64,
}

impl LeapFilter {
    /// Creates a filter with a first reading, which is trusted.
    pub(super) const fn new(wall: i64, monotonic: i64) -> Self {
        let difference = wall.saturating_sub(monotonic);
        Self { trusted: difference, set: difference, set_at: monotonic, last: difference }
    }

    /// Returns the filtered time for a reading.
    pub(super) fn read(&mut self, wall: i64, monotonic: i64) -> i64 {
        self.last = wall.saturating_sub(monotonic);
        if self.last.abs_diff(self.set) > DRIFT_TOLERANCE.unsigned_abs() {
            (self.set, self.set_at) = (self.last, monotonic);
        } else if monotonic.saturating_sub(self.set_at) >= CONFIRM_AFTER {
            self.trusted = self.last;
        }
        if self.leap().is_some() { self.trusted.saturating_add(monotonic) } else { wall }
    }

    /// Returns how far the last reading was ahead, if it is ignored.
    pub(super) fn leap(&self) -> Option<i64> {
        Some(self.last.saturating_sub(self.trusted)).filter(|ahead| *ahead > MIN_JUMP)
    }

    /// Follows the last reading at once if the trusted time is earlier than `known`, a time that has certainly passed.
    /// The jump then corrected a clock that was behind, for example after the boot of a machine without a battery.
    pub(super) fn learn(&mut self, known: i64, monotonic: i64) {
        if self.leap().is_some() && known.saturating_sub(self.trusted.saturating_add(monotonic)) > MIN_JUMP {
            self.trusted = self.last;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: i64 = 1_000_000;
    const YEAR: i64 = 365 * 24 * 3_600 * SECOND;

    /// Returns the error of the filtered time for each second. `ahead` is the error of the wall clock.
    fn shown(ahead: impl Fn(i64) -> i64, seconds: i64) -> Vec<i64> {
        let mut filter = LeapFilter::new(ahead(0), 0);
        (0..seconds).map(|now| filter.read(now * SECOND + ahead(now), now * SECOND) - now * SECOND).collect()
    }

    fn between(from: i64, to: i64, ahead: i64) -> impl Fn(i64) -> i64 {
        move |now| if (from..to).contains(&now) { ahead } else { 0 }
    }

    #[test]
    fn a_short_jump_of_the_clock_is_ignored() {
        assert_eq!(shown(between(5, 8, YEAR), 100), [0; 100]);
        assert_eq!(shown(between(5, 64, YEAR), 100), [0; 100]);
    }

    #[test]
    fn a_jump_is_accepted_after_one_minute() {
        let expected: Vec<i64> = (0..100).map(|now| if now < 65 { 0 } else { YEAR }).collect();
        assert_eq!(shown(between(5, 100, YEAR), 100), expected);
    }

    #[test]
    fn small_steps_and_backward_steps_are_accepted_at_once() {
        for ahead in [10 * SECOND, -10 * SECOND, -YEAR] {
            let expected: Vec<i64> = (0..20).map(between(5, 8, ahead)).collect();
            assert_eq!(shown(between(5, 8, ahead), 20), expected, "{ahead}");
        }
    }

    #[test]
    fn a_clock_that_drifts_is_followed_for_years() {
        // 200 ppm, read once an hour.
        let mut filter = LeapFilter::new(0, 0);
        for now in (0..YEAR / SECOND).step_by(3_600).map(|now| now * SECOND) {
            let wall = now + now / 5_000;
            assert_eq!(filter.read(wall, now), wall);
        }
    }

    #[test]
    fn a_jump_is_accepted_at_once_if_the_trusted_time_confirms_it() {
        let mut filter = LeapFilter::new(0, 0);
        assert_eq!(filter.read(YEAR, SECOND), SECOND);
        filter.learn(5 * SECOND, SECOND);
        assert_eq!(filter.leap(), Some(YEAR - SECOND), "5 s are not enough");
        filter.learn(YEAR - 3_600 * SECOND, SECOND);
        assert_eq!((filter.leap(), filter.read(YEAR, SECOND)), (None, YEAR));
    }
}
