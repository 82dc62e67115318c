//! Sends a request to one endpoint once, and classifies failures by whether a retry can help.

use std::time::Duration;

use reqwest::header::{
    ACCEPT, AUTHORIZATION, CONTENT_TYPE, ETAG, HeaderMap, IF_MATCH, IF_NONE_MATCH, LOCATION, USER_AGENT,
};
use reqwest::{RequestBuilder, Response, StatusCode};
use serde_json::Value;

use super::json::parse;
use super::request::RequestBody;
use super::{ApiRequest, Endpoint, Error, Precondition, Problem, Token, tls};

/// Maximum size of a response: 128 MiB, enough for a page of 1,000 definitions of 90 KiB.
const MAX_RESPONSE: usize = 128 * 1024 * 1024;

/// A successful response.
#[derive(Debug, Clone, PartialEq)]
pub struct ApiResponse {
    /// HTTP status, 200 to 299.
    pub status: u16,
    /// Body: a string if it is not JSON, null if it is empty.
    pub body: Value,
    /// Entity tag.
    pub etag: Option<String>,
    /// Log index that the responding node had applied.
    pub applied_index: Option<u64>,
}

/// Failures of one try.
pub(super) enum TryError {
    /// The request failed, and a retry does not help.
    Final(Error),
    /// The node rejected the request, but can accept it later, or another node can.
    Retryable(Box<Problem>),
    /// Nothing was sent.
    NotSent(String),
    /// The request was sent or may have been sent, but there is no response.
    NoResponse(String),
}

pub(super) async fn send_once(
    http: &reqwest::Client,
    endpoint: &Endpoint,
    token: Option<&Token>,
    call: &ApiRequest,
    limit: Duration,
) -> Result<ApiResponse, TryError> {
    let response =
        send(token, (endpoint, call), limit, || build_request(http, endpoint, call).timeout(limit)).await?;
    read(endpoint, response, call.is_raw).await
}

/// Sends a request whose response is read as a stream. The response must start within `limit`, but can take
/// any time to end.
pub(super) async fn open_stream(
    http: &reqwest::Client,
    endpoint: &Endpoint,
    token: Option<&Token>,
    call: &ApiRequest,
    limit: Duration,
) -> Result<Response, TryError> {
    let response = send(token, (endpoint, call), limit, || build_request(http, endpoint, call));
    match tokio::time::timeout(limit, response).await {
        Err(_) => Err(TryError::NoResponse(format!("no response within {:.1}s", limit.as_secs_f32()))),
        Ok(Err(error)) => Err(error),
        Ok(Ok(response)) if response.status().is_success() => Ok(response),
        Ok(Ok(response)) => {
            let (status, headers) = (response.status(), response.headers().clone());
            let bytes = whole_body(endpoint, response).await?;
            Err(refused(endpoint, status, &headers, &json(&bytes)))
        }
    }
}

/// Sends a request with the token. If the token is rejected and there is another one, sends it again.
async fn send(
    token: Option<&Token>,
    (endpoint, call): (&Endpoint, &ApiRequest),
    limit: Duration,
    request: impl Fn() -> RequestBuilder,
) -> Result<Response, TryError> {
    let failed = |error| transport_error(error, limit);
    let Some(token) = token else { return request().send().await.map_err(failed) };
    if call.body.is_some() && token.is_expired() {
        token.replace(&token.header(), endpoint).await.map_err(renewal_error)?;
    }
    let header = token.header();
    let response = request().header(AUTHORIZATION, header.clone()).send().await.map_err(failed)?;
    if response.status() == StatusCode::UNAUTHORIZED
        && token.replace(&header, endpoint).await.map_err(renewal_error)?
    {
        return request().header(AUTHORIZATION, token.header()).send().await.map_err(failed);
    }
    Ok(response)
}

/// Classifies a failure to get a new token. The request itself has had no effect.
fn renewal_error(error: Error) -> TryError {
    match error {
        Error::Problem(problem) if problem.is_retryable() => TryError::Retryable(problem),
        Error::Unreachable { tried } | Error::TimedOut { tried, .. } => {
            let why = tried.last().map_or("no response", |tried| &tried.why);
            TryError::NotSent(format!("cannot renew the token: {why}"))
        }
        other => TryError::Final(other),
    }
}

/// Classifies an error without a response.
fn transport_error(error: reqwest::Error, limit: Duration) -> TryError {
    if error.is_builder() {
        TryError::Final(Error::InvalidConfig(error_chain(error)))
    } else if error.is_connect() {
        TryError::NotSent(connect_error(&error))
    } else if let Some(why) = tls::client_rejected(&error) {
        TryError::NotSent(why)
    } else {
        TryError::NoResponse(no_response(&error, limit))
    }
}

/// Builds the HTTP request.
fn build_request(http: &reqwest::Client, endpoint: &Endpoint, call: &ApiRequest) -> RequestBuilder {
    let mut request = http.request(call.method.clone(), endpoint.join(&call.path, &call.query));
    if let Some(user_agent) = call.user_agent {
        request = request.header(USER_AGENT, user_agent);
    }
    if let Some(key) = &call.key {
        request = request.header("Idempotency-Key", key);
    }
    if let Some(accept) = call.accept {
        request = request.header(ACCEPT, accept);
    }
    if let Some(id) = &call.last_event {
        request = request.header("Last-Event-ID", id);
    }
    request = match &call.condition {
        Precondition::None => request,
        Precondition::Absent => request.header(IF_NONE_MATCH, "*"),
        Precondition::Unchanged(etag) => request.header(IF_MATCH, etag),
    };
    match &call.body {
        None => request,
        Some(RequestBody::Json(body)) => request.json(body),
        Some(RequestBody::Text(text, media_type)) => {
            request.header(CONTENT_TYPE, *media_type).body(text.clone())
        }
        Some(RequestBody::Binary(bytes)) => {
            request.header(CONTENT_TYPE, "application/octet-stream").body(bytes.clone())
        }
    }
}

async fn read(endpoint: &Endpoint, response: Response, is_raw: bool) -> Result<ApiResponse, TryError> {
    let (status, headers) = (response.status(), response.headers().clone());
    let bytes = whole_body(endpoint, response).await?;
    if !status.is_success() {
        return Err(refused(endpoint, status, &headers, &json(&bytes)));
    }
    let is_text = is_raw && !bytes.is_empty();
    Ok(api_response(status, &headers, if is_text { text(&bytes) } else { json(&bytes) }))
}

/// Classifies a response with an error status.
fn refused(endpoint: &Endpoint, status: StatusCode, headers: &HeaderMap, body: &Value) -> TryError {
    match Problem::read(status.as_u16(), body) {
        Some(problem) if problem.is_retryable() => TryError::Retryable(Box::new(problem)),
        Some(problem) => TryError::Final(Error::Problem(Box::new(problem))),
        None if status.is_redirection() => {
            TryError::Final(Error::InvalidConfig(redirected(endpoint, headers)))
        }
        // A proxy responds with these when the node behind it is down.
        None if matches!(status.as_u16(), 502..=504) => {
            TryError::NoResponse(format!("a proxy responded {status}"))
        }
        None => unexpected_response(endpoint, status),
    }
}

/// Parses a body: a string if it is not JSON, null if it is empty.
fn json(bytes: &[u8]) -> Value {
    if bytes.is_empty() {
        return Value::Null;
    }
    std::str::from_utf8(bytes).ok().and_then(|json| parse(json).ok()).unwrap_or_else(|| text(bytes))
}

fn text(bytes: &[u8]) -> Value {
    Value::String(String::from_utf8_lossy(bytes).into_owned())
}

fn api_response(status: StatusCode, headers: &HeaderMap, body: Value) -> ApiResponse {
    let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok()).map(str::to_owned);
    ApiResponse {
        status: status.as_u16(),
        body,
        etag: text(ETAG.as_str()),
        applied_index: text("campanile-applied-index").and_then(|index| index.parse().ok()),
    }
}

/// Reads the whole body. Fails above [`MAX_RESPONSE`].
async fn whole_body(endpoint: &Endpoint, mut response: Response) -> Result<Vec<u8>, TryError> {
    let (status, mut bytes) = (response.status(), Vec::new());
    while let Some(chunk) =
        response.chunk().await.map_err(|error| TryError::NoResponse(error_chain(error)))?
    {
        if bytes.len() + chunk.len() > MAX_RESPONSE {
            return Err(unexpected_response(endpoint, status));
        }
        bytes.extend_from_slice(&chunk);
    }
    Ok(bytes)
}

fn unexpected_response(endpoint: &Endpoint, status: StatusCode) -> TryError {
    TryError::Final(Error::UnexpectedResponse { endpoint: endpoint.to_string(), status: status.as_u16() })
}

fn redirected(endpoint: &Endpoint, headers: &HeaderMap) -> String {
    let to = headers.get(LOCATION).and_then(|value| value.to_str().ok()).unwrap_or("elsewhere");
    format!("{endpoint} redirects to {to}; redirects are not followed, use that address if it is correct")
}

/// Returns the reason, such as "connection refused".
fn connect_error(error: &reqwest::Error) -> String {
    if error.is_timeout() {
        return "no connection in time".to_owned();
    }
    tls::connect_failure(error).unwrap_or_else(|| innermost(error))
}

fn no_response(error: &reqwest::Error, limit: Duration) -> String {
    if error.is_timeout() {
        return format!("no response within {:.1}s", limit.as_secs_f32());
    }
    innermost(error)
}

pub(super) fn innermost(error: &reqwest::Error) -> String {
    let mut error: &dyn std::error::Error = error;
    while let Some(source) = error.source() {
        error = source;
    }
    error.to_string()
}

/// Formats an error with all its causes.
pub(super) fn error_chain(error: reqwest::Error) -> String {
    format!("{:#}", anyhow::Error::new(error))
}
