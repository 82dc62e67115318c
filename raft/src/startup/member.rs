//! The membership of this node, from its first request as a learner to its removal.
//!
//! ```text
//!   learner ── asks the leader ──> voter ── a later committed membership without it
//!           ──> file `removed` ──> 503 for 1 s ──> stop
//! ```
//! A removed node finds the entry of its removal in its own log, or the leader reports the removal. The leader stops
//! replicating to a node that it removes, often before that entry arrives. So a member that receives nothing from a
//! leader asks. An id is never used again, so a removed node does not start again with the same data.

use std::sync::Weak;
use std::sync::atomic::Ordering;
use std::time::Duration;

use campanile_storage::ledger::Digest;
use openraft::async_runtime::WatchReceiver;
use openraft::metrics::RaftMetrics;
use tokio::time::Instant;

use super::{PROBE_TIMEOUT, REMOVED, RETRY_INTERVAL, bootstrap, join};
use crate::consensus::Inner;
use crate::identity::NodeOrigin;
use crate::transport::client::Target;
use crate::transport::hello;
use crate::transport::message::{JoinRequest, JoinResponse, KnownMember};
use crate::types::{Peer, StoredMembership, TypeConfig};
use crate::{quarantine, runtime};

/// The interval between two checks of the membership.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Takes part in the cluster until this node is removed or stops.
pub(super) async fn run(inner: Weak<Inner>, origin: NodeOrigin) {
    let (started, mut state) = (Instant::now(), MembershipState::new(origin));
    let mut reported = Vec::new();
    loop {
        let Some(inner) = inner.upgrade() else { return };
        let membership = inner.raft.server_metrics().borrow_watched().committed_membership_config.clone();
        let missing = unlisted_voters(&membership, inner.node.0, &inner.options.peers);
        if missing.iter().any(|address| !reported.contains(address)) {
            tracing::warn!(
                ?missing,
                "cluster.peers lacks nodes: add them, or this node may not find its cluster after it loses its disk; \
                 if one has moved to another address, see \"Change the address of a node\" in the manual"
            );
        }
        reported = missing;
        let silence = inner.peer_service.time_since_leader().unwrap_or_else(|| started.elapsed());
        // The threshold, 2.4 s with the default settings, is longer than an election takes.
        let is_silent = silence >= 2 * inner.quorum_timeout();
        check_address(&inner, &membership, is_silent).await;
        let next = state.next(inner.node.0, &inner.raft.metrics().borrow_watched(), is_silent);
        let is_removed = match next {
            NextAction::Wait => false,
            NextAction::Ask => request_status(&inner).await == Ok(JoinResponse::Removed),
            NextAction::Leave => true,
        };
        if is_removed {
            return leave(&inner).await;
        }
        drop(inner);
        tokio::time::sleep(if state.joins { RETRY_INTERVAL } else { runtime::poll_interval(CHECK_INTERVAL) })
            .await;
    }
}

/// Checks the address at which the cluster knows this node, if it is not the configured one. Stops this node if another
/// process responds there under its id. Reports the change if nothing does, and the leader `is_silent`.
async fn check_address(inner: &Inner, members: &StoredMembership, is_silent: bool) {
    let (node, own) = (inner.node.0, &inner.options.peer_address);
    let Some(known) = members.get_node(&node).filter(|known| known.peer_address != *own) else { return };
    // The only member may be a copy for a test. It must not contact the original.
    if members.nodes().count() == 1 {
        return;
    }
    let target = Target { address: known.peer_address.clone(), node };
    let old = &target.address;
    let change = match hello::request(&inner.client, &target, PROBE_TIMEOUT).await {
        Ok(hello) if Peer::from(hello.peer.clone()).peer_address != *own => {
            return inner.fatal.stop_for_operator(format!(
                "the data directory is a copy of that of node {node}, which runs at {old}: start this node with an empty one"
            ));
        }
        Err(_) if is_silent => Some(format!(
            "the peer address has changed: node {node} is at {own}, but the cluster knows it at {old}; restore that address, or \
             run `campanile cluster remove {node}` on another node and start this one with an empty data directory"
        )),
        _ => None,
    };
    let before = inner.address_change.send_replace(change.clone());
    if let (None, Some(change)) = (before, change) {
        tracing::error!("{change}");
    }
}

/// Returns the addresses of the other voters that are not in `peers`.
fn unlisted_voters(stored: &StoredMembership, own: u64, peers: &[String]) -> Vec<String> {
    let others = stored.voter_ids().filter(|voter| *voter != own).filter_map(|voter| stored.get_node(&voter));
    others.map(|peer| &peer.peer_address).filter(|address| !peers.contains(address)).cloned().collect()
}

/// What a node knows about its own membership.
#[derive(Debug)]
struct MembershipState {
    /// Whether it is still joining: it is not a voter yet.
    joins: bool,
    /// The last committed entry whose membership contains it. For a founder, this begins with the first entry.
    member: Option<u64>,
}

#[derive(Debug, PartialEq, Eq)]
enum NextAction {
    Wait,
    /// Asks the leader for the next step of joining, or whether it is still a member.
    Ask,
    /// Stops: it was removed.
    Leave,
}

impl MembershipState {
    fn new(origin: NodeOrigin) -> Self {
        match origin {
            NodeOrigin::Founder => Self { joins: false, member: Some(0) },
            NodeOrigin::Joined => Self { joins: true, member: None },
        }
    }

    fn next(&mut self, node: u64, metrics: &RaftMetrics<TypeConfig>, is_silent: bool) -> NextAction {
        let committed = &metrics.committed_membership_config;
        let index = committed.log_id().map(|id| id.index);
        let is_member = committed.membership().get_node(&node).is_some();
        let is_removed = !is_member && self.member.is_some_and(|member| index > Some(member));
        if is_member {
            self.member = index;
        }
        let votes = |stored: &StoredMembership| stored.membership().voter_ids().any(|voter| voter == node);
        // Its log may still lose the entry that makes it a voter.
        let (votes, will_vote) = (votes(committed), votes(&metrics.membership_config));
        if self.joins && votes && will_vote {
            tracing::info!(node, "done joining");
            self.joins = false;
        }
        let needs_request = self.joins && !will_vote || is_member && is_silent;
        if metrics.state.is_leader() {
            // A leader that removes itself leads until the others know it, and then transfers the leadership.
            NextAction::Wait
        } else if is_removed {
            NextAction::Leave
        } else if needs_request {
            NextAction::Ask
        } else {
            NextAction::Wait
        }
    }
}

async fn request_status(inner: &Inner) -> Result<JoinResponse, String> {
    let node = inner.node.0;
    let committed = inner.raft.server_metrics().borrow_watched().committed_membership_config.clone();
    let member = committed.log_id().filter(|_| committed.membership().get_node(&node).is_some());
    // The leader recognizes a node of its cluster by the ledger, so name a row from before any divergence.
    let mismatches = inner.consistency.report().ledger_mismatches;
    let agreed = mismatches.values().map(|mismatch| mismatch.index.0.saturating_sub(1)).min();
    let reader = inner.snapshots.reader();
    let agreed = agreed.and_then(|index| reader.digest_at(index).ok()?);
    let ledger = agreed.unwrap_or_else(|| Digest::from(reader.head())).into();
    let known = member.map(|id| KnownMember { index: id.index, ledger });
    let call = JoinRequest { peer: (&inner.options.own_peer()).into(), node: Some(node), known };
    // The configuration of the first node may not contain the nodes that joined later.
    let members = committed.membership().nodes().filter(|(member, _)| **member != node);
    let mut peers = bootstrap::others(&inner.client, &inner.options);
    peers.extend(members.map(|(_, peer)| peer.peer_address.clone()));
    let response = join::send_request(&inner.client, &peers, &call).await;
    tracing::debug!(?response, "asked the leader about the membership of this node");
    response
}

/// Stops this node permanently.
async fn leave(inner: &Inner) {
    inner.is_removed.store(true, Ordering::Relaxed);
    let data = inner.options.data.clone();
    let marked =
        runtime::blocking(move || quarantine::mark_damaged(&data, quarantine::REMOVED, REMOVED)).await;
    if let Ok(Err(error)) = marked {
        tracing::warn!(%error, "the next start has to ask again whether this node was removed");
    }
    quarantine::stop_soon(inner.fatal.clone(), REMOVED.into()).await;
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::collections::BTreeMap;
    use std::sync::Arc;

    use openraft::ServerState;

    use super::*;
    use crate::types::{Membership, Peer, log_id};

    /// Returns a membership with the entry at `index`.
    fn with(voters: &[u64], learners: &[u64], index: u64) -> Arc<StoredMembership> {
        let peer =
            |id: &u64| (*id, Peer { peer_address: format!("peer-{id}"), api_address: format!("api-{id}") });
        let nodes: BTreeMap<u64, Peer> = voters.iter().chain(learners).map(peer).collect();
        let membership = Membership::new(vec![voters.iter().copied().collect()], nodes).unwrap();
        Arc::new(StoredMembership::new(Some(log_id(1, index)), membership))
    }

    /// Returns the next action of node 1000 with these memberships.
    fn next(
        state: &mut MembershipState,
        committed: &Arc<StoredMembership>,
        newest: &Arc<StoredMembership>,
    ) -> NextAction {
        let mut metrics = RaftMetrics::new_initial(1_000);
        metrics.committed_membership_config = Arc::clone(committed);
        metrics.membership_config = Arc::clone(newest);
        state.next(1_000, &metrics, false)
    }

    #[test]
    fn only_other_voters_must_be_in_the_list_of_peers() {
        let membership = with(&[1, 2, 1_000], &[1_001], 9);
        assert_eq!(unlisted_voters(&membership, 1, &["peer-2".into(), "peer-3".into()]), ["peer-1000"]);
    }

    #[test]
    fn a_node_joins_until_its_vote_is_committed_and_leaves_after_a_committed_removal() {
        let mut state = MembershipState::new(NodeOrigin::Joined);
        let (empty, founded) = (Arc::default(), with(&[1, 2, 3], &[], 5));
        let (learns, votes) = (with(&[1, 2, 3], &[1_000], 7), with(&[1, 2, 1_000], &[], 9));
        let removed = with(&[1, 2, 3], &[], 11);
        for (what, committed, newest, expected) in [
            ("it has no log", &empty, &empty, NextAction::Ask),
            ("its log does not reach its admission", &founded, &founded, NextAction::Ask),
            ("a vote that may be lost", &learns, &votes, NextAction::Wait),
            ("the vote was lost", &learns, &learns, NextAction::Ask),
            ("a voter", &votes, &votes, NextAction::Wait),
            ("a removal that may be lost", &votes, &removed, NextAction::Wait),
            ("a removal", &removed, &removed, NextAction::Leave),
        ] {
            assert_eq!(next(&mut state, committed, newest), expected, "{what}");
        }
    }

    #[test]
    fn a_removed_leader_waits_for_a_successor_and_an_isolated_member_asks_the_leader() {
        let mut metrics = RaftMetrics::new_initial(1);
        let mut state = MembershipState::new(NodeOrigin::Founder);
        assert_eq!(state.next(1, &metrics, true), NextAction::Wait, "the cluster is not initialised");
        metrics.committed_membership_config = with(&[1, 2, 3], &[], 0);
        assert_eq!(state.next(1, &metrics, true), NextAction::Ask);
        metrics.committed_membership_config = with(&[2, 3], &[], 9);
        metrics.state = ServerState::Leader;
        assert_eq!(state.next(1, &metrics, true), NextAction::Wait);
        metrics.state = ServerState::Learner;
        assert_eq!(state.next(1, &metrics, false), NextAction::Leave);
    }
}
