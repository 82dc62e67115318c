//! Lists the scheduled runs that have not started. The ledger has all of them, apart from those of a pause that has not ended.

use std::ops::Bound;

use campanile_api::firing::Firing;
use campanile_api::missed::{MissedRuns, PausedTimes};
use campanile_api::problem::Problem;
use campanile_api::time::Rfc3339;
use campanile_core::machine::Machine;
use campanile_core::model::schedule::Schedule;
use campanile_core::primitives::id::ScheduleUid;
use campanile_core::primitives::time::Span;

use super::Reports;
use super::planners::report_budget;
use crate::history::FiringFilter;

impl Reports<'_> {
    /// Returns the runs that never started, of one schedule or of all. Slow.
    pub(crate) fn missed(
        &self,
        machine: &Machine,
        only: Option<&Schedule>,
        filter: &FiringFilter,
    ) -> Result<MissedRuns, Problem> {
        let mut found = self.history.missed(machine, only.map(|schedule| schedule.uid), filter)?;
        let all =
            machine.by_name(Bound::Unbounded).map(|schedule| &**schedule).take_while(|_| only.is_none());
        // The one run of a fixed delay is not lost, but starts when the schedule is resumed.
        let paused =
            only.into_iter().chain(all).filter(|it| it.is_paused() && it.definition.fixed_delay().is_none());
        let now = self.now().max(machine.clock());
        let until = filter.before.map_or(now, |before| now.min(before - Span::from_millis(1)));
        let budget = report_budget();
        for schedule in paused.filter(|schedule| filter.namespaces.includes(&schedule.name)) {
            if budget.is_exhausted() {
                found.complete = false;
                break;
            }
            let Ok(series) = self.planners.with(|planner| planner.series_of(machine, schedule)) else {
                continue;
            };
            let after = filter.after.map_or(schedule.watermark, |after| after.max(schedule.watermark));
            let Some((from, to)) = series.first_and_last_in(after, until) else { continue };
            let count = series.count_with(after, until, &budget);
            found.paused += count;
            if found.pauses.len() < filter.limit {
                let schedule = schedule.name.to_string();
                found.pauses.push(PausedTimes { schedule, from: Rfc3339(from), to: Rfc3339(to), count });
            }
        }
        Ok(found)
    }

    /// Returns the reason that the list gives for a firing. Slow.
    pub(super) fn why_missed(
        &self,
        machine: &Machine,
        uid: ScheduleUid,
        firing: &Firing,
    ) -> Result<Option<String>, Problem> {
        let at = firing.scheduled_at.0;
        let (after, before) = (Some(at - Span::from_millis(1)), Some(at.next_millis()));
        let filter = FiringFilter { after, before, limit: 1, ..FiringFilter::default() };
        let found = self.history.missed(machine, Some(uid), &filter)?;
        Ok(found.items.into_iter().find(|run| run.id == firing.id).map(|run| run.reason))
    }
}
