//! The log's time never decreases, and the rows of an entry have its time. Entries are applied in the order of their
//! indexes.

use campanile_core::primitives::time::Timestamp;

use super::{Findings, Invariant, is_admitted};
use crate::history::CommittedEntry;

/// The last entry.
#[derive(Debug)]
pub(super) struct MonotonicLogTime {
    index: u64,
    at: Timestamp,
}

impl Default for MonotonicLogTime {
    fn default() -> Self {
        Self { index: 0, at: Timestamp::from_millis(i64::MIN) }
    }
}

impl Invariant for MonotonicLogTime {
    fn name(&self) -> &'static str {
        "log time never decreases"
    }

    fn step(&mut self, step: &CommittedEntry<'_>, found: &mut Findings) {
        let (index, at) = (step.index, step.command.at);
        if index <= self.index {
            found.add(self.name(), || format!("entry {index} follows entry {}", self.index));
        }
        self.index = index;
        if !is_admitted(step) {
            return;
        }
        if at < self.at {
            found.add(self.name(), || format!("entry {index} is of {at:?}, the one before of {:?}", self.at));
        }
        self.at = at;
        if step.after.clock() != at {
            let clock = step.after.clock();
            found.add(self.name(), || format!("entry {index} is of {at:?}, and the machine shows {clock:?}"));
        }
        if let Some(row) = step.rows.iter().find(|row| row.at != at) {
            found.add(self.name(), || format!("entry {index} is of {at:?} and has a row of {:?}", row.at));
        }
    }
}
