//! Secrets as JSON. Responses never contain the text of a secret.

use campanile_core::secret::{MAX_KEEP_PREVIOUS, Secret as CoreSecret, SecretText};
use campanile_core::time::{Span, Timestamp};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::object_reader::{FromJson, Json, from_json};
use super::queue::check_name;
use super::time::{DurationText, Rfc3339};
use crate::problem::Problem;
use crate::sign::SigningKey;

/// How long a replaced text stays valid by default. Receivers have one day to switch to the new one.
const DEFAULT_KEEP: Span = Span::from_secs(86_400);
/// The maximum length of the plain text of a secret, in bytes. The stored text can be encrypted, and is then longer.
pub const MAX_SECRET_TEXT: usize = 256;

/// A secret that signs webhook requests.
#[derive(ToSchema)]
pub struct SecretRequest {
    /// The text: `whsec_` and the base64 of 24 to 64 random bytes. Responses never contain it.
    #[schema(value_type = String, write_only, pattern = "^whsec_[A-Za-z0-9+/]{32,86}={0,2}$")]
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
    /// The number of schedules that use the secret.
    pub users: u32,
    /// The user who last changed the secret.
    pub updated_by: String,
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
    secret: "make one with: echo \"whsec_$(openssl rand -base64 32)\"",
    keep_previous in (DurationText(Span::ZERO)..=DurationText(MAX_KEEP_PREVIOUS)) = DurationText(DEFAULT_KEEP),
});

impl FromJson for SecretText {
    /// Reads the text of a secret. Errors never contain any part of it.
    fn from_json(json: Json<'_>) -> Option<Self> {
        let text = json.text()?.trim();
        if text.len() > MAX_SECRET_TEXT {
            json.add_error("is too long", format!("at most {MAX_SECRET_TEXT} bytes"));
        } else if let Err(bad) = SigningKey::parse(text) {
            // The message has the error and the hint, separated by a semicolon.
            let message = bad.to_string();
            let (detail, hint) = message.split_once("; ").unwrap_or((&message, ""));
            json.add_error(detail, hint);
        }
        Some(Self::new(text))
    }
}
