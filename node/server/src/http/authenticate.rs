//! Finds the user of each request. Only the health checks, the files of the dashboard and the sign-in work without one.

use axum::extract::Request;
use axum::http::HeaderMap;

use super::serve::{self, InProgress};
use super::{App, access};
use crate::auth::Principal;
use campanile_api::problem::Problem;

/// Adds the authenticated user to a request. Returns a guard that keeps the connection busy.
pub(crate) async fn authenticate(app: &App, request: &mut Request) -> Result<Option<InProgress>, Problem> {
    if access::is_public(request) {
        return Ok(None);
    }
    let principal = principal(app, request.headers()).await?;
    request.extensions_mut().insert(principal);
    serve::begin(request)
}

/// Returns the user of a request with these headers.
///
/// Fails with `unauthenticated` if the node has a token, and the headers have no valid one, or `rate_limited` if the
/// user sends too many requests.
pub(crate) async fn principal(app: &App, headers: &HeaderMap) -> Result<Principal, Problem> {
    match &app.authenticator {
        None => Ok(Principal::anonymous()),
        Some(authenticator) => authenticator(headers.clone()).await,
    }
}
