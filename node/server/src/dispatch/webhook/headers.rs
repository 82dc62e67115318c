//! Builds the headers of a webhook. Receivers use them to ignore duplicates, keep the order, and find the run.

use campanile_core::cron::timestamp_text;
use campanile_core::definition::Webhook;
use campanile_core::secret::SecretText;
use hyper::header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};

use super::{WebhookRequest, cloud_events};
use crate::firing_request::traceparent;
use campanile_api::sign::{self, SigningKey};

/// Space for the content type, the signature, and the three headers that the transport adds.
const SPARE_HEADERS: usize = 5;
/// The ASCII characters that are percent-encoded in the key of a timer.
const ESCAPED: &AsciiSet = &CONTROLS.add(b' ').add(b'%').add(b'+');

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
    let event = webhook.cloud_events.then(|| cloud_event_headers(&id, request.name.as_str(), &scheduled_at));
    for (name, value) in standard
        .into_iter()
        .chain(signature)
        .chain(cause)
        .chain(timer)
        .chain(period)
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
) -> [(&'static str, String); 12] {
    let firing = request.firing;
    [
        ("idempotency-key", id.to_owned()),
        ("campanile-firing", id.to_owned()),
        ("campanile-schedule", request.name.to_string()),
        ("campanile-scheduled-at", scheduled_at.to_owned()),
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
