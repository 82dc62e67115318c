//! Reports which fields a write has changed, so that no setting is lost unnoticed. The report often ends up in the log
//! of a script, so it never shows a value that can be a password.

use campanile_api::credential;
use campanile_api::diff::FieldChange;
use campanile_api::payload::Payload;
use campanile_api::secret::REDACTED;
use campanile_client::{ApiRequest, Client, Error};
use serde_json::Value;

use crate::input::manifest::RESPONSE_ONLY_FIELDS;
use crate::terminal::format::escape_control;
use crate::terminal::io::Io;

/// Maximum number of changes that are printed for one resource.
const MAX_CHANGES: usize = 50;
/// Stands for a value that is not shown.
const HIDDEN: &str = "***";

/// Reads a resource and its entity tag before it is replaced. Returns null if it does not exist, or if the user may not read it.
pub(super) async fn read_current(client: &Client, path: &str) -> Result<(Value, Option<String>), Error> {
    match client.send(&ApiRequest::get(path)).await {
        Ok(response) => Ok((response.body, response.etag)),
        Err(error) => Ok((null_if_unavailable(error)?, None)),
    }
}

/// Like [`read_current`], for a resource that can only be read from a list.
pub(super) async fn find_current(
    client: &Client,
    list: &str,
    is_wanted: impl Fn(&Value) -> bool,
) -> Result<Value, Error> {
    let mut pages = client.pages(ApiRequest::get(list), None);
    loop {
        let items = match pages.next().await {
            Ok(Some(items)) => items,
            Ok(None) => return Ok(Value::Null),
            Err(error) => return null_if_unavailable(error),
        };
        if let Some(item) = items.into_iter().find(&is_wanted) {
            return Ok(item);
        }
    }
}

fn null_if_unavailable(error: Error) -> Result<Value, Error> {
    match error {
        Error::Problem(problem) if matches!(problem.status, 403 | 404) => Ok(Value::Null),
        other => Err(other),
    }
}

/// Prints the changes between two responses for a schedule. Prints nothing for a new schedule.
pub(super) fn print_for_schedule(io: &mut Io<'_>, name: &str, before: &Value, after: &Value) {
    if !before.is_null() {
        let fields = keys(before, after).filter(|field| !RESPONSE_ONLY_FIELDS.contains(field));
        print(io, name, before, after, &fields.collect::<Vec<_>>());
    }
}

/// Prints the changes of those `fields` that had a value, for commands that already print the new values.
pub(super) fn print_replaced(io: &mut Io<'_>, name: &str, before: &Value, after: &Value, fields: &[&str]) {
    let fields: Vec<&str> = fields.iter().copied().filter(|field| !before[*field].is_null()).collect();
    print(io, name, before, after, &fields);
}

fn print(io: &mut Io<'_>, name: &str, before: &Value, after: &Value, fields: &[&str]) {
    let lines: Vec<String> = fields
        .iter()
        .flat_map(|field| describe(&format!("/{field}"), &before[*field], &after[*field]))
        .collect();
    print_lines(io, name, &lines);
}

/// Prints the changes that a node has reported.
pub(super) fn print_field_changes(io: &mut Io<'_>, name: &str, changes: &[FieldChange]) {
    let value = |json: &Payload| serde_json::from_str::<Value>(&json.0).unwrap_or_default();
    let lines: Vec<String> =
        changes.iter().flat_map(|it| describe(&it.pointer, &value(&it.from), &value(&it.to))).collect();
    print_lines(io, name, &lines);
}

fn print_lines(io: &mut Io<'_>, name: &str, lines: &[String]) {
    for line in lines.iter().take(MAX_CHANGES) {
        io.message(&escape_control(&format!("{name}: {line}")));
    }
    if lines.len() > MAX_CHANGES {
        io.message(&format!("{name}: and {} more", lines.len() - MAX_CHANGES));
    }
}

/// Returns a line for each value that differs between two versions of the field at a JSON pointer.
pub(super) fn describe(pointer: &str, from: &Value, to: &Value) -> Vec<String> {
    if from == to {
        return Vec::new();
    }
    let sides = [from, to];
    if sides.iter().all(|side| side.is_null() || side.is_object()) {
        let inside = |key: &str| {
            let escaped = key.replace('~', "~0").replace('/', "~1");
            describe(&format!("{pointer}/{escaped}"), &from[key], &to[key])
        };
        return keys(from, to).flat_map(inside).collect();
    }
    // A list of plain values, such as exit codes or addresses, is easier to read as a whole.
    if sides.iter().any(|side| side[0].is_object()) {
        let length = sides.iter().filter_map(|side| side.as_array()).map(Vec::len).max().unwrap_or(0);
        let inside = |index: usize| describe(&format!("{pointer}/{index}"), &from[index], &to[index]);
        return (0..length).flat_map(inside).collect();
    }
    let (is_variable, is_channel) = (is_variable(pointer), is_channel(pointer));
    let what = match (&redact(pointer, from), &redact(pointer, to)) {
        (_, Value::Null) if is_variable => "removed, but earlier revisions still show it".to_owned(),
        (_, Value::Null) if is_channel => "removed".to_owned(),
        (Value::Null, _) if is_variable || is_channel => "added".to_owned(),
        _ if is_variable || is_channel => "changed".to_owned(),
        (from, Value::Null) => format!("{from} removed"),
        (Value::Null, to) => format!("{to} added"),
        (from, to) if from == to => format!("{to} changed in its hidden part"),
        (from, to) => format!("{from} -> {to}"),
    };
    vec![format!("{pointer}: {what}")]
}

/// Returns the value of the field at a JSON pointer without what can be a password: the values of variables and headers,
/// the addresses of notification channels, and the credentials in each text.
pub(super) fn redact(pointer: &str, value: &Value) -> Value {
    match value {
        Value::Null => Value::Null,
        Value::Object(fields) => fields
            .iter()
            .map(|(key, value)| (key.clone(), redact(&format!("{pointer}/{key}"), value)))
            .collect(),
        Value::Array(items) => items.iter().map(|item| redact(pointer, item)).collect(),
        _ if is_variable(pointer) || is_channel(pointer) => HIDDEN.into(),
        Value::String(text) => credential::redact(text).replace(REDACTED, HIDDEN).into(),
        Value::Bool(_) | Value::Number(_) => value.clone(),
    }
}

fn is_variable(pointer: &str) -> bool {
    pointer.split('/').any(|part| matches!(part, "env" | "headers"))
}

fn is_channel(pointer: &str) -> bool {
    matches!(pointer.trim_start_matches("/notify"), "/slack" | "/pagerduty" | "/webhook")
}

/// Returns the keys that either object has.
fn keys<'a>(from: &'a Value, to: &'a Value) -> impl Iterator<Item = &'a str> {
    let old = from.as_object().into_iter().flatten();
    let added = to.as_object().into_iter().flatten().filter(move |(key, _)| from.get(key.as_str()).is_none());
    old.chain(added).map(|(key, _)| key.as_str())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn each_changed_value_has_a_line_that_shows_no_password() {
        let from = json!({
            "specs": [{"every": "1h"}], "retry_on": [75], "notify": {"pagerduty": "hunter2"},
            "target": {"webhook": {"url": "http://a/", "headers": {"x-key": "hunter2"}}},
        });
        let to = json!({
            "specs": [{"every": "2h"}], "retry_on": [1, 75], "target": {"command": {"env": {"PW": "hunter2"}}},
            "deadline": "1h",
        });
        let expected = [
            r#"/specs/0/every: "1h" -> "2h""#,
            "/retry_on: [75] -> [1,75]",
            "/notify/pagerduty: removed",
            r#"/target/webhook/url: "http://a/" removed"#,
            "/target/webhook/headers/x-key: removed, but earlier revisions still show it",
            "/target/command/env/PW: added",
            r#"/deadline: "1h" added"#,
        ];
        assert_eq!(describe("", &from, &to), expected);
    }

    #[test]
    fn no_url_shows_its_query_or_its_password() {
        let [from, to] = ["old", "new"].map(|key| {
            json!({"url": format!("https://a/hook?token={key}"), "run": format!("curl 'https://u:{key}@{key}/?k={key}' -f")})
        });
        let mut lines = describe("", &from, &to);
        lines.sort();
        let expected = [
            r#"/run: "curl 'https://u:***@old/?***' -f" -> "curl 'https://u:***@new/?***' -f""#,
            r#"/url: "https://a/hook?***" changed in its hidden part"#,
        ];
        assert_eq!(lines, expected);
    }

    #[test]
    fn a_whole_target_is_redacted_like_its_fields() {
        let target = |key: &str, query: &str| json!({"webhook": {"url": format!("http://a/?{query}"), "headers": {"x": key}}});
        assert_eq!(redact("/target", &target("hunter2", "k=1")), target(HIDDEN, HIDDEN));
    }
}
