//! Adds schemas for parameters that have a format or a list of values. The annotations of the handlers describe their
//! purpose.

use serde_json::{Value, json};
use utoipa::openapi::path::{Operation, Parameter, ParameterBuilder, ParameterIn, Paths};
use utoipa::openapi::{ObjectBuilder, RefOr, Type};

use super::super::audit;
use campanile_api::dead_letter::DEAD_LETTER_STATES;
use campanile_api::lane::MAX_LANES;
use campanile_api::ledger::LedgerEvent;
use campanile_api::overview::CONDITIONS;
use campanile_api::{backfill, firing, schedule};

/// The header for the idempotency key of a write.
const KEY: &str = "Idempotency-Key";
/// The pattern of a namespace or a name. It rejects names that have only dots.
const SEGMENT: &str = "[A-Za-z0-9._-]*[A-Za-z0-9_-][A-Za-z0-9._-]*";
/// The pattern of a ledger position: `index.n`, or `index` for the last row of an entry.
const POSITION: &str = r"[0-9]{1,19}(\.[0-9]{1,9})?";

/// Adds `Idempotency-Key` and `forward` to all writes that support them. Worker requests, cluster operations, previews
/// and sessions do not. Operations that describe the key themselves do not change.
pub(super) fn add_to_writes(paths: &mut Paths) {
    for (path, item) in &mut paths.paths {
        let writes = [&mut item.put, &mut item.post, &mut item.patch, &mut item.delete].into_iter().flatten();
        let is_local = path == "/v1/preview" || path.starts_with("/v1/session");
        for write in writes.filter(|write| !is_local && !is_of_cluster(write) && !has_key(write)) {
            write.parameters.get_or_insert_default().extend([
                parameter(
                    KEY,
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

fn is_of_cluster(operation: &Operation) -> bool {
    operation.tags.iter().flatten().any(|tag| tag == "cluster")
}

fn has_key(operation: &Operation) -> bool {
    let mut parameters = operation.parameters.iter().flatten();
    parameters.any(|parameter| matches!(parameter, RefOr::T(parameter) if parameter.name == KEY))
}

fn parameter(name: &str, place: ParameterIn, kind: Type, description: &str) -> RefOr<Parameter> {
    let schema = ObjectBuilder::new().schema_type(kind);
    let parameter = ParameterBuilder::new().name(name).parameter_in(place).description(Some(description));
    RefOr::T(parameter.schema(Some(schema)).build())
}

/// Replaces the schema of a parameter with a more exact one.
pub(super) fn describe(path: &str, parameter: &mut Value) {
    if let Some(schema) = schema(path, parameter) {
        parameter["schema"] = schema;
    }
}

fn schema(path: &str, parameter: &Value) -> Option<Value> {
    let instant = json!({ "type": "string", "format": "date-time" });
    let is_in_path = parameter["in"] == "path";
    Some(match (parameter["name"].as_str()?, path) {
        ("namespace" | "name", _) if is_in_path => {
            json!({ "type": "string", "maxLength": 200, "pattern": format!("^{SEGMENT}$") })
        }
        ("schedule", "/v1/lanes") => {
            let name = text(&format!("^({SEGMENT}/)?{SEGMENT}$"));
            json!({ "type": "array", "items": name, "minItems": 1, "maxItems": MAX_LANES })
        }
        ("schedule", _) => text(&format!("^({SEGMENT}/)?{SEGMENT}$")),
        ("consistency", _) => word(&["linearizable", "stale"]),
        ("sort", _) => word(&["name", "next"]),
        ("status", _) => word(&CONDITIONS.map(|(name, _)| name)),
        ("state", "/v1/schedules") => word(&schedule::STATES),
        ("state", "/v1/backfills") => word(&backfill::STATES),
        ("state", "/v1/dead_letters") => word(&DEAD_LETTER_STATES.map(|(state, _)| state)),
        ("state", _) => word(&firing::STATES),
        ("type", _) => json!({ "type": "array", "items": word(LedgerEvent::EVENT_TYPES) }),
        ("head", _) => {
            json!({ "type": "array", "items": text(r"^[0-9]{1,19}\.[0-9]{1,9}:[0-9A-Fa-f]{32}$") })
        }
        ("If-None-Match", _) => word(&["*"]),
        ("If-Match", _) => text(r#"^("[0-9]{1,19}"|[0-9]{1,19})$"#),
        (KEY, _) => text("^[!-~]{1,255}$"),
        ("Last-Event-ID", _) | ("after", "/v1/ledger/stream") => text(&format!("^(now|{POSITION})$")),
        ("after", "/v1/ledger") => text(&format!("^{POSITION}$")),
        ("operation", "/v1/audit") => word(&audit::OPERATIONS),
        ("after" | "before" | "since" | "until" | "at", _) => instant,
        ("as_of", _) => json!({ "anyOf": [text("^[0-9]{1,19}$"), instant] }),
        _ => return None,
    })
}

fn text(pattern: &str) -> Value {
    json!({ "type": "string", "pattern": pattern })
}

fn word(words: &[&str]) -> Value {
    json!({ "type": "string", "enum": words })
}
