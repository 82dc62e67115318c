//! Delays between attempts. The jitter is derived from the firing's id, so every replica computes the same
//! delay.

use super::definition::{MIN_RETRY_PERIOD, RetryPolicy};
use super::firing::{Firing, FiringId};
use crate::primitives::format::{FormatVersion, ReplayGate};
use crate::primitives::hash::mix;
use crate::primitives::id::AttemptNumber;
use crate::primitives::time::{Span, Timestamp};

/// The longest delay that a receiver or a worker may request before the next attempt. Longer ones are
/// shortened to this.
pub const MAX_RETRY_AFTER: Span = Span::from_secs(3600);

/// With automatic retries, a run that has failed this often is reported, although its retries go on for an hour.
pub const REPORTED_FAILURES: u32 = 5;

impl Firing {
    /// Returns true if it is still retried, but has failed so often that somebody should know.
    pub fn keeps_failing(&self) -> bool {
        let failed = self.counted_attempts() - u32::from(self.lease().is_some());
        self.definition.policy.retry.is_auto.0 && failed >= REPORTED_FAILURES && !self.is_notification()
    }

    /// Returns true if `until_next` ends the firing, whose attempt fails at `now`, instead of a retry at `retry_at`.
    pub fn yields_to_next_run(&self, now: Timestamp, retry_at: Timestamp, format: FormatVersion) -> bool {
        let policy = &self.definition.policy.retry;
        if !policy.until_next || self.next_scheduled_at.is_none_or(|next| retry_at < next) {
            return false;
        }
        if !format.has(ReplayGate::RetriesBesideNextRun) {
            return true;
        }
        // Only the backoff counts, so that a slow attempt or a wait for a worker does not use up the period.
        let earlier =
            (1..self.counted_attempts()).map(|attempt| wait_after(policy, self.id, AttemptNumber(attempt)));
        let backoff = earlier.fold(retry_at, |at, wait| at + wait).since(now);
        backoff > MIN_RETRY_PERIOD
    }
}

/// Returns the delay after the failure of `attempt`. The ceiling is `initial × factor^(attempt-1)`, at most
/// `max`. The delay is uniformly distributed between 1 ms and the ceiling. So receivers that failed together
/// are not all called at once. Without jitter, the delay is the ceiling.
pub fn wait_after(policy: &RetryPolicy, firing: FiringId, attempt: AttemptNumber) -> Span {
    let growth = u64::from(policy.factor).saturating_pow(attempt.0.saturating_sub(1));
    let ceiling = policy.initial.as_millis().saturating_mul(growth).min(policy.max.as_millis());
    if ceiling == 0 || policy.lacks_jitter.0 {
        return Span::from_millis(ceiling);
    }
    let seed =
        firing.uid.0 ^ (firing.scheduled_at.as_millis() as u64).rotate_left(32) ^ u64::from(firing.run.0);
    Span::from_millis(1 + mix(seed.wrapping_add(u64::from(attempt.0))) % ceiling)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::primitives::id::{RerunNumber, ScheduleUid};

    fn firing(scheduled_at: i64) -> FiringId {
        FiringId {
            uid: ScheduleUid(7),
            scheduled_at: Timestamp::from_millis(scheduled_at),
            run: RerunNumber(0),
        }
    }

    #[test]
    fn retry_delays_are_spread_below_a_doubling_limit() {
        let policy = RetryPolicy::default();
        for (attempt, limit) in [(1, 1_000), (2, 2_000), (5, 16_000), (7, 60_000), (1_000, 60_000)] {
            let waits: Vec<u64> = (0..1_000)
                .map(|n| wait_after(&policy, firing(n), AttemptNumber(attempt)).as_millis())
                .collect();
            assert!(waits.iter().all(|wait| (1..=limit).contains(wait)), "attempt {attempt}");
            let mean = waits.iter().sum::<u64>() / 1_000;
            assert!(
                (limit * 2 / 5..limit * 3 / 5).contains(&mean),
                "attempt {attempt}: mean {mean} of {limit}"
            );
        }
    }

    #[test]
    fn without_jitter_each_delay_is_its_limit() {
        let policy =
            RetryPolicy { lacks_jitter: crate::primitives::format::Since(true), ..RetryPolicy::default() };
        let waits = [1, 3, 9].map(|attempt| wait_after(&policy, firing(5), AttemptNumber(attempt)));
        assert_eq!(waits, [1, 4, 60].map(Span::from_secs));
    }

    #[test]
    fn the_retry_delay_is_deterministic() {
        let policy = RetryPolicy::default();
        assert_eq!(
            wait_after(&policy, firing(5), AttemptNumber(3)),
            wait_after(&policy, firing(5), AttemptNumber(3))
        );
    }
}
