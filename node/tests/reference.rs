//! The pages `docs/reference/{http-api,cli,configuration,metrics}.md` are generated from the program. These tests fail when a
//! committed page is not current; `DOCS_UPDATE=1 cargo test -p campanile --test reference` writes them again.

#![allow(clippy::unwrap_used)]

mod ports;
mod serve_support;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::path::Path;

use serde_json::Value;
use tempfile::TempDir;

use ports::free_port;
use serve_support::{Running, tls_config};

/// Compares a page with the committed one, or writes it.
#[track_caller]
fn check(name: &str, title: &str, introduction: &str, body: &str) {
    let page = format!(
        "# {title}\n\n{introduction}\n\nThis page is generated from the program; do not edit it.\n\n{}\n",
        body.trim()
    );
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference").join(name);
    if std::env::var_os("DOCS_UPDATE").is_some() {
        std::fs::write(&path, &page).unwrap();
    }
    assert!(
        std::fs::read_to_string(&path).unwrap_or_default() == page,
        "docs/reference/{name} is not current; run DOCS_UPDATE=1 cargo test -p campanile --test reference"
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
        "A node reads its configuration from a TOML file (`campanile serve --config FILE`). A variable of the environment \
         overrides a key of the file: `CAMPANILE_API__LISTEN` sets `api.listen`. Options of `serve` override both. \
         `campanile config check FILE` prints the configuration that results, or every error in it.",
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
fn the_command_line_page_is_current() {
    let mut root = campanile_cli::command();
    root.build();
    // An option that many commands have is described once.
    let mut uses: BTreeMap<String, usize> = BTreeMap::new();
    let mut commands = Vec::new();
    let mut open = vec![(String::from("campanile"), root.clone())];
    while let Some((name, command)) = open.pop() {
        let children: Vec<_> =
            command.get_subcommands().filter(|child| child.get_name() != "help").cloned().collect();
        for child in children.iter().rev() {
            open.push((format!("{name} {}", child.get_name()), child.clone()));
        }
        // `campanile worker` runs without a subcommand too.
        if children.is_empty() || command.is_args_conflicts_with_subcommands_set() {
            for argument in command.get_arguments().filter(|argument| !argument.is_positional()) {
                *uses.entry(argument.get_id().to_string()).or_default() += 1;
            }
            commands.push((name, command));
        }
    }
    let common: BTreeSet<&str> =
        uses.iter().filter(|(_, uses)| **uses > 20).map(|(id, _)| id.as_str()).collect();
    let (mut body, mut shared, mut group) = (String::new(), BTreeMap::new(), String::new());
    for (name, command) in &mut commands {
        let family = name.split(' ').nth(1).unwrap_or_default();
        if family != group {
            family.clone_into(&mut group);
            write!(body, "\n## `campanile {family}`\n").unwrap();
        }
        if name.split(' ').count() > 2 {
            write!(body, "\n### `{name}`\n").unwrap();
        }
        let about =
            command.get_long_about().or(command.get_about()).map(ToString::to_string).unwrap_or_default();
        let usage = command.render_usage().to_string().replace("Usage: ", "");
        write!(body, "\n{}\n\n```text\n{}\n```\n", about.trim(), usage.trim()).unwrap();
        let mut rows = String::new();
        for argument in command.get_arguments().filter(|argument| !argument.is_hide_set()) {
            let names: Vec<String> = [
                argument.get_short().map(|short| format!("-{short}")),
                argument.get_long().map(|long| format!("--{long}")),
            ]
            .into_iter()
            .flatten()
            .collect();
            let takes_value = argument.get_action().takes_values();
            let value = argument.get_value_names().and_then(|names| names.first()).map(ToString::to_string);
            let value = value.filter(|_| takes_value).unwrap_or_default();
            let label = format!("{} {}", names.join(", "), value).trim().to_owned();
            let help =
                argument.get_long_help().or(argument.get_help()).map(ToString::to_string).unwrap_or_default();
            let defaults: Vec<_> = argument
                .get_default_values()
                .iter()
                .map(|value| value.to_string_lossy().into_owned())
                .collect();
            let default = if takes_value && !defaults.is_empty() {
                format!(" Default: `{}`.", defaults.join(","))
            } else {
                String::new()
            };
            let help = cell(&help);
            let stop = if default.is_empty() || help.ends_with('.') { "" } else { "." };
            let row = format!("| `{}` | {help}{stop}{default} |\n", cell(&label));
            if common.contains(argument.get_id().as_str()) {
                shared.entry(argument.get_id().to_string()).or_insert(row);
            } else {
                rows += &row;
            }
        }
        if !rows.is_empty() {
            write!(body, "\n| argument | meaning |\n|---|---|\n{rows}").unwrap();
        }
    }
    let shared: String = shared.into_values().collect();
    check(
        "cli.md",
        "Command line reference",
        "`campanile COMMAND --help` prints the same texts. The [exit codes](errors.md) are the same for all commands.",
        &format!(
            "## Common options\n\nMost commands have these.\n\n| argument | meaning |\n|---|---|\n{shared}{body}"
        ),
    );
}

#[test]
fn the_page_of_the_http_api_is_current() {
    let document = campanile_server::http::openapi_document();
    let text = |value: &Value, key: &str| cell(value[key].as_str().unwrap_or_default());
    let (mut body, shared_rows) = shared_parameters(&document);
    for tag in document["tags"].as_array().unwrap() {
        let name = tag["name"].as_str().unwrap();
        let mut title = name.to_owned();
        title[..1].make_ascii_uppercase();
        write!(body, "\n## {title}\n\n{}\n", text(tag, "description")).unwrap();
        for (path, item) in document["paths"].as_object().unwrap() {
            for (method, operation) in item.as_object().unwrap() {
                if operation["tags"][0] != name {
                    continue;
                }
                write!(body, "\n### `{} {path}`\n\n{}\n", method.to_uppercase(), text(operation, "summary"))
                    .unwrap();
                if let Some(description) = operation["description"].as_str() {
                    write!(body, "\n{}\n", description.trim()).unwrap();
                }
                body += &own_parameters(operation, &shared_rows);
                body.push('\n');
                if let Some(content) = operation["requestBody"]["content"].as_object() {
                    writeln!(body, "- Body: {}", kind(&content.values().next().unwrap()["schema"])).unwrap();
                }
                for (status, response) in operation["responses"].as_object().unwrap() {
                    if status != "default" {
                        let schema =
                            response["content"].as_object().and_then(|content| content.values().next());
                        let schema = schema
                            .map(|content| format!(" {}", kind(&content["schema"])))
                            .unwrap_or_default();
                        writeln!(body, "- `{status}`: {}{schema}", text(response, "description")).unwrap();
                    }
                }
            }
        }
    }
    body += "\n## Types\n";
    for (name, schema) in document["components"]["schemas"].as_object().unwrap() {
        write!(body, "\n### {name}\n\n{}\n", text(schema, "description")).unwrap();
        fields(&mut body, schema);
    }
    check(
        "http-api.md",
        "HTTP API reference",
        "`GET /v1/openapi.json` returns the same as an OpenAPI 3.1 document. The rules that all requests share (consistency, \
         idempotency, pages, errors) are in [HTTP conventions](http-conventions.md).",
        &body,
    );
}

/// Parameters that most reads or most writes have, and whether they are for reads.
const SHARED_PARAMETERS: [(&str, bool); 3] =
    [("consistency", true), ("forward", false), ("Idempotency-Key", false)];

fn parameters(operation: &Value) -> impl Iterator<Item = &Value> {
    operation["parameters"].as_array().into_iter().flatten()
}

/// Returns the section with the most frequent row of each shared parameter, and these rows.
fn shared_parameters(document: &Value) -> (String, Vec<String>) {
    let mut body = String::from(
        "## Common parameters\n\nIn a path, `{namespace}`, `{name}` and `{id}` identify the resource that the path names. \
         A request that is listed as an exception lacks the parameter, or describes it in its own section.\n\n\
         | parameter | in | meaning | requests |\n|---|---|---|---|\n",
    );
    let mut shared_rows = Vec::new();
    for (name, for_reads) in SHARED_PARAMETERS {
        let mut requests = Vec::new();
        for (path, item) in document["paths"].as_object().unwrap() {
            for (method, operation) in item.as_object().unwrap() {
                let row =
                    parameters(operation).find(|parameter| parameter["name"] == name).map(parameter_row);
                if (method == "get") == for_reads {
                    requests.push((format!("`{} {path}`", method.to_uppercase()), row));
                } else {
                    assert!(row.is_none(), "{method} {path} has {name}; change SHARED_PARAMETERS");
                }
            }
        }
        let rows = || requests.iter().filter_map(|(_, row)| row.as_ref());
        let shared = rows().max_by_key(|row| rows().filter(|other| other == row).count()).unwrap();
        let exceptions = requests.iter().filter(|(_, row)| row.as_ref() != Some(shared));
        let exceptions: Vec<&str> = exceptions.map(|(request, _)| request.as_str()).collect();
        let all = if for_reads { "Every `GET`" } else { "Every `POST`, `PUT`, `PATCH` and `DELETE`" };
        writeln!(body, "{shared} {all}, except {}. |", exceptions.join(", ")).unwrap();
        shared_rows.push(shared.clone());
    }
    (body, shared_rows)
}

/// Returns the table of the parameters that [`shared_parameters`] does not describe.
fn own_parameters(operation: &Value, shared_rows: &[String]) -> String {
    let rows: Vec<String> = parameters(operation)
        .filter(|parameter| parameter["in"] != "path" || parameter["description"].is_string())
        .map(parameter_row)
        .filter(|row| !shared_rows.contains(row))
        .collect();
    if rows.is_empty() {
        return String::new();
    }
    format!("\n| parameter | in | meaning |\n|---|---|---|\n{}\n", rows.join("\n"))
}

fn parameter_row(parameter: &Value) -> String {
    let name = parameter["name"].as_str().unwrap();
    format!("| `{name}` | {} | {} |", parameter["in"].as_str().unwrap(), meaning(name, parameter))
}

/// Returns the description of a field or a parameter. That of an optional reference is on the alternative to null.
fn meaning(name: &str, item: &Value) -> String {
    let alternatives = ["oneOf", "anyOf"].iter().filter_map(|key| item[*key].as_array()).flatten();
    let description = std::iter::once(item).chain(alternatives).find_map(|item| item["description"].as_str());
    cell(description.unwrap_or_else(|| panic!("{name} has no description; give it a doc comment: {item}")))
}

/// Returns the type of a schema, with a link to its section if it has a name.
fn kind(schema: &Value) -> String {
    if let Some(name) = schema["$ref"].as_str().and_then(|path| path.rsplit('/').next()) {
        return format!("[{name}](#{})", name.to_lowercase());
    }
    if let Some(any) = ["oneOf", "anyOf", "allOf"].iter().find_map(|key| schema[*key].as_array()) {
        let kinds: BTreeSet<String> = any.iter().map(kind).collect();
        return kinds.into_iter().collect::<Vec<_>>().join(" or ");
    }
    if let Some(values) = schema["enum"].as_array() {
        return values.iter().map(|value| format!("`{value}`")).collect::<Vec<_>>().join(", ");
    }
    match &schema["type"] {
        Value::String(one) if one == "array" => format!("list of {}", kind(&schema["items"])),
        Value::String(one) => {
            schema["format"].as_str().map_or_else(|| one.clone(), |format| format!("{one} ({format})"))
        }
        Value::Array(several) => several.iter().filter_map(Value::as_str).collect::<Vec<_>>().join(" or "),
        _ => "any JSON".to_owned(),
    }
}

/// Prints the fields of an object, and of the parts that it is made of.
fn fields(body: &mut String, schema: &Value) {
    for part in schema["allOf"].as_array().into_iter().flatten() {
        match part["$ref"].is_string() {
            true => write!(body, "\nHas all fields of {}.\n", kind(part)).unwrap(),
            false => fields(body, part),
        }
    }
    for part in schema["oneOf"].as_array().into_iter().flatten() {
        match part["properties"]["type"]["enum"][0].as_str() {
            Some(word) => {
                write!(body, "\n**`{word}`**: {}\n", cell(part["description"].as_str().unwrap_or_default()))
                    .unwrap();
                fields(body, part);
            }
            None => write!(
                body,
                "\n- {}: {}\n",
                kind(part),
                cell(part["description"].as_str().unwrap_or_default())
            )
            .unwrap(),
        }
    }
    let Some(properties) =
        schema["properties"].as_object().filter(|fields| fields.keys().any(|name| name != "type"))
    else {
        return;
    };
    *body += "\n| field | type | meaning |\n|---|---|---|\n";
    for (name, field) in properties.iter().filter(|(name, _)| *name != "type") {
        let required = schema["required"].as_array().is_some_and(|all| all.iter().any(|one| one == name));
        let optional = if required { "" } else { ", optional" };
        writeln!(body, "| `{name}` | {}{optional} | {} |", cell(&kind(field)), meaning(name, field)).unwrap();
    }
}

/// Runs one firing of a queue and schedules backups, because some metrics are missing without that.
fn run_a_job(api: u16) {
    serve_support::send(
        api,
        "PUT",
        "/v1/schedules/ops/backup",
        r#"{"specs": [], "target": {"backup": {"to": "/b"}}}"#,
    );
    let schedule = r#"{"specs": [{"cron": "0 0 1 1 *"}], "target": {"queue": {"name": "batch"}}}"#;
    serve_support::send(api, "PUT", "/v1/schedules/shop/report", schedule);
    serve_support::send(api, "POST", "/v1/schedules/shop/report/trigger", "{}");
    let leased = serve_support::send(api, "POST", "/v1/queues/batch/lease", r#"{"worker": "w"}"#);
    let leased: Value = serde_json::from_str(&leased).unwrap();
    let path = format!("/v1/leases/{}/settle", leased[0]["lease"].as_str().unwrap());
    serve_support::send(api, "POST", &path, r#"{"outcome": "succeeded"}"#);
}

#[test]
fn the_page_of_the_metrics_is_current() {
    let dir = TempDir::new().unwrap();
    let (api, peer) = (free_port(), free_port());
    let _node = Running::start(&tls_config(dir.path(), &dir.path().join("data"), api, peer), api);
    run_a_job(api);
    let page = serve_support::get(api, "/metrics");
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
