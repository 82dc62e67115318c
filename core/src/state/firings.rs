//! Adds, changes and removes unfinished firings, and counts the ended ones.
//!
//! Only this file changes the counters that follow from firings. The numbers of ended firings are for metrics. They are
//! replicated, so that they continue after a restart and with the next leader.

use std::sync::Arc;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use super::MachineState;
use super::due::DueIndex;
use crate::model::firing::{Firing, FiringId, FiringKind, FiringResult, Phase};
use crate::primitives::id::{AttemptNumber, ScheduleUid};

/// The maximum number of firings of a schedule that are searched for one in a certain queue.
const MAX_SEARCHED: usize = 100;

/// The name under which the firings of all other namespaces are added up.
const OTHER_NAMESPACES: &str = "other";

/// The results that are counted. A skipped run counts with the skipped times instead.
const RESULTS: [FiringResult; 5] = [
    FiringResult::Succeeded,
    FiringResult::Failed,
    FiringResult::TimedOut,
    FiringResult::Cancelled,
    FiringResult::Unknown,
];

impl MachineState {
    /// Inserts a firing that was just decided.
    pub(crate) fn add_firing(&mut self, firing: Firing) {
        // Counts the scheduled time once, also if it has a firing for each worker.
        if firing.id.run.0 == 0 && firing.kind.is_scheduled() {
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
        if firing.is_retried_timer() {
            self.index_timers(id.uid);
        }
        if by != 0 {
            self.update_unindexed(id.uid, |schedule| add(&mut schedule.held, by));
        }
    }

    /// Replaces the checkpoint of an unfinished firing, unless its attempt has already stored this sequence number or a
    /// higher one. That happens when a worker has repeated a request on another node, and the first copy arrives late.
    pub(crate) fn set_checkpoint(
        &mut self,
        id: FiringId,
        checkpoint: &str,
        sequence: Option<(AttemptNumber, u32)>,
    ) {
        let stored = self.firing(id).map(|firing| firing.checkpoint_sequence.0);
        if let (Some((attempt, number)), Some((last_attempt, last_number))) = (sequence, stored)
            && attempt == last_attempt
            && number <= last_number
        {
            return;
        }
        let Some(mut firing) = self.firings.remove(&id) else { return };
        self.count_payload(&firing, -1);
        let changed = Arc::make_mut(&mut firing);
        changed.checkpoint.0 = Some(checkpoint.into());
        if let Some(sequence) = sequence {
            changed.checkpoint_sequence.0 = sequence;
        }
        self.count_payload(&firing, 1);
        self.firings.insert(id, firing);
    }

    pub(crate) fn remove_firing(&mut self, id: FiringId) -> Option<Arc<Firing>> {
        let firing = self.firings.remove(&id)?;
        self.due.leave_firing(&firing, &self.schedules);
        self.count_firing(&firing, -1);
        self.forget_turns(&firing);
        Some(firing)
    }

    /// Forgets the turns that no longer matter after the end of a firing.
    fn forget_turns(&mut self, ended: &Firing) {
        let Some(queue) = ended.definition.target.limiting_queue() else { return };
        if !self.due.queued().turns().contains_key(queue) {
            return;
        }
        let uid = ended.id.uid;
        let is_in_queue = |other: &Arc<Firing>| other.definition.target.limiting_queue() == Some(queue);
        let has_more = self.live_firings_of(uid).take(MAX_SEARCHED).any(is_in_queue);
        let finished = if has_more { None } else { Some(uid) };
        self.due.forget_turns(queue, finished);
    }

    /// Changes how the due index orders some firings. Reads all unfinished firings.
    pub(crate) fn reindex_firings(
        &mut self,
        is_affected: impl Fn(&Firing) -> bool,
        change: impl FnOnce(&mut DueIndex),
    ) {
        let affected: Vec<_> = self.firings.values().filter(|firing| is_affected(firing)).collect();
        affected.iter().for_each(|firing| self.due.leave_firing(firing, &self.schedules));
        change(&mut self.due);
        affected.iter().for_each(|firing| self.due.enter_firing(firing, &self.schedules));
    }

    /// Counts a firing in its schedule, its backfill and its namespace.
    fn count_firing(&mut self, firing: &Firing, by: i32) {
        let (uid, max) = (firing.id.uid, self.capacities.unfinished);
        let crosses_limit = self.update_unindexed(uid, |schedule| {
            let was_full = schedule.unfinished >= max;
            add(&mut schedule.unfinished, by);
            add(&mut schedule.held, by * i32::from(firing.phase == Phase::Blocked));
            add(&mut schedule.live_notifications, by * i32::from(firing.is_notification()));
            was_full != (schedule.unfinished >= max)
        });
        if crosses_limit == Some(true) || firing.is_retried_timer() || self.due.retried_timers(uid) > 0 {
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
    /// Version 5 goes on counting a blocked firing that a ping has started, and decides overlaps with that number. Its
    /// logs must give the same decisions in every release, so the wrong number stays until the cluster writes version
    /// 6.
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

/// The number of ended firings by namespace and result. Notifications do not count.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndedFirings(OrdMap<Arc<str>, [u64; RESULTS.len()]>);

impl EndedFirings {
    /// Returns all numbers, also those that are 0. Up to 200 namespaces have their own numbers. All others
    /// are added up as `other`.
    pub fn iter(&self) -> impl Iterator<Item = (&str, FiringResult, u64)> {
        self.0.iter().flat_map(|(namespace, counts)| {
            RESULTS.into_iter().zip(counts).map(move |(result, count)| (&**namespace, result, *count))
        })
    }

    /// Adds a namespace when its first schedule is created. So its numbers start at 0, and a rate includes
    /// the first firing.
    pub(crate) fn add_namespace(&mut self, namespace: &str, max: usize) {
        // Above the limit, `other` exists already.
        if self.0.len() > max || self.0.contains_key(namespace) {
            return;
        }
        let name = if self.0.len() < max { namespace } else { OTHER_NAMESPACES };
        if !self.0.contains_key(name) {
            self.0.insert(name.into(), [0; RESULTS.len()]);
        }
    }

    /// Returns the number of namespaces with their own numbers.
    pub(super) fn own_namespaces(&self) -> usize {
        self.0.len() - usize::from(self.0.contains_key(OTHER_NAMESPACES))
    }

    fn count(&mut self, namespace: &str, result: FiringResult) {
        let name = if self.0.contains_key(namespace) { namespace } else { OTHER_NAMESPACES };
        if let Some((counts, index)) = self.0.get_mut(name).zip(RESULTS.iter().position(|it| *it == result)) {
            counts[index] += 1;
        }
    }
}

impl MachineState {
    /// Returns the number of ended firings by namespace and result.
    pub fn ended_firings(&self) -> &EndedFirings {
        &self.ended
    }

    /// Counts a firing of an existing schedule that has ended.
    pub(crate) fn count_end(&mut self, uid: ScheduleUid, result: FiringResult) {
        if let Some(schedule) = self.schedules.get(&uid) {
            self.ended.count(schedule.name.namespace(), result);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MOST: usize = 200;

    #[test]
    fn firings_are_counted_by_namespace_and_the_last_namespaces_together() {
        let mut ended = EndedFirings::default();
        for n in 0..MOST + 2 {
            ended.add_namespace(&format!("n{n:03}"), MOST);
        }
        for namespace in ["n000", "n000", "n200", "n201"] {
            ended.count(namespace, FiringResult::TimedOut);
        }
        let counted: Vec<_> = ended.iter().filter(|(.., count)| *count > 0).collect();
        assert_eq!(counted, [("n000", FiringResult::TimedOut, 2), ("other", FiringResult::TimedOut, 2)]);
        assert_eq!(ended.iter().count(), (MOST + 1) * RESULTS.len());
    }
}
