//! Predicts what happens to the scheduled times that fall into a hold (a pause, freeze or limit). It uses the planner's
//! own rule, so that the prediction matches the later decision.

use campanile_api::hold::{Hold as ShownHold, times_name};
use campanile_api::upcoming::FrozenTimes;
use campanile_core::model::maintenance::Deferral;
use campanile_core::model::schedule::Schedule;
use campanile_core::plan::{Freezes, PlannerOptions};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::query::hold::{self, Hold, Kind, Times};
use campanile_core::recurrence::occurrences::Occurrences;
use campanile_core::state::MachineState;

use crate::reports::planners::Planners;

const MILLISECOND: Span = Span::from_millis(1);

/// The holds of the times of one schedule.
pub(crate) struct Forecast<'a> {
    state: &'a MachineState,
    schedule: &'a Schedule,
    series: &'a Occurrences,
    options: PlannerOptions,
    /// Caches the end of the most recently queried freeze, and the first of its times that runs afterwards.
    known: Option<(Timestamp, Timestamp)>,
}

impl<'a> Forecast<'a> {
    pub(crate) const fn new(
        state: &'a MachineState,
        schedule: &'a Schedule,
        series: &'a Occurrences,
        planners: &Planners,
    ) -> Self {
        Self { state, schedule, series, options: planners.options, known: None }
    }

    /// Returns what holds a scheduled time, with the outcome for that time.
    pub(crate) fn hold_at(&mut self, at: Timestamp) -> Option<ShownHold> {
        let hold = hold::for_schedule(self.state, self.schedule, at)?;
        let times = times_name(self.outcome(hold, at)).into();
        Some(ShownHold { times, ..ShownHold::of(hold, &self.schedule.definition) })
    }

    /// Returns what becomes of a time in a hold. For a freeze, [`Times::CatchUp`] means that it runs at the end.
    pub(crate) fn outcome(&mut self, hold: Hold<'_>, at: Timestamp) -> Times {
        let times = hold.kind().times_of(&self.schedule.definition);
        let (Hold::Freeze(freeze), Times::CatchUp) = (hold, times) else { return times };
        let known = self.known.filter(|(until, _)| *until == freeze.until);
        let first = known
            .map_or_else(|| self.first_run(&Freezes::of(self.state, self.schedule), at), |(_, first)| first);
        self.known = Some((freeze.until, first));
        if at < first { Times::Skipped } else { times }
    }

    /// Returns what a freeze would do with the `count` times inside it. `None` stands for a freeze that skips them.
    pub(crate) fn frozen_times(&self, freeze: Option<Deferral>, count: u64) -> FrozenTimes {
        let late = match (Kind::of_freeze(freeze.is_some()).times_of(&self.schedule.definition), freeze) {
            (Times::CatchUp, Some(freeze)) => {
                let mut alone = Freezes::default();
                alone.add(&self.schedule.definition, freeze.from..freeze.until, Some(freeze));
                let first = self.first_run(&alone, freeze.from).min(freeze.until);
                self.series.count(first - MILLISECOND, freeze.until - MILLISECOND).min(count)
            }
            (Times::Skipped, _) => 0,
            (Times::CatchUp | Times::Wait | Times::Overlap, _) => count,
        };
        FrozenTimes { schedule: self.schedule.name.to_string(), late, skipped: count - late }
    }

    /// Returns the first of the undecided times that a freeze still holds at `at`, and their number.
    pub(crate) fn held_before(&self, at: Timestamp) -> Option<(Timestamp, u64)> {
        let first = self.state.first_undecided(self.schedule)?;
        let is_held = first < at
            && self.schedule.next_at != Some(first)
            && hold::for_schedule(self.state, self.schedule, first)?.covers(at);
        is_held.then(|| (first, self.series.count(first - MILLISECOND, at - MILLISECOND)))
    }

    fn first_run(&self, freezes: &Freezes, at: Timestamp) -> Timestamp {
        let rule = self.schedule.definition.catch_up();
        freezes.first_run(&self.options, rule, self.series, self.schedule.watermark, at)
    }
}
