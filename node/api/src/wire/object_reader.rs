//! Reads the types of the API from JSON, and collects every error with its JSON pointer.
//!
//! `null` and a field left out are the same everywhere, as in a merge-patch. Unknown fields are errors.

mod errors;
mod types;

use std::fmt::{self, Display};
use std::ops::RangeInclusive;

use campanile_core::recurrence::cron::{CronError, CronErrorKind};
use serde_json::{Map, Value};

use super::payload::JsonBody;
use super::problem::{FieldError, Problem};
use super::suggest;

pub use errors::ValidationErrors;

/// A type that is read from a value of a body.
pub trait FromJson: Sized {
    /// Returns `None` if the value is wrong. The error has been added by then.
    fn from_json(json: Json<'_>) -> Option<Self>;
}

/// Reads a whole body.
///
/// # Errors
/// `unknown_field` or `invalid_schedule`, with every error.
pub fn read<T: FromJson>(body: &JsonBody) -> Result<T, Problem> {
    let errors = ValidationErrors::default();
    let value = T::from_json(Json::new(body, "", &errors));
    errors.finish(value)
}

/// Implements [`FromJson`] for a struct. Every field is listed:
///
/// - `name` has its default value if it is left out, `name = value` has this one.
/// - `name in (range)` has bounds as well.
/// - `name: "hint"` is required. The hint shows what to write.
///
/// An optional closure after the list checks the struct.
macro_rules! from_json {
    ($type:ty {
        $($field:ident $(: $hint:literal)? $(in $range:tt)? $(= $default:expr)?),* $(,)?
    } $(=> |$read:ident, $object:ident| $check:expr)?) => {
        impl $crate::wire::object_reader::FromJson for $type {
            fn from_json(json: $crate::wire::object_reader::Json<'_>) -> Option<Self> {
                json.object(|fields| {
                    // Read all fields before the first error returns.
                    $(let $field = from_json!(@field fields $field ($($hint)?) ($($range)?) ($($default)?));)*
                    let object = Self { $($field: $field?),* };
                    $({
                        let ($read, $object) = (&object, &*fields);
                        $check;
                    })?
                    Some(object)
                })
            }
        }
    };
    (@field $fields:ident $field:ident ($hint:literal) () ()) => {
        $fields.required(stringify!($field), "is missing", $hint)
    };
    (@field $fields:ident $field:ident () () ()) => {
        Some($fields.read(stringify!($field)).unwrap_or_default())
    };
    (@field $fields:ident $field:ident () () ($default:expr)) => {
        Some($fields.read(stringify!($field)).unwrap_or($default))
    };
    (@field $fields:ident $field:ident () ($range:tt) ()) => {
        Some($fields.read_in_range(stringify!($field), $range))
    };
    (@field $fields:ident $field:ident () ($range:tt) ($default:expr)) => {
        Some($fields.read_in_range(stringify!($field), $range).unwrap_or($default))
    };
}
pub(crate) use from_json;

/// A JSON pointer (RFC 6901). It is formatted only for an error.
#[derive(Debug, Clone, Copy)]
enum Pointer<'a> {
    Root(&'a str),
    Field(&'a Pointer<'a>, &'a str),
    Item(&'a Pointer<'a>, usize),
}

impl Display for Pointer<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Root(pointer) => out.write_str(pointer),
            Self::Field(object, name) => write!(out, "{object}/{}", escape(name)),
            Self::Item(list, index) => write!(out, "{list}/{index}"),
        }
    }
}

/// A JSON value with its pointer and the list that collects errors.
#[derive(Debug, Clone, Copy)]
pub struct Json<'a> {
    value: &'a Value,
    pointer: Pointer<'a>,
    payload: &'a str,
    errors: &'a ValidationErrors,
}

impl<'a> Json<'a> {
    /// Returns the root of a body. `pointer` is its position if it is part of a larger body.
    #[must_use]
    pub fn new(body: &'a JsonBody, pointer: &'a str, errors: &'a ValidationErrors) -> Self {
        Self { value: &body.value, pointer: Pointer::Root(pointer), payload: &body.payload, errors }
    }

    /// Returns the text of the field `payload`, exactly as it was sent except for spaces between tokens.
    #[must_use]
    pub fn payload(&self) -> &'a str {
        self.payload
    }

    /// Adds an error at this value.
    pub fn add_error(&self, detail: impl Into<String>, hint: impl Into<String>) {
        if !self.errors.is_full() {
            self.errors.add(self.pointer.to_string(), detail, hint);
        }
    }

    /// Adds an error at a value inside this one.
    pub fn add_error_inside(&self, pointer: &str, detail: impl Into<String>, hint: impl Into<String>) {
        self.errors.add(format!("{}{pointer}", self.pointer), detail, hint);
    }

    /// Returns the text, or adds an error if the value is not a text.
    #[must_use]
    pub fn text(&self) -> Option<&'a str> {
        self.typed("a text", Value::as_str)
    }

    /// Returns the value that belongs to the word, or adds an error if the word is not in the list.
    #[must_use]
    pub fn enum_value<T: Copy>(&self, words: &[(&'static str, T)]) -> Option<T> {
        let given = self.text()?;
        let found = words.iter().find(|(word, _)| *word == given).map(|(_, value)| *value);
        if found.is_none() && !self.errors.is_full() {
            let known: Vec<&str> = words.iter().map(|(word, _)| *word).collect();
            self.add_error(format!("{given:?} is not a valid value"), suggest::did_you_mean(given, &known));
        }
        found
    }

    /// Returns the only one of these fields that the object has. Adds an error if it has none or several.
    #[must_use]
    pub fn one_of(&self, names: &[&'static str], hint: &str) -> Option<&'static str> {
        let map = self.typed("an object", Value::as_object)?;
        let is_given = |name: &&str| map.get(*name).is_some_and(|value| !value.is_null());
        let given: Vec<&'static str> = names.iter().copied().filter(is_given).collect();
        match given[..] {
            [name] => return Some(name),
            [] => {
                self.add_error(format!("needs one of {}", names.join(", ")), hint);
                // One of them may be misspelt.
                self.object(|fields| {
                    fields.ignore(names);
                    Some(())
                });
            }
            _ => {
                let detail = format!("has {}, but only one of them is allowed", given.join(" and "));
                self.add_error(detail, "keep one of them; in a patch, set the others to null");
            }
        }
        None
    }

    /// Reads the fields of an object with `read`. Fields that `read` does not request are errors.
    pub fn object<T>(&self, read: impl FnOnce(&mut ObjectReader<'_>) -> Option<T>) -> Option<T> {
        let mut fields = self.fields()?;
        let object = read(&mut fields);
        fields.reject_unknown_fields();
        object
    }

    /// Returns the fields of an object. Unknown fields are not checked.
    #[must_use]
    pub fn fields(&self) -> Option<ObjectReader<'a>> {
        let map = self.typed("an object", Value::as_object)?;
        Some(ObjectReader { map, json: *self, known: Vec::new() })
    }

    /// Reads each item of a list with a function. Returns `None` if one is wrong: later errors contain item indexes,
    /// which a shorter list would shift.
    pub fn items<T>(&self, read: impl Fn(Json<'_>) -> Option<T>) -> Option<Vec<T>> {
        let items = self.typed("a list", Value::as_array)?.iter().enumerate();
        // Read all items before the first error returns.
        let all: Vec<Option<T>> = items
            .map(|(index, value)| read(Json { value, pointer: Pointer::Item(&self.pointer, index), ..*self }))
            .collect();
        all.into_iter().collect()
    }

    /// Returns the value as it is.
    #[must_use]
    pub fn value(&self) -> &'a Value {
        self.value
    }

    fn typed<T>(&self, wanted: &str, typed: impl FnOnce(&'a Value) -> Option<T>) -> Option<T> {
        let value = typed(self.value);
        if value.is_none() && !self.errors.is_full() {
            self.errors.add_wrong_type(self.pointer.to_string(), wanted, self.value);
        }
        value
    }
}

/// The fields of an object.
#[derive(Debug)]
pub struct ObjectReader<'a> {
    map: &'a Map<String, Value>,
    json: Json<'a>,
    known: Vec<&'static str>,
}

impl<'a> ObjectReader<'a> {
    /// Returns a field. It is `None` if it is left out or `null`.
    pub fn get(&mut self, name: &'static str) -> Option<&'a Value> {
        if !self.known.contains(&name) {
            self.known.push(name);
        }
        self.map.get(name).filter(|value| !value.is_null())
    }

    /// Accepts and ignores these fields. Responses contain them, but requests cannot set them.
    pub fn ignore(&mut self, names: &[&'static str]) {
        self.known.extend(names);
    }

    /// Reads a field. Returns `None` if it is left out or wrong.
    pub fn read<T: FromJson>(&mut self, name: &'static str) -> Option<T> {
        self.read_with(name, T::from_json)
    }

    /// Reads a field with a function.
    pub fn read_with<T>(
        &mut self,
        name: &'static str,
        read: impl FnOnce(Json<'_>) -> Option<T>,
    ) -> Option<T> {
        let value = self.get(name)?;
        read(self.field(name, value))
    }

    /// Returns the value that belongs to the word in a field, or adds an error if the word is not in the list.
    pub fn enum_value<T: Copy>(&mut self, name: &'static str, words: &[(&'static str, T)]) -> Option<T> {
        self.read_with(name, |json| json.enum_value(words))
    }

    /// Returns the text of a field.
    pub fn text(&mut self, name: &'static str) -> Option<&'a str> {
        let value = self.get(name)?;
        self.field(name, value).text()?;
        value.as_str()
    }

    /// Returns the items of a list without checking them.
    pub fn list(&mut self, name: &'static str) -> &'a [Value] {
        let Some(value) = self.get(name) else { return &[] };
        self.field(name, value).typed("a list", Value::as_array);
        value.as_array().map_or(&[], Vec::as_slice)
    }

    /// Reads each field of an inner object with a function, which also gets its name.
    pub fn for_each_in(&mut self, name: &'static str, mut read: impl FnMut(&str, Json<'_>)) {
        let Some(value) = self.get(name) else { return };
        let json = self.field(name, value);
        for (key, value) in json.typed("an object of texts", Value::as_object).into_iter().flatten() {
            read(key, Json { value, pointer: Pointer::Field(&json.pointer, key), ..json });
        }
    }

    /// Returns the keys and texts of an object such as `labels`, in their order.
    pub fn string_map(&mut self, name: &'static str) -> Vec<(&'a str, &'a str)> {
        let Some(value) = self.get(name) else { return Vec::new() };
        let json = self.field(name, value);
        json.typed("an object of texts", Value::as_object);
        let pairs = value.as_object().into_iter().flatten();
        let texts = pairs.filter_map(|(key, value)| {
            Json { value, pointer: Pointer::Field(&json.pointer, key), ..json }.text()?;
            Some((key.as_str(), value.as_str()?))
        });
        texts.collect()
    }

    /// Reads a field and checks its range.
    pub fn read_in_range<T: FromJson + PartialOrd + Display>(
        &mut self,
        name: &'static str,
        range: RangeInclusive<T>,
    ) -> Option<T> {
        let value = self.read(name)?;
        if range.contains(&value) {
            return Some(value);
        }
        self.add_error(
            name,
            format!("{value} is out of bounds"),
            format!("between {} and {}", range.start(), range.end()),
        );
        None
    }

    /// Reads a required field.
    pub fn required<T: FromJson>(&mut self, name: &'static str, detail: &str, hint: &str) -> Option<T> {
        if self.get(name).is_none() {
            self.add_error(name, detail, hint);
        }
        self.read(name)
    }

    /// Adds an error at a field.
    pub fn add_error(&self, name: &str, detail: impl Into<String>, hint: impl Into<String>) {
        self.field(name, &Value::Null).add_error(detail, hint);
    }

    /// Returns the text of the field `payload`, as [`Json::payload`]. It is empty if the field is left out.
    pub fn payload(&mut self) -> &'a str {
        self.get("payload");
        self.json.payload
    }

    /// Adds an error at a field of an inner object.
    pub fn add_error_at_key(
        &self,
        name: &str,
        key: &str,
        detail: impl Into<String>,
        hint: impl Into<String>,
    ) {
        self.json.add_error_inside(&format!("/{name}/{}", escape(key)), detail, hint);
    }

    /// Adds the error of a cron expression or recurrence rule at the field that causes it.
    pub fn add_pattern_error(&self, pattern: &str, wrong: CronError) {
        let name = match wrong.kind {
            CronErrorKind::Cron => pattern,
            CronErrorKind::Zone => "time_zone",
            CronErrorKind::Start => "start",
        };
        let CronError { detail, hint, column, .. } = wrong;
        let pointer = format!("{}/{name}", self.json.pointer);
        self.json.errors.push(FieldError { pointer, detail, hint, column });
    }

    fn field<'b>(&'b self, name: &'b str, value: &'b Value) -> Json<'b> {
        Json { value, pointer: Pointer::Field(&self.json.pointer, name), ..self.json }
    }

    /// Returns the names of all fields that were requested. A test compares them with the OpenAPI document.
    #[cfg(test)]
    pub fn known(&self) -> &[&'static str] {
        &self.known
    }

    fn reject_unknown_fields(&self) {
        for name in self.map.keys().filter(|name| !self.known.contains(&name.as_str())) {
            self.json.errors.unknown_field.set(true);
            if self.json.errors.is_full() {
                return;
            }
            self.add_error(name, format!("unknown field {name:?}"), suggest::did_you_mean(name, &self.known));
        }
    }
}

/// Escapes a field name for a JSON pointer (RFC 6901).
pub fn escape(name: &str) -> String {
    name.replace('~', "~0").replace('/', "~1")
}

#[cfg(test)]
mod tests;
