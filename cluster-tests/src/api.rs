//! Client for the HTTP API of one node.
//!
//! Responses are plain JSON. A test that parsed them with the product's own types would not notice if the types and the
//! documented API differ. This module never retries; a test that wants a retry does it itself.

use std::time::Duration;

use reqwest::{Client, Method, RequestBuilder};
use serde_json::Value;

/// Longer than the node's own deadline for a write that waits for a leader.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(40);

/// The API of one node.
#[derive(Debug, Clone)]
pub struct Api {
    http: Client,
    base: String,
    token: String,
}

/// The response to a request.
#[derive(Debug, Clone)]
pub struct ApiResponse {
    pub status: u16,
    /// The `ETag` header.
    pub etag: Option<String>,
    /// The body; `Null` if it is empty, a string if it is not JSON.
    pub body: Value,
}

impl ApiResponse {
    /// The `code` field of a problem response.
    pub fn code(&self) -> &str {
        self.body["code"].as_str().unwrap_or_default()
    }

    /// Returns whether the status is 2xx.
    pub fn is_success(&self) -> bool {
        (200..300).contains(&self.status)
    }
}

impl Api {
    /// Creates a client for `url` (without a path) that sends `token`.
    pub fn new(http: Client, base: &str, token: &str) -> Self {
        Self { http, base: base.to_owned(), token: token.to_owned() }
    }

    /// Returns the URL of the node, without a path.
    pub fn base(&self) -> &str {
        &self.base
    }

    /// Starts a request to `path`, which begins with a slash.
    pub fn request(&self, method: Method, path: &str) -> RequestBuilder {
        self.http.request(method, format!("{}{path}", self.base)).bearer_auth(&self.token)
    }

    /// Fails only if no complete response arrives, not for an error status.
    pub async fn send(request: RequestBuilder) -> reqwest::Result<ApiResponse> {
        let response = request.send().await?;
        let status = response.status().as_u16();
        let etag = response.headers().get("etag").and_then(|tag| tag.to_str().ok()).map(str::to_owned);
        let text = response.text().await?;
        let body = match text.is_empty() {
            true => Value::Null,
            false => serde_json::from_str(&text).unwrap_or(Value::String(text)),
        };
        Ok(ApiResponse { status, etag, body })
    }

    pub async fn get(&self, path: &str) -> reqwest::Result<ApiResponse> {
        Self::send(self.request(Method::GET, path)).await
    }

    pub async fn put(&self, path: &str, body: &Value) -> reqwest::Result<ApiResponse> {
        Self::send(self.request(Method::PUT, path).json(body)).await
    }

    pub async fn post(&self, path: &str, body: &Value) -> reqwest::Result<ApiResponse> {
        Self::send(self.request(Method::POST, path).json(body)).await
    }
}

/// Creates an HTTP client that several [`Api`]s can share.
pub fn client() -> Client {
    // The tests do not use TLS, but the client requires a provider. An error means that one is installed already.
    #[expect(deprecated, reason = "ring is our only provider; see deny.toml")]
    let _ = rustls::crypto::ring::default_provider().install_default();
    Client::builder()
        .timeout(REQUEST_TIMEOUT)
        .connect_timeout(Duration::from_secs(5))
        .redirect(reqwest::redirect::Policy::none())
        .retry(reqwest::retry::never())
        .tls_certs_only(std::iter::empty())
        .no_proxy()
        .build()
        .expect("an HTTP client for loopback")
}
