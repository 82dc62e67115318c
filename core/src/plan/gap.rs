//! Lists the work that is in doubt after a restore, so that an operator can decide about it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use super::{Planner, restore, undecided_after};
use crate::definition::{Action, Delivery, ScheduleName, Target};
use crate::firing::{Firing, MayHaveRun};
use crate::follow_up::FollowUpAction;
use crate::gap::Gap;
use crate::id::ScheduleUid;
use crate::in_doubt::Origin;
use crate::query;
use crate::schedule::Schedule;
use crate::state::MachineState;
use crate::time::Timestamp;

/// The number of timers that are named for one schedule.
const NAMED_TIMERS: usize = 10;

/// The work of one schedule that the lost cluster may have done.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GapWork {
    /// The schedule.
    pub name: ScheduleName,
    /// The number of its scheduled times.
    pub times: u64,
    /// The first and the last of them.
    pub range: Option<(Timestamp, Timestamp)>,
    /// How many of them `catch_up` fires.
    pub fires: u64,
    /// The number of its timers.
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
type Edge<'a> = (&'a Schedule, &'a ScheduleName, Origin<'static>);

/// The state of a backup or of a held cluster, with the gap of its restore.
#[derive(Clone, Copy)]
struct Restored<'a> {
    state: &'a MachineState,
    gap: &'a Gap,
}

impl Planner {
    /// Returns the work in a gap that has not been done, by the name of the schedule. `now` is when it would start.
    /// Reads all schedules, and all timers of the gap.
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
        let is_due = state.first_undecided(schedule).is_some_and(|at| is_in_doubt(Origin::ScheduledTime(at)));
        let series = is_due.then(|| self.series(state, &schedule.definition).ok()).flatten();
        let fires = if is_due { self.decide(state, schedule, now).fire } else { Vec::new() };
        let after = undecided_after(state, schedule);
        let timers = || {
            let all =
                state.timers_of(schedule.uid).into_iter().flat_map(|set| set.by_time(Timestamp::EPOCH, ""));
            all.take_while(|timer| is_in_doubt(Origin::Timer(timer.at)))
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
            self.gap.classify(self.state, schedule, Origin::Unfinished(firing))
        } else if self.gap.analysis.0.is_none() && firing.logical_time() <= self.gap.until {
            // A restore at format version 6 marks nothing.
            MayHaveRun::Likely
        } else {
            firing.may_have_run.0
        }
    }

    /// Returns the times that the running backfill of a schedule has left.
    fn backfill_times(self, schedule: &Schedule) -> impl Iterator<Item = Origin<'static>> + use<> {
        let backfill = query::running_backfill(self.state, schedule.uid);
        let left =
            backfill.map(|it| (it.id, it.fired + it.skipped..it.instants.saturating_sub(it.already_fired)));
        left.into_iter().flat_map(|(id, left)| left.map(move |done| Origin::Backfill(id, done)))
    }

    /// Follows all work of the gap through `on_success`, `on_failure` and `after`.
    fn causes(self) -> Causes<'a> {
        let Self { state, gap } = self;
        let mut open: Vec<Edge<'a>> = Vec::new();
        for schedule in state.schedules_after(None) {
            let first_timer = state.timers_of(schedule.uid).and_then(|set| set.first());
            let own = (state.first_undecided(schedule).map(Origin::ScheduledTime).into_iter())
                .chain(first_timer.map(|timer| Origin::Timer(timer.at)))
                .chain(self.backfill_times(schedule).take(1));
            let own = own.map(|origin| gap.classify(state, schedule, origin)).max().unwrap_or_default();
            open.extend(self.next(schedule, own));
            for firing in state.live_firings_of(schedule.uid) {
                let cause = self.classify(schedule, firing);
                let followers = restore::followers(state, firing);
                open.extend(followers.map(|next| (&**next, &schedule.name, Origin::FollowUp(cause))));
                open.extend(self.dependents(schedule, cause));
            }
        }
        for follow_up in state.follow_ups() {
            let (Some(next), cause) = (state.follower(follow_up), gap.cause_of(follow_up)) else { continue };
            let origin = match follow_up.next {
                FollowUpAction::Trigger(_) => Some(Origin::FollowUp(cause)),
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
        let followers = followers.map(move |next| (&**next, &schedule.name, Origin::FollowUp(cause)));
        followers.chain(self.dependents(schedule, cause))
    }

    fn dependents(self, schedule: &'a Schedule, cause: MayHaveRun) -> impl Iterator<Item = Edge<'a>> {
        let dependents =
            self.state.joins().dependents(&schedule.name).filter_map(move |uid| self.state.schedule(uid));
        dependents.filter_map(move |next| Some((&**next, &schedule.name, self.period(next, cause)?)))
    }

    /// Returns the periods of a schedule with `after` that could have started, as one.
    fn period(self, dependent: &Schedule, cause: MayHaveRun) -> Option<Origin<'static>> {
        Some(Origin::Period(*self.gap.analysis.0.as_ref()?.periods.get(&dependent.uid)?, cause))
    }
}
