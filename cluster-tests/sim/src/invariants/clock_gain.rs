//! Tracks how much the log's time gains on the true time. Leases expire early by that much, which no worker can know.

use crate::history::{CommittedEntry, SimMillis};

/// When each entry was applied, and how far the log's time was ahead of the true time, in milliseconds.
#[derive(Debug, Default)]
pub(super) struct ClockGain(Vec<(SimMillis, i64)>);

impl ClockGain {
    pub(super) fn record(&mut self, step: &CommittedEntry<'_>) {
        self.0.push((step.seen, step.after.clock().as_millis() - step.now.as_millis()));
    }

    /// Returns how much the log's time has gained between a moment and the entries that were applied at `to`.
    pub(super) fn between(&self, from: SimMillis, to: SimMillis) -> u64 {
        let last = self.0.partition_point(|(seen, _)| *seen <= to).saturating_sub(1);
        let first = self.0.partition_point(|(seen, _)| *seen < from).min(last);
        let lowest = self.0[first..=last].iter().map(|(_, offset)| *offset).min();
        self.0[last].1.abs_diff(lowest.unwrap_or_default())
    }
}
