//! Answers "what runs tonight?": scheduled times and periods, with their holds and usual durations.

use std::collections::BTreeMap;
use std::ops::{Bound, Range};

use campanile_core::machine::Machine;
use campanile_core::model::definition::ScheduleName;
use campanile_core::model::firing::FiringResult;
use campanile_core::model::maintenance::Deferral;
use campanile_core::model::schedule::{Schedule, ScheduleState};
use campanile_core::plan::Forecast;
use campanile_core::primitives::id::ScheduleUid;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::query::hold::{self, Hold};
use campanile_core::query::start_estimate::{MAX_DEPTH, StartEstimator};
use campanile_core::recurrence::occurrences::{Occurrences, ParseCache, SearchBudget};
use campanile_core::recurrence::period::Period;
use campanile_core::state::MachineState;

use super::Reports;
use crate::reports::planners::report_budget;
use campanile_api::hold::{Hold as ShownHold, times_name};
use campanile_api::problem::Problem;
use campanile_api::time::{DurationText, Rfc3339};
use campanile_api::upcoming::{FrozenTimes, Upcoming, UpcomingWork};

/// Maximum number of schedules that are evaluated.
const MAX_SCHEDULES: u64 = 10_000;
/// Maximum number of items in a response.
const MAX_ITEMS: usize = 1_000;
/// A schedule with more times than this is summarized in one item.
const MAX_LISTED: usize = 24;
/// The number of successes from which the usual duration is taken.
const SAMPLES: usize = 3;
const MILLISECOND: Span = Span::from_millis(1);

/// The first times of one schedule, each with its hold, and the number of all its times.
type Times = (Vec<(Timestamp, Option<ShownHold>)>, u64);

/// A hypothetical freeze over the whole range, by what it would do with scheduled times.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PlannedFreeze {
    /// It skips them.
    Skip,
    /// The catch-up rule decides at its end.
    CatchUp,
    /// Likewise, but each schedule runs once.
    RunOnce,
}

impl Reports<'_> {
    /// Lists the work of the selected schedules in a range that is not in the past. Slow.
    pub fn upcoming(
        &self,
        machine: &Machine,
        range: Range<Timestamp>,
        selects: &dyn Fn(&Schedule) -> bool,
        freeze: Option<PlannedFreeze>,
    ) -> Result<Upcoming, Problem> {
        let (from, to) = (Rfc3339(range.start), Rfc3339(range.end));
        let mut found = Upcoming {
            from,
            to,
            schedules: 0,
            times: 0,
            complete: true,
            items: Vec::new(),
            frozen: Vec::new(),
        };
        let deferral = freeze.filter(|freeze| *freeze != PlannedFreeze::Skip).map(|freeze| Deferral {
            from: range.start,
            until: range.end,
            run_once: freeze == PlannedFreeze::RunOnce,
        });
        let (budget, mut items) = (report_budget(), Vec::new());
        // One search for all schedules, because many run after the same ones.
        let definition_of = |name: &ScheduleName| Some(&*machine.named(name)?.definition);
        let mut texts = ParseCache::default();
        let mut chains = StartEstimator::new(&definition_of, &**machine, &mut texts, &budget);
        for schedule in machine.by_name(Bound::Unbounded).filter(|schedule| selects(schedule)) {
            found.schedules += 1;
            found.complete &= found.schedules <= MAX_SCHEDULES && !budget.is_exhausted();
            let Some(range) = open_part(schedule, &range).filter(|_| found.complete) else { continue };
            let (mut times, count) = if schedule.definition.upstream().is_empty() {
                let Some(series) = self.series_from(machine, schedule, range.start) else { continue };
                let mut forecast = Forecast::of(machine, schedule, &series, self.planners.options);
                let (times, count) = own_times(machine, schedule, &range, &series, &mut forecast, &budget);
                // The end of an active freeze also decides the times that it has held so far.
                let held = deferral.and_then(|freeze| held_before(machine, schedule, &series, freeze.from));
                let deferral = deferral
                    .map(|freeze| Deferral { from: held.map_or(freeze.from, |(first, _)| first), ..freeze });
                let frozen = count + held.map_or(0, |(_, count)| count);
                // A freeze cannot hold a job that runs elsewhere and only pings.
                let is_held = freeze.is_some() && frozen > 0 && schedule.definition.target.ping().is_none();
                if is_held && found.frozen.len() < MAX_ITEMS {
                    let late = forecast.late_runs(deferral, frozen);
                    found.frozen.push(FrozenTimes {
                        schedule: schedule.name.to_string(),
                        late,
                        skipped: frozen - late,
                    });
                }
                (times, count)
            } else {
                let times = period_times(machine, schedule, &range, &mut chains);
                found.complete &= !budget.is_exhausted();
                times
            };
            found.times += count;
            let is_frequent = times.len() > MAX_LISTED;
            if is_frequent {
                times = vec![(times[0].0, times.iter().find_map(|(_, hold)| hold.clone()))];
            }
            items.extend(
                times.into_iter().map(|(at, hold)| (at, schedule, hold, if is_frequent { count } else { 1 })),
            );
        }
        items.sort_by_key(|(at, schedule, ..)| (*at, !schedule.definition.upstream().is_empty()));
        found.complete &= items.len() <= MAX_ITEMS;
        let mut usual: BTreeMap<ScheduleUid, Option<u64>> = BTreeMap::new();
        for (at, schedule, hold, count) in items.into_iter().take(MAX_ITEMS) {
            let usual_ms = match usual.get(&schedule.uid) {
                Some(known) => *known,
                None => *usual.entry(schedule.uid).or_insert(self.usual_ms(machine, schedule)?),
            };
            found.items.push(UpcomingWork {
                schedule: schedule.name.to_string(),
                at: Rfc3339(at),
                count,
                after: schedule.definition.upstream().iter().map(ToString::to_string).collect(),
                fixed_delay: schedule.definition.fixed_delay().map(DurationText),
                hold,
                usual_ms,
            });
        }
        Ok(found)
    }

    /// Returns the scheduled times. Those of a fixed delay depend on its runs, so it has one: its earliest from `from` on.
    fn series_from(&self, machine: &Machine, schedule: &Schedule, from: Timestamp) -> Option<Occurrences> {
        let Some(delay) = schedule.definition.fixed_delay() else {
            return self.planners.with(|planner| planner.series_of(machine, schedule)).ok();
        };
        let due = machine.fixed_delay_due(schedule).unwrap_or(self.now() + delay);
        let once = schedule.definition.only_at(Some(due.max(from)));
        self.planners.with(|planner| planner.series(machine, &once)).ok()
    }

    fn usual_ms(&self, machine: &Machine, schedule: &Schedule) -> Result<Option<u64>, Problem> {
        let mut durations = Vec::new();
        for past in
            schedule.newest_outcomes().filter(|past| past.state == FiringResult::Succeeded).take(SAMPLES)
        {
            let attempt =
                self.history.firing(machine, past.id(schedule.uid))?.and_then(|mut it| it.attempts.pop());
            durations
                .extend(attempt.and_then(|it| Some(it.ended_at()?.0.since(it.started_at.0).as_millis())));
        }
        durations.sort_unstable();
        Ok(durations.get(durations.len() / 2).copied())
    }
}

/// Returns what holds a scheduled time, with the outcome for that time.
pub(crate) fn hold_at(
    state: &MachineState,
    schedule: &Schedule,
    forecast: &mut Forecast<'_>,
    at: Timestamp,
) -> Option<ShownHold> {
    let hold = hold::for_schedule(state, schedule, at)?;
    let times = times_name(forecast.outcome(hold.kind(), at)).into();
    Some(ShownHold { times, ..ShownHold::of(hold, &schedule.definition) })
}

/// Returns the first of the undecided times that a freeze still holds at `at`, and their number.
fn held_before(
    state: &MachineState,
    schedule: &Schedule,
    series: &Occurrences,
    at: Timestamp,
) -> Option<(Timestamp, u64)> {
    let first = state.first_undecided(schedule)?;
    let is_held = first < at
        && schedule.next_at != Some(first)
        && hold::for_schedule(state, schedule, first)?.covers(at);
    is_held.then(|| (first, series.count(first - MILLISECOND, at - MILLISECOND)))
}

/// Returns the part of a range in which the state of a schedule lets it have times.
fn open_part(schedule: &Schedule, range: &Range<Timestamp>) -> Option<Range<Timestamp>> {
    let from = match schedule.state {
        ScheduleState::Active => range.start,
        ScheduleState::Paused { until, .. } => until?.max(range.start),
        ScheduleState::Errored { .. } | ScheduleState::Finished => return None,
    };
    Some(from.max(schedule.watermark.next_millis())..range.end).filter(|part| !part.is_empty())
}

fn own_times(
    state: &MachineState,
    schedule: &Schedule,
    range: &Range<Timestamp>,
    series: &Occurrences,
    forecast: &mut Forecast<'_>,
    budget: &SearchBudget,
) -> Times {
    let (after, until) = (range.start - MILLISECOND, range.end - MILLISECOND);
    let left = schedule.definition.max_firings.map_or(u64::MAX, |max| max.saturating_sub(schedule.fired));
    let count = series.count_with(after, until, budget).min(left);
    let next = |after: Timestamp| Some(series.next_of(after, budget)?.1.at);
    let listed =
        std::iter::successors(next(after), |at| next(*at)).take(count.min(MAX_LISTED as u64 + 1) as usize);
    let first_held = freeze_starts(state, schedule, range).filter_map(|from| next(from - MILLISECOND));
    let later = first_held.filter(|at| count > MAX_LISTED as u64 && range.contains(at));
    (listed.chain(later).map(|at| (at, hold_at(state, schedule, forecast, at))).collect(), count)
}

fn period_times(
    state: &MachineState,
    schedule: &Schedule,
    range: &Range<Timestamp>,
    chains: &mut StartEstimator<'_, MachineState>,
) -> Times {
    let mut starts = chains.starts(&schedule.name, range.start, range.end - MILLISECOND);
    starts.retain(|(_, period)| {
        !state.joins().at(schedule.uid, period.from).is_some_and(|join| join.has_started())
    });
    let with_hold = |(at, period): &(Timestamp, Period)| {
        let hold = hold::for_schedule(state, schedule, *at)
            .or_else(|| held_upstream(state, schedule, *period, chains));
        (*at, hold.map(|hold| ShownHold::of(hold, &schedule.definition)))
    };
    let first_held =
        freeze_starts(state, schedule, range).filter_map(|from| starts.iter().find(|(at, _)| *at >= from));
    let later = first_held.filter(|_| starts.len() > MAX_LISTED);
    (starts.iter().take(MAX_LISTED + 1).chain(later).map(with_hold).collect(), starts.len() as u64)
}

/// Returns the starts of a schedule's freezes in a range. A freeze can hold a frequent schedule after the times that
/// are listed.
fn freeze_starts<'a>(
    state: &'a MachineState,
    schedule: &'a Schedule,
    range: &'a Range<Timestamp>,
) -> impl Iterator<Item = Timestamp> + 'a {
    let starts = hold::planned(state, schedule)
        .filter_map(|hold| if let Hold::Freeze(freeze) = hold { Some(freeze.from) } else { None });
    starts.filter(|from| range.contains(from))
}

/// Returns the nearest upstream schedule whose time in a period is held.
fn held_upstream<'a>(
    state: &'a MachineState,
    schedule: &'a Schedule,
    period: Period,
    chains: &mut StartEstimator<'_, MachineState>,
) -> Option<Hold<'a>> {
    let mut names: Vec<&ScheduleName> = schedule.definition.upstream().iter().collect();
    for index in 0..MAX_DEPTH * MAX_DEPTH {
        let name = *names.get(index)?;
        let upstream = state.named(name)?;
        if hold::for_schedule(state, upstream, chains.time_in(name, period, false)?).is_some() {
            return Some(Hold::Upstream(name));
        }
        names.extend(upstream.definition.upstream());
    }
    None
}
