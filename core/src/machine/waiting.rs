//! Firings that wait for their next attempt: a pause can hold or cancel them, and `catch_up` cancels missed ones.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::alerts::missed_work;
use super::dropped::Canceller;
use super::phase::{self, Wait};
use super::{ApplyContext, finish};
use crate::model::definition::CatchUp;
use crate::model::firing::{Firing, FiringId, Phase};
use crate::primitives::format::{ReplayGate, Since};
use crate::primitives::id::ScheduleUid;

/// What a pause does with the firings that wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum WaitingFirings {
    /// They run.
    #[default]
    Run,
    /// They wait until the schedule is resumed.
    Hold,
    /// They are cancelled.
    Cancel,
}

/// Applies the choice of a pause. Returns true if it changes a firing. Notifications are sent in any case.
pub(super) fn pause(cx: &mut ApplyContext<'_>, uid: ScheduleUid, choice: WaitingFirings, by: &str) -> bool {
    let mut firings = match choice {
        WaitingFirings::Run => return false,
        WaitingFirings::Hold => idle(cx, uid, |firing| !firing.is_on_hold.0),
        WaitingFirings::Cancel => idle(cx, uid, |_| true),
    };
    // Blocked firings first, so that cancelling the others does not release them.
    firings.sort_by_key(|firing| firing.phase != Phase::Blocked);
    for firing in &firings {
        match choice {
            WaitingFirings::Cancel => finish::cancel(cx, firing, Canceller::User(by)),
            WaitingFirings::Hold | WaitingFirings::Run => {
                cx.state.change_firing(firing.id, |firing| firing.is_on_hold = Since(true))
            }
        }
    }
    cx.state.roster.clear_missed(uid);
    !firings.is_empty()
}

/// Releases the firings that a pause holds. The time on hold does not count as waiting.
pub(super) fn resume(cx: &mut ApplyContext<'_>, uid: ScheduleUid) {
    let now = cx.commit.at;
    missed_work::resumed(cx, uid);
    for held in idle(cx, uid, |firing| firing.is_on_hold.0) {
        cx.state.change_firing(held.id, |firing| firing.is_on_hold = Since(false));
        if let Some(at) = cx.state.firing(held.id).and_then(|firing| firing.ready_at()) {
            let why = if held.has_own_wait.0 { Wait::Own } else { Wait::Hold };
            phase::postpone(cx, held.id, at.max(now), why);
        }
    }
}

/// Cancels the firings that no worker has taken, if only the latest one is to run and the schedule has waited for longer
/// than a failover takes. Call it before a new one is created.
pub(super) fn keep_only_latest(cx: &mut ApplyContext<'_>, uid: ScheduleUid) {
    if !cx.state.schedule(uid).is_some_and(|schedule| schedule.definition.policy.catch_up.replaces_waiting())
    {
        return;
    }
    let now = cx.commit.at;
    // A firing of this log entry has not waited yet.
    let waiting =
        idle(cx, uid, |firing| firing.can_be_missed() && firing.ready_at().is_some_and(|at| at < now));
    let since =
        waiting.iter().filter_map(|firing| firing.ready_at()).chain(cx.state.roster.missed_since(uid)).min();
    if !cx.has(ReplayGate::FailoverKeepsQueuedRun)
        || since.is_some_and(|since| now.since(since) > CatchUp::REPLACE_AFTER)
    {
        waiting.iter().for_each(|firing| cancel_missed(cx, firing));
    }
}

/// Gives a new firing the position in the queue of those that `catch_up` has cancelled before it. At the end of the queue,
/// no firing of the schedule would ever start while the queue is longer than its interval.
pub(super) fn keep_position(cx: &mut ApplyContext<'_>, id: FiringId) {
    let Some(since) = cx.state.roster.missed_since(id.uid) else { return };
    let is_ready =
        cx.state.firing(id).is_some_and(|firing| firing.phase == Phase::Ready && firing.can_be_missed());
    if is_ready && cx.has(ReplayGate::ReplacementKeepsPosition) {
        let since = since.min(cx.commit.at);
        cx.state.change_firing(id, |firing| firing.queued_since = Since(Some(Box::new(since))));
    }
}

/// Cancels a firing that no worker has taken. The schedule still counts as waiting.
pub(super) fn cancel_missed(cx: &mut ApplyContext<'_>, firing: &Firing) {
    cx.state.roster.add_missed(firing.id.uid, firing.ready_at().unwrap_or(cx.commit.at));
    finish::cancel(cx, firing, Canceller::CatchUp);
}

/// Returns the selected firings of a schedule that have no running attempt, without notifications.
fn idle(cx: &ApplyContext<'_>, uid: ScheduleUid, selects: impl Fn(&Firing) -> bool) -> Vec<Arc<Firing>> {
    let idle =
        cx.state.live_firings_of(uid).filter(|firing| firing.lease().is_none() && !firing.is_notification());
    idle.filter(|firing| selects(firing)).cloned().collect()
}
