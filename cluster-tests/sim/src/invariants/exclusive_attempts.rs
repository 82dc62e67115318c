//! Where firings must not overlap, a worker that has lost its lease has stopped before the next attempt of the schedule
//! starts. If the log's time gains on the true time, leases expire early, so an overlap of that length is tolerated.
//!
//! It checks the real workers. A cancelled firing, and one at its deadline, end before
//! their worker knows it.

use std::collections::BTreeMap;

use campanile_core::model::definition::{Delivery, Overlap};
use campanile_core::model::event::{AfterAttempt, Event};
use campanile_core::model::firing::{Firing, FiringId, FiringResult};
use campanile_core::primitives::id::ScheduleUid;

use super::clock_gain::ClockGain;
use super::{Bounds, Findings, Invariant};
use crate::history::{CommittedEntry, FinalState, SimMillis};

/// An attempt of a firing.
type Attempt = (FiringId, u32);

#[derive(Debug)]
pub(super) struct ExclusiveAttempts {
    bounds: Bounds,
    gain: ClockGain,
    /// Attempts whose lease has ended, and that no attempt of their schedule has followed yet.
    lost: BTreeMap<ScheduleUid, Vec<Attempt>>,
    /// The attempt that followed each of them, and when it was granted.
    followed: BTreeMap<Attempt, (Attempt, SimMillis)>,
}

impl ExclusiveAttempts {
    pub(super) fn new(bounds: Bounds) -> Self {
        Self { bounds, gain: ClockGain::default(), lost: BTreeMap::new(), followed: BTreeMap::new() }
    }
}

/// Restates the rule instead of calling [`Firing::may_outlive_lease`], because a mutant can change that function.
fn is_exclusive(firing: &Firing) -> bool {
    let policy = &firing.definition.policy;
    policy.delivery == Delivery::AtLeastOnce
        && policy.overlap != Overlap::AUTO
        && (policy.overlap != Overlap::Allow || firing.definition.concurrency_key.is_some())
}

impl Invariant for ExclusiveAttempts {
    fn name(&self) -> &'static str {
        "no two attempts at once where overlap is forbidden"
    }

    fn step(&mut self, step: &CommittedEntry<'_>, _: &mut Findings) {
        self.gain.record(step);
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
                    let next = ((*firing, lease.attempt.0), step.seen);
                    let lost = self.lost.remove(&firing.uid).unwrap_or_default();
                    self.followed.extend(lost.into_iter().map(|lost| (lost, next)));
                }
                _ => {}
            }
        }
    }

    fn end(&mut self, end: &FinalState<'_>, found: &mut Findings) {
        for run in &end.history.job_runs {
            let Some((next, began)) = self.followed.get(&(run.firing, run.attempt)) else { continue };
            let until = run.ended.map_or(end.moment, |(until, _)| until);
            // A lease is granted less than a minute before its job starts.
            let gained = self.gain.between(run.started.saturating_sub(60_000), *began);
            if until > began + gained + self.bounds.watch.as_millis() {
                found.add(self.name(), || {
                    format!(
                        "{:?} attempt {} ran until {until}, and {next:?} began at {began}",
                        run.firing, run.attempt
                    )
                });
            }
        }
    }
}
