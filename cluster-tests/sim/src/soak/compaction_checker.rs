//! Checks that logs are purged after snapshots, that old ledger rows are deleted, and that neither grows without limit.

use std::collections::BTreeSet;

use campanile_core::primitives::id::LogIndex;
use campanile_raft::{ClusterStatus, LogStatus};
use campanile_storage::ledger::LedgerReader;

use crate::invariants::Findings;
use crate::node_settings::NodeSettings;

// The names under which violations are reported.
pub(super) const PURGED: &str = "the log is purged";
pub(super) const DROPPED: &str = "old rows are dropped";
pub(super) const FILES: &str = "the ledger's files are bounded";

/// Compaction figures of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct CompactionStats {
    /// The index of the last entry.
    pub last: u64,
    /// The index up to which the log is purged.
    pub purged: u64,
    /// The number of different snapshots that were seen.
    pub snapshots: u64,
    /// The number of all rows that were written.
    pub rows: u64,
    /// The number of deleted rows.
    pub dropped: u64,
    /// The size of all rows in bytes.
    pub bytes: u64,
    /// The maximum size of the ledger files in bytes.
    pub held: u64,
    /// The maximum number of ledger files.
    pub files: u64,
}

/// Collects the figures of one node.
#[derive(Debug, Default)]
pub(super) struct CompactionChecker {
    kept: CompactionStats,
    snapshots: BTreeSet<LogIndex>,
}

impl CompactionChecker {
    pub(super) fn update(&mut self, status: &ClusterStatus, ledger: &LedgerReader) {
        let LogStatus { snapshot, purged, .. } = status.log;
        self.snapshots.extend(snapshot);
        let head = ledger.head();
        let files = ledger.segments().len() as u64;
        self.kept = CompactionStats {
            last: status.last_log.0,
            purged: purged.map_or(0, |index| index.0).max(self.kept.purged),
            snapshots: self.snapshots.len() as u64,
            rows: head.rows,
            dropped: ledger.base().rows,
            bytes: head.bytes,
            held: self.kept.held.max(ledger.size_on_disk()),
            files: self.kept.files.max(files),
        };
    }

    pub(super) const fn kept(&self) -> CompactionStats {
        self.kept
    }

    /// Checks the figures after this number of days.
    pub(super) fn check(&self, node: usize, days: u64, settings: &NodeSettings, found: &mut Findings) {
        let CompactionStats { last, purged, snapshots, dropped, bytes, files, .. } = self.kept;
        // A snapshot may be due since the last check, and a purge has several steps.
        let max = 2 * settings.snapshot_every + 2 * settings.keep_entries;
        if purged + max < last {
            found.add(PURGED, || format!("node {node}: up to {purged} of {last}, after {snapshots} images"));
        }
        let age_days = settings.retention.age.as_millis() / 86_400_000;
        if days > 2 * age_days && dropped == 0 {
            found.add(DROPPED, || format!("node {node}: none of {} rows in {days} days", self.kept.rows));
        }
        let max = max_files(bytes, days, age_days, settings);
        if files > max {
            found.add(FILES, || format!("node {node}: {files}, and {max} would hold what is kept"));
        }
    }
}

/// Rows are kept up to an eighth longer than configured, and a file stays as long as its newest row. Add one file that
/// is being written and one that is preallocated.
fn max_files(bytes: u64, days: u64, age_days: u64, settings: &NodeSettings) -> u64 {
    let kept_days = (age_days + age_days.div_ceil(8) + 1).min(days.max(1));
    (bytes / days.max(1) * kept_days).div_ceil(u64::from(settings.segment_bytes)) + 3
}

#[cfg(test)]
mod tests {
    use super::super::{HEARTBEAT, node_settings};
    use super::*;

    /// Sixty days with one megabyte each.
    fn good() -> CompactionStats {
        CompactionStats {
            last: 900_000,
            purged: 894_000,
            snapshots: 44,
            rows: 900_000,
            dropped: 800_000,
            bytes: 60 << 20,
            held: 7 << 20,
            files: 8,
        }
    }

    fn found(kept: CompactionStats) -> Vec<&'static str> {
        let (compaction, mut found) =
            (CompactionChecker { kept, snapshots: BTreeSet::new() }, Findings::default());
        compaction.check(0, 60, &node_settings(HEARTBEAT), &mut found);
        found.details.iter().map(|(name, _)| *name).collect()
    }

    #[test]
    fn missing_compaction_is_found() {
        assert_eq!(found(good()), [""; 0]);
        assert_eq!(found(CompactionStats { purged: 0, ..good() }), [PURGED]);
        assert_eq!(found(CompactionStats { dropped: 0, ..good() }), [DROPPED]);
        assert_eq!(found(CompactionStats { files: 60, ..good() }), [FILES]);
    }
}
