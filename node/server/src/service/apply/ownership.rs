//! Records which environment of an application has declared a schedule, so that it prunes only its own.
//!
//! All environments have the same prune label. A schedule belongs to the environment of its namespace, unless its label
//! [`OWNER`] names others. That label has the namespace of a deployment, which an SDK takes from the names of the jobs if none
//! is in its own. Two environments can then have the same. So newer SDKs also state their environment, which the label
//! [`ENVIRONMENT`] records. A schedule is pruned only if both agree.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use campanile_api::apply::ApplyParams;
use campanile_api::schedule::Warning;
use campanile_core::machine::Machine;
use campanile_core::model::definition::{Definition, MAX_LABELS, ScheduleName};
use campanile_core::model::schedule::Schedule;
use campanile_core::model::task::{ENVIRONMENT, OWNER};
use campanile_core::primitives::time::Timestamp;
use campanile_core::query::owner::Owner;

use campanile_api::lint::warning;

/// The application that applies a set.
pub(super) struct Environment {
    application: ScheduleName,
    /// Its own namespace, and those of the set in which no other environment of it is known.
    namespaces: BTreeSet<Box<str>>,
    /// The remaining namespaces of the set.
    of_others: BTreeSet<Box<str>>,
    stated: Option<Box<str>>,
}

impl Environment {
    pub(super) fn of(machine: &Machine, params: &ApplyParams) -> Option<Self> {
        let application = params.deployment.as_ref()?.application.clone();
        let has_another = |namespace: &&str| {
            ScheduleName::new(namespace, application.name())
                .is_ok_and(|other| machine.knows_application(&other))
        };
        let of_set: BTreeSet<&str> = params.schedules.iter().map(|(name, _)| name.namespace()).collect();
        let (of_others, own): (Vec<_>, Vec<_>) = of_set.into_iter().partition(has_another);
        let namespaces = own.into_iter().chain([application.namespace()]).map(Into::into).collect();
        let of_others = of_others.into_iter().map(Into::into).collect();
        Some(Self { application, namespaces, of_others, stated: params.environment.clone() })
    }

    /// Returns the recorded owners of a schedule that can be other environments. The namespace of a deployment changes with
    /// the names of its jobs, so an owner can also be this one before such a change.
    fn other_owners<'a>(&self, schedule: &'a Schedule) -> impl Iterator<Item = &'a str> {
        let is_stated =
            self.stated.is_some() && label(&schedule.definition, ENVIRONMENT) == self.stated.as_deref();
        let is_at_home = schedule.name.namespace() == self.application.namespace();
        owners(schedule).filter(move |owner| {
            !(self.namespaces.contains(*owner)
                || is_stated && (is_at_home || self.of_others.contains(*owner)))
        })
    }

    /// Returns true if no other environment can have declared a schedule that has the prune label.
    pub(super) fn owns(&self, schedule: &Schedule) -> bool {
        let recorded = label(&schedule.definition, ENVIRONMENT);
        self.other_owners(schedule).next().is_none()
            && match (self.stated.as_deref(), recorded) {
                (Some(stated), Some(recorded)) => recorded == stated,
                (Some(stated), None) => {
                    schedule.name.namespace() == stated || owners(schedule).all(|owner| owner == stated)
                }
                // For an older SDK, the namespace of its deployment stands in.
                (None, recorded) => recorded.is_none_or(|recorded| recorded == self.application.namespace()),
            }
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
        let is_of_others = |it: &Schedule| match (label(&it.definition, ENVIRONMENT), self.stated.as_deref())
        {
            (Some(recorded), Some(stated)) if !is_new => recorded.split(',').all(|other| other != stated),
            _ => owners(it).all(is_other_environment),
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
            if params.has_prune_label(&schedule.definition) && !is_of_others(schedule) {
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

/// Labels the schedules of a deployment with all environments that have declared them. Warns about those that another
/// environment declares too.
pub(super) fn record(machine: &Machine, params: &mut ApplyParams) -> Vec<Warning> {
    let mut warnings = Vec::new();
    let Some(environment) = Environment::of(machine, params) else { return warnings };
    let (home, stated) = (environment.application.namespace(), environment.stated.as_deref());
    for (name, definition) in &mut params.schedules {
        let stored = machine.named(name).map(|schedule| &**schedule);
        let others = stored.into_iter().flat_map(|it| environment.other_owners(it));
        let owners: BTreeSet<&str> = others.chain([home]).collect();
        let mut environments: BTreeSet<&str> = stated.into_iter().collect();
        let recorded = stored.and_then(|it| label(&it.definition, ENVIRONMENT));
        environments.extend(recorded.into_iter().flat_map(|all| all.split(',')));
        // For an older SDK, the namespace of its deployment stands in.
        match (stated, recorded) {
            (Some(_), None) => environments.extend(owners.iter().filter(|owner| **owner != home)),
            (None, Some(_)) => environments.extend([home]),
            _ => {}
        }
        if let Some(all) = [&environments, &owners].into_iter().find(|all| all.len() > 1) {
            let message = format!(
                "{name} is declared by the environments {}, which overwrite and run each other's job; give it a different name \
                 in each, or delete it once if the application has moved",
                join(all, " and ")
            );
            warnings.push(warning("shared_schedule", "", message));
        }
        let is_abroad = owners.iter().any(|it| *it != name.namespace());
        for (key, all, is_needed) in
            [(OWNER, &owners, is_abroad), (ENVIRONMENT, &environments, !environments.is_empty())]
        {
            if is_needed && definition.about.labels.len() < MAX_LABELS {
                let labels = &mut Arc::make_mut(&mut Arc::make_mut(definition).about).labels;
                labels.insert(key.into(), join(all, ",").into());
            }
        }
    }
    warnings
}

fn label<'a>(definition: &'a Definition, key: &str) -> Option<&'a str> {
    definition.about.labels.get(key).map(|value| &**value)
}

fn join(names: &BTreeSet<&str>, separator: &str) -> String {
    names.iter().copied().collect::<Vec<_>>().join(separator)
}

fn owners(schedule: &Schedule) -> impl Iterator<Item = &str> {
    schedule.definition.about.labels.get(OWNER).map_or(schedule.name.namespace(), |all| all).split(',')
}
