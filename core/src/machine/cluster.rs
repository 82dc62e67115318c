//! Commands about the cluster itself: the epoch of a new leader, the ids of nodes and disks, and the format version.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::alerts::{incident, problem};
use super::{ApplyContext, exclusion, lease, release};
use crate::model::event::{Event, LedgerDigest, MIN_OUTAGE};
use crate::model::firing::{Firing, Phase};
use crate::model::idempotency::{IdempotencyCache, RequestMeta};
use crate::model::identities::RandomId;
use crate::model::reply::Reply;
use crate::primitives::format::{FormatVersion, Gate, Needs, ReplayGate};
use crate::primitives::id::{Epoch, NodeId, Term};
use crate::primitives::mutant::{self, Mutant};
use crate::primitives::time::Timestamp;
use crate::state::Leader;
use crate::state::staged_sets::StagedSets;

/// Starts the epoch of a new leader.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaderEpoch {
    pub node: NodeId,
    /// The number of starts of that node's process.
    pub incarnation: u64,
    pub term: Term,
    /// The end of the leader's ledger; `None` if it is empty.
    pub ledger: Option<LedgerDigest>,
    /// When the node last had contact with a leader, by its own clock or according to the log. `None` if
    /// there was none before.
    pub leaderless_since: Option<Timestamp>,
}

/// Allocates an id for a new node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdmitNode {
    pub peer_address: Box<str>,
    pub api_address: Box<str>,
    pub request: RequestMeta,
}

/// Records the ids that are new, and forgets the disks of nodes that are no longer members.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordIdentities {
    /// The id for the cluster, if it has none.
    pub cluster: RandomId,
    pub disks: BTreeMap<NodeId, RandomId>,
    pub needs: Needs<5>,
}

/// Makes the node the current leader. From this entry on, only commands with its epoch are accepted.
pub(super) fn start_epoch(cx: &mut ApplyContext<'_>, command: &LeaderEpoch) -> Reply {
    let epoch = Epoch(cx.commit.index.0);
    assert!(
        command.term >= cx.state.current_leader.term,
        "a leader has a lower term than the previous one (Raft §5.1)"
    );
    cx.state.current_leader = Leader {
        epoch,
        node: command.node,
        term: command.term,
        since: cx.commit.at,
        ..cx.state.current_leader
    };
    // Staged sets are dropped, because the leader that was staging them is gone.
    cx.state.staged = StagedSets::default();
    if mutant::is_on(Mutant::KeysForgottenAtFailover) {
        cx.state.requests = IdempotencyCache::default();
    }
    cx.emit(Event::LeaderEpoch {
        epoch,
        node: command.node,
        incarnation: command.incarnation,
        term: command.term,
        ledger: command.ledger,
    });
    emit_outage(cx, command);
    if cx.has(ReplayGate::LeasesOutlastOutages) {
        let gap = cx.commit.at.since(command.leaderless_since.unwrap_or(cx.before));
        lease::extend_all_by(cx, gap);
    }
    Reply::LeaderEpoch(epoch)
}

/// Records an outage if the gap between leaders was longer than [`MIN_OUTAGE`]. The new leader ensures that
/// the gap does not start before the last log entry.
fn emit_outage(cx: &mut ApplyContext<'_>, command: &LeaderEpoch) {
    let to = cx.commit.at;
    if let Some(from) = command.leaderless_since.filter(|from| to.since(*from) > MIN_OUTAGE) {
        problem::outage_ended(cx, from);
    }
}

/// Allocates the next node id. Ids are never reused, so a node that lost its disk cannot vote a second time
/// in the same term.
pub(super) fn admit_node(cx: &mut ApplyContext<'_>, command: &AdmitNode) -> Reply {
    let node = cx.state.next_node;
    cx.state.next_node = NodeId(node.0 + 1);
    cx.emit(Event::NodeJoined { node, peer_address: command.peer_address.clone() });
    Reply::Admitted(node)
}

pub(super) fn record_identities(cx: &mut ApplyContext<'_>, command: &RecordIdentities) -> Reply {
    let known = &mut cx.state.identities;
    known.cluster.get_or_insert(command.cluster);
    let disks = command.disks.iter().map(|(node, disk)| (*node, *known.disks.get(node).unwrap_or(disk)));
    known.disks = disks.collect();
    Reply::Changed(true)
}

/// Raises the format version. It is never lowered, because later leaders must be able to read what was written under
/// it. Whether this binary knows the version is not checked here, because the reader of the log stops the node before
/// that.
///
/// Has no effect if the version is not higher than the current one, for example
/// because another leader was faster.
pub(super) fn set_format_version(cx: &mut ApplyContext<'_>, level: &FormatVersion) -> Reply {
    let level = *level;
    let from = cx.state.format_level;
    if level <= from {
        return Reply::Changed(false);
    }
    if from == FormatVersion::OLDEST {
        cx.state.version_4_until = cx.commit.index;
    }
    let opens = |gate| !from.has(gate) && level.has(gate);
    if opens(ReplayGate::ExactBlockedCount) {
        cx.state.recount_blocked();
    }
    if opens(ReplayGate::Problems) {
        problem::adopt_reported(cx);
    }
    if opens(ReplayGate::Incidents) {
        incident::adopt_alerts(cx);
    }
    let opens_claims = !from.has(Gate::ExclusiveRuns) && level.has(Gate::ExclusiveRuns);
    if opens(ReplayGate::SharedQueues) || opens_claims {
        let is_affected = |firing: &Firing| {
            firing.definition.target.queued_webhook().is_some()
                || firing.definition.concurrency_key.is_some()
                || opens_claims && firing.definition.is_restricted()
                || firing.phase == Phase::Blocked
        };
        cx.state.reindex_firings(is_affected, |due| due.set_format(level));
    }
    cx.state.format_level = level;
    if !from.has(ReplayGate::RetriesLeaveRoom) {
        cx.state.timers.clone().keys().for_each(|uid| cx.state.index_timers(*uid));
    }
    if opens_claims {
        release::adopt_firings(cx);
        exclusion::review(cx);
    }
    cx.emit(Event::FormatVersionSet { from, level });
    Reply::Changed(true)
}
