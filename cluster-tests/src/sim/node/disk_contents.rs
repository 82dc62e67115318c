//! What is known of the disk of a node, and whether the cluster can lose it.

use campanile_core::id::NodeId;

use super::{RunningNode, SimNode};

/// The owner of a disk, and the sets of voters in its log.
#[derive(Debug, Clone)]
pub(super) struct DiskContents {
    /// The owner.
    pub(super) node: NodeId,
    /// The sets of voters. Each needs a majority.
    voters: Vec<Vec<NodeId>>,
}

impl DiskContents {
    pub(super) fn of(running: &RunningNode) -> Self {
        Self { node: running.consensus.node(), voters: running.consensus.status().voters }
    }
}

/// Returns whether a majority of the voters keeps its disk if this one is wiped. Committed entries are on a majority of
/// the disks, so a cluster can lose only fewer than that.
pub(in crate::sim) fn can_miss_disk(sim_nodes: &[SimNode], sim_node: &SimNode) -> bool {
    let others = sim_nodes.iter().filter(|other| other.place() != sim_node.place());
    let kept: Vec<NodeId> =
        others.filter_map(SimNode::disk_contents).map(|disk_contents| disk_contents.node).collect();
    let leaders = sim_nodes.iter().filter_map(SimNode::running).filter_map(|running| {
        let term = running.consensus.proposer().borrow().as_ref()?.term();
        Some((term, running.consensus.status().voters))
    });
    let sets = match leaders.max_by_key(|(term, _)| *term) {
        Some((_, voters)) => voters,
        // If the voters are unknown, use all that any log contains.
        None => sim_nodes
            .iter()
            .filter_map(SimNode::disk_contents)
            .flat_map(|disk_contents| disk_contents.voters)
            .collect(),
    };
    let keeps = |set: &Vec<NodeId>| 2 * set.iter().filter(|voter| kept.contains(voter)).count() > set.len();
    sets.iter().all(keeps)
}
