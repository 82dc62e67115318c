//! A run that starts late obeys its schedule as it is now. [`campanile_testkit::late_start`] has the rules.

use campanile_testkit::late_start::{LateStart, Violation};

use super::{Findings, Invariant};
use crate::history::CommittedEntry;

#[derive(Debug, Default)]
pub(super) struct LateStarts(LateStart);

impl Invariant for LateStarts {
    fn name(&self) -> &'static str {
        "a run uses the present definition"
    }

    fn step(&mut self, step: &CommittedEntry<'_>, found: &mut Findings) {
        let (name, what) = match self.0.check(step.as_step()) {
            Ok(()) => return,
            Err(Violation::Definition(what)) => (self.name(), what),
            Err(Violation::Pause(what)) => ("a pause stops waiting work", what),
            Err(Violation::Loss(what)) => ("no item or one-off run is skipped", what),
            Err(Violation::Exclusion(what)) => ("no run begins inside an exclusion", what),
            Err(Violation::Window(what)) => ("no run begins after its window", what),
        };
        found.add(name, || format!("entry {}: {what}", step.index));
    }
}
