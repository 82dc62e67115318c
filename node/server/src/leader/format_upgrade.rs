//! Raises the format version of the cluster once all nodes can read a newer one.
//!
//! The version is not raised while a node has not recently reported what it can read. Such a node may return with an
//! older release and would have to stop. Consensus provides the common version; the proposal compares it with the state
//! again.

use std::time::Duration;

use campanile_core::command::Operation;
use campanile_core::format::FormatVersion;
use campanile_core::machine::Machine;
use campanile_raft::runtime;

use super::handle::LeaderHandle;
use super::task::LeaderTask;
use crate::clock::Clock;

/// Time between two checks. It is short because a new cluster starts with the oldest version too.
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
mod tests;
