//! Finds the incarnation of a name, the definition at a time, and the leader of a decision.

use campanile_core::definition::ScheduleName;
use campanile_core::event::{Event, EventRow as CoreRow};
use campanile_core::id::ScheduleUid;
use campanile_core::machine::Machine;
use campanile_core::time::Timestamp;
use campanile_storage::history::{Order, Window};

use super::{ActiveDefinition, OutageRecord};
use crate::history::changes::{ControlFlow, until_index};
use crate::history::index_keys::{ChangeKind, named};
use crate::history::{HistoryReader, HistoryStore, rows};
use campanile_api::problem::Problem;

/// The incarnation of a name: one of the schedules that have had it. If it was created after the scheduled time, also
/// when and by whom.
type Incarnation = (ScheduleUid, Option<(Timestamp, String)>);

impl HistoryReader<'_> {
    /// Returns the newest incarnation of the name at a time, or else the next one.
    pub(in crate::history) fn incarnation(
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
    pub(super) fn definition_in_force(
        &self,
        uid: ScheduleUid,
        revision: Option<u32>,
        at: Timestamp,
        index: u64,
    ) -> Result<Option<ActiveDefinition>, Problem> {
        if let Some(found) = revision.map(|revision| self.definition_by_revision(uid, revision)).transpose()?.flatten() {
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
        let later = || self.definition_by_revision(uid, 1);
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

    fn definition_by_revision(&self, uid: ScheduleUid, revision: u32) -> Result<Option<ActiveDefinition>, Problem> {
        let (under, revision) = (rows::definitions_of(uid), i64::from(revision));
        let window = Window { after: Some(revision - 1), before: Some(revision + 1) };
        let Some(entry) = self.store.first_entry(under, window, Order::Descending)? else {
            return Ok(None);
        };
        Ok(self.store.row_of(&entry)?.and_then(definition_in))
    }
}

impl HistoryStore {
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
    pub(super) fn last_index_before(&self, space: ScheduleUid, at: Timestamp) -> Result<u64, Problem> {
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
    pub(super) fn reaches_back_to(&self, machine: &Machine) -> Result<Timestamp, Problem> {
        let is_whole = machine.keeping().first_index.0 == 0 && self.ledger.base().position.is_none();
        if is_whole { Ok(Timestamp::from_millis(i64::MIN)) } else { self.known_since(machine) }
    }

    /// Returns the outage that contains the scheduled time `at`, for a decision at `decided`.
    pub(super) fn outage_between(
        &self,
        at: Timestamp,
        decided: Timestamp,
    ) -> Result<Option<OutageRecord>, Problem> {
        let found = self.outage_after(at)?.filter(|(_, from, to)| *from <= decided && *to <= decided);
        Ok(found.map(|(position, from, to)| OutageRecord { position, from, to }))
    }

    /// Returns when the leader of the entry at `index` became the leader, and its node, if that was after `at`.
    pub(super) fn leader_elected_after(
        &self,
        index: u64,
        at: Timestamp,
    ) -> Result<Option<(Timestamp, u64)>, Problem> {
        let Some(entry) = self.leader_entry(index)? else { return Ok(None) };
        let Some(row) = self.row_of(&entry)? else { return Ok(None) };
        Ok(match row.event {
            Event::LeaderEpoch { node, .. } if row.at > at => Some((row.at, node.0)),
            _ => None,
        })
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
