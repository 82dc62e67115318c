//! Gives names to schemas that the derived document repeats or leaves without one. Generators of clients make a class of each
//! name, and cannot combine a union with further fields.

use serde_json::{Map, Value, json};

type Schemas = Map<String, Value>;

const PREFIX: &str = "#/components/schemas/";

/// Names the items of pages, and the variants of ledger events and rows.
pub(super) fn add(schemas: &mut Schemas) {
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
    position["description"] = "The place of a row in the ledger.".into();
    let (mut events, mut rows) = (Vec::new(), Vec::new());
    for variant in schemas["LedgerEvent"]["oneOf"].take().as_array().into_iter().flatten() {
        let event = merged(schemas, variant);
        let name = camel_case(event["properties"]["type"]["enum"][0].as_str().unwrap_or_default());
        let (event_name, row_name) = (format!("{name}Event"), format!("{name}Row"));
        let description = &event["description"];
        events.push(json!({ "$ref": format!("{PREFIX}{event_name}"), "description": description }));
        rows.push(json!({ "$ref": format!("{PREFIX}{row_name}"), "description": description }));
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
    json!({ "$ref": format!("{PREFIX}{name}") })
}

/// Returns one object with the fields of all parts of a schema.
fn merged(schemas: &Schemas, schema: &Value) -> Value {
    if let Some(target) = schema["$ref"].as_str().and_then(|target| schemas.get(target.strip_prefix(PREFIX)?))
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
