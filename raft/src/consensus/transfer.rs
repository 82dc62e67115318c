//! Leadership transfer to a voter that can take over.
//!
//! openraft stops proposing as soon as a transfer is requested, and the leader never proposes again in that term. If
//! the successor does not take over in time, the voters elect a leader, which may be the old one.

use std::sync::Arc;
use std::time::Duration;

use campanile_core::id::NodeId;
use futures_util::future::BoxFuture;

use super::{Consensus, Inner, MembershipError};

/// The maximum time for openraft to accept a transfer that the disk watchdog requests.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

impl Consensus {
    /// Transfers the leadership to another voter. Returns when the transfer is requested. It is complete when this node
    /// has lost its [`crate::Proposer`]. Fails with [`MembershipError::Failed`] if `to` leads already, does not vote,
    /// or does not respond.
    pub async fn transfer(&self, to: NodeId) -> Result<(), MembershipError> {
        let status = self.status();
        if status.leader != Some(self.0.node) {
            return Err(MembershipError::NotLeader);
        }
        let refused = |why: &str| Err(MembershipError::Failed(format!("node {to} {why}")));
        match status.members.iter().find(|member| member.node == to) {
            None => return Err(MembershipError::NoSuchNode(to)),
            Some(_) if to == self.0.node => return refused("is the leader already"),
            Some(member) if !member.voter => return refused("does not vote yet: only a voter can lead"),
            Some(member) if member.answers() == Some(false) => return refused("does not answer the leader"),
            Some(_) => {}
        }
        request(&self.0, to).await
    }
}

async fn request(inner: &Inner, to: NodeId) -> Result<(), MembershipError> {
    let requested = inner.raft.trigger().transfer_leader(to.0).await;
    requested.map_err(|error| MembershipError::Failed(error.to_string()))
}

/// Returns the function that the disk watchdog calls to transfer the leadership of this node.
pub(crate) fn disk_watchdog_transfer(
    inner: &Arc<Inner>,
) -> impl FnMut() -> BoxFuture<'static, bool> + Send + use<> {
    let inner = Arc::downgrade(inner);
    move || {
        let inner = inner.upgrade();
        Box::pin(async move {
            match inner {
                Some(inner) => transfer_leadership(&Consensus::new(inner)).await,
                None => false,
            }
        })
    }
}

/// Transfers the leadership to the voter that answers and lags least. Returns whether the transfer was requested.
async fn transfer_leadership(consensus: &Consensus) -> bool {
    let status = consensus.status();
    if status.leader != Some(status.node) {
        return false;
    }
    let Some(to) = status.successor(|_| true) else { return false };
    match tokio::time::timeout(REQUEST_TIMEOUT, consensus.transfer(to)).await {
        Ok(Ok(())) => {
            tracing::warn!(to = to.0, "leadership transferred because the disk hangs");
            true
        }
        Ok(Err(error)) => {
            tracing::debug!(%error, "cannot transfer the leadership yet");
            false
        }
        Err(_) => false,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use campanile_core::time::Timestamp;
    use tokio::net::TcpListener;
    use tokio::time::timeout;

    use super::*;
    use crate::Options;

    /// This happens if the successor is removed at the same moment.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_leader_without_a_successor_leads_again() {
        let (dir, listener) = (tempfile::tempdir().unwrap(), TcpListener::bind("127.0.0.1:0").await.unwrap());
        let address = listener.local_addr().unwrap().to_string();
        let clock = Arc::new(|| Timestamp::from_millis(1_000));
        let consensus =
            Consensus::start(Options::new("alpha", dir.path(), &address, clock), listener).await.unwrap();
        let mut proposers = consensus.proposer();
        let within = Duration::from_secs(30);
        let proposer =
            timeout(within, proposers.wait_for(Option::is_some)).await.unwrap().unwrap().clone().unwrap();
        request(&consensus.0, NodeId(2)).await.unwrap();
        let later =
            proposers.wait_for(|next| next.as_ref().is_some_and(|next| next.epoch() > proposer.epoch()));
        assert!(timeout(within, later).await.is_ok());
        consensus.stop().await;
    }
}
