//! Parses the schedule name in a path, and request headers: preconditions, `traceparent`, `Accept` and
//! `Accept-Encoding`.

use axum::extract::{FromRequestParts, Path};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, header};
use campanile_api::problem::{Code, FieldError, Problem};
use campanile_core::machine::command::Precondition;
use campanile_core::model::definition::ScheduleName;
use campanile_core::model::trace::TraceContext;
use campanile_core::primitives::id::LogIndex;

use super::response::ApiError;

const PREFER: HeaderName = HeaderName::from_static("prefer");
const TRACEPARENT: HeaderName = HeaderName::from_static("traceparent");
/// The headers that write handlers can read. Other headers are removed, so that a write works the same on this node and
/// on the leader.
const CONDITIONS: [HeaderName; 3] = [header::IF_MATCH, header::IF_NONE_MATCH, header::CONTENT_TYPE];

/// The schedule name in a path.
#[derive(Debug)]
pub(crate) struct SchedulePath(pub(crate) ScheduleName);

impl<S: Send + Sync> FromRequestParts<S> for SchedulePath {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, ApiError> {
        let Path((namespace, name)) = Path::<(String, String)>::from_request_parts(parts, state)
            .await
            .map_err(|error| Problem::bad_request(format!("the path cannot be read: {error}")))?;
        Ok(Self(schedule_name(&namespace, &name)?))
    }
}

/// Checks the two parts of a path that name a schedule.
pub(crate) fn schedule_name(namespace: &str, name: &str) -> Result<ScheduleName, Problem> {
    ScheduleName::new(namespace, name).map_err(|bad| {
        let error = FieldError {
            pointer: format!("/{}", bad.segment),
            detail: format!("the {} {}", bad.segment, bad.why),
            hint: "a schedule is namespace/name, each of 1-200 letters, digits, '.', '_' and '-'".into(),
            column: None,
        };
        Problem::validation(Code::InvalidSchedule, vec![error])
    })
}

/// Returns a header that can occur only once.
pub(crate) fn single_header<'a>(
    headers: &'a HeaderMap,
    name: &HeaderName,
) -> Result<Option<&'a str>, Problem> {
    let mut values = headers.get_all(name).iter();
    match (values.next(), values.next()) {
        (None, _) => Ok(None),
        (Some(value), None) => value
            .to_str()
            .map(Some)
            .map_err(|_| Problem::bad_request(format!("the header {name} is not ASCII"))),
        (Some(_), Some(_)) => Err(Problem::bad_request(format!("the header {name} is set more than once"))),
    }
}

/// Returns the preconditions of a write, the media type of its body, its preferences, its session and its trace context.
///
/// Fails with `bad_request` if one of them is repeated or not ASCII.
pub(crate) fn forwarded_headers(headers: &HeaderMap) -> Result<HeaderMap, Problem> {
    let mut given = HeaderMap::new();
    for name in CONDITIONS {
        single_header(headers, &name)?;
        given.extend(headers.get(&name).map(|value| (name, value.clone())));
    }
    for name in [PREFER, HeaderName::from_static(campanile_api::lease::SESSION)] {
        given.extend(headers.get(&name).filter(|it| it.to_str().is_ok()).map(|value| (name, value.clone())));
    }
    // The list of workers shows their clients.
    given.extend(headers.get(header::USER_AGENT).map(|value| (header::USER_AGENT, value.clone())));
    given.extend(
        trace_context(headers).and(headers.get(TRACEPARENT)).map(|value| (TRACEPARENT, value.clone())),
    );
    Ok(given)
}

/// Returns the value of a preference in the header `Prefer` (RFC 7240), which is empty if it has none. Unlike a
/// parameter, a preference is ignored by nodes that do not know it.
pub(crate) fn preference<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    let mut all =
        headers.get(PREFER)?.to_str().ok()?.split(',').map(|it| it.split_once('=').unwrap_or((it, "")));
    all.find(|(key, _)| key.trim().eq_ignore_ascii_case(name)).map(|(_, value)| value.trim())
}

/// Returns the trace context of a request, if it has a valid one.
pub(crate) fn trace_context(headers: &HeaderMap) -> Option<TraceContext> {
    single_header(headers, &TRACEPARENT).ok().flatten().and_then(TraceContext::parse)
}

/// Returns the precondition of a write.
pub(crate) fn precondition(headers: &HeaderMap) -> Result<Precondition, Problem> {
    let if_match = single_header(headers, &header::IF_MATCH)?;
    let if_none_match = single_header(headers, &header::IF_NONE_MATCH)?;
    match (if_match, if_none_match) {
        (None, None) => Ok(Precondition::None),
        (None, Some("*")) => Ok(Precondition::Absent),
        (None, Some(_)) => Err(Problem::bad_request("If-None-Match supports only \"*\"")),
        (Some(tag), None) => parse_etag(tag).map(Precondition::Unchanged),
        (Some(_), Some(_)) => Err(Problem::bad_request("If-Match and If-None-Match cannot be combined")),
    }
}

/// Parses an entity tag: the log index of the last change in quotes. The quotes are optional. A proxy that compresses a
/// response puts `W/` before its tag.
fn parse_etag(tag: &str) -> Result<LogIndex, Problem> {
    let strong = tag.strip_prefix("W/").unwrap_or(tag);
    let bare = strong.strip_prefix('"').and_then(|tag| tag.strip_suffix('"')).unwrap_or(tag);
    let digits = !bare.is_empty() && bare.bytes().all(|byte| byte.is_ascii_digit());
    bare.parse().ok().filter(|_| digits).map(LogIndex).ok_or_else(|| {
        Problem::bad_request(format!("If-Match must be the ETag of a response, such as \"42\", not {tag}"))
    })
}

/// Returns the weight that a client gives to this media type, from 0 to 1. Returns 0 if the header does not contain it.
/// Wildcards do not count, since they request the default.
pub(crate) fn accept_weight(headers: &HeaderMap, media_type: &str) -> f32 {
    header_weight(headers, header::ACCEPT, media_type)
}

/// Returns the weight of an entry in another header of this form.
pub(crate) fn header_weight(headers: &HeaderMap, name: HeaderName, entry: &str) -> f32 {
    let values = headers.get_all(name).iter().filter_map(|value| value.to_str().ok());
    let named = values.flat_map(|value| value.split(',')).filter_map(|found| {
        let mut parts = found.split(';').map(str::trim);
        let is_named = parts.next()?.eq_ignore_ascii_case(entry);
        let weight = parts.find_map(|part| part.strip_prefix("q=")).and_then(|weight| weight.parse().ok());
        is_named.then(|| weight.unwrap_or(1.0))
    });
    named.fold(0.0, f32::max)
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderValue;

    use super::*;

    #[test]
    fn an_etag_is_a_quoted_log_index() {
        assert_eq!(parse_etag("\"42\""), Ok(LogIndex(42)));
        assert_eq!(parse_etag("42"), Ok(LogIndex(42)));
        assert_eq!(parse_etag("W/\"42\""), Ok(LogIndex(42)));
        for bad in ["", "*", "W/42", "\"x\"", "\"1\", \"2\"", "\"", "+4"] {
            assert!(parse_etag(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn the_largest_weight_of_a_media_type_counts_and_the_default_is_1() {
        for (accept, weight_of_text) in [
            ("text/plain", 1.0),
            ("TEXT/Plain; version=0.0.4;q=0.5, */*;q=0.1", 0.5),
            ("text/plain;q=0.2,text/plain;version=0.0.4;q=0.3", 0.3),
            ("text/plain;q=0", 0.0),
            ("*/*, text/html", 0.0),
            ("", 0.0),
        ] {
            let headers = HeaderMap::from_iter([(header::ACCEPT, HeaderValue::from_static(accept))]);
            assert_eq!(accept_weight(&headers, "text/plain"), weight_of_text, "{accept}");
        }
    }
}
