//! Holds: the reasons why work that is due does not start, such as a pause, a freeze or a limit.
//!
//! [`for_schedule`] and [`for_firing`] say what holds work, and [`Kind::effects`] says what each hold does. `apply`
//! reads the effects of pauses and freezes on times and timers, so a change of those needs a new format version. The
//! other effects describe what the machine and [`crate::query::health`] do; the manual shows them all.

use std::sync::Arc;

use strum::VariantArray;

use super::QueueLimit;
use super::worker::Job;
use crate::model::definition::{CatchUp, Definition, ScheduleName};
use crate::model::event::SkipReason;
use crate::model::firing::{ConcurrencyGroup, Firing, FiringId, Phase};
use crate::model::maintenance::{Maintenance, MaintenanceKind};
use crate::model::schedule::{Schedule, ScheduleState};
use crate::primitives::format::{FormatVersion, Needs};
use crate::primitives::time::Timestamp;
use crate::query;
use crate::recurrence::period::Period;
use crate::state::MachineState;

/// The maximum number of firings of a schedule that are searched for one that blocks another.
const SEARCHED: usize = 1_000;

/// The kinds of holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, VariantArray)]
pub enum Kind {
    /// The schedule is paused.
    Pause,
    /// Its queue is paused.
    QueuePause,
    /// A freeze selects it.
    Freeze,
    /// A freeze selects it, and leaves its times to `catch_up`. A restore holds the cluster with such a freeze.
    FreezeWithCatchUp,
    /// An earlier firing of the schedule has not ended.
    Overlap,
    /// A firing of another schedule has its concurrency key.
    Key,
    /// Its queue has reached a limit.
    QueueLimit,
    /// Its namespace has reached its limit of firings.
    NamespaceLimit,
    /// A schedule that it runs after has not succeeded for the period.
    Upstream,
}

/// What a hold does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Effects {
    /// To a scheduled time.
    pub times: Times,
    /// To a timer that is due.
    pub timers: Timers,
    /// Whether a retry waits for its end.
    pub delays_retries: bool,
    /// Whether the `deadline` of held work runs. It begins with the firing.
    pub deadlines_run: bool,
    /// Whether the schedule is `held`. Otherwise its health follows from its results.
    pub excuses: bool,
}

/// What becomes of a scheduled time in a hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Times {
    /// It does not run.
    Skipped,
    /// It stays undecided. At the end, `catch_up` decides as after an outage.
    CatchUp,
    /// It runs at the end.
    Wait,
    /// The overlap rule decides.
    Overlap,
}

/// What becomes of a timer that is due in a hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Timers {
    /// It stays pending, so it can still be rescheduled or cancelled.
    Stay,
    /// It fires, and its firing waits.
    Wait,
    /// It runs.
    Run,
}

impl Kind {
    pub const ALL: &[Self] = Self::VARIANTS;

    /// Returns what holds of this kind do.
    pub const fn effects(self) -> Effects {
        let (times, timers, delays_retries, deadlines_run, excuses) = match self {
            Self::Pause => (Times::Skipped, Timers::Stay, true, true, true),
            Self::QueuePause => (Times::Wait, Timers::Stay, true, true, true),
            Self::Freeze => (Times::Skipped, Timers::Stay, true, true, true),
            Self::FreezeWithCatchUp => (Times::CatchUp, Timers::Stay, true, true, true),
            Self::Overlap | Self::Key => (Times::Overlap, Timers::Wait, true, true, false),
            Self::QueueLimit => (Times::Wait, Timers::Wait, true, true, false),
            Self::NamespaceLimit => (Times::Skipped, Timers::Run, false, true, false),
            Self::Upstream => (Times::Wait, Timers::Run, false, false, false),
        };
        Effects { times, timers, delays_retries, deadlines_run, excuses }
    }

    /// Returns what becomes of a time of this definition. With unlimited catch-up, a pause or a freeze skips nothing. A
    /// job that only sends pings runs elsewhere, so it cannot be made to wait.
    pub fn times_of(self, definition: &Definition) -> Times {
        self.times_at(definition, FormatVersion::NEWEST)
    }

    /// Like [`Kind::times_of`], for a log of this format version.
    pub(crate) fn times_at(self, definition: &Definition, format: FormatVersion) -> Times {
        let keeps_all = definition.catch_up_at(format) == CatchUp::UNLIMITED;
        match self {
            Self::Freeze | Self::FreezeWithCatchUp if definition.target.ping().is_some() => Times::Skipped,
            Self::Pause if keeps_all => Times::CatchUp,
            Self::Freeze if keeps_all => Times::Wait,
            _ => self.effects().times,
        }
    }

    /// Returns the kind of a freeze.
    pub const fn of_freeze(catch_up: bool) -> Self {
        if catch_up { Self::FreezeWithCatchUp } else { Self::Freeze }
    }
}

/// Why work is held.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Hold<'a> {
    /// The schedule is paused, until this time if there is one.
    Pause(Option<Timestamp>),
    /// This queue is paused, since this time.
    QueuePause(&'a Arc<str>, Timestamp),
    /// This freeze selects the schedule.
    Freeze(&'a Maintenance),
    /// It waits for a firing of its schedule.
    Overlap(Option<FiringId>),
    /// It waits for this firing of another schedule.
    Key(FiringId),
    /// Its queue has reached this limit.
    QueueLimit(QueueLimit),
    /// Its namespace has reached its limit of firings.
    NamespaceLimit,
    /// It waits for this schedule.
    Upstream(&'a ScheduleName),
}

impl Hold<'_> {
    pub const fn kind(self) -> Kind {
        match self {
            Self::Pause(_) => Kind::Pause,
            Self::QueuePause(..) => Kind::QueuePause,
            Self::Freeze(freeze) => Kind::of_freeze(freeze.catch_up.0),
            Self::Overlap(_) => Kind::Overlap,
            Self::Key(_) => Kind::Key,
            Self::QueueLimit(_) => Kind::QueueLimit,
            Self::NamespaceLimit => Kind::NamespaceLimit,
            Self::Upstream(_) => Kind::Upstream,
        }
    }

    /// Returns its planned end. [`Timestamp::NEVER`] if it has none.
    pub const fn until(self) -> Timestamp {
        match self {
            Self::Pause(Some(until)) => until,
            Self::Freeze(freeze) => freeze.until,
            _ => Timestamp::NEVER,
        }
    }

    /// Returns true if it holds at `at`, as far as is planned. `at` is not in the past, unless it is a freeze.
    pub fn covers(self, at: Timestamp) -> bool {
        if let Self::Freeze(freeze) = self { freeze.covers(at) } else { at < self.until() }
    }
}

/// Returns the current and the planned holds that users have put on a schedule: its pause, the freezes that select it,
/// and the pause of its queue. Freezes that have ended are among them.
pub fn planned<'a>(state: &'a MachineState, schedule: &'a Schedule) -> impl Iterator<Item = Hold<'a>> {
    let pause = match schedule.state {
        ScheduleState::Paused { until, .. } => Some(Hold::Pause(until)),
        ScheduleState::Active | ScheduleState::Errored { .. } | ScheduleState::Finished => None,
    };
    let windows = (!state.windows().is_empty()).then(|| state.windows().iter()).into_iter().flatten();
    let freezes =
        windows.filter(|window| window.kind == MaintenanceKind::Freeze && window.selector.selects(schedule));
    pause
        .into_iter()
        .chain(freezes.map(|freeze| Hold::Freeze(freeze)))
        .chain(queue_pause(state, &schedule.definition))
}

/// Returns what holds a scheduled time of a schedule. Of several holds, it is one that skips the time, or else the one
/// that ends last.
pub fn for_schedule<'a>(state: &'a MachineState, schedule: &'a Schedule, at: Timestamp) -> Option<Hold<'a>> {
    let weight =
        |hold: &Hold<'_>| (hold.kind().times_of(&schedule.definition) == Times::Skipped, hold.until());
    planned(state, schedule).filter(|hold| hold.covers(at)).max_by_key(weight)
}

/// Returns what would hold the next time or period of a schedule if it were due at `now`, including holds that no user
/// has asked for.
pub fn for_next<'a>(state: &'a MachineState, schedule: &'a Schedule, now: Timestamp) -> Option<Hold<'a>> {
    let is_full = || state.is_at_firing_limit(schedule, now);
    let upstream = || {
        let join = state.joins().at(schedule.uid, now).filter(|join| !join.has_started())?;
        schedule.definition.upstream().iter().find(|name| !join.succeeded.contains(name))
    };
    for_schedule(state, schedule, now)
        .or_else(|| is_full().then_some(Hold::NamespaceLimit))
        .or_else(|| upstream().map(Hold::Upstream))
}

/// Returns what keeps the next attempt of a firing from starting at `now`.
pub fn for_firing<'a>(state: &'a MachineState, firing: &'a Firing, now: Timestamp) -> Option<Hold<'a>> {
    match firing.phase {
        Phase::Running(_) => None,
        _ if firing.is_on_hold.0 => Some(Hold::Pause(None)),
        Phase::Blocked => Some(blocker(state, firing, now)),
        Phase::Ready | Phase::Waiting { .. } => (state
            .freeze_of(firing, now)
            .map(|freeze| Hold::Freeze(freeze)))
        .or_else(|| queue_pause(state, &firing.definition))
        .or_else(|| query::queue_limit(state, Job::of_firing(state, firing), now).map(Hold::QueueLimit)),
    }
}

/// Returns why a run has not started, now that `catch_up` skips it. `overtaken` is the reason if it was not allowed to start,
/// or if the cluster was down.
pub(crate) fn skip_reason(
    state: &MachineState,
    run: &Firing,
    overtaken: SkipReason,
    now: Timestamp,
) -> SkipReason {
    // If it has waited for several things, the one that took more than half of the time counts.
    let since = run.id.scheduled_at;
    let is_most = |from: Timestamp, until: Timestamp| {
        2 * until.since(from.max(since)).as_millis() > now.since(since).as_millis()
    };
    // If its decision was late too, an earlier outage has taken that time.
    let is_long_outage = |outage: Period| match outage.until > run.decided.at {
        true => is_most(outage.from.max(run.decided.at) - run.decided.at.since(since), outage.until),
        false => is_most(outage.from, outage.until),
    };
    // The run that has held the job last may have ended, or wait for its retry.
    let last_end = || {
        let ended = state.schedule(run.id.uid)?.newest_outcomes().find(|past| past.attempts > 0);
        let retrying = state.firings_of_job(run).take(SEARCHED).filter_map(|it| it.claim.0?.ran_until);
        retrying.chain(ended.and_then(|past| past.ended_at())).max()
    };
    let has_started = |id| state.firing(id).is_some_and(|other| other.counted_attempts() > 0);
    match for_firing(state, run, now) {
        Some(Hold::Freeze(_)) => SkipReason::Frozen(Needs),
        _ if state.freeze_of(run, since.halfway_to(now)).is_some() => SkipReason::Frozen(Needs),
        _ if run.excluded_until().is_some_and(|until| is_most(since, until)) => overtaken,
        _ if state.current_leader().last_outage.0.is_some_and(is_long_outage) => overtaken,
        Some(Hold::Overlap(Some(other)) | Hold::Key(other)) if has_started(other) => SkipReason::Overlap,
        Some(Hold::Key(_)) => SkipReason::Overlap,
        _ if run.claim.0.is_some()
            && run.worker.is_none()
            && last_end().is_some_and(|at| is_most(since, at)) =>
        {
            SkipReason::Overlap
        }
        _ if run.definition.target.queue().is_none() => SkipReason::Backlog,
        _ if query::queue_limit(state, Job::of_firing(state, run), now).is_some() => SkipReason::Backlog,
        _ => SkipReason::NoWorker,
    }
}

fn queue_pause<'a>(state: &'a MachineState, definition: &'a Definition) -> Option<Hold<'a>> {
    let name = definition.target.limiting_queue()?;
    Some(Hold::QueuePause(name, state.queue(name)?.paused.as_ref()?.at))
}

fn blocker<'a>(state: &MachineState, blocked: &Firing, now: Timestamp) -> Hold<'a> {
    if let Some(holder) = query::blocking::blocker(state, blocked, now.max(state.clock())).map(|it| it.id) {
        return if holder.uid == blocked.id.uid { Hold::Overlap(Some(holder)) } else { Hold::Key(holder) };
    }
    let mut own = state.firings_of_job(blocked).take(SEARCHED);
    match (own.find(|live| live.phase != Phase::Blocked), blocked.waits_in()) {
        (None, ConcurrencyGroup::Key(key)) => {
            state.due().keyed(&key).next().map_or(Hold::Overlap(None), Hold::Key)
        }
        (own, _) => Hold::Overlap(own.map(|live| live.id)),
    }
}
