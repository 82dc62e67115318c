//! Predicts what becomes of the scheduled times that fall into a hold. It uses the planner's own rule, so the prediction
//! matches the later decision.

use super::{Freezes, PlannerOptions};
use crate::model::definition::Definition;
use crate::model::maintenance::Deferral;
use crate::model::schedule::Schedule;
use crate::primitives::time::{Span, Timestamp};
use crate::query::hold::{Kind, Times};
use crate::recurrence::occurrences::Occurrences;
use crate::state::MachineState;

const MILLISECOND: Span = Span::from_millis(1);

/// The forecast for one schedule.
#[derive(Debug)]
pub struct Forecast<'a> {
    definition: &'a Definition,
    series: &'a Occurrences,
    freezes: Freezes,
    watermark: Timestamp,
    options: PlannerOptions,
    /// The end of the hold that was asked for last, and the first of its times that runs. Lists ask for many times of one hold.
    known: Option<(Timestamp, Timestamp)>,
}

impl<'a> Forecast<'a> {
    /// Returns the forecast of a stored schedule.
    pub fn of(
        state: &MachineState,
        schedule: &'a Schedule,
        series: &'a Occurrences,
        options: PlannerOptions,
    ) -> Self {
        let freezes = Freezes::of(state, schedule);
        Self { watermark: schedule.watermark, options, ..Self::new(&schedule.definition, series, freezes) }
    }

    /// Returns the forecast of a definition, none of whose times has been decided.
    pub fn new(definition: &'a Definition, series: &'a Occurrences, freezes: Freezes) -> Self {
        let options = PlannerOptions::default();
        Self { definition, series, freezes, watermark: Timestamp::EPOCH, options, known: None }
    }

    /// Returns what becomes of a time in a hold of this kind. For a freeze, [`Times::CatchUp`] means that it runs at the end.
    pub fn outcome(&mut self, kind: Kind, at: Timestamp) -> Times {
        let times = kind.times_of(self.definition);
        if kind != Kind::FreezeWithCatchUp || times != Times::CatchUp {
            return times;
        }
        let until = self.freezes.end_of_hold(at);
        let first = match self.known {
            Some((end, first)) if end == until => first,
            _ => self.first_run(&self.freezes, at),
        };
        self.known = Some((until, first));
        if at < first { Times::Skipped } else { times }
    }

    /// Returns how many of the `count` times inside a further freeze would run at its end. `None` stands for a freeze that
    /// skips them.
    pub fn late_runs(&self, freeze: Option<Deferral>, count: u64) -> u64 {
        match (Kind::of_freeze(freeze.is_some()).times_of(self.definition), freeze) {
            (Times::CatchUp, Some(freeze)) => {
                let mut alone = Freezes::default();
                alone.add(self.definition, freeze.from..freeze.until, Some(freeze));
                let first = self.first_run(&alone, freeze.from).min(freeze.until);
                self.series.count(first - MILLISECOND, freeze.until - MILLISECOND).min(count)
            }
            (Times::Skipped, _) => 0,
            (Times::CatchUp | Times::Wait | Times::Overlap, _) => count,
        }
    }

    fn first_run(&self, freezes: &Freezes, at: Timestamp) -> Timestamp {
        freezes.first_run(&self.options, self.definition.catch_up(), self.series, self.watermark, at)
    }
}
