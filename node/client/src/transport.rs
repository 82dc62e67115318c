//! Sends a request to one endpoint once, and classifies failures by whether a retry can help.

use std::io::ErrorKind;
use std::sync::atomic::Ordering;
use std::time::Duration;

use reqwest::header::{
    ACCEPT, AUTHORIZATION, CONTENT_TYPE, ETAG, HeaderMap, IF_MATCH, IF_NONE_MATCH, USER_AGENT,
};
use reqwest::{Body, RequestBuilder, Response, StatusCode};
use serde_json::Value;

use super::error::is_size_limit;
use super::json::parse;
use super::outgoing::{describe_redirect, error_chain};
use super::request::RequestBody;
use super::runtime::SimulatedHost;
use super::{ApiRequest, Client, Endpoint, Error, Precondition, ProblemResponse, tls};

/// Maximum size of a response: 128 MiB, enough for a page of 1,000 definitions of 90 KiB.
const MAX_RESPONSE: usize = 128 * 1024 * 1024;
/// The header that every response of a running node has.
const APPLIED_INDEX: &str = "campanile-applied-index";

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
    headers: HeaderMap,
}

impl ApiResponse {
    /// Returns the value of a header, unless it is missing or is not text.
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }
}

/// Failures of one try.
pub(super) enum TryError {
    /// The request failed, and a retry does not help.
    Final(Error),
    /// The node rejected the request, but can accept it later, or another node can.
    Retryable(Box<ProblemResponse>),
    /// A server that is no node, such as a proxy, responded with this status.
    Foreign(u16),
    /// Such a server responded with a redirect, which the text describes.
    Redirected(String),
    /// Nothing was sent.
    NotSent(String),
    /// The request was sent or may have been sent, but there is no response.
    NoResponse(String),
}

impl Client {
    pub(super) async fn send_once(
        &self,
        index: usize,
        call: &ApiRequest,
        limit: Duration,
    ) -> Result<ApiResponse, TryError> {
        let endpoint = &self.options.endpoints[index];
        let route = self.states[index].route();
        let request = || build_request(&route.http, endpoint, call).timeout(limit);
        let response = self.send_with_token(endpoint, call, limit, request).await?;
        route.record_response(response.remote_addr());
        let response = self.successful(index, response).await?;
        let (status, headers) = (response.status(), response.headers().clone());
        let has_length = response.content_length().is_some();
        let bytes = whole_body(endpoint, response).await?;
        if !has_length && is_cut_off(status, &headers, &bytes) {
            return Err(TryError::NoResponse("the response is incomplete".to_owned()));
        }
        let is_text = call.is_raw && !bytes.is_empty();
        if is_text && !headers.contains_key(APPLIED_INDEX) && json(&bytes).is_string() {
            return Err(TryError::Foreign(status.as_u16()));
        }
        let body = if is_text { text(&bytes) } else { json(&bytes) };
        Ok(api_response(status, headers, body))
    }

    /// Sends a request whose response is read as a stream. The response must start within `limit`, but can take
    /// any time to end.
    pub(super) async fn open_stream(
        &self,
        index: usize,
        call: &ApiRequest,
        limit: Duration,
    ) -> Result<Response, TryError> {
        let endpoint = &self.options.endpoints[index];
        let route = self.states[index].route();
        let response =
            self.send_with_token(endpoint, call, limit, || build_request(&route.http, endpoint, call));
        match tokio::time::timeout(limit, response).await {
            Err(_) => Err(TryError::NoResponse(timed_out(limit))),
            Ok(response) => self.successful(index, response?).await,
        }
    }

    /// Returns a response if it is the success of a node.
    async fn successful(&self, index: usize, response: Response) -> Result<Response, TryError> {
        let (endpoint, status, headers) =
            (&self.options.endpoints[index], response.status(), response.headers());
        if !status.is_success() {
            let headers = headers.clone();
            return Err(refused(endpoint, status, &headers, &json(&whole_body(endpoint, response).await?)));
        }
        // A proxy can remove the header, so its absence counts only where it has been seen.
        let is_identified = headers.contains_key(APPLIED_INDEX);
        let has_identified = self.states[index].has_identified.fetch_or(is_identified, Ordering::Relaxed);
        let is_page = headers.get(CONTENT_TYPE).is_some_and(|kind| kind.as_bytes().starts_with(b"text/html"));
        if !is_identified && (has_identified || is_page) {
            return Err(TryError::Foreign(status.as_u16()));
        }
        Ok(response)
    }

    /// Sends a request with the token. If the token is rejected and there is another one, sends it again.
    async fn send_with_token(
        &self,
        endpoint: &Endpoint,
        call: &ApiRequest,
        limit: Duration,
        request: impl Fn() -> RequestBuilder,
    ) -> Result<Response, TryError> {
        // A URL has no way to escape these. It would resolve them, and so name another resource.
        if let Some(name) = call.path.split('/').find(|name| is_dot_segment(name)) {
            return Err(TryError::Final(Error::InvalidConfig(format!(
                "the name {name:?} cannot be part of a URL"
            ))));
        }
        let Some(token) = &self.options.token else { return self.execute(request(), limit).await };
        if call.body.is_some() && token.is_expired() {
            token.replace(&token.header(), endpoint).await.map_err(renewal_error)?;
        }
        let header = token.header();
        let response = self.execute(request().header(AUTHORIZATION, header.clone()), limit).await?;
        if response.status() == StatusCode::UNAUTHORIZED
            && token.replace(&header, endpoint).await.map_err(renewal_error)?
        {
            return self.execute(request().header(AUTHORIZATION, token.header()), limit).await;
        }
        Ok(response)
    }

    /// Puts a request on the network. `limit` is its time limit.
    pub(super) async fn execute(
        &self,
        request: RequestBuilder,
        limit: Duration,
    ) -> Result<Response, TryError> {
        match &self.simulated_host {
            None => request.send().await.map_err(|error| transport_error(&error, limit)),
            Some(host) => Box::pin(execute_simulated(&**host, request, limit)).await,
        }
    }
}

async fn execute_simulated(
    host: &dyn SimulatedHost,
    request: RequestBuilder,
    limit: Duration,
) -> Result<Response, TryError> {
    let request =
        request.build().and_then(http::Request::try_from).map_err(|error| transport_error(&error, limit))?;
    let request = request.map(|body: Body| body.as_bytes().unwrap_or_default().to_vec());
    match tokio::time::timeout(limit, host.send(request)).await {
        Ok(Ok(response)) => Ok(response.into()),
        Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => {
            Err(TryError::NotSent(error.to_string()))
        }
        Ok(Err(error)) => Err(TryError::NoResponse(error.to_string())),
        Err(_) => Err(TryError::NoResponse(timed_out(limit))),
    }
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
fn transport_error(error: &reqwest::Error, limit: Duration) -> TryError {
    if error.is_builder() {
        TryError::Final(Error::InvalidConfig(error_chain(error)))
    } else if error.is_connect() {
        TryError::NotSent(connect_error(error))
    } else if let Some(why) = tls::client_rejected(error) {
        TryError::NotSent(why)
    } else {
        TryError::NoResponse(no_response(error, limit))
    }
}

fn is_dot_segment(name: &str) -> bool {
    [".", "..", "%2e", "%2e%2e", ".%2e", "%2e."].iter().any(|dots| name.eq_ignore_ascii_case(dots))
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
    if let Some(preference) = &call.prefer {
        request = request.header("Prefer", preference);
    }
    if let Some(id) = &call.session {
        request = request.header(campanile_api::lease::SESSION, id);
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

/// Classifies a response with an error status.
fn refused(endpoint: &Endpoint, status: StatusCode, headers: &HeaderMap, body: &Value) -> TryError {
    match ProblemResponse::read(status.as_u16(), body) {
        Some(problem) if problem.is_retryable() => TryError::Retryable(Box::new(problem)),
        Some(problem) => TryError::Final(Error::Problem(Box::new(problem))),
        None if status.is_redirection() => TryError::Redirected(
            describe_redirect(status, headers)
                .unwrap_or_else(|| format!("responded {status} without a target")),
        ),
        // A proxy responds with these when the node behind it is down.
        None if matches!(status.as_u16(), 502..=504) => {
            TryError::NoResponse(format!("a proxy responded {status}"))
        }
        None if is_size_limit(status.as_u16()) => unexpected_response(endpoint, status),
        None => TryError::Foreign(status.as_u16()),
    }
}

/// Returns true if a body that ends with its connection has ended too early. Only its content can show that.
fn is_cut_off(status: StatusCode, headers: &HeaderMap, bytes: &[u8]) -> bool {
    let is_json =
        headers.get(CONTENT_TYPE).is_some_and(|kind| kind.as_bytes().starts_with(b"application/json"));
    is_json
        && status != StatusCode::NO_CONTENT
        && serde_json::from_slice::<serde::de::IgnoredAny>(bytes).is_err()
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

fn api_response(status: StatusCode, headers: HeaderMap, body: Value) -> ApiResponse {
    let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok()).map(str::to_owned);
    ApiResponse {
        status: status.as_u16(),
        body,
        etag: text(ETAG.as_str()),
        applied_index: text(APPLIED_INDEX).and_then(|index| index.parse().ok()),
        headers,
    }
}

/// Reads the whole body. Fails above [`MAX_RESPONSE`].
async fn whole_body(endpoint: &Endpoint, mut response: Response) -> Result<Vec<u8>, TryError> {
    let (status, mut bytes) = (response.status(), Vec::new());
    while let Some(chunk) =
        response.chunk().await.map_err(|error| TryError::NoResponse(error_chain(&error)))?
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

/// Returns the reason, such as "connection refused".
fn connect_error(error: &reqwest::Error) -> String {
    if error.is_timeout() {
        return "no connection in time".to_owned();
    }
    tls::connect_failure(error).unwrap_or_else(|| innermost(error))
}

fn no_response(error: &reqwest::Error, limit: Duration) -> String {
    if error.is_timeout() {
        return timed_out(limit);
    }
    innermost(error)
}

fn timed_out(limit: Duration) -> String {
    format!("no response within {:.1}s", limit.as_secs_f32())
}

pub(super) fn innermost(error: &reqwest::Error) -> String {
    let mut error: &dyn std::error::Error = error;
    while let Some(source) = error.source() {
        error = source;
    }
    error.to_string()
}
