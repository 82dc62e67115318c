//! Starts the epoch of a new leader, and allocates node ids.

use serde::{Deserialize, Serialize};

use super::context::ApplyContext;
use super::{lease, problem};
use crate::event::{Event, LedgerDigest, MIN_OUTAGE};
use crate::id::{Epoch, NodeId, Term};
use crate::idempotency::{IdempotencyCache, RequestMeta};
use crate::mutant::{self, Mutant};
use crate::reply::Reply;
use crate::staged::StagedSets;
use crate::state::Leader;
use crate::time::Timestamp;

/// Starts the epoch of a new leader.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaderEpoch {
    /// The leader.
    pub node: NodeId,
    /// The number of starts of that node's process.
    pub incarnation: u64,
    /// The Raft term of the leader.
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
    /// The address for other nodes.
    pub peer_address: Box<str>,
    /// The address for users.
    pub api_address: Box<str>,
    /// The request.
    pub request: RequestMeta,
}

/// Makes the node the current leader. From this entry on, only commands with its epoch are accepted.
pub(super) fn start_epoch(cx: &mut ApplyContext<'_>, command: &LeaderEpoch) -> Reply {
    let epoch = Epoch(cx.commit.index.0);
    assert!(
        command.term >= cx.state.current_leader.term,
        "a leader has a lower term than the previous one (Raft §5.1)"
    );
    cx.state.current_leader = Leader { epoch, node: command.node, term: command.term, since: cx.commit.at };
    // Their leader no longer adds parts to them.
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
    if cx.since(5) {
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
