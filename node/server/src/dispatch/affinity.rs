//! Assigns each schedule, or its queue, to a preferred node, so that the nodes share the webhooks and reuse their connections.
//!
//! This is only an optimization: if two nodes request the same attempt, the log gives the lease to one. If the
//! preferred node is unreachable or busy, others take over. The leader does it after 200 ms, or at once if the node is
//! unreachable or less fit. All other nodes do it after 400 ms.
//!
//! A node whose request got no response delays its next attempt for that firing beyond these times. The fault may be in
//! its own network, so another node should try first.

use std::collections::BTreeMap;

use campanile_core::model::firing::FiringId;
use campanile_core::primitives::hash::mix;
use campanile_core::primitives::id::{AttemptNumber, NodeId, ScheduleUid};
use campanile_core::primitives::time::Span;

use crate::cluster::handle::ClusterHandle;

/// Waiting time after which the leader, and then any node, takes over. The leader is first because it is nearest to the
/// log.
const LEADER_TAKEOVER: Span = Span::from_millis(200);
const ANY_TAKEOVER: Span = Span::from_millis(400);
/// How long a node leaves a firing to the others if its own request got no response: in an earlier attempt, and in the
/// most recent one.
const AFTER_EARLIER_ATTEMPT: Span = Span::from_millis(700);
const AFTER_LAST_ATTEMPT: Span = Span::from_millis(1_000);
/// Maximum number of such firings that are remembered. With more failures than this, the circuit breakers of their
/// hosts open anyway.
const MAX_UNANSWERED: usize = 1_024;

/// For each firing, the last attempt of this node that got no response.
#[derive(Debug, Default)]
pub(super) struct Unanswered {
    attempts: BTreeMap<FiringId, AttemptNumber>,
}

impl Unanswered {
    pub(super) fn insert(&mut self, firing: FiringId, attempt: AttemptNumber) {
        if self.attempts.len() < MAX_UNANSWERED || self.attempts.contains_key(&firing) {
            self.attempts.insert(firing, attempt);
        }
    }

    /// Forgets the firings for which `keep` returns false.
    pub(super) fn retain(&mut self, keep: impl Fn(FiringId) -> bool) {
        self.attempts.retain(|firing, _| keep(*firing));
    }

    /// Returns how long this node leaves a firing to the others. `last` returns the number of its last attempt.
    pub(super) fn wait(&self, firing: FiringId, last: impl FnOnce() -> Option<AttemptNumber>) -> Span {
        match self.attempts.get(&firing) {
            None => Span::ZERO,
            Some(own) if Some(*own) == last() => AFTER_LAST_ATTEMPT,
            Some(_) => AFTER_EARLIER_ATTEMPT,
        }
    }
}

/// What has a preferred node: a queue, or a schedule without one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct AffinityKey(u64);

impl AffinityKey {
    pub(super) const fn of_schedule(uid: ScheduleUid) -> Self {
        Self(uid.0)
    }

    pub(super) fn of_queue(name: &str) -> Self {
        Self(name.bytes().fold(0, |hash, byte| mix(hash ^ u64::from(byte))))
    }
}

/// The nodes that send webhooks, as seen by one of them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ScheduleAffinity {
    own: NodeId,
    leads: bool,
    /// The voters. The flag is true if the node is known to be unreachable, or less fit than this one.
    voters: Vec<(NodeId, bool)>,
}

impl ScheduleAffinity {
    /// Creates the view of one node. Only the leader knows which nodes are unreachable.
    pub(super) fn new(cluster: &dyn ClusterHandle) -> Self {
        let (status, fitness, leads) = (cluster.status(), cluster.fitness(), cluster.is_leader());
        let voter = |node: &campanile_api::cluster::Node| {
            let is_less_fit =
                fitness.node(NodeId(node.id)).is_some_and(|it| it.is_less_fit_than(&fitness.own));
            (NodeId(node.id), node.reachable == Some(false) || is_less_fit)
        };
        let voters = status.nodes.iter().filter(|node| node.role != "learner").map(voter).collect();
        Self { own: status.node, leads, voters }
    }

    /// Returns true if this node sends runs of a schedule or a queue that have waited this long.
    pub(super) fn should_send(&self, key: AffinityKey, waited: Span) -> bool {
        let Some((preferred, is_unavailable)) = self.preferred(key) else { return false };
        preferred == self.own
            || (self.leads && (is_unavailable || waited >= LEADER_TAKEOVER))
            || waited >= ANY_TAKEOVER
    }

    /// Returns true if another node can send.
    pub(super) fn has_others(&self) -> bool {
        self.voters.iter().any(|(node, is_unavailable)| *node != self.own && !is_unavailable)
    }

    /// Returns the preferred node by rendezvous hashing (Thaler, Ravishankar 1998): if a node leaves, only its
    /// schedules move.
    fn preferred(&self, key: AffinityKey) -> Option<(NodeId, bool)> {
        self.voters.iter().copied().max_by_key(|(node, _)| (mix(key.0 ^ mix(node.0)), node.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn affinity(own: u64, leads: bool, unreachable: &[u64]) -> ScheduleAffinity {
        let voters = [1, 2, 3].map(|node| (NodeId(node), unreachable.contains(&node)));
        ScheduleAffinity { own: NodeId(own), leads, voters: voters.to_vec() }
    }

    #[test]
    fn each_schedule_has_one_node_and_each_node_about_a_third() {
        let nodes = [1, 2, 3].map(|own| affinity(own, own == 1, &[]));
        let mut counts = [0; 3];
        for uid in 0..3_000 {
            let takers: Vec<usize> =
                (0..3).filter(|n| nodes[*n].should_send(AffinityKey(uid), Span::ZERO)).collect();
            assert_eq!(takers.len(), 1, "schedule {uid}");
            counts[takers[0]] += 1;
        }
        assert!(counts.iter().all(|count| (850..1_150).contains(count)), "{counts:?}");
    }

    #[test]
    fn the_leader_takes_over_first_and_other_nodes_after_a_delay() {
        let of_three =
            (0..100).map(AffinityKey).find(|uid| affinity(3, false, &[]).should_send(*uid, Span::ZERO));
        let uid = of_three.expect("a third of them");
        assert!(!affinity(1, true, &[]).should_send(uid, Span::ZERO));
        assert!(affinity(1, true, &[3]).should_send(uid, Span::ZERO));
        assert!(!affinity(2, false, &[]).should_send(uid, LEADER_TAKEOVER));
        assert!(affinity(1, true, &[]).should_send(uid, LEADER_TAKEOVER));
        assert!(affinity(2, false, &[]).should_send(uid, ANY_TAKEOVER));
    }
}
