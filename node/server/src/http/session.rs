//! `/v1/session`: signs a browser in and out. `/v1/whoami`: the identity of the caller.
//!
//! The session cookie contains the token itself, or a short form of a long JWT. The nodes therefore store no sessions,
//! every node accepts the cookie, and it stops working when the token is deleted or expires. Scripts of a page cannot
//! read it, and browsers do not send it with requests of other websites.

use std::time::Duration;

use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use campanile_api::object_reader::{FromJson, read};
use campanile_api::payload::JsonBody;
use campanile_api::problem::{Code, Problem};
use campanile_api::time::Rfc3339;
use campanile_api::token::{CreateSessionRequest, Whoami};
use url::form_urlencoded;

use super::App;
use super::access::principal;
use super::body::read_body;
use super::query::NoParams;
use super::response::{ApiResult, json, ok};
use crate::auth::{Principal, REFRESH_COOKIE, SESSION_COOKIE, cookie_value};

/// The maximum length of the cookie with its name. Browsers ignore longer ones.
const MAX_COOKIE: usize = 4_096;
/// The maximum length of a request. A token with 200 groups has 12 KiB.
const MAX_BODY: usize = 32 * 1024;
/// How long a response waits for the issuer to revoke a refresh token. The revocation continues after that.
const REVOCATION_WAIT: Duration = Duration::from_secs(2);

/// Sign in with a cookie.
///
/// For browsers. The cookie `campanile_session` replaces the header `Authorization` in further requests.
#[utoipa::path(
    post, path = "/v1/session", operation_id = "create_session", tag = "tokens",
    request_body = CreateSessionRequest,
    responses((status = 200, description = "The user that the token belongs to. `Set-Cookie` has the session.", body = Whoami)),
)]
pub(crate) async fn create(State(app): State<App>, _: NoParams, headers: HeaderMap, body: Body) -> ApiResult {
    let CreateSessionRequest { token } = read_short(body).await?;
    let credential = HeaderValue::try_from(format!("Bearer {token}"))
        .map_err(|_| Problem::new(Code::Unauthenticated, "the token has characters that no token has"))?;
    let user = principal(&app, &HeaderMap::from_iter([(header::AUTHORIZATION, credential)])).await?;
    let response = json(StatusCode::OK, &identity(&app, &user));
    if app.authenticator.is_none() {
        return Ok(response);
    }
    let cookies = Cookies::for_request(&headers).set(SESSION_COOKIE, &user.session.unwrap_or(token))?;
    // Otherwise the browser would become the previous user when this token expires.
    Ok(end_sign_in(&app, &headers, cookies).await.add_to(response))
}

/// Sign out: delete the cookie.
///
/// Also revokes the refresh token of a sign-in at the issuer.
#[utoipa::path(
    delete, path = "/v1/session", operation_id = "delete_session", tag = "tokens",
    responses((status = 204, description = "`Set-Cookie` deletes the session.")),
)]
pub(crate) async fn delete(State(app): State<App>, _: NoParams, headers: HeaderMap) -> ApiResult {
    let cookies = end_sign_in(&app, &headers, Cookies::for_request(&headers).delete(SESSION_COOKIE)).await;
    Ok(cookies.add_to(StatusCode::NO_CONTENT.into_response()))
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

pub(super) fn identity(app: &App, Principal { name, access, .. }: &Principal) -> Whoami {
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

/// Reads the JSON body of a request that needs no token. Anyone can send one, so a long body is refused without being
/// parsed.
pub(super) async fn read_short<T: FromJson>(body: Body) -> Result<T, Problem> {
    let body = read_body(body).await?;
    if body.len() > MAX_BODY {
        return Err(Problem::new(Code::PayloadTooLarge, "the body is longer than any token"));
    }
    read(&JsonBody::parse(&body)?)
}

/// Deletes the refresh token of a browser, if it has one. Revokes it too.
async fn end_sign_in(app: &App, headers: &HeaderMap, cookies: Cookies) -> Cookies {
    let Some(token) = cookie_value(headers, REFRESH_COOKIE) else { return cookies };
    if let Some(sign_in) = app.sign_in.clone() {
        let revocation = campanile_raft::runtime::spawn(async move {
            // Anyone can cause the other errors.
            if let Err(Problem { code: Code::NotReady | Code::Conflict, detail, .. }) =
                sign_in.revoke(&token).await
            {
                tracing::warn!(why = detail, "cannot revoke a refresh token");
            }
        });
        let _ = tokio::time::timeout(REVOCATION_WAIT, revocation).await;
    }
    cookies.delete(REFRESH_COOKIE)
}

/// The cookies that a response sets. Scripts cannot read them, and requests of other websites do not have them.
#[derive(Clone)]
pub(super) struct Cookies {
    is_https: bool,
    headers: Vec<HeaderValue>,
}

impl Cookies {
    /// Returns no cookies yet. They need HTTPS if the page was loaded with it, from this node or from a proxy. Browsers
    /// name the page in the header `Origin` of each `POST`.
    pub(super) fn for_request(headers: &HeaderMap) -> Self {
        let origin = headers.get(header::ORIGIN);
        Self {
            is_https: origin.is_some_and(|origin| origin.as_bytes().starts_with(b"https://")),
            headers: Vec::new(),
        }
    }

    /// Sets a cookie until the browser closes.
    pub(super) fn set(self, name: &str, value: &str) -> Result<Self, Problem> {
        Ok(self.with(&pair(name, value)?, ""))
    }

    pub(super) fn set_for(self, name: &str, value: &str, seconds: u32) -> Result<Self, Problem> {
        Ok(self.with(&pair(name, value)?, &format!("; Max-Age={seconds}")))
    }

    pub(super) fn delete(self, name: &str) -> Self {
        self.with(&format!("{name}="), "; Max-Age=0")
    }

    pub(super) fn add_to(self, mut response: Response) -> Response {
        for cookie in self.headers {
            response.headers_mut().append(header::SET_COOKIE, cookie);
        }
        response
    }

    fn with(mut self, pair: &str, age: &str) -> Self {
        let secure = if self.is_https { "; Secure" } else { "" };
        let cookie = format!("{pair}; Path=/; HttpOnly; SameSite=Strict{age}{secure}");
        self.headers.push(HeaderValue::try_from(cookie).expect("the value is URL-encoded"));
        self
    }
}

fn pair(name: &str, value: &str) -> Result<String, Problem> {
    let pair = form_urlencoded::Serializer::new(String::new()).append_pair(name, value).finish();
    if pair.len() > MAX_COOKIE {
        let detail = format!("the token is too long for a cookie, which has at most {MAX_COOKIE} bytes");
        return Err(Problem::new(Code::PayloadTooLarge, detail));
    }
    Ok(pair)
}
