//! Requests the digest of a peer's ledger at an entry.
//!
//! A peer responds from its files, even while its state machine is busy. So two nodes can request each other's digest
//! while both apply an entry. [`crate::ledger_check`] compares the digests.

use std::sync::Arc;
use std::time::Duration;

use campanile_storage::StorageError;
use campanile_storage::ledger::{Digest, LedgerReader, Position};
use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};

use super::client::{PeerClient, Target};
use super::{Purpose, message, path};
use crate::types::Peer;

/// The timeout of a request. The peer reads 32 KiB, or scans a segment once.
const TIMEOUT: Duration = Duration::from_secs(2);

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

/// Returns the response of this node. Blocking.
pub fn respond(reader: &LedgerReader, call: DigestRequest) -> Result<DigestResponse, StorageError> {
    // The rows of an entry are written at once, so a ledger with one of them has all of them.
    if reader.head().index() < call.index {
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
