//! Works out from the ledger alone which schedules must be unhealthy, by the rules in `docs/reference/alerts.md`.
//!
//! The model is conservative, and expects nothing where the ledger is ambiguous: an edit, a pause or a freeze resets
//! what it knows about a schedule.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use campanile_core::model::definition::{Definition, Jitter, Overlap, ScheduleName};
use campanile_core::model::event::{AfterAttempt, DISMISS_FAILURE, Event, EventRow, SkipReason};
use campanile_core::model::firing::{FiringId, FiringKind, FiringResult};
use campanile_core::model::maintenance::{Maintenance, MaintenanceKind};
use campanile_core::primitives::id::ScheduleUid;
use campanile_core::primitives::time::{Span, Timestamp};

/// The model, as far as the rows have been read.
#[derive(Debug, Default)]
pub(super) struct UndoneWork {
    pub(super) jobs: BTreeMap<ScheduleUid, Job>,
    /// Each version of each window, until it ends as planned.
    windows: Vec<Arc<Maintenance>>,
    /// When each queue was last edited or resumed, which restarts the grace period.
    changed_at: BTreeMap<Arc<str>, Timestamp>,
    paused: BTreeSet<Arc<str>>,
    /// The queues that have a rate or a `max_in_flight` now. A wait for these is only a miss.
    limited: BTreeSet<Arc<str>>,
}

#[derive(Debug)]
pub(super) struct Job {
    pub(super) name: ScheduleName,
    definition: Arc<Definition>,
    has_failed: bool,
    /// When runs were missed since the last success.
    lost: Vec<Timestamp>,
    /// The longest successful attempt.
    longest: Span,
    /// Unfinished firings, each with the start of its last attempt.
    unfinished: BTreeMap<FiringId, Option<Timestamp>>,
    /// Those of them that are for one machine.
    assigned: BTreeSet<FiringId>,
    /// Firings that nothing keeps from starting, each with the time of its decision.
    free: BTreeMap<FiringId, Timestamp>,
}

impl UndoneWork {
    pub(super) fn read(&mut self, row: &EventRow) {
        match &row.event {
            Event::MaintenancePut { window, .. } => self.windows.push(window.clone()),
            Event::QueuePaused { name, .. } => _ = self.paused.insert(name.clone()),
            Event::QueuePut { name, settings, .. } => {
                match settings.rate.is_some() || settings.max_in_flight.is_some() {
                    true => self.limited.insert(name.clone()),
                    false => self.limited.remove(name),
                };
                self.changed_at.insert(name.clone(), row.at);
            }
            Event::QueueResumed { name, .. } => {
                self.paused.remove(name);
                self.changed_at.insert(name.clone(), row.at);
            }
            Event::QueueDeleted { name, .. } => {
                self.paused.remove(name);
                self.limited.remove(name);
            }
            Event::ActionRecorded { action, target, .. } if &**action == DISMISS_FAILURE => {
                for job in self.jobs.values_mut().filter(|job| job.name.as_str() == &**target) {
                    (job.has_failed, job.lost) = Default::default();
                }
            }
            Event::Deleted { uid, .. } => _ = self.jobs.remove(uid),
            Event::Defined { uid, name, definition, .. } => {
                let (longest, unfinished, assigned) = self
                    .jobs
                    .remove(uid)
                    .map(|old| (old.longest, old.unfinished, old.assigned))
                    .unwrap_or_default();
                let (name, definition, lost, free) =
                    (name.clone(), definition.clone(), Vec::new(), BTreeMap::new());
                self.jobs.insert(
                    *uid,
                    Job { name, definition, has_failed: false, lost, longest, unfinished, assigned, free },
                );
            }
            event => event.uid().and_then(|uid| self.jobs.get_mut(&uid)).map_or((), |job| job.read(row)),
        }
    }

    /// Returns the latest end of the freezes or silences that have begun in the namespace of a job. Their label
    /// selectors are ignored.
    pub(super) fn window_end(&self, kind: MaintenanceKind, job: &Job, now: Timestamp) -> Timestamp {
        let begun = self.windows.iter().filter(|window| window.kind == kind && window.from <= now);
        let own =
            begun.filter(|it| it.selector.namespace.as_deref().is_none_or(|own| own == job.name.namespace()));
        own.map(|window| window.until).max().unwrap_or(Timestamp::EPOCH)
    }

    /// Returns why a job cannot be healthy now.
    pub(super) fn unhealthy_reason(
        &self,
        job: &Job,
        now: Timestamp,
        grace_period: Span,
    ) -> Option<&'static str> {
        let thawed = self.window_end(MaintenanceKind::Freeze, job, now);
        let queue = job.definition.target.limiting_queue();
        let is_paused = queue.is_some_and(|queue| self.paused.contains(queue));
        let restarted =
            queue.and_then(|queue| self.changed_at.get(queue)).map_or(thawed, |at| thawed.max(*at));
        let is_older = |since: &Timestamp, age: Span| !is_paused && now.since(restarted.max(*since)) > age;
        let expected = job.definition.policy.expect_duration.0.unwrap_or_default();
        let missed_runs_grace =
            grace_period.max(expected).max(Span::from_millis(2 * job.longest.as_millis()));
        if job.has_failed {
            Some("has failed")
        } else if job.lost.len() >= 3 && is_older(&job.lost[0], missed_runs_grace) {
            Some("has lost three times")
        } else if queue.is_some_and(|queue| self.limited.contains(queue)) {
            None
        } else {
            job.free.values().any(|since| is_older(since, grace_period)).then_some("does not start")
        }
    }
}

impl Job {
    fn read(&mut self, EventRow { at, event }: &EventRow) {
        match event {
            Event::Fired { kind: FiringKind::Notification(_), .. } => {}
            Event::Fired { firing, kind, .. } => {
                self.unfinished.insert(*firing, None);
                let Definition { policy, concurrency_key, target, exclude, .. } = &*self.definition;
                let is_alone = policy.overlap == Overlap::Allow && concurrency_key.is_none();
                // "A late run no longer begins inside an exclusion, but waits for its end."
                if kind.has_own_time()
                    && exclude.is_empty()
                    && is_alone
                    && policy.jitter == Jitter::default()
                    && target.ping().is_none()
                {
                    self.free.insert(*firing, *at);
                }
            }
            Event::WorkerAssigned { firing, .. } => _ = self.assigned.insert(*firing),
            Event::AttemptStarted { firing, .. } => {
                self.free.remove(firing);
                self.unfinished.entry(*firing).and_modify(|started| *started = Some(*at));
            }
            Event::AttemptEnded { firing, outcome: AfterAttempt::End { state, .. }, .. } => {
                self.end(*firing, *state, *at)
            }
            Event::Cancelled { firing, .. } => {
                self.end(*firing, FiringResult::Cancelled, *at);
            }
            Event::ReportedLate { correction, .. } if correction.0.is_some() => {
                (self.has_failed, self.lost) = Default::default()
            }
            Event::Paused { .. }
            | Event::Resumed { .. }
            | Event::Skipped { reason: SkipReason::Frozen(_), .. } => {
                (self.has_failed, self.lost, self.free) = Default::default();
            }
            Event::Skipped {
                reason:
                    SkipReason::Overlap
                    | SkipReason::Backlog
                    | SkipReason::NoWorker
                    | SkipReason::NamespaceLimit(_)
                    | SkipReason::TooLate,
                ..
            } => self.lost.push(*at),
            _ => {}
        }
    }

    fn end(&mut self, firing: FiringId, result: FiringResult, at: Timestamp) {
        self.free.remove(&firing);
        let Some(started) = self.unfinished.remove(&firing) else { return };
        if result == FiringResult::Succeeded {
            (self.has_failed, self.lost) = Default::default();
            self.longest = self.longest.max(at.since(started.unwrap_or(at)));
        }
        // The absence of a machine has its own report.
        let is_absence = self.assigned.remove(&firing) && result == FiringResult::TimedOut;
        self.has_failed |= result.is_failure() && !is_absence;
    }
}

#[cfg(test)]
mod tests {
    use campanile_core::model::definition::{Policy, Target};
    use campanile_core::primitives::format::Since;

    use super::super::history_builder::{HistoryBuilder, every, instant};
    use super::*;

    #[test]
    fn an_edit_of_a_queue_restarts_the_grace_period_only_of_the_webhooks_in_that_queue() {
        for (queue, expected) in
            [(Some("q"), None), (Some("other"), Some("does not start")), (None, Some("does not start"))]
        {
            let mut definition = every(2, Policy { overlap: Overlap::Allow, ..Policy::default() });
            let Target::Webhook(webhook) = &mut definition.target else { unreachable!() };
            webhook.queue = Since(queue.map(Into::into));
            let mut builder = HistoryBuilder::at_newest_version(definition);
            builder.tick_at(4_000);
            builder.tick_at(50_000);
            builder.put_queue(None, 1);
            let mut work = UndoneWork::default();
            builder.rows().iter().for_each(|(_, row)| work.read(row));
            let job = work.jobs.values().next().expect("one schedule");
            assert_eq!(work.unhealthy_reason(job, instant(100_000), Span::from_secs(60)), expected);
            assert!(work.unhealthy_reason(job, instant(120_000), Span::from_secs(60)).is_some());

            builder.put_queue(Some(1), 1);
            builder.rows().last().iter().for_each(|(_, row)| work.read(row));
            let job = work.jobs.values().next().expect("one schedule");
            assert_eq!(
                work.unhealthy_reason(job, instant(900_000), Span::from_secs(60)),
                expected,
                "with a limit"
            );
        }
    }
}
