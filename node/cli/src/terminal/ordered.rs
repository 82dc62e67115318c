//! Prints a value as a JSON or YAML document, with fields in the order of the API.

use std::cell::RefCell;
use std::io;

use serde::{Serialize, Serializer};
use serde_json::{Number, Value};

/// Returns indented JSON without a final newline.
pub(crate) fn json(value: &Value) -> io::Result<String> {
    Ok(serde_json::to_string_pretty(value)?)
}

/// Returns a YAML document with a final newline.
pub(crate) fn yaml(value: &Value) -> io::Result<String> {
    // The library writes only 64-bit numbers. So every number that is not an `i64` is serialized as a marker that does
    // not occur in the document, and the markers are then replaced with the original digits.
    let (json, mut mark) = (value.to_string(), "Znumber".to_owned());
    while json.contains(&mark) {
        mark += &mark.len().to_string();
    }
    let numbers = RefCell::default();
    let yaml = serde_saphyr::to_string(&Marked { value, mark: &mark, numbers: &numbers })
        .map_err(io::Error::other)?;
    let numbers = numbers.into_inner().into_iter().map(Number::as_str).chain([""]);
    Ok(yaml.split(&mark).zip(numbers).flat_map(|(text, number)| [text, number]).collect())
}

/// A value that serializes its fractions and its large numbers as a mark, and collects them.
#[derive(Clone, Copy)]
struct Marked<'a, 'b> {
    value: &'a Value,
    mark: &'b str,
    numbers: &'b RefCell<Vec<&'a Number>>,
}

impl Serialize for Marked<'_, '_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let inner = |value| Self { value, ..*self };
        match self.value {
            Value::Number(number) => match number.as_i64() {
                Some(whole) => serializer.serialize_i64(whole),
                None => {
                    self.numbers.borrow_mut().push(number);
                    serializer.serialize_str(self.mark)
                }
            },
            Value::Array(items) => serializer.collect_seq(items.iter().map(inner)),
            Value::Object(fields) => {
                serializer.collect_map(fields.iter().map(|(key, field)| (key, inner(field))))
            }
            Value::Null | Value::Bool(_) | Value::String(_) => self.value.serialize(serializer),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::input::yaml;

    /// Returns a schedule with values that YAML parsers often read as another type.
    fn ambiguous_schedule() -> Value {
        json!({
            "name": "on", "namespace": "1e3", "labels": {"yes": "no", "~": "null", "a b": "0x1f", "c": "2026-12-01"},
            "specs": [{"cron": "*/5 * * * *", "time_zone": "UTC"}, {"cron": "@daily"}, {"at": "2026-12-01T00:00:00Z"}],
            "payload": {"command": "a: b # c", "stdin": "one\n two\n\n", "n": 1.5, "big": 9007199254740993_u64, "e": ""},
            "exclude": [], "deadline": null, "status": {"text": "- 'x' \"y\" & *z !t %d @h `i` {j} [k] | > ? \t é \u{7}"},
        })
    }

    #[test]
    fn yaml_is_read_back_as_the_same_value() {
        let text = yaml(&ambiguous_schedule()).expect("YAML");
        assert_eq!(yaml::parse_values(&text).expect(&text), [ambiguous_schedule()], "{text}");
    }
}
