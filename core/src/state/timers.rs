//! The timers of all schedules, and the bytes that they take.

use std::sync::Arc;

use imbl::OrdMap;

use super::MachineState;
use crate::id::ScheduleUid;
use crate::time::Timestamp;
use crate::timer::TimerSet;

/// How many timers wait, and their size.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TimerUsage {
    /// The number of timers.
    pub count: u64,
    /// The bytes of all of them.
    pub bytes: u64,
    by_namespace: OrdMap<Arc<str>, u64>,
}

impl TimerUsage {
    /// Returns the bytes of the timers of a namespace.
    #[must_use]
    pub fn bytes_of(&self, namespace: &str) -> u64 {
        self.by_namespace.get(namespace).copied().unwrap_or(0)
    }

    /// Returns the bytes of the namespace that has the most.
    #[must_use]
    pub fn largest_namespace(&self) -> u64 {
        self.by_namespace.values().copied().max().unwrap_or(0)
    }

    /// Replaces the number and the bytes of one set.
    fn replace(&mut self, namespace: &str, before: (u64, u64), after: (u64, u64)) {
        self.count = self.count + after.0 - before.0;
        self.bytes = self.bytes + after.1 - before.1;
        match (self.bytes_of(namespace) + after.1 - before.1, self.by_namespace.get_mut(namespace)) {
            (0, _) => drop(self.by_namespace.remove(namespace)),
            (bytes, Some(known)) => *known = bytes,
            (bytes, None) => drop(self.by_namespace.insert(namespace.into(), bytes)),
        }
    }
}

impl MachineState {
    /// Returns the timers of a schedule. `None` if none waits.
    #[must_use]
    pub fn timers_of(&self, uid: ScheduleUid) -> Option<&TimerSet> {
        self.timers.get(&uid).map(|set| &**set)
    }

    /// Returns how many timers wait, and their size.
    #[must_use]
    pub const fn timer_usage(&self) -> &TimerUsage {
        &self.timer_usage
    }

    /// Changes the timers of an existing schedule, and updates the indexes.
    pub(crate) fn change_timers<T>(
        &mut self,
        uid: ScheduleUid,
        change: impl FnOnce(&mut TimerSet) -> T,
    ) -> T {
        let name = &self.schedules.get(&uid).expect("timers belong to a schedule").name;
        let set = Arc::make_mut(self.timers.entry(uid).or_default());
        let size = |set: &TimerSet| (set.len() as u64, set.bytes());
        let before = size(set);
        let result = change(set);
        let after = size(set);
        self.timer_usage.replace(name.namespace(), before, after);
        if set.is_empty() {
            self.timers.remove(&uid);
            self.deferred.timers.remove(&uid);
        }
        self.count_in_quota(uid, |usage| usage.timers = usage.timers + after.0 - before.0);
        self.index_timers(uid);
        result
    }

    /// Updates when the next timer of a schedule fires. Call it when the schedule is paused, resumed, full or no longer full.
    pub(super) fn index_timers(&mut self, uid: ScheduleUid) {
        self.due.set_next_timer(uid, self.next_timer_of(uid));
    }

    /// Returns when the next timer of a schedule fires. `None` while its timers must wait.
    pub(crate) fn next_timer_of(&self, uid: ScheduleUid) -> Option<Timestamp> {
        let (first, schedule) = (self.timers.get(&uid)?.first()?, self.schedules.get(&uid)?);
        let at = self.timers_deferred_until(uid).map_or(first.at, |until| until.max(first.at));
        let can_fire = !schedule.is_paused() && schedule.unfinished < self.capacities.unfinished;
        (can_fire && at != Timestamp::NEVER).then_some(at)
    }
}
