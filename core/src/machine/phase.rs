//! The transitions between the phases of a firing. Each asserts the phase that it leaves.
//!
//! No other file changes the phase of an existing firing. [`crate::machine`] draws them.

use super::context::ApplyContext;
use crate::attempt::{AttemptEnd, Lease};
use crate::firing::{Firing, FiringId, Phase};
use crate::format::Since;
use crate::mutant::{self, Mutant};
use crate::time::Timestamp;

/// Why a firing waits.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Wait {
    /// For a time of its own, such as its retry.
    Own,
    /// For the end of a freeze or a pause, which can come earlier than planned.
    Hold,
}

/// `Blocked` to `Ready`: the firings before it have ended.
pub(super) fn unblock(cx: &mut ApplyContext<'_>, id: FiringId) {
    let now = cx.commit.at;
    cx.state.change_firing(id, |firing| {
        assert_eq!(firing.phase, Phase::Blocked, "{id:?} is released, but is not blocked");
        firing.phase = Phase::Ready;
        firing.begin_by = firing.begin_by_from(now);
    });
}

/// `Ready` or `Waiting` to `Waiting`: the next attempt cannot start before `until`.
pub(super) fn postpone(cx: &mut ApplyContext<'_>, id: FiringId, until: Timestamp, why: Wait) {
    let is_own = why == Wait::Own && cx.since(6);
    cx.state.change_firing(id, |firing| {
        let can_start = matches!(firing.phase, Phase::Ready | Phase::Waiting { .. });
        assert!(can_start, "{id:?} is postponed while it is {:?}", firing.phase);
        wait(firing, until, is_own);
    });
}

/// `Ready` or `Waiting` to `Running`. A job that runs elsewhere does not ask, so its ping also starts a `Blocked` firing.
pub(super) fn start_attempt(cx: &mut ApplyContext<'_>, id: FiringId, lease: Lease) {
    let held = cx.state.schedule(id.uid).map(|schedule| schedule.held);
    cx.state.change_firing(id, |firing| {
        let can_start = match firing.phase {
            Phase::Ready | Phase::Waiting { .. } => true,
            Phase::Blocked => firing.definition.target.ping().is_some(),
            Phase::Running(_) => false,
        };
        assert!(can_start, "{id:?} starts an attempt while it is {:?}", firing.phase);
        (firing.attempt, firing.has_own_wait) = (lease.attempt, Since(false));
        firing.phase = Phase::Running(lease);
    });
    if let Some(held) =
        held.filter(|held| *held > 0 && (!cx.since(6) || mutant::is_on(Mutant::BlockedCountKept)))
    {
        cx.state.miscount_blocked(id.uid, held);
    }
}

/// `Running` to `Running`: the lease ends at `until`, but not earlier than before, and not after the deadline.
pub(super) fn extend_lease(cx: &mut ApplyContext<'_>, id: FiringId, until: Timestamp) {
    cx.state.change_firing(id, |firing| {
        let deadline = firing.deadline();
        let Phase::Running(lease) = &mut firing.phase else { panic!("{id:?} has no lease to extend") };
        lease.until = until.min(deadline).max(lease.until);
    });
}

/// `Running` to `Waiting`: the attempt has ended, and another follows at `until`.
pub(super) fn await_retry(cx: &mut ApplyContext<'_>, id: FiringId, end: AttemptEnd, until: Timestamp) {
    let is_own = cx.since(6);
    cx.state.change_firing(id, |firing| {
        assert!(firing.lease().is_some(), "{id:?} ends an attempt while it is {:?}", firing.phase);
        firing.last_end = Some(end);
        wait(firing, until, is_own);
    });
}

fn wait(firing: &mut Firing, until: Timestamp, is_own: bool) {
    firing.phase = Phase::Waiting { until };
    firing.has_own_wait = Since(is_own);
    firing.begin_by = firing.begin_by_from(until);
}
