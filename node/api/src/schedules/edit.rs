//! Prepares a stored definition for an edit. A response spells out every policy, so without this, a webhook that becomes a
//! command would keep the retries of a webhook.

use campanile_core::model::definition::{Overlap, ScheduleName};
use serde_json::Value;

use super::parse_definition;
use crate::wire::payload::JsonBody;

const RETRIES: &[&str] = &["/delivery", "/retry", "/retry_on"];
/// The fields whose defaults depend on others. Those of one group are defaults only together.
const POLICIES: [&[&str]; 4] = [RETRIES, &["/catch_up"], &["/overlap"], &["/target/webhook/timeout"]];

/// Removes the policies that have their default, so that they follow the edit. A schedule of an earlier release has none.
/// `has_preset` also removes those that the preset replaces.
pub fn prepare(definition: &mut Value, name: &ScheduleName, has_preset: bool) {
    let read = |value: &Value| parse_definition::read(&JsonBody::from_value(value.clone()), name).ok();
    let stored =
        read(definition).filter(|it| it.policy.overlap == Overlap::AUTO || it.policy.retry.is_auto.0);
    // If a part of the retries was chosen, the other parts follow it. `delivery` comes last: it would pass for the consequence
    // of a `retry` that is only spelled out.
    let parts: [&[&str]; 3] = [&["/retry"], &["/retry_on"], &["/delivery"]];
    for group in POLICIES.into_iter().chain(parts).filter(|_| stored.is_some()) {
        let mut without = definition.clone();
        remove(&mut without, group);
        if read(&without) == stored {
            *definition = without;
        }
    }
    if has_preset {
        POLICIES[..2].iter().for_each(|group| remove(definition, group));
    }
}

/// Removes all policies, so that they get their defaults.
pub fn reset_policies(definition: &mut Value) {
    POLICIES.iter().for_each(|group| remove(definition, group));
}

fn remove(definition: &mut Value, pointers: &[&str]) {
    for pointer in pointers {
        definition.pointer_mut(pointer).map(Value::take);
    }
}
