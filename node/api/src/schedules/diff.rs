//! The changes that a write would make: fields and scheduled times.

use campanile_core::model::definition::{Definition as CoreDefinition, ScheduleName};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use utoipa::ToSchema;

use super::definition::ScheduleDefinition;
use super::preview::UpcomingRun;
use super::schedule::Warning;
use super::shortest::shorten;
use crate::redact::Redact;
use crate::wire::object_reader::escape;
use crate::wire::payload::Payload;
use crate::wire::time::Rfc3339;

/// The maximum number of changes inside one field. With more, the whole field is reported as one change.
const MAX_INSIDE: usize = 50;

/// The result of a dry run of a `PUT`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ScheduleDryRun {
    /// `created`, `changed` or `unchanged`.
    #[schema(pattern = "^(created|changed|unchanged)$")]
    pub change: String,
    /// The fields that would change. For a new schedule, the fields that differ from their defaults.
    pub fields: Vec<FieldChange>,
    /// The scheduled times that would be added or removed.
    pub times: OccurrenceDiff,
    /// The specs in plain English.
    pub text: String,
    /// The next scheduled times.
    pub next: Vec<UpcomingRun>,
    /// Definitions that are valid, but often a mistake.
    pub warnings: Vec<Warning>,
}

/// A field that would change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FieldChange {
    /// The field, as a JSON pointer into the schedule.
    pub pointer: String,
    /// The current value. `null` if there is none.
    pub from: Payload,
    /// The new value. `null` if there is none.
    pub to: Payload,
}

/// The future scheduled times that two versions of a definition do not share.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct OccurrenceDiff {
    /// The end of the comparison, inclusive: one year, or the 50th scheduled time of either version.
    pub until: Rfc3339,
    /// Scheduled times that only the new version has.
    pub added: Vec<UpcomingRun>,
    /// Scheduled times that only the old version has.
    pub removed: Vec<UpcomingRun>,
    /// The number of scheduled times that both versions have.
    pub unchanged: u64,
}

/// Whether a user may see the credentials in a definition. Hidden ones are not compared, because that would confirm a guess.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Credentials {
    /// The user can write them.
    #[default]
    Shown,
    /// The user can only read.
    Hidden,
}

impl Credentials {
    /// Returns a value as the user may see it.
    pub fn apply_to<T: Redact>(self, mut value: T) -> T {
        if self == Self::Hidden {
            value.redact();
        }
        value
    }
}

/// Returns the fields in which the [shortest forms](super::shortest) of two definitions differ, each with its resolved values.
/// Without an old one, returns all fields of the new one's shortest form.
#[must_use]
pub fn fields(
    old: Option<&CoreDefinition>,
    new: &CoreDefinition,
    credentials: Credentials,
) -> Vec<FieldChange> {
    let Some(old) = old else { return non_default_fields(new, credentials) };
    let mut changes = changes_of(&to_json_map(old, credentials), &to_json_map(new, credentials));
    // A single change cannot be the consequence of another.
    if changes.len() > 1 {
        let [old, new] = [old, new].map(shortest_form);
        let is_stated = |change: &FieldChange| old.pointer(&change.pointer) != new.pointer(&change.pointer);
        // A field that only states its default changes nothing but the defaults of others.
        if changes.iter().any(is_stated) {
            // A number of attempts means little without these two, and they decide whether a job can run twice.
            let is_of_retries = |pointer: &str| pointer == "/delivery" || pointer.starts_with("/retry_on");
            changes.retain(|change| is_stated(change) || is_of_retries(&change.pointer));
        }
    }
    // The parsed value loses excess digits and the order of keys, so payloads are also compared as text.
    if old.payload != new.payload && !changes.iter().any(|change| change.pointer.starts_with("/payload")) {
        changes.push(FieldChange {
            pointer: "/payload".into(),
            from: Payload(old.payload.clone()),
            to: Payload(new.payload.clone()),
        });
    }
    changes
}

/// Returns the fields in which two objects differ.
pub(crate) fn changes_of(old: &Map<String, Value>, new: &Map<String, Value>) -> Vec<FieldChange> {
    let mut changes = Vec::new();
    for name in new.keys().chain(old.keys().filter(|name| !new.contains_key(*name))) {
        let pointer = format!("/{}", escape(name));
        let [from, to] = [old, new].map(|side| side.get(name).unwrap_or(&Value::Null));
        let mut inside = Vec::new();
        compare(&pointer, from, to, &mut inside);
        match inside.len() {
            ..=MAX_INSIDE => changes.append(&mut inside),
            _ => changes.push(FieldChange { pointer, from: raw(from), to: raw(to) }),
        }
    }
    changes
}

/// Returns the fields that differ from their defaults.
fn non_default_fields(new: &CoreDefinition, credentials: Credentials) -> Vec<FieldChange> {
    let mut shown = Value::Object(to_json_map(new, credentials));
    let mut short = shortest_form(new);
    copy_values(&mut shown, &mut short);
    let change = |(name, value): (&String, &Value)| FieldChange {
        pointer: format!("/{}", escape(name)),
        from: Payload::default(),
        to: if name == "payload" { Payload(new.payload.clone()) } else { raw(value) },
    };
    short.as_object().into_iter().flatten().map(change).collect()
}

/// Gives each field of `to` the value that it has in `from`, which can be a hidden one.
fn copy_values(from: &mut Value, to: &mut Value) {
    match to {
        Value::Object(fields) => fields.iter_mut().for_each(|(name, to)| {
            from.get_mut(name).into_iter().for_each(|from| copy_values(from, to));
        }),
        Value::Array(items) => {
            from.as_array_mut().into_iter().flatten().zip(items).for_each(|(from, to)| copy_values(from, to));
        }
        _ => *to = from.take(),
    }
}

fn shortest_form(definition: &CoreDefinition) -> Value {
    let mut json = Value::Object(to_json_map(definition, Credentials::Shown));
    // Its references have their namespaces, so any name will do.
    shorten(&mut json, &ScheduleName::new("-", "-").expect("a valid name"));
    json
}

fn to_json_map(definition: &CoreDefinition, credentials: Credentials) -> Map<String, Value> {
    // Serialization cannot fail: the struct has only texts, numbers and lists.
    match serde_json::to_value(credentials.apply_to(ScheduleDefinition::from(definition))) {
        Ok(Value::Object(map)) => map,
        _ => Map::new(),
    }
}

fn raw(value: &Value) -> Payload {
    Payload(if value.is_null() { "".into() } else { value.to_string().into() })
}

fn compare(pointer: &str, from: &Value, to: &Value, changes: &mut Vec<FieldChange>) {
    match (from, to) {
        (Value::Object(old), Value::Object(new)) => {
            let removed = old.keys().filter(|name| !new.contains_key(*name));
            for name in new.keys().chain(removed) {
                let side = |map: &Map<String, Value>| map.get(name).cloned().unwrap_or_default();
                compare(&format!("{pointer}/{}", escape(name)), &side(old), &side(new), changes);
            }
        }
        (Value::Array(old), Value::Array(new)) => {
            for index in 0..old.len().max(new.len()) {
                let side = |items: &[Value]| items.get(index).cloned().unwrap_or_default();
                compare(&format!("{pointer}/{index}"), &side(old), &side(new), changes);
            }
        }
        _ if from == to => {}
        _ => changes.push(FieldChange { pointer: pointer.to_owned(), from: raw(from), to: raw(to) }),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use serde_json::json;

    use super::*;

    fn fields(old: Option<&CoreDefinition>, new: &CoreDefinition) -> Vec<FieldChange> {
        super::fields(old, new, Credentials::Shown)
    }
    use crate::schedules::parse_definition;
    use crate::wire::payload::JsonBody;

    fn definition(more: &str) -> CoreDefinition {
        let text = format!(
            r#"{{"specs": [{{"every": "1m"}}], "target": {{"webhook": {{"url": "http://a"}}}} {more}}}"#
        );
        parse_definition::read(
            &JsonBody::parse(text.as_bytes()).unwrap(),
            &ScheduleName::new("a", "b").unwrap(),
        )
        .unwrap()
    }

    fn changes(old: &CoreDefinition, new: &CoreDefinition) -> Value {
        let changes = fields(Some(old), new);
        changes.into_iter().map(|change| json!([change.pointer, change.from, change.to])).collect()
    }

    #[test]
    fn changes_are_reported_with_the_pointer_of_the_changed_value() {
        let old = definition(r#", "labels": {"a": "1", "b": "2"}, "payload": {"x": [1, 2], "y": 1}"#);
        let new = definition(
            r#", "labels": {"b": "3", "c/d": "4"}, "payload": {"x": [1, 3, 4], "y": 1}, "overlap": "skip""#,
        );
        assert_eq!(
            changes(&old, &new),
            json!([
                ["/labels/b", "2", "3"],
                ["/labels/c~1d", null, "4"],
                ["/labels/a", "1", null],
                ["/payload/x/1", 2, 3],
                ["/payload/x/2", null, 4],
                ["/overlap", "auto", "skip"],
            ])
        );
        assert_eq!(changes(&new, &new), json!([]));
    }

    #[test]
    fn the_order_of_payload_fields_counts_and_large_changes_are_combined() {
        let (old, new) =
            (definition(r#", "payload": {"a": 1, "b": 2}"#), definition(r#", "payload": {"b": 2, "a": 1}"#));
        assert_eq!(fields(Some(&old), &new)[0].pointer, "/payload");
        let long = |n: usize| definition(&format!(r#", "payload": {:?}"#, vec![n; 500]));
        assert_eq!(fields(Some(&long(1)), &long(2)).len(), 1);
    }

    #[test]
    fn a_new_schedule_reports_only_fields_that_differ_from_the_default() {
        let pointers: Vec<String> =
            fields(None, &definition(r#", "overlap": "skip", "catch_up": {"mode": "latest"}"#))
                .into_iter()
                .map(|change| change.pointer)
                .collect();
        assert_eq!(pointers, ["/specs", "/target", "/overlap"]);
    }
}
