//! The overlap rule: what happens to a new firing while another of its concurrency group runs. It is only
//! evaluated when a command is applied, because it depends on the current state.

use std::sync::Arc;

use super::dropped::{self, Canceller};
use super::release::is_idle;
use super::start::NewFiring;
use super::{ApplyContext, finish, lifecycle};
use crate::model::definition::Overlap;
use crate::model::firing::{ConcurrencyGroup, Firing, FiringKind, Lock, Phase};
use crate::model::schedule::Schedule;
use crate::primitives::id::ScheduleUid;
use crate::primitives::mutant::{self, Mutant};
use crate::query::lock::holder;
use crate::state::MachineState;

/// What happens to a new firing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Admission {
    /// It can start.
    Start,
    /// It is blocked until earlier firings end.
    Hold,
    /// It is skipped with the reason `overlap`.
    Skip,
}

/// Applies the overlap rule to a new firing. `Replace` and `Terminate` end or cancel earlier firings. They
/// never delete the schedule itself, because it is about to get another firing.
pub(super) fn admit(cx: &mut ApplyContext<'_>, new: &mut NewFiring, mode: Overlap) -> Admission {
    let uid = new.id.uid;
    let Some(schedule) = cx.state.schedule(uid) else { return Admission::Skip };
    // A backfill runs one time after another. With the lock, it would hold up the present ones.
    if mode == Overlap::AUTO && !matches!(new.kind, FiringKind::Backfill(_)) {
        return claim_lock(cx.state, schedule, new);
    }
    let definition = schedule.definition.clone();
    let group = ConcurrencyGroup::of(uid, &definition);
    if mode == Overlap::Allow || is_idle(cx, uid, &group) {
        return Admission::Start;
    }
    match mode {
        Overlap::Allow => Admission::Start,
        Overlap::Skip => Admission::Skip,
        Overlap::QueueOne => hold_up_to(cx, &group, 1),
        Overlap::QueueAll | Overlap::Auto(_) => hold_up_to(cx, &group, definition.policy.max_blocked()),
        Overlap::Replace => {
            replace(cx, uid, &group);
            if is_idle(cx, uid, &group) { Admission::Start } else { Admission::Hold }
        }
        Overlap::Terminate => {
            terminate(cx, uid, &group);
            Admission::Start
        }
    }
}

fn hold_up_to(cx: &ApplyContext<'_>, group: &ConcurrencyGroup, max: u32) -> Admission {
    let full = cx.state.due().blocked_in(group).nth(max.saturating_sub(1) as usize).is_some();
    if full { Admission::Skip } else { Admission::Hold }
}

/// Cancels blocked firings and those that have not started. Asks the holders of the others to stop.
fn replace(cx: &mut ApplyContext<'_>, uid: ScheduleUid, group: &ConcurrencyGroup) {
    for firing in running_in(cx, uid, group) {
        match firing.phase {
            Phase::Running(_) => dropped::request_stop(cx, &firing),
            Phase::Blocked | Phase::Ready | Phase::Waiting { .. } => cancel_running(cx, uid, &firing),
        }
    }
}

fn terminate(cx: &mut ApplyContext<'_>, uid: ScheduleUid, group: &ConcurrencyGroup) {
    for firing in running_in(cx, uid, group) {
        cancel_running(cx, uid, &firing);
    }
}

/// Cancels a firing so that one of `uid` can replace it.
fn cancel_running(cx: &mut ApplyContext<'_>, uid: ScheduleUid, firing: &Firing) {
    finish::cancel(cx, firing, Canceller::Overlap);
    if firing.id.uid != uid {
        lifecycle::remove_if_done(cx, firing.id.uid);
    }
}

/// Returns the unfinished firings of a concurrency group, and those of the schedule in other groups. Blocked
/// ones come first, so that cancelling the others does not release them.
fn running_in(cx: &ApplyContext<'_>, uid: ScheduleUid, group: &ConcurrencyGroup) -> Vec<Arc<Firing>> {
    let state = &cx.state;
    let of_schedule = state.live_firings_of(uid).filter(|firing| !firing.is_notification());
    let (blocked, started): (Vec<_>, Vec<_>) = of_schedule.partition(|firing| firing.phase == Phase::Blocked);
    let elsewhere = blocked.into_iter().filter(|firing| firing.concurrency_group() != *group).cloned();
    let keyed = match group {
        ConcurrencyGroup::Own(_) => Vec::new(),
        ConcurrencyGroup::Key(key) => state.due().keyed(key).filter(|id| id.uid != uid).collect(),
    };
    let find = |id| state.firing(id).cloned();
    let waiting = state.due().blocked_in(group).filter_map(find).chain(elsewhere);
    waiting.chain(started.into_iter().cloned()).chain(keyed.into_iter().filter_map(find)).collect()
}

/// Applies [`Overlap::Auto`] to a new firing.
fn claim_lock(state: &MachineState, schedule: &Schedule, new: &mut NewFiring) -> Admission {
    let key = schedule.definition.concurrency_key.as_ref();
    if key.is_none() && !new.kind.is_scheduled() || mutant::is_on(Mutant::AutoTakesNoLock) {
        return Admission::Start;
    }
    new.lock = Lock::Claimed;
    let has_waiters =
        key.is_some_and(|key| state.due().blocked_in(&ConcurrencyGroup::Key(key.clone())).next().is_some());
    if !has_waiters && holder(state, new.id, new.kind, key).is_none() {
        Admission::Start
    } else if schedule.held < schedule.definition.policy.max_blocked() {
        Admission::Hold
    } else {
        Admission::Skip
    }
}
