//! Reports which fields a write has changed, so that no setting is lost unnoticed. The report often ends up in the log
//! of a script, so it never shows a value that can be a password.

use campanile_client::{ApiRequest, Client, Error};
use serde_json::Value;

use crate::input::manifest::RESPONSE_ONLY_FIELDS;
use crate::terminal::format::escape_control;
use crate::terminal::io::Io;

/// Maximum number of changes that are printed for one resource.
const MAX_CHANGES: usize = 50;

/// Reads a resource before it is replaced. Returns null if it does not exist, or if the user may not read it.
pub(super) async fn read_current(client: &Client, path: &str) -> Result<Value, Error> {
    client.send(&ApiRequest::get(path)).await.map(|response| response.body).or_else(null_if_unavailable)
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
    let is_variable = pointer.split('/').any(|part| matches!(part, "env" | "headers"));
    let is_channel = matches!(pointer.trim_start_matches("/notify"), "/slack" | "/pagerduty" | "/webhook");
    let what = match (from, to) {
        (_, Value::Null) if is_variable => "removed, but earlier revisions still show it".to_owned(),
        (_, Value::Null) if is_channel => "removed".to_owned(),
        (Value::Null, _) if is_variable || is_channel => "added".to_owned(),
        _ if is_variable || is_channel => "changed".to_owned(),
        (_, Value::Null) => format!("{from} removed"),
        (Value::Null, _) => format!("{to} added"),
        _ => format!("{from} -> {to}"),
    };
    vec![format!("{pointer}: {what}")]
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
}
