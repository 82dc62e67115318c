//! Most pages in `docs/reference/` are generated from the code. These tests fail when a committed page is not current, and so
//! when a field, a flag or a variable is on no page. `DOCS_UPDATE=1 cargo test --test node_tests reference::`
//! writes them again.

mod codes;
mod command_line;
mod schedule_file;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::path::{Path, PathBuf};

use campanile_testkit::ports::free_port;
use serde_json::Value;
use tempfile::TempDir;

use crate::serve_support::{Running, tls_config};

/// Compares a page with the committed one, or writes it.
#[track_caller]
fn check(name: &str, title: &str, introduction: &str, body: &str) {
    let notice = "<!-- Generated from the code; do not edit. -->";
    check_file(name, &format!("# {title}\n\n{notice}\n\n{introduction}\n\n{}\n", body.trim()));
}

fn path_of(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference").join(name)
}

fn read_file(name: &str) -> String {
    std::fs::read_to_string(path_of(name)).unwrap_or_default()
}

#[track_caller]
fn check_file(name: &str, content: &str) {
    if std::env::var_os("DOCS_UPDATE").is_some() {
        std::fs::write(path_of(name), content).unwrap();
    }
    assert!(
        read_file(name) == content,
        "docs/reference/{name} is not current; run DOCS_UPDATE=1 cargo test --test node_tests reference::"
    );
}

/// Makes a text safe inside a cell of a Markdown table.
fn cell(text: &str) -> String {
    text.trim().replace('|', "\\|").replace('\n', " ")
}

#[test]
fn the_configuration_page_is_current() {
    let defaults = std::fs::read_to_string(
        Path::new(env!("CARGO_MANIFEST_DIR")).join("server/src/config/defaults.toml"),
    )
    .unwrap();
    check(
        "configuration.md",
        "Configuration reference",
        "A node reads its configuration from a TOML file (`campanile serve --config FILE`). An environment variable \
         overrides a key of the file: `CAMPANILE_API__LISTEN` sets `api.listen`. The flags of `serve` override both. \
         `campanile config check FILE` prints the effective configuration, or every error in it.",
        &configuration_tables(&defaults),
    );
}

/// Returns a table for each section of `defaults.toml`. The meaning of a key is the comment directly above it.
fn configuration_tables(defaults: &str) -> String {
    let table = "| key | default | meaning |\n|---|---|---|\n";
    let mut body = table.to_owned();
    let mut section = String::new();
    let mut comment = Vec::new();
    let mut key_by_meaning = BTreeMap::new();
    for line in defaults.lines() {
        if let Some(text) = line.strip_prefix("# ") {
            comment.push(text);
            continue;
        }
        let meaning = cell(&std::mem::take(&mut comment).join(" "));
        if let Some(name) = line.strip_prefix('[').and_then(|line| line.strip_suffix(']')) {
            section = format!("{name}.");
            write!(body, "\n## `[{name}]`\n\n{table}").unwrap();
        } else if let Some((key, value)) = line.split_once(" = ") {
            let key = format!("{section}{key}");
            assert!(
                !meaning.is_empty(),
                "{key} has no description; write a comment above it in defaults.toml"
            );
            let default = if matches!(value, "\"\"" | "[]") { String::new() } else { format!("`{value}`") };
            writeln!(body, "| `{key}` | {default} | {meaning} |").unwrap();
            if let Some(other) = key_by_meaning.insert(meaning, key.clone()) {
                panic!("{other} and {key} have the same description; say in defaults.toml how they differ");
            }
        }
    }
    body
}

#[test]
#[should_panic(expected = "a.x and b.y have the same description")]
fn keys_with_the_same_description_are_rejected() {
    configuration_tables("[a]\n# A limit.\nx = 1\n[b]\n# A limit.\ny = 2\n");
}

#[test]
#[should_panic(expected = "a.y has no description")]
fn a_comment_describes_only_the_key_below_it() {
    configuration_tables("[a]\n# A limit.\nx = 1\ny = 2\n");
}

#[test]
fn the_page_of_the_environment_variables_is_current() {
    let mut body = String::from("| variable | value |\n|---|---|\n");
    for variable in campanile_cli::ENV_VARIABLES {
        writeln!(body, "| `{}` | {} |", variable.name, cell(variable.description)).unwrap();
    }
    body += "\nThe command also inherits the environment of the worker. It never gets the worker's own `CAMPANILE_` variables, which can name its credentials. `CAMPANILE_ENDPOINT` and \
             `CAMPANILE_CA_FILE` have the endpoints and the CA file that the worker uses, so that the command can reach the \
             same cluster with a token of its own.\n\n\
             A command with `user` inherits only these two, `PATH`, `LANG` and `TZ`, because the others can contain secrets. \
             As in cron, it gets `HOME`, `LOGNAME`, `USER` and `SHELL` for that user.\n\n\
             To add variables of your own, set `env` or `env_file` in the [command](schedule-fields.md#targetcommand).";
    check(
        "environment.md",
        "Environment variables of a job",
        "A [worker](../guides/workers.md) passes these environment variables to each command or script that it runs. The \
         payload arrives on standard input.",
        &body,
    );
}

#[test]
fn the_page_of_the_http_api_is_current() {
    let document = campanile_server::http::openapi_document();
    let mut body = String::new();
    for tag in document["tags"].as_array().unwrap() {
        let name = tag["name"].as_str().unwrap();
        let mut title = name.to_owned();
        title[..1].make_ascii_uppercase();
        write!(body, "\n## {title}\n\n| request | what it does | scope |\n|---|---|---|\n").unwrap();
        for (path, item) in document["paths"].as_object().unwrap() {
            for (method, operation) in item.as_object().unwrap() {
                if operation["tags"][0] != name {
                    continue;
                }
                let summary = cell(operation["summary"].as_str().unwrap());
                let without_scope = if operation["security"].is_array() { "none" } else { "any" };
                let scope = operation["x-scope"].as_str().unwrap_or(without_scope);
                writeln!(body, "| `{} {path}` | {summary} | {scope} |", method.to_uppercase()).unwrap();
            }
        }
    }
    check(
        "http-api.md",
        "HTTP API reference",
        "The OpenAPI 3.1 document has the parameters, bodies and responses of each request, and its rules for tokens. Each \
         node serves it at `/v1/openapi.json`, to any token. The repository has a \
         [copy](../../node/tests/openapi.json). [HTTP conventions](http-conventions.md) has the rules that all requests share.",
        &body,
    );
}

/// The reference for fields and parameters is generated from these descriptions.
#[test]
fn every_field_and_parameter_has_a_description() {
    let document = campanile_server::http::openapi_document();
    for schema in document["components"]["schemas"].as_object().unwrap().values() {
        assert_fields_are_described(schema);
    }
    for item in document["paths"].as_object().unwrap().values() {
        for operation in item.as_object().unwrap().values() {
            for parameter in items(&operation["parameters"]) {
                assert!(parameter["in"] == "path" || is_described(parameter), "no doc comment: {parameter}");
            }
        }
    }
}

fn assert_fields_are_described(schema: &Value) {
    for part in items(&schema["allOf"]).chain(items(&schema["oneOf"])) {
        assert_fields_are_described(part);
    }
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        assert!(name == "type" || is_described(field), "{name} has no doc comment: {field}");
    }
}

/// The description of an optional reference is on the alternative to null.
fn is_described(item: &Value) -> bool {
    item["description"].is_string() || items(&item["oneOf"]).chain(items(&item["anyOf"])).any(is_described)
}

/// Returns the items of a list, or none if the value is missing.
fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// Runs one firing of a queue and schedules backups, because some metrics are missing without that.
fn run_a_job(api: u16) {
    crate::serve_support::send(
        api,
        "PUT",
        "/v1/schedules/ops/backup",
        r#"{"specs": [], "target": {"backup": {"to": "/b"}}}"#,
    );
    let schedule = r#"{"specs": [{"cron": "0 0 1 1 *"}], "target": {"queue": {"name": "batch"}}}"#;
    crate::serve_support::send(api, "PUT", "/v1/schedules/shop/report", schedule);
    crate::serve_support::send(api, "POST", "/v1/schedules/shop/report/trigger", "{}");
    let leased = crate::serve_support::send(api, "POST", "/v1/queues/batch/lease", r#"{"worker": "w"}"#);
    let leased: Value = serde_json::from_str(&leased).unwrap();
    let path = format!("/v1/leases/{}/settle", leased[0]["lease"].as_str().unwrap());
    crate::serve_support::send(api, "POST", &path, r#"{"outcome": "succeeded"}"#);
}

#[test]
fn the_page_of_the_metrics_is_current() {
    let dir = TempDir::new().unwrap();
    let (api, peer) = (free_port(), free_port());
    let _node = Running::start(&tls_config(dir.path(), &dir.path().join("data"), api, peer), api);
    run_a_job(api);
    let page = crate::serve_support::get(api, "/metrics");
    let mut rows: BTreeMap<&str, (&str, &str, BTreeSet<&str>)> = BTreeMap::new();
    for line in page.lines() {
        if let Some((name, kind)) = line.strip_prefix("# TYPE ").and_then(|line| line.split_once(' ')) {
            rows.entry(name).or_default().0 = kind;
        } else if let Some((name, help)) = line.strip_prefix("# HELP ").and_then(|line| line.split_once(' '))
        {
            rows.entry(name).or_default().1 = help;
        } else if let Some((name, labels)) = line.split_once('{') {
            let labels = labels.split("=\"").filter_map(|part| part.rsplit(['{', ',', '"']).next());
            let labels =
                labels.filter(|label| !label.is_empty() && *label != "le" && !label.contains([' ', '}']));
            let family = rows
                .keys()
                .copied()
                .filter(|family| name.starts_with(family))
                .max_by_key(|family| family.len());
            if let Some(family) = family {
                rows.get_mut(family).unwrap().2.extend(labels);
            }
        }
    }
    let mut body = String::from("| metric | type | labels | meaning |\n|---|---|---|---|\n");
    for (name, (kind, help, labels)) in &rows {
        let suffix = if *kind == "counter" && !name.ends_with("_total") { "_total" } else { "" };
        let labels: Vec<String> = labels.iter().map(|label| format!("`{label}`")).collect();
        writeln!(body, "| `{name}{suffix}` | {kind} | {} | {} |", labels.join(", "), cell(help)).unwrap();
    }
    check(
        "metrics.md",
        "Metrics reference",
        "Each node serves its metrics at `GET /metrics` of the API address, in the text format of Prometheus, or of \
         OpenMetrics if the client asks for it. [Monitoring](../operations/monitoring.md) says which of them to alert on.",
        &body,
    );
}
