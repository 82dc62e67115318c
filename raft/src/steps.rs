//! Measures the time that the latest log entries took in each step.
//!
//! ```text
//!   proposed ─ queue ─ submitted ─ append ─ accepted ─ sync ─ durable here ─ replicate ─ committed ─ apply ─ answered
//! ```
//! The entries of one append share their timestamps, so the cost does not grow with the number of entries.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// The number of appends that are remembered.
const BATCHES: usize = 1_024;
/// The names of the steps, which are labels of a released metric.
const NAMES: [&str; 5] = ["queue", "append", "sync", "replicate", "apply"];

/// The time that the latest entries took in one step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Step {
    pub name: &'static str,
    pub median: Duration,
    pub p99: Duration,
}

/// The end of a step after the queue, as a position in [`Batch::times`].
#[derive(Debug, Clone, Copy)]
pub(crate) enum Stage {
    Accepted = 2,
    Durable,
    Committed,
    Applied,
}

/// The timestamps of the latest appends, oldest first. Clones share them.
#[derive(Debug, Clone, Default)]
pub(crate) struct StepTimes(Arc<Mutex<VecDeque<Batch>>>);

#[derive(Debug, Clone, Copy)]
struct Batch {
    last_index: u64,
    entries: u64,
    /// The start of the first step, and the end of each.
    times: [Option<Instant>; NAMES.len() + 1],
}

impl StepTimes {
    /// Records that the entries from `first` to `last` are given to the log. A follower does not know `proposed_at`.
    pub(crate) fn begin(&self, first: u64, last: u64, proposed_at: Option<Instant>) {
        let (now, mut batches) = (Some(Instant::now()), self.0.lock());
        // A new leader has replaced these entries.
        while batches.pop_back_if(|batch| batch.last_index >= first).is_some() {}
        if batches.len() == BATCHES {
            batches.pop_front();
        }
        let times = [proposed_at.or(now), now, None, None, None, None];
        batches.push_back(Batch { last_index: last, entries: last - first + 1, times });
    }

    /// Records that all entries up to `index` have reached a stage.
    pub(crate) fn reach(&self, stage: Stage, index: u64) {
        let (now, mut batches) = (Some(Instant::now()), self.0.lock());
        let reached = batches.iter_mut().rev().skip_while(|batch| batch.last_index > index);
        let times = reached.map(|batch| &mut batch.times[stage as usize]);
        times.take_while(|time| time.is_none()).for_each(|time| *time = now);
    }

    /// Returns the steps of the entries that have passed all of them.
    pub(crate) fn steps(&self) -> Vec<Step> {
        let mut batches = self.0.lock().clone();
        batches.retain(|batch| batch.times.iter().all(Option::is_some));
        let step = |(at, name): (usize, _)| {
            // A step can end before the previous one: a quorum can commit an entry before this disk has synced it.
            let took = |batch: &Batch| Some(batch.times[at + 1]?.saturating_duration_since(batch.times[at]?));
            let mut times: Vec<_> =
                batches.iter().filter_map(|batch| Some((took(batch)?, batch.entries))).collect();
            times.sort_unstable();
            Step { name, median: percentile(&times, 50), p99: percentile(&times, 99) }
        };
        NAMES.into_iter().enumerate().map(step).collect()
    }
}

/// Returns a percentile of sorted durations, each with the number of its entries. Zero if there are none.
fn percentile(sorted: &[(Duration, u64)], percent: u64) -> Duration {
    let rank = (sorted.iter().map(|(_, entries)| entries).sum::<u64>() * percent).div_ceil(100);
    let mut passed = 0;
    let found = sorted.iter().find(|(_, entries)| {
        passed += entries;
        passed >= rank
    });
    found.map_or(Duration::ZERO, |(took, _)| *took)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn each_entry_counts_once_it_is_applied() {
        let times = StepTimes::default();
        let wait = |millis| tokio::time::advance(Duration::from_millis(millis));
        for (first, last, millis) in [(1, 90, 1), (91, 100, 10)] {
            let proposed_at = Instant::now();
            wait(millis).await;
            times.begin(first, last, Some(proposed_at));
            for (stage, factor) in
                [Stage::Accepted, Stage::Durable, Stage::Committed, Stage::Applied].into_iter().zip(2..)
            {
                wait(millis * factor).await;
                times.reach(stage, last);
            }
        }
        times.begin(101, 900, None);
        let steps: Vec<_> = times
            .steps()
            .iter()
            .map(|step| (step.name, step.median.as_millis(), step.p99.as_millis()))
            .collect();
        assert_eq!(
            steps,
            [("queue", 1, 10), ("append", 2, 20), ("sync", 3, 30), ("replicate", 4, 40), ("apply", 5, 50)]
        );
    }
}
