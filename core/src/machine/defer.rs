//! Keeps scheduled times and timers out of the ticks while a hold lasts, and returns them when it changes.
//!
//! The tick that finds due work in a hold moves it to the planned end. A change of the hold makes it due at once, and
//! the next tick asks again. So only [`crate::query::hold`] decides what is held.

use super::ApplyContext;
use crate::model::definition::Definition;
use crate::model::event::Event;
use crate::model::schedule::Schedule;
use crate::primitives::format::{Needs, ReplayGate};
use crate::primitives::id::ScheduleUid;
use crate::primitives::mutant::{self, Mutant};
use crate::primitives::time::Timestamp;
use crate::query::hold::{self, Hold, Timers, Times};

/// Defers the due times of an active schedule, if a hold leaves them to `catch_up`. Returns true if one does.
pub(super) fn times(cx: &mut ApplyContext<'_>, uid: ScheduleUid) -> bool {
    let Some(until) = times_held_until(cx, uid) else { return false };
    let Some(first) = cx.state.schedule(uid).and_then(|schedule| cx.state.first_undecided(schedule)) else {
        return false;
    };
    cx.state.deferred.times.insert(uid, first);
    set_next(cx, uid, until);
    cx.emit(Event::Held { uid, until, needs: Needs });
    true
}

/// Returns true if a pause or a freeze holds times of a schedule that stay undecided when it gets this definition.
pub(super) fn outlasts_edit(cx: &ApplyContext<'_>, schedule: &Schedule, new: &Definition) -> bool {
    if !cx.has(ReplayGate::HeldTimesOutlastEdits) || !new.has_times_of(&schedule.definition) {
        return false;
    }
    if schedule.is_paused_after(new) {
        return schedule.is_paused();
    }
    schedule.is_active()
        && cx.state.first_undecided(schedule).is_some_and(|first| first <= cx.commit.at)
        && times_held_until(cx, schedule.uid).is_some()
}

/// Defers the due timers of a schedule, if a hold keeps them. Returns true if one does.
pub(super) fn timers(cx: &mut ApplyContext<'_>, uid: ScheduleUid) -> bool {
    if mutant::is_on(Mutant::TimerFiresInHold) {
        return false;
    }
    let Some(until) = held_until(cx, uid, |hold, _| hold.kind().effects().timers == Timers::Stay) else {
        return false;
    };
    cx.state.defer_timers(uid, until);
    cx.emit(Event::Held { uid, until, needs: Needs });
    true
}

/// Makes the deferred work of the schedules due that a hold has selected. Call it when that hold changes or ends.
pub(super) fn review(cx: &mut ApplyContext<'_>, was_selected: impl Fn(&Schedule) -> bool) {
    let deferred = cx.state.deferred.clone();
    for uid in deferred.times.keys().chain(deferred.timers.keys()) {
        if cx.state.schedule(*uid).is_some_and(|schedule| was_selected(schedule)) {
            review_one(cx, *uid);
        }
    }
}

/// Makes the deferred work of one schedule due.
pub(super) fn review_one(cx: &mut ApplyContext<'_>, uid: ScheduleUid) {
    let now = cx.commit.at;
    if times_until(cx, uid) > Some(now) {
        set_next(cx, uid, now);
    }
    if cx.state.timers_deferred_until(uid) > Some(now) {
        cx.state.defer_timers(uid, now);
    }
}

/// Repeats the row of a schedule whose work is deferred, for a checkpoint.
pub(super) fn restate(cx: &mut ApplyContext<'_>, uid: ScheduleUid) {
    let until = times_until(cx, uid).max(cx.state.timers_deferred_until(uid));
    if let Some(until) = until.filter(|until| *until > cx.commit.at) {
        cx.emit(Event::Held { uid, until, needs: Needs });
    }
}

fn times_held_until(cx: &ApplyContext<'_>, uid: ScheduleUid) -> Option<Timestamp> {
    if cx.state.windows.is_empty() {
        return None;
    }
    let format = cx.state.format_level();
    held_until(cx, uid, |hold, schedule| hold.kind().times_at(&schedule.definition, format) == Times::CatchUp)
}

fn times_until(cx: &ApplyContext<'_>, uid: ScheduleUid) -> Option<Timestamp> {
    cx.state.deferred.times.get(&uid).and_then(|_| cx.state.schedule(uid)?.next_at)
}

fn set_next(cx: &mut ApplyContext<'_>, uid: ScheduleUid, at: Timestamp) {
    cx.state.update(uid, |schedule| schedule.next_at = Some(at.max(schedule.watermark.next_millis())));
}

/// Returns the end of the last of the present holds that `defers` accepts.
fn held_until(
    cx: &ApplyContext<'_>,
    uid: ScheduleUid,
    defers: impl Fn(Hold<'_>, &Schedule) -> bool,
) -> Option<Timestamp> {
    let schedule = cx.state.schedule(uid).filter(|_| cx.has(ReplayGate::DeferredWork))?;
    let holds = hold::planned(cx.state, schedule).filter(|hold| hold.covers(cx.commit.at));
    holds.filter(|hold| defers(*hold, schedule)).map(Hold::until).max()
}
