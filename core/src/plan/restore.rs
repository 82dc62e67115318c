//! Plans a restore: reads from the backup what the lost cluster could have done until now.
//!
//! Most of that is plain: which holds last, and how far the pace of a backfill allows it to get. The periods of schedules
//! with `after` need a search. Such a period starts once all its upstream schedules have succeeded for it, so the planner
//! follows the times that each schedule could have run for through `on_success`, `on_failure` and `after`.

use std::collections::BTreeMap;
use std::sync::Arc;

use imbl::OrdMap;

use super::Planner;
use crate::backfill::Backfill;
use crate::command::RecordRestore;
use crate::definition::{Action, ScheduleName};
use crate::firing::{Firing, MayHaveRun};
use crate::follow_up::FollowUpAction;
use crate::format::{Needs, Since};
use crate::gap::{BackupAnalysis, FREEZE, Gap};
use crate::hold::{self, Hold};
use crate::id::{LogIndex, ScheduleUid};
use crate::in_doubt::Origin;
use crate::join::JoinState;
use crate::period::Period;
use crate::schedule::Schedule;
use crate::state::MachineState;
use crate::time::{Span, Timestamp};

/// The most periods of one schedule that are searched for one that could have started. After them, all are in doubt.
const SEARCHED_PERIODS: usize = 1_000;
const MILLISECOND: Span = Span::from_millis(1);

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
    /// Plans the command that makes the state of a backup that of a restored cluster. `from` is the log's time in the backup.
    /// Reads all schedules.
    pub fn restore(
        &mut self,
        state: &MachineState,
        from: Timestamp,
        now: Timestamp,
        hold: bool,
    ) -> RecordRestore {
        let analysis = (state.format_level().0 >= 7).then(|| self.gap(state, from, now).analysis.0).flatten();
        RecordRestore { from, hold, analysis: Since(analysis), needs: Needs }
    }

    /// Returns the gap that a restore of this state would have at `now`.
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
            let series =
                self.series(state, &schedule.definition).ok().filter(|_| schedule.watermark < gap.until);
            let times = series.and_then(|series| series.first_and_last_in(schedule.watermark, gap.until));
            let timers =
                state.timers_of(schedule.uid).into_iter().flat_map(|set| set.by_time(Timestamp::EPOCH, ""));
            let timers = timers.map(|timer| timer.at).take_while(|at| *at <= gap.until);
            let all = times.into_iter().flat_map(|(first, last)| [first, last]).chain(timers);
            all.map(instant).reduce(union).into_iter().for_each(|range| ranges.add(schedule.uid, range));
        }
        for firing in state.live_firings() {
            let classify =
                |schedule: &Arc<Schedule>| gap.classify(state, schedule, Origin::Unfinished(firing));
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
pub(super) fn followers<'a>(
    state: &'a MachineState,
    firing: &'a Firing,
) -> impl Iterator<Item = &'a Arc<Schedule>> {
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
