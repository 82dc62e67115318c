//! Starts a node with a disk that it must not use: an old copy of its own, or that of another cluster.

use std::time::Duration;

use campanile_core::id::{LogIndex, NodeId};
use tokio::time::{Instant, sleep, sleep_until};

use super::Nemesis;
use crate::sim::node::{SimNode, can_miss_disk};

/// The time in which an earlier cluster forms and gets its id.
const FORMS_WITHIN: Duration = Duration::from_secs(3);
/// The time in which the other nodes apply what the leader has.
const APPLIES_WITHIN: Duration = Duration::from_millis(200);

impl Nemesis {
    /// Copies the disk of a follower, and puts the copy back later. It does that only if no vote and no entry is lost with
    /// it, because no protocol survives that.
    pub(super) async fn old_copy(&self, sim_node: &SimNode, lasts: Duration) {
        let Some(leader) = self.leader() else { return };
        let is_leader = sim_node.place() == leader.place();
        let sim_node = &self.sim_nodes[(sim_node.place() + usize::from(is_leader)) % self.sim_nodes.len()];
        let Some(before) = sim_node.running().map(|running| running.consensus.status()) else { return };
        // A follower that has acknowledged the leader has stored its vote.
        if before.leader_with_quorum.is_none() || lasts < 4 * APPLIES_WITHIN {
            return;
        }
        let copy = sim_node.disk().copy();
        sleep(lasts / 2).await;
        let [Some(own), Some(lead)] = [sim_node, &leader].map(|it| Some(it.running()?.consensus.status()))
        else {
            return;
        };
        if (own.node, own.term, lead.term) != (before.node, before.term, before.term) {
            return;
        }
        sim_node.kill();
        let (starts, others) =
            (sim_node.starts(), lead.members.iter().filter(|member| member.node != own.node));
        sleep(APPLIES_WITHIN).await;
        let is_safe = others.into_iter().all(|member| self.has_applied(member.node, lead.last_log));
        if is_safe && sim_node.starts() == starts && can_miss_disk(&self.sim_nodes, sim_node) {
            sim_node.put_back(&copy, own.node);
        }
        sim_node.start();
    }

    fn has_applied(&self, node: NodeId, index: LogIndex) -> bool {
        let mut running = self.sim_nodes.iter().filter_map(SimNode::running);
        running.any(|running| running.consensus.node() == node && running.consensus.applied() >= index)
    }

    /// Runs a founder with its disk from an earlier cluster.
    pub(super) async fn foreign_disk(&self, sim_node: &SimNode, lasts: Duration) {
        let ends = Instant::now() + lasts;
        if sim_node.place() >= self.founders || lasts < 2 * FORMS_WITHIN {
            return;
        }
        let rng = self.rng.lock().unwrap_or_else(std::sync::PoisonError::into_inner).fork();
        let (earlier, _folder) = SimNode::twins(&self.sim_nodes[..self.founders], rng);
        earlier.iter().for_each(SimNode::start);
        sleep(FORMS_WITHIN).await;
        let has_id =
            |node: &SimNode| node.running().is_some_and(|it| it.consensus.status().cluster.is_some());
        let mut running = self.sim_nodes.iter().filter(|node| node.running().is_some());
        let have_ids = earlier.iter().all(has_id) && running.all(has_id) && self.leader().is_some();
        earlier.iter().for_each(SimNode::kill);
        sleep(Duration::from_millis(1)).await;
        if !have_ids || sim_node.running().is_none() {
            return;
        }
        sim_node.restart_with(Some(earlier[sim_node.place()].disk().clone()));
        sleep_until(ends).await;
        sim_node.restart_with(None);
        // The tasks of the process end before its files are removed.
        sleep(Duration::from_millis(1)).await;
    }
}
