//! Checks that a schedule with `after` starts once for a period, and only after all its upstream schedules.

use std::collections::{BTreeMap, BTreeSet};

use super::Verifier;
use super::attempts::PartialViolation;
use super::context::ScheduleRef;
use super::report::{RowPosition, ViolationKind};
use crate::definition::ScheduleName;
use crate::event::{AfterAttempt, Event, EventRow};
use crate::firing::{FiringId, FiringResult};
use crate::id::{LogIndex, ScheduleUid};
use crate::join::Period;
use crate::time::Timestamp;

/// The most successes of one upstream schedule that are remembered until their follow-ups are decided.
const KEPT_SUCCESSES: usize = 10_000;

/// The periods of schedules with `after`, and the results of their upstream schedules.
#[derive(Debug, Default)]
pub(super) struct JoinTracker {
    /// The names that a schedule runs after, or has run after.
    upstream: BTreeSet<ScheduleName>,
    /// The recent successes of those, with their names.
    successes: BTreeMap<ScheduleUid, (ScheduleName, BTreeSet<FiringId>)>,
    periods: BTreeMap<ScheduleUid, BTreeMap<Timestamp, TrackedPeriod>>,
    /// The log entry that last dropped a follow-up.
    dropped_in: LogIndex,
}

#[derive(Debug, Default)]
struct TrackedPeriod {
    succeeded: BTreeSet<ScheduleName>,
    has_started: bool,
}

impl Verifier {
    /// Follows the rows that concern `after`.
    pub(super) fn track_joins(&mut self, place: RowPosition, row: &EventRow) {
        match &row.event {
            Event::Defined { uid, definition, .. } | Event::ScheduleCheckpoint { uid, definition, .. } => {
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
                self.remember_success(*firing);
            }
            Event::ReportedLate { firing, correction, .. }
                if correction.0.is_some_and(|correction| correction.to == FiringResult::Succeeded) =>
            {
                self.remember_success(*firing);
            }
            Event::FollowUpDropped { .. } => self.joins.dropped_in = place.index,
            Event::Deleted { uid, .. } => drop(self.joins.periods.remove(uid)),
            Event::Joined { uid, period, cause, missing, firing, .. } => {
                let is_decided = firing.is_some() || self.joins.dropped_in == place.index;
                let violation = self.joined(*uid, *period, *cause, missing.is_empty(), is_decided);
                let tracker = self.schedules.get(uid).filter(|tracker| tracker.is_in_scope);
                if let (Some((kind, what)), Some(tracker)) = (violation, tracker)
                    && self.checker.scope.covers(row.at)
                {
                    let schedule = ScheduleRef { uid: *uid, name: Some(&tracker.name) };
                    self.checker.context(row.at, Some(place)).report(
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

    fn remember_success(&mut self, firing: FiringId) {
        if self.joins.upstream.is_empty() {
            return;
        }
        let name = self.schedules.get(&firing.uid).map(|tracker| &tracker.name);
        let Some(name) = name.filter(|name| self.joins.upstream.contains(name)) else { return };
        let (_, recent) =
            self.joins.successes.entry(firing.uid).or_insert_with(|| (name.clone(), BTreeSet::new()));
        if recent.len() >= KEPT_SUCCESSES {
            recent.pop_first();
        }
        recent.insert(firing);
    }

    fn joined(
        &mut self,
        uid: ScheduleUid,
        period: Period,
        cause: FiringId,
        starts: bool,
        is_decided: bool,
    ) -> Option<PartialViolation> {
        let periods = self.joins.periods.entry(uid).or_default();
        if periods.len() > self.checker.scope.capacities.periods {
            periods.pop_first();
        }
        let tracked = periods.entry(period.from).or_default();
        let success = self.joins.successes.get(&cause.uid).filter(|(_, recent)| recent.contains(&cause));
        tracked.succeeded.extend(success.map(|(name, _)| name.clone()));
        let upstream = self.schedules.get(&uid)?.definition.upstream();
        let missing = upstream.iter().find(|name| !tracked.succeeded.contains(name));
        // Checkpoints do not repeat periods, so a success can be in a deleted row.
        let is_complete = self.first_row_at.is_none_or(|first| first < period.from);
        let had_started = std::mem::replace(&mut tracked.has_started, starts);
        match missing {
            _ if had_started => {
                Some((ViolationKind::Doubled, "was decided again for a period that had started".into()))
            }
            Some(name) if starts && is_complete => Some((
                ViolationKind::Phantom,
                format!("started for a period in which {name} had not succeeded"),
            )),
            None if !(starts && is_decided) => {
                Some((ViolationKind::Missing, "did not start, although all of `after` had succeeded".into()))
            }
            _ => None,
        }
    }
}
