//! Adds up the runs of each schedule over a long period, without a limit on the rows.
//!
//! A busy week has millions of rows, so the totals of each day (in UTC) stay in memory, and a request reads only the rows
//! that are new, and those of a day that it needs only a part of. A run belongs to the day of its scheduled time, however
//! late it ends. A node with a large ledger counts new rows in the background, so that no request finds many.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{ControlFlow, Range};

use campanile_api::problem::Problem;
use campanile_api::stats::RunTotals;
use campanile_core::machine::Machine;
use campanile_core::model::attempt::AttemptResult;
use campanile_core::model::event::{Event, EventRow};
use campanile_core::model::firing::{FiringId, FiringKind, FiringResult};
use campanile_core::primitives::id::ScheduleUid;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_storage::ledger::Position;
use parking_lot::Mutex;

use super::missed::PastHolds;
use super::outcomes::OutcomeEvent;
use super::{HistoryStore, read_row};

const DAY: Span = Span::from_secs(86_400);
/// Triggers in the same millisecond get scheduled times that are slightly ahead of their rows.
const AHEAD: Span = Span::from_secs(60);
/// The maximum number of totals that stay in memory, which then take about 100 MB.
const MAX_CACHED: usize = 500_000;
/// The two periods of a weekly report.
const KEPT: Span = Span::from_secs(14 * 86_400);
/// A request reads this many rows in about a second, so their totals are not worth the memory.
const FEW_ROWS: u64 = 1_500_000;

/// The runs of one or more schedules in a period.
#[derive(Debug, Clone, Default)]
pub(crate) struct Totals {
    /// Without the median and the unfinished runs, which follow from the rest.
    counts: RunTotals,
    /// How many successful attempts have each duration, in milliseconds with two significant digits. Sorted.
    durations: Vec<(u32, u32)>,
}

impl Totals {
    pub(crate) fn add(&mut self, other: &Self) {
        let (own, more) = (&mut self.counts, &other.counts);
        own.due += more.due;
        own.succeeded += more.succeeded;
        own.failed += more.failed;
        own.missed += more.missed;
        own.skipped += more.skipped;
        own.cancelled += more.cancelled;
        own.longest_ms = own.longest_ms.max(more.longest_ms);
        other.durations.iter().for_each(|(millis, count)| self.add_durations(*millis, *count));
    }

    pub(crate) fn summary(&self) -> RunTotals {
        let RunTotals { due, succeeded, failed, missed, skipped, cancelled, .. } = self.counts;
        let ended = succeeded + failed + missed + skipped + cancelled;
        // Retention can have deleted the decision of a run, but not its end.
        let due = due.max(ended);
        RunTotals { due, unfinished: due - ended, median_ms: self.median(), ..self.counts }
    }

    fn median(&self) -> Option<u64> {
        let half = self.durations.iter().map(|(_, count)| u64::from(*count)).sum::<u64>().div_ceil(2);
        let mut passed = 0;
        for (millis, count) in &self.durations {
            passed += u64::from(*count);
            if passed >= half {
                return Some((*millis).into());
            }
        }
        None
    }

    fn add_duration(&mut self, duration: Span) {
        let millis = u32::try_from(duration.as_millis()).unwrap_or(u32::MAX);
        let unit = 10_u32.pow(millis.checked_ilog10().unwrap_or(0).saturating_sub(1));
        self.add_durations(millis - millis % unit, 1);
        self.counts.longest_ms = self.counts.longest_ms.max(Some(duration.as_millis()));
    }

    fn add_durations(&mut self, millis: u32, count: u32) {
        match self.durations.binary_search_by_key(&millis, |(known, _)| *known) {
            Ok(found) => self.durations[found].1 = self.durations[found].1.saturating_add(count),
            Err(free) => self.durations.insert(free, (millis, count)),
        }
    }

    fn count_of(&mut self, result: FiringResult, is_intended: bool) -> &mut u64 {
        match result {
            FiringResult::Succeeded => &mut self.counts.succeeded,
            FiringResult::Failed | FiringResult::TimedOut | FiringResult::Unknown => &mut self.counts.failed,
            FiringResult::Cancelled => &mut self.counts.cancelled,
            FiringResult::Skipped(..) => self.skips(is_intended),
        }
    }

    const fn skips(&mut self, is_intended: bool) -> &mut u64 {
        if is_intended { &mut self.counts.skipped } else { &mut self.counts.missed }
    }
}

/// The totals from some day up to the last request.
#[derive(Default)]
pub(super) struct TotalsCache(Mutex<Option<DailyTotals>>);

/// Counts the runs with a scheduled time in a range, row by row.
struct DailyTotals {
    range: Range<Timestamp>,
    /// The last row that is counted.
    after: Option<Position>,
    days: BTreeMap<Timestamp, Day>,
    /// The notifications that have been seen, because only the row of a decision has the kind of a firing.
    notifications: BTreeSet<FiringId>,
    holds: PastHolds,
}

struct Day {
    by_schedule: BTreeMap<ScheduleUid, Totals>,
    /// The earliest and the latest scheduled time.
    earliest: Timestamp,
    latest: Timestamp,
    first_row: Position,
    last_row: Position,
}

impl HistoryStore {
    /// Calls `visit` with the totals of each day and schedule in a range of scheduled times. Slow.
    pub(crate) fn totals(
        &self,
        machine: &Machine,
        range: &Range<Timestamp>,
        mut visit: impl FnMut(Timestamp, ScheduleUid, &Totals) -> Result<(), Problem>,
    ) -> Result<(), Problem> {
        let first_day = start_of_day(range.start);
        // Held during the whole request, so that a second one finds the totals.
        let mut cache = self.totals.0.lock();
        let cached = self.update(&mut cache, machine, first_day)?;
        for (start, whole) in cached.days.range(first_day..range.end) {
            let mut part = None;
            let has_lost_rows = whole.first_row.index < self.ledger.floor();
            if has_lost_rows || !range.contains(&whole.earliest) || !range.contains(&whole.latest) {
                let wanted = range.start.max(*start)..range.end.min(*start + DAY);
                part.insert(DailyTotals::new(self, machine, wanted)?).read(
                    self,
                    machine,
                    Some(whole.last_row),
                )?;
            }
            let day = part.as_ref().map_or(Some(whole), |part| part.days.get(start));
            for (uid, totals) in day.iter().flat_map(|day| &day.by_schedule) {
                visit(*start, *uid, totals)?;
            }
        }
        cache.take_if(|it| it.is_too_large());
        Ok(())
    }

    /// Returns true if a report would take long without totals.
    pub(crate) fn has_many_rows(&self) -> bool {
        self.ledger.head().rows.saturating_sub(self.ledger.base().rows) > FEW_ROWS
    }

    /// Counts the new rows for the next weekly report, and forgets earlier days. Breaks if the totals do not fit. Slow.
    pub fn refresh_totals(&self, machine: &Machine, now: Timestamp) -> Result<ControlFlow<()>, Problem> {
        let first_day = start_of_day(now - KEPT);
        let mut cache = self.totals.0.lock();
        self.update(&mut cache, machine, first_day)?.forget_before(first_day);
        Ok(cache
            .take_if(|it| it.is_too_large())
            .map_or(ControlFlow::Continue(()), |_| ControlFlow::Break(())))
    }

    /// Brings the totals from `first_day` on up to date.
    fn update<'a>(
        &self,
        cache: &'a mut Option<DailyTotals>,
        machine: &Machine,
        first_day: Timestamp,
    ) -> Result<&'a mut DailyTotals, Problem> {
        let can_continue = |it: &DailyTotals| self.ledger.has_rows_since(it.after).unwrap_or(false);
        let totals = match cache.take().filter(|it| it.range.start <= first_day && can_continue(it)) {
            Some(cached) => cache.insert(cached),
            None => cache.insert(DailyTotals::new(self, machine, first_day..Timestamp::NEVER)?),
        };
        totals.read(self, machine, None)?;
        Ok(totals)
    }

    /// Returns the time of the oldest row, if retention has deleted earlier ones.
    pub(crate) fn retained_from(&self) -> Result<Option<Timestamp>, Problem> {
        let Some(deleted) = self.ledger.floor().checked_sub(1) else { return Ok(None) };
        let oldest = self.rows_after(Some(Position::end_of(deleted)), 1)?;
        oldest.first().map(|row| Ok(read_row(row)?.at)).transpose()
    }
}

impl DailyTotals {
    fn new(store: &HistoryStore, machine: &Machine, range: Range<Timestamp>) -> Result<Self, Problem> {
        let first_index = store.first_index_at(range.start - AHEAD)?.max(store.ledger.floor());
        Ok(Self {
            range,
            after: first_index.checked_sub(1).map(Position::end_of),
            days: BTreeMap::new(),
            notifications: BTreeSet::new(),
            holds: PastHolds::new(machine, &[]),
        })
    }

    fn is_too_large(&self) -> bool {
        self.days.values().map(|day| day.by_schedule.len()).sum::<usize>() > MAX_CACHED
    }

    fn forget_before(&mut self, first_day: Timestamp) {
        self.range.start = first_day;
        self.days = self.days.split_off(&first_day);
        self.notifications.retain(|firing| firing.scheduled_at >= first_day);
    }

    /// Counts the rows that it has not seen, up to `last` or the end. It can continue after an error.
    fn read(
        &mut self,
        store: &HistoryStore,
        machine: &Machine,
        last: Option<Position>,
    ) -> Result<(), Problem> {
        store.for_each_row(self.after, usize::MAX, |position, row| {
            if last.is_some_and(|last| position > last) {
                return Ok(ControlFlow::Break(()));
            }
            self.count(machine, position, &row);
            self.after = Some(position);
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(())
    }

    fn count(&mut self, machine: &Machine, position: Position, row: &EventRow) {
        let Some(event) = OutcomeEvent::from_row(row) else { return self.holds.apply(row) };
        let at = match event {
            OutcomeEvent::Started { .. } | OutcomeEvent::Open { .. } => return,
            OutcomeEvent::Fired { firing, kind: FiringKind::Notification(_), .. } => {
                self.notifications.insert(firing);
                return;
            }
            OutcomeEvent::Ended { firing, .. } | OutcomeEvent::Corrected { firing, .. }
                if self.notifications.contains(&firing) =>
            {
                return;
            }
            // A user can skip times that are far ahead.
            OutcomeEvent::Skipped { to, .. } => to.min(row.at),
            _ => event.scheduled_at(),
        };
        if !self.range.contains(&at) {
            return;
        }
        let (first_row, last_row) = (position, position);
        let new = || Day { by_schedule: BTreeMap::new(), earliest: at, latest: at, first_row, last_row };
        let day = self.days.entry(start_of_day(at)).or_insert_with(new);
        (day.earliest, day.latest, day.last_row) = (day.earliest.min(at), day.latest.max(at), position);
        let totals = day.by_schedule.entry(event.uid()).or_default();
        let is_intended = self.holds.is_intended_skip(machine, row);
        match event {
            OutcomeEvent::Fired { .. } => totals.counts.due += 1,
            OutcomeEvent::Skipped { count, .. } => {
                totals.counts.due += count;
                *totals.skips(is_intended) += count;
            }
            OutcomeEvent::Ended { state, .. } => *totals.count_of(state, is_intended) += 1,
            OutcomeEvent::Corrected { correction, .. } => {
                let replaced = totals.count_of(correction.from, false);
                *replaced = replaced.saturating_sub(1);
                *totals.count_of(correction.to, false) += 1;
            }
            OutcomeEvent::Started { .. } | OutcomeEvent::Open { .. } => {}
        }
        if let Event::AttemptEnded { report: Some(report), .. } | Event::ReportedLate { report, .. } =
            &row.event
            && report.result == AttemptResult::Succeeded
        {
            totals.add_duration(report.took(row.at));
        }
    }
}

/// Returns the last midnight in UTC.
pub(crate) fn start_of_day(at: Timestamp) -> Timestamp {
    at - Span::from_millis(at.as_millis().rem_euclid(DAY.as_millis().cast_signed()).cast_unsigned())
}
