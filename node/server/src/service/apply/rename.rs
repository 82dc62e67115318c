//! Finds the schedules of a set that are stored under another name, so that they keep their history and their work.
//!
//! Afterwards timers and follow-ups work with both names, because replicas of an application with the old code can still
//! be running.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use campanile_api::apply::ApplyParams;
use campanile_api::problem::{Code, Problem};
use campanile_api::schedule::Warning;
use campanile_core::machine::Machine;
use campanile_core::model::definition::{Definition, ScheduleName};
use campanile_core::model::schedule::Schedule;
use campanile_core::model::task::{APPLICATION, is_task};
use campanile_core::query::running_backfill;

use super::prune::PruneScope;
use crate::history::NamespaceFilter;
use crate::service::former_names::check_former_name;
use campanile_api::lint::warning;

/// The renames that a set needs.
#[derive(Default)]
pub(super) struct Renames {
    /// The stored schedules, by their new names.
    pub(super) stored: BTreeMap<ScheduleName, Arc<Schedule>>,
    /// The state with the new names.
    pub(super) machine: Arc<Machine>,
}

impl Renames {
    /// A schedule is renamed if `formerly` lists its name. It is renamed back if the set has or lists one of its former
    /// names, and would otherwise prune it.
    pub(super) fn find(before: &Arc<Machine>, params: &ApplyParams, namespaces: &NamespaceFilter) -> Self {
        let wanted: BTreeMap<_, _> = params.schedules.iter().map(|(name, it)| (name, &**it)).collect();
        let scope = PruneScope::new(before, params, namespaces);
        let listed = params.formerly.iter().filter_map(|(old, to)| Some((before.named(old)?, to)));
        let earlier = wanted.keys().map(|to| (*to, *to)).chain(&params.formerly).filter_map(|(old, to)| {
            let stored = before.named_now_or_before(old)?;
            // A task needs no prune for this.
            let is_the_task = stored.is_task() && wanted.get(to).is_some_and(|it| is_task(to, it));
            (stored.name != *old && (is_the_task || scope.includes(stored))).then_some((stored, to))
        });
        let (mut stored, mut taken) = (BTreeMap::new(), BTreeSet::new());
        for (schedule, to) in listed.chain(earlier) {
            let is_free = before.named(to).is_none()
                && (params.only.is_none() || before.named_now_or_before(to).is_none())
                && !stored.contains_key(to);
            let has_same_owner = wanted.get(to).is_some_and(|it| owner(it) == owner(&schedule.definition));
            if is_free && has_same_owner && !wanted.contains_key(&schedule.name) && taken.insert(schedule.uid)
            {
                stored.insert(to.clone(), schedule.clone());
            }
        }
        let machine = match stored.is_empty() {
            true => before.clone(),
            false => Arc::new(before.with_names(stored.iter().map(|(to, schedule)| (&**schedule, to)))),
        };
        Self { stored, machine }
    }

    /// Returns the present names, by the new ones.
    pub(super) fn names(&self) -> BTreeMap<String, String> {
        self.stored.iter().map(|(to, schedule)| (to.to_string(), schedule.name.to_string())).collect()
    }

    /// Refuses renames that may take another job, and those that the cluster cannot make now.
    pub(super) fn check(&self, before: &Machine, params: &ApplyParams) -> Result<(), Problem> {
        let refuse = |from: &ScheduleName, to, why: &str| {
            Err(Problem::new(Code::InvalidSchedule, format!("{from} cannot become {to}: {why}")))
        };
        // The label of an application proves that a schedule is its own, and a refusal would keep it from starting.
        for (other, to) in params.formerly.iter().filter(|_| params.deployment.is_none()) {
            let renamed = self.stored.get(to).filter(|it| it.name != *other && before.named(other).is_some());
            if let Some(Schedule { name, .. }) = renamed.map(|it| &**it) {
                let why = format!("{other} exists too; remove the name of the other job from `formerly`");
                return refuse(name, to, &why);
            }
        }
        for (to, schedule) in &self.stored {
            if let Some((key, own)) = &params.prune
                && let Some(set) = schedule.definition.about.labels.get(key).filter(|set| *set != own)
            {
                let why = format!("it belongs to the set {key}={set}; remove its name from `formerly`");
                return refuse(&schedule.name, to, &why);
            }
            if running_backfill(before, schedule.uid).is_some() {
                return refuse(&schedule.name, to, "a backfill of it runs; wait for its end, or cancel it");
            }
        }
        Ok(())
    }

    /// Warns where a job would run under two names.
    pub(super) fn warnings(&self, params: &ApplyParams, completed: &BTreeSet<ScheduleName>) -> Vec<Warning> {
        let (machine, mut warnings) = (&self.machine, Vec::new());
        let mut first_listed = BTreeMap::new();
        for (old, to) in params.formerly.iter().rev() {
            first_listed.insert(to, old);
        }
        for (old, to) in params.formerly.iter().filter(|(old, _)| machine.named(old).is_some()) {
            let why = match machine.named(to) {
                Some(_) => format!(
                    "{to} exists already; if {old} is another job, remove it from `formerly`, and otherwise delete one of the two"
                ),
                None => format!(
                    "its label `application` differs from that of {to}; give both the same, or delete {old}"
                ),
            };
            warnings.push(warning(
                "not_renamed",
                "",
                format!("{old} is not renamed, and keeps its work, because {why}"),
            ));
            first_listed.remove(to);
        }
        let is_created =
            |name| params.only.is_none() && machine.named(name).is_none() && !completed.contains(name);
        for (to, definition) in params.schedules.iter().filter(|(name, _)| is_created(name)) {
            // On a new cluster, no former name exists either.
            let misspelt = first_listed.get(to).filter(|_| !is_task(to, definition)).map(|old| {
                let message =
                    format!("there is no schedule {old}, so {to} is a new one; check the name in `formerly`");
                warning("not_renamed", "", message)
            });
            warnings.extend(check_former_name(machine, to).or(misspelt));
        }
        warnings
    }
}

fn owner(definition: &Definition) -> Option<&str> {
    definition.about.labels.get(APPLICATION).map(|name| &**name)
}
