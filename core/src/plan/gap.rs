//! Lists the work in the gap of a restore, so that an operator can decide about it.

use std::ops::Bound;

use super::{Planner, undecided_after};
use crate::definition::{Delivery, ScheduleName, Target};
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
    /// Whether all this ends as `unknown`, and does not start.
    pub is_at_most_once: bool,
}

impl Planner {
    /// Returns the work up to `until` that has not been done, by the name of the schedule. `now` is when it would start.
    /// Reads all schedules, and all timers up to `until`.
    pub fn gap_work(&mut self, state: &MachineState, until: Timestamp, now: Timestamp) -> Vec<GapWork> {
        let repeats = |schedule: &Schedule| {
            !matches!(schedule.definition.target, Target::Ping(..) | Target::Backup(..))
        };
        let schedules = state.by_name(Bound::Unbounded).filter(|schedule| repeats(schedule));
        let all = schedules.map(|schedule| self.work_of(state, schedule, until, now));
        all.filter(|work| work.times + work.timers + work.unfinished > 0).collect()
    }

    fn work_of(
        &mut self,
        state: &MachineState,
        schedule: &Schedule,
        until: Timestamp,
        now: Timestamp,
    ) -> GapWork {
        let is_due = state.first_undecided(schedule).is_some_and(|first| first <= until);
        let series = is_due.then(|| self.series(state, &schedule.definition).ok()).flatten();
        let (after, mut fires) = (undecided_after(state, schedule), 0);
        if is_due {
            fires = self
                .decide(state, schedule, now)
                .fire
                .iter()
                .filter(|fire| fire.scheduled_at <= until)
                .count();
        }
        let timers = || {
            let all =
                state.timers_of(schedule.uid).into_iter().flat_map(|set| set.by_time(Timestamp::EPOCH, ""));
            all.take_while(|timer| timer.at <= until)
        };
        let unfinished = state.live_firings_of(schedule.uid).filter(|firing| firing.logical_time() <= until);
        GapWork {
            name: schedule.name.clone(),
            times: series.as_ref().map_or(0, |series| series.count(after, until)),
            range: series.and_then(|series| series.first_and_last_in(after, until)),
            fires: fires as u64,
            timers: timers().count() as u64,
            keys: timers().take(NAMED_TIMERS).map(|timer| timer.key.into()).collect(),
            unfinished: unfinished.count() as u64,
            is_at_most_once: schedule.definition.policy.delivery == Delivery::AtMostOnce,
        }
    }
}
