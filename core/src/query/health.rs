//! The health of a schedule: does its work get done?
//!
//! [`evaluate`] is the only function that decides this. The API, the metrics and the alerts show its result. It looks
//! at the outcome: work was due, and nothing has succeeded since. The [`Reason`] only explains that, so a cause that
//! nobody foresaw makes a schedule unhealthy too.
//!
//! | since the last success | unhealthy |
//! |---|---|
//! | a firing failed or keeps failing, a run was too late to start, or an `expect_…` of the definition was missed | immediately |
//! | work could start and has not, or was missed and no other run is pending | after [`GRACE_PERIOD`] |
//! | three misses: skipped runs, failed attempts, or a backlog | after [`GRACE_PERIOD`], or twice its usual duration |
//! | one miss | after [`LONG_GRACE_PERIOD`] |
//! | a run has not ended | after ten minutes, and five times as long as its recent runs |
//!
//! A success repairs no failed item, and no failed period of a job that needs each one. Their dead letters keep the
//! schedule unhealthy.
//!
//! A frequent job can skip a run now and then. If work has stopped after a failure, the stoppage is the reason and not the
//! failure, because users can filter out alerts about failures.
//!
//! A schedule with `after` has no times of its own, so its work is due when that of its upstream schedules is.
//!
//! `apply` never calls this module, so its rules can change without a new format version.

use std::collections::{BTreeSet, VecDeque};

use super::hold::{self, Hold};
use super::worker::Job;
use crate::model::attempt::Holder;
use crate::model::definition::{Action, ScheduleName};
use crate::model::firing::{Firing, FiringId, FiringResult, Phase, Work};
use crate::model::schedule::{RecentFiring, Schedule, ScheduleState};
use crate::primitives::time::{Span, Timestamp};
use crate::query::{self, QueueLimit};
use crate::recurrence::spec::Spec;
use crate::state::MachineState;
use crate::state::join::JoinState;
use crate::state::problem::{Loss, MissedWork, ScheduleProblem};

pub use crate::state::problem::Reason;

/// How long due work can wait before its schedule is unhealthy. A failover takes less.
pub const GRACE_PERIOD: Span = Span::from_secs(60);
/// How long a schedule with a single miss can go without a success.
pub const LONG_GRACE_PERIOD: Span = Span::from_secs(2 * 3_600);

/// From this many misses on, the cause is assumed to be persistent, and the short grace period applies. A miss is a
/// skipped run, a failed attempt, or a run that waits behind another.
const REPEATED_MISSES: u64 = 3;
/// A run is stuck when it has lasted this many times as long as the longest recent one. A daily job has no run from the
/// last end of a month among them, so the factor leaves room for one that takes several times as long.
const OVERRUN_FACTOR: u64 = 5;
/// No run is stuck before it has lasted this many grace periods.
const MIN_OVERRUN_PERIODS: u64 = 10;
/// When a run is stuck if no recent one has succeeded. The first run of a new job can take hours.
const UNKNOWN_OVERRUN: Span = Span::from_secs(12 * 3_600);
/// The maximum number of firings of a schedule that are read at each end of its backlog.
const MAX_FIRINGS_READ: usize = 100;

/// The maximum number of schedules that the search for the first cause visits.
const MAX_VISITED: usize = 100;

/// Whether the work of a schedule gets done.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum State {
    /// Its work succeeds, or none is due.
    Healthy,
    /// Its work does not get done, because a user asked for that.
    Held,
    /// Its work does not get done.
    Unhealthy,
}

impl State {
    pub const ALL: [Self; 3] = [Self::Healthy, Self::Held, Self::Unhealthy];

    /// Returns the name in the API and the metrics.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::Held => "held",
            Self::Unhealthy => "unhealthy",
        }
    }

    /// Returns the state for the result of [`evaluate`].
    pub fn of(condition: Option<&Condition>) -> Self {
        condition.map_or(Self::Healthy, |condition| {
            if condition.reason.is_intended() { Self::Held } else { Self::Unhealthy }
        })
    }
}

/// Why a schedule is not healthy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Condition {
    pub reason: Reason,
    /// Since when work does not get done.
    pub since: Timestamp,
    /// The firing to look at.
    pub firing: Option<FiringId>,
    /// Another schedule that is the cause: the first upstream schedule that is not healthy, the holder of a key, or one
    /// that does not exist.
    pub cause: Option<ScheduleName>,
}

impl Condition {
    const fn new(reason: Reason, since: Timestamp) -> Self {
        Self { reason, since, firing: None, cause: None }
    }
}

/// The inputs of a health evaluation.
#[derive(Debug, Clone, Copy)]
pub struct HealthContext<'a> {
    pub state: &'a MachineState,
    pub now: Timestamp,
    /// [`GRACE_PERIOD`], or less in tests.
    pub grace_period: Span,
}

/// Returns why a schedule is not healthy, or `None` if it is. Reads a bounded part of the state.
pub fn evaluate(context: HealthContext<'_>, schedule: &Schedule) -> Option<Condition> {
    let own = context.own(schedule);
    let condition =
        if schedule.definition.upstream().is_empty() { own } else { context.with_upstream(schedule, own) }?;
    // The state keeps only 20 results, so the open problem can know an earlier start.
    let reported = context.ongoing_problem(schedule).filter(|_| !condition.reason.is_intended());
    Some(Condition {
        since: reported.map_or(condition.since, |problem| problem.since.min(condition.since)),
        ..condition
    })
}

/// Returns true if the open problem of a schedule is resolved. `condition` is the result of [`evaluate`]. Pausing or
/// freezing a schedule does not resolve it, because the job is still broken, unless the work that was in progress has
/// succeeded.
pub fn is_resolved(
    state: &MachineState,
    problem: &ScheduleProblem,
    schedule: &Schedule,
    condition: Option<&Condition>,
) -> bool {
    let has_succeeded = schedule.last_success_at().is_some_and(|at| at >= problem.since)
        && !has_failed(state, schedule)
        && schedule.unfinished == 0;
    condition.is_none_or(|condition| {
        condition.reason == Reason::Ended || condition.reason.is_intended() && has_succeeded
    })
}

/// Returns true if the last run of a schedule has failed, or an earlier one that no other run makes up for.
pub fn has_failed(state: &MachineState, schedule: &Schedule) -> bool {
    schedule.consecutive_failures > 0 || state.unrepaired(schedule.uid).next().is_some()
}

impl HealthContext<'_> {
    /// Evaluates a schedule without regard to its upstream schedules.
    fn own(self, schedule: &Schedule) -> Option<Condition> {
        let failed_at = (schedule.consecutive_failures > 0)
            .then(|| latest_failure(schedule).map_or(schedule.updated_at, RecentFiring::decided_at));
        self.stopped(schedule)
            .or_else(|| self.behind(schedule, failed_at))
            .or_else(|| self.undecided(schedule))
            .or_else(|| self.failed(schedule))
            .or_else(|| self.missing(schedule))
            .or_else(|| self.machine_away(schedule))
            .or_else(|| self.lacks_follow_up(schedule))
            .or_else(|| ended(schedule))
    }

    /// Returns the open problem of a schedule, unless there has been a success since it began. That happens because the
    /// problem of a flapping schedule stays open. With `deliver: every_worker`, a success does not count, because it
    /// can come from another machine.
    fn ongoing_problem(&self, schedule: &Schedule) -> Option<&ScheduleProblem> {
        self.state.problems().of(schedule.uid).filter(|problem| {
            schedule.last_success_at().is_none_or(|at| at <= problem.since)
                || schedule.definition.target.is_for_every_worker()
        })
    }

    fn is_old(self, since: Timestamp) -> bool {
        self.now.since(since) >= self.grace_period
    }

    fn stopped(self, schedule: &Schedule) -> Option<Condition> {
        let condition = |reason| Some(Condition::new(reason, schedule.updated_at));
        match schedule.state {
            ScheduleState::Paused { .. } if schedule.is_paused_by_rule() => {
                let failed = self.failed(schedule).or_else(|| condition(Reason::PausedByRule))?;
                Some(Condition { reason: Reason::PausedByRule, ..failed })
            }
            ScheduleState::Paused { .. } => condition(Reason::Paused),
            ScheduleState::Errored { .. } => condition(Reason::Errored),
            ScheduleState::Active | ScheduleState::Finished => {
                let holds = hold::planned(self.state, schedule).filter(|hold| hold.covers(self.now));
                let conditions = holds.filter_map(|hold| match hold {
                    Hold::Freeze(freeze) => Some(Condition::new(Reason::Frozen, freeze.from)),
                    Hold::QueuePause(_, since) => Some(Condition::new(Reason::QueuePaused, since)),
                    _ => None,
                });
                conditions.min_by_key(|condition| (condition.reason, condition.since))
            }
        }
    }

    fn failed(self, schedule: &Schedule) -> Option<Condition> {
        let first_unrepaired = self.state.unrepaired(schedule.uid).map(|letter| letter.ended_at).min();
        if schedule.consecutive_failures == 0 {
            let since = first_unrepaired?;
            let latest = self.state.unrepaired(schedule.uid).max_by_key(|letter| letter.ended_at)?;
            return Some(Condition { firing: Some(latest.firing), ..Condition::new(Reason::Failed, since) });
        }
        let in_a_row = schedule.newest_outcomes().take_while(|past| past.state != FiringResult::Succeeded);
        // Older failures were dismissed.
        let counted =
            in_a_row.filter(|past| past.state.is_failure()).take(schedule.consecutive_failures as usize);
        let latest = latest_failure(schedule);
        let since = counted.last().or(latest).map_or(schedule.updated_at, RecentFiring::decided_at);
        let since = first_unrepaired.map_or(since, |first| first.min(since));
        Some(Condition {
            firing: latest.map(|past| past.id(schedule.uid)),
            ..Condition::new(Reason::Failed, since)
        })
    }

    /// A scheduled time or a timer is due, and no tick has taken it.
    fn undecided(self, schedule: &Schedule) -> Option<Condition> {
        if let Some(at) = schedule.next_at.filter(|at| self.is_old(*at)) {
            return Some(Condition::new(Reason::Undecided, at));
        }
        // Timers keep their times in a hold.
        let first = self.state.timers_of(schedule.uid)?.first()?.at;
        let from = self.state.timers_deferred_until(schedule.uid).map_or(first, |until| until.max(first));
        self.is_old(from.max(self.resumed_at(schedule))).then(|| Condition::new(Reason::TimersOverdue, first))
    }

    fn missing(self, schedule: &Schedule) -> Option<Condition> {
        Some(Condition::new(Reason::NoSuccess, self.state.missing_since(schedule)?.min(self.now)))
    }

    /// A job with `deliver: every_worker` cannot run on one of its machines.
    fn machine_away(self, schedule: &Schedule) -> Option<Condition> {
        let is_for_all = schedule.definition.target.is_for_every_worker() && schedule.is_active();
        Some(Condition::new(
            Reason::WorkerAway,
            is_for_all.then(|| self.state.roster().away_since(schedule))??,
        ))
    }

    fn lacks_follow_up(self, schedule: &Schedule) -> Option<Condition> {
        let mut names = schedule.definition.actions().filter_map(Action::schedule);
        let cause = Some(names.find(|name| self.state.follower_named(name).is_none())?.clone());
        schedule
            .needs_workers()
            .then(|| Condition { cause, ..Condition::new(Reason::FollowUpMissing, schedule.updated_at) })
    }

    /// Returns when a hold of the schedule or of its queue may have ended. The grace period restarts then. It does not
    /// restart for an open problem, because an edit must not resolve that.
    fn resumed_at(self, schedule: &Schedule) -> Timestamp {
        if self.ongoing_problem(schedule).is_some() {
            return Timestamp::EPOCH;
        }
        let queue = schedule.definition.target.limiting_queue().and_then(|name| self.state.queue(name));
        let resumed = self.state.problems().missed_work_of(schedule.uid).and_then(|missed| missed.resumed_at);
        queue.map(|queue| queue.updated_at).max(resumed).unwrap_or(Timestamp::EPOCH)
    }
}

fn latest_failure(schedule: &Schedule) -> Option<&RecentFiring> {
    schedule.newest_outcomes().find(|past| past.state.is_failure())
}

/// A recurring schedule has passed its `end_at` or its `max_firings`. One that had single times has simply done its
/// work.
fn ended(schedule: &Schedule) -> Option<Condition> {
    let recurs = || schedule.definition.specs.iter().any(|spec| !matches!(spec, Spec::At(_)));
    (schedule.state == ScheduleState::Finished && recurs())
        .then(|| Condition::new(Reason::Ended, schedule.watermark))
}

impl HealthContext<'_> {
    /// Returns the condition of a schedule whose work is due and does not succeed. If it last failed at `failed_at`,
    /// only what is wrong besides that counts.
    fn behind(self, schedule: &Schedule, failed_at: Option<Timestamp>) -> Option<Condition> {
        let missed = self.state.problems().missed_work_of(schedule.uid);
        if schedule.unfinished == 0 && missed.is_none() {
            return None;
        }
        let mut firings = self.sample_firings(schedule);
        // Firings that wait for a ping are left out, because they fail by themselves if it does not come.
        firings.retain(|firing| !firing.is_notification() && firing.definition.target.ping().is_none());
        let is_idle = firings.is_empty();
        let is_new = |condition: &Condition| {
            failed_at.is_none_or(|at| is_lost_after(at, schedule, condition, is_idle))
        };
        let has_old_firing = || firings.iter().any(|firing| self.is_old(due_since(firing)));
        slow(&firings)
            .or_else(|| self.not_started(schedule, &firings))
            .or_else(|| self.lost(schedule, missed?.loss?, is_idle).filter(is_new))
            .or_else(|| self.delayed(schedule, &firings, missed).filter(|it| is_new(it) || has_old_firing()))
            .or_else(|| keeps_failing(&firings).filter(|_| failed_at.is_none()))
            .or_else(|| self.overrunning(schedule, &firings))
    }

    /// A run lasts far longer than the recent ones. It causes no miss until another run is due, which can take a day.
    fn overrunning(self, schedule: &Schedule, firings: &[&Firing]) -> Option<Condition> {
        let running = firings.iter().filter_map(|firing| Some((firing.lease()?.started_at, firing.id)));
        let (since, id) = running.min()?;
        let times = |span: Span, factor: u64| Span::from_millis(span.as_millis().saturating_mul(factor));
        let expected = schedule.definition.policy.expect_duration.0.unwrap_or(Span::ZERO);
        if self.now.since(since) < times(self.grace_period, MIN_OVERRUN_PERIODS).max(expected) {
            return None;
        }
        let successes = schedule.newest_outcomes().filter(|past| past.state == FiringResult::Succeeded);
        let usual = usual_duration(successes.filter_map(RecentFiring::duration).collect());
        let limit = usual.map_or(UNKNOWN_OVERRUN, |usual| times(usual, OVERRUN_FACTOR));
        (self.now.since(since) >= limit)
            .then(|| Condition { firing: Some(id), ..Condition::new(Reason::Stuck, since) })
    }

    /// Returns the oldest unfinished firings, and the newest whose grace period can have passed, by scheduled time. The
    /// oldest alone could all be running or held, and would then hide every later firing that no worker takes.
    fn sample_firings(&self, schedule: &Schedule) -> Vec<&Firing> {
        let oldest = self.state.live_firings_of(schedule.uid).take(MAX_FIRINGS_READ);
        let mut firings: Vec<&Firing> = oldest.map(|firing| &**firing).collect();
        if let Some(&last) = firings.get(MAX_FIRINGS_READ - 1) {
            let overdue = self.state.live_firings_until(schedule.uid, self.now - self.grace_period);
            let newest = overdue.rev().take_while(|firing| firing.id > last.id).take(MAX_FIRINGS_READ);
            firings.extend(newest.map(|firing| &**firing));
            firings[MAX_FIRINGS_READ..].reverse();
        }
        firings
    }

    /// A firing could start, and no worker or node takes it. Waiting for a limit of its queue counts as a miss instead.
    fn not_started(self, schedule: &Schedule, firings: &[&Firing]) -> Option<Condition> {
        let ready = firings.iter().filter(|firing| !self.is_limited(firing)).filter_map(|firing| {
            // A backfill or a series of re-runs creates more firings than can start.
            let last_success = schedule.last_success_at().filter(|_| firing.work() == Work::Past);
            Some((firing.ready_at()?.max(last_success.unwrap_or(Timestamp::EPOCH)), *firing))
        });
        let (ready_at, firing) = ready.min_by_key(|(at, _)| *at)?;
        let since =
            self.state.roster().missed_since(schedule.uid).map_or(ready_at, |missed| missed.min(ready_at));
        let reason = match firing.definition.target.queue() {
            None if self.limit_of(firing).is_some() => Reason::QueueLimit,
            None => Reason::Unsent,
            Some(_) if self.has_only_away_workers(schedule, firing) => Reason::WorkerAway,
            Some(_) => Reason::Waiting,
        };
        let is_old = ready_at <= self.now && self.is_old(since.max(self.resumed_at(schedule)));
        is_old.then(|| Condition { firing: Some(firing.id), ..Condition::new(reason, since) })
    }

    fn has_only_away_workers(self, schedule: &Schedule, firing: &Firing) -> bool {
        let roster = self.state.roster();
        if let Some(only) = firing.worker.as_deref() {
            return roster.is_away_for(schedule, only);
        }
        firing.definition.target.queue().is_some_and(|queue| roster.has_only_away_workers(schedule, queue))
    }

    /// Returns true if the worker of an attempt is away, or has lost it and nobody is left for the next one.
    fn has_lost_its_worker(self, schedule: &Schedule, firing: &Firing) -> bool {
        match firing.lease().map(|lease| &lease.holder) {
            Some(Holder::Worker(name)) => self.state.roster().is_away_for(schedule, name),
            Some(Holder::Node(_)) => false,
            None => firing.has_lost(firing.attempt) && self.has_only_away_workers(schedule, firing),
        }
    }

    /// Returns true if a firing waits for a limit that ends by itself.
    fn is_limited(self, firing: &Firing) -> bool {
        self.limit_of(firing).is_some_and(|limit| limit != QueueLimit::Namespace)
    }

    fn limit_of(self, firing: &Firing) -> Option<QueueLimit> {
        firing.ready_at().filter(|at| *at <= self.now)?;
        query::queue_limit(self.state, Job::of_firing(self.state, firing), self.now)
    }

    /// Work was lost, and no success can come soon.
    fn lost(self, schedule: &Schedule, loss: Loss, is_idle: bool) -> Option<Condition> {
        if loss.reason == Reason::FollowUpMissing {
            let with_name = self.lacks_follow_up(schedule);
            return with_name.or(Some(Condition::new(loss.reason, loss.since)));
        }
        // A frequent job that was skipped for overlap, for example with another job of its concurrency key, soon gets
        // another chance.
        let tries_again = loss.reason == Reason::Stuck
            && schedule.next_at.is_some_and(|at| at < loss.since + LONG_GRACE_PERIOD);
        let is_final = is_idle && !tries_again && self.is_old(loss.since.max(self.resumed_at(schedule)));
        (is_final || matches!(loss.reason, Reason::TooLate | Reason::Dropped))
            .then(|| self.explain(schedule, loss.reason, loss.since, None))
    }

    /// Work is in progress, but has had too many misses for too long.
    fn delayed(
        self,
        schedule: &Schedule,
        firings: &[&Firing],
        missed: Option<&MissedWork>,
    ) -> Option<Condition> {
        let loss = missed.and_then(|missed| missed.loss);
        let due = || firings.iter().copied().filter(|firing| due_since(firing) <= self.now);
        let failed = due().map(failed_attempts).max().unwrap_or(0);
        let piled = due().filter(|firing| is_in_backlog(firing)).skip(1).count() as u64;
        let is_held_up = due().any(|firing| firing.phase == Phase::Blocked || self.is_limited(firing));
        // On one of many machines, a job can hang while it succeeds on the others.
        let alone =
            due().find(|firing| firing.worker.is_some() && firing.id.scheduled_at < schedule.watermark);
        let misses =
            (loss.map_or(0, |loss| loss.count) + failed + piled).max((is_held_up || alone.is_some()).into());

        let oldest = due().min_by_key(|firing| (firing.phase == Phase::Blocked, due_since(firing)));
        let first = oldest.map(due_since).into_iter().chain(loss.map(|loss| loss.since)).min()?;
        let since = first.max(schedule.last_success_at().unwrap_or(Timestamp::EPOCH));
        let age = |since: Timestamp| self.now.since(since.max(self.resumed_at(schedule)));
        let expected = schedule.definition.policy.expect_duration.0.unwrap_or(Span::ZERO);
        let usual = Span::from_millis(missed.map_or(0, |missed| missed.usual.as_millis().saturating_mul(2)));
        let grace_period = if misses >= REPEATED_MISSES {
            usual.clamp(self.grace_period, LONG_GRACE_PERIOD)
        } else {
            LONG_GRACE_PERIOD
        };
        if let Some(alone) = alone.filter(|firing| age(due_since(firing)) >= LONG_GRACE_PERIOD.max(expected))
        {
            return Some(self.explain(schedule, Reason::Stuck, due_since(alone), Some(alone)));
        }
        let reason = match (loss, oldest) {
            (_, Some(firing)) if self.has_lost_its_worker(schedule, firing) => Reason::WorkerAway,
            (_, Some(firing)) if failed_attempts(firing) > 0 => Reason::Retrying,
            (_, Some(firing)) if self.is_limited(firing) => Reason::QueueLimit,
            (Some(loss), _) => loss.reason,
            (None, _) => Reason::Stuck,
        };
        (misses > 0 && age(since) >= grace_period.max(expected))
            .then(|| self.explain(schedule, reason, since, oldest))
    }

    /// Names the other job if one holds the concurrency key.
    fn explain(
        self,
        schedule: &Schedule,
        reason: Reason,
        since: Timestamp,
        firing: Option<&Firing>,
    ) -> Condition {
        let is_unblocked = firing.is_some_and(|firing| firing.phase != Phase::Blocked);
        let key =
            schedule.definition.concurrency_key.as_ref().filter(|_| reason == Reason::Stuck && !is_unblocked);
        match key.and_then(|key| self.state.due().keyed(key).find(|holder| holder.uid != schedule.uid)) {
            Some(holder) => {
                let cause = self.state.schedule(holder.uid).map(|other| other.name.clone());
                Condition { reason: Reason::KeyHeld, since, firing: Some(holder), cause }
            }
            None => Condition { firing: firing.map(|firing| firing.id), ..Condition::new(reason, since) },
        }
    }
}

/// Returns true if work was lost after a failure, and not because of it. Only a success clears a loss, so it can be
/// older.
fn is_lost_after(failed_at: Timestamp, schedule: &Schedule, condition: &Condition, is_idle: bool) -> bool {
    let has_lost_last_time = schedule.newest_outcomes().next().is_some_and(|newest| {
        matches!(newest.state, FiringResult::Cancelled | FiringResult::Skipped(..))
            || is_idle && newest.scheduled_at < schedule.watermark
    });
    !matches!(condition.reason, Reason::Stuck | Reason::FollowUpMissing)
        && (condition.since > failed_at || has_lost_last_time)
}

/// Returns the longest of some durations. An outage makes a run look long, so it counts only up to a limit, unless most are
/// that long.
fn usual_duration(mut durations: Vec<Span>) -> Option<Span> {
    durations.sort_unstable();
    let longest = *durations.last()?;
    Some(longest.min(LONG_GRACE_PERIOD).max(durations[durations.len() / 2]))
}

fn keeps_failing(firings: &[&Firing]) -> Option<Condition> {
    let firing = firings.iter().find(|firing| firing.keeps_failing())?;
    Some(Condition { firing: Some(firing.id), ..Condition::new(Reason::Retrying, firing.decided.at) })
}

fn slow(firings: &[&Firing]) -> Option<Condition> {
    let firing = firings.iter().find(|firing| firing.is_slow.0)?;
    let started_at = firing.lease().map_or(firing.decided.at, |lease| lease.started_at);
    Some(Condition { firing: Some(firing.id), ..Condition::new(Reason::Slow, started_at) })
}

/// Returns since when a firing could have done its work. The time in a freeze or a jitter does not count.
fn due_since(firing: &Firing) -> Timestamp {
    match &firing.phase {
        Phase::Waiting { until } if firing.attempt.0 == 0 => *until,
        Phase::Running(lease) if firing.attempt.0 == 1 => lease.started_at,
        Phase::Ready | Phase::Blocked | Phase::Waiting { .. } | Phase::Running(_) => firing.decided.at,
    }
}

fn failed_attempts(firing: &Firing) -> u64 {
    u64::from(firing.counted_attempts()) - u64::from(firing.lease().is_some())
}

/// Returns true for one firing of each live run that should not be pending beside another. It is normal for items to run
/// concurrently, and for a backfill to wait.
const fn is_in_backlog(firing: &Firing) -> bool {
    let is_first_of_its_time = firing.kind.is_scheduled() && firing.id.run.0 == 0;
    matches!(firing.work(), Work::Live) && (is_first_of_its_time || firing.claim.0.is_some())
}

impl HealthContext<'_> {
    /// Returns the condition of a schedule with `after`. Its own failure can be just the report that an upstream
    /// schedule did not succeed, so an unhealthy upstream takes precedence over it.
    fn with_upstream(self, schedule: &Schedule, own: Option<Condition>) -> Option<Condition> {
        if own.as_ref().is_some_and(|own| own.reason != Reason::Failed) {
            return own;
        }
        match self.first_cause(schedule) {
            Some(upstream) => {
                Some(Condition { firing: upstream.firing.or(own.and_then(|own| own.firing)), ..upstream })
            }
            None => own,
        }
    }

    /// Returns the condition of the most distant upstream that holds up the schedule.
    fn first_cause(self, schedule: &Schedule) -> Option<Condition> {
        let (mut queue, mut seen) = (VecDeque::from([schedule]), BTreeSet::<&ScheduleName>::new());
        let mut first = None;
        while let Some(dependent) = queue.pop_front().filter(|_| seen.len() < MAX_VISITED) {
            for name in dependent.definition.upstream().iter().filter(|name| seen.insert(name)) {
                let cause = Some(name.clone());
                let Some(upstream) = self.state.named(name) else {
                    return Some(Condition {
                        cause,
                        ..Condition::new(Reason::UpstreamMissing, dependent.updated_at)
                    });
                };
                if self.waits_for(dependent, name) {
                    let condition = self.without_success(upstream);
                    first = condition
                        .map(|condition| Condition { reason: Reason::Upstream, cause, ..condition })
                        .or(first);
                    queue.push_back(upstream);
                }
            }
        }
        first
    }

    /// Returns false if the upstream has done its part for the present period, and no earlier one has failed for it.
    fn waits_for(self, dependent: &Schedule, upstream: &ScheduleName) -> bool {
        self.state.joins().of(dependent.uid).next_back().is_none_or(|last| {
            let has_succeeded = last.state == JoinState::Started || last.succeeded.contains(upstream);
            !(has_succeeded && (last.period.covers(self.now) || dependent.consecutive_failures > 0))
        })
    }

    /// Returns the condition of an upstream schedule that has work due. A hold counts only once it has kept a run from
    /// starting.
    fn without_success(self, upstream: &Schedule) -> Option<Condition> {
        let condition = self.own(upstream)?;
        match condition.reason {
            // Its work succeeds, or is in progress.
            Reason::FollowUpMissing | Reason::Slow | Reason::Ended => None,
            Reason::Failed if upstream.consecutive_failures == 0 => None,
            Reason::QueuePaused => {
                let since = self.state.live_firings_of(upstream.uid).next()?.decided.at.max(condition.since);
                self.is_old(since).then_some(Condition { since, ..condition })
            }
            reason if reason.is_intended() => {
                let since =
                    self.state.problems().missed_work_of(upstream.uid)?.held_from?.max(condition.since);
                self.is_old(since).then_some(Condition { since, ..condition })
            }
            _ => Some(condition),
        }
    }
}
