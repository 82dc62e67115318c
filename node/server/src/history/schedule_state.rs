//! The state of a schedule at an earlier log entry. Its changes are read from there backwards until its definition and
//! its state are known.

use std::sync::Arc;

use campanile_core::definition::{Definition, ScheduleName};
use campanile_core::event::{Event, EventRow};
use campanile_core::id::{Revision, ScheduleUid};
use campanile_core::schedule::ScheduleState;
use campanile_core::time::Timestamp;

use super::HistoryStore;
use super::changes::ControlFlow;
use super::index_keys::ChangeKind;
use campanile_api::problem::Problem;
use campanile_api::schedule::state_name;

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

impl HistoryStore {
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
}

/// The time of a change, and the user who made it.
type Origin = (Option<Timestamp>, Option<Box<str>>);

/// What is known so far. The newest row of each kind counts, and comes first.
#[derive(Debug, Default)]
struct StateBuilder {
    defined: Option<Defined>,
    state: Option<(ScheduleState, Origin)>,
    is_deleted: bool,
    edited_at: Option<Timestamp>,
    changed: Option<Origin>,
    moved_to: Option<Timestamp>,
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

    fn released(&self) -> (ScheduleState, Origin) {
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
