//! Keeps the dry run of a user who cannot write from confirming a guess at a stored credential.

use std::sync::Arc;

use campanile_api::apply::ApplyParams;
use campanile_api::definition::ScheduleDefinition;
use campanile_api::diff::Credentials;
use campanile_api::lint::warning;
use campanile_api::schedule::Warning;
use campanile_core::machine::Machine;
use campanile_core::model::definition::Definition;

/// Replaces each part of a definition by the stored one if the user could not tell them apart. Any other part differs
/// whatever its credentials are, so no later comparison depends on them.
pub(super) fn keep_hidden(machine: &Machine, params: &mut ApplyParams) -> Vec<Warning> {
    if params.credentials == Credentials::Shown {
        return Vec::new();
    }
    let visible =
        |definition: &Definition| Credentials::Hidden.apply_to(ScheduleDefinition::from(definition));
    let mut warnings = Vec::new();
    for (index, (name, definition)) in params.schedules.iter_mut().enumerate() {
        let Some(stored) = machine.named(name).map(|schedule| &*schedule.definition) else { continue };
        let (old, new) = (visible(stored), visible(definition));
        if old == ScheduleDefinition::from(stored) {
            continue;
        }
        let definition = Arc::make_mut(definition);
        if old.target == new.target {
            definition.target = stored.target.clone();
        }
        if old.on_success == new.on_success {
            definition.on_success.clone_from(&stored.on_success);
        }
        if old.on_failure == new.on_failure {
            definition.on_failure.clone_from(&stored.on_failure);
        }
        if old.notify == new.notify {
            Arc::make_mut(&mut definition.policy).notify.clone_from(&stored.policy.notify);
        }
        warnings.push(not_compared(&format!("/schedules/{index}")));
    }
    warnings
}

pub(super) fn not_compared(pointer: &str) -> Warning {
    let message = "this token may not see the values of headers, variables, queries and channels, so they are not compared";
    warning("not_compared", pointer, message.into())
}
