//! The planner fires and skips only scheduled times of the current definition, after the watermark.
//!
//! The times come from `series` in the core crate, with the calendars from before the entry. Plans with other calendars
//! are rejected as stale.

use std::collections::BTreeMap;

use campanile_core::model::event::{Event, EventRow};
use campanile_core::primitives::id::{LogIndex, Revision, ScheduleUid};
use campanile_core::primitives::time::Timestamp;
use campanile_core::recurrence::occurrences::{Occurrences, ParseCache};
use campanile_testkit::fixed_delay::FixedDelays;

use super::{Findings, Invariant, scheduled_firing};
use crate::history::CommittedEntry;

/// The times of the schedules that have decided something.
#[derive(Debug, Default)]
pub(super) struct NoUnscheduledFiring {
    texts: ParseCache,
    known: BTreeMap<ScheduleUid, (Revision, LogIndex, Occurrences)>,
    fixed_delays: FixedDelays,
}

/// Returns the schedule, the revision, and the first and last time that a row decides.
fn decided(row: &EventRow) -> Option<(ScheduleUid, Revision, Timestamp, Timestamp)> {
    if let Some((firing, revision, _)) = scheduled_firing(row) {
        return Some((firing.uid, revision, firing.scheduled_at, firing.scheduled_at));
    }
    match row.event {
        Event::Skipped { uid, revision, from, to, .. } => Some((uid, revision, from, to)),
        _ => None,
    }
}

impl Invariant for NoUnscheduledFiring {
    fn name(&self) -> &'static str {
        "no unscheduled firing"
    }

    fn step(&mut self, step: &CommittedEntry<'_>, found: &mut Findings) {
        if let Err(violation) = self.fixed_delays.check(step.rows, step.after) {
            found.add(self.name(), || format!("entry {}: {violation}", step.index));
        }
        for row in step.rows {
            if let Some((uid, revision, from, to)) = decided(row)
                && let Some(violation) = self.violation(step, uid, revision, [from, to])
            {
                found.add(self.name(), || format!("entry {}: {violation}", step.index));
            }
            if let Event::Deleted { uid, .. } = row.event {
                self.known.remove(&uid);
            }
        }
    }
}

impl NoUnscheduledFiring {
    fn violation(
        &mut self,
        step: &CommittedEntry<'_>,
        uid: ScheduleUid,
        revision: Revision,
        ends: [Timestamp; 2],
    ) -> Option<String> {
        // An edit decides nothing by its own revision; due times are decided by the previous revision first.
        let Some(schedule) = step.before.schedule(uid) else {
            return Some(format!("decided {ends:?} of {uid}, which does not exist"));
        };
        if schedule.revision != revision {
            let current = schedule.revision;
            return Some(format!(
                "decided {ends:?} of {uid} by revision {revision}, and {current} is in force"
            ));
        }
        let name = &schedule.name;
        if ends[0] <= schedule.watermark {
            return Some(format!(
                "decided {:?} of {name} again, its watermark is {:?}",
                ends[0], schedule.watermark
            ));
        }
        // `FixedDelays` knows these times.
        if schedule.definition.fixed_delay().is_some() {
            return None;
        }
        let series = self.series(step, uid, revision)?;
        let unscheduled = ends.into_iter().find(|at| !series.contains(*at))?;
        Some(format!(
            "decided {unscheduled:?} of {name}, which is not a scheduled time of revision {revision}"
        ))
    }

    /// Returns `None` if the schedule cannot be evaluated; its state is then `errored`.
    fn series(
        &mut self,
        step: &CommittedEntry<'_>,
        uid: ScheduleUid,
        revision: Revision,
    ) -> Option<&Occurrences> {
        let rules_at = step.before.rules_at();
        let is_known = self.known.get(&uid).is_some_and(|known| (known.0, known.1) == (revision, rules_at));
        if !is_known {
            let definition = &step.before.schedule(uid)?.definition;
            let series = Occurrences::from_definition(definition, &**step.before, &mut self.texts).ok()?;
            self.known.insert(uid, (revision, rules_at, series));
        }
        self.known.get(&uid).map(|known| &known.2)
    }
}
