//! The calendars, queues, quotas and notification channels of a set.
//!
//! They are put into a copy of the state, against which the schedules are validated. Then each that changes is committed by the
//! code of its own request, before the schedules. So an interrupted apply leaves no schedule without what it uses. Those that
//! the set prunes are deleted by the log entry of the schedules.

use std::collections::BTreeSet;
use std::sync::Arc;

use campanile_api::apply::{ApplyParams, ApplyResponse};
use campanile_api::calendar::CalendarNotes;
use campanile_api::diff::Credentials;
use campanile_api::lint;
use campanile_api::object_reader::ValidationErrors;
use campanile_api::problem::{Code, Problem};
use campanile_api::resource::{Kind, Resource, ResourceChange, ResourceId, Settings, settings_of};
use campanile_api::schedule::Warning;
use campanile_core::machine::Machine;
use campanile_core::machine::command::{BulkApply, DeclareResources, Operation, Precondition, RequestMeta};
use campanile_core::model::definition::{Definition, NotifySettings};
use campanile_core::model::resource::SetLabel;
use campanile_core::primitives::format::{Gate, Needs, Since};
use campanile_core::primitives::time::Timestamp;
use campanile_core::recurrence::calendar::Calendar;

use super::credentials::not_compared;
use crate::history::NamespaceFilter;
use crate::service::Service;
use crate::service::named_resource::referencing_schedules;
use crate::service::schedules::propose;
use crate::service::write::{Caller, PlanWrite, WriteError};

/// The maximum number of stored resources that a dry run names because no set declares them.
const MAX_UNLISTED: usize = 100;
/// The maximum number of resources in one log entry. With the longest names, they take 82 of its 100 KiB.
const MAX_PER_ENTRY: usize = 400;
/// The maximum number of schedules that are named as the users of a resource.
const MAX_USERS: usize = 3;

/// What a set does to its resources.
#[derive(Debug, Default)]
pub(crate) struct ResourcePlan {
    /// The state before the set.
    pub(super) stored: Arc<Machine>,
    /// The state with all of them, and without those that it prunes, apart from calendars.
    pub(super) machine: Arc<Machine>,
    /// In the order of the set.
    changes: Vec<ResourceChange>,
    /// What the set begins to declare.
    pub(crate) added: Vec<ResourceId>,
    /// What it stops declaring and does not delete, because another set declares it too, or it is gone.
    released: Vec<ResourceId>,
    pub(crate) pruned: Vec<ResourceId>,
    warnings: Vec<Warning>,
}

impl ResourcePlan {
    /// Returns the resources of the set that change.
    pub(crate) fn changed<'a>(&'a self, params: &'a ApplyParams) -> impl Iterator<Item = &'a Resource> {
        let all = params.resources.iter().zip(&self.changes);
        all.filter(|(_, change)| change.change != "unchanged").map(|(resource, _)| resource)
    }

    pub(super) fn add_to(&self, mut response: ApplyResponse) -> ApplyResponse {
        response.warnings.extend(self.warnings.iter().cloned());
        let resources =
            self.changes.iter().cloned().chain(self.pruned.iter().map(ResourceChange::pruned)).collect();
        ApplyResponse { resources, ..response }
    }

    /// Compares the resources of a set with those that it has declared so far.
    fn plan_prune(
        &mut self,
        params: &ApplyParams,
        user: &NamespaceFilter,
        now: Timestamp,
    ) -> Result<(), Problem> {
        let stored = Arc::clone(&self.stored);
        let Some(set) = owning_label(&stored, params) else { return Ok(()) };
        let listed: BTreeSet<&ResourceId> = params.resources.iter().map(|resource| &resource.id).collect();
        self.added = listed.iter().copied().filter(|id| !stored.sets_of(id).contains(set)).cloned().collect();
        // Like the schedules, those of other namespaces are out of reach, so that two teams can use the same label.
        let absent =
            stored.declared_by(set).filter(|id| !listed.contains(id) && !is_foreign(&stored, id, user));
        let is_last_set = |id: &ResourceId| stored.has_resource(id) && stored.sets_of(id).len() == 1;
        (self.pruned, self.released) = absent.cloned().partition(is_last_set);
        if self.pruned.len() > MAX_PER_ENTRY {
            let detail = format!(
                "the set would prune {} calendars, queues, quotas and channels, and one apply can prune {MAX_PER_ENTRY}: remove \
                 them from the files in several steps",
                self.pruned.len()
            );
            return Err(Problem::new(Code::PayloadTooLarge, detail));
        }
        self.pruned.iter().try_for_each(|id| check_unused(&stored, params, id, user))?;
        let pruned_first: Vec<_> =
            self.pruned.iter().filter(|id| id.kind != Kind::Calendar).cloned().collect();
        if !pruned_first.is_empty() {
            let prune = BulkApply {
                puts: Vec::new(),
                prunes: Vec::new(),
                renames: Since::default(),
                pruned_resources: Since(pruned_first),
                request: RequestMeta { origin: None, by: "campanile".into(), key: None },
            };
            self.machine = Arc::new(self.machine.with_operation(now, Operation::BulkApply(prune))?);
        }
        Ok(())
    }
}

/// Returns the label under which a set declares resources. The set of an application has none, and must not prune those of files.
fn owning_label<'a>(machine: &Machine, params: &'a ApplyParams) -> Option<&'a SetLabel> {
    let is_of_files = params.deployment.is_none() && params.only.is_none();
    params.prune.as_ref().filter(|_| is_of_files && machine.has(Gate::DeclaredResources))
}

fn is_foreign(machine: &Machine, id: &ResourceId, user: &NamespaceFilter) -> bool {
    match (id.kind, id.name.as_deref()) {
        (_, None) => false,
        (Kind::Calendar | Kind::Queue, Some(name)) => user.foreign_owner(machine, name).is_some(),
        (Kind::Quota | Kind::Notify, Some(namespace)) => !user.has(namespace),
    }
}

/// Fails if a schedule needs a resource that the set would prune.
///
/// A queue works without settings, so the set's own schedules can go on using it. Otherwise no commit that adds a limit could
/// be reverted.
fn check_unused(
    machine: &Machine,
    params: &ApplyParams,
    id: &ResourceId,
    user: &NamespaceFilter,
) -> Result<(), Problem> {
    let name = id.name.as_deref().unwrap_or_default();
    let uses = |definition: &Definition| match id.kind {
        Kind::Calendar => definition.exclude.iter().any(|it| it.calendar() == Some(name)),
        Kind::Queue => definition.limiting_queues().any(|queue| **queue == *name),
        Kind::Quota | Kind::Notify => false,
    };
    let is_in_set =
        |other| params.formerly.contains_key(other) || params.schedules.iter().any(|(own, _)| own == other);
    let others = referencing_schedules(machine, uses).filter(|it| {
        // The set cannot delete a schedule that has work, and no schedule can do without its calendar.
        let stays = id.kind == Kind::Calendar && machine.work_of(it).is_some() || !user.includes(&it.name);
        (stays || !params.has_prune_label(&it.definition)) && !is_in_set(&it.name)
    });
    let own = params.schedules.iter().filter(|(_, it)| id.kind == Kind::Calendar && uses(it));
    let users = own.map(|(name, _)| name).chain(others.map(|it| &it.name)).take(MAX_USERS);
    let shown = |name| {
        if user.includes(name) { ToString::to_string(name) } else { "a schedule of another namespace".into() }
    };
    let users: BTreeSet<String> = users.map(shown).collect();
    if users.is_empty() {
        return Ok(());
    }
    let detail = format!(
        "{id} is not in the files, but is used by {}, so nothing was changed: keep its document, move it to another set, or change \
         what uses it",
        Vec::from_iter(users).join(" and ")
    );
    Err(Problem::new(Code::InUse, detail))
}

impl Service {
    /// Validates the resources of a set. Slow.
    pub(crate) fn plan_resources(
        &self,
        stored: &Arc<Machine>,
        params: &ApplyParams,
        user: &NamespaceFilter,
    ) -> Result<ResourcePlan, Problem> {
        let (now, errors) = (self.now(), ValidationErrors::default());
        let mut plan = ResourcePlan {
            stored: Arc::clone(stored),
            machine: Arc::clone(stored),
            ..ResourcePlan::default()
        };
        for (index, resource @ Resource { id, settings, .. }) in params.resources.iter().enumerate() {
            let pointer = format!("/resources/{index}");
            let after = match resource.put_into(&plan.machine, now) {
                Ok(after) => after,
                Err(problem) => {
                    errors.merge_nested(&pointer, problem);
                    continue;
                }
            };
            let mut change = ResourceChange::between(id, stored, &after, params.credentials);
            if id.kind == Kind::Notify
                && settings_of(stored, id, params.credentials) != settings_of(stored, id, Credentials::Shown)
            {
                plan.warnings.push(not_compared(&pointer));
            }
            let queue =
                id.name.as_deref().filter(|_| id.kind == Kind::Queue).and_then(|name| stored.queue(name));
            if queue.is_some_and(|queue| queue.paused.is_some()) {
                let message = "the queue stays paused: nothing in it starts until it is resumed";
                plan.warnings.push(lint::warning("stays_paused", &pointer, message.into()));
            }
            if change.change != "unchanged" {
                let mut warnings = resource.warnings.clone();
                match (settings, id.name.as_deref()) {
                    (Settings::Notify(new), _) => {
                        let old = stored.recipients().get(&id.name).map(|old| &*old.settings);
                        if let Err(problem) = self.check_channels(id.name.as_deref(), old, new, user) {
                            errors.merge_nested(&pointer, problem);
                        }
                    }
                    (Settings::Calendar(new), Some(name)) if params.dry_run => {
                        let effects = self.dry_run_effects(
                            stored,
                            name,
                            Calendar::clone(new),
                            CalendarNotes::default(),
                            user,
                        );
                        change.schedules = effects.changed_schedules;
                        warnings.extend(effects.warnings);
                    }
                    _ => {}
                }
                plan.warnings.extend(warnings.into_iter().map(|warning| warning.inside(&pointer)));
                plan.machine = Arc::new(after);
            }
            plan.changes.push(change);
        }
        errors.finish(Some(()))?;
        plan.plan_prune(params, user, now)?;
        Ok(plan)
    }

    /// Commits what a set declares, and then each of its resources that changes.
    pub(super) async fn put_resources(
        self: &Arc<Self>,
        caller: &Caller,
        params: &ApplyParams,
        plan: &ResourcePlan,
    ) -> Result<(), WriteError> {
        if let Some(set) = owning_label(&plan.stored, params) {
            let added = plan.added.chunks(MAX_PER_ENTRY).map(|ids| (ids.to_vec(), Vec::new()));
            let released = plan.released.chunks(MAX_PER_ENTRY).map(|ids| (Vec::new(), ids.to_vec()));
            for (added, removed) in added.chain(released).collect::<Vec<_>>() {
                let command = DeclareResources { set: set.clone(), added, removed, needs: Needs };
                let declare: PlanWrite =
                    Arc::new(move |_, _, _| propose(Operation::DeclareResources(command.clone())));
                self.write_part(caller, declare).await?;
            }
        }
        for resource in plan.changed(params).collect::<Vec<_>>() {
            // A repeated request must store it again if another set has changed it meanwhile, so the key names the state.
            let step = caller.for_step(&format!("{} {}", resource.id, plan.stored.applied()));
            self.put_resource(&step, resource).await?;
        }
        Ok(())
    }

    async fn put_resource(self: &Arc<Self>, step: &Caller, resource: &Resource) -> Result<(), WriteError> {
        let condition = Precondition::None;
        let name = &resource.id.name.clone().unwrap_or_default();
        match &resource.settings {
            Settings::Calendar(calendar) => {
                let content = (Calendar::clone(calendar), CalendarNotes::default());
                self.put_calendar(step, name, condition, content).await.map(drop)
            }
            Settings::Queue(update) => self.put_queue(step, name, condition, update.clone()).await.map(drop),
            Settings::Quota(limits) => self.set_limits(step, name, condition, *limits).await,
            Settings::Notify(settings) => {
                let (namespace, settings) =
                    (resource.id.name.as_deref(), Some(NotifySettings::clone(settings)));
                self.set_recipients(step, namespace, condition, settings, &step.namespaces).await.map(drop)
            }
        }
    }
}

/// Returns the stored resources that neither this set with a prune label nor another declares, apart from those of other namespaces.
pub(super) fn unlisted(machine: &Machine, params: &ApplyParams, user: &NamespaceFilter) -> Vec<String> {
    if params.prune.is_none() {
        return Vec::new();
    }
    let listed: BTreeSet<_> = params.resources.iter().map(|resource| &resource.id).collect();
    let namespaces: BTreeSet<_> = params.schedules.iter().map(|(name, _)| name.namespace()).collect();
    let is_shared = |name| user.owner(machine, name).is_none_or(|owner| namespaces.contains(owner));
    let ids: Vec<_> =
        machine.resources().filter(|id| !listed.contains(id) && machine.sets_of(id).is_empty()).collect();
    let own = ids.iter().filter(|id| match (id.kind, id.name.as_deref()) {
        (_, None) => user.is_all(),
        (Kind::Calendar, Some(name)) => is_shared(name),
        (Kind::Queue, Some(name)) => user.owns_queue(machine, name) && is_shared(name),
        (Kind::Quota | Kind::Notify, Some(namespace)) => namespaces.contains(namespace),
    });
    own.take(MAX_UNLISTED).map(ToString::to_string).collect()
}
