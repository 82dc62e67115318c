//! Records the ids of the cluster and of its disks.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::context::ApplyContext;
use crate::format::Needs;
use crate::id::NodeId;
use crate::identities::RandomId;
use crate::reply::Reply;

/// Records the ids that are new, and forgets the disks of nodes that are no longer members.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordIdentities {
    /// The id for the cluster, if it has none.
    pub cluster: RandomId,
    /// The disks of the members.
    pub disks: BTreeMap<NodeId, RandomId>,
    /// The version that has this command.
    pub needs: Needs<5>,
}

pub(super) fn record(cx: &mut ApplyContext<'_>, command: &RecordIdentities) -> Reply {
    let known = &mut cx.state.identities;
    known.cluster.get_or_insert(command.cluster);
    let disks = command.disks.iter().map(|(node, disk)| (*node, *known.disks.get(node).unwrap_or(disk)));
    known.disks = disks.collect();
    Reply::Changed(true)
}
