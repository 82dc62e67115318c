//! Builds the headers of a webhook. Receivers use them to ignore duplicates, keep the order, and find the run.

use campanile_api::sign::{self, SigningKey};
use campanile_core::model::definition::Webhook;
use campanile_core::model::secret::SecretText;
use campanile_core::recurrence::cron::timestamp_text;
use hyper::header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};

use super::WebhookRequest;
use crate::dispatch::firing_request::traceparent;

/// Space for the content type, the signature, the last success, and the three headers that the transport adds.
const SPARE_HEADERS: usize = 6;
/// The ASCII characters that are percent-encoded in the key of a timer.
const ESCAPED: &AsciiSet = &CONTROLS.add(b' ').add(b'%').add(b'+');
const CLOUD_EVENTS_ESCAPED: &AsciiSet = &CONTROLS.add(b' ').add(b'"').add(b'%');
const CLOUD_EVENTS_VERSION: &str = "1.0";
/// The CloudEvents type. Receivers filter by it, so it must never change.
const CLOUD_EVENTS_TYPE: &str = "dev.campanile.firing";

/// Returns the headers of the user and those of Campanile. The latter take precedence.
pub(super) fn build(
    request: WebhookRequest<'_>,
    webhook: &Webhook,
    keys: &[SigningKey],
    unix_secs: i64,
    body: &str,
) -> Result<HeaderMap, String> {
    let firing = request.firing;
    let id = firing.id.to_string();
    let scheduled_at = timestamp_text(firing.id.scheduled_at);
    let standard = standard_headers(request, &id, &scheduled_at, unix_secs);
    let mut headers = HeaderMap::with_capacity(standard.len() + webhook.headers.len() + SPARE_HEADERS);
    if let Some(content_type) = &webhook.content_type.0 {
        headers.insert(CONTENT_TYPE, header_value(content_type)?);
    } else if !body.is_empty() {
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    }
    for (name, value) in &webhook.headers {
        let name =
            HeaderName::from_bytes(name.as_bytes()).map_err(|error| format!("header {name:?}: {error}"))?;
        headers.insert(name, header_value(value)?);
    }
    let signature = sign::signatures(keys, &id, unix_secs, body.as_bytes());
    let signature = (!signature.is_empty()).then_some(("webhook-signature", signature));
    let cause = firing.cause.as_ref().map(|cause| ("campanile-cause", cause.firing.to_string()));
    let timer = firing
        .timer
        .0
        .as_deref()
        .map(|key| ("campanile-timer", utf8_percent_encode(key, ESCAPED).to_string()));
    let period = firing.period().into_iter().flat_map(|period| {
        [("campanile-period-from", period.from), ("campanile-period-until", period.until)]
            .map(|(name, at)| (name, timestamp_text(at)))
    });
    let last_success = request.lease.last_success.0.map(|at| ("campanile-last-success", timestamp_text(at)));
    let event = webhook.cloud_events.then(|| cloud_event_headers(&id, request.name.as_str(), &scheduled_at));
    for (name, value) in standard
        .into_iter()
        .chain(signature)
        .chain(cause)
        .chain(timer)
        .chain(period)
        .chain(last_success)
        .chain(event.into_iter().flatten())
    {
        headers.insert(HeaderName::from_static(name), header_value(&value)?);
    }
    Ok(headers)
}

/// Adds the headers whose values are secrets. Errors never contain a value.
pub(super) fn add_secrets(headers: &mut HeaderMap, secrets: &[(&str, SecretText)]) -> Result<(), String> {
    for (name, secret) in secrets {
        let invalid = || format!("the secret of the header {name} is not one line of printable text");
        let mut value = HeaderValue::from_str(secret.expose().trim()).map_err(|_| invalid())?;
        value.set_sensitive(true);
        headers.insert(HeaderName::from_bytes(name.as_bytes()).map_err(|_| invalid())?, value);
    }
    Ok(())
}

fn standard_headers(
    request: WebhookRequest<'_>,
    id: &str,
    scheduled_at: &str,
    unix_secs: i64,
) -> [(&'static str, String); 13] {
    let firing = request.firing;
    [
        ("idempotency-key", id.to_owned()),
        ("campanile-firing", id.to_owned()),
        ("campanile-schedule", request.name.to_string()),
        ("campanile-scheduled-at", scheduled_at.to_owned()),
        ("campanile-time-zone", firing.definition.time_zone().to_owned()),
        ("campanile-attempt", request.lease.attempt.to_string()),
        ("campanile-kind", firing.kind.as_str().to_owned()),
        ("campanile-run", firing.id.run.shown().to_string()),
        ("campanile-fencing-token", request.lease.fencing_token.to_string()),
        ("campanile-node", request.node.to_string()),
        ("traceparent", traceparent(firing, request.lease.attempt)),
        ("webhook-id", id.to_owned()),
        ("webhook-timestamp", unix_secs.to_string()),
    ]
}

fn header_value(text: &str) -> Result<HeaderValue, String> {
    HeaderValue::from_str(text).map_err(|error| format!("header value {text:?}: {error}"))
}

/// Returns the CloudEvents headers for a run: version 1.0, HTTP binding in binary mode.
///
/// The body is the unchanged payload. `content-type` is the `datacontenttype` of the event, so that attribute has no
/// header. There is no `ce-subject`, because the schedule is already the source.
///
/// `firing` is the id of the run. It is the same in every attempt, so receivers can detect duplicates by source and id.
/// `schedule` is `namespace/name`. `scheduled_at` is the scheduled time in RFC 3339.
fn cloud_event_headers(firing: &str, schedule: &str, scheduled_at: &str) -> [(&'static str, String); 5] {
    [
        ("ce-specversion", CLOUD_EVENTS_VERSION.to_owned()),
        ("ce-id", percent_encode(firing)),
        ("ce-source", percent_encode(&format!("/schedules/{schedule}"))),
        ("ce-type", CLOUD_EVENTS_TYPE.to_owned()),
        ("ce-time", percent_encode(scheduled_at)),
    ]
}

/// Encodes a value for the HTTP binding (1.0.2 §3.1.3.2). Printable ASCII stays, except for double quotes and percent
/// signs. Every other byte of the UTF-8 text becomes `%XY`. Names of schedules have none of these today. The encoding
/// prevents header injection if that changes.
fn percent_encode(text: &str) -> String {
    utf8_percent_encode(text, CLOUD_EVENTS_ESCAPED).to_string()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_firing_has_cloud_event_headers() {
        let actual = cloud_event_headers("frg_0123", "billing/invoice-run", "2026-12-01T01:30:00Z");
        let expected = [
            ("ce-specversion", "1.0"),
            ("ce-id", "frg_0123"),
            ("ce-source", "/schedules/billing/invoice-run"),
            ("ce-type", "dev.campanile.firing"),
            ("ce-time", "2026-12-01T01:30:00Z"),
        ];
        assert_eq!(actual, expected.map(|(name, value)| (name, value.to_owned())));
    }

    #[test]
    fn header_values_are_percent_encoded() {
        for (text, encoded) in [
            ("", ""),
            ("Euro € 😀", "Euro%20%E2%82%AC%20%F0%9F%98%80"),
            ("a/b:c-d_e.f~!#$&'()*+,;=?@[]", "a/b:c-d_e.f~!#$&'()*+,;=?@[]"),
            ("a \"quoted\" word", "a%20%22quoted%22%20word"),
            ("100%", "100%25"),
            ("%20", "%2520"),
            ("\r\nx-evil: 1", "%0D%0Ax-evil:%201"),
            ("\u{7f}\u{0}", "%7F%00"),
        ] {
            assert_eq!(percent_encode(text), encoded, "{text:?}");
        }
    }

    /// Decodes a header once, as receivers do.
    fn decoded(header: &str) -> String {
        let mut bytes = Vec::new();
        let mut rest = header.as_bytes();
        while let Some((first, tail)) = rest.split_first() {
            if *first == b'%' {
                bytes.push(u8::from_str_radix(std::str::from_utf8(&tail[..2]).unwrap(), 16).unwrap());
                rest = &tail[2..];
            } else {
                bytes.push(*first);
                rest = tail;
            }
        }
        String::from_utf8(bytes).unwrap()
    }

    proptest! {
        #[test]
        fn every_text_can_be_encoded_as_a_header_and_decoded(text in any::<String>()) {
            let header = percent_encode(&text);
            prop_assert!(HeaderValue::from_str(&header).is_ok());
            prop_assert!(header.bytes().all(|byte| byte.is_ascii_graphic()), "{}", header);
            prop_assert_eq!(decoded(&header), text);
        }
    }
}
