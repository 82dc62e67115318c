//! Statistics of a log, for metrics and for a watchdog.

use std::time::Duration;

/// Statistics of a log. Counters start when it is opened.
#[derive(Debug, Clone, Default)]
pub struct LogStats {
    /// Entries that are not durable yet.
    pub waiting_entries: usize,
    /// The size of those entries, in bytes.
    pub waiting_bytes: usize,
    /// The size of all entries in memory, in bytes. Includes the waiting ones.
    pub window_bytes: usize,
    /// The last durable index.
    pub durable: Option<u64>,
    /// Batches that are durable.
    pub batches: u64,
    /// True while anything is being written or waits to be written, including votes. If a log stays busy
    /// while [`LogStats::batches`] does not change, the disk hangs. The observer measures the duration with
    /// its own clock.
    pub is_busy: bool,
    /// Entries that are durable.
    pub entries: u64,
    /// The number of entries in the last batch.
    pub last_batch: usize,
    /// How long the batches took: write and sync.
    pub sync_times: SyncTimes,
    /// The duration of the slowest batch.
    pub slowest_sync: Duration,
    /// The time since the current batch started. The only field that shows a hanging disk.
    pub in_flight: Option<Duration>,
    /// The number of appends that were rejected because the queue was full.
    pub refused: u64,
    /// True after a failed write. The log then rejects everything.
    pub poisoned: bool,
}

/// A histogram of durations.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SyncTimes {
    /// The number of durations up to each bound and above the previous one. The last one has no bound.
    counts: [u64; BOUNDS.len() + 1],
    pub total: Duration,
}

/// The upper bounds of the buckets, from 0.1 ms to 10 s. A fast SSD needs 0.1 ms, a slow disk 50 ms.
const BOUNDS: [Duration; 16] = [
    Duration::from_micros(100),
    Duration::from_micros(250),
    Duration::from_micros(500),
    Duration::from_millis(1),
    Duration::from_micros(2_500),
    Duration::from_millis(5),
    Duration::from_millis(10),
    Duration::from_millis(25),
    Duration::from_millis(50),
    Duration::from_millis(100),
    Duration::from_millis(250),
    Duration::from_millis(500),
    Duration::from_secs(1),
    Duration::from_millis(2_500),
    Duration::from_secs(5),
    Duration::from_secs(10),
];

impl SyncTimes {
    pub(super) fn record(&mut self, took: Duration) {
        self.counts[BOUNDS.partition_point(|bound| *bound < took)] += 1;
        self.total += took;
    }

    /// Returns the upper bound of each bucket and the number of durations in it. The last bucket has no
    /// bound.
    pub fn buckets(&self) -> impl Iterator<Item = (Option<Duration>, u64)> {
        BOUNDS.into_iter().map(Some).chain([None]).zip(self.counts)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_counts_in_the_first_bucket_that_includes_it() {
        let mut times = SyncTimes::default();
        let millis = Duration::from_millis;
        for took in [millis(1), Duration::from_micros(1_001), millis(10_001)] {
            times.record(took);
        }
        let filled: Vec<_> = times.buckets().filter(|(_, count)| *count > 0).collect();
        assert_eq!(filled, [(Some(millis(1)), 1), (Some(Duration::from_micros(2_500)), 1), (None, 1)]);
        assert_eq!(times.total, Duration::from_micros(10_003_001));
    }
}
