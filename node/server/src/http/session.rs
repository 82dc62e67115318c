//! `/v1/session`: signs a browser in and out. `/v1/whoami`: the identity of the caller.
//!
//! The session cookie contains the token itself, or a short form of a long JWT. The nodes therefore store no sessions, every node accepts the cookie,
//! and it stops working when the token is deleted or expires. Scripts of a page cannot read it, and browsers do not send
//! it with requests of other websites.

use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::IntoResponse;
use url::form_urlencoded;

use super::App;
use super::authenticate::principal;
use super::body::read_body;
use super::query::NoParams;
use super::response::{ApiResult, json, ok};
use crate::auth::Principal;
use crate::auth::cookie::COOKIE;
use campanile_api::object_reader::read;
use campanile_api::payload::JsonBody;
use campanile_api::problem::{Code, Problem};
use campanile_api::time::Rfc3339;
use campanile_api::token::{CreateSessionRequest, Whoami};

/// The maximum length of the cookie with its name. Browsers ignore longer ones.
const MAX_COOKIE: usize = 4_096;
/// The maximum length of a request. A token with 200 groups has 12 KiB.
const MAX_BODY: usize = 32 * 1024;

/// Sign in with a cookie.
///
/// For browsers. The cookie `campanile_session` replaces the header `Authorization` in further requests.
#[utoipa::path(
    post, path = "/v1/session", operation_id = "create_session", tag = "tokens",
    request_body = CreateSessionRequest,
    responses((status = 200, description = "The user that the token belongs to. `Set-Cookie` has the session.", body = Whoami)),
)]
pub(crate) async fn create(State(app): State<App>, _: NoParams, headers: HeaderMap, body: Body) -> ApiResult {
    let body = read_body(body).await?;
    // The request needs no token, so a long body must cost nothing.
    if body.len() > MAX_BODY {
        return Err(Problem::new(Code::PayloadTooLarge, "the body is longer than any token").into());
    }
    let CreateSessionRequest { token } = read(&JsonBody::parse(&body)?)?;
    let credential = HeaderValue::try_from(format!("Bearer {token}"))
        .map_err(|_| Problem::new(Code::Unauthenticated, "the token has characters that no token has"))?;
    let user = principal(&app, &HeaderMap::from_iter([(header::AUTHORIZATION, credential)])).await?;
    let mut response = json(StatusCode::OK, &identity(&app, &user));
    if app.authenticator.is_some() {
        let token = user.session.unwrap_or(token);
        let mut cookie = form_urlencoded::Serializer::new(String::new()).append_pair(COOKIE, &token).finish();
        if cookie.len() > MAX_COOKIE {
            let detail = format!("the token is too long for a cookie, which has at most {MAX_COOKIE} bytes");
            return Err(Problem::new(Code::PayloadTooLarge, detail).into());
        }
        cookie.push_str("; Path=/; HttpOnly; SameSite=Strict");
        if is_https(&headers) {
            cookie.push_str("; Secure");
        }
        let cookie = HeaderValue::try_from(cookie).expect("the token is URL-encoded");
        response.headers_mut().insert(header::SET_COOKIE, cookie);
    }
    Ok(response)
}

/// Sign out: delete the cookie.
#[utoipa::path(
    delete, path = "/v1/session", operation_id = "delete_session", tag = "tokens",
    responses((status = 204, description = "`Set-Cookie` deletes the session.")),
)]
pub(crate) async fn delete(_: NoParams) -> ApiResult {
    let expired = format!("{COOKIE}=; Path=/; HttpOnly; SameSite=Strict; Max-Age=0");
    Ok((StatusCode::NO_CONTENT, [(header::SET_COOKIE, expired)]).into_response())
}

/// Get the identity of the caller.
#[utoipa::path(
    get, path = "/v1/whoami", operation_id = "whoami", tag = "tokens",
    responses((status = 200, description = "The user that the token belongs to.", body = Whoami)),
)]
pub(crate) async fn whoami(
    State(app): State<App>,
    Extension(principal): Extension<Principal>,
    _: NoParams,
) -> ApiResult {
    ok(&identity(&app, &principal))
}

fn identity(app: &App, Principal { name, access, .. }: &Principal) -> Whoami {
    let cluster = app.service.cluster_handle();
    let expires_at = cluster.state().token(name).and_then(|token| token.expires_at);
    Whoami {
        principal: name.clone(),
        scopes: access.scopes.iter().map(ToString::to_string).collect(),
        namespaces: access.namespaces.iter().map(ToString::to_string).collect(),
        expires_at: expires_at.map(Rfc3339),
        node: cluster.node().0,
    }
}

/// Returns true if the page that sends a request was loaded over HTTPS, from this node or from a proxy in front of it.
/// Browsers name the page in the header `Origin` of each `POST`.
fn is_https(headers: &HeaderMap) -> bool {
    headers.get(header::ORIGIN).is_some_and(|origin| origin.as_bytes().starts_with(b"https://"))
}
