//! Pauses and deletes schedules, and ends their backfills and pending follow-ups.
//!
//! All other files of the state machine can call this one; it calls only those for notices and dropped work.

use super::alerts::{missed_work, notice};
use super::{ApplyContext, dropped};
use crate::model::backfill::BackfillState;
use crate::model::definition::AfterCompletion;
use crate::model::event::{DropReason, Event};
use crate::model::schedule::{Schedule, ScheduleState};
use crate::primitives::format::ReplayGate;
use crate::primitives::id::{BackfillId, LogIndex, ScheduleUid};
use crate::primitives::time::Timestamp;

/// Pauses a schedule in any state.
pub(super) fn stop(cx: &mut ApplyContext<'_>, uid: ScheduleUid, paused: ScheduleState, by: &str) {
    let ScheduleState::Paused { note, until } = &paused else { return };
    cx.emit(Event::Paused { uid, note: note.clone(), until: *until, by: by.into() });
    if let Some(next_at) = cx.state.schedule(uid).and_then(|schedule| schedule.next_at) {
        missed_work::held(cx, uid, next_at);
    }
    let commit = cx.commit;
    cx.state.update(uid, |schedule| {
        schedule.state = paused;
        schedule.next_at = None;
        stamp(schedule, commit.at, commit.index, by);
    });
}

/// Records the user, time and log index of a change to a schedule.
pub(super) fn stamp(schedule: &mut Schedule, at: Timestamp, index: LogIndex, by: &str) {
    schedule.updated_at = at;
    schedule.updated_index = index;
    schedule.updated_by = by.into();
}

/// Deletes a finished schedule if its definition requires it. Waits for timers and running backfills, which can still
/// create firings, and for dead letters, which a user can run again.
pub(super) fn remove_if_done(cx: &mut ApplyContext<'_>, uid: ScheduleUid) {
    let is_over = cx.state.schedule(uid).is_some_and(|schedule| {
        schedule.state == ScheduleState::Finished
            && schedule.unfinished == 0
            && schedule.pending_follow_ups == 0
            && schedule.definition.policy.after_completion == AfterCompletion::Delete
    });
    let is_over = is_over
        && !cx.state.backfills().any(|backfill| backfill.uid == uid && backfill.is_running())
        && cx.state.timers_of(uid).is_none()
        && !(cx.has(ReplayGate::DeadLettersKeepSchedule) && cx.state.dead_letters.has_schedule(uid));
    if is_over {
        remove(cx, uid, "campanile");
    }
}

/// Deletes a schedule with its timers, backfills, follow-ups and dead letters.
pub(super) fn remove(cx: &mut ApplyContext<'_>, uid: ScheduleUid, by: &str) {
    end_backfills_of(cx, uid);
    drop_follow_ups_of(cx, uid);
    cx.state.dead_letters.remove_schedule(uid);
    notice::schedule_deleted(cx, uid);
    cx.state.remove(uid);
    cx.state.release_incident_name(uid);
    cx.emit(Event::Deleted { uid, by: by.into() });
}

/// Cancels the running backfills of a schedule.
fn end_backfills_of(cx: &mut ApplyContext<'_>, uid: ScheduleUid) {
    let running = cx.state.backfills().filter(|backfill| backfill.is_running() && backfill.uid == uid);
    for id in running.map(|backfill| backfill.id).collect::<Vec<_>>() {
        end_backfill(cx, id, BackfillState::Cancelled);
    }
}

/// Ends a backfill if it is running.
pub(super) fn end_backfill(cx: &mut ApplyContext<'_>, id: BackfillId, state: BackfillState) {
    if !cx.state.backfill(id).is_some_and(|backfill| backfill.is_running()) {
        return;
    }
    let at = cx.commit.at;
    let fired = cx.state.change_backfill(id, |backfill| {
        backfill.state = state.clone();
        backfill.ended_at = Some(at);
        backfill.fired
    });
    cx.emit(Event::BackfillEnded { id, state, fired: fired.unwrap_or(0) });
    forget_oldest(cx);
}

/// Removes the backfill that ended first if too many have ended.
fn forget_oldest(cx: &mut ApplyContext<'_>) {
    let ended = || cx.state.backfills().filter_map(|backfill| Some((backfill.ended_at?, backfill.id)));
    if ended().count() > cx.capacities().ended_backfills
        && let Some((_, oldest)) = ended().min()
    {
        cx.state.backfills.remove(&oldest);
    }
}

/// Drops the pending follow-ups of a schedule.
fn drop_follow_ups_of(cx: &mut ApplyContext<'_>, uid: ScheduleUid) {
    for follow_up in cx.state.remove_follow_ups_of(uid) {
        dropped::follow_up(cx, &follow_up, DropReason::NoSchedule);
    }
}
