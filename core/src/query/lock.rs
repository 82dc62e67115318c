//! Finds the firings that hold the [lock](Lock) of `overlap: auto`.

use std::sync::Arc;

use crate::model::firing::{ConcurrencyGroup, Firing, FiringId, FiringKind, Lock, Phase};
use crate::state::MachineState;

/// Returns the firing that keeps another from starting, if that one waits for the lock.
pub fn holder_for(state: &MachineState, firing: &Firing) -> Option<FiringId> {
    let key = firing.definition.concurrency_key.as_ref();
    (firing.lock.0 != Lock::Ignored).then(|| holder(state, firing.id, firing.kind, key))?
}

/// Like [`holder_for`], also for a firing that does not exist yet.
///
/// A scheduled run waits for those of its schedule whatever their key is, because an edit can have changed that.
pub(crate) fn holder(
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
        others.find(|other| other.kind.is_scheduled() && other.holds_lock()).map(|other| other.id)
    };
    of_key.or_else(|| kind.is_scheduled().then(of_schedule)?)
}

/// Returns the running firings for which it matters whether their node or worker is in contact: those that others wait
/// for, and those that have yielded the lock. Reads all leases.
pub fn contended(state: &MachineState) -> impl Iterator<Item = &Arc<Firing>> {
    let has_waiters = |firing: &Firing| {
        state.schedule(firing.id.uid).is_some_and(|schedule| schedule.held > 0)
            || matches!(firing.concurrency_group(), group @ ConcurrencyGroup::Key(_)
                if state.due().blocked_in(&group).next().is_some())
    };
    let running = state.due().leases().filter_map(|(_, id)| state.firing(id));
    running.filter(move |firing| match firing.lock.0 {
        Lock::Ignored => false,
        Lock::Claimed => has_waiters(firing),
        Lock::Yielded => true,
    })
}
