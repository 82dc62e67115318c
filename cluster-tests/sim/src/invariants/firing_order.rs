//! The scheduled times of a schedule fire in order, even after edits and failovers, and its watermark never
//! decreases.

use std::collections::BTreeMap;

use campanile_core::machine::Machine;
use campanile_core::model::event::Event;
use campanile_core::primitives::id::ScheduleUid;
use campanile_core::primitives::time::Timestamp;

use super::{Findings, Invariant, scheduled_firing};
use crate::history::CommittedEntry;

/// The last scheduled time of each schedule that fired.
#[derive(Debug, Default)]
pub(super) struct FiringOrder {
    last: BTreeMap<ScheduleUid, Timestamp>,
}

impl Invariant for FiringOrder {
    fn name(&self) -> &'static str {
        "scheduled times fire in order"
    }

    fn step(&mut self, step: &CommittedEntry<'_>, found: &mut Findings) {
        for row in step.rows {
            if let Some((firing, ..)) = scheduled_firing(row)
                && let Some(last) = self.last.insert(firing.uid, firing.scheduled_at)
                && last >= firing.scheduled_at
            {
                found.add(self.name(), || format!("entry {} fired {firing:?} after {last:?}", step.index));
            }
            let Some(uid) = row.event.uid() else { continue };
            if let (Some(before), Some(after)) = (mark(step.before, uid), mark(step.after, uid))
                && after < before
            {
                found.add(self.name(), || {
                    format!("entry {} moved the watermark of {uid} from {before:?} to {after:?}", step.index)
                });
            }
            if let Event::Deleted { uid, .. } = row.event {
                self.last.remove(&uid);
            }
        }
    }
}

fn mark(machine: &Machine, uid: ScheduleUid) -> Option<Timestamp> {
    Some(machine.schedule(uid)?.watermark)
}
