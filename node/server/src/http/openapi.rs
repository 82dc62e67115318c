//! Generates the OpenAPI 3.1 document from the handlers and API types.
//!
//! Parts that many operations share are added here.

mod names;
mod parameters;

use std::sync::OnceLock;

use axum::body::Body;
use axum::http::{HeaderValue, header};
use axum::response::Response;
use serde_json::{Map, Value, json};
use utoipa::OpenApi;

use super::access;
use campanile_api::problem::Problem;

#[derive(OpenApi)]
#[openapi(
    info(
        title = "Campanile",
        version = "1",
        description = "A highly available cron. Errors are RFC 9457 `application/problem+json` with a stable `code`. \
                       Every response has the header `Campanile-Applied-Index`."
    ),
    tags(
        (name = "schedules", description = "Create and manage schedules."),
        (name = "timers", description = "Delayed triggers of a schedule, each with a key and a payload."),
        (name = "backfills", description = "Run past time ranges again."),
        (name = "calendars", description = "Excluded dates and times that schedules share."),
        (name = "dead letters", description = "Firings that failed for good. Run them again or discard them."),
        (name = "secrets", description = "Passwords, keys and URLs for jobs and recipients. Responses never contain their text."),
        (name = "maintenance", description = "Freezes hold schedules, and silences mute the messages about them."),
        (name = "namespaces", description = "The limits and the recipients of namespaces."),
        (name = "queues", description = "Queues for workers, and their limits."),
        (name = "leases", description = "Requests of workers: lease firings, extend leases and report results."),
        (name = "firings", description = "Firings of schedules and their attempts."),
        (name = "ledger", description = "The record of everything that was decided."),
        (name = "cluster", description = "Nodes, leadership, outages and backups."),
        (name = "tokens", description = "Users: tokens with scopes and namespaces, and sessions of browsers."),
    ),
    components(schemas(Problem)),
)]
struct Skeleton;

/// Returns the document without paths.
pub(crate) fn skeleton() -> utoipa::openapi::OpenApi {
    Skeleton::openapi()
}

/// Returns the complete document.
pub fn document() -> Value {
    let (_, mut document) = super::documented_routes().split_for_parts();
    parameters::add_to_writes(&mut document.paths);
    // Serialization cannot fail: all map keys are texts.
    let mut document = serde_json::to_value(document).unwrap_or_default();
    document["components"]["securitySchemes"] = json!({ "token": { "type": "http", "scheme": "bearer" } });
    document["security"] = json!([{ "token": [] }]);
    for (path, operations) in fields(document.get_mut("paths")) {
        for (method, operation) in fields(Some(operations)) {
            access::describe(method, path, operation);
            operation["responses"]["default"] = json!({
                "description": "The request failed.",
                "content": { "application/problem+json": { "schema": { "$ref": "#/components/schemas/Problem" } } },
            });
            let parameters = operation.get_mut("parameters").and_then(Value::as_array_mut);
            parameters.into_iter().flatten().for_each(|parameter| parameters::describe(path, parameter));
        }
    }
    document
        .pointer_mut("/components/schemas")
        .and_then(Value::as_object_mut)
        .into_iter()
        .for_each(names::add);
    for (name, schema) in fields(document.pointer_mut("/components/schemas")) {
        allow_null(schema);
        if name.ends_with("Answer") {
            allow_both(schema);
        }
    }
    document
}

/// Allows `null` for optional fields. It means the same as leaving the field out.
fn allow_null(schema: &mut Value) {
    let required = schema["required"].as_array().cloned().unwrap_or_default();
    let optional = fields(schema.get_mut("properties")).filter(|(name, _)| !required.contains(&json!(name)));
    for (_, field) in optional {
        if let Value::String(only) = &field["type"] {
            field["type"] = json!([only, "null"]);
        } else if field.get("$ref").is_some() {
            *field = json!({ "anyOf": [{ "type": "null" }, field.take()] });
        }
    }
    for (_, inner) in fields(Some(schema)) {
        match inner {
            Value::Array(items) => items.iter_mut().for_each(allow_null),
            inner => allow_null(inner),
        }
    }
}

/// Replaces `oneOf` with `anyOf` for enums of two responses. An empty page matches both schemas, which `oneOf` does not
/// allow.
fn allow_both(schema: &mut Value) {
    if let Some(variants) = schema.as_object_mut().and_then(|schema| schema.remove("oneOf")) {
        schema["anyOf"] = variants;
    }
}

/// Returns the fields of an object. Returns nothing for other values.
fn fields(value: Option<&mut Value>) -> impl Iterator<Item = (&String, &mut Value)> {
    value.and_then(Value::as_object_mut).into_iter().flat_map(Map::iter_mut)
}

/// Returns the document for `/v1/openapi.json`.
pub(crate) async fn openapi() -> Response {
    static TEXT: OnceLock<String> = OnceLock::new();
    let text = TEXT.get_or_init(|| format!("{:#}", document()));
    let mut response = Response::new(Body::from(text.as_str()));
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use crate::http::operations;

    #[test]
    fn a_schema_name_belongs_to_one_type() {
        let mut schemas = BTreeMap::new();
        for (name, schema) in operations().into_iter().flat_map(|(schemas, _, _)| schemas) {
            let known = schemas.entry(name.clone()).or_insert_with(|| schema.clone());
            assert!(*known == schema, "two types with a schema are called {name}: rename one");
        }
        assert!(schemas.len() > 50, "{} schemas", schemas.len());
    }
}
