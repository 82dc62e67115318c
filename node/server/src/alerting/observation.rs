//! Reads what is wrong with a schedule or a worker into one form, so that the same rules group and alert both.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use campanile_core::machine::Machine;
use campanile_core::model::definition::{NoticeKind, NotifySettings};
use campanile_core::model::firing::FiringId;
use campanile_core::model::maintenance::MaintenanceKind;
use campanile_core::model::schedule::Schedule;
use campanile_core::primitives::format::{Needs, Since};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::query::health::{self, Condition, HealthContext, Reason};
use campanile_core::state::incident::{Incidents, Subject};
use campanile_core::state::notice::{About, Notice};
use campanile_core::state::outliers::host;
use campanile_core::state::problem::{ClusterProblem, ScheduleProblem};

use super::impact::WorkerImpact;
use super::message::UnsentNotice;
use super::{Notifier, Pace, audience, faulty_worker};
use crate::history::HistoryStore;
use crate::reports::health::detail;

/// The state at one moment, with the ledger and the notification channels.
#[derive(Clone, Copy)]
pub(crate) struct Observer<'a> {
    pub(crate) machine: &'a Machine,
    pub(crate) records: &'a HistoryStore,
    pub(crate) notifier: Option<&'a Notifier>,
    pub(crate) now: Timestamp,
    /// Each observer needs its own, empty at first.
    pub(crate) impact: &'a ImpactCache,
}

pub(crate) type ImpactCache = OnceLock<WorkerImpact>;

/// What the state says about one subject.
pub(super) struct Observation<'a> {
    pub(super) subject: Subject,
    /// The affected schedules. A worker has [samples](super::impact) of all that it could run, first those that cannot do
    /// without it.
    pub(super) schedules: Vec<&'a Arc<Schedule>>,
    /// What is wrong at the moment, unless a user has asked for it.
    pub(super) condition: Option<Condition>,
    pub(super) problem: Option<&'a ScheduleProblem>,
    /// The events that report it.
    pub(super) events: Vec<NoticeKind>,
    pub(super) is_over: bool,
    /// True if it has failed, and a pause or a freeze keeps it from running again.
    pub(super) is_failed_and_held: bool,
    /// The worker that keeps the problem open, although the job has since succeeded.
    pub(super) unrepaired_worker: Option<String>,
}

/// A failure on a worker that is not paused.
pub(super) struct WorkerFailure {
    pub(super) worker: String,
    pub(super) is_outlier: bool,
    age: Span,
}

impl<'a> Observer<'a> {
    pub(super) fn pace(self) -> Pace {
        self.notifier.map_or_else(Pace::default, |notifier| notifier.pace)
    }

    pub(super) fn health(self) -> HealthContext<'a> {
        HealthContext { state: self.machine, now: self.now, grace_period: self.pace().grace_period }
    }

    pub(super) fn stored(self) -> &'a Incidents {
        self.machine.problems().incidents()
    }

    /// Observes everything that has a problem or belongs to an incident. A subject comes after any that can be its cause.
    /// Reads all schedules.
    pub(super) fn observe_all(self) -> Vec<Observation<'a>> {
        let problems = self.machine.problems();
        let mut subjects: BTreeSet<Subject> = self.stored().members.keys().cloned().collect();
        subjects.extend(problems.schedules().map(Subject::Schedule));
        subjects.extend(self.machine.roster().away().map(|(_, name)| Subject::Worker(Arc::clone(name))));
        for schedule in self.machine.schedules_after(None) {
            if health::evaluate(self.health(), schedule).is_some_and(|it| !it.reason.is_intended()) {
                subjects.insert(Subject::Schedule(schedule.uid));
            }
            if problems.missed_work_of(schedule.uid).is_some_and(|missed| missed.has_lapse) {
                subjects.insert(Subject::LateRuns(schedule.uid));
            }
        }
        let mut all: Vec<_> = subjects.into_iter().filter_map(|subject| self.observe(subject)).collect();
        all.sort_by_key(|seen| seen.condition.as_ref().filter(|it| it.cause.is_some()).map(|it| it.reason));
        all
    }

    /// Returns `None` for the cluster and for channels, whose problems are never grouped.
    pub(super) fn observe(self, subject: Subject) -> Option<Observation<'a>> {
        let mut seen = Observation {
            subject,
            schedules: Vec::new(),
            condition: None,
            problem: None,
            events: Vec::new(),
            is_over: true,
            is_failed_and_held: false,
            unrepaired_worker: None,
        };
        match seen.subject.clone() {
            Subject::Cluster(_) | Subject::Channel(_) => return None,
            Subject::Worker(name) => self.observe_worker(&name, &mut seen),
            Subject::Schedule(uid) => {
                let Some(schedule) = self.machine.schedule(uid) else { return Some(seen) };
                let condition = health::evaluate(self.health(), schedule);
                seen.schedules.push(schedule);
                seen.problem = self.machine.problems().of(uid);
                seen.events.extend(seen.problem.iter().flat_map(|problem| &problem.events));
                let is_resolved = seen
                    .problem
                    .map(|it| health::is_resolved(self.machine, it, schedule, condition.as_ref()));
                seen.is_failed_and_held = health::has_failed(self.machine, schedule)
                    && condition
                        .as_ref()
                        .is_some_and(|it| it.reason.is_intended() && it.reason != Reason::Ended);
                seen.condition = condition.filter(|it| !it.reason.is_intended());
                seen.is_over = is_resolved.unwrap_or(seen.condition.is_none() && !seen.is_failed_and_held);
                if is_resolved == Some(true) {
                    seen.unrepaired_worker = self.unrepaired_worker(&seen);
                    seen.is_over = seen.unrepaired_worker.is_none();
                }
            }
            Subject::LateRuns(uid) => {
                let missed = self.machine.problems().missed_work_of(uid).filter(|missed| missed.has_lapse);
                let (Some(missed), Some(schedule)) = (missed, self.machine.schedule(uid)) else {
                    return Some(seen);
                };
                seen.schedules.push(schedule);
                seen.events.extend(missed.was_late.0.then_some(NoticeKind::Late));
                seen.events
                    .extend((missed.loss.is_some() || !missed.was_late.0).then_some(NoticeKind::Skipped));
                // For other channels these are single events, which need no end.
                let is_paged =
                    self.channels(&seen, schedule).any(|settings| audience::pager(&settings).is_some());
                seen.is_over = !is_paged;
            }
        }
        Some(seen)
    }

    fn observe_worker(self, name: &str, seen: &mut Observation<'a>) {
        seen.events.push(NoticeKind::WorkerAway(Needs));
        let Some(absence) = self.impact().of(name) else { return };
        seen.schedules.extend(&absence.samples);
        if let Some(&(_, since)) = absence.queues.first() {
            seen.is_over = false;
            seen.condition = Some(Condition { reason: Reason::WorkerAway, since, firing: None, cause: None });
        }
    }

    /// Returns the failure that is the problem of a schedule, if another worker could have run it. Reads the ledger.
    pub(super) fn worker_failure(self, seen: &Observation<'_>) -> Option<WorkerFailure> {
        let schedule = seen.schedules.first().filter(|it| faulty_worker::can_move(it))?;
        let firing = self.records.firing(self.machine, seen.failure()?).ok()??;
        let worker = firing.workers().last()?;
        if faulty_worker::is_paused(self.machine, schedule, worker) {
            return None;
        }
        Some(WorkerFailure {
            is_outlier: faulty_worker::is_outlier(self.machine, schedule, worker),
            age: self.now.since(firing.attempts.last()?.settled_at?.0),
            worker: worker.to_owned(),
        })
    }

    /// Returns the worker on which a job has failed, if its later success does not show that the cause is gone. That holds
    /// while the machine is an outlier, and after a page for as long as it takes to find that out. Reads the ledger.
    fn unrepaired_worker(self, seen: &Observation<'_>) -> Option<String> {
        let (WorkerFailure { worker, is_outlier, age }, pace) = (self.worker_failure(seen)?, self.pace());
        let member = self.stored().members.get(&seen.subject);
        let is_paged = member.is_some_and(|it| self.stored().pages_of(it.incident).next().is_some());
        let schedule = seen.schedules.first()?;
        let latest = self.records.firing(self.machine, schedule.newest_outcomes().next()?.id(schedule.uid));
        let has_moved = latest.ok()??.workers().last().is_some_and(|other| host(other) != host(&worker));
        let is_suspect = is_paged && has_moved && age.as_millis() < 2 * pace.grace_period.as_millis();
        (is_suspect || is_outlier && age < pace.stable_after).then_some(worker)
    }

    /// Returns the paused worker for which the schedule of an observation waits.
    pub(super) fn paused_worker(self, seen: &Observation<'_>) -> Option<String> {
        self.records.waits(self.machine, self.now).to_resume(seen.schedules.first()?, seen.reason()?)
    }

    /// Returns true if the absent workers of a schedule were its workers at an earlier time too, and it had the same channels.
    /// Reads the ledger if it has been edited since.
    pub(super) fn had_same_absences(self, schedule: &Schedule, at: Timestamp) -> bool {
        if schedule.updated_at <= at {
            return true;
        }
        let Ok(Some(definition)) = self.records.definition_by(schedule.uid, at) else { return false };
        let mut earlier = schedule.clone();
        earlier.definition = definition;
        earlier.definition.policy.notify == schedule.definition.policy.notify
            && self.machine.roster().away_for(&earlier).eq(self.machine.roster().away_for(schedule))
    }

    pub(super) fn impact(self) -> &'a WorkerImpact {
        self.impact.get_or_init(|| WorkerImpact::new(self))
    }

    /// Returns the schedules that one of [`Observation::schedules`] stands for.
    pub(super) fn expand(self, seen: &Observation<'_>, schedule: &'a Arc<Schedule>) -> &'a [Arc<Schedule>] {
        if seen.is_of_worker() { self.impact().class_of(schedule) } else { std::slice::from_ref(schedule) }
    }

    /// Returns the settings of a schedule that name a channel.
    pub(super) fn settings(self, schedule: &Schedule) -> impl Iterator<Item = NotifySettings> + use<> {
        let all = self.notifier.map(|notifier| notifier.settings_of(self.machine, schedule));
        all.into_iter().flatten().filter(|settings| !settings.is_silent())
    }

    /// Returns the settings of an affected schedule that ask for an alert about what was observed.
    pub(super) fn channels(
        self,
        seen: &Observation<'_>,
        schedule: &Schedule,
    ) -> impl Iterator<Item = NotifySettings> {
        self.settings(schedule).filter(|settings| seen.event_for(settings).is_some())
    }

    /// Describes the present problem of a schedule as a notice, so that pages and digests have the words of an alert.
    pub(super) fn notice(
        self,
        seen: &Observation<'_>,
        schedule: &Schedule,
        kind: NoticeKind,
        workers: &[Arc<str>],
    ) -> UnsentNotice {
        let condition = seen.condition.as_ref();
        let text = condition.map(|it| detail(self.records, self.machine, self.health(), schedule, it).into());
        let failures = u64::from(schedule.consecutive_failures)
            .max(self.machine.unrepaired(schedule.uid).count() as u64);
        let notice = Notice {
            firing: seen.failure().or(condition.and_then(|condition| condition.firing)),
            workers: Since(if seen.is_of_worker() { workers.to_vec() } else { Vec::new() }),
            about: Since(About {
                reason: seen.reason(),
                texts: text.into_iter().collect(),
                ..About::default()
            }),
            ..Notice::new(schedule.uid, schedule.name.clone(), kind, self.machine.applied(), self.now)
        };
        UnsentNotice {
            notice: Arc::new(notice),
            count: if kind == NoticeKind::Failed { failures.max(1) } else { 1 },
        }
    }

    pub(super) fn cluster_notice(self, problem: &ClusterProblem) -> UnsentNotice {
        let kind = NoticeKind::ClusterProblem(Needs);
        let notice = Notice::about_problem(kind, problem, self.machine.applied(), problem.since);
        UnsentNotice { notice: Arc::new(notice), count: 1 }
    }

    pub(super) fn is_silenced(self, schedule: &Schedule) -> bool {
        self.machine.windows().of(MaintenanceKind::Silence, schedule, self.now).is_some()
    }
}

impl Observation<'_> {
    pub(super) const fn is_of_worker(&self) -> bool {
        self.subject.worker().is_some()
    }

    pub(super) fn reason(&self) -> Option<Reason> {
        self.condition.as_ref().map(|condition| condition.reason)
    }

    pub(super) fn since(&self) -> Option<Timestamp> {
        self.problem.map(|problem| problem.since).or(self.condition.as_ref().map(|condition| condition.since))
    }

    /// Returns the newest of its events that some settings ask for.
    pub(super) fn event_for(&self, settings: &NotifySettings) -> Option<NoticeKind> {
        let in_a_row = self.problem.map_or(0, |problem| problem.in_a_row);
        self.events.iter().copied().rfind(|kind| audience::reports(settings, *kind, in_a_row))
    }

    /// Returns the reason that decides its incident, also if the problem is over. A warning does not hide a failure.
    pub(super) fn main_reason(&self) -> Option<Reason> {
        let is_failing = self.schedules.iter().all(|schedule| schedule.consecutive_failures > 0);
        match self.reason() {
            Some(Reason::Slow | Reason::TooLate) if is_failing => Some(Reason::Failed),
            None if self.problem.is_some() => {
                [Reason::Failed, Reason::Waiting, Reason::Slow, Reason::TooLate]
                    .into_iter()
                    .find(|reason| self.events.contains(&reason.event()))
            }
            reason => reason,
        }
    }

    /// Returns the firing whose failure is the problem, also if a success has followed it.
    pub(super) fn failure(&self) -> Option<FiringId> {
        let schedule = self.schedules.first()?;
        match self.main_reason()? {
            Reason::PausedByRule | Reason::Retrying => self.condition.as_ref()?.firing,
            // The recent results can all be those of other items.
            Reason::Failed if self.reason() == Some(Reason::Failed) => self.condition.as_ref()?.firing,
            Reason::Failed => schedule
                .newest_outcomes()
                .find(|past| past.state.is_failure())
                .map(|past| past.id(schedule.uid)),
            _ => None,
        }
    }
}
