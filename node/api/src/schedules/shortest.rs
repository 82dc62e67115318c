//! The shortest form of a definition: the fields without which it would mean something else.
//!
//! Only resolved definitions are stored, and a response spells out every policy. An export prints this form instead, an edit
//! changes it, and a diff compares it. So a default stays a default, and follows the fields on which it depends.
//!
//! This module knows no default. It leaves a field out, and asks the reader of definitions whether that has changed anything.

use campanile_core::model::definition::{Definition, ScheduleName};
use serde_json::Value;

use super::parse_definition;
use crate::rules::defaults::CRON;
use crate::wire::object_reader::escape;
use crate::wire::payload::JsonBody;

/// The fields whose defaults depend on whether the others are given, so that none can be left out alone.
const RETRIES: [&str; 3] = ["/delivery", "/retry", "/retry_on"];
/// The first two say where a file belongs. A `window` alone implies a mode, but no reader would guess that, and an edit of the
/// window must not change it.
const ALWAYS_STATED: [&str; 3] = ["/namespace", "/name", "/catch_up/mode"];

/// Removes all fields of a definition that have their default. One that this release cannot read stays as it is.
pub fn shorten(definition: &mut Value, name: &ScheduleName) {
    // No default depends on the payload, and its nulls are data.
    let payload = definition.get_mut("payload").map(Value::take).unwrap_or_default();
    let mut body = JsonBody { value: definition.take(), payload: "".into() };
    if let Ok(meaning) = parse_definition::read(&body, name) {
        Search { body: &mut body, name, meaning }.run();
    }
    *definition = body.value;
    // The payload keeps its position among the fields.
    let has_payload = !payload.is_null();
    if has_payload {
        definition["payload"] = true.into();
    }
    remove_nulls(definition);
    if has_payload {
        definition["payload"] = payload;
    }
}

/// A definition whose fields are set to null, which is the same as leaving them out.
struct Search<'a> {
    body: &'a mut JsonBody,
    name: &'a ScheduleName,
    /// What the body resolves to, before and after each step.
    meaning: Definition,
}

impl Search<'_> {
    fn run(&mut self) {
        if !self.leave_out(&RETRIES) && !self.use_preset() {
            // It goes first, because a `retry` that is only spelled out would pass for the reason of the other two.
            self.leave_out(&["/retry"]);
        }
        self.visit("");
    }

    /// Replaces the fields of [`RETRIES`] by the preset, if that means the same.
    fn use_preset(&mut self) -> bool {
        let before = std::mem::replace(&mut self.body.value["preset"], CRON.into());
        let is_same = self.leave_out(&RETRIES);
        if !is_same {
            self.body.value["preset"] = before;
        }
        is_same
    }

    /// Tries each field inside the value at a pointer: first as a whole, and then its parts.
    fn visit(&mut self, pointer: &str) {
        match self.body.value.pointer(pointer) {
            Some(Value::Array(items)) => {
                for index in 0..items.len() {
                    self.visit(&format!("{pointer}/{index}"));
                }
            }
            Some(Value::Object(fields)) => {
                let given = fields.iter().filter(|(_, value)| !value.is_null());
                let pointers: Vec<String> =
                    given.map(|(field, _)| format!("{pointer}/{}", escape(field))).collect();
                for field in pointers.iter().filter(|field| !ALWAYS_STATED.contains(&field.as_str())) {
                    if !self.leave_out(&[field]) {
                        self.visit(field);
                    }
                }
            }
            _ => {}
        }
    }

    /// Leaves these fields out, unless that changes the meaning. Returns true if it has.
    fn leave_out(&mut self, pointers: &[&str]) -> bool {
        let taken: Vec<Option<Value>> =
            pointers.iter().map(|pointer| self.body.value.pointer_mut(pointer).map(Value::take)).collect();
        if parse_definition::read(self.body, self.name).is_ok_and(|read| read == self.meaning) {
            return true;
        }
        for (pointer, value) in pointers.iter().zip(taken) {
            if let Some((field, value)) = self.body.value.pointer_mut(pointer).zip(value) {
                *field = value;
            }
        }
        false
    }
}

fn remove_nulls(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|_, field| !field.is_null());
            fields.values_mut().for_each(remove_nulls);
        }
        Value::Array(items) => items.iter_mut().for_each(remove_nulls),
        _ => {}
    }
}

#[cfg(test)]
mod tests;
