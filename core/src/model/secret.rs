//! Named secrets, for signatures, variables, headers and recipients. Replies, ledger rows and log lines never contain
//! their text.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::primitives::id::LogIndex;
use crate::primitives::time::{Span, Timestamp};

/// The maximum number of secrets in a cluster.
pub const MAX_SECRETS: usize = 10_000;
/// The longest time for which a replaced secret can still sign next to the new one.
pub const MAX_KEEP_PREVIOUS: Span = Span::from_secs(30 * 86_400);
/// The maximum length of a stored text, in bytes. The text is longer than the plain text if it is encrypted.
pub const MAX_STORED_SECRET: usize = 512;
/// The same from format version 5 on.
pub const MAX_STORED_SECRET_5: usize = 12 * 1024;

/// The text of a secret, in plain text or encrypted. Its debug output is redacted.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecretText(Box<str>);

impl SecretText {
    pub fn new(text: &str) -> Self {
        Self(text.into())
    }

    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for SecretText {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("…")
    }
}

/// A named secret in the replicated state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Secret {
    /// The text that signs requests.
    pub current: SecretText,
    /// The replaced text, and the time until which it still signs next to the current one.
    pub previous: Option<(SecretText, Timestamp)>,
    pub created_at: Timestamp,
    pub rotated_at: Timestamp,
    /// The log index of the last change; used as the entity tag.
    pub updated_index: LogIndex,
    pub updated_by: Box<str>,
}

impl Secret {
    /// Returns the current and the previous text, even if the previous one no longer signs.
    pub(crate) fn texts(&self) -> impl Iterator<Item = &SecretText> {
        std::iter::once(&self.current).chain(self.previous.as_ref().map(|(text, _)| text))
    }

    /// Returns true if `text` is the current or the previous text.
    pub(crate) fn holds(&self, text: &SecretText) -> bool {
        self.texts().any(|own| own == text)
    }

    /// Returns the texts that sign requests at `now`, the current one first.
    pub fn signing(&self, now: Timestamp) -> impl Iterator<Item = &SecretText> {
        let previous = self.previous.as_ref().filter(|(_, until)| now < *until).map(|(text, _)| text);
        std::iter::once(&self.current).chain(previous)
    }
}
