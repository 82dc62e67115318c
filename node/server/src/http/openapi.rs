//! Generates the OpenAPI 3.1 document from the handlers and API types.
//!
//! It then adds what the annotations cannot express or would repeat: the parameters that all writes share, exact
//! schemas for parameters, and names for anonymous schemas.

use std::sync::OnceLock;

use axum::body::Body;
use axum::http::{HeaderValue, header};
use axum::response::Response;
use campanile_api::dead_letter::DEAD_LETTER_STATES;
use campanile_api::lane::MAX_LANES;
use campanile_api::ledger::LedgerEvent;
use campanile_api::overview::CONDITIONS;
use campanile_api::problem::Problem;
use campanile_api::{backfill, firing, schedule};
use serde_json::{Map, Value, json};
use utoipa::OpenApi;
use utoipa::openapi::path::{Operation, Parameter, ParameterBuilder, ParameterIn, Paths};
use utoipa::openapi::{ObjectBuilder, RefOr, Type};
use utoipa_axum::router::OpenApiRouter;

use super::{access, audit};

/// The header for the idempotency key of a write.
const IDEMPOTENCY_KEY: &str = "Idempotency-Key";
/// The pattern of a namespace or a name. It rejects names that have only dots.
const SEGMENT: &str = "[A-Za-z0-9._-]*[A-Za-z0-9_-][A-Za-z0-9._-]*";
/// The pattern of a ledger position: `index.n`, or `index` for the last row of an entry.
const POSITION: &str = r"[0-9]{1,19}(\.[0-9]{1,9})?";

const SCHEMA_PREFIX: &str = "#/components/schemas/";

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
        (name = "dead letters", description = "Firings that failed permanently. Run them again or discard them."),
        (name = "secrets", description = "Passwords, keys and URLs for jobs and notification channels. Responses never contain their values."),
        (name = "maintenance", description = "Freezes (maintenance windows) hold schedules, and silences mute their alerts."),
        (name = "namespaces", description = "The quotas and the notification channels of namespaces."),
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

/// Returns the complete document.
pub fn document() -> Value {
    let routes = super::operations().into_iter().map(|build| build());
    let mut document =
        routes.fold(OpenApiRouter::with_openapi(Skeleton::openapi()), OpenApiRouter::routes).into_openapi();
    add_to_writes(&mut document.paths);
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
            parameters.into_iter().flatten().for_each(|parameter| refine_parameter(path, parameter));
        }
    }
    document
        .pointer_mut("/components/schemas")
        .and_then(Value::as_object_mut)
        .into_iter()
        .for_each(name_schemas);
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

/// Adds `Idempotency-Key` and `forward` to all writes that support them. Worker requests, cluster operations, previews
/// and sessions do not. Operations that describe the key themselves do not change.
fn add_to_writes(paths: &mut Paths) {
    for (path, item) in &mut paths.paths {
        let writes = [&mut item.put, &mut item.post, &mut item.patch, &mut item.delete].into_iter().flatten();
        let is_local = path == "/v1/preview" || path.starts_with("/v1/session");
        for write in writes.filter(|write| !is_local && !is_cluster_operation(write) && !has_key(write)) {
            write.parameters.get_or_insert_default().extend([
                parameter(
                    IDEMPOTENCY_KEY,
                    ParameterIn::Header,
                    Type::String,
                    "Repeats of a request with the same key act only once, for 24 hours.",
                ),
                parameter(
                    "forward",
                    ParameterIn::Query,
                    Type::Boolean,
                    "If `false`, a node that is not the leader returns 421 with the leader's address.",
                ),
            ]);
        }
    }
}

fn is_cluster_operation(operation: &Operation) -> bool {
    operation.tags.iter().flatten().any(|tag| tag == "cluster")
}

fn has_key(operation: &Operation) -> bool {
    let mut parameters = operation.parameters.iter().flatten();
    parameters.any(|parameter| matches!(parameter, RefOr::T(parameter) if parameter.name == IDEMPOTENCY_KEY))
}

fn parameter(name: &str, location: ParameterIn, kind: Type, description: &str) -> RefOr<Parameter> {
    let schema = ObjectBuilder::new().schema_type(kind);
    let parameter = ParameterBuilder::new().name(name).parameter_in(location).description(Some(description));
    RefOr::T(parameter.schema(Some(schema)).build())
}

/// Replaces the schema of a parameter with a more exact one.
fn refine_parameter(path: &str, parameter: &mut Value) {
    if let Some(schema) = parameter_schema(path, parameter) {
        parameter["schema"] = schema;
    }
}

fn parameter_schema(path: &str, parameter: &Value) -> Option<Value> {
    let instant = json!({ "type": "string", "format": "date-time" });
    let is_in_path = parameter["in"] == "path";
    Some(match (parameter["name"].as_str()?, path) {
        ("namespace" | "name", _) if is_in_path => {
            json!({ "type": "string", "maxLength": 200, "pattern": format!("^{SEGMENT}$") })
        }
        ("schedule", "/v1/lanes") => {
            let name = pattern_schema(&format!("^({SEGMENT}/)?{SEGMENT}$"));
            json!({ "type": "array", "items": name, "minItems": 1, "maxItems": MAX_LANES })
        }
        ("schedule", _) => pattern_schema(&format!("^({SEGMENT}/)?{SEGMENT}$")),
        ("consistency", _) => enum_schema(&["linearizable", "stale"]),
        ("sort", _) => enum_schema(&["name", "next"]),
        ("status", _) => enum_schema(&CONDITIONS.map(|(name, _)| name)),
        ("state", "/v1/schedules") => enum_schema(&schedule::STATES),
        ("state", "/v1/backfills") => enum_schema(&backfill::STATES),
        ("state", "/v1/dead_letters") => enum_schema(&DEAD_LETTER_STATES.map(|(state, _)| state)),
        ("state", _) => enum_schema(&firing::STATES),
        ("type", _) => json!({ "type": "array", "items": enum_schema(LedgerEvent::EVENT_TYPES) }),
        ("head", _) => {
            json!({ "type": "array", "items": pattern_schema(r"^[0-9]{1,19}\.[0-9]{1,9}:[0-9A-Fa-f]{32}$") })
        }
        ("If-None-Match", _) => enum_schema(&["*"]),
        ("If-Match", _) => pattern_schema(r#"^("[0-9]{1,19}"|[0-9]{1,19})$"#),
        (IDEMPOTENCY_KEY, _) => pattern_schema("^[!-~]{1,255}$"),
        ("Last-Event-ID", _) | ("after", "/v1/ledger/stream") => {
            pattern_schema(&format!("^(now|{POSITION})$"))
        }
        ("after", "/v1/ledger") => pattern_schema(&format!("^{POSITION}$")),
        ("operation", "/v1/audit") => enum_schema(&audit::OPERATIONS),
        ("after" | "before" | "since" | "until" | "at", _) => instant,
        ("as_of", _) => json!({ "anyOf": [pattern_schema("^[0-9]{1,19}$"), instant] }),
        _ => return None,
    })
}

fn pattern_schema(pattern: &str) -> Value {
    json!({ "type": "string", "pattern": pattern })
}

fn enum_schema(words: &[&str]) -> Value {
    json!({ "type": "string", "enum": words })
}

type Schemas = Map<String, Value>;

/// Names the schemas that the derived document repeats or leaves anonymous: the items of pages, and the variants of
/// ledger events and rows. Client generators make a class of each name, and cannot combine a union with further fields.
fn name_schemas(schemas: &mut Schemas) {
    let items: Vec<String> =
        schemas.keys().filter_map(|name| Some(name.strip_prefix("Page_")?.to_owned())).collect();
    for item in items {
        let inline = std::mem::replace(
            &mut schemas[&format!("Page_{item}")]["properties"]["items"]["items"],
            reference(&item),
        );
        schemas.entry(item).or_insert(inline);
    }
    let mut position = schemas["LedgerRow"]["allOf"][1].take();
    position["description"] = "The position of a row in the ledger.".into();
    let (mut events, mut rows) = (Vec::new(), Vec::new());
    for variant in schemas["LedgerEvent"]["oneOf"].take().as_array().into_iter().flatten() {
        let event = merged(schemas, variant);
        let name = camel_case(event["properties"]["type"]["enum"][0].as_str().unwrap_or_default());
        let (event_name, row_name) = (format!("{name}Event"), format!("{name}Row"));
        let description = &event["description"];
        events.push(json!({ "$ref": format!("{SCHEMA_PREFIX}{event_name}"), "description": description }));
        rows.push(json!({ "$ref": format!("{SCHEMA_PREFIX}{row_name}"), "description": description }));
        let parts = [reference(&event_name), reference("RowPosition")];
        schemas.insert(row_name, json!({ "description": description, "allOf": parts }));
        schemas.insert(event_name, event);
    }
    schemas["LedgerEvent"]["oneOf"] = events.into();
    let description = schemas["LedgerRow"]["description"].take();
    schemas["LedgerRow"] = json!({
        "type": "object", "description": description, "oneOf": rows,
        "required": position["required"], "properties": position["properties"],
    });
    schemas.insert("RowPosition".into(), position);
    schemas.sort_keys();
}

fn reference(name: &str) -> Value {
    json!({ "$ref": format!("{SCHEMA_PREFIX}{name}") })
}

/// Returns one object with the fields of all parts of a schema.
fn merged(schemas: &Schemas, schema: &Value) -> Value {
    if let Some(target) =
        schema["$ref"].as_str().and_then(|target| schemas.get(target.strip_prefix(SCHEMA_PREFIX)?))
    {
        return merged(schemas, target);
    }
    let Some(parts) = schema["allOf"].as_array() else { return schema.clone() };
    let (mut required, mut properties) = (Vec::new(), Map::new());
    for part in parts.iter().map(|part| merged(schemas, part)) {
        required.extend(part["required"].as_array().cloned().unwrap_or_default());
        properties.extend(part["properties"].as_object().cloned().unwrap_or_default());
    }
    json!({ "type": "object", "description": schema["description"], "required": required, "properties": properties })
}

fn camel_case(name: &str) -> String {
    let words = name.split('_').filter_map(|word| word.split_at_checked(1));
    words.map(|(first, rest)| first.to_uppercase() + rest).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use crate::http::operations;

    #[test]
    fn a_schema_name_belongs_to_one_type() {
        let mut schemas = BTreeMap::new();
        for (name, schema) in operations().into_iter().flat_map(|build| build().0) {
            let known = schemas.entry(name.clone()).or_insert_with(|| schema.clone());
            assert!(*known == schema, "two types with a schema are called {name}: rename one");
        }
        assert!(schemas.len() > 50, "{} schemas", schemas.len());
    }
}
