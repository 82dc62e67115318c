//! The changes of a schedule, newest first, from any log index backwards.

use campanile_core::event::{Event, EventRow as CoreRow};
use campanile_core::id::ScheduleUid;
use campanile_storage::history::{Entry, Order, Window};

use super::index_keys::{ChangeKind, changes_of};
use super::rows::read_body;
use super::{HistoryStore, unreadable_ledger};
use campanile_api::problem::Problem;

/// A change of a schedule.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ScheduleChange {
    pub(crate) change: ChangeKind,
    /// The index entry of its row.
    pub(crate) entry: Entry,
}

impl HistoryStore {
    /// Calls `visit` for each change of a schedule, from the entry at `index` backwards, until it breaks.
    /// Rows are read only if `visit` reads them ([`HistoryStore::row_of`]). Call this on a blocking thread.
    pub(crate) fn scan_changes_desc(
        &self,
        uid: ScheduleUid,
        index: u64,
        mut visit: impl FnMut(ScheduleChange) -> Result<ControlFlow<()>, Problem>,
    ) -> Result<(), Problem> {
        for entry in self.entries(changes_of(uid), None, until_index(index), Order::Descending) {
            let entry = entry?;
            let Some(change) = ChangeKind::from_key(entry.key) else { continue };
            if visit(ScheduleChange { change, entry })?.is_break() {
                break;
            }
        }
        Ok(())
    }

    /// Returns true if no row was ever dropped.
    pub(crate) fn is_complete(&self) -> Result<bool, Problem> {
        self.ledger.has_rows_since(None).map_err(|error| unreadable_ledger(&error))
    }

    /// Reads the row of an index entry; `None` if retention has dropped it.
    pub(crate) fn row_of(&self, entry: &Entry) -> Result<Option<CoreRow>, Problem> {
        let body = self.ledger.fetch(entry.key.position, entry.place);
        let body = body.map_err(|error| unreadable_ledger(&error))?;
        body.map(|body| read_body(entry.key.position, &body)).transpose()
    }

    /// Returns the newest row up to the entry at `index` that contains the whole definition of a schedule.
    pub(crate) fn definition_at(
        &self,
        uid: ScheduleUid,
        index: u64,
    ) -> Result<Option<(ScheduleChange, CoreRow)>, Problem> {
        let mut found = None;
        self.scan_changes_desc(uid, index, |changed| {
            if matches!(changed.change, ChangeKind::Defined | ChangeKind::Checkpoint) {
                found = self.row_of(&changed.entry)?.map(|row| (changed, row));
                return Ok(ControlFlow::Break(()));
            }
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(found)
    }

    /// Returns the name of a schedule from its newest definition in the ledger.
    pub(super) fn newest_name(
        &self,
        uid: ScheduleUid,
    ) -> Result<Option<campanile_core::definition::ScheduleName>, Problem> {
        let found = self.definition_at(uid, u64::MAX)?;
        Ok(found.and_then(|(_, row)| match row.event {
            Event::Defined { name, .. } | Event::ScheduleCheckpoint { name, .. } => Some(name),
            _ => None,
        }))
    }
}

/// Returns the window up to the entry at `index`, for index spaces that are sorted by log index.
pub(crate) fn until_index(index: u64) -> Window {
    Window { after: None, before: i64::try_from(index).ok().and_then(|index| index.checked_add(1)) }
}
