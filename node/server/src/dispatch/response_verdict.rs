//! Decides what a response, or a missing one, means for a run. The tests below list every case.

use std::time::UNIX_EPOCH;

use campanile_core::model::attempt::AttemptResult;
use campanile_core::primitives::time::{Span, Timestamp};

/// Why a request got no response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RequestFailure {
    /// No connection. The request was certainly not sent.
    NotConnected,
    /// The receiver has ended the connection or refused the stream, and guarantees that it has not processed the request.
    Unprocessed,
    /// The request could not be built. A retry does not help.
    InvalidRequest,
    /// This node does not have the key of the secret. Another node can send the request.
    CannotSign,
    /// No response in time. The receiver may have processed the request.
    TimedOut,
    /// The connection broke. The receiver may have processed the request.
    Broken,
}

/// Returns the result for a status. `Retry-After` is used for 429 and 503 (RFC 9110 §10.2.3, RFC 6585 §4), and for 403, with
/// which GitHub reports its rate limits.
pub fn result_for_response(status: u16, retry_after: Option<&str>, now: Timestamp) -> AttemptResult {
    let not_before = retry_after.and_then(|text| not_before(text, now));
    match status {
        200..=299 => AttemptResult::Succeeded,
        429 | 503 => AttemptResult::Retry { not_before },
        403 if not_before.is_some() => AttemptResult::Retry { not_before },
        408 | 425 | 500..=599 => AttemptResult::Retry { not_before: None },
        410 => AttemptResult::Gone,
        // Redirects are never followed, because they could send the payload to an address that no user configured.
        _ => AttemptResult::Failed,
    }
}

/// Returns the result for a failed request.
pub fn failed(failure: RequestFailure) -> AttemptResult {
    match failure {
        RequestFailure::NotConnected | RequestFailure::Unprocessed | RequestFailure::CannotSign => {
            AttemptResult::NotSent
        }
        RequestFailure::InvalidRequest => AttemptResult::Failed,
        RequestFailure::TimedOut => AttemptResult::TimedOut,
        RequestFailure::Broken => AttemptResult::Broken,
    }
}

/// Parses `Retry-After`: seconds or an HTTP date. Returns `None` for other texts.
pub(crate) fn not_before(text: &str, now: Timestamp) -> Option<Timestamp> {
    let text = text.trim();
    // Shopify sends a fraction. The cast saturates.
    if let Some(secs) =
        text.parse::<f64>().ok().filter(|_| text.bytes().all(|it| it.is_ascii_digit() || it == b'.'))
    {
        return Some(now + Span::from_millis((secs * 1_000.0).ceil() as u64));
    }
    let date = httpdate::parse_http_date(text).ok()?.duration_since(UNIX_EPOCH).ok()?;
    i64::try_from(date.as_millis()).ok().map(Timestamp::from_millis)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 2026-12-01T00:00:00Z.
    const NOW: Timestamp = Timestamp::from_millis(1_796_083_200_000);
    const AGAIN: AttemptResult = AttemptResult::Retry { not_before: None };

    fn after(secs: u64) -> AttemptResult {
        AttemptResult::Retry { not_before: Some(NOW + Span::from_secs(secs)) }
    }

    #[test]
    fn each_status_maps_to_one_result() {
        for (status, retry_after, verdict) in [
            (200, None, AttemptResult::Succeeded),
            (202, Some("5"), AttemptResult::Succeeded),
            (204, None, AttemptResult::Succeeded),
            (299, None, AttemptResult::Succeeded),
            (101, None, AttemptResult::Failed),
            (301, None, AttemptResult::Failed),
            (302, None, AttemptResult::Failed),
            (307, None, AttemptResult::Failed),
            (308, None, AttemptResult::Failed),
            (400, None, AttemptResult::Failed),
            (401, None, AttemptResult::Failed),
            (403, None, AttemptResult::Failed),
            (404, None, AttemptResult::Failed),
            (408, None, AGAIN),
            (408, Some("5"), AGAIN),
            (409, None, AttemptResult::Failed),
            (410, None, AttemptResult::Gone),
            (422, None, AttemptResult::Failed),
            (425, None, AGAIN),
            (429, None, AGAIN),
            (429, Some("7"), after(7)),
            (429, Some(" 7 "), after(7)),
            (429, Some("soon"), AGAIN),
            (429, Some("-1"), AGAIN),
            (500, None, AGAIN),
            (500, Some("7"), AGAIN),
            (502, None, AGAIN),
            (503, None, AGAIN),
            (503, Some("0"), after(0)),
            (503, Some("Tue, 01 Dec 2026 00:02:00 GMT"), after(120)),
            (503, Some("Tue, 31 Feb 2026 00:02:00 GMT"), AGAIN),
            (504, None, AGAIN),
            (599, None, AGAIN),
        ] {
            assert_eq!(result_for_response(status, retry_after, NOW), verdict, "{status} {retry_after:?}");
        }
    }

    #[test]
    fn each_request_failure_maps_to_one_result() {
        for (failure, verdict) in [
            (RequestFailure::NotConnected, AttemptResult::NotSent),
            (RequestFailure::InvalidRequest, AttemptResult::Failed),
            (RequestFailure::CannotSign, AttemptResult::NotSent),
            (RequestFailure::TimedOut, AttemptResult::TimedOut),
            (RequestFailure::Broken, AttemptResult::Broken),
        ] {
            assert_eq!(failed(failure), verdict, "{failure:?}");
        }
    }
}
