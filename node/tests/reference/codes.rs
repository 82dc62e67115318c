//! The tables of `errors.md` and `ledger-events.md`. The text around them is written by hand.

use std::fmt::Write;

use campanile_api::problem::Code;

use super::{cell, check_file, read_file};

/// Compares the rows of the table that has this header with `rows`, or replaces them.
#[track_caller]
fn check_table(name: &str, header: &str, rows: &str) {
    let start = format!(
        "<!-- This table is generated from the code; do not edit it. -->\n\n{header}\n|---|---|---|\n"
    );
    let page = read_file(name);
    let (before, rest) = page.split_once(&start).unwrap_or_else(|| panic!("{name} lacks:\n{start}"));
    let (_, after) = rest.split_once("\n\n").unwrap();
    check_file(name, &format!("{before}{start}{rows}\n{after}"));
}

#[test]
fn the_table_of_the_error_codes_is_current() {
    let mut codes = Code::ALL.to_vec();
    codes.sort_by_key(|code| code.status());
    let mut rows = String::new();
    for code in codes {
        let source = code.manual().map(|address| address.replace("/docs/", "../").replace(".html", ".md"));
        let link = source.map(|source| format!(" See [the details]({source}).")).unwrap_or_default();
        writeln!(rows, "| {} | `{}` | {}{link} |", code.status(), code.as_str(), cell(code.description()))
            .unwrap();
    }
    check_table("errors.md", "| HTTP status | `code` | what it means, and what to do |", &rows);
}

#[test]
fn the_table_of_the_ledger_events_is_current() {
    let document = campanile_server::http::openapi_document();
    let mut rows = String::new();
    for variant in document["components"]["schemas"]["LedgerEvent"]["oneOf"].as_array().unwrap() {
        let event = document.pointer(&variant["$ref"].as_str().unwrap()[1..]).unwrap();
        let properties = event["properties"].as_object().unwrap();
        // The page describes the fields that all events of a firing have once, above the table.
        let is_about_firing = properties.contains_key("run");
        let common: &[&str] =
            if is_about_firing { &["type", "uid", "scheduled_at", "run"] } else { &["type"] };
        let own = properties.keys().filter(|name| !common.contains(&name.as_str()));
        let fields: Vec<String> = own.map(|name| format!("`{name}`")).collect();
        let name = properties["type"]["enum"][0].as_str().unwrap();
        let description = cell(event["description"].as_str().unwrap());
        writeln!(rows, "| `{name}` | {description} | {} |", fields.join(", ")).unwrap();
    }
    check_table("ledger-events.md", "| type | what happened | fields |", &rows);
}
