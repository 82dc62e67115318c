//! Checks the promise to incremental jobs: if each run processes the span from its last success to its scheduled time, no
//! time is left out. That also holds for a job that is deleted and comes back under its name.

use std::collections::{BTreeMap, BTreeSet};

use campanile_core::model::definition::ScheduleName;
use campanile_core::model::event::{AfterAttempt, Event};
use campanile_core::model::firing::{FiringId, FiringKind, FiringResult};
use campanile_core::primitives::id::{Revision, ScheduleUid};
use campanile_core::primitives::time::Timestamp;
use campanile_testkit::exclusion::Exclusion;

use super::audit::Entry;

#[derive(Debug, Default, Clone)]
pub struct Spans {
    /// Up to when the successful runs of each schedule have processed everything.
    processed: BTreeMap<ScheduleUid, Timestamp>,
    /// The same without the successes before format version 12, of which not all have counted.
    counted: BTreeMap<ScheduleUid, Timestamp>,
    /// What the last attempt of each firing was told.
    told: BTreeMap<FiringId, Option<Timestamp>>,
    /// The firings that have ended before format version 12, in which a trigger with a payload counts as a run.
    ended_earlier: BTreeSet<FiringId>,
    /// The schedule that a user has last deleted under each name, and the log entry of that.
    deleted: BTreeMap<ScheduleName, (ScheduleUid, u64)>,
    /// Whether a full table may have forgotten a deleted schedule.
    was_full: bool,
    timers: BTreeSet<FiringId>,
    notifications: BTreeSet<FiringId>,
}

impl Spans {
    pub fn check(&mut self, entry: &Entry<'_>, exclusion: &Exclusion) {
        for row in entry.rows {
            match &row.event {
                Event::Fired { firing, kind: FiringKind::Timer(_), .. } => _ = self.timers.insert(*firing),
                Event::Fired { firing, kind: FiringKind::Notification(_), .. } => {
                    _ = self.notifications.insert(*firing)
                }
                Event::AttemptStarted { firing, lease } => self.started(entry, *firing, lease.last_success.0),
                Event::AttemptEnded { firing, outcome: AfterAttempt::End { state, .. }, .. } => {
                    self.ended_earlier.extend((!entry.has_format_12()).then_some(*firing));
                    self.ended(*firing, *state, exclusion);
                }
                Event::ReportedLate { firing, correction, .. } => {
                    correction.0.iter().for_each(|correction| self.ended(*firing, correction.to, exclusion));
                }
                Event::Deleted { uid, by } if entry.has_format_12() && &**by != "campanile" => {
                    let name = entry.before.schedule(*uid).map(|schedule| schedule.name.clone());
                    self.deleted.extend(name.map(|name| (name, (*uid, entry.after.applied().0))));
                    self.was_full |= self.deleted.len() > entry.after.capacities().deleted_schedules;
                }
                Event::Defined { uid, name, revision, .. } => self.defined(*uid, name, *revision),
                Event::LedgerTruncated { before } => self.deleted.retain(|_, (_, index)| *index >= before.0),
                Event::LastSuccessSet { uid, to, .. } => self.set(*uid, *to),
                _ => {}
            }
        }
    }

    /// A user, or a restore of the definitions, says up to when everything is processed.
    pub fn set(&mut self, uid: ScheduleUid, to: Option<Timestamp>) {
        for spans in [&mut self.processed, &mut self.counted] {
            spans.remove(&uid);
            spans.extend(to.map(|to| (uid, to)));
        }
    }

    /// Lets a new schedule continue the spans of the deleted one with its name.
    fn defined(&mut self, uid: ScheduleUid, name: &ScheduleName, revision: Revision) {
        let Some((earlier, _)) = self.deleted.remove(name).filter(|_| revision == Revision(1)) else {
            return;
        };
        self.processed.extend(self.processed.get(&earlier).map(|at| (uid, *at)));
        if !self.was_full {
            self.counted.extend(self.counted.get(&earlier).map(|at| (uid, *at)));
        }
    }

    fn started(&mut self, entry: &Entry<'_>, id: FiringId, from: Option<Timestamp>) {
        let earlier = self.told.insert(id, from);
        let Some(firing) = entry.after.firing(id) else { return };
        if earlier.is_some() && (firing.checkpoint.0.is_some() || !entry.has_format_12()) {
            return assert_eq!(earlier, Some(from), "the attempts of {id:?} got different values");
        }
        assert!(from <= self.processed.get(&id.uid).copied(), "{id:?} begins at {from:?}, and leaves a gap");
        if entry.has_format_12() && firing.worker.is_none() {
            let done = self.counted.get(&id.uid).map(|at| id.scheduled_at.min(*at));
            assert!(from >= done, "{id:?} begins at {from:?}, and repeats a span");
            assert!(from <= Some(id.scheduled_at), "the span of {id:?} ends before it begins");
        }
    }

    fn ended(&mut self, id: FiringId, state: FiringResult, exclusion: &Exclusion) {
        let is_earlier = self.ended_earlier.contains(&id);
        let is_item = if is_earlier { self.timers.contains(&id) } else { exclusion.is_item(id) };
        if state != FiringResult::Succeeded || is_item || self.notifications.contains(&id) {
            return;
        }
        for spans in
            [Some(&mut self.processed), (!is_earlier).then_some(&mut self.counted)].into_iter().flatten()
        {
            let until = spans.entry(id.uid).or_insert(id.scheduled_at);
            *until = id.scheduled_at.max(*until);
        }
    }
}
