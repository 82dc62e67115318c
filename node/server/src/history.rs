//! Answers questions about the past from the ledger and its index: pages of rows, the history of a schedule, and single
//! firings.
//!
//! This module only reads. Functions that are not `async` read files, so they belong on a blocking thread.

mod audit;
pub(crate) mod cancellation;
pub(crate) mod changes;
pub(crate) mod error_line;
pub mod event_filter;
mod firing_builder;
pub(crate) mod index_keys;
mod missed;
mod namespace_filter;
pub(crate) mod occurrence;
mod outages;
pub(crate) mod outcomes;
mod past_firings;
pub(crate) mod pending;
mod recent;
pub(crate) mod results;
pub(crate) mod tail;
pub(crate) mod text;
pub(crate) mod timers;
pub(crate) mod totals;
mod unmasked_rows;

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use campanile_api::firing::Firing;
use campanile_api::ledger::LedgerRow as ShownRow;
use campanile_api::page::{Page, decode_page_token, encode_page_token};
use campanile_api::problem::{Code, Problem};
use campanile_core::machine::Machine;
use campanile_core::model::attempt::{AttemptReport, Lease};
use campanile_core::model::definition::ScheduleName;
use campanile_core::model::event::{AfterAttempt, Event, EventRow as CoreRow};
use campanile_core::model::firing::{FiringId, FiringResult};
use campanile_core::primitives::format::{FormatVersion, Since};
use campanile_core::primitives::id::{AttemptNumber, RerunNumber, ScheduleUid};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_raft::{runtime, versioned};
use campanile_storage::StorageError;
use campanile_storage::history::{Entry, History, Key, Order, Scan, Window};
use campanile_storage::ledger::{LedgerReader, Position, Row};
use tokio::sync::Semaphore;

use crate::clock::Now;
use crate::cluster::worker_directory::WorkerDirectory;
use firing_builder::FiringBuilder;
use pending::Waits;

pub use audit::AuditFilter;
pub(crate) use firing_builder::{cancelled, decided, phase_of};
pub use index_keys::HISTORY_KEYS;
pub(crate) use index_keys::SKIPS;
pub use namespace_filter::NamespaceFilter;

/// The maximum number of rows that one page of firings scans.
const MAX_SCANNED_ROWS: usize = 20_000;
/// The usual number of rows of a firing: its decision, the start and the end of its attempt.
const ROWS_PER_FIRING: usize = 3;
/// The number of streams that may read at the same time.
const MAX_STREAM_READS: usize = 4;
/// The maximum bytes of rows in one page of the ledger.
const PAGE_BYTES: usize = 4 * 1024 * 1024;
/// The maximum number of rows in one read.
const READ_ROWS: usize = 8_192;

/// The ledger of this node and its index.
#[derive(Clone)]
pub struct HistoryStore {
    ledger: LedgerReader,
    history: History,
    /// The maximum number of rows that one count scans, if its own limit is not lower.
    scan_limit: usize,
    streaming: Arc<Semaphore>,
    results: Arc<results::ResultCache>,
    totals: Arc<totals::TotalsCache>,
    /// Measures how long firings have waited. Without it, the log's time is used.
    clock: Option<Now>,
    /// Explains why firings wait for workers. Without it, only the replicated state does.
    workers: Option<Arc<WorkerDirectory>>,
}

impl std::fmt::Debug for HistoryStore {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_struct("HistoryStore").field("ledger", &self.ledger).finish_non_exhaustive()
    }
}

/// Selects firings.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FiringFilter {
    /// Only firings in this state.
    pub state: Option<&'static str>,
    /// Only firings with an attempt on this worker, or on a process of this host.
    pub worker: Option<String>,
    /// Only schedules in these namespaces. Applies to lists of all schedules.
    pub namespaces: NamespaceFilter,
    /// With a scheduled time after this.
    pub after: Option<Timestamp>,
    /// With a scheduled time before this.
    pub before: Option<Timestamp>,
    /// The maximum number of items.
    pub limit: usize,
    /// Continues after the item that this token names.
    pub page_token: Option<String>,
}

impl FiringFilter {
    /// Checks the conditions that need the whole firing.
    fn accepts(&self, firing: &Firing) -> bool {
        let has_run_on = |wanted: &String| {
            let mut rests = firing.workers().filter_map(|name| name.strip_prefix(wanted.as_str()));
            rests.any(|rest| rest.is_empty() || rest.starts_with('/'))
        };
        self.state.is_none_or(|state| firing.state == state) && self.worker.as_ref().is_none_or(has_run_on)
    }
}

/// The records of an attempt. Empty if it never existed or if retention has dropped them.
#[derive(Debug, Clone, Default)]
pub struct AttemptHistory {
    /// The lease as it was granted.
    pub started: Option<Lease>,
    /// The report, and what the firing did next. There is no report if the lease expired or the firing was cancelled.
    pub settled: Option<(Option<AttemptReport>, AfterAttempt)>,
}

impl HistoryStore {
    /// Reads a ledger that was opened with [`HISTORY_KEYS`].
    pub fn new(ledger: LedgerReader) -> Self {
        let (history, streaming) = (History::new(ledger.clone()), Arc::new(Semaphore::new(MAX_STREAM_READS)));
        Self {
            ledger,
            history,
            scan_limit: usize::MAX,
            streaming,
            results: Arc::default(),
            totals: Arc::default(),
            clock: None,
            workers: None,
        }
    }

    /// Measures waits with this clock. The log's time stands still in an idle cluster.
    #[must_use]
    pub fn with_clock(self, clock: Now) -> Self {
        Self { clock: Some(clock), ..self }
    }

    /// Explains waits with the workers of this directory.
    #[must_use]
    pub(crate) fn with_workers(self, workers: Arc<WorkerDirectory>) -> Self {
        Self { workers: Some(workers), ..self }
    }

    /// Returns what explains the waits in a state.
    pub(crate) fn waits<'a>(&'a self, machine: &'a Machine, now: Timestamp) -> Waits<'a> {
        Waits { machine, now: now.max(machine.clock()), workers: self.workers.as_deref() }
    }

    /// Limits the rows that each count (timeline, statistics, outages) scans, if its own limit is not lower.
    #[must_use]
    pub fn with_scan_limit(self, rows: usize) -> Self {
        Self { scan_limit: rows, ..self }
    }

    /// Returns a firing; `None` if it does not exist or if retention has dropped it.
    pub fn firing(&self, machine: &Machine, id: FiringId) -> Result<Option<Firing>, Problem> {
        HistoryReader::new(self, machine).firing(id)
    }

    /// Returns the firings and skips of one schedule, newest scheduled time first.
    ///
    /// Fails with `bad_request` for a token of another list.
    pub fn schedule_firings(
        &self,
        machine: &Machine,
        uid: ScheduleUid,
        filter: &FiringFilter,
    ) -> Result<Page<Firing>, Problem> {
        HistoryReader::new(self, machine).schedule_page(uid, filter)
    }

    /// Returns the firings and skips of all schedules, newest decision first.
    pub fn recent(&self, machine: &Machine, filter: &FiringFilter) -> Result<Page<Firing>, Problem> {
        recent::page(&mut HistoryReader::new(self, machine), filter)
    }

    /// Reads for a stream. Only a few reads run at a time, because hundreds of streams may be open.
    async fn run_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Self) -> Result<T, Problem> + Send + 'static,
    ) -> Result<T, Problem> {
        let (store, permit) = (self.clone(), self.streaming.clone().acquire_owned().await.ok());
        runtime::blocking(move || {
            let _permit = permit;
            work(&store)
        })
        .await
        .unwrap_or_else(|_| Err(Problem::new(Code::Internal, "reading the ledger panicked")))
    }

    pub(crate) fn ledger(&self) -> &LedgerReader {
        &self.ledger
    }

    pub(crate) fn rows_after(&self, after: Option<Position>, limit: usize) -> Result<Vec<Row>, Problem> {
        self.ledger.read(after, limit, PAGE_BYTES).map_err(|error| unreadable_ledger(&error))
    }

    /// Reads the history of `uid` in the window, after the key `after`.
    pub(crate) fn entries(
        &self,
        uid: ScheduleUid,
        after: Option<Key>,
        window: Window,
        order: Order,
    ) -> impl Iterator<Item = Result<Entry, Problem>> + '_ {
        let scan = self.history.scan(uid.0, window, order);
        let scan = after.into_iter().fold(scan, Scan::after);
        scan.map(|entry| entry.map_err(|error| unreadable_ledger(&error)))
    }

    /// Reads the rows of `uid` in the window that retention has left.
    pub(crate) fn rows(
        &self,
        uid: ScheduleUid,
        window: Window,
        order: Order,
    ) -> impl Iterator<Item = Result<CoreRow, Problem>> + '_ {
        let entries = self.entries(uid, None, window, order);
        entries.filter_map(|entry| entry.and_then(|entry| self.row_of(&entry)).transpose())
    }

    /// Returns the first entry of `uid` in the window.
    pub(crate) fn first_entry(
        &self,
        uid: ScheduleUid,
        window: Window,
        order: Order,
    ) -> Result<Option<Entry>, Problem> {
        self.history.scan(uid.0, window, order).first().map_err(|error| unreadable_ledger(&error))
    }

    /// Returns the entries of one firing, in log order.
    fn firing_entries(&self, id: FiringId, run: u32) -> Result<Vec<Entry>, Problem> {
        let found = self.history.firing(id.uid.0, id.scheduled_at.as_millis(), run);
        found.map_err(|error| unreadable_ledger(&error))
    }

    pub fn reader(&self) -> LedgerReader {
        self.ledger.clone()
    }

    /// Returns the records of an attempt.
    pub fn attempt(&self, id: FiringId, number: AttemptNumber) -> Result<AttemptHistory, Problem> {
        let (mut history, mut end) = (AttemptHistory::default(), None);
        for entry in self.firing_entries(id, id.run.0)? {
            let Some(row) = self.row_of(&entry)? else { continue };
            if let Event::AttemptEnded { outcome: outcome @ AfterAttempt::End { .. }, .. } = row.event {
                end = Some(outcome);
            }
            match row.event {
                Event::AttemptStarted { lease, .. } if lease.attempt == number => {
                    history.started = Some(lease)
                }
                // If a firing ends while it waits, that row repeats the number of an attempt that has already ended.
                // It has a report only if that came late.
                Event::AttemptEnded { attempt, report, outcome, .. }
                    if attempt == number && (history.settled.is_none() || report.is_some()) =>
                {
                    history.settled = Some((report, outcome));
                }
                Event::ReportedLate { attempt, report, correction: Since(Some(correction)), .. }
                    if attempt == number =>
                {
                    if let Some(AfterAttempt::End { lateness, .. }) = end {
                        history.settled =
                            Some((Some(report), AfterAttempt::End { state: correction.to, lateness }));
                    }
                }
                // A later attempt may still be running.
                Event::ReportedLate { attempt, report, is_decisive: Since(true), .. }
                    if attempt == number =>
                {
                    let end = AfterAttempt::End { state: FiringResult::Succeeded, lateness: Span::ZERO };
                    history.settled = Some((Some(report), end));
                }
                _ => {}
            }
        }
        Ok(history)
    }

    /// Returns the lowest log index from which on no row is older than `at`, or the index after the last row. The times
    /// of rows never decrease, so this is a binary search with about twenty reads of one row each.
    pub(crate) fn first_index_at(&self, at: Timestamp) -> Result<u64, Problem> {
        let mut low = self.ledger.base().position.map_or(0, |last| last.index + 1);
        let mut high = self.ledger.head().position.map_or(low, |last| last.index + 1);
        while low < high {
            let middle = low + (high - low) / 2;
            let found = self.rows_after(middle.checked_sub(1).map(Position::end_of), 1)?;
            match found.first() {
                Some(row) if read_row(row)?.at < at => low = row.position.index + 1,
                _ => high = middle,
            }
        }
        Ok(low)
    }

    /// Calls `visit` for the rows after `after`, at most `max` of them, until it breaks. If rows remain because of that
    /// limit, returns the last row that was read, so that the next scan can continue there.
    pub(crate) fn for_each_row(
        &self,
        after: Option<Position>,
        max: usize,
        mut visit: impl FnMut(Position, CoreRow) -> Result<ControlFlow<()>, Problem>,
    ) -> Result<Option<Position>, Problem> {
        let (mut last, mut left) = (after, max);
        loop {
            let rows = self.rows_after(last, left.min(READ_ROWS))?;
            if rows.is_empty() {
                return Ok(None);
            }
            for row in &rows {
                if visit(row.position, read_row(row)?)?.is_break() {
                    return Ok(None);
                }
            }
            last = rows.last().map(|row| row.position);
            left -= rows.len();
            if left == 0 {
                return Ok(last.filter(|last| self.ledger.head().position > Some(*last)));
            }
        }
    }
}

/// Builds one response. Caches the names and leaders that it has looked up.
pub(crate) struct HistoryReader<'a> {
    store: &'a HistoryStore,
    machine: &'a Machine,
    names: BTreeMap<ScheduleUid, Option<ScheduleName>>,
    /// The leaders by the index of their epoch entry: the last index for which each was found, its node and its term.
    leaders: BTreeMap<u64, (u64, (u64, u64))>,
}

impl<'a> HistoryReader<'a> {
    fn new(store: &'a HistoryStore, machine: &'a Machine) -> Self {
        Self { store, machine, names: BTreeMap::new(), leaders: BTreeMap::new() }
    }

    /// Returns a firing. If the scheduled time has not fired, returns the range of skips that ends with it.
    fn firing(&mut self, id: FiringId) -> Result<Option<Firing>, Problem> {
        let fired = self.store.firing_entries(id, id.run.0)?;
        let entries = if fired.is_empty() && id.run == RerunNumber(0) && self.machine.firing(id).is_none() {
            self.store.firing_entries(id, SKIPS)?
        } else {
            fired
        };
        self.build(id, &entries)
    }

    /// Builds a firing from its rows.
    fn build(&mut self, id: FiringId, entries: &[Entry]) -> Result<Option<Firing>, Problem> {
        let mut builder = FiringBuilder::default();
        for entry in entries {
            if let Some(body) = self.store.body_of(entry)? {
                builder.apply_event(entry.key.position, &self.masked_row(entry.key.position, &body)?);
            }
        }
        self.complete_firing(id, builder)
    }

    /// Completes a firing with what only the machine and other rows contain.
    fn complete_firing(&mut self, id: FiringId, builder: FiringBuilder) -> Result<Option<Firing>, Problem> {
        let now = self.store.clock.as_ref().map_or(Timestamp::EPOCH, |now| now());
        let Some(mut firing) = builder.build(id, self.store.waits(self.machine, now)) else {
            return Ok(None);
        };
        firing.schedule = self.name_of(id.uid)?.map(|name| name.to_string());
        if let Some((node, term)) = self.leader_at(firing.decided.index)? {
            firing.decided.node = Some(node);
            firing.decided.term = Some(term);
        }
        Ok(Some(firing))
    }

    fn schedule_page(&mut self, uid: ScheduleUid, filter: &FiringFilter) -> Result<Page<Firing>, Problem> {
        let window = Window {
            after: filter.after.map(Timestamp::as_millis),
            before: filter.before.map(Timestamp::as_millis),
        };
        let after = filter.page_token.as_deref().map(|given| read_cursor(uid, given)).transpose()?;
        let (mut items, mut group) = (Vec::new(), Vec::<Entry>::new());
        let store = self.store;
        let scan = store.history.scan(uid.0, window, Order::Descending);
        // Prefetch one firing more, because only its first row shows that the page is complete.
        let scan = scan.prefetched((filter.limit + 1) * ROWS_PER_FIRING);
        for (scanned, entry) in after.into_iter().fold(scan, Scan::after).enumerate() {
            let entry = entry.map_err(|error| unreadable_ledger(&error))?;
            if group.last().is_some_and(|before| !same_firing(before, &entry)) {
                let end = self.finish(&mut group, filter, &mut items)?;
                if items.len() == filter.limit || scanned >= MAX_SCANNED_ROWS {
                    return Ok(Page { items, next_page_token: end });
                }
            }
            group.push(entry);
        }
        self.finish(&mut group, filter, &mut items)?;
        Ok(Page { items, next_page_token: None })
    }

    /// Builds the firing of a complete group of rows. Returns the token that continues after it.
    fn finish(
        &mut self,
        group: &mut Vec<Entry>,
        filter: &FiringFilter,
        items: &mut Vec<Firing>,
    ) -> Result<Option<String>, Problem> {
        let mut entries = std::mem::take(group);
        let Some(last) = entries.last().map(|entry| entry.key) else { return Ok(None) };
        // The rows were read newest first, but a firing is built in log order.
        entries.reverse();
        let firing = self.build(index_keys::firing_of(last), &entries)?;
        items.extend(firing.filter(|firing| filter.accepts(firing)));
        Ok(Some(cursor_token(last)))
    }

    /// Returns the name of a schedule. If the schedule was deleted, the name comes from the row of its newest
    /// definition.
    fn name_of(&mut self, uid: ScheduleUid) -> Result<Option<ScheduleName>, Problem> {
        if let Some(schedule) = self.machine.schedule(uid) {
            return Ok(Some(schedule.name.clone()));
        }
        if let Some(known) = self.names.get(&uid) {
            return Ok(known.clone());
        }
        let name = self.store.newest_name(uid)?;
        self.names.insert(uid, name.clone());
        Ok(name)
    }

    /// Returns true if the schedule is in one of these namespaces. This also works for deleted schedules.
    fn is_in(&mut self, namespaces: &NamespaceFilter, uid: ScheduleUid) -> Result<bool, Problem> {
        Ok(namespaces.is_all() || self.name_of(uid)?.is_some_and(|name| namespaces.includes(&name)))
    }

    /// Returns the schedule of an event. The row of an ended backfill has only the id of the backfill. That is the
    /// index of the entry that created it, and its first row names the schedule.
    fn schedule_of(&self, event: &Event) -> Result<Option<ScheduleUid>, Problem> {
        let Event::BackfillEnded { id, .. } = event else { return Ok(event.uid()) };
        if let Some(backfill) = self.machine.backfill(*id) {
            return Ok(Some(backfill.uid));
        }
        let before = id.0.checked_sub(1).map(Position::end_of);
        let created = self.store.rows_after(before, 1)?;
        Ok(match created.first().map(read_row).transpose()?.map(|row| row.event) {
            Some(Event::BackfillCreated { id: created, uid, .. }) if created == *id => Some(uid),
            _ => None,
        })
    }

    /// Returns the node and the term of the leader at an index.
    fn leader_at(&mut self, index: u64) -> Result<Option<(u64, u64)>, Problem> {
        let leader = self.machine.current_leader();
        if leader.epoch.0 > 0 && index >= leader.epoch.0 {
            return Ok(Some((leader.node.0, leader.term.0)));
        }
        // A page starts with the newest firing, so one search is enough for most of it.
        let known = self.leaders.range(..=index).next_back().filter(|(_, (last, _))| index <= *last);
        if let Some((_, (_, leader))) = known {
            return Ok(Some(*leader));
        }
        let Some(entry) = self.store.leader_entry(index)? else { return Ok(None) };
        let found = self.store.row_of(&entry)?.map(|row| row.event);
        let Some(Event::LeaderEpoch { node, term, .. }) = found else { return Ok(None) };
        self.leaders.insert(entry.key.position.index, (index, (node.0, term.0)));
        Ok(Some((node.0, term.0)))
    }
}

fn same_firing(a: &Entry, b: &Entry) -> bool {
    (a.key.scheduled_at, a.key.run) == (b.key.scheduled_at, b.key.run)
}

fn unreadable_ledger(error: &StorageError) -> Problem {
    Problem::new(Code::Internal, format!("the ledger of this node cannot be read: {error}"))
}

/// Decodes the event in a row.
///
/// Fails with `internal` if a newer version wrote it, or if it is damaged.
pub fn read_row(row: &Row) -> Result<CoreRow, Problem> {
    read_body(row.position, &row.body)
}

/// Decodes the event in the body of the row at a position.
fn read_body(position: Position, body: &[u8]) -> Result<CoreRow, Problem> {
    Ok(read_with_version(position, body)?.1)
}

fn read_with_version(position: Position, body: &[u8]) -> Result<(FormatVersion, CoreRow), Problem> {
    // Every report decodes rows, so this single check cancels any of them when its client disconnects.
    cancellation::check()?;
    versioned::decode_row_with_version(body).map_err(|error| {
        Problem::new(Code::Internal, format!("row {position} of the ledger cannot be read: {error}"))
    })
}

/// Parses a position, `index.n`. An `index` alone is the position after all rows of that entry.
pub fn parse_position(text: &str) -> Option<Position> {
    match text.split_once('.') {
        Some((index, n)) => Some(Position::new(index.parse().ok()?, n.parse().ok()?)),
        None => Some(Position::end_of(text.parse().ok()?)),
    }
}

/// Encodes the key of the last row of a page.
fn cursor_token(key: Key) -> String {
    encode_page_token(&[&key.scheduled_at.to_string(), &key.run.to_string(), &key.position.to_string()])
}

/// Decodes a token of a list under `uid`.
///
/// Fails with `bad_request` for any other text.
fn read_cursor(uid: ScheduleUid, given: &str) -> Result<Key, Problem> {
    let [scheduled_at, run, position] = decode_page_token::<3>(given)?;
    match (scheduled_at.parse(), run.parse(), parse_position(&position)) {
        (Ok(scheduled_at), Ok(run), Some(position)) => Ok(Key { uid: uid.0, scheduled_at, run, position }),
        _ => Err(Problem::bad_request("page_token does not belong to this list; start without it")),
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn positions_are_read_back_from_their_text() {
        assert_eq!(parse_position("7.3"), Some(Position::new(7, 3)));
        assert_eq!(parse_position("7"), Some(Position::end_of(7)));
        for bad in ["", ".", "7.", "-1.0", "a.b", "1.2.3"] {
            assert_eq!(parse_position(bad), None, "{bad}");
        }
    }
}
