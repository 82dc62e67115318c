//! Checks that a schedule with `after` starts once for a period, and only after all its upstream schedules.

use std::collections::{BTreeMap, BTreeSet};

use super::attempts::PartialViolation;
use super::report::{RowPosition, ViolationKind};
use super::{ScheduleRef, Verifier};
use crate::model::definition::ScheduleName;
use crate::model::event::{AfterAttempt, Event, EventRow};
use crate::model::firing::{FiringId, FiringResult};
use crate::primitives::format::ReplayGate;
use crate::primitives::id::{LogIndex, ScheduleUid};
use crate::primitives::time::Timestamp;
use crate::recurrence::period::Period;

/// The maximum number of successes of one upstream schedule that are remembered until their follow-ups are decided.
const KEPT_SUCCESSES: usize = 10_000;

/// The periods of schedules with `after`, and the results of their upstream schedules.
#[derive(Debug, Default)]
pub(super) struct JoinTracker {
    /// The names that a schedule runs after, or has run after.
    upstream: BTreeSet<ScheduleName>,
    /// The recent successes of those, each with the name of its schedule at the time. True for a late one, which has replaced a
    /// failure.
    successes: BTreeMap<ScheduleUid, BTreeMap<FiringId, (ScheduleName, bool)>>,
    periods: BTreeMap<ScheduleUid, BTreeMap<Timestamp, TrackedPeriod>>,
    /// The schedules that have run on every worker. One success does not complete them.
    on_every_worker: BTreeSet<ScheduleName>,
    /// The log entry that last dropped a follow-up.
    dropped_in: LogIndex,
}

#[derive(Debug, Default)]
struct TrackedPeriod {
    succeeded: BTreeSet<ScheduleName>,
    /// The successes that rows have named as their cause.
    counted: BTreeSet<FiringId>,
    has_started: bool,
    /// Whether a success can be followed by further results that count.
    can_wait: bool,
}

impl JoinTracker {
    fn rename(&mut self, uid: ScheduleUid, from: &ScheduleName, to: &ScheduleName) {
        if !self.upstream.contains(from) {
            return;
        }
        self.upstream.insert(to.clone());
        if self.on_every_worker.contains(from) {
            self.on_every_worker.insert(to.clone());
        }
        self.successes.get_mut(&uid).into_iter().flatten().for_each(|(_, (name, _))| name.clone_from(to));
        for period in self.periods.values_mut().flat_map(BTreeMap::values_mut) {
            if period.succeeded.remove(from) {
                period.succeeded.insert(to.clone());
            }
        }
    }
}

impl Verifier {
    /// Follows the rows that concern `after`.
    pub(super) fn track_joins(&mut self, position: RowPosition, row: &EventRow) {
        match &row.event {
            Event::Defined { uid, name, definition, .. }
            | Event::ScheduleCheckpoint { uid, name, definition, .. } => {
                let follows_renames =
                    self.checker.format.is_none_or(|format| format.has(ReplayGate::RenamesInSets));
                if let Some(known) = self.schedules.get(uid).filter(|it| follows_renames && it.name != *name)
                {
                    self.joins.rename(*uid, &known.name, name);
                }
                self.joins
                    .on_every_worker
                    .extend(definition.target.is_for_every_worker().then(|| name.clone()));
                self.joins.upstream.extend(definition.upstream().iter().cloned());
                if definition.upstream().is_empty() {
                    self.joins.periods.remove(uid);
                }
            }
            Event::AttemptEnded {
                firing,
                outcome: AfterAttempt::End { state: FiringResult::Succeeded, .. },
                ..
            } => {
                self.remember_success(*firing, false);
            }
            Event::ReportedLate { firing, correction, .. }
                if correction.0.is_some_and(|correction| correction.to == FiringResult::Succeeded) =>
            {
                self.remember_success(*firing, true);
            }
            Event::FollowUpDropped { .. } => self.joins.dropped_in = position.index,
            Event::Deleted { uid, .. } => drop(self.joins.periods.remove(uid)),
            Event::Joined { uid, period, cause, missing, firing, .. } => {
                let is_decided = firing.is_some() || self.joins.dropped_in == position.index;
                let violation = self.joined(*uid, *period, *cause, missing, (firing.is_some(), is_decided));
                let tracker = self.schedules.get(uid).filter(|tracker| tracker.is_in_scope);
                if let (Some((kind, what)), Some(tracker)) = (violation, tracker)
                    && self.checker.scope.covers(row.at)
                {
                    let schedule = ScheduleRef { uid: *uid, name: Some(&tracker.name) };
                    self.checker.context(row.at, Some(position)).report(
                        kind,
                        1,
                        schedule,
                        Some(period.from),
                        || what,
                    );
                }
            }
            _ => {}
        }
    }

    fn remember_success(&mut self, firing: FiringId, is_late: bool) {
        if self.joins.upstream.is_empty() {
            return;
        }
        let name = self.schedules.get(&firing.uid).map(|tracker| &tracker.name);
        let Some(name) = name.filter(|name| self.joins.upstream.contains(name)) else { return };
        let recent = self.joins.successes.entry(firing.uid).or_default();
        if recent.len() >= KEPT_SUCCESSES {
            recent.pop_first();
        }
        recent.insert(firing, (name.clone(), is_late));
    }

    fn joined(
        &mut self,
        uid: ScheduleUid,
        period: Period,
        cause: FiringId,
        awaited: &[ScheduleName],
        (has_firing, is_decided): (bool, bool),
    ) -> Option<PartialViolation> {
        let starts = awaited.is_empty();
        let periods = self.joins.periods.entry(uid).or_default();
        if periods.len() > self.checker.scope.capacities.periods {
            periods.pop_first();
        }
        let tracked = periods.entry(period.from).or_default();
        let success = self.joins.successes.get(&cause.uid).and_then(|recent| recent.get(&cause));
        // The follow-up of the failure comes before that of the late success.
        tracked.can_wait |= success.is_some_and(|(name, is_late)| *is_late && awaited.contains(name));
        // The check at the end of a period names an earlier cause again, which a failure may have taken back since.
        let is_new = success.is_some() && tracked.counted.insert(cause);
        tracked
            .succeeded
            .extend(success.map(|(name, _)| name.clone()).filter(|name| is_new || !awaited.contains(name)));
        // A later failure takes a success back.
        if let Some(failed) =
            self.schedules.get(&cause.uid).filter(|it| success.is_none() && awaited.contains(&it.name))
        {
            tracked.succeeded.remove(&failed.name);
        }
        let definition = &self.schedules.get(&uid)?.definition;
        let (upstream, after) = (definition.upstream(), definition.policy.after.0.as_ref());
        tracked.can_wait |= after.is_some_and(|after| after.waits_for_last.0)
            || awaited.iter().any(|name| self.joins.on_every_worker.contains(name));
        let missing = upstream.iter().find(|name| !tracked.succeeded.contains(name));
        // Checkpoints do not repeat periods, so a success can be in a deleted row.
        let is_complete = self.first_row_at.is_none_or(|first| first < period.from);
        let had_started = std::mem::replace(&mut tracked.has_started, starts && has_firing);
        match missing {
            _ if had_started => {
                Some((ViolationKind::Doubled, "was decided again for a period that had started".into()))
            }
            Some(name) if starts && is_complete => Some((
                ViolationKind::Phantom,
                format!("started for a period in which {name} had not succeeded"),
            )),
            None if !starts && tracked.can_wait => None,
            None if !(starts && is_decided) => {
                Some((ViolationKind::Missing, "did not start, although all of `after` had succeeded".into()))
            }
            _ => None,
        }
    }
}
