//! Measures how fast this node writes, and how long the entries of its log wait until they are applied.
//!
//! A node that responds need not make progress. So timeouts, readiness, the handover of the leadership and the alerts all
//! follow from these two measurements, and none of them from heartbeats.
//!
//! Each node reports its write latency to its peers. A disk counts as degraded only in comparison with those of a quorum,
//! because moving work away from it helps only then.

use std::collections::VecDeque;
use std::time::Duration;

use campanile_core::primitives::id::LogIndex;
use tokio::time::Instant;

/// The time for which measurements count.
const WINDOW: Duration = Duration::from_secs(10);
/// A disk with this write latency is slow.
const SLOW_WRITE: Duration = Duration::from_millis(250);
/// A write that takes this long is a stall.
const STALL: Duration = Duration::from_millis(500);
/// By this factor, a disk must be slower than the quorum to be an outlier. Equal disks can differ by a factor of two,
/// because a write can wait for one that stores the commit position.
const OUTLIER_FACTOR: u32 = 3;
/// A disk stays degraded for this long after it has recovered. It is shorter than the grace period of alerts, so a single
/// stall pages nobody.
const RECOVERY_TIME: Duration = Duration::from_secs(30);
/// A commit can take this many writes: on a follower and on the leader, it can wait for an earlier commit of two writes.
const WRITES_PER_COMMIT: u32 = 6;
/// No timeout waits for a write that takes longer than this, because its disk is not slow but hung.
pub(crate) const HUNG_WRITE: Duration = Duration::from_secs(30);
/// A job needs this many commits: its lease, a heartbeat and its report.
const COMMITS_PER_JOB: u32 = 3;
const MAX_LEASE_GRACE: Duration = Duration::from_secs(60);
/// An entry is late after this time.
const LATE_ENTRY: Duration = Duration::from_secs(1);
/// Commits are late if some entry was late for this much of the window. One large command is not enough.
const LATE_FOR: Duration = Duration::from_secs(2);

/// The progress of one node, as of its last sample.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Progress {
    /// The longest recent write to the log of this node.
    pub write_latency: Duration,
    /// The write latency within which a quorum of the voters writes. `None` while no quorum responds.
    pub quorum_latency: Option<Duration>,
    /// The last entry that a quorum has stored without this node. Only on the leader.
    pub stored_by_followers: Option<LogIndex>,
    /// True if the disk of this node keeps stalling while a quorum is much faster, and for some time afterwards.
    pub is_disk_degraded: bool,
    /// The longest time that an entry has recently waited to be applied, if that has been late repeatedly. Only on the leader.
    pub commit_delay: Option<Duration>,
    /// The longest time that an entry has recently waited to be applied. Only on the leader.
    pub slowest_commit: Duration,
    /// How long entries have waited while none was applied. Only on the leader.
    pub stalled_for: Option<Duration>,
}

impl Progress {
    /// Returns the time to add to every timeout that includes a commit. It is zero unless the disks of a quorum are slow.
    pub fn allowance(&self) -> Duration {
        allowance_for(self.quorum_latency.unwrap_or_default())
    }

    /// Returns how long the leader lets a worker keep a lease that has expired. With slow commits, the lease has reached the
    /// worker late, and its heartbeat or its report is late too.
    pub fn lease_grace(&self) -> Duration {
        let commits = if self.slowest_commit >= LATE_ENTRY {
            COMMITS_PER_JOB * self.slowest_commit
        } else {
            Duration::ZERO
        };
        commits.max(self.allowance()).min(MAX_LEASE_GRACE)
    }

    /// Returns true if a quorum writes much faster than this node.
    pub(crate) fn is_outlier(&self) -> bool {
        self.quorum_latency.is_some_and(|quorum| self.write_latency > OUTLIER_FACTOR * quorum)
    }
}

/// Returns true if a disk with this write latency delays jobs noticeably.
pub fn is_slow(write_latency: Duration) -> bool {
    write_latency >= SLOW_WRITE
}

/// Returns the time that a commit can take with such disks, or zero if they are fast.
pub(crate) fn allowance_for(write_latency: Duration) -> Duration {
    if is_slow(write_latency) { WRITES_PER_COMMIT * write_latency.min(HUNG_WRITE) } else { Duration::ZERO }
}

/// Returns the latency within which a quorum of all `voters` writes. `latencies` are those of the voters that respond.
pub(crate) fn quorum_latency(mut latencies: Vec<Duration>, voters: usize) -> Option<Duration> {
    latencies.sort_unstable();
    latencies.get(voters / 2).copied()
}

/// The recent samples of a duration.
#[derive(Debug, Default)]
struct Samples(VecDeque<Sample>);

#[derive(Debug)]
struct Sample {
    at: Instant,
    /// The time since the sample before.
    interval: Duration,
    value: Duration,
}

impl Samples {
    fn add(&mut self, value: Duration, interval: Duration, window: Duration) {
        let at = Instant::now();
        while self.0.pop_front_if(|sample| at - sample.at >= window).is_some() {}
        self.0.push_back(Sample { at, interval, value });
    }

    /// Returns the largest value of the last [`WINDOW`].
    fn max(&self) -> Duration {
        let recent = self.0.iter().filter(|sample| sample.at.elapsed() < WINDOW);
        recent.map(|sample| sample.value).max().unwrap_or_default()
    }

    /// Returns for how long the value was at least `threshold`.
    fn time_above(&self, threshold: Duration) -> Duration {
        self.0.iter().filter(|sample| sample.value >= threshold).map(|sample| sample.interval).sum()
    }
}

/// Evaluates the disk of this node.
#[derive(Debug)]
pub(crate) struct DiskTracker {
    /// A disk that stalls for this long within twice that time is degraded. `None` disables that.
    max_stalled: Option<Duration>,
    writes: Samples,
    degraded_until: Option<Instant>,
}

impl DiskTracker {
    pub(crate) fn new(max_stalled: Option<Duration>) -> Self {
        Self { max_stalled, writes: Samples::default(), degraded_until: None }
    }

    /// Records the longest write of the last `interval`, and returns the write latency.
    pub(crate) fn sample(&mut self, write: Duration, interval: Duration) -> Duration {
        let window = WINDOW.max(2 * self.max_stalled.unwrap_or_default());
        self.writes.add(write, interval, window);
        self.writes.max()
    }

    /// Returns true if the disk is degraded. `is_outlier` says whether a quorum is much faster now.
    pub(crate) fn is_degraded(&mut self, is_outlier: bool) -> bool {
        let now = Instant::now();
        let keeps_stalling = self.max_stalled.is_some_and(|max| self.writes.time_above(STALL) >= max);
        if keeps_stalling && is_outlier {
            self.degraded_until = Some(now + RECOVERY_TIME);
        }
        self.degraded_until.is_some_and(|until| now < until)
    }
}

/// Follows the entries of a leader until they are applied. It counts only the intervals of its samples, so a pause of the
/// process delays no entry.
#[derive(Debug, Default)]
pub(crate) struct CommitTracker {
    elapsed: Duration,
    /// The ends of the log that are not applied yet, each with the time when it was first seen.
    waiting: VecDeque<(LogIndex, Duration)>,
    /// The last applied entry, and the time when that was first seen.
    applied: (LogIndex, Duration),
    delays: Samples,
}

impl CommitTracker {
    pub(crate) fn sample(&mut self, last_log: LogIndex, applied: LogIndex, interval: Duration) {
        self.elapsed += interval;
        if applied != self.applied.0 {
            self.applied = (applied, self.elapsed);
        }
        if self.waiting.back().is_none_or(|(index, _)| *index < last_log) {
            self.waiting.push_back((last_log, self.elapsed));
        }
        while self.waiting.pop_front_if(|(index, _)| *index <= applied).is_some() {}
        let delay = self.waiting.front().map_or(Duration::ZERO, |(_, since)| self.elapsed - *since);
        self.delays.add(delay, interval, WINDOW);
    }

    /// See [`Progress::commit_delay`].
    pub(crate) fn delay(&self) -> Option<Duration> {
        (self.delays.time_above(LATE_ENTRY) >= LATE_FOR).then(|| self.delays.max())
    }

    /// See [`Progress::slowest_commit`].
    pub(crate) fn slowest(&self) -> Duration {
        self.delays.max()
    }

    /// See [`Progress::stalled_for`].
    pub(crate) fn stalled_for(&self) -> Option<Duration> {
        self.waiting.front().map(|(_, since)| self.elapsed - self.applied.1.max(*since))
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const INTERVAL: Duration = Duration::from_millis(250);
    const fn seconds(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    /// Returns the milliseconds at which a disk becomes degraded and recovers. `write` returns how long the current write
    /// has taken at a millisecond.
    async fn changes(max_stalled: Option<u64>, quorum: u64, write: impl Fn(u64) -> u64) -> Vec<u64> {
        let mut disk = DiskTracker::new(max_stalled.map(seconds));
        let mut changes = Vec::new();
        for at in (0..100_000).step_by(250) {
            let write_latency = disk.sample(Duration::from_millis(write(at)), INTERVAL);
            let quorum_latency = Some(Duration::from_millis(quorum));
            let is_outlier = Progress { write_latency, quorum_latency, ..Progress::default() }.is_outlier();
            if disk.is_degraded(is_outlier) == changes.len().is_multiple_of(2) {
                changes.push(at);
            }
            advance(INTERVAL).await;
        }
        changes
    }

    #[tokio::test(start_paused = true)]
    async fn a_disk_is_degraded_while_it_keeps_stalling_beside_a_faster_quorum() {
        let stalls = |until: u64| move |at: u64| if at < until { at % 4_000 } else { 1 };
        assert_eq!(changes(Some(5), 5, stalls(40_000)).await, [5_750, 74_250]);
        assert_eq!(changes(Some(5), 5, stalls(4_000)).await, [0; 0], "one stall");
        assert_eq!(changes(Some(5), 2_000, stalls(40_000)).await, [0; 0], "all disks are slow");
        assert_eq!(changes(None, 5, stalls(40_000)).await, [0; 0], "the watchdog is off");
    }

    #[test]
    fn the_slowest_member_of_the_fastest_quorum_decides() {
        let of = |latencies: &[u64], voters| {
            quorum_latency(latencies.iter().copied().map(seconds).collect(), voters)
        };
        assert_eq!(of(&[8, 0, 1], 3), Some(seconds(1)));
        assert_eq!(of(&[8, 0], 3), Some(seconds(8)));
        assert_eq!(of(&[0, 0], 4), None);
        assert_eq!(of(&[2], 1), Some(seconds(2)));
    }

    #[tokio::test(start_paused = true)]
    async fn commits_are_late_while_entries_wait_and_stalled_only_while_none_is_applied() {
        let mut commits = CommitTracker::default();
        let mut run = async |samples: std::ops::Range<u64>, applied: fn(u64) -> u64| {
            for last_log in samples {
                commits.sample(LogIndex(last_log), LogIndex(applied(last_log)), INTERVAL);
                advance(INTERVAL).await;
            }
            (commits.delay(), commits.stalled_for())
        };
        assert_eq!(run(1..100, |last| last - 1).await, (None, Some(Duration::ZERO)), "busy");
        assert_eq!(run(100..200, |last| last - 9).await, (Some(seconds(2)), Some(Duration::ZERO)), "slow");
        assert_eq!(run(200..280, |_| 190).await, (Some(seconds(22)), Some(seconds(20))), "stopped");
        assert_eq!(run(280..320, |last| last).await, (None, None), "recovered");
    }
}
