//! Reads numbers, texts, lists, times and durations from JSON.

use std::collections::BTreeMap;
use std::sync::Arc;

use campanile_core::model::definition::{ScheduleName, check_payload};
use campanile_core::primitives::time::{Span, Timestamp};
use serde_json::Value;

use super::{FromJson, Json, Pointer};
use crate::wire::payload::Payload;
use crate::wire::time::{self, DurationText, Rfc3339};

/// The hint for a wrong duration.
const SPAN_HINT: &str = "a text such as \"90s\", \"1h30m\" or \"250ms\": d, h, m, s, ms, largest first";
/// The hint for a wrong time.
const INSTANT_HINT: &str = "RFC 3339, such as \"2026-12-01T01:30:00Z\"";

impl FromJson for () {
    /// Reads an object without fields.
    fn from_json(json: Json<'_>) -> Option<Self> {
        json.object(|_| Some(()))
    }
}

impl<T: FromJson> FromJson for Option<T> {
    fn from_json(json: Json<'_>) -> Option<Self> {
        T::from_json(json).map(Some)
    }
}

impl<T: FromJson> FromJson for Vec<T> {
    fn from_json(json: Json<'_>) -> Option<Self> {
        json.items(T::from_json)
    }
}

impl FromJson for BTreeMap<String, String> {
    /// Reads an object whose values are texts. Returns `None` if any of them is wrong.
    fn from_json(json: Json<'_>) -> Option<Self> {
        let map = json.typed("an object of texts", Value::as_object)?;
        let text = |(key, value): (&String, _)| {
            let text =
                String::from_json(Json { value, pointer: Pointer::Field(&json.pointer, key), ..json })?;
            Some((key.clone(), text))
        };
        let texts: Vec<_> = map.iter().map(text).collect();
        texts.into_iter().collect()
    }
}

impl FromJson for bool {
    fn from_json(json: Json<'_>) -> Option<Self> {
        json.typed("true or false", Value::as_bool)
    }
}

impl FromJson for i64 {
    fn from_json(json: Json<'_>) -> Option<Self> {
        json.typed("a whole number", Value::as_i64)
    }
}

impl FromJson for i8 {
    fn from_json(json: Json<'_>) -> Option<Self> {
        let number = i64::from_json(json)?;
        let small = Self::try_from(number).ok();
        if small.is_none() {
            json.add_error(format!("{number} is out of bounds"), "a number closer to 0");
        }
        small
    }
}

impl FromJson for u64 {
    fn from_json(json: Json<'_>) -> Option<Self> {
        json.typed("a whole number, not negative", Value::as_u64)
    }
}

impl FromJson for u32 {
    fn from_json(json: Json<'_>) -> Option<Self> {
        let number = u64::from_json(json)?;
        let small = Self::try_from(number).ok();
        if small.is_none() {
            json.add_error(format!("{number} is too large"), format!("at most {}", Self::MAX));
        }
        small
    }
}

impl FromJson for String {
    fn from_json(json: Json<'_>) -> Option<Self> {
        json.text().map(Into::into)
    }
}

impl FromJson for Box<str> {
    fn from_json(json: Json<'_>) -> Option<Self> {
        json.text().map(Into::into)
    }
}

impl FromJson for Arc<str> {
    fn from_json(json: Json<'_>) -> Option<Self> {
        json.text().map(Into::into)
    }
}

impl FromJson for Span {
    fn from_json(json: Json<'_>) -> Option<Self> {
        if let Value::Number(number) = json.value {
            json.add_error(format!("{number} has no unit"), format!("for seconds, write {number}s"));
            return None;
        }
        let text = json.text()?;
        let span = text.parse().ok();
        if span.is_none() {
            json.add_error(format!("{text:?} is not a duration"), SPAN_HINT);
        }
        span
    }
}

impl FromJson for Timestamp {
    fn from_json(json: Json<'_>) -> Option<Self> {
        let text = json.text()?;
        let instant = time::parse(text);
        if instant.is_none() {
            json.add_error(format!("{text:?} is not a valid time"), INSTANT_HINT);
        }
        instant
    }
}

impl FromJson for ScheduleName {
    fn from_json(json: Json<'_>) -> Option<Self> {
        let name = Self::parse(json.text()?);
        let name =
            name.map_err(|bad| json.add_error(format!("the {} {}", bad.segment, bad.why), "namespace/name"));
        name.ok()
    }
}

impl FromJson for Payload {
    /// Reads the field `payload` of a body.
    fn from_json(json: Json<'_>) -> Option<Self> {
        if let Err((detail, hint)) = check_payload(json.payload()) {
            json.add_error(detail, hint);
        }
        Some(Self(json.payload().into()))
    }
}

impl FromJson for Rfc3339 {
    fn from_json(json: Json<'_>) -> Option<Self> {
        Timestamp::from_json(json).map(Self)
    }
}

impl FromJson for DurationText {
    fn from_json(json: Json<'_>) -> Option<Self> {
        Span::from_json(json).map(Self)
    }
}
