//! Renews and ends the sign-in of a context.
//!
//! An issuer may accept each refresh token only once. So a command holds the lock from reading the token until it has
//! stored the next one, and a command that had to wait for the lock uses the stored result.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use campanile_api::sign_in::SignInCredentials;
use campanile_client::{ApiRequest, Client, Endpoint, Error, NewToken, ProblemResponse, Token, TokenSource};
use serde_json::json;

use super::context::{Context, Directory, Selected, SignIn};
use crate::terminal::error::CliError;
use crate::terminal::format::escape_control;
use crate::terminal::io::Io;

struct Renewal {
    selected: Selected,
    /// A client without a token.
    client: Client,
    /// When the token in use expires, in seconds since 1970.
    expires: AtomicU64,
}

impl SignIn {
    pub(crate) fn new(endpoints: Vec<String>, credentials: SignInCredentials) -> Self {
        let SignInCredentials { token, expires_in, refresh_token, user } = credentials;
        Self {
            endpoints,
            user: user.principal,
            token,
            expires: now().saturating_add(expires_in),
            refresh_token,
        }
    }
}

/// Returns the token of a sign-in, which renews itself with `client`.
pub(super) fn token(selected: Selected, sign_in: &SignIn, client: Client) -> Result<Token, Error> {
    let renewal = Renewal { selected, client, expires: AtomicU64::new(sign_in.expires) };
    Ok(Token::new(&sign_in.token)?.with_source(renewal))
}

/// Deletes the sign-in of a context, and asks the cluster to revoke it. Returns false if there was none.
pub(crate) async fn end(
    directory: &Directory,
    (name, context): (&str, &Context),
    timeout: Duration,
    io: &mut Io<'_>,
) -> Result<bool, CliError> {
    let file = directory.lock_sign_in(name).await?;
    let sign_in = directory.sign_in(name)?;
    file.remove()?;
    let Some(SignIn { endpoints, refresh_token, .. }) = sign_in else { return Ok(false) };
    let Some(token) = refresh_token else { return Ok(true) };
    let request = ApiRequest::post("/v1/session/revoke", json!({ "refresh_token": token }));
    let why = match (Context { endpoints, ..context.clone() }).client(None, timeout) {
        Ok(client) => client.try_once(&request).await.err().map(|error| escape_control(&error.to_string())),
        Err(_) => Some("the certificates of the context cannot be used".to_owned()),
    };
    if let Some(why) = why {
        io.warn(&format!("the sign-in of {name} is deleted here, but not revoked: {why}"));
    }
    Ok(true)
}

impl Renewal {
    async fn newer_than(&self, old: &str, node: &Endpoint) -> Result<SignIn, Error> {
        let Selected { directory, name, context } = &self.selected;
        let unusable = |error: std::io::Error| Error::InvalidConfig(error.to_string());
        let file = directory.lock_sign_in(name).await.map_err(unusable)?;
        let stored = directory.sign_in(name).map_err(unusable)?.filter(|stored| stored.covers(context));
        let stored = stored.ok_or_else(|| self.ended("another command has signed out"))?;
        if stored.token != old && now() < stored.expires {
            return Ok(stored);
        }
        let token =
            stored.refresh_token.ok_or_else(|| self.ended("the issuer has given no refresh token"))?;
        let request = ApiRequest::post("/v1/session/refresh", json!({ "refresh_token": token }));
        let response =
            self.client.at(node.clone()).try_once(&request).await.map_err(|error| match error {
                Error::Problem(problem) if problem.status == 401 => self.ended(&problem.detail),
                other => other,
            })?;
        let credentials = serde_json::from_value(response.body)
            .map_err(|_| Error::UnexpectedResponse { endpoint: node.to_string(), status: response.status })?;
        let renewed = SignIn::new(stored.endpoints, credentials);
        file.store(&renewed).map_err(unusable)?;
        Ok(renewed)
    }

    fn ended(&self, why: &str) -> Error {
        let detail = format!("the sign-in of the context {} has ended: {why}", self.selected.name);
        Error::Problem(Box::new(ProblemResponse {
            status: 401,
            code: "unauthenticated".into(),
            detail,
            ..ProblemResponse::default()
        }))
    }
}

impl TokenSource for Renewal {
    fn is_expired(&self) -> bool {
        self.expires.load(Ordering::Relaxed) <= now()
    }

    fn renew<'a>(&'a self, old: &'a str, node: &'a Endpoint) -> NewToken<'a> {
        Box::pin(async move {
            let renewed = self.newer_than(old, node).await?;
            self.expires.store(renewed.expires, Ordering::Relaxed);
            Token::new(&renewed.token)
        })
    }
}

fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs())
}
