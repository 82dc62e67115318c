//! Idempotency keys: a request that is retried after a failover takes effect once.
//!
//! The cached replies are part of the replicated state. Each stays for the `keep` of its key, in one of two pools:
//!
//! | pool | keys | when it is full |
//! |---|---|---|
//! | short | those of nodes and workers, which retry automatically | new requests are rejected |
//! | long | those of clients | the oldest key of the user with the most is evicted |
//!
//! Format versions 4 and 5 have one pool, which evicts the reply that expires next.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};

use super::reply::{Fingerprint, Rejection, Reply, TRY_AGAIN};
use crate::collections::fair_share::Shares;
use crate::primitives::format::Since;
use crate::primitives::id::{LogIndex, NodeId};
use crate::primitives::time::{Span, Timestamp};

/// The size of the pool for long keys.
pub const MAX_CACHED_REPLIES: usize = 100_000;
/// The size of the pool for short keys. A node keeps its keys for 30 seconds, so this allows 66,000 requests a second.
pub const MAX_SHORT_REPLIES: usize = 2_000_000;
/// The longest `keep` of a short key.
pub const SHORT_KEEP: Span = Span::from_secs(3_600);
/// The maximum number of expired replies that one command removes. Takes about a millisecond.
const FORGET_AT_ONCE: usize = 1_024;

/// The sender of a request, and its idempotency key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestMeta {
    /// The user, for `updated_by`.
    pub by: Box<str>,
    /// From where the request came. `None` for requests of a node itself.
    pub origin: Option<RequestOrigin>,
    /// The key under which the reply is cached.
    pub key: Option<IdempotencyKey>,
}

/// The origin of a user's request, for the audit log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename = "Origin")]
pub struct RequestOrigin {
    /// The IP address of the client, or of the proxy in front of the node.
    pub address: Box<str>,
    /// The node that received the request.
    pub node: NodeId,
}

/// An idempotency key. The same key with the same fingerprint gets the first reply again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdempotencyKey {
    /// The client's text, at most 255 characters.
    pub text: Box<str>,
    /// The hash of method, path and body. A key that is reused for another request is rejected.
    pub fingerprint: Fingerprint,
    /// How long the reply is cached.
    pub keep: Span,
}

/// A condition that must hold for a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum Precondition {
    /// No condition.
    #[default]
    None,
    /// The object must not exist (`If-None-Match: *`).
    Absent,
    /// The last change must have this log index (`If-Match`).
    Unchanged(LogIndex),
}

impl Precondition {
    /// Checks the condition. `tag` is the log index of the last change, or `None` if the object does not
    /// exist. The proposer and the state machine both use this check.
    pub fn check(self, tag: Option<LogIndex>) -> Result<(), Rejection> {
        match (self, tag) {
            (Self::Absent, Some(_)) => Err(Rejection::AlreadyExists),
            (Self::Unchanged(_), None) => Err(Rejection::NotFound),
            (Self::Unchanged(expected), Some(tag)) if tag != expected => Err(Rejection::VersionConflict(tag)),
            _ => Ok(()),
        }
    }
}

/// A cached reply.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CachedReply {
    pub fingerprint: Fingerprint,
    pub reply: Reply,
    /// When the reply expires.
    pub until: Timestamp,
    /// Whether it is in the pool for short keys.
    pub is_short: Since<6, bool>,
}

/// All cached replies.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct IdempotencyCache {
    by_key: OrdMap<Arc<str>, Arc<CachedReply>>,
    /// Derived: both pools, by expiry.
    by_end: OrdSet<(Timestamp, Arc<str>)>,
    /// Derived: the pool for long keys, by user and expiry.
    long: Shares<(Timestamp, Arc<str>)>,
}

/// The pools of idempotency keys that a format version has, with their sizes.
#[derive(Debug, Clone, Copy)]
pub(crate) enum KeyPools {
    One(usize),
    Two { short: usize, long: usize },
}

impl IdempotencyCache {
    /// Returns the cached reply of this request, if there is one.
    /// Fails with [`Rejection::KeyReused`] if the key was used for another request.
    pub fn lookup(&self, request: &RequestMeta) -> Result<Option<Reply>, Rejection> {
        let Some(key) = &request.key else { return Ok(None) };
        match self.by_key.get(full_key(request, &key.text).as_str()) {
            None => Ok(None),
            Some(cached) if cached.fingerprint == key.fingerprint => Ok(Some(cached.reply.clone())),
            Some(_) => Err(Rejection::KeyReused),
        }
    }

    /// Returns the cached replies of the parts of this request, each with the name of the part. A request
    /// that takes several commands gives each command the key `{key}
    /// {part name}`.
    pub fn parts_of<'a>(&'a self, request: &'a RequestMeta) -> impl Iterator<Item = (&'a str, &'a Reply)> {
        let prefix =
            |key: &IdempotencyKey| -> Arc<str> { full_key(request, &format!("{}\n", key.text)).into() };
        let whole = request.key.as_ref().map(|key| (prefix(key), key.fingerprint));
        let parts = whole.map(|(whole, fingerprint)| {
            let from = self.by_key.range(whole.clone()..);
            from.map_while(move |(key, cached)| Some((key.strip_prefix(&*whole)?, cached)))
                .filter(move |(_, cached)| cached.fingerprint == fingerprint)
        });
        parts.into_iter().flatten().map(|(part, cached)| (part, &cached.reply))
    }

    /// Like [`IdempotencyCache::lookup`], for a request that is about to be applied.
    /// Also fails with [`Rejection::Limit`] if its reply could not be kept.
    pub(crate) fn admit(&self, request: &RequestMeta, pools: KeyPools) -> Result<Option<Reply>, Rejection> {
        let cached = self.lookup(request)?;
        let is_short = request.key.as_ref().is_some_and(|key| key.keep <= SHORT_KEEP);
        match pools {
            KeyPools::Two { short, .. } if is_short && cached.is_none() && self.short_len() >= short => {
                Err(Rejection::Limit(
                    format!(
                        "the cluster remembers {short} recent requests, and has no room for more; {TRY_AGAIN}"
                    )
                    .into(),
                ))
            }
            _ => Ok(cached),
        }
    }

    /// Caches a reply. Rejections are not cached, so a retry is evaluated again.
    pub(crate) fn store(&mut self, at: Timestamp, request: &RequestMeta, reply: &Reply, pools: KeyPools) {
        let Some(key) = &request.key else { return };
        if matches!(reply, Reply::Rejected(_)) {
            return;
        }
        let is_short = matches!(pools, KeyPools::Two { .. }) && key.keep <= SHORT_KEEP;
        if let KeyPools::Two { long, .. } = pools {
            while !is_short
                && self.long.len() >= long
                && let Some((_, oldest)) = self.long.next_to_evict().cloned()
            {
                self.remove(&oldest);
            }
        }
        let (fingerprint, until) = (key.fingerprint, at + key.keep);
        let cached = CachedReply { fingerprint, reply: reply.clone(), until, is_short: Since(is_short) };
        self.enter(full_key(request, &key.text).into(), cached);
    }

    /// Removes up to [`FORGET_AT_ONCE`] replies that have expired, or that exceed the size of a single pool.
    pub(crate) fn expire(&mut self, at: Timestamp, pools: KeyPools) {
        for _ in 0..FORGET_AT_ONCE {
            let is_overfull = matches!(pools, KeyPools::One(max) if self.by_key.len() > max);
            match self.by_end.get_min() {
                Some((until, key)) if *until <= at || is_overfull => self.remove(&key.clone()),
                _ => return,
            }
        }
    }

    fn remove(&mut self, key: &Arc<str>) {
        let Some(cached) = self.by_key.remove(key) else { return };
        let entry = (cached.until, key.clone());
        self.by_end.remove(&entry);
        if !cached.is_short.0 {
            self.long.remove(user_of(key), &entry);
        }
    }

    /// Returns the number of replies in the pool for short keys.
    pub fn short_len(&self) -> usize {
        self.by_key.len() - self.long.len()
    }

    /// Returns the number of replies in the pool for long keys.
    pub const fn long_len(&self) -> usize {
        self.long.len()
    }

    /// Returns when the oldest long key expires.
    pub fn oldest_long_until(&self) -> Option<Timestamp> {
        self.long.lowest().map(|(until, _)| *until)
    }

    /// Returns when the oldest long key of the user with the most expires. A full pool evicts it next.
    pub fn next_evicted_until(&self) -> Option<Timestamp> {
        self.long.next_to_evict().map(|(until, _)| *until)
    }

    /// Returns true if enough replies have expired to propose a command that only removes them.
    pub fn has_many_ended(&self, at: Timestamp) -> bool {
        let is_ended = |(until, _): &(Timestamp, Arc<str>)| *until <= at;
        // The first one is found quickly, and has usually not expired.
        self.by_end.get_min().is_some_and(is_ended)
            && self.by_end.iter().nth(FORGET_AT_ONCE).is_some_and(is_ended)
    }

    pub(crate) fn enter(&mut self, key: Arc<str>, cached: CachedReply) {
        self.by_end.insert((cached.until, key.clone()));
        if !cached.is_short.0 {
            self.long.insert(user_of(&key), (cached.until, key.clone()));
        }
        self.by_key.insert(key, Arc::new(cached));
    }

    /// Returns all cached replies in the order of their keys.
    pub fn iter(&self) -> impl Iterator<Item = (&Arc<str>, &Arc<CachedReply>)> {
        self.by_key.iter()
    }

    pub fn len(&self) -> usize {
        self.by_key.len()
    }

    pub fn is_empty(&self) -> bool {
        self.by_key.is_empty()
    }
}

/// Prefixes the key with the user, so that the keys of two users never collide.
fn full_key(request: &RequestMeta, text: &str) -> String {
    [&request.by, "\n", text].concat()
}

fn user_of(full_key: &str) -> &str {
    full_key.split_once('\n').map_or(full_key, |(user, _)| user)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn has_many_ended_is_false_after_expired_replies_are_removed() {
        let (mut requests, pools) = (IdempotencyCache::default(), KeyPools::One(MAX_CACHED_REPLIES));
        let (put, ended) = (Timestamp::from_millis(1_000), Timestamp::from_millis(61_000));
        for n in 0..2 * FORGET_AT_ONCE {
            let key = IdempotencyKey {
                text: n.to_string().into(),
                fingerprint: [0; 16],
                keep: Span::from_secs(60),
            };
            requests.store(
                put,
                &RequestMeta { origin: None, by: "a".into(), key: Some(key) },
                &Reply::Deleted(true),
                pools,
            );
        }
        assert!(!requests.has_many_ended(put) && requests.has_many_ended(ended));
        requests.expire(ended, pools);
        assert_eq!(requests.len(), FORGET_AT_ONCE);
        assert!(!requests.has_many_ended(ended));
    }
}
