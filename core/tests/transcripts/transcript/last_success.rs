//! Checks the promise to incremental jobs: if each run processes the span from its last success to its scheduled time, no
//! time is left out.

use std::collections::BTreeMap;

use campanile_core::model::event::{AfterAttempt, Event, EventRow};
use campanile_core::model::firing::{FiringId, FiringKind, FiringResult};
use campanile_core::primitives::id::ScheduleUid;
use campanile_core::primitives::time::Timestamp;

#[derive(Debug, Default, Clone)]
pub struct Spans {
    /// Up to when the successful runs of each schedule have processed everything.
    processed: BTreeMap<ScheduleUid, Timestamp>,
    /// The highest value that a run of each schedule has got.
    highest: BTreeMap<ScheduleUid, Option<Timestamp>>,
    /// The firings that were created since the last restore.
    fired: Vec<FiringId>,
    /// What each firing was told.
    told: BTreeMap<FiringId, Option<Timestamp>>,
    for_one_worker: Vec<FiringId>,
    /// These do not do the work of the schedule.
    others: Vec<FiringId>,
}

impl Spans {
    pub fn check(&mut self, rows: &[EventRow]) {
        for row in rows {
            match &row.event {
                // A restore goes back to its backup, so later runs process some time again.
                Event::Restored { .. } => (self.highest, self.told, self.fired) = Default::default(),
                Event::Fired { firing, kind: FiringKind::Timer(_) | FiringKind::Notification(_), .. } => {
                    self.others.push(*firing)
                }
                Event::Fired { firing, .. } => self.fired.push(*firing),
                Event::WorkerAssigned { firing, .. } => self.for_one_worker.push(*firing),
                Event::AttemptStarted { firing, lease } => self.started(*firing, lease.last_success.0),
                Event::AttemptEnded { firing, outcome: AfterAttempt::End { state, .. }, .. } => {
                    self.ended(*firing, *state)
                }
                Event::ReportedLate { firing, correction, .. } => {
                    correction.0.iter().for_each(|correction| self.ended(*firing, correction.to));
                }
                _ => {}
            }
        }
    }

    fn started(&mut self, id: FiringId, from: Option<Timestamp>) {
        if let Some(earlier) = self.told.insert(id, from) {
            return assert_eq!(earlier, from, "the attempts of {id:?} got different values");
        }
        assert!(from <= self.processed.get(&id.uid).copied(), "{id:?} begins at {from:?}, and leaves a gap");
        let highest = self.highest.entry(id.uid).or_default();
        let is_new = self.fired.contains(&id) && !self.for_one_worker.contains(&id);
        assert!(!is_new || from >= *highest, "the value of {id:?} has gone back");
        *highest = from.max(*highest);
    }

    fn ended(&mut self, id: FiringId, state: FiringResult) {
        if state == FiringResult::Succeeded && !self.others.contains(&id) {
            let processed = self.processed.entry(id.uid).or_insert(id.scheduled_at);
            *processed = id.scheduled_at.max(*processed);
        }
    }
}
