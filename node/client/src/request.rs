//! Requests to the API. A request is a value, so that it can be sent more than once.

use std::time::Duration;

use bytes::Bytes;
use reqwest::Method;
use serde_json::Value;

/// A request to the API.
#[derive(Debug, Clone)]
pub struct ApiRequest {
    pub(super) method: Method,
    pub(super) path: String,
    pub(super) query: Vec<(String, String)>,
    pub(super) body: Option<RequestBody>,
    pub(super) condition: Precondition,
    pub(super) key: Option<String>,
    pub(super) attempt_timeout: Option<Duration>,
    pub(super) is_raw: bool,
    pub(super) accept: Option<&'static str>,
    pub(super) last_event: Option<String>,
    /// The header `Prefer`.
    pub(super) prefer: Option<String>,
    /// The session of a worker.
    pub(super) session: Option<String>,
    /// Replaces the `User-Agent` of the client.
    pub(super) user_agent: Option<&'static str>,
}

#[derive(Debug, Clone)]
pub(super) enum RequestBody {
    Json(Value),
    /// A text with its media type.
    Text(String, &'static str),
    Binary(Bytes),
}

/// Condition of a write.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum Precondition {
    /// No condition.
    #[default]
    None,
    /// The resource must not exist.
    Absent,
    /// The entity tag of the resource must be equal to this one.
    Unchanged(String),
}

impl ApiRequest {
    /// Creates a GET request. `path` starts with a slash. Names and ids from users must be validated first.
    #[must_use]
    pub fn get(path: impl Into<String>) -> Self {
        Self::new(Method::GET, path.into(), None)
    }

    /// Creates a PUT request with a JSON body.
    #[must_use]
    pub fn put(path: impl Into<String>, body: Value) -> Self {
        Self::new(Method::PUT, path.into(), Some(RequestBody::Json(body)))
    }

    /// Creates a PUT request with a text of the given media type.
    #[must_use]
    pub fn put_text(path: impl Into<String>, text: String, media_type: &'static str) -> Self {
        Self::new(Method::PUT, path.into(), Some(RequestBody::Text(text, media_type)))
    }

    /// Creates a PUT request with bytes of any kind.
    pub(super) fn put_bytes(path: impl Into<String>, bytes: impl Into<Bytes>) -> Self {
        Self::new(Method::PUT, path.into(), Some(RequestBody::Binary(bytes.into())))
    }

    /// Creates a POST request with a JSON body.
    #[must_use]
    pub fn post(path: impl Into<String>, body: Value) -> Self {
        Self::new(Method::POST, path.into(), Some(RequestBody::Json(body)))
    }

    /// Creates a POST request with a text of the given media type.
    #[must_use]
    pub fn post_text(path: impl Into<String>, text: String, media_type: &'static str) -> Self {
        Self::new(Method::POST, path.into(), Some(RequestBody::Text(text, media_type)))
    }

    /// Creates a PATCH request with a JSON merge patch.
    pub(super) fn merge_patch(path: impl Into<String>, patch: Value) -> Self {
        Self::new(Method::PATCH, path.into(), Some(RequestBody::Json(patch)))
    }

    /// Creates a DELETE request.
    #[must_use]
    pub fn delete(path: impl Into<String>) -> Self {
        Self::new(Method::DELETE, path.into(), None)
    }

    fn new(method: Method, path: String, body: Option<RequestBody>) -> Self {
        debug_assert!(path.starts_with('/'), "a path must start with a slash: {path}");
        Self {
            method,
            path,
            query: Vec::new(),
            body,
            condition: Precondition::None,
            key: None,
            attempt_timeout: None,
            is_raw: false,
            accept: None,
            last_event: None,
            prefer: None,
            session: None,
            user_agent: None,
        }
    }

    /// Adds a query parameter.
    #[must_use]
    pub fn query(mut self, name: &str, value: &(impl ToString + ?Sized)) -> Self {
        self.query.push((name.to_owned(), value.to_string()));
        self
    }

    /// Adds a query parameter if there is a value.
    #[must_use]
    pub fn query_if(self, name: &str, value: Option<impl ToString>) -> Self {
        match value {
            Some(value) => self.query(name, &value),
            None => self,
        }
    }

    /// Sets the condition of the write.
    #[must_use]
    pub fn precondition(mut self, condition: Precondition) -> Self {
        self.condition = condition;
        self
    }

    /// Sets the idempotency key. Without one, the client creates a random key.
    #[must_use]
    pub fn key(mut self, key: Option<String>) -> Self {
        self.key = key;
        self
    }

    /// Sets the header `Prefer`.
    #[must_use]
    pub fn prefer(mut self, preference: &str) -> Self {
        self.prefer = Some(preference.to_owned());
        self
    }

    /// Sets the time limit of one try. The default is an equal share of the remaining time. Use a longer
    /// limit for long polls, and a shorter one for requests that are always fast.
    #[must_use]
    pub fn attempt_timeout(mut self, limit: Duration) -> Self {
        self.attempt_timeout = Some(limit);
        self
    }

    /// Returns the body as text instead of a JSON value, so that large numbers keep all digits.
    #[must_use]
    pub(super) fn raw(mut self) -> Self {
        self.is_raw = true;
        self
    }

    /// Requests a response of this media type.
    #[must_use]
    pub(super) fn accept(mut self, media_type: &'static str) -> Self {
        self.accept = Some(media_type);
        self
    }

    /// Continues a stream after the event with this id.
    #[must_use]
    pub(super) fn last_event(mut self, id: Option<&str>) -> Self {
        self.last_event = id.map(str::to_owned);
        self
    }

    /// Returns true if the request changes nothing.
    pub(super) fn is_read(&self) -> bool {
        self.method == Method::GET
    }
}
