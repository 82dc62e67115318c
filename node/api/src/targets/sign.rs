//! Signs webhooks with the symmetric scheme of Standard Webhooks 1.0. Also verifies them, for receivers that are
//! written in Rust.
//!
//! ```text
//!   webhook-signature: v1,BASE64(HMAC-SHA256(key, "{webhook-id}.{webhook-timestamp}.{body}"))  and one more for each key
//! ```
//! During a key rotation, both keys sign. A receiver accepts the request if it knows either of them.
//!
//! This module reads no clock and no file. It never prints a key, neither in `Debug` nor in an error.

use std::fmt;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hmac::{Hmac, Mac};
use sha2::Sha256;
use subtle::{Choice, ConstantTimeEq};

/// The prefix of a key, which shows its type.
const PREFIX: &str = "whsec_";
/// The prefixes of private and public keys of the asymmetric scheme.
const ASYMMETRIC: [&str; 2] = ["whsk_", "whpk_"];
/// 192 bits, the minimum of the specification.
const MIN_KEY: usize = 24;
/// 512 bits, the maximum of the specification and the block size of SHA-256.
const MAX_KEY: usize = 64;
/// The version of the signature scheme.
const VERSION: &str = "v1";
/// The maximum number of signatures that are checked for one request. There are two during a rotation; thousands are an
/// attack.
const MAX_SIGNATURES: usize = 16;

/// The default for the maximum difference between the timestamp of a request and the receiver's clock. The libraries of
/// Standard Webhooks use the same value.
pub const TOLERANCE: Duration = Duration::from_secs(300);

/// A key that signs and verifies. It cannot be cloned or printed; share it in an `Arc`.
pub struct SigningKey(Hmac<Sha256>);

/// Why a text is not a valid key. The message shows how to create one, and never contains the text.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidKey {
    /// It does not begin with `whsec_`.
    #[error("does not begin with whsec_; {HOW}")]
    NoPrefix,
    /// It is a key of the asymmetric scheme.
    #[error("is a key of the asymmetric scheme, which is not supported; {HOW}")]
    Asymmetric,
    /// The text after the prefix is not valid base64.
    #[error("is not whsec_ and base64 with the alphabet of + and / and with its padding; {HOW}")]
    NotBase64,
    /// Too short to be safe.
    #[error("holds {0} bytes, fewer than {MIN_KEY}; {HOW}")]
    TooShort(usize),
    /// Longer than the scheme allows.
    #[error("holds {0} bytes, more than {MAX_KEY}; {HOW}")]
    TooLong(usize),
}

/// How to create a valid key, for every [`InvalidKey`].
const HOW: &str = "make one with: echo \"whsec_$(openssl rand -base64 32)\"";

impl fmt::Debug for SigningKey {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("SigningKey(…)")
    }
}

impl SigningKey {
    /// Parses `whsec_` and the base64 of 24 to 64 random bytes. Ignores white space around it. The prefix is required,
    /// because otherwise any password could pass for a key.
    ///
    /// # Errors
    /// [`InvalidKey`].
    pub fn parse(text: &str) -> Result<Self, InvalidKey> {
        let text = text.trim();
        if ASYMMETRIC.iter().any(|prefix| text.starts_with(prefix)) {
            return Err(InvalidKey::Asymmetric);
        }
        let digits = text.strip_prefix(PREFIX).ok_or(InvalidKey::NoPrefix)?;
        let bytes = STANDARD.decode(digits).map_err(|_| InvalidKey::NotBase64)?;
        match bytes.len() {
            length @ ..MIN_KEY => Err(InvalidKey::TooShort(length)),
            length if length > MAX_KEY => Err(InvalidKey::TooLong(length)),
            _ => Ok(Self(Hmac::new_from_slice(&bytes).expect("HMAC takes keys of every length"))),
        }
    }

    fn sign(&self, id: &str, unix_secs: i64, body: &[u8]) -> [u8; 32] {
        let mut mac = self.0.clone();
        mac.update(format!("{id}.{unix_secs}.").as_bytes());
        mac.update(body);
        mac.finalize().into_bytes().into()
    }
}

/// Returns the value of `webhook-signature`: one signature per key, in the order of the keys. Empty without keys: then
/// omit the header.
///
/// `id` must not contain a full stop, see [`VerifyError::BadId`]; the ids of firings never do. `unix_secs` is the
/// second at which this attempt is sent. `body` must be exactly the bytes that are sent.
pub fn signatures<'a>(
    keys: impl IntoIterator<Item = &'a SigningKey>,
    id: &str,
    unix_secs: i64,
    body: &[u8],
) -> String {
    let one = |key: &SigningKey| format!("{VERSION},{}", STANDARD.encode(key.sign(id, unix_secs, body)));
    keys.into_iter().map(one).collect::<Vec<_>>().join(" ")
}

/// The headers that are needed to verify a signature, as they were received.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SignatureHeaders<'a> {
    /// `webhook-id`.
    pub id: &'a str,
    /// `webhook-timestamp`.
    pub timestamp: &'a str,
    /// `webhook-signature`.
    pub signature: &'a str,
}

/// Why a request is not authentic. Answer 401, and do not process the request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum VerifyError {
    /// The id is empty or contains a full stop. With a full stop, a signed text could be split in more than one way:
    /// the beginning of a numeric body could pass for a timestamp.
    #[error("webhook-id is empty or has a full stop in it")]
    BadId,
    /// The timestamp is not a plain number of seconds.
    #[error("webhook-timestamp is not a number of seconds since 1970")]
    BadTimestamp,
    /// The request was signed too long ago, so it may be a replay; or this machine's clock is ahead.
    #[error("webhook-timestamp is too old: the request is replayed, or a clock is wrong")]
    TooOld,
    /// The request was signed in the future; or this machine's clock is behind.
    #[error("webhook-timestamp is in the future: a clock is wrong")]
    TooNew,
    /// The request was signed with another key, or was changed on the way.
    #[error("no signature in webhook-signature is of a known key over this id, timestamp and body")]
    NoMatch,
}

/// Verifies that the holder of one of the keys signed this body, at most `tolerance` before or after `now`, in seconds
/// since 1970. Pass the body as it was received, before any parsing. The comparison takes constant time, so it does not
/// reveal how much of a signature was correct.
///
/// A request that was accepted is accepted again within the tolerance: store the ids, or compare fencing tokens.
///
/// # Errors
/// [`VerifyError`].
pub fn verify<'a>(
    keys: impl IntoIterator<Item = &'a SigningKey>,
    signed: SignatureHeaders<'_>,
    body: &[u8],
    now: i64,
    tolerance: Duration,
) -> Result<(), VerifyError> {
    if signed.id.is_empty() || signed.id.contains('.') {
        return Err(VerifyError::BadId);
    }
    let sent = second(signed.timestamp).ok_or(VerifyError::BadTimestamp)?;
    if now.abs_diff(sent) > tolerance.as_secs() {
        return Err(if sent < now { VerifyError::TooOld } else { VerifyError::TooNew });
    }
    let given = candidates(signed.signature);
    let mut found = Choice::from(0);
    for key in keys {
        let expected = key.sign(signed.id, sent, body);
        for signature in &given {
            found |= expected[..].ct_eq(signature);
        }
    }
    if found.into() { Ok(()) } else { Err(VerifyError::NoMatch) }
}

/// Parses a number that is written without a plus sign and without leading zeros. So the signed text equals the sent
/// text.
fn second(text: &str) -> Option<i64> {
    text.parse().ok().filter(|number: &i64| number.to_string() == text)
}

/// Returns the signatures of this scheme in a header. Ignores other schemes and invalid entries.
fn candidates(header: &str) -> Vec<Vec<u8>> {
    header
        .split(' ')
        .filter_map(|entry| entry.split_once(','))
        .filter(|(version, _)| *version == VERSION)
        .take(MAX_SIGNATURES)
        .filter_map(|(_, digits)| STANDARD.decode(digits).ok())
        .collect()
}

#[cfg(test)]
mod tests;
