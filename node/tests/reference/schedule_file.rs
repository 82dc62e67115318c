//! `schedule.schema.json`, and `schedule-fields.md`, which has a table for each object of that schema.

use std::fmt::Write;

use serde_json::Value;

use super::{cell, check, check_file, items};
use crate::serve_support::campanile;

fn printed_schema() -> String {
    String::from_utf8(campanile().args(["schedule", "schema"]).output().unwrap().stdout).unwrap()
}

#[test]
fn the_schema_is_current() {
    check_file("schedule.schema.json", &printed_schema());
}

#[test]
fn the_page_of_the_fields_is_current() {
    let schema: Value = serde_json::from_str(&printed_schema()).unwrap();
    let mut page = Page { definitions: &schema["definitions"], sections: vec![("Schedule", String::new())] };
    let mut body = String::new();
    // Writing a section adds those of its objects, so each object is named by its shortest path.
    let mut next = 0;
    while let Some((name, path)) = page.sections.get(next).cloned() {
        body += &page.section(name, &path);
        next += 1;
    }
    // The documents with a `kind` have the fields of requests, which the page of the API lists.
    let is_of_schedule = |(name, _): &(&String, _)| {
        !name.ends_with("Document") && !["Rate", "TimeRange"].contains(&name.as_str())
    };
    for (name, definition) in page.definitions.as_object().unwrap().iter().filter(is_of_schedule) {
        let is_shown = page.sections.iter().any(|(shown, _)| shown == name);
        assert!(is_shown || definition.get("properties").is_none(), "the fields of {name} are on no page");
    }
    check(
        "schedule-fields.md",
        "Fields of a schedule",
        "This page has every field of a schedule, as you write it in a [YAML or JSON file](../guides/manage-schedules.md) or \
         send it to the API. `campanile schedule schema` prints the same as a [JSON Schema](schedule.schema.json). \
         [Schedules](schedules.md) and [delivery](delivery.md) explain the rules behind the fields.\n\n\
         A duration is written as `90s` or `1h30m`, with the units `d`, `h`, `m`, `s` and `ms`. A timestamp is in RFC 3339, \
         such as `2026-12-01T01:30:00Z`. A size is written as `512MiB` or `2GB`. `null` is the same as leaving a field out.",
        &body,
    );
}

struct Page<'a> {
    definitions: &'a Value,
    /// The name of each object in the schema, with its path in a schedule.
    sections: Vec<(&'a str, String)>,
}

impl<'a> Page<'a> {
    fn section(&mut self, name: &'a str, path: &str) -> String {
        let object = &self.definitions[name];
        let mut text = format!("\n## {}\n\n{}\n\n", heading(name, path), cell(description(object).unwrap()));
        text += "| field | type | default | meaning |\n|---|---|---|---|\n";
        let is_required = |field: &str| items(&object["required"]).any(|required| required == field);
        let mut fields: Vec<_> = object["properties"].as_object().unwrap().iter().collect();
        fields.retain(|(_, schema)| schema["readOnly"] != true);
        fields.sort_by_key(|(field, _)| (!is_required(field), *field));
        for (field, schema) in fields {
            let mut types = self.types(schema, format!("{path}.{field}").trim_start_matches('.'));
            if field == "period" {
                // It has the type of a spec, but a node accepts only those that repeat by the clock.
                types.retain(|link| !link.starts_with("[at]") && !link.starts_with("[fixed_delay]"));
            }
            let types = types.join(" or ");
            let default = match &schema["default"] {
                _ if is_required(field) => "required".to_owned(),
                Value::Null => String::new(),
                Value::String(text) => format!("`{text}`"),
                other => format!("`{other}`"),
            };
            let meaning = description(schema).unwrap_or_else(|| panic!("{name}.{field} has no doc comment"));
            writeln!(text, "| `{field}` | {types} | {default} | {} |", cell(meaning)).unwrap();
        }
        text
    }

    /// Returns the types that a value can have, in words, without `null`.
    fn types(&mut self, schema: &'a Value, path: &str) -> Vec<String> {
        if let Some(target) = schema["$ref"].as_str() {
            return self.named_type(target.rsplit('/').next().unwrap(), path);
        }
        if schema["enum"].is_array() {
            return items(&schema["enum"])
                .filter_map(Value::as_str)
                .map(|word| format!("`{word}`"))
                .collect();
        }
        let variants: Vec<_> = variants(schema).collect();
        if !variants.is_empty() {
            return variants.into_iter().flat_map(|variant| self.types(variant, path)).collect();
        }
        let text = match schema["type"].as_str().or(schema["type"][0].as_str()) {
            None => "any JSON".to_owned(),
            Some("null") => return Vec::new(),
            Some("array") => {
                format!("list of {}", self.types(&schema["items"], &format!("{path}[]")).join(" or "))
            }
            Some("object") => {
                format!("map of {}", self.types(&schema["additionalProperties"], path).join(" or "))
            }
            Some("integer") if schema["maximum"].is_number() => {
                format!("integer, {} to {}", schema["minimum"], schema["maximum"])
            }
            Some(other) => other.to_owned(),
        };
        vec![text]
    }

    /// Links to the section of an object, and adds that section if it is new.
    fn named_type(&mut self, name: &'a str, path: &str) -> Vec<String> {
        let definition = &self.definitions[name];
        match name {
            "DurationText" => return vec!["duration".into()],
            "Rfc3339" => return vec!["timestamp".into()],
            "ByteSize" => return vec!["size".into()],
            _ if definition.get("properties").is_none() => return self.types(definition, path),
            _ => {}
        }
        if self.sections.iter().all(|(known, _)| *known != name) {
            self.sections.push((name, path.to_owned()));
        }
        let (_, path) = self.sections.iter().find(|(known, _)| *known == name).unwrap();
        let title = heading(name, path);
        let anchor = title.to_lowercase().replace(' ', "-").replace(['`', '.', '[', ']'], "");
        vec![format!("[{}](#{anchor})", label(name))]
    }
}

/// Returns the title of an object: its path, unless it has several, or shares the path with other objects.
fn heading(name: &str, path: &str) -> String {
    match name {
        "Schedule" => "Top level".to_owned(),
        "Secret" => "Secret reference".to_owned(),
        "Action" => "`on_failure` and `on_success`".to_owned(),
        "CronFields" | "EveryFields" | "AtFields" | "RuleFields" | "FixedDelayFields" => {
            format!("`specs` with `{}`", label(name))
        }
        _ if path.ends_with("[]") => format!("`{}` with `{}`", path.trim_end_matches("[]"), label(name)),
        _ => format!("`{path}`"),
    }
}

/// Returns a word for an object, such as `cron` for `CronFields`.
fn label(name: &str) -> String {
    match name {
        "RuleFields" => "rrule".to_owned(),
        "FixedDelayFields" => "fixed_delay".to_owned(),
        "CatchUpFields" => "catch-up".to_owned(),
        _ => {
            name.replace("Fields", "").replace("Excluded", "").replace("QueueTarget", "queue").to_lowercase()
        }
    }
}

fn variants(schema: &Value) -> impl Iterator<Item = &Value> {
    items(&schema["oneOf"]).chain(items(&schema["anyOf"]))
}

fn description(schema: &Value) -> Option<&str> {
    schema["description"].as_str().or_else(|| variants(schema).find_map(description))
}
