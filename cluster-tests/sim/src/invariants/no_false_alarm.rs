//! A schedule whose work succeeds causes no alert, even across failovers.
//!
//! The steady sentinel, a schedule that always works, may be reported only if one leader has had the whole grace period
//! to get its work done. No schedule is reported as failed unless the ledger has a failure of it, under any of its
//! names: a firing that has failed, or five attempts of one that is still being retried.

use std::collections::{BTreeMap, BTreeSet};

use campanile_core::model::event::{AfterAttempt, Event};
use campanile_core::model::firing::FiringResult;
use campanile_core::primitives::time::Timestamp;

use super::problems_are_reported::{events_for, is_end};
use super::{Bounds, Findings, Invariant};
use crate::history::FinalState;
use crate::workload::names::STEADY;

/// "Alerts come no later than today", when a firing had five attempts.
const REPORTED_ATTEMPTS: u32 = 5;

#[derive(Debug)]
pub(super) struct NoFalseAlarm(Bounds);

impl NoFalseAlarm {
    pub(super) const fn new(bounds: Bounds) -> Self {
        Self(bounds)
    }
}

impl Invariant for NoFalseAlarm {
    fn name(&self) -> &'static str {
        "no false alarm"
    }

    fn end(&mut self, end: &FinalState<'_>, found: &mut Findings) {
        let (mut names, mut first_failures) = (BTreeSet::new(), BTreeMap::new());
        // Each start of a leader and each success of the steady sentinel: when it was committed, and from when work can be
        // due. With slow disks, a success is committed long after the next run was due.
        let mut fresh_starts = BTreeSet::<(Timestamp, Timestamp)>::new();
        let mut retries = BTreeMap::new();
        for (_, row) in end.rows {
            match &row.event {
                Event::AttemptEnded { firing, outcome: AfterAttempt::Retry { .. }, .. } => {
                    let count = retries.entry(*firing).or_insert(0);
                    *count += 1;
                    if *count >= REPORTED_ATTEMPTS {
                        first_failures.entry(firing.uid).or_insert(row.at);
                    }
                }
                Event::Defined { uid, name, .. } => _ = names.insert((*uid, name.as_str())),
                Event::LeaderEpoch { .. } => _ = fresh_starts.insert((row.at, row.at)),
                Event::AttemptEnded { firing, outcome: AfterAttempt::End { state, .. }, .. } => {
                    if state.is_failure() {
                        first_failures.entry(firing.uid).or_insert(row.at);
                    } else if *state == FiringResult::Succeeded && names.contains(&(firing.uid, STEADY)) {
                        fresh_starts.insert((row.at, firing.scheduled_at));
                    }
                }
                _ => {}
            }
        }
        for event in events_for(end.history, |_| true).iter().filter(|event| !is_end(event)) {
            let at = event.first_at.0;
            let is_true = match event.kind.as_str() {
                "failed" => {
                    let mut failed = first_failures.iter().filter(|(_, first)| **first <= at);
                    failed.any(|(uid, _)| names.contains(&(*uid, event.schedule.as_str())))
                }
                _ => {
                    let mut earlier = fresh_starts.iter().filter(|(committed, _)| *committed < at);
                    event.schedule != STEADY
                        || earlier.all(|(_, start)| at.since(*start) >= self.0.grace_period)
                }
            };
            if !is_true {
                found.add(self.name(), || {
                    format!("{} is reported as {} at {at:?}: {:?}", event.schedule, event.kind, event.reason)
                });
            }
        }
    }
}
