//! The payload of a schedule. It is stored as text, so that numbers keep all digits and objects keep the order of their
//! keys.
//!
//! Spaces between tokens are removed, so that formatting does not change a definition.

use serde::de::IgnoredAny;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;
use serde_json::value::RawValue;
use utoipa::openapi::schema::{ObjectBuilder, SchemaType};
use utoipa::openapi::{RefOr, Schema};
use utoipa::{PartialSchema, ToSchema};

use super::problem::{Code, FieldError, Problem};

/// The maximum number of JSON values in a body. A valid one has fewer, and each takes up to 700 bytes once it is parsed.
pub const MAX_VALUES: usize = 50_000;

/// A parsed request body, with the payload as text.
#[derive(Debug, Clone)]
pub struct JsonBody {
    /// The whole body.
    pub value: Value,
    /// The text of the field `payload` without spaces between tokens. Empty if it is left out or `null`.
    pub payload: Box<str>,
}

#[derive(Deserialize)]
struct PayloadOnly<'a> {
    #[serde(borrow, default)]
    payload: Option<&'a RawValue>,
}

impl JsonBody {
    /// Parses a request body. An empty body counts as `{}`, for requests without required fields.
    ///
    /// # Errors
    /// `bad_request` with line and column if the body is not valid JSON. `invalid_schedule` if it has more than
    /// [`MAX_VALUES`] values.
    pub fn parse(bytes: &[u8]) -> Result<Self, Problem> {
        if bytes.iter().all(u8::is_ascii_whitespace) {
            return Ok(Self { value: Value::Object(serde_json::Map::new()), payload: "".into() });
        }
        // Windows programs write this mark into files, which `curl --data-binary` sends.
        let text =
            std::str::from_utf8(bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes)).map_err(|wrong| {
                Problem::bad_request(format!("the body is not UTF-8 at byte {}", wrong.valid_up_to()))
            })?;
        if bytes.len() > MAX_VALUES && count_values(bytes, usize::MAX) > MAX_VALUES {
            serde_json::from_str::<IgnoredAny>(text).map_err(|wrong| invalid_json(&wrong))?;
            return Err(too_large(format!("has more than {MAX_VALUES} JSON values")));
        }
        let value: Value = serde_json::from_str(text).map_err(|wrong| invalid_json(&wrong))?;
        let payload = match &value {
            Value::Object(map) if map.get("payload").is_some_and(|payload| !payload.is_null()) => {
                let only: PayloadOnly<'_> =
                    serde_json::from_str(text).map_err(|wrong| invalid_json(&wrong))?;
                only.payload.map_or_else(|| "".into(), |raw| compact(raw.get()))
            }
            _ => "".into(),
        };
        Ok(Self { value, payload })
    }

    /// Returns a body for a value that did not come from a user's text.
    #[must_use]
    pub fn from_value(value: Value) -> Self {
        let payload = value
            .get("payload")
            .filter(|payload| !payload.is_null())
            .map(Value::to_string)
            .unwrap_or_default();
        Self { value, payload: payload.into() }
    }
}

/// Returns about how many values a JSON text has in its lists and objects, down to this depth. Needs no memory.
pub(crate) fn count_values(text: &[u8], max_depth: usize) -> usize {
    let (mut count, mut depth, mut in_string, mut escaped) = (0, 0_usize, false, false);
    for byte in text {
        if in_string {
            in_string = escaped || *byte != b'"';
            escaped = !escaped && *byte == b'\\';
            continue;
        }
        match byte {
            b'"' => in_string = true,
            b'[' | b'{' => depth += 1,
            b']' | b'}' => depth = depth.saturating_sub(1),
            _ => {}
        }
        count += usize::from(matches!(byte, b'[' | b'{' | b',') && depth <= max_depth);
    }
    count
}

/// Returns the error for a body, or a part of one, that is refused before it is parsed.
pub(crate) fn too_large(detail: String) -> Problem {
    let hint = "a definition has at most 90 KiB, and its payload 64 KiB; store the data elsewhere and send its address";
    let error = FieldError { pointer: String::new(), detail, hint: hint.into(), column: None };
    Problem::validation(Code::InvalidSchedule, vec![error])
}

fn invalid_json(wrong: &serde_json::Error) -> Problem {
    let (line, column) = (wrong.line(), wrong.column());
    let text = wrong.to_string();
    let what = text.split(" at line ").next().unwrap_or(&text);
    Problem::bad_request(format!("the body is not valid JSON: {what}, at line {line}, column {column}"))
}

/// Removes the spaces between the tokens of a JSON text. `text` must be valid JSON.
#[must_use]
pub fn compact(text: &str) -> Box<str> {
    if !text.bytes().any(|byte| byte.is_ascii_whitespace()) {
        return text.into();
    }
    let mut out = String::with_capacity(text.len());
    let (mut in_string, mut escaped) = (false, false);
    for letter in text.chars() {
        if in_string {
            in_string = escaped || letter != '"';
            escaped = !escaped && letter == '\\';
        } else {
            in_string = letter == '"';
            if letter.is_ascii_whitespace() {
                continue;
            }
        }
        out.push(letter);
    }
    out.into()
}

/// A payload in a response. It keeps the text that was sent. An empty text is written as `null`.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Payload(pub Box<str>);

impl Payload {
    /// Returns true if there is no value.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl From<Value> for Payload {
    fn from(value: Value) -> Self {
        Self(value.to_string().into())
    }
}

impl Serialize for Payload {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match serde_json::from_str::<&RawValue>(&self.0) {
            Ok(raw) => raw.serialize(serializer),
            Err(_) if self.0.is_empty() => serializer.serialize_unit(),
            // The text was valid JSON when it was stored. If it is not, show it as a string.
            Err(_) => serializer.serialize_str(&self.0),
        }
    }
}

impl<'de> Deserialize<'de> for Payload {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let value = Value::deserialize(deserializer)?;
        Ok(Self(if value.is_null() { "".into() } else { value.to_string().into() }))
    }
}

/// Reads a payload as the text that was sent, so that long numbers keep all digits.
pub(crate) fn raw_payload<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Payload, D::Error> {
    let raw = Box::<RawValue>::deserialize(deserializer)?;
    Ok(Payload(if raw.get() == "null" { "".into() } else { raw.get().into() }))
}

impl PartialSchema for Payload {
    fn schema() -> RefOr<Schema> {
        ObjectBuilder::new()
            .schema_type(SchemaType::AnyValue)
            .description(Some("Any JSON, at most 64 KiB. It is sent unchanged with each firing."))
            .build()
            .into()
    }
}

impl ToSchema for Payload {}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_payload_keeps_its_digits_and_its_order() {
        let body =
            JsonBody::parse(br#"{"payload": {"z": 12345678901234567890123, "a": 1.10, "t": "a \" b"}}"#)
                .unwrap();
        assert_eq!(&*body.payload, r#"{"z":12345678901234567890123,"a":1.10,"t":"a \" b"}"#);
    }

    #[test]
    fn an_omitted_or_null_payload_is_empty() {
        for text in ["", " \n", "{}", r#"{"payload": null}"#, "[]"] {
            assert_eq!(&*JsonBody::parse(text.as_bytes()).unwrap().payload, "", "{text}");
        }
    }

    #[test]
    fn json_errors_contain_line_and_column() {
        let problem = JsonBody::parse(b"{\n  \"a\": ,\n}").unwrap_err();
        assert_eq!(problem.detail, "the body is not valid JSON: expected value, at line 2, column 8");
        assert!(JsonBody::parse(&[0xff]).unwrap_err().detail.contains("UTF-8"));
        assert!(JsonBody::parse("[".repeat(200).as_bytes()).unwrap_err().detail.contains("recursion"));
    }

    #[test]
    fn only_values_count_against_their_limit() {
        let body = |item: &str, count| format!(r#"{{"payload": [{}]}}"#, vec![item; count].join(","));
        assert!(JsonBody::parse(body("0", MAX_VALUES - 1).as_bytes()).is_ok());
        assert!(JsonBody::parse(body(r#""\",[{""#, MAX_VALUES - 1).as_bytes()).is_ok());
        let problem = JsonBody::parse(body("0", MAX_VALUES).as_bytes()).unwrap_err();
        assert_eq!(problem.errors[0].detail, "has more than 50000 JSON values");
    }

    fn tree() -> impl Strategy<Value = Value> {
        let leaf = prop_oneof![
            Just(Value::Null),
            any::<bool>().prop_map(Value::from),
            any::<i64>().prop_map(Value::from),
            ".*".prop_map(Value::from)
        ];
        leaf.prop_recursive(4, 32, 5, |inner| {
            prop_oneof![
                prop::collection::vec(inner.clone(), 0..5).prop_map(Value::from),
                prop::collection::btree_map(".*", inner, 0..5)
                    .prop_map(|map| Value::Object(map.into_iter().collect())),
            ]
        })
    }

    proptest! {
        #[test]
        fn compacting_removes_only_spaces_between_tokens(value in tree()) {
            let pretty = serde_json::to_string_pretty(&value).unwrap();
            prop_assert_eq!(&*compact(&pretty), value.to_string());
        }
    }
}
