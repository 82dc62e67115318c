//! Calendars and time zones, and the recomputation of next times after they change.
//!
//! A change applies to scheduled times after it, like an edit of a schedule. Each plan contains the log index
//! of the last change that it was computed with. If there was a later change, the plan is stale.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{ApplyContext, exclusion, lifecycle};
use crate::model::event::Event;
use crate::model::idempotency::{Precondition, RequestMeta};
use crate::model::reply::{Change, Rejection, Reply};
use crate::model::schedule::ScheduleState;
use crate::primitives::id::{LogIndex, Revision, ScheduleUid};
use crate::primitives::time::Timestamp;
use crate::recurrence::calendar::Calendar;
use crate::state::{CalendarEntry, KEPT_VERSIONS, RecomputeProgress};

/// Creates or replaces a calendar.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutCalendar {
    /// The name: one segment, like those of schedule names.
    pub name: Box<str>,
    pub calendar: Arc<Calendar>,
    pub condition: Precondition,
    pub request: RequestMeta,
}

/// Deletes a calendar. Rejected while a schedule uses it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteCalendar {
    pub name: Box<str>,
    pub condition: Precondition,
    pub request: RequestMeta,
}

/// Sets the version of the time zone database that the leader uses. If it changes, all next times are
/// recomputed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetTzdbVersion {
    /// The version, such as `2026b`.
    pub version: Box<str>,
}

/// Updates the next times of some schedules. Decisions that were already made do not change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecomputeNext {
    /// The position of the recomputation at planning. If it differs, the command is stale.
    pub after: Option<ScheduleUid>,
    /// The log index of the last change of calendars or time zones at planning.
    pub rules_at: LogIndex,
    /// The schedules whose next time changed.
    pub moved: Vec<NextChange>,
    /// The new position; `None` if all schedules are done.
    pub to: Option<ScheduleUid>,
}

/// A schedule whose next time changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct NextChange {
    pub uid: ScheduleUid,
    /// The revision at planning.
    pub revision: Revision,
    /// The watermark at planning.
    pub after: Timestamp,
    /// The new next time.
    pub next_at: Option<Timestamp>,
}

pub(super) fn put(cx: &mut ApplyContext<'_>, command: &PutCalendar) -> Result<Reply, Rejection> {
    command.calendar.check().map_err(|error| Rejection::Invalid(error.to_string().into()))?;
    let current = cx.state.calendar(&command.name).cloned();
    command.condition.check(current.as_ref().map(|known| known.updated_index))?;
    let change = match &current {
        Some(known) if known.calendar == command.calendar => {
            return Ok(Reply::Calendar(Change::Unchanged, known.updated_index));
        }
        Some(_) => Change::Changed,
        None => {
            let quota = cx.quota(|sizes| sizes.calendars);
            cx.state.calendars.check_capacity(&command.name, quota, "calendars").map_err(Rejection::Limit)?;
            Change::Created
        }
    };
    let entry = CalendarEntry {
        calendar: command.calendar.clone(),
        before: current.as_deref().map(|known| versions(known, cx.commit.at)).unwrap_or_default(),
        updated_at: cx.commit.at,
        updated_index: cx.commit.index,
        updated_by: command.request.by.clone(),
    };
    cx.state.calendars.insert(Arc::from(&*command.name), Arc::new(entry));
    cx.emit(Event::CalendarPut {
        name: command.name.clone(),
        calendar: command.calendar.clone(),
        by: command.request.by.clone(),
    });
    // No schedule uses a new calendar yet.
    if change == Change::Changed {
        start_recompute(cx);
    }
    Ok(Reply::Calendar(change, cx.commit.index))
}

/// Returns the earlier contents, with the one that is replaced at the end. It applies to scheduled times up
/// to `at`.
fn versions(known: &CalendarEntry, at: Timestamp) -> Vec<(Arc<Calendar>, Timestamp)> {
    let mut versions = known.before.clone();
    versions.push((known.calendar.clone(), at));
    versions.drain(..versions.len().saturating_sub(KEPT_VERSIONS));
    versions
}

/// Deletes a calendar. Succeeds if it does not exist; rejected while a schedule uses it.
pub(super) fn delete(cx: &mut ApplyContext<'_>, command: &DeleteCalendar) -> Result<Reply, Rejection> {
    let current = cx.state.calendar(&command.name).cloned();
    command.condition.check(current.as_ref().map(|known| known.updated_index))?;
    let users = cx.state.calendar_users(&command.name);
    if users > 0 {
        return Err(Rejection::InUse(users));
    }
    if current.is_none() {
        return Ok(Reply::Deleted(false));
    }
    cx.state.calendars.remove(&command.name);
    cx.emit(Event::CalendarDeleted { name: command.name.clone(), by: command.request.by.clone() });
    Ok(Reply::Deleted(true))
}

/// Applies a new version of the time zone database.
pub(super) fn use_zones(cx: &mut ApplyContext<'_>, command: &SetTzdbVersion) -> Reply {
    if cx.state.rules.tzdb_version == command.version {
        return Reply::Changed(false);
    }
    let first = cx.state.rules.tzdb_version.is_empty();
    cx.state.rules.tzdb_version = command.version.clone();
    cx.emit(Event::TzdbVersionSet { version: command.version.clone() });
    if !first {
        start_recompute(cx);
    }
    Reply::Changed(true)
}

fn start_recompute(cx: &mut ApplyContext<'_>) {
    cx.state.rules.changed_at = cx.commit.index;
    cx.state.rules.recompute = Some(RecomputeProgress::default());
    exclusion::review(cx);
}

/// Updates when schedules are due next.
pub(super) fn refresh(cx: &mut ApplyContext<'_>, command: &RecomputeNext) -> Reply {
    let current = cx.state.rules.recompute.is_some_and(|progress| progress.after == command.after)
        && cx.state.rules_at() == command.rules_at;
    if !current {
        return Reply::Changed(false);
    }
    for moved in &command.moved {
        move_next(cx, moved);
    }
    cx.state.rules.recompute = command.to.map(|after| RecomputeProgress { after: Some(after) });
    Reply::Changed(true)
}

fn move_next(cx: &mut ApplyContext<'_>, moved: &NextChange) {
    let Some(schedule) = cx.state.schedule(moved.uid) else { return };
    let current =
        schedule.is_active() && schedule.revision == moved.revision && schedule.watermark == moved.after;
    if !current || schedule.next_at == moved.next_at {
        return;
    }
    let from = schedule.next_at;
    let finished = cx.state.update(moved.uid, |schedule| {
        schedule.next_at = moved.next_at;
        if schedule.next_at.is_none() {
            schedule.state = ScheduleState::Finished;
        }
        schedule.next_at.is_none()
    });
    cx.emit(Event::NextChanged { uid: moved.uid, from, to: moved.next_at });
    if finished == Some(true) {
        cx.emit(Event::Finished { uid: moved.uid });
        lifecycle::remove_if_done(cx, moved.uid);
    }
}
