//! Transfers the leadership to the node that `cluster.preferred_leader` names.
//!
//! The preferred node asks for the leadership in its report while it is able to lead. A node that considers itself
//! preferred never hands it over here, so nodes with different configurations cannot pass it back and forth.

use std::sync::Arc;
use std::time::Duration;

use campanile_api::cluster::Node;
use campanile_core::id::NodeId;
use campanile_raft::runtime;

use crate::cluster::peer::node_report;
use crate::service::Service;

/// Time between two checks. A node must be ready in two in a row.
const INTERVAL: Duration = Duration::from_secs(5);
/// The maximum number of log entries that it may be behind.
const MAX_LAG: u64 = 1_000;

impl Service {
    /// Transfers the leadership whenever this node leads and the preferred one is ready. Never returns.
    pub(crate) async fn serve_preferred_leader(self: Arc<Self>) {
        let mut before = None;
        loop {
            tokio::time::sleep(runtime::poll_interval(INTERVAL)).await;
            let ready = self.ready_preferred_leader().await;
            let Some(to) = std::mem::replace(&mut before, ready).filter(|before| ready == Some(*before))
            else {
                continue;
            };
            match self.cluster.transfer_leadership(Some(to)).await {
                Ok(()) => tracing::info!(to = to.0, "leadership transferred to the preferred leader"),
                Err(error) => {
                    tracing::warn!(%error, "cannot transfer the leadership to the preferred leader")
                }
            }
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
