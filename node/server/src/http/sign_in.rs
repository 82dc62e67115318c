//! `/v1/session/…`: signs browsers and programs in at the OpenID Connect issuer, and renews their sessions.
//!
//! The issuer sends a browser back to the dashboard, which passes the code on. So all requests here come from the
//! node's own page, and no other website can send them. A browser gets its tokens only in cookies.

use std::sync::Arc;

use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use campanile_api::problem::{Code, Problem};
use campanile_api::sign_in::{
    Authorization, AuthorizeRequest, CallbackRequest, DeviceAuthorization, DeviceResult, DeviceTokenRequest,
    RefreshRequest, RevokeRequest, SignInCredentials, SignInProvider,
};
use campanile_api::token::Whoami;
use url::Url;

use super::query::NoParams;
use super::response::{ApiResult, json, ok, problem_response};
use super::session::{Cookies, identity, read_short};
use super::{App, ClientAddress};
use crate::auth::oidc::{DeviceState, Grant, SignIn};
use crate::auth::{PENDING_COOKIE, REFRESH_COOKIE, SESSION_COOKIE, cookie_value};

/// How long a user has to sign in at the issuer, in seconds.
const PENDING_SECONDS: u32 = 15 * 60;

type Caller = Option<Extension<ClientAddress>>;

/// Get the issuer at which users can sign in.
#[utoipa::path(
    get, path = "/v1/session/provider", operation_id = "get_sign_in_provider", tag = "tokens",
    responses((status = 200, description = "The issuer, if `oidc.client_id` is set.", body = SignInProvider)),
)]
pub(crate) async fn provider(State(app): State<App>, _: NoParams) -> ApiResult {
    ok(&SignInProvider { issuer: app.sign_in.as_ref().map(|sign_in| sign_in.issuer().to_owned()) })
}

/// Start the sign-in of a browser.
///
/// Uses an authorization code with PKCE. The user has 15 minutes.
#[utoipa::path(
    post, path = "/v1/session/authorize", operation_id = "start_sign_in", tag = "tokens",
    request_body = AuthorizeRequest,
    responses(
        (status = 200, description = "The page of the issuer. `Set-Cookie` has the verifier.", body = Authorization),
        (status = 409, description = "`conflict`: the cluster or the issuer does not offer this sign-in."),
    ),
)]
pub(crate) async fn authorize(
    State(app): State<App>,
    _: NoParams,
    caller: Caller,
    headers: HeaderMap,
    body: Body,
) -> ApiResult {
    let AuthorizeRequest { redirect_uri } = read_short(body).await?;
    let redirect_uri = own_page(&redirect_uri, &headers)?;
    let (url, pending) = admitted(&app, caller)?.authorize(redirect_uri).await?;
    let cookies = Cookies::for_request(&headers).set_for(PENDING_COOKIE, &pending, PENDING_SECONDS)?;
    Ok(cookies.add_to(json(StatusCode::OK, &Authorization { url: url.into() })))
}

/// Complete the sign-in of a browser.
#[utoipa::path(
    post, path = "/v1/session/callback", operation_id = "complete_sign_in", tag = "tokens",
    request_body = CallbackRequest,
    responses(
        (status = 200, description = "The user. `Set-Cookie` has the session and the refresh token.", body = Whoami),
        (status = 401, description = "`unauthenticated`: the issuer has refused, or another browser has started it."),
        (status = 403, description = "`forbidden`: the user has no role."),
    ),
)]
pub(crate) async fn callback(
    State(app): State<App>,
    _: NoParams,
    caller: Caller,
    headers: HeaderMap,
    body: Body,
) -> ApiResult {
    let back: CallbackRequest = read_short(body).await?;
    let pending = cookie_value(&headers, PENDING_COOKIE);
    let grant = admitted(&app, caller)?.complete(pending.as_deref(), &back).await?;
    let cookies = session_cookies(&headers, &grant)?.delete(PENDING_COOKIE);
    Ok(cookies.add_to(json(StatusCode::OK, &identity(&app, &grant.user))))
}

/// Start the sign-in of a program.
///
/// Uses the device flow of RFC 8628.
#[utoipa::path(
    post, path = "/v1/session/device", operation_id = "start_device_sign_in", tag = "tokens",
    responses(
        (status = 200, description = "What the user must open and confirm.", body = DeviceAuthorization),
        (status = 409, description = "`conflict`: the cluster or the issuer does not offer this sign-in."),
    ),
)]
pub(crate) async fn device(State(app): State<App>, _: NoParams, caller: Caller) -> ApiResult {
    ok(&admitted(&app, caller)?.start_device().await?)
}

/// Get the result of the sign-in of a program.
#[utoipa::path(
    post, path = "/v1/session/device/token", operation_id = "complete_device_sign_in", tag = "tokens",
    request_body = DeviceTokenRequest,
    responses(
        (status = 200, description = "The credentials, once the user has confirmed.", body = DeviceResult),
        (status = 401, description = "`unauthenticated`: the user has declined, or the code has expired."),
        (status = 403, description = "`forbidden`: the user has no role."),
    ),
)]
pub(crate) async fn device_token(
    State(app): State<App>,
    _: NoParams,
    caller: Caller,
    body: Body,
) -> ApiResult {
    let DeviceTokenRequest { device_code } = read_short(body).await?;
    ok(&match admitted(&app, caller)?.poll_device(&device_code).await? {
        DeviceState::Waiting { slow_down } => DeviceResult { credentials: None, slow_down },
        DeviceState::Confirmed(grant) => {
            DeviceResult { credentials: Some(credentials(&app, grant)), slow_down: false }
        }
    })
}

/// Renew a sign-in.
///
/// The user gets the role that the issuer's claims give now. For 60 seconds, a repeat at the same node gets the same
/// result.
#[utoipa::path(
    post, path = "/v1/session/refresh", operation_id = "refresh_sign_in", tag = "tokens",
    request_body = RefreshRequest,
    responses(
        (status = 200, description = "For a program: the new credentials.", body = SignInCredentials),
        (status = 204, description = "For a browser: `Set-Cookie` has the new session."),
        (status = 401, description = "`unauthenticated`: the sign-in has ended, or there is none."),
        (status = 503, description = "`not_ready`: the issuer does not respond. The refresh token stays valid."),
    ),
)]
pub(crate) async fn refresh(
    State(app): State<App>,
    _: NoParams,
    headers: HeaderMap,
    body: Body,
) -> ApiResult {
    if let RefreshRequest { refresh_token: Some(token) } = read_short(body).await? {
        return ok(&credentials(&app, configured(&app)?.refresh(&token).await?));
    }
    let token = cookie_value(&headers, REFRESH_COOKIE);
    let token = token.ok_or_else(|| Problem::new(Code::Unauthenticated, "there is no sign-in to renew"))?;
    Ok(match configured(&app)?.refresh(&token).await {
        Ok(grant) => session_cookies(&headers, &grant)?.add_to(no_content()),
        Err(ended) if ended.code == Code::Unauthenticated => {
            Cookies::for_request(&headers).delete(REFRESH_COOKIE).add_to(problem_response(&ended))
        }
        Err(problem) => problem_response(&problem),
    })
}

/// End the sign-in of a program.
///
/// Revokes the refresh token, if the issuer offers that. The bearer token is accepted until it expires.
#[utoipa::path(
    post, path = "/v1/session/revoke", operation_id = "revoke_sign_in", tag = "tokens",
    request_body = RevokeRequest,
    responses((status = 204, description = "The sign-in has ended.")),
)]
pub(crate) async fn revoke(State(app): State<App>, _: NoParams, body: Body) -> ApiResult {
    let RevokeRequest { refresh_token } = read_short(body).await?;
    configured(&app)?.revoke(&refresh_token).await?;
    Ok(no_content())
}

fn configured(app: &App) -> Result<&Arc<SignIn>, Problem> {
    app.sign_in.as_ref().ok_or_else(|| {
        let detail = "this cluster has no sign-in; use a token, or set oidc.client_id in the configuration of the nodes";
        Problem::new(Code::Conflict, detail)
    })
}

fn admitted(app: &App, caller: Caller) -> Result<&SignIn, Problem> {
    let sign_in = configured(app)?;
    sign_in.admit(caller.map(|Extension(ClientAddress(address))| address))?;
    Ok(sign_in)
}

/// Parses the address to which the issuer sends the code. It must be on the website that asks.
fn own_page(text: &str, headers: &HeaderMap) -> Result<Url, Problem> {
    let is_page = |url: &Url| {
        matches!(url.scheme(), "http" | "https") && url.query().is_none() && url.fragment().is_none()
    };
    let is_own = |url: &Url| {
        headers.get(header::ORIGIN).is_none_or(|origin| *origin == url.origin().ascii_serialization())
    };
    Url::parse(text).ok().filter(is_page).filter(is_own).ok_or_else(|| {
        Problem::bad_request("redirect_uri must be the URL of this dashboard, without query and fragment")
    })
}

fn session_cookies(headers: &HeaderMap, grant: &Grant) -> Result<Cookies, Problem> {
    let cookies = Cookies::for_request(headers).set(SESSION_COOKIE, &grant.session)?;
    let renewable = grant.refresh_token.as_ref().and_then(|token| {
        let too_long =
            |_: &Problem| tracing::warn!("a refresh token of the OIDC issuer is too long for a cookie");
        cookies.clone().set(REFRESH_COOKIE, token).inspect_err(too_long).ok()
    });
    Ok(renewable.unwrap_or_else(|| cookies.delete(REFRESH_COOKIE)))
}

fn credentials(app: &App, grant: Grant) -> SignInCredentials {
    SignInCredentials {
        user: identity(app, &grant.user),
        expires_in: grant.expires_in(),
        token: grant.session,
        refresh_token: grant.refresh_token,
    }
}

fn no_content() -> Response {
    StatusCode::NO_CONTENT.into_response()
}
