//! Checks the promise of a rate limit: in any window of time, at most the burst starts, plus what the rates of that window allow.
//! A rate without a burst allows no more than its count in any period.
//!
//! It compares every pair of starts, and has no token bucket, so it shares no mistake with the code under test.

/// The fraction of a start in which allowances are counted.
const UNIT: u128 = 1_000_000_000;

/// The rate of a queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limit {
    pub count: u32,
    pub per_millis: u64,
    /// `None` means `count`.
    pub burst: Option<u32>,
    /// True if nothing comes on top of `count` within a period.
    pub is_strict: bool,
}

/// The starts of one queue, for as long as it has some rate. Times are in milliseconds, and never decrease.
#[derive(Debug, Clone, Default)]
pub struct RateWindows {
    /// The current limit, since when it applies, and what the earlier ones have allowed.
    current: Option<(Limit, i64, u128)>,
    /// For each start: its time, the burst at that time, and what the rates had allowed by then.
    starts: Vec<(i64, u32, u128)>,
}

impl RateWindows {
    /// Sets the limit from `at` on.
    pub fn set_limit(&mut self, at: i64, limit: Limit) {
        if self.current.is_none_or(|(current, ..)| current != limit) {
            self.current = Some((limit, at, self.allowed_by(at)));
        }
    }

    /// Adds a start.
    ///
    /// # Errors
    /// A window that ends with it, and has too many.
    pub fn start(&mut self, at: i64) -> Result<(), String> {
        let Some((limit, since, _)) = self.current else { return Ok(()) };
        let is_in_period = |from: &i64| *from > since && at.abs_diff(*from) < limit.per_millis;
        let earlier = self.starts.iter().rev().map(|(from, ..)| *from).take_while(is_in_period).count();
        if limit.is_strict && earlier >= limit.count as usize {
            return Err(format!("{} starts in one period exceed {limit:?}", earlier + 1));
        }
        let allowed = self.allowed_by(at);
        self.starts.push((at, limit.burst.unwrap_or(limit.count), allowed));
        for (count, (from, burst, before)) in (1..).zip(self.starts.iter().rev()) {
            // One more for the rounding of the two allowances.
            if count * UNIT > u128::from(*burst) * UNIT + (allowed - before) + 1 {
                return Err(format!("{count} starts in {} ms exceed {limit:?}", at - from));
            }
        }
        Ok(())
    }

    fn allowed_by(&self, at: i64) -> u128 {
        let Some((limit, since, earlier)) = self.current else { return 0 };
        earlier
            + (u128::from(at.abs_diff(since)) * u128::from(limit.count) * UNIT)
                .div_ceil(limit.per_millis.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_strict_rate_allows_nothing_on_top_of_its_count() {
        let mut windows = RateWindows::default();
        windows.set_limit(0, Limit { count: 2, per_millis: 1_000, burst: None, is_strict: true });
        assert_eq!([1, 1].map(|at| windows.start(at).is_ok()), [true; 2]);
        assert!(windows.clone().start(1_000).is_err());
        assert_eq!(windows.start(1_001), Ok(()));
    }

    #[test]
    fn an_edit_allows_no_second_burst() {
        let mut windows = RateWindows::default();
        windows.set_limit(0, Limit { count: 2, per_millis: 1_000, burst: None, is_strict: false });
        assert_eq!([0, 0, 500].map(|at| windows.start(at).is_ok()), [true; 3]);
        windows.set_limit(500, Limit { count: 4, per_millis: 1_000, burst: None, is_strict: false });
        assert!(windows.clone().start(749).is_err());
        assert_eq!(windows.start(750), Ok(()));
    }
}
