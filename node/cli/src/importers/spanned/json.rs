//! Parses JSON with line numbers. A `serde_json` raw value is a slice of the text, so its offset gives the line.

use std::fmt;

use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::Value;
use serde_json::value::RawValue;

use super::{Entry, Kind, MAX_DEPTH, SpannedValue, Unreadable};
use crate::importers::SourceLocation;

pub(super) fn read(text: &str) -> Result<SpannedValue, Unreadable> {
    let raw: &RawValue = serde_json::from_str(text).map_err(|error| unreadable(&error, error.line()))?;
    let lines = text.match_indices('\n').map(|(at, _)| at).collect();
    Source { text, lines }.node(raw, MAX_DEPTH)
}

/// Reads any number of values, and skips those that are null.
pub(super) fn read_stream(text: &str) -> Result<Vec<SpannedValue>, Unreadable> {
    let source = Source { text, lines: text.match_indices('\n').map(|(at, _)| at).collect() };
    let values = serde_json::Deserializer::from_str(text).into_iter::<&RawValue>();
    let nodes =
        values.map(|raw| source.node(raw.map_err(|error| unreadable(&error, error.line()))?, MAX_DEPTH));
    nodes.filter(|node| !matches!(node, Ok(SpannedValue { kind: Kind::Null, .. }))).collect()
}

/// Converts a parser error. `line` is passed separately, because the parser may have seen only a part of the text.
fn unreadable(error: &serde_json::Error, line: usize) -> Unreadable {
    let text = error.to_string();
    let detail = text.split(" at line ").next().unwrap_or_default();
    Unreadable {
        location: Some(SourceLocation { line, column: None }),
        detail: format!("is not JSON: {detail}"),
    }
}

struct Source<'a> {
    text: &'a str,
    /// Offset of each line end.
    lines: Vec<usize>,
}

impl<'a> Source<'a> {
    fn node(&self, raw: &'a RawValue, depth: usize) -> Result<SpannedValue, Unreadable> {
        let location = self.location(raw);
        if depth == 0 {
            let detail = format!("is not JSON: nested deeper than {MAX_DEPTH} levels");
            return Err(Unreadable { location: Some(location), detail });
        }
        Ok(SpannedValue { location, kind: self.kind(raw, depth - 1)? })
    }

    fn kind(&self, raw: &'a RawValue, depth: usize) -> Result<Kind, Unreadable> {
        let text = raw.get();
        let line = self.location(raw).line;
        let syntax_error =
            |error: serde_json::Error| unreadable(&error, line + error.line().saturating_sub(1));
        match text.as_bytes().first() {
            Some(b'[') => {
                let items: Vec<&'a RawValue> = serde_json::from_str(text).map_err(syntax_error)?;
                items.into_iter().map(|item| self.node(item, depth)).collect::<Result<_, _>>().map(Kind::List)
            }
            Some(b'{') => {
                let pairs: Pairs<'a> = serde_json::from_str(text).map_err(syntax_error)?;
                let entry = |(key, raw)| {
                    Ok(Entry { location: self.location(raw), key, value: self.node(raw, depth)? })
                };
                pairs.0.into_iter().map(entry).collect::<Result<_, _>>().map(Kind::Map)
            }
            _ => Ok(match serde_json::from_str(text).map_err(syntax_error)? {
                Value::Bool(flag) => Kind::Flag(flag),
                Value::Number(number) => Kind::Number(number),
                Value::String(text) => Kind::Text(text),
                Value::Null | Value::Array(_) | Value::Object(_) => Kind::Null,
            }),
        }
    }

    fn location(&self, raw: &RawValue) -> SourceLocation {
        let at = (raw.get().as_ptr() as usize).saturating_sub(self.text.as_ptr() as usize);
        SourceLocation { line: self.lines.partition_point(|end| *end < at) + 1, column: None }
    }
}

/// The fields of an object in order, including duplicates.
struct Pairs<'a>(Vec<(String, &'a RawValue)>);

impl<'de> Deserialize<'de> for Pairs<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Reader)
    }
}

struct Reader;

impl<'de> Visitor<'de> for Reader {
    type Value = Pairs<'de>;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<Self::Value, A::Error> {
        let mut pairs = Vec::new();
        while let Some(pair) = fields.next_entry::<String, &'de RawValue>()? {
            pairs.push(pair);
        }
        Ok(Pairs(pairs))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_value_has_its_line() {
        let node = read("\n[\n\t{\"a\":\n 1, \"b\": [null,\n \"x\\u00e4\"]}]\n").expect("JSON");
        let Kind::List(items) = &node.kind else { panic!("{node:?}") };
        let entries = items[0].entries();
        assert_eq!((node.location.line, items[0].location.line), (2, 3));
        assert_eq!(entries.iter().map(|entry| entry.location.line).collect::<Vec<_>>(), [4, 4]);
        let Kind::List(inner) = &entries[1].value.kind else { panic!("{entries:?}") };
        assert_eq!((inner[1].location.line, inner[1].text()), (5, Some("xä")));
        assert_eq!(node.to_value(), serde_json::json!([{"a": 1, "b": [null, "xä"]}]));
    }

    #[test]
    fn invalid_or_deeply_nested_json_is_one_error_with_its_line() {
        let deep = format!("{}{}", "[".repeat(100_000), "]".repeat(100_000));
        for (text, line) in
            [("", 1), ("{\"a\": 1,\n}", 2), ("[1]\n[2]", 2), ("[\n1,\n1e]", 3), (&deep, 1), ("nope", 1)]
        {
            let error = read(text).expect_err("invalid JSON");
            assert_eq!(error.location.map(|location| location.line), Some(line), "{error:?}");
            assert!(error.detail.starts_with("is not JSON: "), "{error:?}");
        }
    }
}
