//! A schedule with `after` starts exactly once for each period in which all its upstream schedules have succeeded, or
//! records why it cannot. The periods are computed here, for the intervals that the workload uses.

use std::collections::{BTreeMap, BTreeSet};

use campanile_core::definition::ScheduleName;
use campanile_core::event::{AfterAttempt, Event};
use campanile_core::firing::{FiringId, FiringKind, FiringResult};
use campanile_core::follow_up::FollowUpAction;
use campanile_core::format::Since;
use campanile_core::id::ScheduleUid;
use campanile_core::schedule::Schedule;
use campanile_core::spec::Spec;
use campanile_core::time::Timestamp;

use super::{Findings, Invariant, is_for_further_worker};
use crate::sim::history::{CommittedEntry, FinalState};

#[derive(Debug, Default)]
pub(super) struct AfterStartsOnce {
    /// By schedule and start.
    periods: BTreeMap<(ScheduleUid, Timestamp), Progress>,
    /// The kinds of the firings that have a cause.
    caused: BTreeMap<FiringId, FiringKind>,
}

#[derive(Debug, Default)]
struct Progress {
    successes: BTreeMap<FiringId, ScheduleName>,
    has_started: bool,
}

impl Progress {
    fn is_complete(&self, schedule: &Schedule) -> bool {
        schedule.definition.upstream().iter().all(|name| self.successes.values().any(|own| own == name))
    }
}

impl AfterStartsOnce {
    fn succeeded(&mut self, step: &CommittedEntry<'_>, id: FiringId) {
        let kind = self.caused.get(&id);
        let is_job = !matches!(kind, Some(FiringKind::Notification(_)));
        let Some(upstream) = step.before.schedule(id.uid).filter(|_| is_job) else { return };
        let of_late = kind.and_then(|kind| kind.cause()).unwrap_or(id).scheduled_at;
        let at = step.before.firing(id).map_or(of_late, |firing| firing.logical_time()).as_millis();
        for schedule in step.before.schedules_after(None) {
            if let Some(after) = &schedule.definition.policy.after.0
                && let Some(Spec::Every { every, .. }) = after.period
                && after.schedules.contains(&upstream.name)
            {
                let from = Timestamp::from_millis(at - at % every.as_millis().cast_signed());
                self.periods
                    .entry((schedule.uid, from))
                    .or_default()
                    .successes
                    .insert(id, upstream.name.clone());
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
                Event::AttemptEnded {
                    firing,
                    outcome: AfterAttempt::End { state: FiringResult::Succeeded, .. },
                    ..
                } => {
                    self.succeeded(step, *firing);
                }
                Event::ReportedLate { firing, correction: Since(Some(correction)), .. }
                    if correction.to == FiringResult::Succeeded =>
                {
                    self.succeeded(step, *firing);
                }
                Event::Fired { firing, kind, .. } if kind.cause().is_some() => {
                    self.caused.insert(*firing, *kind);
                    if !is_for_further_worker(step, *firing) {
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
                            progress.has_started = starts;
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
        // A success that was dropped with a reason does not count.
        for (uid, cause) in refused {
            self.periods
                .iter_mut()
                .filter(|((own, _), _)| *own == uid)
                .for_each(|(_, progress)| drop(progress.successes.remove(&cause)));
        }
    }

    fn end(&mut self, end: &FinalState<'_>, found: &mut Findings) {
        for ((uid, from), progress) in self.periods.iter().filter(|(_, progress)| !progress.has_started) {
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
