//! Completes the claims of an ID token from the user info of the issuer. Okta, for example, has the groups only there.

use campanile_api::problem::Problem;
use serde_json::Value;

use super::{OidcOptions, claim, unauthenticated};

/// The claims for which OpenID Connect defines a flag `NAME_verified`.
const VERIFIABLE: [&str; 2] = ["email", "phone_number"];

/// Returns true if an ID token lacks the name of its user, the claim of a role before the first that matches, or the flag
/// that says whether the claim of that role is verified.
pub(super) fn can_matter(options: &OidcOptions, claims: &Value) -> bool {
    let mut earlier = options.roles.iter().take_while(|role| !role.matches(claims));
    lacks(claims, &options.user_claim)
        || earlier.any(|role| lacks(claims, &role.claim))
        || lacks_flag(options, claims)
}

/// Returns true if the role of a user follows from an address of which the ID token does not say whether it is verified.
pub(super) fn lacks_flag(options: &OidcOptions, claims: &Value) -> bool {
    options.roles.iter().find(|role| role.matches(claims)).is_some_and(|role| {
        VERIFIABLE.contains(&role.claim.as_str())
            && claim(claims, &format!("{}_verified", role.claim)).is_none()
    })
}

/// Adds the name of the user and the claims of roles, and whether they are verified, where the ID token lacks that.
pub(super) fn add(options: &OidcOptions, claims: &mut Value, info: &Value) -> Result<(), Problem> {
    // OpenID Connect Core, 5.3.2
    if claims["sub"].as_str().is_none_or(|user| info["sub"] != user) {
        return Err(unauthenticated("the user info of the issuer is about another user"));
    }
    for name in options.roles.iter().map(|role| &role.claim).chain([&options.user_claim]) {
        let added = claim(info, name).filter(|_| lacks(claims, name));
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

fn lacks(claims: &Value, name: &str) -> bool {
    claim(claims, name).is_none_or(|value| value.is_null() || value.as_array().is_some_and(Vec::is_empty))
}
