//! Dry runs of a put: the same validation, without a write.

use std::sync::Arc;

use campanile_api::diff::{Credentials, FieldChange, ScheduleDryRun, fields};
use campanile_api::preview::DEFAULT_COUNT;
use campanile_api::preview::UpcomingRun;
use campanile_api::problem::Problem;
use campanile_api::schedule::Warning;
use campanile_core::machine::Machine;
use campanile_core::machine::command::{Precondition, RequestMeta};
use campanile_core::model::definition::{Definition, ScheduleName};
use campanile_core::model::reply::Change;
use campanile_core::model::schedule::Schedule;
use campanile_core::plan::WriteTarget;
use campanile_core::recurrence::occurrences::{Occurrences, SearchBudget};

use super::diff::{self, DiffLimits, DiffSide};
use super::namespace_check::NamespaceCheck;
use super::schedules::if_match_missing;
use super::validate::check_backup_directory;
use super::write::{WriteError, rejection_error};
use super::{Consistency, Service};
use crate::history::NamespaceFilter;
use campanile_api::lint;
use campanile_api::times::MAX_SEARCH_UNITS;
use campanile_api::times::cannot_evaluate;

impl Service {
    /// Returns what [`Service::put`] would do.
    ///
    /// Fails like [`Service::put`], except for conflicts with later writes.
    pub async fn dry_run_put(
        self: &Arc<Self>,
        name: ScheduleName,
        condition: Precondition,
        mut definition: Definition,
        namespaces: NamespaceFilter,
    ) -> Result<ScheduleDryRun, WriteError> {
        let machine = self.replica.read(Consistency::Linearizable).await?;
        let current = machine.named(&name).cloned();
        self.record_author(&machine, &namespaces, &name, &mut definition).await?;
        condition
            .check(current.as_ref().map(|current| current.updated_index))
            .map_err(|rejection| if_match_missing(&name, rejection_error(rejection)))?;
        let preview = self.run_blocking(move |service| {
            let now = service.now().max(machine.clock());
            NamespaceCheck::new(&machine, &namespaces).check(&name, current.as_deref(), &definition)?;
            service.validate_definition(&machine, now, current.as_deref(), &definition)?;
            service.apply_to_copy(&machine, &name, &definition)?;
            service.preview_changes(&machine, current.as_deref(), &definition)
        });
        Ok(preview.await?)
    }

    /// Applies the put to a copy of the state machine, to get the checks that only the log makes.
    fn apply_to_copy(
        &self,
        machine: &Machine,
        name: &ScheduleName,
        definition: &Definition,
    ) -> Result<(), Problem> {
        let at = self.now().max(machine.clock());
        let request = RequestMeta { origin: None, by: "campanile".into(), key: None };
        let wanted = WriteTarget { name: name.clone(), condition: Precondition::None, request };
        let body = self
            .planners
            .with(|planner| planner.put(machine, at, wanted, Arc::new(definition.clone())))
            .map_err(|bad| cannot_evaluate(&bad, &definition.specs, &definition.exclude))?;
        machine.with_operation(at, body)?;
        Ok(())
    }

    /// Returns what `definition` would change. Slow.
    fn preview_changes(
        &self,
        machine: &Machine,
        current: Option<&Schedule>,
        definition: &Definition,
    ) -> Result<ScheduleDryRun, Problem> {
        let now = self.now().max(machine.clock());
        let series = self.series(machine, definition)?;
        let before = current.and_then(|current| self.series(machine, &current.definition).ok());
        let budget = SearchBudget::up_to(MAX_SEARCH_UNITS);
        let bounds = DiffLimits { now, limit: diff::MAX_OCCURRENCES, budget: &budget };
        let fired = current.map_or(0, |current| current.fired);
        let new = DiffSide { series: &series, definition, fired };
        let old = current.zip(before.as_ref()).map(|(current, series)| DiffSide {
            series,
            definition: &current.definition,
            fired,
        });
        let [old, new] = diff::without_paused(current, Some(definition), [old, Some(new)]);
        let (next, cut) = UpcomingRun::list(&series, &definition.specs, now, DEFAULT_COUNT, &budget);
        let mut warnings = self.warnings(machine, current, definition, &series, &lint::DefinitionSet::new());
        warnings.extend(lint::check_stays_paused(current, definition));
        warnings.extend(lint::check_references(machine, definition, |_| false));
        warnings.extend(lint::check_calendars(machine, definition, now));
        warnings.extend(cut.then(|| lint::cut_short(next.len())));
        Ok(ScheduleDryRun {
            change: change_name(change(current, definition)).into(),
            fields: changed_fields(current, definition, Credentials::Shown),
            times: diff::diff_occurrences(old.as_ref(), new.as_ref(), bounds),
            text: self.planners.english(definition),
            next: if definition.paused { Vec::new() } else { next },
            warnings,
        })
    }

    /// Returns the warnings for a definition that replaces `current`. `series` has its occurrences. Slow.
    pub(super) fn warnings(
        &self,
        machine: &Machine,
        current: Option<&Schedule>,
        definition: &Definition,
        series: &Occurrences,
        set: &lint::DefinitionSet<'_>,
    ) -> Vec<Warning> {
        let now = self.now().max(machine.clock());
        let mut found = self.planners.with(|planner| {
            lint::check_definition((machine, set), current, (definition, series), planner.parse_cache(), now)
        });
        found.extend(lint::check_webhook_queues(machine, definition));
        found.extend(check_backup_directory(current, definition));
        found.extend(self.notify_warning(current, definition));
        found
    }
}

/// Returns what a put of this definition does.
pub(super) fn change(current: Option<&Schedule>, definition: &Definition) -> Change {
    match current {
        None => Change::Created,
        Some(current) if current.is_as_defined_by(definition) => Change::Unchanged,
        Some(_) => Change::Changed,
    }
}

/// Returns the fields that a put of this definition changes. `paused` is the actual state before and after the put.
pub(super) fn changed_fields(
    current: Option<&Schedule>,
    definition: &Definition,
    credentials: Credentials,
) -> Vec<FieldChange> {
    let Some(current) = current else { return fields(None, definition, credentials) };
    let with = |definition: &Definition, paused| Definition { paused, ..definition.clone() };
    let old = with(&current.definition, current.is_paused());
    fields(Some(&old), &with(definition, current.is_paused_after(definition)), credentials)
}

/// Returns the API name of a change.
pub(super) const fn change_name(change: Change) -> &'static str {
    match change {
        Change::Created => "created",
        Change::Changed => "changed",
        Change::Unchanged => "unchanged",
    }
}
