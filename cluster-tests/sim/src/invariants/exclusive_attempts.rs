//! Where firings must not overlap, a worker that has lost its lease has stopped before the next attempt of the schedule
//! starts. If the log's time gains on the true time, leases expire early, so an overlap of that length is tolerated.
//!
//! It checks the workers that follow the rules of a supervisor. A cancelled firing, and one at its deadline, end before
//! their worker knows it.

use std::collections::BTreeMap;

use campanile_core::definition::{Delivery, Overlap};
use campanile_core::event::{AfterAttempt, Event};
use campanile_core::firing::{Firing, FiringId, FiringResult};
use campanile_core::id::ScheduleUid;

use super::{Bounds, Findings, Invariant};
use crate::history::{CommittedEntry, FinalState, SimMillis};

/// An attempt of a firing.
type Attempt = (FiringId, u32);

#[derive(Debug)]
pub(super) struct ExclusiveAttempts {
    bounds: Bounds,
    /// When each entry was applied, and how far the log's time was ahead of the true time, in milliseconds.
    offsets: Vec<(SimMillis, i64)>,
    /// Attempts whose lease has ended, and that no attempt of their schedule has followed yet.
    lost: BTreeMap<ScheduleUid, Vec<Attempt>>,
    /// The attempt that followed each of them, and the position of its entry in `offsets`.
    followed: BTreeMap<Attempt, (Attempt, usize)>,
}

impl ExclusiveAttempts {
    pub(super) fn new(bounds: Bounds) -> Self {
        Self { bounds, offsets: Vec::new(), lost: BTreeMap::new(), followed: BTreeMap::new() }
    }

    /// Returns how much the log's time has gained between a moment and an entry.
    fn gained(&self, from: SimMillis, entry: usize) -> u64 {
        let first = self.offsets.partition_point(|(seen, _)| *seen < from).min(entry);
        let lowest = self.offsets[first..=entry].iter().map(|(_, offset)| *offset).min();
        self.offsets[entry].1.abs_diff(lowest.unwrap_or_default())
    }
}

/// Restates the rule instead of calling [`Firing::may_outlive_lease`], because a mutant can change that function.
fn is_exclusive(firing: &Firing) -> bool {
    let policy = &firing.definition.policy;
    policy.delivery == Delivery::AtLeastOnce
        && (policy.overlap != Overlap::Allow || firing.definition.concurrency_key.is_some())
}

impl Invariant for ExclusiveAttempts {
    fn name(&self) -> &'static str {
        "no two attempts at once where overlap is forbidden"
    }

    fn step(&mut self, step: &CommittedEntry<'_>, _: &mut Findings) {
        self.offsets.push((step.seen, step.after.clock().as_millis() - step.now.as_millis()));
        for row in step.rows {
            match &row.event {
                Event::AttemptEnded {
                    outcome: AfterAttempt::End { state: FiringResult::Cancelled, .. },
                    ..
                } => {}
                Event::AttemptEnded { firing, attempt, report: None, .. } => {
                    let before = step.before.firing(*firing).filter(|it| it.lease().is_some());
                    if before.is_some_and(|it| is_exclusive(it) && it.deadline() > row.at) {
                        self.lost.entry(firing.uid).or_default().push((*firing, attempt.0));
                    }
                }
                Event::AttemptStarted { firing, lease } => {
                    let next = ((*firing, lease.attempt.0), self.offsets.len() - 1);
                    let lost = self.lost.remove(&firing.uid).unwrap_or_default();
                    self.followed.extend(lost.into_iter().map(|lost| (lost, next)));
                }
                _ => {}
            }
        }
    }

    fn end(&mut self, end: &FinalState<'_>, found: &mut Findings) {
        for held in &end.history.leases {
            let (Some(until), Some((next, entry))) =
                (held.worked_until, self.followed.get(&(held.firing, held.attempt)))
            else {
                continue;
            };
            // A lease is granted less than a minute before it arrives.
            let (began, gained) =
                (self.offsets[*entry].0, self.gained(held.got.saturating_sub(60_000), *entry));
            if until > began + gained + self.bounds.watch.as_millis() {
                found.add(self.name(), || {
                    format!(
                        "{:?} attempt {} ran until {until}, and {next:?} began at {began}",
                        held.firing, held.attempt
                    )
                });
            }
        }
    }
}
