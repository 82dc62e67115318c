//! Plans the lists of live workers for schedules with `deliver: every_worker`.
//!
//! The lists are part of the state: a decision is the same on every node, and the next leader can decide at once.

use std::collections::BTreeSet;
use std::sync::Arc;

use campanile_core::command::{Operation, UpdateWorkers};
use campanile_core::format::Since;
use campanile_core::machine::Machine;
use campanile_core::queue::Namespaces;
use campanile_core::state::WorkerGroup;

use super::view::View;

/// Maximum size of the names in one log entry, in bytes. An entry can have 100 KiB.
const MAX_LIST_BYTES: usize = 80_000;

/// Returns the next change of the list of a group. `None` if it is up to date.
pub(super) fn plan_list(state: &Machine, view: &View, group: &WorkerGroup) -> Option<Operation> {
    if !state.every_worker_groups().any(|known| known == group) {
        return None;
    }
    let listed = state.live_workers(group);
    let names = listed.map_or(&[][..], |names| names);
    let before: BTreeSet<&Arc<str>> = names.iter().collect();
    let mut seen = view.live(&group.0, names);
    seen.retain(|_, announced| announced.is_none_or(|announced| group.1.matches(&announced.labels)));
    // Permanent workers stay in the list while they are away, so that each scheduled time records that.
    let permanent =
        state.roster().workers_in(&group.0).filter(|(_, worker)| group.1.matches(&worker.profile.labels));
    let all: BTreeSet<&Arc<str>> = seen.keys().copied().chain(permanent.map(|(name, _)| name)).collect();
    let live: BTreeSet<&Arc<str>> = all.into_iter().take(state.capacities().live_workers).collect();
    let mut bytes = 0;
    let mut fits = |size: usize| {
        bytes += size + 8;
        bytes <= MAX_LIST_BYTES
    };
    let removed: Vec<Arc<str>> =
        before.difference(&live).copied().take_while(|name| fits(name.len())).cloned().collect();
    let (mut added, mut namespaces) = (Vec::new(), Vec::new());
    for name in live {
        let known = state.live_namespaces(group, name).cloned().unwrap_or_default();
        let served = seen.get(name).copied().flatten().map(|announced| &announced.namespaces);
        let changed = served.filter(|served| **served != known && state.format_level().0 >= 6);
        let is_new = !before.contains(name);
        let size_of =
            |served: &Namespaces| name.len() + 16 + served.0.iter().map(|it| it.len() + 8).sum::<usize>();
        if (is_new || changed.is_some()) && fits(name.len() + changed.map_or(0, size_of)) {
            added.extend(is_new.then(|| name.clone()));
            namespaces.extend(changed.map(|served| (name.clone(), served.clone())));
        }
    }
    let has_changed = listed.is_none() || !added.is_empty() || !removed.is_empty() || !namespaces.is_empty();
    let ((queue, selection), namespaces) = (group.clone(), Since(namespaces));
    has_changed.then_some(Operation::UpdateWorkers(UpdateWorkers {
        queue,
        selection,
        added,
        removed,
        namespaces,
    }))
}
