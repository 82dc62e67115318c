//! Decides when a snapshot is due: after a number of entries or of command bytes, whichever comes first.
//!
//! openraft's own policy counts only entries, so it is disabled.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::Notify;

/// The pause after a snapshot lasts one second per this many schedules.
const SCHEDULES_PER_SECOND: usize = 1_000;
/// The pause lasts one more second per this many bytes of timers.
const TIMER_BYTES_PER_SECOND: u64 = 8 << 20;
/// The longest pause for schedules, in seconds. It limits the entries that a restart replays.
const MAX_PAUSE_SECONDS: usize = 30;
/// About the bytes that the log stores with each command: its header, its key and its encryption.
const ENTRY_OVERHEAD: u64 = 64;

/// Counts what was applied since the last snapshot, and signals when the next one is due.
#[derive(Debug)]
pub struct SnapshotTrigger {
    every_entries: u64,
    every_bytes: u64,
    entries: AtomicU64,
    bytes: AtomicU64,
    recent_bytes: AtomicU64,
    total_bytes: AtomicU64,
    is_requested: AtomicBool,
    due: Notify,
}

impl SnapshotTrigger {
    /// Makes a snapshot due after this many entries or bytes.
    pub fn new(every_entries: u64, every_bytes: u64) -> Self {
        Self {
            every_entries,
            every_bytes,
            entries: AtomicU64::new(0),
            bytes: AtomicU64::new(0),
            recent_bytes: AtomicU64::new(0),
            total_bytes: AtomicU64::new(0),
            is_requested: AtomicBool::new(false),
            due: Notify::new(),
        }
    }

    pub async fn due(&self) {
        self.due.notified().await;
    }

    /// Returns the bytes of the commands that were applied since the last snapshot.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Returns the bytes of the commands that were applied since the last call.
    pub(crate) fn take_recent_bytes(&self) -> u64 {
        self.recent_bytes.swap(0, Ordering::Relaxed)
    }

    /// Returns about how many bytes the entries that were applied since the start take in the log.
    pub(crate) fn total_bytes(&self) -> u64 {
        self.total_bytes.load(Ordering::Relaxed)
    }

    /// Counts an applied entry with a command of this many bytes.
    pub(crate) fn count(&self, bytes: usize) {
        self.recent_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        self.total_bytes.fetch_add(bytes as u64 + ENTRY_OVERHEAD, Ordering::Relaxed);
        let entries = self.entries.fetch_add(1, Ordering::Relaxed) + 1;
        let bytes = self.bytes.fetch_add(bytes as u64, Ordering::Relaxed) + bytes as u64;
        let due = entries >= self.every_entries || bytes >= self.every_bytes;
        if due && !self.is_requested.swap(true, Ordering::Relaxed) {
            self.due.notify_one();
        }
    }

    /// Starts to count again, because a snapshot is being made.
    pub(crate) fn restart(&self) {
        self.entries.store(0, Ordering::Relaxed);
        self.bytes.store(0, Ordering::Relaxed);
        self.is_requested.store(false, Ordering::Relaxed);
    }

    /// Waits after a request: longer with more schedules and timers, because each snapshot writes all of them. Ends
    /// early when the limit of bytes is reached, and the log has grown by a quarter of the size of the timers. A
    /// restart holds that part of the log in memory.
    ///
    /// The next entry then signals again if a snapshot is still due. openraft may have ignored the last request.
    pub(crate) async fn pause(&self, schedules: usize, timer_bytes: u64) {
        let for_schedules = (schedules / SCHEDULES_PER_SECOND).clamp(1, MAX_PAUSE_SECONDS) as u64;
        for _ in 0..for_schedules + timer_bytes / TIMER_BYTES_PER_SECOND {
            tokio::time::sleep(Duration::from_secs(1)).await;
            if self.bytes() >= self.every_bytes.max(timer_bytes / 4) {
                break;
            }
        }
        self.is_requested.store(false, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    fn is_due(trigger: &SnapshotTrigger) -> bool {
        trigger.due().now_or_never().is_some()
    }

    #[test]
    fn a_snapshot_is_due_after_a_number_of_entries_or_bytes() {
        let trigger = SnapshotTrigger::new(3, 100);
        trigger.count(1);
        trigger.count(1);
        assert!(!is_due(&trigger));
        trigger.count(1);
        assert!(is_due(&trigger));
        trigger.count(1);
        assert!(!is_due(&trigger), "requested twice");
        trigger.restart();
        trigger.count(100);
        assert!(is_due(&trigger));
    }

    #[tokio::test(start_paused = true)]
    async fn the_pause_grows_with_the_schedules_unless_the_log_is_too_large() {
        let trigger = SnapshotTrigger::new(1, 100);
        let seconds = async |schedules| {
            let started = tokio::time::Instant::now();
            trigger.pause(schedules, 0).await;
            started.elapsed().as_secs()
        };
        trigger.count(99);
        assert_eq!([seconds(0).await, seconds(20_000).await, seconds(1_000_000).await], [1, 20, 30]);
        trigger.count(1);
        assert_eq!(seconds(1_000_000).await, 1);
    }

    #[tokio::test(start_paused = true)]
    async fn a_gigabyte_of_timers_is_written_again_after_two_minutes_or_a_quarter_gigabyte_of_log() {
        let trigger = SnapshotTrigger::new(1, 64 << 20);
        for (logged, seconds) in [(255 << 20, 129), (1 << 20, 1)] {
            let started = tokio::time::Instant::now();
            trigger.count(logged);
            trigger.pause(1, 1 << 30).await;
            assert_eq!(started.elapsed().as_secs(), seconds);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_trigger_signals_again_after_a_pause() {
        let trigger = SnapshotTrigger::new(1, 100);
        trigger.count(0);
        assert!(is_due(&trigger));
        trigger.pause(0, 0).await;
        trigger.count(0);
        assert!(is_due(&trigger));
    }
}
