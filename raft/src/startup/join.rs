//! Joins an existing cluster: gets a new id, becomes a learner, then a voter.
//!
//! ```text
//!   newcomer                                leader
//!     join(address)          ----------->   commit AdmitNode          -> Admitted(id)   (stored before it is used)
//!     join(address, id)      ----------->   add as learner            -> Learning       (repeated until caught up)
//!     join(address, id)      ----------->   caught up: replaces the old voter at its address -> Member
//! ```
//! The new node drives every step, and each step may be repeated. So a lost leader or a restart costs only a
//! repetition. An id that was assigned and never used is lost.

use std::sync::Arc;
use std::time::Duration;

use campanile_core::machine::command::{AdmitNode, Operation, RequestMeta};
use campanile_core::model::reply::Reply;
use openraft::ChangeMembers;
use openraft::async_runtime::WatchReceiver;
use openraft::metrics::RaftMetrics;

use super::{Wait, bootstrap};
use crate::consensus::Inner;
use crate::consensus::membership::change_membership;
use crate::peer_service::JoinHandler;
use crate::runtime;
use crate::settings::Options;
use crate::transport::auth::ANY_NODE;
use crate::transport::client::{PeerClient, Target};
use crate::transport::digest::{self, DigestRequest, DigestResponse};
use crate::transport::message::{self, JoinRequest, JoinResponse, KnownMember};
use crate::transport::{Purpose, path};
use crate::types::{Membership, Peer, TypeConfig};

/// The maximum time for the leader to complete a step. A membership change is two commits.
const STEP_TIMEOUT: Duration = Duration::from_secs(10);
/// How many entries a learner may lag when it becomes a voter: as many as one or two ticks write.
const CAUGHT_UP: u64 = 1_000;

/// Requests an id from the cluster until it gets one.
pub(super) async fn request_id(client: &PeerClient, options: &Options) -> u64 {
    tracing::info!("joining an existing cluster under a new id");
    let call = JoinRequest { peer: (&options.own_peer()).into(), node: None, known: None };
    let mut wait = Wait::begin(options);
    loop {
        bootstrap::probe(client, options).await;
        let reason = match two_clusters(client) {
            Some(reason) => reason,
            None => match send_request(client, &bootstrap::others(client, options), &call).await {
                Ok(JoinResponse::Admitted(id)) if two_clusters(client).is_none() => return id,
                other => {
                    tracing::debug!(?other, "no id yet");
                    "this node has an empty disk, and its cluster has no leader to admit it: start the other nodes; \
                     if most of them have lost their data, restore the cluster from a backup of one that has not"
                        .to_owned()
                }
            },
        };
        wait.pause(reason).await;
    }
}

/// Returns why this node must not join, if it has heard of more than one cluster.
fn two_clusters(client: &PeerClient) -> Option<String> {
    let heard = client.ids().heard();
    let named =
        heard.iter().map(|(cluster, at)| format!("{cluster} at {}", Vec::from_iter(at.clone()).join(", ")));
    (heard.len() > 1).then(|| {
        format!(
            "this node has an empty disk and has heard of several clusters, so it joins none ({}): keep only the nodes \
             of one in cluster.peers, remove this address from the others, and start this node again",
            named.collect::<Vec<_>>().join("; ")
        )
    })
}

/// Finds the leader through any of the peers that answers, and sends it the request.
pub(super) async fn send_request(
    client: &PeerClient,
    peers: &[String],
    call: &JoinRequest,
) -> Result<JoinResponse, String> {
    let (mut failed, mut tried) = ("no peer knows a leader".to_owned(), Vec::new());
    for address in peers {
        let hello = match bootstrap::hello(client, address).await {
            Ok(hello) => hello,
            Err(error) => {
                failed = error;
                continue;
            }
        };
        let leader = hello.members.iter().find(|member| Some(member.node) == hello.leader);
        let Some(leader) = leader.map(|leader| Peer::from(leader.peer.clone())) else { continue };
        if tried.contains(&leader) {
            continue;
        }
        match send_to_leader(client, &leader, call).await {
            // A peer that was removed itself may name a leader that no longer exists.
            Ok(JoinResponse::NotLeader(_)) => {}
            Ok(response) => return Ok(response),
            Err(error) => failed = error,
        }
        tried.push(leader);
    }
    Err(failed)
}

async fn send_to_leader(
    client: &PeerClient,
    leader: &Peer,
    call: &JoinRequest,
) -> Result<JoinResponse, String> {
    let target = Target { address: leader.peer_address.clone(), node: ANY_NODE };
    let response =
        client.request(&target, Purpose::Forward, path::JOIN, message::encode(call), STEP_TIMEOUT).await;
    message::decode(&response.map_err(|error| error.to_string())?).map_err(|error| error.to_string())
}

/// Returns the handler for the requests of joining nodes.
pub(super) fn handler(inner: &Arc<Inner>) -> JoinHandler {
    let inner = Arc::downgrade(inner);
    Arc::new(move |call| {
        let inner = inner.upgrade();
        Box::pin(async move {
            match inner {
                Some(inner) => handle(&inner, call).await,
                None => JoinResponse::NotNow("this node stops".into()),
            }
        })
    })
}

async fn handle(inner: &Inner, call: JoinRequest) -> JoinResponse {
    let proposer = inner.proposers.borrow().clone();
    let Some(proposer) = proposer else { return not_leader(inner) };
    let peer: Peer = call.peer.into();
    let Some(node) = call.node else {
        let admit = Operation::AdmitNode(AdmitNode {
            peer_address: peer.peer_address.into(),
            api_address: peer.api_address.into(),
            request: RequestMeta { origin: None, by: "campanile".into(), key: None },
        });
        return match proposer.propose((inner.options.clock)(), |_, _| Some(admit)).await {
            Ok(Some(Reply::Admitted(node))) => JoinResponse::Admitted(node.0),
            Ok(other) => JoinResponse::NotNow(format!("unexpected reply: {other:?}")),
            Err(error) => JoinResponse::NotNow(error.to_string()),
        };
    };
    step(inner, node, peer, call.known).await.unwrap_or_else(JoinResponse::NotNow)
}

fn not_leader(inner: &Inner) -> JoinResponse {
    let metrics = inner.raft.server_metrics();
    let metrics = metrics.borrow_watched();
    let leader = metrics.current_leader.and_then(|leader| metrics.membership_config.get_node(&leader));
    JoinResponse::NotLeader(leader.map(Into::into))
}

/// Runs the next step of a node that has its id.
async fn step(
    inner: &Inner,
    node: u64,
    peer: Peer,
    known: Option<KnownMember>,
) -> Result<JoinResponse, String> {
    let metrics = inner.raft.metrics().borrow_watched().clone();
    let membership = metrics.membership_config.membership();
    if membership.voter_ids().any(|voter| voter == node) {
        return Ok(JoinResponse::Voter);
    }
    match (membership.get_node(&node), known) {
        (Some(member), _) if member.peer_address != peer.peer_address => {
            Err(format!("node {node} is known at {}", member.peer_address))
        }
        (Some(_), _) if !caught_up(&metrics, node) => Ok(JoinResponse::Learner),
        (Some(_), _) => {
            let changed = change_membership(inner, replace_voter_at_address(membership, node, &peer)).await;
            changed.map(|()| JoinResponse::Voter).map_err(|error| error.to_string())
        }
        (None, Some(known)) => was_removed(inner, &metrics, node, known).await,
        (None, None) => {
            tracing::info!(node, ?peer, "a node joins as a learner");
            let added = inner.raft.add_learner(node, peer, false).await;
            added.map(|_| JoinResponse::Learner).map_err(|error| error.to_string())
        }
    }
}

/// Answers a node that was a member in `known` but is not in the newest membership of this leader. A wrong answer would
/// stop a healthy node, so only committed entries count. For example, a member in entry 5 was certainly removed if
/// entry 9 is a committed membership without it. The ledgers are compared as well, because a cluster that was restored
/// from a backup has other entries with the same indexes.
async fn was_removed(
    inner: &Inner,
    metrics: &RaftMetrics<TypeConfig>,
    node: u64,
    known: KnownMember,
) -> Result<JoinResponse, String> {
    let committed = &metrics.committed_membership_config;
    let is_later = committed.log_id().is_some_and(|id| id.index > known.index);
    if !is_later || committed.membership().get_node(&node).is_some() {
        return Err(format!("no committed entry after {} has removed node {node}", known.index));
    }
    let DigestResponse::At { index, .. } = known.ledger else {
        return Err("a node without a ledger may belong to another cluster".into());
    };
    let reader = inner.snapshots.reader();
    let view = Arc::clone(&inner.view);
    let own = runtime::blocking(move || digest::respond(&reader, &view, DigestRequest { index })).await;
    match own.map_err(|error| error.to_string())?.map_err(|error| error.to_string())? {
        // Retention has dropped the rows if the node was away for long.
        own if own == known.ledger || own == DigestResponse::Dropped => Ok(JoinResponse::Removed),
        _ => Err(format!("the ledger of node {node} does not belong to this cluster")),
    }
}

fn caught_up(metrics: &RaftMetrics<TypeConfig>, node: u64) -> bool {
    let matched = metrics.replication.as_ref().and_then(|matched| matched.get(&node).copied().flatten());
    let last = metrics.last_log_index.unwrap_or_default();
    matched.is_some_and(|matched| matched.index + CAUGHT_UP >= last)
}

/// Makes the new node a voter and removes the old voter at its address, whose disk was lost.
fn replace_voter_at_address(membership: &Membership, node: u64, peer: &Peer) -> ChangeMembers<u64, Peer> {
    let voters: Vec<u64> = membership.voter_ids().collect();
    let predecessors = membership
        .nodes()
        .filter(|(id, known)| voters.contains(id) && known.peer_address == peer.peer_address)
        .map(|(id, _)| *id)
        .collect();
    tracing::info!(node, ?predecessors, "a learner becomes a voter");
    ChangeMembers::Batch(vec![
        ChangeMembers::RemoveVoters(predecessors),
        ChangeMembers::AddVoterIds([node].into()),
    ])
}
