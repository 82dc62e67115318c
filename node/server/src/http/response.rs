//! Creates responses: JSON, problems and entity tags.
//!
//! Only this module converts a [`Problem`] to an HTTP response.

use axum::body::Body;
use axum::http::{HeaderName, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use campanile_api::page::etag;
use campanile_api::problem::{Code, Problem};
use campanile_core::machine::Machine;
use campanile_core::model::reply::Change;
use campanile_core::primitives::id::LogIndex;
use serde::Serialize;

use super::App;
use crate::cluster::handle::NotCommitted;
use crate::cluster::peer::forward_frame::{FailureKind, ForwardFailure};
use crate::service::named_resource::WrittenResource;
use crate::service::write::WriteError;
use crate::service::{Consistency, Service};

pub(crate) type ApiResult = Result<Response, ApiError>;

/// The header with the last log index that the node had applied when it responded.
pub(crate) const APPLIED_INDEX: HeaderName = HeaderName::from_static("campanile-applied-index");

#[derive(Debug)]
pub(crate) struct ApiError(pub(crate) WriteError);

impl From<Problem> for ApiError {
    fn from(problem: Problem) -> Self {
        Self(problem.into())
    }
}

impl From<WriteError> for ApiError {
    fn from(failure: WriteError) -> Self {
        Self(failure)
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        match self.0 {
            WriteError::Problem(problem) => problem_response(&problem),
            // A retry would fail too.
            WriteError::NotCommitted(error @ NotCommitted::TooLarge { .. }) => {
                problem_response(&Problem::new(Code::PayloadTooLarge, error.to_string()))
            }
            WriteError::NotCommitted(error) => not_committed_response(&error),
        }
    }
}

/// Returns a response for a write that was not committed. Its extension tells the forwarding middleware whether it can
/// retry.
fn not_committed_response(error: &NotCommitted) -> Response {
    let failure = ForwardFailure::from(error);
    let code = match (error, failure.kind) {
        (NotCommitted::Stopped(_) | NotCommitted::Closed(_), _) => Code::NotReady,
        (_, FailureKind::NotSent) => Code::NoQuorum,
        (_, FailureKind::Unknown) => Code::UnknownOutcome,
    };
    let mut response = problem_response(&Problem::new(code, failure.why.clone()));
    response.extensions_mut().insert(failure);
    response
}

/// Returns a problem as a response (RFC 9457).
pub(crate) fn problem_response(problem: &Problem) -> Response {
    let status = StatusCode::from_u16(problem.code.status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let mut response = json_response(status, problem, "application/problem+json");
    let headers = response.headers_mut();
    match problem.code {
        Code::Unauthenticated => {
            headers.insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer realm=\"campanile\""));
        }
        Code::RateLimited | Code::NoQuorum | Code::NotReady if !problem.lasting => {
            headers.insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
        }
        _ => {}
    }
    response
}

pub(crate) fn json(status: StatusCode, value: &impl Serialize) -> Response {
    json_response(status, value, "application/json")
}

/// Returns a JSON response with status 200.
pub(crate) fn ok(value: &impl Serialize) -> ApiResult {
    Ok(json(StatusCode::OK, value))
}

/// Runs a short read of the state or the ledger. It runs on a blocking thread, since serializing a long page takes
/// time.
pub(crate) async fn read_state<T: Serialize>(
    app: &App,
    consistency: Consistency,
    read: impl FnOnce(&Service, &Machine) -> Result<T, Problem> + Send + 'static,
) -> ApiResult {
    let machine = app.service.replica.read(consistency).await?;
    let response =
        app.service.run_short_read(move |service| Ok(json(StatusCode::OK, &read(service, &machine)?)));
    Ok(response.await?)
}

/// Runs a read of state and ledger that can take long.
pub(crate) async fn search_ledger<T: Serialize>(
    app: &App,
    consistency: Consistency,
    search: impl FnOnce(&Service, &Machine) -> Result<T, Problem> + Send + 'static,
) -> ApiResult {
    let machine = app.service.replica.read(consistency).await?;
    let response =
        app.service.run_blocking(move |service| Ok(json(StatusCode::OK, &search(service, &machine)?)));
    Ok(response.await?)
}

fn json_response(status: StatusCode, value: &impl Serialize, content_type: &'static str) -> Response {
    // Serialization cannot fail: responses have only texts, numbers and lists, and all map keys are texts.
    let body = serde_json::to_vec(value).unwrap_or_else(|_| b"{}".to_vec());
    let mut response = Response::new(Body::from(body));
    *response.status_mut() = status;
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

/// Returns the response to a `PUT`: status 201 if the resource is new, else 200.
pub(crate) fn put(change: Change, value: &impl Serialize, index: LogIndex) -> Response {
    let status = if change == Change::Created { StatusCode::CREATED } else { StatusCode::OK };
    with_etag(json(status, value), index)
}

/// Returns the response to a `PUT` of a calendar, a queue or a secret. It contains only the name if the resource was
/// deleted since.
pub(crate) fn written(name: &str, written: &WrittenResource<impl Serialize>) -> Response {
    match &written.now {
        Some(now) => put(written.change, now, written.updated_index),
        None => put(written.change, &serde_json::json!({ "name": name }), written.updated_index),
    }
}

/// Adds the entity tag: the log index of the last change.
pub(crate) fn with_etag(mut response: Response, index: LogIndex) -> Response {
    if let Ok(tag) = HeaderValue::from_str(&etag(index.0)) {
        response.headers_mut().insert(header::ETAG, tag);
    }
    response
}
