//! Nothing fires, is skipped, begins or is sent before its scheduled time: exactly by the log's time, and by true time
//! within the allowed clock offset.

use campanile_core::model::event::{Event, EventRow, SkipReason};
use campanile_core::model::firing::FiringId;
use campanile_core::primitives::time::Timestamp;

use super::{Bounds, Findings, Invariant, is_admitted, moment_of};
use crate::history::{CommittedEntry, FinalState};

#[derive(Debug)]
pub(super) struct NeverEarly {
    bounds: Bounds,
}

impl NeverEarly {
    pub(super) const fn new(bounds: Bounds) -> Self {
        Self { bounds }
    }
}

/// Returns the time that must have passed before this row. A user may skip future times.
fn earliest_time(row: &EventRow) -> Option<Timestamp> {
    match &row.event {
        Event::Fired { firing, .. } | Event::AttemptStarted { firing, .. } => Some(firing.scheduled_at),
        Event::Skipped { to, reason, .. } if *reason != SkipReason::Superseded => Some(*to),
        _ => None,
    }
}

impl Invariant for NeverEarly {
    fn name(&self) -> &'static str {
        "never early"
    }

    fn step(&mut self, step: &CommittedEntry<'_>, found: &mut Findings) {
        let ahead = step.now + self.bounds.clocks;
        if is_admitted(step) && step.command.at > ahead {
            found.add(self.name(), || {
                format!("entry {} is of {:?}, and it is {:?}", step.index, step.command.at, step.now)
            });
        }
        for row in step.rows {
            let Some(scheduled_at) = earliest_time(row) else { continue };
            if scheduled_at > row.at || scheduled_at > ahead {
                found.add(self.name(), || {
                    let (at, now) = (row.at, step.now);
                    format!("entry {} at {at:?}, which is {now:?} in truth: {:?}", step.index, row.event)
                });
            }
        }
    }

    fn end(&mut self, end: &FinalState<'_>, found: &mut Findings) {
        for send in &end.history.sends {
            let FiringId { scheduled_at, .. } = send.firing;
            let due = moment_of(scheduled_at, end.now, end.moment);
            if send.sent + self.bounds.clocks.as_millis() < due {
                found.add(self.name(), || format!("{:?} left at {} and is of {due}", send.firing, send.sent));
            }
        }
    }
}
