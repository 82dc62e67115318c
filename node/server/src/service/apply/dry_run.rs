//! Dry runs of a set: which schedules would change, and which scheduled times.

use std::sync::Arc;

use campanile_api::apply::{ApplyParams, ApplyResponse, ScheduleDiff};
use campanile_api::diff::FieldChange;
use campanile_api::preview::UpcomingRun;
use campanile_core::machine::Machine;
use campanile_core::model::definition::{Definition, ScheduleName};
use campanile_core::model::reply::Change;
use campanile_core::model::schedule::Schedule;
use campanile_core::recurrence::occurrences::SearchBudget;
use serde_json::Value;

use super::ValidSet;
use super::changes::Changes;
use super::resources::{ResourcePlan, unlisted};
use crate::history::NamespaceFilter;
use crate::service::Service;
use crate::service::diff::{self, DiffLimits, DiffSide};
use crate::service::dry_run::{change_name, changed_fields};
use crate::service::write::WriteError;
use campanile_api::times::MAX_SEARCH_UNITS;

/// Maximum number of occurrences that a dry run compares, shared by all schedules of the set.
const MAX_COMPARED: usize = 10_000;
/// Number of next scheduled times per schedule in a dry run.
const NEXT_SHOWN: usize = 3;

/// Returns what a set does to its schedule at `index`. A rename is a change.
fn change(changes: &Changes, before: &Machine, params: &ApplyParams, index: usize) -> Change {
    match changes.put(before, params, index) {
        None => Change::Unchanged,
        Some(put) if put.stored.is_none() => Change::Created,
        Some(_) => Change::Changed,
    }
}

/// Returns the old and the new name of the schedule that the set renames to `name`.
fn name_change(changes: &Changes, name: &ScheduleName) -> Option<FieldChange> {
    let [from, to] =
        [&changes.renames.stored.get(name)?.name, name].map(|name| Value::from(name.name()).into());
    Some(FieldChange { pointer: "/name".into(), from, to })
}

impl Service {
    /// Returns what [`Service::apply`] would do.
    ///
    /// Fails with `invalid_schedule`, which lists the errors of every schedule.
    pub(crate) async fn dry_run_apply(
        self: &Arc<Self>,
        params: ApplyParams,
        resources: ResourcePlan,
        namespaces: NamespaceFilter,
    ) -> Result<ApplyResponse, WriteError> {
        let active = params.schedules.iter().filter(|(_, it)| !it.paused).map(|(name, it)| (name, &**it));
        let of_workers = self.worker_warnings(active.collect()).await;
        let admission = self.check_set_admission(&params, &resources).await;
        let response = self.run_blocking(move |service| {
            let machine = Arc::clone(&resources.machine);
            let valid = service.validate_set(&resources, &params, &namespaces, true);
            Ok(valid.map(|valid| {
                let mut preview = resources.add_to(service.preview_set(&machine, &params, valid));
                if !preview.created.is_empty() || !preview.changed.is_empty() {
                    preview.warnings.extend(of_workers);
                }
                preview.unlisted = unlisted(&machine, &params, &namespaces);
                preview
            }))
        });
        // As in an apply, the errors of the definitions come first.
        let preview = response.await??;
        admission?;
        Ok(preview)
    }

    fn preview_set(&self, before: &Machine, params: &ApplyParams, valid: ValidSet) -> ApplyResponse {
        let ValidSet { warnings, changes, retired, .. } = valid;
        let mut applied =
            ApplyResponse { retired, warnings, renamed: changes.renames.names(), ..ApplyResponse::default() };
        for (index, (name, _)) in params.schedules.iter().enumerate() {
            let list = match change(&changes, before, params, index) {
                Change::Created => &mut applied.created,
                Change::Changed => &mut applied.changed,
                Change::Unchanged => &mut applied.unchanged,
            };
            list.push(name.to_string());
        }
        applied.pruned = changes.prunes.iter().map(|schedule| schedule.name.to_string()).collect();
        applied.diffs = Some(self.diffs(before, params, &changes));
        applied
    }

    fn diffs(&self, before: &Machine, params: &ApplyParams, changes: &Changes) -> Vec<ScheduleDiff> {
        let (machine, prunes) = (&*changes.renames.machine, &changes.prunes);
        let now = self.now().max(machine.clock());
        let count = (params.schedules.len() + prunes.len()).max(1);
        let limit = (MAX_COMPARED / count).clamp(NEXT_SHOWN, diff::MAX_OCCURRENCES);
        let budget = SearchBudget::up_to(MAX_SEARCH_UNITS);
        let bounds = DiffLimits { now, limit, budget: &budget };
        let puts = params.schedules.iter().enumerate().filter_map(|(index, (name, definition))| {
            let current = machine.named(name).map(|schedule| &**schedule);
            let change = change(changes, before, params, index);
            (change != Change::Unchanged).then(|| {
                let mut diff =
                    self.diff(machine, name, current, Some(definition), change_name(change), bounds);
                diff.fields = changed_fields(current, definition, params.credentials);
                diff.fields.extend(name_change(changes, name));
                diff
            })
        });
        let removed = prunes
            .iter()
            .map(|schedule| self.diff(machine, &schedule.name, Some(schedule), None, "pruned", bounds));
        puts.chain(removed).collect()
    }

    fn diff(
        &self,
        machine: &Machine,
        name: &ScheduleName,
        current: Option<&Schedule>,
        definition: Option<&Arc<Definition>>,
        change: &str,
        bounds: DiffLimits<'_>,
    ) -> ScheduleDiff {
        let series = |definition: &Definition| self.series(machine, definition).ok();
        let fired = current.map_or(0, |current| current.fired);
        let old = current.and_then(|current| Some((series(&current.definition)?, &current.definition)));
        let new = definition.and_then(|definition| Some((series(definition)?, definition)));
        let sides = [&old, &new]
            .map(|side| side.as_ref().map(|(series, definition)| DiffSide { series, definition, fired }));
        let [from, to] = diff::without_paused(current, definition.map(|definition| &**definition), sides);
        let may_search = !bounds.budget.is_exhausted();
        let next = new.as_ref().filter(|(_, definition)| may_search && !definition.paused).map_or_else(
            Vec::new,
            |(series, definition)| {
                UpcomingRun::list(series, &definition.specs, bounds.now, NEXT_SHOWN, bounds.budget).0
            },
        );
        let shown = definition.or(current.map(|current| &current.definition));
        let text = shown.map_or_else(String::new, |shown| self.planners.english(shown));
        ScheduleDiff {
            schedule: name.to_string(),
            change: change.to_owned(),
            fields: Vec::new(),
            times: may_search.then(|| diff::diff_occurrences(from.as_ref(), to.as_ref(), bounds)),
            text,
            next,
        }
    }
}
