//! YAML and JSON values with their positions in the text, and a reader that reports unused fields.
//!
//! ```text
//! text ──▶ [SpannedValue] ──▶ ObjectReader: fields that were read ──▶ the schedule
//!                                └───────── all other fields      ──▶ diagnostics, by `warn_unread`
//! ```
//!
//! Memory and depth are limited for any input: YAML aliases count with their expanded size.

mod json;
mod yaml;

use std::collections::BTreeSet;

use campanile_api::object_reader::escape;
use serde_json::{Number, Value};

use super::{Import, Severity, SourceLocation};

/// Maximum nesting. It protects the stack, and no real configuration needs more.
const MAX_DEPTH: usize = 64;

/// Describes why a text cannot be parsed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unreadable {
    /// Position of the error, if known.
    pub location: Option<SourceLocation>,
    /// What is wrong, in lower case and without a full stop.
    pub detail: String,
}

/// A value with its position.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct SpannedValue {
    pub(super) location: SourceLocation,
    pub(super) kind: Kind,
}

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Kind {
    Null,
    Flag(bool),
    Number(Number),
    Text(String),
    List(Vec<SpannedValue>),
    Map(Vec<Entry>),
}

/// A key with its position and value.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Entry {
    pub(super) location: SourceLocation,
    pub(super) key: String,
    pub(super) value: SpannedValue,
}

impl SpannedValue {
    /// Parses a YAML stream. Skips empty documents.
    pub(super) fn all_from_yaml(text: &str) -> Result<Vec<Self>, Unreadable> {
        yaml::read(text)
    }

    /// Parses a JSON text with one value.
    pub(super) fn from_json(text: &str) -> Result<Self, Unreadable> {
        json::read(text)
    }

    pub(super) fn entries(&self) -> &[Entry] {
        if let Kind::Map(entries) = &self.kind { entries } else { &[] }
    }

    pub(super) fn text(&self) -> Option<&str> {
        if let Kind::Text(text) = &self.kind { Some(text) } else { None }
    }

    /// Returns the value without positions.
    pub(super) fn to_value(&self) -> Value {
        match &self.kind {
            Kind::Null => Value::Null,
            Kind::Flag(flag) => Value::Bool(*flag),
            Kind::Number(number) => Value::Number(number.clone()),
            Kind::Text(text) => Value::String(text.clone()),
            Kind::List(items) => items.iter().map(Self::to_value).collect(),
            Kind::Map(entries) => {
                entries.iter().map(|entry| (entry.key.clone(), entry.value.to_value())).collect()
            }
        }
    }
}

/// The lines of the values in a text.
pub(crate) struct Positions(Vec<SpannedValue>);

impl Positions {
    /// Reads a stream of JSON or YAML documents. It has no lines if that fails.
    pub(crate) fn of(text: &str) -> Self {
        Self(json::read_stream(text).or_else(|_| yaml::read(text)).unwrap_or_default())
    }

    /// Returns the line of the value at a JSON pointer in a document. For a missing value, it is that of its nearest parent.
    pub(crate) fn line(&self, document: usize, pointer: &str) -> Option<usize> {
        let mut value = self.0.get(document)?;
        let mut line = value.location.line;
        for token in pointer.split('/').skip(1) {
            let child = match &value.kind {
                Kind::List(items) => {
                    token.parse().ok().and_then(|index: usize| items.get(index)).map(|it| (it.location, it))
                }
                _ => value
                    .entries()
                    .iter()
                    .find(|entry| escape(&entry.key) == token)
                    .map(|it| (it.location, &it.value)),
            };
            let Some((location, child)) = child else { break };
            (line, value) = (location.line, child);
        }
        Some(line)
    }
}

/// Reads the fields of a map, and remembers which ones were read.
pub(super) struct ObjectReader<'a> {
    path: String,
    location: SourceLocation,
    entries: &'a [Entry],
    read_names: BTreeSet<&'static str>,
}

impl<'a> ObjectReader<'a> {
    /// Creates a reader for `node` at `path`. It has no fields if `node` is not a map.
    pub(super) fn new(node: &'a SpannedValue, path: impl Into<String>) -> Self {
        Self {
            path: path.into(),
            location: node.location,
            entries: node.entries(),
            read_names: BTreeSet::new(),
        }
    }

    pub(super) fn location(&self) -> SourceLocation {
        self.location
    }

    /// Returns the path of a field, for messages.
    pub(super) fn at(&self, name: &str) -> String {
        if self.path.is_empty() { name.to_owned() } else { format!("{}.{name}", self.path) }
    }

    /// Returns a field that exists and is not null. Of duplicate keys the last one counts, as in Go.
    pub(super) fn get(&mut self, name: &'static str) -> Option<&'a Entry> {
        self.read_names.insert(name);
        let entry = self.entries.iter().rev().find(|entry| entry.key == name)?;
        (entry.value.kind != Kind::Null).then_some(entry)
    }

    /// Returns a text that is not empty, with its position.
    pub(super) fn text(
        &mut self,
        name: &'static str,
        import: &mut Import,
    ) -> Option<(&'a str, SourceLocation)> {
        let entry = self.get(name)?;
        match &entry.value.kind {
            Kind::Text(text) if text.is_empty() => None,
            Kind::Text(text) => Some((text, entry.location)),
            _ => self.mistyped(entry, "text", import),
        }
    }

    /// Returns a whole number with its position.
    pub(super) fn number(
        &mut self,
        name: &'static str,
        import: &mut Import,
    ) -> Option<(u64, SourceLocation)> {
        let entry = self.get(name)?;
        match &entry.value.kind {
            Kind::Number(number) if number.is_u64() => Some((number.as_u64()?, entry.location)),
            _ => self.mistyped(entry, "whole number of at least 0", import),
        }
    }

    /// Returns a boolean with its position.
    pub(super) fn flag(&mut self, name: &'static str, import: &mut Import) -> Option<(bool, SourceLocation)> {
        let entry = self.get(name)?;
        match entry.value.kind {
            Kind::Flag(flag) => Some((flag, entry.location)),
            _ => self.mistyped(entry, "flag", import),
        }
    }

    /// Returns the items of a list.
    pub(super) fn list(&mut self, name: &'static str, import: &mut Import) -> &'a [SpannedValue] {
        let Some(entry) = self.get(name) else { return &[] };
        match &entry.value.kind {
            Kind::List(items) => items,
            _ => self.mistyped::<&[SpannedValue]>(entry, "list", import).unwrap_or_default(),
        }
    }

    /// Returns a reader for a nested map. It has no fields if the map does not exist.
    pub(super) fn inner(&mut self, name: &'static str, import: &mut Import) -> ObjectReader<'a> {
        let path = self.at(name);
        let entry = self.get(name);
        let found = entry.filter(|entry| match entry.value.kind {
            Kind::Map(_) => true,
            _ => self.mistyped::<()>(entry, "map", import).is_some(),
        });
        ObjectReader {
            path,
            location: found.map_or(self.location, |entry| entry.location),
            entries: found.map_or(&[], |entry| entry.value.entries()),
            read_names: BTreeSet::new(),
        }
    }

    /// Marks fields as read without using them, such as those that a server adds.
    pub(super) fn ignore(&mut self, names: &[&'static str]) {
        self.read_names.extend(names);
    }

    /// Reports that a field is not carried over, unless it is missing or an empty map.
    pub(super) fn warn_unsupported(&mut self, name: &'static str, hint: &str, import: &mut Import) {
        if let Some(entry) = self.get(name).filter(|entry| entry.value.kind != Kind::Map(Vec::new())) {
            let detail = format!("{} is not carried over", self.at(name));
            import.report(entry.location, Severity::Warning, detail, hint);
        }
    }

    /// Reports every field that was not read, unless it is null.
    pub(super) fn warn_unread(self, hint: &str, import: &mut Import) {
        let unread = self
            .entries
            .iter()
            .filter(|entry| !self.read_names.contains(entry.key.as_str()) && entry.value.kind != Kind::Null);
        for entry in unread {
            let detail = format!("{} is not carried over", self.at(&entry.key));
            import.report(entry.location, Severity::Warning, detail, hint);
        }
    }

    fn mistyped<T>(&self, entry: &Entry, expected: &str, import: &mut Import) -> Option<T> {
        let detail = format!("{} is not a {expected}, so it is not carried over", self.at(&entry.key));
        import.report(entry.location, Severity::Warning, detail, "");
        None
    }
}
