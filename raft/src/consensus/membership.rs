//! Membership changes and leadership transfers. A change completes even if its caller or the leader goes away.
//!
//! ```text
//!   {1,2,3}  ── first entry ──>  {1,2,3} and {1,2,1000}  ── second entry ──>  {1,2,1000}
//!                                needs a majority of each set
//! ```
//! openraft proposes the second entry in the call that requested the first. If that call ends early, both sets of
//! voters remain. Then a lost node still counts as a voter, and the next loss can cost the majority. So each change is
//! a task of the node, not of its caller. A new leader completes the changes of earlier ones.
//!
//! openraft stops proposing as soon as a leadership transfer is requested, and the leader never proposes again in that
//! term. If the successor does not take over in time, the voters elect a leader, which may be the old one.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::Duration;

use campanile_core::primitives::id::{NodeId, Term};
use futures_util::future::BoxFuture;
use openraft::ChangeMembers;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::ChangeMembershipError::InProgress;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::metrics::RaftMetrics;
use openraft::raft::ClientWriteResponse;
use tokio::time::Instant;

use super::{Consensus, Inner, MembershipError};
use crate::proposer::Proposer;
use crate::runtime::{self, watch};
use crate::state_machine::Node;
use crate::types::{Peer, TypeConfig};

/// The pause before a change is requested again.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// The maximum time for openraft to accept a transfer that the disk watchdog requests.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(1);

type Changed = Result<ClientWriteResponse<TypeConfig>, RaftError<TypeConfig, ClientWriteError<TypeConfig>>>;

impl Consensus {
    /// Removes a node permanently: its id is never used again.
    pub async fn remove_node(&self, node: NodeId) -> Result<(), MembershipError> {
        change_membership(&self.0, self.removal(node)?).await
    }

    /// Fails if [`Consensus::remove_node`] would be refused now.
    pub fn check_removal(&self, node: NodeId) -> Result<(), MembershipError> {
        self.removal(node).map(drop)
    }

    /// Fails unless a quorum of the remaining voters is responding, because the change could not be committed and would block
    /// all later entries.
    fn removal(&self, node: NodeId) -> Result<ChangeMembers<u64, Peer>, MembershipError> {
        let status = self.status();
        let member = status.members.iter().find(|member| member.node == node);
        let is_voter = member.ok_or(MembershipError::NoSuchNode(node))?.voter;
        if status.leader != Some(status.node) {
            return Err(MembershipError::NotLeader);
        }
        if is_voter && !status.has_quorum_without(node) {
            let why = "no majority of the remaining voters answers, so the cluster could not commit anything: \
                       start them, or first remove one that does not answer";
            return Err(MembershipError::Failed(why.into()));
        }
        Ok(match is_voter {
            true => ChangeMembers::RemoveVoters([node.0].into()),
            false => ChangeMembers::RemoveNodes([node.0].into()),
        })
    }

    /// Transfers the leadership to another voter. Returns when the transfer is requested. It is complete when this node
    /// has lost its [`crate::Proposer`].
    pub async fn transfer(&self, to: NodeId) -> Result<(), MembershipError> {
        self.check_transfer(to)?;
        request_transfer(&self.0, to).await
    }

    /// Fails with [`MembershipError::Failed`] if `to` leads already, does not vote, or does not respond.
    pub fn check_transfer(&self, to: NodeId) -> Result<(), MembershipError> {
        let status = self.status();
        if status.leader != Some(self.0.node) {
            return Err(MembershipError::NotLeader);
        }
        let refused = |why: &str| Err(MembershipError::Failed(format!("node {to} {why}")));
        match status.members.iter().find(|member| member.node == to) {
            None => Err(MembershipError::NoSuchNode(to)),
            Some(_) if to == self.0.node => refused("is the leader already"),
            Some(member) if !member.voter => refused("does not vote yet: only a voter can lead"),
            Some(member) if member.answers() == Some(false) => refused("does not answer the leader"),
            Some(_) => Ok(()),
        }
    }
}

/// Changes the membership, after the change that is in progress. Once polled, the change continues even if the caller
/// stops waiting. Fails with [`MembershipError::NotLeader`] if nothing was started, [`MembershipError::Failed`] if
/// openraft rejects the change, otherwise [`MembershipError::Unknown`].
pub(crate) fn change_membership(
    inner: &Inner,
    wanted: ChangeMembers<u64, Peer>,
) -> impl Future<Output = Result<(), MembershipError>> + Send + use<> {
    let (raft, stop, tasks) = (inner.raft.clone(), inner.stop.clone(), inner.tasks.clone());
    let timeout = inner.commit_timeout();
    let leads = raft.metrics().borrow_watched().current_leader == Some(inner.node.0);
    async move {
        if !leads {
            return Err(MembershipError::NotLeader);
        }
        let work =
            async move { stop.run_until_cancelled_owned(change_when_possible(&raft, wanted, timeout)).await };
        match runtime::spawn_on(&tasks, work).await {
            Ok(Some(Ok(_))) => Ok(()),
            Ok(Some(Err(error))) if error.forward_to_leader().is_none() => {
                Err(MembershipError::Failed(error.to_string()))
            }
            // This node was the leader when the change was requested, so the next leader may complete it.
            Ok(Some(Err(error))) => Err(MembershipError::Unknown(error.to_string())),
            Ok(None) | Err(_) => Err(MembershipError::Unknown("this node stops".into())),
        }
    }
}

/// Requests a change. While openraft rejects it because an earlier change is in progress, tries again for `timeout`.
async fn change_when_possible(raft: &Node, wanted: ChangeMembers<u64, Peer>, timeout: Duration) -> Changed {
    let until = Instant::now() + timeout;
    loop {
        let changed = raft.change_membership(wanted.clone(), false).await;
        let rejection = changed.as_ref().err().and_then(RaftError::api_error);
        let is_early = matches!(rejection, Some(ClientWriteError::ChangeMembershipError(InProgress(_))));
        if !is_early || Instant::now() >= until {
            return changed;
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// Whenever this node becomes the leader, completes the change that an earlier leader started.
pub(crate) async fn finish_abandoned_change(
    inner: Weak<Inner>,
    mut proposers: watch::Receiver<Option<Proposer>>,
) {
    loop {
        let term = proposers.borrow_and_update().as_ref().map(Proposer::term);
        let ending = match (term, inner.upgrade()) {
            (_, None) => return,
            (Some(term), Some(inner)) if is_abandoned(&inner.raft.metrics().borrow_watched(), term) => {
                tracing::info!(node = %inner.node, %term, "completing the membership change of an earlier leader");
                Some(change_membership(&inner, empty_change()))
            }
            _ => None,
        };
        if let Some(Err(why)) = futures_util::future::OptionFuture::from(ending).await {
            tracing::debug!(%why, "another leader or another change has completed it");
        }
        if proposers.changed().await.is_err() {
            return;
        }
    }
}

/// In a joint configuration, openraft moves to the newer set of voters whatever the request is, so an empty change
/// completes it.
fn empty_change() -> ChangeMembers<u64, Peer> {
    ChangeMembers::AddVoterIds(BTreeSet::new())
}

/// Returns true if the cluster has been in a joint configuration since an earlier term. A change of this term is
/// completed by its own task.
fn is_abandoned(metrics: &RaftMetrics<TypeConfig>, term: Term) -> bool {
    let stored = &metrics.membership_config;
    let change_term = stored.log_id().as_ref().map(|id| id.leader_id.term);
    stored.membership().get_joint_config().len() > 1
        && change_term.is_some_and(|change_term| change_term < term.0)
}

async fn request_transfer(inner: &Inner, to: NodeId) -> Result<(), MembershipError> {
    let requested = inner.raft.trigger().transfer_leader(to.0).await;
    requested.map_err(|error| MembershipError::Failed(error.to_string()))
}

/// Returns the function that the disk watchdog calls to transfer the leadership of this node.
pub(crate) fn disk_watchdog_transfer(
    inner: &Arc<Inner>,
) -> impl FnMut() -> BoxFuture<'static, bool> + Send + use<> {
    let inner = Arc::downgrade(inner);
    move || {
        let inner = inner.upgrade();
        Box::pin(async move {
            match inner {
                Some(inner) => transfer_leadership(&Consensus::new(inner)).await,
                None => false,
            }
        })
    }
}

/// Transfers the leadership to the voter that answers and lags least. Returns whether the transfer was requested.
async fn transfer_leadership(consensus: &Consensus) -> bool {
    let status = consensus.status();
    if status.leader != Some(status.node) {
        return false;
    }
    let Some(to) = status.successor(|_| true) else { return false };
    match tokio::time::timeout(TRANSFER_TIMEOUT, consensus.transfer(to)).await {
        Ok(Ok(())) => {
            tracing::warn!(to = to.0, "leadership transferred because the disk hangs");
            true
        }
        Ok(Err(error)) => {
            tracing::debug!(%error, "cannot transfer the leadership yet");
            false
        }
        Err(_) => false,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::collections::BTreeMap;

    use campanile_core::primitives::time::Timestamp;
    use tokio::net::TcpListener;
    use tokio::time::timeout;

    use super::*;
    use crate::Options;
    use crate::types::{Membership, StoredMembership, log_id};

    #[test]
    fn a_new_leader_completes_only_membership_changes_of_earlier_terms() {
        let is_completed_by_leader = |term: u64, voters: &[&[u64]]| {
            let peer =
                |id: u64| (id, Peer { peer_address: format!("peer-{id}"), api_address: String::new() });
            let nodes: BTreeMap<u64, Peer> = [1, 2, 3, 1_000].map(peer).into();
            let sets = voters.iter().map(|set| set.iter().copied().collect()).collect();
            let stored = StoredMembership::new(Some(log_id(term, 9)), Membership::new(sets, nodes).unwrap());
            let mut metrics = RaftMetrics::new_initial(1);
            metrics.membership_config = Arc::new(stored);
            is_abandoned(&metrics, Term(5))
        };
        let (before, after): (&[u64], &[u64]) = (&[1, 2, 3], &[1, 2, 1_000]);
        assert!(is_completed_by_leader(4, &[before, after]));
        assert!(!is_completed_by_leader(5, &[before, after]), "it is in progress");
        assert!(!is_completed_by_leader(4, &[after]), "it is complete");
    }

    /// This happens if the successor is removed at the same moment.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_leader_without_a_successor_leads_again() {
        let (dir, listener) = (tempfile::tempdir().unwrap(), TcpListener::bind("127.0.0.1:0").await.unwrap());
        let address = listener.local_addr().unwrap().to_string();
        let clock = Arc::new(|| Timestamp::from_millis(1_000));
        let consensus =
            Consensus::start(Options::new("alpha", dir.path(), &address, clock), listener).await.unwrap();
        let mut proposers = consensus.proposer();
        let within = Duration::from_secs(30);
        let proposer =
            timeout(within, proposers.wait_for(Option::is_some)).await.unwrap().unwrap().clone().unwrap();
        request_transfer(&consensus.0, NodeId(2)).await.unwrap();
        let later =
            proposers.wait_for(|next| next.as_ref().is_some_and(|next| next.epoch() > proposer.epoch()));
        assert!(timeout(within, later).await.is_ok());
        consensus.stop().await;
    }
}
