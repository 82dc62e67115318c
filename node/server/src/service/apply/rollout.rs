//! What a set may change while two deployments of its application run.
//!
//! The cluster cannot tell a rollout from replicas that differ permanently, such as one with a job disabled. So a job runs for as
//! long as one of them declares it: the newer deployment stops it only when it is alone, and the older one restarts it.

use campanile_core::definition::{Definition, ScheduleName};
use campanile_core::machine::Machine;
use campanile_core::reply::Change;
use campanile_core::task::is_task;
use campanile_core::time::Timestamp;

use crate::service::dry_run::change;
use crate::service::lint::warning;
use campanile_api::apply::{ApplyParams, PartialApply};
use campanile_api::schedule::Warning;

const CODE: &str = "other_deployment";
const REMEDY: &str = "unless a rollout is in progress, give all replicas the same definitions";

/// Returns true if the set must not delete or pause a schedule yet.
pub(super) fn must_wait(machine: &Machine, order: &ApplyParams, now: Timestamp) -> bool {
    order.deployment.as_ref().is_some_and(|own| machine.can_wait_for_another(own, now))
}

/// Returns what a set does to one of its schedules.
pub(super) fn change_by(
    machine: &Machine,
    order: &ApplyParams,
    name: &ScheduleName,
    definition: &Definition,
) -> Change {
    let current = machine.named(name).map(|schedule| &**schedule);
    let is_missing = || machine.named_now_or_before(name).is_none();
    let is_paused =
        || current.is_some_and(|it| it.definition.paused && order.has_prune_label(&it.definition));
    let is_allowed = match order.only {
        None => !pause_waits(machine, order, name, definition),
        Some(PartialApply::MissingTasks) => is_task(name, definition) && is_missing(),
        Some(PartialApply::Stopped) => !definition.paused && (is_missing() || is_paused()),
    };
    if is_allowed { change(current, definition) } else { Change::Unchanged }
}

/// Returns true if the set would pause a schedule, but must wait for the other deployment.
pub(super) fn pause_waits(
    machine: &Machine,
    order: &ApplyParams,
    name: &ScheduleName,
    definition: &Definition,
) -> bool {
    order.only.is_none()
        && definition.paused
        && machine.named(name).is_some_and(|current| !current.definition.paused)
        && must_wait(machine, order, machine.clock())
}

/// Returns the warning that a schedule is not deleted or paused yet.
pub(super) fn postponed(name: &ScheduleName, pointer: &str, action: &str) -> Warning {
    warning(CODE, pointer, format!("{name} is not {action} while another deployment runs; {REMEDY}"))
}

/// Returns the warning for an older deployment whose schedule is not stored as it declares it.
pub(super) fn disagreement(
    machine: &Machine,
    order: &ApplyParams,
    (name, definition): (&ScheduleName, &Definition),
    pointer: &str,
) -> Option<Warning> {
    let current = machine.named(name).map(|schedule| &**schedule);
    if order.only != Some(PartialApply::Stopped) || change(current, definition) == Change::Unchanged {
        return None;
    }
    let result = match change_by(machine, order, name, definition) {
        Change::Unchanged => "differs in a newer deployment, whose definition applies",
        Change::Created | Change::Changed => {
            "is missing or paused in a newer deployment, and runs for as long as this one does"
        }
    };
    Some(warning(CODE, pointer, format!("{name} {result}; {REMEDY}")))
}
