//! Adapts the size of appends to the bandwidth of a link.
//!
//! openraft reads up to 1 MiB for an append. On a slow link that takes longer than any timeout that also detects a lost peer, and
//! the same entries would be sent again and again. So an append is split into parts, whose size follows the time that the
//! previous ones took.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use openraft::raft::AppendEntriesRequest;

use crate::encoding::ENTRY_HEADER;
use crate::log::APPEND_BYTES;
use crate::types::{Entry, Payload, TypeConfig};

/// Half a second at 64 KiB per second, so that a ping behind it is still answered in time.
const MIN_BYTES: usize = 32 << 10;

type Append = AppendEntriesRequest<TypeConfig>;

/// The maximum bytes of entries in an append to one peer. A larger entry is sent alone. Clones share it. openraft reads
/// up to 1 MiB for an append. On a slow link that takes longer than any timeout that also detects a lost peer, and the
/// same entries would be sent again and again. So an append is split into parts, whose size follows the time that the
/// previous ones took.
#[derive(Debug, Clone)]
pub(super) struct AppendSize(Arc<AtomicUsize>);

impl AppendSize {
    /// Starts small, because an append that is too large blocks a slow link even after it has timed out.
    pub(super) fn new() -> Self {
        Self(Arc::new(AtomicUsize::new(MIN_BYTES)))
    }

    /// Returns the parts of an append. Each is cut when it is needed, with the size at that time.
    pub(super) fn split(&self, whole: Append) -> impl Iterator<Item = Append> + use<> {
        let (size, mut rest) = (self.clone(), Some(whole));
        std::iter::from_fn(move || {
            let (mut part, limit, mut bytes) = (rest.take()?, size.0.load(Ordering::Relaxed), 0);
            let fits = |entry: &&Entry| {
                bytes += size_of_entry(entry);
                bytes <= limit
            };
            let count = part.entries.iter().take_while(fits).count().max(1);
            if count < part.entries.len() {
                let entries = part.entries.split_off(count);
                let (vote, leader_commit) = (part.vote, part.leader_commit);
                rest = Some(Append { vote, prev_log_id: part.last_log_id(), entries, leader_commit });
            }
            Some(part)
        })
    }

    /// Adapts the size after an append of `bytes`. `took` is `None` if it has failed. An append should take between half of
    /// `target` and all of it.
    pub(super) fn adapt(&self, bytes: usize, took: Option<Duration>, target: Duration) {
        let size = self.0.load(Ordering::Relaxed);
        let next = match took {
            Some(took) if took < target / 2 => size.max(2 * bytes),
            Some(took) if took <= target => size,
            _ => size / 2,
        };
        self.0.store(next.clamp(MIN_BYTES, APPEND_BYTES), Ordering::Relaxed);
    }
}

fn size_of_entry(entry: &Entry) -> usize {
    match &entry.payload {
        Payload::Normal(proposal) => ENTRY_HEADER + proposal.bytes().len(),
        Payload::Blank | Payload::Membership(_) => ENTRY_HEADER,
    }
}
