//! Notices, and when schedules with `expect_success_within` must have succeeded.

use super::MachineState;
use crate::id::ScheduleUid;
use crate::notice::Notices;
use crate::problem::Problems;
use crate::schedule::Schedule;
use crate::time::Timestamp;

impl MachineState {
    /// Returns the events that were not reported to people yet.
    pub fn notices(&self) -> &Notices {
        &self.notices
    }

    /// Returns true if a schedule has not succeeded within its `expect_success_within`.
    pub fn is_missing(&self, uid: ScheduleUid) -> bool {
        self.success_due.get(&uid) == Some(&Timestamp::NEVER)
    }

    /// Returns when a success was due, if it is missing. A pause that a person asked for ends that.
    pub fn missing_since(&self, schedule: &Schedule) -> Option<Timestamp> {
        let within = schedule.definition.policy.expect_success_within?;
        let from = schedule.last_success_at().map_or(schedule.updated_at, |at| at.max(schedule.updated_at));
        let is_excused = schedule.is_paused() && !schedule.is_paused_by_rule();
        (self.is_missing(schedule.uid) && !is_excused).then(|| (from + within).min(self.clock))
    }

    /// Returns the lost work and the reported problems.
    pub const fn problems(&self) -> &Problems {
        &self.problems
    }

    /// Sets when a schedule must have succeeded, and returns the previous time. [`Timestamp::NEVER`] means
    /// that it was reported as missing. `None` means that no success is expected.
    pub(crate) fn set_success_due(&mut self, uid: ScheduleUid, at: Option<Timestamp>) -> Option<Timestamp> {
        let before = match at {
            Some(at) => self.success_due.insert(uid, at),
            None => self.success_due.remove(&uid),
        };
        self.due.leave_success(before, uid);
        self.due.enter_success(at, uid);
        before
    }
}
