//! A paused, errored or finished schedule does not fire. If a pause ends by itself, no earlier time fires.
//!
//! The exceptions are a resume with catch-up, and `automatic_backfill`.

use campanile_core::machine::command::Operation;
use campanile_core::model::definition::CatchUp;
use campanile_core::model::event::Event;
use campanile_core::model::schedule::ScheduleState;
use campanile_core::primitives::id::ScheduleUid;
use campanile_core::primitives::time::Timestamp;

use super::{Findings, Invariant, scheduled_firing};
use crate::history::CommittedEntry;

/// Has no state: the state machine has the pauses, and the rows of an entry have their changes.
#[derive(Debug)]
pub(super) struct PausedSchedules;

impl Invariant for PausedSchedules {
    fn name(&self) -> &'static str {
        "paused schedules do not fire"
    }

    fn step(&mut self, step: &CommittedEntry<'_>, found: &mut Findings) {
        for (position, row) in step.rows.iter().enumerate() {
            let Some((firing, ..)) = scheduled_firing(row) else { continue };
            let uid = firing.uid;
            if !is_active(step, uid, position) {
                found.add(self.name(), || {
                    format!("entry {} fired {firing:?}, which is not active", step.index)
                });
            } else if let Some(until) = pause_end(step, uid)
                && firing.scheduled_at < until
            {
                found.add(self.name(), || {
                    format!("entry {} fired {firing:?}, in a pause that ended at {until:?}", step.index)
                });
            }
        }
    }
}

/// Returns whether the schedule was active at this row.
fn is_active(step: &CommittedEntry<'_>, uid: ScheduleUid, position: usize) -> bool {
    let mut active = step.before.schedule(uid).is_some_and(|schedule| schedule.is_active());
    for row in &step.rows[..position] {
        match row.event {
            Event::Resumed { uid: of, .. } if of == uid => active = true,
            Event::Paused { uid: of, .. } | Event::Errored { uid: of, .. } | Event::Finished { uid: of }
                if of == uid =>
            {
                active = false;
            }
            _ => {}
        }
    }
    active
}

/// Returns the end of the pause that this tick ended, unless the schedule catches up on everything.
fn pause_end(step: &CommittedEntry<'_>, uid: ScheduleUid) -> Option<Timestamp> {
    let Operation::Tick(_) = step.command.body else { return None };
    let schedule = step.before.schedule(uid)?;
    match schedule.state {
        ScheduleState::Paused { until, .. } if schedule.definition.catch_up() != CatchUp::UNLIMITED => until,
        _ => None,
    }
}
