//! Errors of requests, named for what the caller can do about them.

use serde::Deserialize;
use serde_json::Value;

/// The title of a problem with `lasting`. The title carries the flag, because a new field would break programs that
/// construct a [`ProblemResponse`].
const LASTING: &str = "a limit is reached";

/// Reasons why a request has no result.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// A node rejected the request, or reported that the cluster is unavailable.
    #[error("{0}")]
    Problem(Box<ProblemResponse>),
    /// No endpoint accepted a connection, so the request had no effect.
    #[error("no node could be reached")]
    Unreachable {
        /// The last failure of each endpoint.
        tried: Vec<TryOutcome>,
    },
    /// The request was sent, but no response came in time.
    #[error("no response in time")]
    TimedOut {
        /// True if the request may have taken effect.
        may_have_acted: bool,
        /// The last failure of each endpoint.
        tried: Vec<TryOutcome>,
    },
    /// The server at this endpoint does not respond like a Campanile node.
    #[error("unexpected response from {endpoint} (HTTP {status}){}", size_limit_hint(*status))]
    UnexpectedResponse {
        /// Address of the server.
        endpoint: String,
        /// HTTP status of the response.
        status: u16,
    },
    /// A streamed response ended early. The data so far is incomplete.
    #[error("the response ended early, after {bytes} bytes: {why}")]
    Interrupted {
        /// Number of bytes received.
        bytes: u64,
        /// Description of the failure.
        why: String,
    },
    /// The configuration or input of the client is invalid, or a response cannot be used.
    #[error("{0}")]
    InvalidConfig(String),
}

impl Error {
    /// Returns true if the same request can succeed later or on another node, for example during an
    /// election. Returns false for invalid requests, missing permissions, and limits that waiting does not lift.
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::Problem(problem) => {
                problem.is_retryable() || (problem.status >= 500 && !problem.is_lasting())
            }
            Self::Unreachable { .. } | Self::TimedOut { .. } | Self::Interrupted { .. } => true,
            Self::UnexpectedResponse { status, .. } => !is_size_limit(*status),
            Self::InvalidConfig(_) => false,
        }
    }

    /// Returns true if the caller no longer holds the lease.
    #[must_use]
    pub fn is_lease_lost(&self) -> bool {
        matches!(self, Self::Problem(problem) if matches!(problem.code.as_str(), "lease_lost" | "not_found"))
    }

    /// Returns the HTTP status if a node has rejected the request.
    pub(super) fn status(&self) -> Option<u16> {
        match self {
            Self::Problem(problem) => Some(problem.status),
            _ => None,
        }
    }

    /// Returns the status with which a node or a proxy has refused the request as too large.
    pub(super) fn size_limit(&self) -> Option<u16> {
        match self {
            Self::UnexpectedResponse { status, .. } => Some(*status),
            _ => self.status(),
        }
        .filter(|status| is_size_limit(*status))
    }

    /// Returns true if a node has rejected the request with this code, such as `already_exists`.
    #[must_use]
    pub fn has_code(&self, code: &str) -> bool {
        matches!(self, Self::Problem(problem) if problem.code == code)
    }
}

/// Returns true for the statuses with which a proxy refuses a body, a URL or headers that are too long.
pub(super) const fn is_size_limit(status: u16) -> bool {
    matches!(status, 413 | 414 | 431)
}

fn size_limit_hint(status: u16) -> String {
    let setting = match status {
        413 => "client_max_body_size",
        414 | 431 => "large_client_header_buffers",
        _ => return String::new(),
    };
    format!(": the request exceeds a size limit of a proxy; raise that limit, such as {setting} in nginx")
}

/// Formats an error with the failure of each endpoint.
pub(super) fn describe(error: &Error) -> String {
    let tried = match error {
        Error::Unreachable { tried } | Error::TimedOut { tried, .. } => tried.as_slice(),
        _ => &[],
    };
    let tried: Vec<String> = tried.iter().map(|tried| format!("{}: {}", tried.endpoint, tried.why)).collect();
    if tried.is_empty() { error.to_string() } else { format!("{error} ({})", tried.join("; ")) }
}

/// The failure of one endpoint.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TryOutcome {
    /// Address of the endpoint.
    pub endpoint: String,
    /// Short description of the failure.
    pub why: String,
}

/// An RFC 9457 problem document. Unknown fields are ignored.
#[derive(Debug, Clone, PartialEq, Eq, Default, Deserialize)]
#[serde(default)]
pub struct ProblemResponse {
    /// HTTP status.
    pub status: u16,
    /// Stable error code, such as `not_found`.
    pub code: String,
    /// Short text that is the same for every problem with this code. A [lasting](ProblemResponse::is_lasting) limit has its own.
    pub title: String,
    /// Description of this occurrence.
    pub detail: String,
    /// Errors in single fields of the request.
    pub errors: Vec<FieldError>,
}

/// An error in one field of a request.
#[derive(Debug, Clone, PartialEq, Eq, Default, Deserialize)]
#[serde(default)]
pub struct FieldError {
    /// JSON pointer to the field.
    pub pointer: String,
    /// Column in a cron pattern, starting at 1.
    pub column: Option<u32>,
    /// Description of the error.
    pub detail: String,
    /// Suggested fix.
    pub hint: Option<String>,
}

impl ProblemResponse {
    /// Parses the body of an error response. Returns `None` if it is not a problem document with a code.
    pub(super) fn read(status: u16, body: &Value) -> Option<Self> {
        let mut problem: Self = serde_json::from_value(body.clone()).ok()?;
        problem.status = status;
        if body["lasting"] == true {
            problem.title = LASTING.into();
        }
        // API gateways have codes too, such as `NotFound` or `404`.
        let is_own = problem.code.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_');
        (is_own && !problem.code.is_empty()).then_some(problem)
    }

    /// Returns true for a limit that waiting does not lift, such as that of a namespace. `detail` names it.
    #[must_use]
    pub fn is_lasting(&self) -> bool {
        self.title == LASTING
    }

    /// Returns true if the same request can succeed later or on another node.
    pub(super) fn is_retryable(&self) -> bool {
        matches!(self.code.as_str(), "no_quorum" | "not_ready" | "unknown_outcome" | "rate_limited")
            && !self.is_lasting()
    }
}

impl std::fmt::Display for ProblemResponse {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match (self.detail.as_str(), self.title.as_str()) {
            ("", "") => write!(out, "{} (HTTP {})", self.code, self.status),
            ("", title) => out.write_str(title),
            (detail, _) => out.write_str(detail),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn temporary_errors_are_retryable_and_permanent_ones_are_not() {
        let problem = |status, code: &str| {
            Error::Problem(Box::new(ProblemResponse {
                status,
                code: code.into(),
                ..ProblemResponse::default()
            }))
        };
        let foreign = |status| Error::UnexpectedResponse { endpoint: String::new(), status };
        for error in [
            problem(503, "no_quorum"),
            problem(429, "rate_limited"),
            problem(500, "internal"),
            foreign(502),
            foreign(404),
        ] {
            assert!(error.is_retryable() && !error.is_lease_lost(), "{error:?}");
        }
        for error in [problem(401, "unauthenticated"), problem(409, "lease_lost"), foreign(413)] {
            assert!(!error.is_retryable(), "{error:?}");
        }
        assert!(problem(409, "lease_lost").is_lease_lost() && !problem(409, "conflict").is_lease_lost());
    }

    #[test]
    fn problems_need_a_code_and_can_have_unknown_fields() {
        let body = json!({"type": "about:blank", "code": "not_found", "detail": "no schedule a/b", "new": 1});
        let problem = ProblemResponse::read(404, &body).expect("a problem");
        assert_eq!((problem.status, problem.to_string()), (404, "no schedule a/b".to_owned()));
        for body in [
            json!(null),
            json!("gateway"),
            json!({"error": "x"}),
            json!({"code": 5}),
            json!({"code": "NotFound"}),
        ] {
            assert_eq!(ProblemResponse::read(502, &body), None, "{body}");
        }
    }
}
