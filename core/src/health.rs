//! The health of a schedule: does its work get done?
//!
//! [`of`] is the only place that answers this. The API, the metrics and the messages show its value. It judges by the result:
//! work was due, and nothing has succeeded since. The [`Reason`] only explains that, so a cause that nobody foresaw is
//! unhealthy too.
//!
//! | since the last success | unhealthy |
//! |---|---|
//! | a firing failed, a time was too late to run, or an `expect_…` of the definition was missed | at once |
//! | work could start and has not, or was lost and nothing is on its way | after [`PATIENCE`] |
//! | three setbacks: lost times, failed attempts, or times that pile up | after [`PATIENCE`], or twice its usual duration |
//! | one setback | after [`LONG_PATIENCE`] |
//!
//! So a daily job that hangs is unhealthy when it has cost its next time, and a busy job can lose a time now and then.
//! Work that has stopped since a failure is the reason instead of that failure, because people can filter failures.
//!
//! `apply` never calls this module, so its rules can change without a new format version.

mod progress;
mod upstream;

pub use crate::problem::Reason;

use crate::definition::{Action, ScheduleName};
use crate::firing::{FiringId, FiringResult};
use crate::hold::{self, Hold};
use crate::problem::Problem;
use crate::schedule::{RecentFiring, Schedule, ScheduleState};
use crate::spec::Spec;
use crate::state::MachineState;
use crate::time::{Span, Timestamp};

/// How long due work can wait before its schedule is unhealthy. A failover takes less.
pub const PATIENCE: Span = Span::from_secs(60);
/// How long a schedule with a single setback can go without a success.
pub const LONG_PATIENCE: Span = Span::from_secs(2 * 3_600);

/// Whether the work of a schedule gets done.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum State {
    /// It does, or none is due.
    Healthy,
    /// It does not, and a person asked for that.
    Held,
    /// It does not.
    Unhealthy,
}

impl State {
    /// All states.
    pub const ALL: [Self; 3] = [Self::Healthy, Self::Held, Self::Unhealthy];

    /// Returns the name in the API and the metrics.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::Held => "held",
            Self::Unhealthy => "unhealthy",
        }
    }

    /// Returns the state for the result of [`of`].
    pub fn of(trouble: Option<&Trouble>) -> Self {
        trouble.map_or(
            Self::Healthy,
            |trouble| if trouble.reason.is_intended() { Self::Held } else { Self::Unhealthy },
        )
    }
}

/// Why a schedule is not healthy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Trouble {
    /// The reason.
    pub reason: Reason,
    /// Since when work does not get done.
    pub since: Timestamp,
    /// The firing to look at.
    pub firing: Option<FiringId>,
    /// Another schedule that is the cause: the first upstream with trouble, the holder of a key, or one that does not exist.
    pub cause: Option<ScheduleName>,
}

impl Trouble {
    const fn new(reason: Reason, since: Timestamp) -> Self {
        Self { reason, since, firing: None, cause: None }
    }
}

/// The state and the time for which health is judged.
#[derive(Debug, Clone, Copy)]
pub struct Judge<'a> {
    /// The state.
    pub state: &'a MachineState,
    /// The present time.
    pub now: Timestamp,
    /// [`PATIENCE`], or less in tests.
    pub patience: Span,
}

/// Returns why a schedule is not healthy, or `None` if it is. Reads a bounded part of the state.
pub fn of(judge: Judge<'_>, schedule: &Schedule) -> Option<Trouble> {
    let own = judge.own(schedule);
    let trouble =
        if schedule.definition.upstream().is_empty() { own } else { judge.with_upstream(schedule, own) }?;
    // The state remembers only 20 results, and a report remembers the start.
    let reported = judge.ongoing_problem(schedule).filter(|_| !trouble.reason.is_intended());
    Some(Trouble {
        since: reported.map_or(trouble.since, |problem| problem.since.min(trouble.since)),
        ..trouble
    })
}

/// Returns true if the reported problem of a schedule has ended. `trouble` is the result of [`of`]. A hold repairs nothing,
/// so a problem outlasts it, unless the work that was under way has succeeded.
pub fn ends(problem: &Problem, schedule: &Schedule, trouble: Option<&Trouble>) -> bool {
    let has_succeeded = schedule.last_success_at().is_some_and(|at| at >= problem.since)
        && schedule.consecutive_failures == 0
        && schedule.unfinished == 0;
    trouble.is_none_or(|trouble| {
        trouble.reason == Reason::Ended || trouble.reason.is_intended() && has_succeeded
    })
}

impl Judge<'_> {
    /// Judges a schedule without those that it runs after.
    fn own(self, schedule: &Schedule) -> Option<Trouble> {
        let failed_at = (schedule.consecutive_failures > 0)
            .then(|| latest_failure(schedule).map_or(schedule.updated_at, decided_at));
        self.stopped(schedule)
            .or_else(|| self.behind(schedule, failed_at))
            .or_else(|| self.undecided(schedule))
            .or_else(|| self.failed(schedule))
            .or_else(|| self.missing(schedule))
            .or_else(|| self.machine_away(schedule))
            .or_else(|| self.lacks_follow_up(schedule))
            .or_else(|| ended(schedule))
    }

    /// Returns the reported problem of a schedule, unless a success has interrupted it: that of a flapping schedule stays
    /// open. A job for every machine can succeed on the others.
    fn ongoing_problem(&self, schedule: &Schedule) -> Option<&Problem> {
        self.state.problems().of(schedule.uid).filter(|problem| {
            schedule.last_success_at().is_none_or(|at| at <= problem.since)
                || schedule.definition.target.is_for_every_worker()
        })
    }

    fn is_old(self, since: Timestamp) -> bool {
        self.now.since(since) >= self.patience
    }

    fn stopped(self, schedule: &Schedule) -> Option<Trouble> {
        let trouble = |reason| Some(Trouble::new(reason, schedule.updated_at));
        match schedule.state {
            ScheduleState::Paused { .. } if schedule.is_paused_by_rule() => {
                let failed = self.failed(schedule).or_else(|| trouble(Reason::PausedByRule))?;
                Some(Trouble { reason: Reason::PausedByRule, ..failed })
            }
            ScheduleState::Paused { .. } => trouble(Reason::Paused),
            ScheduleState::Errored { .. } => trouble(Reason::Errored),
            ScheduleState::Active | ScheduleState::Finished => {
                let holds = hold::planned(self.state, schedule).filter(|hold| hold.covers(self.now));
                let troubles = holds.filter_map(|hold| match hold {
                    Hold::Freeze(freeze) => Some(Trouble::new(Reason::Frozen, freeze.from)),
                    Hold::QueuePause(_, since) => Some(Trouble::new(Reason::QueuePaused, since)),
                    _ => None,
                });
                troubles.min_by_key(|trouble| (trouble.reason, trouble.since))
            }
        }
    }

    fn failed(self, schedule: &Schedule) -> Option<Trouble> {
        if schedule.consecutive_failures == 0 {
            return None;
        }
        let in_a_row = schedule.newest_outcomes().take_while(|past| past.state != FiringResult::Succeeded);
        // Older failures were dismissed.
        let counted =
            in_a_row.filter(|past| past.state.is_failure()).take(schedule.consecutive_failures as usize);
        let latest = latest_failure(schedule);
        let since = counted.last().or(latest).map_or(schedule.updated_at, decided_at);
        Some(Trouble {
            firing: latest.map(|past| past.id(schedule.uid)),
            ..Trouble::new(Reason::Failed, since)
        })
    }

    /// A scheduled time or a timer is due, and no tick has taken it.
    fn undecided(self, schedule: &Schedule) -> Option<Trouble> {
        if let Some(at) = schedule.next_at.filter(|at| self.is_old(*at)) {
            return Some(Trouble::new(Reason::Undecided, at));
        }
        // Timers keep their times in a hold.
        let first = self.state.timers_of(schedule.uid)?.first()?.at;
        let from = self.state.timers_deferred_until(schedule.uid).map_or(first, |until| until.max(first));
        self.is_old(from.max(self.resumed_at(schedule))).then(|| Trouble::new(Reason::TimersOverdue, first))
    }

    fn missing(self, schedule: &Schedule) -> Option<Trouble> {
        Some(Trouble::new(Reason::NoSuccess, self.state.missing_since(schedule)?.min(self.now)))
    }

    /// A job for every machine does not run on one of them.
    fn machine_away(self, schedule: &Schedule) -> Option<Trouble> {
        let is_for_all = schedule.definition.target.is_for_every_worker() && schedule.is_active();
        Some(Trouble::new(Reason::WorkerAway, is_for_all.then(|| self.state.roster().away_since(schedule))??))
    }

    fn lacks_follow_up(self, schedule: &Schedule) -> Option<Trouble> {
        let mut names = schedule.definition.actions().filter_map(Action::schedule);
        let cause = Some(names.find(|name| self.state.follower_named(name).is_none())?.clone());
        schedule
            .needs_workers()
            .then(|| Trouble { cause, ..Trouble::new(Reason::FollowUpMissing, schedule.updated_at) })
    }

    /// Returns when a hold of the schedule or of its queue may have ended. Work has the whole patience from then on. That
    /// does not apply to a reported problem, which an edit must not end.
    fn resumed_at(self, schedule: &Schedule) -> Timestamp {
        if self.ongoing_problem(schedule).is_some() {
            return Timestamp::EPOCH;
        }
        let queue = schedule.definition.target.queue().and_then(|name| self.state.queue(name));
        let resumed = self.state.problems().arrears_of(schedule.uid).and_then(|arrears| arrears.resumed_at);
        queue.map(|queue| queue.updated_at).max(resumed).unwrap_or(Timestamp::EPOCH)
    }
}

fn latest_failure(schedule: &Schedule) -> Option<&RecentFiring> {
    schedule.newest_outcomes().find(|past| past.state.is_failure())
}

fn decided_at(past: &RecentFiring) -> Timestamp {
    past.scheduled_at + Span::from_millis(past.lateness_ms.into())
}

/// A recurring schedule has passed its `end_at` or its `max_firings`. One that had single times has simply done its work.
fn ended(schedule: &Schedule) -> Option<Trouble> {
    let recurs = || schedule.definition.specs.iter().any(|spec| !matches!(spec, Spec::At(_)));
    (schedule.state == ScheduleState::Finished && recurs())
        .then(|| Trouble::new(Reason::Ended, schedule.watermark))
}
