//! Elects a leader, and lets it propose.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use campanile_core::machine::Machine;
use campanile_core::machine::command::{Command, LeaderEpoch, Operation};
use campanile_core::model::reply::Reply;
use campanile_core::primitives::format::{FormatVersion, NeedsUpgrade};
use campanile_core::primitives::id::{Epoch, LogIndex, NodeId, Term};
use campanile_core::primitives::time::Timestamp;
use campanile_raft::{COMMAND_LIMIT, ProposeError, versioned};
use campanile_server::cluster::leadership::LeaderHandle;
use campanile_storage::{CodecError, Kind};

use super::log::Log;

/// The right of a leader to propose. It ends when the log has another leader or none.
#[derive(Clone)]
pub(crate) struct Leader {
    log: Arc<Log>,
    node: NodeId,
    epoch: Epoch,
}

impl Log {
    /// Makes a node the leader of a new term.
    pub(crate) fn elect(&self, node: u64) {
        self.set_leader(None);
        self.commit(|_, machine| {
            let (node, term) = (NodeId(node), Term(machine.current_leader().term.0 + 1));
            let start = LeaderEpoch { node, incarnation: 1, term, ledger: None, leaderless_since: None };
            Some(Operation::LeaderEpoch(start))
        });
        self.set_leader(Some(NodeId(node)));
    }

    /// Changes who leads, without an entry.
    pub(crate) fn set_leader(&self, node: Option<NodeId>) {
        let epoch = self.view().epoch();
        *self.leader.lock().unwrap() = node.map(|node| (node, epoch));
    }

    pub(crate) fn leader(self: &Arc<Self>) -> Option<Leader> {
        self.leader.lock().unwrap().map(|(node, epoch)| Leader { log: self.clone(), node, epoch })
    }
}

impl Leader {
    /// Returns the operation that `plan` returns, unless consensus would refuse it.
    fn admit(
        &self,
        at: Timestamp,
        machine: &Machine,
        plan: impl FnOnce(Timestamp, &Machine) -> Option<Operation>,
    ) -> Result<Option<Operation>, ProposeError> {
        if *self.log.leader.lock().unwrap() != Some((self.node, self.epoch)) {
            return Err(ProposeError::NotLeader);
        }
        self.log.faults.on_request()?;
        let Some(body) = plan(at, machine) else {
            return Ok(None);
        };
        if let Operation::Tick(tick) = &body
            && tick.on_time.len() + tick.decisions.len() > self.log.largest_tick.load(Ordering::SeqCst)
        {
            return Err(ProposeError::TooLarge { bytes: COMMAND_LIMIT + 1 });
        }
        let (command, current) = (Command { at, epoch: machine.epoch(), body }, machine.format_level());
        match versioned::encode(Kind::Command, current, &command).map(|bytes| bytes.len()) {
            Err(CodecError::NeedsSchema { needed, .. }) => {
                Err(ProposeError::NeedsUpgrade(NeedsUpgrade { needed: FormatVersion(needed), current }))
            }
            Err(error) => panic!("the command cannot be encoded: {error}"),
            Ok(bytes) if bytes > COMMAND_LIMIT => Err(ProposeError::TooLarge { bytes }),
            Ok(_) => Ok(Some(command.body)),
        }
    }
}

impl LeaderHandle for Leader {
    fn node(&self) -> NodeId {
        self.node
    }

    fn state(&self) -> Arc<Machine> {
        self.log.view()
    }

    fn clock_is_trusted(&self, now: Timestamp) -> bool {
        now.as_millis() <= self.log.latest.load(Ordering::SeqCst)
    }

    async fn wait_applied(&self, index: LogIndex) {
        let _ = self.log.changes().wait_for(|applied| *applied > index).await;
    }

    async fn propose(
        &self,
        now: Timestamp,
        plan: impl FnOnce(Timestamp, &Machine) -> Option<Operation> + Send,
    ) -> Result<Option<Reply>, ProposeError> {
        if self.log.yields {
            tokio::task::yield_now().await;
        }
        let mut refused = None;
        let reply = self.log.append(now.max(self.log.now()), Vec::new(), |at, machine| {
            self.admit(at, machine, plan).map_err(|error| refused = Some(error)).ok()?
        });
        if reply.is_some() {
            self.log.proposals.fetch_add(1, Ordering::SeqCst);
            self.log.faults.on_reply()?;
        }
        refused.map_or(Ok(reply), Err)
    }
}
