//! Plans a restore: works out from the backup what the lost cluster could have done until now, and lists that in-doubt
//! work so that an operator can decide about it.
//!
//! Most of that is simple: which holds last, and how far the pace of a backfill allows it to get. The periods of
//! schedules with `after` need a search. Such a period starts once all its upstream schedules have succeeded for it, so
//! the planner follows the times that each schedule could have run for through `on_success`, `on_failure` and `after`.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use imbl::OrdMap;

use super::{Planner, undecided_after};
use crate::machine::command::RecordRestore;
use crate::model::backfill::Backfill;
use crate::model::definition::{Action, Delivery, ScheduleName, Target};
use crate::model::firing::{Firing, MayHaveRun};
use crate::model::follow_up::FollowUpAction;
use crate::model::schedule::Schedule;
use crate::primitives::format::{Needs, Since};
use crate::primitives::id::{LogIndex, ScheduleUid};
use crate::primitives::time::{Span, Timestamp};
use crate::query;
use crate::query::hold::{self, Hold};
use crate::recurrence::period::Period;
use crate::state::MachineState;
use crate::state::join::JoinState;
use crate::state::recovery_window::{BackupAnalysis, FREEZE, Gap, WorkOrigin};

/// The maximum number of periods of one schedule that are searched for one that could have started. After them, all are
/// in doubt.
const SEARCHED_PERIODS: usize = 1_000;
const MILLISECOND: Span = Span::from_millis(1);

/// The number of timers that are named for one schedule.
const NAMED_TIMERS: usize = 10;

/// For each schedule, one range with all the times that it could have run for.
#[derive(Default)]
struct Ranges {
    ranges: BTreeMap<ScheduleUid, Period>,
    /// The schedules whose range has grown since their followers were visited.
    grown: Vec<ScheduleUid>,
}

impl Ranges {
    fn add(&mut self, uid: ScheduleUid, range: Period) {
        let known = self.ranges.get(&uid).copied();
        let range = known.map_or(range, |known| union(known, range));
        if known != Some(range) {
            self.ranges.insert(uid, range);
            self.grown.push(uid);
        }
    }
}

impl Planner {
    /// Plans the command that makes the state of a backup that of a restored cluster. `from` is the log's time in the
    /// backup. Reads all schedules.
    pub fn restore(
        &mut self,
        state: &MachineState,
        from: Timestamp,
        now: Timestamp,
        hold: bool,
    ) -> RecordRestore {
        let analysis = self.gap(state, from, now).analysis;
        RecordRestore { from, hold, analysis, needs: Needs }
    }

    /// Returns the recovery window that a restore of this state would have at `now`.
    pub fn gap(&mut self, state: &MachineState, from: Timestamp, now: Timestamp) -> Gap {
        let mut gap = Gap::new(state, LogIndex(state.applied().0 + 1), from, now);
        let paused_queues = state.queues().filter(|(_, queue)| queue.paused.is_some());
        let mut analysis = BackupAnalysis {
            paused_queues: paused_queues.map(|(name, _)| name.clone()).collect(),
            ..BackupAnalysis::default()
        };
        for schedule in state.schedules_after(None) {
            for hold in hold::planned(state, schedule).filter(|hold| hold.covers(from) && hold.covers(now)) {
                match hold {
                    Hold::Pause(_) => _ = analysis.paused.insert(schedule.uid),
                    // The hold of an earlier restore was meant to be released.
                    Hold::Freeze(freeze) if &*freeze.name == FREEZE && state.held_gap().is_some() => {}
                    Hold::Freeze(_) => _ = analysis.frozen.insert(schedule.uid),
                    _ => {}
                }
            }
        }
        // What an earlier restore has left in doubt stays so.
        let earlier = state.gap.as_ref().and_then(|gap| gap.analysis.0.clone()).unwrap_or_default();
        for backfill in state.backfills().filter(|backfill| backfill.is_running()) {
            let allowed = times_allowed(backfill, now).max(earlier.backfills.get(&backfill.id).copied());
            analysis.backfills.extend(allowed.map(|allowed| (backfill.id, allowed)));
        }
        let known = earlier.periods.iter().filter(|(uid, _)| state.schedule(**uid).is_some());
        analysis.periods = known.map(|(uid, range)| (*uid, *range)).collect();
        if state.schedules_after(None).any(|schedule| !schedule.definition.upstream().is_empty()) {
            self.add_periods(state, &gap, &mut analysis.periods);
        }
        gap.analysis = Since(Some(Arc::new(analysis)));
        gap
    }

    /// Adds the periods that could have started, if somebody had lifted every hold.
    fn add_periods(&mut self, state: &MachineState, gap: &Gap, periods: &mut OrdMap<ScheduleUid, Period>) {
        let mut ranges = self.own_ranges(state, gap);
        while let Some(uid) = ranges.grown.pop() {
            let Some(schedule) = state.schedule(uid) else { continue };
            let range = ranges.ranges[&uid];
            let names = schedule.definition.actions().filter_map(Action::schedule);
            names
                .filter_map(|name| state.named_now_or_before(name))
                .for_each(|next| ranges.add(next.uid, range));
            for dependent in state.joins().dependents(&schedule.name).filter_map(|uid| state.schedule(uid)) {
                if let Some(range) = self.startable_range(state, dependent, &ranges.ranges) {
                    periods.entry(dependent.uid).and_modify(|it| *it = union(*it, range)).or_insert(range);
                    ranges.add(dependent.uid, range);
                }
            }
        }
    }

    /// Returns the ranges of the work that the backup contains.
    fn own_ranges(&mut self, state: &MachineState, gap: &Gap) -> Ranges {
        let mut ranges = Ranges::default();
        let has_followers = |schedule: &&Arc<Schedule>| {
            schedule.definition.actions().next().is_some()
                || state.joins().dependents(&schedule.name).next().is_some()
        };
        for schedule in state.schedules_after(None).filter(has_followers) {
            let series = self.series_of(state, schedule).ok().filter(|_| schedule.watermark < gap.until);
            let times = series.and_then(|series| series.first_and_last_in(schedule.watermark, gap.until));
            let timers =
                state.timers_of(schedule.uid).into_iter().flat_map(|set| set.by_time(Timestamp::EPOCH, ""));
            let timers = timers.map(|timer| timer.at).take_while(|at| *at <= gap.until);
            let all = times.into_iter().flat_map(|(first, last)| [first, last]).chain(timers);
            all.map(instant).reduce(union).into_iter().for_each(|range| ranges.add(schedule.uid, range));
        }
        for firing in state.live_firings() {
            let classify =
                |schedule: &Arc<Schedule>| gap.classify(state, schedule, WorkOrigin::Unfinished(firing));
            if state.schedule(firing.id.uid).map(classify) > Some(MayHaveRun::No) {
                let followers = followers(state, firing).map(|follower| follower.uid);
                followers
                    .chain([firing.id.uid])
                    .for_each(|uid| ranges.add(uid, instant(firing.logical_time())));
            }
        }
        for backfill in state.backfills().filter(|it| it.is_running() && it.position < it.plan.until) {
            let range =
                Period { from: backfill.position.next_millis(), until: backfill.plan.until.next_millis() };
            ranges.add(backfill.uid, range);
        }
        for follow_up in state.follow_ups() {
            let uid = match follow_up.next {
                FollowUpAction::Trigger(_) => state.follower(follow_up).map(|follower| follower.uid),
                FollowUpAction::Join { .. } => Some(follow_up.cause.firing.uid),
                FollowUpAction::Notify { .. } => None,
            };
            uid.into_iter().for_each(|uid| ranges.add(uid, instant(follow_up.cause.logical_time())));
        }
        // The check of a period that is over counts the successes that have waited for further results.
        for (_, join) in state.joins().iter() {
            if let JoinState::Waiting { check_at, cause } = &join.state
                && *check_at <= gap.until
            {
                ranges.add(cause.firing.uid, instant(cause.logical_time()));
            }
        }
        // A late report can still turn such a failure into a success.
        for (lost, _) in state.lost.iter() {
            ranges.add(lost.id.uid, instant(lost.runs_for.0.chain_at.unwrap_or(lost.id.scheduled_at)));
        }
        ranges
    }

    /// Returns the times of the upstream schedules up to the last period that could have started.
    fn startable_range(
        &mut self,
        state: &MachineState,
        dependent: &Schedule,
        ranges: &BTreeMap<ScheduleUid, Period>,
    ) -> Option<Period> {
        let upstream = dependent.definition.upstream();
        let range_of = |name: &ScheduleName| ranges.get(&state.named(name)?.uid).copied();
        let mut all = upstream.iter().filter_map(range_of).reduce(union)?;
        for _ in 0..SEARCHED_PERIODS {
            let last = all.until - MILLISECOND;
            let join = state.joins().at(dependent.uid, last);
            let period =
                join.map(|join| join.period).or_else(|| self.period(state, &dependent.definition, last));
            let Some(period) = period else { break };
            let could_succeed = |name: &ScheduleName| {
                join.is_some_and(|join| join.succeeded.contains(name) || join.unsettled.0.contains(name))
                    || range_of(name).is_some_and(|range| range.overlaps(period))
            };
            if join.is_none_or(|join| !join.has_started()) && upstream.iter().all(could_succeed) {
                break;
            }
            let earlier = upstream.iter().filter_map(range_of).filter(|range| range.from < period.from);
            all.until = earlier.map(|range| range.until.min(period.from)).max()?;
        }
        Some(all)
    }
}

/// Returns the schedules that `on_success` and `on_failure` of a firing trigger.
fn followers<'a>(state: &'a MachineState, firing: &'a Firing) -> impl Iterator<Item = &'a Arc<Schedule>> {
    let names = firing.definition.actions().filter_map(Action::schedule);
    names.filter_map(|name| state.triggered(name, firing.followers.0.as_ref().and_then(|it| it.get(name))))
}

/// Returns how many times a backfill can have fired or skipped by `now`. `None` if it cannot have made a further step.
fn times_allowed(backfill: &Backfill, now: Timestamp) -> Option<u64> {
    let steps = now.since(backfill.next_at).as_millis().checked_div(backfill.plan.pace.as_millis());
    (backfill.next_at <= now)
        .then(|| steps.map_or(u64::MAX, |steps| backfill.fired + backfill.skipped + steps + 1))
}

fn instant(at: Timestamp) -> Period {
    Period { from: at, until: at.next_millis() }
}

fn union(one: Period, other: Period) -> Period {
    Period { from: one.from.min(other.from), until: one.until.max(other.until) }
}

/// The work of one schedule that the lost cluster may have done.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GapWork {
    pub name: ScheduleName,
    /// The number of its scheduled times.
    pub times: u64,
    /// The first and the last of them.
    pub range: Option<(Timestamp, Timestamp)>,
    /// How many of them `catch_up` fires.
    pub fires: u64,
    pub timers: u64,
    /// The keys of the first ones.
    pub keys: Vec<Box<str>>,
    /// The number of its firings that have not ended.
    pub unfinished: u64,
    /// The number of times that its backfill has still to run.
    pub backfill: u64,
    /// The schedules whose runs may have started it, through `on_success`, `on_failure` or `after`.
    pub follows: Vec<ScheduleName>,
    /// Whether all this ends as `unknown`, and does not start.
    pub is_at_most_once: bool,
}

/// The schedules that others may have started, each with those others.
type Causes<'a> = BTreeMap<ScheduleUid, BTreeSet<&'a ScheduleName>>;
/// A schedule, the one that starts it, and how.
type Edge<'a> = (&'a Schedule, &'a ScheduleName, WorkOrigin<'static>);

/// The state of a backup or of a held cluster, with the recovery window of its restore.
#[derive(Clone, Copy)]
struct Restored<'a> {
    state: &'a MachineState,
    gap: &'a Gap,
}

impl Planner {
    /// Returns the in-doubt work that this cluster has not done, by the name of the schedule. `now` is when it would
    /// start. Reads all schedules, and all timers of the recovery window.
    pub fn gap_work(&mut self, state: &MachineState, gap: &Gap, now: Timestamp) -> Vec<GapWork> {
        let restored = Restored { state, gap };
        let mut causes = restored.causes();
        let repeats = |schedule: &Schedule| {
            !matches!(schedule.definition.target, Target::Ping(..) | Target::Backup(..))
        };
        let all =
            state.by_name(Bound::Unbounded).filter(|schedule| repeats(schedule)).map(|schedule| GapWork {
                follows: causes.remove(&schedule.uid).into_iter().flatten().cloned().collect(),
                ..self.own_work(restored, schedule, now)
            });
        all.filter(|work| {
            work.times + work.timers + work.unfinished + work.backfill > 0 || !work.follows.is_empty()
        })
        .collect()
    }

    fn own_work(&mut self, restored: Restored<'_>, schedule: &Schedule, now: Timestamp) -> GapWork {
        let (Restored { state, gap }, until) = (restored, restored.gap.until);
        let is_in_doubt = |origin| gap.classify(state, schedule, origin).is_in_doubt(&schedule.definition);
        let is_due =
            state.first_undecided(schedule).is_some_and(|at| is_in_doubt(WorkOrigin::ScheduledTime(at)));
        let series = is_due.then(|| self.series_of(state, schedule).ok()).flatten();
        let fires = if is_due { self.decide(state, schedule, now).fire } else { Vec::new() };
        let after = undecided_after(state, schedule);
        let timers = || {
            let all =
                state.timers_of(schedule.uid).into_iter().flat_map(|set| set.by_time(Timestamp::EPOCH, ""));
            all.take_while(|timer| is_in_doubt(WorkOrigin::Timer(timer.at)))
        };
        let firings = state.live_firings_of(schedule.uid);
        let unfinished = firings.filter(|it| restored.classify(schedule, it).is_in_doubt(&it.definition));
        let backfill = restored.backfill_times(schedule).take_while(|origin| is_in_doubt(*origin));
        GapWork {
            name: schedule.name.clone(),
            times: series.as_ref().map_or(0, |series| series.count(after, until)),
            range: series.and_then(|series| series.first_and_last_in(after, until)),
            fires: fires.iter().filter(|fire| fire.scheduled_at <= until).count() as u64,
            timers: timers().count() as u64,
            keys: timers().take(NAMED_TIMERS).map(|timer| timer.key.into()).collect(),
            unfinished: unfinished.count() as u64,
            backfill: backfill.count() as u64,
            follows: Vec::new(),
            is_at_most_once: schedule.definition.policy.delivery == Delivery::AtMostOnce,
        }
    }
}

impl<'a> Restored<'a> {
    /// Returns the mark of an unfinished firing, or the one that the restore will give it.
    fn classify(self, schedule: &Schedule, firing: &Firing) -> MayHaveRun {
        if self.state.applied() < self.gap.index {
            self.gap.classify(self.state, schedule, WorkOrigin::Unfinished(firing))
        } else if self.gap.analysis.0.is_none() && firing.logical_time() <= self.gap.until {
            // A restore at format version 6 marks nothing.
            MayHaveRun::Likely
        } else {
            firing.may_have_run.0
        }
    }

    /// Returns the times that the running backfill of a schedule has left.
    fn backfill_times(self, schedule: &Schedule) -> impl Iterator<Item = WorkOrigin<'static>> + use<> {
        let backfill = query::running_backfill(self.state, schedule.uid);
        let left =
            backfill.map(|it| (it.id, it.fired + it.skipped..it.instants.saturating_sub(it.already_fired)));
        left.into_iter().flat_map(|(id, left)| left.map(move |done| WorkOrigin::Backfill(id, done)))
    }

    /// Follows all in-doubt work through `on_success`, `on_failure` and `after`.
    fn causes(self) -> Causes<'a> {
        let Self { state, gap } = self;
        let mut open: Vec<Edge<'a>> = Vec::new();
        for schedule in state.schedules_after(None) {
            let first_timer = state.timers_of(schedule.uid).and_then(|set| set.first());
            let own = (state.first_undecided(schedule).map(WorkOrigin::ScheduledTime).into_iter())
                .chain(first_timer.map(|timer| WorkOrigin::Timer(timer.at)))
                .chain(self.backfill_times(schedule).take(1));
            let own = own.map(|origin| gap.classify(state, schedule, origin)).max().unwrap_or_default();
            open.extend(self.next(schedule, own));
            for firing in state.live_firings_of(schedule.uid) {
                let cause = self.classify(schedule, firing);
                let followers = followers(state, firing);
                open.extend(followers.map(|next| (&**next, &schedule.name, WorkOrigin::FollowUp(cause))));
                open.extend(self.dependents(schedule, cause));
            }
        }
        for follow_up in state.follow_ups() {
            let (Some(next), cause) = (state.follower(follow_up), gap.cause_of(follow_up)) else { continue };
            let origin = match follow_up.next {
                FollowUpAction::Trigger(_) => Some(WorkOrigin::FollowUp(cause)),
                FollowUpAction::Join { .. } => self.period(next, cause),
                FollowUpAction::Notify { .. } => None,
            };
            open.extend(origin.map(|origin| (&**next, &follow_up.cause.schedule, origin)));
        }
        let (mut causes, mut visited) = (Causes::new(), BTreeSet::new());
        while let Some((schedule, cause, origin)) = open.pop() {
            let may_have_run = gap.classify(state, schedule, origin);
            if may_have_run.is_in_doubt(&schedule.definition) {
                causes.entry(schedule.uid).or_default().insert(cause);
            }
            if visited.insert((schedule.uid, may_have_run)) {
                open.extend(self.next(schedule, may_have_run));
            }
        }
        causes
    }

    /// Returns what a run of a schedule starts.
    fn next(self, schedule: &'a Schedule, cause: MayHaveRun) -> impl Iterator<Item = Edge<'a>> {
        let names = schedule.definition.actions().filter_map(Action::schedule);
        let followers = names.filter_map(move |name| self.state.named_now_or_before(name));
        let followers = followers.map(move |next| (&**next, &schedule.name, WorkOrigin::FollowUp(cause)));
        followers.chain(self.dependents(schedule, cause))
    }

    fn dependents(self, schedule: &'a Schedule, cause: MayHaveRun) -> impl Iterator<Item = Edge<'a>> {
        let dependents =
            self.state.joins().dependents(&schedule.name).filter_map(move |uid| self.state.schedule(uid));
        dependents.filter_map(move |next| Some((&**next, &schedule.name, self.period(next, cause)?)))
    }

    /// Returns the periods of a schedule with `after` that could have started, as one.
    fn period(self, dependent: &Schedule, cause: MayHaveRun) -> Option<WorkOrigin<'static>> {
        Some(WorkOrigin::Period(*self.gap.analysis.0.as_ref()?.periods.get(&dependent.uid)?, cause))
    }
}
