//! `campanile schedule schema`: the JSON Schema of schedule files, for editors and CI.
//!
//! It is derived from the OpenAPI document, and so from the types of the API. Those describe responses too, which have
//! every field and must tolerate new ones. A file can leave fields out and has shorthands, but an unknown field is an error.

use campanile_api::resource::{Kind, name_field};
use serde_json::{Map, Value, json};

use crate::input::manifest::RESPONSE_ONLY_FIELDS;
use crate::terminal::error::CliError;
use crate::terminal::io::Io;

/// Editors support this draft best.
const DIALECT: &str = "http://json-schema.org/draft-07/schema#";

/// The values that can be `{"secret": "NAME"}` instead of a string.
const STRINGS_OR_SECRETS: [&str; 8] = [
    "/Command/properties/env/additionalProperties",
    "/Webhook/properties/headers/additionalProperties",
    "/Notify/properties/slack",
    "/Notify/properties/pagerduty",
    "/Notify/properties/webhook",
    "/NotifyDocument/properties/slack",
    "/NotifyDocument/properties/pagerduty",
    "/NotifyDocument/properties/webhook",
];

/// The other kinds of documents, each with the schema of its own request.
const RESOURCES: [(Kind, &str); 4] = [
    (Kind::Calendar, "CalendarRequest"),
    (Kind::Queue, "QueueRequest"),
    (Kind::Quota, "NamespaceLimits"),
    (Kind::Notify, "Notify"),
];

pub(crate) fn print(openapi: &Value, io: &mut Io<'_>) -> Result<(), CliError> {
    Ok(writeln!(io.out, "{:#}", file_schema(&openapi["components"]["schemas"]))?)
}

/// Returns the schema of one YAML or JSON document, in each form that [`crate::input::manifest`] reads.
fn file_schema(components: &Value) -> Value {
    let mut definitions = Map::new();
    define("Schedule", schedule(components), components, &mut definitions);
    let mut document = reference("Schedule");
    for (kind, request) in RESOURCES {
        let name = format!("{request}Document");
        define(&name, resource(kind, &components[request]), components, &mut definitions);
        let has_kind = json!({ "required": ["kind"], "properties": { "kind": { "const": kind.as_str() } } });
        document = json!({ "if": has_kind, "then": reference(&name), "else": document });
    }
    definitions.insert("Document".into(), document);
    let mut definitions = Value::Object(definitions);
    allow_shorthands(&mut definitions);

    let list = json!({ "type": "array", "items": reference("Document") });
    json!({
        "$schema": DIALECT,
        "title": "Campanile schedule file",
        "description": "A schedule or a document with a `kind`, a list of them, or an object with such a list in `items`.",
        "type": ["object", "array", "null"],
        "if": { "type": "array" },
        "then": list,
        "else": {
            "if": { "required": ["items"] },
            "then": { "properties": { "items": list } },
            "else": reference("Document"),
        },
        "definitions": definitions,
    })
}

fn reference(name: &str) -> Value {
    json!({ "$ref": format!("#/definitions/{name}") })
}

/// Joins the name and the definition of a schedule, because `allOf` cannot reject unknown fields.
fn schedule(components: &Value) -> Value {
    let parts = [&components["NamedDefinition"]["allOf"][1], &components["ScheduleDefinition"]];
    let mut fields: Map<_, _> = parts
        .into_iter()
        .filter_map(|part| part["properties"].as_object())
        .flatten()
        .map(clone_entry)
        .collect();
    let segment = fields["namespace"]["pattern"].as_str().unwrap_or_default().trim_matches(['^', '$']);
    let name = json!({
        "type": "string",
        "description": "The name of the schedule in its namespace, or `namespace/name`.",
        "pattern": format!("^({segment}/)?{segment}$"),
    });
    fields.insert("name".into(), name);
    let kinds: Vec<_> = ["schedule"].into_iter().chain(Kind::ALL.map(|(name, _)| name)).collect();
    fields.insert(
        "kind".into(),
        json!({ "description": "What the document is. The default is `schedule`.", "enum": kinds }),
    );
    let backfill = "`true` is short for `catch_up: {mode: all, window: unlimited}`.";
    fields
        .insert("automatic_backfill".into(), json!({ "type": ["boolean", "null"], "description": backfill }));
    for field in RESPONSE_ONLY_FIELDS {
        let description = "Printed by `campanile schedule get`, and ignored in a file.";
        fields.insert(field.into(), json!({ "readOnly": true, "description": description }));
    }
    json!({
        "type": "object",
        "description": "A schedule. It needs `name`, `target`, and either `specs` or `after`.",
        "required": ["name", "target"],
        "anyOf": [{ "required": ["specs"] }, { "required": ["after"] }],
        "properties": fields,
    })
}

/// Adds the kind and the name to the fields of a request.
fn resource(kind: Kind, request: &Value) -> Value {
    let mut schema = request.clone();
    schema["properties"]["kind"] = json!({ "const": kind.as_str(), "description": "What the document is." });
    schema["properties"][name_field(kind)] =
        json!({ "type": "string", "description": format!("Its {}.", name_field(kind)) });
    // Channels without a namespace are those of the cluster.
    schema["required"] =
        if kind == Kind::Notify { json!(["kind"]) } else { json!(["kind", name_field(kind)]) };
    schema
}

fn clone_entry((name, value): (&String, &Value)) -> (String, Value) {
    (name.clone(), value.clone())
}

/// Adds a definition, and the components that it refers to.
fn define(name: &str, mut schema: Value, components: &Value, definitions: &mut Map<String, Value>) {
    let mut used = Vec::new();
    convert(&mut schema, &mut used);
    definitions.insert(name.into(), schema);
    for name in used {
        if !definitions.contains_key(&name) {
            define(&name, components[&name].clone(), components, definitions);
        }
    }
}

/// Converts a schema of the API to one for files, and adds the names of the components that it refers to to `used`.
fn convert(schema: &mut Value, used: &mut Vec<String>) {
    let Some(keywords) = schema.as_object_mut() else { return };
    for (keyword, value) in &mut *keywords {
        match (keyword.as_str(), value) {
            ("$ref", Value::String(target)) => {
                let name = target.rsplit('/').next().unwrap_or_default().to_owned();
                *target = format!("#/definitions/{name}");
                used.push(name);
            }
            ("properties", Value::Object(fields)) => {
                fields.values_mut().for_each(|field| convert(field, used))
            }
            ("oneOf" | "anyOf", Value::Array(variants)) => {
                variants.iter_mut().for_each(|variant| convert(variant, used));
            }
            ("items" | "additionalProperties", inner) => convert(inner, used),
            _ => {}
        }
    }
    if let Some(fields) = keywords.get("properties").cloned() {
        keywords.insert("additionalProperties".into(), false.into());
        if let Some(Value::Array(required)) = keywords.get_mut("required") {
            required.retain(|name| name.as_str().is_some_and(|name| fields[name].get("default").is_none()));
        }
    }
    // On an empty line, yaml-language-server counts its own placeholder as a field, and then completes none of the
    // `properties` beside this limit.
    if let Some(limit) = keywords.shift_remove("maxProperties") {
        keywords.insert("allOf".into(), json!([{ "maxProperties": limit }]));
    }
    // Strict validators reject `int32` and `int64`, which only OpenAPI knows.
    if keywords.get("format").and_then(Value::as_str).is_some_and(|format| format.starts_with("int")) {
        keywords.shift_remove("format");
    }
    // Editors complete the values of an `enum`, but not those of a pattern.
    if let Some(mut values) = keywords.get("pattern").and_then(Value::as_str).and_then(alternatives) {
        values.extend(keywords.get("type").is_some_and(Value::is_array).then_some(Value::Null));
        keywords.shift_remove("pattern");
        keywords.insert("enum".into(), values.into());
    }
}

/// Returns the words of a pattern such as `^(keep|delete)$`.
fn alternatives(pattern: &str) -> Option<Vec<Value>> {
    let words = pattern.strip_prefix("^(")?.strip_suffix(")$")?;
    let is_plain = words.chars().all(|letter| letter.is_ascii_alphabetic() || "_|".contains(letter));
    is_plain.then(|| words.split('|').map(Value::from).collect())
}

/// Adds the forms that only requests have.
fn allow_shorthands(definitions: &mut Value) {
    definitions["Secret"] = json!({
        "type": "object",
        "description": "Takes the value from a secret of the cluster, so that the schedule does not contain it.",
        "required": ["secret"],
        "properties": { "secret": { "type": "string", "description": "The name of the secret." } },
        "additionalProperties": false,
    });
    let actions = json!({ "type": "array", "items": reference("Action") });
    let lists = [
        ("/Command/properties/env_file", json!({ "type": "string" })),
        ("/Schedule/properties/on_failure", actions.clone()),
        ("/Schedule/properties/on_success", actions),
    ];
    let secrets = STRINGS_OR_SECRETS.map(|pointer| (pointer, reference("Secret")));
    for (pointer, shorthand) in lists.into_iter().chain(secrets) {
        if let Some(schema) = definitions.pointer_mut(pointer) {
            *schema = json!({ "anyOf": [schema.take(), shorthand] });
        }
    }
}
