//! The network layer for webhooks: sends one request and returns the response. [`super::webhook`] builds the request
//! and reads the response. Simulations replace this layer.
//!
//! ```text
//!   a node                 webhook ─> HttpTransport ─> egress policy, DNS, connections
//!   a simulated node       webhook ─> simulated receivers
//! ```

mod http;
mod proxy;

use std::error::Error;
use std::fmt::Debug;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use campanile_client::outgoing::{TrustStore, describe_certificate};
use campanile_core::primitives::text;
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream};
use hyper::Method;
use hyper::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use rustls::ClientConfig;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use url::Url;

use super::response_verdict::RequestFailure;

pub use http::HttpTransport;

/// Sends requests from this node. Does not follow redirects, and repeats no request that the receiver may have processed.
pub trait WebhookTransport: Debug + Send + Sync {
    /// Sends a request and returns when the head of the response has arrived.
    ///
    /// Fails with [`TransportError`] if there is no response within [`OutgoingRequest::timeout`].
    fn send(&self, outgoing: OutgoingRequest) -> BoxFuture<'_, Result<WebhookResponse, TransportError>>;
}

/// A request to send.
#[derive(Debug, Clone)]
pub struct OutgoingRequest {
    pub method: Method,
    pub url: Url,
    /// All headers except those of the connection.
    pub headers: HeaderMap,
    /// The body. Empty if there is none.
    pub body: Bytes,
    /// Timeout for the whole response.
    pub timeout: Duration,
    /// Whether its sender repeats it if the connection breaks.
    pub is_repeatable: bool,
}

/// A response: its head, and a stream of its body.
pub struct WebhookResponse {
    pub status: u16,
    /// The value of `Retry-After`, if it is text.
    pub retry_after: Option<String>,
    /// The error for a status whose remedy is in a header: the target of a redirect, or the allowed methods.
    pub advice: Option<String>,
    /// The body. An error means that it is incomplete, and is the last item.
    pub body: BoxStream<'static, Result<Bytes, String>>,
}

/// An error without a response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransportError {
    /// The kind of failure. Says whether the receiver may have processed the request.
    pub failure: RequestFailure,
    /// The reason, as shown to users.
    pub why: String,
}

/// Maximum time for [`post_json`].
const POST_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum length of the response that [`post_json`] returns, in bytes.
const POST_RESPONSE: usize = 200;

/// Sends a POST request with a JSON body. Returns the status, `Retry-After` and the start of the response, or the
/// target if it is a redirect.
pub async fn post_json(
    transport: &dyn WebhookTransport,
    url: Url,
    mut headers: HeaderMap,
    body: Vec<u8>,
) -> Result<(u16, Option<String>, String), String> {
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    let outgoing = OutgoingRequest {
        method: Method::POST,
        url,
        headers,
        body: body.into(),
        timeout: POST_TIMEOUT,
        is_repeatable: true,
    };
    let mut response = transport.send(outgoing).await.map_err(|error| error.why)?;
    // The method of these requests cannot be changed.
    if let Some(redirect) = response.advice.filter(|_| response.status != 405) {
        return Ok((response.status, response.retry_after, redirect));
    }
    let start = match response.body.next().await {
        Some(Ok(bytes)) => String::from_utf8_lossy(&bytes[..bytes.len().min(POST_RESPONSE)]).into_owned(),
        Some(Err(_)) | None => String::new(),
    };
    Ok((response.status, response.retry_after, start))
}

impl WebhookResponse {
    /// Creates a response with a complete body.
    pub fn from_bytes(status: u16, retry_after: Option<String>, body: Bytes) -> Self {
        Self { status, retry_after, advice: None, body: stream::iter([Ok(body)]).boxed() }
    }
}

impl Debug for WebhookResponse {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { status, retry_after, .. } = self;
        out.debug_struct("WebhookResponse")
            .field("status", status)
            .field("retry_after", retry_after)
            .finish_non_exhaustive()
    }
}

impl TransportError {
    pub fn new(failure: RequestFailure, why: impl Into<String>) -> Self {
        Self { failure, why: why.into() }
    }
}

/// Cannot create an HTTP client.
#[derive(Debug, thiserror::Error)]
#[error("cannot create an HTTP client for webhooks: {0}")]
pub struct ClientBuildError(String);

/// Returns the TLS configuration of the client. Also returns a warning if it trusts no CA.
fn tls_config(ca_file: Option<&Path>) -> Result<(ClientConfig, Option<String>), ClientBuildError> {
    // Other clients of this process use the default provider. An error means that one is already installed.
    #[expect(deprecated, reason = "ring is our only provider; see deny.toml")]
    let _ = rustls::crypto::ring::default_provider().install_default();
    let extra = ca_file.map(read_certificates).transpose()?.unwrap_or_default();
    let (store, warning) = trust_store(extra).map_err(ClientBuildError)?;
    Ok((store.config_builder().with_no_client_auth(), warning))
}

/// Returns the trust store for the certificates of `dispatch.ca_file`. Also returns a warning if it trusts no CA.
pub(crate) fn trust_store(
    extra: Vec<CertificateDer<'static>>,
) -> Result<(TrustStore, Option<String>), String> {
    let has_file = !extra.is_empty();
    match TrustStore::new(extra) {
        Ok(store) => Ok((store, None)),
        // The system's certificates cannot be the reason: the verifier ignores invalid ones.
        Err(error) if has_file => Err(format!("{error}; check dispatch.ca_file")),
        Err(error) => {
            let warning = format!(
                "webhooks to https URLs will fail: this machine has no CA certificates ({error}); install ca-certificates"
            );
            Ok((TrustStore::empty(), Some(warning)))
        }
    }
}

/// Returns how many idle connections a client keeps for a host. With none, it shares no connection either.
const fn max_idle(idle_limit: Duration) -> usize {
    if idle_limit.is_zero() { 0 } else { usize::MAX }
}

/// Returns the kind of an error after the connect. `can_cancel` is false for a request of HTTP/2 without a body.
fn failure_of(error: &(dyn Error + 'static), can_cancel: bool) -> RequestFailure {
    let is_unprocessed = |cause: &(dyn Error + 'static)| {
        // RFC 9113 §8.7. Only the streams after the last one that a GOAWAY names get it as their error, unless it reports a fault.
        let is_refused = cause.downcast_ref::<h2::Error>().is_some_and(|error| {
            let reason = if error.is_go_away() { h2::Reason::NO_ERROR } else { h2::Reason::REFUSED_STREAM };
            error.is_remote() && error.reason() == Some(reason)
        });
        // With HTTP/1, hyper has not begun to write such a request. With HTTP/2, its headers may still go out, but no body.
        is_refused
            || can_cancel && cause.downcast_ref::<hyper::Error>().is_some_and(hyper::Error::is_canceled)
    };
    if anyhow::Chain::new(error).any(is_unprocessed) {
        RequestFailure::Unprocessed
    } else {
        RequestFailure::Broken
    }
}

/// Says why this node has rejected the certificate of a server. Returns `None` if the error has another cause.
pub(crate) fn certificate_problem(error: &(dyn Error + 'static)) -> Option<String> {
    describe_certificate(error, "dispatch.ca_file")
}

/// Reads `dispatch.ca_file`, which must have at least one certificate.
pub(crate) fn read_certificates(file: &Path) -> Result<Vec<CertificateDer<'static>>, ClientBuildError> {
    let invalid = |why: String| ClientBuildError(format!("dispatch.ca_file {} {why}", file.display()));
    let pem = std::fs::read(file)
        .map_err(|error| invalid(format!("cannot be read ({error}); make it readable for this user")))?;
    let certificates: Vec<_> = CertificateDer::pem_slice_iter(text::decode(&pem).as_bytes())
        .collect::<Result<_, _>>()
        .map_err(|_| invalid("is not a valid PEM file; export the certificates again".into()))?;
    if certificates.is_empty() {
        return Err(invalid("has no certificate; write CA certificates in PEM format into it".into()));
    }
    Ok(certificates)
}
