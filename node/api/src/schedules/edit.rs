//! Prepares a stored definition for an edit, so that the result equals a schedule that is created with the same fields.

use campanile_core::model::definition::ScheduleName;
use serde_json::Value;

use super::shortest::shorten;

/// The policies that a preset replaces.
const PRESET: [&str; 4] = ["/delivery", "/retry", "/retry_on", "/catch_up"];

/// Reduces a definition to its [shortest form](super::shortest), so that its defaults follow the edit. `has_preset` also removes
/// the policies that a preset replaces.
pub fn prepare(definition: &mut Value, name: &ScheduleName, has_preset: bool) {
    shorten(definition, name);
    if has_preset {
        remove(definition, &PRESET);
    }
}

/// Removes all policies, so that they get their defaults.
pub fn reset_policies(definition: &mut Value) {
    remove(definition, &PRESET);
    remove(definition, &["/overlap", "/target/webhook/timeout"]);
}

fn remove(definition: &mut Value, pointers: &[&str]) {
    for pointer in pointers {
        definition.pointer_mut(pointer).map(Value::take);
    }
}
