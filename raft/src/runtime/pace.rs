//! Slows the clock of openraft while the nodes are far apart, and during an election with slow disks.
//!
//! openraft reads its timeouts once, at its start. But it takes all time from its runtime. So if that time runs at a
//! third of the speed, its leases, election timeouts and pauses are all three times as long
//! (`docs/development/decisions.md`). Raft is safe with any clock, because no read relies on a lease.

use std::cmp::Ordering;
use std::ops::{Add, AddAssign, Sub, SubAssign};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

use super::with_pace;

/// How many round trips two leases must last. The newest answer to a heartbeat is up to two round trips old.
const ROUND_TRIPS_PER_TWO_LEASES: u32 = 7;
/// The largest factor. With the default timeouts it suffices for a round trip of 428 ms.
const MAX_FACTOR: u32 = 5;

/// The factor by which the clock of openraft is slowed on one node. Clones share it.
#[derive(Debug, Clone)]
pub struct Pace {
    segment: Arc<Mutex<Segment>>,
    lease: Duration,
    max_factor: u32,
}

/// The time since the last change of the factor.
#[derive(Debug, Clone, Copy)]
struct Segment {
    began: PacedInstant,
    for_distance: u32,
    /// It can be in the hundreds, and can fall to 1 at any time.
    for_disks: u32,
}

impl Pace {
    /// Starts at full speed. Without `adapts`, it stays there.
    pub fn new(lease: Duration, adapts: bool) -> Self {
        let segment = Segment { began: PacedInstant::unpaced(), for_distance: 1, for_disks: 1 };
        Self {
            segment: Arc::new(Mutex::new(segment)),
            lease,
            max_factor: if adapts { MAX_FACTOR } else { 1 },
        }
    }

    /// Returns the factor by which the configured timeouts are currently stretched.
    pub fn factor(&self) -> u32 {
        self.lock().factor()
    }

    /// Returns how long a configured time takes now.
    pub fn stretch(&self, configured: Duration) -> Duration {
        configured.saturating_mul(self.factor())
    }

    /// Returns how long a configured time takes now, if it includes no write to a disk.
    pub fn stretch_for_distance(&self, configured: Duration) -> Duration {
        configured.saturating_mul(self.lock().for_distance)
    }

    /// Returns how long the lease of a leader is now.
    pub fn lease(&self) -> Duration {
        self.stretch(self.lease)
    }

    /// Returns the longest round trip for which the timeouts can be long enough.
    pub fn max_round_trip(&self) -> Duration {
        self.lease.saturating_mul(2 * self.max_factor) / ROUND_TRIPS_PER_TWO_LEASES
    }

    /// Makes the timeouts just long enough for this round trip.
    pub fn set(&self, round_trip: Duration) {
        self.change(|segment| segment.for_distance = self.factor_for(round_trip));
    }

    /// Makes the timeouts longer if this round trip needs that.
    pub fn raise(&self, round_trip: Duration) {
        self.change(|segment| segment.for_distance = segment.for_distance.max(self.factor_for(round_trip)));
    }

    /// Makes a `configured` timeout last at least the time that the disks need.
    pub fn set_for_disks(&self, needed: Duration, configured: Duration) {
        self.change(|segment| segment.for_disks = divide(needed, configured));
    }

    /// Returns when to check whether the slowed time has reached `deadline`. The factor for the disks can fall meanwhile,
    /// so a timer never relies on it for long. openraft waits again if a timer ends early.
    pub(super) fn wake_time(&self, deadline: PacedInstant) -> Instant {
        let segment = *self.lock();
        let reached = segment.began.real + (deadline - segment.began).saturating_mul(segment.factor());
        if segment.for_disks <= segment.for_distance {
            return reached;
        }
        let now = segment.now();
        reached.min(now.real + (deadline - now).saturating_mul(segment.for_distance).max(self.lease / 3))
    }

    fn factor_for(&self, round_trip: Duration) -> u32 {
        divide(round_trip.saturating_mul(ROUND_TRIPS_PER_TWO_LEASES), self.lease.saturating_mul(2))
            .min(self.max_factor)
    }

    fn change(&self, change: impl FnOnce(&mut Segment)) {
        let mut segment = self.lock();
        let before = *segment;
        change(&mut segment);
        if segment.factor() != before.factor() {
            segment.began = before.now();
        }
    }

    fn lock(&self) -> MutexGuard<'_, Segment> {
        self.segment.lock()
    }
}

impl Segment {
    fn factor(&self) -> u32 {
        self.for_distance.max(self.for_disks)
    }

    fn now(&self) -> PacedInstant {
        let real = Instant::now();
        PacedInstant { slowed: self.began.slowed + (real - self.began.real) / self.factor(), real }
    }
}

/// Divides and rounds up, to at least 1.
fn divide(whole: Duration, part: Duration) -> u32 {
    u32::try_from(whole.as_nanos().div_ceil(part.as_nanos().max(1))).unwrap_or(u32::MAX).max(1)
}

/// An instant on the slowed clock that openraft sees. Instants of different nodes are not comparable.
#[derive(Debug, Clone, Copy)]
pub struct PacedInstant {
    slowed: Instant,
    pub(super) real: Instant,
}

impl PacedInstant {
    /// Returns the real time since this moment was read. Any task can call this.
    pub fn age(&self) -> Duration {
        self.real.elapsed()
    }

    fn unpaced() -> Self {
        let real = Instant::now();
        Self { slowed: real, real }
    }
}

impl openraft::Instant for PacedInstant {
    fn now() -> Self {
        with_pace(|pace| pace.lock().now()).unwrap_or_else(Self::unpaced)
    }

    fn checked_add(&self, span: Duration) -> Option<Self> {
        Some(Self { slowed: self.slowed.checked_add(span)?, real: self.real.checked_add(span)? })
    }

    fn checked_sub(&self, span: Duration) -> Option<Self> {
        Some(Self { slowed: self.slowed.checked_sub(span)?, real: self.real.checked_sub(span)? })
    }
}

impl PartialEq for PacedInstant {
    fn eq(&self, other: &Self) -> bool {
        self.slowed == other.slowed
    }
}

impl Eq for PacedInstant {}

impl PartialOrd for PacedInstant {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for PacedInstant {
    fn cmp(&self, other: &Self) -> Ordering {
        self.slowed.cmp(&other.slowed)
    }
}

impl Add<Duration> for PacedInstant {
    type Output = Self;

    fn add(self, span: Duration) -> Self {
        Self { slowed: self.slowed + span, real: self.real + span }
    }
}

impl Sub<Duration> for PacedInstant {
    type Output = Self;

    fn sub(self, span: Duration) -> Self {
        Self { slowed: self.slowed - span, real: self.real - span }
    }
}

impl Sub for PacedInstant {
    type Output = Duration;

    fn sub(self, earlier: Self) -> Duration {
        self.slowed - earlier.slowed
    }
}

impl AddAssign<Duration> for PacedInstant {
    fn add_assign(&mut self, span: Duration) {
        *self = *self + span;
    }
}

impl SubAssign<Duration> for PacedInstant {
    fn sub_assign(&mut self, span: Duration) {
        *self = *self - span;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn millis(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    #[test]
    fn a_lease_lasts_three_and_a_half_round_trips_unless_the_timeouts_are_fixed() {
        let [adapting, fixed] = [true, false].map(|adapts| Pace::new(millis(300), adapts));
        for (round_trip, lease) in
            [(0, 300), (85, 300), (86, 600), (160, 600), (200, 900), (9_000, 1_500), (1, 300)]
        {
            adapting.set(millis(round_trip));
            fixed.set(millis(round_trip));
            assert_eq!((adapting.lease(), fixed.lease()), (millis(lease), millis(300)), "{round_trip} ms");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_time_continues_without_a_jump_when_its_speed_changes() {
        let pace = Pace::new(millis(300), true);
        let start = pace.lock().now();
        tokio::time::sleep(millis(100)).await;
        pace.raise(millis(200));
        pace.raise(millis(1));
        tokio::time::sleep_until(pace.wake_time(start + millis(200))).await;
        assert_eq!((pace.lock().now() - start, start.age()), (millis(200), millis(400)));
        pace.set(millis(1));
        tokio::time::sleep(millis(100)).await;
        assert_eq!(pace.lock().now() - start, millis(300));
    }
}
