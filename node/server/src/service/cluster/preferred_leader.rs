//! Transfers the leadership to the node that `cluster.preferred_leader` names.
//!
//! The preferred node asks for the leadership in its report while it is able to lead. A node that considers itself
//! preferred never hands it over here, so nodes with different configurations cannot pass it back and forth.

use std::sync::Arc;
use std::time::Duration;

use campanile_api::cluster::Node;
use campanile_core::primitives::id::NodeId;
use campanile_raft::runtime;
use tokio::time::{Instant, sleep};

use crate::cluster::peer::node_report;
use crate::service::Service;

/// Time between two checks. A node must be ready in two in a row.
const INTERVAL: Duration = Duration::from_secs(5);
/// The longest pause after a failed transfer.
const MAX_BACKOFF: Duration = Duration::from_secs(600);
/// The maximum number of log entries that it may be behind.
const MAX_LAG: u64 = 1_000;

impl Service {
    /// Transfers the leadership whenever this node leads and the preferred one is ready. Never returns.
    pub(crate) async fn serve_preferred_leader(self: Arc<Self>) {
        let mut before = None;
        let mut backoff = INTERVAL;
        let mut tried_at = Instant::now();
        loop {
            sleep(runtime::poll_interval(INTERVAL)).await;
            let ready = self.ready_preferred_leader().await;
            let Some(to) = std::mem::replace(&mut before, ready).filter(|before| ready == Some(*before))
            else {
                continue;
            };
            if tried_at.elapsed() > 2 * MAX_BACKOFF {
                backoff = INTERVAL;
            }
            tried_at = Instant::now();
            match self.transfer_to(to).await {
                Ok(()) => tracing::info!(to = to.0, "leadership transferred to the preferred leader"),
                Err(error) => {
                    tracing::warn!(%error, "cannot transfer the leadership to the preferred leader");
                    // Each failure costs an election.
                    backoff = MAX_BACKOFF.min(4 * backoff);
                    sleep(backoff).await;
                }
            }
        }
    }

    /// Transfers the leadership, and waits for the result.
    async fn transfer_to(&self, to: NodeId) -> Result<(), String> {
        let epoch = self.cluster.state().epoch();
        self.cluster.transfer_leadership(Some(to)).await.map_err(|error| error.to_string())?;
        let state =
            self.replica.wait_for_state(self.replica.write_deadline(), |state| state.epoch() > epoch).await;
        match state.map(|state| state.current_leader().node) {
            Some(leader) if leader == to => Ok(()),
            Some(leader) => Err(format!("node {to} has not taken over, and node {leader} leads")),
            None => Err(format!("node {to} has not taken over")),
        }
    }

    async fn ready_preferred_leader(&self) -> Option<NodeId> {
        if !self.cluster.is_leader() || self.cluster.is_preferred_leader() {
            return None;
        }
        let reports = node_report::collect(&*self.cluster).await;
        let (id, _) =
            reports.into_iter().find(|(_, report)| report.as_ref().is_some_and(|it| it.wants_to_lead))?;
        let is_ready = |node: &Node| {
            node.id == id.0
                && node.role == "follower"
                && node.is_up()
                && node.lag.is_some_and(|lag| lag <= MAX_LAG)
        };
        self.cluster.status().nodes.iter().any(is_ready).then_some(id)
    }
}
