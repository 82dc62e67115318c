//! Parses YAML with positions, using `serde_saphyr`.

use std::fmt;

use serde::de::{Deserialize, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use serde_json::Number;
use serde_saphyr::{Location, Spanned};

use super::{Entry, Kind, SpannedValue, Unreadable};
use crate::importers::SourceLocation;
use crate::input::yaml;

pub(super) fn read(text: &str) -> Result<Vec<SpannedValue>, Unreadable> {
    let documents = yaml::parse_all::<Spanned<Kind>>(text).map_err(|error| Unreadable {
        location: error.location.map(source_location),
        detail: format!("cannot be read: {}", error.detail),
    })?;
    Ok(documents.into_iter().map(node).filter(|node| node.kind != Kind::Null).collect())
}

fn node(spanned: Spanned<Kind>) -> SpannedValue {
    SpannedValue { location: source_location(spanned.referenced), kind: spanned.value }
}

fn source_location(location: Location) -> SourceLocation {
    let number = |number: u64| usize::try_from(number).unwrap_or(usize::MAX);
    SourceLocation { line: number(location.line()), column: Some(number(location.column())) }
}

impl<'de> Deserialize<'de> for Kind {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(Reader)
    }
}

struct Reader;

impl<'de> Visitor<'de> for Reader {
    type Value = Kind;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("a value")
    }

    fn visit_unit<E: Error>(self) -> Result<Kind, E> {
        Ok(Kind::Null)
    }

    fn visit_none<E: Error>(self) -> Result<Kind, E> {
        Ok(Kind::Null)
    }

    fn visit_some<D: Deserializer<'de>>(self, deserializer: D) -> Result<Kind, D::Error> {
        Kind::deserialize(deserializer)
    }

    fn visit_bool<E: Error>(self, flag: bool) -> Result<Kind, E> {
        Ok(Kind::Flag(flag))
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<Kind, E> {
        Ok(Kind::Number(number.into()))
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<Kind, E> {
        Ok(Kind::Number(number.into()))
    }

    fn visit_f64<E: Error>(self, number: f64) -> Result<Kind, E> {
        Number::from_f64(number).map(Kind::Number).ok_or_else(|| E::custom(yaml::INFINITE))
    }

    fn visit_u128<E: Error>(self, number: u128) -> Result<Kind, E> {
        Ok(Kind::Text(number.to_string()))
    }

    fn visit_i128<E: Error>(self, number: i128) -> Result<Kind, E> {
        Ok(Kind::Text(number.to_string()))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Kind, E> {
        Ok(Kind::Text(text.to_owned()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Kind, A::Error> {
        let mut list = Vec::new();
        while let Some(item) = items.next_element::<Spanned<Kind>>()? {
            list.push(node(item));
        }
        Ok(Kind::List(list))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<Kind, A::Error> {
        let mut entries = Vec::new();
        while let Some(key) = fields.next_key::<Spanned<String>>()? {
            let value = node(fields.next_value::<Spanned<Kind>>()?);
            entries.push(Entry { location: source_location(key.referenced), key: key.value, value });
        }
        Ok(Kind::Map(entries))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Collects `line:column path` of every value.
    fn positions(path: &str, node: &SpannedValue, into: &mut Vec<String>) {
        for entry in node.entries() {
            let path = format!("{path}.{}", entry.key);
            into.push(format!(
                "{}:{} {path}",
                entry.location.line,
                entry.location.column.unwrap_or_default()
            ));
            positions(&path, &entry.value, into);
        }
        if let Kind::List(items) = &node.kind {
            for (n, item) in items.iter().enumerate() {
                into.push(format!("{} {path}[{n}]", item.location.line));
                positions(&format!("{path}[{n}]"), item, into);
            }
        }
    }

    #[test]
    fn every_key_has_its_position() {
        let text = "# x\na:\n  b: 1\n  c:\n    - d: x\n    - y\n---\n---\ne: {f: true}\n";
        let mut found = Vec::new();
        for document in read(text).expect("YAML") {
            positions("", &document, &mut found);
        }
        assert_eq!(
            found,
            [
                "2:1 .a",
                "3:3 .a.b",
                "4:3 .a.c",
                "5 .a.c[0]",
                "5:7 .a.c[0].d",
                "6 .a.c[1]",
                "9:1 .e",
                "9:5 .e.f"
            ]
        );
    }

    #[test]
    #[ignore = "slow"]
    fn invalid_or_too_large_yaml_is_one_error() {
        let bomb = (1..12).fold("a0: &a0 [x, x, x, x, x, x, x, x, x, x]\n".to_owned(), |text, n| {
            let before = format!("*a{}", n - 1);
            format!("{text}a{n}: &a{n} [{}]\n", [before.as_str(); 10].join(", "))
        });
        let deep = format!("{}{}", "[".repeat(100_000), "]".repeat(100_000));
        for text in ["a: [", "a: b: c", "\u{0}", "*nowhere", bomb.as_str(), deep.as_str(), "a: 1\na: 2"] {
            let error = read(text).expect_err("invalid YAML");
            assert!(
                error.detail.starts_with("cannot be read: ") && !error.detail.contains('\n'),
                "{error:?}"
            );
        }
        assert_eq!(read("# nothing\n"), Ok(vec![]));
    }
}
