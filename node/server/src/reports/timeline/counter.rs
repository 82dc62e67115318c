//! Counts the results of scheduled times.

use campanile_core::firing::{FiringKind, FiringResult, Phase};
use campanile_core::machine::Machine;

use crate::history::outcomes::OutcomeEvent;
use campanile_api::timeline::{Lateness, OutcomeCounts};

/// A running count of the results of scheduled times.
#[derive(Debug, Default)]
pub(in crate::reports) struct OutcomeCounter {
    counts: OutcomeCounts,
    lateness: Vec<u64>,
}

impl OutcomeCounter {
    /// Counts an event.
    pub(in crate::reports) fn add(&mut self, event: OutcomeEvent, machine: &Machine) {
        let counts = &mut self.counts;
        match event {
            OutcomeEvent::Fired { kind, lateness, .. } => {
                counts.fired += 1;
                // The scheduled time of other runs was chosen by a user, or is the time of the decision.
                if matches!(kind, FiringKind::Scheduled | FiringKind::CatchUp) {
                    self.lateness.push(lateness.as_millis());
                }
            }
            OutcomeEvent::Started { .. } => {}
            OutcomeEvent::Ended { state, .. } => *ended(counts, state) += 1,
            OutcomeEvent::Corrected { correction, .. } => {
                // If the original result was counted in an earlier page of this report, it cannot be corrected here.
                if let Some(fewer) = ended(counts, correction.from).checked_sub(1) {
                    *ended(counts, correction.from) = fewer;
                    *ended(counts, correction.to) += 1;
                }
            }
            OutcomeEvent::Skipped { reason, count, .. } => {
                *counts.skipped.entry(reason.as_str().to_owned()).or_default() += count;
            }
            OutcomeEvent::Open { firing } => {
                *match machine.firing(firing).map(|live| &live.phase) {
                    Some(Phase::Running(_)) => &mut counts.running,
                    Some(Phase::Waiting { .. } | Phase::Blocked) => &mut counts.waiting,
                    Some(Phase::Ready) | None => &mut counts.queued,
                } += 1;
            }
        }
    }

    /// Returns the lateness of the counted runs.
    pub(in crate::reports) fn lateness(&self) -> Option<Lateness> {
        Lateness::of(self.lateness.clone())
    }

    /// Returns the counts.
    pub(in crate::reports) fn counts(self) -> OutcomeCounts {
        OutcomeCounts { lateness: Lateness::of(self.lateness), ..self.counts }
    }
}

fn ended(counts: &mut OutcomeCounts, state: FiringResult) -> &mut u64 {
    match state {
        FiringResult::Succeeded => &mut counts.succeeded,
        FiringResult::Failed => &mut counts.failed,
        FiringResult::TimedOut => &mut counts.timed_out,
        FiringResult::Cancelled => &mut counts.cancelled,
        FiringResult::Unknown => &mut counts.unknown,
    }
}
