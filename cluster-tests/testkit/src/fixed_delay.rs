//! The promise of a fixed delay, checked from the ledger: scheduled runs never overlap, each is due exactly one delay after
//! the last end, and an active schedule has either a next run or an unfinished one.

use std::collections::{BTreeMap, BTreeSet};

use campanile_core::machine::Machine;
use campanile_core::model::event::{AfterAttempt, Event, EventRow};
use campanile_core::model::firing::{FiringId, FiringKind};
use campanile_core::primitives::id::ScheduleUid;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::recurrence::spec::Spec;

/// What the rows so far have shown.
#[derive(Debug, Default, Clone)]
pub struct FixedDelays {
    delays: BTreeMap<ScheduleUid, Delay>,
    /// The scheduled firings of all schedules, because an edit can give one a delay.
    unfinished: BTreeMap<ScheduleUid, BTreeSet<FiringId>>,
}

#[derive(Debug, Clone, Copy)]
struct Delay {
    length: Span,
    /// Its `start_at`, or the first time that its revision decides.
    earliest: Timestamp,
    last_end: Option<Timestamp>,
}

impl FixedDelays {
    /// Reads the rows of one log entry. `after` is the state after it.
    ///
    /// # Errors
    /// The first broken promise.
    pub fn check(&mut self, rows: &[EventRow], after: &Machine) -> Result<(), String> {
        rows.iter().try_for_each(|row| self.read(row))?;
        for schedule in self.delays.keys().filter_map(|uid| after.schedule(*uid)).filter(|it| it.is_active())
        {
            let (stored, due) = (after.first_undecided(schedule), self.due(schedule.uid));
            if stored != due {
                return Err(format!("the next time of {} is {stored:?}, and not {due:?}", schedule.name));
            }
        }
        Ok(())
    }

    fn read(&mut self, EventRow { at, event }: &EventRow) -> Result<(), String> {
        match event {
            Event::Defined { uid, definition, mark, .. } => {
                let last_end = self.delays.remove(uid).and_then(|old| old.last_end);
                if let [Spec::FixedDelay(length, _)] = *definition.specs {
                    let earliest = definition.window.start_at.unwrap_or(*mark).max(mark.next_millis());
                    self.delays.insert(*uid, Delay { length, earliest, last_end });
                }
            }
            Event::Deleted { uid, .. } => drop(self.delays.remove(uid)),
            Event::Fired { firing, kind: FiringKind::Scheduled | FiringKind::CatchUp, .. } => {
                self.check_time(firing.uid, firing.scheduled_at)?;
                self.unfinished.entry(firing.uid).or_default().insert(*firing);
            }
            Event::Fired { firing, kind: FiringKind::Restart(_), .. } => {
                self.unfinished.entry(firing.uid).or_default().insert(*firing);
            }
            Event::Skipped { uid, from, .. } => {
                self.check_time(*uid, *from)?;
                self.delays.entry(*uid).and_modify(|delay| delay.last_end = Some(*at));
            }
            Event::AttemptEnded { firing, report, outcome: AfterAttempt::End { .. }, .. }
                if self.unfinished.get_mut(&firing.uid).is_some_and(|all| all.remove(firing)) =>
            {
                // If the delay is over when the report comes, the next run is due at once.
                let end = report.as_ref().and_then(|report| report.ended_at.0).unwrap_or(*at).min(*at);
                let start = |delay: &Delay| end.max((*at - delay.length).next_millis());
                self.delays.entry(firing.uid).and_modify(|delay| delay.last_end = Some(start(delay)));
            }
            _ => {}
        }
        Ok(())
    }

    fn check_time(&self, uid: ScheduleUid, at: Timestamp) -> Result<(), String> {
        match self.due(uid) {
            due if due == Some(at) || !self.delays.contains_key(&uid) => Ok(()),
            Some(due) => Err(format!("{uid} was decided for {at:?}, and was due at {due:?}")),
            None => Err(format!("two scheduled runs of {uid} overlap")),
        }
    }

    fn due(&self, uid: ScheduleUid) -> Option<Timestamp> {
        let Delay { length, earliest, last_end } = *self.delays.get(&uid)?;
        let is_idle = self.unfinished.get(&uid).is_none_or(BTreeSet::is_empty);
        is_idle.then(|| last_end.map_or(earliest, |end| earliest.max(end + length)))
    }
}
