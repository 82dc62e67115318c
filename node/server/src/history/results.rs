//! The results of past firings, for drawing many schedules on one time axis.
//!
//! A dashboard requests the same time range again and again, and each firing has about three rows. So the results are
//! cached in memory: for each schedule, one range of scheduled times without gaps. In this range, only firings that had
//! not ended, or whose worker had not reported, can change. Reruns and backfills add firings, but the schedule counts
//! them, and then its results are read again.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use campanile_api::problem::Problem;
use campanile_core::machine::Machine;
use campanile_core::model::event::{AfterAttempt, Event};
use campanile_core::model::firing::{FiringId, FiringKind, FiringResult};
use campanile_core::model::schedule::Schedule;
use campanile_core::primitives::id::ScheduleUid;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_storage::history::{Entry, Order, Window};
use parking_lot::Mutex;

use super::{HistoryStore, index_keys, same_firing};

/// The maximum number of rows of one request: those of 60 schedules that run every minute for one day.
const MAX_ROWS: usize = 300_000;
/// The maximum number of results in the cache, which then takes 24 MB.
const MAX_CACHED: usize = 500_000;
/// What a schedule without results counts towards that limit.
const OVERHEAD: usize = 5;
/// Above this lateness, the kind of the firing is read. Users and backfills choose past scheduled times, and that is
/// not real lateness.
const CHECKED_LATENESS: Span = Span::from_secs(1);

/// The result of a firing, or of a range of skipped times.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct PastFiring {
    /// Its id. For a range of skipped times, the id of the last one.
    pub(crate) id: FiringId,
    pub(crate) result: PastResult,
    /// The log index of its first row.
    index: u64,
}

/// How a firing ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PastResult {
    /// It has not ended.
    Open,
    /// It ended.
    Ended {
        state: FiringResult,
        /// The time from the scheduled time to the decision. Zero if a user chose the scheduled time.
        lateness: Span,
        /// The time from the start of the first attempt to the end. Zero if there was no attempt.
        duration: Span,
    },
    /// Consecutive scheduled times were skipped.
    Skipped { count: u64 },
}

impl PastFiring {
    /// Returns true if it had not ended, or if the late report of a worker may have corrected it.
    fn may_have_changed(&self, schedule: &Schedule) -> bool {
        match self.result {
            PastResult::Open => true,
            PastResult::Ended { state, .. }
                if state.is_failure() && schedule.definition.target.queue().is_some() =>
            {
                let mut recent = schedule.newest_outcomes();
                let own =
                    recent.find(|past| (past.scheduled_at, past.run) == (self.id.scheduled_at, self.id.run));
                own.map_or(state == FiringResult::Unknown, |own| own.state != state)
            }
            PastResult::Ended { .. } | PastResult::Skipped { .. } => false,
        }
    }
}

/// The cached results by schedule.
#[derive(Debug, Default)]
pub(super) struct ResultCache(Mutex<BTreeMap<ScheduleUid, CachedResults>>);

/// The results of one schedule.
#[derive(Debug)]
struct CachedResults {
    /// Nothing is missing from this scheduled time on.
    from: Timestamp,
    /// The end of the scheduled times that are decided, exclusive. Later results are read again.
    until: Timestamp,
    /// The number of reruns and backfilled times of the schedule.
    refire_count: u64,
    /// The results in the order of their scheduled times.
    firings: VecDeque<PastFiring>,
}

impl HistoryStore {
    /// Calls `visit` with each result in a range of scheduled times and the index of its schedule in `schedules`,
    /// oldest first. Returns false if older ones are missing because of a limit; the next call reads further back. Call
    /// this on a blocking thread.
    pub(crate) fn results(
        &self,
        machine: &Machine,
        schedules: &[&Schedule],
        range: &Range<Timestamp>,
        mut visit: impl FnMut(usize, &PastFiring),
    ) -> Result<bool, Problem> {
        // Held during the whole request, so that a second one for the same schedules finds their results. A schedule is
        // removed while it is updated, so an error or a panic leaves no partial results.
        let mut cached = self.results.0.lock();
        let mut rows_left = MAX_ROWS.min(self.scan_limit);
        let complete: Result<bool, Problem> =
            schedules.iter().enumerate().try_fold(true, |complete, (index, schedule)| {
                // Each schedule gets an equal share of what the others have left.
                let mut share = rows_left / (schedules.len() - index);
                rows_left -= share;
                let known = cached.remove(&schedule.uid).filter(|known| known.continues(schedule, range));
                let mut results = known.unwrap_or_else(|| CachedResults::empty(machine, schedule, range.end));
                let max = MAX_CACHED / schedules.len();
                let is_complete = results.update(self, machine, schedule, range, max, &mut share)?;
                rows_left += share;
                results
                    .firings
                    .iter()
                    .filter(|past| range.contains(&past.id.scheduled_at))
                    .for_each(|past| visit(index, past));
                cached.insert(schedule.uid, results);
                Ok(complete && is_complete)
            });
        // A cache that is too large keeps only the schedules of this request.
        let size = |results: &CachedResults| results.firings.len() + OVERHEAD;
        if cached.values().map(size).sum::<usize>() > MAX_CACHED {
            cached.retain(|uid, _| schedules.iter().any(|schedule| schedule.uid == *uid));
        }
        complete
    }

    /// Reads results backwards, until `rows_left` is used up. Returns the scheduled time from which none is missing.
    fn read_results(
        &self,
        uid: ScheduleUid,
        range: &Range<Timestamp>,
        rows_left: &mut usize,
        mut add: impl FnMut(PastFiring),
    ) -> Result<Timestamp, Problem> {
        if range.is_empty() {
            return Ok(range.start);
        }
        let window = Window { after: Some(range.start.as_millis() - 1), before: Some(range.end.as_millis()) };
        let mut group = Vec::<Entry>::new();
        for entry in self.entries(uid, None, window, Order::Descending) {
            let entry = entry?;
            if let Some(last) = group.last().filter(|last| !same_firing(last, &entry)) {
                let scheduled_at = last.key.scheduled_at;
                *rows_left = rows_left.saturating_sub(group.len());
                self.result_of(&mut group)?.into_iter().for_each(&mut add);
                // A scheduled time can have several runs. Never stop between them.
                if *rows_left == 0 && entry.key.scheduled_at < scheduled_at {
                    return Ok(Timestamp::from_millis(scheduled_at));
                }
            }
            group.push(entry);
        }
        self.result_of(&mut group)?.into_iter().for_each(&mut add);
        Ok(range.start)
    }

    /// Reads the result of a firing from its rows, newest first, and removes them from the list.
    fn result_of(&self, group: &mut Vec<Entry>) -> Result<Option<PastFiring>, Problem> {
        let entries = std::mem::take(group);
        let Some(decision) = entries.last() else { return Ok(None) };
        let (id, index) = (index_keys::firing_of(decision.key), decision.key.position.index);
        let mut corrected = None;
        for entry in &entries {
            let Some(row) = self.row_of(entry)? else { continue };
            let result = match row.event {
                Event::ReportedLate { correction, .. } => {
                    corrected = corrected.or(correction.0.map(|correction| (correction.to, row.at)));
                    continue;
                }
                Event::Skipped { count, .. } => PastResult::Skipped { count },
                Event::AttemptEnded { outcome: AfterAttempt::End { state, lateness }, report, .. } => {
                    let is_real = lateness <= CHECKED_LATENESS || self.has_own_time(decision)?;
                    let started_at = self.first_attempt_at(&entries)?.unwrap_or(row.at);
                    let own_end = report.and_then(|report| Some(report.sent_at + report.duration.0?));
                    let (state, ended_at) =
                        corrected.unwrap_or((state, own_end.unwrap_or(row.at).min(row.at)));
                    PastResult::Ended {
                        state,
                        lateness: if is_real { lateness } else { Span::from_millis(0) },
                        duration: ended_at.since(started_at),
                    }
                }
                _ => continue,
            };
            return Ok(Some(PastFiring { id, result, index }));
        }
        Ok(Some(PastFiring { id, result: PastResult::Open, index }))
    }

    /// Returns true if the schedule chose the scheduled time of this firing, not a user.
    fn has_own_time(&self, decision: &Entry) -> Result<bool, Problem> {
        let event = self.row_of(decision)?.map(|row| row.event);
        Ok(matches!(event, Some(Event::Fired { kind: FiringKind::Scheduled | FiringKind::CatchUp, .. })))
    }

    /// Returns when the first attempt started. Its row is usually the second one, after the decision.
    fn first_attempt_at(&self, entries: &[Entry]) -> Result<Option<Timestamp>, Problem> {
        for entry in entries.iter().rev().skip(1) {
            if let Some(row) = self.row_of(entry)?
                && matches!(row.event, Event::AttemptStarted { .. })
            {
                return Ok(Some(row.at));
            }
        }
        Ok(None)
    }
}

impl CachedResults {
    fn empty(machine: &Machine, schedule: &Schedule, end: Timestamp) -> Self {
        let until = decided_until(machine, schedule).min(end);
        Self { from: until, until, refire_count: schedule.refire_count, firings: VecDeque::new() }
    }

    /// Returns true if these results are current, and have no gap to the range.
    fn continues(&self, schedule: &Schedule, range: &Range<Timestamp>) -> bool {
        self.refire_count == schedule.refire_count && range.start <= self.until && range.end >= self.from
    }

    /// Reads what is missing in the range, and keeps about `max` results. Returns whether the range is now complete.
    fn update(
        &mut self,
        store: &HistoryStore,
        machine: &Machine,
        schedule: &Schedule,
        range: &Range<Timestamp>,
        max: usize,
        rows_left: &mut usize,
    ) -> Result<bool, Problem> {
        // Retention may have dropped some, and later ones may have changed.
        let (floor, until) = (store.ledger.floor(), self.until);
        self.firings.retain(|past| past.index >= floor && past.id.scheduled_at < until);
        for past in self.firings.iter_mut().filter(|past| past.may_have_changed(schedule)) {
            if machine.firing(past.id).is_none() {
                let mut entries = store.firing_entries(past.id, past.id.run.0)?;
                entries.reverse();
                *past = store.result_of(&mut entries)?.unwrap_or(*past);
            }
        }
        let mut newer = Vec::new();
        let reached =
            store.read_results(schedule.uid, &(until..range.end), rows_left, |past| newer.push(past))?;
        if reached > until {
            // The results before the gap are read again with the next request.
            self.firings.clear();
            self.from = reached;
        }
        self.firings.extend(newer.into_iter().rev());
        self.until = decided_until(machine, schedule).min(range.end).max(reached);
        if self.from > range.start && self.firings.len() < max {
            let (missing, firings) = (range.start..self.from, &mut self.firings);
            self.from =
                store.read_results(schedule.uid, &missing, rows_left, |past| firings.push_front(past))?;
        }
        if self.firings.len() > max {
            self.drop_before(range.start);
        }
        if self.firings.len() > max {
            let oldest = self.firings[self.firings.len() - max].id.scheduled_at;
            self.drop_before(oldest);
        }
        Ok(self.from <= range.start)
    }

    fn drop_before(&mut self, start: Timestamp) {
        self.firings.retain(|past| past.id.scheduled_at >= start);
        self.from = self.from.max(start);
    }
}

/// Returns the end of the scheduled times that are decided, exclusive. Neither the schedule nor a trigger without a
/// scheduled time adds a firing before it.
fn decided_until(machine: &Machine, schedule: &Schedule) -> Timestamp {
    schedule.watermark.min(schedule.manual_time_after(machine.clock())).next_millis()
}
