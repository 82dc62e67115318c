//! The principal and the idempotency key of a write. Both stay the same in every retry, on every node.

use std::time::Duration;

use campanile_api::problem::Problem;
use campanile_core::machine::command::{IdempotencyKey, RequestMeta, RequestOrigin};
use campanile_core::model::idempotency::SHORT_KEEP;
use campanile_core::model::reply::Fingerprint;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_raft::runtime;
use sha2::{Digest, Sha256};
use tokio::time::Instant;

use crate::history::NamespaceFilter;

/// How long the reply to a client's key is remembered: 24 hours.
pub const CLIENT_KEY_KEPT: Span = Span::from_secs(24 * 3600);
/// How long the reply to a generated key is remembered after the deadline of its request. A retry can still be on its
/// way.
const GENERATED_KEY_KEPT: Span = Span::from_secs(25);

/// How long the reply to a worker's request for leases is remembered: 2 minutes. Workers repeat it within seconds.
const LEASE_KEY_KEPT: Span = Span::from_secs(120);
/// Longer bodies take milliseconds to hash.
const LONG_BODY: usize = 1 << 20;
/// Maximum length of a client's key, in characters.
const MAX_KEY: usize = 255;

/// The caller of a write: its principal, its key and its deadline.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Caller {
    pub principal: Box<str>,
    /// What it can change.
    pub namespaces: NamespaceFilter,
    /// From where the request came. `None` for calls within the process.
    pub origin: Option<RequestOrigin>,
    /// The idempotency key. It is the same in every retry.
    pub key: RequestKey,
    /// Hash of the request. Detects a key that is reused for another request.
    pub fingerprint: Fingerprint,
    /// When to give up.
    pub deadline: Instant,
}

/// The idempotency key of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RequestKey {
    /// Sent by the client, which may repeat the request within 24 hours.
    Client(Box<str>),
    /// Generated here, for internal retries.
    Generated(Box<str>),
}

impl RequestKey {
    /// Validates the client's key, or generates one at `now` if there is none.
    pub fn from_header(header: Option<&str>, now: Timestamp) -> Result<Self, Problem> {
        match header {
            None => Ok(Self::generate(now)),
            Some(text)
                if text.is_empty()
                    || text.len() > MAX_KEY
                    || !text.bytes().all(|byte| byte.is_ascii_graphic()) =>
            {
                Err(Problem::bad_request(
                    "Idempotency-Key must have 1-255 printable ASCII characters without spaces",
                ))
            }
            Some(text) => Ok(Self::Client(text.into())),
        }
    }

    /// Returns true if a full table can evict this key before it expires. Generated keys have a pool that evicts none.
    pub const fn is_evictable(&self) -> bool {
        matches!(self, Self::Client(_))
    }

    /// Generates a key from the time and 80 random bits, so that two keys never collide. The time comes first: keys
    /// that are added and removed together are then neighbours in the replicated state, which makes both faster.
    fn generate(now: Timestamp) -> Self {
        let mut bits = [0u8; 16];
        runtime::fill(&mut bits);
        Self::Generated(format!("{:012x}{:020x}", now.as_millis(), u128::from_le_bytes(bits) >> 48).into())
    }
}

impl Caller {
    /// Returns the caller for one step of a request that has several. Each step has its own key: the key of the
    /// request, a line break, and `part`. A client's key cannot contain a line break. `Requests::parts_of` finds the
    /// replies to all steps.
    pub(in crate::service) fn for_step(&self, part: &str) -> Self {
        let key = match &self.key {
            RequestKey::Client(text) => RequestKey::Client(format!("{text}\n{part}").into()),
            RequestKey::Generated(text) => RequestKey::Generated(format!("{text}\n{part}").into()),
        };
        Self { key, ..self.clone() }
    }

    /// Returns the request data for the log.
    pub fn request(&self) -> RequestMeta {
        let (text, keep) = self.key_text();
        let key = IdempotencyKey { text: text.into(), fingerprint: self.fingerprint, keep };
        RequestMeta { key: Some(key), ..self.request_without_key() }
    }

    /// Like [`Caller::request`], for a request for leases. Its reply is kept only briefly.
    pub fn request_for_leases(&self) -> RequestMeta {
        let mut request = self.request();
        if let Some(key) = &mut request.key {
            key.keep = key.keep.min(LEASE_KEY_KEPT);
        }
        request
    }

    /// Returns the request data for an operation that identifies its retries by [`Caller::request_id`].
    pub fn request_without_key(&self) -> RequestMeta {
        RequestMeta { by: self.principal.clone(), origin: self.origin.clone(), key: None }
    }

    /// Returns a number that all retries of this request have, and no other request.
    pub fn request_id(&self) -> u128 {
        u128::from_be_bytes(fingerprint(&self.principal, &self.key_text().0, &self.fingerprint))
    }

    /// Returns the key for the log, and how long its reply is remembered. The prefix keeps client keys and generated
    /// keys apart.
    fn key_text(&self) -> (String, Span) {
        match &self.key {
            RequestKey::Client(text) => (format!("c:{text}"), CLIENT_KEY_KEPT),
            RequestKey::Generated(text) => {
                let left = self.deadline.saturating_duration_since(Instant::now()).as_secs();
                (
                    format!("i:{text}"),
                    Span::from_millis(GENERATED_KEY_KEPT.as_millis() + left * 1_000).min(SHORT_KEEP),
                )
            }
        }
    }
}

/// Returns the time limit of a write with this body. `shortest` is that of an empty body. A set of 10,000
/// schedules has about 3 MB, and gets 36 seconds more.
pub fn time_limit(shortest: Duration, body: &[u8]) -> Duration {
    shortest + Duration::from_micros(12 * body.len() as u64)
}

/// Returns the first 16 bytes of a SHA-256 hash over method, path and body.
pub fn fingerprint(method: &str, path: &str, body: &[u8]) -> Fingerprint {
    let mut hash = Sha256::new();
    // The largest body takes 100 ms.
    runtime::run_blocking_if(body.len() > LONG_BODY, || {
        for part in [method.as_bytes(), path.as_bytes(), body] {
            // The lengths make the boundaries unambiguous.
            hash.update((part.len() as u64).to_be_bytes());
            hash.update(part);
        }
    });
    let mut fingerprint = Fingerprint::default();
    fingerprint.copy_from_slice(&hash.finalize()[..16]);
    fingerprint
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn client_keys_never_equal_generated_keys_and_invalid_keys_are_rejected() {
        let caller = |key| Caller {
            principal: "a".into(),
            namespaces: NamespaceFilter::default(),
            origin: None,
            key,
            fingerprint: [0; 16],
            deadline: Instant::now(),
        };
        let (now, key) = (Timestamp::from_millis(1), |key| caller(key).request().key.unwrap());
        let (client, own) = (
            key(RequestKey::from_header(Some("abc"), now).unwrap()),
            key(RequestKey::Generated("abc".into())),
        );
        assert_eq!((client.keep, own.keep), (CLIENT_KEY_KEPT, GENERATED_KEY_KEPT));
        let of_large_set = Caller {
            deadline: Instant::now() + Duration::from_secs(100),
            ..caller(RequestKey::generate(now))
        };
        assert!(of_large_set.request().key.unwrap().keep > Span::from_secs(100));
        assert_ne!(client.text, own.text);
        assert_ne!(RequestKey::from_header(None, now), RequestKey::from_header(None, now));
        for bad in ["", "a b", "ä", &"x".repeat(256)] {
            assert!(RequestKey::from_header(Some(bad), now).is_err(), "{bad}");
        }
    }

    #[test]
    fn fingerprints_differ_if_method_path_or_body_differ() {
        let all = [("PUT", "/a", "b"), ("PUT", "/ab", ""), ("PUTT", "/a", "b"), ("PUT", "/a", "c")]
            .map(|(method, path, body)| fingerprint(method, path, body.as_bytes()));
        let distinct: std::collections::BTreeSet<_> = all.into_iter().collect();
        assert_eq!(distinct.len(), 4);
    }
}
