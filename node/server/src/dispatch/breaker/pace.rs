//! Rate limit for a host that responds again. It allows 10 requests in the first second, and doubles each second.

use std::time::Duration;
use tokio::time::Instant;

/// Length of a counting step. Spreads the requests over each second.
const STEP: Duration = Duration::from_millis(100);
const STEPS_PER_SECOND: u32 = 10;
/// The ramp-up ends after 10 seconds, because by then it allows more than a node can send.
const STEPS: u32 = 10 * STEPS_PER_SECOND;

/// The slow start of a host that responds again: 10 requests in the first second, and twice as many in each further
/// one.
#[derive(Debug, Clone, Copy)]
pub(super) struct RampUp {
    since: Instant,
    /// The step of the last request.
    step: u32,
    /// Number of requests in that step.
    passed: u32,
}

impl RampUp {
    pub(super) const fn new(now: Instant) -> Self {
        Self { since: now, step: 0, passed: 0 }
    }

    /// Returns true if requests are no longer limited.
    pub(super) fn is_over(&self, now: Instant) -> bool {
        self.step_at(now) >= STEPS
    }

    /// Returns how many more requests may be sent now.
    pub(super) fn capacity(&self, now: Instant) -> usize {
        let step = self.step_at(now);
        if step >= STEPS {
            return usize::MAX;
        }
        let passed = if step == self.step { self.passed } else { 0 };
        (1 << (step / STEPS_PER_SECOND)) - passed as usize
    }

    /// Counts a request, or returns when the next one may be sent.
    pub(super) fn pass(&mut self, now: Instant) -> Result<(), Instant> {
        let step = self.step_at(now);
        if self.capacity(now) == 0 {
            return Err(self.since + STEP * (step + 1));
        }
        let passed = if step == self.step { self.passed } else { 0 };
        (self.step, self.passed) = (step, passed.saturating_add(1));
        Ok(())
    }

    fn step_at(&self, now: Instant) -> u32 {
        let steps = now.saturating_duration_since(self.since).as_millis() / STEP.as_millis();
        u32::try_from(steps).unwrap_or(u32::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Tries every 10 ms to send as many requests as possible, and counts them per second.
    #[test]
    fn the_rate_doubles_every_second_and_is_unlimited_after_ten_seconds() {
        let start = Instant::now();
        let mut ramp = RampUp::new(start);
        let mut seconds = [0; 10];
        for step in 0..1_000 {
            let now = start + Duration::from_millis(10) * step;
            while ramp.pass(now).is_ok() {
                seconds[step as usize / 100] += 1;
            }
            assert_eq!((ramp.capacity(now), ramp.is_over(now)), (0, false));
        }
        assert_eq!(seconds, [10, 20, 40, 80, 160, 320, 640, 1_280, 2_560, 5_120]);
        let end = start + Duration::from_secs(10);
        assert_eq!((ramp.capacity(end), ramp.is_over(end), ramp.pass(end)), (usize::MAX, true, Ok(())));
    }

    #[test]
    fn unused_capacity_does_not_accumulate() {
        let start = Instant::now();
        let mut ramp = RampUp::new(start);
        let later = start + Duration::from_millis(2_950);
        assert_eq!(ramp.capacity(later), 4);
        assert_eq!([(); 5].map(|()| ramp.pass(later).is_ok()), [true, true, true, true, false]);
        assert_eq!(ramp.pass(later), Err(start + Duration::from_secs(3)));
    }
}
