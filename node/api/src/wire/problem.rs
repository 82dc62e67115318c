//! Error responses of the API: RFC 9457 `application/problem+json`.
//!
//! A [`Problem`] contains the errors, their positions and hints. `campanile_server::http` converts it to a
//! response.

use serde::{Deserialize, Serialize};
use strum::IntoStaticStr;
use utoipa::openapi::{RefOr, Schema};
use utoipa::{PartialSchema, ToSchema};

/// The code of a problem. It does not change between versions. Each code has one HTTP status.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize, ToSchema, IntoStaticStr)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum Code {
    /// The body is not valid JSON, or a header or query parameter is not valid.
    BadRequest,
    /// The body is JSON, but at least one field is not valid.
    InvalidSchedule,
    /// The body has an unknown field.
    UnknownField,
    /// The request has no valid bearer token.
    Unauthenticated,
    /// The user lacks the scope or the namespace, or the request comes from the page of another website.
    Forbidden,
    /// The resource or path does not exist.
    NotFound,
    /// The path does not support this method.
    MethodNotAllowed,
    /// The resource already exists.
    AlreadyExists,
    /// Another firing is active, and the overlap policy does not allow a second one.
    Overlap,
    /// The resource cannot be deleted, since a schedule uses it.
    InUse,
    /// The request conflicts with the current state. `detail` says why.
    Conflict,
    /// The resource was changed after the version in `If-Match`.
    VersionConflict,
    /// The idempotency key was already used for a different request.
    IdempotencyMismatch,
    /// The lease has ended. Another worker can have the firing now.
    LeaseLost,
    /// Retention has deleted ledger rows after the requested position.
    WatchExpired,
    /// The body is too large.
    PayloadTooLarge,
    /// The header `Content-Type` is missing, or the operation does not support its media type.
    UnsupportedMediaType,
    /// This node is not the leader, and the request has `forward=false`.
    NotLeader,
    /// A limit is reached, such as the number of active requests.
    RateLimited,
    /// An internal error. The node continues to run.
    Internal,
    /// The cluster has no quorum.
    NoQuorum,
    /// The node is starting or stopping.
    NotReady,
    /// There was no response in time. The request may have succeeded.
    UnknownOutcome,
    /// The disks of the cluster are almost full. Requests that delete, pause or cancel still work.
    InsufficientStorage,
    /// The request uses something that not all nodes support. Upgrade all nodes first.
    UpgradeRequired,
    /// The timers of the namespace or the cluster have reached their size limit.
    TooManyTimers,
}

impl Code {
    /// Returns the HTTP status of the code.
    #[must_use]
    pub const fn status(self) -> u16 {
        match self {
            Self::BadRequest => 400,
            Self::Unauthenticated => 401,
            Self::Forbidden => 403,
            Self::NotFound => 404,
            Self::MethodNotAllowed => 405,
            Self::AlreadyExists
            | Self::Overlap
            | Self::InUse
            | Self::Conflict
            | Self::LeaseLost
            | Self::TooManyTimers
            | Self::UpgradeRequired => 409,
            Self::WatchExpired => 410,
            Self::VersionConflict => 412,
            Self::PayloadTooLarge => 413,
            Self::UnsupportedMediaType => 415,
            Self::NotLeader => 421,
            Self::InvalidSchedule | Self::UnknownField | Self::IdempotencyMismatch => 422,
            Self::RateLimited => 429,
            Self::Internal => 500,
            Self::NoQuorum | Self::NotReady => 503,
            Self::UnknownOutcome => 504,
            Self::InsufficientStorage => 507,
        }
    }

    /// Returns the code as text.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        self.into()
    }

    /// Returns the title. It is the same for all problems with this code.
    #[must_use]
    pub const fn title(self) -> &'static str {
        match self {
            Self::BadRequest => "the request cannot be read",
            Self::InvalidSchedule => "the body is not valid",
            Self::UnknownField => "the body has an unknown field",
            Self::Unauthenticated => "a valid bearer token is needed",
            Self::Forbidden => "the request is not allowed",
            Self::NotFound => "not found",
            Self::MethodNotAllowed => "the path does not support this method",
            Self::AlreadyExists => "already exists",
            Self::InUse => "still in use",
            Self::Conflict => "conflicts with the current state",
            Self::Overlap => "another firing of the schedule is active",
            Self::VersionConflict => "changed by another request",
            Self::IdempotencyMismatch => "the idempotency key was used for another request",
            Self::LeaseLost => "the lease is lost",
            Self::WatchExpired => "retention has deleted the position",
            Self::PayloadTooLarge => "the body is too large",
            Self::UnsupportedMediaType => "the media type is not supported",
            Self::NotLeader => "this node is not the leader",
            Self::RateLimited => "too much at once",
            Self::Internal => "internal error",
            Self::NoQuorum => "a majority of the nodes cannot be reached",
            Self::NotReady => "the node is not ready",
            Self::UnknownOutcome => "the request may have succeeded",
            Self::InsufficientStorage => "the disks are almost full",
            Self::UpgradeRequired => "not all nodes support the request",
            Self::TooManyTimers => "there is no room for more timers",
        }
    }
}

/// An error in a request body.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FieldError {
    /// The position in the body, as a JSON pointer (RFC 6901). Empty for the whole body.
    pub pointer: String,
    /// What is wrong.
    pub detail: String,
    /// What to write instead.
    pub hint: String,
    /// The column of the error in a cron expression or recurrence rule, starting at 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub column: Option<u32>,
}

/// An error response. Its type, title and status follow from the code.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "ProblemBody", from = "ProblemBody")]
pub struct Problem {
    /// The code.
    pub code: Code,
    /// The explanation of this error.
    pub detail: String,
    /// All errors in the request body.
    pub errors: Vec<FieldError>,
    /// The API address of the leader, if the request must go there.
    pub leader: Option<String>,
    /// The nodes that cannot be reached, if they are the cause.
    pub missing_nodes: Vec<String>,
    /// True for a limit that a retry meets again.
    pub lasting: bool,
}

/// The JSON format of a [`Problem`].
#[derive(Serialize, Deserialize, ToSchema)]
struct ProblemBody {
    /// The type of the problem: `urn:campanile:problem:` and the code.
    #[serde(rename = "type")]
    kind: String,
    /// A short text that is the same for all problems with this code.
    title: String,
    /// The HTTP status.
    status: u16,
    /// The explanation of this error.
    detail: String,
    /// The code. Use it in programs: it does not change.
    code: Code,
    /// All errors in the request body.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    errors: Vec<FieldError>,
    /// The API address of the leader, if the request must go there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    leader: Option<String>,
    /// The nodes that cannot be reached, if they are the cause.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    missing_nodes: Vec<String>,
    /// True for a limit that a retry meets again. Report `detail` instead of repeating the request.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    lasting: bool,
}

impl From<Problem> for ProblemBody {
    fn from(problem: Problem) -> Self {
        let Problem { code, detail, errors, leader, missing_nodes, lasting } = problem;
        Self {
            kind: format!("urn:campanile:problem:{}", code.as_str()),
            title: code.title().to_owned(),
            status: code.status(),
            detail,
            code,
            errors,
            leader,
            missing_nodes,
            lasting,
        }
    }
}

impl From<ProblemBody> for Problem {
    fn from(body: ProblemBody) -> Self {
        let ProblemBody { detail, code, errors, leader, missing_nodes, lasting, .. } = body;
        Self { code, detail, errors, leader, missing_nodes, lasting }
    }
}

impl PartialSchema for Problem {
    fn schema() -> RefOr<Schema> {
        ProblemBody::schema()
    }
}

impl ToSchema for Problem {
    fn schemas(schemas: &mut Vec<(String, RefOr<Schema>)>) {
        ProblemBody::schemas(schemas);
    }
}

impl Problem {
    /// Returns a problem with this code.
    #[must_use]
    pub fn new(code: Code, detail: impl Into<String>) -> Self {
        Self {
            code,
            detail: detail.into(),
            errors: Vec::new(),
            leader: None,
            missing_nodes: Vec::new(),
            lasting: false,
        }
    }

    /// Returns a problem with the errors of a body. `detail` contains the first one, since some clients show nothing
    /// else.
    #[must_use]
    pub fn validation(code: Code, errors: Vec<FieldError>) -> Self {
        let detail = match errors.as_slice() {
            [] => code.title().to_owned(),
            [only] => only.line(),
            [first, rest @ ..] => format!("{} (and {} more)", first.line(), rest.len()),
        };
        Self { errors, ..Self::new(code, detail) }
    }

    /// Returns a `bad_request` problem.
    #[must_use]
    pub fn bad_request(detail: impl Into<String>) -> Self {
        Self::new(Code::BadRequest, detail)
    }

    /// Returns a `not_found` problem.
    #[must_use]
    pub fn not_found(detail: impl Into<String>) -> Self {
        Self::new(Code::NotFound, detail)
    }
}

impl FieldError {
    fn line(&self) -> String {
        if self.pointer.is_empty() {
            self.detail.clone()
        } else {
            format!("{}: {}", self.pointer, self.detail)
        }
    }
}

impl std::fmt::Display for Problem {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "{}: {}", self.code.as_str(), self.detail)
    }
}

impl std::error::Error for Problem {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_detail_contains_the_first_error_and_the_number_of_others() {
        let error = |pointer: &str| FieldError {
            pointer: pointer.into(),
            detail: "is empty".into(),
            hint: String::new(),
            column: None,
        };
        let problem = Problem::validation(Code::InvalidSchedule, vec![error("/specs"), error("")]);
        assert_eq!(problem.detail, "/specs: is empty (and 1 more)");
        assert_eq!(Problem::validation(Code::InvalidSchedule, vec![error("")]).detail, "is empty");
    }
}
