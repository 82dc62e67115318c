//! Counts past and planned runs of a time range in buckets.

pub(super) mod counter;
mod lanes;
mod upcoming;

use campanile_core::definition::ScheduleName;
use campanile_core::machine::Machine;
use campanile_core::time::{Span, Timestamp};

use super::Reports;
use crate::history::NamespaceFilter;
use crate::history::outcomes::OutcomeQuery;
use crate::schedule_lookup::schedule_not_found;
use campanile_api::problem::Problem;
use campanile_api::time::Rfc3339;
use campanile_api::timeline::{Bucket, Timeline};
use counter::OutcomeCounter;

/// Maximum length of a time range: 400 days.
const MAX_RANGE: Span = Span::from_secs(400 * 86_400);
/// Default length of a time range: 1 day.
const DEFAULT_RANGE: Span = Span::from_secs(86_400);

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
        let before = self.before.unwrap_or_else(|| now.max(self.after.unwrap_or(now)).next_millis());
        let after = self.after.unwrap_or(before - DEFAULT_RANGE);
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
        let buckets = counters.into_iter().zip(planned.counts).enumerate().map(|(index, (counter, planned))| {
            Bucket { from: Rfc3339(grid.start(index)), counts: counter.counts(), planned }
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
}

/// Buckets of equal width over a time range.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct BucketGrid {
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
