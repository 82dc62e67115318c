//! Limits the timestamps of log entries.
//!
//! ```text
//!   at = max( min(now, limit(now, log's time, the other voters' clocks)), last timestamp, log's time )
//! ```
//! The log's time never goes back: one entry with a timestamp an hour ahead would stop every schedule for an hour. So
//! every timestamp is limited here, also that of a new epoch. The node decides what is too far ahead, from the clock
//! readings that this crate has.

use std::sync::Arc;

use campanile_core::primitives::id::NodeId;
use campanile_core::primitives::time::Timestamp;

use crate::transport::peer_info::{PeerClock, Peers};

/// Returns the latest timestamp that an entry may carry. The arguments are a current reading of the wall clock, the
/// log's time, and the last reading of each other voter's clock. It is called for every proposal, so it must be fast
/// and must not propose.
pub type TimestampLimit = Arc<dyn Fn(Timestamp, Timestamp, &[Option<PeerClock>]) -> Timestamp + Send + Sync>;

/// Limits the timestamps of one node.
pub struct TimestampLimiter {
    pub(crate) node: NodeId,
    pub(crate) peers: Arc<Peers>,
    pub(crate) limit: TimestampLimit,
}

impl TimestampLimiter {
    /// Returns the clock readings of the other voters. Empty if this node does not vote.
    pub(crate) fn others(&self, voters: impl Iterator<Item = u64>) -> Vec<Option<PeerClock>> {
        let (own, others): (Vec<u64>, Vec<u64>) = voters.partition(|voter| *voter == self.node.0);
        match own.is_empty() {
            true => Vec::new(),
            false => others.into_iter().map(|voter| self.peers.get(NodeId(voter)).clock).collect(),
        }
    }

    /// Returns `now`, or the latest allowed timestamp if that is earlier. `log` is the log's time.
    pub(crate) fn clamp(
        &self,
        now: Timestamp,
        log: Timestamp,
        voters: impl Iterator<Item = u64>,
    ) -> Timestamp {
        now.min((self.limit)(now, log, &self.others(voters)))
    }
}
