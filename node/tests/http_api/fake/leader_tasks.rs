//! Runs the leader's tasks in the in-memory cluster.

use std::sync::Arc;

use campanile_core::command::Operation;
use campanile_core::id::{LogIndex, NodeId};
use campanile_core::machine::Machine;
use campanile_core::plan;
use campanile_core::reply::Reply;
use campanile_core::time::Timestamp;
use campanile_raft::ProposeError;
use campanile_server::clock::Clock;
use campanile_server::leader::handle::LeaderHandle;
use campanile_server::leader::{BackfillTask, LeaderTask};
use campanile_server::metrics::Metrics;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::{Api, Log};

impl Api {
    /// Runs the backfill task until the guard is dropped. Its clock is far behind, so that the log's time applies.
    pub(crate) fn lead_backfills(&self) -> DropGuard {
        const CENTURY_MS: i64 = 100 * 366 * 86_400_000;
        let clock = Clock::shifted(-CENTURY_MS);
        let (leader, records) = (FakeLeader(self.log.clone()), self.app.service.history_store().clone());
        let task = BackfillTask::new(leader, clock, plan::PlannerOptions::default(), records, Metrics::new());
        let stop = CancellationToken::new();
        tokio::spawn(task.run(stop.clone()));
        stop.drop_guard()
    }
}

/// The leader, as its tasks see it.
#[derive(Clone)]
struct FakeLeader(Arc<Log>);

impl LeaderHandle for FakeLeader {
    fn node(&self) -> NodeId {
        NodeId(1)
    }

    fn state(&self) -> Arc<Machine> {
        self.0.view()
    }

    async fn wait_applied(&self, index: LogIndex) {
        self.0.applied_beyond(index).await;
    }

    fn clock_is_trusted(&self, _now: Timestamp) -> bool {
        true
    }

    async fn propose(
        &self,
        _now: Timestamp,
        plan: impl FnOnce(Timestamp, &Machine) -> Option<Operation> + Send,
    ) -> Result<Option<Reply>, ProposeError> {
        Ok(self.0.commit(plan))
    }
}
