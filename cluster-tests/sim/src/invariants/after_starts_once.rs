//! A schedule with `after` starts exactly once for each period in which all its upstream schedules have succeeded, or
//! records why it cannot. After a failure, or with further results to come, it may wait.
//! The periods are computed here, for the intervals that the workload uses.

use std::collections::{BTreeMap, BTreeSet};

use campanile_core::model::definition::ScheduleName;
use campanile_core::model::event::{AfterAttempt, Event};
use campanile_core::model::firing::{FiringId, FiringKind, FiringResult};
use campanile_core::model::follow_up::FollowUpAction;
use campanile_core::model::schedule::Schedule;
use campanile_core::primitives::format::Since;
use campanile_core::primitives::id::ScheduleUid;
use campanile_core::primitives::time::Timestamp;
use campanile_core::recurrence::spec::Spec;

use super::{Findings, Invariant, is_for_further_worker};
use crate::history::{CommittedEntry, FinalState};

#[derive(Debug, Default)]
pub(super) struct AfterStartsOnce {
    /// By schedule and start.
    periods: BTreeMap<(ScheduleUid, Timestamp), Progress>,
    /// The firings that are notifications, and so never count as upstream work.
    notifications: BTreeSet<FiringId>,
    /// The time that decides the period of a firing, where that differs from its scheduled time.
    times: BTreeMap<FiringId, Timestamp>,
    /// The firings that run on one of several workers.
    assigned: BTreeSet<FiringId>,
}

#[derive(Debug, Default)]
struct Progress {
    successes: BTreeMap<FiringId, ScheduleName>,
    has_started: bool,
    /// Whether the schedule may still wait although every upstream schedule has succeeded.
    may_wait: bool,
}

impl Progress {
    fn is_complete(&self, schedule: &Schedule) -> bool {
        schedule.definition.upstream().iter().all(|name| self.successes.values().any(|own| own == name))
    }
}

impl AfterStartsOnce {
    /// Records the result of a firing in the periods of the schedules that run after it.
    fn ended(&mut self, step: &CommittedEntry<'_>, id: FiringId, result: FiringResult) {
        let is_job = !self.notifications.contains(&id);
        let Some(upstream) = step.before.schedule(id.uid).filter(|_| is_job) else { return };
        let at = self.times.get(&id).unwrap_or(&id.scheduled_at).as_millis();
        for schedule in step.before.schedules_after(None) {
            if let Some(after) = &schedule.definition.policy.after.0
                && let Some(Spec::Every { every, .. }) = after.period
                && after.schedules.contains(&upstream.name)
            {
                let from = Timestamp::from_millis(at - at % every.as_millis().cast_signed());
                let progress = self.periods.entry((schedule.uid, from)).or_default();
                let is_success = result == FiringResult::Succeeded;
                progress.may_wait |= !is_success || after.waits_for_last.0 || self.assigned.contains(&id);
                progress.successes.extend(is_success.then(|| (id, upstream.name.clone())));
            }
        }
    }
}

impl Invariant for AfterStartsOnce {
    fn name(&self) -> &'static str {
        "after starts once"
    }

    fn step(&mut self, step: &CommittedEntry<'_>, found: &mut Findings) {
        // Firings and refusals of this entry that no period has claimed.
        let (mut fired, mut refused) = (BTreeSet::new(), BTreeSet::new());
        let is_dependent = |schedule: &&std::sync::Arc<Schedule>| !schedule.definition.upstream().is_empty();
        for row in step.rows {
            match &row.event {
                Event::AttemptEnded { firing, outcome: AfterAttempt::End { state, .. }, .. } => {
                    self.ended(step, *firing, *state);
                }
                Event::ReportedLate { firing, correction: Since(Some(correction)), .. } => {
                    self.ended(step, *firing, correction.to);
                }
                Event::WorkerAssigned { firing, .. } => _ = self.assigned.insert(*firing),
                Event::Fired { firing, kind, .. } => {
                    let of_cause =
                        kind.cause().map(|cause| *self.times.get(&cause).unwrap_or(&cause.scheduled_at));
                    let at = step.after.firing(*firing).map_or(of_cause, |firing| firing.chain_at());
                    self.times.extend(at.map(|at| (*firing, at)));
                    self.notifications.extend(matches!(kind, FiringKind::Notification(_)).then_some(*firing));
                    if kind.cause().is_some() && !is_for_further_worker(step, *firing) {
                        fired.extend(step.before.schedule(firing.uid).filter(is_dependent).map(|_| *firing));
                    }
                }
                Event::FollowUpDropped { cause, to: Some(to), .. } => {
                    refused.extend(
                        step.before.named(to).filter(is_dependent).map(|schedule| (schedule.uid, *cause)),
                    );
                }
                Event::Joined { uid, period, cause, missing, firing, .. } => {
                    let progress = self.periods.entry((*uid, period.from)).or_default();
                    let is_decided =
                        firing.is_some_and(|firing| fired.remove(&firing)) || refused.remove(&(*uid, *cause));
                    let is_complete =
                        step.before.schedule(*uid).is_some_and(|schedule| progress.is_complete(schedule));
                    let fault = match missing.is_empty() {
                        _ if progress.has_started => "its period has started before",
                        true if !is_complete => "not all have succeeded",
                        true if !is_decided => "it has neither a firing nor a reason",
                        starts => {
                            progress.has_started = starts && firing.is_some();
                            progress.may_wait |= starts;
                            continue;
                        }
                    };
                    found.add(self.name(), || format!("entry {}: {:?}, but {fault}", step.index, row.event));
                }
                _ => {}
            }
        }
        for firing in fired {
            found.add(self.name(), || format!("entry {}: {firing:?} belongs to no period", step.index));
        }
        // If the follow-up of a success was dropped with a reason, that success does not complete its period.
        for (uid, cause) in refused {
            self.periods
                .iter_mut()
                .filter(|((own, _), _)| *own == uid)
                .for_each(|(_, progress)| drop(progress.successes.remove(&cause)));
        }
    }

    fn end(&mut self, end: &FinalState<'_>, found: &mut Findings) {
        for ((uid, from), progress) in self.periods.iter().filter(|(_, it)| !it.has_started && !it.may_wait) {
            let waits = end
                .machine
                .follow_ups()
                .any(|it| matches!(it.next, FollowUpAction::Join { uid: own, .. } if own == *uid));
            if !waits && end.machine.schedule(*uid).is_some_and(|schedule| progress.is_complete(schedule)) {
                found.add(self.name(), || {
                    format!("schedule {uid} has not started for the period from {from:?}")
                });
            }
        }
    }
}
