//! The steps of a request before and after its handler.
//!
//! For each request, axum copies all inner layers once per layer. So a route has only one layer, with several steps.

use std::any::Any;
use std::panic::AssertUnwindSafe;
use std::pin::{Pin, pin};
use std::sync::Arc;

use axum::extract::{MatchedPath, Request, State};
use axum::http::{HeaderValue, Method};
use axum::middleware::Next;
use axum::response::Response;
use campanile_api::problem::{Code, Problem};
use campanile_core::model::token::Access;
use futures_util::FutureExt;

use super::response::{APPLIED_INDEX, problem_response};
use super::{App, RequestInfo, access, browser, forward_to_leader, serve};
use crate::auth::Principal;
use crate::service::team;

/// Runs a request that needs no user.
pub(super) async fn run_public(State(app): State<App>, request: Request, next: Next) -> Response {
    run(&app, request, |request| next.run(request)).await
}

/// Authenticates and authorizes a request. Then runs a read on this node, and a write on the leader.
pub(super) async fn run_for_user(State(app): State<App>, request: Request, next: Next) -> Response {
    let app = &app;
    let handler = |mut request| async move {
        let in_progress = match access::authenticate(app, &mut request).await {
            Err(problem) => return problem_response(&problem),
            Ok(in_progress) => in_progress,
        };
        serve::busy_until_sent(in_progress, authorize_and_run(app, request, next).await)
    };
    run(app, request, handler).await
}

/// Runs a request that this node has made for a user, such as that of a ping URL.
pub(super) async fn run_internal(State(app): State<App>, request: Request, next: Next) -> Response {
    authorize_and_run(&app, request, next).await
}

async fn authorize_and_run(app: &App, request: Request, next: Next) -> Response {
    match access::authorize(app, request).await {
        Err(problem) => problem_response(&problem),
        Ok(request) => {
            team::run_for(user_access(&request), forward_to_leader::forward_writes(app, request, next)).await
        }
    }
}

fn user_access(request: &Request) -> Option<Arc<Access>> {
    request.extensions().get::<Principal>().map(|user| Arc::clone(&user.access))
}

/// Authorizes and runs a request that another node has authenticated.
pub(super) async fn run_forwarded(State(app): State<App>, request: Request, next: Next) -> Response {
    let handler = pin!(async {
        match access::authorize(&app, request).await {
            Err(problem) => problem_response(&problem),
            Ok(request) => team::run_for(user_access(&request), next.run(request)).await,
        }
    });
    respond(&app, handler).await
}

/// Runs a request, unless a foreign web page sent it. Logs and counts it, and adds the headers that all responses have.
async fn run<F: Future<Output = Response>>(
    app: &App,
    request: Request,
    handler: impl FnOnce(Request) -> F,
) -> Response {
    let started = tokio::time::Instant::now();
    let (method, path) = (request.method().clone(), request.uri().path().to_owned());
    // Use the route, not the path: each path would be a new label value.
    let route = request.extensions().get::<MatchedPath>().cloned();
    let handler = pin!(async {
        match browser::refuse_foreign_pages(app, &request) {
            Err(problem) => problem_response(&problem),
            Ok(()) => handler(request).await,
        }
    });
    let mut response = respond(app, handler).await;
    browser::add_security_headers(response.headers_mut());
    let (took, status) = (started.elapsed(), response.status().as_u16());
    let route = route.as_ref().map_or("unknown", MatchedPath::as_str);
    // The path of a ping is a secret.
    let path = if path.starts_with("/ping/") { route } else { &path };
    tracing::debug!(%method, path, route, status, took_us = took.as_micros(), "request answered");
    if let Some(observer) = &app.observer {
        observer(&RequestInfo { method: known_method(&method), route, status, took });
    }
    response
}

/// Returns the response of a handler, or an error if it panics. Adds the applied log index of this node, unless the
/// response comes from the leader and has one. Takes a reference, so that the large future is stored only once.
async fn respond(app: &App, handler: Pin<&mut impl Future<Output = Response>>) -> Response {
    let mut response = AssertUnwindSafe(handler).catch_unwind().await.unwrap_or_else(panic_response);
    if !response.headers().contains_key(APPLIED_INDEX) {
        let applied = app.service.cluster_handle().state().applied();
        response.headers_mut().insert(APPLIED_INDEX, HeaderValue::from(applied.0));
    }
    response
}

/// Returns the name of a method of RFC 9110 or RFC 5789, and `other` for any other text. Each new label value creates a
/// time series that is never freed, and clients can send any text.
fn known_method(method: &Method) -> &'static str {
    const KNOWN: [&str; 9] = ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS", "CONNECT", "TRACE"];
    KNOWN.into_iter().find(|known| *known == method.as_str()).unwrap_or("other")
}

/// Returns an error response after a panic in a handler. Other requests are not affected.
#[expect(clippy::needless_pass_by_value, reason = "the signature of `unwrap_or_else`")]
fn panic_response(panic: Box<dyn Any + Send>) -> Response {
    let what = panic
        .downcast_ref::<String>()
        .map(String::as_str)
        .or_else(|| panic.downcast_ref::<&str>().copied())
        .unwrap_or("no message");
    tracing::error!(what, "a handler panicked");
    problem_response(&Problem::new(Code::Internal, "internal error: see the log of this node"))
}
