//! JSON merge patch (RFC 7396): given fields change, `null` restores the default, all other fields stay.

use serde_json::Value;

use super::payload::{JsonBody, Payload};

/// Returns `target` with the changes of `patch`.
#[must_use]
pub fn merge(mut target: Value, patch: &Value) -> Value {
    json_patch::merge(&mut target, patch);
    target
}

/// Returns a definition with the changes of `patch`. A payload that the patch does not contain, or replaces as a whole,
/// keeps every digit.
#[must_use]
pub fn merge_definition(current: Value, payload: &Payload, patch: &JsonBody) -> JsonBody {
    let payload = match patch.value.get("payload") {
        None => payload.0.clone(),
        Some(Value::Null) => "".into(),
        Some(change @ Value::Object(_)) => {
            let before = serde_json::from_str(&payload.0).unwrap_or(Value::Null);
            merge(before, change).to_string().into()
        }
        Some(_) => patch.payload.clone(),
    };
    JsonBody { value: merge(current, &patch.value), payload }
}

/// Returns a patch whose payload is not merged with the current one, even if it is an object.
#[must_use]
pub fn replacing_payload(mut patch: JsonBody) -> JsonBody {
    if let Some(payload) = patch.value.get_mut("payload").filter(|payload| payload.is_object()) {
        // Only objects are merged. The text of the payload stays.
        *payload = Value::Array(Vec::new());
    }
    patch
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use serde_json::json;

    use super::*;

    #[test]
    fn a_payload_that_the_patch_omits_keeps_every_digit() {
        let payload = Payload(r#"{"n":12345678901234567890123}"#.into());
        let patch = JsonBody::parse(br#"{"overlap": "skip"}"#).unwrap();
        let merged = merge_definition(json!({"overlap": "allow", "payload": {"n": 1e22}}), &payload, &patch);
        assert_eq!(&*merged.payload, r#"{"n":12345678901234567890123}"#);
        assert_eq!(merged.value["overlap"], "skip");
    }
}
