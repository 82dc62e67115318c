//! Reads the definition of a schedule from JSON and collects every error.
//!
//! Read-only fields of responses (`uid`, `status`, …) are accepted and ignored, so that you can edit a response and
//! send it back. A `status` that asks for a pause is an error.

use std::sync::Arc;

use campanile_core::model::definition::{Definition, Metadata, ScheduleName, Target};
use campanile_core::primitives::time::Timestamp;
use campanile_core::recurrence::spec::Spec;

use super::definition::read_fields;
use crate::wire::label::read_labels;
use crate::wire::object_reader::{Json, ObjectReader, ValidationErrors};
use crate::wire::payload::JsonBody;
use crate::wire::problem::Problem;
use crate::wire::suggest::check_printable;
use crate::wire::time::Rfc3339;

/// The maximum length of a display name, in characters.
const MAX_DISPLAY_NAME: usize = 200;
/// The maximum length of a description, in characters.
const MAX_DESCRIPTION: usize = 4 * 1024;

/// Read-only fields of responses.
const READ_ONLY: [&str; 6] = ["uid", "revision", "created_at", "updated_at", "updated_by", "status"];

/// Reads the definition of the schedule `name`.
///
/// # Errors
/// `unknown_field` or `invalid_schedule`, with every error.
pub fn read(body: &JsonBody, name: &ScheduleName) -> Result<Definition, Problem> {
    let errors = ValidationErrors::default();
    let definition = read_definition(Json::new(body, "", &errors), name, &[]);
    errors.finish(definition)
}

/// Reads a definition that can be part of a larger body. The caller reads the fields in `others`.
pub(super) fn read_definition(
    json: Json<'_>,
    name: &ScheduleName,
    others: &[&'static str],
) -> Option<Definition> {
    let mut has_key_beside = false;
    let definition = json.object(|fields| {
        has_key_beside = fields.get("concurrency_key").is_some();
        fields.ignore(&READ_ONLY);
        fields.ignore(others);
        check_name(fields, name);
        check_status(fields);
        read_fields(fields, name)
    })?;
    for error in definition.check().err().into_iter().flatten() {
        let is_key = error.pointer == "/concurrency_key" && matches!(definition.target, Target::Queue(_));
        let pointer =
            if is_key && !has_key_beside { "/target/queue/concurrency_key" } else { error.pointer.as_str() };
        json.add_error_inside(pointer, error.detail, error.hint);
    }
    Some(definition)
}

/// Adds an error for `"state": "paused"` without `"paused": true`. Responses have both, so the body is an attempt to
/// pause the schedule by its status.
fn check_status(fields: &mut ObjectReader<'_>) {
    if fields.get("status").is_some_and(|status| !status.is_object()) {
        fields.add_error(
            "status",
            "the status is read-only",
            "write `paused: true` to pause the schedule, or leave the status out",
        );
    }
    let state = fields.get("status").and_then(|status| status.get("state"));
    let is_paused = fields.get("paused").is_some_and(|paused| paused == true);
    if state.is_some_and(|state| state == "paused") && !is_paused {
        fields.add_error_at_key(
            "status",
            "state",
            "the status is read-only",
            "write `paused: true` to pause the schedule, or leave the status out",
        );
    }
}

/// Returns the concurrency key. For a queue target, it can be in the target or beside it. Responses show it in the
/// target.
pub(super) fn read_concurrency_key(
    fields: &mut ObjectReader<'_>,
    in_target: Option<&str>,
) -> Option<Arc<str>> {
    let beside = fields.text("concurrency_key");
    if let (Some(beside), Some(inside)) = (beside, in_target)
        && beside != inside
    {
        fields.add_error(
            "concurrency_key",
            format!("is {beside:?}, but target.queue.concurrency_key is {inside:?}"),
            "keep one of them",
        );
    }
    in_target.or(beside).map(Arc::from)
}

/// Adds an error if the body names another schedule than the path.
fn check_name(fields: &mut ObjectReader<'_>, name: &ScheduleName) {
    for (field, expected) in [("namespace", name.namespace()), ("name", name.name())] {
        if let Some(given) = fields.text(field)
            && given != expected
        {
            let detail = format!("{given:?} is not the {field} in the path, {expected:?}");
            fields.add_error(field, detail, "leave it out");
        }
    }
}

pub(super) fn read_metadata(fields: &mut ObjectReader<'_>) -> Metadata {
    let mut free = |name, max, lines| {
        let text = fields.text(name).unwrap_or_default();
        if let Err(why) = check_printable(text, max, lines) {
            fields.add_error(name, why, "shorten it, without control characters");
        }
        text.into()
    };
    Metadata {
        display_name: free("display_name", MAX_DISPLAY_NAME, false),
        description: free("description", MAX_DESCRIPTION, true),
        labels: read_labels(fields, "labels").into_iter().collect(),
    }
}

/// Rejects `at` specs that can never fire: their time is in the past, and the catch-up rule does not include it.
/// `reaches` returns true for a time that can still fire. Call this only for new definitions: a schedule that has fired
/// stays valid.
///
/// # Errors
/// `invalid_schedule` with an error for each such time.
pub fn reject_past_times(
    definition: &Definition,
    reaches: impl Fn(Timestamp) -> bool,
) -> Result<(), Problem> {
    let errors = ValidationErrors::default();
    let (why, hint) = match definition.specs.len() {
        1 => (
            "outside of the catch-up window",
            "use a time in the future, or set a catch_up.window that reaches it",
        ),
        _ => (
            "stands beside other specs",
            "use a time in the future; a new schedule can also have one of the last minute",
        ),
    };
    for (index, spec) in definition.specs.iter().enumerate() {
        if let Spec::At(at) = spec
            && !reaches(*at)
        {
            errors.add(
                format!("/specs/{index}/at"),
                format!("{} is in the past and {why}", Rfc3339(*at)),
                hint,
            );
        }
    }
    errors.finish(Some(()))
}

#[cfg(test)]
mod tests;
