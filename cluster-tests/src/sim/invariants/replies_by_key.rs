//! Collects the replies in the log by the idempotency key of the request, to compare them with the responses that
//! clients got.

use std::collections::BTreeMap;

use campanile_core::command::{IdempotencyKey, Operation, RequestMeta};
use campanile_core::reply::Reply;
use campanile_core::time::{Span, Timestamp};

use super::is_admitted;
use crate::sim::history::{CommittedEntry, SimMillis};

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
    /// The reply.
    pub(super) reply: Reply,
    /// Whether the entry created rows. Always false for leases, results and timers, whose rows cannot be assigned to one
    /// request.
    pub(super) has_rows: bool,
}

/// The replies by key. A request that needs several commands has one part for each.
#[derive(Debug, Default)]
pub(super) struct LoggedReplies {
    by_key: BTreeMap<Box<str>, BTreeMap<Box<str>, Vec<LoggedReply>>>,
}

impl LoggedReplies {
    /// Adds an entry. Rejections are not remembered; a retry is evaluated again.
    pub(super) fn observe(&mut self, step: &CommittedEntry<'_>) {
        if !is_admitted(step) {
            return;
        }
        if let (Operation::LeaseOps(work), Reply::LeaseOpsResult(worked)) = (&step.command.body, step.reply) {
            for (take, taken) in work.takes.iter().zip(&worked.taken) {
                // An empty lease response is not remembered either.
                if let Ok(leased) = taken
                    && !leased.is_empty()
                {
                    self.enter(step, &take.request, Reply::Leased(leased.clone()), false);
                }
            }
            for (change, changed) in work.timers.0.iter().zip(&worked.timers.0) {
                if let Ok(changed) = changed {
                    self.enter(step, &change.request, Reply::Timers(changed.clone()), false);
                }
            }
        } else if let Some(request) = step.command.body.request()
            && !matches!(step.reply, Reply::Rejected(_))
        {
            self.enter(step, request, step.reply.clone(), !step.rows.is_empty());
        }
    }

    fn enter(&mut self, step: &CommittedEntry<'_>, request: &RequestMeta, reply: Reply, has_rows: bool) {
        // Keys from clients have a prefix, so that they never match keys that nodes generate.
        let Some(IdempotencyKey { text, keep, .. }) = &request.key else { return };
        let Some(text) = text.strip_prefix("c:") else { return };
        let (whole, part) = text.split_once('\n').unwrap_or((text, ""));
        let logged = LoggedReply {
            index: step.index,
            seen: step.seen,
            at: step.command.at,
            keep: *keep,
            reply,
            has_rows,
        };
        let parts = self.by_key.entry(whole.into()).or_default();
        parts.entry(part.into()).or_default().push(logged);
    }

    /// Returns the replies for a key and its parts.
    pub(super) fn of<'a>(&'a self, key: &str) -> impl Iterator<Item = &'a LoggedReply> {
        self.by_key.get(key).into_iter().flat_map(|parts| parts.values().flatten())
    }

    /// Returns each key, each part, and its replies, in the order of the log.
    pub(super) fn each(&self) -> impl Iterator<Item = (&str, &[LoggedReply])> {
        self.by_key.iter().flat_map(|(key, parts)| parts.values().map(move |replies| (&**key, &**replies)))
    }
}
