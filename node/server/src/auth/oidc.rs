//! Authenticates users of an OpenID Connect issuer: checks the signature and the claims of a JWT, and maps them to
//! scopes.
//!
//! ```text
//!   issuer ─> /.well-known/openid-configuration ─> jwks_uri ─> keys, kept for KEYS_MAX_AGE
//!   JWT ─> key of its `kid` ─> signature, issuer, audience, times ─> first role whose claim matches ─> Principal
//! ```
//! A token with an unknown key id makes the node read the keys again, because issuers replace their keys. Anyone can
//! send such tokens, so this happens at most once in 10 seconds.

mod provider;
mod session;
mod sign_in;

use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use campanile_api::problem::{Code, Problem};
use campanile_core::model::token::Access;
use futures_util::future::BoxFuture;
use jsonwebtoken::jwk::{Jwk, JwkSet};
use jsonwebtoken::{
    Algorithm, DecodingKey, Header, Validation, decode, decode_header, get_current_timestamp,
};
use parking_lot::RwLock;
use serde::Deserialize;
use serde_json::{Map, Value};
use tokio::sync::{Mutex, MutexGuard};
use tokio::time::Instant;

use self::provider::Endpoints;
use super::Principal;
use crate::config::Secret;

pub(crate) use provider::DeviceState;
pub use provider::{HttpRequest, HttpResponse, Provider, Registration, Transport};
pub(crate) use sign_in::Grant;
pub use sign_in::SignIn;

/// The prefix of the names of these users. The names of tokens cannot have it.
pub const USER_PREFIX: &str = "oidc:";
/// After this time the keys are read again, so that a withdrawn key is no longer accepted.
const KEYS_MAX_AGE: Duration = Duration::from_secs(3_600);
/// If the issuer does not respond, its last keys are accepted for this time.
const KEYS_MAX_AGE_WITHOUT_ISSUER: Duration = Duration::from_secs(24 * 3_600);
/// The minimum time between two requests to the issuer.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);
/// How far the clocks of the issuer and of this node may differ, in seconds.
const LEEWAY: u64 = 60;
/// The algorithms with a public key. Others would make the public key a shared secret.
const ALGORITHMS: [Algorithm; 9] = [
    Algorithm::RS256,
    Algorithm::RS384,
    Algorithm::RS512,
    Algorithm::PS256,
    Algorithm::PS384,
    Algorithm::PS512,
    Algorithm::ES256,
    Algorithm::ES384,
    Algorithm::EdDSA,
];

/// Requests a URL of the issuer and returns the body.
pub type Fetch = Arc<dyn Fn(String) -> BoxFuture<'static, Result<Bytes, String>> + Send + Sync>;

/// The issuer, and what its users may do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OidcOptions {
    /// The URL of the issuer, as in its tokens.
    pub issuer: String,
    /// The audience that a token must have.
    pub audience: String,
    /// The claim with the name of the user.
    pub user_claim: String,
    /// The roles. The first one that matches applies.
    pub roles: Vec<Role>,
    /// A secret of all nodes. It signs sessions.
    pub session_secret: Secret,
}

/// The access of users whose claim has a value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Role {
    /// The claim, such as `groups`. Dots separate the names of nested claims: `realm_access.roles`.
    pub claim: String,
    /// The value: the claim itself, an element of a list, a key of an object, or a word of `scope` or `scp`.
    pub value: String,
    pub access: Arc<Access>,
}

/// Authenticates the users of one issuer.
pub struct Oidc {
    options: OidcOptions,
    fetch: Fetch,
    keys: RwLock<Option<IssuerKeys>>,
    /// When the issuer was last asked. Locked during a request, so that there is one at a time.
    last_fetch: Mutex<Option<Instant>>,
}

/// The keys and the endpoints of the issuer, and when they were read.
#[derive(Clone)]
struct IssuerKeys {
    set: Arc<JwkSet>,
    endpoints: Arc<Endpoints>,
    read: Instant,
}

/// The part of the issuer's configuration that is needed here.
#[derive(Deserialize)]
struct Discovery {
    issuer: String,
    jwks_uri: String,
}

/// The keys of the issuer, each as JSON.
#[derive(Deserialize)]
struct PublishedKeys {
    keys: Vec<Value>,
}

impl Oidc {
    /// Returns an authenticator. It asks the issuer when the first token arrives.
    pub fn new(options: OidcOptions, fetch: Fetch) -> Self {
        Self { options, fetch, keys: RwLock::default(), last_fetch: Mutex::default() }
    }

    /// Returns true if a credential has the form of a JWT.
    pub fn is_jwt(credential: &str) -> bool {
        credential.starts_with("eyJ") && credential.bytes().filter(|byte| *byte == b'.').count() == 2
    }

    /// Returns the user of a JWT.
    ///
    /// Fails with `unauthenticated` if the token is not valid, `forbidden` if no role matches, and `not_ready` if the
    /// issuer does not respond.
    pub async fn authenticate(&self, token: &str) -> Result<Principal, Problem> {
        let header = header_of(token)?;
        if session::is_session(&header) {
            return session::open(&self.options, token);
        }
        let claims = self.verify(token, &self.options.audience).await?;
        let (name, role, expires) = self.identify(&claims)?;
        Ok(Principal {
            session: session::for_long_token(&self.options, token, (name, role), expires),
            ..role.user(name)
        })
    }

    /// Checks the signature, the issuer and the audience of a token of the issuer, and returns its claims.
    async fn verify(&self, token: &str, audience: &str) -> Result<Value, Problem> {
        let header = header_of(token)?;
        if !ALGORITHMS.contains(&header.alg) {
            return Err(unsupported(&format!("{:?}", header.alg)));
        }
        let key = self.key(header.kid.as_deref()).await?;
        let mut validation = Validation::new(header.alg);
        // The library cannot read times with a fraction if numbers keep all their digits.
        validation.validate_exp = false;
        validation.set_issuer(&[&self.options.issuer]);
        validation.set_audience(&[audience]);
        validation.set_required_spec_claims(&["iss", "aud"]);
        let claims =
            decode::<Map<String, Value>>(token, &key, &validation).map_err(|error| invalid(&error))?;
        Ok(Value::Object(claims.claims))
    }

    /// Checks the times of a token. Returns the name and the role of its user, and when it expires.
    fn identify<'a>(&'a self, claims: &'a Value) -> Result<(&'a str, &'a Role, f64), Problem> {
        let OidcOptions { user_claim, roles, .. } = &self.options;
        let expires = check_times(claims)?;
        let name = claim(claims, user_claim).and_then(Value::as_str);
        let name =
            name.ok_or_else(|| unauthenticated(&format!("it has no claim {user_claim:?} with a user name")))?;
        if !is_name(name) {
            return Err(unauthenticated(&format!(
                "its claim {user_claim:?} must have 1 to 200 visible characters"
            )));
        }
        if is_unverified(claims, user_claim) {
            return Err(unauthenticated(&format!("its claim {user_claim:?} is not verified")));
        }
        let role = roles.iter().find(|role| role.matches(claims));
        let role = role.ok_or_else(|| {
            let remedy = roles.iter().find(|role| is_unverified(claims, &role.claim)).map(|role| {
                format!("; the claim {:?} counts only after the issuer has verified it", role.claim)
            });
            let remedy = remedy.unwrap_or_default();
            Problem::new(
                Code::Forbidden,
                format!("no role in oidc.roles matches the claims of {name}{remedy}"),
            )
        })?;
        Ok((name, role, expires))
    }

    /// Returns the key with this id. Without an id, the issuer must have only one key.
    async fn key(&self, id: Option<&str>) -> Result<DecodingKey, Problem> {
        let known = self.keys();
        let has_key = |keys: &&IssuerKeys| find(&keys.set, id).is_some();
        // Anyone can trigger a fetch with an unknown key id, so a token with a known key does not wait for a fetch that
        // is already running.
        if !known.as_ref().is_some_and(|keys| has_key(&keys) && keys.read.elapsed() < KEYS_MAX_AGE) {
            match self.last_fetch.try_lock() {
                Ok(last_fetch) => self.renew(last_fetch).await,
                Err(_) if known.as_ref().is_some_and(|keys| has_key(&keys)) => {}
                Err(_) => drop(self.last_fetch.lock().await),
            }
        }
        let keys = self.usable_keys()?;
        let key = find(&keys.set, id).ok_or_else(|| unauthenticated("its key is not one of the issuer's"))?;
        DecodingKey::from_jwk(key).map_err(|error| invalid(&error))
    }

    /// Returns the endpoints of the issuer. It fails without usable keys, so that a single-use code or refresh token is
    /// not spent on an ID token that cannot be verified.
    async fn endpoints(&self) -> Result<Arc<Endpoints>, Problem> {
        if self.keys().is_none_or(|keys| keys.read.elapsed() >= KEYS_MAX_AGE) {
            self.renew(self.last_fetch.lock().await).await;
        }
        Ok(self.usable_keys()?.endpoints)
    }

    fn usable_keys(&self) -> Result<IssuerKeys, Problem> {
        self.keys().filter(|keys| keys.read.elapsed() < KEYS_MAX_AGE_WITHOUT_ISSUER).ok_or_else(|| {
            let detail = "the keys of the OIDC issuer cannot be read, see the log of this node; try again, or use a token \
                          of Campanile";
            Problem::new(Code::NotReady, detail)
        })
    }

    fn keys(&self) -> Option<IssuerKeys> {
        self.keys.read().clone()
    }

    /// Reads the keys, unless that was tried a moment ago.
    async fn renew(&self, mut last_fetch: MutexGuard<'_, Option<Instant>>) {
        if last_fetch.is_some_and(|last_fetch| last_fetch.elapsed() < RETRY_INTERVAL) {
            return;
        }
        *last_fetch = Some(Instant::now());
        match self.read_keys().await {
            Ok(keys) => *self.keys.write() = Some(keys),
            Err(why) => {
                tracing::warn!(issuer = self.options.issuer, why, "cannot read the keys of the OIDC issuer");
            }
        }
    }

    async fn read_keys(&self) -> Result<IssuerKeys, String> {
        let issuer = &self.options.issuer;
        let url = format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/'));
        let document: Value = self.read(url.clone()).await?;
        let found = Discovery::deserialize(&document).map_err(|error| format!("{url}: {error}"))?;
        if found.issuer != *issuer {
            return Err(format!(
                "the issuer calls itself {:?}: write it like that in oidc.issuer",
                found.issuer
            ));
        }
        let found: PublishedKeys = self.read(found.jwks_uri).await?;
        // A key of an unknown type must not disable the others.
        let keys = found.keys.into_iter().filter_map(|key| serde_json::from_value(key).ok());
        let set = Arc::new(JwkSet { keys: keys.collect() });
        Ok(IssuerKeys {
            set,
            endpoints: Arc::new(Endpoints::from_discovery(&document)),
            read: Instant::now(),
        })
    }

    async fn read<T: serde::de::DeserializeOwned>(&self, url: String) -> Result<T, String> {
        let body = (self.fetch)(url.clone()).await.map_err(|why| format!("{url}: {why}"))?;
        serde_json::from_slice(&body).map_err(|error| format!("{url}: {error}"))
    }
}

impl Role {
    fn matches(&self, claims: &Value) -> bool {
        match claim(claims, &self.claim).filter(|_| !is_unverified(claims, &self.claim)) {
            // RFC 6749, 3.3. Values of other claims can contain spaces.
            Some(Value::String(words)) if matches!(self.claim.as_str(), "scope" | "scp") => {
                *words == self.value || words.split(' ').any(|word| word == self.value)
            }
            Some(Value::String(text)) => *text == self.value,
            Some(Value::Array(values)) => values.iter().any(|value| value.as_str() == Some(&self.value)),
            Some(Value::Object(keys)) => {
                keys.get(&self.value).is_some_and(|value| !value.is_null() && *value != false)
            }
            _ => false,
        }
    }

    fn user(&self, name: &str) -> Principal {
        Principal::new(format!("{USER_PREFIX}{name}"), Arc::clone(&self.access))
    }
}

/// Checks that a token is valid now, and returns when it expires.
fn check_times(claims: &Value) -> Result<f64, Problem> {
    let (now, leeway) = (get_current_timestamp() as f64, LEEWAY as f64);
    // A claim of the wrong type must not count as absent, because the token would then be valid too early.
    if claims.get("nbf").is_some_and(|starts| !starts.is_number()) {
        return Err(unauthenticated("its claim \"nbf\" is not a number"));
    }
    match (claims["exp"].as_f64(), claims["nbf"].as_f64()) {
        (None, _) => Err(unauthenticated("it has no claim \"exp\"")),
        (Some(expires), _) if expires < now - leeway => Err(unauthenticated("it has expired")),
        (_, Some(starts)) if starts > now + leeway => Err(unauthenticated("it is not valid yet")),
        (Some(expires), _) => Ok(expires),
    }
}

fn find<'a>(set: &'a JwkSet, id: Option<&str>) -> Option<&'a Jwk> {
    match (id, set.keys.as_slice()) {
        (Some(id), _) => set.find(id),
        (None, [only]) => Some(only),
        (None, _) => None,
    }
}

/// Returns true for a name without control characters and invisible ones.
fn is_name(text: &str) -> bool {
    let is_allowed =
        |char: char| char.is_alphanumeric() || char.is_ascii_graphic() || char.escape_debug().len() == 1;
    (1..=200).contains(&text.len()) && text.chars().all(is_allowed)
}

/// Returns a claim. Dots separate the names of nested claims, unless a claim has exactly this name.
fn claim<'a>(claims: &'a Value, name: &str) -> Option<&'a Value> {
    claims.get(name).or_else(|| name.split('.').try_fold(claims, |value, part| value.get(part)))
}

/// Returns true if the issuer says that the user has not proved a claim, as `email_verified` does for `email`. Many
/// issuers whose users cannot choose their address say nothing about it.
fn is_unverified(claims: &Value, name: &str) -> bool {
    claim(claims, &format!("{name}_verified")).is_some_and(|value| *value != true && value != "true")
}

/// Parses the header of a token. The library takes one with an algorithm that it does not know for malformed.
fn header_of(token: &str) -> Result<Header, Problem> {
    let algorithm = || {
        let json = URL_SAFE_NO_PAD.decode(token.split('.').next()?).ok()?;
        let name = serde_json::from_slice::<Value>(&json).ok()?["alg"].as_str()?.to_owned();
        let is_name = name.len() <= 16 && name.bytes().all(|byte| byte.is_ascii_alphanumeric());
        (is_name && name.parse::<Algorithm>().is_err()).then_some(name)
    };
    decode_header(token)
        .map_err(|error| algorithm().map_or_else(|| invalid(&error), |name| unsupported(&name)))
}

fn unsupported(algorithm: &str) -> Problem {
    let supported = ALGORITHMS.map(|algorithm| format!("{algorithm:?}")).join(", ");
    unauthenticated(&format!(
        "the algorithm {algorithm} is not accepted; let the issuer sign with one of {supported}"
    ))
}

fn invalid(error: &jsonwebtoken::errors::Error) -> Problem {
    use jsonwebtoken::errors::ErrorKind;
    unauthenticated(match error.kind() {
        ErrorKind::MissingRequiredClaim(name) => {
            return unauthenticated(&format!("it has no claim {name:?}"));
        }
        ErrorKind::InvalidIssuer => "it is from another issuer than oidc.issuer",
        ErrorKind::InvalidAudience => "it is for another audience than oidc.audience",
        ErrorKind::InvalidSignature => "its signature is wrong",
        _ => "it is malformed",
    })
}

fn unauthenticated(why: &str) -> Problem {
    Problem::new(Code::Unauthenticated, format!("the OIDC token is not accepted: {why}"))
}

#[cfg(test)]
mod tests;
