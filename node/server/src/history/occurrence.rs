//! What the ledger contains about one schedule at one scheduled time: its incarnation, its definition, its state, and
//! the decision.
//!
//! Each query is an index lookup, a binary search or a scan with a limit, so its cost does not grow with the ledger. This
//! module only collects facts; `reports::explain` interprets them.

use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};
use std::sync::Arc;

use campanile_api::firing::{DecisionInfo, Firing};
use campanile_api::problem::Problem;
use campanile_api::time::Rfc3339;
use campanile_core::machine::Machine;
use campanile_core::model::definition::{Definition, ScheduleName};
use campanile_core::model::event::{AfterAttempt, Event, EventRow as CoreRow, SkipReason};
use campanile_core::model::firing::{FiringId, FiringKind};
use campanile_core::model::schedule::ScheduleState;
use campanile_core::primitives::id::{RerunNumber, ScheduleUid};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_storage::history::{Entry, Order, Window};
use campanile_storage::ledger::Position;

use super::changes::{ScheduleAt, until_index};
use super::index_keys::{ChangeKind, changes_of, named};
use super::{HistoryReader, HistoryStore, index_keys};

/// The maximum number of runs that are reported for one scheduled time.
const MAX_RUNS: u32 = 10;
/// The maximum number of keys that one search scans.
const MAX_SCANNED_KEYS: usize = 4_096;
/// The maximum number of rows that one search reads.
const MAX_READ_ROWS: usize = 64;
/// Shorter delays need no explanation.
pub(crate) const NOTABLE_DELAY: Span = Span::from_millis(100);
/// Shorter waits are not worth the search for a freeze or a pause.
const LONG_WAIT: Span = Span::from_secs(2);
/// One minute in milliseconds. Firings in the same minute count as nearby.
const MINUTE: i64 = 60_000;

/// What is known about one schedule at one scheduled time.
#[derive(Debug)]
pub(crate) struct OccurrenceRecord {
    /// The incarnation at that time, or else the next one.
    pub(crate) uid: ScheduleUid,
    /// When and by whom it was created, if that was after the scheduled time.
    pub(crate) created_later: Option<(Timestamp, String)>,
    /// Rows from before this time may be missing.
    pub(crate) known_since: Timestamp,
    /// The definition at that time.
    pub(crate) definition: Option<ActiveDefinition>,
    /// Its state just before the decision, or at the scheduled time if there is no decision.
    pub(crate) past: ScheduleAt,
    /// When it finished, if it is finished now.
    pub(crate) finished_at: Option<Timestamp>,
    /// All firings with this scheduled time.
    pub(crate) firings: Vec<Firing>,
    /// The firing that blocked the first run, and when that firing ended.
    pub(crate) held_by: Option<(FiringId, Timestamp)>,
    /// The range of skips that contains the scheduled time.
    pub(crate) skip: Option<SkipRecord>,
    /// Whether every range of skips that may contain it was checked.
    pub(crate) search_complete: bool,
    /// The watermark: everything up to this time had been decided before.
    pub(crate) mark: Option<Timestamp>,
    /// The outage (a time without a working leader) between the scheduled time and its decision.
    pub(crate) outage: Option<OutageRecord>,
    /// When the first run has started, or was skipped while it waited.
    pub(crate) waited_until: Option<Timestamp>,
    /// The first outage between its decision and that time.
    pub(crate) outage_in_wait: Option<OutageRecord>,
    /// `frozen`, `queue_paused` or `paused`, if that held the first run halfway through a long wait for its first attempt.
    pub(crate) hold_in_wait: Option<&'static str>,
    /// The same for the time from its scheduled time to its decision.
    pub(crate) hold_before_decision: Option<&'static str>,
    /// The leader that made the decision, if it became the leader after the scheduled time.
    pub(crate) new_leader: Option<(Timestamp, u64)>,
    /// A firing in the same minute that was started by hand, by a backfill or by another firing.
    pub(crate) nearby_firing: Option<FiringId>,
}

/// The definition at a scheduled time.
#[derive(Debug, Clone)]
pub(crate) struct ActiveDefinition {
    pub(crate) revision: u32,
    pub(crate) definition: Arc<Definition>,
    pub(crate) by: String,
    /// When it was committed; `None` if retention has dropped that row and only a checkpoint remains.
    pub(crate) since: Option<Timestamp>,
    pub(crate) mark: Timestamp,
}

/// The range of skips that contains a scheduled time.
#[derive(Debug, Clone)]
pub(crate) struct SkipRecord {
    pub(crate) reason: SkipReason,
    pub(crate) revision: u32,
    pub(crate) from: Timestamp,
    pub(crate) to: Timestamp,
    pub(crate) count: u64,
    pub(crate) decided: DecisionInfo,
    /// The firing that was running then, or that runs instead.
    pub(crate) firing: Option<FiringId>,
    /// The user who moved the watermark, and its new value.
    pub(crate) skipped_ahead: Option<(String, Timestamp)>,
    /// The name of the freeze that is the reason.
    pub(crate) freeze: Option<Arc<str>>,
}

/// An outage: a time without a working leader.
#[derive(Debug, Clone, Copy)]
pub(crate) struct OutageRecord {
    pub(crate) position: Position,
    pub(crate) from: Timestamp,
    pub(crate) to: Timestamp,
}

/// The incarnation of a name: one of the schedules that have had it. If it was created after the scheduled time, also
/// when and by whom.
type Incarnation = (ScheduleUid, Option<(Timestamp, String)>);

impl OccurrenceRecord {
    /// Returns the first firing. With `deliver: every_worker`, it is the first one that has not succeeded, if any.
    pub(crate) fn main_firing(&self) -> Option<&Firing> {
        let first = self.firings.first()?;
        let mut of_workers =
            self.firings.iter().filter(|firing| firing.worker.is_some() && firing.decided == first.decided);
        of_workers.find(|firing| firing.state != "succeeded").or(Some(first))
    }
}

impl HistoryStore {
    /// Returns what is known about the schedule with this name at `at`. Returns `None` if no schedule had the name, as
    /// far as the ledger reaches back. Call this on a blocking thread.
    pub(crate) fn occurrence_record(
        &self,
        machine: &Machine,
        name: &ScheduleName,
        at: Timestamp,
    ) -> Result<Option<OccurrenceRecord>, Problem> {
        let mut reader = HistoryReader::new(self, machine);
        let Some((uid, created_later)) = reader.incarnation(name, at)? else { return Ok(None) };
        // Up to this entry, the schedule was as it was at that time.
        let then = self.last_index_before(changes_of(uid), at)?;
        let firings = reader.firings_at(uid, at)?;
        let is_planned = |firing: &Firing| matches!(&*firing.kind, "scheduled" | "catch_up");
        let (skip, searched) =
            if firings.iter().any(is_planned) { (None, true) } else { reader.find_skip(uid, at)? };
        let decided =
            firings.first().map(|firing| &firing.decided).or(skip.as_ref().map(|skip| &skip.decided));
        let (index, decided_at) =
            decided.map_or((then, None), |decided| (decided.index.saturating_sub(1), Some(decided.at.0)));
        let revision =
            firings.first().map(|firing| firing.revision).or(skip.as_ref().map(|skip| skip.revision));
        let definition = reader.definition_in_force(uid, revision, at, index)?;
        let since = definition.as_ref().map(|definition| definition.mark);
        let waited_until = firings.first().map(|first| self.end_of_wait(first)).transpose()?.flatten();
        let outage_in_wait =
            decided_at.zip(waited_until).map(|(from, to)| self.outage_between(from.next_millis(), to));
        let started_at = firings.first().and_then(|first| Some(first.attempts.first()?.started_at.0));
        let hold = |from: Option<Timestamp>, to: Option<Timestamp>| match from.zip(to) {
            Some((from, to)) if to.since(from) >= LONG_WAIT => {
                self.hold_between(machine, uid, name, from..to)
            }
            _ => Ok(None),
        };
        Ok(Some(OccurrenceRecord {
            uid,
            waited_until,
            hold_in_wait: hold(decided_at, started_at)?,
            hold_before_decision: hold(Some(at), firings.first().and(decided_at))?,
            outage_in_wait: outage_in_wait.transpose()?.flatten(),
            created_later,
            known_since: self.reaches_back_to(machine)?,
            past: self.schedule_at(uid, index)?,
            finished_at: Some(self.schedule_at(uid, u64::MAX)?)
                .filter(|now| now.state == ScheduleState::Finished)
                .and_then(|now| now.since),
            held_by: firings.first().map(|first| reader.blocked_by(uid, first)).transpose()?.flatten(),
            mark: reader.watermark_before(uid, at, index)?.max(since),
            outage: self.outage_between(at, decided_at.unwrap_or(machine.clock()))?,
            new_leader: decided
                .map(|decided| self.leader_elected_after(decided.index, at))
                .transpose()?
                .flatten(),
            nearby_firing: reader.nearby_firing(uid, at)?,
            definition,
            firings,
            skip,
            search_complete: searched,
        }))
    }

    fn hold_between(
        &self,
        machine: &Machine,
        uid: ScheduleUid,
        name: &ScheduleName,
        wait: Range<Timestamp>,
    ) -> Result<Option<&'static str>, Problem> {
        let middle = wait.start.halfway_to(wait.end);
        let then = self.schedule_at(uid, self.last_index_before(changes_of(uid), middle)?)?;
        // What a user asks for in a pause is not held.
        if matches!(then.state, ScheduleState::Paused { .. }) && then.since >= Some(wait.start) {
            return Ok(Some("paused"));
        }
        self.hold_at(machine, uid, name.namespace(), middle)
    }

    /// Returns when a firing has started, or was skipped while it waited.
    fn end_of_wait(&self, firing: &Firing) -> Result<Option<Timestamp>, Problem> {
        let Some(id) = firing.id.parse::<FiringId>().ok().filter(|_| firing.state == "skipped") else {
            return Ok(firing.attempts.first().map(|first| first.started_at.0));
        };
        let last = self.firing_entries(id, id.run.0)?.pop();
        Ok(last.map(|entry| self.row_of(&entry)).transpose()?.flatten().map(|row| row.at))
    }

    /// Returns true if a schedule that has had this name and is deleted now has decided the time `at`, or if the rows that would
    /// say so were dropped.
    pub(crate) fn may_have_completed(
        &self,
        machine: &Machine,
        name: &ScheduleName,
        at: Timestamp,
    ) -> Result<bool, Problem> {
        let mut reader = HistoryReader::new(self, machine);
        let then = self.last_index_before(named(name), at)?;
        let later = Window { after: i64::try_from(then).ok(), before: None };
        // A schedule can be created for a time that has just passed.
        let rows = self.rows(named(name), until_index(then), Order::Descending).take(1);
        for row in rows.chain(self.rows(named(name), later, Order::Ascending).take(MAX_READ_ROWS)) {
            let Some(uid) = row?.event.uid().filter(|uid| machine.schedule(*uid).is_none()) else { continue };
            if !reader.firings_at(uid, at)?.is_empty() || reader.find_skip(uid, at)?.0.is_some() {
                return Ok(true);
            }
        }
        Ok(at < self.reaches_back_to(machine)?)
    }

    /// Returns the first row in the window that has the name: its schedule, the row, and the watermark in it.
    pub(crate) fn first_named(
        &self,
        name: &ScheduleName,
        window: Window,
        order: Order,
    ) -> Result<Option<(ScheduleUid, CoreRow, Timestamp)>, Problem> {
        for row in self.rows(named(name), window, order) {
            let row = row?;
            match &row.event {
                Event::Defined { uid, name: of, mark, .. }
                | Event::ScheduleCheckpoint { uid, name: of, watermark: mark, .. }
                    if of == name =>
                {
                    let (uid, mark) = (*uid, *mark);
                    return Ok(Some((uid, row, mark)));
                }
                _ => {}
            }
        }
        Ok(None)
    }

    /// Finds the first row of an index space that is newer than `at`, and returns the last entry before it. Returns the
    /// last entry of all if no row is newer. The space must be sorted by log index. Searches the keys, because random
    /// reads of the ledger are slow.
    fn last_index_before(&self, space: ScheduleUid, at: Timestamp) -> Result<u64, Problem> {
        let head = self.ledger.head().position.map_or(0, |last| last.index);
        let (mut low, mut high, mut middle) = (0, head + 1, head);
        while low < high {
            let entry = self.first_entry(space, until_index(middle), Order::Descending)?;
            let row = entry.as_ref().map(|entry| self.row_of(entry)).transpose()?.flatten();
            match (entry, row) {
                (Some(entry), Some(row)) if row.at > at => high = entry.key.position.index,
                _ => low = middle + 1,
            }
            middle = low + (high.max(low) - low) / 2;
        }
        Ok(low.saturating_sub(1))
    }

    /// Returns the time before which rows may be missing. Reads no file if nothing was ever dropped.
    fn reaches_back_to(&self, machine: &Machine) -> Result<Timestamp, Problem> {
        let is_whole = machine.keeping().first_index.0 == 0 && self.ledger.base().position.is_none();
        if is_whole { Ok(Timestamp::from_millis(i64::MIN)) } else { self.known_since(machine) }
    }

    /// Returns the outage that contains the scheduled time `at`, for a decision at `decided`.
    fn outage_between(&self, at: Timestamp, decided: Timestamp) -> Result<Option<OutageRecord>, Problem> {
        let found = self.outage_after(at)?.filter(|(_, from, to)| *from <= decided && *to <= decided);
        Ok(found.map(|(position, from, to)| OutageRecord { position, from, to }))
    }

    /// Returns when the leader of the entry at `index` became the leader, and its node, if that was after `at`.
    fn leader_elected_after(&self, index: u64, at: Timestamp) -> Result<Option<(Timestamp, u64)>, Problem> {
        let Some(entry) = self.leader_entry(index)? else { return Ok(None) };
        let Some(row) = self.row_of(&entry)? else { return Ok(None) };
        Ok(match row.event {
            Event::LeaderEpoch { node, .. } if row.at > at => Some((row.at, node.0)),
            _ => None,
        })
    }
}

impl HistoryReader<'_> {
    /// Returns the newest incarnation of the name at a time, or else the next one.
    pub(super) fn incarnation(
        &self,
        name: &ScheduleName,
        at: Timestamp,
    ) -> Result<Option<Incarnation>, Problem> {
        if let Some(live) = self.machine.named(name).filter(|live| live.created_at <= at) {
            return Ok(Some((live.uid, None)));
        }
        let then = self.store.last_index_before(named(name), at)?;
        if let Some((uid, _, _)) = self.store.first_named(name, until_index(then), Order::Descending)? {
            return Ok(Some((uid, None)));
        }
        let later = Window { after: i64::try_from(then).ok(), before: None };
        let Some((uid, row, mark)) = self.store.first_named(name, later, Order::Ascending)? else {
            return Ok(None);
        };
        let by = match row.event {
            Event::Defined { by, .. } => by.to_string(),
            // This row is from a checkpoint: the schedule is older than the rows that remain.
            _ => return Ok(Some((uid, None))),
        };
        // A schedule that was created for past times begins before its creation.
        Ok(Some((uid, (mark >= at).then_some((row.at, by)))))
    }

    /// Returns the definition that decided the time, by its revision. Without a decision, returns the newest definition
    /// at `index` whose watermark was before `at`, or else the newest of all.
    fn definition_in_force(
        &self,
        uid: ScheduleUid,
        revision: Option<u32>,
        at: Timestamp,
        index: u64,
    ) -> Result<Option<ActiveDefinition>, Problem> {
        if let Some(found) =
            revision.map(|revision| self.store.definition_by_revision(uid, revision)).transpose()?.flatten()
        {
            return Ok(Some(found));
        }
        let (mut found, mut newest) = (None, None);
        self.store.scan_changes_desc(uid, index, |changed| {
            if !matches!(changed.change, ChangeKind::Defined | ChangeKind::Checkpoint) {
                return Ok(ControlFlow::Continue(()));
            }
            let Some(in_force) = self.store.row_of(&changed.entry)?.and_then(definition_in) else {
                return Ok(ControlFlow::Break(()));
            };
            let is_it = revision.map_or(in_force.mark < at, |revision| in_force.revision == revision);
            newest.get_or_insert_with(|| in_force.clone());
            found = is_it.then_some(in_force);
            Ok(if is_it { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
        })?;
        // For a schedule that was created later, use its first definition.
        let later = || self.store.definition_by_revision(uid, 1);
        let found = match found.or(newest) {
            Some(found) => Some(found),
            None => later()?,
        };
        // The machine may still have what the ledger has dropped.
        Ok(found.or_else(|| {
            let live = self.machine.schedule(uid)?;
            Some(ActiveDefinition {
                revision: live.revision.0,
                definition: live.definition.clone(),
                by: live.updated_by.to_string(),
                since: None,
                mark: live.created_at,
            })
        }))
    }

    /// Returns all firings with this scheduled time, in the order of their runs.
    fn firings_at(&mut self, uid: ScheduleUid, at: Timestamp) -> Result<Vec<Firing>, Problem> {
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
    fn find_skip(&mut self, uid: ScheduleUid, at: Timestamp) -> Result<(Option<SkipRecord>, bool), Problem> {
        let (mut read, mut found) = (0, None);
        let from = Window { after: Some(at.as_millis() - 1), before: None };
        let whole = self.scan(uid, from, Order::Ascending, |reader, entry| {
            if entry.key.run != index_keys::SKIPS {
                return Ok(ControlFlow::Continue(()));
            }
            read += 1;
            let event = reader.store.row_of(entry)?.map(|row| row.event);
            let covers = matches!(event, Some(Event::Skipped { from, to, .. }) if from <= at && at <= to);
            found = covers.then_some(*entry);
            Ok(if covers || read == MAX_READ_ROWS {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            })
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
            if key.run == index_keys::SKIPS || key.position >= position || group == firing {
                return Ok(ControlFlow::Continue(()));
            }
            group = firing;
            read += 1;
            let event = reader.store.row_of(entry)?.map(|row| row.event);
            found = event.filter(is_in_progress).map(|_| index_keys::firing_of(key));
            Ok(if found.is_some() || read == MAX_READ_ROWS {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            })
        })?;
        Ok(found)
    }

    /// Returns the last firing that ran before this one and its end, if other firings were running for most of its wait.
    fn blocked_by(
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
        let (at, decided) = (firing.scheduled_at.0.as_millis(), firing.decided.at.0);
        let before = Window { after: None, before: Some(at) };
        let earlier = self.rows_in_wait(uid, firing, started, (before, Order::Descending))?;
        // A run for a later time can go first, because backfills, re-runs and their follow-ups alternate with the others.
        let after = Window { after: Some(at), before: Some(started.as_millis()) };
        let mut later = self.rows_in_wait(uid, firing, started, (after, Order::Ascending))?;
        let is_item = |row: &CoreRow| matches!(&row.event, Event::Fired { timer, payload, .. } if timer.0.is_some() || payload.0.is_some());
        later.retain(|_, rows| !rows.iter().any(is_item));
        let is_long_line = earlier.len() == MAX_READ_ROWS;
        let (mut busy, mut last) = (0, None);
        for (id, rows) in earlier.into_iter().chain(later) {
            if firing.worker.is_some() && self.firing(id)?.is_none_or(|other| other.worker != firing.worker) {
                continue;
            }
            let mut since = Some(decided);
            for row in rows {
                match row.event {
                    Event::AttemptStarted { .. } => since = Some(row.at),
                    Event::AttemptEnded { attempt, .. } if attempt.0 > 0 => {
                        busy += since.take().map_or(0, |since| row.at.since(since).as_millis());
                        last = last.max(Some((row.at, id)));
                    }
                    _ => {}
                }
            }
        }
        let is_cause = is_long_line || 2 * busy > started.since(decided).as_millis();
        Ok(last.filter(|_| is_cause).map(|(end, id)| (id, end)))
    }

    /// Returns the rows that the nearest firings of a window have had while `firing` waited, in log order. They are enough to
    /// tell what has run, also if retention has dropped the start of a long run.
    fn rows_in_wait(
        &mut self,
        uid: ScheduleUid,
        firing: &Firing,
        started: Timestamp,
        (window, order): (Window, Order),
    ) -> Result<BTreeMap<FiringId, Vec<CoreRow>>, Problem> {
        let mut found: BTreeMap<FiringId, Vec<CoreRow>> = BTreeMap::new();
        self.scan(uid, window, order, |reader, entry| {
            if entry.key.run != index_keys::SKIPS && entry.key.position.index > firing.decided.index {
                let row = reader.store.row_of(entry)?.filter(|row| row.at <= started);
                found.entry(index_keys::firing_of(entry.key)).or_default().extend(row);
            }
            Ok(if found.len() == MAX_READ_ROWS { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
        })?;
        if matches!(order, Order::Descending) {
            found.values_mut().for_each(|rows| rows.reverse());
        }
        Ok(found)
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
            if entry.key.run != index_keys::SKIPS && entry.key.position.index == position.index {
                found = Some(index_keys::firing_of(entry.key));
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
    fn watermark_before(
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
            if key.position.index > index || (key.run != index_keys::SKIPS && key.run != 0) {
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
            Ok(if is_plan || read == MAX_READ_ROWS {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            })
        })?;
        Ok(found)
    }

    /// Returns another firing in the same minute that does not come from the schedule itself: one by hand, by a
    /// backfill, or by another firing.
    fn nearby_firing(&self, uid: ScheduleUid, at: Timestamp) -> Result<Option<FiringId>, Problem> {
        let start = at.as_millis().div_euclid(MINUTE) * MINUTE;
        let window = Window { after: Some(start - 1), before: Some(start + MINUTE) };
        let (mut found, mut read) = (None, 0);
        self.scan(uid, window, Order::Ascending, |reader, entry| {
            if entry.key.run == index_keys::SKIPS || entry.key.scheduled_at == at.as_millis() {
                return Ok(ControlFlow::Continue(()));
            }
            read += 1;
            let event = reader.store.row_of(entry)?.map(|row| row.event);
            let is_other = matches!(&event, Some(Event::Fired { kind, .. })
                if !matches!(kind, FiringKind::Scheduled | FiringKind::CatchUp | FiringKind::Notification(_)));
            if is_other {
                found = Some(index_keys::firing_of(entry.key));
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

impl HistoryStore {
    /// Returns a revision of a schedule, unless retention has dropped it.
    pub(crate) fn definition_by_revision(
        &self,
        uid: ScheduleUid,
        revision: u32,
    ) -> Result<Option<ActiveDefinition>, Problem> {
        let (under, revision) = (index_keys::definitions_of(uid), i64::from(revision));
        let window = Window { after: Some(revision - 1), before: Some(revision + 1) };
        let Some(entry) = self.first_entry(under, window, Order::Descending)? else { return Ok(None) };
        Ok(self.row_of(&entry)?.and_then(definition_in))
    }
}

fn definition_in(row: CoreRow) -> Option<ActiveDefinition> {
    let (revision, definition, mark, by, since) = match row.event {
        Event::Defined { revision, definition, mark, by, .. } => {
            (revision, definition, mark, by, Some(row.at))
        }
        Event::ScheduleCheckpoint { revision, definition, watermark: mark, by, .. } => {
            (revision, definition, mark, by, None)
        }
        _ => return None,
    };
    Some(ActiveDefinition { revision: revision.0, definition, by: by.to_string(), since, mark })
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
