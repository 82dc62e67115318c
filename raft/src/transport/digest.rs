//! Requests the digest of a peer's ledger at an entry, and the hashes of its state.
//!
//! A peer responds from its files, even while its state machine is busy. So two nodes can request each other's digest
//! while both apply an entry. [`crate::ledger_check`] compares the digests.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use campanile_storage::StorageError;
use campanile_storage::ledger::{Digest, LedgerReader, Position};
use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};

use super::client::{PeerClient, Target};
use super::{Purpose, message, path};
use crate::state_hash::StateHash;
use crate::types::Peer;
use crate::view::AppliedState;

/// The timeout of a request. The peer reads 32 KiB, or scans a segment once.
const TIMEOUT: Duration = Duration::from_secs(2);
/// A summary comes from memory. A silent node delays each snapshot, backup and verification by this time.
const SUMMARY_TIMEOUT: Duration = Duration::from_secs(1);

/// Requests the digest of the ledger at an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct DigestRequest {
    pub index: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum DigestResponse {
    /// The ledger does not reach the entry yet.
    NotYet,
    /// Retention has dropped the rows up to the entry.
    Dropped,
    /// The ledger has no rows up to the entry.
    Empty,
    /// The last row up to the entry, and its running hash.
    At {
        /// The log index of the row's entry.
        index: u64,
        /// The number of the row within its entry.
        n: u32,
        hash: [u8; 16],
    },
}

/// Requests the digest from a node. Returns `None` if the node does not respond in time.
pub type FetchDigest =
    Arc<dyn Fn(u64, &Peer, u64) -> BoxFuture<'static, Option<DigestResponse>> + Send + Sync>;

/// What a node offers for a comparison.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaSummary {
    /// The last entry for which it has a digest.
    pub applied: u64,
    /// The last hashes of its state, the newest first.
    pub states: Vec<StateHash>,
}

/// Returns the entry up to which the ledger is complete. The rows of an entry are written at once, and before the state
/// is published.
pub(crate) fn applied(reader: &LedgerReader, view: &AppliedState) -> u64 {
    view.applied().0.max(reader.head().index())
}

/// Returns the response of this node. Blocking.
pub fn respond(
    reader: &LedgerReader,
    view: &AppliedState,
    call: DigestRequest,
) -> Result<DigestResponse, StorageError> {
    if applied(reader, view) < call.index {
        return Ok(DigestResponse::NotYet);
    }
    Ok(reader.digest_at(call.index)?.map_or(DigestResponse::Dropped, DigestResponse::from))
}

impl From<Digest> for DigestResponse {
    fn from(end: Digest) -> Self {
        match end.position {
            Some(Position { index, n }) => Self::At { index, n, hash: end.hash },
            None => Self::Empty,
        }
    }
}

/// Returns a function that requests digests over the network.
pub(crate) fn fetcher(client: Arc<PeerClient>) -> FetchDigest {
    Arc::new(move |node, peer, index| {
        let (client, target) = (Arc::clone(&client), Target { address: peer.peer_address.clone(), node });
        Box::pin(async move {
            let call = message::encode(&DigestRequest { index });
            let response = client.request(&target, Purpose::Forward, path::LEDGER_END, call, TIMEOUT).await;
            message::decode(&response.ok()?).ok()
        })
    })
}

/// Requests the summary of a member. Returns `None` without a valid response.
pub(crate) async fn fetch_summary(client: &PeerClient, (node, peer): &(u64, Peer)) -> Option<ReplicaSummary> {
    let target = Target { address: peer.peer_address.clone(), node: *node };
    let request =
        client.request(&target, Purpose::Forward, path::REPLICA_SUMMARY, Bytes::new(), SUMMARY_TIMEOUT);
    message::decode(&request.await.ok()?).ok()
}
