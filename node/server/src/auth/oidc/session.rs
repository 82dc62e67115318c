//! Tokens that the cluster signs. Every node can check them, and none stores them.
//!
//! A session is a short token that names the user and the role. A token of the issuer with many groups does not fit
//! into a cookie. A refresh token of the issuer gets a signature, so that nodes pass on only those that they have
//! handed out.

use campanile_api::problem::Problem;
use jsonwebtoken::{Algorithm, DecodingKey, EncodingKey, Header, Validation, crypto, decode, encode};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::provider::ClientKind;
use super::{LEEWAY, OidcOptions, Role, check_times, invalid, unauthenticated};
use crate::auth::Principal;

/// Longer tokens get a session. Proxies accept 4 KiB for all headers of a response.
const MAX_TOKEN_LENGTH: usize = 2_048;
/// The type in the header of a session.
const TYPE: &str = "campanile-session";

pub(super) fn is_session(header: &Header) -> bool {
    header.typ.as_deref() == Some(TYPE)
}

/// Returns a session for a user, if the token is too long.
pub(super) fn for_long_token(
    options: &OidcOptions,
    token: &str,
    user: (&str, &Role),
    expires: f64,
) -> Option<String> {
    (token.len() > MAX_TOKEN_LENGTH).then(|| create(options, user, expires as u64))
}

/// Returns a session that is accepted until `end`, in seconds since 1970.
pub(super) fn until(options: &OidcOptions, user: (&str, &Role), end: u64) -> String {
    // `open` allows for the clock of the issuer, but this time is from the clock of a node.
    create(options, user, end.saturating_sub(LEEWAY))
}

fn create(options: &OidcOptions, (name, role): (&str, &Role), expires: u64) -> String {
    let header = Header { typ: Some(TYPE.into()), ..Header::new(Algorithm::HS256) };
    let claims = json!({ "sub": name, "claim": role.claim, "value": role.value, "exp": expires });
    encode(&header, &claims, &EncodingKey::from_secret(&key(options, TYPE))).expect("the key is for HS256")
}

/// Returns the user of a session, with the access that its role has now.
pub(super) fn open(options: &OidcOptions, session: &str) -> Result<Principal, Problem> {
    let mut validation = Validation::new(Algorithm::HS256);
    validation.validate_exp = false;
    let claims = decode::<Value>(session, &DecodingKey::from_secret(&key(options, TYPE)), &validation);
    let claims = claims.map_err(|error| invalid(&error))?.claims;
    check_times(&claims)?;
    let role =
        options.roles.iter().find(|role| claims["claim"] == role.claim && claims["value"] == role.value);
    let user = role.zip(claims["sub"].as_str()).map(|(role, name)| role.user(name));
    user.ok_or_else(|| unauthenticated("its role no longer exists; sign in again"))
}

/// Returns a refresh token of the issuer with a signature before it. The signature also tells the client of the token.
pub(super) fn sign_refresh_token(options: &OidcOptions, client: ClientKind, token: &str) -> String {
    let key = EncodingKey::from_secret(&refresh_key(options, client));
    let signature = crypto::sign(token.as_bytes(), &key, Algorithm::HS256).expect("the key is for HS256");
    format!("{signature}.{token}")
}

/// Returns the client, the signature and the refresh token of the issuer, if the signature is right.
pub(super) fn open_refresh_token<'a>(
    options: &OidcOptions,
    signed: &'a str,
) -> Option<(ClientKind, &'a str, &'a str)> {
    let (signature, token) = signed.split_once('.')?;
    let client = [ClientKind::Main, ClientKind::Device].into_iter().find(|client| {
        let key = DecodingKey::from_secret(&refresh_key(options, *client));
        crypto::verify(signature, token.as_bytes(), &key, Algorithm::HS256).unwrap_or(false)
    })?;
    Some((client, signature, token))
}

fn refresh_key(options: &OidcOptions, client: ClientKind) -> [u8; 32] {
    match client {
        ClientKind::Main => key(options, "campanile-refresh"),
        ClientKind::Device => key(options, "campanile-device-refresh"),
    }
}

/// Returns the key for one purpose. Another issuer or audience ends all sessions.
fn key(options: &OidcOptions, purpose: &str) -> [u8; 32] {
    Sha256::digest([purpose, &options.issuer, &options.audience, options.session_secret.expose()].join("\n"))
        .into()
}
