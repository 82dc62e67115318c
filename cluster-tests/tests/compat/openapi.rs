//! Every request that the OpenAPI document of the previous release allows is still allowed, and every response keeps its fields.
//!
//! Both documents become a list of elements: routes, parameters, bodies, statuses, headers and fields.

use std::collections::{BTreeMap, BTreeSet};

use campanile_cluster_tests::cluster::{Cluster, Options};
use campanile_testkit::seed::Seed;
use serde_json::{Value, json};

use crate::compat::frozen;

const UPPER_LIMITS: [&str; 4] = ["maximum", "maxLength", "maxItems", "maxProperties"];
const LOWER_LIMITS: [&str; 4] = ["minimum", "minLength", "minItems", "minProperties"];
/// Keywords whose value must stay.
const FIXED: [&str; 3] = ["operationId", "x-scope", "default"];

/// The path to an element, such as `GET /v1/schedules`, `response 200`, `application/json`, `.items`, `[]`, `.name`.
type ElementPath = Vec<String>;

#[derive(Debug, Default)]
struct Element {
    is_required: bool,
    /// Empty if every type is allowed.
    types: BTreeSet<String>,
    /// Empty if every value is allowed.
    values: BTreeSet<String>,
    keywords: BTreeMap<&'static str, Value>,
}

#[tokio::test]
async fn no_route_or_field_was_removed_and_no_input_became_required() {
    let cluster = Cluster::start(Options { nodes: 1, ..Options::new(Seed::from_environment()) }).await;
    let current = cluster.api(1).get("/v1/openapi.json").await.unwrap().body;
    frozen::assert_still_offered(&breaks(&frozen::PREVIOUS.json("openapi.json.xz"), &current));
}

fn breaks(released: &Value, current: &Value) -> Vec<String> {
    let (released, current) = (Elements::collect(released), Elements::collect(current));
    let mut breaks = Vec::new();
    for (path, old) in &released {
        let found = match current.get(path) {
            Some(new) => differences(old, new, is_input(path)),
            None if has_parent(&current, path) => vec!["was removed".to_owned()],
            None => Vec::new(),
        };
        breaks.extend(found.iter().map(|what| format!("`{}` {what}", path.join(" "))));
    }
    for (path, new) in current.iter().filter(|(path, _)| !released.contains_key(*path)) {
        if new.is_required && is_input(path) && has_parent(&released, path) {
            breaks.push(format!("`{}` is new and required", path.join(" ")));
        }
    }
    breaks
}

fn is_input(path: &ElementPath) -> bool {
    path.get(1).is_some_and(|part| !part.starts_with("response"))
}

fn has_parent(elements: &BTreeMap<ElementPath, Element>, path: &ElementPath) -> bool {
    path.len() == 1 || elements.contains_key(&path[..path.len() - 1])
}

/// An input may allow more than before. A response may have more values of an enum, but no other types.
fn differences(old: &Element, new: &Element, is_input: bool) -> Vec<String> {
    let covers = |wide: &BTreeSet<String>, narrow: &BTreeSet<String>| {
        wide.is_empty() || !narrow.is_empty() && wide.is_superset(narrow)
    };
    let mut found = Vec::new();
    if !(if is_input { covers(&new.types, &old.types) } else { covers(&old.types, &new.types) }) {
        found.push(format!("had the types {:?}, and now has {:?}", old.types, new.types));
    }
    if !new.values.is_empty() {
        found.extend(old.values.difference(&new.values).map(|value| format!("has lost the value {value}")));
    }
    if is_input && old.values.is_empty() && !new.values.is_empty() {
        found.push(format!("now allows only {:?}", new.values));
    }
    match (is_input, old.is_required, new.is_required) {
        (true, false, true) => found.push("is now required".to_owned()),
        (false, true, false) => found.push("can now be missing".to_owned()),
        _ => {}
    }
    for keyword in FIXED.into_iter().chain(UPPER_LIMITS).chain(LOWER_LIMITS) {
        let [was, is] = [old, new].map(|element| element.keywords.get(keyword).unwrap_or(&Value::Null));
        let number = |value: &Value, missing| value.as_f64().unwrap_or(missing);
        let is_broken = match keyword {
            // Every token that may operate or write may also read.
            "x-scope" if is == "read" && (was == "operate" || was == "write") => false,
            _ if FIXED.contains(&keyword) => !was.is_null() && was != is,
            _ if UPPER_LIMITS.contains(&keyword) => is_input && number(is, f64::MAX) < number(was, f64::MAX),
            _ => is_input && number(is, f64::MIN) > number(was, f64::MIN),
        };
        if is_broken {
            found.push(format!("had {keyword} {was}, and now has {is}"));
        }
    }
    found
}

/// Collects the elements of a document.
struct Elements<'a> {
    document: &'a Value,
    found: BTreeMap<ElementPath, Element>,
}

impl<'a> Elements<'a> {
    fn collect(document: &'a Value) -> BTreeMap<ElementPath, Element> {
        let mut elements = Self { document, found: BTreeMap::new() };
        for (path, methods) in fields(&document["paths"]) {
            for (method, operation) in fields(methods) {
                elements.operation(&vec![format!("{} {path}", method.to_uppercase())], operation);
            }
        }
        elements.found
    }

    fn operation(&mut self, route: &ElementPath, operation: &'a Value) {
        self.schema(route, operation);
        for parameter in items(&operation["parameters"]) {
            let [kind, name] = ["in", "name"].map(|field| parameter[field].as_str().unwrap());
            let path = self.add(route, format!("{kind} {name}"), parameter["required"] == true);
            self.schema(&path, &parameter["schema"]);
        }
        let request = operation.get("requestBody").map(|body| ("request".to_owned(), body));
        let responses =
            fields(&operation["responses"]).map(|(status, body)| (format!("response {status}"), body));
        for (name, message) in responses.chain(request) {
            let path = self.add(route, name, message["required"] == true);
            for (name, part) in fields(&message["content"]).chain(fields(&message["headers"])) {
                let path = self.add(&path, name.clone(), false);
                self.schema(&path, &part["schema"]);
            }
        }
    }

    fn add(&mut self, parent: &ElementPath, name: String, is_required: bool) -> ElementPath {
        let path = [&parent[..], &[name]].concat();
        self.found.entry(path.clone()).or_default().is_required |= is_required;
        path
    }

    fn schema(&mut self, path: &ElementPath, schema: &'a Value) {
        // Ends the descent into a schema that contains itself.
        const DEEPEST: usize = 24;
        if path.len() > DEEPEST {
            return;
        }
        let element = self.found.entry(path.clone()).or_default();
        let types = items(&schema["type"]).chain([&schema["type"]]).filter_map(Value::as_str);
        element.types.extend(types.map(str::to_owned));
        element.values.extend(items(&schema["enum"]).map(Value::to_string));
        for keyword in FIXED.into_iter().chain(UPPER_LIMITS).chain(LOWER_LIMITS) {
            element.keywords.extend(schema.get(keyword).map(|value| (keyword, value.clone())));
        }
        for (name, field) in fields(&schema["properties"]) {
            let path = self.add(path, format!(".{name}"), items(&schema["required"]).any(|one| one == name));
            self.schema(&path, field);
        }
        for (keyword, name) in [("items", "[]"), ("additionalProperties", ".*")] {
            if schema[keyword].is_object() {
                let path = self.add(path, name.to_owned(), false);
                self.schema(&path, &schema[keyword]);
            }
        }
        for part in items(&schema["allOf"]).chain(self.target(schema)) {
            self.schema(path, part);
        }
        let variants: Vec<&Value> = items(&schema["oneOf"]).chain(items(&schema["anyOf"])).collect();
        let has_choice = variants.iter().filter(|variant| variant["type"] != "null").count() > 1;
        for variant in variants {
            match self.variant_name(variant).filter(|_| has_choice) {
                Some(name) => {
                    let path = self.add(path, format!("({name})"), false);
                    self.schema(&path, variant);
                }
                None => self.schema(path, variant),
            }
        }
    }

    fn target(&self, schema: &Value) -> Option<&'a Value> {
        self.document.pointer(schema["$ref"].as_str()?.strip_prefix('#')?)
    }

    /// Returns the value of the field `type` that selects a variant, or else the name of its schema.
    fn variant_name(&self, variant: &'a Value) -> Option<&'a str> {
        self.tag(variant).or_else(|| variant["$ref"].as_str()?.rsplit('/').next())
    }

    fn tag(&self, schema: &'a Value) -> Option<&'a str> {
        let mut parts = items(&schema["allOf"]).chain(self.target(schema));
        schema["properties"]["type"]["enum"][0].as_str().or_else(|| parts.find_map(|part| self.tag(part)))
    }
}

fn fields(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

fn items(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}

#[test]
fn each_kind_of_break_is_found_and_additions_are_not() {
    let schema = json!({
        "required": ["a"],
        "properties": { "a": { "type": "string", "enum": ["x", "y"] }, "b": { "type": "integer", "maximum": 9 } },
    });
    let body = json!({ "content": { "json": { "schema": { "$ref": "#/schema" } } } });
    let operation = json!({ "requestBody": body, "responses": { "200": body } });
    let released = json!({ "paths": { "/p": { "put": operation } }, "schema": schema });
    let after = |pointer: &str, value: Value| {
        let mut current = released.clone();
        *current.pointer_mut(pointer).unwrap() = value;
        breaks(&released, &current).join("; ").replace("PUT /p ", "")
    };
    let more =
        json!({ "a": { "type": "string", "enum": ["x", "y", "z"] }, "b": { "type": "integer" }, "c": {} });
    assert_eq!(after("/schema/properties", more), "");
    assert_eq!(after("/paths", json!({})), "`PUT /p` was removed");
    assert_eq!(after("/paths/~1p/put/responses", json!({})), "`response 200` was removed");
    assert_eq!(
        after("/schema/required", json!(["b"])),
        "`request json .b` is now required; `response 200 json .a` can now be missing"
    );
    assert_eq!(
        after("/schema/properties/b/maximum", json!(8)),
        "`request json .b` had maximum 9, and now has 8"
    );
    assert!(after("/schema/properties/a/enum", json!(["x"])).contains(".a` has lost the value \"y\""));
    assert!(
        after("/schema/properties/b/type", json!(["integer", "null"]))
            .starts_with("`response 200 json .b` had")
    );
    let other = json!({ "required": ["a", "c"], "properties": { "a": schema["properties"]["a"], "c": {} } });
    assert!(after("/schema", other).ends_with("json .b` was removed; `request json .c` is new and required"));
}
