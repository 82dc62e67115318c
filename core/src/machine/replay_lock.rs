//! The [lock](Lock) of `overlap: auto` in format version 11, and the release of blocked firings up to that version.
//!
//! A log of those versions must give the same ledger in every release, so nothing here may change. Today's rule is in
//! [`crate::query::blocking`].
//!
//! ```text
//!                 its attempt has failed, or the leader has lost contact with its holder
//!        Claimed ────────────────────────────────────────────────────────────────────────▶ Yielded
//!                ◀────────────────────────────────────────────────────────────────────────
//!                 its retry is due, or the contact is back
//! ```
//! A firing that claims the lock is `Blocked` while another one holds it. Both arrows can change who does, so this is
//! checked again before each lease.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{ApplyContext, phase};
use crate::model::definition::Overlap;
use crate::model::firing::{ConcurrencyGroup, Firing, FiringId, FiringKind, Lock, Phase};
use crate::model::reply::Reply;
use crate::primitives::format::{Needs, Since};
use crate::primitives::id::{AttemptNumber, ScheduleUid};
use crate::state::MachineState;

/// The running attempts whose node or worker has fallen silent, and those that the leader hears from again.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdateContact {
    pub lost: Vec<(FiringId, AttemptNumber)>,
    pub regained: Vec<(FiringId, AttemptNumber)>,
    pub needs: Needs<11>,
}

/// Blocks a firing that is about to start, if another one has taken the lock meanwhile. Returns true if it does.
pub(super) fn hold(cx: &mut ApplyContext<'_>, firing: &Firing) -> bool {
    let is_taken = holder_for(cx.state, firing).is_some();
    if is_taken {
        phase::block(cx, firing.id);
        // It may have been the one that others waited for.
        release_after(cx, firing);
    }
    is_taken
}

/// Lets the next firing go ahead of one that holds the lock.
pub(super) fn give_up(cx: &mut ApplyContext<'_>, firing: &Firing) {
    if firing.lock.0 != Lock::Ignored {
        cx.state.change_firing(firing.id, |firing| firing.lock = Since(Lock::Yielded));
        release_after(cx, firing);
    }
}

/// Releases the next scheduled run after the end of one. It need not be the first blocked firing of its schedule, because a
/// backfill waits for more than the lock.
fn pass_on(cx: &mut ApplyContext<'_>, previous: &Firing) {
    let Some(schedule) = cx.state.schedule(previous.id.uid).filter(|it| it.held > 0) else { return };
    let may_have_waiters =
        previous.lock.0 != Lock::Ignored || schedule.definition.policy.overlap == Overlap::AUTO;
    if !may_have_waiters || !previous.kind.is_scheduled() {
        return;
    }
    let group = ConcurrencyGroup::Own(schedule.uid);
    let claims = |id| cx.state.firing(id).filter(|firing| firing.lock.0 != Lock::Ignored);
    let next = cx.state.due().blocked_in(&group).find_map(claims);
    if let Some(id) = next.filter(|next| holder_for(cx.state, next).is_none()).map(|next| next.id) {
        phase::unblock(cx, id);
    }
}

/// Applies what the leader has observed. Attempts that have ended since are ignored.
pub(super) fn update_contact(cx: &mut ApplyContext<'_>, command: &UpdateContact) -> Reply {
    let running = |cx: &ApplyContext<'_>, &(id, attempt): &(FiringId, AttemptNumber), lock| {
        let firing = cx.state.firing(id)?;
        (firing.lease()?.attempt == attempt && firing.lock.0 == lock).then(|| firing.clone())
    };
    let mut has_changed = false;
    for attempt in &command.regained {
        if let Some(firing) = running(cx, attempt, Lock::Yielded) {
            cx.state.change_firing(firing.id, |firing| firing.lock = Since(Lock::Claimed));
            has_changed = true;
        }
    }
    for attempt in &command.lost {
        if let Some(firing) = running(cx, attempt, Lock::Claimed) {
            give_up(cx, &firing);
            has_changed = true;
        }
    }
    Reply::Changed(has_changed)
}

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
        pass_on(cx, ended);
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
        phase::unblock(cx, next.id);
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
        ConcurrencyGroup::Machine(..) => false,
    }
}

/// Returns the firing that keeps another from starting, if that one waits for the lock.
fn holder_for(state: &MachineState, firing: &Firing) -> Option<FiringId> {
    let key = firing.definition.concurrency_key.as_ref();
    (firing.lock.0 != Lock::Ignored).then(|| holder(state, firing.id, firing.kind, key))?
}

/// Like [`holder_for`], also for a firing that does not exist yet.
///
/// A scheduled run waits for those of its schedule whatever their key is, because an edit can have changed that.
pub(super) fn holder(
    state: &MachineState,
    id: FiringId,
    kind: FiringKind,
    key: Option<&Arc<str>>,
) -> Option<FiringId> {
    let of_key = key.and_then(|key| state.due().key_holders(key).find(|other| *other != id));
    let of_schedule = || {
        // A blocked firing holds nothing, so a backlog need not be read.
        let is_unblocked = state.firing(id).is_some_and(|own| own.phase != Phase::Blocked);
        if state.schedule(id.uid).is_some_and(|it| it.unfinished == it.held + u32::from(is_unblocked)) {
            return None;
        }
        let mut others = state.live_firings_of(id.uid).filter(|other| other.id != id);
        others
            .find(|other| {
                other.kind.is_scheduled() && other.phase != Phase::Blocked && other.lock.0 != Lock::Yielded
            })
            .map(|other| other.id)
    };
    of_key.or_else(|| kind.is_scheduled().then(of_schedule)?)
}
