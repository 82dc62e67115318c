//! Counts the bytes of a snapshot that is being sent, for the status of the cluster.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use super::WINDOW;

/// The progress of a snapshot that the leader sends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TransferProgress {
    /// The bytes that were handed to the connection. The last megabyte may not have arrived yet.
    pub sent_bytes: u64,
    /// An estimate of all bytes. It leaves out the rows that the receiver had before.
    pub total_bytes: u64,
    /// The average rate. `None` until it can be measured.
    pub bytes_per_second: Option<u64>,
}

impl TransferProgress {
    /// Returns how long the rest takes at the average rate.
    pub fn remaining(&self) -> Option<Duration> {
        (self.total_bytes - self.sent_bytes).checked_div(self.bytes_per_second?).map(Duration::from_secs)
    }
}

/// Counts the bytes of a snapshot that is being sent, for the status of the cluster.
#[derive(Debug)]
pub(crate) struct Transfer {
    /// The last entry in the snapshot.
    pub(crate) index: u64,
    counts: Mutex<Option<Counts>>,
}

#[derive(Debug, Clone, Copy)]
struct Counts {
    sent: u64,
    total: u64,
    /// When the HTTP/2 window first filled up, and the bytes sent until then. The rate leaves them out, because they
    /// are accepted immediately and say nothing about the link.
    window_full: Option<(Instant, u64)>,
}

impl Transfer {
    pub(crate) const fn new(index: u64) -> Self {
        Self { index, counts: Mutex::new(None) }
    }

    /// Records that about `total` bytes will be sent.
    pub(crate) fn begin(&self, total: u64) {
        *self.counts.lock().unwrap_or_else(PoisonError::into_inner) =
            Some(Counts { sent: 0, total, window_full: None });
    }

    /// Counts bytes that were handed to the connection.
    pub(crate) fn count(&self, bytes: usize) {
        if let Some(counts) = &mut *self.counts.lock().unwrap_or_else(PoisonError::into_inner) {
            counts.sent += bytes as u64;
            if counts.sent > u64::from(WINDOW) {
                counts.window_full.get_or_insert((Instant::now(), counts.sent));
            }
        }
    }

    /// Returns the progress, or `None` before the receiver has answered the offer.
    pub(crate) fn progress(&self) -> Option<TransferProgress> {
        let Counts { sent, total, window_full } =
            (*self.counts.lock().unwrap_or_else(PoisonError::into_inner))?;
        let rate = window_full.filter(|(_, before)| sent > *before).and_then(|(since, before)| {
            ((sent - before) * 1_000).checked_div(u64::try_from(since.elapsed().as_millis()).ok()?)
        });
        Some(TransferProgress { sent_bytes: sent, total_bytes: total.max(sent), bytes_per_second: rate })
    }
}
