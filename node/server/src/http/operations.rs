//! Checks requests against the OpenAPI document before their handlers run.

use std::collections::BTreeMap;

use axum::body::HttpBody;
use axum::extract::{MatchedPath, Request};
use axum::http::{Method, header};
use campanile_api::problem::{Code, Problem};
use utoipa::openapi::RefOr;
use utoipa::openapi::path::{PathItem, Paths};
use utoipa::openapi::request_body::RequestBody;

use super::extract::single_header;

/// The media types of the body of a write. Empty if it has no body.
type MediaTypes = Vec<String>;

/// The write operations of each route, with their media types. Keeping the whole OpenAPI document would take megabytes.
#[derive(Debug)]
pub(super) struct Writes(BTreeMap<String, Vec<(Method, MediaTypes)>>);

impl Writes {
    pub(super) fn new(paths: Paths) -> Self {
        let writes_of = |PathItem { put, post, patch, delete, .. }| {
            let all =
                [(Method::PUT, put), (Method::POST, post), (Method::PATCH, patch), (Method::DELETE, delete)];
            let bodies =
                all.into_iter().filter_map(|(method, operation)| Some((method, operation?.request_body)));
            bodies.map(|(method, body)| (method, media_types(body))).collect()
        };
        Self(paths.paths.into_iter().map(|(route, item)| (route, writes_of(item))).collect())
    }
}

fn media_types(body: Option<RefOr<RequestBody>>) -> MediaTypes {
    match body {
        None => Vec::new(),
        Some(RefOr::T(body)) => body.content.into_keys().collect(),
        Some(RefOr::Ref(_)) => unreachable!("each route describes its body itself"),
    }
}

/// Checks that the operation supports the media type of the body. This protects against foreign web pages: without
/// permission of the browser they can send only a few media types, and JSON is not one of them.
pub(crate) fn check_media_type(accepted: &[String], request: &Request) -> Result<(), Problem> {
    if accepted.is_empty() || request.body().is_end_stream() {
        return Ok(());
    }
    let given = single_header(request.headers(), &header::CONTENT_TYPE)?.unwrap_or_default();
    let given = given.split(';').next().unwrap_or_default().trim();
    if accepted.iter().any(|accepted| accepted.eq_ignore_ascii_case(given)) {
        return Ok(());
    }
    let detail = match given {
        "" => "the body has no media type".to_owned(),
        given => format!("the body is {given}"),
    };
    Err(Problem::new(
        Code::UnsupportedMediaType,
        format!("{detail}: send the header `Content-Type: {}`", accepted.join("` or `")),
    ))
}

/// Returns the media types of a write. `None` for a read, and if the path does not support the method.
pub(crate) fn write_media_types(request: &Request) -> Option<&'static [String]> {
    let writes = super::ROUTES.1.0.get(request.extensions().get::<MatchedPath>()?.as_str())?;
    writes.iter().find(|(method, _)| method == request.method()).map(|(_, accepted)| &accepted[..])
}
