//! Checks requests against the OpenAPI document before their handlers run.

use std::sync::LazyLock;

use axum::body::HttpBody;
use axum::extract::{MatchedPath, Request};
use axum::http::{Method, header};
use serde_json::Value;

use super::preconditions::single_header;
use campanile_api::problem::{Code, Problem};

static OPERATIONS: LazyLock<Value> = LazyLock::new(|| super::openapi::document()["paths"].take());

/// Checks that the operation supports the media type of the body. This protects against foreign web pages: without
/// permission of the browser they can send only a few media types, and JSON is not one of them.
///
/// # Errors
/// `unsupported_media_type`, with the supported types.
pub(crate) fn check_media_type(operation: &Value, request: &Request) -> Result<(), Problem> {
    let Some(accepted) = operation["requestBody"]["content"].as_object() else { return Ok(()) };
    if request.body().is_end_stream() {
        return Ok(());
    }
    let given = single_header(request.headers(), &header::CONTENT_TYPE)?.unwrap_or_default();
    let given = given.split(';').next().unwrap_or_default().trim();
    if accepted.keys().any(|accepted| accepted.eq_ignore_ascii_case(given)) {
        return Ok(());
    }
    let detail = match given {
        "" => "the body has no media type".to_owned(),
        given => format!("the body is {given}"),
    };
    let accepted: Vec<&str> = accepted.keys().map(String::as_str).collect();
    Err(Problem::new(
        Code::UnsupportedMediaType,
        format!("{detail}: send the header `Content-Type: {}`", accepted.join("` or `")),
    ))
}

/// Returns the operation of a write. `None` for a read, and if the path does not support the method.
pub(crate) fn of_write(request: &Request) -> Option<&'static Value> {
    let method = match *request.method() {
        Method::PUT => "put",
        Method::POST => "post",
        Method::PATCH => "patch",
        Method::DELETE => "delete",
        _ => return None,
    };
    OPERATIONS.get(request.extensions().get::<MatchedPath>()?.as_str())?.get(method)
}
