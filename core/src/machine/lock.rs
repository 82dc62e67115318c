//! The [lock](Lock) of `overlap: auto`: a job does not run beside itself, and no failure holds up its next run.
//!
//! ```text
//!                 its attempt has failed, or the leader has lost contact with its holder
//!        Claimed ────────────────────────────────────────────────────────────────────────▶ Yielded
//!                ◀────────────────────────────────────────────────────────────────────────
//!                 its retry is due, or the contact is back
//! ```
//! A firing that claims the lock is `Blocked` while another one holds it. Both arrows can change who does, so this is
//! checked again before each lease.

use serde::{Deserialize, Serialize};

use super::{ApplyContext, phase, release};
use crate::model::definition::Overlap;
use crate::model::firing::{ConcurrencyGroup, Firing, FiringId, Lock};
use crate::model::reply::Reply;
use crate::primitives::format::{Needs, Since};
use crate::primitives::id::AttemptNumber;
use crate::primitives::mutant::{self, Mutant};
use crate::query::lock;

/// The running attempts whose node or worker has fallen silent, and those that the leader hears from again.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdateContact {
    pub lost: Vec<(FiringId, AttemptNumber)>,
    pub regained: Vec<(FiringId, AttemptNumber)>,
    pub needs: Needs<11>,
}

/// Blocks a firing that is about to start, if another one has taken the lock meanwhile. Returns true if it does.
pub(super) fn hold(cx: &mut ApplyContext<'_>, firing: &Firing) -> bool {
    let is_taken = lock::holder_for(cx.state, firing).is_some();
    if is_taken {
        phase::block(cx, firing.id);
        // It may have been the one that others waited for.
        release::release_after(cx, firing);
    }
    is_taken
}

/// Lets the next firing go ahead of one that holds the lock.
pub(super) fn give_up(cx: &mut ApplyContext<'_>, firing: &Firing) {
    if firing.lock.0 != Lock::Ignored {
        cx.state.change_firing(firing.id, |firing| firing.lock = Since(Lock::Yielded));
        release::release_after(cx, firing);
    }
}

/// Releases the next scheduled run after the end of one. It need not be the first blocked firing of its schedule, because a
/// backfill waits for more than the lock.
pub(super) fn pass_on(cx: &mut ApplyContext<'_>, previous: &Firing) {
    let Some(schedule) = cx.state.schedule(previous.id.uid).filter(|it| it.held > 0) else { return };
    let may_have_waiters =
        previous.lock.0 != Lock::Ignored || schedule.definition.policy.overlap == Overlap::AUTO;
    if !may_have_waiters || !previous.kind.is_scheduled() {
        return;
    }
    let group = ConcurrencyGroup::Own(schedule.uid);
    let claims = |id| cx.state.firing(id).filter(|firing| firing.lock.0 != Lock::Ignored);
    let next = cx.state.due().blocked_in(&group).find_map(claims);
    if let Some(id) = next.filter(|next| lock::holder_for(cx.state, next).is_none()).map(|next| next.id) {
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
    for attempt in command.lost.iter().filter(|_| !mutant::is_on(Mutant::SilentRunKeepsLock)) {
        if let Some(firing) = running(cx, attempt, Lock::Claimed) {
            give_up(cx, &firing);
            has_changed = true;
        }
    }
    Reply::Changed(has_changed)
}
