//! Decides which schedules a set deletes. A task that is in use is retired instead: it stays until a later set finds it
//! unused.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use campanile_api::apply::ApplyParams;
use campanile_api::schedule::Warning;
use campanile_core::machine::Machine;
use campanile_core::model::definition::{Definition, ScheduleName};
use campanile_core::model::schedule::Schedule;
use campanile_core::model::task::{APPLICATION, Work};
use campanile_core::primitives::time::Timestamp;

use super::deployment;
use super::ownership::Environment;
use crate::history::NamespaceFilter;
use campanile_api::lint::warning;

/// The maximum number of warnings about handlers without a function.
const MAX_WARNINGS: usize = 100;
const REMEDY: &str = "keep the function, or add its name to `formerly` of the task that replaces it";

/// What happens to the schedules that have the prune label and are not in the set.
#[derive(Debug, Default)]
pub(super) struct Pruned {
    pub(super) deleted: Vec<Arc<Schedule>>,
    pub(super) retired: Vec<String>,
    pub(super) warnings: Vec<Warning>,
}

/// The schedules that a set prunes if it lacks them.
pub(super) struct PruneScope<'a> {
    params: &'a ApplyParams,
    namespaces: &'a NamespaceFilter,
    environment: Option<Environment>,
}

impl<'a> PruneScope<'a> {
    pub(super) fn new(machine: &Machine, params: &'a ApplyParams, namespaces: &'a NamespaceFilter) -> Self {
        Self { params, namespaces, environment: Environment::of(machine, params) }
    }

    pub(super) fn includes(&self, schedule: &Schedule) -> bool {
        self.params.only.is_none()
            && self.params.has_prune_label(&schedule.definition)
            && self.namespaces.includes(&schedule.name)
            && self.environment.as_ref().is_none_or(|it| it.owns(schedule))
    }
}

/// Plans the prune of a set within these namespaces. Slow: scans all schedules.
pub(super) fn plan(
    machine: &Machine,
    params: &ApplyParams,
    namespaces: &NamespaceFilter,
    now: Timestamp,
) -> Pruned {
    let mut pruned = Pruned::default();
    if params.prune.is_none() || params.only.is_some() {
        return pruned;
    }
    let wanted: BTreeSet<&ScheduleName> = params.schedules.iter().map(|(name, _)| name).collect();
    let set_namespaces: BTreeSet<&str> = wanted.iter().map(|name| name.namespace()).collect();
    let scope = PruneScope::new(machine, params, namespaces);
    let (absent, staying): (Vec<_>, Vec<_>) = machine
        .by_name(Bound::Unbounded)
        .filter(|schedule| !wanted.contains(&schedule.name))
        .partition(|schedule| scope.includes(schedule));
    let declared = || params.schedules.iter().map(|(name, definition)| (name, &**definition));
    let uses = Uses::collect(declared().chain(staying.iter().map(|it| (&it.name, &*it.definition))));
    let must_wait = deployment::must_wait(machine, params, now);
    for schedule in absent {
        let (name, work) = (&schedule.name, machine.work_of(schedule));
        let is_used = || {
            uses.includes(schedule) || another_deployment_runs(machine, params, name, &set_namespaces, now)
        };
        if schedule.is_task() && (work.is_some() || is_used()) {
            pruned.retired.push(name.to_string());
        } else if work.is_none() && must_wait {
            pruned.retired.push(name.to_string());
            pruned.warnings.push(deployment::postponed(name, "/prune_label", "deleted"));
        } else if work.is_none() {
            pruned.deleted.push(schedule.clone());
            if uses.names.contains(name) {
                let message = format!(
                    "{name} is pruned, but another schedule triggers it or runs after it; have its on_success, \
                     on_failure or after updated. A rename with `formerly` would have done that"
                );
                pruned.warnings.push(warning("no_such_schedule", "/prune_label", message));
            }
        }
        let (code, message) = match work {
            None => continue,
            Some(Work::Timers) if !schedule.is_task() => {
                ("has_timers", format!("{name} is not pruned while timers wait; delete it to cancel them"))
            }
            Some(_) if params.formerly.contains_key(name) => continue,
            Some(Work::Timers) => ("has_timers", format!("{name} is not pruned while timers wait; {REMEDY}")),
            Some(Work::Firings) => {
                ("no_function", format!("{name} is not pruned while it has unfinished firings; {REMEDY}"))
            }
            Some(Work::DeadLetters) => (
                "no_function",
                format!("{name} is not pruned while it has dead letters; discard them, or {REMEDY}"),
            ),
        };
        pruned.warnings.push(warning(code, "/prune_label", message));
    }
    if let Some(environment) = scope.environment {
        let visible = staying.iter().copied().filter(|schedule| namespaces.includes(&schedule.name));
        pruned.warnings.extend(environment.unattributed(machine, params, visible, now));
        pruned.warnings.extend(uses.without_function(machine, params, &set_namespaces));
    }
    pruned
}

/// Returns true if a task may belong to another deployment that runs. The cluster does not know what each one declares.
/// The first SDKs apply without a deployment, so the application is looked for in all namespaces of the set.
fn another_deployment_runs(
    machine: &Machine,
    params: &ApplyParams,
    task: &ScheduleName,
    set_namespaces: &BTreeSet<&str>,
    now: Timestamp,
) -> bool {
    let named = params.prune.iter().filter(|(key, _)| **key == *APPLICATION).flat_map(|(_, name)| {
        set_namespaces
            .iter()
            .copied()
            .chain([task.namespace()])
            .filter_map(move |home| ScheduleName::new(home, name).ok())
    });
    let own = params.deployment.as_ref();
    named.chain(own.map(|own| own.application.clone())).any(|application| {
        machine.running_deployments(&application, now).any(|id| own.is_none_or(|own| *own.id != *id))
    })
}

/// The handlers and schedules that are still referenced after a set is applied.
#[derive(Default)]
struct Uses<'a> {
    /// The schedules that name each queue and handler.
    handlers: BTreeMap<(&'a str, &'a str), Vec<&'a ScheduleName>>,
    /// The schedules that are triggered, or that others run after.
    names: BTreeSet<&'a ScheduleName>,
}

impl<'a> Uses<'a> {
    fn collect(schedules: impl Iterator<Item = (&'a ScheduleName, &'a Definition)>) -> Self {
        let mut uses = Self::default();
        for (name, definition) in schedules {
            for (queue, workers) in definition.worker_selections() {
                let handler = workers.handler.0.iter();
                handler.for_each(|handler| uses.handlers.entry((queue, handler)).or_default().push(name));
            }
            uses.names.extend(definition.references());
        }
        uses
    }

    fn includes(&self, task: &Schedule) -> bool {
        let queue = task.definition.target.queue();
        self.names.contains(&task.name)
            || queue.is_some_and(|queue| self.handlers.contains_key(&(queue, task.name.name())))
    }

    /// Warns of the schedules in the namespaces and queues of a deployment whose handler no application has.
    fn without_function(
        &self,
        machine: &Machine,
        params: &ApplyParams,
        set_namespaces: &BTreeSet<&str>,
    ) -> Vec<Warning> {
        let definitions = || params.schedules.iter().map(|(_, definition)| definition);
        let queues: BTreeSet<&str> = definitions().filter_map(|it| Some(&**it.target.queue()?)).collect();
        let former = params.formerly.keys().map(ScheduleName::name);
        let own: BTreeSet<&str> = definitions().filter_map(|it| it.handler()).chain(former).collect();
        let is_declared = |name: &&ScheduleName| {
            machine.named(name).is_some_and(|it| it.definition.about.labels.contains_key(APPLICATION))
        };
        let lacking = self.handlers.iter().filter(|((queue, handler), callers)| {
            let mut names =
                machine.names_of_handler(queue, handler).map(ScheduleName::name).chain([*handler]);
            queues.contains(queue)
                && !names.any(|name| own.contains(name))
                && !callers.iter().any(is_declared)
        });
        let warnings = lacking.filter_map(|((_, handler), callers)| {
            let mut own = callers.iter().filter(|name| set_namespaces.contains(name.namespace()));
            let callers = match (own.next()?, own.count()) {
                (first, 0) => format!("{first} calls"),
                (first, more) => format!("{first} and {more} more call"),
            };
            let message = format!("{callers} the task {handler}, which this deployment lacks; {REMEDY}");
            Some(warning("no_function", "/prune_label", message))
        });
        warnings.take(MAX_WARNINGS).collect()
    }
}
