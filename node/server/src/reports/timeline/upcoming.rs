//! Counts future scheduled times per bucket, with the current definitions and calendars and this node's time zone data.
//! The number of schedules and the search budget are limited.

use campanile_core::id::ScheduleUid;
use campanile_core::machine::Machine;
use campanile_core::occurrences::{Occurrences, SearchBudget};
use campanile_core::schedule::Schedule;
use campanile_core::time::{Span, Timestamp};

use super::BucketGrid;
use crate::history::NamespaceFilter;
use crate::planners::report_budget;
use crate::reports::Reports;

/// Maximum number of schedules whose future times are counted. Those that are due first are included.
const MAX_SCHEDULES: usize = 10_000;
/// Up to this number, the scheduled times of a schedule are listed one by one. Above it, each bucket is counted.
const MAX_ENUMERATED: u64 = 500;

/// The number of future scheduled times, by the current definitions and calendars and this node's time zone data.
#[derive(Debug)]
pub(super) struct UpcomingCounts {
    /// Scheduled times per bucket.
    pub(super) counts: Vec<u64>,
    /// True if every schedule is included.
    pub(super) complete: bool,
}

impl UpcomingCounts {
    /// Creates empty buckets.
    pub(super) fn empty(buckets: usize) -> Self {
        Self { counts: vec![0; buckets], complete: true }
    }

    fn add(
        &mut self,
        grid: &BucketGrid,
        series: &Occurrences,
        after: Timestamp,
        left: u64,
        budget: &SearchBudget,
    ) {
        let until = grid.to - Span::from_millis(1);
        let all = series.count_with(after, until, budget).min(left);
        if all <= MAX_ENUMERATED {
            let mut last = after;
            for _ in 0..all {
                let Some((_, next)) = series.next_of(last, budget) else { break };
                last = next.at;
                if let Some(count) = self.counts.get_mut(grid.index_of(last)) {
                    *count += 1;
                }
            }
            return;
        }
        let mut left = all;
        for index in 0..grid.count {
            let end = grid.end(index) - Span::from_millis(1);
            let start = (grid.start(index) - Span::from_millis(1)).max(after);
            if end > start && left > 0 {
                let some = series.count_with(start, end, budget).min(left);
                self.counts[index] += some;
                left -= some;
            }
        }
    }
}

impl Reports<'_> {
    /// Counts the scheduled times after `now`.
    pub(super) fn planned(
        &self,
        machine: &Machine,
        grid: &BucketGrid,
        now: Timestamp,
        uid: Option<ScheduleUid>,
        namespaces: &NamespaceFilter,
    ) -> UpcomingCounts {
        let mut planned = UpcomingCounts::empty(grid.count);
        if grid.to <= now {
            return planned;
        }
        let budget = report_budget();
        let due = machine.due().schedules().take_while(|(at, _)| *at < grid.to).map(|(_, uid)| uid);
        let chosen: Box<dyn Iterator<Item = ScheduleUid>> = match uid {
            Some(uid) => Box::new(std::iter::once(uid)),
            None => Box::new(due),
        };
        for (scanned, schedule) in chosen.filter_map(|uid| machine.schedule(uid)).enumerate() {
            if scanned == MAX_SCHEDULES || budget.is_over() {
                planned.complete = false;
                break;
            }
            if namespaces.includes(&schedule.name) {
                self.add_planned(machine, grid, now, schedule, &budget, &mut planned);
            }
        }
        planned
    }

    /// Counts the scheduled times of one schedule after `now`.
    pub(super) fn add_planned(
        &self,
        machine: &Machine,
        grid: &BucketGrid,
        now: Timestamp,
        schedule: &Schedule,
        budget: &SearchBudget,
        planned: &mut UpcomingCounts,
    ) {
        if !schedule.is_active() {
            return;
        }
        // A definition that this node cannot evaluate has no scheduled times to show.
        if let Ok(series) = self.planners.with(|planner| planner.series(machine, &schedule.definition)) {
            let after = schedule.watermark.max(now).max(grid.from - Span::from_millis(1));
            planned.add(grid, &series, after, left(schedule), budget);
        }
    }
}

/// Returns how many times a schedule may still run.
fn left(schedule: &Schedule) -> u64 {
    schedule.definition.max_firings.map_or(u64::MAX, |max| max.saturating_sub(schedule.fired))
}
