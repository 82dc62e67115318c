//! Authenticates API requests, and limits the rate of each user.
//!
//! ```text
//! `Authorization: Bearer …`, or else the session cookie
//!     ─▶ the admin token of the configuration ─▶ the tokens of the cluster ─▶ a JWT of the OIDC issuer
//! ```
//! A node without tokens serves only its [local user](crate::local_user). Tokens are compared in constant time and never logged. The cluster stores only their hashes. The credentials
//! of jobs must stay readable, so [`secret_cipher`] encrypts them instead.

pub mod oidc;
pub mod secret_cipher;
pub mod token_uses;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use axum::http::{HeaderMap, header};
use campanile_api::problem::{Code, Problem};
use campanile_api::time::Rfc3339;
use campanile_api::token::{ADMIN, ANONYMOUS};
use campanile_core::machine::Machine;
use campanile_core::model::token::{Access, MAX_TOKENS, TokenHash};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;
use tokio::time::Instant;
use url::form_urlencoded;

use self::oidc::Oidc;
use self::token_uses::TokenValue;
use crate::clock::Clock;
use crate::config::Secret;

pub(crate) const SESSION_COOKIE: &str = "campanile_session";
/// The name of the cookie with the refresh token.
pub(crate) const REFRESH_COOKIE: &str = "campanile_refresh";
/// The name of the cookie of a sign-in that is not complete.
pub(crate) const PENDING_COOKIE: &str = "campanile_sign_in";

/// How many requests can come at once: those of one second.
const BURST: Duration = Duration::from_secs(1);

/// The authenticated user of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Principal {
    /// The name of the user. It is stored as `updated_by`.
    pub name: String,
    pub access: Arc<Access>,
    /// A short session token for the same user, if the request's own token is too long for a cookie.
    pub session: Option<String>,
    /// For a token of the cluster, which of its texts the request has.
    pub token_value: Option<TokenValue>,
}

impl Principal {
    pub const fn new(name: String, access: Arc<Access>) -> Self {
        Self { name, access, session: None, token_value: None }
    }

    /// Returns the user of all requests to a node without a token.
    pub fn anonymous() -> Self {
        Self::new(ANONYMOUS.into(), Arc::new(Access::admin()))
    }
}

/// Authenticates a request by its headers.
pub type Authenticator =
    Arc<dyn Fn(HeaderMap) -> BoxFuture<'static, Result<Principal, Problem>> + Send + Sync>;

/// The credentials that a node accepts, and its rate limit.
pub struct AuthOptions {
    /// The admin token, from `api.token_file`. It has no rate limit.
    pub admin: Secret,
    /// Returns the current state, which contains the tokens of the cluster.
    pub state: Arc<dyn Fn() -> Arc<Machine> + Send + Sync>,
    /// The clock for the expiry of tokens.
    pub clock: Clock,
    /// How many requests per second this node accepts from each user. 0 is no limit.
    pub rate_limit: u32,
    /// Authenticates users of an OIDC issuer. `None` if no issuer is configured.
    pub oidc: Option<Arc<Oidc>>,
}

/// The request has no valid token.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AuthError {
    #[error(
        "a bearer token is needed: send the header `Authorization: Bearer …` (on the command line: --token-file)"
    )]
    Missing,
    #[error("the bearer token is wrong")]
    Wrong,
    #[error("the token {name} expired on {at}: create a new one")]
    Expired { name: String, at: Rfc3339 },
    /// The token was rotated, and its old value is no longer accepted.
    #[error(
        "the text of the token {name} was replaced, and the old one was accepted until {until}: use the new one"
    )]
    Replaced {
        name: String,
        /// Until when the old text was accepted.
        until: Rfc3339,
    },
}

impl From<AuthError> for Problem {
    fn from(error: AuthError) -> Self {
        Self::new(Code::Unauthenticated, error.to_string())
    }
}

/// Returns an authenticator for the API of a node.
pub fn authenticator(options: AuthOptions) -> Authenticator {
    let checks = Arc::new((RateLimiter::new(options.rate_limit), options));
    Arc::new(move |headers: HeaderMap| {
        let checks = Arc::clone(&checks);
        async move {
            let (limiter, options) = &*checks;
            let principal = authenticate(options, &headers).await?;
            if principal.name != ADMIN && !limiter.admits(&principal.name) {
                let (name, max) = (&principal.name, options.rate_limit);
                return Err(Problem::new(
                    Code::RateLimited,
                    format!(
                        "{name} sends more than {max} requests per second to this node: send fewer, or raise \
                         api.rate_limit"
                    ),
                ));
            }
            Ok(principal)
        }
        .boxed()
    })
}

async fn authenticate(options: &AuthOptions, headers: &HeaderMap) -> Result<Principal, Problem> {
    let token = credential(headers).ok_or(AuthError::Missing)?;
    // The duration may reveal the length of the admin token, but not its content.
    if bool::from(token.as_bytes().ct_eq(options.admin.expose().as_bytes())) {
        return Ok(Principal::new(ADMIN.into(), Arc::new(Access::admin())));
    }
    if let Some(found) = find_token(options, token_hash(&token)) {
        return found.map_err(Problem::from);
    }
    match &options.oidc {
        Some(oidc) if Oidc::is_jwt(&token) => oidc.authenticate(&token).await,
        _ => Err(AuthError::Wrong.into()),
    }
}

/// Returns the hash of a token, by which the cluster recognizes it.
pub(crate) fn token_hash(text: &str) -> TokenHash {
    Sha256::digest(text).into()
}

/// Returns the token of a request. The session cookie counts only if there is no `Authorization` header.
fn credential(headers: &HeaderMap) -> Option<String> {
    match headers.get(header::AUTHORIZATION) {
        Some(header) => bearer(header.to_str().ok()?).map(str::to_owned),
        None => token_in_cookie(headers),
    }
}

/// Returns the token of a `Bearer` header. The scheme is case-insensitive (RFC 9110 §11.1).
fn bearer(header: &str) -> Option<&str> {
    let (scheme, token) = header.split_at_checked(7)?;
    scheme.eq_ignore_ascii_case("Bearer ").then(|| token.trim())
}

/// Finds the token with this hash among the tokens of the cluster. Compares all of them, so that the duration is the
/// same for each token.
fn find_token(options: &AuthOptions, given: TokenHash) -> Option<Result<Principal, AuthError>> {
    let state = (options.state)();
    let now = options.clock.now().max(state.clock());
    let is_given = |hash: &TokenHash| bool::from(hash.ct_eq(&given));
    let mut found = None;
    for (name, token) in state.tokens() {
        let replaced = token.previous.as_ref().filter(|(hash, _)| is_given(hash)).map(|(_, until)| *until);
        if is_given(&token.hash) || replaced.is_some() {
            found = Some((name, token, replaced));
        }
    }
    let (name, token, replaced) = found?;
    let name = name.to_string();
    Some(match (token.expires_at.filter(|at| *at <= now), replaced.filter(|until| *until <= now)) {
        (Some(at), _) => Err(AuthError::Expired { name, at: Rfc3339(at) }),
        (None, Some(until)) => Err(AuthError::Replaced { name, until: Rfc3339(until) }),
        (None, None) => Ok(Principal {
            token_value: Some(if replaced.is_some() { TokenValue::Previous } else { TokenValue::Current }),
            ..Principal::new(name, Arc::new(token.access.clone()))
        }),
    })
}

fn token_in_cookie(headers: &HeaderMap) -> Option<String> {
    cookie_value(headers, SESSION_COOKIE)
}

pub(crate) fn cookie_value(headers: &HeaderMap, name: &str) -> Option<String> {
    let values = headers.get_all(header::COOKIE).iter().filter_map(|value| value.to_str().ok());
    let mut pairs = values.flat_map(|value| value.split(';')).map(str::trim);
    let pair = pairs.find(|pair| pair.strip_prefix(name).is_some_and(|rest| rest.starts_with('=')))?;
    let (_, token) = form_urlencoded::parse(pair.as_bytes()).next()?;
    Some(token.into_owned())
}

/// Counts the requests of each user.
struct RateLimiter {
    /// The time that each request costs. `None` if there is no limit.
    cost: Option<Duration>,
    /// The time up to which each user has spent its budget. Each request advances it by `cost`, and is refused if that
    /// would put it more than [`BURST`] ahead. A time in the past is the same as no entry.
    used_until: Mutex<HashMap<Box<str>, Instant>>,
}

impl RateLimiter {
    /// Returns a limiter for this number of requests per second. 0 is no limit.
    fn new(per_second: u32) -> Self {
        Self { cost: BURST.checked_div(per_second), used_until: Mutex::default() }
    }

    /// Counts a request. Returns false if it exceeds the limit.
    fn admits(&self, user: &str) -> bool {
        let Some(cost) = self.cost else { return true };
        let now = Instant::now();
        let mut users = self.used_until.lock();
        let until = users.get(user).map_or(now, |until| now.max(*until)) + cost;
        if until > now + BURST {
            return false;
        }
        match users.get_mut(user) {
            Some(known) => *known = until,
            None => {
                // Users of an OIDC issuer have no fixed number, so idle ones are removed.
                if users.len() >= MAX_TOKENS {
                    users.retain(|_, until| *until > now);
                }
                users.insert(user.into(), until);
            }
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderValue;

    use super::*;

    fn user(header: Option<&'static str>) -> Result<String, String> {
        let options = AuthOptions {
            admin: Secret::new("0123456789abcdef").expect("long enough"),
            state: Arc::new(Arc::default),
            clock: Clock::system(),
            rate_limit: 0,
            oidc: None,
        };
        let headers = header.map(|text| (header::AUTHORIZATION, HeaderValue::from_static(text)));
        let result = authenticator(options)(headers.into_iter().collect()).now_or_never();
        let principal = result.expect("no waiting").map_err(|problem| problem.detail)?;
        Ok(principal.name)
    }

    #[test]
    fn only_the_correct_bearer_token_is_accepted() {
        let (missing, wrong) = (AuthError::Missing.to_string(), AuthError::Wrong.to_string());
        for (header, expected) in [
            (None, Err(&missing)),
            (Some("Basic 0123456789abcdef"), Err(&missing)),
            (Some("Bearer"), Err(&missing)),
            (Some("Bearer "), Err(&wrong)),
            (Some("Bearer 0123456789abcdeg"), Err(&wrong)),
            (Some("Bearer 0123456789abcdef0"), Err(&wrong)),
            (Some("Bearer 0123456789abcdef"), Ok(ADMIN)),
            (Some("bearer 0123456789abcdef"), Ok(ADMIN)),
        ] {
            assert_eq!(user(header).as_deref(), expected, "{header:?}");
        }
    }

    #[test]
    fn the_token_is_found_among_other_cookies() {
        for (cookie, token) in [
            ("campanile_session=cmp_a-b", Some("cmp_a-b")),
            ("a=b; campanile_session=a%2Bb%2F%3D%3B; c=d", Some("a+b/=;")),
            ("campanile_session2=a; x=campanile_session=b", None),
            ("", None),
        ] {
            let headers = HeaderMap::from_iter([(header::COOKIE, HeaderValue::from_static(cookie))]);
            assert_eq!(token_in_cookie(&headers).as_deref(), token, "{cookie}");
        }
    }

    fn admitted(limiter: &RateLimiter, user: &str) -> usize {
        (0..100).filter(|_| limiter.admits(user)).count()
    }

    #[tokio::test(start_paused = true)]
    async fn each_user_has_the_requests_of_one_second_at_once() {
        let limiter = RateLimiter::new(10);
        assert_eq!((admitted(&limiter, "a"), admitted(&limiter, "b")), (10, 10));
        tokio::time::advance(Duration::from_millis(300)).await;
        assert_eq!(admitted(&limiter, "a"), 3);
        tokio::time::advance(Duration::from_secs(60)).await;
        assert_eq!(admitted(&limiter, "a"), 10);
        assert_eq!(admitted(&RateLimiter::new(0), "a"), 100);
    }

    #[tokio::test(start_paused = true)]
    async fn idle_users_are_removed() {
        let limiter = RateLimiter::new(10);
        for user in 0..10 * MAX_TOKENS {
            assert!(limiter.admits(&user.to_string()));
            tokio::time::advance(Duration::from_millis(1)).await;
        }
        assert!(limiter.used_until.lock().len() <= MAX_TOKENS);
    }
}
