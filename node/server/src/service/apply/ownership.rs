//! Records which environment of an application has declared a schedule, so that it prunes only its own.
//!
//! All environments have the same prune label. A schedule belongs to the environment of its namespace, unless its label
//! [`OWNER`] names others.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use campanile_api::apply::ApplyParams;
use campanile_api::schedule::Warning;
use campanile_core::definition::{MAX_LABELS, ScheduleName};
use campanile_core::machine::Machine;
use campanile_core::query::owner::Owner;
use campanile_core::schedule::Schedule;
use campanile_core::task::OWNER;
use campanile_core::time::Timestamp;

use crate::service::lint::warning;

/// The application that applies a set, with its namespace and those of the set.
pub(super) struct Environment {
    application: ScheduleName,
    namespaces: BTreeSet<Box<str>>,
}

impl Environment {
    pub(super) fn of(params: &ApplyParams) -> Option<Self> {
        let application = params.deployment.as_ref()?.application.clone();
        let names = params.schedules.iter().map(|(name, _)| name).chain([&application]);
        let namespaces = names.map(|name| name.namespace().into()).collect();
        Some(Self { application, namespaces })
    }

    /// Returns true if no other environment has declared a schedule that has the prune label.
    pub(super) fn owns(&self, schedule: &Schedule) -> bool {
        schedule.name.namespace() == self.application.namespace()
            || owners(schedule).all(|owner| self.namespaces.contains(owner))
    }

    /// Warns about the schedules outside the set that may be this application's, but that it neither prunes nor runs.
    pub(super) fn unattributed<'a>(
        &self,
        machine: &Machine,
        params: &ApplyParams,
        others: impl Iterator<Item = &'a Arc<Schedule>>,
        now: Timestamp,
    ) -> Vec<Warning> {
        // At its first start, the application may have moved here from an environment that has stopped.
        let is_new = params.schedules.iter().all(|(name, _)| machine.named(name).is_none());
        let is_other_environment = |namespace: &str| {
            let Ok(other) = ScheduleName::new(namespace, self.application.name()) else { return false };
            let may_have_moved = is_new && machine.running_deployments(&other, now).next().is_none();
            !self.namespaces.contains(namespace) && machine.knows_application(&other) && !may_have_moved
        };
        let tasks: BTreeSet<_> =
            params.schedules.iter().map(|(_, it)| (it.target.queue(), it.handler())).collect();
        let is_unattributed_caller = |it: &Schedule| {
            !self.namespaces.contains(it.name.namespace())
                && tasks.contains(&(it.definition.target.queue(), it.definition.handler()))
                && Owner::of(machine, it) == Owner::Unknown
        };
        let not_pruned = "not deleted, because another environment of the application may have declared it; if none \
                          has, delete it with `campanile schedule delete`";
        let not_run = format!(
            "not run, because several environments have its task; if it belongs to this one, put it again, or give it \
             the label {OWNER}={}",
            self.application.namespace()
        );
        let mut found: BTreeMap<&str, Vec<&ScheduleName>> = BTreeMap::new();
        for schedule in others {
            if params.has_prune_label(&schedule.definition) && !owners(schedule).all(is_other_environment) {
                found.entry(not_pruned).or_default().push(&schedule.name);
            } else if is_unattributed_caller(schedule) {
                found.entry(&not_run).or_default().push(&schedule.name);
            }
        }
        let messages = found.into_iter().map(|(text, names)| match names.len() - 1 {
            0 => format!("{} is {text}", names[0]),
            more => format!("{} (like {more} more) is {text}", names[0]),
        });
        messages.map(|message| warning("unknown_owner", "", message)).collect()
    }
}

/// Labels the schedules that a deployment declares outside the namespace of its application. Warns about those that
/// another environment declares too.
pub(super) fn record(machine: &Machine, params: &mut ApplyParams) -> Vec<Warning> {
    let mut warnings = Vec::new();
    let Some(environment) = Environment::of(params) else { return warnings };
    let home = environment.application.namespace();
    for (name, definition) in params.schedules.iter_mut().filter(|(name, _)| name.namespace() != home) {
        let recorded = machine.named(name).into_iter().flat_map(|schedule| owners(schedule));
        let others = recorded.filter(|owner| !environment.namespaces.contains(*owner));
        let all: Vec<&str> = others.chain([home]).collect::<BTreeSet<_>>().into_iter().collect();
        if all.len() > 1 {
            let message = format!(
                "{name} is declared by the environments {}, which overwrite and run each other's job; give it a different name \
                 in each, or delete it once if the application has moved",
                all.join(" and ")
            );
            warnings.push(warning("shared_schedule", "", message));
        }
        if definition.about.labels.len() < MAX_LABELS {
            let labels = &mut Arc::make_mut(&mut Arc::make_mut(definition).about).labels;
            labels.insert(OWNER.into(), all.join(",").into());
        }
    }
    warnings
}

fn owners(schedule: &Schedule) -> impl Iterator<Item = &str> {
    schedule.definition.about.labels.get(OWNER).map_or(schedule.name.namespace(), |all| all).split(',')
}
