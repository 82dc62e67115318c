//! Lists outages, the times in which no job could start. The index finds them, and the rows from their start on show their effects.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use campanile_core::model::event::{Event, MIN_OUTAGE, SkipReason};
use campanile_core::model::firing::FiringKind;
use campanile_core::primitives::id::ScheduleUid;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_storage::history::{Entry, Order, Window};
use campanile_storage::ledger::Position;

use super::index_keys::OUTAGES;
use super::{HistoryReader, HistoryStore, NamespaceFilter, cursor_token, read_cursor, read_row};
use campanile_core::machine::Machine;

use campanile_api::outage::{LatenessSummary, Leader, Outage, OutageImpact};
use campanile_api::page::Page;
use campanile_api::problem::Problem;
use campanile_api::time::Rfc3339;

/// How long after an outage its effects are searched. The next leader decides missed times immediately, a limited
/// number per tick, so later rows have other causes.
const EFFECT_WINDOW: Span = Span::from_secs(120);

/// The maximum number of scanned rows: for a single outage, for an outage in a list, and for a page of a list.
const MAX_ROWS: usize = 200_000;
const MAX_ROWS_IN_LIST: usize = 20_000;
const MAX_ROWS_PER_PAGE: usize = 100_000;
/// The maximum number of schedules that are named for a single outage, and for an outage in a list.
const MAX_NAMED: usize = 100;
const MAX_NAMED_IN_LIST: usize = 10;

/// Limits the details of an outage.
#[derive(Debug, Clone, Copy)]
struct ScanLimits<'a> {
    /// Only schedules in these namespaces.
    namespaces: &'a NamespaceFilter,
    /// The maximum number of rows to scan.
    rows: usize,
    /// The maximum number of schedules to name.
    schedules: usize,
}

/// The effects of an outage on one schedule.
#[derive(Debug, Default)]
struct ScheduleImpact {
    late: u64,
    max: Option<Span>,
    skipped: u64,
}

impl HistoryStore {
    /// Returns the first outage that ended after `at`, with its position.
    pub(super) fn outage_after(
        &self,
        at: Timestamp,
    ) -> Result<Option<(Position, Timestamp, Timestamp)>, Problem> {
        let behind = Window { after: Some(at.as_millis()), before: None };
        let Some(entry) = self.first_entry(OUTAGES, behind, Order::Ascending)? else { return Ok(None) };
        Ok(match self.row_of(&entry)?.map(|row| row.event) {
            Some(Event::Outage { from, to }) => Some((entry.key.position, from, to)),
            _ => None,
        })
    }

    /// Returns the outage whose row is at `position`, if there is one.
    fn outage_span_at(&self, position: Position) -> Result<Option<(Timestamp, Timestamp)>, Problem> {
        let before = position.index.checked_sub(1).map(Position::end_of);
        let rows = self.rows_after(before, position.n as usize + 1)?;
        let Some(row) = rows.iter().find(|row| row.position == position) else { return Ok(None) };
        Ok(match read_row(row)?.event {
            Event::Outage { from, to } => Some((from, to)),
            _ => None,
        })
    }

    /// Returns a page of outages, newest first, with their effects in these namespaces. Call this on a blocking thread.
    ///
    /// Fails with `bad_request` for a token of another list.
    pub(crate) fn outages(
        &self,
        machine: &Machine,
        namespaces: &NamespaceFilter,
        window: Window,
        limit: usize,
        page_token: Option<&str>,
    ) -> Result<Page<Outage>, Problem> {
        let behind = page_token.map(|given| read_cursor(OUTAGES, given)).transpose()?;
        // Read one more than requested, to know whether there is another page.
        let entries = self.entries(OUTAGES, behind, window, Order::Descending).take(limit + 1);
        let entries = entries.collect::<Result<Vec<_>, _>>()?;
        let mut reader = HistoryReader::new(self, machine);
        let (mut items, mut left) = (Vec::new(), MAX_ROWS_PER_PAGE);
        for (index, entry) in entries.iter().enumerate() {
            if index == limit || left == 0 {
                let last = index.checked_sub(1).and_then(|before| entries.get(before));
                return Ok(Page { items, next_page_token: last.map(|last| cursor_token(last.key)) });
            }
            let Some(span) = self.outage_span_at(entry.key.position)? else { continue };
            let rows = left.min(MAX_ROWS_IN_LIST);
            let bounds = ScanLimits { namespaces, rows, schedules: MAX_NAMED_IN_LIST };
            let (outage, scanned) = reader.outage(entry.key.position, span, bounds)?;
            items.push(outage);
            left = left.saturating_sub(scanned);
        }
        Ok(Page { items, next_page_token: None })
    }

    /// Returns the outage at `position`, with its effects in these namespaces; `None` if there is none. Call this on a
    /// blocking thread.
    pub(crate) fn outage(
        &self,
        machine: &Machine,
        namespaces: &NamespaceFilter,
        position: Position,
    ) -> Result<Option<Outage>, Problem> {
        let Some(span) = self.outage_span_at(position)? else { return Ok(None) };
        let bounds = ScanLimits { namespaces, rows: MAX_ROWS, schedules: MAX_NAMED };
        Ok(Some(HistoryReader::new(self, machine).outage(position, span, bounds)?.0))
    }

    /// Returns the epoch entry of the leader at `index`.
    pub(super) fn leader_entry(&self, index: u64) -> Result<Option<Entry>, Problem> {
        self.first_entry(super::index_keys::LEADERS, super::changes::until_index(index), Order::Descending)
    }
}

impl HistoryReader<'_> {
    /// Returns the details of an outage, and how many rows were scanned.
    fn outage(
        &mut self,
        position: Position,
        (from, to): (Timestamp, Timestamp),
        bounds: ScanLimits<'_>,
    ) -> Result<(Outage, usize), Problem> {
        let mut impacts: BTreeMap<ScheduleUid, ScheduleImpact> = BTreeMap::new();
        let (mut late, mut skipped) = (Vec::new(), BTreeMap::<String, u64>::new());
        let inside = |scheduled_at: Timestamp| scheduled_at >= from && scheduled_at <= to;
        let (mut scanned, store) = (0, self.store);
        // A leader that has stalled decides the overdue times before it records the outage.
        let before = store.first_index_at(from)?.min(position.index).checked_sub(1).map(Position::end_of);
        let more = store.for_each_row(before, bounds.rows.min(store.scan_limit), |_, row| {
            scanned += 1;
            if row.at > to + EFFECT_WINDOW {
                return Ok(ControlFlow::Break(()));
            }
            if let Some(uid) = row.event.uid()
                && !self.is_in(bounds.namespaces, uid)?
            {
                return Ok(ControlFlow::Continue(()));
            }
            match row.event {
                Event::Fired { firing, kind: FiringKind::Scheduled | FiringKind::CatchUp, .. }
                    if inside(firing.scheduled_at)
                        && (row.at >= to || row.at.since(firing.scheduled_at) > MIN_OUTAGE) =>
                {
                    let lateness = row.at.since(firing.scheduled_at);
                    late.push(lateness.as_millis());
                    let impact = impacts.entry(firing.uid).or_default();
                    impact.late += 1;
                    impact.max = impact.max.max(Some(lateness));
                }
                Event::Skipped { uid, reason, to, count, .. } if inside(to) && is_caused_by_delay(reason) => {
                    *skipped.entry(reason.as_str().to_owned()).or_default() += count;
                    impacts.entry(uid).or_default().skipped += count;
                }
                _ => {}
            }
            Ok(ControlFlow::Continue(()))
        })?;
        late.sort_unstable();
        let (schedules, others) = self.affected_schedules(impacts, bounds.schedules)?;
        let outage = Outage {
            id: position.to_string(),
            from: Rfc3339(from),
            to: Rfc3339(to),
            length_ms: to.since(from).as_millis(),
            previous_leader: self.leader_before(position.index)?,
            next_leader: self.leader_before(position.index + 1)?,
            late: LatenessSummary {
                firings: late.len() as u64,
                median_ms: late.get(late.len().saturating_sub(1) / 2).copied(),
                max_ms: late.last().copied(),
            },
            skipped,
            schedules,
            more_schedules: others,
            complete: more.is_none(),
        };
        Ok((outage, scanned))
    }

    /// Returns the affected schedules, latest first and those with only skips last, and how many are left out.
    fn affected_schedules(
        &mut self,
        impacts: BTreeMap<ScheduleUid, ScheduleImpact>,
        max: usize,
    ) -> Result<(Vec<OutageImpact>, u64), Problem> {
        let mut all: Vec<(ScheduleUid, ScheduleImpact)> = impacts.into_iter().collect();
        all.sort_by_key(|(uid, impact)| (std::cmp::Reverse((impact.max, impact.skipped)), *uid));
        let others = all.len().saturating_sub(max) as u64;
        all.truncate(max);
        let named = all.into_iter().map(|(uid, impact)| {
            Ok(OutageImpact {
                schedule: self.name_of(uid)?.map(|name| name.to_string()),
                uid: uid.to_string(),
                late: impact.late,
                max_ms: impact.max.map(Span::as_millis),
                skipped: impact.skipped,
            })
        });
        Ok((named.collect::<Result<_, Problem>>()?, others))
    }

    /// Returns the leader before the entry at `index`.
    fn leader_before(&mut self, index: u64) -> Result<Option<Leader>, Problem> {
        let Some(last) = index.checked_sub(1) else { return Ok(None) };
        let found = self.store.leader_entry(last)?;
        let Some((entry, (node, term))) = found.zip(self.leader_at(last)?) else { return Ok(None) };
        Ok(Some(Leader { node, term, epoch: entry.key.position.index }))
    }
}

/// Returns true if a delay can cause this skip. A firing that was skipped for an overlap may have been late.
const fn is_caused_by_delay(reason: SkipReason) -> bool {
    match reason {
        SkipReason::TooLate | SkipReason::Coalesced | SkipReason::Limit | SkipReason::Overlap => true,
        SkipReason::PausedGap
        | SkipReason::Superseded
        | SkipReason::Backlog
        | SkipReason::NoWorker
        | SkipReason::Frozen(_)
        | SkipReason::NamespaceLimit(_) => false,
    }
}
