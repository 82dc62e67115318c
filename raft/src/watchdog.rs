//! Watchdogs detect parts of a node that hang without an error.
//!
//! ```text
//!   disk     a write to the log does not complete: transfer the leadership to another voter; later: stop
//!   quorum   no quorum answers, although a majority of nodes responds to `hello`: stop
//!   core     openraft has ended: stop
//! ```
//! They take a sample every 250 ms, and count at most 1 s between two samples. So a pause of this process
//! does not look like a hang.
//!
//! Watchdogs neither repair nor retry. A hanging part may also ignore a request to stop, so the whole process
//! stops, and its supervisor restarts it (`docs/development/decisions.md`).

pub(crate) mod core;
pub mod disk;
pub mod quorum;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::time::Instant;

use crate::runtime::watch;

pub(crate) const SAMPLE_INTERVAL: Duration = Duration::from_millis(250);
/// The maximum time counted between two samples. If this process was paused, the gap says nothing about the
/// watched part.
const MAX_SAMPLE_GAP: Duration = Duration::from_secs(1);

/// The counters of a node's watchdogs since its start.
#[derive(Debug)]
pub struct WatchdogState {
    hangs: watch::Sender<bool>,
    disk_hangs: AtomicU64,
    disk_leadership_transfers: AtomicU64,
    consensus_stops: AtomicU64,
}

/// A copy of the counters in [`WatchdogState`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct WatchdogStats {
    pub disk_hangs_now: bool,
    /// The number of times that the disk started to hang.
    pub disk_hangs: u64,
    /// The number of leadership transfers because of a hanging disk.
    pub disk_leadership_transfers: u64,
    /// The number of stops because consensus was stuck. At most one, because the node then stops.
    pub consensus_stops: u64,
}

impl Default for WatchdogState {
    fn default() -> Self {
        Self {
            hangs: watch::Sender::new(false),
            disk_hangs: AtomicU64::default(),
            disk_leadership_transfers: AtomicU64::default(),
            consensus_stops: AtomicU64::default(),
        }
    }
}

impl WatchdogState {
    pub fn new() -> Arc<Self> {
        Arc::default()
    }

    /// Returns true while the disk hangs. The node cannot lead then.
    pub fn disk_hangs(&self) -> bool {
        *self.hangs.borrow()
    }

    /// Returns a receiver that is notified when the disk starts to hang, and when it works again.
    pub fn watch(&self) -> watch::Receiver<bool> {
        self.hangs.subscribe()
    }

    pub fn stats(&self) -> WatchdogStats {
        let count = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        WatchdogStats {
            disk_hangs_now: self.disk_hangs(),
            disk_hangs: count(&self.disk_hangs),
            disk_leadership_transfers: count(&self.disk_leadership_transfers),
            consensus_stops: count(&self.consensus_stops),
        }
    }

    /// Records whether the disk hangs. Returns true if that has changed.
    fn note_disk(&self, hangs: bool) -> bool {
        let begins = |before: &mut bool| std::mem::replace(before, hangs) != hangs;
        let is_new = self.hangs.send_if_modified(begins);
        self.disk_hangs.fetch_add(u64::from(is_new && hangs), Ordering::Relaxed);
        is_new
    }

    fn note_transfer(&self) {
        self.disk_leadership_transfers.fetch_add(1, Ordering::Relaxed);
    }

    fn note_stop(&self) {
        self.consensus_stops.fetch_add(1, Ordering::Relaxed);
    }
}

/// Measures how long a condition has lasted, from sample to sample.
#[derive(Debug, Default)]
struct HeldFor {
    /// The time of the last sample, if the condition was true then.
    held: Option<Instant>,
    lasted: Duration,
}

impl HeldFor {
    /// Adds a sample. Returns how long the condition has lasted.
    fn sample(&mut self, holds: bool, now: Instant) -> Duration {
        let before = std::mem::replace(&mut self.held, holds.then_some(now));
        self.lasted = match before.filter(|_| holds) {
            Some(before) => self.lasted + (now - before).min(MAX_SAMPLE_GAP),
            None => Duration::ZERO,
        };
        self.lasted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_of_the_process_counts_as_at_most_one_second() {
        let (mut lasting, start) = (HeldFor::default(), Instant::now());
        let at = |millis| start + Duration::from_millis(millis);
        let durations =
            [(true, 0), (true, 250), (true, 60_000), (true, 60_250), (false, 60_500), (true, 60_750)]
                .map(|(holds, millis)| lasting.sample(holds, at(millis)).as_millis());
        assert_eq!(durations, [0, 250, 1_250, 1_500, 0, 0]);
    }

    #[test]
    fn a_hang_is_counted_when_it_begins() {
        let watchdogs = WatchdogState::default();
        let new = [false, true, true, false, true].map(|hangs| watchdogs.note_disk(hangs));
        assert_eq!(new, [false, true, false, true, true]);
        assert_eq!(
            watchdogs.stats(),
            WatchdogStats { disk_hangs_now: true, disk_hangs: 2, ..WatchdogStats::default() }
        );
    }
}
