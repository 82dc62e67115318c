//! Collects the replies in the log by the idempotency key of the request, to compare them with the responses that
//! clients got.

use std::collections::BTreeMap;

use campanile_core::model::reply::Reply;
use campanile_core::primitives::time::{Span, Timestamp};

use super::dropped_keys::{CLIENT_PREFIX, DroppedKeys, KeyedReply, keyed_replies};
use crate::history::{CommittedEntry, SimMillis};

/// A reply in the log.
#[derive(Debug, Clone)]
pub(super) struct LoggedReply {
    /// The log index.
    pub(super) index: u64,
    /// When the first node had applied it.
    pub(super) seen: SimMillis,
    /// The log's time.
    pub(super) at: Timestamp,
    /// How long the key is remembered.
    pub(super) keep: Span,
    pub(super) reply: Reply,
    /// Whether the entry created rows. Always false for leases, results and timers, whose rows cannot be assigned to
    /// one request.
    pub(super) has_rows: bool,
    /// Whether a full table may have dropped the key by this entry.
    pub(super) may_be_new: bool,
}

/// The replies by key. A request that needs several commands has one part for each.
#[derive(Debug, Default)]
pub(super) struct LoggedReplies {
    by_key: BTreeMap<Box<str>, BTreeMap<Box<str>, Vec<LoggedReply>>>,
    dropped: DroppedKeys,
}

impl LoggedReplies {
    /// Adds an entry.
    pub(super) fn observe(&mut self, step: &CommittedEntry<'_>) {
        self.dropped.observe(step);
        for KeyedReply { key, reply, has_rows, .. } in keyed_replies(step) {
            let (whole, part) = key.text.split_once('\n').unwrap_or((&key.text, ""));
            let logged = LoggedReply {
                index: step.index,
                seen: step.seen,
                at: step.command.at,
                keep: key.keep,
                reply,
                has_rows,
                may_be_new: self.dropped.may_have_dropped(&key.text),
            };
            let parts = self.by_key.entry(whole.into()).or_default();
            parts.entry(part.into()).or_default().push(logged);
        }
    }

    /// Returns the replies for the key of a client, and for its parts.
    pub(super) fn for_key<'a>(&'a self, key: &str) -> impl Iterator<Item = &'a LoggedReply> + use<'a> {
        let parts = self.by_key.get(format!("{CLIENT_PREFIX}{key}").as_str());
        parts.into_iter().flat_map(|parts| parts.values().flatten())
    }

    /// Returns each key of a client or a node, each part, and its replies, in the order of the log.
    pub(super) fn each(&self) -> impl Iterator<Item = (&str, &[LoggedReply])> {
        self.by_key.iter().flat_map(|(key, parts)| {
            let key = key.strip_prefix(CLIENT_PREFIX).unwrap_or(key);
            parts.values().map(move |replies| (key, &**replies))
        })
    }
}
