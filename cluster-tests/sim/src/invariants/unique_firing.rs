//! Every firing is decided once. Its id is derived from its schedule and time, so a second proposal has no effect.

use std::collections::BTreeSet;

use campanile_core::model::event::Event;
use campanile_core::model::firing::FiringId;

use super::{Findings, Invariant};
use crate::history::CommittedEntry;

/// All firings so far.
#[derive(Debug, Default)]
pub(super) struct UniqueFiring {
    fired: BTreeSet<FiringId>,
}

impl Invariant for UniqueFiring {
    fn name(&self) -> &'static str {
        "one firing per identity"
    }

    fn step(&mut self, step: &CommittedEntry<'_>, found: &mut Findings) {
        for row in step.rows {
            if let Event::Fired { firing, kind, .. } = row.event
                && !self.fired.insert(firing)
            {
                found.add(self.name(), || format!("entry {} fired {firing:?} again ({kind:?})", step.index));
            }
        }
    }
}
