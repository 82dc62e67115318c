//! Lets applies that touch the same objects run one after the other, in the order of their arrival.
//!
//! An apply compares its set with the state, and then writes what differs, in several log entries. If two did that at once, each
//! would leave out what the other changes meanwhile. Applies that share nothing do not wait for each other, so a large set of
//! one team delays no other team.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};

use campanile_api::apply::ApplyParams;
use campanile_core::machine::Machine;
use campanile_raft::runtime::watch;
use parking_lot::Mutex;

/// The names of what an apply can change: its label, its schedules and its resources.
#[derive(Debug)]
pub(crate) struct Footprint(BTreeSet<String>);

impl Footprint {
    pub(crate) fn of(machine: &Machine, params: &ApplyParams) -> Self {
        let label = params.prune.iter().map(|(key, value)| format!("{key}={value}"));
        let schedules = params.schedules.iter().map(|(name, _)| name).chain(params.formerly.keys());
        let declared = params.prune.iter().flat_map(|set| machine.declared_by(set));
        let resources = params.resources.iter().map(|resource| &resource.id).chain(declared);
        Self(
            label
                .chain(schedules.map(ToString::to_string))
                .chain(resources.map(ToString::to_string))
                .collect(),
        )
    }
}

/// The applies that run or wait on this node, the oldest first. The channel of each closes when it has ended.
#[derive(Debug, Default)]
pub(in crate::service) struct SetLocks(Mutex<Vec<(Weak<Footprint>, watch::Receiver<()>)>>);

/// Holds the objects of an apply until it is dropped.
#[derive(Debug)]
pub(crate) struct SetGuard {
    footprint: Arc<Footprint>,
    _ended: watch::Sender<()>,
}

impl SetLocks {
    /// Waits until each earlier apply that shares an object with this one has ended.
    pub(super) async fn lock(&self, footprint: Footprint) -> SetGuard {
        let (ended, has_ended) = watch::channel(());
        let guard = SetGuard { footprint: Arc::new(footprint), _ended: ended };
        let earlier = {
            let mut all = self.0.lock();
            all.retain(|(footprint, _)| footprint.strong_count() > 0);
            let earlier = all.clone();
            all.push((Arc::downgrade(&guard.footprint), has_ended));
            earlier
        };
        for (other, mut has_ended) in earlier {
            if other.upgrade().is_some_and(|other| !other.0.is_disjoint(&guard.footprint.0)) {
                // Nothing is ever sent, so this returns when the sender is dropped.
                let _ = has_ended.changed().await;
            }
        }
        guard
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn an_apply_waits_only_for_earlier_ones_that_share_an_object() {
        let locks = SetLocks::default();
        let lock = |names: &[&str]| {
            Box::pin(locks.lock(Footprint(names.iter().map(|it| (*it).to_owned()).collect())))
        };
        let first = lock(&["a", "b"]).now_or_never().expect("nothing else runs");
        let (mut second, mut third) = (lock(&["b", "c"]), lock(&["c"]));
        assert!((&mut second).now_or_never().is_none() && (&mut third).now_or_never().is_none());
        assert!(lock(&["d"]).now_or_never().is_some());
        drop(first);
        let second = second.now_or_never().expect("the first has ended");
        assert!((&mut third).now_or_never().is_none());
        drop(second);
        assert!(third.now_or_never().is_some());
    }
}
