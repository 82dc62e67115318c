//! Works out which idempotency keys a full table may have dropped. Only their requests may act a second time.
//!
//! The table drops the key that expires first. Keys that a node generates, and those of leases, are not in it.

use std::collections::{BTreeMap, BTreeSet};

use campanile_core::machine::command::{IdempotencyKey, Operation, RequestMeta};
use campanile_core::model::reply::Reply;
use campanile_core::primitives::time::Timestamp;

use super::is_admitted;
use crate::history::CommittedEntry;

/// How the keys of clients begin in the log, so that they never match keys that nodes generate.
pub(super) const CLIENT_PREFIX: &str = "c:";

/// A reply that the state machine must remember.
pub(super) struct KeyedReply<'a> {
    pub(super) key: &'a IdempotencyKey,
    pub(super) reply: Reply,
    /// Whether the entry created rows. Always false for leases and timers, whose rows cannot be assigned to one
    /// request.
    pub(super) has_rows: bool,
    is_lease: bool,
}

/// Returns the replies of an entry that have a key. Rejections are not remembered, nor an empty list of leases unless
/// the request asks for that.
pub(super) fn keyed_replies<'a>(step: &CommittedEntry<'a>) -> Vec<KeyedReply<'a>> {
    let mut replies = Vec::new();
    let mut add = |request: &'a RequestMeta, reply, has_rows, is_lease| {
        replies.extend(request.key.as_ref().map(|key| KeyedReply { key, reply, has_rows, is_lease }));
    };
    match (&step.command.body, step.reply) {
        _ if !is_admitted(step) => {}
        (Operation::LeaseOps(work), Reply::LeaseOpsResult(worked)) => {
            for (take, taken) in work.takes.iter().zip(&worked.taken) {
                if let Some(leased) =
                    taken.as_ref().ok().filter(|leased| !leased.is_empty() || take.is_final.0)
                {
                    add(&take.request, Reply::Leased(leased.clone()), false, true);
                }
            }
            for (change, changed) in work.timers.0.iter().zip(&worked.timers.0) {
                if let Ok(changed) = changed {
                    add(&change.request, Reply::Timers(changed.clone()), false, false);
                }
            }
        }
        (_, Reply::Rejected(_)) => {}
        (body, reply) => {
            body.request()
                .into_iter()
                .for_each(|request| add(request, reply.clone(), !step.rows.is_empty(), false));
        }
    }
    replies
}

/// A model of the table, built from the commands and their replies.
#[derive(Debug, Default)]
pub(super) struct DroppedKeys {
    /// The keys in the table, ordered by expiry.
    held: BTreeSet<(Timestamp, Box<str>)>,
    ends: BTreeMap<Box<str>, Timestamp>,
    dropped: BTreeSet<Box<str>>,
}

impl DroppedKeys {
    /// Returns whether the entries so far may have pushed a key out of the table.
    pub(super) fn may_have_dropped(&self, text: &str) -> bool {
        self.dropped.contains(text)
    }

    /// Adds the keys of an entry.
    pub(super) fn observe(&mut self, step: &CommittedEntry<'_>) {
        let now = step.command.at;
        for KeyedReply { key, is_lease, .. } in keyed_replies(step) {
            let is_own = is_lease || !key.text.starts_with(CLIENT_PREFIX);
            let is_held =
                self.ends.get(&key.text).is_some_and(|end| *end > now) && !self.may_have_dropped(&key.text);
            if is_held || is_own {
                continue;
            }
            self.ends.insert(key.text.clone(), now + key.keep);
            self.held.insert((now + key.keep, key.text.clone()));
        }
        while self.held.len() > step.before.capacities().replies
            && let Some((end, text)) = self.held.pop_first()
        {
            // Removing an expired key is not an eviction. Among keys that expire together, any may have been evicted.
            if end > now {
                let equal = self.held.iter().take_while(|(other, _)| *other == end);
                self.dropped.extend(equal.map(|(_, text)| text.clone()).chain([text]));
            }
        }
    }
}
