//! The list of dead letters.
//!
//! The list keeps [`MAX_DEAD_LETTERS`], in [shares](crate::collections::fair_share) for namespaces, and within each for its
//! schedules. An entry is removed when the firing is run again or discarded.

use std::ops::RangeInclusive;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};

use super::MachineState;
use crate::collections::fair_share::{Shares, TableQuota};
use crate::model::definition::NoticeKind;
use crate::model::firing::FiringId;
use crate::model::firing::dead_letter::DeadLetterRecord;
use crate::primitives::format::Since;
use crate::primitives::id::{RerunNumber, ScheduleUid};
use crate::primitives::time::Timestamp;

/// The maximum number of dead letters.
pub const MAX_DEAD_LETTERS: usize = 10_000;

/// All dead letters.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DeadLetters {
    by_firing: OrdMap<FiringId, Arc<DeadLetterRecord>>,
    by_end: OrdSet<(Timestamp, FiringId)>,
    pub(crate) shares: Shares<(Timestamp, FiringId)>,
    /// The shares of the schedules of each namespace that has dead letters.
    by_schedule: OrdMap<Arc<str>, Shares<(Timestamp, FiringId)>>,
    /// The number that the full list has dropped, since format version 6.
    pub(crate) dropped: u64,
}

impl DeadLetters {
    pub fn get(&self, firing: FiringId) -> Option<&Arc<DeadLetterRecord>> {
        self.by_firing.get(&firing)
    }

    pub fn len(&self) -> usize {
        self.by_firing.len()
    }

    pub fn is_empty(&self) -> bool {
        self.by_firing.is_empty()
    }

    /// Returns the dead letters that ended before the given end time and id, the newest first.
    pub fn newest(
        &self,
        before: Option<(Timestamp, FiringId)>,
    ) -> impl Iterator<Item = &Arc<DeadLetterRecord>> {
        use std::ops::Bound::{Excluded, Unbounded};
        let to = before.map_or(Unbounded, Excluded);
        self.by_end.range((Unbounded, to)).rev().filter_map(|(_, firing)| self.by_firing.get(firing))
    }

    /// Returns all dead letters in the order of their firing ids.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<DeadLetterRecord>> {
        self.by_firing.values()
    }

    /// Returns the dead letters of a schedule, by scheduled time.
    pub fn of(&self, uid: ScheduleUid) -> impl DoubleEndedIterator<Item = &Arc<DeadLetterRecord>> {
        self.by_firing.range(id_range(uid)).map(|(_, letter)| letter)
    }

    /// Returns those dead letters of a schedule that [need a repair](DeadLetterRecord::needs_repair), by scheduled time.
    pub fn unrepaired(&self, uid: ScheduleUid) -> impl DoubleEndedIterator<Item = &Arc<DeadLetterRecord>> {
        self.of(uid).filter(|letter| letter.needs_repair.0)
    }

    /// Keeps the dead letters of a schedule, but lets it be healthy without their repair.
    pub(crate) fn dismiss(&mut self, uid: ScheduleUid) {
        for letter in self.unrepaired(uid).cloned().collect::<Vec<_>>() {
            let dismissed = DeadLetterRecord { needs_repair: Since(false), ..Arc::unwrap_or_clone(letter) };
            self.by_firing.insert(dismissed.firing, Arc::new(dismissed));
        }
    }

    /// Adds or replaces a dead letter.
    pub(crate) fn insert(&mut self, letter: Arc<DeadLetterRecord>) {
        self.remove(letter.firing);
        let (key, name) = ((letter.ended_at, letter.firing), &letter.schedule);
        self.by_end.insert(key);
        self.shares.insert(name.namespace(), key);
        self.by_schedule.entry(name.namespace().into()).or_default().insert(name.name(), key);
        self.by_firing.insert(letter.firing, letter);
    }

    /// Drops a dead letter if the list is too long: the oldest of the namespace that has the most, or of its schedule that has.
    pub(crate) fn evict(&mut self, quota: TableQuota, by_schedule: bool) {
        if self.by_firing.len() <= quota.size {
            return;
        }
        let of_schedule = self.shares.largest().filter(|_| by_schedule).and_then(|(namespace, _)| {
            let schedules = &self.by_schedule[&namespace];
            // If each schedule has one, their names would decide.
            schedules.next_to_evict().filter(|_| schedules.largest().is_some_and(|(_, held)| held > 1))
        });
        let oldest = if quota.has_shares { self.shares.next_to_evict() } else { self.by_end.get_min() };
        if let Some((_, firing)) = of_schedule.or(oldest).copied() {
            self.remove(firing);
        }
        self.dropped += u64::from(quota.has_shares);
    }

    pub(crate) fn remove(&mut self, firing: FiringId) -> bool {
        let removed = self.by_firing.remove(&firing);
        if let Some(letter) = &removed {
            let (key, namespace) = ((letter.ended_at, firing), letter.schedule.namespace());
            self.by_end.remove(&key);
            self.shares.remove(namespace, &key);
            self.by_schedule[namespace].remove(letter.schedule.name(), &key);
            if self.shares.held_by(namespace) == 0 {
                self.by_schedule.remove(namespace);
            }
        }
        removed.is_some()
    }

    /// Returns true if a schedule has a dead letter.
    pub(crate) fn has_schedule(&self, uid: ScheduleUid) -> bool {
        self.of(uid).next().is_some()
    }

    /// Removes the earlier runs of a scheduled time or a timer, because it is run again. With a worker, removes only
    /// those of this worker. Returns them in the order of their runs.
    pub(crate) fn remove_runs(
        &mut self,
        id: FiringId,
        worker: Option<&Arc<str>>,
    ) -> Vec<Arc<DeadLetterRecord>> {
        let (first, last) = id.run.all_runs().into_inner();
        let runs = FiringId { run: RerunNumber(first), ..id }..=FiringId { run: RerunNumber(last), ..id };
        self.remove_within(runs, |letter| worker.is_none() || letter.worker.as_deref() == worker)
    }

    /// Removes all dead letters of a deleted schedule.
    pub(crate) fn remove_schedule(&mut self, uid: ScheduleUid) {
        self.remove_within(id_range(uid), |_| true);
    }

    fn remove_within(
        &mut self,
        ids: RangeInclusive<FiringId>,
        is_wanted: impl Fn(&DeadLetterRecord) -> bool,
    ) -> Vec<Arc<DeadLetterRecord>> {
        let letters = self.by_firing.range(ids).map(|(_, letter)| letter);
        let removed: Vec<_> = letters.filter(|letter| is_wanted(letter)).cloned().collect();
        for letter in &removed {
            self.remove(letter.firing);
        }
        removed
    }
}

impl MachineState {
    /// Returns the failures of a schedule that no other run makes up for: its dead letters that need a repair, and then those
    /// whose re-runs have not ended.
    pub fn unrepaired(&self, uid: ScheduleUid) -> impl Iterator<Item = &Arc<DeadLetterRecord>> {
        // A dismissal ends the alert, but not the re-runs. They have old scheduled times, so they come first.
        let max_read = if self.has_failure_alert(uid) { MAX_DEAD_LETTERS } else { 0 };
        let repeated =
            self.live_firings_of(uid).take(max_read).filter_map(|rerun| rerun.dead_letter.0.as_ref());
        self.dead_letters.unrepaired(uid).chain(repeated.filter(|letter| letter.needs_repair.0))
    }

    /// Returns true if the open problem of a schedule includes a failure.
    pub(crate) fn has_failure_alert(&self, uid: ScheduleUid) -> bool {
        self.problems.of(uid).is_some_and(|problem| problem.events.contains(&NoticeKind::Failed))
    }
}

fn id_range(uid: ScheduleUid) -> RangeInclusive<FiringId> {
    let first = FiringId { uid, scheduled_at: Timestamp::from_millis(i64::MIN), run: RerunNumber(0) };
    first..=FiringId { uid, scheduled_at: Timestamp::NEVER, run: RerunNumber(u32::MAX) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::definition::ScheduleName;
    use crate::model::firing::{FiringKind, FiringResult};
    use crate::primitives::id::AttemptNumber;

    const QUOTA: TableQuota = TableQuota { size: MAX_DEAD_LETTERS, has_shares: true };

    fn letter(uid: u64, scheduled_at: i64, ended_at: i64) -> Arc<DeadLetterRecord> {
        Arc::new(DeadLetterRecord {
            follows_item: Default::default(),
            needs_repair: Default::default(),
            firing: FiringId {
                uid: ScheduleUid(uid),
                scheduled_at: Timestamp::from_millis(scheduled_at),
                run: RerunNumber(0),
            },
            schedule: ScheduleName::parse("a").expect("a name"),
            queue: None,
            kind: FiringKind::Scheduled,
            state: FiringResult::Failed,
            ended_at: Timestamp::from_millis(ended_at),
            attempts: AttemptNumber(1),
            status: None,
            error: "".into(),
            worker: None,
            timer: Since(None),
            chain_at: Since(None),
            payload: Since(None),
        })
    }

    fn ends(letters: &DeadLetters, before: Option<(Timestamp, FiringId)>, max: usize) -> Vec<i64> {
        letters.newest(before).take(max).map(|letter| letter.ended_at.as_millis()).collect()
    }

    #[test]
    fn the_oldest_dead_letter_is_removed_at_the_limit_and_pages_are_newest_first() {
        let mut letters = DeadLetters::default();
        // The firings that ended last have the earliest scheduled times.
        let all = MAX_DEAD_LETTERS as i64 + 5;
        for n in 0..all {
            letters.insert(letter(7, all - n, n));
            letters.evict(QUOTA, true);
        }
        assert_eq!(letters.len(), MAX_DEAD_LETTERS);
        let oldest = letters.iter().map(|letter| letter.ended_at.as_millis()).min();
        assert_eq!(oldest, Some(5));
        assert_eq!(ends(&letters, None, 2), [all - 1, all - 2]);
        let last = letters.newest(None).nth(1).expect("there are more").firing;
        assert_eq!(ends(&letters, Some((Timestamp::from_millis(all - 2), last)), 2), [all - 3, all - 4]);
    }

    #[test]
    fn dead_letters_are_unique_and_removed_by_scheduled_time_or_schedule() {
        let mut letters = DeadLetters::default();
        for (uid, scheduled_at) in [(1, 10), (1, 20), (2, 10), (u64::MAX, 10)] {
            letters.insert(letter(uid, scheduled_at, 50));
        }
        letters.insert(letter(1, 20, 60));
        assert_eq!((letters.len(), ends(&letters, None, 9)), (4, vec![60, 50, 50, 50]));
        letters.remove_runs(letter(1, 20, 0).firing, None);
        letters.remove_schedule(ScheduleUid(u64::MAX));
        assert_eq!((letters.len(), ends(&letters, None, 9)), (2, vec![50, 50]));
        letters.remove_schedule(ScheduleUid(1));
        letters.remove_schedule(ScheduleUid(2));
        assert_eq!(letters, DeadLetters::default());
    }
}
