//! Forwards requests of the node to other members, which answer them with their own handler.

use std::time::Duration;

use bytes::Bytes;
use campanile_core::id::NodeId;

use super::{Consensus, ForwardError};
use crate::transport::client::Target;
use crate::transport::{Purpose, path};

impl Consensus {
    /// Forwards a request to the leader and returns the response of its handler. Waits for a leader to be known. The
    /// whole call takes at most `within`. Fails at once if this node leads: the caller must then process the request
    /// here.
    pub async fn forward(&self, request: Bytes, within: Duration) -> Result<Bytes, ForwardError> {
        let started = tokio::time::Instant::now();
        let leader = tokio::time::timeout(within, self.wait_for_leader()).await;
        let target = leader.map_err(|_| ForwardError::NotSent("no node is known to lead".into()))?;
        if target.node == self.0.node.0 {
            return Err(ForwardError::NotSent("this node is the leader".into()));
        }
        self.forward_to(&target, request, within.saturating_sub(started.elapsed())).await
    }

    /// Sends a request to one member and returns the response of its handler for forwarded requests.
    pub async fn send_to(
        &self,
        node: NodeId,
        request: Bytes,
        within: Duration,
    ) -> Result<Bytes, ForwardError> {
        let address = self.0.peer_service.address_of(node.0);
        let address = address.ok_or_else(|| ForwardError::NotSent(format!("there is no node {node}")))?;
        self.forward_to(&Target { address, node: node.0 }, request, within).await
    }

    async fn forward_to(
        &self,
        target: &Target,
        request: Bytes,
        within: Duration,
    ) -> Result<Bytes, ForwardError> {
        let response = self.0.client.request(target, Purpose::Forward, path::FORWARD, request, within).await;
        response.map_err(|error| match error.is_unhandled() {
            true => ForwardError::NotSent(error.to_string()),
            false => ForwardError::Unknown(error.to_string()),
        })
    }

    async fn wait_for_leader(&self) -> Target {
        let mut metrics = self.0.raft.server_metrics();
        loop {
            if let Some((leader, peer)) = self.leader() {
                return Target { address: peer.peer_address, node: leader.0 };
            }
            if metrics.changed().await.is_err() {
                // openraft has stopped, so this node never learns of a new leader. The caller's timeout ends this wait.
                std::future::pending::<()>().await;
            }
        }
    }
}
