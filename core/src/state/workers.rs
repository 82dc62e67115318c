//! The workers that schedules ask for: how many schedules use each selection, and the live workers for
//! `deliver: every_worker`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use imbl::OrdMap;

use super::MachineState;
use crate::model::definition::{Definition, DeliverTo, WorkerSelection};
use crate::model::queue::Namespaces;
use crate::model::schedule::Schedule;
use crate::primitives::format::ReplayGate;

/// A queue, and the workers that schedules select in it.
pub type WorkerGroup = (Arc<str>, Arc<WorkerSelection>);

/// The live workers of each group that serve only some namespaces. No map is empty.
pub(crate) type LiveNamespaces = OrdMap<WorkerGroup, OrdMap<Arc<str>, Namespaces>>;

/// Returns the workers that a schedule selects. `None` if any worker of a queue, or none, can run it.
pub(crate) fn group_of(definition: &Definition) -> Option<WorkerGroup> {
    let target = definition.target.queue_target()?;
    Some((target.queue.clone(), target.workers.clone()?))
}

impl MachineState {
    /// Returns true if a worker is paused in the queue of a definition with `deliver: every_worker`.
    pub fn is_paused_for(&self, definition: &Definition, worker: &Arc<str>) -> bool {
        let Some(queue) = definition.target.queue() else { return false };
        let served = group_of(definition).and_then(|group| self.live_namespaces(&group, worker));
        self.roster.pause_for(queue, worker, served.unwrap_or(&Namespaces::default())).is_some()
    }

    /// Returns the groups of workers that get one firing each. The leader keeps their lists up to date.
    pub fn every_worker_groups(&self) -> impl Iterator<Item = &WorkerGroup> {
        let groups = self.worker_groups.keys();
        groups.filter(|(_, selection)| selection.deliver == DeliverTo::EveryWorker)
    }

    /// Returns the live workers of a group. `None` if the leader has not collected them yet.
    pub fn live_workers(&self, group: &WorkerGroup) -> Option<&Arc<[Arc<str>]>> {
        self.live_workers.get(group)
    }

    /// Returns the workers that get a firing of each scheduled time. `None` if there is no such list: any one
    /// worker can run the schedule, or the leader has not collected them yet.
    pub(crate) fn workers_of(&self, definition: &Definition) -> Option<&Arc<[Arc<str>]>> {
        self.live_workers(&group_of(definition)?)
    }

    /// Returns the namespaces that a live worker serves. `None` is all.
    pub fn live_namespaces(&self, group: &WorkerGroup, name: &str) -> Option<&Namespaces> {
        self.live_namespaces.get(group)?.get(name)
    }

    /// Sets the namespaces of live workers, and forgets those of others. Returns `false` if nothing changes.
    pub(crate) fn update_live_namespaces(
        &mut self,
        group: &WorkerGroup,
        changes: &[(Arc<str>, Namespaces)],
    ) -> bool {
        let before = self.live_namespaces.remove(group).unwrap_or_default();
        let live = self.live_workers.get(group).cloned().unwrap_or_default();
        let all: BTreeMap<_, _> = before.clone().into_iter().chain(changes.iter().cloned()).collect();
        let after: OrdMap<Arc<str>, Namespaces> = all
            .into_iter()
            .filter(|(name, served)| !served.is_all() && live.binary_search(name).is_ok())
            .collect();
        let has_changed = after != before;
        if !after.is_empty() {
            self.live_namespaces.insert(group.clone(), after);
        }
        has_changed
    }

    /// Returns the number of firings that a scheduled time of the schedule creates. `None` if it must wait for
    /// the list of its workers.
    pub fn firings_per_time(&self, schedule: &Schedule) -> Option<usize> {
        if !schedule.definition.target.is_for_every_worker() {
            return Some(1);
        }
        self.workers_of(&schedule.definition).map(|workers| workers.len().max(1))
    }

    /// Returns a queue that would exceed a limit if `definition` replaced `before`, and whether it is that of handlers.
    pub(crate) fn queue_with_too_many_selections<'a>(
        &self,
        before: Option<&Definition>,
        definition: &'a Definition,
    ) -> Option<(&'a Arc<str>, bool)> {
        let mut groups = self.worker_groups.clone();
        before.into_iter().for_each(|before| count(&mut groups, before, -1));
        count(&mut groups, definition, 1);
        definition.worker_selections().find_map(|(queue, _)| {
            let (selections, handlers) = self.count_selections(&groups, queue);
            let has_too_many_handlers = handlers > self.capacities.handlers;
            (has_too_many_handlers || selections > self.capacities.worker_selections)
                .then_some((queue, has_too_many_handlers))
        })
    }

    /// Returns how many selections of a queue count for [`super::MAX_WORKER_SELECTIONS`] and for
    /// [`super::MAX_HANDLERS`].
    pub(super) fn count_selections(
        &self,
        groups: &OrdMap<WorkerGroup, u32>,
        queue: &Arc<str>,
    ) -> (usize, usize) {
        let from_queue = || groups.range((queue.clone(), Arc::default())..).map(|(group, _)| group);
        let all = || from_queue().take_while(|(other, _)| other == queue).map(|(_, selection)| selection);
        if !self.has(ReplayGate::HandlerLimit) {
            return (all().count(), 0);
        }
        let mut kinds: Vec<_> = all().map(|selection| (&selection.labels, selection.deliver)).collect();
        kinds.dedup();
        (kinds.len(), all().filter(|selection| selection.handler.0.is_some()).count())
    }

    /// Updates the number of schedules that use each selection. Removes the live workers of an unused one.
    pub(super) fn count_worker_groups(&mut self, definition: &Definition, by: i32) {
        count(&mut self.worker_groups, definition, by);
        for (queue, workers) in definition.worker_selections() {
            let group = (queue.clone(), workers.clone());
            if !self.worker_groups.contains_key(&group) {
                self.live_workers.remove(&group);
                self.live_namespaces.remove(&group);
            }
        }
    }

    /// Adds and removes live workers of a group. Returns `false` if nothing changes.
    pub(crate) fn update_live_workers(
        &mut self,
        group: &WorkerGroup,
        added: &[Arc<str>],
        removed: &[Arc<str>],
    ) -> bool {
        if !self.worker_groups.contains_key(group) {
            return false;
        }
        let before = self.live_workers.get(group);
        let mut names: BTreeSet<Arc<str>> = before.iter().flat_map(|names| names.iter()).cloned().collect();
        names.extend(added.iter().cloned());
        removed.iter().for_each(|name| _ = names.remove(name));
        let names: Arc<[Arc<str>]> = names.into_iter().take(self.capacities.live_workers).collect();
        let has_changed = before != Some(&names);
        if has_changed {
            self.live_workers.insert(group.clone(), names);
        }
        has_changed
    }
}

/// Adds `by` to the number of schedules that use each selection of a definition. Removes unused selections.
fn count(groups: &mut OrdMap<WorkerGroup, u32>, definition: &Definition, by: i32) {
    for (queue, workers) in definition.worker_selections() {
        let group = (queue.clone(), workers.clone());
        match groups.get(&group).copied().unwrap_or(0).saturating_add_signed(by) {
            0 => drop(groups.remove(&group)),
            users => drop(groups.insert(group, users)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::definition::{Action, QueueTarget, Target};
    use crate::state::capacity::MAX_WORKER_SELECTIONS;

    fn target(label: usize) -> Target {
        let labels = [("n".into(), label.to_string().into())].into();
        let workers = WorkerSelection::of(labels, DeliverTo::OneWorker, None);
        Target::Queue(Arc::new(QueueTarget { workers, ..QueueTarget::new("q", 0) }))
    }

    #[test]
    fn an_edit_counts_the_selections_that_result() {
        let mut state = MachineState::default();
        let definitions: Vec<_> =
            (0..MAX_WORKER_SELECTIONS).map(|n| Definition::new(Vec::new(), target(n))).collect();
        definitions.iter().for_each(|definition| state.count_worker_groups(definition, 1));
        let mut other = Definition::new(Vec::new(), target(1_000));
        assert!(state.queue_with_too_many_selections(None, &other).is_some());
        assert_eq!(state.queue_with_too_many_selections(Some(&definitions[0]), &other), None);
        other.on_failure = Some(Box::new(Action::Notify(target(1_001))));
        assert!(state.queue_with_too_many_selections(Some(&definitions[0]), &other).is_some());
    }
}
