//! Short tokens for the cookie of a browser. A token of the issuer with many groups does not fit into one.
//!
//! A session names the user and the role, and expires with the token. Every node can check it, and none stores it.

use campanile_api::problem::Problem;
use jsonwebtoken::{Algorithm, DecodingKey, EncodingKey, Header, Validation, decode, encode};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::{OidcOptions, Role, check_times, invalid, unauthenticated};
use crate::auth::Principal;

/// Longer tokens get a session. Proxies accept 4 KiB for all headers of a response.
const LONGEST_TOKEN: usize = 2_048;
/// The type in the header of a session.
const TYPE: &str = "campanile-session";

pub(super) fn is_session(header: &Header) -> bool {
    header.typ.as_deref() == Some(TYPE)
}

/// Returns a session for a user, if the token is too long.
pub(super) fn for_long_token(
    options: &OidcOptions,
    token: &str,
    (name, role): (&str, &Role),
    expires: f64,
) -> Option<String> {
    if token.len() <= LONGEST_TOKEN {
        return None;
    }
    let header = Header { typ: Some(TYPE.into()), ..Header::new(Algorithm::HS256) };
    let claims = json!({ "sub": name, "claim": role.claim, "value": role.value, "exp": expires as u64 });
    encode(&header, &claims, &EncodingKey::from_secret(&key(options))).ok()
}

/// Returns the user of a session, with the access that its role has now.
pub(super) fn open(options: &OidcOptions, session: &str) -> Result<Principal, Problem> {
    let mut validation = Validation::new(Algorithm::HS256);
    validation.validate_exp = false;
    let claims = decode::<Value>(session, &DecodingKey::from_secret(&key(options)), &validation);
    let claims = claims.map_err(|error| invalid(&error))?.claims;
    check_times(&claims)?;
    let role =
        options.roles.iter().find(|role| claims["claim"] == role.claim && claims["value"] == role.value);
    let user = role.zip(claims["sub"].as_str()).map(|(role, name)| role.user(name));
    user.ok_or_else(|| unauthenticated("its role no longer exists; sign in again"))
}

/// Returns the key. Another issuer or audience ends all sessions.
fn key(options: &OidcOptions) -> [u8; 32] {
    Sha256::digest([TYPE, &options.issuer, &options.audience, options.session_secret.expose()].join("\n"))
        .into()
}
