//! Recognizes the definition of a one-off schedule that has run and has deleted itself. Creating it again would run the same time again.

use std::sync::Arc;

use campanile_api::problem::Problem;
use campanile_api::schedule::Warning;
use campanile_core::machine::Machine;
use campanile_core::model::definition::{AfterCompletion, Definition, ScheduleName};
use campanile_core::primitives::time::Timestamp;

use super::Service;
use campanile_api::lint::warning;

/// Returns the last time of a schedule that has only `at` specs and deletes itself after them.
pub(super) fn last_time(definition: &Definition) -> Option<Timestamp> {
    if definition.policy.after_completion != AfterCompletion::Delete {
        return None;
    }
    definition.single_times().max().filter(|_| definition.single_times().count() == definition.specs.len())
}

/// Keeps a schedule of a set that would delete itself after `max_firings`. Only the schedule knows its count, so the next
/// apply would start it over.
pub(super) fn keep_count(name: &ScheduleName, definition: &mut Arc<Definition>) -> Option<Warning> {
    let policy = &definition.policy;
    let is_at_risk = policy.after_completion == AfterCompletion::Delete
        && definition.max_firings.is_some()
        && last_time(definition).is_none();
    is_at_risk.then(|| {
        Arc::make_mut(&mut Arc::make_mut(definition).policy).after_completion = AfterCompletion::Keep;
        let message = format!(
            "{name} is kept after its last run, because the next apply would otherwise run it again; to delete it, remove it \
             from its file and prune"
        );
        warning("no_effect", "/after_completion", message)
    })
}

/// Returns the warning for a definition that is not stored, because its last time is over.
pub(super) fn completed(name: &ScheduleName) -> Warning {
    let message = format!(
        "{name} does not run again: it has completed and deleted itself, or its time is older than the history; remove it, \
         or give it a new time"
    );
    warning("completed", "", message)
}

impl Service {
    /// Returns true if a deleted schedule with one of these names has had the last time of the definition, or if the
    /// history is too short to rule that out. Reads the ledger.
    pub(super) fn has_completed<'a>(
        &self,
        machine: &Machine,
        names: impl IntoIterator<Item = &'a ScheduleName>,
        definition: &Definition,
    ) -> Result<bool, Problem> {
        let Some(at) = last_time(definition).filter(|at| *at <= machine.clock()) else { return Ok(false) };
        for name in names {
            if self.history_store().may_have_completed(machine, name, at)? {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
