//! Raises the format version of the cluster once all nodes can read a newer one.
//!
//! The version is not raised while a node has not recently reported what it can read. Such a node may return with an
//! older release and would have to stop. Consensus provides the common version; the proposal compares it with the state
//! again.

use std::time::Duration;

use campanile_core::machine::Machine;
use campanile_core::machine::command::Operation;
use campanile_core::primitives::format::FormatVersion;
use campanile_raft::runtime;

use super::LeaderTask;
use crate::clock::Clock;
use crate::cluster::leadership::LeaderHandle;

/// Time between two checks. It is short because a new cluster starts with the previous version too.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// Raises the format version while this node leads.
#[derive(Debug)]
pub(super) struct FormatUpgrader<O> {
    leader_handle: O,
    clock: Clock,
}

impl<O: LeaderHandle> FormatUpgrader<O> {
    /// Creates the task for one term as leader.
    pub(super) const fn new(leader_handle: O, clock: Clock) -> Self {
        Self { leader_handle, clock }
    }

    /// Proposes a newer format version if one is due.
    async fn check(&self) {
        let Some(Operation::SetFormatVersion(level)) = self.due(&self.leader_handle.state()) else { return };
        tracing::info!(%level, "raising the format version: all nodes can read the new one");
        let proposed = self.leader_handle.propose(self.clock.now(), |_, machine| self.due(machine)).await;
        if let Err(why) = proposed {
            tracing::debug!(%why, "could not raise the format version; retrying");
        }
    }

    fn due(&self, machine: &Machine) -> Option<Operation> {
        let common = self.leader_handle.common_level()?;
        (common > machine.format_level()).then_some(Operation::SetFormatVersion(common))
    }
}

impl<O: LeaderHandle> LeaderTask for FormatUpgrader<O> {
    async fn step(&mut self) {
        self.check().await;
        if self.leader_handle.state().format_level() >= FormatVersion::NEWEST {
            return std::future::pending().await;
        }
        tokio::time::sleep(runtime::poll_interval(CHECK_INTERVAL)).await;
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::sync::{Arc, Mutex};

    use campanile_core::machine::command::{Command, LeaderEpoch};
    use campanile_core::model::reply::Reply;
    use campanile_core::primitives::id::{Epoch, LogIndex, NodeId, Term};
    use campanile_core::primitives::time::Timestamp;
    use campanile_raft::ProposeError;

    use super::*;

    /// A leader without a cluster. `common` is the newest version that all nodes read.
    #[derive(Debug, Clone)]
    struct TestLeader {
        machine: Arc<Mutex<Machine>>,
        common: Arc<Mutex<Option<FormatVersion>>>,
    }

    impl TestLeader {
        fn new() -> Self {
            let machine = Arc::new(Mutex::new(Machine::default()));
            let leader = Self { machine, common: Arc::new(Mutex::new(None)) };
            let epoch = LeaderEpoch {
                node: NodeId(1),
                incarnation: 1,
                term: Term(1),
                ledger: None,
                leaderless_since: None,
            };
            leader.commit(Timestamp::EPOCH, Epoch(0), Operation::LeaderEpoch(epoch));
            leader
        }

        fn commit(&self, at: Timestamp, epoch: Epoch, body: Operation) -> Reply {
            let mut machine = self.machine.lock().unwrap();
            let index = LogIndex(machine.applied().0 + 1);
            machine.apply(index, &Command { at, epoch, body }).0
        }

        /// Runs one check while the nodes report `common`. Returns the number of new entries, and the version
        /// afterwards.
        async fn check(&self, common: Option<u16>) -> (u64, u16) {
            *self.common.lock().unwrap() = common.map(FormatVersion);
            let before = self.state().applied().0;
            FormatUpgrader::new(self.clone(), Clock::system()).check().await;
            let after = self.state();
            (after.applied().0 - before, after.format_level().0)
        }
    }

    impl LeaderHandle for TestLeader {
        fn node(&self) -> NodeId {
            NodeId(1)
        }

        fn state(&self) -> Arc<Machine> {
            Arc::new(self.machine.lock().unwrap().clone())
        }

        async fn wait_applied(&self, _: LogIndex) {
            std::future::pending::<()>().await;
        }

        fn clock_is_trusted(&self, _: Timestamp) -> bool {
            true
        }

        fn common_level(&self) -> Option<FormatVersion> {
            *self.common.lock().unwrap()
        }

        async fn propose(
            &self,
            now: Timestamp,
            plan: impl FnOnce(Timestamp, &Machine) -> Option<Operation> + Send,
        ) -> Result<Option<Reply>, ProposeError> {
            let body = plan(now, &self.state());
            Ok(body.map(|body| self.commit(now, Epoch(1), body)))
        }
    }

    #[tokio::test]
    async fn the_format_version_is_raised_to_the_newest_that_all_nodes_report() {
        let leader = TestLeader::new();
        assert_eq!(leader.check(None).await, (0, 4), "one node has not reported its version");
        assert_eq!(leader.check(Some(4)).await, (0, 4), "nothing to raise");
        assert_eq!(leader.check(Some(6)).await, (1, 6));
        assert_eq!(leader.check(Some(6)).await, (0, 6), "already raised");
        assert_eq!(leader.check(Some(5)).await, (0, 6), "never lowered");
    }
}
