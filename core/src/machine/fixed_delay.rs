//! Keeps the next time of a schedule with a fixed delay. An active one has either that time or an unfinished scheduled
//! firing. The ordinary tick decides the time.

use super::ApplyContext;
use crate::model::attempt::AttemptReport;
use crate::model::event::Event;
use crate::model::firing::Firing;
use crate::model::schedule::{Schedule, ScheduleState};
use crate::primitives::format::ReplayGate;
use crate::primitives::id::ScheduleUid;
use crate::primitives::mutant::{self, Mutant};
use crate::primitives::time::Timestamp;

/// Starts the delay after a firing that has left the state.
pub(super) fn firing_ended(cx: &mut ApplyContext<'_>, firing: &Firing, report: Option<&AttemptReport>) {
    let is_forgotten = mutant::is_on(Mutant::DelayNeedsAttempt) && firing.lease().is_none();
    if !firing.kind.starts_delay() || is_forgotten {
        return;
    }
    if start_delay(cx, firing.id.uid, report.and_then(|report| report.ended_at.0)) {
        set_next(cx, firing.id.uid);
    }
}

/// Withdraws the next time, because the scheduled run has started again.
pub(super) fn restarted(cx: &mut ApplyContext<'_>, uid: ScheduleUid) {
    if cx.state.schedule(uid).is_some_and(|it| it.definition.fixed_delay().is_some()) {
        cx.state.deferred.times.remove(&uid);
        set_next(cx, uid);
    }
}

/// Starts the delay now, or when the work has ended. Returns false if the schedule has none.
pub(super) fn start_delay(cx: &mut ApplyContext<'_>, uid: ScheduleUid, ended_at: Option<Timestamp>) -> bool {
    let Some(delay) = cx.state.schedule(uid).and_then(|it| it.definition.fixed_delay()) else { return false };
    let now = cx.commit.at;
    // The next time must be in the future, because a trigger can have taken any earlier one.
    let earliest = (now - delay).next_millis();
    cx.state.last_ends.insert(uid, ended_at.map_or(now, |at| at.clamp(earliest, now)));
    true
}

/// Returns true if a time was planned for a fixed delay before its run started again.
pub(super) fn is_withdrawn(cx: &ApplyContext<'_>, schedule: &Schedule, at: Timestamp) -> bool {
    schedule.definition.fixed_delay().is_some()
        && cx.has(ReplayGate::DelayFromActualEnd)
        && cx.state.fixed_delay_due(schedule).is_none_or(|due| at < due)
}

/// Sets the next time of an active schedule, or finishes it after `end_at` or `max_firings`.
pub(super) fn set_next(cx: &mut ApplyContext<'_>, uid: ScheduleUid) {
    let Some(schedule) = cx.state.schedule(uid).filter(|it| it.is_active()) else { return };
    let (due, definition) = (cx.state.fixed_delay_due(schedule), &schedule.definition);
    let is_finished = due.zip(definition.window.end_at).is_some_and(|(due, end)| due > end)
        || definition.max_firings.is_some_and(|max| schedule.fired >= max);
    cx.state.update(uid, |schedule| {
        schedule.next_at = due.filter(|_| !is_finished);
        if is_finished {
            schedule.state = ScheduleState::Finished;
        }
    });
    if is_finished {
        cx.emit(Event::Finished { uid });
    }
}
