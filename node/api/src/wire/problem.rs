//! Error responses of the API: RFC 9457 `application/problem+json`.
//!
//! A [`Problem`] contains the errors, their positions and hints. `campanile_server::http` converts it to a
//! response.

use serde::{Deserialize, Serialize};
use strum::{EnumMessage, IntoStaticStr, VariantArray};
use utoipa::openapi::{RefOr, Schema};
use utoipa::{PartialSchema, ToSchema};

/// The code of a problem. It does not change between versions. Each code has one HTTP status.
#[derive(
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    Hash,
    Serialize,
    Deserialize,
    ToSchema,
    EnumMessage,
    IntoStaticStr,
    VariantArray,
)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum Code {
    /// The request is malformed. Correct the JSON, the header or the query parameter that `detail` names.
    BadRequest,
    /// Validation failed. Correct the fields that `errors` lists.
    InvalidSchedule,
    /// Check the spelling of the field. The API never ignores a field that it does not know.
    UnknownField,
    /// Send the header `Authorization: Bearer …` with a valid token. `detail` says if your token has expired or was
    /// replaced, or if the node serves only another user.
    Unauthenticated,
    /// Permission is denied. Use a token with the scope or the namespace that `detail` names. You also get this error from
    /// a page of another website, and from a node without a token if the request is not addressed to `localhost`.
    Forbidden,
    /// The object or the path does not exist. Check the name.
    NotFound,
    /// The path does not support this HTTP method.
    MethodNotAllowed,
    /// The object exists. To replace it, send a `PUT` without `If-None-Match`.
    AlreadyExists,
    /// Another firing of the schedule is active. Wait for it to end, or trigger with `"overlap": "allow"`.
    Overlap,
    /// A schedule still uses this calendar or secret.
    InUse,
    /// The change is not possible in the current state, and `detail` says why.
    Conflict,
    /// Another user has changed the object since you read it. Read it again, and then repeat your change.
    VersionConflict,
    /// This `Idempotency-Key` was already used for a different request. Use a new key.
    IdempotencyMismatch,
    /// The worker no longer holds the lease. Stop the job, because another worker may be running the firing.
    LeaseLost,
    /// Retention has deleted this position of the ledger. Start again at the position in `detail`.
    WatchExpired,
    /// The body exceeds its size limit, or a batch has too many timers. Send less data, or split the request.
    PayloadTooLarge,
    /// Send the `Content-Type` that `detail` names.
    UnsupportedMediaType,
    /// Send the request to the address in `leader`. This error occurs only with `?forward=false`.
    NotLeader,
    /// A rate limit or a quota is reached, and `detail` names it. Wait for the time in `Retry-After`, and then retry. If
    /// the response has `"lasting": true`, a retry would hit the same limit, so do what `detail` says instead.
    RateLimited,
    /// This is a bug. Please report it together with the log of the node.
    Internal,
    /// The cluster has no quorum. `missing_nodes` lists the nodes that cannot be reached.
    NoQuorum,
    /// The node is starting, shutting down or not ready for another reason. Use another node, or wait.
    NotReady,
    /// The request may or may not have succeeded. Retry it with the same `Idempotency-Key`.
    UnknownOutcome,
    /// The disks of the nodes are almost full, so free some space. Deletions still work.
    InsufficientStorage,
    /// The request needs a newer format version than the cluster writes. Upgrade all nodes first.
    UpgradeRequired,
    /// A limit for timers is reached, and nothing was changed. Cancel timers, wait until some have fired, or raise the
    /// limit that `detail` names.
    TooManyTimers,
}

impl Code {
    /// All codes.
    pub const ALL: &[Self] = Self::VARIANTS;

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

    /// Returns what the code means, and what to do about it.
    #[must_use]
    pub fn description(self) -> &'static str {
        self.get_documentation().unwrap_or_default()
    }

    /// Returns the address on a node of the manual's section about the error, if the remedy takes more than a sentence.
    #[must_use]
    pub const fn manual(self) -> Option<&'static str> {
        match self {
            Self::Unauthenticated => Some("/docs/operations/security.html#give-each-user-a-token"),
            Self::TooManyTimers => Some("/docs/reference/timers.html#limits-and-memory"),
            Self::UpgradeRequired => Some("/docs/operations/upgrade.html"),
            Self::PayloadTooLarge => Some("/docs/reference/http-conventions.html#formats"),
            Self::RateLimited => Some("/docs/reference/quotas.html"),
            Self::NoQuorum => Some("/docs/operations/troubleshooting.html#no-jobs-run"),
            Self::NotReady => Some("/docs/operations/monitoring.html#why-a-node-is-not-ready"),
            Self::InsufficientStorage => Some("/docs/operations/troubleshooting.html#the-disk-is-full"),
            _ => None,
        }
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
