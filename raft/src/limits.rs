//! The sizes of the batches and queues of consensus.
//!
//! They are parameters so that tests can choose tiny ones. With the sizes of production, a test would rarely fill a
//! queue or split a batch, and would miss the bugs that need it.

use campanile_storage::log::Limits as LogLimits;

/// Nodes of one cluster can have different limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    pub log: LogLimits,
    /// The maximum number of entries in one append, to the log or to a peer.
    pub append_entries: usize,
    /// The maximum bytes of entries in one append to a peer. A larger entry is sent alone. A peer syncs them all before
    /// it responds, so the default is one batch of its log.
    pub append_bytes: usize,
    /// The size to which appends shrink on a slow link. The default takes half a second at 64 KiB per second, so that a
    /// ping behind it is still answered in time.
    pub min_append_bytes: usize,
    /// The number of proposals and requests of peers that can wait for openraft. A further proposal fails as busy.
    pub queued_requests: usize,
    /// The number of results of openraft's own tasks that can wait for it.
    pub queued_notifications: usize,
    /// The number of batches of entries that can wait for the state machine.
    pub queued_applies: usize,
    /// The bytes of ledger rows that a snapshot transfer or a backup reads or stages at once.
    pub page_bytes: usize,
    /// The size of a chunk of a snapshot transfer.
    pub chunk_bytes: usize,
    /// The number of chunks that can wait between disk and socket.
    pub queued_chunks: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            log: LogLimits::default(),
            append_entries: 4_096,
            append_bytes: 1 << 20,
            min_append_bytes: 32 << 10,
            queued_requests: 4_096,
            queued_notifications: 65_536,
            queued_applies: 1_024,
            page_bytes: 256 << 10,
            chunk_bytes: 256 << 10,
            queued_chunks: 4,
        }
    }
}
