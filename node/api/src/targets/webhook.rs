//! Webhook targets as JSON. Only the syntax is checked here.

use std::collections::BTreeMap;

use campanile_core::model::definition::Webhook as CoreWebhook;
use campanile_core::primitives::format::Since;
use campanile_core::primitives::time::Span;
use serde::{Deserialize, Serialize};
use url::Url;
use utoipa::ToSchema;

use super::secret::{TextOrSecret, read_secret_name, read_values, shown_refs};
use crate::wire::object_reader::{FromJson, Json, ObjectReader};
use crate::wire::suggest;
use crate::wire::time::DurationText;

/// A webhook: an HTTP request for each firing.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Webhook {
    /// The URL, with the scheme `http` or `https`. In a request, it can also be `{"secret": "NAME"}`; responses then have an
    /// empty one, and `secret_url`.
    #[serde(default)]
    #[schema(required = true, examples("https://jobs.internal/invoice"))]
    pub url: String,
    /// The name of the secret that has the URL.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(examples("billing.hook-url"))]
    pub secret_url: Option<String>,
    /// The HTTP method.
    #[schema(default = "POST", pattern = "^(POST|PUT|PATCH|GET|DELETE)$")]
    pub method: Option<String>,
    /// Additional headers. Names are stored in lower case. In a request, a value can also be `{"secret": "NAME"}`;
    /// responses have those in `secret_headers`.
    #[serde(default)]
    pub headers: BTreeMap<String, String>,
    /// Headers with the names of the secrets that are their values.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub secret_headers: BTreeMap<String, String>,
    /// The time limit of one attempt. The default is the time until the next run, at least `1m` and at most `10m`. In
    /// `on_success` and `on_failure` it is `30s`.
    #[schema(nullable = false)]
    pub timeout: Option<DurationText>,
    /// The name of the secret that signs the requests. `null` sends them without a signature.
    #[serde(default)]
    #[schema(examples("billing-hook"))]
    pub secret_ref: Option<String>,
    /// Whether to add the CloudEvents headers (`ce-id`, `ce-source`, …).
    #[serde(default)]
    pub cloud_events: bool,
    /// The media type of the body. With it, a payload that is a text is sent as it is, without the quotes of JSON. The
    /// default is `application/json`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 200, examples("application/x-www-form-urlencoded"))]
    pub content_type: Option<String>,
    /// A queue whose order, limits and pause apply to the requests, including retries. Nodes still send them, and no worker
    /// is needed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 200, examples("partner-api"))]
    pub queue: Option<String>,
    /// The priority in that queue. Webhooks with a higher priority are sent first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(default = 0, minimum = -100, maximum = 100)]
    pub priority: Option<i8>,
}

/// For notifications. The target of a schedule gets [another one](crate::defaults).
const DEFAULT_TIMEOUT: Span = Span::from_secs(30);
const METHODS: [(&str, &str); 5] =
    [("POST", "POST"), ("PUT", "PUT"), ("PATCH", "PATCH"), ("GET", "GET"), ("DELETE", "DELETE")];
/// The maximum length of a URL in bytes. It is a common limit of web servers.
const MAX_URL: usize = 8 * 1024;
/// The maximum length of a header value in bytes.
const MAX_HEADER: usize = 8 * 1024;

/// Headers that users cannot set. The connection or the delivery needs them, and other values could break the request
/// or forge data that receivers trust.
const RESERVED: [&str; 19] = [
    "connection",
    "content-length",
    "expect",
    "host",
    "http2-settings",
    "idempotency-key",
    "keep-alive",
    "proxy-authenticate",
    "proxy-authorization",
    "proxy-connection",
    "te",
    "traceparent",
    "tracestate",
    "trailer",
    "transfer-encoding",
    "upgrade",
    "webhook-id",
    "webhook-signature",
    "webhook-timestamp",
];

impl Webhook {
    /// Returns a webhook to `url` with default values.
    #[must_use]
    pub fn new(url: &str) -> Self {
        Self { url: url.to_owned(), ..Self::default() }
    }
}

impl From<&CoreWebhook> for Webhook {
    fn from(webhook: &CoreWebhook) -> Self {
        let CoreWebhook {
            url,
            secret_url,
            method,
            headers,
            timeout,
            secret,
            cloud_events,
            content_type,
            secret_headers,
            queue,
            priority,
        } = webhook;
        Self {
            url: url.to_string(),
            secret_url: secret_url.0.as_deref().map(str::to_owned),
            method: Some(method.to_string()),
            headers: headers.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect(),
            secret_headers: shown_refs(&secret_headers.0),
            timeout: Some(DurationText(*timeout)),
            secret_ref: secret.as_ref().map(|name| name.to_string()),
            cloud_events: *cloud_events,
            content_type: content_type.0.as_deref().map(str::to_owned),
            queue: queue.0.as_deref().map(str::to_owned),
            priority: Some(priority.0).filter(|priority| *priority != 0),
        }
    }
}

impl FromJson for CoreWebhook {
    fn from_json(json: Json<'_>) -> Option<Self> {
        json.object(|fields| {
            let url = read_url(fields);
            let method = fields.enum_value("method", &METHODS).unwrap_or("POST").into();
            let (headers, secret_headers) = read_values(fields, ("headers", "secret_headers"), read_header);
            let webhook = Self {
                method,
                headers,
                secret_headers: Since(secret_headers),
                timeout: fields.read("timeout").unwrap_or(DEFAULT_TIMEOUT),
                secret: fields.read_with("secret_ref", read_secret_name),
                cloud_events: fields.read("cloud_events").unwrap_or(false),
                content_type: Since(fields.read_with("content_type", read_content_type)),
                queue: Since(fields.text("queue").map(Into::into)),
                priority: Since(fields.read("priority").unwrap_or(0)),
                ..Self::new("")
            };
            Some(match url? {
                TextOrSecret::Text(url) => Self { url, ..webhook },
                TextOrSecret::Secret(name) => Self { secret_url: Since(Some(name)), ..webhook },
            })
        })
    }
}

/// Reads `url`, or the `secret_url` that a response has in its place.
fn read_url(fields: &mut ObjectReader<'_>) -> Option<TextOrSecret> {
    const HINT: &str = "such as \"https://jobs.internal/invoice\"";
    let secret = fields.read_with("secret_url", read_secret_name);
    let url = match secret {
        Some(_) => fields.read("url"),
        None => fields.required("url", "a webhook needs a URL", HINT),
    };
    match (url, secret) {
        (Some(TextOrSecret::Text(url)), Some(_)) if !url.is_empty() => {
            fields.add_error("url", "is also a secret", "keep one; in a patch, set secret_url to null");
            None
        }
        (Some(TextOrSecret::Text(_)) | None, Some(name)) => Some(TextOrSecret::Secret(name)),
        (Some(TextOrSecret::Text(url)), None) => {
            if let Err(why) = check_url(&url) {
                fields.add_error("url", why, HINT);
            }
            Some(TextOrSecret::Text(url))
        }
        (url, _) => url,
    }
}

fn read_content_type(json: Json<'_>) -> Option<Box<str>> {
    let text = json.text()?;
    if text.len() > 200 || !text.contains('/') || check_header("content-type", text).is_err() {
        json.add_error(
            "is not a media type",
            "such as \"text/plain; charset=utf-8\", with at most 200 characters",
        );
    }
    Some(text.into())
}

/// Checks the syntax of a URL that receives requests.
pub(crate) fn check_url(given: &str) -> Result<(), String> {
    suggest::check_printable(given, MAX_URL, false)?;
    // The parser ignores some spaces. Reject them, so that the stored URL is the one that the user sees.
    if given.contains(char::is_whitespace) {
        return Err("a URL cannot contain spaces".into());
    }
    let url = Url::parse(given).map_err(|wrong| format!("{given:?} is not a URL: {wrong}"))?;
    if !matches!(url.scheme(), "http" | "https") {
        return Err(format!("the scheme {:?} is not http or https", url.scheme()));
    }
    // The parser reads `http:///a`, `http:a` and `http:\\a` as `http://a`. Reject them, since people read them
    // differently.
    let rest = given[url.scheme().len()..].strip_prefix("://");
    if given.contains('\\') || rest.is_none_or(|rest| rest.starts_with('/')) {
        return Err("the scheme is not followed by // and a host".into());
    }
    if url.host_str().is_none_or(str::is_empty) {
        return Err("the URL has no host".into());
    }
    if !url.username().is_empty() || url.password().is_some() {
        return Err(
            "the URL contains a user name or password: remove them, and send the header Authorization from a secret, with \
             `secret_headers` or --secret-header Authorization=NAME"
                .into(),
        );
    }
    Ok(())
}

/// Checks a header, and returns its name in lower case.
fn read_header(json: Json<'_>, name: &str, value: &str) -> Box<str> {
    let lower = name.to_ascii_lowercase();
    if let Err((detail, hint)) = check_header(&lower, value) {
        json.add_error(detail, hint);
    }
    lower.into()
}

pub(crate) fn check_header(name: &str, value: &str) -> Result<(), (String, &'static str)> {
    let token = |byte: u8| byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte);
    if name.is_empty() || name.len() > 200 || !name.bytes().all(token) {
        return Err((format!("{name:?} is not a valid header name"), "letters, digits and '-'"));
    }
    if RESERVED.contains(&name) || name.starts_with("campanile-") {
        return Err((format!("the header {name:?} is set by Campanile"), "leave it out"));
    }
    if value.len() > MAX_HEADER {
        return Err((format!("{} bytes; at most {MAX_HEADER}", value.len()), "send it in the payload"));
    }
    if !value.bytes().all(|byte| byte == b'\t' || (0x20..0x7f).contains(&byte)) || value.trim() != value {
        return Err((
            "a header value must be printable ASCII, without spaces at its start or end".into(),
            "send it in the payload",
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_http_with_a_host() {
        for good in ["http://a", "https://a.b/c?d=e#f", "http://127.0.0.1:80/x", "http://[::1]:9/"] {
            assert_eq!(check_url(good), Ok(()), "{good}");
        }
        for bad in [
            "",
            "a",
            "ftp://a",
            "http://",
            "http:///x",
            "http:a",
            "http:\\\\a",
            "https://u:p@h/",
            " http://a",
            "http://a\n",
            "file:///etc",
            "http://a b",
        ] {
            assert!(check_url(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn reserved_and_invalid_headers_are_rejected() {
        for (name, value) in [
            ("host", "a"),
            ("webhook-signature", "v1,x"),
            ("campanile-attempt", "1"),
            ("a b", "1"),
            ("x", "a\r\nb: c"),
            ("x", " a"),
        ] {
            assert!(check_header(name, value).is_err(), "{name}");
        }
        for (name, value) in [("authorization", "Bearer x"), ("content-type", "text/plain"), ("x-env", "")] {
            assert_eq!(check_header(name, value), Ok(()), "{name}");
        }
    }
}
