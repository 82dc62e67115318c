//! Decides what becomes of a new firing: whether it is skipped, starts or waits, and which firings it replaces.
//!
//! `admit` changes nothing, and judges every limit as if the replaced firings were gone. So a firing that is skipped
//! cancels no other, and one that replaces another needs no quota.
//!
//! With `overlap: auto`:
//!
//! | firing | waits for its job | waits for its key | is merged | if `queue_limit` firings wait |
//! |---|---|---|---|---|
//! | scheduled run | yes | yes | yes | skipped |
//! | follow-up of a live run | yes | yes | with those of the same cause | waits |
//! | period of `after`, follow-up of a past run, backfill | yes | yes | no | waits |
//! | trigger, re-run | yes | yes | no | refused |
//! | trigger with a payload, re-run of an item | no | yes | no | refused |
//! | timer, follow-up of an item | no | yes | no | waits |
//! | notification | no | no | no | starts |

mod merge;

use std::sync::Arc;

use super::blocking;
use crate::model::definition::{Overlap, Target};
use crate::model::firing::{Claim, ConcurrencyGroup, Firing, FiringId, FiringKind, Line, Phase, Work};
use crate::model::schedule::Schedule;
use crate::primitives::mutant::{self, Mutant};
use crate::primitives::time::Timestamp;
use crate::state::MachineState;

/// How a new firing begins.
#[derive(Debug, Default)]
pub(crate) struct Admission {
    /// Whether it waits for other firings.
    pub(crate) is_blocked: bool,
    pub(crate) claim: Option<Claim>,
    /// The waiting runs that it stands for, the blocked ones first.
    pub(crate) merges: Vec<Arc<Firing>>,
    /// The position in its queue that it inherits from missed runs.
    pub(crate) queued_since: Option<Timestamp>,
    /// The firings that its overlap rule cancels, the blocked ones first.
    pub(crate) cancels: Vec<FiringId>,
    /// The running firings that its overlap rule asks to stop.
    pub(crate) stops: Vec<FiringId>,
}

/// Why a firing that was asked for is not created.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NotAdmitted {
    Overlap,
    NoWorker,
    NamespaceLimit,
    Backlog,
}

/// Decides on a firing that is not in the state yet. `mode` is its overlap rule, which a request can have chosen.
pub(crate) fn admit(
    state: &MachineState,
    schedule: &Schedule,
    new: &mut Firing,
    mode: Overlap,
) -> Result<Admission, NotAdmitted> {
    let now = new.decided.at;
    let is_exempt = mutant::is_on(Mutant::AutoTakesNoLock)
        || mutant::is_on(Mutant::TriggerRunsBeside) && !new.kind.is_scheduled();
    let mode = if mode == Overlap::AUTO && is_exempt { Overlap::Allow } else { mode };
    // A request can ask for `auto` although its schedule has a strict rule.
    let is_free_item = mode == Overlap::AUTO && new.work() == Work::Item && new.shared_key().is_none();
    new.claim.0 = new.new_claim().filter(|_| mode != Overlap::Allow && !is_free_item);

    let mut admission = merge::plan(state, new, mode);
    let group = new.waits_in();
    let is_full = match mode {
        Overlap::Allow => false,
        Overlap::Auto(_) => claim(state, schedule, new, &mut admission),
        Overlap::Skip => queue(state, schedule, &group, 0, &mut admission),
        Overlap::QueueOne => queue(state, schedule, &group, 1, &mut admission),
        Overlap::QueueAll => {
            queue(state, schedule, &group, new.definition.policy.max_blocked(), &mut admission)
        }
        Overlap::Replace | Overlap::Terminate => {
            replace(state, new, mode, &mut admission);
            false
        }
    };
    // A strict rule gives a blocked firing its claim when it releases it.
    admission.claim = new.claim.0.filter(|_| mode == Overlap::AUTO || !admission.is_blocked);

    let replaces = !(admission.merges.is_empty() && admission.cancels.is_empty());
    let (needs_quota, can_be_refused) = match new.kind {
        // A timer was accepted when it was set.
        FiringKind::Timer(_) | FiringKind::Notification(_) => (false, false),
        // A backfill has its own limit, and cannot return to a skipped time.
        FiringKind::Backfill(_) => (false, mode != Overlap::AUTO),
        // Nobody is there to ask again.
        FiringKind::FollowUp(_) | FiringKind::Restart(_) => (!replaces, mode != Overlap::AUTO),
        FiringKind::Scheduled | FiringKind::CatchUp | FiringKind::Manual | FiringKind::Rerun => {
            (!replaces, true)
        }
    };
    if needs_quota && has_backlog(state, schedule, new) {
        return Err(NotAdmitted::Backlog);
    }
    if needs_quota && state.is_at_firing_limit(schedule, now) {
        return Err(NotAdmitted::NamespaceLimit);
    }
    if can_be_refused && is_full {
        return Err(NotAdmitted::Overlap);
    }
    Ok(admission)
}

/// Applies [`Overlap::Auto`]. Returns true if the line is full.
fn claim(state: &MachineState, schedule: &Schedule, new: &mut Firing, admission: &mut Admission) -> bool {
    let now = new.decided.at;
    // The firing has inherited the position of those that it merges, so it waits for none of them.
    admission.is_blocked = blocking::blocker(state, new, now).is_some();
    if admission.is_blocked {
        let limit = new.definition.policy.max_blocked();
        // Each line has the whole limit, so that a backfill does not cause live runs to be skipped.
        let is_ahead = |other: &&Arc<Firing>| {
            other.phase == Phase::Blocked && (other.line() == Line::Past) == (new.line() == Line::Past)
        };
        let waiting = || state.firings_of_job(new).filter(is_ahead).count();
        return admission.merges.is_empty() && schedule.held >= limit && waiting() >= limit as usize;
    }
    // If nobody has started the merged run, nobody will start this one.
    let was_passed_over =
        admission.merges.iter().any(|it| it.phase != Phase::Blocked && it.reserved_until().is_none());
    // Without a key, later firings have the same route, and wait anyway.
    let needs_reservation = new.shared_key().is_some() && !was_passed_over;
    if let Some(claim) = new.claim.0.as_mut().filter(|_| needs_reservation) {
        claim.reserved_until = Some(now + blocking::reservation(state));
    }
    false
}

/// Applies a strict rule under which up to `limit` firings wait. Returns true if so many do.
fn queue(
    state: &MachineState,
    schedule: &Schedule,
    group: &ConcurrencyGroup,
    limit: u32,
    admission: &mut Admission,
) -> bool {
    let gone = &admission.merges;
    let is_busy = blocking::is_busy(state, schedule, group, gone);
    let mut blocked =
        blocking::waiting_in(state, group).filter(|other| gone.iter().all(|it| it.id != other.id)).peekable();
    admission.is_blocked = is_busy || blocked.peek().is_some();
    // The first blocked firing takes the place of the merged ones.
    let is_released = !is_busy && !gone.is_empty();
    let waiting = blocked.skip(usize::from(is_released)).take(limit as usize).count();
    admission.is_blocked && waiting == limit as usize
}

/// Applies [`Overlap::Replace`] or [`Overlap::Terminate`].
fn replace(state: &MachineState, new: &Firing, mode: Overlap, admission: &mut Admission) {
    for other in replaced_by(state, new.id, &new.waits_in()) {
        if mode == Overlap::Replace && other.lease().is_some() {
            admission.stops.push(other.id);
        } else if admission.merges.iter().all(|merged| merged.id != other.id) {
            admission.cancels.push(other.id);
        }
    }
    admission.is_blocked = !admission.stops.is_empty();
}

/// Returns the unfinished firings of a concurrency group, and those of the schedule of `new` in other groups. Blocked
/// ones come first, so that cancelling the others does not release them.
pub(crate) fn replaced_by(state: &MachineState, new: FiringId, group: &ConcurrencyGroup) -> Vec<Arc<Firing>> {
    if let ConcurrencyGroup::Machine(uid, worker) = group {
        let mut on_machine: Vec<_> = state.firings_on(*uid, worker.clone()).cloned().collect();
        on_machine.sort_by_key(|firing| firing.phase != Phase::Blocked);
        return on_machine;
    }
    let of_schedule = state.live_firings_of(new.uid).filter(|firing| !firing.is_notification());
    let (blocked, started): (Vec<_>, Vec<_>) = of_schedule.partition(|firing| firing.phase == Phase::Blocked);
    let elsewhere = blocked.into_iter().filter(|firing| firing.concurrency_group() != *group).cloned();
    let keyed = match group {
        ConcurrencyGroup::Own(_) | ConcurrencyGroup::Machine(..) => Vec::new(),
        ConcurrencyGroup::Key(key) => state.due().keyed(key).filter(|id| id.uid != new.uid).collect(),
    };
    let find = |id| state.firing(id).cloned();
    let waiting = state.due().blocked_in(group).filter_map(find).chain(elsewhere);
    waiting.chain(started.into_iter().cloned()).chain(keyed.into_iter().filter_map(find)).collect()
}

/// Returns true if a scheduled run finds `queue_limit` on-time firings of its schedule waiting for their host.
fn has_backlog(state: &MachineState, schedule: &Schedule, new: &Firing) -> bool {
    // After a failover, one decision can have more times than the limit.
    let is_of_decision =
        |other: &&Arc<Firing>| other.decided == new.decided && other.kind == FiringKind::Scheduled;
    let own = || {
        state
            .live_firings_until(schedule.uid, new.id.scheduled_at)
            .rev()
            .take_while(|it| it.decided == new.decided)
            .filter(is_of_decision)
            .count()
    };
    new.kind.is_scheduled() && excess_unsent(state, schedule).is_some_and(|excess| excess as usize >= own())
}

/// Returns by how many on-time firings a webhook with [`Overlap::Allow`] exceeds its limit, if it has reached it. Others
/// have their own limits: `max_catch_up` for missed times and `max_in_flight` for backfills.
pub(crate) fn excess_unsent(state: &MachineState, schedule: &Schedule) -> Option<u32> {
    let policy = &schedule.definition.policy;
    let max = policy.max_unsent();
    // A fast check that covers nearly every schedule without reading the index.
    if policy.overlap != Overlap::Allow || schedule.unfinished < max {
        return None;
    }
    let Target::Webhook(webhook) = &schedule.definition.target else { return None };
    state.due().unsent_of(schedule, webhook).scheduled.checked_sub(max)
}
