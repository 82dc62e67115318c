//! The transitions between the phases of a firing, including the grant of a lease that starts an attempt.
//!
//! Each transition asserts the phase that it leaves. No other file changes the phase of an existing firing.
//! [`crate::machine`] has the diagram.

use super::ApplyContext;
use super::alerts::notice;
use crate::model::attempt::{AttemptEnd, Holder, Lease};
use crate::model::event::Event;
use crate::model::firing::{Firing, FiringId, Lock, Phase, StartRules};
use crate::model::placement::Placement;
use crate::primitives::format::{Gate, ReplayGate, Since};
use crate::primitives::id::{AttemptNumber, FencingToken};
use crate::primitives::mutant::{self, Mutant};
use crate::primitives::time::{Span, Timestamp};
use crate::state::due::Turn;

/// Why a firing waits.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Wait {
    /// For a reason of its own, such as the backoff before a retry.
    Own,
    /// For the end of a freeze or a pause, which can come earlier than planned.
    Hold,
}

/// `Blocked` to `Ready`, or to `Waiting` if it has had an attempt: the firings before it have ended.
pub(super) fn unblock(cx: &mut ApplyContext<'_>, id: FiringId) {
    let (now, rules) = (cx.commit.at, cx.state.start_rules());
    cx.state.change_firing(id, |firing| {
        assert_eq!(firing.phase, Phase::Blocked, "{id:?} is released, but is not blocked");
        if firing.attempt.0 > 0 {
            return wait(firing, now, true, rules);
        }
        firing.phase = Phase::Ready;
        firing.begin_by = firing.begin_by_from(now, rules);
    });
}

/// `Ready` or `Waiting` to `Blocked`: another firing has overtaken it.
pub(super) fn block(cx: &mut ApplyContext<'_>, id: FiringId) {
    let (now, rules) = (cx.commit.at, cx.state.start_rules());
    cx.state.change_firing(id, |firing| {
        let can_start = matches!(firing.phase, Phase::Ready | Phase::Waiting { .. });
        assert!(can_start, "{id:?} is blocked while it is {:?}", firing.phase);
        (firing.phase, firing.has_own_wait) = (Phase::Blocked, Since(false));
        match &mut firing.claim.0 {
            Some(claim) => claim.reserved_until = None,
            None => firing.lock = Since(Lock::Claimed),
        }
        firing.begin_by = firing.start_limit(now, rules);
    });
}

/// Keeps the wait of a run up to this time from counting against its window.
pub(super) fn excuse(cx: &mut ApplyContext<'_>, id: FiringId, until: Timestamp) {
    if cx.has(Gate::LateStartLimits) {
        cx.state.change_firing(id, |firing| firing.excused = Since(until.since(firing.decided.at)));
    }
}

/// Sets until when other firings wait for one that is next in line.
pub(super) fn reserve(cx: &mut ApplyContext<'_>, id: FiringId, until: Option<Timestamp>) {
    cx.state.change_firing(id, |firing| {
        assert!(
            until.is_none() || firing.ready_at().is_some(),
            "{id:?} cannot start, and gets a reservation"
        );
        set_reservation(firing, until);
    });
}

const fn set_reservation(firing: &mut Firing, until: Option<Timestamp>) {
    if let Some(claim) = &mut firing.claim.0 {
        claim.reserved_until = until;
    }
}

/// `Ready` or `Waiting` to `Waiting`: the next attempt cannot start before `until`.
pub(super) fn postpone(cx: &mut ApplyContext<'_>, id: FiringId, until: Timestamp, why: Wait) {
    let (is_own, rules) = (why == Wait::Own && cx.has(ReplayGate::OwnWaits), cx.state.start_rules());
    cx.state.change_firing(id, |firing| {
        let can_start = matches!(firing.phase, Phase::Ready | Phase::Waiting { .. });
        assert!(can_start, "{id:?} is postponed while it is {:?}", firing.phase);
        wait(firing, until, is_own, rules);
    });
}

/// `Ready` or `Waiting` to `Running`. A job that only sends pings runs regardless of the overlap rule, so its ping also
/// starts a `Blocked` firing.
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
        firing.last_success = lease.last_success;
        firing.phase = Phase::Running(lease);
        set_reservation(firing, None);
        if firing.lock.0 == Lock::Yielded {
            firing.lock = Since(Lock::Claimed);
        }
    });
    if let Some(held) = held.filter(|held| {
        *held > 0 && (!cx.has(ReplayGate::ExactBlockedCount) || mutant::is_on(Mutant::BlockedCountKept))
    }) {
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

/// `Running` to `Running`: the lease ends at `until`, also if that is earlier than before.
pub(super) fn end_lease_at(cx: &mut ApplyContext<'_>, id: FiringId, until: Timestamp) {
    cx.state.change_firing(id, |firing| {
        let deadline = firing.deadline();
        let Phase::Running(lease) = &mut firing.phase else { panic!("{id:?} has no lease to end") };
        lease.until = until.min(deadline);
    });
}

/// `Running` to `Waiting`: the attempt has ended, and another follows at `until`.
pub(super) fn await_retry(
    cx: &mut ApplyContext<'_>,
    id: FiringId,
    end: AttemptEnd,
    until: Timestamp,
    placement: Option<Box<Placement>>,
) {
    let (is_own, rules, now) = (cx.has(ReplayGate::OwnWaits), cx.state.start_rules(), cx.commit.at);
    cx.state.change_firing(id, |firing| {
        assert!(firing.lease().is_some(), "{id:?} ends an attempt while it is {:?}", firing.phase);
        firing.claim.0.iter_mut().for_each(|claim| claim.ran_until = Some(now));
        (firing.last_end, firing.pending_report) = (Some(end), Since(None));
        firing.placement = Since(placement);
        wait(firing, until, is_own, rules);
    });
}

fn wait(firing: &mut Firing, until: Timestamp, is_own: bool, rules: StartRules) {
    firing.phase = Phase::Waiting { until };
    set_reservation(firing, None);
    firing.has_own_wait = Since(is_own);
    firing.begin_by = firing.begin_by_from(until, rules);
}

/// Grants a lease on the next attempt of a waiting firing.
pub(super) fn grant(cx: &mut ApplyContext<'_>, firing: &Firing, holder: Holder, ttl: Span) -> Lease {
    let now = cx.commit.at;
    let lease = Lease {
        last_success: Since(span_start(cx, firing)),
        revision: Since(cx.has(Gate::PresentDefinition).then_some(firing.revision)),
        attempt: AttemptNumber(firing.attempt.0 + 1),
        holder,
        started_at: now,
        until: lease_end(firing, now, ttl),
        fencing_token: FencingToken::of(cx.commit.index, cx.leases_given),
    };
    cx.leases_given += 1;
    notice::firing_started(cx, firing);
    cx.state.roster.clear_missed(firing.id.uid);
    start_attempt(cx, firing.id, lease.clone());
    if cx.has(ReplayGate::SharedQueues) {
        let turn = Turn { at: now, sequence: lease.fencing_token.0 };
        cx.state.due.record_turn(firing, &cx.state.schedules, turn);
    }
    cx.emit(Event::AttemptStarted { firing: firing.id, lease: lease.clone() });
    lease
}

/// Returns the last success that the next attempt is told. An incremental job works from there to its scheduled time.
fn span_start(cx: &ApplyContext<'_>, firing: &Firing) -> Option<Timestamp> {
    let is_exact = cx.has(Gate::ExactSpans);
    // A checkpoint is a position in the span of the attempt that has stored it.
    let continues = firing.attempt.0 > 0 && (firing.checkpoint.0.is_some() || !is_exact);
    // A success on one machine says nothing about the others.
    let schedule = cx.state.schedule(firing.id.uid).filter(|_| !continues && firing.worker.is_none());
    let Some(schedule) = schedule else { return firing.last_success.0 };
    let present = schedule.succeeded_for()?;
    // If a later run has done the work, the span is empty.
    Some(if is_exact { present.min(firing.id.scheduled_at) } else { present })
}

/// Returns the end of a new lease. It is never after the deadline of the firing.
fn lease_end(firing: &Firing, now: Timestamp, ttl: Span) -> Timestamp {
    (now + ttl).min(firing.deadline()).max(now.next_millis())
}
