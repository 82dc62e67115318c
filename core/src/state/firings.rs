//! Adds, changes and removes unfinished firings. Only this file changes the counters that follow from them.

use std::sync::Arc;

use super::MachineState;
use crate::firing::{Firing, FiringId, FiringKind, Phase};
use crate::id::ScheduleUid;

impl MachineState {
    /// Inserts a firing that was just decided.
    pub(crate) fn add_firing(&mut self, firing: Firing) {
        // Counts the scheduled time once, also if it has a firing for each worker.
        if firing.id.run.0 == 0 && matches!(firing.kind, FiringKind::Scheduled | FiringKind::CatchUp) {
            self.update_unindexed(firing.id.uid, |schedule| schedule.fired += 1);
        }
        self.insert_firing(firing);
    }

    pub(crate) fn insert_firing(&mut self, firing: Firing) {
        self.due.enter_firing(&firing, &self.schedules);
        self.count_firing(&firing, 1);
        let before = self.firings.insert(firing.id, Arc::new(firing));
        assert!(before.is_none(), "a firing was decided twice");
    }

    /// Changes an unfinished firing, but not its kind.
    pub(crate) fn change_firing(&mut self, id: FiringId, change: impl FnOnce(&mut Firing)) {
        let Some(firing) = self.firings.get_mut(&id).map(Arc::make_mut) else { return };
        let was_blocked = firing.phase == Phase::Blocked;
        self.due.leave_firing(firing, &self.schedules);
        change(firing);
        self.due.enter_firing(firing, &self.schedules);
        let by = i32::from(firing.phase == Phase::Blocked) - i32::from(was_blocked);
        if by != 0 {
            self.update_unindexed(id.uid, |schedule| add(&mut schedule.held, by));
        }
    }

    /// Replaces the checkpoint of an unfinished firing.
    pub(crate) fn set_checkpoint(&mut self, id: FiringId, checkpoint: &str) {
        let Some(mut firing) = self.firings.remove(&id) else { return };
        self.count_payload(&firing, -1);
        Arc::make_mut(&mut firing).checkpoint.0 = Some(checkpoint.into());
        self.count_payload(&firing, 1);
        self.firings.insert(id, firing);
    }

    pub(crate) fn remove_firing(&mut self, id: FiringId) -> Option<Arc<Firing>> {
        let firing = self.firings.remove(&id)?;
        self.due.leave_firing(&firing, &self.schedules);
        self.count_firing(&firing, -1);
        Some(firing)
    }

    /// Counts a firing in its schedule, its backfill and its namespace.
    fn count_firing(&mut self, firing: &Firing, by: i32) {
        let (uid, most) = (firing.id.uid, self.capacities.unfinished);
        let crosses_limit = self.update_unindexed(uid, |schedule| {
            let was_full = schedule.unfinished >= most;
            add(&mut schedule.unfinished, by);
            add(&mut schedule.held, by * i32::from(firing.phase == Phase::Blocked));
            add(&mut schedule.live_notifications, by * i32::from(firing.is_notification()));
            was_full != (schedule.unfinished >= most)
        });
        if crosses_limit == Some(true) {
            self.index_timers(uid);
        }
        if let FiringKind::Backfill(id) = firing.kind {
            self.change_backfill(id, |backfill| add(&mut backfill.unfinished, by));
        }
        self.count_payload(firing, by);
        self.count_in_quota(uid, |usage| usage.firings = usage.firings.strict_add_signed(by.into()));
    }

    /// Sets the number of blocked firings of a schedule, whatever its firings are.
    ///
    /// Version 5 goes on counting a blocked firing that a ping has started, and decides overlaps with that number. Its logs
    /// must give the same decisions in every release, so the wrong number stays until the cluster writes version 6.
    pub(crate) fn miscount_blocked(&mut self, uid: ScheduleUid, held: u32) {
        self.update_unindexed(uid, |schedule| schedule.held = held);
    }

    /// Undoes [`MachineState::miscount_blocked`]. Reads all schedules.
    pub(crate) fn recount_blocked(&mut self) {
        for schedule in self.schedules.clone().values().filter(|schedule| schedule.held > 0) {
            let blocked = self.live_firings_of(schedule.uid).filter(|firing| firing.phase == Phase::Blocked);
            let held = blocked.map(|_| 1).sum();
            self.update_unindexed(schedule.uid, |schedule| schedule.held = held);
        }
    }
}

const fn add(counter: &mut u32, by: i32) {
    *counter = counter.strict_add_signed(by);
}
