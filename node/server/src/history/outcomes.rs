//! Counts what happened at scheduled times, row by row. For all schedules, it reads the ledger by time; for one
//! schedule, it uses the index.
//!
//! A firing counts as fired in the row that decided it, and as ended in the row that ended it. So the parts of a count
//! that was split can be added up.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use campanile_core::machine::Machine;
use campanile_core::model::definition::ScheduleName;
use campanile_core::model::event::{AfterAttempt, Correction, Event, EventRow as CoreRow, SkipReason};
use campanile_core::model::firing::{FiringId, FiringKind, FiringResult};
use campanile_core::primitives::id::ScheduleUid;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_storage::history::{Order, Window};
use campanile_storage::ledger::Position;

use super::{HistoryReader, HistoryStore, NamespaceFilter, cursor_token, parse_position, read_cursor};
use campanile_api::page::{decode_page_token, encode_page_token};
use campanile_api::problem::Problem;

/// The maximum number of rows that one response scans for all schedules.
const MAX_ROWS: usize = 200_000;
/// The maximum number of rows that one response scans for one schedule. Each is read separately.
const MAX_ROWS_OF_SCHEDULE: usize = 20_000;
/// How long after the window its rows are searched. Decisions that came later than this are not counted.
const LATE_DECISION_MARGIN: Span = Span::from_secs(600);
/// The maximum number of firings whose end is looked up, because it lies after the rows that were read.
const MAX_LOOKUPS: usize = 2_000;
/// The maximum number of open firings.
const MAX_OPEN: usize = 100_000;

/// Selects scheduled times.
#[derive(Debug, Clone)]
pub(crate) struct OutcomeQuery<'a> {
    /// The first scheduled time.
    pub(crate) from: Timestamp,
    /// The end of the window, exclusive.
    pub(crate) to: Timestamp,
    /// Only schedules in these namespaces.
    pub(crate) namespaces: &'a NamespaceFilter,
    /// Only this schedule.
    pub(crate) uid: Option<ScheduleUid>,
    /// Continues where the response with this token ended.
    pub(crate) next: Option<&'a str>,
}

/// An event that is counted.
#[derive(Debug, Clone, Copy)]
pub(crate) enum OutcomeEvent {
    /// A firing was decided, with this delay after its scheduled time.
    Fired { firing: FiringId, kind: FiringKind, lateness: Span },
    /// A firing ended.
    Ended { firing: FiringId, state: FiringResult },
    /// The first attempt of a firing started, with this delay after its scheduled time.
    Started { firing: FiringId, delay: Span },
    /// The late report of a worker replaced the result of a firing.
    Corrected { firing: FiringId, correction: Correction },
    /// Scheduled times were skipped.
    Skipped { uid: ScheduleUid, reason: SkipReason, to: Timestamp, count: u64 },
    /// A firing has not ended.
    Open { firing: FiringId },
}

/// The progress of a count.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ScanProgress {
    /// Whether the count is complete.
    pub(crate) complete: bool,
    /// The token to continue with.
    pub(crate) next: Option<String>,
}

impl OutcomeEvent {
    pub(super) fn from_row(row: &CoreRow) -> Option<Self> {
        Some(match &row.event {
            Event::Fired { firing, kind, .. } => {
                Self::Fired { firing: *firing, kind: *kind, lateness: row.at.since(firing.scheduled_at) }
            }
            Event::AttemptEnded { firing, outcome: AfterAttempt::End { state, .. }, .. } => {
                Self::Ended { firing: *firing, state: *state }
            }
            Event::AttemptStarted { firing, lease } if lease.attempt.0 == 1 => {
                Self::Started { firing: *firing, delay: row.at.since(firing.scheduled_at) }
            }
            Event::ReportedLate { firing, correction, .. } => {
                Self::Corrected { firing: *firing, correction: correction.0? }
            }
            Event::Skipped { uid, reason, to, count, .. } => {
                Self::Skipped { uid: *uid, reason: *reason, to: *to, count: *count }
            }
            _ => return None,
        })
    }

    /// Returns the schedule of the event.
    pub(crate) const fn uid(&self) -> ScheduleUid {
        match self {
            Self::Fired { firing, .. }
            | Self::Started { firing, .. }
            | Self::Ended { firing, .. }
            | Self::Corrected { firing, .. }
            | Self::Open { firing } => firing.uid,
            Self::Skipped { uid, .. } => *uid,
        }
    }

    /// Returns the scheduled time for which the event counts.
    pub(crate) const fn scheduled_at(&self) -> Timestamp {
        match self {
            Self::Fired { firing, .. }
            | Self::Started { firing, .. }
            | Self::Ended { firing, .. }
            | Self::Corrected { firing, .. }
            | Self::Open { firing } => firing.scheduled_at,
            Self::Skipped { to, .. } => *to,
        }
    }
}

impl HistoryStore {
    /// Calls `visit` for every event in the window, up to a limit. Call this on a blocking thread.
    ///
    /// Fails with `bad_request` for an invalid `next`.
    pub(crate) fn count(
        &self,
        machine: &Machine,
        query: &OutcomeQuery<'_>,
        visit: &mut dyn FnMut(OutcomeEvent),
    ) -> Result<ScanProgress, Problem> {
        let mut reader = HistoryReader::new(self, machine);
        let mut scan = OutcomeScan { query, visit, open: BTreeSet::new(), ended: BTreeSet::new() };
        let next = match query.uid {
            Some(uid) => scan.scan_schedule(&mut reader, uid)?,
            None => scan.scan_all(&mut reader)?,
        };
        if next.is_some() {
            return Ok(ScanProgress { complete: false, next });
        }
        Ok(ScanProgress { complete: scan.ends(&mut reader)?, next: None })
    }

    /// Returns the names of schedules, including deleted ones. Call this on a blocking thread.
    pub(crate) fn names_of(
        &self,
        machine: &Machine,
        uids: impl Iterator<Item = ScheduleUid>,
    ) -> Result<Vec<Option<ScheduleName>>, Problem> {
        let mut reader = HistoryReader::new(self, machine);
        uids.map(|uid| reader.name_of(uid)).collect()
    }
}

struct OutcomeScan<'a> {
    query: &'a OutcomeQuery<'a>,
    visit: &'a mut dyn FnMut(OutcomeEvent),
    /// Firings without an end so far.
    open: BTreeSet<FiringId>,
    /// Firings whose end was read. They are remembered because the machine may be older than the rows.
    ended: BTreeSet<FiringId>,
}

impl OutcomeScan<'_> {
    fn scan_all(&mut self, reader: &mut HistoryReader<'_>) -> Result<Option<String>, Problem> {
        let store = reader.store;
        let after = match self.query.next {
            Some(given) => Some(read_position(given)?),
            None => store.first_index_at(self.query.from)?.checked_sub(1).map(Position::end_of),
        };
        let last = self.query.to + LATE_DECISION_MARGIN;
        let next = store.for_each_row(after, MAX_ROWS.min(store.scan_limit), |_, row| {
            if row.at >= last {
                return Ok(ControlFlow::Break(()));
            }
            self.process_row(reader, &row)?;
            Ok(ControlFlow::Continue(()))
        })?;
        if next.is_some() {
            self.resolve_late_ends(reader, last)?;
        }
        Ok(next.map(|position| encode_page_token(&[&position.to_string()])))
    }

    /// Counts ends that no later part of the count will read: of firings in this part that ended after the last row of
    /// the count.
    fn resolve_late_ends(&mut self, reader: &mut HistoryReader<'_>, last: Timestamp) -> Result<(), Problem> {
        let open = std::mem::take(&mut self.open);
        // Firings that have not ended are counted with the last part.
        let settled = open.into_iter().filter(|firing| reader.machine.firing(*firing).is_none());
        for firing in settled.take(MAX_LOOKUPS).collect::<Vec<_>>() {
            if let Some(event) =
                end_of(reader, firing)?.filter(|row| row.at >= last).as_ref().and_then(OutcomeEvent::from_row)
            {
                (self.visit)(event);
            }
        }
        Ok(())
    }

    fn scan_schedule(
        &mut self,
        reader: &mut HistoryReader<'_>,
        uid: ScheduleUid,
    ) -> Result<Option<String>, Problem> {
        let store = reader.store;
        let window =
            Window { after: Some(self.query.from.as_millis() - 1), before: Some(self.query.to.as_millis()) };
        let after = self.query.next.map(|given| read_cursor(uid, given)).transpose()?;
        let mut last = None;
        for (scanned, entry) in store.entries(uid, after, window, Order::Ascending).enumerate() {
            if scanned == MAX_ROWS_OF_SCHEDULE.min(store.scan_limit) {
                return Ok(last.map(cursor_token));
            }
            let entry = entry?;
            last = Some(entry.key);
            if let Some(row) = store.row_of(&entry)? {
                self.process_row(reader, &row)?;
            }
        }
        Ok(None)
    }

    fn process_row(&mut self, reader: &mut HistoryReader<'_>, row: &CoreRow) -> Result<(), Problem> {
        let Some(event) = OutcomeEvent::from_row(row).filter(|event| self.in_range(event.scheduled_at()))
        else {
            return Ok(());
        };
        if !self.is_wanted(reader, event.uid())? {
            return Ok(());
        }
        match event {
            OutcomeEvent::Fired { firing, .. } => _ = self.open.insert(firing),
            OutcomeEvent::Ended { firing, .. } => {
                self.open.remove(&firing);
                self.ended.insert(firing);
            }
            _ => {}
        }
        (self.visit)(event);
        Ok(())
    }

    fn in_range(&self, scheduled_at: Timestamp) -> bool {
        scheduled_at >= self.query.from && scheduled_at < self.query.to
    }

    fn is_wanted(&self, reader: &mut HistoryReader<'_>, uid: ScheduleUid) -> Result<bool, Problem> {
        if self.query.uid.is_some_and(|only| only != uid) {
            return Ok(false);
        }
        reader.is_in(self.query.namespaces, uid)
    }

    /// Counts firings that have not ended, and ends that lie after the rows that were read. Returns whether that is
    /// all.
    fn ends(&mut self, reader: &mut HistoryReader<'_>) -> Result<bool, Problem> {
        let machine = reader.machine;
        let mut live: Vec<FiringId> = match self.query.uid {
            Some(uid) => machine.live_firings_of(uid).take(MAX_OPEN).map(|firing| firing.id).collect(),
            None => machine.live_firings().take(MAX_OPEN).map(|firing| firing.id).collect(),
        };
        let all_live = live.len() < MAX_OPEN;
        live.retain(|id| self.in_range(id.scheduled_at) && !self.ended.contains(id));
        for firing in live {
            self.open.remove(&firing);
            if self.is_wanted(reader, firing.uid)? {
                (self.visit)(OutcomeEvent::Open { firing });
            }
        }
        let left = std::mem::take(&mut self.open);
        let all_ends = left.len() <= MAX_LOOKUPS;
        for firing in left.into_iter().take(MAX_LOOKUPS) {
            if let Some(event) = end_of(reader, firing)?.as_ref().and_then(OutcomeEvent::from_row) {
                (self.visit)(event);
            }
        }
        Ok(all_live && all_ends)
    }
}

/// Returns the row that ended a firing, with the result that counts.
fn end_of(reader: &HistoryReader<'_>, firing: FiringId) -> Result<Option<CoreRow>, Problem> {
    let mut end: Option<CoreRow> = None;
    for entry in reader.store.firing_entries(firing, firing.run.0)? {
        let row = reader.store.row_of(&entry)?;
        match (row.as_ref().and_then(OutcomeEvent::from_row), end.as_mut().map(|end| &mut end.event)) {
            (Some(OutcomeEvent::Ended { .. }), _) => end = row,
            (
                Some(OutcomeEvent::Corrected { correction, .. }),
                Some(Event::AttemptEnded { outcome: AfterAttempt::End { state, .. }, .. }),
            ) => *state = correction.to,
            _ => {}
        }
    }
    Ok(end)
}

fn read_position(given: &str) -> Result<Position, Problem> {
    let [position] = decode_page_token::<1>(given)?;
    parse_position(&position)
        .ok_or_else(|| Problem::bad_request("\"next\" does not belong to this count; start without it"))
}
