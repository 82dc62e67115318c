//! Secrets as JSON. Responses never contain the text of a secret.

use std::collections::BTreeMap;
use std::sync::Arc;

use campanile_core::model::definition::{SecretRefs, check_segment};
use campanile_core::model::secret::{MAX_KEEP_PREVIOUS, Secret as CoreSecret, SecretText};
use campanile_core::primitives::time::{Span, Timestamp};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::queue::check_name;
use super::sign::SigningKey;
use crate::wire::object_reader::{FromJson, Json, ObjectReader, from_json};
use crate::wire::problem::Problem;
use crate::wire::time::{DurationText, Rfc3339};

/// How long a replaced text stays valid by default. Receivers have one day to switch to the new one.
const DEFAULT_KEEP: Span = Span::from_secs(86_400);
/// The maximum length of the plain text of a secret, in bytes. The stored text can be encrypted, and is then longer.
pub const MAX_SECRET_TEXT: usize = 8 * 1024;
/// Stands for a credential in a response to a user who cannot write it. No write accepts it.
pub const REDACTED: &str = "***hidden***";
/// The error for a write with [`REDACTED`], and its hint.
pub(super) const HIDDEN_VALUE: (&str, &str) = (
    "is hidden, because it was read with a token that cannot write it",
    "write the real value, or read it again with a token that has the scope write",
);

/// The start of a text that signs webhook requests.
const SIGNING_PREFIX: &str = "whsec_";

/// A secret: a password, a key or a URL.
#[derive(ToSchema)]
pub struct SecretRequest {
    /// The text, at most 8 KiB. Responses never contain it. To sign webhook requests, it must be `whsec_` and the base64
    /// of 24 to 64 random bytes.
    #[schema(value_type = String, write_only)]
    pub secret: SecretText,
    /// How long requests are also signed with the previous text, at most `30d`. The default is `1d`, and `0s` stops
    /// immediately.
    #[schema(required = false)]
    pub keep_previous: DurationText,
}

/// A secret, without its text.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Secret {
    /// The name of the secret.
    pub name: String,
    /// When it was created.
    pub created_at: Rfc3339,
    /// When its text was last changed.
    pub rotated_at: Rfc3339,
    /// Until this time, requests are also signed with the previous text. `null` if they are not.
    pub previous_until: Option<Rfc3339>,
    /// The number of schedules and lists of notification channels that use the secret.
    pub users: u32,
    /// The user who last changed the secret.
    pub updated_by: String,
    /// Only in the response to a change: what is unusual about the text, such as that it is too short for a mask.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

impl Secret {
    /// Returns a secret as a response.
    #[must_use]
    pub fn of(name: &str, secret: &CoreSecret, users: u32, now: Timestamp) -> Self {
        let until = secret.previous.as_ref().map(|(_, until)| *until).filter(|until| now < *until);
        Self {
            name: name.to_owned(),
            created_at: Rfc3339(secret.created_at),
            rotated_at: Rfc3339(secret.rotated_at),
            previous_until: until.map(Rfc3339),
            users,
            updated_by: secret.updated_by.to_string(),
            warnings: Vec::new(),
        }
    }
}

/// Checks the name of a secret.
///
/// # Errors
/// `invalid_schedule` with the rules for names.
pub fn check_secret_name(name: &str) -> Result<(), Problem> {
    check_name("secret", name)
}

from_json!(SecretRequest {
    secret: "any text; for signatures, make one with: echo \"whsec_$(openssl rand -base64 32)\"",
    keep_previous in (DurationText(Span::ZERO)..=DurationText(MAX_KEEP_PREVIOUS)) = DurationText(DEFAULT_KEEP),
});

impl FromJson for SecretText {
    /// Reads the text of a secret. Errors never contain any part of it.
    fn from_json(json: Json<'_>) -> Option<Self> {
        let given = json.text()?;
        let signs = given.trim().starts_with(SIGNING_PREFIX);
        let text = if signs { given.trim() } else { given };
        if text.trim().is_empty() || text.contains('\0') {
            json.add_error("is empty, or contains a NUL character", "encode binary data as base64");
        } else if text.len() > MAX_SECRET_TEXT {
            json.add_error("is too long", format!("at most {MAX_SECRET_TEXT} bytes"));
        } else if signs && let Err(bad) = SigningKey::parse(text) {
            // The message has the error and the hint, separated by a semicolon.
            let message = bad.to_string();
            let (detail, hint) = message.split_once("; ").unwrap_or((&message, ""));
            json.add_error(detail, hint);
        }
        Some(Self::new(text))
    }
}

/// Reads the name of a secret. The service checks later whether it exists.
pub(crate) fn read_secret_name(json: Json<'_>) -> Option<Arc<str>> {
    let name = json.text()?;
    if let Err(why) = check_segment(name) {
        json.add_error(
            format!("the name of a secret {why}"),
            "such as \"billing.db\"; `campanile secret ls` lists them",
        );
    }
    Some(name.into())
}

/// A value in a definition: a text, or `{"secret": NAME}`.
pub(crate) enum TextOrSecret {
    Text(Box<str>),
    Secret(Arc<str>),
}

impl FromJson for TextOrSecret {
    fn from_json(json: Json<'_>) -> Option<Self> {
        if !json.value().is_object() {
            let text = json.text()?;
            if text.contains(REDACTED) {
                json.add_error(HIDDEN_VALUE.0, HIDDEN_VALUE.1);
                return None;
            }
            return Some(Self::Text(text.into()));
        }
        json.one_of(&["secret"], "a text, or {\"secret\": \"NAME\"}")?;
        json.object(|fields| fields.read_with("secret", read_secret_name)).map(Self::Secret)
    }
}

/// Reads variables or headers: the field `plain` with texts and secrets, and the field `secrets` with names of secrets.
/// `check` adds errors for a name and its text, and returns the name to store.
pub(super) fn read_values(
    fields: &mut ObjectReader<'_>,
    (plain, secrets): (&'static str, &'static str),
    check: impl Fn(Json<'_>, &str, &str) -> Box<str>,
) -> (BTreeMap<Box<str>, Box<str>>, SecretRefs) {
    let (mut texts, mut refs) = (BTreeMap::new(), SecretRefs::new());
    fields.for_each_in(secrets, |name, json| {
        refs.extend(Some(check(json, name, "")).zip(read_secret_name(json)))
    });
    fields.for_each_in(plain, |name, json| {
        let Some(value) = TextOrSecret::from_json(json) else { return };
        let name = check(json, name, if let TextOrSecret::Text(text) = &value { text } else { "" });
        match value {
            _ if texts.contains_key(&name) => {
                json.add_error(format!("{name:?} is set twice"), "keep one; case does not count")
            }
            TextOrSecret::Text(_) if refs.contains_key(&name) => {
                json.add_error(
                    format!("{name:?} is also a secret"),
                    format!("keep one; in a patch, set it to null in {secrets}"),
                );
            }
            TextOrSecret::Text(text) => drop(texts.insert(name, text)),
            // A patch can replace the secret that a response has shown in the other field.
            TextOrSecret::Secret(secret) => drop(refs.insert(name, secret)),
        }
    });
    (texts, refs)
}

/// Returns references to secrets for a response.
pub(super) fn shown_refs(refs: &SecretRefs) -> BTreeMap<String, String> {
    refs.iter().map(|(name, secret)| (name.to_string(), secret.to_string())).collect()
}
