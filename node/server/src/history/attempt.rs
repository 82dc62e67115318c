//! The records of one attempt in the ledger: its lease and its result.

use campanile_core::attempt::{AttemptReport, Lease};
use campanile_core::event::{AfterAttempt, Event};
use campanile_core::firing::FiringId;
use campanile_core::format::Since;
use campanile_core::id::AttemptNumber;

use super::HistoryStore;
use campanile_api::problem::Problem;

/// The records of an attempt. Empty if it never existed or if retention has dropped them.
#[derive(Debug, Clone, Default)]
pub struct AttemptHistory {
    /// The lease as it was granted.
    pub started: Option<Lease>,
    /// The report, and what the firing did next. There is no report if the lease expired or the firing was cancelled.
    pub settled: Option<(Option<AttemptReport>, AfterAttempt)>,
}

impl HistoryStore {
    /// Returns the records of an attempt.
    pub fn attempt(&self, id: FiringId, number: AttemptNumber) -> Result<AttemptHistory, Problem> {
        let (mut history, mut end) = (AttemptHistory::default(), None);
        for entry in self.firing_entries(id, id.run.0)? {
            let Some(row) = self.row_of(&entry)? else { continue };
            if let Event::AttemptEnded { outcome: outcome @ AfterAttempt::End { .. }, .. } = row.event {
                end = Some(outcome);
            }
            match row.event {
                Event::AttemptStarted { lease, .. } if lease.attempt == number => {
                    history.started = Some(lease)
                }
                // If a firing ends while it waits, that row repeats the number of an attempt that has already ended.
                // It has a report only if that came late.
                Event::AttemptEnded { attempt, report, outcome, .. }
                    if attempt == number && (history.settled.is_none() || report.is_some()) =>
                {
                    history.settled = Some((report, outcome));
                }
                Event::ReportedLate { attempt, report, correction: Since(Some(correction)), .. }
                    if attempt == number =>
                {
                    if let Some(AfterAttempt::End { lateness, .. }) = end {
                        history.settled =
                            Some((Some(report), AfterAttempt::End { state: correction.to, lateness }));
                    }
                }
                _ => {}
            }
        }
        Ok(history)
    }
}
