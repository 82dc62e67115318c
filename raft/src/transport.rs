//! The network protocol between peers: HTTP/2 over mutual TLS, with one connection per peer and purpose. Without TLS,
//! both sides prove before the first request that they know the cluster secret; see [`handshake`].
//!
//! ```text
//!   PeerNetwork (for openraft)  --+
//!   hello, join, forward, …     --+--> PeerClient -> HttpPool ==HTTP/2==> server -> PeerAuth -> PeerService
//! ```
//! This module makes no decisions about the cluster. It carries requests and responses, authenticates the
//! sender, and enforces timeouts.
//!
//! Every request contains its wire version, its cluster, its sender and its receiver; see [`auth`]. Every response
//! reports the wall clock, the tz data and the format versions of its sender; see [`peer_info`].

pub mod auth;
pub(crate) mod certificate;
pub mod client;
pub mod digest;
pub mod handshake;
pub mod hello;
pub mod link;
pub mod message;
pub mod network;
pub mod peer_info;
pub mod pool;
pub mod server;
pub mod snapshot_stream;
pub(crate) mod tls;

use std::time::Duration;

/// The purpose of a connection. Each has its own connection, so that large or slow requests never delay a
/// heartbeat.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Purpose {
    /// Heartbeats only. They are small, and a late one can cause an election.
    Heartbeat,
    Append,
    /// Votes, pre-votes and leadership transfers.
    Vote,
    /// Snapshots with their ledgers.
    Snapshot,
    /// Requests outside of Raft: hello, join, read index, forwarded requests.
    Forward,
}

/// The maximum size of a request or response, in bytes. Large enough for an append of
/// [`crate::Limits::append_bytes`] with one more entry and its header. Snapshots and forwarded requests have
/// other limits.
pub const BODY_LIMIT: usize = 4 << 20;

/// The maximum size of a forwarded request or its response: 128 MiB, enough for a set of 100,000 schedules.
pub const FORWARD_LIMIT: usize = 128 << 20;

/// Returns the maximum size of a request to a path, and of its response.
pub fn body_limit(to: &str) -> usize {
    if to == path::FORWARD { FORWARD_LIMIT } else { BODY_LIMIT }
}

/// The idle time after which a connection is pinged, and the timeout of the ping. Without it, a connection
/// stays dead after a partition has healed, until TCP's own backoff ends.
pub const KEEP_ALIVE: Duration = Duration::from_millis(1_000);

/// The bytes of a request that can be in flight, which is the size of one append. HTTP/2's default of 64 KiB would add
/// a round trip every 64 KiB.
pub(crate) const WINDOW: u32 = 1 << 20;

/// The slowest link for which the timeouts allow, in bytes per second.
const SLOWEST_LINK: u32 = 32 << 10;

/// The timeout of a ping on a connection that may carry a snapshot. The ping or its response waits behind a whole
/// window.
const SNAPSHOT_PING_TIMEOUT: Duration = Duration::from_secs((WINDOW / SLOWEST_LINK) as u64);

pub mod path {
    /// Appends entries, or sends a heartbeat.
    pub const APPEND: &str = "/raft/append";
    pub const VOTE: &str = "/raft/vote";
    /// Asks whether the peer would grant a vote.
    pub const PRE_VOTE: &str = "/raft/pre-vote";
    pub const TRANSFER: &str = "/raft/transfer";
    /// Asks which rows of a snapshot's ledger a node has already.
    pub const SNAPSHOT_OFFER: &str = "/raft/snapshot-offer";
    /// Sends a snapshot with its ledger.
    pub const SNAPSHOT: &str = "/raft/snapshot";
    /// Tells a node that its log lacks an entry that it has acknowledged.
    pub const REVERTED: &str = "/raft/reverted";
    /// Returns the identity of a node.
    pub const HELLO: &str = "/peer/hello";
    pub const JOIN: &str = "/peer/join";
    /// Returns the index that a node must have applied before a linearizable read.
    pub const READ_INDEX: &str = "/peer/read-index";
    /// Returns the digest of the ledger at an entry.
    pub const LEDGER_END: &str = "/peer/ledger-end";
    /// Returns how far a node has applied the log, and the hashes of its state.
    pub const REPLICA_SUMMARY: &str = "/peer/replica-summary";
    /// Forwards a request of the node.
    pub const FORWARD: &str = "/peer/forward";
}
