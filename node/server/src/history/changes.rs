//! Reads the changes of a schedule, newest first, from any log index backwards. They give its definitions, and its
//! state at an earlier log entry: the scan goes back until both the definition and the state are known.

use std::ops::{ControlFlow, Deref};
use std::sync::Arc;

use campanile_api::page::{Page, decode_page_token, encode_page_token};
use campanile_api::problem::Problem;
use campanile_api::revision::Revision as ShownRevision;
use campanile_api::schedule::state_name;
use campanile_api::time::Rfc3339;
use campanile_core::model::definition::{Definition, ScheduleName};
use campanile_core::model::event::{Event, EventRow, EventRow as CoreRow};
use campanile_core::model::schedule::{Schedule, ScheduleState};
use campanile_core::primitives::id::{RerunNumber, Revision, ScheduleUid};
use campanile_core::primitives::time::Timestamp;
use campanile_storage::history::{Entry, Key, Order, Window};

use super::index_keys::{ChangeKind, changes_of};
use super::{HistoryStore, index_keys, parse_position, read_body, unreadable_ledger};

/// A change of a schedule.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ScheduleChange {
    pub(crate) change: ChangeKind,
    /// The index entry of its row.
    pub(crate) entry: Entry,
}

/// A schedule at an earlier time.
#[derive(Debug)]
pub(crate) struct ScheduleAt {
    /// Its definition; `None` if retention has dropped it.
    pub(crate) defined: Option<Defined>,
    pub(crate) state: ScheduleState,
    pub(crate) is_deleted: bool,
    /// When it entered its state or was deleted; `None` if retention has dropped that.
    pub(crate) since: Option<Timestamp>,
    /// The user who paused or deleted it.
    pub(crate) by: Option<Box<str>>,
    /// When it was last changed; `None` if retention has dropped that.
    pub(crate) changed_at: Option<Timestamp>,
    pub(crate) changed_by: Option<Box<str>>,
    /// The watermark was at least this. Later decisions may have moved it further.
    pub(crate) watermark_at_least: Timestamp,
}

/// A definition and its name.
#[derive(Debug)]
pub(crate) struct Defined {
    pub(crate) name: ScheduleName,
    pub(crate) revision: Revision,
    pub(crate) definition: Arc<Definition>,
}

/// The time of a change, and the user who made it.
type LastChange = (Option<Timestamp>, Option<Box<str>>);

/// What is known so far. The newest row of each kind counts, and comes first.
#[derive(Debug, Default)]
struct StateBuilder {
    defined: Option<Defined>,
    state: Option<(ScheduleState, LastChange)>,
    is_deleted: bool,
    edited_at: Option<Timestamp>,
    changed: Option<LastChange>,
    moved_to: Option<Timestamp>,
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
        self.body_of(entry)?.map(|body| read_body(entry.key.position, &body)).transpose()
    }

    pub(super) fn body_of(&self, entry: &Entry) -> Result<Option<impl Deref<Target = [u8]>>, Problem> {
        self.ledger.fetch(entry.key.position, entry.location).map_err(|error| unreadable_ledger(&error))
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

    /// Returns the definition that a schedule had at a time. Call this on a blocking thread.
    pub(crate) fn definition_by(
        &self,
        uid: ScheduleUid,
        at: Timestamp,
    ) -> Result<Option<Arc<Definition>>, Problem> {
        let mut index = u64::MAX;
        while let Some((changed, row)) = self.definition_at(uid, index)? {
            if let Event::Defined { definition, .. } | Event::ScheduleCheckpoint { definition, .. } =
                row.event
                && row.at <= at
            {
                return Ok(Some(definition));
            }
            index = changed.entry.key.position.index.saturating_sub(1);
        }
        Ok(None)
    }

    /// Returns the name of a schedule from its newest definition in the ledger.
    pub(super) fn newest_name(&self, uid: ScheduleUid) -> Result<Option<ScheduleName>, Problem> {
        let found = self.definition_at(uid, u64::MAX)?;
        Ok(found.and_then(|(_, row)| match row.event {
            Event::Defined { name, .. } | Event::ScheduleCheckpoint { name, .. } => Some(name),
            _ => None,
        }))
    }

    /// Returns a schedule as it was after the entry at `index`. Call this on a blocking thread.
    pub(crate) fn schedule_at(&self, uid: ScheduleUid, index: u64) -> Result<ScheduleAt, Problem> {
        let mut found = StateBuilder::default();
        self.scan_changes_desc(uid, index, |changed| {
            let is_older_edit = changed.change == ChangeKind::Defined && found.defined.is_some();
            if changed.change == ChangeKind::NextChanged || is_older_edit {
                return Ok(ControlFlow::Continue(()));
            }
            // A later checkpoint has replaced a row that was dropped.
            let Some(row) = self.row_of(&changed.entry)? else { return Ok(ControlFlow::Continue(())) };
            found.add(row);
            let is_complete = found.is_deleted || (found.defined.is_some() && found.state.is_some());
            Ok(if is_complete { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
        })?;
        Ok(found.into_state())
    }

    /// Returns a page of the definitions of one incarnation. Definitions that retention has dropped are missing, except
    /// the current one, which is in the state.
    ///
    /// Fails with `bad_request` for a token of another list.
    pub fn revisions(
        &self,
        schedule: &Schedule,
        limit: usize,
        page_token: Option<&str>,
    ) -> Result<Page<ShownRevision>, Problem> {
        let under = index_keys::definitions_of(schedule.uid);
        let after = page_token.map(|given| read_revision_token(under, given)).transpose()?;
        // Read one more than requested, to know whether there is another page.
        let entries = self.entries(under, after, Window::default(), Order::Descending).take(limit + 1);
        let mut entries = entries.collect::<Result<Vec<_>, _>>()?;
        let more = entries.len() > limit;
        entries.truncate(limit);
        let mut items = Vec::with_capacity(entries.len());
        for entry in &entries {
            let Some(read) = self.row_of(entry)? else { continue };
            if let Event::Defined { revision, definition, by, .. } = &read.event {
                items.push(ShownRevision {
                    revision: revision.0,
                    at: Some(Rfc3339(read.at)),
                    by: Some(by.to_string()),
                    position: Some(entry.key.position.to_string()),
                    definition: (&**definition).into(),
                });
            }
        }
        if items.is_empty() && page_token.is_none() {
            items.push(current_revision(schedule));
        }
        let next = entries.last().filter(|_| more).map(|last| revision_token(last.key));
        Ok(Page { items, next_page_token: next })
    }
}

impl ScheduleAt {
    /// Returns its state, or `deleted`.
    pub(crate) fn state_name(&self) -> &'static str {
        if self.is_deleted { "deleted" } else { state_name(&self.state) }
    }

    /// Returns why it was paused or is errored.
    pub(crate) fn note(&self) -> Option<&str> {
        match &self.state {
            ScheduleState::Paused { note: text, .. } | ScheduleState::Errored { reason: text }
                if !text.is_empty() =>
            {
                Some(text)
            }
            _ => None,
        }
    }

    /// Returns when its pause was to end automatically.
    pub(crate) fn until(&self) -> Option<Timestamp> {
        if let ScheduleState::Paused { until, .. } = self.state { until } else { None }
    }
}

impl StateBuilder {
    fn add(&mut self, row: EventRow) {
        let at = Some(row.at);
        match row.event {
            Event::Defined { name, revision, definition, mark, by, .. } => {
                self.change(at, Some(by), Some(mark));
                self.defined = Some(Defined { name, revision, definition });
                self.edited_at = at;
            }
            Event::ScheduleCheckpoint { name, revision, definition, watermark: mark, state, by, .. } => {
                self.change(None, Some(by), Some(mark));
                self.defined.get_or_insert(Defined { name, revision, definition });
                self.set_state(state, None, None);
            }
            Event::Deleted { by, .. } => {
                self.is_deleted = true;
                self.set_state(ScheduleState::Active, at, Some(by));
            }
            Event::Paused { note, until, by, .. } => {
                self.change(at, Some(by.clone()), None);
                self.set_state(ScheduleState::Paused { note, until }, at, Some(by));
            }
            Event::Resumed { mark, by, .. } => {
                self.change(at, Some(by), Some(mark));
                self.set_state(ScheduleState::Active, at, None);
            }
            Event::Errored { reason, .. } => {
                self.change(at, None, None);
                self.set_state(ScheduleState::Errored { reason }, at, None);
            }
            Event::Finished { .. } => self.set_state(ScheduleState::Finished, at, None),
            Event::WatermarkSet { to, by, .. } => self.change(at, Some(by), Some(to)),
            _ => {}
        }
    }

    fn change(&mut self, at: Option<Timestamp>, by: Option<Box<str>>, mark: Option<Timestamp>) {
        self.changed.get_or_insert((at, by));
        self.moved_to = self.moved_to.max(mark);
    }

    /// Records a state unless a newer one is known. A later edit has reactivated an errored or finished schedule, but
    /// does not end a pause.
    fn set_state(&mut self, state: ScheduleState, since: Option<Timestamp>, by: Option<Box<str>>) {
        let is_released = self.edited_at.is_some() && !matches!(state, ScheduleState::Paused { .. });
        let found = if is_released { self.released() } else { (state, (since, by)) };
        self.state.get_or_insert(found);
    }

    fn released(&self) -> (ScheduleState, LastChange) {
        (ScheduleState::Active, (self.edited_at, None))
    }

    fn into_state(mut self) -> ScheduleAt {
        let (state, (since, by)) = self.state.take().unwrap_or_else(|| self.released());
        let (changed_at, changed_by) = self.changed.unwrap_or_default();
        ScheduleAt {
            defined: self.defined,
            state,
            is_deleted: self.is_deleted,
            since,
            by,
            changed_at,
            changed_by,
            watermark_at_least: self.moved_to.unwrap_or(Timestamp::EPOCH),
        }
    }
}

/// Returns the window up to the entry at `index`, for index spaces that are sorted by log index.
pub(crate) fn until_index(index: u64) -> Window {
    Window { after: None, before: i64::try_from(index).ok().and_then(|index| index.checked_add(1)) }
}

/// Returns the current definition. If it is not the first one, only its row has the time of the change.
fn current_revision(schedule: &Schedule) -> ShownRevision {
    ShownRevision {
        revision: schedule.revision.0,
        at: (schedule.revision.0 == 1).then_some(Rfc3339(schedule.created_at)),
        by: None,
        position: None,
        definition: (&*schedule.definition).into(),
    }
}

fn revision_token(key: Key) -> String {
    encode_page_token(&[&key.scheduled_at.to_string(), &key.position.to_string()])
}

fn read_revision_token(under: ScheduleUid, given: &str) -> Result<Key, Problem> {
    let [revision, position] = decode_page_token::<2>(given)?;
    match (revision.parse(), parse_position(&position)) {
        (Ok(scheduled_at), Some(position)) => {
            Ok(Key { uid: under.0, scheduled_at, run: RerunNumber(0).0, position })
        }
        _ => Err(Problem::bad_request("page_token does not belong to this list; start without it")),
    }
}
