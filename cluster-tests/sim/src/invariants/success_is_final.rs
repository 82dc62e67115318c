//! A firing is not run again after a success that was accepted, or that nothing disputed: its attempt was the last one
//! when the cluster answered, and had no other result.

use std::collections::{BTreeMap, BTreeSet};

use campanile_core::model::attempt::AttemptResult;
use campanile_core::model::event::Event;
use campanile_core::model::firing::FiringId;

use super::{Bounds, Findings, Invariant};
use crate::history::{CallResult, CommittedEntry, FinalState, SimMillis};

#[derive(Debug)]
pub(super) struct SuccessIsFinal {
    bounds: Bounds,
    /// When each attempt after the first was applied.
    retries: BTreeMap<(FiringId, u32), SimMillis>,
    /// The attempts that a report has ended.
    reported: BTreeSet<(FiringId, u32)>,
    /// For an attempt that has succeeded after later ones had begun: the last of those.
    overtaken_by: BTreeMap<(FiringId, u32), u32>,
}

impl SuccessIsFinal {
    pub(super) fn new(bounds: Bounds) -> Self {
        Self { bounds, retries: BTreeMap::new(), reported: BTreeSet::new(), overtaken_by: BTreeMap::new() }
    }
}

impl Invariant for SuccessIsFinal {
    fn name(&self) -> &'static str {
        "a success is not run again"
    }

    fn step(&mut self, step: &CommittedEntry<'_>, _: &mut Findings) {
        for row in step.rows {
            match &row.event {
                Event::AttemptStarted { firing, lease } if lease.attempt.0 > 1 => {
                    self.retries.insert((*firing, lease.attempt.0), step.seen);
                }
                Event::AttemptEnded { firing, attempt, report: Some(_), .. } => {
                    _ = self.reported.insert((*firing, attempt.0))
                }
                Event::ReportedLate { firing, attempt, report, .. }
                    if report.result == AttemptResult::Succeeded && step.before.format_level().0 >= 12 =>
                {
                    let last = self.retries.range((*firing, attempt.0)..=(*firing, u32::MAX)).next_back();
                    self.overtaken_by.extend(last.map(|((_, last), _)| ((*firing, attempt.0), *last)));
                }
                _ => {}
            }
        }
    }

    fn end(&mut self, end: &FinalState<'_>, found: &mut Findings) {
        for held in &end.history.leases {
            let (firing, attempt) = (held.firing, held.attempt);
            let last = self.overtaken_by.get(&(firing, attempt)).unwrap_or(&attempt);
            let Some(began) = self.retries.get(&(firing, last + 1)) else { continue };
            for settle in held.settles.iter().filter(|settle| settle.outcome == "succeeded") {
                let is_undisputed = *began > settle.ended_at + self.bounds.watch.as_millis()
                    && !self.reported.contains(&(firing, attempt));
                let answer = match &settle.response {
                    CallResult::Ok(..) => "accepted",
                    CallResult::Fail(_, code) if code == "lease_lost" && is_undisputed => "dropped",
                    _ => continue,
                };
                found.add(self.name(), || {
                    let at = settle.ended_at;
                    format!("the success of {firing:?} attempt {attempt} was {answer} at {at}, and the next began at {began}")
                });
            }
        }
    }
}
