//! Detects schedules and machines whose problem comes and goes.
//!
//! The first end of a problem is reported at once. If the problem returns soon, it is flapping: that is reported too,
//! and it then stays open until it has been gone for the whole period of stability.
//!
//! ```text
//!   runs       ✓ ✗ ✓ ✓ ✗ ✓ ✓ ✓ ✗ ✓ ✗ ✓ ✓ ✓ ✓ ✓ ✓ ✓ ✓
//!   messages     ▲ ▼   ▲             └── stable ──┘ ▼
//! ```
//! This state is only in the leader's memory. A new leader infers from the replicated state which problems were kept
//! open for flapping.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use campanile_core::definition::NoticeKind;
use campanile_core::firing::FiringResult;
use campanile_core::format::Needs;
use campanile_core::health::{Reason, Trouble};
use campanile_core::id::{LogIndex, ScheduleUid};
use campanile_core::machine::Machine;
use campanile_core::problem::Problem;
use campanile_core::schedule::Schedule;
use campanile_core::time::{Span, Timestamp};

use crate::notify::Pace;

/// A schedule is stable after this many good runs. One that fails one run in five has such a streak by chance only once
/// in 7,500 failures.
const STABLE_RUNS: u64 = 40;
/// The longest period of stability, in multiples of [`Pace::stable_after`].
const LONGEST_PERIOD: u64 = 12;
/// If the interval of a schedule exceeds this multiple of [`Pace::stable_after`], its period of stability is not
/// extended, because each failure of such a rare job deserves an alert.
const LONGEST_INTERVAL: u64 = 4;
/// A flapping problem is reported again if it lasts without a break for the period of stability divided by this.
const LASTING_DIVISOR: u64 = 4;

/// What the leader's tasks know about flapping. Clones share it.
#[derive(Debug, Clone)]
pub(super) struct Flapping {
    pace: Pace,
    known: Arc<Mutex<State>>,
}

#[derive(Debug, Default)]
struct State {
    open: BTreeMap<ScheduleUid, OpenProblem>,
    /// The schedules that have recovered lately, each with the time until which a new problem is a relapse.
    recovered: BTreeMap<ScheduleUid, Timestamp>,
    /// The machines that are away, or came back lately.
    workers: BTreeMap<Arc<str>, Presence>,
}

#[derive(Debug)]
struct OpenProblem {
    since: Timestamp,
    is_flapping: bool,
    /// [`Problem::confirmed`] at the last check. A failure between two checks changes it.
    confirmed: LogIndex,
    unhealthy_at: Timestamp,
    /// The start of the current streak without a success, and whether it has been alerted.
    streak: Option<(Timestamp, bool)>,
    longest_streak: Span,
    /// The reasons seen so far among those that are all reported as the event `missing`.
    reasons: BTreeSet<Reason>,
}

#[derive(Debug)]
struct Presence {
    is_away: bool,
    /// When `is_away` last changed.
    since: Timestamp,
    is_flapping: bool,
}

/// What becomes of an open problem.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    Close,
    Keep,
    /// It was flapping, and has become worse.
    ReportAgain,
}

impl Flapping {
    /// Starts a term as leader.
    pub(super) fn new(pace: Pace, state: &Machine) -> Self {
        let (mut known, now) = (State::default(), state.clock());
        for schedule in state.problems().schedules().filter_map(|uid| state.schedule(uid)) {
            let problem =
                state.problems().of(schedule.uid).filter(|it| was_kept_open(it, schedule, now, pace));
            known.open.extend(problem.map(|problem| (schedule.uid, OpenProblem::new(problem, true, now))));
        }
        let is_held = |at: Timestamp| u128::from(now.since(at).as_millis()) > 2 * pace.gap.as_millis();
        let returns =
            state.notices().iter().filter(|it| it.kind == NoticeKind::Served(Needs) && is_held(it.first_at));
        for name in returns.flat_map(|notice| &notice.workers.0) {
            known
                .workers
                .insert(Arc::clone(name), Presence { is_away: false, since: now, is_flapping: true });
        }
        Self { pace, known: Arc::new(Mutex::new(known)) }
    }

    /// Starts a check: updates which machines are away, and forgets what no longer matters.
    pub(super) fn advance(&self, state: &Machine, now: Timestamp) {
        let State { open, recovered, workers } = &mut *self.lock();
        // Forget a problem that a user has dismissed, so that the next failure is alerted as a new one.
        open.retain(|uid, known| {
            state.problems().of(*uid).is_some_and(|problem| problem.since == known.since)
        });
        recovered.retain(|_, until| now < *until);
        let away: BTreeSet<&Arc<str>> = state.roster().away().map(|(_, name)| name).collect();
        for (name, worker) in workers.iter_mut().filter(|(name, it)| it.is_away != away.contains(name)) {
            let is_away = away.contains(name);
            *worker = Presence { is_away, since: now, is_flapping: worker.is_flapping || is_away };
        }
        for name in away {
            workers.entry(Arc::clone(name)).or_insert(Presence {
                is_away: true,
                since: now,
                is_flapping: false,
            });
        }
        workers.retain(|_, worker| worker.is_away || now.since(worker.since) < self.pace.stable_after);
    }

    /// Decides what happens to the open problem of a schedule at one check. `has_ended` says whether its cause is gone.
    pub(super) fn evaluate(
        &self,
        (schedule, problem): (&Schedule, &Problem),
        condition: Option<&Trouble>,
        has_ended: bool,
        now: Timestamp,
    ) -> Verdict {
        let (State { open, recovered, .. }, period) = (&mut *self.lock(), self.period(schedule));
        let known = open
            .entry(schedule.uid)
            .or_insert_with(|| OpenProblem::new(problem, recovered.remove(&schedule.uid).is_some(), now));
        if !has_ended || std::mem::replace(&mut known.confirmed, problem.confirmed) != problem.confirmed {
            (known.unhealthy_at, known.confirmed) = (now, problem.confirmed);
        }
        if let Some(condition) = condition.filter(|_| !has_ended) {
            let is_worse = !condition.reason.is_intended() && known.is_worse(condition, period, now);
            return if known.is_flapping && is_worse { Verdict::ReportAgain } else { Verdict::Keep };
        }
        known.end_streak();
        let can_return = condition.is_none() && schedule.is_active();
        if known.is_flapping && can_return && now.since(known.unhealthy_at) < period {
            return Verdict::Keep;
        }
        recovered.insert(schedule.uid, now + period);
        Verdict::Close
    }

    /// Returns true if the problem of a schedule has just returned. A problem that has become worse since then no
    /// longer counts as mere flapping.
    pub(super) fn has_relapsed(&self, uid: ScheduleUid) -> bool {
        let is_first =
            |known: &OpenProblem| known.longest_streak == Span::ZERO || known.streak.is_none_or(|it| !it.1);
        self.lock().open.get(&uid).is_some_and(|known| known.is_flapping && is_first(known))
    }

    /// Returns true if a machine has left again soon after its return, and has not been present for long since.
    pub(super) fn is_worker_flapping(&self, name: &str) -> bool {
        self.lock().workers.get(name).is_some_and(|worker| worker.is_flapping)
    }

    /// Returns how long a flapping machine can be away before it is alerted anyway.
    pub(super) const fn lasting_absence(&self) -> Span {
        Span::from_millis(self.pace.stable_after.as_millis() / LASTING_DIVISOR)
    }

    /// Returns how long a schedule must be healthy to count as stable. It follows from the median of its last
    /// intervals.
    fn period(&self, schedule: &Schedule) -> Span {
        let times: BTreeSet<Timestamp> = schedule.newest_outcomes().map(|past| past.scheduled_at).collect();
        let mut intervals: Vec<u64> =
            times.iter().zip(times.iter().skip(1)).map(|(one, next)| next.since(*one).as_millis()).collect();
        intervals.sort_unstable();
        let unit = self.pace.stable_after.as_millis();
        let interval = intervals.get(intervals.len() / 2).filter(|it| **it <= LONGEST_INTERVAL * unit);
        Span::from_millis(interval.map_or(unit, |it| (it * STABLE_RUNS).clamp(unit, LONGEST_PERIOD * unit)))
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl OpenProblem {
    const fn new(problem: &Problem, is_flapping: bool, now: Timestamp) -> Self {
        Self {
            since: problem.since,
            is_flapping,
            confirmed: problem.confirmed,
            unhealthy_at: now,
            streak: None,
            longest_streak: Span::ZERO,
            reasons: BTreeSet::new(),
        }
    }

    /// Returns true, once, if a condition lasts much longer than earlier ones, or is reported as `missing` for a new
    /// reason.
    fn is_worse(&mut self, condition: &Trouble, period: Span, now: Timestamp) -> bool {
        let (start, is_alerted) = self.streak.get_or_insert((condition.since, condition.since <= self.since));
        let threshold = (2 * self.longest_streak.as_millis())
            .clamp(period.as_millis() / LASTING_DIVISOR, period.as_millis());
        let is_lasting = !*is_alerted && now.since(*start).as_millis() > threshold;
        let is_other = condition.reason.event() == NoticeKind::Missing
            && self.reasons.insert(condition.reason)
            && self.reasons.len() > 1;
        *is_alerted |= is_lasting;
        is_lasting || is_other
    }

    fn end_streak(&mut self) {
        let length = self.streak.take().map_or(Span::ZERO, |(start, _)| self.unhealthy_at.since(start));
        self.longest_streak = self.longest_streak.max(length).max(Span::from_millis(1));
    }
}

/// Returns true if a problem has stayed open after a success, which only happens to a flapping schedule.
fn was_kept_open(problem: &Problem, schedule: &Schedule, now: Timestamp, pace: Pace) -> bool {
    let mut earlier = schedule.newest_outcomes().skip(1);
    let has_succeeded = earlier
        .any(|past| past.state == FiringResult::Succeeded && past.scheduled_at > problem.since)
        || schedule
            .last_success_at()
            .is_some_and(|at| at > problem.since && now.since(at) > pace.grace_period);
    has_succeeded && !schedule.definition.target.is_for_every_worker()
}
