//! Signs users in at the issuer, for browsers and for programs.
//!
//! ```text
//!   authorization code ─┐
//!   device code ────────┼─> issuer ─> ID token ─> role ─> session, valid as long as the ID token
//!   refresh token ──────┘          └> refresh token ────> the same, with a signature of the cluster
//! ```
//! The node is the client of the issuer, so the client secret and the ID tokens never leave it. The caller keeps all
//! state of a sign-in. Each step can therefore go to another node.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use campanile_api::problem::{Code, Problem};
use campanile_api::sign_in::{CallbackRequest, DeviceAuthorization};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use jsonwebtoken::get_current_timestamp;
use parking_lot::{Mutex, MutexGuard};
use serde_json::Value;
use subtle::ConstantTimeEq;
use url::Url;

use super::provider::{ClientKind, DeviceState, Fault, Pending, Provider, Tokens, UserInfoError};
use super::{LEEWAY, Oidc, OidcOptions, claim, session, unauthenticated};
use crate::auth::{Principal, RateLimiter};

/// How many requests per second each address can send before it is signed in, and each refresh token after that. Each
/// of them causes a request to the issuer.
const RATE_LIMIT: u32 = 20;
/// How long a replaced refresh token gets the same result again. An issuer ends a sign-in if it sees one twice, which a
/// lost response or a second tab would cause.
const REPEAT_WITHIN: Duration = Duration::from_secs(60);
/// The maximum number of results that are kept for repeats. Further ones are not kept.
const MAX_RENEWALS: usize = 10_000;

/// The claims for which OpenID Connect defines a flag `NAME_verified`.
const VERIFIABLE: [&str; 2] = ["email", "phone_number"];

/// Signs users in at one issuer.
pub struct SignIn {
    oidc: Arc<Oidc>,
    provider: Provider,
    limiter: RateLimiter,
    /// The running and the recent renewals, by their signed refresh token.
    renewals: Mutex<HashMap<String, Renewal>>,
}

type Renewal = Shared<BoxFuture<'static, Result<Grant, Problem>>>;

/// A signed-in user.
#[derive(Clone)]
pub(crate) struct Grant {
    pub(crate) user: Principal,
    /// The bearer token.
    pub(crate) session: String,
    /// When the bearer token expires, in seconds since 1970.
    expires: u64,
    pub(crate) refresh_token: Option<String>,
}

impl Grant {
    /// Returns for how many seconds the bearer token is still accepted.
    pub(crate) fn expires_in(&self) -> u64 {
        self.expires.saturating_sub(get_current_timestamp())
    }
}

impl SignIn {
    /// Returns a sign-in. It asks the issuer when the first user arrives.
    pub fn new(oidc: Arc<Oidc>, provider: Provider) -> Self {
        Self { oidc, provider, limiter: RateLimiter::new(RATE_LIMIT), renewals: Mutex::default() }
    }

    pub(crate) fn issuer(&self) -> &str {
        &self.oidc.options.issuer
    }

    /// Counts a request of a caller who is not signed in. Fails with `rate_limited` if there are too many.
    pub(crate) fn admit(&self, address: Option<IpAddr>) -> Result<(), Problem> {
        self.count(&address.map(|address| address.to_string()).unwrap_or_default())
    }

    /// Starts the sign-in of a browser. Returns the page of the issuer, and a text for [`Self::complete`].
    pub(crate) async fn authorize(&self, redirect_uri: Url) -> Result<(Url, String), Problem> {
        let (url, pending) = self.provider.authorize(&*self.oidc.endpoints().await?, redirect_uri)?;
        Ok((url, serde_json::to_string(&pending).expect("it has only texts")))
    }

    /// Completes the sign-in of a browser.
    pub(crate) async fn complete(
        &self,
        pending: Option<&str>,
        back: &CallbackRequest,
    ) -> Result<Grant, Problem> {
        let pending = pending.and_then(|text| serde_json::from_str::<Pending>(text).ok());
        let pending = pending.filter(|pending| pending.state.as_bytes().ct_eq(back.state.as_bytes()).into());
        let pending = pending.ok_or_else(|| {
            let detail = "this browser has not started this sign-in, or it took too long; sign in again";
            Problem::new(Code::Unauthenticated, detail)
        })?;
        if let Some(error) = &back.error {
            return Err(Fault::from_sign_in_error(error).problem(error, back.error_description.as_deref()));
        }
        let (endpoints, code) = (self.oidc.endpoints().await?, back.code.as_deref().unwrap_or_default());
        let tokens = self.provider.exchange(&endpoints, code, &pending).await?;
        self.grant(tokens, Some(&pending.nonce)).await.map_err(spent)
    }

    /// Starts the sign-in of a program.
    pub(crate) async fn start_device(&self) -> Result<DeviceAuthorization, Problem> {
        self.provider.start_device(&*self.oidc.endpoints().await?).await
    }

    /// Returns the state of the sign-in of a program.
    pub(crate) async fn poll_device(&self, device_code: &str) -> Result<DeviceState<Grant>, Problem> {
        Ok(match self.provider.poll(&*self.oidc.endpoints().await?, device_code).await? {
            DeviceState::Waiting { slow_down } => DeviceState::Waiting { slow_down },
            DeviceState::Confirmed(tokens) => {
                DeviceState::Confirmed(self.grant(tokens, None).await.map_err(spent)?)
            }
        })
    }

    /// Renews a sign-in, with the role that its user has now. Fails with `unauthenticated` if it has ended.
    pub(crate) async fn refresh(self: &Arc<Self>, signed: &str) -> Result<Grant, Problem> {
        let (client, token) = self.open(signed)?;
        let renewal = {
            let mut renewals = self.renewals();
            renewals.get(signed).cloned().unwrap_or_else(|| {
                let renewal = self.start_renewal(client, token.to_owned(), signed.to_owned());
                if renewals.len() < MAX_RENEWALS {
                    renewals.insert(signed.to_owned(), renewal.clone());
                }
                renewal
            })
        };
        renewal.await
    }

    /// Ends a sign-in at the issuer.
    pub(crate) async fn revoke(&self, signed: &str) -> Result<(), Problem> {
        let (client, token) = self.open(signed)?;
        // The previous refresh token must not get its result again.
        self.renewals().retain(|_, renewal| {
            !matches!(renewal.peek(), Some(Ok(grant)) if grant.refresh_token.as_deref() == Some(signed))
        });
        self.provider.revoke(&*self.oidc.endpoints().await?, client, token).await
    }

    /// Renews in a task, which continues if the caller disconnects.
    fn start_renewal(self: &Arc<Self>, client: ClientKind, token: String, signed: String) -> Renewal {
        let (this, (sender, receiver)) = (Arc::clone(self), tokio::sync::oneshot::channel());
        tokio::spawn(async move {
            let result = this.renew(client, &token).await;
            if result.as_ref().is_ok_and(|grant| grant.refresh_token.as_ref() != Some(&signed)) {
                let _ = sender.send(result);
                tokio::time::sleep(REPEAT_WITHIN).await;
                this.renewals().remove(&signed);
            } else {
                this.renewals().remove(&signed);
                let _ = sender.send(result);
            }
        });
        let stopped = |_| Err(Problem::new(Code::NotReady, "the node is stopping; try again"));
        receiver.map(move |result| result.unwrap_or_else(stopped)).boxed().shared()
    }

    async fn renew(&self, client: ClientKind, token: &str) -> Result<Grant, Problem> {
        let mut tokens = self.provider.refresh(&*self.oidc.endpoints().await?, client, token).await?;
        // An issuer that does not replace refresh tokens can leave it out.
        let is_replaced = tokens.refresh.get_or_insert_with(|| token.to_owned()) != token;
        self.grant(tokens, None).await.map_err(|problem| match problem.code {
            Code::Forbidden => Problem::new(Code::Unauthenticated, problem.detail),
            _ if is_replaced => spent(problem),
            _ => problem,
        })
    }

    /// Checks the ID token, and returns a session for its user.
    async fn grant(&self, tokens: Tokens, nonce: Option<&str>) -> Result<Grant, Problem> {
        let (options, client_id) = (&self.oidc.options, &self.provider.registration(tokens.client).id);
        let id_token = tokens.id.ok_or_else(|| {
            Problem::new(Code::Unauthenticated, "the OIDC issuer has sent no ID token; sign in again")
        })?;
        let mut claims = self.oidc.verify(&id_token, client_id).await?;
        if nonce.is_some_and(|nonce| claims["nonce"] != nonce) {
            return Err(unauthenticated("it belongs to another sign-in"));
        }
        if claims["azp"].as_str().is_some_and(|party| party != client_id) {
            return Err(unauthenticated("it was issued to another client"));
        }
        if needs_user_info(options, &claims) {
            self.add_user_info(&mut claims, &tokens.access).await?;
        }
        let (name, role, end) = self.oidc.identify(&claims)?;
        // The session gets the lifetime of the token, not its end, because the clock of the issuer can differ.
        let now = get_current_timestamp();
        let lifetime = end - claims["iat"].as_f64().unwrap_or(now as f64);
        let expires = now.saturating_add(lifetime as u64).min((end as u64).saturating_add(LEEWAY));
        Ok(Grant {
            user: role.user(name),
            session: session::until(options, (name, role), expires),
            expires,
            refresh_token: tokens
                .refresh
                .map(|token| session::sign_refresh_token(options, tokens.client, &token)),
        })
    }

    /// Adds the claims that only the user info has. If that cannot be read, those of the ID token must be enough.
    async fn add_user_info(&self, claims: &mut Value, access_token: &str) -> Result<(), Problem> {
        let UserInfoError { why, is_temporary } =
            match self.provider.user_info(&*self.oidc.endpoints().await?, access_token).await {
                Ok(None) => return Ok(()),
                Ok(Some(info)) => return merge_user_info(&self.oidc.options, claims, &info),
                Err(error) => error,
            };
        // Otherwise a user with an unverified address would only have to wait for an outage of the issuer.
        if is_temporary && lacks_verified_flag(&self.oidc.options, claims) {
            let detail =
                format!("cannot ask the OIDC issuer whether your address is verified: {why}; try again");
            return Err(Problem::new(Code::NotReady, detail));
        }
        let Err(Problem { code, detail, .. }) = self.oidc.identify(claims) else {
            tracing::warn!(
                why,
                "cannot read the user info of the OIDC issuer; the role follows from the ID token"
            );
            return Ok(());
        };
        let code = if is_temporary { Code::NotReady } else { code };
        Err(Problem::new(code, format!("{detail}, and the user info of the issuer cannot be read: {why}")))
    }

    /// Returns the refresh token of the issuer and its client, and counts the request.
    fn open<'a>(&self, signed: &'a str) -> Result<(ClientKind, &'a str), Problem> {
        let (client, signature, token) =
            session::open_refresh_token(&self.oidc.options, signed).ok_or_else(|| {
                let detail =
                    "the refresh token is not of this cluster, or its admin token has changed; sign in again";
                Problem::new(Code::Unauthenticated, detail)
            })?;
        self.count(signature).map(|()| (client, token))
    }

    fn count(&self, caller: &str) -> Result<(), Problem> {
        if self.limiter.admits(caller) {
            return Ok(());
        }
        let detail = format!("more than {RATE_LIMIT} requests per second to sign in; try again");
        Err(Problem::new(Code::RateLimited, detail))
    }

    fn renewals(&self) -> MutexGuard<'_, HashMap<String, Renewal>> {
        self.renewals.lock()
    }
}

/// Turns a temporary error into "sign in again". The issuer has already consumed the single-use code or token, so a
/// retry cannot succeed.
fn spent(problem: Problem) -> Problem {
    match problem.code {
        Code::NotReady => Problem::new(Code::Unauthenticated, format!("{}; sign in again", problem.detail)),
        _ => problem,
    }
}

/// Returns true if the issuer's user info could change the user or the role. Okta, for example, has the groups only
/// there. That is the case if the ID token lacks the user name, the claim of a role before the first match, or the flag
/// that says whether the matching claim is verified.
fn needs_user_info(options: &OidcOptions, claims: &Value) -> bool {
    let mut earlier = options.roles.iter().take_while(|role| !role.matches(claims));
    lacks_claim(claims, &options.user_claim)
        || earlier.any(|role| lacks_claim(claims, &role.claim))
        || lacks_verified_flag(options, claims)
}

/// Returns true if the user's role depends on an e-mail address or phone number, and the ID token does not say whether
/// that is verified.
fn lacks_verified_flag(options: &OidcOptions, claims: &Value) -> bool {
    options.roles.iter().find(|role| role.matches(claims)).is_some_and(|role| {
        VERIFIABLE.contains(&role.claim.as_str())
            && claim(claims, &format!("{}_verified", role.claim)).is_none()
    })
}

/// Adds the name of the user and the claims of roles, and whether they are verified, where the ID token lacks that.
fn merge_user_info(options: &OidcOptions, claims: &mut Value, info: &Value) -> Result<(), Problem> {
    // OpenID Connect Core, 5.3.2
    if claims["sub"].as_str().is_none_or(|user| info["sub"] != user) {
        return Err(unauthenticated("the user info of the issuer is about another user"));
    }
    for name in options.roles.iter().map(|role| &role.claim).chain([&options.user_claim]) {
        let added = claim(info, name).filter(|_| lacks_claim(claims, name));
        added.into_iter().for_each(|value| claims[name] = value.clone());
        let flag = format!("{name}_verified");
        if let Some(is_verified) =
            claim(info, &flag).filter(|_| added.is_some() || claim(claims, &flag).is_none())
        {
            // If the user has changed the address since the token was issued, the flag is about the new one.
            let is_same = claim(info, name).is_none_or(|value| Some(value) == claim(claims, name));
            claims[flag] = if is_same { is_verified.clone() } else { Value::Bool(false) };
        }
    }
    Ok(())
}

fn lacks_claim(claims: &Value, name: &str) -> bool {
    claim(claims, name).is_none_or(|value| value.is_null() || value.as_array().is_some_and(Vec::is_empty))
}
