//! The attempts whose workers can still continue or report, although their leases have ended.

use super::MachineState;
use crate::firing::FiringId;
use crate::id::AttemptNumber;
use crate::time::Timestamp;
use crate::unreported::LostFiring;

impl MachineState {
    /// Returns the deadline of an attempt that has lost its lease, if its worker can continue: the firing allows it, and
    /// no later attempt has started.
    pub fn continues_until(&self, firing: FiringId, attempt: AttemptNumber) -> Option<Timestamp> {
        let deadline = match self.firing(firing) {
            _ if self.format_level.0 < 5 => None,
            _ if self.may_have_survived(firing, attempt) => Some(Timestamp::NEVER),
            Some(live) => (live.has_lost(attempt) && live.may_outlive_lease()).then(|| live.deadline()),
            None => self.lost.get((firing, attempt))?.continues_until,
        };
        deadline.filter(|deadline| *deadline > self.clock)
    }

    /// Returns true if a worker can still report the result of this attempt, which ended without a report.
    pub fn awaits_report(&self, firing: FiringId, attempt: AttemptNumber) -> bool {
        self.unreported.get((firing, attempt)).is_some()
            || self.lost.get((firing, attempt)).is_some()
            || self.may_have_survived(firing, attempt)
    }

    pub(crate) fn add_unreported(&mut self, firing: FiringId, attempt: AttemptNumber) {
        let room = self.room(self.capacities.unreported);
        let holder = self.schedules.get(&firing.uid).map_or("", |schedule| schedule.name.namespace());
        self.unreported.insert((firing, attempt), holder, room);
    }

    pub(crate) fn add_lost(&mut self, lost: LostFiring) {
        let room = self.room(self.capacities.lost);
        let holder = self.schedules.get(&lost.id.uid).map_or("", |schedule| schedule.name.namespace());
        self.lost.insert(lost, holder, room);
    }

    /// Returns true if only the cluster before a restore can have started this attempt, and this one can take it over.
    pub(crate) fn may_have_survived(&self, id: FiringId, attempt: AttemptNumber) -> bool {
        let Some(gap) = self.gap.as_ref().filter(|gap| id.scheduled_at <= gap.until) else { return false };
        let Some(schedule) = self.schedule(id.uid) else { return false };
        let is_undecided = || match id.run.has_place() {
            true => self
                .timers_of(id.uid)
                .and_then(|set| set.first())
                .is_some_and(|first| first.at <= id.scheduled_at),
            false => id.scheduled_at > schedule.watermark,
        };
        match (gap.survivors.get(&id), self.firing(id)) {
            (Some(known), _) => !known.is_adopted && known.attempt == attempt,
            (None, _) if gap.survivors.len() >= self.capacities.unreported => false,
            (None, Some(live)) => {
                live.definition.target.queue().is_some() && live.lease().is_none() && live.attempt < attempt
            }
            (None, None) => {
                schedule.definition.target.queue().is_some() && gap.covers(id.scheduled_at) && is_undecided()
            }
        }
    }
}
