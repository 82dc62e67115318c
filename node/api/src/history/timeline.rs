//! Counts of scheduled times by result, in buckets of equal length.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::wire::time::Rfc3339;

/// The default number of buckets.
pub const DEFAULT_BUCKETS: usize = 60;
/// The maximum number of buckets.
pub const MAX_BUCKETS: usize = 500;

/// The results of a time range, in buckets. Each firing counts in the bucket of its scheduled time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Timeline {
    /// The start of the first bucket, inclusive.
    pub after: Rfc3339,
    /// The end of the last bucket, exclusive.
    pub before: Rfc3339,
    /// The length of a bucket in milliseconds. The last one can be shorter.
    pub bucket_ms: u64,
    /// The buckets without gaps, oldest first.
    pub buckets: Vec<Bucket>,
    /// Whether the whole range was evaluated. If false, the counts are incomplete.
    pub complete: bool,
    /// To continue, repeat the request with this value as `next` and the same range, and add the counts. `null` if
    /// there is nothing left.
    pub next: Option<String>,
    /// Whether `planned` includes all schedules.
    pub planned_complete: bool,
}

/// The results of one bucket.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Bucket {
    /// The start of the bucket.
    pub from: Rfc3339,
    /// The number of firings by result.
    #[serde(flatten)]
    pub counts: OutcomeCounts,
    /// The number of future scheduled times.
    pub planned: u64,
}

/// The number of firings by result. `fired` is the sum of all ended and active firings, if the response is complete.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, ToSchema)]
pub struct OutcomeCounts {
    /// Firings of every kind, including reruns and triggers.
    pub fired: u64,
    /// Firings that succeeded.
    pub succeeded: u64,
    /// Firings that used all attempts, or that the receiver refused.
    pub failed: u64,
    /// Firings whose last attempt timed out.
    pub timed_out: u64,
    /// Firings that were cancelled.
    pub cancelled: u64,
    /// Firings with delivery `at_most_once` that got no response.
    pub unknown: u64,
    /// Firings with an active attempt.
    pub running: u64,
    /// Firings that wait for their start time, for a retry or for earlier firings.
    pub waiting: u64,
    /// Firings that are ready, but have not started.
    pub queued: u64,
    /// Skipped times, by reason. A range of skipped times counts in the bucket of its last one.
    pub skipped: BTreeMap<String, u64>,
    /// The time between the scheduled time and the decision, for scheduled and caught-up firings. `null` if there are
    /// none.
    pub lateness: Option<Lateness>,
}

/// The lateness of a group of firings.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, ToSchema)]
pub struct Lateness {
    /// The median, in milliseconds.
    pub p50_ms: u64,
    /// The 99th percentile, in milliseconds.
    pub p99_ms: u64,
    /// The maximum, in milliseconds.
    pub max_ms: u64,
}

impl Lateness {
    /// Returns the percentiles of these values in any order. `None` if there are none.
    #[must_use]
    pub fn of(mut all: Vec<u64>) -> Option<Self> {
        all.sort_unstable();
        // Nearest-rank method: the smallest value that is at least as large as `percent` percent of all values.
        let rank = |percent: usize| all.get((all.len() * percent).div_ceil(100).saturating_sub(1)).copied();
        Some(Self { p50_ms: rank(50)?, p99_ms: rank(99)?, max_ms: *all.last()? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_use_the_nearest_rank() {
        let percentiles =
            |all: &[u64]| Lateness::of(all.to_vec()).map(|it| (it.p50_ms, it.p99_ms, it.max_ms));
        assert_eq!(percentiles(&[]), None);
        assert_eq!(percentiles(&[7]), Some((7, 7, 7)));
        assert_eq!(percentiles(&[9, 1]), Some((1, 9, 9)));
        assert_eq!(percentiles(&(1..=100).rev().collect::<Vec<_>>()), Some((50, 99, 100)));
        assert_eq!(percentiles(&(1..=1000).collect::<Vec<_>>()), Some((500, 990, 1000)));
    }
}
