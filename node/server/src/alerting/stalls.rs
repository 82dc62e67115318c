//! Finds the outages under one leader: the times in which work was due, and no tick decided it.

use std::time::Duration;

use campanile_core::primitives::time::{Span, Timestamp};
use tokio::time::Instant;

use crate::progress;

/// A shorter wait for a commit makes jobs late, but is no outage. The slowest supported disk needs this for two writes.
const MIN_STALL: Duration = Duration::from_secs(10);

/// Follows the oldest work that is due.
#[derive(Debug)]
pub(super) struct StallTracker {
    due: Option<Timestamp>,
    /// When that became the oldest work, by the wall clock.
    oldest_since: Timestamp,
    /// The last time at which it was not overdue. The monotonic clock keeps a step of the wall clock from counting.
    on_time_at: Instant,
    is_overdue: bool,
    /// The end of the last stall.
    last_end: Option<Timestamp>,
}

impl StallTracker {
    pub(super) fn new(now: Timestamp) -> Self {
        Self { due: None, oldest_since: now, on_time_at: Instant::now(), is_overdue: false, last_end: None }
    }

    /// Takes the time at which the oldest work is `due`, and the time of the `log`. If a stall has just ended, returns its
    /// start.
    pub(super) fn sample(
        &mut self,
        due: Option<Timestamp>,
        log: Timestamp,
        now: Timestamp,
    ) -> Option<Timestamp> {
        let is_overdue = progress::overdue(due, log, now, Span::ZERO).is_some();
        if due == self.due && is_overdue {
            self.is_overdue = true;
            return None;
        }
        let from = self.due.filter(|_| self.is_overdue).map(|due| due.max(self.oldest_since));
        let is_long = |from: &Timestamp| {
            Duration::from_millis(now.since(*from).as_millis()).min(self.on_time_at.elapsed()) >= MIN_STALL
        };
        let stall = from.filter(is_long);
        let last_end = stall.map(|_| now).or(self.last_end);
        *self = Self { due, is_overdue, last_end, ..Self::new(now) };
        stall
    }

    /// Returns true if a stall has lasted beyond this time.
    pub(super) fn covers(&self, at: Timestamp) -> bool {
        self.last_end.is_some_and(|end| at <= end)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    /// Returns the stalls, from and to, of a job that is due every second. `log_at` gives the log's time at each second.
    async fn stalls(log_at: impl Fn(i64) -> i64) -> Vec<(i64, i64)> {
        let at = |second: i64| Timestamp::from_millis(second * 1_000);
        let (mut tracker, mut found) = (StallTracker::new(at(0)), Vec::new());
        for second in 0..100 {
            let log = log_at(second);
            let from = tracker.sample(Some(at(log + 1)), at(log), at(second));
            found.extend(from.map(|from| (from.as_millis() / 1_000, second)));
            advance(Duration::from_secs(1)).await;
        }
        found
    }

    #[tokio::test(start_paused = true)]
    async fn a_stall_begins_with_the_first_run_that_was_not_decided() {
        let stalled = |from: i64, to: i64| move |now| if (from..to).contains(&now) { from } else { now };
        assert_eq!(stalls(stalled(20, 35)).await, [(21, 35)]);
        assert_eq!(stalls(stalled(20, 28)).await, [], "a short one");
        assert_eq!(stalls(|now| now / 4 * 4 - 12).await, [], "slow commits");
    }
}
