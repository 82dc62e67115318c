//! What a write means that still has the former name of a schedule, as a file does that is older than the rename.

use campanile_api::schedule::Warning;
use campanile_core::machine::Machine;
use campanile_core::model::definition::{Definition, ScheduleName};

use campanile_api::lint::warning;

/// Warns if creating a schedule with this name would run a renamed job a second time.
pub(super) fn check_former_name(machine: &Machine, name: &ScheduleName) -> Option<Warning> {
    let present = &machine.named_now_or_before(name).filter(|it| it.name != *name)?.name;
    let message = format!(
        "{name} was renamed to {present}, which still exists, so both run; delete one of them. To undo a rename, apply \
         {name} with `formerly: [{}]` while it does not exist",
        present.name()
    );
    Some(warning("former_name", "", message))
}

/// Returns the definition of the schedule `name` with the references that have followed a rename, and a warning, unless it has
/// them already. `is_declared` tells the names that the same write gives to a schedule.
pub(super) fn follow_renames(
    machine: &Machine,
    (name, definition): (&ScheduleName, &Definition),
    is_declared: impl Fn(&ScheduleName) -> bool,
) -> Option<(Definition, Warning)> {
    let stored = &machine.named(name)?.definition;
    let present = |old: &ScheduleName| {
        let present = &machine.named_now_or_before(old)?.name;
        (present != old && !is_declared(old) && stored.references().any(|it| it == present))
            .then_some(present)
    };
    let (old, new) = definition.references().find_map(|old| Some((old, present(old)?)))?;
    let message = format!("{name} refers to {old}, which was renamed to {new}; write the new name");
    Some((definition.with_references(present)?, warning("former_name", "", message)))
}
