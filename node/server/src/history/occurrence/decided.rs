//! Finds the decision for a scheduled time, and the rows around it that explain the decision.

use campanile_core::event::{AfterAttempt, Event, SkipReason};
use campanile_core::firing::{FiringId, FiringKind};
use campanile_core::id::{RerunNumber, ScheduleUid};
use campanile_core::time::{Span, Timestamp};
use campanile_storage::history::{Entry, Order, Window};
use campanile_storage::ledger::Position;

use super::SkipRecord;
use crate::history::changes::ControlFlow;
use crate::history::index_keys::ChangeKind;
use crate::history::{HistoryReader, rows};
use campanile_api::firing::{DecisionInfo, Firing};
use campanile_api::problem::Problem;
use campanile_api::time::Rfc3339;

/// The maximum number of runs that are reported for one scheduled time.
const MAX_RUNS: u32 = 10;
/// The maximum number of keys that one search scans.
const MAX_SCANNED_KEYS: usize = 4_096;
/// The maximum number of rows that one search reads.
const MAX_READ_ROWS: usize = 64;
/// Shorter delays need no explanation.
pub(crate) const NOTABLE_DELAY: Span = Span::from_millis(100);
/// One minute in milliseconds. Firings in the same minute count as nearby.
const MINUTE: i64 = 60_000;

impl HistoryReader<'_> {
    /// Returns all firings with this scheduled time, in the order of their runs.
    pub(super) fn firings_at(&mut self, uid: ScheduleUid, at: Timestamp) -> Result<Vec<Firing>, Problem> {
        let mut firings = Vec::new();
        for run in 0..MAX_RUNS {
            let id = FiringId { uid, scheduled_at: at, run: RerunNumber(run) };
            let entries = self.store.firing_entries(id, run)?;
            if entries.is_empty() && self.machine.firing(id).is_none() {
                break;
            }
            firings.extend(self.build(id, &entries)?);
        }
        Ok(firings)
    }

    /// Returns the range of skips that contains a scheduled time, and whether all that may contain it were checked.
    pub(super) fn find_skip(
        &mut self,
        uid: ScheduleUid,
        at: Timestamp,
    ) -> Result<(Option<SkipRecord>, bool), Problem> {
        let (mut read, mut found) = (0, None);
        let from = Window { after: Some(at.as_millis() - 1), before: None };
        let whole = self.scan(uid, from, Order::Ascending, |reader, entry| {
            if entry.key.run != rows::SKIPS {
                return Ok(ControlFlow::Continue(()));
            }
            read += 1;
            let event = reader.store.row_of(entry)?.map(|row| row.event);
            let covers = matches!(event, Some(Event::Skipped { from, to, .. }) if from <= at && at <= to);
            found = covers.then_some(*entry);
            Ok(if covers || read == MAX_READ_ROWS { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
        })?;
        let skip = found.map(|entry| self.skip_of(&entry)).transpose()?.flatten();
        Ok((skip, whole && read < MAX_READ_ROWS))
    }

    fn skip_of(&mut self, entry: &Entry) -> Result<Option<SkipRecord>, Problem> {
        let Some(row) = self.store.row_of(entry)? else { return Ok(None) };
        let Event::Skipped { uid, revision, reason, from, to, count, freeze } = row.event else {
            return Ok(None);
        };
        let position = entry.key.position;
        let leader = self.leader_at(position.index)?;
        let mut skip = SkipRecord {
            reason,
            revision: revision.0,
            from,
            to,
            count,
            decided: DecisionInfo {
                at: Rfc3339(row.at),
                index: position.index,
                term: leader.map(|(_, term)| term),
                node: leader.map(|(node, _)| node),
            },
            firing: None,
            skipped_ahead: None,
            freeze: freeze.0,
        };
        match reason {
            SkipReason::Overlap | SkipReason::Backlog => {
                skip.firing = self.running_at(uid, row.at.next_millis(), position)?
            }
            SkipReason::Coalesced => skip.firing = self.fired_next(uid, to, position)?,
            SkipReason::Superseded => skip.skipped_ahead = self.skipped_ahead(uid, position)?,
            _ => {}
        }
        Ok(Some(skip))
    }

    /// Returns a firing of the schedule with a scheduled time before `before` that was in progress at `position`: it
    /// was decided before that row and had not ended.
    fn running_at(
        &self,
        uid: ScheduleUid,
        before: Timestamp,
        position: Position,
    ) -> Result<Option<FiringId>, Problem> {
        let (mut found, mut read, mut group) = (None, 0, None);
        let window = Window { after: None, before: Some(before.as_millis()) };
        self.scan(uid, window, Order::Descending, |reader, entry| {
            let key = entry.key;
            let firing = Some((key.scheduled_at, key.run));
            // The rows of a firing come newest first, so the first one before `position` shows its state there.
            if key.run == rows::SKIPS || key.position >= position || group == firing {
                return Ok(ControlFlow::Continue(()));
            }
            group = firing;
            read += 1;
            let event = reader.store.row_of(entry)?.map(|row| row.event);
            found = event.filter(is_in_progress).map(|_| rows::firing_of(key));
            Ok(if found.is_some() || read == MAX_READ_ROWS { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
        })?;
        Ok(found)
    }

    /// Returns the firing that blocked this one, and when that firing ended.
    pub(super) fn blocked_by(
        &mut self,
        uid: ScheduleUid,
        firing: &Firing,
    ) -> Result<Option<(FiringId, Timestamp)>, Problem> {
        let Some(started) = firing.attempts.first().map(|attempt| attempt.started_at.0) else {
            return Ok(None);
        };
        if started.since(firing.decided.at.0) < NOTABLE_DELAY {
            return Ok(None);
        }
        let decided = Position::new(firing.decided.index, 0);
        let Some(other) = self.running_at(uid, firing.scheduled_at.0, decided)? else { return Ok(None) };
        let ended = self.firing(other)?.and_then(|other| other.attempts.last()?.settled_at);
        Ok(ended.map(|at| (other, at.0)).filter(|(_, at)| *at <= started))
    }

    /// Returns the next firing that the same entry decided.
    fn fired_next(
        &self,
        uid: ScheduleUid,
        to: Timestamp,
        position: Position,
    ) -> Result<Option<FiringId>, Problem> {
        let mut found = None;
        let window = Window { after: Some(to.as_millis()), before: None };
        self.scan(uid, window, Order::Ascending, |_, entry| {
            if entry.key.run != rows::SKIPS && entry.key.position.index == position.index {
                found = Some(rows::firing_of(entry.key));
            }
            Ok(if found.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
        })?;
        Ok(found)
    }

    /// Returns the user who moved the watermark in the entry at `position`, and its new value.
    fn skipped_ahead(
        &self,
        uid: ScheduleUid,
        position: Position,
    ) -> Result<Option<(String, Timestamp)>, Problem> {
        let mut found = None;
        self.store.scan_changes_desc(uid, position.index, |changed| {
            if changed.entry.key.position.index < position.index {
                return Ok(ControlFlow::Break(()));
            }
            if changed.change == ChangeKind::WatermarkSet
                && let Some(Event::WatermarkSet { to, by, .. }) =
                    self.store.row_of(&changed.entry)?.map(|row| row.event)
            {
                found = Some((by.to_string(), to));
            }
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(found)
    }

    /// Returns the last scheduled time before `at` that was decided up to the entry at `index`.
    pub(super) fn watermark_before(
        &self,
        uid: ScheduleUid,
        at: Timestamp,
        index: u64,
    ) -> Result<Option<Timestamp>, Problem> {
        let (mut found, mut read) = (None, 0);
        let window = Window { after: None, before: Some(at.as_millis()) };
        self.scan(uid, window, Order::Descending, |reader, entry| {
            let key = entry.key;
            // Only the first run comes from the schedule itself.
            if key.position.index > index || (key.run != rows::SKIPS && key.run != 0) {
                return Ok(ControlFlow::Continue(()));
            }
            read += 1;
            let event = reader.store.row_of(entry)?.map(|row| row.event);
            let is_plan = matches!(
                event,
                Some(
                    Event::Fired { kind: FiringKind::Scheduled | FiringKind::CatchUp, .. }
                        | Event::Skipped { .. }
                )
            );
            found = is_plan.then(|| Timestamp::from_millis(key.scheduled_at));
            Ok(if is_plan || read == MAX_READ_ROWS { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
        })?;
        Ok(found)
    }

    /// Returns another firing in the same minute that does not come from the schedule itself: one by hand, by a
    /// backfill, or by another firing.
    pub(super) fn nearby_firing(&self, uid: ScheduleUid, at: Timestamp) -> Result<Option<FiringId>, Problem> {
        let start = at.as_millis().div_euclid(MINUTE) * MINUTE;
        let window = Window { after: Some(start - 1), before: Some(start + MINUTE) };
        let (mut found, mut read) = (None, 0);
        self.scan(uid, window, Order::Ascending, |reader, entry| {
            if entry.key.run == rows::SKIPS || entry.key.scheduled_at == at.as_millis() {
                return Ok(ControlFlow::Continue(()));
            }
            read += 1;
            let event = reader.store.row_of(entry)?.map(|row| row.event);
            let is_other = matches!(&event, Some(Event::Fired { kind, .. })
                if !matches!(kind, FiringKind::Scheduled | FiringKind::CatchUp | FiringKind::Notification(_)));
            if is_other {
                found = Some(rows::firing_of(entry.key));
            }
            Ok(if is_other || read == MAX_READ_ROWS { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
        })?;
        Ok(found)
    }

    /// Scans the keys of a schedule in a window, at most [`MAX_SCANNED_KEYS`]. Returns `false` if there are more.
    fn scan<'b>(
        &'b self,
        uid: ScheduleUid,
        window: Window,
        order: Order,
        mut visit: impl FnMut(&'b Self, &Entry) -> Result<ControlFlow<()>, Problem>,
    ) -> Result<bool, Problem> {
        for (scanned, entry) in self.store.entries(uid, None, window, order).enumerate() {
            if scanned == MAX_SCANNED_KEYS {
                return Ok(false);
            }
            if visit(self, &entry?)?.is_break() {
                break;
            }
        }
        Ok(true)
    }
}

/// Returns true if a firing whose newest row is `event` has not ended.
fn is_in_progress(event: &Event) -> bool {
    match event {
        Event::Fired { kind, .. } => !matches!(kind, FiringKind::Notification(_)),
        Event::WorkerAssigned { .. }
        | Event::PeriodAssigned { .. }
        | Event::AttemptStarted { .. }
        | Event::CancelRequested { .. } => true,
        Event::AttemptEnded { outcome, .. } => matches!(outcome, AfterAttempt::Retry { .. }),
        _ => false,
    }
}
