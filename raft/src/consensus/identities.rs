//! Records the random ids of the cluster and of its members' disks: in the log while this node leads, and in its data
//! directory. Peers compare them to detect a node of another cluster or with another disk.

use std::collections::BTreeMap;
use std::sync::Weak;
use std::time::Duration;

use campanile_core::machine::Machine;
use campanile_core::machine::command::{Operation, RecordIdentities};
use campanile_core::primitives::format::Needs;
use campanile_core::primitives::id::NodeId;
use openraft::async_runtime::WatchReceiver;

use super::Inner;
use crate::identity::{DiskIds, random_id};
use crate::runtime;

/// The pause between two checks. It is short because a new cluster has no id until the first one.
const INTERVAL: Duration = Duration::from_millis(100);

/// Runs until this node stops. `stored` is the content of the data directory.
pub(crate) async fn run(inner: Weak<Inner>, mut stored: DiskIds) {
    loop {
        tokio::time::sleep(runtime::poll_interval(INTERVAL)).await;
        let Some(inner) = inner.upgrade() else { return };
        let (machine, proposer) = (inner.view.machine(), inner.proposers.borrow().clone());
        if let Some(proposer) = proposer
            && let Some(record) = due(&inner, &machine)
            // Uses the log's time, because the command needs no clock. A failed one is due again in the next round.
            && let Err(error) = proposer.propose(machine.clock(), |_, _| Some(record)).await
        {
            tracing::debug!(%error, "the ids are not recorded yet");
        }
        if let (None, Some(cluster)) = (stored.cluster, machine.identities().cluster) {
            stored.cluster = Some(cluster);
            tracing::info!(%cluster, disk = %stored.disk, "this node knows the id of its cluster");
            let data = inner.options.data.clone();
            // The file is for operators, and for the next start. The log has the id too.
            if let Ok(Err(error)) = runtime::blocking(move || stored.write(&data)).await {
                tracing::warn!(%error, "cannot store the id of the cluster");
            }
        }
    }
}

/// Returns the command that records the ids, if they have changed.
fn due(inner: &Inner, machine: &Machine) -> Option<Operation> {
    let known = machine.identities();
    let members = inner.raft.server_metrics().borrow_watched().membership_config.clone();
    let disk_of = |node: NodeId| {
        let reported =
            if node == inner.node { inner.client.ids().disk() } else { inner.peers.get(node).disk };
        Some((node, known.disks.get(&node).copied().or(reported)?))
    };
    let disks: BTreeMap<_, _> = members.nodes().filter_map(|(node, _)| disk_of(NodeId(*node))).collect();
    (known.cluster.is_none() || disks != known.disks).then(|| {
        let cluster = inner.client.ids().cluster().unwrap_or_else(random_id);
        Operation::RecordIdentities(RecordIdentities { cluster, disks, needs: Needs })
    })
}
