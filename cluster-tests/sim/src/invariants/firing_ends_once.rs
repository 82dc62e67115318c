//! A firing stays in the state machine until it ends, and ends once. After all faults have ended, expired leases and
//! deadlines end it in time.

use std::collections::BTreeSet;

use campanile_core::model::event::{AfterAttempt, Event};
use campanile_core::model::firing::FiringId;
use campanile_core::primitives::time::Timestamp;

use super::{Bounds, Findings, Invariant};
use crate::history::{CommittedEntry, FinalState};

/// Firings that have not ended.
#[derive(Debug)]
pub(super) struct FiringEndsOnce {
    bounds: Bounds,
    live: BTreeSet<FiringId>,
}

impl FiringEndsOnce {
    pub(super) const fn new(bounds: Bounds) -> Self {
        Self { bounds, live: BTreeSet::new() }
    }

    /// Returns the time before which everything must have ended; `None` if the faults have not ended for long enough.
    fn overdue_before(&self, end: &FinalState<'_>) -> Option<Timestamp> {
        let Bounds { lateness, clocks, failover, .. } = self.bounds;
        let last_fault = end.history.outages.iter().map(|(_, to)| *to).chain([end.history.healed]).max();
        let calm = end.moment.saturating_sub(last_fault.unwrap_or(0));
        let needed: u64 = [lateness, clocks, failover].iter().map(|span| span.as_millis()).sum();
        (calm > needed).then(|| end.now - lateness - clocks)
    }
}

impl Invariant for FiringEndsOnce {
    fn name(&self) -> &'static str {
        "every firing ends exactly once"
    }

    fn step(&mut self, step: &CommittedEntry<'_>, found: &mut Findings) {
        for row in step.rows {
            match &row.event {
                Event::Fired { firing, .. } => drop(self.live.insert(*firing)),
                Event::AttemptEnded { firing, outcome, .. } => {
                    if !self.live.contains(firing) {
                        found.add(self.name(), || {
                            format!("entry {} ended {firing:?}, which is not live", step.index)
                        });
                    }
                    if matches!(outcome, AfterAttempt::End { .. }) {
                        self.live.remove(firing);
                    }
                }
                _ => {}
            }
        }
    }

    fn end(&mut self, end: &FinalState<'_>, found: &mut Findings) {
        for firing in self.live.iter().filter(|firing| end.machine.firing(**firing).is_none()) {
            found.add(self.name(), || format!("{firing:?} fired, did not end, and the machine has lost it"));
        }
        for firing in end.machine.live_firings().filter(|firing| !self.live.contains(&firing.id)) {
            found.add(self.name(), || format!("{:?} is live, and never fired or has ended", firing.id));
        }
        let Some(overdue) = self.overdue_before(end) else { return };
        let due = end.machine.due();
        for (at, firing) in due.leases().chain(due.deadlines()).filter(|(at, _)| *at < overdue) {
            found.add(self.name(), || format!("{firing:?} had until {at:?}, and it is {:?}", end.now));
        }
    }
}
