//! Scheduled times and timers that are due, and that a hold keeps out of the ticks.

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use super::MachineState;
use crate::model::schedule::Schedule;
use crate::primitives::id::ScheduleUid;
use crate::primitives::time::Timestamp;

/// The schedules whose due work a tick has deferred because of a hold. They are found lazily, so starting a hold does
/// not have to visit any schedule.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Deferred {
    /// The first undecided time. Meanwhile, `next_at` of the schedule is the end of the hold.
    pub(crate) times: OrdMap<ScheduleUid, Timestamp>,
    /// The time before which no timer fires. It stays after the hold, because timers are overdue only from then on.
    pub(crate) timers: OrdMap<ScheduleUid, Timestamp>,
}

impl MachineState {
    /// Returns the first scheduled time that is not decided yet. It is before `next_at` if a freeze defers it.
    pub fn first_undecided(&self, schedule: &Schedule) -> Option<Timestamp> {
        let next_at = schedule.next_at?;
        Some(self.deferred.times.get(&schedule.uid).map_or(next_at, |first| next_at.min(*first)))
    }

    /// Returns the end of the last hold that has kept timers of a schedule from firing.
    pub fn timers_deferred_until(&self, uid: ScheduleUid) -> Option<Timestamp> {
        self.deferred.timers.get(&uid).copied()
    }

    pub(crate) fn defer_timers(&mut self, uid: ScheduleUid, until: Timestamp) {
        self.deferred.timers.insert(uid, until);
        self.index_timers(uid);
    }
}
