//! Bootstraps a cluster: which nodes create it, under which ids, and when.
//!
//! Every peer must have answered, and none may know of a cluster: a silent peer might. The first node of the sorted
//! list initialises the cluster, after every other founder has stored its id. Otherwise a slow founder would find an
//! initialised cluster, take itself for a wiped node, and request a second id.
//!
//! The list of peers may be outdated: the cluster may run on nodes that were added later. So a node that has received a
//! request for an earlier node at its address never becomes a founder. It asks the sender as well.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::errors::{InitializeError, RaftError};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::RETRY_INTERVAL;
use crate::fatal::Fatal;
use crate::settings::Options;
use crate::state_machine::Node;
use crate::transport::auth::ANY_NODE;
use crate::transport::client::{PeerClient, Target};
use crate::transport::hello;
use crate::transport::message::{Hello, MemberForm};
use crate::types::Peer;

/// The interval between two log messages about waiting.
const LOG_INTERVAL: Duration = Duration::from_secs(5);

/// What a node without an identity learns from its peers.
pub(super) enum Discovery {
    /// There is no cluster. The node is a founder with this id.
    Nothing(u64),
    /// There is a cluster that the node does not belong to.
    Cluster,
}

/// Returns the peer addresses in the order of their ids, which begin with 1.
pub(super) fn founders(options: &Options) -> BTreeSet<&str> {
    options.peers.iter().map(String::as_str).collect()
}

/// The id of the first founder, which initialises the cluster.
pub(super) const FIRST: u64 = 1;

/// Returns the id of the founder at `index`.
fn founder_id(index: usize) -> u64 {
    FIRST + index as u64
}

/// Asks the node at `address` for its identity.
pub(super) async fn hello(client: &PeerClient, address: &str) -> Result<Hello, String> {
    let target = Target { address: address.into(), node: ANY_NODE };
    // One second: a peer that hangs must not delay the responses of the others for longer.
    hello::request(client, &target, RETRY_INTERVAL * 5).await
}

/// Returns the addresses to ask about the cluster: the other configured peers, and a member that has contacted this
/// one.
pub(super) fn others(client: &PeerClient, options: &Options) -> Vec<String> {
    let unlisted = client.misdirected_by().filter(|address| !options.peers.contains(address));
    options.peers.iter().cloned().chain(unlisted).filter(|address| *address != options.peer_address).collect()
}

/// Asks all peers until it is certain whether there is a cluster.
pub(super) async fn discover_cluster(client: &PeerClient, options: &Options, index: usize) -> Discovery {
    let mut last_logged = None;
    loop {
        let responses = probe(client, options).await;
        if responses.iter().any(|(_, hello)| hello.as_ref().is_ok_and(|hello| hello.initialised)) {
            return Discovery::Cluster;
        }
        let silent: Vec<_> =
            responses.into_iter().filter_map(|(peer, hello)| Some((peer, hello.err()?))).collect();
        let contacted_by = client.misdirected_by();
        if silent.is_empty() && contacted_by.is_none() {
            return Discovery::Nothing(founder_id(index));
        }
        log_at_intervals(&mut last_logged, || {
            tracing::info!(
                waiting_for = ?silent, contacted_by,
                "this disk is empty: asking all peers whether there is a cluster"
            );
        });
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// How many rounds silent peers are asked before a restore continues without them.
const ROUNDS: usize = 5;

/// Returns a peer that belongs to a cluster. Asks silent peers again for about a second, then continues without them.
pub(super) async fn find_cluster(client: &PeerClient, options: &Options) -> Option<String> {
    for _ in 0..ROUNDS {
        let responses = probe(client, options).await;
        let all_responded = responses.iter().all(|(_, hello)| hello.is_ok());
        let found =
            responses.into_iter().find(|(_, hello)| hello.as_ref().is_ok_and(|hello| hello.initialised));
        if found.is_some() || all_responded {
            return found.map(|(peer, _)| peer);
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
    None
}

pub(super) async fn probe(client: &PeerClient, options: &Options) -> Vec<(String, Result<Hello, String>)> {
    let peers = others(client, options);
    let requests = peers.iter().map(|address| async move { (address.clone(), hello(client, address).await) });
    futures_util::future::join_all(requests).await
}

/// Runs `log` at most every 5 seconds.
fn log_at_intervals(last: &mut Option<Instant>, log: impl FnOnce()) {
    if last.is_none_or(|last| last.elapsed() >= LOG_INTERVAL) {
        *last = Some(Instant::now());
        log();
    }
}

/// The task of the first founder, which initialises the cluster.
pub(super) struct ClusterInit {
    pub(super) raft: Node,
    pub(super) client: Arc<PeerClient>,
    pub(super) options: Options,
    pub(super) fatal: Fatal,
    /// Cancelled when this node stops.
    pub(super) stop: CancellationToken,
}

impl ClusterInit {
    /// Initialises the cluster, unless it is initialised already, once every founder has its id.
    pub(super) async fn initialise(self) {
        let stopped = |error: &dyn std::fmt::Display| {
            // A node that is stopping cannot initialise the cluster. This is not an error.
            if !self.stop.is_cancelled() {
                self.fatal.stop(format!("cannot bootstrap the cluster: {error}"));
            }
        };
        match self.raft.is_initialized().await {
            Ok(false) => {}
            Ok(true) => return,
            Err(error) => return stopped(&error),
        }
        let Some(members) = self.wait_for_founders().await else { return };
        tracing::info!(?members, "bootstrapping the cluster");
        match self.raft.initialize(members).await {
            Ok(()) => {
                // The peer service reads the membership from the metrics, which follow a moment later.
                let mut metrics = self.raft.server_metrics();
                let _stopped = metrics.wait_until(|it| it.membership_config.log_id().is_some()).await;
            }
            // Another membership came first, so there is a cluster. That is all that is needed.
            Err(RaftError::APIError(InitializeError::NotAllowed(_))) => {}
            Err(error) => stopped(&error),
        }
    }

    /// Waits for all founders and returns their addresses. Returns `None` if one of them knows of a cluster by then.
    /// Stops this node if it is not a member of that cluster, because it would wait forever.
    async fn wait_for_founders(&self) -> Option<BTreeMap<u64, Peer>> {
        let ids: BTreeMap<&str, u64> = founders(&self.options).into_iter().zip(FIRST..).collect();
        let mut last_logged = None;
        loop {
            let responses = probe(&self.client, &self.options).await;
            let known: Vec<(&str, &Hello)> = responses
                .iter()
                .filter_map(|(address, hello)| Some((address.as_str(), hello.as_ref().ok()?)))
                .collect();
            if let Some((address, _)) = known.iter().find(|(_, hello)| hello.initialised) {
                let mut members = known.iter().flat_map(|(_, hello)| &hello.members);
                let address_of = |member: &MemberForm| Peer::from(member.peer.clone()).peer_address;
                let is_member = members
                    .any(|member| member.node == FIRST && address_of(member) == self.options.peer_address);
                // A node that knows no peers has not created that cluster, or has lost its log since.
                if !is_member || ids.len() == 1 {
                    self.fatal.stop(format!(
                        "this node has begun to create a cluster, but {address} belongs to another one: write all \
                         nodes into cluster.peers, and start it with an empty data directory"
                    ));
                }
                return None;
            }
            let ready = known.iter().filter_map(|(address, hello)| {
                let id = ids.get(address).copied()?;
                (hello.node == Some(id)).then(|| (id, hello.peer.clone().into()))
            });
            let mut members: BTreeMap<u64, Peer> = ready.collect();
            members.insert(FIRST, self.options.own_peer());
            if members.len() == ids.len() {
                return Some(members);
            }
            let ready = members.len();
            log_at_intervals(&mut last_logged, || {
                tracing::info!(ready, total = ids.len(), "waiting until all founders have stored their ids")
            });
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }
}
