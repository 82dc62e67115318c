//! Authenticates API requests, and limits the rate of each user.
//!
//! ```text
//! `Authorization: Bearer …`, or else the session cookie
//!     ─▶ the admin token of the configuration ─▶ the tokens of the cluster ─▶ a JWT of the OIDC issuer
//! ```
//! Tokens are compared in constant time and never logged. The cluster stores only their hashes.

pub(crate) mod cookie;
pub mod oidc;
mod rate_limit;

use std::sync::Arc;

use axum::http::{HeaderMap, header};
use campanile_core::machine::Machine;
use campanile_core::token::{Access, TokenHash};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;

use crate::clock::Clock;
use crate::config::Secret;
use campanile_api::problem::{Code, Problem};
use campanile_api::time::Rfc3339;
use campanile_api::token::{ADMIN, ANONYMOUS};
use cookie::token_in_cookie;
use oidc::Oidc;
use rate_limit::RateLimiter;

/// The authenticated user of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Principal {
    /// The name of the user. It is stored as `updated_by`.
    pub name: String,
    /// The scopes and namespaces of the user.
    pub access: Arc<Access>,
    /// A short token of the same user, if that of the request is too long for a cookie.
    pub session: Option<String>,
}

impl Principal {
    /// Returns a user with this access.
    pub const fn new(name: String, access: Arc<Access>) -> Self {
        Self { name, access, session: None }
    }

    /// Returns the user of all requests to a node without a token.
    pub fn anonymous() -> Self {
        Self::new(ANONYMOUS.into(), Arc::new(Access::admin()))
    }
}

/// Authenticates a request by its headers.
pub type Authenticator =
    Arc<dyn Fn(HeaderMap) -> BoxFuture<'static, Result<Principal, Problem>> + Send + Sync>;

/// What an authenticator needs.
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
    /// There is no token.
    #[error(
        "a bearer token is needed: send the header `Authorization: Bearer …` (on the command line: --token-file)"
    )]
    Missing,
    /// The token is wrong.
    #[error("the bearer token is wrong")]
    Wrong,
    /// The token has expired.
    #[error("the token {name} expired on {at}: create a new one")]
    Expired {
        /// The name of the token.
        name: String,
        /// When it expired.
        at: Rfc3339,
    },
    /// The text of the token was replaced, and the old one is no longer accepted.
    #[error(
        "the text of the token {name} was replaced, and the old one was accepted until {until}: use the new one"
    )]
    Replaced {
        /// The name of the token.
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
    if let Some(found) = find(options, token_hash(&token)) {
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
fn find(options: &AuthOptions, given: TokenHash) -> Option<Result<Principal, AuthError>> {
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
        (None, None) => Ok(Principal::new(name, Arc::new(token.access.clone()))),
    })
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
}
