//! The verifier of the core crate, which calculates all scheduled times independently, finds no violation in the
//! committed log.

use campanile_core::primitives::id::LogIndex;
use campanile_core::verify::{Report, RowPosition, Scope, Verifier};

use super::{Findings, Invariant, scheduled_firing};
use crate::history::FinalState;

/// Has no state: it reads all rows at the end.
#[derive(Debug)]
pub(super) struct VerifyAgrees;

impl Invariant for VerifyAgrees {
    fn name(&self) -> &'static str {
        "verify agrees"
    }

    fn end(&mut self, end: &FinalState<'_>, found: &mut Findings) {
        let report = verify(end);
        for offender in &report.violations {
            found.add(self.name(), || format!("{offender:?}"));
        }
        let fired = end.rows.iter().filter(|(_, row)| scheduled_firing(row).is_some()).count() as u64;
        let Report { counts, .. } = &report;
        if counts.fired != fired || counts.unverified > 0 {
            found.add(self.name(), || {
                format!(
                    "of {fired} instants that fired it counts {}, {} unverified",
                    counts.fired, counts.unverified
                )
            });
        }
    }
}

fn verify(end: &FinalState<'_>) -> Report {
    let mut verifier = Verifier::new(Scope { capacities: *end.machine.capacities(), ..Scope::default() });
    let mut position = RowPosition::default();
    for (index, row) in end.rows {
        let n = if position.index == LogIndex(*index) { position.n + 1 } else { 0 };
        position = RowPosition { index: LogIndex(*index), n };
        verifier.push(position, row);
    }
    verifier.finish()
}
