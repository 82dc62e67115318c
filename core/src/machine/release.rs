//! Checks whether firings are blocked by others of their concurrency group, and releases them.
//!
//! A firing counts as running from its creation until it ends. Blocked firings are not in a queue or sent.
//! They are released in the order of their decision when the group is idle. Every running attempt has a lease
//! with an end, so a dead holder cannot block others forever.
//!
//! The concurrency group of a firing is the one of the revision that decided it. Running firings of a
//! schedule block its new firings in every group. So a change of the concurrency key does not start a second
//! one at the same time.

use super::ApplyContext;
use super::lock;
use super::phase::unblock;
use crate::model::firing::Lock;
use crate::model::firing::{ConcurrencyGroup, Firing, Phase};
use crate::primitives::format::Since;
use crate::primitives::id::ScheduleUid;
use crate::query::lock::holder_for;

/// Releases the next firing that was blocked by one that has ended or has yielded its lock: in its concurrency group, and of its
/// schedule in any group.
pub(super) fn release_after(cx: &mut ApplyContext<'_>, ended: &Firing) {
    release(cx, &ended.concurrency_group());
    let uid = ended.id.uid;
    if cx.state.schedule(uid).is_some_and(|schedule| schedule.held > 0) {
        let first = cx.state.live_firings_of(uid).find(|firing| firing.phase == Phase::Blocked);
        if let Some(group) = first.map(|firing| firing.concurrency_group()) {
            release(cx, &group);
        }
        lock::pass_on(cx, ended);
    }
}

/// Releases all blocked firings of a schedule, because its firings may now run at the same time. A firing
/// that needs all others to end could otherwise wait forever.
pub(super) fn release_all_of(cx: &mut ApplyContext<'_>, uid: ScheduleUid) {
    let locked = cx.state.live_firings_of(uid).filter(|firing| firing.lock.0 != Lock::Ignored);
    for id in locked.map(|firing| firing.id).collect::<Vec<_>>() {
        cx.state.change_firing(id, |firing| firing.lock = Since(Lock::Ignored));
    }
    let blocked =
        cx.state.live_firings_of(uid).filter(|firing| firing.phase == Phase::Blocked).map(|firing| firing.id);
    for id in blocked.collect::<Vec<_>>() {
        unblock(cx, id);
    }
}

/// Releases the next firing of a concurrency group, unless another one still blocks it.
fn release(cx: &mut ApplyContext<'_>, group: &ConcurrencyGroup) {
    let Some(next) = cx.state.due().blocked_in(group).next().and_then(|id| cx.state.firing(id)) else {
        return;
    };
    let must_wait = match next.lock.0 {
        Lock::Ignored => is_blocked(cx, next.id.uid, group),
        Lock::Claimed | Lock::Yielded => holder_for(cx.state, next).is_some(),
    };
    if !must_wait {
        unblock(cx, next.id);
    }
}

/// Returns true if a new firing of the schedule would neither be blocked nor have to wait for blocked ones.
pub(super) fn is_idle(cx: &ApplyContext<'_>, uid: ScheduleUid, group: &ConcurrencyGroup) -> bool {
    !is_blocked(cx, uid, group) && cx.state.due().blocked_in(group).next().is_none()
}

/// Returns true if a running firing blocks those of the schedule in this concurrency group.
fn is_blocked(cx: &ApplyContext<'_>, uid: ScheduleUid, group: &ConcurrencyGroup) -> bool {
    is_busy(cx, group) || is_busy(cx, &ConcurrencyGroup::Own(uid))
}

/// Returns true if a firing of the concurrency group is running.
fn is_busy(cx: &ApplyContext<'_>, group: &ConcurrencyGroup) -> bool {
    match group {
        ConcurrencyGroup::Own(uid) => cx
            .state
            .schedule(*uid)
            .is_some_and(|schedule| schedule.unfinished > schedule.held + schedule.live_notifications),
        ConcurrencyGroup::Key(key) => cx.state.due().keyed(key).next().is_some(),
    }
}
