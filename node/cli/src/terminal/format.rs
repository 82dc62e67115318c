//! Formats single values of a response as text. All text is escaped, because it could contain terminal control codes.

use std::collections::BTreeMap;
use std::fmt::Display;

use campanile_api::output::grouped;
use campanile_api::payload::Payload;
use serde_json::Value;

/// Placeholder for an unknown or empty value.
pub(crate) const NOTHING: &str = "-";

/// Returns a text such as `1 run` or `1,440 runs`.
pub(crate) fn plural(count: u64, noun: &str) -> String {
    format!("{} {noun}{}", grouped(count), if count == 1 { "" } else { "s" })
}

/// Escapes control characters, so that a text cannot move the cursor or change the terminal title.
pub(crate) fn escape_control(text: &str) -> String {
    let mut plain = String::with_capacity(text.len());
    for letter in text.chars() {
        if letter.is_control() {
            plain.extend(letter.escape_default());
        } else {
            plain.push(letter);
        }
    }
    plain
}

/// Returns a field as one line, or `-` if it is empty.
pub(crate) fn shown(field: &impl Display) -> String {
    match field.to_string().as_str() {
        "" => NOTHING.to_owned(),
        text => escape_control(text),
    }
}

/// Returns an optional field as one line, or `-` if it is not set.
pub(crate) fn optional(field: Option<impl Display>) -> String {
    field.map_or_else(|| NOTHING.to_owned(), |field| shown(&field))
}

/// Returns free-form JSON as one line.
pub(crate) fn text(value: &Value) -> String {
    match value {
        Value::Null => NOTHING.to_owned(),
        Value::String(text) if text.is_empty() => NOTHING.to_owned(),
        Value::String(text) => escape_control(text),
        Value::Object(map) if map.is_empty() => NOTHING.to_owned(),
        Value::Array(items) if items.is_empty() => NOTHING.to_owned(),
        other => escape_control(&other.to_string()),
    }
}

/// Returns a payload as one line of JSON, or `-` if there is none.
pub(crate) fn payload(payload: Option<&Payload>) -> String {
    optional(payload.map(|payload| &payload.0))
}

/// Returns the fields of an object as `key=value key=value`, except those in `without`.
pub(crate) fn fields(value: &Value, without: &[&str]) -> String {
    let Value::Object(map) = value else { return text(value) };
    let kept = map.iter().filter(|(key, value)| !value.is_null() && !without.contains(&key.as_str()));
    kept.map(|(key, value)| format!("{}={}", escape_control(key), text(value))).collect::<Vec<_>>().join(" ")
}

/// Formats milliseconds: `4 ms`, `33.5 s`, `5 min 12 s`.
pub(crate) fn milliseconds(millis: u64) -> String {
    match millis {
        0..1_000 => format!("{millis} ms"),
        1_000..59_950 => {
            let tenths = (millis + 50) / 100;
            format!("{}.{} s", tenths / 10, tenths % 10)
        }
        _ => seconds((millis + 500) / 1_000),
    }
}

/// Formats seconds with the two largest units: `25 s`, `5 min 12 s`, `3 h`, `2 d 4 h`.
pub(crate) fn seconds(count: u64) -> String {
    let ((large, name), (small, rest_name)) = match count {
        0..60 => return format!("{count} s"),
        60..3_600 => ((60, "min"), (1, "s")),
        3_600..86_400 => ((3_600, "h"), (60, "min")),
        _ => ((86_400, "d"), (3_600, "h")),
    };
    let first = format!("{} {name}", count / large);
    match count % large / small {
        0 => first,
        rest => format!("{first} {rest} {rest_name}"),
    }
}

/// Returns the items of a list, or `none` if it is empty.
pub(crate) fn joined(items: &[String], none: &str) -> String {
    if items.is_empty() { none.to_owned() } else { escape_control(&items.join(",")) }
}

/// Returns a map as `key=value key=value`.
pub(crate) fn key_values(map: &BTreeMap<String, impl Display>) -> String {
    let entries = map.iter().map(|(key, value)| format!("{}={}", escape_control(key), shown(value)));
    entries.collect::<Vec<_>>().join(" ")
}

/// Returns `a, b, c and 4 more`, given the first of `total` names.
pub(crate) fn names(first: &[String], total: u64, max_named: usize) -> String {
    let named = &first[..first.len().min(max_named)];
    match total.saturating_sub(named.len() as u64) {
        0 => named.join(", "),
        more => format!("{} and {more} more", named.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_table_cell_is_one_line_without_control_characters() {
        let value = json!({"a": "x\u{1b}[2Jy\n", "b": null, "c": 5, "d": {"e": "z"}});
        assert_eq!(text(&value["a"]), r"x\u{1b}[2Jy\n");
        assert_eq!(["b", "c"].map(|key| text(&value[key])), ["-", "5"]);
        assert_eq!(fields(&value, &["a"]), r#"c=5 d={"e":"z"}"#);
    }

    #[test]
    fn durations_have_units_and_are_rounded() {
        assert_eq!(
            [4, 33_465, 59_960, 312_900, 86_399_900].map(milliseconds),
            ["4 ms", "33.5 s", "1 min", "5 min 13 s", "1 d"]
        );
        assert_eq!(
            [0, 59, 3_600, 4_350, 190_000].map(seconds),
            ["0 s", "59 s", "1 h", "1 h 12 min", "2 d 4 h"]
        );
    }
}
