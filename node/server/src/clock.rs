//! The wall clock of a node. Only this module reads it; all other code receives the time as a parameter.
//!
//! A node's clock ignores short jumps ahead ([`Clock::without_leaps`]). [`skew`] checks whether it differs too much
//! from the peers. Tests can move the clock of a running node with a file ([`Clock::for_node`]), and simulations
//! provide their own ([`Clock::from_source`]).

mod leap;
pub mod skew;
mod test_offset;

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use campanile_core::primitives::time::{Span, Timestamp};
use leap::LeapFilter;
use parking_lot::Mutex;
use rustix::time::clock_gettime;
use test_offset::FileOffset;

use crate::platform::BOOT_CLOCK;

/// Returns the current time: that of a [`Clock`], or in tests that of a log.
pub type Now = Arc<dyn Fn() -> Timestamp + Send + Sync>;

/// A wall clock. It is a small value that can be copied.
#[derive(Debug, Clone, Copy, Default)]
pub struct Clock(Source);

/// The source of a simulated wall clock. Like a real clock, it may be set, drift and jump.
pub trait WallClock: Sync {
    /// Returns microseconds since the Unix epoch.
    fn micros(&self) -> i128;
}

#[derive(Clone, Copy, Default)]
enum Source {
    #[default]
    System,
    /// Milliseconds ahead of the system's clock.
    Shifted(i64),
    /// The system's clock with an offset from a file.
    Moved(&'static FileOffset),
    Given(&'static dyn WallClock),
    Filtered(&'static Filtered),
}

/// A clock that ignores short jumps ahead.
struct Filtered {
    wall: Clock,
    /// Creation time, by the monotonic clock of the runtime.
    started_at: tokio::time::Instant,
    filter: Mutex<LeapFilter>,
}

impl Clock {
    pub fn system() -> Self {
        Self::default()
    }

    /// Returns a clock that is `offset_ms` ahead of the system's clock. A negative offset is behind it.
    pub fn shifted(offset_ms: i64) -> Self {
        Self(Source::Shifted(offset_ms))
    }

    /// Returns the clock of a node, without jumps. It is the system's clock, unless `CAMPANILE_TEST_CLOCK_FILE` names a
    /// file with an offset for tests. A warning is logged then.
    pub fn for_node() -> Self {
        Self(FileOffset::from_environment().map_or(Source::System, Source::Moved)).without_leaps()
    }

    /// Returns the clock of a simulated machine.
    pub fn from_source(source: &'static dyn WallClock) -> Self {
        Self(Source::Given(source))
    }

    /// Returns the same clock, but it follows a jump ahead of more than 10 seconds only after a minute. Until then,
    /// time continues by the monotonic clock. The state is leaked, so that the clock can be copied.
    #[must_use]
    pub fn without_leaps(self) -> Self {
        let started_at = tokio::time::Instant::now();
        let filter = Mutex::new(LeapFilter::new(saturated(self.micros()), self.monotonic(started_at)));
        Self(Source::Filtered(Box::leak(Box::new(Filtered { wall: self, started_at, filter }))))
    }

    /// Returns how far the system's clock is ahead of this one, while a jump is ignored.
    pub fn leap(&self) -> Option<Span> {
        let Source::Filtered(filtered) = self.0 else { return None };
        let ahead = filtered.read(|filter, _, _| filter.leap())?;
        Some(Span::from_millis(ahead.unsigned_abs() / 1_000))
    }

    /// Tells the clock that `known` has certainly passed, for example because it is the log's time. If this clock is
    /// behind it, a pending jump ahead was a correction, and is followed immediately.
    pub fn learn(&self, known: Timestamp) {
        if let Source::Filtered(filtered) = self.0 {
            let known = known.as_millis().saturating_mul(1_000);
            filtered.read(|filter, _, monotonic| filter.learn(known, monotonic));
        }
    }

    /// Returns the current time. It can be earlier than the last one; only the log's time never goes back.
    pub fn now(&self) -> Timestamp {
        Timestamp::from_millis(i64::try_from(self.micros().div_euclid(1_000)).unwrap_or(i64::MAX))
    }

    /// Returns how long it takes until `at`, or zero if it has passed. The result has microseconds, so that a sleep
    /// does not end before the millisecond of `at`.
    pub fn duration_until(&self, at: Timestamp) -> Duration {
        let distance = i128::from(at.as_millis()) * 1_000 - self.micros();
        Duration::from_micros(u64::try_from(distance.max(0)).unwrap_or(u64::MAX))
    }

    /// Returns microseconds since the Unix epoch.
    fn micros(&self) -> i128 {
        match self.0 {
            Source::System => system_micros(),
            Source::Shifted(offset_ms) => system_micros() + i128::from(offset_ms) * 1_000,
            Source::Moved(moved) => system_micros() + i128::from(moved.offset_ms()) * 1_000,
            Source::Given(source) => source.micros(),
            Source::Filtered(filtered) => filtered.read(|_, shown, _| shown).into(),
        }
    }

    /// Returns microseconds of a clock that is never set and that continues while the machine sleeps. A simulation uses
    /// its runtime's clock, which starts at `started_at`.
    fn monotonic(&self, started_at: tokio::time::Instant) -> i64 {
        match self.0 {
            Source::Given(_) => i64::try_from(started_at.elapsed().as_micros()).unwrap_or(i64::MAX),
            Source::Moved(moved) => boot_micros() + moved.slept_ms() * 1_000,
            _ => boot_micros(),
        }
    }
}

impl Filtered {
    /// Reads both clocks, then calls `action` with the filter, the filtered time and the monotonic time.
    fn read<T>(&self, action: impl FnOnce(&mut LeapFilter, i64, i64) -> T) -> T {
        let mut filter = self.filter.lock();
        // Read the monotonic clock first. A pause between the two reads then looks like a jump ahead, and not like a
        // step back.
        let monotonic = self.wall.monotonic(self.started_at);
        let shown = filter.read(saturated(self.wall.micros()), monotonic);
        action(&mut filter, shown, monotonic)
    }
}

impl std::fmt::Debug for Source {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::System => out.write_str("System"),
            Self::Shifted(offset_ms) => write!(out, "Shifted({offset_ms})"),
            Self::Moved(moved) => write!(out, "Moved({moved:?})"),
            Self::Given(source) => write!(out, "Given({})", source.micros()),
            Self::Filtered(filtered) => write!(out, "Filtered({:?})", filtered.wall),
        }
    }
}

fn system_micros() -> i128 {
    let since = |distance: Duration| i128::try_from(distance.as_micros()).unwrap_or(i128::MAX / 2);
    match SystemTime::now().duration_since(UNIX_EPOCH) {
        Ok(after) => since(after),
        Err(before) => -since(before.duration()),
    }
}

/// Returns microseconds since the machine has started, including sleep.
fn boot_micros() -> i64 {
    let now = clock_gettime(BOOT_CLOCK);
    now.tv_sec * 1_000_000 + now.tv_nsec / 1_000
}

fn saturated(micros: i128) -> i64 {
    i64::try_from(micros).unwrap_or(if micros < 0 { i64::MIN } else { i64::MAX })
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicI64, Ordering};

    use super::*;

    #[test]
    fn a_shifted_clock_is_ahead_by_its_offset() {
        let system = Clock::system().now();
        let ahead = Clock::shifted(3_600_000).now();
        let distance = ahead.since(system).as_millis();
        assert!((3_600_000..3_660_000).contains(&distance), "{distance}");
    }

    #[test]
    fn a_clock_returns_the_time_of_its_source() {
        struct Stopped;
        impl WallClock for Stopped {
            fn micros(&self) -> i128 {
                7_500
            }
        }
        let clock = Clock::from_source(&Stopped);
        assert_eq!(clock.now(), Timestamp::from_millis(7));
        assert_eq!(clock.duration_until(Timestamp::from_millis(9)), Duration::from_micros(1_500));
        assert_eq!(clock.duration_until(Timestamp::from_millis(7)), Duration::ZERO);
    }

    #[test]
    fn a_clock_without_leaps_ignores_and_reports_a_jump_of_its_source() {
        static AHEAD_MS: AtomicI64 = AtomicI64::new(0);
        struct Leaping(tokio::time::Instant);
        impl WallClock for Leaping {
            fn micros(&self) -> i128 {
                let ahead = i128::from(AHEAD_MS.load(Ordering::Relaxed));
                i128::try_from(self.0.elapsed().as_micros()).expect("a short test") + ahead * 1_000
            }
        }
        let source: &Leaping = Box::leak(Box::new(Leaping(tokio::time::Instant::now())));
        let clock = Clock::from_source(source).without_leaps();
        let minutes = |at: Timestamp| at.as_millis() / 60_000;
        AHEAD_MS.store(3_630_000, Ordering::Relaxed);
        assert_eq!(minutes(clock.now()), 0);
        assert_eq!(clock.leap().map(|ahead| ahead.as_millis() / 60_000), Some(60));
        clock.learn(Timestamp::from_millis(3_000_000));
        assert_eq!((minutes(clock.now()), clock.leap()), (60, None));
    }
}
