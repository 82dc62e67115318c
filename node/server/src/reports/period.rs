//! Summarizes the runs of each schedule in a period, beside those of the period before, for `campanile report`.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ops::Range;

use campanile_api::problem::Problem;
use campanile_api::stats::{DayReport, Report, RunTotals, ScheduleReport};
use campanile_api::time::Rfc3339;
use campanile_core::machine::Machine;
use campanile_core::model::definition::ScheduleName;
use campanile_core::primitives::id::ScheduleUid;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::query::health::{self, HealthContext, State};

use super::schedule_lookup::has_labels;
use crate::history::totals::{Totals, start_of_day};
use crate::history::{HistoryStore, NamespaceFilter};

const DAY: Span = Span::from_secs(86_400);
/// Maximum number of schedules that a report lists.
const MAX_LISTED: usize = 100_000;
/// A median that has grown by less than this is noise, whatever the ratio is.
const MIN_SLOWDOWN_MS: u64 = 1_000;

/// Selects schedules. A deleted one has no labels.
#[derive(Debug, Default)]
pub struct Selection {
    pub namespaces: NamespaceFilter,
    /// Each key that a schedule must have, with its value if that matters.
    pub labels: Vec<(String, Option<String>)>,
}

/// The totals of a selected schedule: first those of the period before.
struct Selected {
    name: Option<ScheduleName>,
    periods: [Totals; 2],
}

/// Returns the report of a period. Slow.
pub fn report(
    history: &HistoryStore,
    machine: &Machine,
    context: HealthContext<'_>,
    period: &Range<Timestamp>,
    selection: &Selection,
) -> Result<Report, Problem> {
    let previous = period.start - period.end.since(period.start)..period.start;
    // A schedule without runs is listed too, because that can be the news.
    let mut schedules = BTreeMap::new();
    for schedule in machine.schedules_after(None) {
        schedules.insert(schedule.uid, selection.select(history, machine, schedule.uid)?);
    }
    let mut all = [Totals::default(), Totals::default()];
    let starts = std::iter::successors(Some(start_of_day(period.start)), |day| Some(*day + DAY));
    let mut days: BTreeMap<_, _> =
        starts.take_while(|day| *day < period.end).map(|day| (day, Totals::default())).collect();
    for (index, range) in [&previous, period].into_iter().enumerate() {
        history.totals(machine, range, |day, uid, totals| {
            let selected = match schedules.entry(uid) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(deleted) => deleted.insert(selection.select(history, machine, uid)?),
            };
            let Some(selected) = selected else { return Ok(()) };
            selected.periods[index].add(totals);
            all[index].add(totals);
            if range == period {
                days.entry(day).or_default().add(totals);
            }
            Ok(())
        })?;
    }

    let mut listed: Vec<_> =
        schedules.into_iter().filter_map(|(uid, it)| describe(context, uid, &it?)).collect();
    listed.sort_by(|one, other| order(one).cmp(&order(other)));
    let more = listed.len().saturating_sub(MAX_LISTED) as u64;
    listed.truncate(MAX_LISTED);
    let day = |(start, totals): (Timestamp, Totals)| DayReport {
        from: Rfc3339(start.max(period.start)),
        runs: totals.summary(),
    };
    Ok(Report {
        after: Rfc3339(period.start),
        before: Rfc3339(period.end),
        history_from: history.retained_from()?.filter(|from| *from > previous.start).map(Rfc3339),
        runs: all[1].summary(),
        previous: all[0].summary(),
        days: days.into_iter().map(day).collect(),
        schedules: listed,
        more,
    })
}

impl Selection {
    fn select(
        &self,
        history: &HistoryStore,
        machine: &Machine,
        uid: ScheduleUid,
    ) -> Result<Option<Selected>, Problem> {
        if !machine
            .schedule(uid)
            .map_or(self.labels.is_empty(), |it| has_labels(&it.definition, &self.labels))
        {
            return Ok(None);
        }
        let name = history.names_of(machine, std::iter::once(uid))?.pop().flatten();
        let is_visible =
            name.as_ref().map_or(self.namespaces.is_all(), |name| self.namespaces.includes(name));
        Ok(is_visible.then(|| Selected { name, periods: Default::default() }))
    }
}

/// Returns `None` for a deleted schedule that has runs only in the period before.
fn describe(context: HealthContext<'_>, uid: ScheduleUid, selected: &Selected) -> Option<ScheduleReport> {
    let [previous, runs] = selected.periods.each_ref().map(Totals::summary);
    let schedule = context.state.schedule(uid);
    let condition = schedule.and_then(|schedule| health::evaluate(context, schedule));
    let state = match (schedule, &condition) {
        (None, _) if runs.due == 0 => return None,
        (None, _) => "deleted",
        (Some(_), None) => State::Healthy.as_str(),
        (Some(_), Some(condition)) => condition.reason.as_str(),
    };
    Some(ScheduleReport {
        schedule: selected.name.as_ref().map(ToString::to_string),
        uid: uid.to_string(),
        state: state.into(),
        needs_attention: runs.failed + runs.missed > 0 || State::of(condition.as_ref()) == State::Unhealthy,
        slower: slowdown_percent(&runs, &previous).is_some(),
        runs,
        previous,
    })
}

/// Returns by how much the median duration has grown, if that is notable.
fn slowdown_percent(runs: &RunTotals, previous: &RunTotals) -> Option<u64> {
    let (now, before) = (runs.median_ms?, previous.median_ms?);
    let growth = now.checked_sub(before).filter(|growth| *growth >= MIN_SLOWDOWN_MS.max(before / 2))?;
    Some(growth * 100 / before.max(1))
}

fn order(it: &ScheduleReport) -> impl Ord + '_ {
    let slowdown = slowdown_percent(&it.runs, &it.previous);
    (Reverse((it.needs_attention, it.runs.failed + it.runs.missed, slowdown)), &it.schedule)
}
