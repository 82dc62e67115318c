//! The state is consistent: names, counters, watermarks, leases and all derived indexes (see `invariant` in the
//! core crate).
//!
//! The check reads the whole state, so it runs only for every 256th entry and at the end.

use campanile_core::machine::invariant;

use super::{Findings, Invariant, SAMPLE};
use crate::history::{CommittedEntry, FinalState};

/// Whether a violation was reported. Only the first one is.
#[derive(Debug, Default)]
pub(super) struct StateMachine {
    is_reported: bool,
}

impl StateMachine {
    fn check_machine(
        &mut self,
        index: u64,
        machine: &campanile_core::machine::Machine,
        found: &mut Findings,
    ) {
        if self.is_reported {
            return;
        }
        if let Err(why) = invariant::check(machine) {
            self.is_reported = true;
            found.add(self.name(), || format!("at entry {index}: {why}"));
        }
    }
}

impl Invariant for StateMachine {
    fn name(&self) -> &'static str {
        "state machine is consistent"
    }

    fn step(&mut self, step: &CommittedEntry<'_>, found: &mut Findings) {
        if step.index.is_multiple_of(SAMPLE) {
            self.check_machine(step.index, step.after, found);
        }
    }

    fn end(&mut self, end: &FinalState<'_>, found: &mut Findings) {
        self.check_machine(end.machine.applied().0, end.machine, found);
    }
}
