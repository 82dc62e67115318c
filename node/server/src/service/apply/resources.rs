//! The calendars, queues, quotas and notification channels of a set.
//!
//! They are put into a copy of the state, against which the schedules are validated. Then each that changes is committed by the
//! code of its own request, before the schedules. So an interrupted apply leaves no schedule without what it uses.

use std::collections::BTreeSet;
use std::sync::Arc;

use campanile_api::apply::{ApplyParams, ApplyResponse};
use campanile_api::calendar::CalendarNotes;
use campanile_api::diff::Credentials;
use campanile_api::object_reader::ValidationErrors;
use campanile_api::problem::Problem;
use campanile_api::resource::{Kind, Resource, ResourceChange, ResourceId, Settings};
use campanile_api::schedule::Warning;
use campanile_core::machine::Machine;
use campanile_core::machine::command::Precondition;
use campanile_core::model::definition::NotifySettings;
use campanile_core::recurrence::calendar::Calendar;

use super::credentials::not_compared;
use crate::history::NamespaceFilter;
use crate::service::Service;
use crate::service::write::{Caller, WriteError};

/// The maximum number of stored resources that a dry run names because the set lacks them.
const MAX_UNLISTED: usize = 100;

/// What a set does to its resources.
#[derive(Debug)]
pub(crate) struct ResourcePlan {
    /// The state with all of them.
    pub(super) machine: Arc<Machine>,
    /// In the order of the set.
    changes: Vec<ResourceChange>,
    warnings: Vec<Warning>,
}

impl ResourcePlan {
    /// Returns the resources that change, each with its position in the set.
    pub(crate) fn changed<'a>(
        &'a self,
        params: &'a ApplyParams,
    ) -> impl Iterator<Item = (usize, &'a Resource)> {
        params.resources.iter().enumerate().filter(|(index, _)| self.changes[*index].change != "unchanged")
    }

    pub(super) fn add_to(self, mut response: ApplyResponse) -> ApplyResponse {
        response.warnings.extend(self.warnings);
        ApplyResponse { resources: self.changes, ..response }
    }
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
        let mut plan =
            ResourcePlan { machine: Arc::clone(stored), changes: Vec::new(), warnings: Vec::new() };
        for (index, resource @ Resource { id, settings, .. }) in params.resources.iter().enumerate() {
            let pointer = format!("/resources/{index}");
            let after = match resource.put_into(&plan.machine, now) {
                Ok(after) => after,
                Err(problem) => {
                    errors.merge_nested(&pointer, problem);
                    continue;
                }
            };
            let mut change = id.change(stored, &after, params.credentials);
            if id.kind == Kind::Notify
                && id.settings(stored, params.credentials) != id.settings(stored, Credentials::Shown)
            {
                plan.warnings.push(not_compared(&pointer));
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
        errors.finish(Some(plan))
    }

    pub(super) async fn put_resource(
        self: &Arc<Self>,
        caller: &Caller,
        resource: &Resource,
    ) -> Result<(), WriteError> {
        let (step, condition) = (&caller.for_step(&resource.id.to_string()), Precondition::None);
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
                self.set_recipients(step, namespace, condition, settings, &caller.namespaces).await.map(drop)
            }
        }
    }
}

/// Returns the stored resources that a set with a prune label lacks, apart from those of other namespaces.
pub(super) fn unlisted(machine: &Machine, params: &ApplyParams, user: &NamespaceFilter) -> Vec<String> {
    if params.prune.is_none() {
        return Vec::new();
    }
    let listed: BTreeSet<_> = params.resources.iter().map(|resource| &resource.id).collect();
    let namespaces: BTreeSet<_> = params.schedules.iter().map(|(name, _)| name.namespace()).collect();
    let is_shared = |name| user.owner(machine, name).is_none_or(|owner| namespaces.contains(owner));
    let ids: Vec<_> = ResourceId::all(machine).filter(|id| !listed.contains(id)).collect();
    let own = ids.iter().filter(|id| match (id.kind, id.name.as_deref()) {
        (_, None) => user.is_all(),
        (Kind::Calendar, Some(name)) => is_shared(name),
        (Kind::Queue, Some(name)) => user.owns_queue(machine, name) && is_shared(name),
        (Kind::Quota | Kind::Notify, Some(namespace)) => namespaces.contains(namespace),
    });
    own.take(MAX_UNLISTED).map(ToString::to_string).collect()
}
