//! Watches the node's own disk for a write or sync of the log that does not complete.
//!
//! A leader with a hanging disk is dangerous: it still sends heartbeats, so no other node starts an election,
//! but it commits late or not at all. So the node transfers its leadership, which needs no disk.
//!
//! openraft may not notice that it has lost the leadership, because it waits for the disk to save the vote
//! for the new leader. So [`WatchdogState`] also ends the leadership in this process, regardless of what
//! openraft reports.
//!
//! A failed log stops the node at once. openraft only notices the failure at its next write, which can be an
//! hour later.

use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

use campanile_storage::log::{Log, LogStats};

use super::{HeldFor, SAMPLE_INTERVAL, WatchdogState};
use crate::fatal::{Fatal, with_cause};
use crate::runtime::poll_interval;
use crate::settings::WatchdogLimits;

/// Measures how long the current write has taken, from sample to sample.
#[derive(Debug, Default)]
pub(super) struct WriteTimer {
    batches: u64,
    lasting: HeldFor,
}

impl WriteTimer {
    /// Adds a sample and returns the duration of the current write. It is never too long, and at most two
    /// samples too short.
    pub(super) fn sample(&mut self, stats: &LogStats, now: Instant) -> Duration {
        let same = std::mem::replace(&mut self.batches, stats.batches) == stats.batches;
        self.lasting.sample(stats.is_busy && same, now)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DiskHealth {
    /// It works, or is idle.
    Works,
    /// A write takes so long that this node must not lead.
    Hangs,
    /// A write takes so long that this node must stop.
    Lost,
}

/// Evaluates a disk from samples.
#[derive(Debug)]
pub struct Disk {
    limits: WatchdogLimits,
    writes: WriteTimer,
}

impl Disk {
    pub fn new(limits: WatchdogLimits) -> Self {
        Self { limits, writes: WriteTimer::default() }
    }

    /// Adds a sample and returns the state of the disk.
    pub fn sample(&mut self, stats: &LogStats, now: Instant) -> DiskHealth {
        let lasted = self.writes.sample(stats, now);
        let is_over = |limit: Option<Duration>| limit.is_some_and(|limit| lasted >= limit);
        match (is_over(self.limits.disk_stop), is_over(self.limits.disk_step_down)) {
            (true, _) => DiskHealth::Lost,
            (false, true) => DiskHealth::Hangs,
            (false, false) => DiskHealth::Works,
        }
    }
}

/// Watches the disk of a node until the node must stop. `transfer` requests a leadership transfer, and
/// returns whether that was possible.
pub(crate) async fn serve<F>(
    log: Log,
    limits: WatchdogLimits,
    watchdogs: Arc<WatchdogState>,
    fatal: Fatal,
    mut transfer: impl FnMut() -> F,
) where
    F: Future<Output = bool>,
{
    let (mut disk, mut transferred) = (Disk::new(limits), false);
    loop {
        tokio::time::sleep(poll_interval(SAMPLE_INTERVAL)).await;
        let stats = log.stats();
        if let Some(error) = log.error().filter(|_| stats.poisoned) {
            return fatal.stop(with_cause(&error));
        }
        let health = disk.sample(&stats, Instant::now());
        let hangs = health != DiskHealth::Works;
        if watchdogs.note_disk(hangs) {
            log_change(hangs);
        }
        match health {
            DiskHealth::Works => transferred = false,
            // One request is enough: openraft then proposes nothing and sends no heartbeats, so the other
            // nodes elect a leader.
            DiskHealth::Hangs if transferred => {}
            DiskHealth::Hangs => {
                transferred = transfer().await;
                if transferred {
                    watchdogs.note_transfer();
                }
            }
            DiskHealth::Lost => {
                let seconds = limits.disk_stop.unwrap_or_default().as_secs_f64();
                return fatal
                    .stop(format!("the disk hangs: a write to the log has not completed for {seconds} s"));
            }
        }
    }
}

fn log_change(hangs: bool) {
    match hangs {
        true => tracing::error!("the disk hangs: this node cannot lead until a write to the log completes"),
        false => tracing::warn!("the disk works again"),
    }
}

#[cfg(test)]
mod tests;
