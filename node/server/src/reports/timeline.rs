//! Counts past and planned runs of a time range in buckets.

mod lanes;

use campanile_api::problem::Problem;
use campanile_api::time::Rfc3339;
use campanile_api::timeline::{Bucket, Lateness, OutcomeCounts, Timeline};
use campanile_core::machine::Machine;
use campanile_core::model::definition::ScheduleName;
use campanile_core::model::firing::{FiringKind, FiringResult, Phase};
use campanile_core::model::schedule::Schedule;
use campanile_core::primitives::id::ScheduleUid;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::recurrence::occurrences::{Occurrences, SearchBudget};

use super::Reports;
use crate::history::NamespaceFilter;
use crate::history::outcomes::{OutcomeEvent, OutcomeQuery};
use crate::reports::planners::report_budget;
use crate::reports::schedule_lookup::schedule_not_found;

/// Maximum length of a time range: 400 days.
const MAX_RANGE: Span = Span::from_secs(400 * 86_400);
/// Default length of a time range: 1 day.
const DEFAULT_RANGE: Span = Span::from_secs(86_400);
/// Maximum number of schedules whose future times are counted. Those that are due first are included.
const MAX_SCHEDULES: usize = 10_000;
/// Up to this number, the scheduled times of a schedule are listed one by one. Above it, each bucket is counted.
const MAX_ENUMERATED: u64 = 500;

/// Time range and filter of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TimeRangeQuery {
    /// Start (inclusive). Default: one day before the end.
    pub after: Option<Timestamp>,
    /// End (exclusive). Default: now.
    pub before: Option<Timestamp>,
    /// Only schedules in these namespaces.
    pub namespaces: NamespaceFilter,
    /// Only this schedule.
    pub schedule: Option<ScheduleName>,
    /// The token of the previous response.
    pub next: Option<String>,
}

impl TimeRangeQuery {
    /// Returns the start and the end.
    ///
    /// Fails with `bad_request` if the range is empty or longer than 400 days.
    pub(super) fn resolve(&self, now: Timestamp) -> Result<(Timestamp, Timestamp), Problem> {
        self.resolve_with(now, DEFAULT_RANGE)
    }

    /// Like [`TimeRangeQuery::resolve`], with another default length.
    pub(crate) fn resolve_with(
        &self,
        now: Timestamp,
        length: Span,
    ) -> Result<(Timestamp, Timestamp), Problem> {
        let before = self.before.unwrap_or_else(|| now.max(self.after.unwrap_or(now)).next_millis());
        let after = self.after.unwrap_or(before - length);
        if after >= before {
            return Err(Problem::bad_request("\"after\" must be earlier than \"before\""));
        }
        if before.since(after) > MAX_RANGE {
            return Err(Problem::bad_request(
                "the range from \"after\" to \"before\" must be at most 400 days",
            ));
        }
        Ok((after, before))
    }
}

impl Reports<'_> {
    /// Counts the runs of a time range in at most `buckets` buckets. Slow.
    ///
    /// Fails with `bad_request` if the time range is not valid, and with `not_found` if the schedule does not exist.
    pub fn timeline(
        &self,
        machine: &Machine,
        query: &TimeRangeQuery,
        buckets: usize,
    ) -> Result<Timeline, Problem> {
        let now = self.now().max(machine.clock());
        let (from, to) = query.resolve(now)?;
        let grid = BucketGrid::new(from, to, buckets);
        let uid = match &query.schedule {
            Some(name) => Some(machine.named(name).ok_or_else(|| schedule_not_found(name))?.uid),
            None => None,
        };
        let outcomes =
            OutcomeQuery { from, to, namespaces: &query.namespaces, uid, next: query.next.as_deref() };
        let mut counters: Vec<OutcomeCounter> = (0..grid.count).map(|_| OutcomeCounter::default()).collect();
        let counted = self.history.count(machine, &outcomes, &mut |event| {
            if let Some(counter) = counters.get_mut(grid.index_of(event.scheduled_at())) {
                counter.add(event, machine);
            }
        })?;
        // Only the first response has planned runs, so that the responses can be added up.
        let planned = match query.next {
            Some(_) => UpcomingCounts::empty(grid.count),
            None => self.planned(machine, &grid, now, uid, &query.namespaces),
        };
        let buckets =
            counters.into_iter().zip(planned.counts).enumerate().map(|(index, (counter, planned))| Bucket {
                from: Rfc3339(grid.start(index)),
                counts: counter.counts(),
                planned,
            });
        Ok(Timeline {
            after: Rfc3339(from),
            before: Rfc3339(to),
            bucket_ms: grid.width.as_millis(),
            buckets: buckets.collect(),
            complete: counted.complete,
            next: counted.next,
            planned_complete: planned.complete,
        })
    }

    /// Counts the scheduled times after `now`.
    fn planned(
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
            if scanned == MAX_SCHEDULES || budget.is_exhausted() {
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
    fn add_planned(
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
        if let Ok(series) = self.planners.with(|planner| planner.series_of(machine, schedule)) {
            let after = schedule.watermark.max(now).max(grid.from - Span::from_millis(1));
            planned.add(grid, &series, after, left(schedule), budget);
        }
    }
}

/// Buckets of equal width over a time range.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct BucketGrid {
    from: Timestamp,
    to: Timestamp,
    width: Span,
    count: usize,
}

impl BucketGrid {
    /// Divides a range into at most `max` buckets.
    fn new(from: Timestamp, to: Timestamp, max: usize) -> Self {
        let length = to.since(from).as_millis();
        let width = length.div_ceil(max.max(1) as u64).max(1);
        let count = usize::try_from(length.div_ceil(width)).unwrap_or(max);
        Self { from, to, width: Span::from_millis(width), count }
    }

    /// Returns the bucket of a time in the range.
    fn index_of(&self, at: Timestamp) -> usize {
        usize::try_from(at.since(self.from).as_millis() / self.width.as_millis()).unwrap_or(usize::MAX)
    }

    /// Returns the start of a bucket.
    fn start(&self, index: usize) -> Timestamp {
        self.from + Span::from_millis(self.width.as_millis().saturating_mul(index as u64))
    }

    /// Returns the end of a bucket (exclusive).
    fn end(&self, index: usize) -> Timestamp {
        self.start(index + 1).min(self.to)
    }
}

/// A running count of the results of scheduled times.
#[derive(Debug, Default)]
pub(super) struct OutcomeCounter {
    counts: OutcomeCounts,
    lateness: Vec<u64>,
}

impl OutcomeCounter {
    /// Counts an event.
    pub(super) fn add(&mut self, event: OutcomeEvent, machine: &Machine) {
        let counts = &mut self.counts;
        match event {
            OutcomeEvent::Fired { kind, lateness, .. } => {
                counts.fired += 1;
                // The scheduled time of other runs was chosen by a user, or is the time of the decision.
                if matches!(kind, FiringKind::Scheduled | FiringKind::CatchUp) {
                    self.lateness.push(lateness.as_millis());
                }
            }
            OutcomeEvent::Started { .. } => {}
            OutcomeEvent::Ended { state, .. } => *ended(counts, state) += 1,
            OutcomeEvent::Corrected { correction, .. } => {
                // If the original result was counted in an earlier page of this report, it cannot be corrected here.
                if let Some(fewer) = ended(counts, correction.from).checked_sub(1) {
                    *ended(counts, correction.from) = fewer;
                    *ended(counts, correction.to) += 1;
                }
            }
            OutcomeEvent::Skipped { reason, count, .. } => {
                *counts.skipped.entry(reason.as_str().to_owned()).or_default() += count;
            }
            OutcomeEvent::Open { firing } => {
                *match machine.firing(firing).map(|live| &live.phase) {
                    Some(Phase::Running(_)) => &mut counts.running,
                    Some(Phase::Waiting { .. } | Phase::Blocked) => &mut counts.waiting,
                    Some(Phase::Ready) | None => &mut counts.queued,
                } += 1;
            }
        }
    }

    /// Returns the lateness of the counted runs.
    pub(super) fn lateness(&self) -> Option<Lateness> {
        Lateness::of(self.lateness.clone())
    }

    /// Returns the counts.
    pub(super) fn counts(self) -> OutcomeCounts {
        OutcomeCounts { lateness: Lateness::of(self.lateness), ..self.counts }
    }
}

fn ended(counts: &mut OutcomeCounts, state: FiringResult) -> &mut u64 {
    match state {
        FiringResult::Succeeded => &mut counts.succeeded,
        FiringResult::Failed => &mut counts.failed,
        FiringResult::TimedOut => &mut counts.timed_out,
        FiringResult::Cancelled => &mut counts.cancelled,
        FiringResult::Unknown => &mut counts.unknown,
        FiringResult::Skipped(reason, _) => counts.skipped.entry(reason.as_str().to_owned()).or_default(),
    }
}

/// The number of future scheduled times, by the current definitions and calendars and this node's time zone data.
#[derive(Debug)]
struct UpcomingCounts {
    /// Scheduled times per bucket.
    counts: Vec<u64>,
    /// True if every schedule is included.
    complete: bool,
}

impl UpcomingCounts {
    /// Creates empty buckets.
    fn empty(buckets: usize) -> Self {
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

/// Returns how many times a schedule may still run.
fn left(schedule: &Schedule) -> u64 {
    schedule.definition.max_firings.map_or(u64::MAX, |max| max.saturating_sub(schedule.fired))
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn buckets_cover_the_whole_range_and_are_never_empty() {
        for (length, max) in [(1, 1), (1, 500), (7, 3), (60_000, 60), (86_400_001, 500), (499, 500)] {
            let from = Timestamp::from_millis(-5);
            let grid = BucketGrid::new(from, from + Span::from_millis(length), max);
            assert!(grid.count <= max && grid.count >= 1, "{length} in {max}: {grid:?}");
            for index in 0..grid.count {
                let (start, end) = (grid.start(index), grid.end(index));
                assert!(start < end, "{length} in {max}: {index}");
                let last = end - Span::from_millis(1);
                assert_eq!((grid.index_of(start), grid.index_of(last)), (index, index), "{length} in {max}");
            }
            assert_eq!(grid.end(grid.count - 1), grid.to);
        }
    }
}
