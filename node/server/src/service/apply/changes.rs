//! What a validated set writes. The state can change between the validation and the commit, so this is asked again for
//! each proposal.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use campanile_api::apply::ApplyParams;
use campanile_core::machine::Machine;
use campanile_core::machine::command::RequestMeta;
use campanile_core::model::definition::{Definition, ScheduleName};
use campanile_core::model::reply::Change;
use campanile_core::model::resource::ResourceId;
use campanile_core::model::schedule::Schedule;
use campanile_core::plan::BulkWrite;

use super::deployment::change_by;
use super::rename::Renames;

/// A schedule that a set writes.
pub(super) struct Put<'a> {
    pub(super) name: &'a ScheduleName,
    pub(super) definition: &'a Arc<Definition>,
    /// What it replaces, under this name or another.
    pub(super) stored: Option<&'a Arc<Schedule>>,
}

/// What the validation has found out about a set.
#[derive(Default)]
pub(super) struct Changes {
    pub(super) renames: Renames,
    /// The one-off schedules that are not created again after they have deleted themselves.
    pub(super) completed: BTreeSet<ScheduleName>,
    pub(super) prunes: Vec<Arc<Schedule>>,
    pub(super) pruned_resources: Vec<ResourceId>,
}

impl Changes {
    /// Returns what the set writes for its schedule at `index`, if anything.
    pub(super) fn put<'a>(
        &'a self,
        machine: &'a Machine,
        params: &'a ApplyParams,
        index: usize,
    ) -> Option<Put<'a>> {
        let (name, definition) = &params.schedules[index];
        let stored = machine.named(name);
        let renamed = self.renames.stored.get(name).filter(|_| stored.is_none());
        if let Some(stored) = renamed.and_then(|it| machine.schedule(it.uid)) {
            // A partial apply, and a pause that must wait, change only the name.
            let definition = match change_by(&self.renames.machine, params, name, definition) {
                Change::Unchanged => &self.renames.machine.named(name)?.definition,
                Change::Created | Change::Changed => definition,
            };
            return Some(Put { name, definition, stored: Some(stored) });
        }
        let is_completed = stored.is_none() && self.completed.contains(name);
        (!is_completed && change_by(machine, params, name, definition) != Change::Unchanged).then_some(Put {
            name,
            definition,
            stored,
        })
    }

    /// Returns the whole set as one write. Unchanged schedules are left out.
    pub(super) fn write(&self, machine: &Machine, params: &ApplyParams, request: RequestMeta) -> BulkWrite {
        let puts = (0..params.schedules.len()).filter_map(|index| self.put(machine, params, index));
        // The candidates were collected earlier, because that scans all schedules. A schedule that got the label since
        // then is not pruned, and neither is one that lost it.
        let carries = |name: &&ScheduleName| {
            machine.named(name).is_some_and(|named| {
                params.has_prune_label(&named.definition) && machine.work_of(named).is_none()
            })
        };
        let prunes = self.prunes.iter().map(|schedule| &schedule.name).filter(carries).cloned().collect();
        BulkWrite { pruned_resources: self.pruned_resources.clone(), ..bulk_write(puts, prunes, request) }
    }
}

pub(super) fn bulk_write<'a>(
    all: impl Iterator<Item = Put<'a>>,
    prunes: Vec<ScheduleName>,
    request: RequestMeta,
) -> BulkWrite {
    let (mut puts, mut renamed_from) = (Vec::new(), BTreeMap::new());
    for Put { name, definition, stored } in all {
        puts.push((name.clone(), definition.clone()));
        renamed_from.extend(stored.filter(|it| it.name != *name).map(|it| (name.clone(), it.name.clone())));
    }
    BulkWrite { puts, prunes, renamed_from, pruned_resources: Vec::new(), request }
}
