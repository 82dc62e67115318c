//! Counts the leases of the last period of a rate, so that no period has more than its count.
//!
//! A token bucket alone allows almost twice as many: a full bucket, and what refills it within the period.

use serde::{Deserialize, Serialize};

use super::queue::Rate;
use crate::primitives::time::{Span, Timestamp};

/// The number of slots in a period. It bounds the size of the window, and costs that fraction of the rate.
const SLOTS: u64 = 64;

/// The recent leases, in slots: when the first lease of each was granted, and their number. The oldest comes first.
///
/// A slot counts for a whole period after its end. So a receiver also sees no more than the count if the requests of one
/// batch take a little longer to arrive than those of the next.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SlidingWindow(Vec<(Timestamp, u32)>);

impl SlidingWindow {
    /// Returns how many leases are available at `now`.
    pub(crate) fn available(&self, rate: Rate, now: Timestamp) -> u32 {
        let counted = self.0.iter().filter(|(start, _)| now < expiry(*start, rate));
        counted.fold(rate.count, |left, (_, leases)| left.saturating_sub(*leases))
    }

    /// Returns when the next lease is available, or `None` if one is available at `now`.
    pub(crate) fn next_at(&self, rate: Rate, now: Timestamp) -> Option<Timestamp> {
        let mut newer = 0;
        let (start, _) = self.0.iter().rev().find(|(_, leases)| {
            newer += leases;
            newer >= rate.count
        })?;
        Some(expiry(*start, rate)).filter(|at| *at > now)
    }

    /// Counts a lease, which must be available.
    pub(crate) fn add(&mut self, rate: Rate, now: Timestamp) {
        assert!(self.available(rate, now) > 0, "a lease exceeds the rate of its queue");
        self.0.retain(|(start, _)| now < expiry(*start, rate));
        match self.0.last_mut() {
            Some((start, leases)) if now < *start + slot_length(rate) => *leases += 1,
            _ => self.0.push((now, 1)),
        }
    }
}

const fn slot_length(rate: Rate) -> Span {
    Span::from_millis(rate.per.as_millis() / SLOTS)
}

/// Returns when the leases of a slot stop counting.
fn expiry(start: Timestamp, rate: Rate) -> Timestamp {
    start + slot_length(rate) + rate.per
}
