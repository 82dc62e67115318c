//! Tokens as JSON, and the identity of a user. Only the responses to a creation and to a rotation contain the text of a
//! token.

use std::ops::RangeInclusive;

use campanile_core::model::definition::check_segment;
use campanile_core::model::secret::SecretText;
use campanile_core::model::token::{MAX_KEEP_REPLACED, MAX_TOKEN_ENTRIES, Scope, Token as CoreToken};
use campanile_core::primitives::time::{Span, Timestamp};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::wire::object_reader::{FromJson, Json, ObjectReader, from_json};
use crate::wire::time::{DurationText, Rfc3339};

/// The name of the user with the admin token of the configuration.
pub const ADMIN: &str = "admin";
/// The name of all users of a node without a token.
pub const ANONYMOUS: &str = "anonymous";
/// The names that a token cannot have, because they belong to other users or to the node itself.
const RESERVED: [&str; 3] = [ADMIN, ANONYMOUS, "campanile"];
/// How long a replaced text stays valid by default.
const DEFAULT_KEEP: Span = Span::from_secs(3_600);

/// The bounds for `expires_in`: one second, and 100 years.
const EXPIRES_IN: RangeInclusive<DurationText> =
    DurationText(Span::from_secs(1))..=DurationText(Span::from_secs(36_500 * 86_400));

/// Creates a token.
#[derive(Debug, ToSchema)]
pub struct CreateTokenRequest {
    /// The name of the token. It is also the user name of the requests with this token.
    pub name: String,
    /// What the token allows: `read`, `operate`, `write`, `worker`, `worker:QUEUE`, `metrics`, `backup` or `admin`.
    #[schema(value_type = Vec<String>, min_items = 1, max_items = 32)]
    pub scopes: Vec<Scope>,
    /// The namespaces that the token can see and change. The default is all namespaces. A worker gets only their
    /// firings. Tokens with the scope `admin` always have all.
    #[schema(required = false, max_items = 32)]
    pub namespaces: Vec<String>,
    /// How long the token is accepted, such as `90d`. By default, it does not expire. At most 100 years.
    pub expires_in: Option<DurationText>,
    /// When the token expires. Not together with `expires_in`.
    pub expires_at: Option<Rfc3339>,
}

/// Replaces the text of a token.
#[derive(Debug, ToSchema)]
pub struct RotateTokenRequest {
    /// How long the replaced text is still accepted, at most `30d`. The default is `1h`, and `0s` stops immediately.
    #[schema(required = false)]
    pub keep_previous: DurationText,
}

/// A token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Token {
    /// The name of the token, which is also the user name of its requests.
    pub name: String,
    /// What the token allows.
    pub scopes: Vec<String>,
    /// The namespaces that the token can see and change. Empty for all namespaces.
    pub namespaces: Vec<String>,
    /// When it was created.
    pub created_at: Rfc3339,
    /// The user who created it.
    pub created_by: String,
    /// When its text was last replaced.
    pub rotated_at: Rfc3339,
    /// Until this time, the previous text is also accepted. `null` if it is not.
    pub previous_until: Option<Rfc3339>,
    /// When it expires. `null` if it does not.
    pub expires_at: Option<Rfc3339>,
    /// When it was last used. `null` if no node remembers a use; they all forget it if they stop together.
    #[serde(default)]
    pub last_used_at: Option<Rfc3339>,
    /// When the text that the last rotation has replaced was last used, in the same way.
    #[serde(default)]
    pub previous_used_at: Option<Rfc3339>,
    /// The text to send as bearer token. Only the responses to a creation and to a rotation contain it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub token: Option<SecretText>,
}

/// Signs a browser in.
#[derive(ToSchema)]
pub struct CreateSessionRequest {
    /// The text of a token.
    pub token: String,
}

/// The identity of the caller.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Whoami {
    /// The name of the authenticated user.
    pub principal: String,
    /// What the user can do.
    pub scopes: Vec<String>,
    /// The namespaces that the user can see and change. Empty for all namespaces.
    pub namespaces: Vec<String>,
    /// When the token expires. `null` if it does not, or if another service issued it.
    pub expires_at: Option<Rfc3339>,
    /// The id of the responding node.
    pub node: u64,
}

impl Token {
    /// Returns a token as a response, without its text.
    #[must_use]
    pub fn of(name: &str, token: &CoreToken, now: Timestamp) -> Self {
        let until = token.previous.as_ref().map(|(_, until)| *until).filter(|until| now < *until);
        Self {
            name: name.to_owned(),
            scopes: token.access.scopes.iter().map(ToString::to_string).collect(),
            namespaces: token.access.namespaces.iter().map(ToString::to_string).collect(),
            created_at: Rfc3339(token.created_at),
            created_by: token.created_by.to_string(),
            rotated_at: Rfc3339(token.rotated_at),
            previous_until: until.map(Rfc3339),
            expires_at: token.expires_at.map(Rfc3339),
            last_used_at: None,
            previous_used_at: None,
            token: None,
        }
    }
}

from_json!(CreateTokenRequest {
    name: "such as \"ci\"",
    scopes: "such as [\"read\"]",
    namespaces,
    expires_in in (EXPIRES_IN),
    expires_at,
} => |request, fields| request.check(fields));
from_json!(RotateTokenRequest {
    keep_previous in (DurationText(Span::ZERO)..=DurationText(MAX_KEEP_REPLACED)) = DurationText(DEFAULT_KEEP),
});
from_json!(CreateSessionRequest { token: "the text of a token" });

impl CreateTokenRequest {
    fn check(&self, fields: &ObjectReader<'_>) {
        if let Err(why) = check_segment(&self.name) {
            fields.add_error("name", why, "1-200 letters, digits, '.', '_' and '-'");
        } else if RESERVED.iter().any(|reserved| reserved.eq_ignore_ascii_case(&self.name)) {
            fields.add_error(
                "name",
                format!("{:?} is the name of another user", self.name),
                "use another name",
            );
        }
        if self.scopes.is_empty() {
            fields.add_error("scopes", "is empty", "such as [\"read\"]");
        }
        for (name, entries) in [("scopes", self.scopes.len()), ("namespaces", self.namespaces.len())] {
            if entries > MAX_TOKEN_ENTRIES {
                fields.add_error(
                    name,
                    format!("has {entries} entries"),
                    format!("at most {MAX_TOKEN_ENTRIES}"),
                );
            }
        }
        if let Some((namespace, why)) =
            self.namespaces.iter().find_map(|namespace| Some((namespace, check_segment(namespace).err()?)))
        {
            fields.add_error(
                "namespaces",
                format!("the namespace {namespace:?} {why}"),
                "such as [\"billing\"]",
            );
        }
        let for_all = self.scopes.iter().find(|scope| matches!(scope, Scope::Admin | Scope::Backup(_)));
        if let Some(scope) = for_all.filter(|_| !self.namespaces.is_empty()) {
            fields.add_error(
                "namespaces",
                format!("the scope {scope} applies to all namespaces"),
                "leave out the namespaces, or use the scopes read, operate, write, worker and metrics",
            );
        }
        if self.expires_in.is_some() && self.expires_at.is_some() {
            fields.add_error("expires_at", "expires_in is given too", "keep one of them");
        }
    }
}

impl FromJson for Scope {
    fn from_json(json: Json<'_>) -> Option<Self> {
        let scope = json.text()?.parse::<Self>();
        let add_error = |why: String| {
            let (detail, hint) = why.split_once("; ").unwrap_or((&why, ""));
            json.add_error(detail, hint);
        };
        scope.map_err(add_error).ok()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use serde_json::json;

    use super::*;
    use crate::wire::object_reader::read;
    use crate::wire::payload::JsonBody;

    #[test]
    fn a_wrong_request_is_refused_with_the_field_that_causes_it() {
        let pointers = |body| match read::<CreateTokenRequest>(&JsonBody::from_value(body)) {
            Ok(_) => Vec::new(),
            Err(problem) => problem.errors.into_iter().map(|error| error.pointer).collect::<Vec<_>>(),
        };
        for (body, expected) in [
            (json!({"name": "ci", "scopes": ["read", "worker:batch"]}), &[][..]),
            (json!({"name": "ci", "scopes": ["write"], "namespaces": ["a"], "expires_in": "90d"}), &[]),
            (json!({}), &["/name", "/scopes"]),
            (json!({"name": "admin", "scopes": []}), &["/name", "/scopes"]),
            (json!({"name": "oidc:ci", "scopes": ["all"]}), &["/scopes/0"]),
            (json!({"name": "oidc:ci", "scopes": ["read"]}), &["/name"]),
            (json!({"name": "ci", "scopes": ["worker"], "namespaces": ["a"]}), &[]),
            (json!({"name": "ci", "scopes": ["admin"], "namespaces": ["a"]}), &["/namespaces"]),
            (json!({"name": "ci", "scopes": ["read"], "namespaces": ["a/b"]}), &["/namespaces"]),
            (
                json!({"name": "ci", "scopes": ["read"], "expires_in": "1d", "expires_at": "2027-01-01T00:00:00Z"}),
                &["/expires_at"],
            ),
        ] {
            assert_eq!(pointers(body.clone()), expected, "{body}");
        }
    }
}
