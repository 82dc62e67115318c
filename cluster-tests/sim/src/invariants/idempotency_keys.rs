//! A request is applied once, however often it is sent with the same key. Each attempt gets the first response, even
//! after a failover. That holds for the keys of clients, of workers and of nodes, unless a full table has dropped the
//! key (see [`super::dropped_keys`]).

use super::replies_by_key::{LoggedReplies, LoggedReply};
use super::{Findings, Invariant};
use crate::history::{CommittedEntry, FinalState};

#[derive(Debug, Default)]
pub(super) struct IdempotencyKeys {
    replies: LoggedReplies,
}

impl Invariant for IdempotencyKeys {
    fn name(&self) -> &'static str {
        "an idempotency key acts once"
    }

    fn step(&mut self, step: &CommittedEntry<'_>, _: &mut Findings) {
        self.replies.observe(step);
    }

    fn end(&mut self, _: &FinalState<'_>, found: &mut Findings) {
        for (key, replies) in self.replies.each() {
            let mut first: Option<&LoggedReply> = None;
            for logged in replies {
                match first {
                    // After the retention time, the key can be used for another request.
                    Some(first) if logged.at < first.at + first.keep && !logged.may_be_new => {
                        if logged.has_rows || logged.reply != first.reply {
                            found.add(self.name(), || {
                                let (old, new) = (&first.reply, &logged.reply);
                                format!(
                                    "the key {key} was answered {old:?} by entry {} and {new:?} by {}",
                                    first.index, logged.index
                                )
                            });
                        }
                    }
                    _ => first = Some(logged),
                }
            }
        }
    }
}
