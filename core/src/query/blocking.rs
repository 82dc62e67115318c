//! Decides which firing has to wait for which.
//!
//! A firing with a [claim](crate::model::firing::Claim) shares its job with the other runs of that job's whole work, and its
//! concurrency key with all firings that have the key. It waits for one of those only if that one
//!
//! - **is running.** A run holds its job from its lease until it ends, or its lease does.
//! - **is next in line,** and has a reservation. The state cannot tell whether a worker exists, so a reservation is short.
//! - **is due, and needs the same workers or host.** Whatever keeps it from starting would keep the later one too.
//!
//! So a run that waits for a worker, a retry, its jitter or the end of a hold blocks no run that could start.
//!
//! The strict overlap rules wait for more: for every firing that is neither blocked itself nor held by a pause (`is_busy`).
//! With `deliver: every_worker`, all this applies to each machine.

use std::sync::Arc;

use crate::model::firing::{ConcurrencyGroup, Firing, FiringId, Phase};
use crate::model::schedule::Schedule;
use crate::primitives::mutant::{self, Mutant};
use crate::primitives::time::{Span, Timestamp};
use crate::state::MachineState;

/// Returns the firing for which one with a claim has to wait, a running one if there is any. The firing need not be in the
/// state yet.
pub fn blocker<'a>(state: &'a MachineState, waiter: &Firing, now: Timestamp) -> Option<&'a Arc<Firing>> {
    waiter.claim.0?;
    let key = waiter.shared_key().into_iter();
    let of_key = key.flat_map(|key| state.due().contenders(key, now)).filter_map(|id| state.firing(id));
    let blocks = |other: &&Arc<Firing>| blocks(other, waiter, now);
    let by_key = of_key.into_iter().find(blocks);
    if by_key.is_some_and(|other| other.lease().is_some()) {
        return by_key;
    }
    let mut first = by_key;
    for other in runs_of_job(state, waiter).filter(blocks) {
        if other.lease().is_some() {
            return Some(other);
        }
        first = first.or(Some(other));
    }
    first
}

/// Returns true if `waiter` has to wait for `other`, with which it shares a job or a key.
fn blocks(other: &Firing, waiter: &Firing, now: Timestamp) -> bool {
    if other.id == waiter.id {
        return false;
    }
    if let Some(lease) = other.lease() {
        return !(mutant::is_on(Mutant::LongRunReleasesJob)
            && now.since(lease.started_at) > Span::from_secs(5));
    }
    let is_due = other.claim.0.is_some() && other.ready_at().is_some_and(|at| at <= now);
    let goes_first = other.reserved_until().is_some()
        || has_same_route(other, waiter)
        || mutant::is_on(Mutant::WaitingRunHoldsJob);
    is_due && goes_first && !waiter.precedes(other)
}

/// Returns the other unblocked runs that share the job of a firing.
fn runs_of_job<'a>(
    state: &'a MachineState,
    firing: &Firing,
) -> impl Iterator<Item = &'a Arc<Firing>> + use<'a> {
    let is_unblocked = state.firing(firing.id).is_some_and(|own| own.phase != Phase::Blocked);
    // The counters spare most jobs the search, and end it before a backlog.
    let others = match state.schedule(firing.id.uid) {
        Some(schedule) if firing.shares_job() => {
            schedule.unfinished - schedule.held - u32::from(is_unblocked)
        }
        Some(_) | None => 0,
    };
    let id = firing.id;
    let all = (others > 0).then(|| state.firings_of_job(firing)).into_iter().flatten();
    let unblocked = all.filter(move |other| other.id != id && other.phase != Phase::Blocked);
    unblocked.take(others as usize).filter(|other| other.can_hold_job())
}

/// Returns true if whoever can start the `later` of two firings can start the `first` too.
fn has_same_route(first: &Firing, later: &Firing) -> bool {
    fn route(firing: &Firing) -> impl PartialEq {
        let (definition, target) = (&firing.definition, &firing.definition.target);
        let workers = target.queue_target().map(|queue| &queue.workers);
        let needs_admission = definition.is_restricted();
        let host = target.host().map(|(host, _)| host);
        (firing.id.uid, target.limiting_queue(), workers, needs_admission, host, &definition.concurrency_key)
    }
    let avoids_workers = first.placement.0.as_ref().is_some_and(|it| it.names_workers());
    !avoids_workers && route(first) == route(later)
}

/// Returns the firing to start in place of `chosen`: the first of its concurrency key that is due and that `can_start`.
///
/// After a wait for a worker, several jobs of one key are in their queue, whose own order knows nothing of their times.
pub(crate) fn first_in_line<'a>(
    state: &'a MachineState,
    chosen: &'a Arc<Firing>,
    now: Timestamp,
    can_start: impl Fn(&Firing) -> bool,
) -> &'a Arc<Firing> {
    let (Some(key), Some(_)) = (chosen.shared_key(), chosen.claim.0) else { return chosen };
    let mut first = chosen;
    for other in state.due().contenders(key, now).filter_map(|id| state.firing(id)) {
        if other.lease().is_some() {
            break;
        }
        if other.precedes(first) && can_start(other) {
            first = other;
        }
    }
    first
}

/// Returns the first run of its key that precedes a scheduled run and whose wait has just ended, with the end of the
/// reservation that it is entitled to. The end of a freeze or an exclusion releases several, and no log entry marks it.
pub(crate) fn just_released(
    state: &MachineState,
    run: &Firing,
    now: Timestamp,
) -> Option<(FiringId, Timestamp)> {
    let key = run.shared_key().filter(|_| run.claim.0.is_some() && run.kind.is_scheduled())?;
    let others = state.due().contenders(key, now).filter_map(|id| state.firing(id));
    let released =
        others.filter(|other| other.is_unstarted_run() && other.precedes(run)).filter_map(|other| {
            let Phase::Waiting { until } = other.phase else { return None };
            Some((other, until + reservation(state))).filter(|(_, until)| *until > now)
        });
    released.min_by_key(|(other, _)| other.position()).map(|(other, until)| (other.id, until))
}

/// Returns true if a strict overlap rule blocks the firings of a schedule in a group, apart from those that are `gone`.
///
/// The unblocked firings of the schedule count in every group, so an edit of its key starts no second one.
pub(crate) fn is_busy(
    state: &MachineState,
    schedule: &Schedule,
    group: &ConcurrencyGroup,
    gone: &[Arc<Firing>],
) -> bool {
    let is_active = |firing: &Arc<Firing>| {
        let can_progress = firing.lease().is_some() || firing.ready_at().is_some();
        can_progress && gone.iter().all(|other| other.id != firing.id)
    };
    let is_active_run = |firing: &Arc<Firing>| is_active(firing) && !firing.is_notification();
    let has_own = || match schedule.is_active() {
        true => {
            let own_gone = gone.iter().filter(|firing| firing.phase != Phase::Blocked).count();
            schedule.unfinished as usize > (schedule.held + schedule.live_notifications) as usize + own_gone
        }
        // The counters do not know which firings a pause holds.
        false => state.live_firings_of(schedule.uid).any(is_active_run),
    };
    match group {
        ConcurrencyGroup::Own(_) => has_own(),
        ConcurrencyGroup::Key(key) => {
            has_own() || state.due().keyed(key).filter_map(|id| state.firing(id)).any(is_active)
        }
        ConcurrencyGroup::Machine(uid, worker) => state.firings_on(*uid, worker.clone()).any(is_active_run),
    }
}

/// Returns the firings that wait in a group, apart from those that a pause holds.
pub(crate) fn waiting_in<'a>(
    state: &'a MachineState,
    group: &'a ConcurrencyGroup,
) -> impl Iterator<Item = &'a Arc<Firing>> {
    state.due().blocked_in(group).filter_map(|id| state.firing(id)).filter(|firing| !firing.is_on_hold.0)
}

/// Returns the length of a reservation. It is long enough for workers to return after an outage, and so short that the
/// firings behind it start within the failover grace.
pub(crate) fn reservation(state: &MachineState) -> Span {
    Span::from_millis(state.failover_grace().as_millis() / 2)
}
